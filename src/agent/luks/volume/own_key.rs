//! The agent's own key, with which a rotation needs nobody. It is never escrowed.
//!
//! A volume has one. It is replaced with each recovery key, so a copy of the machine does not keep it for long. No
//! step needs a node, and each can be repeated.

use strongroom_domain::compliance::words::VolumeKind;
use strongroom_domain::ids::KeyId;
use uuid::Uuid;

use super::{VolumeWork, kill_switch};
use crate::error::AgentError;
use crate::error::AgentErrorKind::{Failed, Invalid};
use crate::luks::cryptsetup::Unlocker;
use crate::luks::header::{LuksHeader, LuksToken};
use crate::luks::key_files::{KeyFile, random_key};
use crate::luks::own_keys::OwnKeys;

impl VolumeWork<'_> {
    /// Adds the own key, or says why the volume can have none.
    pub async fn take_over(&mut self) -> Result<(), AgentError> {
        let header = self.cryptsetup.header().await?;
        header.check_may_change()?;
        if self.own_keys(&header).await.is_none() && !self.is_opened_by_crypttab() {
            return Err(Invalid.because(
                "the agent keeps its own key only inside the encrypted volume, and finds no folder there that only \
                 root can write to; mount the volume",
            ));
        }
        self.unlocker().await?;
        self.keep_own_key().await?;
        if self.volume().luks.own_key.is_none() && !self.is_opened_by_crypttab() {
            return Err(Failed.because("the agent needs two free key slots"));
        }
        Ok(())
    }

    /// Sees to it that the volume has one own key, if that is possible without a person.
    pub(super) async fn keep_own_key(&mut self) -> Result<(), AgentError> {
        let header = self.cryptsetup.header().await?;
        let folder = self.own_keys(&header).await.filter(|_| header.check_may_change().is_ok());
        let Some(folder) = folder else {
            self.luks().own_key = None;
            return Ok(());
        };
        let known = self.volume().luks.own_key;
        let (id, slot, key) = match self.opening_own_key(&header, &folder, known).await? {
            Some(own) => own,
            None => {
                self.luks().own_key = None;
                // The last free slot is for the next recovery key, unless an older own key gives one back.
                let has_room = header.free_slots().count() > 1 || header.agent_keys(true).next().is_some();
                let slot = header.free_slots().next().filter(|_| has_room);
                let (Some(slot), Some(unlocker)) = (slot, self.silent_unlocker(&header).await?) else {
                    return Ok(());
                };
                self.add_own_key(&folder, &unlocker, slot)
                    .await
                    .inspect_err(|_| self.luks().own_key = None)?
            }
        };
        self.cryptsetup.put_token(LuksToken::own_key(slot, id)).await?;
        kill_switch("own-key-named");
        self.remove_own_keys_but(id, &key, &folder).await
    }

    /// Any own key that opens the volume. After a crash, the state may not name it.
    pub(super) async fn any_own_key(&self, header: &LuksHeader) -> Result<Option<KeyFile>, AgentError> {
        let Some(folder) = self.own_keys(header).await else { return Ok(None) };
        Ok(self.opening_own_key(header, &folder, folder.ids()).await?.map(|(_, _, key)| key))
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
        folder.write(id, &key)?;
        kill_switch("own-key-written");
        self.cryptsetup
            .add_key(by, &self.round.keys.temporary(key.expose())?, Some((id, slot)))
            .await
            .inspect_err(|_| drop(folder.remove(id)))?;
        kill_switch("own-key-added");
        tracing::info!(device = %self.cryptsetup.device.display(), slot, "added the agent's own key");
        let added = self.opening_own_key(&self.cryptsetup.header().await?, folder, [id]).await?;
        added.ok_or_else(|| Failed.because("the agent's own key does not open the volume"))
    }

    /// A slot goes before its token and its file, either of which tells it.
    async fn remove_own_keys_but(
        &self,
        kept: KeyId,
        key: &KeyFile,
        folder: &OwnKeys,
    ) -> Result<(), AgentError> {
        for id in folder.ids().into_iter().filter(|id| *id != kept) {
            let header = self.cryptsetup.header().await?;
            if let Some((_, slot, _)) = self.opening_own_key(&header, folder, [id]).await? {
                self.cryptsetup.remove_slot(slot, Some(key)).await?;
                kill_switch("own-key-removed");
            }
            folder.remove(id)?;
        }
        let header = self.cryptsetup.header().await?;
        for (number, token) in header.tokens.iter().filter(|(_, token)| token.is_of_own_key()) {
            let Some(id) = token.key_id.filter(|id| *id != kept) else { continue };
            for slot in token.slots().filter(|slot| header.is_slot_of(*slot, id)) {
                self.cryptsetup.remove_slot(slot, Some(key)).await?;
            }
            self.cryptsetup.remove_token(*number).await?;
        }
        Ok(())
    }

    /// The first of these keys that opens a slot with its mark.
    async fn opening_own_key(
        &self,
        header: &LuksHeader,
        folder: &OwnKeys,
        ids: impl IntoIterator<Item = KeyId>,
    ) -> Result<Option<(KeyId, u8, KeyFile)>, AgentError> {
        for (id, key) in ids.into_iter().filter_map(|id| Some((id, folder.read(id)?))) {
            let key = self.round.keys.temporary(key.expose())?;
            for slot in header.slots_of(id) {
                if self.cryptsetup.opens(&key, Some(slot)).await? {
                    return Ok(Some((id, slot, key)));
                }
            }
        }
        Ok(None)
    }

    /// `None` if the volume has no place for the key, or no need of one.
    async fn own_keys(&self, header: &LuksHeader) -> Option<OwnKeys> {
        let mut shelter = self.used().filter(|_| header.hides_all_data() && !self.is_opened_by_crypttab())?;
        // Swap has no files, and holds nothing that the system does not know.
        if shelter.has_only_swap() {
            shelter = self.round.used().find(|used| used.kind == VolumeKind::Os && used.is_luks)?;
            self.round.cryptsetup(&shelter.device).header().await.ok().filter(LuksHeader::hides_all_data)?;
        }
        OwnKeys::in_shelter(shelter, &self.round.dir.path, self.volume().volume).await
    }

    /// The data volume of a server has its key file for good, and gets no folder among its data.
    fn is_opened_by_crypttab(&self) -> bool {
        !self.is_system() && !self.crypttab_key_files().is_empty()
    }
}
