//! The agent's rules for BitLocker, against a fake Windows and a cluster in memory. Each test checks the guarantees at each
//! call that changes a disk: see [`check`].

mod cluster;
mod fake;
mod first_day;
mod keys;
mod lives;
mod mishaps;
mod policy;
mod questions;
mod released;

use std::cell::RefCell;
use std::panic::{AssertUnwindSafe, catch_unwind, resume_unwind};
use std::rc::Rc;

use strongroom_agent::bitlocker::{DirectoryBackup, Mode, Order, PromptBroker, Setup, round_with};
use strongroom_agent::{Agent, AgentError, AgentState};
use strongroom_config::AgentSettings;
use strongroom_dialog::{Answer, Outcome, Questions as _, Topic, Typed};
use strongroom_domain::computers::reported::MachineReport;
use strongroom_values::requirements::{MayChange, Requirements};
use strongroom_values::words::Protector as Word;
use tempfile::TempDir;
use tokio::runtime::{Builder, Runtime};

use self::cluster::*;
use self::fake::*;

/// A computer with its agent, and the cluster.
struct Pc {
    windows: FakeWindows,
    cluster: Rc<FakeCluster>,
    broker: PromptBroker,
    setup: Setup,
    runtime: Runtime,
    /// The passwords that the user got from the help desk, and when.
    recovered: RefCell<Vec<(String, u64)>>,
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
        let (watched, user) = (cluster.clone(), windows.user.clone());
        windows.watcher = Box::new(move |method, before, after| {
            after.inspect(|after| check(&watched, &user, method, before, after));
            watched.step();
        });
        Self {
            windows,
            cluster,
            broker: PromptBroker::default(),
            setup: Setup { agent, mode: Mode::Auto, backup: DirectoryBackup::default() },
            runtime: Builder::new_current_thread().enable_time().build().expect("a runtime"),
            recovered: RefCell::default(),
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

    /// What MBAM's template writes for the system drive, with the protector 1 (TPM) or 4 (TPM and PIN).
    fn under_mbam(self, protector: u32) -> Self {
        self.windows.set(MBAM, &[("ShouldEncryptOSDrive", 1), ("OSDriveProtector", protector)]);
        self.windows.set(FVE, &[("DisallowStandardUserPINReset", 1), ("UseAdvancedStartup", 1)]);
        self.windows.set(FVE, &["UseTPM", "UseTPMKey", "UseTPMPIN", "UseTPMKeyPIN"].map(|name| (name, 2)));
        self
    }

    /// The help desk reads a password of this drive to its user, who unlocks it and keeps the note.
    fn recover(&self, letter: char) {
        let passwords = self.windows.disk(letter).of(RECOVERY);
        let mut keys = self.cluster.keys.borrow_mut();
        let key = keys.iter_mut().rfind(|key| passwords.iter().any(|own| own.id == key.id));
        let key = key.expect("the drive has a password in escrow");
        if !std::mem::replace(&mut key.is_seen, true) {
            self.recovered.borrow_mut().push((key.secret.clone(), self.windows.now.get()));
        }
        self.windows.learn(&key.secret);
        self.windows.disk(letter).is_locked = false;
    }

    /// Restarts for the hardware test, and lets the encryption run. Returns the changes of the round between.
    #[track_caller]
    fn pass_test(&self) -> String {
        assert!(self.windows.restart());
        let changes = self.round();
        self.windows.wait(1);
        changes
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
        let open = self.broker.open().filter(|question| question.topic == topic);
        let drive = open.map_or("C:".to_owned(), |question| question.drive);
        typed.into_iter().for_each(|secret| self.windows.learn(secret));
        let answer = Answer { topic, drive, typed: typed.map(|text| Typed(text.to_owned())), proof: None };
        let (outcome, problems) = self
            .runtime
            .block_on(async { tokio::join!(biased; self.broker.answer(answer), self.work(None)) });
        (outcome, self.told(problems))
    }

    fn topic(&self) -> Option<Topic> {
        self.broker.open().map(|question| question.topic)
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
            Err(panic) if panic.is::<Killed>() => self.broker = PromptBroker::default(),
            Err(panic) => resume_unwind(panic),
            Ok(()) => {}
        }
    }

    async fn work(&self, order: Option<Order>) -> Vec<AgentError> {
        self.cluster.receipts.borrow_mut().clear();
        let limit = self.setup.agent.settings.recovery_days * 24 * 3_600_000;
        let is_over = |(_, at): &(String, u64)| {
            self.windows.now.get() >= at + limit || matches!(order, Some(Order::Rotate(_)))
        };
        self.cluster.expired.replace(
            self.recovered.borrow().iter().filter(|own| is_over(own)).map(|own| own.0.clone()).collect(),
        );
        let outcome =
            Box::pin(round_with(&self.setup, &self.windows, &*self.cluster, &self.broker, order)).await;
        outcome.map_or_else(|error| vec![error], |outcome| outcome.problems)
    }

    fn told(&self, problems: Vec<AgentError>) -> String {
        let changes =
            self.windows.changes.take().into_iter().map(|method| method.replace("ProtectKeyWith", "+"));
        Vec::from_iter(changes.chain(problems.iter().map(|problem| format!("! {problem}")))).join(" ")
    }
}

/// The guarantees, for one call that has changed a disk.
fn check(cluster: &FakeCluster, user: &User, method: &str, before: &Disk, after: &Disk) {
    let in_escrow = |disk: &Disk| {
        let is_stored = |own: &Protector| cluster.key(own.id).is_some_and(|key| key.secret == own.secret);
        Vec::from_iter(disk.of(RECOVERY).into_iter().filter(is_stored).map(|own| own.id))
    };
    let has_receipt = in_escrow(after).iter().any(|id| cluster.receipts.borrow().contains(id));
    let needs_receipt =
        !["PrepareVolume", "ProtectKeyWithNumericalPassword", "ChangePIN", "ChangePassphrase"]
            .contains(&method);
    assert!(has_receipt || !needs_receipt, "{method} without a receipt of this round: {after:?}");
    assert!(
        in_escrow(before).is_empty() || !in_escrow(after).is_empty(),
        "{method} has removed the key in escrow"
    );
    let is_expired =
        |own: &Protector| !after.protectors.contains(own) && cluster.expired.borrow().contains(&own.secret);
    assert!(
        user.gets_into(after) || !user.gets_into(before) || before.protectors.iter().any(is_expired),
        "after {method} its user does not get in: {after:?}"
    );
    // A recovery password gets the user in, but must not be what protection begins behind.
    let without_notes = Disk {
        protectors: after.protectors.iter().filter(|own| own.kind != RECOVERY).cloned().collect(),
        ..after.clone()
    };
    assert!(
        !before.has_clear_key || after.has_clear_key || user.gets_into(&without_notes),
        "{method} asks for recovery: {after:?}"
    );
    assert!(before.hardware_test != TEST_PENDING || method != "Encrypt", "a hardware test is cancelled");
    assert!(
        cluster.may_change.get() != Some(MayChange::Nothing)
            || cluster.health.get() != Health::Up
            || method.starts_with("Change"),
        "{method}"
    );
    let ways = |disk: &Disk| disk.protectors.len() - disk.of(RECOVERY).len();
    let is_tpm_for_pin = !after.of(PIN).is_empty() && after.of(TPM).len() < before.of(TPM).len();
    assert!(
        ways(after) >= ways(before) || is_tpm_for_pin || before.conversion == DECRYPTED,
        "{method} has removed a way to start"
    );
    assert!(after.is_protected() || !before.is_protected(), "{method} has ended the protection");
}
