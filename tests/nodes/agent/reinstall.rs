//! A computer enrols a second time with the rollout key: after a reinstallation, or with a new key pair on its old disk.
//! `released::agent` runs both stories with the agent of 0.4.0.

use std::fs;
use std::path::PathBuf;
use std::process::Output;

use serde_json::Value;

use super::device::*;
use super::laptop::audited;
use crate::common::*;
use crate::nemesis::shim::program_with_faults;

const MACHINE: &str = "LNX-1";
const ADA: &str = r"CORP\ada";
const BEN: &str = r"CORP\ben";

#[tokio::test(flavor = "multi_thread")]
async fn a_reinstalled_computer_stores_its_key_for_its_new_user() {
    needs!("cryptsetup");
    reinstall(program_with_faults()).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn an_agent_with_a_new_key_pair_replaces_the_key_that_it_cannot_prove() {
    needs!("cryptsetup");
    replace_key_pair(program_with_faults()).await;
}

/// The program `agent` runs on Ada's computer, and then on its next installation, which is Ben's.
pub async fn reinstall(agent: PathBuf) {
    let rollout = Rollout::new(agent).await;
    let old_key = rollout.install(ADA).id("key").expect("a key");
    rollout.assign(ADA);
    assert!(!rollout.findings().contains("key-not-proved"));

    let new = rollout.install(BEN);
    let new_key = new.id("key").expect("a key");
    rollout.assert_denied(&new_key, BEN);
    rollout.assign(BEN);
    rollout.assert_denied(&new_key, ADA);
    rollout.assert_denied(&old_key, BEN);
    rollout.assert_opens(&new, BEN);
    assert!(rollout.findings().contains("key-not-proved"), "{}", rollout.findings());

    succeeded(rollout.run("officer", &["machine", "device", "accept", MACHINE]));
    assert!(!rollout.findings().contains("key-not-proved"), "{}", rollout.findings());
    // Ben has seen his key, so the next round replaces it.
    new.agent("run --once", 0);
    assert!(!new.opens("revealed"), "a key that was seen still opens the disk");
    let status = audited(&rollout.test, &["compliance", "get", MACHINE]);
    assert!(status.contains("\"compliant\""), "{status}");
    assert_eq!(rollout.state_of(&old_key), "retired");
    rollout.assert_denied(&new.id("key").expect("a key"), ADA);
    rollout.assert_denied(&old_key, BEN);
    rollout.assert_opens(&new, BEN);
}

/// The program `agent` loses its key pair and its certificate, and keeps its state and its disk.
pub async fn replace_key_pair(agent: PathBuf) {
    let rollout = Rollout::new(agent).await;
    let device = rollout.install(ADA);
    let old_key = device.id("key").expect("a key");

    device.sh("rm profile/client.*");
    device.restart();
    rollout.enrol(&device);
    assert_ne!(device.id("key").expect("a key"), old_key, "the agent has rotated by itself");
    let confirm = ["rotation", "confirm", "--machine", MACHINE, &old_key];
    let (code, error) = failure(&rollout.test.run_as(&device.path("profile"), &[1], &confirm, ""));
    assert!(code == 5 && error.to_string().contains("was not escrowed by this agent"), "{error}");
    rollout.assign(ADA);
    rollout.assert_opens(&device, ADA);
    device.check_is_protected(&rollout.test).await;
}

/// A cluster with one rollout key for known machines.
struct Rollout {
    test: TestCluster,
    key_file: PathBuf,
    agent: PathBuf,
}

impl Rollout {
    async fn new(agent: PathBuf) -> Self {
        let test = one_node().await;
        let key_file = test.dir.path().join("rollout.key");
        let out = key_file.to_str().expect("text");
        let create = ["enrolment", "create", "--known-machines", "--devices", "9", "--out", out];
        succeeded(test.strongroom("officer", &[1], &create));
        Self { test, key_file, agent }
    }

    /// A new disk with an empty state and no certificate, after its first round.
    fn install(&self, user: &str) -> Device {
        let settings = format!("{KEY_FILE}\nusers = ['{user}']");
        let mut device = Device::new(&self.test, MACHINE, &settings).encrypted();
        device.installed.clone_from(&self.agent);
        self.enrol(&device);
        device
    }

    fn enrol(&self, device: &Device) {
        fs::copy(&self.key_file, device.path("profile/enrolment.key")).expect("copied");
        device.agent("run --once", 0);
    }

    fn run(&self, profile: &str, arguments: &[&str]) -> Output {
        self.test.strongroom(profile, &[1], arguments)
    }

    /// Stands in for three days of sign-ins.
    fn assign(&self, user: &str) {
        succeeded(self.run("officer", &["machine", "user", "add", MACHINE, user]));
    }

    fn findings(&self) -> String {
        audited(&self.test, &["report", "findings", "--machine", MACHINE, "--consistency", "quorum"])
    }

    fn state_of(&self, key: &str) -> Value {
        let machine = succeeded(self.run("auditor", &["machine", "show", MACHINE]));
        let mut keys = machine["keys"].as_array().expect("keys").iter();
        keys.find(|own| own["key_id"] == key).expect("a stored key")["state"].clone()
    }

    fn reveal(&self, key: &str, user: &str) -> Output {
        self.run("helpdesk", &["reveal", key, "--user", user, "--reason", "locked out"])
    }

    /// `user` gets the current key of `device`, and it opens the disk. The key stays in the file `revealed`.
    #[track_caller]
    fn assert_opens(&self, device: &Device, user: &str) {
        let shown = succeeded(self.reveal(&device.id("key").expect("a key"), user));
        fs::write(device.path("revealed"), shown["secret"].as_str().expect("a secret")).expect("written");
        assert!(device.opens("revealed"), "{BROKEN}");
    }

    #[track_caller]
    fn assert_denied(&self, key: &str, user: &str) {
        let output = self.reveal(key, user);
        assert!(!output.status.success(), "{BROKEN}: {user} got key {key}");
        let (code, error) = failure(&output);
        assert!(code == 4 && error.to_string().contains("does not get the key"), "{error}");
    }
}

#[track_caller]
fn succeeded(output: Output) -> Value {
    assert!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr));
    serde_json::from_slice(&output.stdout).expect("JSON")
}
