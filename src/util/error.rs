//! Errors as text.

use std::error::Error;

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
    let mut text = error.to_string();
    add_causes(&mut text, error.source(), |_| true);
    text
}

/// Adds `cause` and its own causes to `text`, except those that are not `informative` or already in it.
pub fn add_causes(text: &mut String, mut cause: Option<&dyn Error>, informative: fn(&dyn Error) -> bool) {
    while let Some(error) = cause {
        let words = error.to_string();
        if informative(error) && !text.contains(&words) {
            let separator = if text.is_empty() { "" } else { ": " };
            text.push_str(separator);
            text.push_str(&words);
        }
        cause = error.source();
    }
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
}
