//! The service user and its group. `useradd` creates them, because `systemd-sysusers` cannot take them back.

use std::path::Path;
use std::{fs, io};

use super::{is_live, tool, under};

pub(super) const NAME: &str = "strongroom";
pub(super) const USERS: &str = "/etc/passwd";

/// Whether `root` has users at all. The tree of a package has none.
pub(super) fn has_database(root: &Path) -> bool {
    under(root, USERS).exists()
}

/// The ids of the user and of its primary group, if the user exists.
pub(crate) fn user(root: &Path) -> io::Result<Option<(u32, u32)>> {
    entry(root, "passwd")?.map(|entry| Ok((id(&entry, 2)?, id(&entry, 3)?))).transpose()
}

/// The id of the group, if it exists.
pub(super) fn group(root: &Path) -> io::Result<Option<u32>> {
    entry(root, "group")?.map(|entry| id(&entry, 2)).transpose()
}

/// Creates the user of `cluster/systemd/strongroom.sysusers`.
pub(super) fn create(root: &Path, existing_group: Option<u32>) -> io::Result<()> {
    let group = existing_group.map_or("--user-group".to_owned(), |id| format!("--gid={id}"));
    let flags = [
        "--system",
        &group,
        "--no-create-home",
        "--no-log-init",
        "--home-dir=/var/lib/strongroom",
        "--shell=/usr/sbin/nologin",
        "--comment=Strongroom node",
    ];
    change(root, "useradd", &flags)
}

/// Takes back as much of [`create`] as has happened.
pub(super) fn remove(root: &Path, existing_group: Option<u32>) -> io::Result<()> {
    if user(root)?.is_some() {
        change(root, "userdel", &[])?;
    }
    // It depends on `login.defs` whether `userdel` deletes the group too.
    match (existing_group, group(root)?) {
        (None, Some(_)) => change(root, "groupdel", &[]),
        (Some(id), None) => change(root, "groupadd", &[&format!("--gid={id}")]),
        _ => Ok(()),
    }
}

fn change(root: &Path, name: &str, flags: &[&str]) -> io::Result<()> {
    let mut command = tool::command(name);
    if !is_live(root) {
        command.arg("--prefix").arg(root);
    }
    tool::run(command.args(flags).arg(NAME)).map(drop)
}

fn entry(root: &Path, database: &str) -> io::Result<Option<String>> {
    // A running machine may have the account in a directory service.
    if is_live(root)
        && let Ok(entry) = tool::run(tool::command("getent").args([database, NAME]))
    {
        return Ok(Some(entry));
    }
    let entries = fs::read(root.join("etc").join(database))?;
    let entries = String::from_utf8_lossy(&entries);
    Ok(entries.lines().find(|entry| entry.split(':').next() == Some(NAME)).map(str::to_owned))
}

fn id(entry: &str, field: usize) -> io::Result<u32> {
    let id = entry.split(':').nth(field).and_then(|id| id.parse().ok());
    id.ok_or_else(|| {
        io::Error::other(format!(
            "the user account {NAME} has no numeric user or group ID. Correct its entry in /etc/passwd"
        ))
    })
}
