//! Rows of reports: a cell for each column.
//!
//! A cell has one text, which is sent, written to CSV, and compared between nodes. It also has one key, by
//! which rows are sorted.

use std::fmt;

use strongroom_values::ids::Timestamp;
use strongroom_values::named;

/// Separates the items of a list in the text of a cell. No item contains it, as none has control characters.
pub const LIST_SEPARATOR: char = '\n';

/// The type of the cells in a column.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum ColumnKind {
    /// Text; may be empty.
    Text,
    /// Several texts, or none.
    List,
    /// A number, whole or with one decimal place; may be absent.
    Number,
    /// A time; may be absent.
    Time,
}

named!(ColumnKind:
    Text = "text",
    List = "list",
    Number = "number",
    Time = "time",
);

/// A column of a report.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Column {
    /// The name in CSV, in JSON and for `--sort`.
    pub name: &'static str,
    /// The type of the cells.
    pub kind: ColumnKind,
    /// The column describes the machine, while the rows are of its volumes: every row has the same cell.
    pub of_machine: bool,
}

/// Declares the columns of a report, each with the expression that makes its cell, and the function that
/// makes a row.
macro_rules! columns {
    (
        $(#[$doc:meta])*
        $columns:ident, $row:ident($($argument:ident: $type:ty),+):
        $($name:literal $kind:ident = $cell:expr,)+
    ) => {
        $(#[$doc])*
        pub const $columns: &[$crate::reports::Column] = &[$($crate::reports::Column {
            name: $name,
            kind: $crate::reports::ColumnKind::$kind,
            of_machine: false,
        }),+];

        pub(super) fn $row($($argument: $type),+) -> Vec<$crate::reports::Cell> {
            vec![$($cell),+]
        }
    };
}
pub(super) use columns;

/// One cell.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Cell {
    /// No value.
    Absent,
    /// Text.
    Text(String),
    /// Several texts.
    List(Vec<String>),
    /// A whole number.
    Number(u64),
    /// A number of tenths.
    Tenths(u64),
    /// A time.
    Time(Timestamp),
}

impl Cell {
    pub(super) fn time(at: Option<Timestamp>) -> Self {
        at.map_or(Self::Absent, Self::Time)
    }

    pub(super) fn number<T: Into<u64>>(number: Option<T>) -> Self {
        number.map_or(Self::Absent, |number| Self::Number(number.into()))
    }

    pub(super) fn text<T: fmt::Display>(text: Option<T>) -> Self {
        text.map_or(Self::Absent, |text| Self::Text(text.to_string()))
    }

    pub(super) fn flag(flag: bool) -> Self {
        Self::Text(if flag { "yes" } else { "no" }.to_owned())
    }

    pub(super) fn list<T: fmt::Display>(items: impl IntoIterator<Item = T>) -> Self {
        Self::List(items.into_iter().map(|item| item.to_string()).collect())
    }

    /// Reads the text of a cell, as far as its sort key needs it.
    pub fn of_text(kind: ColumnKind, text: &str) -> Self {
        match kind {
            ColumnKind::Text | ColumnKind::List => Self::Text(text.to_owned()),
            ColumnKind::Number => Self::number(text.parse::<u64>().ok()),
            ColumnKind::Time => Self::time(text.parse().ok()),
        }
    }

    /// The text of the cell.
    pub fn into_text(self) -> String {
        match self {
            Self::Text(text) => text,
            other => other.to_string(),
        }
    }

    /// The sort key: bytes in the order of the cells, ending in a zero byte that the rest does not contain.
    /// Absent cells come first. Text sorts without regard to case.
    pub fn sort_key(&self) -> Vec<u8> {
        let mut key = match self {
            Self::Absent => Vec::new(),
            Self::Number(number) => number_key(number.saturating_mul(10)),
            Self::Tenths(tenths) => number_key(*tenths),
            Self::Time(at) => number_key(at.0),
            Self::Text(_) | Self::List(_) => self.to_string().to_lowercase().into_bytes(),
        };
        key.push(0);
        key
    }
}

/// Twenty digits, so that numbers sort as text.
fn number_key(number: u64) -> Vec<u8> {
    format!("{number:020}").into_bytes()
}

impl fmt::Display for Cell {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Absent => Ok(()),
            Self::Text(text) => f.write_str(text),
            Self::List(items) => f.write_str(&items.join(&LIST_SEPARATOR.to_string())),
            Self::Number(number) => number.fmt(f),
            Self::Tenths(tenths) => write!(f, "{}.{}", tenths / 10, tenths % 10),
            Self::Time(at) => at.fmt(f),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn cells_sort_by_their_values() {
        let text = |text: &str| Cell::Text(text.to_owned());
        let orders = [
            vec![Cell::Absent, Cell::Number(2), Cell::Tenths(25), Cell::Number(10), Cell::Number(100)],
            vec![Cell::Absent, text("a"), text("aa"), text("B")],
            vec![Cell::Absent, Cell::Time(Timestamp(9)), Cell::Time(Timestamp(10))],
            vec![Cell::list(["a", "b"]), Cell::list(["a", "c"]), Cell::list(["ab"])],
        ];
        for order in orders {
            for pair in order.windows(2) {
                assert!(pair[0].sort_key() < pair[1].sort_key(), "{pair:?}");
            }
        }
    }

    #[test]
    fn a_cell_is_shown_as_one_text() {
        let texts = [
            (Cell::Absent, ""),
            (Cell::Number(3), "3"),
            (Cell::Tenths(1_000), "100.0"),
            (Cell::Tenths(5), "0.5"),
            (Cell::Time(Timestamp(0)), "1970-01-01T00:00:00.000Z"),
            (Cell::list([1, 2]), "1\n2"),
            (Cell::flag(true), "yes"),
        ];
        for (cell, text) in texts {
            assert_eq!(cell.to_string(), text);
        }
    }
}
