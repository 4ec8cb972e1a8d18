//! Reports lead to the same result in any order, repeated, in any batches and through any nodes. A verdict
//! depends only on the state, the policy, the keys, the exemption and the time.

use proptest::collection::vec;
use proptest::prelude::*;
use strongroom_domain::compliance::upload::{Contact, UploadOutcome};
use strongroom_domain::compliance::{CompliancePolicy, Evidence, KeyFacts, findings, verdict};
use strongroom_domain::computers;
use strongroom_domain::computers::exemption::{Exemption, ExemptionGrant, ExemptionRequest};
use strongroom_domain::computers::reported::history::{
    AGAIN_MAX, HISTORY_MAX_DAYS, OPEN_RUNS_MAX, around, as_of,
};
use strongroom_domain::computers::reported::record::CLOCK_AHEAD_MAX_MS;
use strongroom_domain::computers::reported::{
    Code, ComplianceChange, ComplianceRecord, DeviceError, DevicePolicy, HistoryIndex, MachineReport, Merged,
    Moment, ReportMerger, ReportTime, StateAt, VolumeReport,
};
use strongroom_domain::dispatch::{Action, Reply};
use strongroom_domain::state::Table;
use strongroom_domain::state::memory::Memory;
use strongroom_domain::testing::TestReplica;
use strongroom_values::ids::{Identity, KeyId, MachineId, RequestId, Role, Timestamp};
use strongroom_values::tally::DAY_MS;
use strongroom_values::words::{
    Cipher, Conversion, DriveRule, Enforcement, MachineType, Protection, Protector, Status, VolumeKind,
};
use uuid::Uuid;

/// A stamp later than the time of any report, so that every time is credible.
const LATER: Timestamp = Timestamp(10_000 * DAY_MS);

/// An upload, in a command with this stamp.
#[derive(Debug, Clone)]
struct ReportUpload {
    report: MachineReport,
    stamp: Timestamp,
}

/// A report of one of a few machines, with one of a few states. `beside` varies what is not part of the
/// state.
pub(crate) fn report(machine: u8, at: u64, state: u8, beside: u8) -> MachineReport {
    let conversion = [Conversion::Decrypted, Conversion::Encrypting, Conversion::Encrypted];
    let volume = VolumeReport {
        volume: "C:".parse().unwrap(),
        kind: VolumeKind::Os,
        label: String::new(),
        protection: if state & 4 > 0 { Protection::On } else { Protection::Off },
        conversion: conversion[usize::from(state) % 3],
        percent: Some(beside),
        method: Cipher::XtsAes256,
        protectors: vec![Protector::Tpm],
        auto_unlock: false,
        recovery_keys: (state & 8 > 0).then(|| vec![KeyId(Uuid::from_u128(u128::from(state)))]),
        reasons: Vec::new(),
        seen_at: None,
    };
    MachineReport {
        machine: format!("PC-{machine}").parse().unwrap(),
        at: Timestamp(at),
        domain: "CORP".to_owned(),
        name: String::new(),
        make: String::new(),
        model: String::new(),
        machine_type: MachineType::Portable,
        os: String::new(),
        agent: String::new(),
        users: vec![format!(r"CORP\user{}", beside % 2).parse().unwrap()],
        policy: DevicePolicy {
            enforcement: Enforcement::Enforced,
            cipher: None,
            os: DriveRule::Required,
            os_protector: None,
            fixed: DriveRule::Required,
            removable: DriveRule::Allowed,
        },
        error: (state & 16 > 0).then(|| DeviceError { code: 5, text: String::new() }),
        volumes: vec![volume],
    }
}

/// Uploads with few times, so that some coincide. Clocks are ahead by the allowed maximum at most, and some
/// reports arrive late. Some times are days apart, so that runs have more repeats than are kept.
fn upload() -> impl Strategy<Value = ReportUpload> {
    let late = prop_oneof![3 => 0..12_u64, 1 => Just(DAY_MS), 1 => Just(9 * DAY_MS)];
    let time = prop_oneof![4 => 0..12_u64, 1 => (0..12_u64).prop_map(|days| days * DAY_MS)];
    let ahead = prop_oneof![4 => Just(0), 1 => Just(CLOCK_AHEAD_MAX_MS)];
    (0..2_u8, (time, late, ahead), 0..4_u8, 0..3_u8).prop_map(
        |(machine, (at, late, ahead), state, beside)| ReportUpload {
            report: report(machine, at + ahead, state, beside),
            stamp: Timestamp(at + late),
        },
    )
}

/// Uploads, and the same ones in another order, some of them repeated later through another node.
fn in_two_orders() -> impl Strategy<Value = (Vec<ReportUpload>, Vec<ReportUpload>)> {
    vec(upload(), 1..AGAIN_MAX).prop_flat_map(|uploads| {
        let later = vec(1..20 * DAY_MS, uploads.len());
        let twice = proptest::sample::subsequence(uploads.clone(), 0..=uploads.len());
        let again = (twice, later).prop_map({
            let uploads = uploads.clone();
            move |(twice, later)| {
                let repeat = |(upload, later): (ReportUpload, u64)| ReportUpload {
                    stamp: Timestamp(upload.stamp.0 + later),
                    ..upload
                };
                [uploads.clone(), twice.into_iter().zip(later).map(repeat).collect()].concat()
            }
        });
        (Just(uploads), again.prop_shuffle())
    })
}

/// Uploads of a device whose clock is ahead, in the order of that clock, with some uploads by a correct clock
/// in between. Some are repeated soon after.
fn by_a_clock_ahead() -> impl Strategy<Value = Vec<ReportUpload>> {
    let ahead = (0..4_u8, 1..1_000_u64, any::<bool>());
    vec((ahead, proptest::option::of(0..30_u64)), 1..12).prop_map(|steps| {
        let mut uploads: Vec<ReportUpload> = Vec::new();
        for (step, ((state, by, repeat), other)) in (1_u64..).zip(steps) {
            let stamp = Timestamp(step * 1_000);
            let device = CLOCK_AHEAD_MAX_MS * 2 + step * 1_000 + by % 1_000;
            uploads.push(ReportUpload { report: report(0, device, state, 0), stamp });
            if let Some(at) = other {
                uploads.push(ReportUpload { report: report(0, at * 500, state ^ 1, 1), stamp });
            }
            if repeat {
                let place = by as usize % uploads.len();
                let stamp = Timestamp(step * 1_000 + 500);
                uploads.push(ReportUpload { stamp, ..uploads[place].clone() });
            }
        }
        uploads
    })
}

/// Uploads of two states within 900 days, and the same ones in another order, some of them repeated.
fn past_the_retention() -> impl Strategy<Value = (Vec<ReportUpload>, Vec<ReportUpload>)> {
    let upload = (0..2_u8, 0..900_u64, 0..2_u8).prop_map(|(machine, day, state)| ReportUpload {
        report: report(machine, day * DAY_MS, state, 0),
        stamp: LATER,
    });
    vec(upload, 1..AGAIN_MAX).prop_flat_map(|mut uploads| {
        let twice = proptest::sample::subsequence(uploads.clone(), 0..=uploads.len());
        let other = twice.prop_map({
            let uploads = uploads.clone();
            move |twice| [uploads.clone(), twice].concat()
        });
        uploads.sort_by_key(|upload| upload.report.at);
        (Just(uploads), other.prop_shuffle())
    })
}

trait Uploads {
    fn put(&mut self, stamp: Timestamp, reports: Vec<MachineReport>) -> Vec<Merged>;
    fn upload(&mut self, upload: &ReportUpload);
    fn states(&self, days: std::ops::Range<u64>) -> Vec<(u64, u8, StateAt)>;
    fn known(&self) -> Vec<(Option<ComplianceRecord>, Vec<ComplianceChange>)>;
}

impl Uploads for TestReplica {
    fn put(&mut self, stamp: Timestamp, reports: Vec<MachineReport>) -> Vec<Merged> {
        let action = Action::ReportCompliance(reports);
        merged(self.apply_at(Role::Importer, stamp, action))
    }

    /// Uploads as a node does: a report is sent whole only if it is new.
    fn upload(&mut self, upload: &ReportUpload) {
        let ReportUpload { report, stamp } = upload;
        let contact = Contact { machine: report.machine.clone(), at: report.at, digest: report.digest() };
        let note = Action::NoteContact(vec![contact]);
        if merged(self.apply_at(Role::Importer, *stamp, note)) == [Merged::Changed] {
            self.put(*stamp, vec![report.clone()]);
        }
    }

    /// The states of the machines on each of these days.
    fn states(&self, days: std::ops::Range<u64>) -> Vec<(u64, u8, StateAt)> {
        let of = |machine: u8| {
            let id = machine_id(machine);
            let contact = computers::last_contact(&self.state, &id).unwrap();
            let changes = computers::compliance_changes(&self.state, &id).unwrap();
            days.clone().map(move |day| {
                let at = Timestamp(day * DAY_MS);
                let state_at = StateAt::then(&changes, contact.as_ref(), at);
                // The part of the history that reports read gives the same state.
                assert_eq!(StateAt::then(around(&changes, at), contact.as_ref(), at), state_at);
                (day, machine, state_at)
            })
        };
        (0..2).flat_map(of).collect()
    }

    /// The newest report and the history of each machine.
    fn known(&self) -> Vec<(Option<ComplianceRecord>, Vec<ComplianceChange>)> {
        let known = |machine: u8| {
            let (state, id) = (&self.state, machine_id(machine));
            let record = computers::compliance(state, &id).unwrap();

            (record, computers::compliance_changes(state, &id).unwrap())
        };
        (0..2).map(known).collect()
    }
}

fn machine_id(machine: u8) -> MachineId {
    format!("PC-{machine}").parse().unwrap()
}

fn merged(reply: Reply) -> Vec<Merged> {
    let Reply::ComplianceNoted(outcomes) = reply else { panic!("{reply:?}") };
    let merged = outcomes.into_iter().map(|outcome| match outcome {
        UploadOutcome::Taken { merged, .. } => merged,
        UploadOutcome::Refused(refusal) => panic!("{refusal}"),
    });
    merged.collect()
}

/// Merges uploads of one machine without commands. Returns the newest report, the runs and the floor.
fn merge_all(uploads: &[ReportUpload]) -> (ComplianceRecord, Vec<ComplianceChange>, Option<Moment>) {
    let empty = Memory::new();
    let machine = machine_id(0);
    let mut merger = ReportMerger::new(&empty, &machine, None);
    for ReportUpload { report, stamp } in uploads {
        merger.add(report.clone(), *stamp).unwrap();
    }
    let (mut last, mut history) = (merger.last.unwrap(), merger.history.unwrap());
    history.add_repeats(last.run, last.again.drain(..)).unwrap();
    history.bound(last.at).unwrap();
    (merger.record.unwrap().with_times_of(Some(&last)), history.runs(), history.floor())
}

proptest! {
    #[test]
    fn reports_in_any_order_and_repeated_lead_to_the_same_result((one, other) in in_two_orders(), size in 1..5_usize) {
        let mut first = TestReplica::new();
        for upload in &one {
            first.put(upload.stamp, vec![upload.report.clone()]);
        }
        let mut second = TestReplica::new();
        // All reports of a batch have one stamp.
        for batch in other.chunk_by(|a, b| a.stamp == b.stamp).flat_map(|same| same.chunks(size)) {
            second.put(batch[0].stamp, batch.iter().map(|upload| upload.report.clone()).collect());
        }
        prop_assert_eq!(first.known(), second.known());
        for (table, count) in [(Table::Computer, 1), (Table::LastContact, 1), (Table::HistoryIndex, 1)] {
            prop_assert!(first.state.count(table) <= 2 * count);
        }
        // Deleted runs leave no rows.
        let indexed: usize = second.state.all::<HistoryIndex>().unwrap().iter().map(|index| index.runs.len()).sum();
        prop_assert_eq!(second.state.count(Table::ComplianceChange), indexed);
    }

    #[test]
    fn which_runs_are_open_depends_on_the_reports_alone(
        drawn in vec((0..1_000_u64, 0..9_u8), 100..400), within_days in prop_oneof![Just(900_u64), Just(30)],
        seed in any::<u64>(),
    ) {
        let upload = |(part, state): &(u64, u8)| {
            ReportUpload { report: report(0, part * within_days * DAY_MS / 1_000, *state, 0), stamp: LATER }
        };
        let uploads: Vec<ReportUpload> = drawn.iter().map(upload).collect();
        let mut other = uploads.clone();
        // Some fixed order that does not depend on the times.
        other.sort_by_key(|upload| upload.report.at.0.wrapping_mul(seed | 1).rotate_left(17));
        let result = merge_all(&uploads);
        prop_assert_eq!(&result, &merge_all(&other));
        let (record, runs, floor) = result;
        prop_assert!(runs.len() <= OPEN_RUNS_MAX);
        let oldest = record.at.0.saturating_sub(HISTORY_MAX_DAYS * DAY_MS);
        prop_assert!(runs.iter().skip(1).all(|run| run.at.0 > oldest), "only the first run begins before the oldest time in range");
        if within_days > HISTORY_MAX_DAYS || drawn.len() > 300 {
            prop_assert!(floor.is_some(), "some runs must be closed or dropped");
        }
    }

    #[test]
    fn the_newest_report_counts_and_the_history_has_all_reports(uploads in vec(upload(), 1..AGAIN_MAX)) {
        let (record, runs, _) = merge_all(&uploads);
        let time_of = |upload: &ReportUpload| upload.report.at;
        prop_assert_eq!(record.at, uploads.iter().map(time_of).max().unwrap());
        prop_assert_eq!(record.since, runs.last().unwrap().at);
        prop_assert_eq!(&runs.last().unwrap().state, &record.report.state());
        prop_assert!(runs.is_sorted_by_key(ComplianceChange::moment));
        prop_assert!(runs.windows(2).all(|pair| pair[0].state != pair[1].state));
        for at in uploads.iter().map(time_of) {
            let run = as_of(&runs, at).unwrap();
            let then: Vec<&ReportUpload> = uploads.iter().filter(|upload| time_of(upload) == at).collect();
            prop_assert!(then.iter().any(|upload| upload.report.state() == run.state));
            // The time of arrival is known, too, unless two states were reported for this time.
            prop_assert_eq!(run.last_report_by(at), Some(at));
            let known = StateAt::then(&runs, None, at);
            let in_time = |upload: &&&ReportUpload| ReportTime::new(at, upload.stamp).is_known_by(at);
            if then.iter().all(|upload| upload.report.state() == run.state) {
                let earlier = uploads.iter().any(|upload| {
                    time_of(upload) >= run.at && upload.report.state() == run.state
                        && ReportTime::new(time_of(upload), upload.stamp).is_known_by(at)
                });
                prop_assert_eq!(known.told_later, !earlier && then.iter().find(in_time).is_none());
            }
        }
    }

    #[test]
    fn reports_by_a_clock_ahead_keep_the_order_of_that_clock(uploads in by_a_clock_ahead()) {
        let (record, runs, floor) = merge_all(&uploads);
        let is_ahead = |upload: &&ReportUpload| upload.report.at > Timestamp(CLOCK_AHEAD_MAX_MS);
        let newest = uploads.iter().filter(is_ahead).max_by_key(|upload| upload.report.at).unwrap();
        // Otherwise a report by the correct clock is the newest.
        if record.clock_ahead() {
            prop_assert_eq!(&record.report, &newest.report);
            prop_assert_eq!(&runs.last().unwrap().state, &newest.report.state());
        }
        // Repeats change nothing, however late they come.
        let mut again = uploads.clone();
        let soon = Timestamp(uploads.last().unwrap().stamp.0 + 7_000);
        again.extend(uploads.iter().filter(is_ahead).map(|one| ReportUpload { stamp: soon, ..one.clone() }));
        prop_assert_eq!(merge_all(&again), (record, runs, floor));
    }

    #[test]
    fn confirmations_and_reports_lead_to_the_same_result_when_runs_are_dropped(
        (one, other) in past_the_retention(), again in 900..1_900_u64,
    ) {
        let mut confirmed = TestReplica::new();
        one.iter().for_each(|upload| confirmed.upload(upload));
        let mut shuffled = TestReplica::new();
        other.iter().for_each(|upload| shuffled.upload(upload));
        prop_assert_eq!(confirmed.states(0..901), shuffled.states(0..901));
        // The next report may be a confirmation, or be sent whole.
        let last = |machine: u8| {
            let record = computers::compliance(&confirmed.state, &machine_id(machine)).unwrap()?;
            Some(MachineReport { at: Timestamp(again * DAY_MS), ..record.report })
        };
        let reports: Vec<MachineReport> = (0..2).filter_map(last).collect();
        for report in &reports {
            confirmed.upload(&ReportUpload { report: report.clone(), stamp: LATER });
            // A report of an earlier time does not bring a dropped run back.
            let at = Timestamp(report.at.0 - HISTORY_MAX_DAYS * DAY_MS);
            let between = MachineReport { at, ..report.clone() };
            shuffled.upload(&ReportUpload { report: between.clone(), stamp: LATER });
            shuffled.upload(&ReportUpload { report: report.clone(), stamp: LATER });
            confirmed.upload(&ReportUpload { report: between, stamp: LATER });
        }
        prop_assert_eq!(confirmed.states(0..again + 1), shuffled.states(0..again + 1));
    }

    #[test]
    fn uploads_that_are_sent_whole_only_if_new_lead_to_the_same_result((one, other) in in_two_orders()) {
        let mut whole = TestReplica::new();
        for upload in &one {
            whole.put(upload.stamp, vec![upload.report.clone()]);
        }
        let mut thrifty = TestReplica::new();
        for upload in &other {
            thrifty.upload(upload);
        }
        prop_assert_eq!(whole.known(), thrifty.known());
    }
}

/// Any policy, mostly a strict one.
fn policy() -> impl Strategy<Value = CompliancePolicy> {
    let ciphers = proptest::option::of(proptest::sample::select(Cipher::RANKED.to_vec()));
    (any::<[bool; 4]>(), ciphers, any::<bool>(), 0..4_u32, 1..4_u32).prop_map(
        |([os, fixed, removable, recovery_key], cipher, tpm, grace_days, stale_days)| {
            let mut policy = CompliancePolicy::default();
            (policy.required.os, policy.required.fixed, policy.required.removable) = (os, fixed, removable);
            (policy.minimum_cipher.os, policy.recovery_key) = (cipher, recovery_key);
            policy.os_protectors = if tpm { vec![Protector::TpmPin] } else { Vec::new() };
            (policy.grace_days, policy.stale_days) = (grace_days, stale_days);
            policy
        },
    )
}

fn any_word<T: Copy + std::fmt::Debug + 'static>(words: &'static [T]) -> impl Strategy<Value = T> {
    proptest::sample::select(words)
}

/// Any state that a volume can be in.
fn volume() -> impl Strategy<Value = VolumeReport> {
    let words = (
        any_word(&VolumeKind::ALL),
        any_word(&Protection::ALL),
        any_word(&Conversion::ALL),
        any_word(&Cipher::ALL),
        vec(any_word(&Protector::ALL), 0..3),
    );
    let keys = proptest::option::of(vec(0..4_u128, 0..3));
    (0..3_u8, words, keys, vec(any_word(&Code::ALL), 0..3)).prop_map(
        |(name, (kind, protection, conversion, method, protectors), keys, reasons)| VolumeReport {
            volume: format!("disk{name}").parse().unwrap(),
            kind,
            protection,
            conversion,
            method,
            protectors,
            recovery_keys: keys.map(|keys| keys.into_iter().map(|key| KeyId(Uuid::from_u128(key))).collect()),
            reasons,
            ..report(0, 0, 0, 0).volumes.remove(0)
        },
    )
}

fn any_report() -> impl Strategy<Value = MachineReport> {
    (vec(volume(), 0..4), any_word(&Enforcement::ALL)).prop_map(|(mut volumes, enforcement)| {
        volumes.sort_by(|one, other| one.volume.cmp(&other.volume));
        volumes.dedup_by(|one, other| one.volume == other.volume);
        let mut report = MachineReport { volumes, ..report(0, 0, 0, 0) };
        report.policy.enforcement = enforcement;
        report.checked().unwrap()
    })
}

fn key() -> impl Strategy<Value = KeyFacts> {
    (0..4_u128, 0..3_u8, any::<[bool; 2]>()).prop_map(|(id, volume, [in_use, may_open])| KeyFacts {
        id: KeyId(Uuid::from_u128(id)),
        volume: format!("disk{volume}").parse().unwrap(),
        in_use,
        may_open: may_open || in_use,
    })
}

fn exemption() -> impl Strategy<Value = Exemption> {
    let until = proptest::option::of(0..8_u64);
    proptest::option::of((0..8_u64, until)).prop_map(|grant| {
        let by: Identity = "spiffe://acme/officer/olga".parse().unwrap();
        let request = ExemptionRequest {
            id: RequestId(Uuid::nil()),
            by: by.clone(),
            at: Timestamp(0),
            reason: "lab".to_owned(),
            until: None,
        };
        let grant = grant.map(|(at, until)| ExemptionGrant {
            request,
            by,
            at: Timestamp(at * DAY_MS),
            until: until.map(|until| Timestamp(until * DAY_MS)),
        });
        Exemption { grant, ..Exemption::none(machine_id(0)) }
    })
}

proptest! {
    #[test]
    fn a_verdict_depends_on_its_evidence_alone(
        reported in proptest::option::of(any_report()), policy in policy(), keys in vec(key(), 0..4),
        exemption in proptest::option::of(exemption()), times in any::<[u8; 4]>(),
    ) {
        let [at, first_seen, last_contact, reported_at] = times.map(|time| Timestamp(u64::from(time % 8) * DAY_MS));
        let state = reported.as_ref().map(MachineReport::state);
        let state_at = StateAt {
            state: state.clone(), reported_at: state.as_ref().map(|_| reported_at), last_contact: Some(last_contact),
            ..StateAt::default()
        };
        let evidence = Evidence {
            at, policy: &policy, state_at: &state_at, has_own_agent: false, is_revoked: false, first_seen, rotation_owed_since: None,
            keys: &keys, exemption: exemption.as_ref(),
        };
        let judged = verdict(&evidence);

        // Neither the order of keys nor what is not part of the state matters.
        let mut reversed = keys.clone();
        reversed.reverse();
        let otherwise = reported.map(|reported| {
            let mut other = MachineReport { model: "other".to_owned(), at: Timestamp(7), ..reported };
            other.volumes.iter_mut().for_each(|volume| volume.label = "other".to_owned());
            other.state()
        });
        let otherwise = StateAt { state: otherwise, ..state_at.clone() };
        let other = Evidence { keys: &reversed, state_at: &otherwise, ..evidence };
        prop_assert_eq!(&verdict(&other), &judged);
        prop_assert_eq!(findings(&other), findings(&evidence));

        // An exemption hides no finding.
        prop_assert_eq!(findings(&Evidence { exemption: None, ..evidence }), findings(&evidence));

        let exempt = exemption.as_ref().and_then(|exemption| exemption.in_force(at));
        match judged.status {
            Status::Exempt => prop_assert!(exempt.is_some_and(|grant| grant.until.is_none())),
            Status::TemporarilyExempt => prop_assert!(exempt.is_some_and(|grant| grant.until.is_some_and(|until| at < until))),
            Status::Compliant => prop_assert!(judged.reasons.is_empty() && state.is_some() && exempt.is_none()),
            Status::NonCompliant | Status::NotEnforced | Status::Unknown => {
                prop_assert!(!judged.reasons.is_empty() && exempt.is_none());
            }
        }
        prop_assert!(judged.reasons.is_sorted_by_key(|reason| reason.volume.clone()));
    }

    #[test]
    fn a_fully_protected_machine_complies_with_any_policy(policy in policy()) {
        let mut reported = report(0, 0, 14, 0);
        reported.volumes[0].protectors = vec![Protector::TpmPin];
        let state = reported.state();
        let id = state.volumes[0].recovery_keys.as_ref().unwrap()[0];
        let key = KeyFacts {
            id, volume: "C:".parse().unwrap(), in_use: true, may_open: true,
        };
        let now = Some(Timestamp(0));
        let state_at = StateAt { state: Some(state), reported_at: now, last_contact: now, ..StateAt::default() };
        let evidence = Evidence {
            at: Timestamp(0), policy: &policy, state_at: &state_at, has_own_agent: false, is_revoked: false, first_seen: Timestamp(0),
            rotation_owed_since: None, keys: &[key], exemption: None,
        };
        prop_assert_eq!(verdict(&evidence).status, Status::Compliant);
        prop_assert_eq!(findings(&evidence), []);
    }
}
