//! This version opens the data of released versions, and keeps the names that 0.4.0 documents. See `tests/released`.

mod agent;
mod audit;

use std::fs::{self, File};
use std::net::{Ipv4Addr, TcpListener};
use std::path::{Path, PathBuf};
use std::process::{Command, Output};

use crate::common::{needs, program, skip, without_settings};

/// The ports that the stored nodes know each other by.
const PORTS: [std::ops::RangeInclusive<u16>; 2] = [31_700..=31_743, 31_900..=31_923];
/// A network of its own, where these ports are free; what is started in there ends with it.
const UNSHARE: [&str; 5] = ["--net", "--pid", "--fork", "--mount-proc", "--kill-child"];

/// A command that runs `python3` where the ports are free, if there is such a place. Without a network of its
/// own it comes with a lock, by which the checks take turns.
fn python() -> Option<(Command, Option<File>)> {
    let alone = || {
        let mut command = without_settings("unshare");
        command.args(UNSHARE).args(["sh", "-c", "ip link set lo up && exec \"$@\"", "sh"]);
        command
    };
    if alone().arg("true").output().is_ok_and(|output| output.status.success()) {
        let mut command = alone();
        command.arg("python3");
        return Some((command, None));
    }
    let turn = File::create(Path::new(env!("CARGO_TARGET_TMPDIR")).join("released.lock")).expect("a file");
    turn.lock().expect("locked");
    let is_free = |port| TcpListener::bind((Ipv4Addr::LOCALHOST, port)).is_ok();
    PORTS.into_iter().flatten().all(is_free).then(|| (without_settings("python3"), Some(turn)))
}

/// A file of `tests/released`.
pub fn released(name: &str) -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/released").join(name)
}

fn assert_opens_whole(archive: &str, script: &str) {
    assert_check_passes(script, [released(archive)]);
}

fn assert_check_passes(script: &str, arguments: impl IntoIterator<Item = impl AsRef<std::ffi::OsStr>>) {
    let Some((mut python, _turn)) = python() else {
        let why = "a port of the stored nodes is taken, and this process may not make a network of its own";
        return skip(why);
    };
    let output = python.arg("-B").arg(released(script)).arg(program()).args(arguments).output();
    let output = output.expect("Python 3 is installed");
    let said = [output.stdout, output.stderr].concat();
    assert!(output.status.success(), "{}", String::from_utf8_lossy(&said));
}

#[test]
#[ignore = "slow"]
fn the_data_of_708426f_opens_whole() {
    needs!("python3", "xz");
    assert_opens_whole("708426f.tar.xz", "check.py");
}

#[test]
#[ignore = "slow"]
fn the_data_of_5651a1f_opens_whole() {
    needs!("python3", "xz");
    assert_opens_whole("5651a1f.tar.xz", "check_5651a1f.py");
}

#[test]
fn the_data_of_0_2_0_opens_whole() {
    needs!("python3", "xz");
    assert_opens_whole("0.2.0.tar.xz", "check_0_2_0.py");
}

#[test]
#[ignore = "slow"]
fn the_open_requests_of_0_2_0_and_its_census_hold_on_their_day() {
    needs!("faketime", "python3", "xz");
    assert_opens_whole("0.2.0.tar.xz", "check_0_2_0_expiring.py");
}

#[test]
#[ignore = "slow"]
fn the_extra_data_of_0_2_0_is_continued() {
    needs!("faketime", "python3", "xz");
    assert_opens_whole("0.2.0.extra.tar.xz", "check_0_2_0_extra.py");
}

#[test]
fn the_data_of_0_3_0_opens_whole() {
    needs!("python3", "xz");
    assert_opens_whole("0.3.0.tar.xz", "check_0_2_0.py");
}

#[test]
#[ignore = "slow"]
fn the_open_requests_of_0_3_0_and_its_census_hold_on_their_day() {
    needs!("faketime", "python3", "xz");
    assert_opens_whole("0.3.0.tar.xz", "check_0_2_0_expiring.py");
}

#[test]
#[ignore = "slow"]
fn the_extra_data_of_0_3_0_is_continued() {
    needs!("faketime", "python3", "xz");
    assert_opens_whole("0.3.0.extra.tar.xz", "check_0_2_0_extra.py");
}

#[test]
fn the_data_of_0_4_0_opens_whole() {
    needs!("python3", "xz");
    assert_opens_whole("0.4.0.tar.xz", "check_0_2_0.py");
}

#[test]
#[ignore = "slow"]
fn the_open_requests_of_0_4_0_and_its_census_hold_on_their_day() {
    needs!("faketime", "python3", "xz");
    assert_opens_whole("0.4.0.tar.xz", "check_0_2_0_expiring.py");
}

#[test]
#[ignore = "slow"]
fn the_extra_data_of_0_4_0_is_continued() {
    needs!("faketime", "python3", "xz");
    assert_opens_whole("0.4.0.extra.tar.xz", "check_0_2_0_extra.py");
}

#[test]
fn the_data_of_0_4_0_opens_whole_after_a_kill_and_in_an_outage() {
    needs!("python3");
    assert_check_passes("crashed/check.py", ["killed", "survivor"]);
}

#[test]
#[ignore = "slow"]
fn the_data_of_0_4_0_opens_whole_after_every_other_crash() {
    needs!("python3");
    assert_check_passes(
        "crashed/check.py",
        ["clean", "log-only", "interrupted", "survivor-restored", "backup"],
    );
}

#[test]
fn the_cluster_goes_on_with_the_longest_log_whichever_node_is_upgraded_first() {
    needs!("python3");
    assert_check_passes("cut_over.py", ["stale-first", "held"]);
}

#[test]
fn a_survivor_that_waits_for_the_upgrade_can_be_restored() {
    needs!("python3");
    assert_check_passes("cut_over.py", ["restored-while-waiting"]);
}

#[test]
#[ignore = "slow"]
fn an_upgrade_that_would_fill_the_disk_is_refused_before_it_begins() {
    needs!("mount", "python3");
    if python().is_none_or(|(_, turn)| turn.is_some()) {
        return skip("this process may not mount a file system of its own");
    }
    assert_check_passes("cut_over.py", ["full-disk"]);
}

/// Fails, and names them on standard error, if names of `list` are gone.
fn check_interface(list: &Path) -> Output {
    let mut check = without_settings("python3");
    check.arg("-B").arg(released("interface.py")).arg("check").arg(program()).arg(list);
    check.output().expect("Python 3 is installed")
}

#[test]
fn every_name_in_the_manual_of_0_4_0_is_still_there() {
    needs!("python3");
    let output = check_interface(&released("0.4.0.interface"));
    assert!(output.status.success(), "gone since 0.4.0:\n{}", String::from_utf8_lossy(&output.stderr));
}

#[test]
fn the_check_of_names_tells_an_alias_from_a_name_that_is_gone() {
    needs!("python3");
    let list = tempfile::NamedTempFile::new().expect("a file");
    let lines = [
        "grpc strongroom.v1.ReceiverTest: string,name,1 string,fault,3",
        "node setting: zone region",
        "route /api/v1/me: GET POST",
        "strongroom: recover find help unseal",
        "strongroom find: everything",
        "strongroom help: recover unseal",
        "strongroom install: --plan --check",
        "strongroom recover: --reason --output --plan",
        "strongroom recover --output: json xml",
        "strongroom unseal: --help",
    ];
    fs::write(&list, lines.join("\n")).expect("written");
    let output = check_interface(list.path());
    let gone = [
        "grpc strongroom.v1.ReceiverTest string,fault,3",
        "node setting region",
        "route /api/v1/me POST",
        "strongroom unseal",
        // `find` takes any word as its text.
        "strongroom find everything",
        "strongroom help unseal",
        "strongroom install --check",
        "strongroom recover --plan",
        "strongroom recover --output xml",
        "strongroom unseal --help",
    ];
    assert_eq!(String::from_utf8_lossy(&output.stderr).lines().collect::<Vec<_>>(), gone);
    assert!(!output.status.success());
}
