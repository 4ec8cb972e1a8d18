//! Tries the agent's calls, and prints each with its result code. All calls run on a scratch volume. Only calls that read
//! run on the real volumes.

use std::thread::sleep;
use std::time::Duration;

use strongroom_dialog::Typed;
use strongroom_values::words::{Conversion, Protection, TpmState, VolumeKind};
use uuid::Uuid;

use super::codes::cause;
use super::policy::{Policies, READ_VALUES};
use super::volume::Volume;
use super::{Drive, Fault, MachineFacts, Outputs, Value, Windows};
use crate::AgentError;
use crate::AgentErrorKind::{Failed, Invalid};

/// The self-test polls the encryption at this interval, for two minutes in all.
const POLL_INTERVAL: Duration = Duration::from_millis(500);
const POLLS_MAX: u32 = 240;

/// Prints what the agent reads of this computer and of each real drive. It changes nothing, and prints no secret.
pub fn print_drives(windows: &impl Windows, print: impl Fn(&str)) {
    print(&format!("TPM: {}", windows.tpm()));
    print(&format!("a restart is pending: {}", windows.is_restart_pending()));
    print(&format!(
        "other disk encryption: {}",
        windows.other_encryption().unwrap_or_else(|| "none".to_owned())
    ));
    for (key, names) in READ_VALUES {
        let set =
            names.split_whitespace().filter_map(|name| Some((name, windows.registry_number(key, name)?)));
        set.for_each(|(name, number)| print(&format!(r"{key}\{name} = {number}")));
    }
    let drives = windows.drives().inspect_err(|Fault(code)| {
        print(
            format!("{code:#010X} Win32_EncryptableVolume {}", cause(*code).unwrap_or_default()).trim_end(),
        );
    });
    let windows = &Printing { windows, print: &print };
    for drive in drives.iter().flatten().filter(|drive| !drive.is_virtual) {
        let other = if drive.has_other_windows { ", which may hold another Windows" } else { "" };
        print(&format!(
            "{} {} drive {}{other}",
            drive.letter.as_deref().unwrap_or("-"),
            drive.kind,
            drive.id
        ));
        // Each call prints its own failure.
        let volume = Volume { windows, drive };
        for id in volume.facts().map(|facts| facts.passwords()).unwrap_or_default() {
            let _ = (volume.password(id), volume.package(id));
        }
        if drive.kind == VolumeKind::Os {
            let _ = (volume.suspend_count(), volume.secure_boot_binding());
        }
    }
}

/// Encrypts the empty virtual `drive`, rotates its password, and unlocks it with the new one. No secret is printed.
///
/// # Errors
/// The first call that failed, or a result that contradicts Windows' documentation.
pub fn self_test(windows: &impl Windows, drive: &Drive, print: impl Fn(&str)) -> Result<(), AgentError> {
    let volume = Volume { windows: &Printing { windows, print }, drive };
    let facts = volume.facts()?;
    if !drive.is_virtual || facts.conversion != Conversion::Decrypted || !facts.protectors.is_empty() {
        return Err(Invalid.because(
            "the self-test stopped, because its test disk is not a new virtual disk. Run it again",
        ));
    }
    // The agent ignores a failure of this call too.
    let _ = volume.prepare();
    let old = volume.add_password()?;
    let old_password = volume.password(old)?;
    // Group policy may forbid these, and automatic unlocking needs a protected system volume. The rest needs neither.
    let _ = volume.add_passphrase(&Typed(format!("Aa1-{}", Uuid::new_v4())));
    if let Ok(key) = volume.add_external_key() {
        volume.enable_auto_unlock(key).map_or(Ok(()), |()| volume.disable_auto_unlock())?;
        volume.delete(key)?;
    }
    let policies = Policies { windows, cluster: &Default::default(), may_change: None };
    volume.encrypt(
        policies.method(drive.kind),
        policies.used_space_only(drive.kind).unwrap_or(true),
        false,
    )?;
    volume.enable_protectors()?;
    let silent = Volume { windows, drive };
    for _ in 0..POLLS_MAX {
        if silent.protection()? == Protection::On {
            break;
        }
        sleep(POLL_INTERVAL);
    }
    let facts = volume.facts()?;
    check(facts.protection == Protection::On, "the volume is not protected after two minutes")?;
    check(facts.passwords() == [old], "the volume does not list exactly the password that was added")?;
    volume.package(old)?;
    check(volume.suspend_count() == 0, "a protected volume has a count of restarts")?;

    let new = volume.add_password()?;
    let new_password = volume.password(new)?;
    volume.delete(old)?;
    volume.lock()?;
    check(volume.facts()?.protection == Protection::Unknown, "a locked volume does not show as locked")?;
    check(volume.unlock(&old_password).is_err(), "the removed password still unlocks the volume")?;
    volume.unlock(&new_password)?;
    check(volume.protection()? == Protection::On, "the new password has not unlocked the volume")
}

fn check(holds: bool, otherwise: &str) -> Result<(), AgentError> {
    let advice = "Do not deploy the agent to computers like this one, and report the output as a bug";
    if holds { Ok(()) } else { Err(Failed.because(format!("the self-test failed: {otherwise}. {advice}"))) }
}

struct Printing<'a, W, P> {
    windows: &'a W,
    print: P,
}

impl<W: Windows, P: Fn(&str)> Windows for Printing<'_, W, P> {
    fn call(&self, drive: &Drive, method: &str, inputs: &[(&str, Value)]) -> Result<Outputs, Fault> {
        let answer = self.windows.call(drive, method, inputs);
        let code = answer.as_ref().map_or_else(|Fault(code)| *code, |_| 0);
        let shown = |(name, value): (&String, &Value)| match value {
            Value::Number(number) => format!("{name}={number}"),
            Value::Flag(flag) => format!("{name}={flag}"),
            Value::Text(_) | Value::Texts(_) | Value::Bytes(_) => name.clone(),
        };
        let outputs = Vec::from_iter(answer.iter().flatten().map(shown)).join(" ");
        (self.print)(format!("{code:#010X} {method} {}", cause(code).unwrap_or(&outputs)).trim_end());
        answer
    }

    fn drives(&self) -> Result<Vec<Drive>, Fault> {
        self.windows.drives()
    }

    fn tpm(&self) -> TpmState {
        self.windows.tpm()
    }

    fn registry_number(&self, key: &str, name: &str) -> Option<u32> {
        self.windows.registry_number(key, name)
    }

    fn is_restart_pending(&self) -> bool {
        self.windows.is_restart_pending()
    }

    fn other_encryption(&self) -> Option<String> {
        self.windows.other_encryption()
    }

    fn volumes_seen(&self) -> Vec<String> {
        self.windows.volumes_seen()
    }

    fn facts(&self) -> MachineFacts {
        self.windows.facts()
    }
}
