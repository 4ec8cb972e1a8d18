//! A text to look for in the census, in the form in which it is compared.

use strongroom_values::typed::letters;
use unicode_normalization::UnicodeNormalization as _;

/// Shortest part that is found inside a name, in bytes: three Latin letters, or one Japanese character. A shorter one would
/// be in most names, so it finds only the machines whose names begin with it.
pub const PART_MIN_BYTES: usize = 3;

/// The names in which a needle is searched.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Field {
    /// The names and the serial number of a machine.
    Names,
    /// The account names of its users, without their domains.
    Users,
}

/// A folded text to search for.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Needle {
    /// Where to search.
    pub field: Field,
    /// The text, which is [folded](fold) and not empty.
    pub text: String,
    /// Whether it must be all of a name.
    pub is_whole: bool,
}

impl Needle {
    /// Whether `name` matches.
    pub fn matches(&self, name: &str) -> bool {
        format!(" {} ", fold(name)).contains(&self.between_spaces())
    }

    /// What to look for among folded names that each have a space before and after them.
    pub(crate) fn between_spaces(&self) -> String {
        match &self.text {
            text if self.is_whole => format!(" {text} "),
            text if self.is_prefix() => format!(" {text}"),
            text => text.clone(),
        }
    }

    pub(crate) fn is_prefix(&self) -> bool {
        !self.is_whole && self.text.len() < PART_MIN_BYTES
    }
}

/// The letters and digits of `text`, without case, accents and width.
pub fn fold(text: &str) -> String {
    if text.is_ascii() {
        return letters(text);
    }
    let mut folded = String::new();
    for letter in letters(&text.nfkd().collect::<String>()).chars() {
        // Unicode does not split these into a letter and an accent.
        match letter {
            'ß' => folded.push_str("ss"),
            'æ' => folded.push_str("ae"),
            'œ' => folded.push_str("oe"),
            'ø' => folded.push('o'),
            'ł' => folded.push('l'),
            'đ' => folded.push('d'),
            'ı' => folded.push('i'),
            'ς' => folded.push('σ'),
            // A Japanese keyboard writes this for a hyphen.
            'ー' => {}
            letter => folded.push(letter),
        }
    }
    folded
}
