use proptest::prelude::*;
use strongroom_trail::ChainHead;

use super::*;
use crate::approvals::Listed;
use crate::approvals::request::UserChange;
use crate::audit::Heads;
use crate::audit::facts::{AnsweredBy, AuditOutcome};
use crate::audit::{EventKind, Record};
use crate::cluster::ClusterEvent;
use crate::filing::KeyEvent;
use crate::import_log::ImportEvent;
use crate::reveals::RevealEvent;
use crate::state::StateExt as _;
use crate::state::memory::Memory;
use crate::state::memory::rows_read;
use crate::state::rows::number_key;
use crate::trail::index::{KeysThatLeft, TrailIndex};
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
    let letters = ('\u{80}'..=char::MAX).filter(|letter| letter.to_lowercase().any(|lower| lower.is_ascii()));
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
    let machine = |name: &str| Filter { machines: vec!["other".into(), name.into()], ..Filter::default() };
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
            assert!(record::decode_start::<Record<EventName>>(&stored).unwrap().event.0 == "UsersImported");
            let picked = filter.pick(&Memory::new(), &stored).unwrap();
            assert_eq!(picked, filter.selects(&record).then_some(record), "{filter:?}");
            picked.is_some()
        };
        assert_eq!(lists.map(is_found), expected, "{filter:?}");
    }
}

#[test]
fn with_the_index_a_search_reads_as_much_of_a_long_trail_as_of_a_short_one() {
    let imported = |number: usize| {
        let users = UserChange {
            added: [format!(r"CORP\user{number}").parse().unwrap()].into(),
            ..UserChange::default()
        };
        let machines = vec![Listed { machine: format!("PC-{number}").parse().unwrap(), users }];
        AuditEvent::Imports(ImportEvent::UsersImported { import: None, machines })
    };
    let filter = Filter { machines: vec!["pc-70".into()], ..Filter::default() };
    let mut index = TrailIndex::default();
    // The longer trail takes two chunks. It begins with other records, so the index must begin again.
    for numbers in [0..1_000, 6..9_006] {
        let (mut rows, records) = trail(&Vec::from_iter(numbers.clone().map(imported)));
        rows.put(&Heads { audit: records.last().unwrap().head(), ..Heads::default() });
        assert_eq!(
            index.places(&rows, &filter, &KeysThatLeft::default()).unwrap().is_none(),
            numbers.start > 0
        );
        while index.step(&rows).unwrap() {}
        let last = Filter { user_name: Some(format!("USER{}", numbers.end - 100)), ..Filter::default() };
        for (filter, place) in [(filter.clone(), 70 - numbers.start), (last, records.len() - 100)] {
            let filter = Filter {
                places: index.places(&rows, &filter, &KeysThatLeft::default()).unwrap().map(Into::into),
                ..filter
            };
            let whole = Window { after: 0, to: records.len() as u64 };
            let search = || assert_eq!(read(&rows, whole, &filter, true), [records[place].clone()]);
            assert!(rows_read(search) <= 32);
        }
    }
}

#[test]
fn pages_are_bounded_and_join_without_gap_or_overlap() {
    let events =
        vec![AuditEvent::Cluster(ClusterEvent::NodeAdmitted { node: 2 }); 2 * PAGE_RECORDS_MAX as usize + 3];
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
            events.iter().any(|event| matches!(event, AuditEvent::Reveals(RevealEvent::ApprovalUsed { .. })))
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
