//! Compares two states row by row.

use strongroom_domain::state::Rows;
use strongroom_domain::state::memory::Memory;

/// How `found`, which counts so many `rows`, differs from `expected`; `None` if every row of every table is the same, none
/// is missing and none too many.
pub fn differ(found: &dyn Rows, expected: &Memory, rows: u64) -> Option<String> {
    let counts = expected.counts();
    for table in counts.keys() {
        let [has, should] = [found, expected].map(|rows| rows.values(*table, &[], None, usize::MAX).unwrap());
        if has != should {
            return Some(format!("{table:?}: {has:?}, not {should:?}"));
        }
    }
    let known = counts.values().sum::<usize>() as u64;
    (rows != known).then(|| format!("{rows} rows are counted, and there are {known}"))
}
