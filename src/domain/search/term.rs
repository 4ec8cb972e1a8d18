//! The text of a search, and everything that it can mean: `DEADBEEF` is a key id and the name of a machine, and
//! `CORP\ADA` is a user and a machine.

use std::str::FromStr;

use strongroom_values::ids::{Invalid, MachineId, UserName};
use strongroom_values::secrets::check_is_none;
use strongroom_values::typed::{composed, hex_digit, is_separator, letters, lower};
use unicode_normalization::UnicodeNormalization as _;

use crate::keys::prefix::{KEY_ID_PREFIX_MIN_DIGITS, KeyIdPrefix};
use crate::reports::kept::needle::{Field, Needle, PART_MIN_BYTES, fold};

/// Longest text, in characters.
pub const TERM_MAX_CHARS: usize = 256;
/// Digits of a whole key id.
const KEY_ID_DIGITS: usize = 32;
const HEX_DIGITS: &str = "0123456789abcdef";

/// The text of a search. It holds no recovery key.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Term {
    typed: String,
    /// Without quotation marks, and without the wide letters of a Japanese keyboard.
    plain: String,
    /// The text as a user, if it has a domain.
    user: Option<UserName>,
}

/// What a text looks like, for advice if nothing matches.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Shape {
    /// A key id.
    KeyId,
    /// The beginning of a key id, with too few digits.
    ShortKeyId,
    /// So short that it finds only the beginning of a name.
    ShortName,
    /// A name of a machine or a user, or a serial number.
    Name,
}

impl FromStr for Term {
    type Err = Invalid;
    fn from_str(text: &str) -> Result<Self, Invalid> {
        let typed = text.trim();
        if is_recovery_key(typed) {
            return Err(Invalid::new(
                "text",
                "This is a recovery key. Search for its key ID or for a name instead.",
            ));
        }
        if !(1..=TERM_MAX_CHARS).contains(&typed.chars().count()) {
            return Err(Invalid::new("text", format!("1 to {TERM_MAX_CHARS} characters")));
        }
        let plain = plain(typed);
        Ok(Self { typed: typed.to_owned(), user: plain.parse().ok(), plain })
    }
}

impl Term {
    /// What the text looks like.
    pub fn shape(&self) -> Shape {
        let folded = fold(&self.plain);
        let is_hex = folded.bytes().all(|byte| byte.is_ascii_hexdigit());
        let has_digit = folded.bytes().any(|byte| byte.is_ascii_digit());
        match folded.len() {
            _ if self.key_id().is_some() => Shape::KeyId,
            ..PART_MIN_BYTES => Shape::ShortName,
            ..KEY_ID_PREFIX_MIN_DIGITS if is_hex && has_digit => Shape::ShortKeyId,
            _ => Shape::Name,
        }
    }

    pub(super) fn key_id(&self) -> Option<KeyIdPrefix> {
        self.plain.parse().ok()
    }

    /// The key ids that differ by one character, or by two neighbours that are swapped: at most 511.
    pub(super) fn similar_key_ids(&self) -> Vec<KeyIdPrefix> {
        let Some(prefix) = self.key_id() else { return self.mended_key_ids() };
        let digits: Vec<char> = prefix.digits().chars().collect();
        let replaced = (0..digits.len()).flat_map(|place| with_each_digit(&digits, place));
        let swapped = (1..digits.len()).map(|place| {
            let mut swapped = digits.clone();
            swapped.swap(place - 1, place);
            swapped
        });
        let others = replaced.chain(swapped).filter(|other| *other != digits);
        others.filter_map(|other| String::from_iter(other).parse().ok()).collect()
    }

    /// The key ids that the text can be, if one of its characters is no digit.
    fn mended_key_ids(&self) -> Vec<KeyIdPrefix> {
        let typed: Vec<char> = letters(&self.plain).chars().collect();
        let wrong: Vec<usize> = (0..typed.len()).filter(|place| hex_digit(typed[*place]).is_none()).collect();
        let [place] = wrong[..] else { return Vec::new() };
        with_each_digit(&typed, place).filter_map(|other| String::from_iter(other).parse().ok()).collect()
    }

    pub(super) fn machines(&self) -> Vec<MachineId> {
        self.spellings().filter_map(|text| MachineId::called(text).ok()).collect()
    }

    /// The users that the text can be. A name without a domain is tried in each of `domains`.
    pub(super) fn users(&self, domains: &[String]) -> Vec<UserName> {
        let read = |text: &str| match text.parse() {
            Ok(user) => vec![user],
            Err(_) => domains.iter().filter_map(|domain| UserName::typed(text, Some(domain)).ok()).collect(),
        };
        self.spellings().flat_map(read).collect()
    }

    /// The domain, if the text is a user with one.
    pub(super) fn domain(&self) -> Option<&str> {
        self.user.as_ref().map(UserName::domain)
    }

    /// The text, unless it is a user with a domain.
    pub(super) fn bare_account(&self) -> Option<&str> {
        self.user.is_none().then_some(&self.plain)
    }

    /// The needles, the best first: whole names before parts, and machines before users.
    pub(super) fn needles(&self) -> Vec<Needle> {
        let account = self.user.as_ref().map_or(self.plain.as_str(), UserName::name);
        let mut texts = vec![(Field::Names, self.plain.clone()), (Field::Users, account.to_owned())];
        // Directories write "Schmidt, Anna".
        let turned = account.split_once(',').or_else(|| account.split_once(' '));
        texts.extend(turned.map(|(last, first)| (Field::Users, format!("{first}{last}"))));
        let mut needles = Vec::new();
        for is_whole in [true, false] {
            for (field, text) in &texts {
                for text in [fold(text), fold(&without_umlauts(text))] {
                    let needle = Needle { field: *field, text, is_whole };
                    let is_usable =
                        !needle.text.is_empty() && (*field == Field::Names || !needle.is_prefix());
                    if is_usable && !needles.contains(&needle) {
                        needles.push(needle);
                    }
                }
            }
        }
        needles
    }

    /// The folded text to look for in manufacturers and models, unless it is too short or looks like a key id.
    pub(super) fn product(&self) -> Option<String> {
        Some(fold(&self.plain)).filter(|text| text.len() >= PART_MIN_BYTES && self.key_id().is_none())
    }

    fn spellings(&self) -> impl Iterator<Item = &str> {
        std::iter::once(self.typed.as_str()).chain((self.plain != self.typed).then_some(self.plain.as_str()))
    }
}

/// Whether `text` has a recovery key in it, or several groups of a BitLocker password. It must not be repeated then.
pub fn is_recovery_key(text: &str) -> bool {
    let plain = plain(text);
    // Each group of a password is a multiple of 11.
    let is_group =
        |group: &&str| group.len() == 6 && group.parse().is_ok_and(|number: u32| number.is_multiple_of(11));
    let groups = plain.split(|letter: char| !letter.is_ascii_alphanumeric()).filter(is_group).count();
    let signs = || plain.chars().filter(|letter| !is_separator(*letter));
    let is_long_number = signs().count() > KEY_ID_DIGITS && signs().all(|sign| sign.is_ascii_digit());
    groups > 1 || is_long_number || [text, &plain].iter().any(|text| check_is_none("text", text).is_err())
}

fn plain(text: &str) -> String {
    let narrow: String = text.trim_matches(['"', '\'', '“', '”', '„']).nfkc().collect();
    narrow.trim().replace('¥', r"\")
}

/// German account names spell "Müller" as "mueller".
fn without_umlauts(text: &str) -> String {
    lower(&composed(text)).replace('ä', "ae").replace('ö', "oe").replace('ü', "ue")
}

fn with_each_digit(digits: &[char], place: usize) -> impl Iterator<Item = Vec<char>> {
    HEX_DIGITS.chars().map(move |digit| {
        let mut other = digits.to_vec();
        other[place] = digit;
        other
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::reports::kept::needle::fold;

    #[test]
    fn case_accents_width_and_separators_do_not_count() {
        for (text, folded) in [
            ("LON-LT 0001", "lonlt0001"),
            ("ＬＯＮーＬＴ－０００１", "lonlt0001"),
            ("José.Núñez", "josenunez"),
            ("Jose\u{301}", "jose"),
            ("Søren Łukasz Weiß", "sorenlukaszweiss"),
            ("İpek Yılmaz", "ipekyilmaz"),
            ("ﾔﾏﾀﾞ", "ヤマタ"),
            ("ヤマダ", "ヤマタ"),
            ("- \n", ""),
        ] {
            assert_eq!(fold(text), folded, "{text}");
        }
    }

    #[test]
    fn a_recovery_key_is_refused_without_being_repeated() {
        let password = "077011-154022-231033-308044-385055-462066-539077-616088";
        let wide: String = password.chars().filter_map(|sign| char::from_u32(sign as u32 + 0xfee0)).collect();
        for text in [
            password,
            &wide,
            &password[..13],
            &password.replace("154022", "154023"),
            &password.replace('-', "")[1..],
            &format!("\"{password}\""),
            "K7QM-2RTB-9XHW-4CEN-6JPD-3VYS",
        ] {
            let refusal = text.parse::<Term>().unwrap_err().to_string();
            assert!(refusal.contains("This is a recovery key") && !refusal.contains("077011"), "{text}");
        }
        for text in ["123456-78", "00000000-0000-4000-8000-000000000001", "077011"] {
            assert!(text.parse::<Term>().is_ok(), "{text}");
        }
        for text in ["", " ", &"x".repeat(TERM_MAX_CHARS + 1)] {
            assert_eq!(text.parse::<Term>().unwrap_err().field, "text");
        }
    }

    #[test]
    fn the_shape_chooses_the_advice() {
        for (text, shape) in [
            ("Recovery key ID: 655F C9O1", Shape::KeyId),
            ("655FC", Shape::ShortKeyId),
            ("ab", Shape::ShortName),
            ("ada", Shape::Name),
            ("schmidt", Shape::Name),
            ("PC-000123", Shape::Name),
        ] {
            assert_eq!(text.parse::<Term>().unwrap().shape(), shape, "{text}");
        }
    }

    #[test]
    fn similar_key_ids_are_few() {
        let count = |text: &str| text.parse::<Term>().unwrap().similar_key_ids().len();
        assert_eq!(count("0123abcd"), 8 * 15 + 7);
        assert_eq!(count("0123abcd-0123-abcd-0123-0123abcd0123"), 511);
        assert_eq!([count("0123abcS"), count("0123abSS"), count("0123abS")], [16, 0, 0]);
    }
}
