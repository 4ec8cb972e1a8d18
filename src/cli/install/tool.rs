//! Runs the machine's administration tools.

use std::process::Command;
use std::{env, io};

/// A command for the tool `name`. It is also looked for in `sbin`, which `su` leaves out of the `PATH`.
pub(crate) fn command(name: &str) -> Command {
    let mut path = env::var_os("PATH").filter(|path| !path.is_empty()).unwrap_or("/usr/bin:/bin".into());
    path.push(":/usr/sbin:/sbin");
    let mut command = Command::new(name);
    command.env("PATH", path);
    command
}

/// Returns the tool's output. The error has the tool's own message, in one line.
pub(crate) fn run(command: &mut Command) -> io::Result<String> {
    let name = command.get_program().display().to_string();
    let output = command.output().map_err(|error| io::Error::other(format!("cannot run {name}: {error}")))?;
    if output.status.success() {
        return Ok(String::from_utf8_lossy(&output.stdout).into_owned());
    }
    let said = String::from_utf8_lossy(&output.stderr).split_whitespace().collect::<Vec<_>>().join(" ");
    Err(io::Error::other(if said.is_empty() { format!("{name}: {}", output.status) } else { said }))
}
