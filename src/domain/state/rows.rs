//! How a topic declares the table and the key of a row.
//!
//! The order of keys as bytes is the order that lookups want. No key part is the beginning of another one:
//! ids and numbers have a fixed width, and names end in a zero byte, which no name contains.

/// The key of a table's only row.
pub const ONLY_ROW: &[u8] = &[];

/// Declares the table and the key of a type of row, the field with its machine if it belongs to one, and the
/// function for its terms if it has any.
macro_rules! row {
    ($row:ty, $table:ident, $key:expr $(, of $($machine:ident).+)? $(; found by $terms:path)?) => {
        impl $crate::state::Row for $row {
            const TABLE: $crate::state::Table = $crate::state::Table::$table;
            fn key(&self) -> Vec<u8> {
                let key: fn(&Self) -> Vec<u8> = $key;
                key(self)
            }
            $(fn machine(&self) -> Option<&strongroom_values::ids::MachineId> {
                Some(&self.$($machine).+)
            })?
            $(fn terms(&self) -> Vec<Vec<u8>> {
                $terms(self)
            })?
        }
    };
}

pub(crate) use row;

/// The row key of a number: a node, an audit record, a slot.
pub fn number_key(number: u64) -> Vec<u8> {
    number.to_be_bytes().to_vec()
}

/// A name as the first part of a key.
pub(crate) fn terminated(name: &str) -> Vec<u8> {
    let mut key = Vec::with_capacity(name.len() + 17);
    key.extend_from_slice(name.as_bytes());
    key.push(0);
    key
}

pub(crate) fn joined(mut prefix: Vec<u8>, rest: &[u8]) -> Vec<u8> {
    prefix.extend_from_slice(rest);
    prefix
}
