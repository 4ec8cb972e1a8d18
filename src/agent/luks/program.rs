//! Running the programs of the system.

use std::process::{Output, Stdio};
use std::time::Duration;

use strongroom_util::error::without_number;
use tokio::process::Command;

use crate::error::AgentError;
use crate::error::AgentErrorKind::Failed;

/// Longest time of a program that does not encrypt a disk. It is killed after that, and the step is tried again
/// in the next round.
const TIMEOUT: Duration = Duration::from_secs(600);

/// A command that reads nothing, and whose output is not translated.
pub(super) fn command(program: &str) -> Command {
    let mut path =
        std::env::var_os("PATH").filter(|path| !path.is_empty()).unwrap_or_else(|| "/usr/bin:/bin".into());
    path.push(":/usr/sbin:/sbin");
    let mut command = Command::new(program);
    command
        .env("PATH", path)
        .env("LC_ALL", "C.UTF-8")
        .env_remove("LANGUAGE")
        .stdin(Stdio::null())
        .kill_on_drop(true);
    command
}

/// Runs `command` to its end, whatever its exit code.
pub(super) async fn run(command: &mut Command) -> Result<Output, AgentError> {
    run_within(TIMEOUT, command).await
}

/// As [`run`], with another bound.
pub(super) async fn run_within(limit: Duration, command: &mut Command) -> Result<Output, AgentError> {
    let name = command.as_std().get_program().display().to_string();
    match tokio::time::timeout(limit, command.output()).await {
        Ok(output) => output.map_err(|error| {
            Failed
                .because(format!("cannot run {name}: {}. Check that it is installed", without_number(&error)))
        }),
        Err(_) => Err(Failed.because(format!(
            "{name} did not finish within {} seconds. Look for disk errors in `journalctl -k`, then try \
             again",
            limit.as_secs()
        ))),
    }
}

/// The standard output of `command`, which must succeed.
pub(super) async fn stdout(command: &mut Command) -> Result<Vec<u8>, AgentError> {
    checked(run(command).await?, command)
}

/// The standard output in `output`, if `command` has succeeded.
pub(super) fn checked(output: Output, command: &Command) -> Result<Vec<u8>, AgentError> {
    if output.status.success() {
        return Ok(output.stdout);
    }
    let (name, action) =
        (command.as_std().get_program(), command.as_std().get_args().next().unwrap_or_default());
    let stderr = String::from_utf8_lossy(&output.stderr).split_whitespace().collect::<Vec<_>>().join(" ");
    Err(Failed.because(format!(
        "{} {} failed ({}): {}. If that does not explain it, look for errors in `journalctl -e`. Then try \
         again",
        name.display(),
        action.display(),
        output.status,
        if stderr.is_empty() { "it gave no reason" } else { stderr.trim_end_matches('.') }
    )))
}
