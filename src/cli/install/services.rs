//! Tells systemd about changed units, and the operator about the services.
//!
//! No service is started, stopped or restarted here. That cannot be undone, and on several nodes at once it
//! costs the quorum.

use std::io;
use std::os::unix::fs::MetadataExt as _;
use std::path::Path;

use super::{account, files, is_live, tool, under};

const SERVICES: [&str; 2] = ["strongroom.service", "strongroom-agent.service"];
const TIMER: &str = "strongroom-import.timer";
const LOCAL_UNITS: &str = "/etc/systemd/system";

/// A service that is running or enabled.
pub(super) fn in_use(root: &Path) -> Option<&'static str> {
    let enabled = under(root, LOCAL_UNITS).join("multi-user.target.wants");
    let has_timer = under(root, LOCAL_UNITS).join("timers.target.wants").join(TIMER).is_symlink();
    let service = SERVICES.into_iter().find(|unit| enabled.join(unit).is_symlink() || is_running(root, unit));
    service.or(has_timer.then_some(TIMER))
}

/// Has systemd read the units again. A failure is only a note, because the next boot reads them too.
pub(super) fn reload(root: &Path) -> Option<String> {
    let error = has_systemd(root).then(|| systemctl(&["daemon-reload"]))?.err()?;
    Some(format!("Reloading systemd failed ({error}). Run `systemctl daemon-reload`."))
}

/// What the operator has to do after an installation.
pub(super) fn advice(root: &Path) -> Vec<String> {
    let mut notes = Vec::new();
    let configuration = under(root, files::CONFIGURATION);
    if !["node.toml", "agent.toml"].iter().any(|name| configuration.join(name).exists()) {
        let (from, to) = (files::EXAMPLES, files::CONFIGURATION);
        notes.push(format!(
            "Next, run `strongroom setup` or `strongroom join`. On a device, copy agent.toml from {from} to {to}."
        ));
    }
    let owner = under(root, files::BACKUPS).metadata().ok().map(|folder| folder.uid());
    if owner.zip(account::user(root).ok().flatten()).is_some_and(|(owner, (user, _))| owner != user) {
        notes.push(format!(
            "Run `chown strongroom: {}`, so that the node can write its backups.",
            files::BACKUPS
        ));
    }
    if is_live(root) && !has_systemd(root) {
        notes.push("systemd is not running: start or restart Strongroom with your service manager.".into());
    }
    for unit in SERVICES.into_iter().filter(|unit| is_running(root, unit)) {
        notes.push(format!("Run `systemctl restart {unit}` to use the new files, on one host at a time."));
    }
    for unit in SERVICES.into_iter().chain(["strongroom-init@.service"]) {
        if under(root, LOCAL_UNITS).join(unit).is_file() {
            notes.push(format!("{LOCAL_UNITS}/{unit} overrides the installed unit: delete it, and run `systemctl reenable {unit}`."));
        }
    }
    notes
}

fn has_systemd(root: &Path) -> bool {
    is_live(root) && Path::new("/run/systemd/system").is_dir()
}

fn is_running(root: &Path, unit: &str) -> bool {
    // A node that loads a large state is `activating` for minutes, which `is-active` does not count.
    has_systemd(root)
        && systemctl(&["show", "--property=ActiveState", "--value", unit])
            .is_ok_and(|state| !matches!(state.trim(), "inactive" | "failed"))
}

fn systemctl(arguments: &[&str]) -> io::Result<String> {
    tool::run(tool::command("systemctl").args(arguments))
}
