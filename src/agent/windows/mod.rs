//! The agent as a program of Windows. The rules for its volumes are in [`bitlocker`](crate::bitlocker).
//!
//! | module | what it does |
//! |---|---|
//! | `system` | calls Windows; the other modules do not, and are tested on every system |
//! | `settings` | reads the values of the registry |
//! | `facts` | interprets disks, drivers, names and certificates |
//! | `copies` | notices a profile that came with an image |
//! | `module` | the files of an installed PowerShell module |
//! | `wakes`, `events` | the service's bound on rounds, and its events |

#![cfg_attr(not(windows), allow(dead_code))]

mod copies;
mod events;
mod facts;
mod module;
mod settings;
#[cfg(windows)]
mod system;
mod wakes;

use std::path::Path;
use std::{fs, io};

#[cfg(windows)]
pub(crate) use self::system::credentials;
#[cfg(windows)]
pub use self::system::{Computer, Installation, run_service, self_test, serve, start_logging};
use crate::error::{AgentError, at};

/// The name that `agent enrol --machine` was given. It waits in the profile beside the enrolment key.
const ENROLMENT_NAME_FILE: &str = "enrolment.name";

/// Removes a file, if it exists.
fn remove_file(path: &Path) -> Result<(), AgentError> {
    match fs::remove_file(path) {
        Err(error) if error.kind() != io::ErrorKind::NotFound => Err(at(path)(error)),
        _ => Ok(()),
    }
}
