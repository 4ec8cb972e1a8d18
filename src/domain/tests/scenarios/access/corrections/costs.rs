//! No input costs more than its size. These tests count rows or allocations, at one size and at four times that size.

use std::ops::Range;

use serde_json::json;
use strongroom_domain::cluster;
use strongroom_domain::compliance::{self, requirements};
use strongroom_domain::computers::keys::stored::KEYS_IN_ROW_MAX;
use strongroom_domain::computers::reported::VolumeReport;
use strongroom_domain::computers::{self, add_key, change_key, remove_key};
use strongroom_domain::filing::refile::REFILED_PER_ENTRY_MAX;
use strongroom_domain::keys::KEYS_PER_MACHINE_MAX;
use strongroom_domain::policy::document::Policy;
use strongroom_domain::state::memory::rows_read;
use strongroom_domain::testing::{all_keys, archived_keys};

use super::*;

pub(super) const IMPORT: RequestId = RequestId(Uuid::from_u128(1 << 100));

impl Fleet {
    /// Imports `lines` in one entry.
    pub(super) fn entry(
        &mut self,
        import: RequestId,
        lines: impl IntoIterator<Item = Line>,
    ) -> Vec<EscrowAnswer> {
        let key = |line: Line| {
            let key = ImportedKey {
                request: RequestId(Uuid::from_u128(u128::from(self.replica.index) << 64 | line.id)),
                escrow: Escrow {
                    machine: id(line.machine),
                    volume: line.volume.parse().unwrap(),
                    user: line.user.map(user),
                    fingerprint: escrow(line.secret).fingerprint,
                    ..escrow(line.id)
                },
                domain: String::new(),
                made_at: line.days_old.map(|days| Timestamp((2_000 - days) * DAY_MS)),
            };
            (key, line.notes)
        };
        let action = Action::ImportKeys(lines.into_iter().map(key).collect());
        let command = self.command(&caller(Role::Importer, "import"), action);
        let Reply::EscrowedMany(answers) = self.replica.again(&Command { request: import, ..command }) else {
            panic!()
        };
        assert!(answers.iter().all(|answer| matches!(answer, EscrowAnswer::Escrowed(_))), "{answers:?}");
        answers
    }

    fn with_keys(count: u128) -> Self {
        let mut fleet = Self::new();
        fleet.entry(IMPORT, history(0..count, count / 2));
        fleet
    }
}

/// A key for each day. Ben has the machine from the key `handover` on.
pub(super) fn history(keys: Range<u128>, handover: u128) -> impl Iterator<Item = Line> {
    keys.map(move |key| Line {
        days_old: Some(1_500 - key as u64),
        ..line("PC-1", key, Some(if key < handover { ADA } else { BEN }))
    })
}

/// Checks that four times the size costs less than five times as much.
#[track_caller]
fn assert_linear(size: u128, cost: impl Fn(u128) -> u64) {
    let (small, large) = (cost(size), cost(4 * size));
    assert!(large < 5 * small, "{small} for {size}, and {large} for four times as many");
}

/// Checks that four times the size costs next to nothing more.
#[track_caller]
fn assert_flat(size: u128, cost: impl Fn(u128) -> u64) {
    let (small, large) = (cost(size), cost(4 * size));
    assert!(large <= small + small / 4, "{small} for {size}, and {large} for four times as many");
}

fn allocations(work: impl FnOnce()) -> u64 {
    allocation_counter::measure(work).count_total
}

#[test]
fn an_import_reads_the_keys_of_a_machine_once_for_an_entry() {
    let wrong = RowNotes { is_invalid: true, ..RowNotes::default() };
    let changes: [&dyn Fn(Line) -> Line; 3] =
        [&|line| line, &Line::overruling, &|line| Line { notes: wrong, ..line }];
    for change in changes {
        assert_linear(32, |count| {
            let mut fleet = Fleet::with_keys(count);
            // Half of the rows are known.
            rows_read(|| drop(fleet.entry(IMPORT, history(count / 2..count * 3 / 2, count).map(change))))
        });
    }
}

#[test]
fn an_undo_and_the_next_import_read_the_keys_of_a_machine_once_for_an_entry() {
    assert_linear(REFILED_PER_ENTRY_MAX as u128 / 4, |count| {
        let (mut fleet, keys) = (Fleet::with_keys(count), (0..count).map(key_id).collect());
        rows_read(|| {
            fleet.correct(Correction::UndoImport { import: IMPORT, keys, machines: Vec::new() });
            assert_eq!(fleet.state_of(1), KeyState::Withdrawn);
            fleet.entry(IMPORT, history(0..count, count / 2));
            assert_eq!(fleet.state_of(1), KeyState::Active);
        })
    });
}

#[test]
fn a_stored_secret_is_found_without_reading_the_other_keys_of_its_machine() {
    assert_flat(32, |count| {
        let mut fleet = Fleet::with_keys(count);
        let again = Escrow { key_id_given: false, ..fleet.offer("PC-1", 9_000, count - 1, None) };
        rows_read(|| {
            let reply = fleet.run(&named("PC-1"), Action::Escrow(again));
            assert!(matches!(&reply, Reply::Escrowed(kept) if kept.key_id == key_id(count - 1)), "{reply:?}");
        })
    });
}

#[test]
fn an_entry_that_fills_a_machine_loses_no_key_and_closes_those_that_it_archives() {
    let (mut fleet, full) = (Fleet::new(), KEYS_PER_MACHINE_MAX as u128);
    fleet.entry(IMPORT, history(0..1, 1));
    // Apart from key 0, the machine is filled without commands, which would take seconds.
    let first = computers::key(&fleet.replica.state, key_id(0)).unwrap().unwrap();
    for number in 1..full - 3 {
        let key = KeyRecord { id: key_id(number), volume: "D:".parse().unwrap(), ..first.clone() };
        let fingerprint = escrow(number).fingerprint;
        add_key(&mut fleet.replica.state, KeyRecord { fingerprint, ..key }.into(), false).unwrap();
    }
    fleet.entry(IMPORT, history(full - 3..full + 3, 1));
    let (all, archived) = (
        fleet.replica.state.count_terms(strongroom_domain::state::terms::TermKind::Key),
        archived_keys(&fleet.replica.state),
    );
    assert_eq!((all, archived.len()), (KEYS_PER_MACHINE_MAX + 3, KEYS_PER_MACHINE_MAX / 4));
    assert!(archived.contains(&key_id(0)));
    assert_eq!(fleet.keys_for(BEN, [0, full + 2]), [full + 2]);
}

#[test]
fn a_change_of_owner_compares_no_key_with_every_other() {
    assert_linear(24, |count| {
        let mut fleet = Fleet::new();
        // Every key lies between the first of Ada and the first of Ben.
        fleet.entry(
            IMPORT,
            history(0..count, count).map(|line| Line { user: (line.id == 0).then_some(ADA), ..line }),
        );
        for key in fleet.all_keys().into_iter().filter(|key| secret_of(key) % 2 == 1) {
            change_key(&mut fleet.replica.state, key.id, |stored| stored.key.volume = "c".parse().unwrap())
                .unwrap();
        }
        let cost = allocations(|| drop(fleet.entry(IMPORT, history(count..count + 1, count))));
        assert_eq!(fleet.keys_for(BEN, [0, count - 1, count]), [count]);
        cost
    });
}

#[test]
fn a_merge_reads_each_key_once_for_an_entry() {
    assert_linear(REFILED_PER_ENTRY_MAX as u128 / 4, |count| {
        let mut fleet = Fleet::with_keys(2 * count);
        fleet.entry(IMPORT, (1_000..1_000 + count).map(|key| line("PC-2", key, None)));
        let state = &mut fleet.replica.state;
        for key in all_keys(state).iter().rev().take(count as usize / 2) {
            let (stored, _) = remove_key(state, key.id).unwrap();
            add_key(state, stored, true).unwrap();
        }
        let cost = rows_read(|| fleet.correct(Correction::Merge { machine: id("PC-2"), into: id("PC-1") }));
        assert!(fleet.all_keys().iter().all(|key| key.machine == id("PC-1")));
        // The first keys of each computer are read with its row.
        cost + 2 * KEYS_IN_ROW_MAX as u64
    });
}

#[test]
fn a_report_does_not_read_the_other_copies_of_the_keys_that_its_machine_shares() {
    let [apart, shared] = [2_000, 0].map(|first_secret| {
        let mut fleet = Fleet::with_keys(80);
        fleet.entry(
            IMPORT,
            (0..80).map(|key| line("PC-2", 1_000 + key, None).with_secret(first_secret + key)),
        );
        fleet.report(&named("PC-2"), &[ADA], &[1_000]);
        assert_eq!(fleet.access("PC-2").shared.is_empty(), first_secret > 0);
        rows_read(|| fleet.report(&named("PC-2"), &[ADA], &[1_000]))
    });
    assert!(shared <= apart + apart / 2, "{shared} with copies, and {apart} without");
}

#[test]
fn a_report_that_ends_a_rotation_reads_the_keys_once_for_all_volumes() {
    assert_flat(8, |count| {
        let mut fleet = Fleet::with_keys(100);
        fleet.run(&caller(Role::HelpdeskAdvanced, "lead"), reveal(0));
        fleet.run(&named("PC-1"), Action::EscrowPending(fleet.key("PC-1", "", 100, None)));
        let mut report = fleet.document("PC-1", &[BEN], &[100]);
        for number in 1..count {
            let (volume, recovery_keys) = (format!("data-{number}").parse().unwrap(), vec![key_id(number)]);
            let system = report.volumes[0].clone();
            report.volumes.push(VolumeReport { volume, recovery_keys: Some(recovery_keys), ..system });
        }
        let cost = rows_read(|| drop(fleet.run(&named("PC-1"), Action::ReportCompliance(vec![report]))));
        let states = [0, 1, 99, 100].map(|key| fleet.state_of(key));
        assert_eq!(states, [KeyState::Retired, KeyState::Active, KeyState::Retired, KeyState::Active]);
        assert_eq!(
            computers::machine(&fleet.replica.state, &id("PC-1")).unwrap().unwrap().rotation_owed_since,
            None
        );
        cost
    });
}

#[test]
fn requirements_without_groups_read_neither_the_policy_of_reveals_nor_the_names_of_the_machine() {
    let mut fleet = Fleet::with_keys(1);
    fleet.set_policy(&json!({"groups": {"board": patterns(10)}}).to_string());
    let state = &fleet.replica.state;
    let needed = rows_read(|| {
        compliance::compliance_policy_record(state).unwrap();
        computers::exemption(state, &id("PC-1")).unwrap();
        cluster::cluster(state).unwrap();
    });
    assert_eq!(rows_read(|| drop(requirements::of(state, &id("PC-1"), fleet.now).unwrap())), needed);
}

fn patterns(count: u128) -> Vec<String> {
    (0..count).map(|number| format!("BOARD-{number}-*")).collect()
}

#[test]
fn a_reveal_prepares_each_pattern_once_for_all_machines_with_the_secret() {
    assert_linear(8, |count| {
        let mut fleet = Fleet::new();
        let groups = vec!["board"; count as usize];
        fleet.set_policy(
            &json!({"groups": {"board": patterns(8 * count)}, "approval": {"groups": groups}}).to_string(),
        );
        for number in 0..count {
            fleet.send(&named(&format!("PC-{number}")), number, 7, None);
        }
        allocations(|| assert!(!fleet.needs_approval(1)))
    });
}

#[test]
fn a_machine_with_many_names_prepares_each_pattern_once() {
    assert_linear(40, |count| {
        let policy = json!({"groups": {"board": patterns(count)}}).to_string();
        let (policy, mut access) = (Policy::from_json(&policy).unwrap(), Access::none(id("PC-1")));
        access.names = (0..32 + count).map(|number| format!("DESK-{number}")).collect();
        access.names[1] = "BOARD-1-A".to_owned();
        let cost = allocations(|| drop(access.bound_names(&policy)));
        assert_eq!((access.names.len(), &*access.names[0], &*access.names[1]), (32, "DESK-0", "BOARD-1-A"));
        assert_eq!(access.names[31], format!("DESK-{}", 31 + count));
        cost
    });
}

#[test]
fn a_report_of_a_shared_machine_does_not_build_the_groups_of_the_policy() {
    assert_flat(200, |count| {
        let mut fleet = Fleet::new();
        fleet.set_policy(
            &json!({"groups": {"board": patterns(count)}, "users": {"lapse_days": 90}}).to_string(),
        );
        fleet.report(&named("PC-1"), &[ADA], &[]);
        fleet.wait(60);
        let cost = allocations(|| fleet.report(&named("PC-1"), &[BEN], &[]));
        assert_eq!(fleet.assignments("PC-1"), ["ada device", "ben device"]);
        cost
    });
}

#[test]
fn a_policy_is_checked_without_comparing_each_domain_with_every_other() {
    assert_linear(100, |count| {
        let domains: serde_json::Map<_, _> =
            (0..count).map(|number| (format!("d{number}"), json!("CORP"))).collect();
        let policy = json!({"domains": domains}).to_string();
        allocations(|| drop(Policy::from_json(&policy).unwrap()))
    });
}
