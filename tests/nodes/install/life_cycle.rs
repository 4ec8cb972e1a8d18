//! Planning, installing, upgrading and uninstalling.

use std::fs;
use std::os::unix::fs::MetadataExt;
use std::process::Command;

use super::root::Root;

#[test]
fn an_installation_takes_the_planned_steps_and_a_second_one_takes_none() {
    let root = Root::empty();
    let plan = root.json("install --plan");
    assert_eq!(plan["changed"], false);
    assert_eq!(root.tree().len(), 1);

    let done = root.json("install");
    assert_eq!(done["changed"], true);
    assert_eq!(done["steps"], plan["steps"]);
    assert_eq!(root.tree().len(), 1 + plan["steps"].as_array().unwrap().len(), "nothing else is left");
    for (path, mode) in [
        ("/etc/strongroom", 0o755),
        ("/etc/qemu/fsfreeze-hook.d/strongroom", 0o755),
        ("/etc/qemu-ga/fsfreeze-hook.d/strongroom", 0o755),
        ("/etc/vmware-tools/backupScripts.d/strongroom", 0o755),
        ("/usr/lib/systemd/system/strongroom.service", 0o644),
    ] {
        assert_eq!(root.at(path).metadata().unwrap().mode() & 0o7777, mode, "{path}");
    }
    assert!(Command::new(root.at("/usr/bin/strongroom")).arg("--version").output().unwrap().status.success());
    assert!(root.read("/usr/share/man/man1/strongroom.1").contains("STRONGROOM UNINSTALL"));
    assert!(root.read("/usr/share/bash-completion/completions/strongroom").contains("uninstall"));
    assert!(!root.at("/etc/systemd").exists(), "no service is enabled");
    assert_eq!(root.json("install")["changed"], false);
}

#[test]
fn an_upgrade_and_a_removal_keep_configuration_keys_data_and_backups() {
    let root = Root::with_older_release();
    let kept = [
        "/etc/default/strongroom",
        "/etc/qemu/fsfreeze-hook.d/database",
        "/etc/strongroom/node.toml",
        "/etc/strongroom/tls/node.key",
        "/etc/systemd/system/strongroom.service",
        "/var/backups/strongroom/newest",
        "/var/lib/strongroom/node.key",
    ];
    kept.iter().for_each(|path| root.write(path, "kept"));
    assert!(root.json("install")["notes"].to_string().contains("strongroom.service overrides"));
    assert!(!root.tree().values().any(|facts| facts.ends_with(" 5 older")));

    root.json("uninstall");
    let left: Vec<_> = root.tree().into_keys().filter(|path| path.is_file()).collect();
    assert_eq!(left, kept.map(|path| root.at(path)));
    assert!(kept.iter().all(|path| root.read(path) == "kept"));
    assert!(!root.at("/usr/share/strongroom").exists());
    assert_eq!(root.json("uninstall")["changed"], false);
}

#[test]
fn the_backup_folder_belongs_to_the_service_alone() {
    let Some(root) = Root::with_users() else { return };
    root.json("install");
    let folder = root.at("/var/backups/strongroom").metadata().unwrap();
    assert_eq!(folder.mode() & 0o7777, 0o700);
    let user = format!(":{}:{}:Strongroom node:/var/lib/strongroom:", folder.uid(), folder.gid());
    assert!(root.read("/etc/passwd").contains(&user));
    let unit = root.read("/usr/lib/systemd/system/strongroom.service");
    assert!(unit.contains("\nReadWritePaths=-/var/backups/strongroom\n"));
    assert!(root.read("/usr/share/strongroom/node.toml").contains("folder = \"/var/backups/strongroom\""));
}

#[test]
fn linked_folders_get_one_file_and_a_backup_folder_of_root_is_named() {
    let Some(root) = Root::with_users() else { return };
    root.write("/etc/qemu/fsfreeze-hook.d/database", "kept");
    root.write("/var/backups/strongroom/lost+found", "");
    std::os::unix::fs::symlink("qemu", root.at("/etc/qemu-ga")).unwrap();
    assert!(root.json("install")["notes"].to_string().contains("chown strongroom:"));
    root.json("uninstall");
    assert_eq!(fs::read_dir(root.at("/etc/qemu-ga/fsfreeze-hook.d")).unwrap().count(), 1);
}

#[test]
fn the_build_of_the_image_gets_every_embedded_file() {
    let read = |path: &str| fs::read_to_string(format!("{}/{path}", env!("CARGO_MANIFEST_DIR"))).unwrap();
    let allowed = read("cluster/compose/Dockerfile.dockerignore");
    for embedded in read("src/cli/install/files.rs").split("cluster!(\"").skip(1) {
        let folder = embedded.split('/').next().unwrap();
        assert!(allowed.contains(&format!("\n!cluster/{folder}\n")), "{folder}");
    }
}
