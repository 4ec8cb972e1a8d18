//! The index of the audit trail hides no record that a filter finds, wherever keys have moved.

use std::collections::BTreeSet;

use strongroom_domain::audit::{self, Event as _, Heads};
use strongroom_domain::computers::{self, Computer};
use strongroom_domain::reveals::RevealEvent;
use strongroom_domain::state::StateExt as _;
use strongroom_domain::state::memory::Memory;
use strongroom_domain::state::rows::number_key;
use strongroom_domain::trail::index::{KeysThatLeft, TrailIndex};
use strongroom_domain::trail::query::{Filter, Window};
use strongroom_domain::trail::{AuditEvent, AuditRecord};

/// The index is as coarse as this, so the records are moved so far apart.
const SPACING: u64 = 16;

/// Adds a reveal of each key that was ever seen, and compares the searches for each machine, user, caller, key and kind.
#[track_caller]
pub fn check(state: &Memory) {
    let (mut state, mut records) = (state.clone(), state.all::<AuditRecord>().unwrap());
    let facts = || records.iter().map(|record| record.event.facts());
    let mut machines = BTreeSet::from_iter(facts().filter_map(|facts| facts.machine.cloned()));
    machines.extend(state.all::<Computer>().unwrap().into_iter().map(|computer| computer.id));
    let mut keys = BTreeSet::from_iter(facts().filter_map(|facts| facts.key_id));
    keys.extend(computers::keys_after(&state, None, usize::MAX).unwrap().iter().map(|key| key.id));
    let mut filters = Vec::from_iter(
        machines.iter().map(|id| Filter { machines: vec![id.to_string()], ..Filter::default() }),
    );
    for record in records.iter().step_by(records.len() / 3 + 1) {
        let (facts, any) = (record.event.facts(), Filter::default);
        filters.extend([
            Filter { actor: Some(record.by.name.to_uppercase()), ..any() },
            Filter { kinds: vec![record.event.kind()], ..any() },
            Filter { key_id: facts.key_id.map(|id| id.to_string().parse().unwrap()), ..any() },
        ]);
    }
    let users =
        state.all::<Computer>().unwrap().into_iter().flat_map(|computer| computer.access.user_names());
    for user in users.take(2) {
        filters.push(Filter { user_name: Some(user.name().to_uppercase()), ..Filter::default() });
        filters.push(Filter { user: Some(user), ..Filter::default() });
    }

    records.iter().for_each(|record| state.delete::<AuditRecord>(&number_key(record.sequence)));
    let named = machines.iter().cloned().map(Some).chain([None]).cycle();
    for (key_id, machine) in keys.iter().flat_map(|key| [*key; 2]).zip(named) {
        let reveal = RevealEvent::Reveal { key_id, machine, user: None, reason: String::new(), denied: None };
        records.push(AuditRecord { event: AuditEvent::Reveals(reveal), ..records[0].clone() });
    }
    for (record, place) in records.iter_mut().zip(1..) {
        record.sequence = place * SPACING;
        state.put(record);
    }
    state.put(&Heads { audit: records.last().unwrap().head(), ..audit::heads(&state).unwrap() });
    let mut index = TrailIndex::default();
    while index.step(&state).unwrap() {}

    let whole = Window { after: 0, to: records.len() as u64 * SPACING };
    for (filter, newest_first) in filters.into_iter().zip([false, true].into_iter().cycle()) {
        let read = |filter: &Filter| {
            let (mut window, mut found) = (whole, Vec::new());
            while !window.is_empty() {
                found.extend(
                    window.next_records(&state, filter, newest_first).unwrap().iter().map(|own| own.sequence),
                );
            }
            found
        };
        let places =
            index.places(&state, &filter, &KeysThatLeft::read(&state).unwrap()).unwrap().map(Into::into);
        assert_eq!(read(&Filter { places, ..filter.clone() }), read(&filter), "{filter:?}");
    }
}
