//! Lines that tools print around the rows of a table: rulers and row counts of `sqlcmd`, `psql` and the like.

use strongroom_values::secrets::check_is_none;

use crate::table::RowValues;

/// Longest line that is taken for a message of a tool, in bytes.
const MESSAGE_MAX_BYTES: usize = 80;
/// Beginnings of such messages. `#TYPE` stands inside a file that was joined from several.
const MESSAGES: [&str; 5] = ["Completion time:", "Changed database context", "Time: ", "Empty set", "#TYPE "];

impl RowValues {
    /// Whether the row is only a line of dashes.
    pub(crate) fn is_ruler(&self) -> bool {
        self.bytes.iter().all(|byte| b"-=+|: \t".contains(byte))
            && self.bytes.iter().any(|byte| b"-=".contains(byte))
    }

    /// Whether the row is empty, a ruler or a message, and so no record.
    pub(crate) fn is_decoration(&self) -> bool {
        let is_alone = self.ends.first().is_some_and(|end| self.bytes[*end..].trim_ascii().is_empty());
        self.are_blank()
            || self.is_ruler()
            || (is_alone && std::str::from_utf8(self.at(0)).is_ok_and(is_message))
    }
}

/// `(2 rows affected)` in any language, `2 rows selected.`, or one of [`MESSAGES`].
fn is_message(text: &str) -> bool {
    let text = text.trim();
    let in_brackets = text.strip_prefix('(').and_then(|text| text.strip_suffix(')'));
    let is_count = in_brackets.unwrap_or(text).split_once(' ').is_some_and(|(count, words)| {
        count.parse::<u64>().is_ok() && (in_brackets.is_some() || words.starts_with("row"))
    });
    (is_count || MESSAGES.iter().any(|begin| text.starts_with(begin)))
        && text.len() <= MESSAGE_MAX_BYTES
        && check_is_none("", text).is_ok()
}
