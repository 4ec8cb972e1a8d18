//! The agent's rules for BitLocker, against a fake Windows and a cluster in memory. Each test checks the guarantees at each
//! call that changes a disk: see [`check`].

mod cluster;
mod fake;
mod keys;
mod mishaps;
mod policy;
mod questions;
mod released;

use std::panic::{AssertUnwindSafe, catch_unwind, resume_unwind};
use std::rc::Rc;

use strongroom_agent::bitlocker::{Desk, DirectoryBackup, Mode, Order, Setup, round_with};
use strongroom_agent::{Agent, AgentError, AgentState};
use strongroom_config::AgentSettings;
use strongroom_dialog::{Answer, Outcome, Questions as _, Topic, Typed};
use strongroom_domain::compliance::words::Protector as Word;
use strongroom_domain::compliance::{MachineReport, Requirements};
use tempfile::TempDir;
use tokio::runtime::{Builder, Runtime};

use self::cluster::*;
use self::fake::*;

/// A computer with its agent, and the cluster.
struct Pc {
    windows: FakeWindows,
    cluster: Rc<FakeCluster>,
    desk: Desk,
    setup: Setup,
    runtime: Runtime,
    _dir: TempDir,
}

impl Pc {
    fn with(disks: Vec<Disk>) -> Self {
        let dir = tempfile::tempdir_in("/dev/shm").or_else(|_| tempfile::tempdir()).expect("a directory");
        let settings = AgentSettings { profile: dir.path().to_owned(), ..AgentSettings::default() };
        let agent = Agent {
            settings,
            endpoints: Vec::new(),
            timeout: Default::default(),
            last_credentials: Default::default(),
        };
        let (cluster, mut windows) = (Rc::new(FakeCluster::default()), FakeWindows::with(disks));
        "Acme".clone_into(&mut cluster.requirements.borrow_mut().organisation);
        let watched = cluster.clone();
        windows.watcher = Box::new(move |method, before, after| {
            after.inspect(|after| check(&watched, method, before, after));
            watched.step();
        });
        Self {
            windows,
            cluster,
            desk: Desk::default(),
            setup: Setup { agent, mode: Mode::Auto, backup: DirectoryBackup::default() },
            runtime: Builder::new_current_thread().enable_time().build().expect("a runtime"),
            _dir: dir,
        }
    }

    /// With a system volume that is in order, after its first two rounds.
    fn settled(kinds: &[u32]) -> Self {
        let pc = Self::with(vec![Disk::encrypted('C', kinds)]);
        assert_eq!([pc.round(), pc.round()], [""; 2]);
        pc
    }

    fn enforcing(self, change: impl FnOnce(&mut Requirements)) -> Self {
        self.cluster.requirements.borrow_mut().enforce = true;
        change(&mut self.cluster.requirements.borrow_mut());
        self
    }

    /// The cluster wants a PIN, and Windows allows it.
    fn wanting_pin(self, grace_days: u32) -> Self {
        self.windows.set(FVE, &[("UseAdvancedStartup", 1), ("UseTPM", 2), ("UseTPMPIN", 2)]);
        self.enforcing(|wanted| (wanted.os_protectors, wanted.grace_days) = (vec![Word::TpmPin], grace_days))
    }

    /// Runs a round, and returns its changes and then its problems.
    fn round(&self) -> String {
        self.ordered(None)
    }

    fn order(&self, order: fn(String) -> Order, drive: &str) -> String {
        self.ordered(Some(order(drive.to_owned())))
    }

    fn ordered(&self, order: Option<Order>) -> String {
        self.told(self.runtime.block_on(self.work(order)))
    }

    /// Answers the open question, or asks to change the PIN, as the dialog does. The service then runs a round.
    fn answer(&self, topic: Topic, typed: Option<&str>) -> (Outcome, String) {
        let open = self.desk.open().filter(|question| question.topic == topic);
        let drive = open.map_or("C:".to_owned(), |question| question.drive);
        let answer = Answer { topic, drive, typed: typed.map(|text| Typed(text.to_owned())), proof: None };
        let (outcome, problems) =
            self.runtime.block_on(async { tokio::join!(biased; self.desk.answer(answer), self.work(None)) });
        (outcome, self.told(problems))
    }

    fn topic(&self) -> Option<Topic> {
        self.desk.open().map(|question| question.topic)
    }

    fn report(&self) -> MachineReport {
        self.cluster.reports.borrow().last().expect("a report").report.clone()
    }

    /// Why the agent leaves the volume at this place of its state as it is.
    fn note(&self, place: usize) -> String {
        let state = AgentState::read(self.setup.agent.settings.state_dir()).expect("a state");
        state.volumes[place].bitlocker.as_ref().and_then(|own| own.note.clone()).unwrap_or_default()
    }

    /// Runs `rounds`, and starts the service again if it is killed meanwhile.
    fn surviving(&mut self, rounds: impl FnOnce(&Self)) {
        match catch_unwind(AssertUnwindSafe(|| rounds(self))) {
            Err(panic) if panic.is::<Killed>() => self.desk = Desk::default(),
            Err(panic) => resume_unwind(panic),
            Ok(()) => {}
        }
    }

    async fn work(&self, order: Option<Order>) -> Vec<AgentError> {
        self.cluster.receipts.borrow_mut().clear();
        let outcome =
            Box::pin(round_with(&self.setup, &self.windows, &*self.cluster, &self.desk, order)).await;
        outcome.map_or_else(|error| vec![error], |outcome| outcome.problems)
    }

    fn told(&self, problems: Vec<AgentError>) -> String {
        let changes =
            self.windows.changes.take().into_iter().map(|method| method.replace("ProtectKeyWith", "+"));
        Vec::from_iter(changes.chain(problems.iter().map(|problem| format!("! {problem}")))).join(" ")
    }
}

/// The guarantees, for one call that has changed a disk.
fn check(cluster: &FakeCluster, method: &str, before: &Disk, after: &Disk) {
    let in_escrow = |disk: &Disk| {
        let is_stored = |own: &Protector| cluster.key(own.id).is_some_and(|key| key.secret == own.secret);
        Vec::from_iter(disk.of(RECOVERY).into_iter().filter(is_stored).map(|own| own.id))
    };
    let has_receipt = in_escrow(after).iter().any(|id| cluster.receipts.borrow().contains(id));
    let needs_receipt = !["PrepareVolume", "ProtectKeyWithNumericalPassword", "ChangePIN"].contains(&method);
    assert!(has_receipt || !needs_receipt, "{method} without a receipt of this round: {after:?}");
    assert!(
        in_escrow(before).is_empty() || !in_escrow(after).is_empty(),
        "{method} has removed the key in escrow"
    );
    let opens_unaided = |disk: &Disk| {
        let is_usable = |kind: &u32| [TPM, PIN, PIN_AND_KEY_FILE, PASSPHRASE].contains(kind);
        disk.conversion == DECRYPTED
            || disk.has_clear_key
            || disk.auto_unlock.is_some()
            || disk.kinds().iter().any(is_usable)
    };
    assert!(opens_unaided(after) || !opens_unaided(before), "after {method} it asks for recovery: {after:?}");
    let ways = |disk: &Disk| disk.protectors.len() - disk.of(RECOVERY).len();
    let is_tpm_for_pin = !after.of(PIN).is_empty() && after.of(TPM).len() < before.of(TPM).len();
    assert!(ways(after) >= ways(before) || is_tpm_for_pin, "{method} has removed a way to start");
    assert!(after.is_protected() || !before.is_protected(), "{method} has ended the protection");
}
