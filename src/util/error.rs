//! Errors as text.

use std::error::Error;
use std::fmt::Display;

/// An error and its causes, the innermost last.
pub fn causes<'a>(error: &'a (dyn Error + 'static)) -> impl Iterator<Item = &'a (dyn Error + 'static)> {
    std::iter::successors(Some(error), |error| (*error).source())
}

/// The innermost cause of an error.
pub fn root<'a>(error: &'a (dyn Error + 'static)) -> &'a (dyn Error + 'static) {
    causes(error).last().unwrap_or(error)
}

/// An error and its causes, in one line. A cause whose text already occurred is left out.
pub fn chain(error: &dyn Error) -> String {
    let mut text = without_number(error);
    add_causes(&mut text, error.source(), |_| true);
    text
}

/// Adds `cause` and its own causes to `text`, except those that are not `informative` or already in it.
pub fn add_causes(text: &mut String, mut cause: Option<&dyn Error>, informative: fn(&dyn Error) -> bool) {
    while let Some(error) = cause {
        let words = without_number(error);
        if informative(error) && !text.contains(&words) {
            let separator = if text.is_empty() { "" } else { ": " };
            text.push_str(separator);
            text.push_str(&words);
        }
        cause = error.source();
    }
}

/// The text of an error without the operating system's error numbers, as in "(os error 17)".
pub fn without_number(error: &(impl Display + ?Sized)) -> String {
    let text = error.to_string();
    let mut parts = text.split(" (os error ");
    let first = parts.next().unwrap_or_default().to_owned();
    // Windows ends its words with a full stop, and the rest of the message has its own.
    parts.fold(first, |text, part| {
        format!("{}{}", text.trim_end_matches('.'), part.split_once(')').map_or(part, |(_, rest)| rest))
    })
}

/// A message as people read it, with a capital letter and a full stop. Messages have neither, so that they can be
/// chained. A name, path or command at either end stays as it is, because somebody may copy it.
pub fn sentence(message: &str) -> String {
    let is_word = |word: &str| !word.is_empty() && word.bytes().all(|letter| letter.is_ascii_alphabetic());
    let mut text = message.to_owned();
    let Some((first, _)) = message.split_once(' ') else { return text };
    // Other words with a hyphen are names, such as those of hosts and programs.
    let is_compound =
        ["check-in", "self-service", "sign-in", "two-person"].iter().any(|word| first.starts_with(word));
    if is_compound || (is_word(first.trim_end_matches(',')) && first != "strongroom") {
        text[..1].make_ascii_uppercase();
    }
    let last = message.rsplit(' ').next().unwrap_or_default();
    if !message.contains('\n') && (is_word(last) || last.ends_with(['`', ')'])) {
        text.push('.');
    }
    text
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_chain_names_each_cause_once() {
        let inner = std::io::Error::other("disk on fire");
        let outer = std::io::Error::other(inner);
        assert_eq!(chain(&outer), "disk on fire");
    }

    #[test]
    fn a_chain_has_no_error_number() {
        let error = std::io::Error::other("ca.key: File exists (os error 17). Choose another path");
        assert_eq!(chain(&error), "ca.key: File exists. Choose another path");
    }

    #[test]
    fn a_sentence_leaves_names_paths_and_commands_as_they_are() {
        for (message, shown) in [
            ("the disk is full", "The disk is full."),
            ("run `strongroom status`", "Run `strongroom status`."),
            ("cannot read /etc/node.toml", "Cannot read /etc/node.toml"),
            ("dc1 does not answer", "dc1 does not answer."),
            ("sign-in is off", "Sign-in is off."),
            ("systemd-creds has failed", "systemd-creds has failed."),
            ("reason: The text is empty.", "reason: The text is empty."),
            ("ändern failed:\n  one", "ändern failed:\n  one"),
            ("", ""),
        ] {
            assert_eq!(sentence(message), shown);
        }
    }
}
