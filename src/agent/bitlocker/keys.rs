//! The recovery passwords of one volume.
//!
//! Windows chooses the id of a protector, and lets the agent read its password. So a password is first added to the volume,
//! and every round escrows it from there. The receipt proves that the cluster has exactly that password. In a quiet round, the
//! cluster vouches for the stored receipt instead.
//!
//! It does not matter who made a password. So the same code adopts the password of another manager, and continues after a
//! crash.

use strongroom_client::Deposit;
use strongroom_protocol::signed::receipt::Receipt;
use strongroom_util::shell;
use strongroom_values::ids::{KeyId, Timestamp};
use strongroom_values::order::Order as _;
use strongroom_values::secrets::SecretKind;
use strongroom_values::tally::DAY_MS;
use strongroom_values::words::{Conversion, Protection};

use super::codes::CallError;
use super::state::elapsed;
use super::system::{Drive, volume_path};
use super::work::{VolumeWork, WorkError};
use super::{Cluster, DirectoryBackup, KnownKey, Order, events};
use crate::AgentErrorKind::NeedsPerson;
use crate::error::about;
use crate::{AgentKey, KeyStanding, KeyStep, OtherKey};

/// The agent adds no password to a volume that has this many.
const PASSWORDS_MAX: usize = 12;
/// How long a refused password is not sent again. Each refusal is an audit record.
const REFUSED_PAUSE_MS: u64 = DAY_MS;

impl<C: Cluster> VolumeWork<'_, C> {
    /// Escrows every password of the volume, and chooses the one that counts as its key.
    pub async fn escrow_all(&mut self) -> Result<(), WorkError> {
        let now = self.round.windows.now();
        let refused_at = &mut self.stored_mut().refused_at;
        let sends_refused = refused_at.is_none() || elapsed(refused_at, now) >= REFUSED_PAUSE_MS;
        for id in self.facts.passwords() {
            if sends_refused || self.entry().other_keys.iter().all(|other| other.key_id != id) {
                self.escrow(id).await?.ok();
            }
        }
        self.stored_mut().is_getting_password = false;
        self.choose_key();
        Ok(())
    }

    /// Notes which passwords must be replaced. A password that another manager has added beside them stays.
    pub fn note_need_of_rotation(&mut self) {
        let now = self.round.windows.now();
        let Some(key) = self.entry().key.clone().filter(|key| key.opens) else { return };
        let Some(receipt) = &key.receipt else { return };
        // A retired password is back from an old image. If it is the only one, its confirmation decides: copies of one
        // disk would otherwise replace each other's passwords for ever.
        let has_several = self.receipts.len() > 1;
        let must_be_replaced =
            |known: &&KnownKey| known.seen_at.is_some() || (known.is_retired && has_several);
        for known in Vec::from_iter(self.known_passwords().filter(must_be_replaced).cloned()) {
            if !self.stored_mut().replaces.contains(&known.id) {
                self.stored_mut().replaces.push(known.id);
            }
        }
        // A revealed password may have left the volume already. The cluster still wants a rotation until it gets a newer
        // key.
        let guid = receipt.volume.data_guid();
        let awaits_newer_key = |known: &KnownKey| {
            let is_of_volume =
                known.volume.is_same(&receipt.volume) || (guid.is_some() && known.volume.data_guid() == guid);
            known.seen_at.is_some() && is_of_volume && known.escrowed_at > receipt.at
        };
        let is_old = key.is_too_old(self.round.setup.agent.settings.rotate_days, now);
        if self.stored_mut().replaces.is_empty() && (is_old || self.known.iter().any(awaits_newer_key)) {
            self.entry().must_rotate = true;
        }
        self.choose_key();
    }

    /// Ensures that the volume has an escrowed password that nobody has seen. Removes the old ones if this round may do so.
    pub async fn ensure_password(&mut self) -> Result<(), WorkError> {
        let is_ordered = matches!(self.round.order, Some(Order::Rotate(_) | Order::RemoveOtherKeys(_)));
        let may_delete = (!self.is_new || is_ordered) && !self.waits_for_user();
        if self.entry().must_rotate && may_delete && !self.receipts.is_empty() {
            let all = self.receipts.iter().map(|receipt| receipt.key_id).collect();
            let spent = std::mem::replace(&mut self.stored_mut().replaces, all);
            self.entry().must_rotate = false;
            // Save first. Otherwise the round after a crash would replace the new password too.
            match self.save() {
                // The rest of the rotation waits for disk space.
                Err(_) if self.has_seen_password() => {
                    (self.stored_mut().replaces, self.entry().must_rotate) = (spent, true)
                }
                saved => saved?,
            }
        }
        let replaces = if may_delete { self.stored_mut().replaces.clone() } else { Vec::new() };
        if self.receipts.iter().all(|receipt| replaces.contains(&receipt.key_id)) {
            self.add_password().await?;
        }
        let backed_up = self.back_up();
        let others = Vec::from_iter(self.entry().other_keys.iter().map(|other| other.key_id));
        let removes_others = matches!(self.round.order, Some(Order::RemoveOtherKeys(_)));
        let may_go = |id: &KeyId| self.has_receipt(*id) && (backed_up.is_ok() || !self.waits_for_backup(*id));
        let mut older = Vec::from_iter(replaces.into_iter().filter(may_go));
        // Remove the most recently revealed password last. Otherwise the round after a crash would begin a recovery for an
        // older one.
        older.order_by_key(|id| {
            self.stored().recovery.as_ref().is_some_and(|recovery| recovery.key_id == *id)
        });
        for id in older.into_iter().chain(others.into_iter().filter(|_| removes_others)) {
            self.remove(id)?;
        }
        self.confirm().await?;
        Ok(backed_up?)
    }

    /// Whether an old password stays while a directory lacks the new one. A backup can fail for ever, so a revealed password
    /// waits for at most `recovery_days`. A retired one may have been revealed long ago, and does not wait.
    fn waits_for_backup(&self, id: KeyId) -> bool {
        let (days, now) = (self.recovery_days(), self.round.windows.now());
        // The time of the reveal is by the cluster's clock, which may be far ahead of this one.
        let is_recovery_overdue =
            self.stored().recovery.as_ref().is_some_and(|recovery| recovery.time_left_ms(days, now) == 0);
        let is_overdue =
            |seen_at: Timestamp| is_recovery_overdue || now.0 >= seen_at.0.saturating_add(days * DAY_MS);
        let must_go =
            |known: &KnownKey| known.id == id && (known.is_retired || known.seen_at.is_some_and(is_overdue));
        !matches!(self.round.order, Some(Order::Rotate(_))) && !self.known.iter().any(must_go)
    }

    /// Confirms the key to the cluster, if it is the volume's only escrowed password. This waits for the first report,
    /// which tells the cluster which imported keys belong to other volumes.
    pub async fn confirm(&mut self) -> Result<(), WorkError> {
        let [Receipt { key_id, .. }] = self.receipts[..] else { return Ok(()) };
        if self.round.is_unreported || self.facts.conversion == Conversion::Decrypted {
            return Ok(());
        }
        let standing = self.round.cluster.confirm(key_id).await?;
        // A disk that came back from an old image has a password that the cluster has retired.
        self.entry().must_rotate |= standing == KeyStanding::Stale;
        self.entry().key.iter_mut().for_each(|key| key.step = KeyStep::Confirmed);
        Ok(())
    }

    async fn add_password(&mut self) -> Result<(), WorkError> {
        if let Some(refused) = self.entry().next.as_ref().map(|next| next.id) {
            return Err(NeedsPerson
                .because(format!(
                    "the cluster refuses to escrow the new recovery password {refused}, so the agent adds \
                     no other. Ask a security officer to search for this key ID in the portal: it may be \
                     filed under another computer"
                ))
                .into());
        }
        if self.facts.passwords().len() >= PASSWORDS_MAX {
            let why = format!(
                "the drive has reached the limit of {PASSWORDS_MAX} recovery passwords. List them with \
                 `{}`, and remove an old one with `{}`. Keep the one that `strongroom agent status` shows",
                self.manage_bde("manage-bde -protectors -get {}"),
                self.manage_bde("manage-bde -protectors -delete {} -id ID")
            );
            return Err(NeedsPerson.because(why).into());
        }
        let is_bare = self.facts.protectors.is_empty();
        (self.stored_mut().is_own, self.stored_mut().is_getting_password) = (true, true);
        self.save_progress().inspect_err(|_| self.stored_mut().is_getting_password = false)?;
        if is_bare && self.facts.conversion == Conversion::Decrypted {
            // This fails if the volume is prepared already. Any other failure shows again in the next call.
            let _ = self.volume.prepare();
        }
        let id = self.volume.add_password().inspect_err(|_| self.stored_mut().is_getting_password = false)?;
        self.entry().next = Some(self.key(id, None));
        self.stored_mut().unrevealed.push(id);
        self.refresh()?;
        self.escrow(id).await?.map_err(|refusal| NeedsPerson.because(refusal))?;
        (self.entry().must_rotate, self.stored_mut().is_getting_password) = (false, false);
        self.choose_key();
        Ok(())
    }

    /// Escrows one password. The inner error is the cluster's refusal: it has another machine or secret for this id.
    async fn escrow(&mut self, id: KeyId) -> Result<Result<(), String>, WorkError> {
        // No documentation says that a key package is usable if it was read before the encryption began.
        let wants_package = self.facts.conversion != Conversion::Decrypted
            && !self.stored_mut().packaged.contains(&id)
            && self.round.policies().sends_packages();
        if !wants_package && let Some(receipt) = self.settled_receipt(id) {
            self.entry().proved_at = Some(self.round.windows.now());
            self.receipts.push(receipt);
            return Ok(Ok(()));
        }
        let mut deposit = Deposit {
            machine: self.instructions()?.machine.clone(),
            volume: self.stored_mut().name.clone(),
            kind: SecretKind::BitlockerPassword,
            key_id: Some(id),
            secret: self.volume.password(id)?,
            // If Windows gives none, the next round asks again.
            package: wants_package.then(|| self.volume.package(id).ok()).flatten(),
            user: None,
            pending: false,
        };
        let has_package = deposit.package.is_some();
        let mut answer = self.round.cluster.deposit(&deposit).await?;
        if answer.is_err() && deposit.package.take().is_some() {
            // An import may have stored another package with the same password.
            answer = self.round.cluster.deposit(&deposit).await?;
        }
        self.stored_mut().packaged.extend(has_package.then_some(id));
        self.entry().other_keys.retain(|other| other.key_id != id);
        let receipt = match answer {
            Ok(receipt) => receipt,
            Err(refusal) => {
                self.stored_mut().refused_at = Some(self.round.windows.now());
                self.entry().other_keys.push(OtherKey { key_id: id, slot: 0, owner: String::new() });
                return Ok(Err(refusal));
            }
        };
        if !receipt.already_escrowed {
            tracing::info!(
                event = events::ESCROWED,
                "{}",
                about(self.drive_name(), format_args!("recovery password {id} is in escrow"))
            );
        }
        self.entry().next.take_if(|next| next.id == id);
        self.entry().proved_at = Some(self.round.windows.now());
        self.receipts.push(receipt);
        Ok(Ok(()))
    }

    /// The stored receipt of the volume's key, if the cluster has vouched for it in this round. The password of an id never
    /// changes. Only a protected volume qualifies, so encryption and protection always begin with a new receipt.
    fn settled_receipt(&mut self, id: KeyId) -> Option<Receipt> {
        let is_protected =
            self.facts.conversion == Conversion::Encrypted && self.facts.protection == Protection::On;
        if !is_protected || !self.round.cluster.is_settled(id) || !self.entry().other_keys.is_empty() {
            return None;
        }
        self.entry().key.as_ref().filter(|key| key.id == id)?.receipt.clone()
    }

    /// Keeps the current key unless it is being replaced. Otherwise chooses the newest password that is not being replaced.
    fn choose_key(&mut self) {
        let (replaces, current) =
            (self.stored_mut().replaces.clone(), self.entry().key.as_ref().map(|key| key.id));
        let rank = |receipt: &&Receipt| {
            (!replaces.contains(&receipt.key_id), Some(receipt.key_id) == current, receipt.index)
        };
        if let Some(receipt) =
            self.receipts.iter().max_by_key(rank).filter(|best| Some(best.key_id) != current)
        {
            self.entry().key = Some(self.key(receipt.key_id, Some(receipt.clone())));
        }
    }

    /// Backs up the key to each directory that lacks it, whether or not the other one fails.
    fn back_up(&mut self) -> Result<(), CallError> {
        let (to, key, volume) =
            (self.round.setup.backup, self.entry().key.as_ref().map(|key| key.id), self.volume);
        let stored = self.stored_mut();
        let Some(id) = key.filter(|_| to != DirectoryBackup::default() && stored.backed_up != key) else {
            return Ok(());
        };
        let earlier = stored.partial_backup.take().filter(|(earlier, _)| *earlier == id);
        let done = earlier.map(|(_, done)| done).unwrap_or_default();
        let active_directory =
            (to.active_directory && !done.active_directory).then(|| volume.back_up_to_active_directory(id));
        let entra = (to.entra && !done.entra).then(|| volume.back_up_to_entra(id));
        if let Some(error) = [active_directory, entra].into_iter().find_map(|result| result?.err()) {
            let done = DirectoryBackup {
                active_directory: active_directory.map_or(done.active_directory, |result| result.is_ok()),
                entra: entra.map_or(done.entra, |result| result.is_ok()),
            };
            stored.partial_backup = Some((id, done));
            return Err(error);
        }
        stored.backed_up = key;
        Ok(())
    }

    /// Removes a password, but only if the current key is still on the volume. Another manager may have removed that
    /// meanwhile.
    fn remove(&mut self, id: KeyId) -> Result<(), WorkError> {
        self.refresh()?;
        let key = self.entry().key.as_ref().map(|key| key.id);
        if key.is_some_and(|key| key != id && self.has_receipt(key)) && self.facts.passwords().contains(&id) {
            self.volume.delete(id)?;
            tracing::info!(
                event = events::ROTATED,
                "{}",
                about(self.drive_name(), format_args!("recovery password {id} is removed"))
            );
        }
        self.refresh()
    }

    pub fn has_seen_password(&self) -> bool {
        self.known_passwords().any(|known| known.seen_at.is_some())
    }

    fn has_receipt(&self, id: KeyId) -> bool {
        self.receipts.iter().any(|receipt| receipt.key_id == id)
    }

    fn key(&self, id: KeyId, receipt: Option<Receipt>) -> AgentKey {
        let (opens, made_at) = (receipt.is_some(), self.round.windows.now());
        let step = if opens { KeyStep::Tested } else { KeyStep::Added };
        AgentKey { id, step, made_at, receipt, slot: None, digest: None, opens }
    }

    pub fn drive_name(&self) -> &str {
        self.volume.drive.letter.as_deref().unwrap_or("a drive without a letter")
    }

    /// The command that orders the encryption of this drive.
    pub fn encrypt_command(&self) -> String {
        shell::command("strongroom agent encrypt {}", &[&self.state.volumes[self.index].device.display()])
    }

    /// `template` with the name that Windows has for this drive.
    pub fn manage_bde(&self, template: &str) -> String {
        let Drive { letter, id, .. } = &self.volume.drive;
        shell::command(template, &[&letter.clone().unwrap_or_else(|| volume_path(*id))])
    }
}
