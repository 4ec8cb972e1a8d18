//! The slots that `systemd-cryptenroll` has sealed to the TPM: whether they still open, and how they are made again.

use std::ffi::OsStr;
use std::os::unix::ffi::OsStrExt as _;

use serde_json::Value;
use strongroom_domain::secret::Secret;

use super::{VolumeWork, kill_switch};
use crate::error::AgentError;
use crate::error::AgentErrorKind::Failed;
use crate::luks::header::{LuksHeader, LuksToken};
use crate::luks::key_files::KeyFile;
use crate::luks::program;

/// The registers that are the same in the running system as at the boot prompt.
const STEADY_REGISTERS: [u64; 13] = [0, 1, 2, 3, 4, 5, 6, 7, 8, 9, 12, 13, 14];

/// A slot of the TPM that the agent can judge and make again.
pub(super) struct TpmSlot {
    token: u8,
    slot: u8,
    registers: Vec<u64>,
    needs_pin: bool,
}

impl TpmSlot {
    /// The slots with or without a PIN.
    pub fn all(header: &LuksHeader, needs_pin: bool) -> Vec<Self> {
        let slots = header.tokens.iter().filter_map(|(number, token)| Self::of(*number, token));
        slots.filter(|slot| slot.needs_pin == needs_pin).collect()
    }

    pub fn is_in(token: &LuksToken) -> bool {
        Self::of(0, token).is_some()
    }

    /// `None` for a signed policy too: a slot that is made again without it would be weaker.
    fn of(number: u8, token: &LuksToken) -> Option<Self> {
        let has = |field| token.rest.get(field).is_some_and(|value| *value != false && !value.is_null());
        if token.kind != "systemd-tpm2" || has("tpm2_pubkey") || has("tpm2_pcrlock") {
            return None;
        }
        let steady = |register: &Value| register.as_u64().filter(|number| STEADY_REGISTERS.contains(number));
        let registers = token.rest.get("tpm2-pcrs")?.as_array()?.iter().map(steady).collect::<Option<_>>()?;
        Some(Self { token: number, slot: token.slots().next()?, registers, needs_pin: token.needs_pin() })
    }
}

impl VolumeWork<'_> {
    /// Finds out whether the TPM refuses. A slot with a PIN is not tried: wrong PINs lock a TPM.
    pub(super) async fn test_tpm(&mut self) -> Result<(), AgentError> {
        let slots = TpmSlot::all(&self.cryptsetup.header().await?, false);
        let mut refuses = !slots.is_empty();
        for slot in &slots {
            refuses = refuses && !self.cryptsetup.token_opens(slot.token).await?;
        }
        let luks = self.luks();
        luks.tpm_refuses = refuses;
        luks.cannot_enrol_tpm &= refuses || luks.recovery.is_some();
        Ok(())
    }

    /// Seals a new slot to the same registers as they are now, and removes the old ones. `by` opens another slot.
    pub(super) async fn enrol_tpm(&mut self, by: &KeyFile, pin: Option<&Secret>) -> Result<(), AgentError> {
        let count = async |work: &Self| {
            Ok::<_, AgentError>(TpmSlot::all(&work.cryptsetup.header().await?, pin.is_some()).len())
        };
        let old = TpmSlot::all(&self.cryptsetup.header().await?, pin.is_some());
        let newest =
            old.last().ok_or_else(|| Failed.because("the volume has no slot of the TPM any more"))?;
        self.seal(by, &newest.registers, pin).await?;
        kill_switch("tpm-enrolled");
        let is_added = count(self).await? > old.len();
        for TpmSlot { token, slot, .. } in &old {
            self.cryptsetup.remove_slot(*slot, Some(by)).await?;
            self.cryptsetup.remove_token(*token).await?;
        }
        kill_switch("tpm-cleared");
        // systemd does nothing while a slot has the same policy, even if the PIN or the TPM is another.
        if !is_added {
            self.seal(by, &newest.registers, pin).await?;
        }
        self.test_tpm().await?;
        if count(self).await? == 0 || (pin.is_none() && self.volume().luks.tpm_refuses) {
            return Err(Failed.because("the TPM was enrolled again, but does not open the disk"));
        }
        Ok(())
    }

    async fn seal(&self, by: &KeyFile, registers: &[u64], pin: Option<&Secret>) -> Result<(), AgentError> {
        let registers = Vec::from_iter(registers.iter().map(u64::to_string)).join("+");
        let mut command = self.cryptsetup.locked("systemd-cryptenroll")?;
        command
            .args(["--tpm2-device=auto", &format!("--tpm2-pcrs={registers}"), "--unlock-key-file"])
            .arg(&by.path);
        if let Some(pin) = pin {
            command.arg("--tpm2-with-pin=yes").env("NEWPIN", OsStr::from_bytes(pin.expose()));
        }
        program::stdout(command.arg(&self.cryptsetup.device)).await.map(drop)
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn only_a_policy_that_the_running_system_can_meet_is_judged() {
        for (field, value, registers) in [
            ("tpm2-pcrs", json!([0, 7]), Some(vec![0, 7])),
            ("tpm2-pcrs", json!([]), Some(vec![])),
            ("tpm2-pcrs", json!([7, 15]), None),
            ("tpm2_pcrlock", json!(false), Some(vec![7])),
            ("tpm2_pcrlock", json!(true), None),
            ("tpm2_pubkey", json!("a key"), None),
            ("keyslots", json!([]), None),
        ] {
            let mut token = json!({"type": "systemd-tpm2", "keyslots": ["1"], "tpm2-pcrs": [7]});
            token[field] = value;
            let slot = TpmSlot::of(0, &serde_json::from_value(token.clone()).unwrap());
            assert_eq!(slot.map(|slot| slot.registers), registers, "{token}");
        }
    }
}
