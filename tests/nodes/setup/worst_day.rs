//! `restore` and `key show`, with a backup, a folder of backups or a disk.

use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;

use serde_json::{Value, json};

use super::host::{Host, done, text};
use super::interrupted::is_killed;
use crate::common::{at_terminal, cases, failure, needs, run};

/// More syncs than a restore makes before its node starts.
const SYNCS_MAX: u64 = 60;

impl Host {
    /// Has the running node write a backup into its folder, and returns the file.
    fn back_up(&self) -> PathBuf {
        let frozen = done(self.command("backup hook freeze --config node/node.toml --timeout 60"));
        self.at(&text(&frozen["file"]))
    }

    pub(super) fn store(&self, machine: &str) -> String {
        self.escrow(&self.at("node/profile"), machine, &format!("secret of {machine}"))
    }

    pub(super) fn restore(&self, arguments: &str) -> Command {
        self.install(&format!("restore {arguments}"))
    }

    /// A new host with the offline identity of this one.
    pub(super) fn spare(&self) -> Self {
        let spare = Self::new();
        fs::copy(self.at("offline"), spare.at("offline")).unwrap();
        spare
    }

    /// The number of keys in a backup or on a disk.
    fn keys_in(&self, source: &str) -> Value {
        done(self.command(&format!("key show {source} --identity offline")))["opened"].take()
    }
}

fn copy_into(folder: &Path, file: &Path) -> PathBuf {
    let copy = folder.join(file.file_name().unwrap());
    fs::create_dir_all(folder).and_then(|()| fs::copy(file, &copy)).unwrap();
    copy
}

#[test]
fn a_folder_yields_the_newest_backup_that_verifies_also_after_an_earlier_restore() {
    let (mut old, setup) = Host::first();
    let (mut new, third) = (old.spare(), old.spare());
    let folder = new.at("saved");
    let [first, second, damaged] = ["PC-1", "PC-2", "PC-3"].map(|machine| {
        old.store(machine);
        copy_into(&folder, &old.back_up())
    });
    old.kill();
    let name = first.file_name().unwrap().to_string_lossy();
    assert!(name.starts_with("20") && name.contains("Z-acme-"), "the name begins with the time: {name}");
    fs::rename(&first, folder.join("99991231T000000Z-newest.backup")).unwrap();
    let mut bytes = fs::read(&damaged).unwrap();
    *bytes.iter_mut().nth_back(33).unwrap() ^= 1;
    fs::write(&damaged, bytes).and_then(|()| fs::write(folder.join("notes.txt"), "none")).unwrap();

    let trusted = format!("--identity offline --fingerprint {}", text(&setup["ca_fingerprint"]));
    let before = new.files();
    let trial = run(new.restore(&format!("saved {trusted} --dry-run")), "");
    let said = String::from_utf8_lossy(&trial.stderr);
    for part in ["is damaged", "notes.txt: the file is not a Strongroom backup", "chose saved/20"] {
        assert!(trial.status.success() && said.contains(part), "{said}");
    }
    assert!(new.files() == before);
    new.refuses(new.restore(&format!("saved {trusted}")), 2, "--yes");
    let restored = done(new.restore(&format!("saved {trusted} --yes")));
    assert_eq!(new.at(&text(&restored["source"])), second);
    assert_eq!(restored["not_reached"], json!({ "1": format!("127.0.0.1:{}", old.port + 1) }));
    assert!(restored["next"].to_string().contains(&text(&restored["join_token"])));
    assert_eq!(new.keys_in("node/data"), 2);

    // The numbers in the names begin again, and the damaged file has a higher one.
    new.start();
    new.wait_for_voters(1);
    new.store("PC-4");
    let newest = copy_into(&folder, &new.back_up());
    let choose = |flags: &str| third.restore(&format!("{} --dry-run {flags}", folder.display()));
    assert_eq!(done(choose(&trusted))["source"], json!(newest));
    assert_eq!(new.keys_in("saved"), 3);

    let (stranger, _) = Host::first();
    copy_into(&folder, &stranger.back_up());
    third.refuses(choose(""), 5, "several clusters");
    assert_eq!(done(choose(&trusted))["source"], json!(newest));
}

#[test]
fn the_disk_of_another_node_is_restored_and_not_changed() {
    needs!("python3");
    let (mut old, setup) = Host::first();
    old.store("PC-1");
    old.back_up();
    let key = old.store("PC-2");
    old.kill();
    let (mut new, before, disk) = (old.spare(), old.files(), old.at("node/data"));
    let restore = |flags: &str| new.restore(&format!("{} {flags}", disk.display()));
    new.refuses(new.restore(""), 2, "give a backup file");
    new.refuses(restore("--yes"), 2, "--identity");
    new.refuses(
        restore(&format!("--identity offline --fingerprint {}", "0".repeat(64))),
        1,
        "differs from --fingerprint",
    );

    let mut asking = restore(&format!("--fingerprint {}", text(&setup["ca_fingerprint"])));
    asking.env("STRONGROOM_OUTPUT", "table");
    let identity = fs::read_to_string(old.at("offline")).unwrap();
    let (code, shown) = at_terminal(&asking, &[("input is hidden): ", &identity), ("Type yes: ", "yes\n")]);
    assert!(code == 0 && !shown.contains("AGE-SECRET-KEY"), "{shown}");
    for part in ["Not reached: node 1", "strongroom join --dir DIR ", &format!("salvage {}", disk.display())]
    {
        assert!(shown.contains(part), "{shown}");
    }
    assert!(old.files() == before);
    new.start();
    new.wait_for_voters(1);
    assert_eq!(new.reveal(&new.help_desk("hanna"), &key), "secret of PC-2");
    done(new.command(&format!("backup verify {} --identity offline", new.back_up().display())));
}

#[test]
fn a_survivor_begins_a_new_cluster_and_prints_the_command_to_join_it() {
    let (mut first, setup) = Host::first();
    let mut others = [first.admit("--nodes 1"), first.admit("--nodes 1")];
    first.wait_for_voters(3);
    let key = first.store("PC-1");
    let backup = first.back_up();
    let slip = format!(
        "{} --identity offline --yes --fingerprint {}",
        backup.display(),
        text(&setup["ca_fingerprint"])
    );
    for (arguments, why) in [("--yes", "is still working"), (slip.as_str(), "is part of a working cluster")] {
        let (code, error) = failure(&run(first.restore(arguments), ""));
        assert!(code == 5 && error.to_string().contains(why), "{error}");
    }

    others.iter_mut().for_each(Host::kill);
    first.kill();
    assert_eq!(failure(&run(first.restore(""), "")).0, 2, "it is not confirmed");
    assert_eq!(done(first.restore("--dry-run"))["survey"]["most"], 1);
    let restored = done(first.restore("--yes"));
    assert!(
        restored["cluster"] != setup["cluster"] && restored["not_reached"].as_object().unwrap().len() == 2
    );
    first.start();
    first.wait_for_voters(1);
    let mut next = Host::new();
    done(next.join(&text(&restored["join_token"])));
    next.start();
    first.wait_for_voters(2);
    assert_eq!(first.reveal(&first.help_desk("hanna"), &key), "secret of PC-1");
}

#[test]
fn data_that_is_in_the_way_is_moved_aside_whole_although_the_restore_is_killed() {
    let (mut host, setup) = Host::first();
    host.store("PC-1");
    fs::copy(host.back_up(), host.at("saved")).unwrap();
    host.store("PC-2");
    host.kill();
    let flags = format!("saved --identity offline --yes --fingerprint {}", text(&setup["ca_fingerprint"]));
    for nth in cases([2, 7, 14, 25].into_iter().chain(1..SYNCS_MAX), 4) {
        is_killed(host.restore(&flags), nth);
    }
    let restored = done(host.restore(&flags));
    assert_eq!(host.keys_in("node/data/before-restore-1"), 2);
    assert_eq!(host.keys_in("node/data"), 1);
    assert!(
        restored["next"].to_string().contains("strongroom salvage ") && restored["node"] == 1,
        "{restored}"
    );

    // The system was installed again, and only the disk with the data is left.
    fs::remove_file(host.at("node/node.toml")).unwrap();
    let again = done(host.restore("--identity offline --yes"));
    assert_eq!((host.keys_in(&text(&again["moved_aside"])), &again["node"]), (json!(1), &json!(2)));
    assert_eq!(host.keys_in("node/data/before-restore-1"), 2);
    host.start();
    host.wait_for_voters(1);
}

#[test]
fn a_key_of_a_disk_is_shown_only_with_a_record() {
    let (mut host, _) = Host::first();
    let key = host.store("PC-1");
    host.kill();
    let show = |flags: &str| host.command(&format!("key show node/data/ --identity offline {flags}"));
    let record = |name: &str| fs::read_to_string(host.at(name)).unwrap();
    assert!(done(show(""))["opened"] == 1 && !host.at("node/data.shown").exists());
    host.refuses(show("--machine PC-1 --record missing/file"), 1, "the access could not be logged");
    host.refuses(show("--export all --record missing/file"), 1, "the access could not be logged");
    assert_eq!(done(show("--machine pc-1 --reason locked"))["keys"][0]["secret"], "secret of PC-1");
    assert!(record("node/data.shown").contains(&key) && record("node/data.shown").contains("locked"));

    // Nothing can be written beside the disk.
    fs::remove_file(host.at("node/data.shown"))
        .and_then(|()| fs::create_dir(host.at("node/data.shown")))
        .unwrap();
    done(show("--export all"));
    assert!(record("all").contains("secret of PC-1") && record("data.shown").contains(r#""keys":"all""#));
}

#[test]
fn a_backup_and_a_disk_warn_that_a_computer_is_lost() {
    let (mut host, _) = Host::first();
    host.store("PC-1");
    host.store("PC-2");
    done(host.command("machine lost PC-2 --timeout 60"));
    let backup = host.back_up();
    host.kill();
    for source in [backup, host.at("node/data")] {
        let warns = |machine: &str| {
            let show = format!("key show {} --identity offline --machine {machine}", source.display());
            let output = run(host.command(&show), "");
            assert!(output.status.success(), "{output:?}");
            String::from_utf8_lossy(&output.stderr).contains("LOST OR STOLEN")
        };
        assert!(!warns("PC-1") && warns("PC-2"), "{}", source.display());
    }
}

#[test]
fn a_restore_ends_well_if_its_node_refuses_clients_from_the_start() {
    let (mut old, setup) = Host::first();
    let backup = old.back_up();
    old.kill();
    let new = old.spare();
    let flags = format!(
        "{} --identity offline --yes --fingerprint {}",
        backup.display(),
        text(&setup["ca_fingerprint"])
    );
    let (_, error) = failure(&run(new.restore(&format!("{flags} --profile offline/unwritable")), ""));
    assert!(error.to_string().contains("Run the same command again to continue"), "{error}");
    fs::write(new.at("node/data/removed"), "it is out of service").unwrap();
    let restored = done(new.restore(&flags));
    assert!(
        text(&restored["paused"]).contains("out of service") && restored["join_token"] == "",
        "{restored}"
    );
    assert!(restored["next"].to_string().contains("member invite --nodes 2 --as-node"));
}
