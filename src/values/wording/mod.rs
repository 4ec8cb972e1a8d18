//! Shows frozen error texts in better words.
//!
//! What `apply` answers is stored in rows and hashed into the audit chain, so every release must produce exactly the
//! same text. `frozen.txt` lists those texts that people found hard to understand, each with the words to display
//! instead. Nothing that this module returns may be stored by `apply`.

use std::borrow::Cow;

const TABLE: &str = include_str!("frozen.txt");

/// The words to display for `frozen`: those of the first entry that matches, or else the text itself.
pub fn displayed(frozen: &str) -> Cow<'_, str> {
    entries()
        .find_map(|(pattern, words)| Some(filled(words, &values_in(frozen, pattern)?)))
        .map_or(Cow::Borrowed(frozen), Cow::Owned)
}

/// Each pattern of the table, with its words.
pub fn entries() -> impl Iterator<Item = (&'static str, &'static str)> {
    let mut lines = TABLE.lines().map(str::trim).filter(|line| !line.is_empty() && !line.starts_with('#'));
    std::iter::from_fn(move || lines.next().zip(lines.next()))
}

/// The text before the first `{placeholder}` of `template`, and each placeholder with the text after it.
pub fn parts(template: &str) -> (&str, impl Iterator<Item = (&str, &str)>) {
    let mut pieces = template.split('{');
    (pieces.next().unwrap_or_default(), pieces.filter_map(|piece| piece.split_once('}')))
}

/// The value of each placeholder, if all of `text` matches `pattern`.
fn values_in<'a>(text: &'a str, pattern: &'a str) -> Option<Vec<(&'a str, &'a str)>> {
    let (start, placeholders) = parts(pattern);
    let mut placeholders = placeholders.peekable();
    let mut rest = text.strip_prefix(start)?;
    let mut values = Vec::new();
    while let Some((name, after)) = placeholders.next() {
        let is_last = placeholders.peek().is_none();
        let value;
        (value, rest) = if is_last { (rest.strip_suffix(after)?, "") } else { rest.split_once(after)? };
        values.push((name, value));
    }
    rest.is_empty().then_some(values)
}

fn filled(template: &str, values: &[(&str, &str)]) -> String {
    let value_of = |name| values.iter().find(|(known, _)| *known == name).map_or("", |(_, value)| *value);
    let (start, placeholders) = parts(template);
    placeholders.fold(start.to_owned(), |text, (name, after)| text + value_of(name) + after)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn values_are_carried_over_and_other_texts_stay() {
        assert_eq!(
            displayed("no machine PC-{1} is known"),
            "there is no computer named PC-{1}. Check the name, or search for it with `strongroom find`"
        );
        for other in ["no machine PC-1 is known here", "so no machine PC-1 is known", ""] {
            assert_eq!(displayed(other), other);
        }
    }

    #[test]
    fn no_entry_is_hidden_by_an_earlier_one_or_uses_an_unknown_placeholder() {
        for (pattern, words) in entries() {
            assert_eq!(displayed(pattern), words);
        }
    }
}
