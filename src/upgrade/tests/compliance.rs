//! Golden vectors of compliance: what was once written must keep decoding, from the first tagged release on.

use strongroom_domain::compliance::exemptions::{DecideExemption, ExemptionTally, RequestExemption};
use strongroom_domain::compliance::upload::Contact;
use strongroom_domain::compliance::{ComplianceEvent, CompliancePolicyRecord};
use strongroom_domain::computers::Computer;
use strongroom_domain::computers::exemption::{
    EndedExemption, Exemption, ExemptionGrant, ExemptionRejection, ExemptionRequest, ExemptionRuling,
};
use strongroom_domain::computers::reported::contact::{Ahead, CONFIRMATIONS_MAX};
use strongroom_domain::computers::reported::history::RunEntry;
use strongroom_domain::computers::reported::{
    Code, ComplianceChange, ComplianceRecord, DeviceError, DevicePolicy, HistoryIndex, LastContact,
    LastReport, MachineReport, Moment, ReportTime, VolumeReport,
};
use strongroom_domain::context::requests::Remembered;
use strongroom_domain::dispatch::{Action, Reply};
use strongroom_domain::import_log::ImportOutcome;
use strongroom_domain::policy::commands::SetPolicy;
use strongroom_domain::testing::plain;
use strongroom_domain::trail::{AuditEvent, AuditRecord};
use strongroom_values::ids::{Identity, Invalid, KeyId, RequestId, Timestamp};
use strongroom_values::inventory::{Description, ImportedMachine};
use strongroom_values::refusal::Refusal;
use strongroom_values::tally::Slots;
use strongroom_values::words::{
    Cipher, Conversion, DriveRule, Enforcement, MachineType, Protection, Protector, VolumeKind,
};
use uuid::Uuid;

use super::levels::RawRows;
use super::{check, encode};

/// The variants and tables with vectors in this file.
pub(super) const PINNED: [&str; 18] = [
    "Compliance",
    "ComplianceChange",
    "CompliancePolicy",
    "CompliancePolicySet",
    "DecideExemption",
    "Exemption",
    "ExemptionDecided",
    "ExemptionRequested",
    "ExemptionTally",
    "HistoryIndex",
    "ImportMachines",
    "Inventory",
    "LastContact",
    "MachinesImported",
    "NoteContact",
    "ReportCompliance",
    "RequestExemption",
    "SetCompliancePolicy",
];

fn command(action: Action) -> super::Logged {
    super::Logged { by: "spiffe://acme/importer/imp".parse().unwrap(), ..super::command(action) }
}

fn officer() -> Identity {
    "spiffe://acme/officer/olga".parse().unwrap()
}

/// Has the last value of every enum, so that a new variant in front of it is noticed.
fn report() -> MachineReport {
    let last = |words: &[Protector]| vec![words[0], words[words.len() - 1]];
    MachineReport {
        machine: "PC-0001".parse().unwrap(),
        at: Timestamp(1_700_000_000_001),
        domain: "CORP".to_owned(),
        name: "pc-1".to_owned(),
        make: "Contoso".to_owned(),
        model: "Notebook".to_owned(),
        machine_type: MachineType::Unknown,
        os: "Windows 11".to_owned(),
        agent: "1.0".to_owned(),
        users: vec![r"CORP\user1".parse().unwrap()],
        policy: DevicePolicy {
            enforcement: Enforcement::Exempt,
            cipher: Some(Cipher::Unknown),
            os: DriveRule::Forbidden,
            os_protector: Some(Protector::TpmPin),
            fixed: DriveRule::Required,
            removable: DriveRule::NotConfigured,
        },
        error: Some(DeviceError { code: u32::MAX, text: "no".to_owned() }),
        volumes: vec![VolumeReport {
            volume: "C:".parse().unwrap(),
            kind: VolumeKind::Removable,
            label: "disk".to_owned(),
            protection: Protection::Unknown,
            conversion: Conversion::Unknown,
            percent: Some(100),
            method: Cipher::XtsAes256,
            protectors: last(&Protector::ALL),
            auto_unlock: true,
            recovery_keys: Some(vec![KeyId(Uuid::from_u128(0x22))]),
            reasons: Code::ALL.to_vec(),
            seen_at: Some(Timestamp(4)),
        }],
    }
}

fn imported() -> ImportedMachine {
    let MachineReport { machine, users, .. } = report();
    ImportedMachine { machine, description: Description::from(&report()), users }
}

fn request() -> ExemptionRequest {
    ExemptionRequest {
        id: RequestId(Uuid::from_u128(0x12)),
        by: "spiffe://acme/helpdesk/d01".parse().unwrap(),
        at: Timestamp(5),
        reason: "lab".to_owned(),
        until: Some(Timestamp(9)),
    }
}

#[test]
fn commands_of_compliance_keep_decoding() {
    let reports = vec![report()];
    check("command report-compliance", &command(Action::ReportCompliance(reports)));
    let contact = Contact { machine: report().machine, at: Timestamp(6), digest: [7; 32] };
    let note = vec![contact];
    check("command note-contact", &command(Action::NoteContact(note)));
    let ExemptionRequest { id, reason, until, .. } = request();
    let ask = RequestExemption { machine: report().machine, reason, until };
    check("command request-exemption", &command(Action::RequestExemption(ask)));
    for decision in [ExemptionRuling::Grant { until: None }, ExemptionRuling::Reject, ExemptionRuling::Revoke]
    {
        let decide = DecideExemption { machine: report().machine, exemption: id, decision };
        let name = format!("command decide-exemption {}", decision.as_str());
        check(&name, &command(Action::DecideExemption(decide)));
    }
    assert_eq!(
        super::commands::action_of("command import-machines"),
        Action::ImportMachines(plain([imported()]))
    );
    let set = SetPolicy { policy: "{}".to_owned(), replaces: 3 };
    check("command set-compliance-policy", &command(Action::SetCompliancePolicy(set)));
}

#[test]
fn rows_of_compliance_keep_decoding() {
    let told = |at, late: Option<u64>| ReportTime { at: Timestamp(at), late: late.map(Timestamp) };
    let record = ComplianceRecord { report: report(), at: Timestamp(1_700_000_000_000), since: Timestamp(3) };
    let old = RawRows::default().with(5, &[1], "row machine").with(21, &[1], "row compliance");
    let [computer] = &old.with(28, &[1], "row inventory").loaded().all::<Computer>()[..] else { panic!() };
    assert_eq!((&computer.report, &computer.inventory), (&Some(record), &Some(imported().description)));
    let state = report().state();
    let change = ComplianceChange {
        machine: report().machine,
        at: Timestamp(3),
        late: Some(Timestamp(7)),
        rank: state.rank(),
        state,
        again: vec![told(4, Some(9)), told(1_700_000_000_000, None)],
        thinned: 5,
        days: Default::default(),
    };
    check("row compliance-change", &change);
    let index = HistoryIndex {
        machine: report().machine,
        floor: Some(Moment { at: Timestamp(1), rank: u64::MAX }),
        runs: vec![RunEntry { first: change.moment(), bytes: change.state.weight() }],
        closed: None,
    };
    check("row history-index", &index);
    let said = LastReport {
        digest: report().digest(),
        device: Timestamp(1_700_000_000_001),
        at: Timestamp(1_700_000_000_000),
        run: change.moment(),
        again: vec![told(1_700_000_000_000, Some(1_700_000_900_000))],
        ahead: Some(Ahead { device: Timestamp(1_700_000_000_001), at: Timestamp(1_700_000_000_000) }),
        dropped: Some(Timestamp(1)),
    };
    for (name, said) in [("row last-contact", Some(said)), ("row last-contact unreported", None)] {
        check(
            name,
            &LastContact {
                machine: report().machine,
                at: Timestamp(8),
                said,
                first_at: None,
                unreported_days: Default::default(),
            },
        );
    }
    let exemption = Exemption {
        machine: report().machine,
        request: Some(request()),
        grant: Some(ExemptionGrant {
            request: request(),
            by: officer(),
            at: Timestamp(6),
            until: Some(Timestamp(8)),
        }),
        rejection: Some(ExemptionRejection { request: request(), by: officer(), at: Timestamp(7) }),
        ended: Some(EndedExemption {
            grant: ExemptionGrant { request: request(), by: officer(), at: Timestamp(4), until: None },
            at: Timestamp(6),
        }),
    };
    check("row exemption", &exemption);
    let tally = ExemptionTally { person: "d01".to_owned(), slots: Slots(vec![(2_945_376, 3)]) };
    check("row exemption-tally", &tally);
    let policy = CompliancePolicyRecord {
        version: 2,
        policy: "{}".to_owned(),
        set_at: Timestamp(6),
        set_by: officer(),
    };
    check("row compliance-policy", &policy);
}

#[test]
fn records_and_replies_of_compliance_keep_decoding() {
    let audit = |event| AuditRecord { by: officer(), ..super::audit_record(event) };
    let (machine, ExemptionRequest { id: exemption, by: asked_by, reason, until, .. }) =
        (report().machine, request());
    let requested = AuditEvent::Compliance(ComplianceEvent::ExemptionRequested {
        exemption,
        machine: machine.clone(),
        reason,
        until,
    });
    check("row audit exemption-requested", &audit(requested));
    let decision = ExemptionRuling::Grant { until };
    let decided =
        AuditEvent::Compliance(ComplianceEvent::ExemptionDecided { exemption, machine, asked_by, decision });
    check("row audit exemption-decided", &audit(decided));
    let set =
        AuditEvent::Compliance(ComplianceEvent::CompliancePolicySet { version: 2, policy: "{}".to_owned() });
    check("row audit compliance-policy-set", &audit(set));

    let outcomes = vec![
        ImportOutcome::Noted,
        ImportOutcome::KnownBefore,
        ImportOutcome::Refused(Refusal::Invalid(Invalid::new("model", "no"))),
    ];
    check("reply machines-imported", &Reply::MachinesImported(outcomes));

    super::check_reply(
        "row request exemption-requested",
        &Remembered::of(&Reply::ExemptionRequested { exemption }),
    );
    super::check_reply("row request exemption-decided", &Remembered::of(&Reply::ExemptionDecided));
    super::check_reply(
        "row request compliance-policy-set",
        &Remembered::of(&Reply::CompliancePolicySet { version: 2 }),
    );
}

/// A million machines with unchanged reports write this row a million times a day, and no other.
#[test]
fn the_row_of_an_unchanged_report_is_small() {
    let told =
        |day: usize| ReportTime { at: Timestamp(1_700_000_000_000 + 86_400_000 * day as u64), late: None };
    let run = Moment { at: told(0).at, rank: u64::MAX };
    let again = (1..=CONFIRMATIONS_MAX).map(told).collect();
    let (device, at) = (told(CONFIRMATIONS_MAX).at, told(CONFIRMATIONS_MAX).at);
    let said = LastReport { digest: [7; 32], device, at, run, again, ahead: None, dropped: None };
    let row = LastContact {
        machine: report().machine,
        at,
        said: Some(said),
        first_at: None,
        unreported_days: Default::default(),
    };
    let bytes = encode(&row).len();
    assert!(bytes <= 192, "{bytes} bytes");

    // What is not written again: the record of a laptop with two volumes, and its users.
    let mut laptop = report();
    laptop.volumes.push(VolumeReport { volume: "D:".parse().unwrap(), ..laptop.volumes[0].clone() });
    let machine = Computer::first_heard_of(laptop.machine.clone(), at);
    let record = encode(&ComplianceRecord { report: laptop, at, since: at }).len();
    let spared = record + encode(&machine).len();
    println!("{bytes} bytes instead of {spared}");
    assert!(bytes < spared, "{bytes} bytes instead of {spared}");
}
