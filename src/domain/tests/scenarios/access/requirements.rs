//! What the compliance policy demands of each machine, and the verdicts that follow from it.

use strongroom_domain::compliance::{self, CompliancePolicy, ReportRules, requirements};
use strongroom_domain::computers;
use strongroom_domain::computers::names::labels::MachineLabel;
use strongroom_domain::computers::reported::DeviceError;
use strongroom_domain::reports::census::{Census, MachineLine};
use strongroom_domain::reports::{Bundle, MachineQuery};
use strongroom_domain::testing::plain;
use strongroom_values::requirements::{MayChange, Requirements};
use strongroom_values::words::{
    Cipher, Conversion, Enforcement, FindingKind, Protection, Protector, Status, TpmState, VolumeKind,
};

use super::*;

const GROUPS: &str = r#"{"groups": {"kiosks": ["KIOSK-*"], "lab": ["*.lab.example", "*-LAB"], "board": ["CEO-*", "CORP\\ada"]}}"#;
const LAX_KIOSKS: &str =
    r#"{"enforce": true, "groups": [{"group": "kiosks", "enforce": false, "required": {"os": false}}]}"#;

impl Fleet {
    fn with_groups(compliance: &str) -> Self {
        let mut fleet = Self::new();
        fleet.set_policy(GROUPS);
        assert_eq!(fleet.set_compliance(compliance), Ok(()));
        fleet
    }

    /// The error is the refusal.
    pub(super) fn set_compliance(&mut self, policy: &str) -> Result<(), String> {
        let replaces = compliance::compliance_policy_record(&self.replica.state)
            .unwrap()
            .map_or(0, |record| record.version);
        self.try_setting(Action::SetCompliancePolicy(SetPolicy { policy: policy.to_owned(), replaces }))
    }

    fn try_setting(&mut self, action: Action) -> Result<(), String> {
        match self.try_to(&caller(Role::Officer, "olga"), action) {
            Reply::Refused(refusal) => Err(refusal.to_string()),
            _ => Ok(()),
        }
    }

    fn requirements(&self, machine: &str) -> Requirements {
        requirements::of(&self.replica.state, &id(machine), self.now).unwrap().0
    }

    fn group(&self, machine: &str) -> Option<String> {
        requirements::of(&self.replica.state, &id(machine), self.now).unwrap().1
    }

    /// Reports an unencrypted system volume, after `change` has changed the report.
    pub(super) fn report_plain(&mut self, machine: &str, change: impl FnOnce(&mut MachineReport)) {
        let mut report = self.document(machine, &[], &[]);
        (report.volumes[0].conversion, report.volumes[0].protection) =
            (Conversion::Decrypted, Protection::Off);
        change(&mut report);
        self.run(&named(machine), Action::ReportCompliance(vec![report]));
    }

    /// The machine as a report judges it. The census must agree.
    pub(super) fn judged(&self, machine: &str) -> MachineLine {
        let state = &self.replica.state;
        let bundle = Bundle::read(state, computers::machine(state, &id(machine)).unwrap().unwrap()).unwrap();
        let (query, rules) = (MachineQuery::of_all(None, self.now), ReportRules::read(state).unwrap());
        let line = MachineLine::judge(&bundle, &query, &rules).unwrap();
        assert_eq!(Census::new(&query, rules).add(&bundle).unwrap().verdict, line.verdict);
        line
    }
}

#[test]
fn a_policy_without_new_settings_is_stored_as_before() {
    let released = r#"{"required":{"os":true,"fixed":true,"removable":false},"minimum_cipher":{"os":"aes-128","fixed":"aes-128","removable":"aes-128"},"os_protectors":[],"recovery_key":true,"device_reasons":[6,11,12,14],"grace_days":0,"stale_days":30,"rotation_days":7}"#;
    for text in ["{}", r#"{"enforce": false, "organisation": "", "groups": []}"#, r#"{"enforce": null}"#] {
        assert_eq!(CompliancePolicy::from_json(text).unwrap().to_json(), released);
    }
}

#[test]
fn an_error_names_the_setting() {
    let long = format!(r#"{{"organisation": "{}"}}"#, "x".repeat(65));
    for (policy, field) in [
        (long.as_str(), "organisation"),
        (r#"{"organisation": "two\nlines"}"#, "organisation"),
        (r#"{"groups": [{"group": "a"}, {"group": "a"}]}"#, "groups[1]"),
        (r#"{"groups": [{"enforce": true}]}"#, "groups[0]"),
        (r#"{"groups": [{"group": "a b"}]}"#, "groups[0].group"),
        (r#"{"groups": [{"group": "a", "stale_days": 1}]}"#, "groups[0].stale_days"),
        (r#"{"groups": [{"group": "a", "grace_days": 3651}]}"#, "groups[0].grace_days"),
        (
            r#"{"groups": [{"group": "a", "minimum_cipher": {"os": "hardware"}}]}"#,
            "groups[0].minimum_cipher.os",
        ),
        (r#"{"groups": [{"group": "a", "os_protectors": ["tpm", "tpm"]}]}"#, "groups[0].os_protectors[1]"),
    ] {
        assert_eq!(CompliancePolicy::from_json(policy).unwrap_err().field, format!("policy.{field}"));
    }
}

#[test]
fn the_first_group_counts_and_inherits_what_it_leaves_out() {
    let fleet = Fleet::with_groups(
        r#"{"required": {"removable": true}, "os_protectors": ["tpm-pin"], "grace_days": 5, "groups": [
            {"group": "kiosks", "required": {"fixed": false}, "minimum_cipher": {"os": null}, "os_protectors": []},
            {"group": "lab", "enforce": true, "grace_days": 0}]}"#,
    );
    let all = fleet.requirements("PC-1");
    assert_eq!((all.enforce, all.organisation.as_str()), (false, "acme"));
    assert_eq!(
        fleet.requirements("pc-2.lab.example"),
        Requirements { enforce: true, grace_days: 0, ..all.clone() }
    );
    let mut kiosk = Requirements { os_protectors: Vec::new(), ..all };
    (kiosk.required.fixed, kiosk.minimum_cipher.os) = (false, None);
    assert_eq!(fleet.requirements("kiosk-lab"), kiosk);
    assert_eq!((kiosk.required.removable, kiosk.minimum_cipher.fixed), (true, Some(Cipher::Aes128)));
}

#[test]
fn a_pin_of_the_first_group_or_of_the_one_that_lets_an_agent_encrypt_counts() {
    let (pin, tpm, password) = (r#"["tpm-pin"]"#, r#"["tpm"]"#, r#"["password"]"#);
    for (of_kiosks, of_lab) in [("null", pin), (tpm, pin), (password, pin), (pin, "[]"), (pin, tpm)] {
        let fleet = Fleet::with_groups(&format!(
            r#"{{"groups": [{{"group": "kiosks", "grace_days": 9, "os_protectors": {of_kiosks}}},
                {{"group": "lab", "may_change": "everything", "os_protectors": {of_lab}}}]}}"#
        ));
        let both = fleet.requirements("kiosk-lab");
        assert_eq!((both.enforce, both.grace_days, both.os_protectors), (true, 9, vec![Protector::TpmPin]));
    }
}

#[test]
fn may_change_overrules_enforce_and_older_agents_enforce_only_for_everything() {
    let told = |fleet: &Fleet, machine| {
        let (told, _) = requirements::of(&fleet.replica.state, &id(machine), fleet.now).unwrap();
        (told.may_change, told.enforce)
    };
    let mut fleet = Fleet::with_groups(
        r#"{"may_change": "passwords", "groups": [
            {"group": "kiosks", "enforce": true}, {"group": "lab", "may_change": "everything"}]}"#,
    );
    assert_eq!(told(&fleet, "PC-1"), (Some(MayChange::Passwords), false));
    assert_eq!(told(&fleet, "KIOSK-1"), (Some(MayChange::Passwords), false));
    assert_eq!(told(&fleet, "PC-LAB"), (Some(MayChange::Everything), true));
    assert_eq!(
        told(&fleet, "KIOSK-LAB"),
        (Some(MayChange::Everything), true),
        "its first group has no value"
    );
    fleet
        .set_compliance(r#"{"enforce": true, "groups": [{"group": "lab", "may_change": "nothing"}]}"#)
        .unwrap();
    assert_eq!(
        (told(&fleet, "PC-1"), told(&fleet, "PC-LAB")),
        ((None, true), (Some(MayChange::Nothing), false))
    );
}

#[test]
fn may_change_is_checked() {
    for (policy, field) in [
        (r#"{"may_change": "nothing"}"#, "policy.may_change"),
        (r#"{"groups": [{"group": "lab", "may_change": "nothing"}]}"#, "policy.groups[0].may_change"),
    ] {
        let wrong = CompliancePolicy::from_json(&policy.replace("nothing", "little"));
        assert_eq!(wrong.unwrap_err().field, field);
    }
}

#[test]
fn may_change_is_not_ended_by_a_policy_that_leaves_it_out() {
    let (for_all, for_lab) =
        (r#"{"may_change": "nothing"}"#, r#"{"groups": [{"group": "lab", "may_change": "nothing"}]}"#);
    for (old, new, is_taken) in [
        ("{}", "{}", true),
        (for_all, "{}", false),
        (for_all, for_lab, false),
        (for_all, r#"{"may_change": null}"#, true),
        (for_lab, r#"{"groups": [{"group": "lab"}]}"#, false),
        (for_lab, r#"{"groups": [{"group": "lab", "may_change": "everything"}]}"#, true),
        (for_lab, r#"{"may_change": null}"#, true),
        (for_lab, for_all, true),
        (for_lab, r#"{"may_change": "everything"}"#, false),
        (for_lab, r#"{"groups": [{"group": "kiosks", "may_change": "everything"}]}"#, false),
    ] {
        let checked = CompliancePolicy::from_json(old).unwrap().check_successor(new);
        assert_eq!(checked.is_ok(), is_taken, "{old} {new}");
    }
}

#[test]
fn a_machine_is_judged_by_what_its_agent_is_told() {
    let mut fleet = Fleet::with_groups(LAX_KIOSKS);
    for (machine, is_required, status) in
        [("PC-1", true, Status::NonCompliant), ("KIOSK-1", false, Status::Compliant)]
    {
        fleet.report_plain(machine, |_| {});
        assert_eq!(
            (fleet.requirements(machine).required.os, fleet.judged(machine).verdict.status),
            (is_required, status)
        );
    }
    fleet.set_policy(r#"{"groups": {"kiosks": ["PC-1"]}}"#);
    assert_eq!(fleet.judged("PC-1").verdict.status, Status::Compliant);
    assert!(fleet.requirements("KIOSK-1").enforce);
}

#[test]
fn a_device_cannot_choose_its_group_but_an_import_can() {
    let mut fleet = Fleet::with_groups(r#"{"groups": [{"group": "kiosks"}, {"group": "lab"}]}"#);
    fleet.report_plain("PC-1", |report| {
        (report.name, report.domain) = ("KIOSK-1".into(), "lab.example".into())
    });
    fleet.label(&named("PC-1"), "PC-1", "KIOSK-2", "KIOSK-3");
    fleet.label(&self_named("PC-1", 1), "PC-1", "KIOSK-4", "");
    assert_eq!(fleet.group("PC-1"), None);
    for (name, domain, group) in [("", "lab.example", "lab"), ("Kiosk 5", "", "kiosks")] {
        let description = Description { name: name.into(), domain: domain.into(), ..Description::default() };
        let row = ImportedMachine { machine: id("PC-1"), description, users: Vec::new() };
        fleet.run(&caller(Role::Importer, "import"), Action::ImportMachines(plain([row])));
        assert_eq!(fleet.group("PC-1").as_deref(), Some(group));
    }
}

#[test]
fn a_group_with_settings_exists_and_lists_no_people() {
    let mut fleet = Fleet::with_groups(LAX_KIOSKS);
    let refusal = fleet.set_compliance(r#"{"groups": [{"group": "servers"}]}"#).unwrap_err();
    assert!(refusal.contains("the group servers, but the access policy does not define"), "{refusal}");
    let refusal = fleet.set_compliance(r#"{"groups": [{"group": "board"}]}"#).unwrap_err();
    assert!(
        refusal.contains("The group board has compliance settings, so it cannot select computers by user"),
        "{refusal}"
    );
    let set = |policy: &str| Action::SetPolicy(SetPolicy { policy: policy.to_owned(), replaces: 1 });
    for policy in
        ["{}", r#"{"groups": {"booths": ["KIOSK-*"]}}"#, r#"{"groups": {"kiosks": ["*@corp.example"]}}"#]
    {
        assert!(fleet.try_setting(set(policy)).unwrap_err().contains("group kiosks"), "{policy}");
    }
    assert_eq!(fleet.set_compliance("{}"), Ok(()));
    assert_eq!(fleet.try_setting(set("{}")), Ok(()));
}

#[test]
fn our_agent_is_judged_even_if_it_enforces_nothing() {
    let mut fleet = Fleet::new();
    for (agent, status) in [
        ("strongroom 0.2.0", Status::NonCompliant),
        ("Strongroom PowerShell 0.2.0", Status::NonCompliant),
        ("MBAM 2.5, for strongroom", Status::NotEnforced),
        ("", Status::NotEnforced),
    ] {
        fleet.report_plain("PC-1", |report| {
            (report.agent, report.policy.enforcement) = (agent.into(), Enforcement::NotEnforced)
        });
        assert_eq!(fleet.judged("PC-1").verdict.status, status, "{agent}");
    }
    fleet.set_compliance(r#"{"required": {"os": false}}"#).unwrap();
    fleet.report_plain("PC-1", |report| {
        (report.agent, report.policy.enforcement) = ("strongroom".into(), Enforcement::NotEnforced)
    });
    assert_eq!(fleet.judged("PC-1").verdict.status, Status::Compliant);
}

#[test]
fn a_protected_system_volume_with_only_recovery_keys_is_a_finding() {
    use Protector::{Other, Password, RecoveryPassword, Tpm};
    let mut fleet = Fleet::new();
    let cases: [(VolumeKind, Protection, &[Protector], bool); 7] = [
        (VolumeKind::Os, Protection::On, &[RecoveryPassword], true),
        (VolumeKind::Os, Protection::On, &[Tpm, RecoveryPassword], false),
        // A LUKS passphrase or key file, and a token of another program.
        (VolumeKind::Os, Protection::On, &[Password, RecoveryPassword], false),
        (VolumeKind::Os, Protection::On, &[RecoveryPassword, Other], false),
        (VolumeKind::Os, Protection::On, &[], false),
        (VolumeKind::Os, Protection::Off, &[RecoveryPassword], false),
        (VolumeKind::Fixed, Protection::On, &[RecoveryPassword], false),
    ];
    for (kind, protection, protectors, is_found) in cases {
        fleet.report_plain("PC-1", |report| {
            let volume = &mut report.volumes[0];
            (volume.kind, volume.protection, volume.conversion) = (kind, protection, Conversion::Encrypted);
            volume.protectors = protectors.to_vec();
        });
        assert_eq!(
            fleet.judged("PC-1").has(FindingKind::RecoveryAtNextStart),
            is_found,
            "{kind} {protectors:?}"
        );
    }
}

#[test]
fn a_failed_tpm_and_other_hardware_are_findings_while_the_last_report_has_their_code() {
    let mut fleet = Fleet::new();
    for (code, expected) in [
        (Some(DeviceError::TPM_DOES_NOT_OPEN), &[FindingKind::TpmDoesNotOpen][..]),
        (Some(DeviceError::OTHER_HARDWARE), &[FindingKind::OtherHardware]),
        (Some(DeviceError::NEEDS_PERSON), &[]),
        (None, &[]),
    ] {
        fleet.report_plain("PC-1", |report| {
            report.error = code.map(|code| DeviceError { code, text: String::new() });
        });
        let found: Vec<_> = fleet.judged("PC-1").findings.iter().map(|finding| finding.kind).collect();
        assert_eq!(found, expected, "{code:?}");
    }
}

#[test]
fn only_an_authoritative_device_changes_the_state_of_the_tpm() {
    let (mut fleet, own, stranger) = (Fleet::new(), named("PC-1"), self_named("PC-1", 1));
    fleet.escrow(&own, 1, None);
    for (by, sent, stored) in [
        (&own, TpmState::Off, TpmState::Off),
        (&own, TpmState::Ready, TpmState::Ready),
        (&own, TpmState::Unknown, TpmState::Ready),
        (&stranger, TpmState::Absent, TpmState::Ready),
    ] {
        let label = MachineLabel { tpm: sent, ..MachineLabel::read(id("PC-1"), "", "", "") };
        fleet.run(by, Action::Access(AccessAction::Label(vec![label.clone()])));
        let access = fleet.access("PC-1");
        assert_eq!((access.tpm, access.is_new_label(by.1.device(), &label)), (stored, false));
    }
}

#[test]
fn a_lost_policy_stops_its_agents_again_and_releases_none() {
    use MayChange::{Everything, Nothing, Passwords};
    let policy = |all: &str, groups: &[(&str, &str)]| {
        let group =
            |(name, value): &(&str, &str)| format!(r#"{{"group": "{name}", "may_change": "{value}"}}"#);
        let groups: Vec<_> = groups.iter().map(group).collect();
        format!(r#"{{"may_change": "{all}", "groups": [{}]}}"#, groups.join(","))
    };
    let pilot = policy("passwords", &[("lab", "everything")]);
    let pilot = pilot.as_str();
    let wider = policy("passwords", &[("lab", "everything"), ("kiosks", "everything")]);
    let (done, open) = (&["compliance-policy-set"][..], &["compliance-policy-set?"][..]);
    for (own, lost, kinds, expected) in [
        ("{}", policy("nothing", &[]), done, [Some(Nothing); 3]),
        ("{}", policy("everything", &[]), open, [None; 3]),
        ("{}", policy("passwords", &[]), open, [None; 3]),
        ("{}", r#"{"groups": [{"group": "lab", "may_change": "passwords"}]}"#.to_owned(), open, [None; 3]),
        (pilot, policy("nothing", &[]), open, [Some(Nothing); 3]),
        (pilot, policy("passwords", &[("lab", "nothing")]), done, [Nothing, Passwords, Passwords].map(Some)),
        (pilot, wider, open, [Everything, Passwords, Passwords].map(Some)),
        (pilot, policy("everything", &[("kiosks", "nothing")]), open, [Some(Nothing); 3]),
        ("{}", r#"{"stale_days": 40}"#.to_owned(), &[], [None; 3]),
    ] {
        let mut fleet = Fleet::with_groups(own);
        let changes = fleet.losing(|fleet| fleet.set_compliance(&lost).unwrap());
        assert_eq!(fleet.merge(&changes), kinds, "{lost}");
        let told = |name| requirements::of(&fleet.replica.state, &id(name), fleet.now).unwrap().0;
        assert_eq!(["PC-LAB", "KIOSK-1", "PC-1"].map(|name| told(name).may_change), expected, "{lost}");
    }
}
