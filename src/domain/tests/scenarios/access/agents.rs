//! What agents say of their own work, and the recoveries that may be their fault.

use strongroom_domain::compliance::ComplianceEvent;
use strongroom_domain::compliance::upload::Contact;
use strongroom_domain::computers::devices::agent_record::AgentRecord;
use strongroom_domain::computers::devices::agent_record::RecoveryCause::{self, AfterChange, TwiceInAWeek};
use strongroom_domain::computers::reported::DeviceError;
use strongroom_domain::computers::reported::agent::AgentReport;
use strongroom_domain::dispatch::{Action, Command};
use strongroom_domain::reports::census::MachineLine;
use strongroom_domain::reports::{Bundle, MachineQuery};
use strongroom_domain::reveals::journal::JournalEntry;
use strongroom_domain::reveals::journal::degraded::{PendingEntries, Situation, judge_reveal};
use strongroom_domain::testing::SameBytes;
use strongroom_domain::trail::{AuditEvent, AuditRecord};
use strongroom_domain::{computers, corrections};
use strongroom_values::ids::{JournalPlace, LogPosition};
use strongroom_values::tally::HOUR_MS;

use super::*;

const UNUSUAL: &str = "unusual-recovery";

impl Fleet {
    /// PC-1 with key 1, after its first report.
    pub(super) fn with_agent() -> Self {
        let mut fleet = Self::new();
        fleet.escrow(&named("PC-1"), 1, None);
        fleet.tell(AgentReport::default());
        fleet
    }

    fn try_to_tell(&mut self, by: &Caller, report: MachineReport, own: AgentReport) -> Reply {
        let mut command = self.command(by, Action::SignOut(0));
        command.action = Action::ReportAgent { report: Box::new(report), own };
        let position = LogPosition { term: 1, index: self.replica.index };
        command.apply(&mut self.replica.state, position, &SameBytes).unwrap().reply
    }

    /// Reports PC-1.
    pub(super) fn tell(&mut self, own: AgentReport) {
        let reply = self.try_to_tell(&named("PC-1"), self.document("PC-1", &[], &[1]), own);
        assert!(!format!("{reply:?}").contains("Refused"), "{reply:?}");
    }

    pub(super) fn recover(&mut self, key: u128) {
        assert!(matches!(self.run(&caller(Role::HelpdeskAdvanced, "lead"), reveal(key)), Reply::Revealed(_)));
    }

    pub(super) fn agent(&self, machine: &str) -> Option<AgentRecord> {
        computers::machine(&self.replica.state, &id(machine)).unwrap()?.agent.clone()
    }

    /// The cause in each audit record of an unusual recovery.
    pub(super) fn alarms(&self) -> Vec<RecoveryCause> {
        let cause = |record: AuditRecord| match record.event {
            AuditEvent::Compliance(ComplianceEvent::UnusualRecovery { cause, .. }) => Some(cause),
            _ => None,
        };
        AuditRecord::after(&self.replica.state, 0, 999).unwrap().into_iter().filter_map(cause).collect()
    }

    /// Whether PC-1 has this finding.
    fn is_found(&self, finding: &str) -> bool {
        let state = &self.replica.state;
        let bundle = Bundle::read(state, computers::machine(state, &id("PC-1")).unwrap().unwrap()).unwrap();
        let line = MachineLine::judge(&bundle, &MachineQuery::of_all(None, self.now), &Default::default());
        line.unwrap().kinds.contains(&finding.parse().unwrap())
    }
}

pub(super) fn changed(at: Timestamp) -> AgentReport {
    AgentReport { changed_at: Some(at), ..AgentReport::default() }
}

fn failed(codes: &[u32]) -> AgentReport {
    let errors = codes.iter().map(|code| DeviceError { code: *code, text: "failed".to_owned() }).collect();
    AgentReport { errors, ..AgentReport::default() }
}

#[test]
fn a_recovery_after_a_change_is_audited_once_and_is_a_finding_for_a_week() {
    let (mut fleet, mut follower) = (Fleet::with_agent(), Follower::default());
    let own = changed(fleet.now);
    fleet.tell(own.clone());
    fleet.wait(6);
    follower.check(&fleet.replica.state, fleet.now, &[]);
    fleet.recover(1);
    follower.check(&fleet.replica.state, fleet.now, &[1]);
    fleet.tell(own);
    fleet.recover(1);
    assert_eq!(fleet.alarms(), [AfterChange]);
    for (days, is_found) in [(0, true), (6, true), (1, false)] {
        fleet.wait(days);
        assert_eq!(fleet.is_found(UNUSUAL), is_found);
        follower.check(&fleet.replica.state, fleet.now, &[1]);
    }
}

#[test]
fn a_change_is_audited_once_and_a_flood_of_them_once_in_ten_minutes() {
    let mut fleet = Fleet::with_agent();
    let audited = |fleet: &Fleet| {
        let trail = AuditRecord::after(&fleet.replica.state, 0, 999).unwrap();
        trail
            .iter()
            .filter(|record| {
                matches!(record.event, AuditEvent::Compliance(ComplianceEvent::DriveChanged { .. }))
            })
            .count()
    };
    let own = changed(fleet.now);
    for days in [0, 1] {
        fleet.wait(days);
        fleet.tell(own.clone());
        assert_eq!(audited(&fleet), 1);
    }
    (0..20).for_each(|age| fleet.tell(changed(Timestamp(fleet.now.0 - age * DAY_MS))));
    assert_eq!(audited(&fleet), 2);

    fleet.import_users("PC-9", &[]);
    let join = corrections::Correction::Merge { machine: id("PC-1"), into: id("PC-9") };
    fleet.correct(join);
    assert!(fleet.agent("PC-9").is_some());
    assert_eq!(audited(&fleet), 2);
}

#[test]
fn a_change_counts_by_its_age_whatever_the_clock_of_the_device_says() {
    for offset_days in [-400_i64, 0, 400] {
        for (age_days, alarms) in [(6, &[AfterChange][..]), (8, &[])] {
            let mut fleet = Fleet::new();
            fleet.escrow(&named("PC-1"), 1, None);
            let at = Timestamp(fleet.now.0.saturating_add_signed(offset_days * DAY_MS as i64));
            let report = MachineReport { at, ..fleet.document("PC-1", &[], &[1]) };
            fleet.try_to_tell(&named("PC-1"), report, changed(Timestamp(at.0 - age_days * DAY_MS)));
            fleet.recover(1);
            assert_eq!(fleet.alarms(), alarms, "{offset_days} {age_days}");
        }
    }
}

#[test]
fn a_change_that_is_reported_after_the_recovery_counts_only_if_it_came_first() {
    for (is_first, alarms) in [(true, &[AfterChange][..]), (false, &[])] {
        let mut fleet = Fleet::with_agent();
        let before = fleet.now;
        fleet.wait(1);
        fleet.recover(1);
        fleet.now.0 += HOUR_MS;
        fleet.tell(changed(if is_first { before } else { fleet.now }));
        assert_eq!(fleet.alarms(), alarms);
    }
}

#[test]
fn the_reveals_of_one_lock_out_are_one_recovery() {
    let (mut fleet, pc) = (Fleet::with_agent(), named("PC-1"));
    for (number, volume) in [(2, "D:"), (3, "removable-stick")] {
        let key = Escrow { volume: volume.parse().unwrap(), ..fleet.key("PC-1", "", number, None) };
        fleet.run(&pc, Action::Escrow(key));
    }
    fleet.recover(1);
    // The user gives up for the weekend.
    fleet.wait(3);
    fleet.recover(1);
    // The PC starts, and its agent restores the usual way in. The second drive is still locked.
    fleet.tell(changed(Timestamp(fleet.now.0 + 1_000)));
    fleet.recover(2);
    fleet.wait(1);
    fleet.report(&pc, &[], &[1]);
    fleet.recover(3);
    assert_eq!((fleet.alarms(), fleet.is_found(UNUSUAL)), (vec![], false));
}

#[test]
fn a_second_recovery_in_a_week_is_unusual() {
    // The agent has replaced the key at once, or may not replace it.
    for (days, key, alarms) in
        [(0, 2, &[TwiceInAWeek][..]), (6, 1, &[TwiceInAWeek]), (8, 1, &[]), (8, 2, &[])]
    {
        let mut fleet = Fleet::with_agent();
        fleet.recover(1);
        (key == 2).then(|| fleet.rotate(&named("PC-1"), 2));
        fleet.report(&named("PC-1"), &[], &[key]);
        fleet.wait(days);
        fleet.recover(key);
        assert_eq!(fleet.alarms(), alarms, "{days} {key}");
    }
}

#[test]
fn a_key_that_is_needed_again_after_a_repair_is_a_new_recovery() {
    let mut fleet = Fleet::with_agent();
    fleet.recover(1);
    fleet.tell(changed(Timestamp(fleet.now.0 + 1_000)));
    fleet.recover(1);
    assert_eq!(fleet.alarms(), [AfterChange]);
}

#[test]
fn a_reveal_without_a_quorum_counts_once_it_is_recorded() {
    let mut fleet = Fleet::with_agent();
    fleet.tell(changed(fleet.now));
    let Command { request, by, source, at, .. } =
        fleet.command(&caller(Role::HelpdeskAdvanced, "lead"), reveal(1));
    let position = LogPosition::default();
    let alone = Situation { request, drawn: request, source: &source, quorum_age_ms: None, position };
    let asked =
        RevealRequest { by: &by, key_id: key_id(1), user: None, reason: "x", at, is_escalated: false };
    let none = PendingEntries { own: &[], from_peers: &[] };
    let what = judge_reveal(&fleet.replica.state, &none, &alone, &asked, &mut None).unwrap().unwrap();
    let place = JournalPlace { journal: Uuid::nil(), sequence: 1 };
    fleet.wait(8);
    fleet.run(&caller(Role::Node, "1"), Action::Reconcile(JournalEntry { place, previous: [0; 32], what }));
    assert_eq!(fleet.alarms(), [AfterChange]);
}

#[test]
fn a_stranger_raises_no_alarm() {
    let mut fleet = Fleet::with_agent();
    fleet.try_to_tell(&self_named("PC-1", 1), fleet.document("PC-1", &[], &[]), changed(fleet.now));
    fleet.try_to_tell(&named("PC-2"), fleet.document("PC-1", &[], &[]), changed(fleet.now));
    fleet.recover(1);
    assert_eq!(fleet.alarms(), []);
}

#[test]
fn every_error_of_the_newest_report_counts_for_the_findings() {
    let (mut fleet, mut follower, pc) = (Fleet::with_agent(), Follower::default(), named("PC-1"));
    let found = |fleet: &Fleet| ["tpm-does-not-open", "other-hardware"].map(|kind| fleet.is_found(kind));
    let older = fleet.document("PC-1", &[], &[1]);
    fleet.wait(1);
    fleet.tell(failed(&[
        DeviceError::NEEDS_PERSON,
        DeviceError::TPM_DOES_NOT_OPEN,
        DeviceError::OTHER_HARDWARE,
    ]));
    follower.check(&fleet.replica.state, fleet.now, &[1]);

    fleet.try_to_tell(&pc, older.clone(), AgentReport::default());
    let contact = Contact { machine: id("PC-1"), at: Timestamp(fleet.now.0 + 1_000), digest: older.digest() };
    fleet.run(&pc, Action::NoteContact(vec![contact]));
    assert_eq!(found(&fleet), [true; 2], "a late retry and a confirmation change nothing");
    assert_eq!(computers::compliance_changes(&fleet.replica.state, &id("PC-1")).unwrap().len(), 1);

    fleet.report(&pc, &[ADA], &[1]);
    assert_eq!(found(&fleet), [false; 2], "an older agent or a script has taken over");
}

#[test]
fn the_report_of_an_agent_is_bounded_and_has_no_key() {
    let mut fleet = Fleet::with_agent();
    let long = AgentReport { would_do: vec!["x".repeat(513)], ..AgentReport::default() };
    for own in [failed(&[1; AgentReport::LINES_MAX + 1]), long] {
        assert!(AgentReport::from_json(&own.to_json()).is_err());
        let reply = fleet.try_to_tell(&named("PC-1"), fleet.document("PC-1", &[], &[1]), own);
        assert!(matches!(reply, Reply::Refused(_)), "{reply:?}");
    }
    assert!(
        AgentReport::from_json(&format!(r#"{{"would_do": ["type {}"]}}"#, ["000011"; 8].join("-"))).is_err()
    );
    assert_eq!(AgentReport::from_json(r#"{"newer": 1}"#), Ok(AgentReport::default()));
}
