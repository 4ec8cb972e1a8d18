//! The machines whose names may have changed, for the [index of the search](strongroom_domain::search::index).

use std::collections::BTreeSet;

use strongroom_domain::search::index::INDEXED_TABLES;

use super::memtable::Changes;

/// Most machines that are noted. If more change before anybody asks, all count as changed.
const MACHINES_MAX: usize = 65_536;

/// The row keys of the changed machines. `None` stands for all, as in a state that was just opened or replaced.
#[derive(Default)]
pub(super) struct ChangedMachines(Option<BTreeSet<Vec<u8>>>);

impl ChangedMachines {
    pub fn note(&mut self, changes: &Changes) {
        let Some(machines) = &mut self.0 else { return };
        for (table, id) in changes.keys().filter_map(|key| key.split_first()) {
            if INDEXED_TABLES.iter().any(|indexed| *indexed as u8 == *table) {
                machines.insert(id.to_vec());
            }
        }
        self.0.take_if(|machines| machines.len() > MACHINES_MAX);
    }

    pub fn take(&mut self) -> Option<BTreeSet<Vec<u8>>> {
        self.0.replace(BTreeSet::new())
    }
}

#[cfg(test)]
mod tests {
    use strongroom_domain::state::Table;

    use super::*;

    fn changes(table: Table, count: usize) -> Changes {
        (0..count).map(|n| ([&[table as u8], n.to_string().as_bytes()].concat().into(), None)).collect()
    }

    #[test]
    fn all_machines_count_as_changed_at_first_and_beyond_the_bound() {
        let mut changed = ChangedMachines::default();
        assert_eq!(changed.take(), None);
        changed.note(&changes(Table::Access, 1));
        changed.note(&changes(Table::LastContact, 2));
        assert_eq!(changed.take(), Some([b"0".to_vec()].into()));
        changed.note(&changes(Table::Machine, MACHINES_MAX + 1));
        assert_eq!([changed.take(), changed.take()], [None, Some(BTreeSet::new())]);
    }
}
