//! A report of a past day says what the report of that day said, and a revoked device is not compliant.

use proptest::prelude::*;
use strongroom_domain::compliance::ReportRules;
use strongroom_domain::compliance::exemptions::{DecideExemption, RequestExemption};
use strongroom_domain::computers::exemption::ExemptionRuling;
use strongroom_domain::computers::names::labels::MachineLabel;
use strongroom_domain::computers::past::{CHANGES_PER_DAY_MAX, MachinePast};
use strongroom_domain::computers::{self, Computer};
use strongroom_domain::corrections::Correction;
use strongroom_domain::reports::census::MachineLine;
use strongroom_domain::reports::{Bundle, Cell, MachineFilter, MachineQuery, ReportBuilder};
use strongroom_domain::state::Table;
use strongroom_values::words::{Cipher, FindingKind, ReasonKind, Status};

use super::*;

const PEOPLE: [&str; 3] = [ADA, BEN, THIEF];
const UNITS: [&str; 2] = ["corp.example/Berlin", "corp.example/Paris"];
const GROUPS: [&str; 3] = [
    r#"{"groups": {"lab": ["corp.example/Berlin"]}}"#,
    r#"{"groups": {"lab": ["corp.example/Paris"]}}"#,
    r#"{"groups": {"lab": ["PC-1", "LAB-*"]}}"#,
];
const STRICT: &str = r#"{"minimum_cipher": {"os": "xts-aes-256"}}"#;
const POLICIES: [&str; 5] = [
    "{}",
    STRICT,
    r#"{"stale_days": 1}"#,
    r#"{"stale_days": 3, "groups": [{"group": "lab", "minimum_cipher": {"os": "xts-aes-256"}}]}"#,
    r#"{"minimum_cipher": {"os": "xts-aes-256"}, "groups": [{"group": "lab", "grace_days": 9}]}"#,
];
/// The columns that must be the same later. The others describe the newest report.
const COMPARED: [&str; 9] = [
    "machine",
    "status",
    "reasons",
    "status_until",
    "exemption",
    "exempt_since",
    "exempt_until",
    "users",
    "os_drive",
];

fn officer() -> Caller {
    caller(Role::Officer, "olga")
}

impl Fleet {
    /// Moves the clock to the next morning, and returns the last moment of the day before.
    fn end_day(&mut self) -> Timestamp {
        self.now = Timestamp((self.now.0 / DAY_MS + 1) * DAY_MS);
        Timestamp(self.now.0 - 1)
    }

    fn report_cipher(&mut self, by: &Caller, users: &[&str], key: u128, cipher: Cipher) {
        let mut report = self.document(by.machine(), users, &[key]);
        report.volumes[0].method = cipher;
        self.run(by, Action::ReportCompliance(vec![report]));
    }

    fn move_to(&mut self, machine: &str, unit: &str) {
        let label = MachineLabel::read(id(machine), "", "", "").in_unit(unit);
        self.run(&caller(Role::Importer, "import"), Action::Access(AccessAction::Label(vec![label])));
    }

    fn all_bundles(&self) -> Vec<Bundle> {
        let machines = self.replica.state.all::<Computer>().unwrap().into_iter();
        machines.map(|machine| Bundle::read(&self.replica.state, machine).unwrap()).collect()
    }

    /// The only computer, now or at a time in the past.
    fn only_line(&self, past: Option<Timestamp>) -> MachineLine {
        let rules = ReportRules::read_for(&self.replica.state, past).unwrap();
        MachineLine::judge_any(&self.all_bundles()[0], &MachineQuery::of_all(past, self.now), &rules).unwrap()
    }

    fn status_at(&self, past: Option<Timestamp>) -> Status {
        self.only_line(past).verdict.status
    }

    /// The report of all computers, those of each person, the members of the group, and the lost computers.
    fn reports(&self, query: &MachineQuery) -> Vec<Vec<String>> {
        let (bundles, rules) =
            (self.all_bundles(), ReportRules::read_for(&self.replica.state, query.past()).unwrap());
        let text = |cell: &Cell| match cell {
            // The order of users is that of their last sign-ins, which is not kept.
            Cell::List(items) => format!("{:?}", std::collections::BTreeSet::from_iter(items)),
            other => other.to_string(),
        };
        let report = |filter| {
            let mut report = ReportBuilder::new(MachineQuery { filter, ..query.clone() }, rules.clone());
            let rows = bundles.iter().flat_map(|bundle| report.add(bundle));
            rows.map(|row| COMPARED.map(|name| text(&row[query.kind.column(name).unwrap()])).join(" | "))
                .collect()
        };
        let of_people =
            PEOPLE.map(|name| MachineFilter { user: Some(user(name)), ..MachineFilter::default() });
        let of_group = MachineFilter { former_group: Some("lab".to_owned()), ..MachineFilter::default() };
        let lines = bundles.iter().filter_map(|bundle| MachineLine::judge_any(bundle, query, &rules));
        let lives = lines.map(|line| {
            let day = line.reported_at.map(|at| at.0 / DAY_MS);
            let MachineLine { machine, is_lost, is_retired, findings, .. } = line;
            let findings = findings
                .into_iter()
                .map(|own| (own.kind, own.volume, own.key_id, own.since.map(|at| at.0 / DAY_MS)));
            let findings = Vec::from_iter(findings);
            format!("{machine} lost={is_lost} retired={is_retired} reported={day:?} {findings:?}")
        });
        [MachineFilter::default(), of_group]
            .into_iter()
            .chain(of_people)
            .map(report)
            .chain([lives.collect()])
            .collect()
    }

    fn decide_exemption(&mut self, machine: MachineId, decision: ExemptionRuling) {
        let Some(stored) = computers::exemption(&self.replica.state, &machine).unwrap() else { return };
        let request = if decision == ExemptionRuling::Revoke {
            stored.grant.map(|grant| grant.request)
        } else {
            stored.request
        };
        if let Some(request) = request {
            self.try_to(
                &officer(),
                Action::DecideExemption(DecideExemption { machine, exemption: request.id, decision }),
            );
        }
    }

    /// Does one of the things that change a report. Some of them are refused, which changes nothing.
    fn play(&mut self, (what, number, choice): (u8, u8, usize)) {
        let (name, key) = (format!("PC-{number}"), u128::from(number));
        let (machine, agent, person) = (id(&name), self_named(&name, number), PEOPLE[choice % PEOPLE.len()]);
        let cipher = [Cipher::XtsAes256, Cipher::XtsAes128][choice % 2];
        let change = |change| Action::Access(AccessAction::Change(id(&name), change));
        let action = match what {
            0..=3 => return self.report_cipher(&agent, &[person], key, cipher),
            4 => return self.report_cipher(&self_named(&name, 9), &[], key, cipher),
            5 => return self.move_to(&name, UNITS[choice % UNITS.len()]),
            6 => return self.set_policy(GROUPS[choice % GROUPS.len()]),
            7 => return self.set_compliance(POLICIES[choice % POLICIES.len()]).unwrap(),
            8 => return self.import_users(&name, &[person]),
            9..=11 => {
                let asked =
                    RequestExemption { machine: machine.clone(), reason: "kiosk".to_owned(), until: None };
                self.try_to(&caller(Role::Operator, "ann"), Action::RequestExemption(asked));
                let grant = |until| ExemptionRuling::Grant { until };
                let soon = Timestamp(self.now.0 + 2 * DAY_MS);
                let rulings =
                    [grant(None), grant(Some(soon)), ExemptionRuling::Reject, ExemptionRuling::Revoke];
                return self.decide_exemption(machine, rulings[choice % rulings.len()]);
            }
            12 => change(MachineChange::AddUser(user(person))),
            13 => change(MachineChange::RemoveUser(user(person))),
            14 => Action::Correct(Correction::Lose { machine, reason: "train".to_owned(), at: None }),
            15 => Action::Correct(Correction::Retire { machine, reason: "sold".to_owned() }),
            16 | 17 => Action::Correct(Correction::Reactivate { machine }),
            18 if choice == 0 => Action::Enrolment(EnrolmentAction::RevokeDevice { machine }),
            19 | 20 => return drop(self.try_to(&caller(Role::HelpdeskAdvanced, "hana"), reveal(key))),
            21 => {
                let new = u128::from(self.now.0) << 8 | key;
                self.try_to(&agent, Action::EscrowPending(self.key(&name, "", new, None)));
                return drop(
                    self.try_to(&agent, Action::ConfirmKey(ConfirmKey { machine, key_id: key_id(new) })),
                );
            }
            22 => {
                let other = Escrow { key_id: key_id(key), ..self.key(&name, "", 100 + key, None) };
                return drop(self.try_to(&agent, Action::Escrow(other)));
            }
            23 => {
                let keys = computers::recent_keys_of(&self.replica.state, &machine).unwrap();
                let Some(disputed) = keys.iter().find(|own| own.key.state == KeyState::Disputed) else {
                    return;
                };
                Action::Correct(Correction::WithdrawKey { key_id: disputed.key.id, reason: String::new() })
            }
            24 => {
                return drop(
                    self.try_to(&self_named(&name, 9), Action::Escrow(self.key(&name, "", 200 + key, None))),
                );
            }
            _ => return,
        };
        self.try_to(&officer(), action);
    }

    fn with_enrolled(computers: u8) -> Self {
        let mut fleet = Self::new();
        for number in 1..=computers {
            let name = format!("PC-{number}");
            let agent = fleet.enrol(EnrolmentScope::Machine(id(&name)), &name, number).unwrap();
            fleet.escrow(&agent, number.into(), None);
            fleet.report_cipher(&agent, &[], number.into(), Cipher::XtsAes128);
        }
        fleet
    }
}

proptest! {
    #[test]
    fn the_report_of_a_past_day_equals_the_one_made_on_that_day(
        days in prop::collection::vec(prop::collection::vec((0..25_u8, 1..3_u8, 0..12_usize), 0..5), 2..40),
    ) {
        let (mut fleet, mut made) = (Fleet::with_enrolled(2), Vec::new());
        fleet.set_policy(GROUPS[0]);
        for events in days {
            events.into_iter().for_each(|event| fleet.play(event));
            let end = fleet.end_day();
            made.push((end, fleet.reports(&MachineQuery::of_all(None, end))));
        }
        for (end, reports) in &made {
            prop_assert_eq!(&fleet.reports(&MachineQuery::of_all(Some(*end), fleet.now)), reports, "{}", end);
        }
        Follower::default().check(&fleet.replica.state, fleet.now, &Vec::from_iter(1..=made.len() as u64));
    }

    /// A run keeps the exact times of only a few check-ins.
    #[test]
    fn years_of_unchanged_check_ins_give_each_day_its_status(
        pauses in prop::collection::vec(1..6_u64, 60..200),
        stale_days in 1..5_u32,
    ) {
        let (mut fleet, mut made) = (Fleet::with_enrolled(1), Vec::new());
        fleet.set_compliance(&format!(r#"{{"stale_days": {stale_days}}}"#)).unwrap();
        let day_and_status = |line: MachineLine| (line.reported_at.map(|at| at.0 / DAY_MS), line.verdict.status);
        for pause in pauses {
            fleet.report_cipher(&self_named("PC-1", 1), &[], 1, Cipher::XtsAes128);
            for _ in 0..pause {
                fleet.now = fleet.end_day();
                made.push((fleet.now, fleet.only_line(None)));
                fleet.now.0 += 1;
            }
        }
        fleet.correct(Correction::Rename { machine: id("PC-1"), to: id("PC-7") });
        for (end, line) in made {
            let later = fleet.only_line(Some(end));
            prop_assert!(later.reported_at <= line.reported_at);
            prop_assert_eq!(day_and_status(later), day_and_status(line), "{}", end);
        }
        Follower::default().check(&fleet.replica.state, fleet.now, &Vec::from_iter(1..40));
    }
}

#[test]
fn the_findings_of_a_day_stay_after_they_are_settled_and_the_computer_is_renamed() {
    let (mut fleet, agent) = (Fleet::with_enrolled(1), self_named("PC-1", 1));
    let mut days = vec![fleet.end_day()];
    for _ in 0..2 {
        fleet.play((19, 1, 0));
        fleet.wait(1);
        fleet.report_cipher(&agent, &[], 1, Cipher::XtsAes128);
    }
    fleet.play((22, 1, 0));
    days.push(fleet.end_day());
    fleet.wait(20);
    fleet.report_cipher(&agent, &[], 1, Cipher::XtsAes128);
    days.push(fleet.end_day());
    fleet.correct(Correction::Rename { machine: id("PC-1"), to: id("PC-7") });
    days.push(fleet.end_day());
    fleet.play((23, 7, 0));
    fleet.rotate(&agent, 2);
    fleet.report_cipher(&agent, &[], 2, Cipher::XtsAes128);

    let kinds = |past| Vec::from_iter(fleet.only_line(past).findings.iter().map(|own| own.kind.to_string()));
    let overdue = vec!["rotation-overdue", "key-disputed"];
    assert_eq!(
        Vec::from_iter(days.into_iter().map(Some).chain([None]).map(kinds)),
        [vec![], vec!["key-disputed", "unusual-recovery"], overdue.clone(), overdue, vec![]]
    );
    Follower::default().check(&fleet.replica.state, fleet.now, &Vec::from_iter(1..30));
}

#[test]
fn a_computer_that_sends_no_reports_was_silent_on_the_days_on_which_it_was_called_so() {
    let (mut fleet, mut made) = (Fleet::new(), Vec::new());
    fleet.set_compliance(r#"{"stale_days": 2}"#).unwrap();
    fleet.import("PC-1", &[(1, None, None)]);
    let is_silent =
        |line: MachineLine| line.findings.iter().any(|own| own.kind == FindingKind::MachineSilent);
    for day in 0..16 {
        if [4, 5, 10, 15].contains(&day) {
            fleet.escrow(&named("PC-1"), 10 + day, None);
        }
        fleet.now = fleet.end_day();
        made.push((fleet.now, is_silent(fleet.only_line(None))));
        fleet.now.0 += 1;
    }
    let silent_days = Vec::from_iter((0..16).filter(|day| made[*day].1));
    assert_eq!(silent_days, [2, 3, 7, 8, 9, 12, 13, 14]);
    assert!(made.into_iter().all(|(end, was_silent)| is_silent(fleet.only_line(Some(end))) == was_silent));
    Follower::default().check(&fleet.replica.state, fleet.now, &Vec::from_iter(1..=16));
}

#[test]
fn a_merge_into_an_older_record_keeps_the_findings_of_earlier_days() {
    let mut fleet = Fleet::new();
    fleet.import("PC-2", &[(2, None, None)]);
    fleet.end_day();
    fleet.escrow(&named("PC-1"), 1, None);
    let before = fleet.end_day();
    fleet.play((19, 1, 0));
    fleet.wait(20);
    let overdue = fleet.end_day();
    fleet.rotate(&named("PC-1"), 3);
    fleet.correct(Correction::Merge { machine: id("PC-1"), into: id("PC-2") });
    let is_overdue =
        |past| fleet.only_line(past).findings.iter().any(|own| own.kind == FindingKind::RotationOverdue);
    assert_eq!([Some(before), Some(overdue), None].map(is_overdue), [false, true, false]);
}

#[test]
fn a_merge_neither_erases_nor_backdates_a_finding_that_a_record_has_had_from_the_start() {
    for was_revealed in [false, true] {
        let mut fleet = Fleet::new();
        fleet.escrow(&named("PC-1"), 1, None);
        if was_revealed {
            fleet.play((19, 1, 0));
        }
        let before = fleet.end_day();
        let rival = Escrow { key_id: key_id(1), ..fleet.key("PC-2", "", 101, None) };
        fleet.try_to(&named("PC-2"), Action::Escrow(rival));
        let disputed = fleet.end_day();
        fleet.correct(Correction::Merge { machine: id("PC-1"), into: id("PC-2") });
        let is_disputed = |past| {
            fleet.only_line(Some(past)).findings.iter().any(|own| own.kind == FindingKind::KeyDisputed)
        };
        assert_eq!([before, disputed].map(is_disputed), [false, true], "revealed: {was_revealed}");
    }
}

#[test]
fn a_relaxed_policy_does_not_make_an_earlier_day_compliant() {
    let mut fleet = Fleet::with_enrolled(1);
    let lax_day = fleet.end_day();
    fleet.set_compliance(STRICT).unwrap();
    let strict_day = fleet.end_day();
    fleet.set_compliance("{}").unwrap();
    let statuses = [Some(lax_day), Some(strict_day), None].map(|past| fleet.status_at(past));
    assert_eq!(statuses, [Status::Compliant, Status::NonCompliant, Status::Compliant]);
}

#[test]
fn a_revoked_device_is_unknown_from_the_revocation_until_another_one_reports() {
    for with_key in [false, true] {
        let (mut fleet, mut follower) = (Fleet::with_enrolled(1), Follower::default());
        let before = fleet.end_day();
        follower.check(&fleet.replica.state, fleet.now, &[1]);
        let revocation = match fleet.access("PC-1").sender.enrolment_key.filter(|_| with_key) {
            Some(id) => EnrolmentAction::RevokeKey { id, with_devices: true },
            None => EnrolmentAction::RevokeDevice { machine: id("PC-1") },
        };
        fleet.run(&officer(), Action::Enrolment(revocation));
        let revoked = fleet.end_day();
        let line = fleet.only_line(None);
        assert_eq!(
            (line.verdict.status, line.verdict.reasons[0].kind),
            (Status::Unknown, ReasonKind::DeviceRevoked)
        );
        follower.check(&fleet.replica.state, fleet.now, &[1, 2]);

        let agent = fleet.enrol(EnrolmentScope::Machine(id("PC-1")), "PC-1", 2).unwrap();
        fleet.report_cipher(&agent, &[], 1, Cipher::XtsAes128);
        let statuses = [Some(before), Some(revoked), None].map(|past| fleet.status_at(past));
        assert_eq!(
            statuses,
            [Status::Compliant, Status::Unknown, Status::Compliant],
            "with its key: {with_key}"
        );
        follower.check(&fleet.replica.state, fleet.now, &[1, 2]);
    }
}

#[test]
fn a_renamed_computer_keeps_the_group_the_users_and_the_loss_of_earlier_days() {
    let mut fleet = Fleet::with_enrolled(1);
    fleet.set_policy(GROUPS[2]);
    fleet.set_compliance(POLICIES[3]).unwrap();
    fleet.change("PC-1", MachineChange::AddUser(user(ADA)));
    fleet.correct(Correction::Lose { machine: id("PC-1"), reason: "train".to_owned(), at: None });
    let day = fleet.end_day();
    fleet.correct(Correction::Reactivate { machine: id("PC-1") });
    fleet.change("PC-1", MachineChange::RemoveUser(user(ADA)));
    fleet.change("PC-1", MachineChange::AddUser(user(BEN)));
    fleet.correct(Correction::Rename { machine: id("PC-1"), to: id("PC-7") });
    let lines = [Some(day), None]
        .map(|past| fleet.only_line(past))
        .map(|line| (line.verdict.status, line.users, line.is_lost));
    assert_eq!(
        lines,
        [(Status::NonCompliant, vec![user(ADA)], true), (Status::Compliant, vec![user(BEN)], false)]
    );

    fleet.correct(Correction::Forget { name: user(ADA), machines: vec![id("PC-7")] });
    assert!(!MachinePast::read(&fleet.replica.state, &id("PC-7")).unwrap().mentions(&[user(ADA)]));
}

#[test]
fn a_merge_does_not_make_the_days_of_a_revoked_device_compliant() {
    let mut fleet = Fleet::with_enrolled(1);
    let before = fleet.end_day();
    fleet.run(&officer(), Action::Enrolment(EnrolmentAction::RevokeDevice { machine: id("PC-1") }));
    let revoked = fleet.end_day();
    fleet.end_day();
    let agent = fleet.enrol(EnrolmentScope::Machine(id("PC-2")), "PC-2", 2).unwrap();
    fleet.escrow(&agent, 2, None);
    fleet.report_cipher(&agent, &[], 2, Cipher::XtsAes128);
    fleet.correct(Correction::Merge { machine: id("PC-1"), into: id("PC-2") });
    assert_eq!([before, revoked].map(|day| fleet.status_at(Some(day))), [Status::Compliant, Status::Unknown]);
}

#[test]
fn an_erasure_leaves_no_other_name_of_the_account_in_the_past() {
    let (mut fleet, names) = (Fleet::with_enrolled(1), ["S-1-5-21-1-2-3-1001", "ada@corp.example", ADA]);
    fleet.report_cipher(&self_named("PC-1", 1), &names, 1, Cipher::XtsAes128);
    fleet.end_day();
    fleet.correct(Correction::Forget { name: user(ADA), machines: vec![id("PC-1")] });
    assert!(!MachinePast::read(&fleet.replica.state, &id("PC-1")).unwrap().mentions(&names.map(user)));
}

#[test]
fn a_report_that_replaces_an_imported_one_does_not_change_who_enforced_the_policy_before() {
    let mut fleet = Fleet::new();
    fleet.escrow(&named("PC-1"), 1, None);
    let mut days = Vec::new();
    for agent in ["mbam 2.5", "strongroom 0.5.0"] {
        let mut report = MachineReport { agent: agent.to_owned(), ..fleet.document("PC-1", &[], &[1]) };
        report.volumes[0].method = Cipher::XtsAes256;
        report.policy.enforcement = strongroom_values::words::Enforcement::NotEnforced;
        fleet.run(&named("PC-1"), Action::ReportCompliance(vec![report]));
        days.push(Some(fleet.end_day()));
    }
    assert_eq!([days[0], days[1]].map(|day| fleet.status_at(day)), [Status::NotEnforced, Status::Compliant]);
}

#[test]
fn every_retirement_and_hundreds_of_changes_of_state_stay_in_the_past() {
    let (mut fleet, mut days) = (Fleet::with_enrolled(1), Vec::new());
    fleet.set_compliance(STRICT).unwrap();
    for day in 0..300 {
        fleet.report_cipher(&self_named("PC-1", 1), &[], 1, [Cipher::XtsAes256, Cipher::XtsAes128][day % 2]);
        if day % 10 == 0 {
            fleet.retire("PC-1");
        }
        days.push(fleet.end_day());
    }
    for (day, end) in days.into_iter().enumerate() {
        let line = fleet.only_line(Some(end));
        let status = [Status::Compliant, Status::NonCompliant][day % 2];
        assert_eq!((line.verdict.status, line.is_retired), (status, day % 10 == 0), "day {day}");
    }
}

#[test]
fn repeats_write_no_past_and_a_flood_of_changes_makes_only_a_part_of_its_day_unknown() {
    let mut fleet = Fleet::with_enrolled(1);
    fleet.set_policy(GROUPS[0]);
    fleet.set_compliance(POLICIES[3]).unwrap();
    let mut counts = Vec::new();
    for _ in 0..5 {
        fleet.report_cipher(&self_named("PC-1", 1), &[ADA], 1, Cipher::XtsAes128);
        fleet.move_to("PC-1", UNITS[0]);
        fleet.import_users("PC-1", &[ADA]);
        counts.push((fleet.end_day(), fleet.replica.state.count(Table::FormerFact)));
    }
    let (day_before, rows) = counts[4];
    assert!(counts.iter().all(|(_, count)| *count == rows), "{counts:?}");

    (1..100).for_each(|turn| fleet.move_to("PC-1", UNITS[turn % 2]));
    assert_eq!(fleet.replica.state.count(Table::FormerFact), rows + CHANGES_PER_DAY_MAX + 1);
    let times = [day_before, Timestamp(fleet.now.0 - 5_000), fleet.end_day()];
    assert_eq!(
        times.map(|at| fleet.status_at(Some(at))),
        [Status::NonCompliant, Status::Unknown, Status::Compliant]
    );
}
