//! Finds a recovery key in the text that a system saved or printed with it, in any language: the file of
//! Windows, or the output of `manage-bde`, `systemd-cryptenroll` or `fdesetup`. A key is recognised by its
//! groups, not by the words around it.

use super::luks::{is_of_fleet, is_of_ubuntu};
use super::{FIELD, SecretKind, canonical};
use crate::ids::{Invalid, KeyId};
use crate::secret::Secret;
use crate::typed::{is_dash, is_separator};

/// Shortest recovery key, in bytes: that of FileVault, with its dashes.
const SHORTEST_BYTES: usize = 29;
/// The first parts of the names of .NET types.
const NAMESPACES: [&str; 4] = ["System", "Microsoft", "Deserialized", "Newtonsoft"];
/// Types that lie directly in `System` and are printed by their name.
const SHORT_TYPES: [&str; 4] = ["Object", "String", "DBNull", "__ComObject"];

/// A secret, with the id next to it.
#[derive(Debug)]
pub struct FoundSecret {
    /// In its canonical form.
    pub secret: Secret,
    /// Its id, if there is one in the text.
    pub key_id: Option<KeyId>,
}

/// A key, with the ids that may be its own.
#[derive(Debug)]
pub struct KeyInText {
    /// Its kind.
    pub kind: SecretKind,
    /// In its canonical form.
    pub secret: Secret,
    /// The ids beside it.
    pub ids: Vec<KeyId>,
    /// Where it begins in the text, in bytes.
    pub at: usize,
}

/// The secret of `kind` in `input`: all of it, or the one recovery key in it. If there are several keys, the
/// one with the id `wanted`.
///
/// # Errors
/// As [`canonical`], and [`Invalid`] if there are several keys, if it is not clear which id belongs to the
/// key, or if that is not `wanted`.
pub fn found(kind: SecretKind, input: &Secret, wanted: Option<KeyId>) -> Result<FoundSecret, Invalid> {
    check_is_no_type_name(input.expose_text().unwrap_or_default())?;
    let refused = match canonical(kind, input) {
        Ok(secret) => return Ok(FoundSecret { secret, key_id: None }),
        Err(refused) => refused,
    };
    let Some(dashes) = dashes(kind) else { return Err(refused) };
    // Digits, letters and dashes are the same in every code page that Windows uses.
    let text = Secret::from(String::from_utf8_lossy(input.expose()).into_owned());
    let mut keys = keys_in(text.expose_text().unwrap_or_default(), kind, dashes);
    if keys.len() > 1 {
        keys.retain(|key| wanted.is_some_and(|wanted| key.ids.contains(&wanted)));
        if keys.len() != 1 {
            return Err(Invalid::new(
                FIELD,
                "The text contains several recovery keys. Give the key ID of the one that you mean.",
            ));
        }
    }
    let Some(KeyInText { secret, ids, .. }) = keys.pop() else {
        let is_text = text.expose_text().is_some_and(|text| text.trim().contains('\n'));
        let expected =
            "The text contains no recovery key. Check that this is the right file and the right kind of key.";
        return Err(if is_text { Invalid::new(FIELD, expected) } else { refused });
    };
    match (wanted, ids.as_slice()) {
        // Only BitLocker's keys have an id that a locked screen shows.
        _ if kind != SecretKind::BitlockerPassword => Ok(FoundSecret { secret, key_id: None }),
        (Some(wanted), ids) if ids.is_empty() || ids.contains(&wanted) => {
            Ok(FoundSecret { secret, key_id: Some(wanted) })
        }
        (Some(_), _) => Err(Invalid::new(
            "key_id",
            "The key ID differs from the one beside the recovery key in the text. Correct it, or omit it.",
        )),
        (None, []) => Ok(FoundSecret { secret, key_id: None }),
        (None, [id]) => Ok(FoundSecret { secret, key_id: Some(*id) }),
        (None, _) => Err(Invalid::new(
            "key_id",
            "The text has several IDs beside the recovery key. Give the right key ID explicitly.",
        )),
    }
}

/// Every recovery key in `text`, each once, in the order of the text.
pub fn keys_of_any_kind(text: &str) -> Vec<KeyInText> {
    let of_kind = |kind| dashes(kind).map(|dashes| keys_in(text, kind, dashes));
    let mut keys: Vec<KeyInText> = SecretKind::ALL.into_iter().filter_map(of_kind).flatten().collect();
    keys.sort_by_key(|key| key.at);
    keys
}

/// Checks that `text` is not the name of a .NET type, which PowerShell prints for a value that is no text.
///
/// # Errors
/// [`Invalid`] for the field `secret`. It says how to get the text.
pub fn check_is_no_type_name(text: &str) -> Result<(), Invalid> {
    if !is_type_name(text) {
        return Ok(());
    }
    let how = if text.contains("SecureString") {
        "[Net.NetworkCredential]::new('', $value).Password to get the text of a SecureString"
    } else if text.contains("Byte[]") {
        "[Convert]::ToBase64String($value) to get bytes as text"
    } else {
        "Select-Object -ExpandProperty for an object, or -join ';' for a list"
    };
    Err(Invalid::new(
        FIELD,
        format!("PowerShell wrote the name of a .NET type instead of the value. Export again, using {how}."),
    ))
}

/// Whether `text` is the name of a .NET type. A passphrase such as `System.Admin` is none.
pub fn is_type_name(text: &str) -> bool {
    // Type arguments and the brackets of an array follow the name.
    let text = text.trim();
    let name = text.split(['`', '[']).next().unwrap_or_default();
    let Some((root, rest)) = name.split_once('.') else { return false };
    let is_identifier = |part: &str| {
        part.starts_with(|first: char| first.is_ascii_uppercase() || first == '_')
            && part.chars().all(|letter| letter.is_ascii_alphanumeric() || letter == '_')
    };
    NAMESPACES.contains(&root)
        && rest.split(['.', '+']).all(is_identifier)
        && (rest.contains('.') || text.ends_with(']') || SHORT_TYPES.contains(&rest))
}

/// The kind of recovery key that a text certainly is. A FileVault key must have its dashes: without them it
/// could be a serial number, or words of four letters.
pub fn kind_of(text: &Secret) -> Option<SecretKind> {
    let kinds = [SecretKind::BitlockerPassword, SecretKind::LuksRecovery, SecretKind::FilevaultRecovery];
    // Only its source can tell Fleet's passphrase from other text. Ubuntu's key is left to `likely_kind`, because `apply` checks
    // texts with this function, and so its answers cannot change.
    if text.expose_text().map(str::trim).is_some_and(|text| is_of_fleet(text) || is_of_ubuntu(text)) {
        return None;
    }
    kinds.into_iter().find(|kind| {
        let count =
            text.expose_text().map(|text| text.trim().chars().filter(|letter| is_dash(*letter)).count());
        (*kind != SecretKind::FilevaultRecovery || count == dashes(*kind)) && canonical(*kind, text).is_ok()
    })
}

/// As [`kind_of`], but also recognises Ubuntu's recovery key, and a mistyped BitLocker password, so that an error can say what is
/// wrong with it.
pub fn likely_kind(text: &Secret) -> Option<SecretKind> {
    if text.expose_text().is_some_and(|text| is_of_ubuntu(text.trim())) {
        return Some(SecretKind::LuksRecovery);
    }
    let letters = || text.expose_text().unwrap_or_default().chars().filter(|letter| !is_separator(*letter));
    let is_long = letters().count() > 30;
    let is_password = is_long && letters().all(|letter| letter.is_ascii_digit());
    kind_of(text).or(is_password.then_some(SecretKind::BitlockerPassword))
}

/// Checks that a text which will be shown contains no recovery key.
///
/// # Errors
/// [`Invalid`] for `field`.
pub fn check_is_none(field: &str, text: &str) -> Result<(), Invalid> {
    // The fast path: every text that comes in is checked, and most have too few letters or groups.
    let count = |is: fn(char) -> bool| text.chars().filter(|letter| is(*letter)).count();
    if text.len() < SHORTEST_BYTES || (count(is_dash) < 5 && count(char::is_alphanumeric) < 48) {
        return Ok(());
    }
    let has = |kind| dashes(kind).is_some_and(|dashes| !keys_in(text, kind, dashes).is_empty());
    if kind_of(&Secret::from(text.to_owned())).is_none() && !SecretKind::ALL.into_iter().any(has) {
        return Ok(());
    }
    Err(Invalid::new(
        field,
        "The text contains a recovery key, and this field is not encrypted. Remove the key from it.",
    ))
}

/// The number of dashes in a key of this kind, as systems print it.
fn dashes(kind: SecretKind) -> Option<usize> {
    match kind {
        SecretKind::BitlockerPassword | SecretKind::LuksRecovery => Some(7),
        SecretKind::FilevaultRecovery => Some(5),
        SecretKind::BitlockerPackage | SecretKind::TpmOwner | SecretKind::Generic => None,
    }
}

/// Every key in `text`, each once. If an id comes first, then ids stand before their keys, otherwise after
/// them.
fn keys_in(text: &str, kind: SecretKind, dashes: usize) -> Vec<KeyInText> {
    let mut keys: Vec<KeyInText> = Vec::new();
    let (mut before, mut ids_follow, mut by_secret) = (Vec::new(), None, Vec::<usize>::new());
    for word in text.split(|letter: char| !letter.is_alphanumeric() && !is_dash(letter)) {
        let word = word.trim_matches(is_dash);
        let count = word.chars().filter(|letter| is_dash(*letter)).count();
        if let Some(id) = word.parse::<KeyId>().ok().filter(|_| count == 4) {
            let follows = *ids_follow.get_or_insert(false);
            match keys.last_mut().filter(|_| follows) {
                Some(key) => key.ids.push(id),
                None => before.push((id, text_before(text, word).ends_with('{'))),
            }
        } else if count == dashes
            // See `kind_of`.
            && !is_of_ubuntu(word)
            && let Ok(secret) = canonical(kind, &Secret::from(word.to_owned()))
        {
            ids_follow.get_or_insert(true);
            // manage-bde lists all protectors, each with its id in braces. The last one belongs to the key.
            let last = before.last().filter(|(_, in_braces)| *in_braces).map(|(id, _)| vec![*id]);
            let ids = last.unwrap_or_else(|| before.iter().map(|(id, _)| *id).collect());
            before.clear();
            // Places, so that no copy of a secret is left behind.
            if let Err(rank) =
                by_secret.binary_search_by_key(&secret.expose(), |place| keys[*place].secret.expose())
            {
                by_secret.insert(rank, keys.len());
                keys.push(KeyInText { kind, secret, ids, at: text_before(text, word).len() });
            }
        }
    }
    keys
}

/// The part of `text` before `word`, which is a slice of it.
fn text_before<'a>(text: &'a str, word: &str) -> &'a str {
    &text[..word.as_ptr() as usize - text.as_ptr() as usize]
}

#[cfg(test)]
mod tests {
    use super::*;

    const ONE: &str = "000011-000022-000033-000044-000055-000066-000077-720885";
    const OTHER: &str = "000022-000022-000033-000044-000055-000066-000077-720885";
    const ID: &str = "1ed2548c-7b2d-4b8b-b2dc-d7fd24e882d6";
    const OTHER_ID: &str = "2ed2548c-7b2d-4b8b-b2dc-d7fd24e882d6";

    fn find(kind: SecretKind, text: &str, wanted: Option<&str>) -> Result<(String, Option<String>), String> {
        let wanted = wanted.map(|id| id.parse().unwrap());
        let found = found(kind, &Secret::from(text.to_owned()), wanted).map_err(|error| error.to_string())?;
        let secret = found.secret.expose_text().unwrap().to_owned();
        Ok((secret, found.key_id.map(|id| id.to_string())))
    }

    #[test]
    fn the_file_that_windows_saves_has_the_key_and_its_id_in_any_language() {
        let kind = SecretKind::BitlockerPassword;
        let known = Ok((ONE.to_owned(), Some(ID.to_owned())));
        for text in [
            format!(
                "BitLocker Drive Encryption recovery key\r\n\r\nIdentifier:\r\n\r\n\t{}\r\n\r\nRecovery Key:\r\n\r\n\t{ONE}\r\n\r\nIf the above identifier …",
                ID.to_uppercase()
            ),
            format!("Bezeichner:\n\t{ID}\nWiederherstellungsschlüssel:\n\t{ONE}\n"),
            format!(
                "  TPM:\n    ID: {{{OTHER_ID}}}\n\n  Numerical Password:\n    ID: {{{ID}}}\n    Password:\n      {ONE}\n"
            ),
        ] {
            assert_eq!(find(kind, &text, None), known, "{text}");
            assert_eq!(find(kind, &text, Some(ID)), known, "{text}");
            assert!(find(kind, &text, Some(OTHER_ID)).unwrap_err().starts_with("key_id: "), "{text}");
        }
        let two = format!("ID: {{{ID}}}\n{ONE}\nID: {{{OTHER_ID}}}\n{OTHER}\n");
        assert!(find(kind, &two, None).unwrap_err().contains("several"));
        assert_eq!(find(kind, &two, Some(OTHER_ID)), Ok((OTHER.to_owned(), Some(OTHER_ID.to_owned()))));
        // The id after the password, as in a list of properties.
        let two = format!("Password: {ONE}\nID: {ID}\nPassword: {OTHER}\nID: {OTHER_ID}\n");
        assert_eq!(find(kind, &two, Some(ID)), Ok((ONE.to_owned(), Some(ID.to_owned()))));
        // There is no way to tell which id belongs to the key.
        let mixed = format!("Key ID: {ID}\nDevice ID: {OTHER_ID}\nKey: {ONE}\n");
        assert!(find(kind, &mixed, None).unwrap_err().starts_with("key_id: The text has several IDs"));
        assert_eq!(find(kind, &mixed, Some(ID)), known);
    }

    #[test]
    fn a_key_is_found_in_the_output_of_other_systems() {
        let luks = "cbdefghi-jklnrtuv-cbdefghi-jklnrtuv-cbdefghi-jklnrtuv-cbdefghi-jklnrtuv";
        let printed = format!(
            "A secret recovery key has been generated for this volume:\n\n    🔐 {luks}\n\nPlease save it.\n"
        );
        assert_eq!(find(SecretKind::LuksRecovery, &printed, None), Ok((luks.to_owned(), None)));
        let mac = "AB12-CD34-EF56-GH78-IJ90-KLMN";
        for text in [
            format!("Recovery key = '{mac}'\n"),
            format!("<string>{ID}</string>\n<key>RecoveryKey</key>\n<string>{mac}</string>\n"),
        ] {
            assert_eq!(find(SecretKind::FilevaultRecovery, &text, None), Ok((mac.to_owned(), None)));
        }
    }

    #[test]
    fn the_name_of_a_dotnet_type_is_no_secret_of_any_kind() {
        for (text, how) in [
            ("System.Security.SecureString\r\n", "NetworkCredential"),
            ("System.Byte[]", "ToBase64String"),
            ("System.Object[]", "-join"),
            ("System.Collections.Generic.List`1[System.String]", "-join"),
            ("Microsoft.ActiveDirectory.Management.ADPropertyValueCollection", "-ExpandProperty"),
        ] {
            for kind in SecretKind::ALL {
                assert!(find(kind, text, None).unwrap_err().contains(how), "{text}");
            }
        }
        for passphrase in ["System.Admin", "system.horse.staple", "Microsoft.Rocks.2026"] {
            assert!(find(SecretKind::Generic, passphrase, None).is_ok(), "{passphrase}");
        }
    }

    #[test]
    fn an_error_about_a_missing_key_shows_none_of_the_text() {
        let kind = SecretKind::BitlockerPassword;
        let error = find(kind, &format!("Recovery Key:\n{}\n", &ONE[..50]), None).unwrap_err();
        assert!(error.contains("contains no recovery key") && !error.contains("0000"), "{error}");
        // A mistyped key gets the error about its groups, which says more.
        assert!(find(kind, &ONE[..48], None).unwrap_err().contains("only 7 groups"));
        assert_eq!(find(SecretKind::Generic, "two\nlines", None), Ok(("two\nlines".to_owned(), None)));
    }

    #[test]
    fn the_check_of_texts_stays_as_released_for_the_key_of_ubuntu() {
        let key = "00011-00022-00033-00044-00055-00066-00077-65535";
        assert_eq!(likely_kind(&Secret::from(key.to_owned())), Some(SecretKind::LuksRecovery));
        assert!([key, &format!("a {key}")].iter().all(|text| check_is_none("name", text).is_ok()));
    }
}
