//! The text of one cell: a placeholder for nothing, or recovery keys with labels, ids and drive letters.

use strongroom_values::ids::{Invalid, KeyId};
use strongroom_values::secret::Secret;
use strongroom_values::secrets::{KeyInText, SecretKind, canonical, keys_of_any_kind};
use strongroom_values::typed::{is_dash, letters};
use zeroize::Zeroizing;

use super::volumes::drive_letters;

/// What databases print for a missing value. Not even a generic secret is one of these.
const NULLS: [&str; 7] = ["", "NULL", "null", "(null)", "<null>", "[NULL]", r"\N"];
/// What scripts and people write for a missing value, in any case.
#[rustfmt::skip]
const PLACEHOLDERS: [&str; 23] = [
    "null", "-", "--", "---", "\u{2013}", "\u{2014}", "n/a", "#n/a", "none", "nil", "nan", "undefined",
    "not available", "not encrypted", "not found", "not set", "no key", "no key found", "no recovery key",
    "not applicable", "unencrypted", "bitlocker not enabled", "device not found",
];
/// Further ways to say that a machine has no key, without case and punctuation. An error such as "access denied" is none.
#[rustfmt::skip]
const NO_KEY: [&str; 16] = [
    "na", "off", "disabled", "notenabled", "bitlockeroff", "bitlockerdisabled", "protectionoff", "decrypted",
    "fullydecrypted", "notescrowed", "notbackedup", "missing", "empty", "unknown", "tbd", "keinschlüssel",
];
/// The parts of phrases such as "no BitLocker recovery keys found", in their order. Each may be left out.
const NO_KEY_PARTS: [&[&str]; 5] = [
    &["bitlocker", "filevault"],
    &["recovery"],
    &["keyprotector", "key", "password", "protector"],
    &["stored", "s"],
    &["found", "available", "stored", "escrowed", "ondisk"],
];
/// The beginning of a Fernet token, in which Crypt-Server encrypts its secrets, and its least length.
const CIPHERTEXT: (&str, usize) = ("gAAAAA", 100);
/// Most keys in one cell.
const KEYS_MAX: usize = 64;
/// A word with this many digits is meant as a BitLocker password, which has 48. An id has at most 32.
const PASSWORD_DIGITS_MIN: usize = 33;

/// A word that begins with this many groups of one length is meant as a recovery key.
const GROUPS_MIN: usize = 3;

/// A key in a cell.
pub(super) struct CellKey {
    pub(super) kind: SecretKind,
    pub(super) secret: Secret,
    /// The id beside it.
    pub(super) key_id: Option<KeyId>,
    /// The drive letter beside it.
    pub(super) drive: Option<char>,
}

/// Whether a database wrote `text` for a missing value.
pub(super) fn is_null(text: &str) -> bool {
    NULLS.contains(&text.trim())
}

/// Whether `text` stands for a missing value.
pub(super) fn is_placeholder(text: &str) -> bool {
    is_null(text) || PLACEHOLDERS.iter().any(|known| known.eq_ignore_ascii_case(text.trim()))
}

/// Whether the cell for a recovery key, or for its id, says that there is none.
pub(super) fn means_no_key(text: &str) -> bool {
    let folded = Zeroizing::new(letters(text));
    let is_phrase = folded.strip_prefix("no").is_some_and(|mut rest| {
        for words in NO_KEY_PARTS {
            rest = words.iter().find_map(|word| rest.strip_prefix(word)).unwrap_or(rest);
        }
        rest.is_empty()
    });
    is_placeholder(text) || is_phrase || NO_KEY.contains(&folded.as_str()) || text.trim() == "?"
}

/// Refuses a secret that its source has not decrypted. Stored as it is, it would open nothing.
pub(super) fn check_is_decrypted(text: &str) -> Result<(), Invalid> {
    let (text, (begin, bytes_min)) = (text.trim(), CIPHERTEXT);
    if text.starts_with(begin) && text.len() >= bytes_min {
        let expected = "The secret is still encrypted. Export it again with the FIELD_ENCRYPTION_KEY of the \
            running Crypt-Server.";
        return Err(Invalid::new("secret", expected));
    }
    Ok(())
}

/// The recovery keys in `text`. If a drive letter comes before the first key, then letters stand before
/// their keys, otherwise after them.
///
/// # Errors
/// [`Invalid`] if there are more than [`KEYS_MAX`].
pub(super) fn keys(text: &str) -> Result<Vec<CellKey>, Invalid> {
    let keys = keys_of_any_kind(text);
    if keys.len() > KEYS_MAX {
        return Err(Invalid::new(
            "secret",
            format!("The value has more than {KEYS_MAX} recovery keys. Put each key in its own row."),
        ));
    }
    let drives = drive_letters(text);
    let letters_lead = drives.first().zip(keys.first()).is_some_and(|((at, _), key)| *at < key.at);
    let ends: Vec<usize> = keys.iter().skip(1).map(|key| key.at).chain([text.len()]).collect();
    let key = |(KeyInText { kind, secret, ids, at }, end)| {
        let drive = if letters_lead {
            drives.iter().rfind(|(place, _)| *place < at)
        } else {
            drives.iter().find(|(place, _)| (at..end).contains(place))
        };
        // Only BitLocker has ids on its locked screen, and drive letters.
        let is_of_windows = kind == SecretKind::BitlockerPassword;
        let key_id = ids.first().copied().filter(|_| is_of_windows && ids.len() == 1);
        CellKey { kind, secret, key_id, drive: drive.map(|(_, letter)| *letter).filter(|_| is_of_windows) }
    };
    Ok(keys.into_iter().zip(ends).map(key).collect())
}

/// The fault of a recovery key in `text` that [`keys`] does not take.
pub(super) fn damaged_key(text: &str) -> Option<Invalid> {
    let is_long = |word: &&str| word.bytes().filter(u8::is_ascii_digit).count() >= PASSWORD_DIGITS_MIN;
    let is_cut = |word: &str| {
        let groups: Vec<&str> = word.split(is_dash).collect();
        let begins_with = |length| groups.iter().take(GROUPS_MIN).all(|group| group.len() == length);
        groups.len() > GROUPS_MIN
            && [4, 6, 8].into_iter().any(begins_with)
            && keys_of_any_kind(word).is_empty()
    };
    let cut = || {
        words(text).any(is_cut).then(|| {
            Invalid::new("secret", "A recovery key in this value is incomplete. Export the key again.")
        })
    };
    let long = words(text).filter(is_long).find_map(|word| {
        let checked = canonical(SecretKind::BitlockerPassword, &Secret::from(word.to_owned()));
        let is_taken = || !keys_of_any_kind(word).is_empty();
        let no_dashes = || {
            Invalid::new(
                "secret",
                "A recovery key in this text has no dashes between its groups. Add the dashes, or remove \
                 the text around the key.",
            )
        };
        checked.err().or_else(|| (!is_taken()).then(no_dashes))
    });
    long.or_else(cut)
}

/// The ids in a list of them, or in a text with labels.
pub(super) fn key_ids(text: &str) -> Vec<KeyId> {
    words(text).filter_map(|word| word.parse().ok()).collect()
}

fn words(text: &str) -> impl Iterator<Item = &str> {
    let words = text.split(|letter: char| !letter.is_alphanumeric() && !is_dash(letter));
    words.map(|word| word.trim_matches(is_dash))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::tests::password;

    #[test]
    fn each_key_gets_the_id_and_the_drive_beside_it() {
        let [one, two] = [1, 2].map(password);
        let [a, b] = ["a", "b"].map(|first| format!("{first}63176df-6a71-4402-8b22-304682b997a3"));
        let bare = || ["- -".to_owned(), "- -".to_owned()];
        let drives = || ["C -".to_owned(), "D -".to_owned()];
        for (text, expected) in [
            (format!("{one} {two}"), bare()),
            (format!("{one};{two};{one}"), bare()),
            (format!("Drive C: key: {one}\nDrive D: key: {two}\n"), drives()),
            (format!("Drive C - {one}, drive d - {two}"), drives()),
            (format!("{one} (C:), {two} (D:)"), drives()),
            (format!("C:\\ {{{a}}} {one} | D:\\ {{{b}}} {two}"), [format!("C {a}"), format!("D {b}")]),
            (format!("Volume C: [OS]\nID: {a}\n{one}\nID: {b}\n{two}"), [format!("C {a}"), format!("C {b}")]),
        ] {
            let told = |key: &CellKey| {
                let id = key.key_id.map_or("-".to_owned(), |id| id.to_string());
                format!("{} {id}", key.drive.unwrap_or('-'))
            };
            assert_eq!(keys(&text).unwrap().iter().map(told).collect::<Vec<_>>(), expected, "{text}");
            assert_eq!(damaged_key(&text), None, "{text}");
        }
        for damaged in [&two[..50], &two[..34], "AB12-CD34-EF56-GH78-IJ90-KLM", &two.replace('-', "")] {
            assert!(damaged_key(&format!("C: {one} D: {damaged}")).is_some());
        }
    }
}
