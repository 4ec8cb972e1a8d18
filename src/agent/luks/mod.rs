//! The driver for LUKS volumes, and the commands of a Linux device.
//!
//! | module | what it does |
//! |---|---|
//! | `service`, `prompts` | rounds for ever, and the questions for the user at the screen |
//! | `asking` | the questions of a command |
//! | `round` | finds the volumes |
//! | `allowed` | what the cluster lets the agent change |
//! | `volume` | the steps of a key: take over, encrypt, rotate, prove, end a recovery |
//! | `state` | its part of the state file |
//! | `key_files`, `own_keys` | secrets: on a memory file system, and inside the volume |
//! | `cryptsetup`, `header`, `luks1` | a LUKS volume |
//! | `plain` | a device that is not encrypted yet |
//! | `disks`, `crypttab`, `report` | the facts of the machine |

mod allowed;
mod asking;
mod cryptsetup;
mod crypttab;
mod disks;
mod header;
mod key_files;
mod luks1;
mod own_keys;
mod plain;
mod program;
mod prompts;
mod report;
mod round;
mod service;
pub(crate) mod state;
mod volume;

use std::path::{Path, PathBuf};

use strongroom_dialog::{Outcome, Topic};
use strongroom_values::requirements::MayChange;
use strongroom_values::secret::Secret;
use uuid::Uuid;

pub use self::asking::Asking;
pub use self::cryptsetup::has_cryptsetup;
pub(crate) use self::plain::PlainContent;
pub(crate) use self::report::{host_name, os_release};
use self::round::{AgentRound, Order};
use self::volume::VolumeWork;
use crate::{Agent, AgentError, AgentErrorKind, KeyStep, RoundOutcome, error};

/// A key for the daily use of a volume that the agent encrypts.
#[derive(Debug)]
pub enum UsersKey {
    /// The whole content of this file.
    File(PathBuf),
    /// A passphrase, which is asked for on the terminal before the encryption begins.
    Passphrase,
}

impl Agent {
    /// Runs one round on all volumes.
    ///
    /// # Errors
    /// Here and below: an error if the work could not begin. Later problems are in the outcome.
    pub async fn round(&self, asking: Asking) -> Result<RoundOutcome, AgentError> {
        self.carry_out(Order::default(), asking).await
    }

    /// Replaces the key of `device`, or else of every volume. The service finishes whatever this call cannot.
    ///
    /// If a recovery waits for its user, this asks for the answer on the terminal. Without a terminal, it removes the
    /// revealed key at once.
    pub async fn rotate(&self, device: Option<&Path>, asking: Asking) -> Result<RoundOutcome, AgentError> {
        let is_urgent = !matches!(asking, Asking::Terminal);
        self.carry_out(Order { device, rotates: true, is_urgent, ..Order::default() }, asking).await
    }

    /// Removes the keys of other machines from `device`, once its own key is proved and confirmed. The order does not
    /// outlast this call.
    pub async fn remove_other_keys(&self, device: &Path, asking: Asking) -> Result<RoundOutcome, AgentError> {
        self.carry_out(Order { device: Some(device), removes_other_keys: true, ..Order::default() }, asking)
            .await
    }

    /// Adds the agent's own key to `device`, or else to every volume that `key` opens. It needs no node, and no
    /// later round needs a person.
    pub async fn take_over(&self, device: Option<&Path>, key: Secret) -> Result<RoundOutcome, AgentError> {
        let order = Order { device, ..Order::default() };
        let (round, mut state) = AgentRound::begin(self, order, Asking::Answered(key)).await?;
        state.check_allows(MayChange::Passwords)?;
        let (indices, mut problems) = round.register_volumes(&mut state)?;
        for index in &indices {
            let problem = Box::pin(VolumeWork::new(&round, &mut state, *index).take_over()).await.err();
            let device = state.volumes[*index].device.display();
            problems.extend(problem.map(|error| error.kind.because(format!("{device}: {error}"))));
        }
        round.dir.save(&state)?;
        Ok(RoundOutcome {
            volumes: indices.iter().map(|index| state.volumes[*index].clone()).collect(),
            problems,
        })
    }

    /// Accepts the current hardware as this machine's, as after a repair. It also abandons unfinished enrolments of the
    /// TPM.
    pub async fn accept_hardware(&self) -> Result<(), AgentError> {
        let (round, mut state) = AgentRound::begin(self, Order::default(), Asking::Never).await?;
        (state.hardware, state.is_on_other_hardware) = (report::hardware(), false);
        state.luks.enrolments.clear();
        round.dir.save(&state)
    }

    /// Encrypts `device` in place, or takes it over if it is encrypted. During an outage the device stays
    /// untouched, and the order is left to the service.
    pub async fn encrypt(
        &self,
        device: &Path,
        users_key: Option<UsersKey>,
        asking: Asking,
    ) -> Result<RoundOutcome, AgentError> {
        let passphrase = match users_key {
            Some(UsersKey::Passphrase) => Some(asking::ask_twice("New passphrase:", true).await?),
            _ => None,
        };
        let outcome = Box::pin(self.begin_encryption(device, users_key, passphrase, asking.clone())).await?;
        // The given name may have vanished with the file system.
        let device = outcome.volumes[0].device.clone();
        let order = Order { device: Some(&device), ..Order::default() };
        Box::pin(self.follow_up(order, &asking, outcome)).await
    }

    /// Forgets the order to encrypt `device`, if the encryption has not started.
    pub async fn cancel_encryption(&self, device: &Path) -> Result<(), AgentError> {
        let (round, mut state) = AgentRound::begin(self, Order::default(), Asking::Never).await?;
        round.cancel_encryption(&mut state, device)
    }

    /// Whether `key` opens the volume on `device`.
    pub async fn opens(&self, device: &Path, key: &Secret) -> Result<bool, AgentError> {
        let (round, _) = AgentRound::begin(self, Order::default(), Asking::Never).await?;
        let device = device.canonicalize().map_err(error::at(device))?;
        round.cryptsetup(&device).opens(&round.keys.temporary(key.expose())?, None).await
    }

    async fn carry_out(&self, order: Order<'_>, asking: Asking) -> Result<RoundOutcome, AgentError> {
        let outcome = Box::pin(self.work(order, asking.clone())).await?;
        Box::pin(self.follow_up(order, &asking, outcome)).await
    }

    /// One round, which asks nobody.
    async fn work(&self, order: Order<'_>, asking: Asking) -> Result<RoundOutcome, AgentError> {
        let (round, mut state) = AgentRound::begin(self, order, asking).await?;
        let (indices, problems) = round.register_volumes(&mut state)?;
        if order.rotates || order.removes_other_keys {
            round.check_order(&mut state, &indices, MayChange::Passwords).await?;
        }
        for index in indices.iter().filter(|_| order.rotates) {
            if !state.allows(MayChange::Passwords) && !round.is_encrypting(&state.volumes[*index]) {
                continue;
            }
            let volume = &mut state.volumes[*index];
            volume.must_rotate = true;
            volume.luks.cannot_enrol_tpm &= volume.luks.recovery.is_some();
            // A restart during the encryption erases the new passphrase. The revealed key is then the only one that its
            // user has.
            let has_lost_key =
                volume.encrypt.is_some() && volume.new_key_file.as_ref().is_some_and(|path| !path.exists());
            if order.is_urgent && !has_lost_key {
                round.keys.set_urgent(volume.volume, true)?;
            }
        }
        Ok(round.work(&mut state, &indices, problems).await)
    }

    async fn take_answer(
        &self,
        volume: Uuid,
        topic: Topic,
        proof: &Secret,
        new: Option<&Secret>,
    ) -> Result<Outcome, AgentError> {
        let (round, mut state) =
            AgentRound::begin(self, Order::default(), Asking::Answered(proof.clone())).await?;
        let Some(index) = state.volumes.iter().position(|known| known.volume == volume && !known.is_absent)
        else {
            return Ok(Outcome::Failed);
        };
        Box::pin(VolumeWork::new(&round, &mut state, index).take_answer(topic, proof, new)).await
    }

    async fn begin_encryption(
        &self,
        device: &Path,
        users_key: Option<UsersKey>,
        passphrase: Option<Secret>,
        asking: Asking,
    ) -> Result<RoundOutcome, AgentError> {
        let order = Order { device: Some(device), ..Order::default() };
        let (round, mut state) = AgentRound::begin(self, order, asking).await?;
        let index = round.order_encryption(&mut state, device).await?;
        let needed =
            if state.volumes[index].encrypt.is_some() { MayChange::Everything } else { MayChange::Passwords };
        if let Err(refusal) = round.check_order(&mut state, &[index], needed).await {
            let _ = round.cancel_encryption(&mut state, device);
            return Err(refusal);
        }
        let volume = &mut state.volumes[index];
        if let Some(passphrase) = passphrase {
            volume.new_key_file = Some(round.keys.keep_passphrase(volume.volume, &passphrase)?);
        } else if let Some(UsersKey::File(path)) = users_key {
            round.keys.forget_passphrase(volume.volume);
            volume.new_key_file = Some(path);
        }
        let outcome = round.work(&mut state, &[index], Vec::new()).await;
        let volume = &state.volumes[index];
        // Only an outage keeps the order. After any other failure, nobody expects the device to be encrypted days later.
        if volume.encrypt.is_some()
            && !volume.has_reached(KeyStep::Prepared)
            && outcome.problems.iter().all(|problem| problem.kind != AgentErrorKind::Away)
        {
            let _ = round.cancel_encryption(&mut state, device);
        }
        Ok(outcome)
    }
}
