//! Each step of the installer meets a real obstacle. The file tree must stay unchanged, and the last line of output
//! must give the reason.

use std::fs::{self, File};
use std::os::unix::fs::symlink;

use super::root::{Root, assert_reason};

/// A folder with this name makes the commit fail, after all steps were taken.
const COMMIT: &str = "/.strongroom-install.done";

/// Takes a temporary name of `path`. The plan does not notice that, so all earlier steps are taken.
fn obstruct(root: &Root, path: &str, ending: &str) {
    let (folder, name) = path.rsplit_once('/').unwrap();
    fs::create_dir_all(root.at(&format!("{folder}/.{name}.install-{ending}"))).unwrap();
}

/// A shell command after which the scripts in `tools` replace the machine's tools.
fn prefer(tools: &Root) -> String {
    format!("PATH='{}':$PATH", tools.at("").display())
}

#[test]
fn an_installation_that_fails_at_any_file_is_undone() {
    for path in Root::empty().planned("create-file") {
        let root = Root::empty();
        obstruct(&root, &path, "new");
        root.assert_fails("install", 1, &format!("Cannot create {path}: "));
    }
}

#[test]
fn an_upgrade_is_refused_while_the_level_of_an_old_release_is_held() {
    let root = Root::with_older_release();
    let config = "/etc/strongroom/node.toml";
    root.write(config, "[upgrade]\nhold_feature_level = 14\n");
    root.assert_fails("install", 5, "It is a cut-over");
    root.write(config, "[upgrade]\n# hold_feature_level = 14\nhold_feature_level = 15\n");
    assert!(!root.planned("replace-file").is_empty());
}

#[test]
fn an_upgrade_or_removal_that_fails_at_any_file_is_undone() {
    let root = Root::with_older_release();
    // Backwards, so that the newest obstacle is the first one met.
    for path in root.planned("replace-file").iter().rev() {
        obstruct(&root, path, "new");
        root.assert_fails("install", 1, &format!("Cannot replace {path}: "));
        obstruct(&root, path, "old");
        root.assert_fails("uninstall", 1, &format!("Cannot remove {path}: "));
    }
}

#[test]
fn nothing_that_is_in_the_way_is_deleted() {
    for (file, reason) in [
        ("/etc/vmware-tools", "/etc/vmware-tools: the installer needs a folder"),
        ("/usr/bin/strongroom/file", "/usr/bin/strongroom: the installer needs a regular file"),
        ("/usr/bin/.strongroom.install-old", "left by an earlier installation"),
    ] {
        let root = Root::empty();
        root.write(file, "someone else's");
        root.assert_fails("install", 5, reason);
    }
}

#[test]
fn a_user_that_cannot_be_created_undoes_the_files() {
    let Some(root) = Root::with_users() else { return };
    root.write("/etc/login.defs", "SYS_UID_MIN 500\nSYS_UID_MAX 500\n");
    root.write("/etc/passwd", "other:x:500:0::/:/bin/sh\n");
    root.assert_fails("install", 1, "Cannot create the user strongroom: useradd: ");
}

#[test]
fn a_failed_commit_undoes_the_user_and_keeps_a_group_that_existed() {
    for (groups, deletes_group) in [("root:x:0:\n", "no"), ("root:x:0:\nstrongroom:x:321:\n", "yes")] {
        let Some(root) = Root::with_users() else { return };
        root.write("/etc/group", groups);
        root.write("/etc/login.defs", &format!("USERGROUPS_ENAB {deletes_group}\n"));
        fs::create_dir(root.at(COMMIT)).unwrap();
        root.assert_fails("install", 1, COMMIT);
    }
}

#[test]
fn an_upgrade_that_is_killed_within_a_file_is_undone_by_the_next_run() {
    let root = Root::with_older_release();
    fs::create_dir(root.at(COMMIT)).unwrap();
    let before = root.tree();
    // The kernel kills a process whose file grows past the limit. Only the program is that large.
    assert_eq!(root.run_after("ulimit -c 0; ulimit -f 4096", "install").status.code(), None);
    assert_ne!(root.tree(), before);
    assert_eq!(root.read("/usr/bin/strongroom"), "older");
    assert!(root.json("install --plan")["notes"].to_string().contains("interrupted"));
    assert_reason(&root.run_after("", "uninstall"), 1, COMMIT);
    assert_eq!(root.tree(), before);
}

#[test]
fn a_killed_installation_is_undone_and_ctrl_c_does_not_interrupt_one() {
    let Some(root) = Root::with_users() else { return };
    let (before, tools) = (root.tree(), Root::empty());
    tools.script("useradd", r#"/usr/sbin/useradd "$@" && kill -KILL $PPID"#);
    assert_eq!(root.run_after(&prefer(&tools), "install").status.code(), None);
    assert!(root.json("uninstall")["notes"].to_string().contains("interrupted"));
    assert_eq!(root.tree(), before);

    tools.script("useradd", r#"kill -INT $PPID && kill -HUP $PPID && /usr/sbin/useradd "$@""#);
    assert!(root.run_after(&prefer(&tools), "install").status.success());
}

#[test]
fn a_damaged_journal_is_reported() {
    let root = Root::empty();
    root.write("/.strongroom-install", "{");
    root.assert_fails("install", 1, "is damaged");
}

#[test]
fn a_second_installer_is_refused() {
    let root = Root::empty();
    let first = File::open(root.at("")).unwrap();
    first.lock().unwrap();
    root.assert_fails("install", 75, "Another installer");
    root.assert_fails("uninstall", 75, "Another installer");
}

#[test]
fn the_files_of_the_package_are_left_to_dpkg() {
    let root = Root::with_older_release();
    root.write("/var/lib/dpkg/info/strongroom.list", "/usr/bin\n/usr/bin/strongroom\n");
    root.assert_fails("install", 5, "Use apt or dpkg");
    root.assert_fails("uninstall --output json", 5, r#""code":"conflict""#);
}

#[test]
fn an_enabled_service_keeps_its_program() {
    let root = Root::with_older_release();
    let enabled = root.at("/etc/systemd/system/multi-user.target.wants");
    fs::create_dir_all(&enabled).unwrap();
    symlink("../../../../usr/lib/systemd/system/strongroom.service", enabled.join("strongroom.service"))
        .unwrap();
    root.assert_fails("uninstall", 5, "systemctl disable --now strongroom.service");
}

#[test]
fn a_link_out_of_the_root_is_not_followed() {
    let (root, outside) = (Root::empty(), Root::with_older_release());
    let before = outside.tree();
    symlink(outside.at("/usr"), root.at("/usr")).unwrap();
    root.assert_fails("install", 5, "points outside the --root directory");
    root.assert_fails("uninstall", 5, "points outside the --root directory");
    assert_eq!(outside.tree(), before);
}
