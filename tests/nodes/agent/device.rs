//! A device for tests: a disk in a file, a clock that can be set, and stand-ins for the system and the person.

use std::fs;
use std::os::unix::fs::PermissionsExt as _;
use std::path::PathBuf;
use std::process::{Command, Output};

use serde_json::Value;
use strongroom_local_cluster::NodePlan;
use strongroom_protocol::tls::ca::{Authority, IssueRequest};
use tempfile::TempDir;

use crate::common::*;
use crate::nemesis::shim::{Shim, program_with_faults};

pub const FAST: &str = "--pbkdf pbkdf2 --pbkdf-force-iterations 1000";
pub const DAY: i64 = 86_400;
/// The setting with which the agent needs no person.
pub const KEY_FILE: &str = "unlock_key_files = ['own']";

pub struct Device {
    dir: TempDir,
    memory: TempDir,
    pub clock: Shim,
    /// The program that is installed.
    pub installed: PathBuf,
}

impl Device {
    /// A device without a certificate. Its disk is plain.
    pub fn new(test: &TestCluster, machine: &str, settings: &str) -> Self {
        let [dir, memory] =
            [tempfile::tempdir(), tempfile::tempdir_in("/dev/shm")].map(|dir| dir.expect("a directory"));
        let nodes = &test.cluster.layout().nodes;
        let clock = Shim::of(&NodePlan { dir: dir.path().to_owned(), ..nodes[0].clone() });
        let (endpoints, keys) =
            (Vec::from_iter(nodes.iter().map(NodePlan::api_address)), memory.path().join("keys"));
        let device = Self { dir, memory, clock, installed: program_with_faults() };
        let config = format!(
            "endpoints = {endpoints:?}\nprofile = 'profile'\nstate_dir = 'state'\nruntime_dir = {keys:?}\n\
             machine = '{machine}'\nstart_delay_seconds = 0\n{settings}"
        );
        // The shim finds its clock beside a file of this name.
        fs::write(device.path("node.toml"), config).expect("written");
        device.sh("mkdir bin profile state; seq -f 'plaintext %g' 100000 >plain; cp plain disk; printf 'my own' >own");
        // The agent must never find the disks of the machine that runs the tests.
        device.program("lsblk", "cat listed || true");
        // Nor its users.
        device.program("loginctl", r#"cat "$1" || true"#);
        // Nor its initramfs, or its TPM. The file `initramfs` lists a key file that starts the device.
        device.sh("echo $PWD/own >initramfs; ln -s /bin/false bin/lsinitrd");
        device.program("lsinitramfs", "cat initramfs");
        device.program("systemd-creds", "exit 1");
        device.program("systemd-ask-password", r#"echo "$*" >>asked; cat answer"#);
        device
    }

    /// A device with a certificate of the organisation's CA.
    pub fn certified(test: &TestCluster, machine: &str, settings: &str) -> Self {
        let (device, ca) = (
            Self::new(test, machine, settings),
            Authority::open(&test.cluster.layout().authority()).expect("a CA"),
        );
        let issued = ca.issue(IssueRequest::new("agent".parse().expect("a role"), machine)).expect("issued");
        ca.write_profile(&device.path("profile"), &issued).expect("written");
        device
    }

    /// Makes the disk an encrypted system disk with three slots: a passphrase, a printed recovery key, and FIDO2.
    pub fn encrypted(self) -> Self {
        self.sh(&format!(
            r#"truncate -s 8M disk; cryptsetup luksFormat -q {FAST} --luks2-keyslots-size 2M disk own
            for slot in 1:recovery 3:fido2; do
                printf $slot >other; cryptsetup luksAddKey -q {FAST} -d own --key-slot ${{slot%:*}} disk other
                printf '{{"type":"systemd-%s","keyslots":["%s"]}}' ${{slot#*:}} ${{slot%:*}} |
                    cryptsetup token import --disable-external-tokens disk
            done
            cryptsetup luksDump --dump-json-metadata disk >before
            echo '{{"blockdevices":[{{"name":"'$PWD'/disk","fstype":"crypto_LUKS","children":[{{"mountpoints":["/"]}}]}}]}}' >listed"#
        ));
        self
    }

    pub fn path(&self, name: &str) -> PathBuf {
        self.dir.path().join(name)
    }

    /// Puts a script before the program of this name.
    pub fn program(&self, name: &str, script: &str) {
        // Copied by another process: a file that this one has open for writing could not be run.
        fs::write(self.path("script"), format!("#!/bin/sh\n{script}\n")).expect("written");
        fs::set_permissions(self.path("script"), fs::Permissions::from_mode(0o755)).expect("ours");
        self.sh(&format!("cp script bin/{name}"));
    }

    #[track_caller]
    pub fn sh(&self, script: &str) -> String {
        let output = Command::new("sh")
            .args(["-ec", &format!("PATH=$PATH:/usr/sbin\n{script}")])
            .current_dir(&self.dir)
            .output()
            .expect("sh");
        assert!(output.status.success(), "{script}: {output:?}");
        String::from_utf8_lossy(&output.stdout).into_owned()
    }

    pub fn command(&self, words: &str) -> Command {
        let mut command = without_settings(&self.installed);
        command
            .args(["agent", "--config"])
            .arg(self.path("node.toml"))
            .args(words.split(' '))
            .current_dir(&self.dir);
        command.env(
            "PATH",
            format!("{}:{}", self.path("bin").display(), std::env::var("PATH").expect("a PATH")),
        );
        command
    }

    /// Runs the agent, which must end with `code`. Returns all that it said, and keeps that in a file.
    #[track_caller]
    pub fn agent(&self, words: &str, code: i32) -> String {
        let Output { status, stdout, stderr } = run(self.command(words), "");
        let said = String::from_utf8_lossy(&[stdout, stderr].concat()).into_owned();
        assert_eq!(status.code(), Some(code), "{words}: {said}");
        fs::write(self.path("said"), fs::read_to_string(self.path("said")).unwrap_or_default() + &said)
            .expect("written");
        said
    }

    /// The socket of its service.
    pub fn socket(&self) -> PathBuf {
        self.memory.path().join("keys.socket")
    }

    /// The memory of the device is lost.
    pub fn restart(&self) {
        fs::remove_dir_all(self.memory.path().join("keys")).expect("removed");
    }

    /// The id of the confirmed `key` or of the `next` one.
    pub fn id(&self, which: &str) -> Option<String> {
        self.state()["volumes"][0][which]["id"].as_str().map(str::to_owned)
    }

    /// The state file; null if there is none.
    pub fn state(&self) -> Value {
        let text = fs::read(self.path("state/agent-state.json"));
        text.map_or(Value::Null, |text| serde_json::from_slice(&text).expect("JSON"))
    }

    pub fn questions(&self) -> usize {
        fs::read_to_string(self.path("asked")).unwrap_or_default().lines().count()
    }

    /// Has the help desk reveal a key into the file `revealed`. No other file may hold it.
    pub async fn reveal(&self, test: &TestCluster, which: &str) {
        let id = self.id(which).expect("a key").parse().expect("an id");
        let key =
            test.client("helpdesk-advanced", &[1]).recover(id, "locked out", None).await.expect("in escrow");
        fs::write(self.path("revealed"), key.secret.expose()).expect("written");
        assert_eq!(self.sh("grep -rlFf revealed ."), "./revealed\n", "A PROMISE WAS BROKEN");
    }

    pub fn opens(&self, key_file: &str) -> bool {
        self.sh(&format!(
            "cryptsetup open --test-passphrase --disable-external-tokens -d {key_file} disk || echo no"
        ))
        .is_empty()
    }

    /// The key in escrow opens the disk. Beside it the disk has exactly what it had before.
    pub async fn check_is_protected(&self, test: &TestCluster) {
        self.reveal(test, "key").await;
        assert!(self.opens("revealed"), "A PROMISE WAS BROKEN");
        let [before, now] = ["cat before || echo {}", "cryptsetup luksDump --dump-json-metadata disk"]
            .map(|script| serde_json::from_str::<Value>(&self.sh(script)).expect("JSON"));
        for part in ["keyslots", "tokens"] {
            let theirs = before[part].as_object().cloned().unwrap_or_default();
            assert!(
                theirs.iter().all(|(number, was)| now[part][number] == *was),
                "A PROMISE WAS BROKEN: {now}"
            );
            assert_eq!(now[part].as_object().expect("an object").len(), theirs.len() + 1, "{now}");
        }
    }

    /// The disk shows nothing of its data, and decrypts to all of them with the revealed key.
    pub fn check_has_its_data(&self) {
        self.sh("if grep -q plaintext disk; then exit 1; fi
            cryptsetup reencrypt -q --decrypt --force-offline-reencrypt --header header -d revealed disk
            cmp -n $(stat -c %s plain) plain disk");
    }
}
