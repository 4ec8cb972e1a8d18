//! The calls to Windows.
//!
//! | module | what it does |
//! |---|---|
//! | `computer`, `wmi` | BitLocker, the TPM, disks and facts |
//! | `registry` | settings, folders and the host name |
//! | `setup` | what comes before each round |
//! | `credentials` | certificates and keys of the store |
//! | `take_over` | from the PowerShell module |
//! | `service`, `event_log` | the service |
//! | `scratch` | the virtual disk of the self-test |

mod computer;
pub(crate) mod credentials;
mod event_log;
mod registry;
mod scratch;
mod service;
mod setup;
mod take_over;
mod wmi;

use std::io::{self, Read as _, Seek as _};
use std::path::PathBuf;
use std::process::{Command, Stdio};
use std::time::{Duration, Instant};

pub use self::computer::Computer;
pub use self::event_log::start_logging;
pub use self::scratch::self_test;
pub use self::service::{run_service, serve};
pub use self::setup::Installation;
use crate::AgentError;
use crate::AgentErrorKind::Failed;

/// The longest run of one of Windows' programs.
const PROGRAM_TIMEOUT: Duration = Duration::from_secs(5 * 60);
const PROGRAM_POLL: Duration = Duration::from_millis(50);
/// Most bytes of its output that an error repeats.
const PROGRAM_OUTPUT_MAX_BYTES: u64 = 4_096;

/// `System32`, as Windows knows it. A caller can change the search path and the environment.
fn system_folder() -> Result<PathBuf, AgentError> {
    let folder = winsafe::GetSystemDirectory();
    folder.map(PathBuf::from).map_err(|error| {
        Failed.because(format!(
            "Windows did not report the location of its system folder: {error}. Restart the computer, and \
             repair Windows with `sfc /scannow` if the error remains"
        ))
    })
}

/// Runs a program of `System32`.
fn run_program(name: &str, arguments: &[&str]) -> Result<(), AgentError> {
    let mut command = Command::new(system_folder()?.join(name));
    let mut run = || {
        // A file, because a full pipe would stop the program.
        let mut output = tempfile::tempfile()?;
        command.args(arguments).stdin(Stdio::null()).stdout(output.try_clone()?).stderr(output.try_clone()?);
        let (mut child, deadline) = (command.spawn()?, Instant::now() + PROGRAM_TIMEOUT);
        while child.try_wait()?.is_none() && Instant::now() < deadline {
            std::thread::sleep(PROGRAM_POLL);
        }
        child.kill()?;
        let status = child.wait()?;
        if status.success() {
            return Ok(());
        }
        let mut said = Vec::new();
        output.rewind()?;
        output.take(PROGRAM_OUTPUT_MAX_BYTES).read_to_end(&mut said)?;
        let said = String::from_utf8_lossy(&said).split_whitespace().collect::<Vec<_>>().join(" ");
        Err(io::Error::other(format!("{status}: {said}")))
    };
    run().map_err(|error| {
        Failed.because(format!(
            "{name} failed: {error}. Check that the agent runs as administrator and that no security \
             software blocks this Windows program, then try again"
        ))
    })
}

/// Runs `work` on this thread, which it may block.
fn block_on<T>(work: impl Future<Output = T>) -> Result<T, AgentError> {
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build();
    Ok(runtime
        .map_err(|error| {
            Failed.because(format!(
                "the agent cannot start: {error}. Check that the computer has free memory, and try again"
            ))
        })?
        .block_on(Box::pin(work)))
}
