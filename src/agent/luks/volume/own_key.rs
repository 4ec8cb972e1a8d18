//! The agent's own key, which lets it rotate without a person. It is never escrowed.
//!
//! A volume has one for each machine that uses it. It is replaced with each recovery key, so a copy of the machine does
//! not keep it for long. No step needs a node, and each can be repeated.

use strongroom_values::ids::KeyId;
use strongroom_values::requirements::MayChange;
use strongroom_values::words::VolumeKind;
use uuid::Uuid;

use super::other_keys::may_be_shared;
use super::{VolumeWork, kill_switch};
use crate::error::AgentError;
use crate::error::AgentErrorKind::{Failed, Invalid};
use crate::luks::asking::Asking;
use crate::luks::cryptsetup::Unlocker;
use crate::luks::disks::UsedVolume;
use crate::luks::header::{LuksHeader, LuksToken};
use crate::luks::key_files::{KeyFile, random_key};
use crate::luks::own_keys::OwnKeys;

impl VolumeWork<'_> {
    /// Adds the own key, or says why the volume can have none.
    pub async fn take_over(&mut self) -> Result<(), AgentError> {
        // An installer must not fail because the machine has swap.
        if self.round.order.device.is_none() && self.used().is_some_and(UsedVolume::has_only_swap) {
            return Ok(());
        }
        let header = self.cryptsetup.header().await?;
        header.check_may_change()?;
        if self.own_keys(&header).await.is_none() && !self.is_opened_by_crypttab() {
            return Err(Invalid.because(
                "the agent must store its own key inside the encrypted volume, but finds no folder there \
                 that only root can write to. Mount the volume, and try again",
            ));
        }
        self.unlocker().await?;
        self.ensure_own_key().await?;
        if self.volume().luks.own_key.is_none() && !self.is_opened_by_crypttab() {
            return Err(self.lacks_slots("the agent needs two free LUKS key slots"));
        }
        Ok(())
    }

    /// Ensures that the volume has exactly one own key, if that is possible without a person.
    pub(super) async fn ensure_own_key(&mut self) -> Result<(), AgentError> {
        // Unless a person has given it a key, the agent makes its first change only after it has read the cluster's
        // requirements.
        let may_begin = self.volume().key.is_some()
            || self.round.has_requirements()
            || matches!(self.round.asking, Asking::Answered(_));
        if !may_begin || !self.state.allows(MayChange::Passwords) {
            return Ok(());
        }
        let header = self.cryptsetup.header().await?;
        let folder = self.own_keys(&header).await.filter(|_| header.check_may_change().is_ok());
        let Some(folder) = folder else {
            self.give_up_own_key();
            return Ok(());
        };
        let known = self.volume().luks.own_key;
        let (id, slot, key) = match self.find_working_own_key(&header, &folder, known).await? {
            Some(own) => own,
            None => {
                self.give_up_own_key();
                // Otherwise each attempt that fails would leave an id behind.
                let (volume, files) = (self.volume().volume, folder.ids());
                if let Some(former) = self.state.luks.former_own_keys.get_mut(&volume) {
                    former.retain(|id| files.contains(id) || header.slots_of(*id).next().is_some());
                }
                // The last free slot is reserved for the next recovery key. It may be used if removing an older own key
                // will free another.
                let has_spare_slot = header.free_slots().count() > 1
                    || header.agent_keys(true).any(|(id, _)| self.may_remove_own_key(&header, id));
                let slot = header.free_slots().next().filter(|_| has_spare_slot);
                let (Some(slot), Some(unlocker)) = (slot, self.silent_unlocker(&header).await?) else {
                    return Ok(());
                };
                self.add_own_key(&folder, &unlocker, slot).await.inspect_err(|_| self.give_up_own_key())?
            }
        };
        self.cryptsetup.put_token(LuksToken::own_key(slot, id)).await?;
        kill_switch("own-key-named");
        // Seal the key only on a built-in disk whose recovery key is confirmed. An image, a file or a stick moves on to
        // machines with other TPMs.
        let is_built_in =
            self.used().is_some_and(|used| used.kind != VolumeKind::Removable && !used.device.is_file());
        if is_built_in
            && self.volume().key.is_some()
            && let Err(error) = folder.seal(id, &key, &self.round.keys).await
        {
            tracing::debug!("the agent's own key is not sealed: {error}");
        }
        self.remove_own_keys_but(id, &key, &folder).await?;
        let volume = self.volume().volume;
        self.state.luks.former_own_keys.remove(&volume);
        Ok(())
    }

    /// Stops using the own key. It is removed once there is another.
    pub(super) fn give_up_own_key(&mut self) {
        if let Some(id) = self.luks().own_key.take() {
            let volume = self.volume().volume;
            self.state.luks.former_own_keys.entry(volume).or_default().insert(id);
        }
    }

    /// Any own key that opens the volume. After a crash, the state may not name it.
    pub(super) async fn any_own_key(&self, header: &LuksHeader) -> Result<Option<KeyFile>, AgentError> {
        let Some(folder) = self.own_keys(header).await else { return Ok(None) };
        Ok(self.find_working_own_key(header, &folder, folder.ids()).await?.map(|(_, _, key)| key))
    }

    async fn add_own_key(
        &mut self,
        folder: &OwnKeys,
        by: &Unlocker,
        slot: u8,
    ) -> Result<(KeyId, u8, KeyFile), AgentError> {
        let (id, key) = (KeyId(Uuid::new_v4()), random_key()?);
        self.luks().own_key = Some(id);
        self.save()?;
        folder.write(id, key.expose())?;
        kill_switch("own-key-written");
        let result =
            self.cryptsetup.add_key(by, &self.round.keys.temporary(key.expose())?, Some((id, slot))).await;
        kill_switch("own-key-added");
        // `cryptsetup` may fail after it has written the slot. Without the file, that slot would pass for a passphrase.
        let header = self.cryptsetup.header().await?;
        if !header.is_slot_of(slot, id) {
            let removed = folder.remove(id);
            result.and(removed)?;
        }
        let added = self.find_working_own_key(&header, folder, [id]).await?;
        let added = added.ok_or_else(|| {
            Failed.because(
                "the key that the agent added for its own use does not open the volume, so the disk may be \
                 faulty. Look for disk errors in the system log (`journalctl -k`), and try again",
            )
        })?;
        tracing::info!(device = %self.cryptsetup.device.display(), slot, "added the agent's own key");
        Ok(added)
    }

    /// Removes this machine's own keys except `kept`. A slot is removed before its token and its file, because only those
    /// identify it after a crash.
    async fn remove_own_keys_but(
        &self,
        kept: KeyId,
        key: &KeyFile,
        folder: &OwnKeys,
    ) -> Result<(), AgentError> {
        for id in folder.ids().into_iter().filter(|id| *id != kept) {
            let header = self.cryptsetup.header().await?;
            if !self.may_remove_own_key(&header, id) {
                continue;
            }
            if let Some((_, slot, _)) = self.find_working_own_key(&header, folder, [id]).await? {
                self.cryptsetup.remove_slot(slot, Some(key)).await?;
                kill_switch("own-key-removed");
            }
            folder.remove(id)?;
        }
        let header = self.cryptsetup.header().await?;
        for (number, token) in header.tokens.iter().filter(|(_, token)| token.is_for_own_key()) {
            let Some(id) = token.key_id.filter(|id| *id != kept) else { continue };
            let slots = Vec::from_iter(token.slots().filter(|slot| header.is_slot_of(*slot, id)));
            if !slots.is_empty() && !self.may_remove_own_key(&header, id) {
                continue;
            }
            for slot in slots {
                self.cryptsetup.remove_slot(slot, Some(key)).await?;
            }
            self.cryptsetup.remove_token(*number).await?;
        }
        Ok(())
    }

    /// On a shared volume, a key that this agent has not made may be in use by the other machine.
    fn may_remove_own_key(&self, header: &LuksHeader, id: KeyId) -> bool {
        let former = self.state.luks.former_own_keys.get(&self.volume().volume);
        former.is_some_and(|former| former.contains(&id)) || !may_be_shared(header, self.volume())
    }

    /// The first of these keys that opens a slot with its mark.
    async fn find_working_own_key(
        &self,
        header: &LuksHeader,
        folder: &OwnKeys,
        ids: impl IntoIterator<Item = KeyId>,
    ) -> Result<Option<(KeyId, u8, KeyFile)>, AgentError> {
        for id in ids {
            let Some(key) = folder.read(id, &self.round.keys).await else { continue };
            let key = self.round.keys.temporary(key.expose())?;
            for slot in header.slots_of(id) {
                if self.cryptsetup.opens(&key, Some(slot)).await? {
                    return Ok(Some((id, slot, key)));
                }
            }
        }
        Ok(None)
    }

    /// The folder of the volume's own keys. `None` if the volume has no place for them, or needs none.
    ///
    /// Swap has no place. Its key must not be on another volume: after a hibernation, swap holds the keys of all.
    async fn own_keys(&self, header: &LuksHeader) -> Option<OwnKeys> {
        let container =
            self.used().filter(|_| header.encrypts_all_data() && !self.is_opened_by_crypttab())?;
        OwnKeys::find_in(container, &self.round.dir.path, self.volume().volume).await
    }

    /// Whether this is a data volume with a key file in crypttab, as on a server. It needs no own key, so no folder is
    /// added to its data.
    fn is_opened_by_crypttab(&self) -> bool {
        !self.is_system() && !self.crypttab_key_files().is_empty()
    }
}
