//! A host of these tests: a directory, four ports, and perhaps a running node.

use std::collections::BTreeMap;
use std::fs::{self, File};
use std::net::{Ipv4Addr, TcpListener, UdpSocket};
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Output, Stdio};
use std::time::{Duration, Instant};

use rustix::process::{Pid, Signal, kill_process};
use serde_json::Value;
use tempfile::TempDir;

use crate::common::{SOON, failure, program, run, without_settings};

/// Below the ports of local clusters, and of outgoing connections.
const PORTS: std::ops::Range<u16> = 9_000..10_000;

pub struct Host {
    root: TempDir,
    pub port: u16,
    node: Option<Child>,
    /// Keeps other tests off the ports.
    _reservation: UdpSocket,
}

impl Host {
    pub fn new() -> Self {
        let is_free = |port| TcpListener::bind((Ipv4Addr::LOCALHOST, port)).is_ok();
        let reserve = |port| {
            let reservation = UdpSocket::bind((Ipv4Addr::LOCALHOST, port)).ok()?;
            (port..port + 4).all(is_free).then_some((port, reservation))
        };
        let (port, reservation) = PORTS.step_by(4).find_map(reserve).expect("free ports");
        Self { root: tempfile::tempdir().unwrap(), port, node: None, _reservation: reservation }
    }

    /// The first host of cluster acme with its node running, and what `setup` has printed.
    pub fn first() -> (Self, Value) {
        let mut host = Self::new();
        let printed = done(host.setup());
        host.start();
        host.wait_for_voters(1);
        (host, printed)
    }

    /// A path beside `--dir`, which is `node`.
    pub fn at(&self, name: &str) -> PathBuf {
        self.root.path().join(name)
    }

    /// The program with these arguments, as the administrator of this host.
    pub fn command(&self, arguments: &str) -> Command {
        let mut command = without_settings(program());
        command.args(arguments.split_whitespace()).current_dir(self.root.path());
        command.env("STRONGROOM_OUTPUT", "json").env("STRONGROOM_PROFILE", self.at("node/profile"));
        command.env_remove("SUDO_USER");
        command
    }

    /// `setup` or `join` with the flags of this host. The nodes of another test may still call its ports.
    pub fn install(&self, arguments: &str) -> Command {
        self.install_as_typed(&arguments.replacen("setup --cluster", "setup --ignore-callers --cluster", 1))
    }

    pub fn install_as_typed(&self, arguments: &str) -> Command {
        self.command(&format!("{arguments} --dir node --address 127.0.0.1 --base-port {}", self.port))
    }

    pub fn setup(&self) -> Command {
        self.install("setup --cluster acme --offline-identity-out offline")
    }

    pub fn join(&self, token: &str) -> Command {
        self.install(&format!("join {token}"))
    }

    /// The token of a new invitation.
    pub fn invite(&self, arguments: &str) -> String {
        text(&done(self.command(arguments))["token"])
    }

    /// A new host that has joined by the invitation of this host's administrator, and runs.
    pub fn admit(&self, flags: &str) -> Self {
        let mut host = Self::new();
        done(host.join(&self.invite(&format!("member invite --timeout 60 {flags}"))));
        host.start();
        host
    }

    pub fn start(&mut self) {
        self.start_as(self.command("server --config node/node.toml"));
    }

    pub fn start_as(&mut self, mut server: Command) {
        server.arg("--with-parent").arg(std::process::id().to_string());
        let log = File::options().create(true).append(true).open(self.at("log")).unwrap();
        self.node = Some(server.stdin(Stdio::null()).stdout(Stdio::null()).stderr(log).spawn().unwrap());
    }

    pub fn kill(&mut self) {
        if let Some(mut node) = self.node.take() {
            // What has ended by itself cannot be killed.
            let _ = node.kill();
            let _ = node.wait();
        }
    }

    /// Stops the running node where it is, or lets it go on. To all others it is cut off meanwhile.
    pub fn freeze(&self, is_frozen: bool) {
        let pid = Pid::from_child(self.node.as_ref().expect("it runs"));
        kill_process(pid, if is_frozen { Signal::STOP } else { Signal::CONT }).unwrap();
    }

    /// Waits until the cluster has a leader and exactly this many members, all of them voters that answer.
    pub fn wait_for_voters(&self, count: usize) -> Value {
        let deadline = Instant::now() + SOON;
        loop {
            let output = run(self.command("member list"), "");
            let list: Value = serde_json::from_slice(&output.stdout).unwrap_or_default();
            let members = list["members"].as_array().map_or(&[][..], Vec::as_slice);
            let votes = |member: &Value| member["voter"] == true && member["reachable"] == true;
            if members.len() == count && members.iter().all(votes) && !list["leader"].is_null() {
                return list;
            }
            assert!(Instant::now() < deadline, "{count} voters: {output:?}");
            std::thread::sleep(Duration::from_millis(100));
        }
    }

    /// Escrows `secret`, and returns its key id.
    pub fn escrow(&self, profile: &Path, machine: &str, secret: &str) -> String {
        let mut escrow = self.command(&format!("escrow --machine {machine} --volume data --kind generic"));
        escrow.args(["--timeout", "60", "--profile"]).arg(profile);
        text(&printed(&run(escrow, secret))["key_id"])
    }

    /// Logs in a new person of the help desk, and returns the profile.
    pub fn help_desk(&self, name: &str) -> PathBuf {
        let token = self.invite(&format!("access invite {name} --role helpdesk-advanced"));
        done(self.command(&format!("login {token} --profile {name}")));
        self.at(name)
    }

    pub fn reveal(&self, profile: &Path, key: &str) -> String {
        let mut recover = self.command(&format!("recover {key} --reason test --timeout 60 --profile"));
        recover.arg(profile);
        text(&done(recover)["secret"])
    }

    /// Every file and folder of the host, with its content.
    pub fn files(&self) -> BTreeMap<PathBuf, Vec<u8>> {
        let (mut files, mut folders) = (BTreeMap::new(), vec![self.root.path().to_owned()]);
        while let Some(folder) = folders.pop() {
            for path in fs::read_dir(folder).unwrap().map(|entry| entry.unwrap().path()) {
                folders.extend(path.is_dir().then(|| path.clone()));
                files.insert(path.clone(), fs::read(path).unwrap_or_default());
            }
        }
        files
    }

    /// Checks that `command` ends with `code`, names `part`, and leaves the host as it was.
    #[track_caller]
    pub fn refuses(&self, command: Command, code: i32, part: &str) {
        let before = self.files();
        let (found, error) = failure(&run(command, ""));
        assert!(found == code && error.to_string().contains(part), "{found}: {error}");
        let after = self.files();
        assert!(after == before, "{error}: {:?}", after.keys());
    }
}

impl Drop for Host {
    fn drop(&mut self) {
        self.kill();
        if std::thread::panicking() {
            eprintln!(
                "the node at {}:\n{}",
                self.port,
                fs::read_to_string(self.at("log")).unwrap_or_default()
            );
        }
    }
}

/// What a command prints, which must succeed.
#[track_caller]
pub fn done(command: Command) -> Value {
    printed(&run(command, ""))
}

#[track_caller]
pub fn printed(output: &Output) -> Value {
    assert!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr));
    serde_json::from_slice(&output.stdout).unwrap()
}

#[track_caller]
pub fn text(value: &Value) -> String {
    value.as_str().unwrap().to_owned()
}
