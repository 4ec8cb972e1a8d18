//! The names of the fields that an import does not read.

use strongroom_values::ids::is_plain;
use strongroom_values::secrets::check_is_none;

/// Most fields that are named.
const NAMED_MAX: usize = 40;
/// Longest name that is shown, in bytes.
const NAME_MAX_BYTES: usize = 64;
/// Most digits in a name that is shown: fewer than one group of a BitLocker password.
const DIGITS_MAX: usize = 5;
/// Stands for the names that are not shown.
const OTHERS: &str = "…";

/// Names in the order of the file, each once.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(super) struct DroppedFields(Vec<String>);

impl DroppedFields {
    pub(super) fn add(&mut self, name: &str) {
        let name = name.trim();
        // In a file without a header, the names are the values of the first record.
        let is_name = || {
            name.len() <= NAME_MAX_BYTES
                && name.bytes().filter(u8::is_ascii_digit).count() <= DIGITS_MAX
                && is_plain(name)
                && check_is_none("", name).is_ok()
        };
        let is_known = |name: &str| self.0.iter().any(|known| known == name);
        if name.is_empty() || is_known(name) {
            return;
        }
        let shown = if self.0.len() < NAMED_MAX && is_name() { name } else { OTHERS };
        if !is_known(shown) {
            self.0.push(shown.to_owned());
        }
    }

    pub(super) fn names(&self) -> &[String] {
        &self.0
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::tests::password;

    #[test]
    fn names_are_bounded_and_never_part_of_a_key() {
        let mut dropped = DroppedFields::default();
        for name in ["Room", " Room", "", &password(1), &password(1)[..13]] {
            dropped.add(name);
        }
        assert_eq!(dropped.names(), ["Room", OTHERS]);
        (0..100).for_each(|number| dropped.add(&format!("field {number}")));
        assert_eq!(dropped.names().len(), NAMED_MAX);
    }
}
