//! Makes the commands in the texts of the rules safe to paste.
//!
//! Those texts are stored in replies and audit records, with their names unquoted: how a name is quoted depends on the
//! shell of the reader.

use std::fmt::Display;

use strongroom_util::shell;
use strongroom_values::refusal::Refusal;

const OPENING: &str = "`strongroom ";

/// The commands of `domain/` that name a computer or a user.
const COMMANDS: [&str; 11] = [
    "enrolment create --machine {}",
    "key move {} --to {}",
    "machine device accept {}",
    "machine merge {} --into {}",
    "machine purge {}",
    "machine reactivate {}",
    "machine rename {} {}",
    "machine retire {}",
    "machine show {}",
    "person forget {}",
    "person release '{}'",
];

/// A refusal in words for people.
pub fn message(refusal: &Refusal) -> String {
    with_quoted_commands(&refusal.message())
}

/// A `stored` text whose commands are safe to paste.
pub fn with_quoted_commands(stored: &str) -> String {
    let (mut text, mut rest) = (String::new(), stored);
    while let Some((before, after)) = rest.split_once(OPENING) {
        // A user's name may contain a backtick, and no stored text has another command after such a name.
        let end = if after.starts_with("person ") { after.rfind('`') } else { after.find('`') };
        let words;
        (words, rest) = after.split_at(end.unwrap_or(after.len()));
        let quoted = COMMANDS.iter().find_map(|template| quoted(words, template));
        text.extend([before, OPENING, quoted.as_deref().unwrap_or(words)]);
    }
    text + rest
}

/// `words` with their values quoted, if they match `template`. Only the last value may contain a space.
fn quoted(words: &str, template: &str) -> Option<String> {
    let (start, others) = template.split_once("{}")?;
    let (between, end) =
        others.split_once("{}").map_or((None, others), |(between, end)| (Some(between), end));
    let rest = words.strip_prefix(start)?.strip_suffix(end)?;
    let values = match between {
        Some(between) => <[&str; 2]>::from(rest.split_once(between)?).to_vec(),
        None => vec![rest],
    };
    let values = Vec::from_iter(values.iter().map(|value| value as &dyn Display));
    Some(shell::command(&template.replace('\'', ""), &values))
}

#[cfg(all(test, unix))]
mod tests {
    use super::*;

    #[test]
    fn names_are_quoted_only_in_commands() {
        for (stored, displayed) in [
            ("A&B: `strongroom machine show A&B` lists", r#"A&B: `strongroom machine show "A&B"` lists"#),
            ("`strongroom machine rename A$B -C`", r#"`strongroom machine rename -- 'A$B' "-C"`"#),
            (
                r"`strongroom person release 'CORP\o'neil'`, so",
                r#"`strongroom person release "CORP\o'neil"`, so"#,
            ),
            (
                "`strongroom key move 1 --to (A)`, or `strongroom machine purge (B)`",
                r#"`strongroom key move 1 --to "(A)"`, or `strongroom machine purge "(B)"`"#,
            ),
        ] {
            assert_eq!(with_quoted_commands(stored), displayed);
        }
        for plain in
            ["run `strongroom machine retire PC-1` or `strongroom person release`", "`strongroom x", ""]
        {
            assert_eq!(with_quoted_commands(plain), plain);
        }
    }
}
