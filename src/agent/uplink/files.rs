//! The device's credentials on Linux, which are all files of its profile.

use std::path::Path;

use strongroom_protocol::tls::{HeldKey, Tls, TlsPaths};

use super::{ENROLMENT_KEY_FILE, Proof};
use crate::AgentError;
use crate::AgentErrorKind::Invalid;

/// The computer certificate in a profile, with which the device enrols if it has no enrolment key.
const COMPUTER_CERTIFICATE_FILE: &str = "computer.crt";
/// The private key of that certificate.
const COMPUTER_KEY_FILE: &str = "computer.key";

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
            "profile: this device has no certificate; put an enrolment key in {}",
            profile.join(ENROLMENT_KEY_FILE).display()
        )));
    }
    Ok(Proof::Computer(Tls::of_computer(computer)?))
}
