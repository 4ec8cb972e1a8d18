//! The first digits of a key id, as people read them from a recovery screen.

use std::str::FromStr;

use strongroom_values::ids::{Invalid, KeyId};
use strongroom_values::typed::{hex_digit, is_separator};
use uuid::fmt::Hyphenated;

use crate::state::terms::TermKind;

/// Fewest digits of a key id prefix: BitLocker's recovery screen shows this many first.
pub const KEY_ID_PREFIX_MIN_DIGITS: usize = 8;

/// Most words and separators before a key id that are skipped.
const LABEL_WORDS_MAX: usize = 16;

/// The first digits of a key id, hexadecimal in lower case, at least [`KEY_ID_PREFIX_MIN_DIGITS`] of them.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct KeyIdPrefix(String);

impl KeyIdPrefix {
    /// The digits.
    pub fn digits(&self) -> &str {
        &self.0
    }

    pub(crate) fn matches(&self, id: KeyId) -> bool {
        id.0.simple().to_string().starts_with(&self.0)
    }

    /// The beginning of the terms of such keys. An odd last digit is left to [`KeyIdPrefix::matches`].
    pub(crate) fn term_prefix(&self) -> Vec<u8> {
        let even = &self.0.as_bytes()[..self.0.len() & !1];
        let bytes = data_encoding::HEXLOWER
            .decode(even)
            .expect("an even number of lower-case digits, by construction");
        TermKind::Key.of(&[&bytes])
    }
}

impl FromStr for KeyIdPrefix {
    type Err = Invalid;
    /// Ignores case, braces, separators, and the text around the id, as in a line of the recovery screen or a file name.
    fn from_str(text: &str) -> Result<Self, Invalid> {
        let text = whole_id_in(text).unwrap_or_else(|| without_label(text));
        let invalid = |mistake: &str| {
            let advice = format!("Enter the first {KEY_ID_PREFIX_MIN_DIGITS} to 32 characters of the key ID");
            Invalid::new("key_id", format!("{mistake}. {advice} on the recovery screen."))
        };
        if is_part_of_password(text) {
            return Err(invalid("This is part of a recovery password, not of a key ID"));
        }
        let mut digits = String::new();
        for (place, letter) in text.chars().enumerate() {
            if is_separator(letter) || matches!(letter, '{' | '}') {
                continue;
            }
            let none =
                || invalid(&format!("This is not a key ID: character {} is not 0-9 or A-F", place + 1));
            digits.push(hex_digit(letter).ok_or_else(none)?);
        }
        if (KEY_ID_PREFIX_MIN_DIGITS..=32).contains(&digits.len()) {
            return Ok(Self(digits));
        }
        Err(invalid(&format!("The key ID has {} characters", digits.len())))
    }
}

/// The only whole id in `text`, if it is written with hyphens.
fn whole_id_in(text: &str) -> Option<&str> {
    let words = text.split(|letter: char| !(letter.is_ascii_alphanumeric() || letter == '-'));
    let mut ids = words.filter(|part| part.parse::<Hyphenated>().is_ok());
    ids.next().filter(|first| ids.all(|other| other.eq_ignore_ascii_case(first)))
}

fn without_label(mut text: &str) -> &str {
    // A label in any language has words, and ends with a colon.
    if let Some((label, id)) = text.rsplit_once(':')
        && label.trim().contains(' ')
        && label.chars().all(|letter| !letter.is_ascii_digit())
    {
        text = id;
    }
    let is_between = |letter: char| is_separator(letter) || letter == ':';
    for _ in 0..LABEL_WORDS_MAX {
        let Some((word, behind)) = text.split_once(is_between) else { break };
        if !["", "id", "key", "recovery", "identifier"].contains(&word.to_lowercase().as_str()) {
            break;
        }
        text = behind;
    }
    text
}

/// Whether a text is several groups of six digits: then it is part of a recovery password in the wrong field.
fn is_part_of_password(text: &str) -> bool {
    let groups: Vec<&str> = text.split(is_separator).filter(|group| !group.is_empty()).collect();
    // The last group may be incomplete.
    let is_group = |(place, group): (usize, &&str)| {
        let is_whole = group.len() == 6 || (place + 1 == groups.len() && group.len() < 6);
        is_whole && group.bytes().all(|digit| digit.is_ascii_digit())
    };
    groups.len() > 1 && groups.iter().enumerate().all(is_group)
}
