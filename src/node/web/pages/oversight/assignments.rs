//! The users of a computer, and the computers of a person. Each source makes an assignment of its own, but an officer
//! removes them together, so the pages list them together.

use strongroom_protocol::proto::{AssignmentFacts, MachineFacts};

/// The assignments of one user to one computer that are current, or that ended together.
pub(super) struct AssignmentRow<'a> {
    /// The one whose dates are shown. Only a device really sees a user, so its assignment comes before others.
    pub main: &'a AssignmentFacts,
    /// One assignment for each source.
    pub sources: Vec<&'a AssignmentFacts>,
}

impl<'a> AssignmentRow<'a> {
    /// The rows of a computer, the newest first.
    pub fn of_machine(machine: &'a MachineFacts) -> Vec<Self> {
        let key = |own: &'a AssignmentFacts| (own.user.to_lowercase(), own.ended_at_ms, &own.end_cause);
        Self::group(machine.assignments_by_person().into_iter().rev(), key)
    }

    /// The rows of a person, under whichever name a source knows them.
    pub fn of_person(all: &'a [AssignmentFacts]) -> Vec<Self> {
        Self::group(all.iter(), |own| &own.machine)
    }

    fn group<K: PartialEq>(
        all: impl Iterator<Item = &'a AssignmentFacts>,
        key: impl Fn(&'a AssignmentFacts) -> K,
    ) -> Vec<Self> {
        let rank = |own: &AssignmentFacts| (own.source == "device", own.last_seen_at_ms);
        let mut rows: Vec<(K, Self)> = Vec::new();
        for own in all {
            let wanted = key(own);
            let Some((_, row)) = rows.iter_mut().find(|(known, _)| *known == wanted) else {
                rows.push((wanted, Self { main: own, sources: vec![own] }));
                continue;
            };
            if rank(own) > rank(row.main) {
                row.main = own;
            }
            if row.sources.iter().all(|other| (&other.source, &other.by) != (&own.source, &own.by)) {
                row.sources.push(own);
            }
        }
        rows.into_iter().map(|(_, row)| row).collect()
    }
}
