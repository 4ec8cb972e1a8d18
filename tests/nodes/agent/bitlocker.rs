//! The BitLocker rules against a real node. The agent's own tests have every case, with a cluster in memory.

#[path = "../../../src/agent/tests/bitlocker/fake/mod.rs"]
mod fake;

use std::process::Output;

use serde_json::Value;
use strongroom_agent::Agent;
use strongroom_agent::bitlocker::{DirectoryBackup, Mode, Setup, round};
use strongroom_config::AgentSettings;
use strongroom_protocol::tls::ca::{Authority, IssueRequest};
use strongroom_values::ids::Role;
use strongroom_values::words::VolumeKind;
use tempfile::TempDir;

use self::fake::*;
use super::calls::{calls_of, wait_until_all_are_present};
use crate::common::*;

struct Pc {
    windows: FakeWindows,
    setup: Setup,
    _profile: TempDir,
}

impl Pc {
    fn new(test: &TestCluster, name: &str, disks: Vec<Disk>) -> Self {
        let (layout, dir) = (test.cluster.layout(), tempfile::tempdir().expect("a directory"));
        let (ca, profile) = (Authority::open(&layout.authority()).expect("a CA"), dir.path().join("profile"));
        ca.write_profile(&profile, &ca.issue(IssueRequest::new(Role::Agent, name)).expect("issued"))
            .expect("written");
        let agent = Agent {
            settings: AgentSettings { profile, ..AgentSettings::default() },
            endpoints: Vec::from_iter(
                layout.nodes.iter().map(|node| node.api_address().parse().expect("an address")),
            ),
            timeout: SOON,
            last_credentials: Default::default(),
        };
        let setup = Setup { agent, mode: Mode::Auto, backup: DirectoryBackup::default() };
        Self { windows: FakeWindows::with(disks), setup, _profile: dir }
    }

    /// Runs a round that has no problem, and returns its changes.
    async fn round(&self) -> String {
        let outcome = round(&self.setup, &self.windows, None).await.expect("it begins");
        assert_eq!(outcome.problems, []);
        self.windows.wait(1);
        self.windows.changes.take().join(" ")
    }

    fn password(&self, letter: char) -> Protector {
        let [password] = self.windows.disk(letter).of(RECOVERY).try_into().expect("one password");
        password
    }
}

fn recover(test: &TestCluster, profile: &str, key: &Protector) -> Output {
    let id = key.id.to_string();
    test.strongroom(profile, &[1], &["recover", &id, "--user", r"CORP\user1", "--reason", "locked out"])
}

#[track_caller]
fn text(output: Output) -> String {
    assert!(output.status.success(), "{output:?}");
    String::from_utf8_lossy(&output.stdout).into_owned()
}

#[tokio::test(flavor = "multi_thread")]
async fn a_pc_is_encrypted_by_policy_and_its_password_is_replaced_after_a_recovery() {
    let test = one_node().await;
    let pc = Pc::new(&test, "PC-1", vec![Disk::plain('C'), Disk::plain('D')]);
    let status = || text(test.strongroom("auditor", &[1], &["compliance", "get", "PC-1"]));
    assert_eq!(pc.round().await, "");
    assert!(status().contains("\"non-compliant\""), "{}", status());
    let officer = test.client("officer", &[1]);
    officer.set_compliance_policy(r#"{"enforce": true, "may_change": "nothing"}"#, 0).await.expect("set");
    assert!(pc.round().await.is_empty() && status().contains("C: turn BitLocker on"), "{}", status());
    officer.set_compliance_policy(r#"{"may_change": "everything"}"#, 1).await.expect("set");
    for ends_with in ["EncryptAfterHardwareTest", "EnableKeyProtectors", "EnableKeyProtectors", ""] {
        assert!(pc.round().await.ends_with(ends_with) && pc.windows.restart());
    }
    assert!(status().contains("\"compliant\""), "{}", status());

    text(test.strongroom("officer", &[1], &["machine", "user", "add", "PC-1", r"CORP\user1"]));
    for letter in ['C', 'D'] {
        let old = pc.password(letter);
        assert!(text(recover(&test, "helpdesk", &old)).contains(&old.secret));
        assert_eq!(pc.round().await, "ProtectKeyWithNumericalPassword DeleteKeyProtector");
    }
    assert_eq!(pc.round().await, "");
    let found = text(test.strongroom("auditor", &[1], &["find", "--machine", "PC-1"]));
    let found: Value = serde_json::from_str(&found).expect("JSON");
    let keys = found["keys"].as_array().expect("keys").iter().filter(|key| key["state"] != "retired");
    let mut keys = Vec::from_iter(keys.map(|key| (key["key_id"].to_string(), key["state"].to_string())));
    let mut wanted =
        ['C', 'D'].map(|letter| (format!("\"{}\"", pc.password(letter).id), "\"active\"".to_owned()));
    keys.sort();
    wanted.sort();
    assert_eq!(keys, wanted);
    // It was recovered soon after its agent had encrypted it.
    let findings = text(test.strongroom("auditor", &[1], &["report", "findings", "--format", "csv"]));
    let own = Vec::from_iter(findings.lines().filter(|line| line.contains("PC-1")));
    assert!(matches!(own[..], [only] if only.contains("unusual-recovery")), "{findings}");
    assert!(text(test.strongroom("auditor", &[1], &["audit", "export"])).contains("drive-changed"));
}

#[tokio::test(flavor = "multi_thread")]
async fn imported_passwords_stay_and_those_of_visiting_disks_reach_no_user() {
    let test = one_node().await;
    let mut data = Disk::encrypted('D', &[KEY_FILE, RECOVERY]).unlocked_automatically();
    let stick = Disk::encrypted('E', &[PASSPHRASE, RECOVERY]);
    let owner = Pc::new(&test, "PC-1", vec![Disk::encrypted('C', &[TPM, RECOVERY]), data.clone(), stick]);
    let rows = [('C', "PC-1,4711"), ('D', "PC-1,4712"), ('E', ",4713")].map(|(letter, place)| {
        let Protector { id, secret, .. } = owner.password(letter);
        format!("{place},{id},{secret}\n")
    });
    let csv = format!("Name,VolumeId,RecoveryKeyId,RecoveryKey\n{}", rows.concat());
    text(test.strongroom_with_input("importer", &[1], &["import", "csv", "-"], &csv));
    assert_eq!([owner.round().await, owner.round().await], [""; 2]);
    assert!(!text(test.strongroom("auditor", &[1], &["report", "findings"])).contains("PC-1"));
    assert_eq!(recover(&test, "helpdesk", &owner.password('E')).status.code(), Some(4));
    text(recover(&test, "helpdesk-advanced", &owner.password('E')));

    (data.auto_unlock, data.drive.kind) = (None, VolumeKind::Fixed);
    let technician = Pc::new(&test, "PC-2", vec![Disk::encrypted('C', &[TPM, RECOVERY]), data]);
    assert_eq!([technician.round().await, technician.round().await], [""; 2]);
    let found = text(test.strongroom("auditor", &[1], &["find", "--machine", "PC-2"]));
    assert_eq!(found.matches("\"key_id\"").count(), 1, "{found}");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_quiet_round_of_a_pc_is_one_call_and_misses_no_reveal_or_policy() {
    let test = three_nodes().await;
    let data = Disk::encrypted('D', &[KEY_FILE, RECOVERY]).unlocked_automatically();
    let pc = Pc::new(&test, "PC-1", vec![Disk::encrypted('C', &[TPM, RECOVERY]), data]);
    wait_until_all_are_present(&test).await;
    assert_eq!([pc.round().await, pc.round().await], [""; 2]);
    let quiet = calls_of(&test, Box::pin(async { assert_eq!(pc.round().await, "") })).await;
    assert_eq!(quiet, "1 Put, 1 connection");

    text(recover(&test, "helpdesk-advanced", &pc.password('D')));
    assert_eq!(pc.round().await, "ProtectKeyWithNumericalPassword DeleteKeyProtector");
    assert_eq!(pc.round().await, "");

    let officer = test.client("officer", &[1]);
    officer.set_compliance_policy(r#"{"may_change": "nothing"}"#, 0).await.expect("set");
    text(recover(&test, "helpdesk-advanced", &pc.password('D')));
    assert_eq!(pc.round().await, "", "the new limit applies in the round that learns of it");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_quiet_round_sends_a_key_again_while_the_cluster_wants_a_proof_of_it() {
    let test = three_nodes().await;
    let officer = |words: &[&str]| text(test.strongroom("officer", &[1], words));
    // Only a device that has enrolled has proofs.
    let mut pc = Pc::new(&test, "PC-1", vec![Disk::encrypted('C', &[TPM, RECOVERY])]);
    let settings = &mut pc.setup.agent.settings;
    settings.machine = Some("PC-1".parse().expect("a name"));
    std::fs::remove_dir_all(&settings.profile).expect("removed");
    std::fs::create_dir(&settings.profile).expect("made");
    let key_file = settings.profile.join("enrolment.key");
    officer(&["enrolment", "create", "--devices", "1", "--out", key_file.to_str().expect("UTF-8")]);
    let calls = async || {
        test.cluster.wait_settled(&ALL).await.expect("settled");
        calls_of(&test, Box::pin(async { assert_eq!(pc.round().await, "") })).await
    };
    wait_until_all_are_present(&test).await;
    assert_eq!([pc.round().await, pc.round().await], [""; 2]);
    assert_eq!(calls().await, "1 Put, 1 connection");

    // The key is as it was, but its proof is forgotten.
    let id = pc.password('C').id.to_string();
    for machine in ["PC-2", "PC-1"] {
        officer(&["key", "move", &id, "--to", machine]);
    }
    let proving = calls().await;
    assert!(proving.contains("1 Escrow"), "{proving}");
    assert_eq!(calls().await, "1 Put, 1 connection");
}
