//! Chooses which remarks an import prints. A nightly export has the same remark for every computer that was ever reinstalled, and
//! those must not hide a new one.

use std::collections::BTreeMap;

use super::run::PRINTED_MAX;

/// Most remarks of one kind that an import prints. A dry run prints more.
pub(super) const ALIKE_MAX: u64 = 3;

/// The remarks so far.
#[derive(Default)]
pub(super) struct Remarks {
    /// How often each kind has come. The kind is the text without its computer and its numbers.
    kinds: BTreeMap<String, u64>,
    printed: u64,
    left_out: u64,
}

impl Remarks {
    /// Counts the remark `text` about the computer `name`, and returns whether to print it.
    pub(super) fn admit(&mut self, text: &str, name: &str, alike_max: u64) -> bool {
        let is_printed = self.printed < PRINTED_MAX && {
            let kind = text.replace(name, "").replace(|letter: char| letter.is_ascii_digit(), "");
            let count = self.kinds.entry(kind).or_default();
            *count += 1;
            *count <= alike_max
        };
        *if is_printed { &mut self.printed } else { &mut self.left_out } += 1;
        is_printed
    }

    /// The line that says how many were not printed.
    pub(super) fn rest(&self) -> Option<String> {
        (self.left_out > 0).then(|| format!("more warnings that are not shown: {}", self.left_out))
    }
}
