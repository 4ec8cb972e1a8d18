//! Reading what people type and paste: groups of characters with any separators, including those that word
//! processors, chats and telephones put in.

use unicode_normalization::UnicodeNormalization;

/// Whether `letter` is a hyphen, or a character that some program writes for one.
pub fn is_dash(letter: char) -> bool {
    matches!(
        letter,
        '-' | '\u{ad}' | '\u{2010}'..='\u{2015}' | '\u{2212}' | '\u{fe58}' | '\u{fe63}' | '\u{ff0d}'
    )
}

/// Whether `letter` only separates groups: white space, a dash, or an invisible character.
pub fn is_separator(letter: char) -> bool {
    letter.is_whitespace()
        || is_dash(letter)
        || matches!(letter, '\u{200b}'..='\u{200f}' | '\u{2060}' | '\u{feff}')
}

/// The hexadecimal digit that is meant, in lower case. O, I and l are no such digits and are read as 0 and 1.
pub fn hex_digit(letter: char) -> Option<char> {
    match letter {
        'o' | 'O' => Some('0'),
        'i' | 'I' | 'l' | 'L' => Some('1'),
        letter => letter.is_ascii_hexdigit().then(|| letter.to_ascii_lowercase()),
    }
}

/// `text` in lower case, letter by letter. The lower case of a whole word depends on the place of a Greek
/// sigma in it, so a name could differ from its own upper case.
pub fn lower(text: &str) -> String {
    if text.is_ascii() {
        text.to_ascii_lowercase()
    } else {
        text.chars().flat_map(char::to_lowercase).collect()
    }
}

/// Whether both texts have the same [lower case](lower).
pub fn is_same_in_lower_case(one: &str, other: &str) -> bool {
    // The short way needs both to be ASCII: the lower case of some other letters is an ASCII letter.
    one.eq_ignore_ascii_case(other) || (!(one.is_ascii() && other.is_ascii()) && lower(one) == lower(other))
}

/// `text` with accents composed into their letters, as Windows writes them. A Mac writes them apart.
pub fn composed(text: &str) -> String {
    if text.is_ascii() { text.to_owned() } else { text.nfc().collect() }
}

/// The letters and digits of `text` in lower case, to compare words without regard to punctuation.
pub fn letters(text: &str) -> String {
    if text.is_ascii() {
        let mut letters = text.to_ascii_lowercase();
        letters.retain(|letter| letter.is_ascii_alphanumeric());
        return letters;
    }
    text.chars().filter(|letter| letter.is_alphanumeric()).flat_map(char::to_lowercase).collect()
}
