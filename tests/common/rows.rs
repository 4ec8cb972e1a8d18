//! Compares two states row by row.

use strongroom_domain::state::memory::Memory;
use strongroom_domain::state::terms::{Hit, TermKind};
use strongroom_domain::state::{Rows, RowsExt as _, Table};
use strongroom_domain::testing::variants_of;

/// How `found`, which counts so many `rows`, differs from `expected`; `None` if every row of every table is the same, none
/// is missing and none too many.
pub fn differ(found: &dyn Rows, expected: &Memory, rows: u64) -> Option<String> {
    let mut known = 0;
    for name in variants_of::<Table>() {
        let table: Table = serde_json::from_value((*name).into()).unwrap();
        let [has, should] = [found, expected].map(|rows| comparable(rows, table));
        if matches!(table, Table::Numbered | Table::LastNumber) {
            // Only a store has numbers: one for each computer.
            let most = if table == Table::Numbered { usize::MAX } else { 1 };
            known += expected.count(Table::Computer).min(most) as u64;
            continue;
        }
        if let Some(place) =
            (0..has.len().max(should.len())).find(|place| has.get(*place) != should.get(*place))
        {
            return Some(format!(
                "row {place} of {table:?}: {:?}, not {:?}",
                has.get(place),
                should.get(place)
            ));
        }
        known += if table == Table::Hit { 0 } else { has.len() as u64 };
    }
    (rows != known).then(|| format!("{rows} rows are counted, and there are {known}"))
}

/// The rows of `table`, in an order that does not depend on the numbers of computers.
fn comparable(rows: &dyn Rows, table: Table) -> Vec<Vec<u8>> {
    let mut values = if table == Table::Hit {
        let hits = rows.rows::<Hit>(&[], Some(&TermKind::Name.of(&[&[u8::MAX]])), usize::MAX).unwrap();
        Vec::from_iter(hits.iter().map(|hit| [&hit.term[..], hit.machine.as_str().as_bytes()].concat()))
    } else {
        Vec::from_iter(rows.values(table, &[], None, usize::MAX).unwrap().into_iter().map(Vec::from))
    };
    if table == Table::Hit || (table.is_numbered() && table != Table::Computer) {
        values.sort_unstable();
    }
    values
}
