//! Runs the programs of released commits beside this one. `tests/long upgrade` builds them from the git history.

use std::collections::BTreeMap;
use std::fs;
use std::os::unix::fs::symlink;
use std::path::{Path, PathBuf};
use std::process::{Command, Output};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::thread::{self, JoinHandle};
use std::time::{Duration, Instant};

use serde_json::Value;
use strongroom::domain::state::features::FeatureLevel;
use strongroom::domain::values::ids::NodeId;
use strongroom::proto::StatusResponse;

use crate::agent::device::{Device, KEY_FILE};
use crate::agent::reinstall;
use crate::common::*;

const NEW: &str = env!("CARGO_PKG_VERSION");
/// The user whom an import has assigned, and the one whom a device reports.
const OWNER: &str = r"CORP\owner";
const CLAIMANT: &str = r"CORP\claimant";

#[derive(Clone, Copy)]
struct Release {
    commit: &'static str,
    version: &'static str,
    level: u32,
}

impl Release {
    /// The setting that keeps the way back open: a node can be rolled back only before the level rises.
    fn hold(self) -> String {
        format!("[upgrade]\nhold_feature_level = {}\n", self.level)
    }
}

fn program_of(commit: &str) -> PathBuf {
    Path::new(&std::env::var_os("STRONGROOM_RELEASES").expect("set by tests/long")).join(commit)
}

/// The command line of any release, against all nodes.
#[derive(Clone)]
struct Cli {
    program: PathBuf,
    profiles: PathBuf,
    endpoints: String,
}

impl Cli {
    fn of(program: PathBuf, test: &TestCluster) -> Self {
        let layout = test.cluster.layout();
        let endpoints = Vec::from_iter(layout.members().iter().map(|node| node.api_address())).join(",");
        Self { program, profiles: layout.profiles(), endpoints }
    }

    fn through(&self, node: NodeId, test: &TestCluster) -> Self {
        Self { endpoints: test.cluster.layout().node(node).expect("a node").api_address(), ..self.clone() }
    }

    fn run(&self, profile: &str, arguments: &[&str], input: &str) -> Output {
        let mut command = Command::new(&self.program);
        command.args(arguments).args(["--output", "json", "--timeout", "60", "--endpoints", &self.endpoints]);
        command.arg("--profile").arg(self.profiles.join(profile));
        run(command, input)
    }

    #[track_caller]
    fn succeed(&self, profile: &str, arguments: &[&str], input: &str) -> Value {
        let output = self.run(profile, arguments, input);
        let error = String::from_utf8_lossy(&output.stderr);
        assert!(output.status.success(), "{} {arguments:?}: {error}", self.program.display());
        serde_json::from_slice(&output.stdout).expect("JSON")
    }

    /// Any node can fall behind under load, above all an unoptimised release beside the `dist` build. The command
    /// then refuses, and advises waiting until the node has caught up.
    async fn transfer_leadership(&self, node: NodeId, load: &Load) {
        let deadline = Instant::now() + SOON;
        loop {
            let output = self.run("operator", &["member", "transfer", &node.to_string()], "");
            if output.status.success() {
                return;
            }
            let error = String::from_utf8_lossy(&output.stderr);
            assert!(error.contains(&format!("node {node} lags")) && Instant::now() < deadline, "{error}");
            load.rest_for(Duration::from_secs(1)).await;
        }
    }

    /// Escrows and reveals keys from number `first` on, until `stop`. Returns their numbers.
    fn keep_busy(self, first: u64, stop: Arc<AtomicBool>) -> JoinHandle<Vec<u64>> {
        let one = move |number: &u64| {
            let (deposit, id) = (deposit(*number), key(*number).to_string());
            let secret = deposit.secret.expose_text().expect("text");
            let about = ["--machine", deposit.machine.as_str(), "--volume", "C:", "--key-id", &id];
            self.succeed(
                "importer",
                &[&["escrow", "--kind", "bitlocker-password"], &about[..]].concat(),
                secret,
            );
            let shown = self.succeed("helpdesk-advanced", &["recover", &id, "--reason", "locked out"], "");
            assert!(shown["secret"] == secret, "{BROKEN}: key {id}");
        };
        thread::spawn(move || (first..).take_while(|_| !stop.load(Ordering::Relaxed)).inspect(one).collect())
    }
}

/// A device with the released agent. It has enrolled under the name of an imported machine, and has not proved that.
/// A node that loses the device from a command's credential would trust it, and show the imported key to its user.
struct Claim {
    device: Device,
    imported: String,
}

impl Claim {
    fn new(test: &TestCluster, old: &Cli, number: u64) -> Self {
        let (deposit, imported) = (deposit(3_000_000 + number), key(3_000_000 + number).to_string());
        let (machine, secret) = (format!("CLAIM-{number}"), deposit.secret.expose_text().expect("text"));
        let table = format!("machine,volume,key_id,secret,user\n{machine},C:,{imported},{secret},{OWNER}\n");
        old.succeed("importer", &["import", "csv", "-"], &table);
        let mut device =
            Device::new(test, &machine, &format!("{KEY_FILE}\nusers = ['{CLAIMANT}']")).encrypted();
        let file = device.path("profile/enrolment.key").display().to_string();
        old.succeed(
            "officer",
            &["enrolment", "create", "--known-machines", "--devices", "2", "--out", &file],
            "",
        );
        device.installed = old.program.clone();
        let claim = Self { device, imported };
        claim.store_new_key(old);
        claim
    }

    /// The agent's round escrows a key, which its user gets. That makes the next round replace it.
    fn store_new_key(&self, cli: &Cli) {
        self.device.agent(&format!("run --once --timeout 60 --endpoints {}", cli.endpoints), 0);
        assert!(!self.device.opens("revealed"), "a key that was seen still opens the disk");
        let shown = cli.succeed("helpdesk", &Self::reveal(&self.own(), CLAIMANT), "");
        fs::write(self.device.path("revealed"), shown["secret"].as_str().expect("a secret"))
            .expect("written");
        assert!(self.device.opens("revealed"), "{BROKEN}");
    }

    /// Neither user gets the key of the other.
    fn assert_denials(&self, cli: &Cli) {
        for (id, user) in [(&self.imported, CLAIMANT), (&self.own(), OWNER)] {
            let output = cli.run("helpdesk", &Self::reveal(id, user), "");
            assert!(!output.status.success(), "{BROKEN}: {user} got key {id} at {}", cli.endpoints);
            let (code, error) = failure(&output);
            assert!(code == 4 && error.to_string().contains("only to a user of its"), "{error}");
        }
    }

    fn own(&self) -> String {
        self.device.id("key").expect("a key")
    }

    fn reveal<'a>(id: &'a str, user: &'a str) -> [&'a str; 6] {
        ["recover", id, "--user", user, "--reason", "locked out"]
    }
}

/// A cluster whose nodes start whichever program a link points to.
struct Mixed {
    test: TestCluster,
    links: tempfile::TempDir,
    release: Release,
    /// One for each version of the node that a device calls, version of the leader, and feature level.
    claims: BTreeMap<([&'static str; 2], u32), Claim>,
}

impl Mixed {
    async fn of_old_nodes(release: Release) -> Self {
        let links = tempfile::tempdir().expect("a directory");
        let test = laid_out_for(&plan(&release.hold()), links.path().join("strongroom"));
        let mut mixed = Self { test, links, release, claims: BTreeMap::new() };
        mixed.install(release.version);
        mixed.test.cluster.form().await.expect("a cluster forms");
        mixed.wait_for([release.version; 3], release.level).await;
        mixed
    }

    fn install(&self, version: &str) {
        let (link, next) = (self.links.path().join("strongroom"), self.links.path().join("next"));
        symlink(if version == NEW { program() } else { program_of(self.release.commit) }, &next)
            .expect("linked");
        fs::rename(next, link).expect("replaced");
    }

    async fn restart(&mut self, node: NodeId, version: &str) {
        assert!(self.test.cluster.stop(node).await.expect("stopped"), "node {node} ends by itself");
        self.install(version);
        self.test.cluster.start(node).await.expect("it comes back");
    }

    /// Each node leads for a while. A device calls the next node, so each version forwards its commands to the other.
    async fn lead_in_turn(&mut self, versions: [&'static str; 3], level: u32, old: &Cli, load: &Load) {
        self.wait_for(versions, level).await;
        for leader in ALL {
            load.progress(20).await;
            old.transfer_leadership(leader, load).await;
            let next = leader % 3 + 1;
            let route = ([next, leader].map(|node| versions[node as usize - 1]), level);
            // Earlier levels trust every device.
            if self.release.level >= 12 && !self.claims.contains_key(&route) {
                let follower = old.through(next, &self.test);
                let claim = Claim::new(&self.test, &follower, self.claims.len() as u64);
                claim.assert_denials(&follower);
                self.claims.insert(route, claim);
            }
        }
        load.progress(20).await;
    }

    async fn wait_for(&self, versions: [&str; 3], level: u32) {
        let shows = |status: &StatusResponse| {
            let runs = status.nodes.iter().map(|node| &node.version).eq(versions);
            runs && status.leader.is_some() && status.feature_level == level
        };
        let what = format!("versions {versions:?} at level {level}");
        for node in ALL {
            self.test.cluster.wait_for(&what, SOON, &[node], shows).await.expect("in the status");
        }
    }
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "tests/long upgrade"]
async fn a_rolling_upgrade_from_5651a1f_fails_no_request_of_either_program() {
    upgrade_from(Release { commit: "5651a1f", version: "0.1.0", level: 11 }).await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "tests/long upgrade"]
async fn a_rolling_upgrade_from_9ad9564_fails_no_request_of_either_program_or_agent() {
    upgrade_from(Release { commit: "9ad9564", version: "0.2.0", level: 12 }).await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "tests/long upgrade"]
async fn a_rolling_upgrade_from_9f0f5a6f_fails_no_request_of_either_program_or_agent() {
    upgrade_from(Release { commit: "9f0f5a6f", version: "0.3.0", level: 13 }).await;
}

async fn upgrade_from(release: Release) {
    let mut mixed = Mixed::of_old_nodes(release).await;
    let (old, new) = (Cli::of(program_of(release.commit), &mixed.test), Cli::of(program(), &mixed.test));
    let stop = Arc::new(AtomicBool::new(false));
    let busy =
        [(&old, 1_000_000), (&new, 2_000_000)].map(|(cli, first)| cli.clone().keep_busy(first, stop.clone()));
    let load = Load::start(&mixed.test, 3).with_readers(&mixed.test, &ALL);

    // Node 1 goes back once.
    let mut versions = [release.version; 3];
    for (node, version) in [(1, NEW), (1, release.version), (1, NEW), (2, NEW), (3, NEW)] {
        mixed.restart(node, version).await;
        versions[node as usize - 1] = version;
        mixed.lead_in_turn(versions, release.level, &old, &load).await;
    }
    let verifies = |cli: &Cli| assert_eq!(cli.succeed("auditor", &["audit", "verify"], "")["verified"], true);
    verifies(&old);
    for node in ALL {
        let config = mixed.test.cluster.layout().node(node).expect("a node").config_path();
        fs::write(&config, fs::read_to_string(&config).expect("read").replace(&release.hold(), ""))
            .expect("written");
        mixed.restart(node, NEW).await;
        load.progress(20).await;
    }
    mixed.lead_in_turn([NEW; 3], FeatureLevel::SUPPORTED.0, &old, &load).await;

    stop.store(true, Ordering::Relaxed);
    let typed = busy.map(|thread| thread.join().expect("no command failed"));
    let (acknowledged, failed) = load.finish().await;
    assert_eq!(failed, Failed::NONE, "of {} escrows", acknowledged.len());
    eprintln!("keys of the old and the new command line: {:?}", typed.each_ref().map(Vec::len));
    assert!(typed.iter().all(|numbers| !numbers.is_empty()));
    // Every other device gets the new agent.
    for (claim, cli) in mixed.claims.values_mut().zip([&old, &new].into_iter().cycle()) {
        claim.device.installed = cli.program.clone();
        claim.store_new_key(cli);
        claim.assert_denials(cli);
    }
    mixed.test.cluster.wait_settled(&ALL).await.expect("equal digests");
    for node in ALL {
        assert_all_held(&mixed.test, node, &acknowledged).await;
    }
    let desk = mixed.test.client("helpdesk-advanced", &ALL);
    for number in typed.concat() {
        let shown = desk.recover(key(number), "after the upgrade", None).await.expect("still there");
        assert!(same(&shown.secret, &deposit(number).secret));
    }
    verifies(&new);
    if release.version == "0.1.0" {
        // Level 13 records the users that an importer names, and 0.1.0 cannot check an event that it does not know.
        let (code, error) = failure(&old.run("auditor", &["audit", "verify"], ""));
        assert!(code == 5 && error.to_string().contains("too old to check audit record"), "{error}");
    } else {
        verifies(&old);
    }

    mixed.test.cluster.stop(1).await.expect("stopped");
    mixed.install(release.version);
    let started = mixed.test.cluster.start(1).await;
    if FeatureLevel::SUPPORTED.0 == release.level {
        started.expect("the way back is open while the level has not risen");
        return;
    }
    let error = started.expect_err("the way back is closed").to_string();
    assert!(error.contains(&format!("supports feature levels up to {}", release.level)), "{error}");
    mixed.install(NEW);
    mixed.test.cluster.start(1).await.expect("it comes back");
    mixed.test.cluster.wait_settled(&ALL).await.expect("the attempt did no harm");
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "tests/long upgrade"]
async fn after_a_reinstallation_the_agent_of_9ad9564_stores_its_key_for_its_new_user() {
    needs!("cryptsetup");
    reinstall::reinstall(program_of("9ad9564")).await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "tests/long upgrade"]
async fn with_a_new_key_pair_the_agent_of_9ad9564_replaces_the_key_that_it_cannot_prove() {
    needs!("cryptsetup");
    reinstall::replace_key_pair(program_of("9ad9564")).await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "tests/long upgrade"]
async fn after_a_backup_only_the_program_of_708426f_is_told_to_upgrade() {
    let test = one_node().await;
    let [first, second, new] =
        [program_of("708426f"), program_of("5651a1f"), program()].map(|program| Cli::of(program, &test));
    let path = test.dir.path().join("audit.jsonl");
    let file = path.to_str().expect("text");
    let export = ["audit", "export", "--append", file];
    let known = first.succeed("auditor", &export, "")["head"].as_u64().expect("a number");

    let desk = test.client("helpdesk-advanced", &[1]);
    desk.recover(key(1), "before the backup", None).await.expect_err("no such key");
    test.client("operator", &[1]).backup().await.expect("a backup");
    desk.recover(key(1), "after the backup", None).await.expect_err("no such key");
    for arguments in [&export[..], &export, &["audit", "verify"]] {
        let (code, error) = failure(&first.run("auditor", arguments, ""));
        let message = error["message"].as_str().expect("a message");
        assert!(code == 5 && message.contains(&format!("record {}: upgrade", known + 2)), "{error}");
    }
    assert!(fs::read_to_string(&path).expect("an export").contains("before the backup"));
    assert_eq!(first.succeed("auditor", &["audit", "list"], "")["records"][1]["event"], "backup-exported");

    assert_eq!(new.succeed("auditor", &export, "")["records"], 2);
    for cli in [&second, &new] {
        for arguments in [&["audit", "verify"][..], &["audit", "verify", file, "--against"]] {
            assert_eq!(cli.succeed("auditor", arguments, "")["head"], known + 3);
        }
    }
}
