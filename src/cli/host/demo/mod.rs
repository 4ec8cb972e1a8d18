//! `strongroom demo`: escrow, loss of the leader and recovery, on three real node processes.
//!
//! People read a short story of what happened, and `--output json` lists every check with its details. The first
//! check that fails ends the demo. Secrets are random, compared and never shown.

mod company;
mod device;
mod fleet;

use std::fmt::Display;
use std::path::PathBuf;
use std::time::{Duration, Instant};

use clap::Args;
use hyper::Request;
use hyper::header::{COOKIE, SET_COOKIE};
use serde::Serialize;
use strongroom_agent::has_cryptsetup;
use strongroom_client::{ClientError, Deposit};
use strongroom_local_cluster::{ClusterPlan, LocalCluster};
use strongroom_node::https;
use strongroom_protocol::proto::StatusResponse;
use strongroom_protocol::signed::receipt::Receipt;
use strongroom_protocol::tls::ca::CA_CERTIFICATE_FILE;
use strongroom_protocol::tls::{TrustAnchors, https_connector};
use strongroom_values::ids::{NodeId, UserName};
use strongroom_values::secrets::SecretKind;

use self::device::DemoDevice;
use super::dev::{invitation, own_program, watch};
use super::sample;
use super::server::stop_signals;
use crate::output::{OutputFormat, line, wrapped};
use crate::{Exit, Failure, Printer};

/// The nodes of the demo.
const NODES: [NodeId; 3] = [1, 2, 3];
/// Longest time from the loss of the leader to the next escrowed key.
const FAILOVER_MAX: Duration = Duration::from_secs(10);
/// The user of all machines.
const USER: &str = r"CORP\user1";

#[derive(Debug, Args)]
pub(crate) struct DemoCommand {
    /// Keep the demo's directory with its settings, certificates, data and logs.
    #[arg(long)]
    keep: bool,
    /// Add sample computers, print links to the portal, and keep the cluster running until you press Ctrl-C.
    #[arg(long)]
    stay: bool,
}

impl DemoCommand {
    pub(super) async fn run(self, printer: Printer) -> Result<(), Failure> {
        if self.stay && printer.format() == OutputFormat::Json {
            return Err(Failure::new(Exit::Invalid, "--stay cannot be used with --output json")
                .with_hint("leave out --output, or use `strongroom dev` in a script"));
        }
        let stop = stop_signals()?.gently;
        let mut dir = tempfile::Builder::new().prefix("strongroom-demo-").tempdir().map_err(|error| {
            Failure::failed(format!(
                "cannot create a temporary directory for the demo: {error}. Check the free space, or set \
                 TMPDIR to a writable directory"
            ))
        })?;
        dir.disable_cleanup(self.keep);
        let mut record = DemoRecord { printer, started: Instant::now(), steps: Vec::new(), lines_told: 0 };
        let outcome = async {
            let playing = Box::pin(play(dir.path().to_owned(), self.stay, &mut record));
            let played = stop.run_until_cancelled(playing).await;
            let mut demo = played.ok_or_else(|| Failure::failed("the demo was interrupted"))??;
            if self.stay {
                let links = [
                    ("as help desk, auditor and officer", company::VISITOR),
                    ("as an end user, in a private window", company::END_USER),
                ];
                let invitation = invitation(&demo.cluster, &links).await;
                watch(&mut demo.cluster, &invitation, &stop, printer).await?;
            }
            record.step("stop", demo.stop().await)
        };
        let outcome = outcome.await;
        if self.keep {
            printer.note(&format!("The files of the demo are kept in {}", dir.path().display()));
        }
        outcome?;
        record.finish(self.stay)
    }
}

/// The steps so far.
struct DemoRecord {
    printer: Printer,
    started: Instant,
    steps: Vec<DemoStep>,
    /// How many lines of the story are printed.
    lines_told: usize,
}

#[derive(Serialize)]
struct DemoStep {
    step: &'static str,
    proved: String,
    after_ms: u64,
}

#[derive(Serialize)]
struct DemoResult {
    held: bool,
    after_ms: u64,
    steps: Vec<DemoStep>,
}

impl DemoRecord {
    /// Notes that `step` succeeded, or turns its error into a failure.
    fn step(&mut self, step: &'static str, outcome: Result<String, Failure>) -> Result<(), Failure> {
        let proved = outcome.map_err(failure_of(step))?;
        self.steps.push(DemoStep { step, proved, after_ms: self.started.elapsed().as_millis() as u64 });
        Ok(())
    }

    /// Prints the next line of the story, about steps that have succeeded.
    fn tell(&mut self, text: &str) -> Result<(), Failure> {
        if self.printer.format() == OutputFormat::Json {
            return Ok(());
        }
        self.lines_told += 1;
        line(&wrapped(&format!("{:2}. ", self.lines_told), text))
    }

    fn finish(self, has_stayed: bool) -> Result<(), Failure> {
        let after_ms = self.started.elapsed().as_millis() as u64;
        let result = DemoResult { held: true, after_ms, steps: self.steps };
        let next = if has_stayed {
            "The nodes have stopped."
        } else {
            "To open the portal with sample data, run `strongroom demo --stay`."
        };
        self.printer.result(&result, || format!("\nAll checks passed.\n{next}"))
    }
}

fn failure_of(step: &'static str) -> impl Fn(Failure) -> Failure {
    move |failure| Failure::failed(format!("The demo failed at its step `{step}`: {failure}"))
}

/// An escrowed key, to compare with later.
struct EscrowedKey {
    deposit: Deposit,
    receipt: Receipt,
}

async fn play(dir: PathBuf, stay: bool, record: &mut DemoRecord) -> Result<Demo, Failure> {
    let plan = ClusterPlan {
        name: "demo".parse()?,
        nodes: NODES.len() as u64,
        members: NODES.len() as u64,
        base_port: None,
        extra_config: if stay { "[backup]\nevery = \"6h\"\n" } else { "" }.to_owned(),
    };
    let cluster = LocalCluster::open_or_create(&dir, &plan, own_program()?);
    let cluster = cluster.map_err(|error| failure_of("trust")(error.into()))?;
    let trusted = "a new authority issued certificates to 3 nodes and 7 people and services";
    record.step("trust", Ok(trusted.to_owned()))?;
    let mut demo = Demo { cluster, keys: Vec::new() };

    let mut device = has_cryptsetup().await.then(|| DemoDevice::new(&demo.cluster)).transpose()?;
    if let Some(device) = &device {
        record.step("wait", device.wait().await)?;
        record.tell("No node is running yet, so the agent leaves a test disk unencrypted.")?;
    } else {
        let advice = "install cryptsetup 2.6 or later to see a disk encrypted and unlocked";
        record.step("skipped", Ok(advice.to_owned()))?;
        record.tell("The steps with a real disk are skipped: they need cryptsetup 2.6 or later.")?;
    }
    record.step("form", demo.form().await)?;
    record.tell("Three nodes start on this computer and form a cluster.")?;
    if let Some(device) = &mut device {
        record.step("encrypt", device.encrypt().await)?;
        record.tell("The agent escrows a recovery key, and only then encrypts the disk.")?;
    }
    for (number, machine) in MACHINES.into_iter().enumerate() {
        let node = NODES[number % NODES.len()];
        record.step("escrow", demo.escrow(&[node], machine).await)?;
    }
    record.step("repeat", demo.repeat().await)?;
    record.step("custody", demo.custody().await)?;
    record.tell("BitLocker, LUKS and FileVault keys are escrowed, and every node has them.")?;
    record.step("deny", demo.deny().await)?;
    record.tell("The help desk asks for a key for the wrong user, and is denied.")?;

    let leader = demo.leader().await.map_err(failure_of("kill"))?;
    let survivors: Vec<NodeId> = NODES.into_iter().filter(|node| *node != leader).collect();
    let killed = Instant::now();
    record.step("kill", demo.kill(leader).await)?;
    record.step("failover", demo.fail_over(&survivors, killed).await)?;
    let seconds = killed.elapsed().as_secs_f64();
    record.tell(&format!(
        "The leader, node {leader}, is killed. {seconds:.1} seconds later, a new key is escrowed."
    ))?;
    for node in &survivors {
        record.step("recover", demo.recover_all(*node).await)?;
    }
    record.tell(&format!(
        "Each of the two surviving nodes reveals all {} keys to the help desk.",
        demo.keys.len()
    ))?;
    if let Some(device) = &device {
        record.step("unlock", device.unlock(&demo.cluster, survivors[0]).await)?;
        record.tell("The disk's key is revealed and unlocks it. The agent then rotates that key.")?;
    }

    record.step("restart", demo.restart(leader).await)?;
    record.step("recover", demo.recover_all(leader).await)?;
    record.step("portal", demo.portal(leader).await)?;
    record
        .tell(&format!("Node {leader} restarts and catches up. The help desk finds a key in its portal."))?;
    if stay {
        record.tell(&format!(
            "A sample company with {} computers is added, which can take a minute.",
            fleet::MACHINES
        ))?;
        record.step("fleet", company::fill(&demo.cluster).await)?;
        line("")?;
    }
    Ok(demo)
}

/// Machine, volume and kind of a key to escrow.
type DemoKey = (&'static str, &'static str, SecretKind);

/// The keys that are escrowed before the leader is lost. None is of the agent's machine, where an import would make no tie.
const MACHINES: [DemoKey; 6] = [
    ("PC-0004", "C:", SecretKind::BitlockerPassword),
    ("LNX-0001", "/dev/nvme0n1p3", SecretKind::LuksRecovery),
    ("MAC-0001", "disk3s1", SecretKind::FilevaultRecovery),
    ("PC-0002", "C:", SecretKind::BitlockerPassword),
    ("PC-0002", "D:", SecretKind::BitlockerPassword),
    ("LNX-0002", "/dev/sda2", SecretKind::LuksRecovery),
];
/// The key that is escrowed after that.
const AFTER_THE_LOSS: DemoKey = ("PC-0003", "C:", SecretKind::BitlockerPassword);

struct Demo {
    cluster: LocalCluster,
    keys: Vec<EscrowedKey>,
}

impl Demo {
    async fn form(&mut self) -> Result<String, Failure> {
        self.cluster.form().await?;
        let status = self.cluster.wait_settled(&NODES).await?;
        let leader = leader_of(&status)?;
        let pids: Vec<String> =
            NODES.iter().filter_map(|node| self.cluster.pid(*node)).map(|pid| pid.to_string()).collect();
        expect(status.failure_tolerance == 1, "three voters tolerate one failure")?;
        let pids = pids.join(", ");
        Ok(format!("processes {pids} form one cluster, led by node {leader}; it tolerates one failure"))
    }

    async fn escrow(
        &mut self,
        nodes: &[NodeId],
        (machine, volume, kind): DemoKey,
    ) -> Result<String, Failure> {
        let secret = sample::secret(kind).map_err(|error| Failure::failed(error.to_string()))?;
        let (machine, volume, user) = (machine.parse()?, volume.parse()?, Some(USER.parse()?));
        let deposit =
            Deposit { machine, volume, kind, key_id: None, secret, package: None, user, pending: false };
        let receipt = self.cluster.client("importer", nodes)?.escrow(&deposit).await?;
        self.verify(&receipt)?;
        expect(!receipt.already_escrowed, "a new key is not there before")?;
        let signer = receipt.node.name.clone();
        let proved = format!(
            "key {} of {} ({kind}) is entry {}, receipt of node {signer} verified",
            receipt.key_id, deposit.machine, receipt.index
        );
        self.keys.push(EscrowedKey { deposit, receipt });
        Ok(proved)
    }

    /// The first escrow after the loss of the leader, which must come soon.
    async fn fail_over(&mut self, survivors: &[NodeId], killed: Instant) -> Result<String, Failure> {
        let proved = self.escrow(survivors, AFTER_THE_LOSS).await?;
        let took = killed.elapsed();
        let after = format!("{} ms after the leader was killed", took.as_millis());
        if took > FAILOVER_MAX {
            return Err(Failure::failed(format!(
                "failover was too slow: the next key was escrowed {after}. Try again when this computer is \
                 less busy"
            )));
        }
        Ok(format!("{proved}, {after}"))
    }

    /// Checks a receipt with the authority's certificate alone, as anyone can who has it.
    fn verify(&self, receipt: &Receipt) -> Result<(), Failure> {
        let ca = self.cluster.layout().profile("auditor").join(CA_CERTIFICATE_FILE);
        let trust = TrustAnchors::from_pem_file(&ca)?;
        receipt.verify(&trust).map_err(|error| Failure::failed(error.to_string()))
    }

    /// The same secret, escrowed again through another node, is the same key.
    async fn repeat(&self) -> Result<String, Failure> {
        let EscrowedKey { deposit, receipt } = &self.keys[0];
        let again = self.cluster.client("importer", &[NODES[1]])?.escrow(deposit).await?;
        self.verify(&again)?;
        let same = (again.key_id, again.index) == (receipt.key_id, receipt.index) && again.already_escrowed;
        expect(same, "the same secret is the same key")?;
        Ok(format!(
            "escrowing it again through node {} made no second record of key {}",
            NODES[1], again.key_id
        ))
    }

    async fn custody(&self) -> Result<String, Failure> {
        let auditor = self.cluster.client("auditor", &[NODES[0]])?;
        for EscrowedKey { receipt, .. } in &self.keys {
            // Followers apply a moment after the leader.
            self.cluster.wait_settled(&NODES).await?;
            let custody = auditor.custody(receipt.key_id, None).await?;
            let proven = custody.nodes.iter().filter(|node| node.outcome == "proven").count();
            expect(proven == NODES.len(), "every node proves custody of every key")?;
        }
        Ok(format!(
            "each of {} nodes proved that it holds and opens each of {} keys",
            NODES.len(),
            self.keys.len()
        ))
    }

    /// Callers without the right to see a key are denied.
    async fn deny(&self) -> Result<String, Failure> {
        let EscrowedKey { receipt, .. } = &self.keys[0];
        let stranger: UserName = r"CORP\stranger".parse()?;
        let desk = self.cluster.client("helpdesk", &[NODES[2]])?;
        for user in [Some(&stranger), None] {
            let denied = desk.recover(receipt.key_id, "demo", user).await;
            expect(
                matches!(denied, Err(ClientError::Denied(_))),
                "the help desk is told a user of the computer",
            )?;
        }
        let auditor = self.cluster.client("auditor", &[NODES[2]])?;
        let denied = auditor.recover(receipt.key_id, "demo", None).await;
        expect(matches!(denied, Err(ClientError::Denied(_))), "an auditor recovers nothing")?;
        Ok("no key for the help desk without a user of the computer, nor for an auditor".to_owned())
    }

    async fn leader(&self) -> Result<NodeId, Failure> {
        leader_of(&self.cluster.wait_settled(&NODES).await?)
    }

    async fn kill(&mut self, node: NodeId) -> Result<String, Failure> {
        let pid = self.cluster.pid(node).ok_or_else(|| {
            Failure::failed(
                "the leader's process has exited. Run the demo with --keep, and check the logs of the nodes",
            )
        })?;
        self.cluster.kill(node).await?;
        Ok(format!("SIGKILL to process {pid}, the leader, node {node}"))
    }

    /// One node alone returns every key as it was escrowed.
    async fn recover_all(&self, node: NodeId) -> Result<String, Failure> {
        let desk = self.cluster.client("helpdesk", &[node])?;
        let user: UserName = USER.parse()?;
        let mut consistency = String::new();
        for EscrowedKey { deposit, receipt } in &self.keys {
            let recovered = desk.recover(receipt.key_id, "demo: locked out", Some(&user)).await?;
            let same = recovered.secret.expose() == deposit.secret.expose();
            expect(same, format_args!("node {node} gives back key {} as it was escrowed", receipt.key_id))?;
            let freshness = recovered.details.freshness.unwrap_or_default();
            expect(freshness.node == node, "the node that was asked answers")?;
            consistency = freshness.consistency;
        }
        let count = self.keys.len();
        Ok(format!("node {node} gave back all {count} keys as they were escrowed ({consistency})"))
    }

    /// The killed node comes back and catches up.
    async fn restart(&mut self, node: NodeId) -> Result<String, Failure> {
        let started = Instant::now();
        self.cluster.start(node).await?;
        let status = self.cluster.wait_settled(&NODES).await?;
        let caught_up = started.elapsed().as_millis();
        let state = status.nodes.iter().find(|member| member.id == node);
        let state = state.ok_or_else(|| {
            Failure::failed(format!(
                "node {node} is missing from the cluster after its restart. Run the demo with --keep, and \
                 check the logs of the nodes"
            ))
        })?;
        let digest: String = state.digest.chars().take(12).collect();
        Ok(format!(
            "node {node} caught up in {caught_up} ms: all nodes at {} with digest {digest}…",
            state.applied
        ))
    }

    /// Signs in to the portal of `node` and searches there, as a browser does.
    async fn portal(&self, node: NodeId) -> Result<String, Failure> {
        let layout = self.cluster.layout();
        let tls = https_connector(Some(&layout.authority().join(CA_CERTIFICATE_FILE)))?;
        let failed = |error: std::io::Error| Failure::failed(error.to_string());
        let link = self.cluster.client("helpdesk", &[node])?.sign_in_link().await?;
        let signed_in = https::send(&tls, Request::get(link.url), String::new()).await.map_err(failed)?;
        let cookie = signed_in.headers().get(SET_COOKIE).and_then(|set| set.to_str().ok()?.split(';').next());
        let portal = format!("https://{}/", layout.node(node)?.web_address().unwrap_or_default());
        let machine = &self.keys[0].deposit.machine;
        let search = Request::get(format!("{portal}?q={machine}")).header(COOKIE, cookie.unwrap_or_default());
        let page = https::send(&tls, search, String::new()).await.map_err(failed)?;
        let key_id = self.keys[0].receipt.key_id.to_string();
        expect(String::from_utf8_lossy(page.body()).contains(&key_id), "the portal finds a key")?;
        Ok(format!(
            "the help desk signed in at {portal} and found the key of {machine}; `demo --stay` lets you sign in too"
        ))
    }

    async fn stop(&mut self) -> Result<String, Failure> {
        expect(self.cluster.stop_all().await?, "every node ends by itself with success")?;
        Ok("every node ended by itself, with success, on SIGTERM".to_owned())
    }
}

fn leader_of(status: &StatusResponse) -> Result<NodeId, Failure> {
    status.leader.ok_or_else(|| {
        Failure::failed(
            "the cluster has no leader. Run the demo with --keep, and check the logs of the nodes",
        )
    })
}

/// Fails a step unless `what` holds.
fn expect(holds: bool, what: impl Display) -> Result<(), Failure> {
    if holds {
        Ok(())
    } else {
        Err(Failure::failed(format!(
            "could not confirm that {what}. Run the demo with --keep, and check the logs of the nodes"
        )))
    }
}
