//! Rotates the data key, and seals the stored keys again under the newest one.
//!
//! A node that leaves the cluster still has the data keys. New secrets are sealed with a data key that it
//! never had. To keep its old data keys from opening older secrets, the leader seals every key again that is
//! under an older data key. It does so a few keys at a time, with a pause after each command. The progress is
//! in the replicated state, so a new leader continues from there. At the end the older data keys are dropped.
//!
//! | last step before a crash or a new leader | what is left |
//! |---|---|
//! | the keys are counted | nothing |
//! | a command is proposed | it takes effect or not; if it is proposed twice, the second is refused |
//! | the last command is applied | the pass is complete, and the next leader drops the older data keys |
//! | the older data keys are dropped | nothing to do |
//!
//! # Why the older data keys can be dropped
//!
//! After the entry that drops them, no reader needs them: apply has looked at every key, and accepts no new
//! one under an older data key. Before that entry every reader still has them. A replica that lags, a
//! snapshot, a backup and the survivor from which a cluster is recovered all hold the keys and the keyring as
//! of the same entry. For the same reason a reader takes a key and the keyring from one view.
//!
//! Older logs, snapshots and backups are not changed. An attacker who has one of them and an older keyring
//! can open its secrets. Only new recovery keys on the devices protect against that.

use std::time::Duration;

use strongroom_domain::callers::source::Source;
use strongroom_domain::cluster::recipients::{OfflineRecipients, RecipientChange};
use strongroom_domain::cluster::{self, ResealRecord};
use strongroom_domain::computers;
use strongroom_domain::dispatch::{Action, Command, Reply};
use strongroom_domain::keys::sealer::Resealed;
use strongroom_domain::keys::{KeyRecord, KeyringRecord};
use strongroom_domain::people::invitations::InvitationAction;
use strongroom_domain::reseal::{RESEAL_ROWS_MAX, Reseal, ResealedKey, sealed_digest};
use strongroom_duties::Next;
use strongroom_values::ids::{Identity, KeyId, RequestId};
use strongroom_values::refusal::Refusal;
use tokio::time::{Instant, sleep};

use crate::raft::consensus::{AuthorityChange, Consensus, KeyringChange};
use crate::raft::error::NodeError;
use crate::raft::{now, on_own_thread, unexpected};
use crate::seal::{Keyring, SealError};

/// Shortest pause between two checks whether there is anything to seal again.
const CHECK_PAUSE: Duration = Duration::from_secs(1);
/// Keys that are read in one step.
const STEP_ROWS: u32 = 64;
/// A step ends early once it has sealed this many bytes of ciphertext: packages are large.
const STEP_BYTES_MAX: usize = 256 * 1_024;
/// Shortest pause after a step; a step that took longer is followed by a pause of the same length. This
/// allows 1,280 keys a second at most.
const STEP_REST: Duration = Duration::from_millis(50);
/// Keys that are counted at once.
const COUNT_ROWS: usize = 1_024;
/// Pause after each count.
const COUNT_REST: Duration = Duration::from_millis(5);
/// Pause after a pass that could not open some keys. This node may be repaired meanwhile.
const RETRY_AFTER: Duration = Duration::from_secs(3_600);
/// Pause after a plugin has failed. It may have held up membership changes for some seconds.
const PLUGIN_REST: Duration = Duration::from_secs(5);
/// Most attempts at a rotation, if another command replaces the keyring first each time.
const ROTATE_ATTEMPTS_MAX: usize = 4;

/// A person's request to rotate the data key, or to change the offline recipients.
#[derive(Debug, Clone)]
pub struct RotationOrder {
    /// The id of the request, which is the same for every retry.
    pub request: RequestId,
    /// The caller.
    pub by: Identity,
    /// The node and the address that the request came through.
    pub source: Source,
}

/// What the leader has to do next.
enum ResealAction {
    Nothing,
    /// Start a pass: count the keys to seal again, and begin with the first ones.
    StartPass,
    /// Continue the pass after this key.
    Continue(KeyId),
    /// Drop the older data keys, under which nothing is sealed any more.
    DropOldDataKeys,
    /// Give the offline recipients their roots.
    AddRoots,
}

/// Rotates the data key, and seals every stored key again under the newest one.
#[derive(Clone)]
pub struct Resealing {
    consensus: Consensus,
}

impl Resealing {
    pub(super) fn start(consensus: &Consensus) -> Self {
        let resealing = Self { consensus: consensus.clone() };
        let task = resealing.clone();
        consensus.duties().start("resealing", async move {
            let (mut retry_at, mut schedule) = (None, task.consensus.on_change(CHECK_PAUSE));
            while schedule.run(task.step(&mut retry_at)).await {}
        });
        resealing
    }

    /// Replaces the data key with a new one, and returns its version.
    ///
    /// # Errors
    /// As [`Consensus::propose`]. [`NodeError::Keyring`] if the keyring cannot be opened or has no space for
    /// another data key. [`NodeError::Refused`].
    pub async fn rotate_data_key(&self, order: RotationOrder, ca: AuthorityChange) -> Result<u32, NodeError> {
        match self.replace_keyring(&order, KeyringChange::Rotate(ca), Action::RotateKeyring).await? {
            Reply::KeyringRotated { key_version } => Ok(key_version),
            other => Err(unexpected(other)),
        }
    }

    /// Changes the offline recipients, or notes the request for one. This replica has the result afterwards.
    ///
    /// # Errors
    /// As [`Resealing::rotate_data_key`]; [`NodeError::Denied`] if the change waits for a second person.
    pub async fn change_recipients(
        &self,
        order: RotationOrder,
        change: RecipientChange,
    ) -> Result<(), NodeError> {
        let action = |keyring| Action::ChangeRecipients(change.clone(), keyring);
        let mut reply = self.commit(&order, action(None)).await?;
        if reply == Reply::Unfinished {
            let offline = KeyringChange::Offline(change.clone());
            reply = self.replace_keyring(&order, offline, |keyring| action(Some(keyring))).await?;
        }
        if reply == Reply::Done { Ok(()) } else { Err(unexpected(reply)) }
    }

    /// Puts a first CA into the keyring. This replica has it afterwards.
    ///
    /// # Errors
    /// As [`Resealing::rotate_data_key`].
    pub async fn adopt_authority(&self, order: RotationOrder) -> Result<(), NodeError> {
        let action = |keyring| Action::Invitation(InvitationAction::AdoptAuthority(keyring));
        match self.replace_keyring(&order, KeyringChange::Adopt(order.by.cluster.clone()), action).await? {
            Reply::Done => Ok(()),
            other => Err(unexpected(other)),
        }
    }

    /// Commits an `action` with the next keyring.
    async fn replace_keyring(
        &self,
        order: &RotationOrder,
        change: KeyringChange,
        action: impl Fn(KeyringRecord) -> Action,
    ) -> Result<Reply, NodeError> {
        let mut attempts = 1..ROTATE_ATTEMPTS_MAX;
        loop {
            let keyring = self.consensus.resealed(change.clone()).await?;
            let generation = keyring.generation;
            match self.commit(order, action(keyring)).await? {
                // This replica may have lagged, and sealed an old keyring.
                Reply::Refused(Refusal::Conflict(_))
                    if self.consensus.keyring_has_moved(generation)? && attempts.next().is_some() => {}
                reply => return Ok(reply),
            }
        }
    }

    /// Commits `action`, and waits until this replica has applied it.
    async fn commit(&self, order: &RotationOrder, action: Action) -> Result<Reply, NodeError> {
        let RotationOrder { request, by, source } = order.clone();
        let committed = self.consensus.propose(&Command { request, at: now(), by, source, action }).await?;
        // The reply to a rotation says all, and a replica that lags must not delay it.
        if !matches!(committed.reply, Reply::KeyringRotated { .. }) {
            self.consensus.wait_applied(committed.position.index).await?;
        }
        committed.denial.map_or(Ok(committed.reply), |denial| Err(NodeError::Denied(denial)))
    }

    async fn step(&self, retry_at: &mut Option<Instant>) -> Result<Next, NodeError> {
        let outcome = self.reseal(retry_at).await;
        if let Err(error @ NodeError::Keyring(SealError::Plugin { .. })) = &outcome {
            tracing::error!(%error, "the keyring cannot be sealed to every offline recipient");
            sleep(PLUGIN_REST).await;
        }
        outcome
    }

    /// Seals keys again until nothing is left to do for now, or this node no longer leads.
    async fn reseal(&self, retry_at: &mut Option<Instant>) -> Result<Next, NodeError> {
        // The clock and the end of a membership change wake nobody.
        let soon = Next::After(CHECK_PAUSE);
        loop {
            if !self.consensus.leads() || self.consensus.quarantine().is_some() {
                // The pause follows from this node's own attempts. Another leader may be able to
                // open the keys that failed here.
                *retry_at = None;
                return Ok(Next::AsUsual);
            }
            let (resealing, may_retry) = (self.clone(), retry_at.is_none_or(|at| at <= Instant::now()));
            let began = Instant::now();
            let pass = match on_own_thread(move || resealing.next_action(may_retry)).await? {
                ResealAction::Nothing => return Ok(if may_retry { Next::AsUsual } else { soon }),
                ResealAction::StartPass => {
                    let to_do = self.count_old().await?;
                    tracing::info!(keys = to_do, "sealing keys under the current data key");
                    self.run_step(None, to_do).await?
                }
                ResealAction::Continue(after) => self.run_step(Some(after), 0).await?,
                ResealAction::DropOldDataKeys => return self.drop_old_data_keys().await.map(|()| soon),
                ResealAction::AddRoots => return self.add_roots().await.map(|()| soon),
            };
            // Another leader was faster, or the data key was rotated.
            let Some(pass) = pass else { return Ok(soon) };
            if pass.done {
                *retry_at = (pass.left > 0).then(|| Instant::now() + RETRY_AFTER);
                log_pass(&pass);
            }
            sleep(STEP_REST.max(began.elapsed())).await;
        }
    }

    /// Opens the keyring, and finds out what to do next. `may_retry` allows a new pass after one
    /// that left keys behind.
    fn next_action(&self, may_retry: bool) -> Result<ResealAction, NodeError> {
        let view = self.consensus.view()?;
        let Some(stored) = cluster::keyring(&view)? else { return Ok(ResealAction::Nothing) };
        let offline = OfflineRecipients::in_use(&view)?;
        let lacks_root = !self.consensus.keyring_in(&view)?.lacking_roots(&offline).is_empty();
        // Last, because a broken plugin makes it fail again and again.
        let otherwise = if lacks_root { ResealAction::AddRoots } else { ResealAction::Nothing };
        let pass = cluster::resealing(&view)?.filter(|pass| pass.key_version == stored.current_key_version);
        if pass.as_ref().is_some_and(|pass| pass.dropped)
            || !self.consensus.keyring_in(&view)?.has_old_data_keys()
        {
            return Ok(otherwise);
        }
        Ok(match pass {
            None => ResealAction::StartPass,
            Some(ResealRecord { done: false, after: Some(after), .. }) => ResealAction::Continue(after),
            Some(ResealRecord { left: 0, .. }) => ResealAction::DropOldDataKeys,
            Some(_) if may_retry => ResealAction::StartPass,
            Some(_) => otherwise,
        })
    }

    /// Counts the keys that are sealed under an older data key.
    async fn count_old(&self) -> Result<u64, NodeError> {
        let (mut after, mut old) = (None, 0);
        loop {
            let consensus = self.consensus.clone();
            let page = move || {
                let view = consensus.view()?;
                let current = cluster::keyring(&view)?.ok_or(NodeError::NoCluster)?.current_key_version;
                let keys = computers::keys_after(&view, after, COUNT_ROWS)?;
                let old = keys.iter().filter(|key| !key.is_sealed_under(current)).count() as u64;
                Ok((keys.last().filter(|_| keys.len() == COUNT_ROWS).map(|key| key.id), old))
            };
            let (last, more) = on_own_thread(page).await?;
            old += more;
            if last.is_none() {
                return Ok(old);
            }
            after = last;
            sleep(COUNT_REST).await;
        }
    }

    /// Seals the keys after `after` again and commits them. `None` if the pass has moved on, or
    /// the data key was rotated.
    async fn run_step(&self, after: Option<KeyId>, to_do: u64) -> Result<Option<ResealRecord>, NodeError> {
        let consensus = self.consensus.clone();
        let step = on_own_thread(move || {
            let view = consensus.view()?;
            let keyring = consensus.keyring_in(&view)?;
            let keys = computers::keys_after(&view, after, STEP_ROWS as usize)?;
            drop(view);
            Ok(seal_step(&keyring, &keys, after, to_do))
        });
        let action = Action::Reseal(step.await?);
        match self.consensus.propose(&self.consensus.own_command(action)).await?.reply {
            Reply::Resealed(pass) => Ok(Some(pass)),
            Reply::OldDataKey { .. } | Reply::Refused(Refusal::Conflict(_)) => Ok(None),
            other => Err(unexpected(other)),
        }
    }

    /// Gives the offline recipients their roots, after an upgrade or the restore of an old backup.
    async fn add_roots(&self) -> Result<(), NodeError> {
        let Some(_no_change) = self.consensus.background_turn() else { return Ok(()) };
        let keyring = self.consensus.resealed(KeyringChange::AddRoots).await?;
        let action = Action::Invitation(InvitationAction::AdoptAuthority(keyring));
        match self.consensus.propose(&self.consensus.own_command(action)).await?.reply {
            // Or the keyring was replaced meanwhile.
            Reply::Done | Reply::Refused(Refusal::Conflict(_)) => Ok(()),
            other => Err(unexpected(other)),
        }
    }

    /// Removes the older data keys from the keyring.
    async fn drop_old_data_keys(&self) -> Result<(), NodeError> {
        // A membership change seals the keyring too, and has priority.
        let Some(_no_change) = self.consensus.background_turn() else { return Ok(()) };
        let keyring = self.consensus.resealed(KeyringChange::DropOldDataKeys).await?;
        let key_version = keyring.current_key_version;
        match self.consensus.propose(&self.consensus.own_command(Action::DropDataKeys(keyring))).await?.reply
        {
            Reply::Done => {
                tracing::info!(
                    key_version,
                    "every key is under the current data key; older data keys are dropped"
                );
                Ok(())
            }
            // The data key was rotated meanwhile.
            Reply::Refused(Refusal::Conflict(_)) => Ok(()),
            other => Err(unexpected(other)),
        }
    }
}

/// Seals `keys` again, which are the next ones after `after`. Stops early if they are large.
fn seal_step(keyring: &Keyring, keys: &[KeyRecord], after: Option<KeyId>, to_do: u64) -> Reseal {
    const { assert!(STEP_ROWS <= RESEAL_ROWS_MAX) };
    let key_version = keyring.current_version();
    let mut step = Reseal { key_version, after, to_do, rows: STEP_ROWS, keys: Vec::new() };
    let mut bytes = 0;
    for (rows, key) in (1..).zip(keys) {
        if key.is_sealed_under(key_version) {
            continue;
        }
        match keyring.seal_again(key) {
            Ok(Resealed { sealed, sealed_package }) => {
                bytes += sealed.ciphertext.len();
                bytes += sealed_package.as_ref().map_or(0, |package| package.ciphertext.len());
                step.keys.push(ResealedKey {
                    key_id: key.id,
                    was: sealed_digest(key),
                    sealed,
                    sealed_package,
                });
            }
            // Apply counts it as left behind, and the older data keys stay.
            Err(error) => tracing::error!(%error, key_id = %key.id, "a kept key cannot be sealed anew"),
        }
        if bytes >= STEP_BYTES_MAX {
            step.rows = rows;
            break;
        }
    }
    step
}

/// Logs the result of a complete pass.
fn log_pass(pass: &ResealRecord) {
    let ResealRecord { key_version, resealed, left, .. } = pass;
    if *left > 0 {
        tracing::error!(key_version, resealed, left, "keys cannot be sealed anew: older data keys are kept");
    } else {
        tracing::info!(key_version, resealed, "every key is sealed under the current data key");
    }
}

#[cfg(test)]
mod tests {
    use strongroom_values::ids::{LogPosition, Timestamp};
    use strongroom_values::key_state::KeyState;
    use strongroom_values::sealed::Sealed;
    use strongroom_values::secret::Secret;
    use strongroom_values::secrets::SecretKind;
    use uuid::Uuid;

    use super::*;
    use crate::seal::{Part, SealContext};

    fn stored_key(keyring: &Keyring, number: u128, secret: &str) -> KeyRecord {
        let (machine, volume) = ("PC-0001".parse().unwrap(), "C:".parse().unwrap());
        let (key_id, kind) = (KeyId(Uuid::from_u128(number)), SecretKind::Generic);
        let secret = Secret::from(secret.to_owned());
        let context = SealContext { machine: &machine, volume: &volume, key_id, kind, part: Part::Secret };
        KeyRecord {
            id: key_id,
            sealed: keyring.seal(&context, &secret).unwrap(),
            machine,
            volume,
            kind,
            sealed_package: None,
            fingerprint: keyring.fingerprint(&secret),
            state: KeyState::Active,
            escrowed_at: Timestamp(1),
            escrowed_by: "spiffe://acme/agent/PC-0001".parse().unwrap(),
            position: LogPosition::default(),
        }
    }

    fn ids(step: &Reseal) -> Vec<u128> {
        step.keys.iter().map(|key| key.key_id.0.as_u128()).collect()
    }

    #[test]
    fn a_step_seals_keys_under_older_data_keys_and_skips_those_that_do_not_open() {
        let old = Keyring::generate().unwrap();
        let new = old.rotated().unwrap();
        let damaged = KeyRecord {
            sealed: Sealed { key_version: 1, nonce: [0; 12], ciphertext: vec![0; 20] },
            ..stored_key(&old, 3, "three")
        };
        let keys =
            [stored_key(&old, 1, "one"), stored_key(&new, 2, "two"), damaged, stored_key(&old, 4, "four")];
        let step = seal_step(&new, &keys, None, 3);
        assert_eq!((ids(&step), step.rows, step.to_do, step.key_version), (vec![1, 4], STEP_ROWS, 3, 2));
        assert_eq!(step.keys[0].was, sealed_digest(&keys[0]));
        assert!(step.keys.iter().all(|key| key.sealed.key_version == 2));
    }

    #[test]
    fn a_step_over_large_keys_ends_early_and_counts_only_the_keys_it_sealed() {
        let old = Keyring::generate().unwrap();
        let new = old.rotated().unwrap();
        let large = "x".repeat(STEP_BYTES_MAX / 2);
        let keys: Vec<_> = (1..=5).map(|number| stored_key(&old, number, &large)).collect();
        let step = seal_step(&new, &keys, Some(KeyId(Uuid::nil())), 0);
        assert_eq!((ids(&step), step.rows), (vec![1, 2], 2));
    }
}
