//! The slots that `systemd-cryptenroll` has sealed to the TPM: whether they still open, and how they are made again.

use std::ffi::OsStr;
use std::os::unix::ffi::OsStrExt as _;

use serde_json::Value;
use strongroom_dialog::Topic;
use strongroom_util::shell;
use strongroom_values::secret::Secret;
use strongroom_values::words::Protector;

use super::{VolumeWork, kill_switch};
use crate::error::AgentError;
use crate::error::AgentErrorKind::Failed;
use crate::luks::cryptsetup::has_cryptsetup;
use crate::luks::header::{LuksHeader, LuksToken};
use crate::luks::key_files::KeyFile;
use crate::luks::program;
use crate::luks::state::Enrolment;

/// The registers that are the same in the running system as at the boot prompt. New versions of systemd extend 9
/// after the disk is open.
const STEADY_REGISTERS: [u64; 12] = [0, 1, 2, 3, 4, 5, 6, 7, 8, 12, 13, 14];

/// A TPM slot that the agent can test and enrol again.
pub(super) struct TpmSlot {
    token: u8,
    slot: u8,
    registers: Vec<u64>,
    needs_pin: bool,
}

impl TpmSlot {
    /// The slots with or without a PIN. Systems with a `cryptsetup` before 2.6 lack the means to try or to enrol one.
    pub async fn all(header: &LuksHeader, needs_pin: bool) -> Vec<Self> {
        let slots = header.tokens.iter().filter_map(|(number, token)| Self::of(*number, token));
        let slots = Vec::from_iter(slots.filter(|slot| slot.needs_pin == needs_pin));
        if slots.is_empty() || has_cryptsetup().await { slots } else { Vec::new() }
    }

    pub fn is_in(token: &LuksToken) -> bool {
        Self::of(0, token).is_some()
    }

    /// `None` if the agent cannot test or recreate the token's slot. That includes a signed policy, because a new slot
    /// without it would be weaker.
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
    /// Finds out whether the TPM refuses, or an enrolment has left it no slot. A slot with a PIN is not tried: wrong PINs
    /// lock a TPM.
    pub(super) async fn test_tpm(&mut self) -> Result<(), AgentError> {
        let header = self.cryptsetup.header().await?;
        let slots = TpmSlot::all(&header, false).await;
        let mut refuses = !slots.is_empty();
        for slot in &slots {
            refuses = refuses && !self.cryptsetup.token_opens(slot.token).await?;
        }
        refuses |= self.enrolment().is_some() && !self.has_tpm_slot(&header);
        let luks = self.luks();
        luks.tpm_refuses = refuses;
        luks.cannot_enrol_tpm &= refuses || luks.recovery.is_some();
        Ok(())
    }

    /// The question for a TPM that refuses. A slot that had a PIN must get one again.
    pub(super) fn tpm_topic(&self) -> Topic {
        let had_pin = self.enrolment().is_some_and(|enrolment| enrolment.needs_pin);
        if had_pin { Topic::EnrolTpmWithPin } else { Topic::EnrolTpm }
    }

    /// Seals a new slot to the same registers as they are now, and removes the old ones. `by` opens another slot.
    pub(super) async fn enrol_tpm(&mut self, by: &KeyFile, pin: Option<&Secret>) -> Result<(), AgentError> {
        let (header, needs_pin) = (self.cryptsetup.header().await?, pin.is_some());
        let old = TpmSlot::all(&header, needs_pin).await;
        self.remove_tpm_slots(&[], None).await?;
        let lost = self.enrolment().filter(|lost| lost.needs_pin == needs_pin).map(|lost| &lost.registers);
        let registers = old.last().map(|newest| &newest.registers).or(lost).cloned();
        let registers = registers.ok_or_else(|| {
            Failed.because(format!(
                "the volume is no longer set up to unlock with the TPM, so the agent has nothing to renew. \
                 To set that up again, run `sudo systemd-cryptenroll --tpm2-device=auto --tpm2-pcrs=7{} {}`",
                if needs_pin { " --tpm2-with-pin=yes" } else { "" },
                shell::word(self.cryptsetup.device.display())
            ))
        })?;
        let mut enrolment = Enrolment { registers: registers.clone(), needs_pin, old: Vec::new() };
        for TpmSlot { slot, .. } in &old {
            enrolment.old.extend(header.slot_digest(&self.cryptsetup.device, *slot)?);
        }
        // Without this note, a crash could leave the old slot for ever, or remove it without a trace.
        self.state.luks.enrolments.insert(self.volume().volume, enrolment);
        self.try_to_save();
        self.seal(by, &registers, pin).await?;
        kill_switch("tpm-enrolled");
        // systemd does nothing while a slot has the same policy, even if the PIN or the TPM is another.
        if TpmSlot::all(&self.cryptsetup.header().await?, needs_pin).await.len() == old.len() {
            self.remove_tpm_slots(&old, Some(by)).await?;
            self.seal(by, &registers, pin).await?;
        }
        self.finish_enrolment(Some(by)).await?;
        self.test_tpm().await?;
        if self.enrolment().is_some() || (!needs_pin && self.volume().luks.tpm_refuses) {
            return Err(Failed.because(
                "the TPM was enrolled again, but still does not open the disk. Check the TPM in the \
                 firmware settings, and use a passphrase until it works",
            ));
        }
        Ok(())
    }

    /// Removes the old slots of an enrolment if it has made a new one. Its note stays while the TPM has no slot.
    pub(super) async fn finish_enrolment(&mut self, by: Option<&KeyFile>) -> Result<(), AgentError> {
        let Some(enrolment) = self.enrolment() else { return Ok(()) };
        let header = self.cryptsetup.header().await?;
        let (mut old, mut has_new) = (Vec::new(), false);
        for slot in TpmSlot::all(&header, enrolment.needs_pin).await {
            match header.slot_digest(&self.cryptsetup.device, slot.slot)? {
                Some(digest) if enrolment.old.contains(&digest) => old.push(slot),
                _ => has_new = true,
            }
        }
        self.remove_tpm_slots(if has_new { &old } else { &[] }, by).await?;
        if has_new {
            self.note_change();
        }
        if self.has_tpm_slot(&header) {
            let volume = self.volume().volume;
            self.state.luks.enrolments.remove(&volume);
        }
        Ok(())
    }

    /// Also removes the tokens that a crash has left without a slot.
    async fn remove_tpm_slots(&self, slots: &[TpmSlot], by: Option<&KeyFile>) -> Result<(), AgentError> {
        for TpmSlot { slot, .. } in slots {
            self.cryptsetup.remove_slot(*slot, by).await?;
            kill_switch("tpm-cleared");
        }
        for (number, token) in &self.cryptsetup.header().await?.tokens {
            if token.kind == "systemd-tpm2" && token.slots().next().is_none() {
                self.cryptsetup.remove_token(*number).await?;
            }
        }
        Ok(())
    }

    /// Whether the volume has a slot of the kind that is being enrolled. One that was made by hand counts too.
    fn has_tpm_slot(&self, header: &LuksHeader) -> bool {
        let kind = if self.tpm_topic() == Topic::EnrolTpm { Protector::Tpm } else { Protector::TpmPin };
        header.slots_with(kind).next().is_some()
    }

    fn enrolment(&self) -> Option<&Enrolment> {
        self.state.luks.enrolments.get(&self.volume().volume)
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
            ("tpm2-pcrs", json!([7, 9]), None),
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
