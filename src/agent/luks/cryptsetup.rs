//! The calls of `cryptsetup`. Keys reach it as files in memory, never as arguments.

use std::path::PathBuf;
use std::time::Duration;

use rustix::process::geteuid;
use strongroom_values::ids::KeyId;
use tokio::process::Command;
use uuid::Uuid;

use super::header::{LuksHeader, LuksToken, iterations_of};
use super::key_files::{KeyFile, KeyFiles};
use super::luks1::Luks1;
use super::plain::{RESERVED_BYTES, is_in_use};
use super::program::{self, checked, run, run_within, stdout};
use crate::error::AgentErrorKind::Failed;
use crate::error::{AgentError, at};
use crate::state::StateDir;

/// The exit code for a key that opens nothing.
const WRONG_KEY: i32 = 2;

/// `cryptsetup` for one device.
pub(super) struct Cryptsetup<'a> {
    pub device: PathBuf,
    pub dir: &'a StateDir,
    pub keys: &'a KeyFiles,
}

/// Something that opens a volume, and so authorises a new key.
pub(super) enum Unlocker {
    Key(KeyFile),
    /// The number of a token that needs no person.
    Token(u8),
}

/// Whether a `cryptsetup` is installed that can do all that the agent asks: 2.6 or later. Escrow and rotation need
/// only 2.4.
pub async fn has_cryptsetup() -> bool {
    let output = stdout(program::command("cryptsetup").arg("--version")).await.unwrap_or_default();
    String::from_utf8_lossy(&output)
        .split([' ', '.'])
        .filter_map(|number| number.parse::<u32>().ok())
        .ge([2, 6])
}

impl Cryptsetup<'_> {
    pub async fn header(&self) -> Result<LuksHeader, AgentError> {
        if let Some(luks1) = self.luks1()? {
            return luks1.header();
        }
        let json = stdout(&mut self.command("luksDump --dump-json-metadata")?).await?;
        serde_json::from_slice(&json).map_err(|error| {
            Failed.because(format!(
                "the agent cannot read cryptsetup's description of this encrypted disk, and skips the disk. \
                 Run `sudo cryptsetup luksDump` on the device: if it lists the key slots, report this as a \
                 bug in Strongroom; if it fails, the disk's encryption header may be damaged, so back up \
                 the data before you restart (details: {error})"
            ))
        })
    }

    /// Whether `key` opens `slot`, or else any slot. Nothing is mapped.
    pub async fn opens(&self, key: &KeyFile, slot: Option<u8>) -> Result<bool, AgentError> {
        // Without these flags, a TPM or the kernel's keyring would open the volume, and any key would pass.
        let mut command =
            self.command("open --test-passphrase --disable-external-tokens --token-type=none")?;
        command.arg("--key-file").arg(&key.path).args(slot.map(|slot| format!("--key-slot={slot}")));
        let output = run(&mut command).await?;
        if output.status.code() == Some(WRONG_KEY) {
            Ok(false)
        } else {
            checked(output, &command).map(|_| true)
        }
    }

    pub async fn token_opens(&self, token: u8) -> Result<bool, AgentError> {
        Ok(run(&mut self.command(&format!("open --test-passphrase --token-only --token-id={token}"))?)
            .await?
            .status
            .success())
    }

    /// Adds `key`. With `ours`, it is a key of the agent, and goes into that slot. Otherwise it is a user's key and gets a
    /// slow hash. That is PBKDF2 if a passphrase has it, so that GRUB accepts the new key too.
    pub async fn add_key(
        &self,
        by: &Unlocker,
        key: &KeyFile,
        ours: Option<(KeyId, u8)>,
    ) -> Result<(), AgentError> {
        let flags = match ours {
            Some(ours) => slot_flags(ours),
            None if self.header().await?.has_pbkdf2_passphrase() => "--pbkdf=pbkdf2 --hash=sha256".to_owned(),
            None => String::new(),
        };
        let mut command = self.command(&format!("luksAddKey {flags}"))?;
        match by {
            Unlocker::Key(old) => command.arg("--key-file").arg(&old.path),
            Unlocker::Token(token) => command.arg(format!("--token-id={token}")),
        };
        stdout(command.arg(&key.path)).await.map(drop)
    }

    /// Removes `slot`. With `remaining`, `cryptsetup` first checks that this key opens another slot. Without, it
    /// would remove even the last one: the caller must just have proved another.
    pub async fn remove_slot(&self, slot: u8, remaining: Option<&KeyFile>) -> Result<(), AgentError> {
        let mut command = self.command("luksKillSlot")?;
        if let Some(key) = remaining {
            command.arg("--key-file").arg(&key.path);
        }
        stdout(command.arg(slot.to_string())).await.map(drop)
    }

    /// Writes the token of one of the agent's keys, and removes any other token for that key.
    pub async fn put_token(&self, token: LuksToken) -> Result<(), AgentError> {
        let header = self.header().await?;
        let known = Vec::from_iter(header.tokens.iter().filter(|(_, known)| known.key_id == token.key_id));
        let kept = known.iter().find(|(_, known)| **known == token).map(|(number, _)| **number);
        // cryptsetup 2.4 replaces no token. The new one comes first, so that the slot is never without one.
        match (kept, self.luks1()?) {
            (Some(_), _) => {}
            (None, Some(luks1)) => luks1.set_token(None, Some(token))?,
            (None, None) => {
                let json = self.keys.temporary(&serde_json::to_vec(&token).expect("names and numbers"))?;
                stdout(self.command("token import")?.arg("--json-file").arg(&json.path)).await?;
            }
        }
        for (number, _) in known.into_iter().filter(|(number, _)| Some(**number) != kept) {
            self.remove_token(*number).await?;
        }
        Ok(())
    }

    pub async fn remove_token(&self, token: u8) -> Result<(), AgentError> {
        match self.luks1()? {
            Some(luks1) => luks1.set_token(Some(token), None),
            None => stdout(&mut self.command(&format!("token remove --token-id={token}"))?).await.map(drop),
        }
    }

    /// Makes the header in the [draft](Self::draft_header), moves the first data to the end of the device, and
    /// copies the header into their place. The device must not be in use.
    pub async fn start_encryption(
        &self,
        volume: Uuid,
        key: &KeyFile,
        ours: (KeyId, u8),
    ) -> Result<(), AgentError> {
        let mut command = self.command(&format!(
            "reencrypt --encrypt --init-only --force-offline-reencrypt --type=luks2 --cipher=aes-xts-plain64 \
             --key-size=512 --uuid={volume} --reduce-device-size={RESERVED_BYTES} {}",
            slot_flags(ours)
        ))?;
        stdout(command.arg("--key-file").arg(&key.path)).await.map(drop)
    }

    /// The file in which `cryptsetup` makes the header of a new volume.
    pub fn draft_header(&self, volume: Uuid) -> PathBuf {
        self.dir.path.join(format!("LUKS2-temp-{volume}.new"))
    }

    /// Encrypts the rest of the device, however long that takes.
    pub async fn finish_encryption(&self, key: &KeyFile) -> Result<(), AgentError> {
        // Completes the piece that was being written at a crash, which may be the last.
        stdout(self.command("repair")?.arg("--key-file").arg(&key.path)).await?;
        if !self.header().await?.is_converting() {
            return Ok(());
        }
        let mut command = self.command("reencrypt --resume-only")?;
        // Somebody may have opened the half-encrypted volume. `cryptsetup` then finds the mapping and works online.
        command
            .arg("--key-file")
            .arg(&key.path)
            .args((!is_in_use(&self.device)?).then_some("--force-offline-reencrypt"));
        checked(run_within(Duration::MAX, &mut command).await?, &command).map(drop)
    }

    /// A command for a program that may change the header. Its standard input is the lock file. So if it outlives a killed
    /// agent, the next agent waits for it.
    pub fn locked(&self, program: &str) -> Result<Command, AgentError> {
        let mut command = program::command(program);
        command.stdin(self.dir.lock.try_clone().map_err(at(&self.dir.path))?).current_dir(&self.dir.path);
        Ok(command)
    }

    fn command(&self, words: &str) -> Result<Command, AgentError> {
        let mut command = self.locked("cryptsetup")?;
        // Some of cryptsetup's locks are in /run/cryptsetup, which only root may use. A user's image file is protected by
        // the agent's own lock. A real disk always keeps both.
        let is_users_file = !geteuid().is_root() && self.device.is_file();
        command.args(words.split_whitespace()).args(is_users_file.then_some("--disable-locks"));
        command.arg("--batch-mode").arg(&self.device);
        Ok(command)
    }

    fn luks1(&self) -> Result<Option<Luks1>, AgentError> {
        Luks1::on(&self.device, &self.dir.path)
    }
}

fn slot_flags((key_id, slot): (KeyId, u8)) -> String {
    format!(
        "--key-slot={slot} --pbkdf=pbkdf2 --hash=sha256 --pbkdf-force-iterations={}",
        iterations_of(key_id)
    )
}
