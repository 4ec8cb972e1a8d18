//! Finds computers by something other than their ids. A row [lists](Row::terms) its *terms*, from which each node derives an
//! index in memory. So no rule has to keep an index in step with the rows.

use serde::{Deserialize, Serialize};
use strongroom_values::ids::MachineId;

use super::{Row, Rows, RowsExt as _, StateError, Table};

/// The first byte of a term. It is stored, so it never changes meaning.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
#[repr(u8)]
pub enum TermKind {
    /// The id of a computer, and a zero byte.
    Name = 1,
    /// The id of a key. If that is not in the row of its computer, its place follows.
    Key = 2,
    /// A few bytes for a secret's fingerprint. If the key is not in the row of its computer, its id follows.
    Secret = 3,
    /// The folded name of a user, and a zero byte.
    User = 4,
    /// Another host name in lower case, a zero byte, and whether only a search uses it.
    Host = 5,
}

impl TermKind {
    /// The term of this kind that consists of `parts`, or the beginning of such terms.
    pub fn of(self, parts: &[&[u8]]) -> Vec<u8> {
        let mut term = Vec::with_capacity(1 + parts.iter().map(|part| part.len()).sum::<usize>());
        term.push(self as u8);
        parts.iter().for_each(|part| term.extend_from_slice(part));
        term
    }
}

/// A term of a computer. Hits are read like the rows of a table, by the beginning of their terms, but cannot be written. Those
/// with the same term come in no particular order.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Hit {
    /// The term, with its kind.
    #[serde(with = "serde_bytes")]
    pub term: Vec<u8>,
    /// What orders the hits of one term.
    #[serde(with = "serde_bytes")]
    pub(super) place: Vec<u8>,
    /// The computer.
    pub machine: MachineId,
}

impl Row for Hit {
    const TABLE: Table = Table::Hit;
    /// A cache would not notice the writes that change them.
    const IS_CACHED: bool = false;

    fn key(&self) -> Vec<u8> {
        [&self.term[..], &self.place].concat()
    }

    fn machine(&self) -> Option<&MachineId> {
        Some(&self.machine)
    }
}

/// At most `limit` computers that have a term which begins with `prefix`, in the order of those terms and then of their ids.
///
/// # Errors
/// [`StateError`] if the storage fails.
pub fn machines_with(rows: &dyn Rows, prefix: &[u8], limit: usize) -> Result<Vec<MachineId>, StateError> {
    let mut hits: Vec<Hit> = rows.rows(prefix, None, limit)?;
    hits.sort_unstable_by(|one, other| {
        (&one.term, one.machine.as_str()).cmp(&(&other.term, other.machine.as_str()))
    });
    Ok(hits.into_iter().map(|hit| hit.machine).collect())
}
