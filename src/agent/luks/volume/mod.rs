//! The work on one volume: prove its key, and replace the key if that is due. Taking over is a replacement with
//! no key before it.
//!
//! Each [step](KeyStep) is stored when it is finished, and can be repeated. A key is added only after this round has
//! escrowed it. An older key is removed only while the new one is proved to open the volume.

mod encrypt;
mod other_keys;
mod own_key;
mod recovery;
mod start_up;
mod tpm;
mod unlock;

use strongroom_util::shell;
use strongroom_values::ids::KeyId;
use strongroom_values::requirements::MayChange;
use strongroom_values::words::{Protector, VolumeKind};
use uuid::Uuid;

pub(super) use self::recovery::rule_of;
use super::asking::Asking;
use super::cryptsetup::Cryptsetup;
use super::disks::UsedVolume;
use super::header::{LuksHeader, LuksToken};
use super::key_files::{KeyFile, random_key};
use super::round::{AgentRound, Order, is_same_device};
use super::state::LuksVolume;
use crate::error::AgentError;
use crate::error::AgentErrorKind::{Away, Failed, NeedsPerson};
use crate::now;
use crate::state::{AgentKey, AgentState, KeyStep, ManagedVolume};
use crate::uplink::KeyStanding;

/// The work of one round on one volume of the state.
pub(super) struct VolumeWork<'a> {
    round: &'a AgentRound<'a>,
    state: &'a mut AgentState,
    index: usize,
    cryptsetup: Cryptsetup<'a>,
}

impl<'a> VolumeWork<'a> {
    pub fn new(round: &'a AgentRound<'a>, state: &'a mut AgentState, index: usize) -> Self {
        let cryptsetup = round.cryptsetup(&state.volumes[index].device);
        Self { round, state, index, cryptsetup }
    }

    pub async fn run(&mut self) -> Result<(), AgentError> {
        let result = Box::pin(self.work()).await;
        // A question outlasts an outage, because its window may be open.
        if !matches!(&result, Err(error) if matches!(error.kind, Away | NeedsPerson)) {
            self.luks().close_question();
        }
        result
    }

    async fn work(&mut self) -> Result<(), AgentError> {
        if self.round.is_encrypting(self.volume()) {
            self.encrypt().await?;
        }
        self.round.learn_requirements(self.state).await;
        if self.volume().encrypt.is_some() {
            if !self.state.allows(MayChange::Everything) {
                return Ok(());
            }
            self.encrypt().await?;
        }
        self.prove().await?;
        self.luks().is_system = self.is_system();
        self.test_tpm().await?;
        if !self.state.allows(MayChange::Passwords) {
            return Box::pin(self.work_without_changes()).await;
        }
        let enrolled = self.finish_enrolment(None).await;
        // A failure of these steps must not delay the escrow. The own key comes first, so that the user's answer is not
        // lost in an outage.
        let added = self.add_new_key_file().await;
        let mut own_key_ensured = Box::pin(self.ensure_own_key()).await;
        let old = self.volume().key.as_ref().map(|key| key.id);
        Box::pin(self.replace_key_if_due()).await?;
        if old != self.volume().key.as_ref().map(|key| key.id) {
            own_key_ensured = Box::pin(self.ensure_own_key()).await;
        }
        if self.round.order.removes_other_keys {
            self.remove_other_keys().await?;
        }
        // The contact for the boot prompt may have changed.
        let token_written = self.write_token(self.volume().key.as_ref().filter(|key| key.opens)).await;
        added.and(own_key_ensured).and(token_written).and(enrolled)?;
        // A script's command succeeds even if the TPM refuses. The service reports that in its next round.
        let Order { device, rotates, .. } = self.round.order;
        let is_script = (rotates || device.is_some()) && !matches!(self.round.asking, Asking::Terminal);
        match self.volume().luks {
            _ if is_script => Ok(()),
            LuksVolume { tpm_refuses: false, .. } => Ok(()),
            LuksVolume { cannot_enrol_tpm: false, .. } => Err(self.needs_person(self.tpm_topic())),
            _ => Err(Failed.because(
                "the TPM no longer opens the disk, and could not be enrolled again. Until it is repaired, \
                 each start needs a passphrase or the recovery key. Run `sudo strongroom agent rotate` to \
                 retry, or see \"If the TPM no longer unlocks the drive\" in the manual",
            )),
        }
    }

    /// The round of an agent that may change nothing. It finishes a change only if the volume would otherwise have no key
    /// for its user, or no confirmed key.
    async fn work_without_changes(&mut self) -> Result<(), AgentError> {
        // The user cannot answer now. So the last hours of a recovery begin again when changes are allowed.
        self.luks().recovery.iter_mut().for_each(|recovery| recovery.is_ending = false);
        let header = self.cryptsetup.header().await?;
        // The slot of an encryption has no token yet.
        let next_slot = self.slot_of_next(&header);
        if header
            .protectors()
            .all(|(slot, kind)| kind == Protector::RecoveryPassword || Some(slot) == next_slot)
        {
            self.add_new_key_file().await?;
        }
        let has_only_next = next_slot.is_some()
            && (self.next().opens || self.next_file().is_ok())
            && self.volume().key.as_ref().is_none_or(|old| !old.opens)
            && header.agent_keys(false).all(|(id, _)| id == self.next().id);
        if has_only_next { self.replace_key().await } else { self.ask_about_key().await }
    }

    /// Finds out whether the cluster wants another key, and whether a person has seen one.
    async fn ask_about_key(&mut self) -> Result<(), AgentError> {
        let in_use = self.volume().key.as_ref().filter(|key| key.opens && self.volume().next.is_none());
        match in_use.map(|key| key.id) {
            Some(key_id) => self.volume_mut().must_rotate |= self.confirm_and_check_rotation(key_id).await?,
            None => self.look_for_recovery().await?,
        }
        Ok(())
    }

    async fn replace_key_if_due(&mut self) -> Result<(), AgentError> {
        self.drop_unusable_next().await?;
        self.ask_about_key().await?;
        if self.volume().next.is_some() {
            self.replace_key().await?;
        }
        if self.volume().needs_rotation(self.round.settings.rotate_days) {
            self.replace_key().await?;
        }
        Ok(())
    }

    /// Finds out which keys in escrow open the volume, and which keys of other machines it has.
    ///
    /// After a restart the agent has no key, and the cluster never gives one to a device. But if a slot has not changed by
    /// a byte since its key opened it, that key still opens it.
    async fn prove(&mut self) -> Result<(), AgentError> {
        let header = self.cryptsetup.header().await?;
        let volume = &mut self.state.volumes[self.index];
        for key in volume.key.iter_mut().chain(&mut volume.next) {
            let (Some(slot), Some(_)) = (key.slot, &key.digest) else { continue };
            key.opens = header.slot_digest(&volume.device, slot)? == key.digest;
            if let Some(file) = self.round.keys.find(key.id).filter(|_| key.opens) {
                key.opens = self.cryptsetup.opens(&file, Some(slot)).await?;
            }
            if key.opens {
                volume.proved_at = Some(now());
            }
        }
        volume.must_rotate |=
            volume.key.iter().filter_map(|key| key.slot).any(|slot| header.is_closed_to_grub(slot));
        volume.other_keys = other_keys::other_keys(&header, volume);
        if volume.has_failed_proof() {
            tracing::warn!(device = %volume.device.display(), "the key in escrow does not open the disk");
        }
        Ok(())
    }

    /// Confirms a key, and returns whether the cluster wants another.
    async fn confirm_and_check_rotation(&mut self, key_id: KeyId) -> Result<bool, AgentError> {
        let standing = self.round.uplink.confirm(key_id).await?;
        match standing {
            KeyStanding::Good => {}
            KeyStanding::Seen => self.begin_recovery(key_id),
            KeyStanding::Stale => {
                tracing::warn!(
                    %key_id,
                    "the cluster does not list this recovery key as the volume's current key"
                )
            }
        }
        Ok(standing != KeyStanding::Good)
    }

    /// Drops the next key if a restart erased it before its test, or if its slot has changed since. The slot is removed
    /// once another key is proved.
    async fn drop_unusable_next(&mut self) -> Result<(), AgentError> {
        let Some(next) = &self.volume().next else { return Ok(()) };
        let is_usable = next.opens || (next.digest.is_none() && self.round.keys.find(next.id).is_some());
        // A cluster that went back to an older state has only the old key, whatever the receipt says.
        let is_lost = next.receipt.is_some()
            && self.volume().key.as_ref().is_some_and(|old| old.opens)
            && !self.round.uplink.pending_keys().await?.contains(&next.id);
        if is_usable && !is_lost {
            return Ok(());
        }
        self.write_token(Some(next)).await?;
        self.round.keys.forget(next.id);
        let volume = self.volume_mut();
        (volume.next, volume.must_rotate) = (None, true);
        self.save()
    }

    async fn replace_key(&mut self) -> Result<(), AgentError> {
        let header = self.cryptsetup.header().await?;
        header.check_may_change()?;
        self.wait_for_recovery().await?;
        if self.slot_of_next(&header).is_none() {
            self.add_key(&header).await?;
        }
        if !self.volume().has_reached(KeyStep::Tested) {
            self.write_token(Some(self.next())).await?;
            self.finish(KeyStep::Added)?;
            self.test_key().await?;
            self.finish(KeyStep::Tested)?;
        }
        self.remove_older_keys().await?;
        self.finish(KeyStep::Cleared)?;
        self.volume_mut().must_rotate = self.confirm_and_check_rotation(self.next().id).await?;
        self.finish(KeyStep::Confirmed)
    }

    async fn add_key(&mut self, header: &LuksHeader) -> Result<(), AgentError> {
        // Find the slot and the unlocker before the escrow. A key that cannot be added to the volume would only mislead the
        // help desk.
        let slot = header.free_slots().next().ok_or_else(|| {
            self.lacks_slots("all LUKS key slots are in use, so no recovery key can be added")
        })?;
        let unlocker = self.unlocker().await?;
        let key = self.escrow_next(slot).await?;
        self.cryptsetup.add_key(&unlocker, &key, Some((self.next().id, slot))).await
    }

    /// Makes the next key, unless it is in memory, and escrows it. It is not on the volume yet.
    async fn escrow_next(&mut self, slot: u8) -> Result<KeyFile, AgentError> {
        let AgentRound { keys, uplink, users, .. } = self.round;
        if self.next_file().is_err() {
            let id = KeyId(Uuid::new_v4());
            keys.keep(id, &random_key()?)?;
            let step = KeyStep::Made;
            self.volume_mut().next = Some(AgentKey {
                id,
                step,
                made_at: now(),
                receipt: None,
                slot: None,
                digest: None,
                opens: false,
            });
            self.finish(step).inspect_err(|_| keys.forget(id))?;
        }
        let (file, volume) = (self.next_file()?, self.volume().id());
        let receipt = uplink.escrow(volume, self.next().id, file.read()?, users.last().cloned()).await?;
        let next = self.next_mut();
        (next.receipt, next.slot) = (Some(receipt), Some(slot));
        self.finish(KeyStep::Escrowed)?;
        // Without the requirements, a new agent cannot tell whether the cluster allows its first change.
        if self.volume().key.is_none() && self.state.may_change.is_none() {
            self.round.check_requirements_call()?;
        }
        Ok(file)
    }

    /// The error for a full header. It advises `luksRemoveKey`, which cannot remove the escrowed key by a mistyped number.
    fn lacks_slots(&self, problem: &str) -> AgentError {
        Failed.because(format!(
            "{problem}. Each passphrase or key of the disk takes one slot. Run `{}` and type a passphrase \
             that nobody needs, which removes only that one. Then try again. If you know none, see \"Free a \
             LUKS key slot\" in the manual",
            shell::command("sudo cryptsetup luksRemoveKey {}", &[&self.cryptsetup.device.display()])
        ))
    }

    /// Gives the slot of `key` its token, if there is such a slot.
    async fn write_token(&self, key: Option<&AgentKey>) -> Result<(), AgentError> {
        let Some((key, slot)) = key.and_then(|key| Some((key, key.slot?))) else { return Ok(()) };
        let header = self.cryptsetup.header().await?;
        if !header.is_slot_of(slot, key.id) || header.is_converting() {
            return Ok(());
        }
        let token = LuksToken::recovery(slot, key.id, key.owner(), self.state.help_line());
        self.cryptsetup.put_token(token).await
    }

    /// Opens the slot of the next key with that key, and notes the digest for later proofs.
    async fn test_key(&mut self) -> Result<(), AgentError> {
        if !self.next().opens {
            let header = self.cryptsetup.header().await?;
            let digest = self.next().slot.map(|slot| header.slot_digest(&self.cryptsetup.device, slot));
            // Without the key, a digest would vouch for a slot that was never opened.
            if self.cryptsetup.opens(&self.next_file()?, self.next().slot).await? {
                self.next_mut().digest = digest.transpose()?.flatten();
            } else if self.volume().encrypt.is_none() {
                self.round.keys.forget(self.next().id);
            }
        }
        self.check_next_opens().await
    }

    async fn check_next_opens(&mut self) -> Result<(), AgentError> {
        self.prove().await?;
        if self.next().opens {
            Ok(())
        } else {
            Err(Failed.because(
                "the new recovery key does not open the volume, so no old key was removed. Look for disk \
                 errors in `journalctl -k`, then run `sudo strongroom agent rotate` again",
            ))
        }
    }

    /// Removes every other key that this machine's agent has ever added to the volume. It finds them by their tokens. So
    /// this includes keys that came back with an old header, and keys of a lost state file.
    async fn remove_older_keys(&mut self) -> Result<(), AgentError> {
        let (header, owner, new) = (self.cryptsetup.header().await?, self.next().owner(), self.next().id);
        let old = self.volume().key.as_ref().map(|old| (old.id, old.slot));
        let mut tokens = Vec::new();
        // A user may have removed the token of the confirmed key, and left its slot.
        let mut slots = std::collections::BTreeSet::from_iter(old.and_then(|(id, slot)| Some((id, slot?))));
        for (number, token) in &header.tokens {
            let is_older =
                |id: &KeyId| *id != new && (token.owner == owner || old.is_some_and(|(old, _)| old == *id));
            let Some(id) = token.key_id.filter(is_older) else { continue };
            tokens.push(*number);
            slots.extend(token.slots().map(|slot| (id, slot)));
        }
        for (id, slot) in slots {
            if header.is_slot_of(slot, id) && Some(slot) != self.next().slot {
                self.check_next_opens().await?;
                self.cryptsetup.remove_slot(slot, self.next_file().ok().as_ref()).await?;
            }
            self.round.keys.forget(id);
        }
        for token in tokens {
            self.cryptsetup.remove_token(token).await?;
        }
        self.check_next_opens().await
    }

    /// Stores that the next key has finished `step`.
    fn finish(&mut self, step: KeyStep) -> Result<(), AgentError> {
        kill_switch(&format!("before-{step:?}"));
        self.next_mut().step = step;
        tracing::info!(device = %self.cryptsetup.device.display(), key_id = %self.next().id, ?step, "step finished");
        if step == KeyStep::Confirmed {
            // The order to rotate at once stays if the new key is revealed too, as after an interrupted encryption.
            if !self.volume().must_rotate {
                self.round.keys.set_urgent(self.volume().volume, false)?;
            }
            // Its user may have remembered the passphrase, so the next recovery must not remove it.
            let id = self.volume().volume;
            self.state.luks.forgotten.remove(&id);
            self.give_up_own_key();
            let volume = self.volume_mut();
            (volume.key, volume.has_asked) = (volume.next.take(), false);
            let key_id = volume.key.as_ref().map(|key| key.id);
            volume.luks.recovery.take_if(|recovery| Some(recovery.key_id) != key_id);
        }
        self.save()?;
        kill_switch(&format!("after-{step:?}"));
        Ok(())
    }

    fn save(&self) -> Result<(), AgentError> {
        self.round.dir.save(self.state)
    }

    /// Saves the state, and only logs a failure. A user's answer must take effect even if the disk is full.
    fn try_to_save(&self) {
        if let Err(error) = self.save() {
            tracing::warn!(
                "the agent could not save its state file, so the user may be prompted again: {error}"
            );
        }
    }

    /// Notes that the agent has changed how the volume is protected or unlocked.
    fn note_change(&mut self) {
        self.state.changed_at = Some(now());
    }

    fn slot_of_next(&self, header: &LuksHeader) -> Option<u8> {
        let next = self.volume().next.as_ref()?;
        next.slot.filter(|slot| header.is_slot_of(*slot, next.id))
    }

    fn next_file(&self) -> Result<KeyFile, AgentError> {
        let file = self.volume().next.as_ref().and_then(|next| self.round.keys.find(next.id));
        file.ok_or_else(|| {
            Failed.because(
                "the new recovery key is no longer in memory, as happens after a restart. Run `sudo \
                 strongroom agent rotate` again",
            )
        })
    }

    fn volume(&self) -> &ManagedVolume {
        &self.state.volumes[self.index]
    }

    fn volume_mut(&mut self) -> &mut ManagedVolume {
        &mut self.state.volumes[self.index]
    }

    fn luks(&mut self) -> &mut LuksVolume {
        &mut self.volume_mut().luks
    }

    /// `None` if nothing in it is mounted.
    fn used(&self) -> Option<&UsedVolume> {
        self.round.used().find(|used| used.is_luks && is_same_device(&used.device, &self.cryptsetup.device))
    }

    fn is_system(&self) -> bool {
        self.used().is_some_and(|used| used.kind == VolumeKind::Os)
    }

    fn next(&self) -> &AgentKey {
        self.volume().next.as_ref().expect("the first step has made it")
    }

    fn next_mut(&mut self) -> &mut AgentKey {
        self.volume_mut().next.as_mut().expect("the first step has made it")
    }
}

/// For tests: with `STRONGROOM_AGENT_KILL=before-added`, the agent dies when that step is done but not stored.
/// Optimised builds have no such switch.
fn kill_switch(moment: &str) {
    let is_asked = |asked: String| asked.eq_ignore_ascii_case(moment);
    if cfg!(debug_assertions) && std::env::var("STRONGROOM_AGENT_KILL").is_ok_and(is_asked) {
        let _ = rustix::process::kill_process(rustix::process::getpid(), rustix::process::Signal::KILL);
    }
}
