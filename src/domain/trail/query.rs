//! Reading the audit trail in pages, by a window of sequence numbers and a filter.
//!
//! Records never change, so pages that are read at different times fit together. No view of the store is held
//! between them. The oldest records can expire meanwhile: see [`Window::is_overtaken`].

use std::fmt;

use memchr::memmem;
use serde::de::{EnumAccess, Visitor};
use serde::{Deserialize, Deserializer};
use smol_str::SmolStr;
use strongroom_values::ids::{Identity, MachineId, Timestamp, UserName};
use strongroom_values::typed::lower;

use super::AuditEvent;
use super::whereabouts::machines_of_key;
use crate::audit::facts::{AnsweredBy, AuditOutcome};
use crate::audit::{self, Event as _, EventKind, Record};
use crate::filing::KeyEvent;
use crate::import_log::ImportEvent;
use crate::keys::prefix::KeyIdPrefix;
use crate::state::rows::number_key;
use crate::state::{Rows, RowsExt as _, StateError, decode_row, record};
use crate::trail::AuditRecord;

/// Most records read for one page.
pub const PAGE_RECORDS_MAX: u64 = 256;

/// The number of an event's variant. It is read without the event's fields.
#[derive(PartialEq)]
struct EventName(SmolStr);

impl<'de> Deserialize<'de> for EventName {
    fn deserialize<D: Deserializer<'de>>(from: D) -> Result<Self, D::Error> {
        from.deserialize_enum("", &[], Self(SmolStr::default()))
    }
}

impl<'de> Visitor<'de> for EventName {
    type Value = Self;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("an event")
    }

    fn visit_enum<E: EnumAccess<'de>>(self, event: E) -> Result<Self, E::Error> {
        event.variant().map(|(name, _)| Self(name))
    }
}

/// The record of an import, without its list.
const EMPTY_IMPORT: AuditEvent =
    AuditEvent::Imports(ImportEvent::UsersImported { import: None, machines: Vec::new() });

/// Selects the records that match everything that is given.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Filter {
    /// Recorded at this time or later.
    pub since: Option<Timestamp>,
    /// Recorded before this time.
    pub until: Option<Timestamp>,
    /// The caller, or the node that recorded it: a whole identity, `role/name`, or the name alone. For an end
    /// user also the name without the domain. Case does not matter.
    pub actor: Option<String>,
    /// About one of these machines, unless the list is empty. Case does not matter. A [`Window`] also finds each request for a
    /// key that one of them has or has had.
    pub machines: Vec<String>,
    /// About a key whose id begins like this.
    pub key_id: Option<KeyIdPrefix>,
    /// About this user of the machine.
    pub user: Option<UserName>,
    /// About a user of this name in any domain. Case does not matter.
    pub user_name: Option<String>,
    /// `actor`, `machines` and `user_name` also match names that they are a part of, or that contain each of their words, as in
    /// "Schmidt, Anna". `actor` may then be a role.
    pub is_partial: bool,
    /// The exceptions from `is_partial`.
    pub whole: WholeNames,
    /// Of one of these kinds, unless the list is empty.
    pub kinds: Vec<EventKind>,
    /// With this outcome.
    pub outcome: Option<AuditOutcome>,
    /// Decided with a quorum, or without one.
    pub source: Option<AnsweredBy>,
}

/// The texts of a [`Filter`] that are whole names, and so match nothing else.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct WholeNames {
    /// [`Filter::actor`].
    pub actor: bool,
    /// [`Filter::machines`].
    pub machine: bool,
    /// [`Filter::user_name`].
    pub user: bool,
}

impl Filter {
    /// Whether `record` matches by what it says itself.
    pub(crate) fn selects(&self, record: &AuditRecord) -> bool {
        self.admits(record) && self.is_named_in(&record.event)
    }

    /// Decodes a `stored` record, and returns it if the filter [finds](Filter::finds) it.
    ///
    /// The record of an import lists hundreds of computers and users, and such records are most of a trail's bytes. So one is
    /// decoded only if it passes the other conditions, and its bytes contain the names that are asked for.
    fn pick(&self, rows: &dyn Rows, stored: &[u8]) -> Result<Option<AuditRecord>, StateError> {
        if let Ok(Record { sequence, previous, at, by, source, position, event, .. }) =
            record::decode_start::<Record<EventName>>(stored)
            && event.0 == "UsersImported"
        {
            let head = AuditRecord {
                sequence,
                previous,
                at,
                by,
                source,
                position,
                event: EMPTY_IMPORT,
                denial: None,
                copied: None,
            };
            if !(self.admits(&head) && self.may_be_named_in(stored)) {
                return Ok(None);
            }
        }
        let record = decode_row(stored)?;
        Ok(self.finds(rows, &record)?.then_some(record))
    }

    /// `false` if `encoded`, which has names as UTF-8, certainly lacks the computer or the user that is asked for.
    fn may_be_named_in(&self, encoded: &[u8]) -> bool {
        let user = self.user.as_ref().map(UserName::name).or(self.user_name.as_deref());
        if self.machines.is_empty() && user.is_none() {
            return true;
        }
        // Only these two letters outside ASCII have an ASCII letter in their lower case.
        if ["\u{130}", "\u{212a}"].iter().any(|letter| memmem::find(encoded, letter.as_bytes()).is_some()) {
            return true;
        }
        let text = encoded.to_ascii_lowercase();
        let may_have = |name: &str| {
            lower(name)
                .split(|letter: char| !letter.is_ascii() || (self.is_partial && is_between_words(letter)))
                .all(|part| memmem::find(&text, part.as_bytes()).is_some())
        };
        user.is_none_or(may_have)
            && (self.machines.is_empty() || self.machines.iter().any(|name| may_have(name)))
    }

    /// As [`Filter::selects`], but a request for a key is about every machine that the key has belonged to.
    fn finds(&self, rows: &dyn Rows, record: &AuditRecord) -> Result<bool, StateError> {
        if self.selects(record) {
            return Ok(true);
        }
        let facts = record.event.facts();
        let is_request = matches!(
            record.event.kind(),
            EventKind::KeysShown | EventKind::KeysDenied | EventKind::Approvals
        );
        match facts.key_id {
            Some(key) if is_request && self.admits(record) && self.has_user(facts.user) => {
                Ok(self.has_machine(&machines_of_key(rows, key, facts.machine)?))
            }
            _ => Ok(false),
        }
    }

    /// Whether `record` passes all conditions but those on the machine and the user.
    fn admits(&self, record: &AuditRecord) -> bool {
        let facts = record.event.facts();
        let is_by = |who: &String| {
            facts.actor.into_iter().chain([&record.by]).any(|by| {
                let is_role = self.is_partial && who.eq_ignore_ascii_case(by.role.as_str());
                is_named(by, who) || (!self.whole.actor && self.is_part(who, &by.name)) || is_role
            })
        };
        let is_about =
            |prefix: &KeyIdPrefix| facts.key_id.iter().chain(facts.other_keys).any(|id| prefix.matches(*id));
        self.since.is_none_or(|since| record.at >= since)
            && self.until.is_none_or(|until| record.at < until)
            && self.actor.as_ref().is_none_or(is_by)
            && self.key_id.as_ref().is_none_or(is_about)
            && (self.kinds.is_empty() || self.kinds.contains(&record.event.kind()))
            && self.outcome.is_none_or(|outcome| facts.outcome == outcome)
            && self.source.is_none_or(|source| facts.source == source)
    }

    /// Whether `event` names the machine and the user that are asked for.
    fn is_named_in(&self, event: &AuditEvent) -> bool {
        let facts = event.facts();
        match event {
            AuditEvent::Imports(ImportEvent::UsersImported { machines, .. }) => machines.iter().any(|own| {
                self.has_machine([&own.machine])
                    && self.has_user(own.users.added.iter().chain(&own.users.ended))
            }),
            AuditEvent::Keys(KeyEvent::KeyMoved { machine, from_machine, .. }) => {
                self.has_machine([machine, from_machine]) && self.has_user(facts.user)
            }
            _ => self.has_machine(facts.machine) && self.has_user(facts.user),
        }
    }

    fn has_machine<'a>(&self, ids: impl IntoIterator<Item = &'a MachineId>) -> bool {
        let is_asked = |id: &str| {
            self.machines
                .iter()
                .any(|asked| lower(id) == lower(asked) || (!self.whole.machine && self.is_part(asked, id)))
        };
        self.machines.is_empty() || ids.into_iter().any(|id| is_asked(id.as_str()))
    }

    fn has_user<'a>(&self, users: impl IntoIterator<Item = &'a UserName>) -> bool {
        let is_asked = |user: &UserName| {
            let is_called = |asked: &String| {
                [lower(user.name()), user.folded()].contains(&lower(asked))
                    || (!self.whole.user && self.is_part(asked, &user.folded()))
            };
            self.user.as_ref().is_none_or(|asked| asked == user)
                && self.user_name.as_ref().is_none_or(is_called)
        };
        (self.user.is_none() && self.user_name.is_none()) || users.into_iter().any(is_asked)
    }

    fn is_part(&self, part: &str, name: &str) -> bool {
        self.is_partial && {
            let name = lower(name);
            lower(part).split(is_between_words).all(|word| name.contains(word))
        }
    }
}

fn is_between_words(letter: char) -> bool {
    letter == ',' || letter.is_whitespace()
}

/// Whether `who` names this identity, in any of its forms.
pub(crate) fn is_named(identity: &Identity, who: &str) -> bool {
    let Identity { role, name, .. } = identity;
    let names = [identity.to_string(), format!("{role}/{name}"), name.clone(), identity.person()];
    names.iter().any(|name| name.eq_ignore_ascii_case(who))
}

/// The sequence numbers that are still to be read: above `after`, up to `to`.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Window {
    /// The number before the first.
    pub after: u64,
    /// The last.
    pub to: u64,
}

impl Window {
    /// Whether nothing is left to read.
    pub fn is_empty(self) -> bool {
        self.after >= self.to
    }

    /// The part of the window that has not expired and can match the times of `filter`. Times never go back along
    /// the trail, so that part is found without reading everything.
    ///
    /// # Errors
    /// [`StateError`] if the storage fails; the same holds below.
    pub fn within(mut self, rows: &dyn Rows, filter: &Filter) -> Result<Self, StateError> {
        self.after = self.after.max(audit::audit_expiry(rows)?.last.sequence);
        let bound = |at: Option<Timestamp>, otherwise: u64| match at {
            Some(at) => last_before(rows, self, at).map(|found| found.unwrap_or(otherwise)),
            None => Ok(otherwise),
        };
        Ok(Self { after: bound(filter.since, self.after)?, to: bound(filter.until, self.to)? })
    }

    /// Whether records were deleted that are still to be read.
    pub fn is_overtaken(self, rows: &dyn Rows) -> Result<bool, StateError> {
        Ok(!self.is_empty() && self.after < audit::audit_expiry(rows)?.deleted_to)
    }

    /// Reads the next page of at most [`PAGE_RECORDS_MAX`] records and removes it from the window. Returns
    /// those that match, in the order asked for.
    pub fn next_records(
        &mut self,
        rows: &dyn Rows,
        filter: &Filter,
        newest_first: bool,
    ) -> Result<Vec<AuditRecord>, StateError> {
        let from =
            if newest_first { self.to.saturating_sub(PAGE_RECORDS_MAX).max(self.after) } else { self.after };
        let last = self.to.min(from.saturating_add(PAGE_RECORDS_MAX));
        // By number, not by count: a missing record makes a page shorter and does not shift the next one.
        let wanted = usize::try_from(last - from).unwrap_or(usize::MAX);
        let mut page = Vec::new();
        for stored in rows.encoded_rows::<AuditRecord>(&number_key(from), wanted)? {
            page.extend(filter.pick(rows, &stored)?.filter(|record| record.sequence <= last));
        }
        if newest_first {
            page.reverse();
            self.to = from;
        } else {
            self.after = last;
        }
        Ok(page)
    }
}

/// The last record of the window with a stamp before `at`, or the beginning of the window. `None` if a record
/// is missing where the search needs it: then the window must not be cut.
pub(crate) fn last_before(rows: &dyn Rows, window: Window, at: Timestamp) -> Result<Option<u64>, StateError> {
    let (mut before, mut end) = (window.after, window.to);
    while before < end {
        let middle = before + (end - before).div_ceil(2);
        let Some(record): Option<AuditRecord> = rows.row(&number_key(middle))? else { return Ok(None) };
        if record.at < at {
            before = middle;
        } else {
            end = middle - 1;
        }
    }
    Ok(Some(before))
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;
    use strongroom_trail::ChainHead;

    use super::*;
    use crate::approvals::Listed;
    use crate::approvals::request::UserChange;
    use crate::audit::facts::{AnsweredBy, AuditOutcome};
    use crate::audit::{EventKind, Record};
    use crate::cluster::ClusterEvent;
    use crate::filing::KeyEvent;
    use crate::import_log::ImportEvent;
    use crate::reveals::RevealEvent;
    use crate::state::StateExt as _;
    use crate::state::memory::Memory;
    use crate::state::rows::number_key;
    use crate::trail::tests::{chain, events, every_event, record_of, reveal};
    use crate::trail::{AuditEvent, AuditRecord};

    /// A trail whose stamps never go back, as apply makes them.
    fn trail(events: &[AuditEvent]) -> (Memory, Vec<AuditRecord>) {
        let mut records = chain(events);
        let mut at = 0;
        for record in &mut records {
            at += u64::from(record.previous[0] % 3);
            record.at = Timestamp(at);
        }
        let mut rows = Memory::new();
        records.iter().for_each(|record| rows.put(record));
        (rows, records)
    }

    fn read(rows: &Memory, mut window: Window, filter: &Filter, newest_first: bool) -> Vec<AuditRecord> {
        let mut all = Vec::new();
        while !window.is_empty() {
            all.extend(window.next_records(rows, filter, newest_first).unwrap());
        }
        all
    }

    proptest! {
        #[test]
        fn a_window_holds_what_a_filter_over_everything_finds(
            events in events(), since in proptest::option::of(0..40_u64), until in proptest::option::of(0..40_u64),
            after in 0..25_u64, newest_first: bool,
        ) {
            let (rows, records) = trail(&events);
            let whole = Window { after, to: records.len() as u64 };
            let filter = Filter { since: since.map(Timestamp), until: until.map(Timestamp), ..Filter::default() };
            let mut expected: Vec<AuditRecord> =
                records.iter().filter(|record| record.sequence > after && filter.selects(record)).cloned().collect();
            if newest_first {
                expected.reverse();
            }
            let narrowed = whole.within(&rows, &filter).unwrap();
            prop_assert_eq!(read(&rows, narrowed, &filter, newest_first), expected.clone());
            prop_assert_eq!(read(&rows, narrowed, &Filter::default(), newest_first), expected, "nothing else is looked at");
        }

        #[test]
        fn a_missing_record_hides_no_other(events in events(), hole in any::<prop::sample::Index>(), since in 0..40_u64) {
            let (mut rows, mut records) = trail(&events);
            let hole = hole.index(records.len());
            rows.delete::<AuditRecord>(&number_key(records.remove(hole).sequence));
            let filter = Filter { since: Some(Timestamp(since)), ..Filter::default() };
            let window = Window { after: 0, to: records.len() as u64 + 1 }.within(&rows, &filter).unwrap();
            records.retain(|record| filter.selects(record));
            prop_assert_eq!(read(&rows, window, &filter, false), records);
        }
    }

    #[test]
    fn only_two_letters_outside_ascii_have_an_ascii_lower_case() {
        let letters =
            ('\u{80}'..=char::MAX).filter(|letter| letter.to_lowercase().any(|lower| lower.is_ascii()));
        assert_eq!(String::from_iter(letters), "\u{130}\u{212a}");
    }

    #[test]
    fn the_bytes_of_an_import_are_skipped_only_if_the_filter_would_not_find_it() {
        let listed = |(machine, user): (&str, &str)| Listed {
            machine: machine.parse().unwrap(),
            users: UserChange { added: [user.parse().unwrap()].into(), ..UserChange::default() },
        };
        let lists = [
            [("PC-1", r"CORP\Ada"), ("Büro-2", r"CORP\JÖRG")],
            [("\u{212a}iosk", r"LAB\bob"), ("pc-3", r"LAB\eve")],
        ];
        let machine =
            |name: &str| Filter { machines: vec!["other".into(), name.into()], ..Filter::default() };
        let name = |name: &str| Filter { user_name: Some(name.into()), ..Filter::default() };
        let user = |user: &str| Filter { user: Some(user.parse().unwrap()), ..Filter::default() };
        let kind = |kind| Filter { kinds: vec![kind], ..Filter::default() };
        let part = |filter| Filter { is_partial: true, ..filter };
        for (filter, expected) in [
            (Filter::default(), [true, true]),
            (machine("pc-1"), [true, false]),
            (machine("BÜRO-2"), [true, false]),
            (machine("kiosk"), [false, true]),
            (machine("pc-"), [false, false]),
            (part(machine("C-")), [true, true]),
            (name("jörg"), [true, false]),
            (part(name(r"rp\ad")), [true, false]),
            (part(name("Bob, Lab")), [false, true]),
            (part(name("bob corp")), [false, false]),
            (name("bob lab"), [false, false]),
            (user(r"corp\ada"), [true, false]),
            (user(r"LAB\ada"), [false, false]),
            (kind(EventKind::Machines), [true, true]),
            (kind(EventKind::KeysShown), [false, false]),
        ] {
            let is_found = |list: [(&str, &str); 2]| {
                let event = AuditEvent::Imports(ImportEvent::UsersImported {
                    import: None,
                    machines: list.map(listed).into(),
                });
                let record = record_of(&mut ChainHead::default(), event);
                let stored = record::encode(&record);
                assert!(
                    record::decode_start::<Record<EventName>>(&stored).unwrap().event.0 == "UsersImported"
                );
                let picked = filter.pick(&Memory::new(), &stored).unwrap();
                assert_eq!(picked, filter.selects(&record).then_some(record), "{filter:?}");
                picked.is_some()
            };
            assert_eq!(lists.map(is_found), expected, "{filter:?}");
        }
    }

    #[test]
    fn pages_are_bounded_and_join_without_gap_or_overlap() {
        let events = vec![
            AuditEvent::Cluster(ClusterEvent::NodeAdmitted { node: 2 });
            2 * PAGE_RECORDS_MAX as usize + 3
        ];
        let (rows, records) = trail(&events);
        for newest_first in [false, true] {
            let mut window = Window { after: 0, to: records.len() as u64 };
            let mut sizes = Vec::new();
            let mut numbers = Vec::new();
            while !window.is_empty() {
                let page = window.next_records(&rows, &Filter::default(), newest_first).unwrap();
                sizes.push(page.len());
                numbers.extend(page.iter().map(|record| record.sequence));
            }
            assert_eq!(sizes, [256, 256, 3]);
            let mut expected: Vec<u64> = (1..=records.len() as u64).collect();
            if newest_first {
                expected.reverse();
            }
            assert_eq!(numbers, expected);
        }
    }

    #[test]
    fn each_filter_leaves_out_what_it_does_not_name() {
        let conflict = every_event().remove(1);
        let (_, records) = trail(&[
            conflict,
            reveal(Some("no")),
            reveal(None),
            AuditEvent::Cluster(ClusterEvent::ClusterInitialized),
        ]);
        let found = |filter: Filter| -> Vec<u64> {
            records.iter().filter(|record| filter.selects(record)).map(|record| record.sequence).collect()
        };
        const NONE: [u64; 0] = [];
        let all = || Filter::default();
        assert_eq!(found(all()), [1, 2, 3, 4]);
        assert_eq!(found(Filter { machines: vec!["pc-0001".into()], ..all() }), [1, 2, 3]);
        assert_eq!(found(Filter { machines: vec!["PC-0002".into()], ..all() }), NONE);
        assert_eq!(found(Filter { user: Some(r"corp\USER1".parse().unwrap()), ..all() }), [2, 3]);
        assert_eq!(found(Filter { outcome: Some(AuditOutcome::Denied), ..all() }), [1, 2]);
        assert_eq!(found(Filter { outcome: Some(AuditOutcome::Allowed), ..all() }), [3, 4]);
        assert_eq!(found(Filter { source: Some(AnsweredBy::Quorum), ..all() }), [1, 2, 3, 4]);
        assert_eq!(found(Filter { source: Some(AnsweredBy::Degraded), ..all() }), NONE);
        assert_eq!(found(Filter { key_id: Some("000000000000".parse().unwrap()), ..all() }), [1, 2, 3]);
        assert_eq!(found(Filter { key_id: Some("00000001".parse().unwrap()), ..all() }), NONE);
        for who in ["desk1", "DESK1", "helpdesk/desk1", "spiffe://acme/helpdesk/Desk1"] {
            assert_eq!(found(Filter { actor: Some(who.into()), ..all() }), [1, 2, 3, 4]);
        }
        for who in ["desk", "auditor/desk1", "helpdesk"] {
            assert_eq!(found(Filter { actor: Some(who.into()), ..all() }), NONE);
        }
    }

    #[test]
    fn kinds_select_and_parts_of_names_match_only_on_request() {
        let (_, records) =
            trail(&[reveal(Some("no")), reveal(None), AuditEvent::Cluster(ClusterEvent::ClusterInitialized)]);
        let count = |filter: &Filter| records.iter().filter(|record| filter.selects(record)).count();
        let all = Filter::default;
        assert_eq!(count(&Filter { kinds: vec![EventKind::KeysShown], ..all() }), 1);
        assert_eq!(count(&Filter { kinds: vec![EventKind::KeysDenied, EventKind::Cluster], ..all() }), 2);
        for (filter, whole, partial) in [
            (Filter { actor: Some("ESK".into()), ..all() }, 0, 3),
            (Filter { actor: Some("helpdesk".into()), ..all() }, 0, 3),
            (Filter { actor: Some("acme".into()), ..all() }, 0, 0),
            (Filter { machines: vec!["c-00".into()], ..all() }, 0, 2),
            (Filter { user_name: Some("USER1".into()), ..all() }, 2, 2),
            (Filter { user_name: Some(r"corp\us".into()), ..all() }, 0, 2),
            (Filter { user_name: Some("user2".into()), ..all() }, 0, 0),
        ] {
            assert_eq!(count(&filter), whole, "{filter:?}");
            assert_eq!(count(&Filter { is_partial: true, ..filter.clone() }), partial, "{filter:?}");
        }
    }

    #[test]
    fn records_are_found_by_machine_user_and_key() {
        let found = |filter: &Filter| -> Vec<AuditEvent> {
            let record = |event| record_of(&mut ChainHead::default(), event);
            let records = every_event().into_iter().map(record);
            records.filter(|record| filter.selects(record)).map(|record| record.event.clone()).collect()
        };
        let machine = found(&Filter { machines: vec!["pc-0001".into()], ..Filter::default() });
        let user = found(&Filter { user: Some(r"corp\user1".parse().unwrap()), ..Filter::default() });
        for events in [&machine, &user] {
            assert!(
                events
                    .iter()
                    .any(|event| matches!(event, AuditEvent::Reveals(RevealEvent::ApprovalAsked { .. })))
            );
            assert!(
                events
                    .iter()
                    .any(|event| matches!(event, AuditEvent::Reveals(RevealEvent::ApprovalDecided { .. })))
            );
            assert!(
                events
                    .iter()
                    .any(|event| matches!(event, AuditEvent::Reveals(RevealEvent::ApprovalUsed { .. })))
            );
            assert!(
                events
                    .iter()
                    .any(|event| matches!(event, AuditEvent::Reveals(RevealEvent::ApprovalRefused { .. })))
            );
        }
        let replaced = "00000000-0000-0000-0000-000000000006".parse().unwrap();
        let replaced = found(&Filter { key_id: Some(replaced), ..Filter::default() });
        assert!(matches!(&replaced[..], [AuditEvent::Keys(KeyEvent::KeyConfirmed { .. })]), "{replaced:?}");
    }

    #[test]
    fn a_decision_without_a_quorum_is_found_by_the_caller_and_by_the_node_that_recorded_it() {
        let alone =
            |event: &AuditEvent| matches!(event, AuditEvent::Reveals(RevealEvent::RevealReconciled { .. }));
        let event = every_event().into_iter().find(alone).unwrap();
        let by = |by: &str, event| AuditRecord {
            by: by.parse().unwrap(),
            ..record_of(&mut ChainHead::default(), event)
        };
        let shown = by("spiffe://acme/node/2", event);
        let dora =
            by("spiffe://acme/self-service/CORP/Dora", AuditEvent::Cluster(ClusterEvent::ClusterInitialized));
        let is_found = |record: &AuditRecord, who: &str| {
            Filter { actor: Some(who.into()), ..Filter::default() }.selects(record)
        };
        for who in ["olga", "Olga", "officer/olga", "spiffe://acme/officer/olga", "node/2"] {
            assert!(is_found(&shown, who), "{who}");
        }
        assert!(!is_found(&shown, "helpdesk/olga"));
        for who in ["dora", "corp/dora", "self-service/CORP/dora"] {
            assert!(is_found(&dora, who), "{who}");
        }
        assert!(!is_found(&dora, "LAB/dora"));
    }
}
