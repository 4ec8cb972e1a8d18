//! The device's credentials on Linux, which are all files of its profile.

use std::path::Path;

use strongroom_protocol::tls::{HeldKey, Tls, TlsPaths};
use strongroom_values::ids::MachineId;

use super::{ENROLMENT_KEY_FILE, Proof};
use crate::AgentError;
use crate::AgentErrorKind::Invalid;
use crate::luks::{host_name, os_release};

/// The computer certificate in a profile, with which the device enrols if it has no enrolment key.
const COMPUTER_CERTIFICATE_FILE: &str = "computer.crt";
/// The private key of that certificate.
const COMPUTER_KEY_FILE: &str = "computer.key";

/// Default host names that `os-release` does not state.
const DEFAULT_HOST_NAMES: [&str; 5] = ["archlinux", "linux", "localhost", "pop-os", "raspberrypi"];

/// The name to enrol under, if the settings have none.
pub fn name_to_enrol() -> Result<MachineId, AgentError> {
    unique_name(&host_name(), &["DEFAULT_HOSTNAME", "ID"].map(|name| os_release(name).unwrap_or_default()))
}

/// Refuses a host name that an installer gives every computer. All of those would share one record and its keys' users.
fn unique_name(name: &str, of_distribution: &[String]) -> Result<MachineId, AgentError> {
    let host = name.split('.').next().unwrap_or_default();
    let mut defaults = DEFAULT_HOST_NAMES.into_iter().chain(of_distribution.iter().map(String::as_str));
    if defaults.any(|default| default.eq_ignore_ascii_case(host)) {
        return Err(Invalid.because(format!(
            "the host name \"{name}\" is a default that other computers have too. Set a unique one with \
             `sudo hostnamectl set-hostname NAME`, then run `sudo systemctl restart strongroom-agent`"
        )));
    }
    Ok(MachineId::called(name)?)
}

/// On Linux the key is always a file, so this returns `None`.
pub fn held_key(_profile: &Path) -> Result<Option<HeldKey>, AgentError> {
    Ok(None)
}

/// What `profile` has for the first enrolment, apart from an enrolment key.
pub fn first_proof(profile: &Path) -> Result<Proof, AgentError> {
    let computer = TlsPaths {
        cert: profile.join(COMPUTER_CERTIFICATE_FILE),
        key: profile.join(COMPUTER_KEY_FILE),
        ..TlsPaths::profile(profile)
    };
    if !computer.cert.exists() {
        return Err(Invalid.because(format!(
            "this device has no certificate, because it is not enrolled. Save an enrolment key from \
             `strongroom enrolment create` as {}",
            profile.join(ENROLMENT_KEY_FILE).display()
        )));
    }
    Ok(Proof::Computer(Tls::of_computer(computer)?))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_default_host_name_is_not_enrolled() {
        let enrolled = |name| unique_name(name, &["fedora".to_owned()]);
        for name in ["fedora", "Fedora.lan", "localhost", "localhost.localdomain", "pop-os"] {
            let refusal = enrolled(name).unwrap_err().message;
            assert!(refusal.contains(name) && refusal.contains("hostnamectl"), "{refusal}");
        }
        for name in ["fedora-ada", "ada.fedora.example", "LNX-0042"] {
            assert_eq!(enrolled(name).unwrap().as_str(), name);
        }
    }
}
