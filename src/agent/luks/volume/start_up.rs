//! How a volume opens when the machine starts. A key that opens it for the agent may be of no use there.

use std::path::{Path, PathBuf};

use strongroom_values::words::{MachineType, Protector};

use super::VolumeWork;
use super::tpm::TpmSlot;
use crate::error::AgentError;
use crate::luks::header::{LuksHeader, LuksToken};
use crate::luks::key_files::KeyFile;
use crate::luks::program;
use crate::luks::report::{fact, machine_type};

/// The list of the files in the initramfs of the running kernel. It is empty if no program can list them.
struct Initramfs(String);

impl VolumeWork<'_> {
    /// Whether the machine starts without anybody typing a key of this volume. In doubt it does not.
    pub(super) async fn opens_by_itself(&self, header: &LuksHeader) -> Result<bool, AgentError> {
        if self.may_be_opened_by_grub().await {
            return Ok(false);
        }
        let (mut files, crypttab) = (self.key_files(), self.crypttab());
        let name_for = |file: &PathBuf| {
            crypttab.iter().find(|line| line.key_file == *file).map(|line| line.name.as_str())
        };
        let tries_tokens = crypttab.iter().all(|line| line.tries_tokens);
        let unlocker = if self.is_system() {
            let initramfs = Initramfs::list().await;
            files.retain(|file| initramfs.has_key_file(file, name_for(file)));
            self.try_files_and_tokens(files, header, |token| tries_tokens && initramfs.uses(token)).await?
        } else {
            // If a person has a key too, only crypttab can show that the volume opens without that person.
            let is_for_person =
                |(_, kind): &(u8, Protector)| !matches!(kind, Protector::Tpm | Protector::Other);
            let has_person = self.usual_slots(header).await?.iter().any(is_for_person);
            let mut outside = Vec::new();
            for file in files.into_iter().filter(|file| !has_person || name_for(file).is_some()) {
                match self.used() {
                    Some(used) if used.holds(&file).await != Some(false) => {}
                    _ => outside.push(file),
                }
            }
            let counts = tries_tokens && !(has_person && crypttab.is_empty());
            self.try_files_and_tokens(outside, header, |_| counts).await?
        };
        Ok(unlocker.is_some())
    }

    /// Whether the volume has a slot of the TPM with a PIN, and that PIN is asked for when the machine starts.
    pub(super) async fn opens_with_pin(&self, header: &LuksHeader) -> bool {
        let tries_tokens = self.crypttab().iter().all(|line| line.tries_tokens);
        if !tries_tokens || TpmSlot::all(header, true).await.is_empty() || self.may_be_opened_by_grub().await
        {
            return false;
        }
        !self.is_system() || Initramfs::list().await.has_tpm()
    }

    /// The slots for daily use, except those of the key files that the agent knows.
    async fn usual_slots(&self, header: &LuksHeader) -> Result<Vec<(u8, Protector)>, AgentError> {
        let mut keys = Vec::new();
        for content in self.key_files().into_iter().filter_map(|file| KeyFile::from(file).read().ok()) {
            keys.extend(self.try_secret(&content).await?);
        }
        let mut slots = Vec::new();
        for (slot, kind) in header.protectors().filter(|(_, kind)| *kind != Protector::RecoveryPassword) {
            let mut is_of_file = false;
            for key in keys.iter().filter(|_| kind == Protector::Password) {
                is_of_file = is_of_file || self.cryptsetup.opens(key, Some(slot)).await?;
            }
            slots.extend((!is_of_file).then_some((slot, kind)));
        }
        Ok(slots)
    }

    /// The slot of the passphrase, if nothing else starts the system. LUKS does not record who owns a slot. So if the
    /// volume has another unlock method, the passphrase may belong to another person or to a program.
    pub(super) async fn only_passphrase(&self, header: &LuksHeader) -> Result<Option<u8>, AgentError> {
        let count = header.protectors().filter(|(_, kind)| *kind != Protector::RecoveryPassword).count();
        let had_tpm = self.volume().luks.cannot_enrol_tpm
            || self.state.luks.enrolments.contains_key(&self.volume().volume);
        let kernel = std::fs::read_to_string("/proc/cmdline").unwrap_or_default();
        let has_key = ["luks.key=", "cryptkey="].iter().any(|option| kernel.contains(option));
        let is_typed =
            !has_key && self.is_system() && !had_tpm && self.crypttab().iter().all(|line| line.asks_person);
        Ok(match self.usual_slots(header).await?[..] {
            [(slot, Protector::Password)] if count == 1 && is_typed => Some(slot),
            _ => None,
        })
    }

    /// GRUB opens the volume of /boot, and only with a passphrase.
    async fn may_be_opened_by_grub(&self) -> bool {
        match self.used() {
            Some(used) => used.holds(Path::new("/boot")).await != Some(false),
            None => !self.round.knows_disks(),
        }
    }
}

impl Initramfs {
    /// Asks initramfs-tools, and then dracut.
    async fn list() -> Self {
        let image = format!("/boot/initrd.img-{}", fact("/proc/sys/kernel/osrelease"));
        let listed = match program::stdout(program::command("lsinitramfs").arg(&image)).await {
            Ok(listed) => listed,
            // Older versions do not find an image with Debian's name.
            Err(_) => {
                let image = Some(&image).filter(|image| Path::new(image).exists());
                program::stdout(program::command("lsinitrd").args(image)).await.unwrap_or_default()
            }
        };
        Self(String::from_utf8_lossy(&listed).into_owned())
    }

    /// dracut copies a key file to the same path. initramfs-tools calls it by the `name` of its line in crypttab.
    fn has_key_file(&self, file: &Path, name: Option<&str>) -> bool {
        let file = std::path::absolute(file).unwrap_or_default();
        let copy = name.map(|name| PathBuf::from(format!("/cryptroot/keyfiles/{name}.key")));
        self.paths().any(|path| path == file || Some(path) == copy)
    }

    /// At the boot prompt the keyring is empty, and a laptop may not reach the server of clevis.
    fn uses(&self, token: &LuksToken) -> bool {
        match token.kind.as_str() {
            "clevis" => self.has("clevis-decrypt") && machine_type() != MachineType::Portable,
            _ => TpmSlot::is_in(token) && self.has_tpm(),
        }
    }

    /// With this plugin, systemd tries the TPM even if crypttab does not name it.
    fn has_tpm(&self) -> bool {
        self.has("systemd-cryptsetup") && self.has("libcryptsetup-token-systemd-tpm2.so")
    }

    fn has(&self, name: &str) -> bool {
        self.paths().any(|path| path.ends_with(name))
    }

    /// Each line ends with a path. dracut prints more before it.
    fn paths(&self) -> impl Iterator<Item = PathBuf> {
        self.0.lines().filter_map(|line| line.split_whitespace().last()).map(|path| Path::new("/").join(path))
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn only_what_the_initramfs_has_opens_the_system_volume() {
        let tpm = json!({"type": "systemd-tpm2", "keyslots": ["1"], "tpm2-pcrs": [7]});
        let (tpm, key) = (serde_json::from_value(tpm).unwrap(), Path::new("/etc/keys/root"));
        let file = "-rw-r--r--   1 root     root        18680 Jan  5 10:00";
        let plugin = format!("{file} usr/lib64/cryptsetup/libcryptsetup-token-systemd-tpm2.so");
        let dracut = format!("{file} usr/lib/systemd/systemd-cryptsetup\n{plugin}\n{file} etc/keys/root");
        for (listed, expected) in [
            ("", [false; 3]),
            ("usr/sbin/cryptsetup\ncryptroot/keyfiles/swap.key\netc/keys/root.old", [false; 3]),
            ("cryptroot/keyfiles/sda3_crypt.key", [false, false, true]),
            (&plugin, [false; 3]),
            (&dracut, [true; 3]),
        ] {
            let image = Initramfs(listed.to_owned());
            let found = [
                image.uses(&tpm),
                image.has_key_file(key, None),
                image.has_key_file(key, Some("sda3_crypt")),
            ];
            assert_eq!(found, expected, "{listed}");
        }
    }
}
