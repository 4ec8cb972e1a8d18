//! Compares two states row by row.

use strongroom_domain::state::memory::Memory;
use strongroom_domain::state::{Rows, Table};
use strongroom_domain::testing::variants_of;

/// How `found`, which counts so many `rows`, differs from `expected`; `None` if every row of every table is the same, none
/// is missing and none too many.
pub fn differ(found: &dyn Rows, expected: &Memory, rows: u64) -> Option<String> {
    let mut known = 0;
    for name in variants_of::<Table>() {
        let table: Table = serde_json::from_value((*name).into()).unwrap();
        let [has, should] = [found, expected].map(|rows| rows.values(table, &[], None, usize::MAX).unwrap());
        if let Some(place) =
            (0..has.len().max(should.len())).find(|place| has.get(*place) != should.get(*place))
        {
            return Some(format!(
                "row {place} of {table:?}: {:?}, not {:?}",
                has.get(place),
                should.get(place)
            ));
        }
        known += has.len() as u64;
    }
    (rows != known).then(|| format!("{rows} rows are counted, and there are {known}"))
}
