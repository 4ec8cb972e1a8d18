//! Every text of the window, in the portal's languages. The translations are made by a model.
//!
//! Names in braces are filled in. No text needs a plural form. No punctuation follows `{drive}`, which ends in a colon.

pub const LANGUAGES: [&str; 5] = ["en", "de", "fr", "es", "ja"];

/// One text, in the order of [`LANGUAGES`].
pub type Text = [&'static str; LANGUAGES.len()];

/// A place in [`LANGUAGES`].
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct Language(usize);

impl Language {
    /// The first of the user's languages that we have, or English. A tag looks like `de-CH`.
    pub fn best(tags: impl IntoIterator<Item = impl AsRef<str>>) -> Self {
        let place = |tag: &str| LANGUAGES.iter().position(|ours| tag.split('-').next() == Some(ours));
        tags.into_iter().find_map(|tag| place(tag.as_ref())).map(Self).unwrap_or_default()
    }

    /// The best language for the user who runs this process.
    pub fn of_user() -> Self {
        Self::best(sys_locale::get_locales())
    }

    pub fn of(self, text: Text) -> &'static str {
        text[self.0]
    }
}

/// Defines the constants, and a test of them.
macro_rules! texts {
    ($($name:ident = $text:expr;)*) => {
        $(pub const $name: Text = $text;)*

        #[test]
        fn every_text_is_translated_and_has_the_same_names() {
            $($crate::texts::tests::check($name);)*
        }
    };
}

#[cfg_attr(windows, allow(dead_code))]
pub mod linux;

texts! {
    TITLE = ["Drive encryption", "Laufwerkverschlüsselung", "Chiffrement de lecteur", "Cifrado de unidad", "ドライブの暗号化"];
    YOUR_ORGANISATION = ["Your organisation", "Ihre Organisation", "Votre organisation", "Su organización", "所属組織"];
    ENCRYPT = [
        "Encrypt drive {drive}",
        "Laufwerk {drive} verschlüsseln",
        "Chiffrer le lecteur {drive}",
        "Cifrar la unidad {drive}",
        "ドライブ {drive} の暗号化",
    ];
    CHOOSE_PIN = [
        "Choose a start-up PIN",
        "Start-PIN festlegen",
        "Choisir un code PIN de démarrage",
        "Elegir un PIN de inicio",
        "起動時の PIN の設定",
    ];
    CHANGE_PIN = [
        "Change the start-up PIN",
        "Start-PIN ändern",
        "Modifier le code PIN de démarrage",
        "Cambiar el PIN de inicio",
        "起動時の PIN の変更",
    ];
    NEW_PIN = [
        "Do you need a new PIN?",
        "Brauchen Sie eine neue PIN?",
        "Besoin d’un nouveau code PIN\u{a0}?",
        "¿Necesita un PIN nuevo?",
        "新しい PIN が必要ですか?",
    ];
    CHOOSE_PASSWORD = [
        "Choose a password for the drive",
        "Kennwort für das Laufwerk festlegen",
        "Choisir le mot de passe du lecteur",
        "Elegir la contraseña de la unidad",
        "ドライブのパスワードの設定",
    ];
    WHY_ENCRYPT = [
        "{organisation} requires that drive {drive} is encrypted. This protects your files if the computer is lost or stolen. You can keep working meanwhile.",
        "{organisation} verlangt, dass Laufwerk {drive} verschlüsselt wird. Das schützt Ihre Dateien, wenn der Computer verloren geht oder gestohlen wird. Sie können währenddessen weiterarbeiten.",
        "{organisation} exige que le lecteur {drive} soit chiffré. Vos fichiers sont ainsi protégés en cas de perte ou de vol de l’ordinateur. Vous pouvez continuer à travailler pendant ce temps.",
        "{organisation} exige que la unidad {drive} esté cifrada. Así se protegen sus archivos en caso de pérdida o robo del equipo. Mientras tanto puede seguir trabajando.",
        "{organisation} では、ドライブ {drive} の暗号化が必要です。コンピューターの紛失や盗難の際にファイルを保護します。暗号化中も作業を続けられます。",
    ];
    WHY_CHOOSE_PIN = [
        "{organisation} requires a PIN that protects drive {drive} on this computer. You will type it each time the computer starts. It is not the PIN or password with which you sign in to Windows.",
        "{organisation} verlangt eine PIN, die Laufwerk {drive} auf diesem Computer schützt. Sie geben sie bei jedem Start des Computers ein. Es ist nicht die PIN oder das Kennwort für die Anmeldung bei Windows.",
        "{organisation} exige un code PIN qui protège le lecteur {drive} de cet ordinateur. Vous le saisirez à chaque démarrage. Ce n’est ni le code PIN ni le mot de passe de votre session Windows.",
        "{organisation} exige un PIN que proteja la unidad {drive} de este equipo. Lo escribirá cada vez que el equipo arranque. No es el PIN ni la contraseña con que inicia sesión en Windows.",
        "{organisation} では、ドライブ {drive} を保護する PIN が必要です。この PIN はコンピューターを起動するたびに入力します。Windows にサインインするときの PIN やパスワードとは別のものです。",
    ];
    WHY_CHANGE_PIN = [
        "{organisation} protects drive {drive} with a PIN that you type when the computer starts. The new PIN replaces it for everybody who uses this computer.",
        "{organisation} schützt Laufwerk {drive} mit einer PIN, die Sie beim Start des Computers eingeben. Die neue PIN ersetzt sie für alle, die diesen Computer benutzen.",
        "{organisation} protège le lecteur {drive} par un code PIN à saisir au démarrage. Le nouveau code le remplace pour tous les utilisateurs de cet ordinateur.",
        "{organisation} protege la unidad {drive} con un PIN que se escribe al arrancar el equipo. El PIN nuevo lo sustituye para todos los usuarios de este equipo.",
        "{organisation} は、起動時に入力する PIN でドライブ {drive} を保護しています。新しい PIN は、このコンピューターのすべての利用者に適用されます。",
    ];
    WHY_NEW_PIN = [
        "{organisation} has given out the recovery key for drive {drive} of this computer. That key will soon stop working. If you have forgotten the PIN that you type when the computer starts, choose a new one now.",
        "{organisation} hat den Wiederherstellungsschlüssel für Laufwerk {drive} dieses Computers herausgegeben. Er wird bald ungültig. Wenn Sie die PIN für den Start des Computers vergessen haben, legen Sie jetzt eine neue fest.",
        "{organisation} a communiqué la clé de récupération du lecteur {drive} de cet ordinateur. Cette clé cessera bientôt de fonctionner. Si vous avez oublié le code PIN à saisir au démarrage, choisissez-en un nouveau maintenant.",
        "{organisation} ha facilitado la clave de recuperación de la unidad {drive} de este equipo. Esa clave pronto dejará de funcionar. Si ha olvidado el PIN que escribe al arrancar el equipo, elija ahora uno nuevo.",
        "{organisation} がドライブ {drive} の回復キーを提供しました。このキーはまもなく使えなくなります。起動時に入力する PIN を忘れた場合は、ここで新しい PIN を設定してください。",
    ];
    NEW_PASSWORD = [
        "Do you need a new password for the drive?",
        "Brauchen Sie ein neues Kennwort für das Laufwerk?",
        "Besoin d’un nouveau mot de passe pour le lecteur\u{a0}?",
        "¿Necesita una contraseña nueva para la unidad?",
        "ドライブの新しいパスワードが必要ですか?",
    ];
    WHY_NEW_PASSWORD = [
        "{organisation} has given out the recovery key for drive {drive} of this computer. That key will soon stop working. If you have forgotten the password that opens the drive, choose a new one now.",
        "{organisation} hat den Wiederherstellungsschlüssel für Laufwerk {drive} dieses Computers herausgegeben. Er wird bald ungültig. Wenn Sie das Kennwort des Laufwerks vergessen haben, legen Sie jetzt ein neues fest.",
        "{organisation} a communiqué la clé de récupération du lecteur {drive} de cet ordinateur. Cette clé cessera bientôt de fonctionner. Si vous avez oublié le mot de passe du lecteur, choisissez-en un nouveau maintenant.",
        "{organisation} ha facilitado la clave de recuperación de la unidad {drive} de este equipo. Esa clave pronto dejará de funcionar. Si ha olvidado la contraseña que abre la unidad, elija ahora una nueva.",
        "{organisation} がドライブ {drive} の回復キーを提供しました。このキーはまもなく使えなくなります。ドライブを開くパスワードを忘れた場合は、ここで新しいパスワードを設定してください。",
    ];
    WHY_CHOOSE_PASSWORD = [
        "{organisation} requires that drive {drive} is encrypted and has a password. You will type it to open the drive.",
        "{organisation} verlangt, dass Laufwerk {drive} verschlüsselt wird und ein Kennwort hat. Sie geben es ein, um das Laufwerk zu öffnen.",
        "{organisation} exige que le lecteur {drive} soit chiffré et protégé par un mot de passe. Vous le saisirez pour ouvrir le lecteur.",
        "{organisation} exige que la unidad {drive} esté cifrada y tenga contraseña. La escribirá para abrir la unidad.",
        "{organisation} では、ドライブ {drive} の暗号化とパスワードが必要です。このパスワードはドライブを開くときに入力します。",
    ];
    DIGITS = [
        "Use {shortest} to {longest} digits.",
        "Verwenden Sie {shortest} bis {longest} Ziffern.",
        "Utilisez de {shortest} à {longest} chiffres.",
        "Use de {shortest} a {longest} dígitos.",
        "{shortest}～{longest} 桁の半角数字を使ってください。",
    ];
    CHARACTERS = [
        "Use {shortest} to {longest} characters: letters without accents, digits, spaces or symbols of a US keyboard.",
        "Verwenden Sie {shortest} bis {longest} Zeichen: Buchstaben (keine Umlaute, kein ß), Ziffern, Leerzeichen oder Sonderzeichen einer US-Tastatur.",
        "Utilisez de {shortest} à {longest} caractères\u{a0}: lettres sans accent, chiffres, espaces ou symboles d’un clavier américain.",
        "Use de {shortest} a {longest} caracteres: letras (sin tildes ni ñ), dígitos, espacios o símbolos de un teclado de EE.\u{a0}UU.",
        "{shortest}～{longest} 文字の半角の英字、数字、スペース、記号を使ってください。",
    ];
    US_KEYBOARD = [
        "Before Windows starts, the keyboard has the US layout. Some letters and symbols may then be on other keys.",
        "Vor dem Start von Windows hat die Tastatur die US-Belegung. Y und Z sind dann vertauscht, und viele Sonderzeichen liegen auf anderen Tasten.",
        "Avant le démarrage de Windows, le clavier a la disposition américaine (QWERTY). Des lettres et des symboles se trouvent alors sur d’autres touches.",
        "Antes de que se inicie Windows, el teclado tiene la distribución de EE.\u{a0}UU. Muchos símbolos están entonces en otras teclas.",
        "Windows の起動前は、キーボードが US 配列になります。一部の記号はキーの位置が異なります。",
    ];
    PIN = ["New PIN:", "Neue PIN:", "Nouveau code PIN\u{a0}:", "PIN nuevo:", "新しい PIN:"];
    PIN_AGAIN = ["Repeat the PIN:", "PIN wiederholen:", "Confirmez le code PIN\u{a0}:", "Repita el PIN:", "PIN の確認入力:"];
    PASSWORD = ["New password:", "Neues Kennwort:", "Nouveau mot de passe\u{a0}:", "Contraseña nueva:", "新しいパスワード:"];
    PASSWORD_AGAIN = [
        "Repeat the password:",
        "Kennwort wiederholen:",
        "Confirmez le mot de passe\u{a0}:",
        "Repita la contraseña:",
        "パスワードの確認入力:",
    ];
    DAYS_LEFT = [
        "You can postpone this. Days left: {days}",
        "Sie können das aufschieben. Verbleibende Tage: {days}",
        "Vous pouvez reporter. Jours restants\u{a0}: {days}",
        "Puede posponerlo. Días restantes: {days}",
        "延期できます。残り日数: {days}",
    ];
    LAST_DAY = [
        "You can postpone this for less than a day.",
        "Sie können das nur noch weniger als einen Tag aufschieben.",
        "Vous pouvez reporter, mais il reste moins d’un jour.",
        "Puede posponerlo, pero queda menos de un día.",
        "延期できる期間は残り 1 日未満です。",
    ];
    ENCRYPT_NOW = ["Encrypt now", "Jetzt verschlüsseln", "Chiffrer maintenant", "Cifrar ahora", "今すぐ暗号化"];
    SET_PIN = ["Set PIN", "PIN festlegen", "Définir le code PIN", "Establecer PIN", "PIN を設定"];
    SET_PASSWORD = ["Set password", "Kennwort festlegen", "Définir le mot de passe", "Establecer contraseña", "パスワードを設定"];
    LATER = ["Later", "Später", "Plus tard", "Más tarde", "後で"];
    KEEP_PIN = ["Keep my PIN", "Bisherige PIN behalten", "Garder mon code PIN", "Conservar mi PIN", "今の PIN を使う"];
    KEEP_PASSWORD = ["Keep my password", "Bisheriges Kennwort behalten", "Garder mon mot de passe", "Conservar mi contraseña", "今のパスワードを使う"];
    CANCEL = ["Cancel", "Abbrechen", "Annuler", "Cancelar", "キャンセル"];
    WAIT = [
        "Please wait. This can take a few minutes.",
        "Bitte warten. Das kann einige Minuten dauern.",
        "Veuillez patienter. Cela peut prendre quelques minutes.",
        "Espere. Esto puede tardar unos minutos.",
        "お待ちください。数分かかることがあります。",
    ];
    MISMATCH = [
        "The two entries differ. Please type both again.",
        "Die beiden Eingaben sind verschieden. Bitte geben Sie beide noch einmal ein.",
        "Les deux saisies sont différentes. Veuillez les recommencer.",
        "Las dos entradas no coinciden. Vuelva a escribirlas.",
        "2 つの入力が一致しません。もう一度入力してください。",
    ];
    ENCRYPTING = [
        "Drive {drive} will be encrypted. If Windows starts from it, that may begin only after the next restart. You can keep working.",
        "Laufwerk {drive} wird verschlüsselt. Wenn Windows davon startet, beginnt das vielleicht erst nach dem nächsten Neustart. Sie können weiterarbeiten.",
        "Le lecteur {drive} va être chiffré. Si Windows démarre depuis ce lecteur, cela peut ne commencer qu’après le prochain redémarrage. Vous pouvez continuer à travailler.",
        "La unidad {drive} se va a cifrar. Si Windows arranca desde ella, puede que no empiece hasta el próximo reinicio. Puede seguir trabajando.",
        "ドライブ {drive} を暗号化します。Windows の起動ドライブの場合は、次回の再起動後に始まることがあります。作業を続けられます。",
    ];
    ENCRYPTING_SOON = [
        "Drive {drive} will be encrypted shortly. You can keep working.",
        "Laufwerk {drive} wird in Kürze verschlüsselt. Sie können weiterarbeiten.",
        "Le lecteur {drive} sera bientôt chiffré. Vous pouvez continuer à travailler.",
        "La unidad {drive} se cifrará en breve. Puede seguir trabajando.",
        "ドライブ {drive} はまもなく暗号化されます。作業を続けられます。",
    ];
    PIN_SET = [
        "Your new PIN is set. Type it when the computer starts.",
        "Ihre neue PIN ist festgelegt. Geben Sie sie beim Start des Computers ein.",
        "Votre nouveau code PIN est défini. Saisissez-le au démarrage de l’ordinateur.",
        "Su PIN nuevo está establecido. Escríbalo cuando arranque el equipo.",
        "新しい PIN を設定しました。コンピューターの起動時に入力してください。",
    ];
    PIN_NOTED = [
        "Please remember your new PIN. The computer may ask for it from now on, or shortly. Until then it starts as before.",
        "Bitte merken Sie sich Ihre neue PIN. Der Computer kann ab sofort oder in Kürze danach fragen. Bis dahin startet er wie bisher.",
        "Retenez votre nouveau code PIN. L’ordinateur peut le demander dès maintenant ou sous peu. D’ici là, il démarre comme avant.",
        "Recuerde su PIN nuevo. El equipo puede pedirlo desde ahora o en breve. Hasta entonces arranca como antes.",
        "新しい PIN を覚えておいてください。次回の起動時、またはまもなく入力を求められます。それまでは、これまでどおり起動します。",
    ];
    PASSWORD_SET = [
        "Your password is set. Type it to open drive {drive} from now on.",
        "Ihr Kennwort ist festgelegt. Damit öffnen Sie Laufwerk {drive} ab jetzt.",
        "Votre mot de passe est défini. Il ouvre le lecteur {drive} dès maintenant.",
        "Su contraseña está establecida. Úsela para abrir la unidad {drive} a partir de ahora.",
        "パスワードを設定しました。ドライブ {drive} を開くときに入力してください。",
    ];
    PASSWORD_NOTED = [
        "Please remember your password. Drive {drive} may ask for it from now on, or shortly.",
        "Bitte merken Sie sich Ihr Kennwort. Laufwerk {drive} kann ab sofort oder in Kürze danach fragen.",
        "Retenez votre mot de passe. Le lecteur {drive} peut le demander dès maintenant ou sous peu.",
        "Recuerde su contraseña. La unidad {drive} puede pedirla desde ahora o en breve.",
        "パスワードを覚えておいてください。次回ドライブ {drive} を開くとき、またはまもなく入力を求められます。",
    ];
    UNFIT = [
        "This computer does not accept what you typed. Please choose something longer or less simple.",
        "Dieser Computer nimmt Ihre Eingabe nicht an. Bitte wählen Sie etwas Längeres oder weniger Einfaches.",
        "Cet ordinateur n’accepte pas votre saisie. Choisissez-en une plus longue ou moins simple.",
        "Este equipo no acepta lo que ha escrito. Elija algo más largo o menos sencillo.",
        "入力した内容はこのコンピューターでは使えません。より長いもの、またはより複雑なものを選んでください。",
    ];
    FAILED = [
        "That did not work, and nothing has changed. If it happens again, please contact your help desk.",
        "Das hat nicht geklappt, und nichts wurde geändert. Wenn es wieder passiert, wenden Sie sich bitte an Ihren Helpdesk.",
        "L’opération a échoué et rien n’a changé. Si cela se reproduit, contactez votre centre d’assistance.",
        "No ha funcionado y no ha cambiado nada. Si vuelve a ocurrir, póngase en contacto con soporte.",
        "処理できませんでした。何も変更されていません。繰り返し発生する場合は、ヘルプデスクに連絡してください。",
    ];
    UNKNOWN = [
        "The change was not confirmed, but it may have been made. Please remember what you typed, and also what you used before.",
        "Die Änderung wurde nicht bestätigt, ist aber vielleicht erfolgt. Bitte merken Sie sich Ihre neue Eingabe und auch die bisherige.",
        "La modification n’a pas été confirmée, mais elle a peut-être eu lieu. Retenez votre nouvelle saisie, ainsi que l’ancienne.",
        "El cambio no se ha confirmado, pero puede haberse hecho. Recuerde lo que ha escrito y también lo que usaba antes.",
        "変更を確認できませんでしたが、適用されている可能性があります。今回入力したものと以前のものを、両方とも覚えておいてください。",
    ];
    NO_PIN = [
        "This computer has no start-up PIN that you can change.",
        "Dieser Computer hat keine Start-PIN, die Sie ändern können.",
        "Cet ordinateur n’a pas de code PIN de démarrage que vous puissiez modifier.",
        "Este equipo no tiene un PIN de inicio que usted pueda cambiar.",
        "このコンピューターには、変更できる起動時の PIN がありません。",
    ];
    NOT_NOW = [
        "The PIN cannot be changed at the moment. Please try again later, at the computer itself and not through Remote Desktop.",
        "Die PIN kann gerade nicht geändert werden. Bitte versuchen Sie es später noch einmal, direkt am Computer und nicht über Remotedesktop.",
        "Le code PIN ne peut pas être modifié pour le moment. Réessayez plus tard, sur l’ordinateur lui-même et non par le Bureau à distance.",
        "Ahora no se puede cambiar el PIN. Inténtelo más tarde, en el propio equipo y no por Escritorio remoto.",
        "現在は PIN を変更できません。後で、リモート デスクトップではなくコンピューター本体からやり直してください。",
    ];
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use super::*;

    fn names(text: &str) -> BTreeSet<&str> {
        text.split(['{', '}']).skip(1).step_by(2).collect()
    }

    pub fn check([english, others @ ..]: Text) {
        for other in others {
            assert!(!other.is_empty() && other != english, "{english}");
            assert_eq!(names(other), names(english), "{other}");
        }
    }

    #[test]
    fn the_display_language_is_used_and_english_otherwise() {
        assert_eq!(Language::best(["de-CH", "en-US"]).of(LATER), "Später");
        assert_eq!(Language::best(["ca-ES", "es-ES"]).of(LATER), "Más tarde");
        assert_eq!(Language::best(["fry", ""]).of(LATER), "Later");
    }
}
