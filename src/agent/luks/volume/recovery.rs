//! A recovery ends when the user can boot alone again. Until then, or until its limit, the revealed key stays: it may
//! be all that the user knows.

use strongroom_dialog::{Outcome, SecretRule, Topic};
use strongroom_values::ids::KeyId;
use strongroom_values::requirements::MayChange;
use strongroom_values::secret::Secret;
use strongroom_values::secrets::{SecretKind, canonical};
use strongroom_values::words::Protector;

use super::{VolumeWork, kill_switch};
use crate::error::AgentError;
use crate::error::AgentErrorKind::Failed;
use crate::luks::cryptsetup::Unlocker;
use crate::luks::header::LuksHeader;
use crate::luks::key_files::KeyFile;
use crate::uplink::Cluster as _;
use crate::{Recovery, now};

/// The rule for the new secret of this topic, if it has one. A passphrase must withstand guessing by a thief. A PIN may be
/// shorter, because the TPM limits the guesses.
pub(in crate::luks) fn rule_of(topic: Topic) -> Option<SecretRule> {
    let shortest = match topic {
        Topic::NewPassphrase => 12,
        Topic::EnrolTpmWithPin => 6,
        _ => return None,
    };
    Some(SecretRule { shortest, longest: 128, digits_only: false })
}

impl VolumeWork<'_> {
    /// Notes that a person has seen this key. A second reveal does not move the limit.
    pub(super) fn begin_recovery(&mut self, key_id: KeyId) {
        let luks = self.luks();
        if luks.recovery.as_ref().is_none_or(|recovery| recovery.key_id != key_id) {
            tracing::info!(%key_id, "a person has seen the key");
            luks.recovery = Some(Recovery { key_id, since: now(), is_over: false, is_ending: false });
            luks.cannot_enrol_tpm = false;
        }
    }

    /// Asks the cluster whether an older key on the volume was revealed. That may have happened during its replacement, or
    /// while the state was lost.
    pub(super) async fn look_for_recovery(&mut self) -> Result<(), AgentError> {
        let (header, next) =
            (self.cryptsetup.header().await?, self.volume().next.as_ref().map(|next| next.id));
        let older = Vec::from_iter(header.agent_keys(false).map(|(id, _)| id).filter(|id| Some(*id) != next));
        if !older.is_empty() {
            let known = self.round.uplink.known_keys(&[]).await?;
            let seen = known.iter().filter(|key| key.seen_at.is_some() && older.contains(&key.id));
            seen.max_by_key(|key| key.escrowed_at).inspect(|key| self.begin_recovery(key.id));
        }
        Ok(())
    }

    /// Fails while a recovery waits for its user.
    pub(super) async fn wait_for_recovery(&mut self) -> Result<(), AgentError> {
        let days = self.round.settings.recovery_days;
        let has_time = self.luks().recovery.as_mut().is_some_and(|recovery| recovery.may_wait(days, now()));
        if has_time
            && !self.round.keys.is_urgent(self.volume().volume)
            && let Some(topic) = self.recovery_topic().await?
        {
            return Err(self.needs_person(topic));
        }
        Ok(())
    }

    /// What the user needs in order to boot without the revealed key, if anything.
    pub(super) async fn recovery_topic(&self) -> Result<Option<Topic>, AgentError> {
        let volume = self.volume();
        let Some(Recovery { key_id, is_over: false, .. }) = volume.luks.recovery else { return Ok(None) };
        let header = self.cryptsetup.header().await?;
        let opens = match volume.key.iter().chain(&volume.next).find(|key| key.id == key_id) {
            Some(known) => known.opens,
            None => header.agent_keys(false).any(|(id, _)| id == key_id),
        };
        if !opens || self.opens_by_itself(&header).await? {
            return Ok(None);
        }
        let has_pin = self.opens_with_pin(&header).await;
        Ok(Some(match volume.luks {
            ref luks if luks.cannot_enrol_tpm => Topic::NewPassphrase,
            ref luks if luks.tpm_refuses => self.tpm_topic(),
            _ if has_pin => Topic::EnrolTpmWithPin,
            _ => Topic::NewPassphrase,
        }))
    }

    /// Acts on the answer to a question, without a node. `proof` is what opens the volume now.
    ///
    /// Even without an open question, the holder of a recovery key can set a passphrase. A passphrase is not accepted as
    /// proof then, so that nobody can use the service to guess one.
    pub async fn take_answer(
        &mut self,
        topic: Topic,
        proof: &Secret,
        new: Option<&Secret>,
    ) -> Result<Outcome, AgentError> {
        let outcome = Box::pin(self.apply_answer(topic, proof, new)).await;
        if let Err(error) = &outcome {
            // For the help desk, in the next report.
            self.luks().answer_problem = Some(error.to_string());
            self.save()?;
        }
        outcome
    }

    async fn apply_answer(
        &mut self,
        topic: Topic,
        proof: &Secret,
        new: Option<&Secret>,
    ) -> Result<Outcome, AgentError> {
        let is_asked = self.volume().luks.question == Some(topic);
        if !is_asked && topic != Topic::NewPassphrase {
            return Ok(Outcome::Failed);
        }
        let header = self.cryptsetup.header().await?;
        let (key, recovery_slot) = match self.as_recovery_key(&header, proof).await? {
            Some((key, slot)) => (Some(key), Some(slot)),
            None if is_asked => (self.try_secret(proof).await?, None),
            None => (None, None),
        };
        let Some(key) = key else { return Ok(Outcome::Wrong) };
        let is_recovery_key = recovery_slot.is_some();
        if topic == Topic::Authorise {
            // The user may know nothing but this key, which the next rotation would remove.
            let typed = header.agent_keys(false).find(|(_, slot)| Some(*slot) == recovery_slot);
            typed.inspect(|(id, _)| self.begin_recovery(*id));
        } else {
            self.state.check_allows(MayChange::Passwords)?;
            header.check_may_change()?;
            // A user who knows a passphrase needs no new secret, unless the slot of the PIN is lost.
            let needs_new =
                is_recovery_key || (topic == Topic::EnrolTpmWithPin && self.volume().luks.tpm_refuses);
            let new = match (rule_of(topic).filter(|_| needs_new), new) {
                (None, _) => None,
                (Some(_), None) => return Ok(Outcome::Incomplete),
                (Some(rule), Some(new)) => {
                    let fits = str::from_utf8(new.expose()).is_ok_and(|text| rule.allows(text));
                    if !fits || self.as_recovery_key(&header, new).await?.is_some() {
                        return Ok(Outcome::Unfit);
                    }
                    Some(new)
                }
            };
            match (topic, new) {
                (Topic::NewPassphrase, Some(new)) => self.set_passphrase(&header, key, new).await?,
                (Topic::EnrolTpm, _) | (_, Some(_)) => {
                    // After a failure, a recovery offers a passphrase.
                    self.enrol_tpm(&key, new).await.inspect_err(|_| self.luks().cannot_enrol_tpm = true)?;
                    tracing::info!(device = %self.cryptsetup.device.display(), "a user has enrolled the TPM again");
                }
                _ => {}
            }
            kill_switch("answer-applied");
            // The next round finds out whether the TPM alone starts the machine.
            self.note_answer(is_recovery_key, !is_recovery_key || new.is_some());
        }
        self.luks().close_question();
        self.try_to_save();
        kill_switch("answer-stored");
        // Add the own key now, before any node is asked. If this fails, the next round tries again and reports it.
        let _ = self.ensure_own_key().await;
        Ok(Outcome::Done)
    }

    /// Notes the answer in the state. A recovery key that the user has typed counts as revealed, even if the cluster has
    /// not said so yet.
    fn note_answer(&mut self, was_key_typed: bool, knows_another: bool) {
        let key_id = self.volume().key.as_ref().map(|key| key.id);
        if let Some(key_id) = key_id.filter(|_| was_key_typed && self.volume().luks.recovery.is_none()) {
            self.begin_recovery(key_id);
        }
        self.volume_mut().must_rotate |= was_key_typed;
        self.luks().recovery.iter_mut().for_each(|recovery| recovery.is_over |= knows_another);
        let volume = self.volume().volume;
        self.state.luks.forgotten.remove(&volume);
    }

    /// Adds the new passphrase. It replaces the old one only on a system volume that nothing else starts.
    async fn set_passphrase(
        &mut self,
        header: &LuksHeader,
        by: KeyFile,
        new: &Secret,
    ) -> Result<(), AgentError> {
        let (volume, device) = (self.volume().volume, self.cryptsetup.device.clone());
        let new = self.round.keys.temporary(new.expose())?;
        if let Some(slot) = self.only_passphrase(header).await?
            && let Some(digest) = header.slot_digest(&device, slot)?
        {
            // Note the old slot first. Otherwise a crash would leave two passphrases, and nothing to tell them apart.
            self.state.luks.forgotten.insert(volume, (slot, digest));
            self.try_to_save();
        }
        if !self.cryptsetup.opens(&new, None).await? {
            let added = self.add_passphrase(header, by, &new).await;
            added.inspect_err(|_| _ = self.state.luks.forgotten.remove(&volume))?;
        }
        kill_switch("passphrase-added");
        if let Some((slot, digest)) = self.state.luks.forgotten.get(&volume).cloned()
            && self.cryptsetup.header().await?.slot_digest(&device, slot)? == Some(digest)
            && !self.cryptsetup.opens(&new, Some(slot)).await?
        {
            self.cryptsetup.remove_slot(slot, Some(&new)).await?;
            tracing::info!(device = %device.display(), slot, "removed the forgotten passphrase");
        }
        self.note_change();
        Ok(())
    }

    /// Adds a passphrase. If slots run out, it removes the oldest passphrase that was set through the agent.
    async fn add_passphrase(
        &mut self,
        header: &LuksHeader,
        by: KeyFile,
        new: &KeyFile,
    ) -> Result<(), AgentError> {
        let device = self.cryptsetup.device.clone();
        let is_unchanged =
            |(slot, digest): &(u8, String)| header.slot_digest(&device, *slot) == Ok(Some(digest.clone()));
        self.luks().passphrases.retain(is_unchanged);
        // One slot is for the next recovery key.
        if header.free_slots().count() + self.volume().luks.passphrases.len() < 2 {
            return Err(self.lacks_slots("no LUKS key slot is free for a new passphrase"));
        }
        let slot = self.ensure_free_slot(&by).await?;
        self.cryptsetup.add_key(&Unlocker::Key(by), new, None).await?;
        let digest = self.cryptsetup.header().await?.slot_digest(&device, slot)?;
        if digest.is_none() || !self.cryptsetup.opens(new, Some(slot)).await? {
            return Err(Failed.because(
                "the new passphrase was added, but does not open the volume. Keep the recovery key at hand, \
                 look for disk errors in `journalctl -k`, and set the passphrase again with `strongroom \
                 agent answer`",
            ));
        }
        tracing::info!(device = %device.display(), slot, "a user has set a new passphrase");
        self.ensure_free_slot(new).await?;
        self.luks().passphrases.extend(digest.map(|digest| (slot, digest)));
        Ok(())
    }

    /// Returns the first free slot, which `cryptsetup` takes next. If there is none, it first removes the oldest passphrase
    /// that was set through the agent. `remaining` opens a slot that stays.
    async fn ensure_free_slot(&mut self, remaining: &KeyFile) -> Result<u8, AgentError> {
        if let Some(free) = self.cryptsetup.header().await?.free_slots().next() {
            return Ok(free);
        }
        let oldest = self.volume().luks.passphrases.first().map(|(slot, _)| *slot);
        let oldest = oldest.ok_or_else(|| self.lacks_slots("all LUKS key slots are in use"))?;
        self.cryptsetup.remove_slot(oldest, Some(remaining)).await?;
        self.luks().passphrases.remove(0);
        Ok(oldest)
    }

    /// `typed` as a file, with its slot, if it is a recovery key of the volume.
    async fn as_recovery_key(
        &self,
        header: &LuksHeader,
        typed: &Secret,
    ) -> Result<Option<(KeyFile, u8)>, AgentError> {
        let Ok(key) = canonical(SecretKind::LuksRecovery, typed) else { return Ok(None) };
        let key = self.round.keys.temporary(key.expose())?;
        // The token of a key in escrow may be lost.
        let in_escrow = self
            .volume()
            .opening_keys()
            .filter_map(|key| key.slot.filter(|slot| header.is_slot_of(*slot, key.id)));
        for slot in header.slots_with(Protector::RecoveryPassword).chain(in_escrow) {
            if self.cryptsetup.opens(&key, Some(slot)).await? {
                return Ok(Some((key, slot)));
            }
        }
        Ok(None)
    }
}
