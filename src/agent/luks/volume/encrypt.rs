//! Encryption in place. It starts only with a receipt, and then needs no server to finish.

use std::fs::{self, File};
use std::io::Write as _;

use super::VolumeWork;
use crate::error::AgentErrorKind::{Failed, Invalid};
use crate::error::{AgentError, at};
use crate::luks::cryptsetup::Unlocker;
use crate::luks::header::{read_part, volume_on};
use crate::luks::key_files::KeyFile;
use crate::luks::plain::{HEADER_BYTES, SECTOR_BYTES, check_is_unused, has_torn_header, head_digest};
use crate::state::{EncryptOrder, KeyStep};

/// The slot of the escrowed key. `cryptsetup` takes no other key until the encryption is finished.
const FIRST_SLOT: u8 = 0;

impl VolumeWork<'_> {
    /// Carries out the order to encrypt.
    pub(super) async fn encrypt(&mut self) -> Result<(), AgentError> {
        if !self.volume().has_reached(KeyStep::Started) {
            self.complete_header()?;
            if !self.volume().has_reached(KeyStep::Prepared)
                || volume_on(&self.cryptsetup.device)? != Some(self.volume().volume)
            {
                self.write_header().await?;
            }
            self.recovery_key().await?;
            self.test_key().await?;
            self.note_change();
            self.finish(KeyStep::Started)?;
        }
        if self.cryptsetup.header().await?.is_converting() {
            let key = self.recovery_key().await?;
            self.cryptsetup.finish_encryption(&key).await?;
        }
        // This is saved with the next step. After a crash before that, this function runs again.
        self.volume_mut().encrypt = None;
        Ok(())
    }

    /// Adds the key file or the passphrase that came with the order. It stays due until that has worked.
    pub(super) async fn add_new_key_file(&mut self) -> Result<(), AgentError> {
        let Some(path) = self.volume().new_key_file.clone() else { return Ok(()) };
        let volume = self.volume().volume;
        // After a restart the user needs the recovery key, and is then asked for a passphrase again.
        if path != self.round.keys.passphrase(volume) || path.exists() {
            fs::metadata(&path).map_err(at(&path))?;
            let key = KeyFile::from(path);
            if !self.cryptsetup.opens(&key, None).await? {
                let unlocker = self.unlocker().await?;
                self.cryptsetup.add_key(&unlocker, &key, None).await?;
                self.note_change();
            }
        }
        self.round.keys.forget_passphrase(volume);
        self.volume_mut().new_key_file = None;
        Ok(())
    }

    async fn write_header(&mut self) -> Result<(), AgentError> {
        let (device, volume) = (self.cryptsetup.device.clone(), self.volume().volume);
        let draft = self.cryptsetup.draft_header(volume);
        if draft.exists() {
            if self.order().head != Some(head_digest(&device)?) {
                return Err(Failed.because(format!(
                    "the device has changed since its encryption was interrupted, so the agent has stopped: \
                     continuing could destroy data. Do not write to the device, and do not delete {} yet. \
                     Follow \"If an interrupted encryption cannot continue\" in the manual",
                    draft.display()
                )));
            }
            fs::remove_file(&draft).map_err(at(&draft))?;
        }
        self.check_device().await?;
        self.check_user_gets_key()?;
        let not_started = |error: AgentError| {
            error.kind.because(format!(
                "encryption has not started, because the recovery key could not be escrowed: {error}"
            ))
        };
        let key = self.escrow_next(FIRST_SLOT).await.map_err(not_started)?;
        // Again, because the escrow may have waited for a node.
        self.check_device().await?;
        self.order().content.make_space(&device).map_err(at(&device))?;
        self.order().head = Some(head_digest(&device)?);
        self.finish(KeyStep::Prepared)?;
        self.cryptsetup.start_encryption(volume, &key, (self.next().id, FIRST_SLOT)).await
    }

    /// Refuses to begin if the user would have no key afterwards. Released scripts pass no key, so one is required only if
    /// the cluster has `may_change` set.
    fn check_user_gets_key(&self) -> Result<(), AgentError> {
        match &self.volume().new_key_file {
            Some(path) if !fs::metadata(path).is_ok_and(|file| file.len() > 0) => Err(Invalid.because(
                "encryption has not started, because the new key file is missing or the new passphrase was \
                 lost in a restart. Run `sudo strongroom agent encrypt` again, or cancel it with --cancel",
            )),
            None if self.state.may_change.is_some() => Err(Invalid.because(
                "encryption has not started, because you would have no key of your own to unlock the \
                 device. Run `sudo strongroom agent encrypt DEVICE` with --new-passphrase or --new-key-file \
                 FILE",
            )),
            _ => Ok(()),
        }
    }

    async fn check_device(&mut self) -> Result<(), AgentError> {
        let device = self.cryptsetup.device.clone();
        let EncryptOrder { content, .. } = self.order();
        if !content.is_on(&device).await? {
            return Err(Invalid.because(
                "the device has changed since its encryption was requested. Check that it is the right \
                 device, then run `sudo strongroom agent encrypt` again, or cancel it with --cancel",
            ));
        }
        check_is_unused(&device)?;
        content.check_has_space(&device)
    }

    /// Copies the header again if `cryptsetup` was killed while it copied it. Starting from the beginning would destroy
    /// data: the half-written header would be taken for the first data, and overwrite their only copy.
    fn complete_header(&self) -> Result<(), AgentError> {
        let (device, draft) = (&self.cryptsetup.device, self.cryptsetup.draft_header(self.volume().volume));
        if !draft.exists() {
            return Ok(());
        }
        let header = read_part(&draft, 0, HEADER_BYTES).map_err(at(&draft))?;
        let digest =
            self.volume().encrypt.as_ref().and_then(|order| order.head.as_deref()).unwrap_or_default();
        // The first sector has a checksum, which differs if somebody has gone on by hand.
        let first = read_part(device, 0, SECTOR_BYTES as u64).map_err(at(device))?;
        let has_begun = volume_on(device)?.is_some() && header.starts_with(&first);
        if !has_begun && !has_torn_header(device, &header, digest)? {
            return Ok(());
        }
        let mut file = File::options().write(true).open(device).map_err(at(device))?;
        file.write_all(&header).and_then(|()| file.sync_all()).map_err(at(device))?;
        fs::remove_file(&draft).map_err(at(&draft))
    }

    /// The only key of a half-encrypted volume. After a restart, a person must get it from the help desk.
    async fn recovery_key(&mut self) -> Result<KeyFile, AgentError> {
        if self.next_file().is_err()
            && let Unlocker::Key(given) = self.unlocker().await?
        {
            self.round.keys.keep(self.next().id, &given.read()?)?;
        }
        self.next_file()
    }

    fn order(&mut self) -> &mut EncryptOrder {
        self.volume_mut().encrypt.as_mut().expect("the caller has seen it")
    }
}
