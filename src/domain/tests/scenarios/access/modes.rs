//! The mode of each computer's agent, and the computers that wait for their OU.

use strongroom_domain::compliance::mode::{AgentMode, ModeDecision, ModeSubject};
use strongroom_domain::compliance::{self, CompliancePolicy};
use strongroom_domain::computers;
use strongroom_domain::computers::names::labels::MachineLabel;
use strongroom_domain::computers::reported::Code;
use strongroom_domain::reports::Bundle;
use strongroom_domain::testing::plain;
use strongroom_values::words::{
    Cipher, Conversion, FindingKind, MachineType, Protection, Protector, ReasonKind, Status,
};

use super::*;

const GROUPS: &str =
    r#"{"groups": {"kiosks": ["corp.example/Kiosks"], "pilot": ["PILOT-*"], "lab": ["*-LAB"]}}"#;
const KIOSKS_REPORT: &str = r#"{"group": "kiosks", "may_change": "nothing"}"#;

impl Fleet {
    /// A fleet in which all computers have `may_change`, except for these entries of groups.
    fn with_modes(may_change: &str, groups: &[&str]) -> Self {
        let mut fleet = Self::new();
        fleet.set_policy(GROUPS);
        let policy = format!(r#"{{"may_change": "{may_change}", "groups": [{}]}}"#, groups.join(","));
        assert_eq!(fleet.set_compliance(&policy), Ok(()));
        fleet
    }

    /// The decision for an agent that calls as `called`. The rows of a report must give the same.
    fn decision(&self, machine: &str, called: &str) -> ModeDecision {
        let state = &self.replica.state;
        let policy = compliance::compliance_policy(state).unwrap();
        let decision = policy.decide(&ModeSubject::read(state, &id(machine), &id(called)).unwrap());
        if let Some(known) = computers::machine(state, &id(machine)).unwrap().filter(|_| machine == called) {
            assert_eq!(policy.decide(&Bundle::read(state, known).unwrap().mode_subject()), decision);
        }
        decision
    }

    fn waits_for_unit(&self, machine: &str) -> bool {
        self.decision(machine, machine).awaited_group.is_some()
    }

    fn import_unit(&mut self, machine: &str, unit: &str) {
        let label = MachineLabel::read(id(machine), "", "", "").in_unit(unit);
        self.run(&caller(Role::Importer, "import"), Action::Access(AccessAction::Label(vec![label])));
    }
}

#[test]
fn a_new_computer_encrypts_only_once_its_unit_is_known() {
    let mut fleet = Fleet::with_modes("everything", &[KIOSKS_REPORT]);
    assert!(fleet.waits_for_unit("PC-1"));
    for (machine, unit, mode) in
        [("PC-1", "Office", AgentMode::Encrypt), ("PC-2", "Kiosks/Hall", AgentMode::Report)]
    {
        fleet.report_plain(machine, |_| {});
        assert!(fleet.waits_for_unit(machine) && !fleet.decision(machine, machine).is_enforced());
        fleet.import_unit(machine, &format!("corp.example/{unit}"));
        let decision = fleet.decision(machine, machine);
        assert_eq!((decision.mode, decision.awaited_group), (mode, None));
    }
}

#[test]
fn a_computer_waits_only_if_a_unit_could_change_what_it_does() {
    let pilot = r#"{"group": "pilot", "may_change": "everything"}"#;
    for (all, groups, waits) in [
        ("everything", [KIOSKS_REPORT, pilot], true),
        ("everything", [pilot, KIOSKS_REPORT], false),
        ("nothing", [KIOSKS_REPORT, pilot], true),
        ("nothing", [r#"{"group": "kiosks", "may_change": "everything"}"#, r#"{"group": "lab"}"#], false),
        ("everything", [r#"{"group": "kiosks", "may_change": "everything"}"#, pilot], false),
        ("everything", [r#"{"group": "kiosks", "required": {"fixed": false}}"#, pilot], true),
    ] {
        assert_eq!(Fleet::with_modes(all, &groups).waits_for_unit("PILOT-1"), waits, "{all} {groups:?}");
    }
}

#[test]
fn a_computer_that_gets_no_unit_or_has_nothing_to_encrypt_does_not_wait() {
    let mut fleet = Fleet::with_modes("everything", &[KIOSKS_REPORT]);
    fleet.report_plain("LNX-1", |report| report.volumes[0].volume = "luks-1".parse().unwrap());
    fleet.report(&named("DONE-1"), &[], &[1]);
    let description = Description { model: "Contoso Book".to_owned(), ..Description::default() };
    let row = ImportedMachine { machine: id("CLOUD-1"), description, users: Vec::new() };
    fleet.run(&caller(Role::Importer, "import"), Action::ImportMachines(plain([row])));
    assert_eq!(["LNX-1", "DONE-1", "CLOUD-1"].map(|machine| fleet.waits_for_unit(machine)), [false; 3]);
    // It was only in a list of purchases, and has now joined the domain.
    assert!(fleet.decision("CLOUD-1", "CLOUD-1.corp.example").awaited_group.is_some());
}

#[test]
fn a_preview_announces_that_a_virtual_machine_starts_encrypting_only_if_the_policy_includes_it() {
    let [before, after] =
        ["nothing", "everything"].map(|all| Fleet::with_modes(all, &[]).decision("PC-1", "PC-1"));
    let mut report = Fleet::new().document("PC-1", &[], &[]);
    report.volumes[0].protection = Protection::Off;
    assert!(after.starts_encrypting(&before, &report));
    report.machine_type = MachineType::Virtual;
    assert!(!after.starts_encrypting(&before, &report));
    let policy = r#"{"may_change": "everything", "encrypt_virtual_machines": true}"#;
    let subject = ModeSubject::read(&Fleet::new().replica.state, &id("PC-1"), &id("PC-1")).unwrap();
    assert!(CompliancePolicy::from_json(policy).unwrap().decide(&subject).starts_encrypting(&after, &report));
}

#[test]
fn a_group_without_a_mode_is_followed_by_nobody_but_may_add_a_pin() {
    let groups = [
        r#"{"group": "lab", "os_protectors": ["tpm-pin"]}"#,
        r#"{"group": "pilot", "may_change": "everything"}"#,
    ];
    let fleet = Fleet::with_modes("passwords", &groups);
    for (machine, mode, group) in [
        ("PC-1", AgentMode::Keys, None),
        ("PC-LAB", AgentMode::Keys, None),
        ("PILOT-1", AgentMode::Encrypt, Some("pilot")),
        ("PILOT-LAB", AgentMode::Pin, Some("pilot")),
    ] {
        let decision = fleet.decision(machine, machine);
        assert_eq!((decision.mode, decision.group.as_deref()), (mode, group), "{machine}");
    }
}

#[test]
fn a_group_that_comes_first_overrules_the_mode_or_the_settings_of_another() {
    let pilot = r#"{"group": "pilot", "may_change": "everything"}"#;
    for (lab, is_overruled) in [
        (r#"{"group": "lab", "may_change": "nothing"}"#, true),
        (r#"{"group": "lab", "required": {"fixed": false}}"#, true),
        (r#"{"group": "lab", "may_change": "everything"}"#, false),
    ] {
        let fleets = [&[lab][..], &[pilot, lab]].map(|groups| Fleet::with_modes("everything", groups));
        let [old, new] =
            fleets.each_ref().map(|own| compliance::compliance_policy(&own.replica.state).unwrap());
        let subject =
            ModeSubject::read(&fleets[0].replica.state, &id("PILOT-LAB"), &id("PILOT-LAB")).unwrap();
        assert_eq!(old.overruled_by(&new, &subject).contains("lab"), is_overruled, "{lab}");
    }
}

#[test]
fn a_pin_is_asked_neither_of_a_mac_nor_of_a_laptop_with_a_passphrase() {
    for (accepted, os, protector, code) in [
        (r#"["tpm-pin"]"#, "macOS 15.1", Protector::Password, None),
        (r#"["tpm-pin", "password"]"#, "Fedora Linux 42", Protector::Password, None),
        (r#"["tpm-pin", "password"]"#, "Windows 10.0.26100", Protector::Tpm, Some(Code::NoTpmPin)),
    ] {
        let mut fleet = Fleet::new();
        let policy = format!(r#"{{"os_protectors": {accepted}, "recovery_key": false}}"#);
        assert_eq!(fleet.set_compliance(&policy), Ok(()));
        fleet.report_plain("PC-1", |report| {
            let volume = &mut report.volumes[0];
            (volume.protection, volume.conversion) = (Protection::On, Conversion::Encrypted);
            (volume.method, volume.protectors, report.os) =
                (Cipher::XtsAes128, vec![protector], os.to_owned());
        });
        let verdict = fleet.judged("PC-1").verdict;
        assert_eq!(verdict.reasons.first().and_then(|reason| reason.code), code, "{os}");
        assert_eq!(verdict.status == Status::Compliant, code.is_none(), "{os}");
    }
}

#[test]
fn a_drive_with_only_a_clear_key_is_unprotected_but_lacks_no_key() {
    let mut fleet = Fleet::new();
    for (protectors, keys, is_missing) in [
        (vec![], Some(vec![]), false),
        (vec![Protector::PublicKey], Some(vec![]), false),
        (vec![Protector::Tpm], Some(vec![]), true),
        // A script that lists neither keys nor protectors may report a suspended drive.
        (vec![], None, true),
    ] {
        fleet.report_plain("PC-1", |report| {
            let volume = &mut report.volumes[0];
            (volume.conversion, volume.method) = (Conversion::Encrypted, Cipher::XtsAes128);
            (volume.protectors, volume.recovery_keys) = (protectors, keys);
        });
        let line = fleet.judged("PC-1");
        assert_eq!(line.has(FindingKind::RecoveryKeyMissing), is_missing);
        assert_eq!(line.verdict.reasons[0].kind, ReasonKind::ProtectionOff);
        assert_eq!(line.verdict.reasons.len(), 1 + usize::from(is_missing));
    }
}
