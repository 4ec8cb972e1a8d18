//! The sessions of a Linux device: who counts as its user, and the program that waits on a desktop.

use std::fs::{self, File};

use super::device::*;
use super::laptop::*;
use super::outages::until;
use crate::common::*;

#[tokio::test(flavor = "multi_thread")]
async fn only_people_who_are_signed_in_at_a_seat_are_reported_as_users() {
    needs!("cryptsetup");
    let test = one_node().await;
    let device = Device::certified(&test, "LNX-1", KEY_FILE).encrypted();
    let sessions = [
        (1000, "at-desktop", "no", "user", "active"),
        (712_401_105, "at-console@corp.example", "no", "user", "online"),
        (1001, "not-local", "yes", "user", "active"),
        (1002, "not-signed-in", "no", "greeter", "online"),
        (1003, "not-here-now", "no", "user", "closing"),
        (60_578, "not-a-person", "no", "user", "online"),
    ];
    let rows = sessions.map(|(id, name, ..)| format!("c{id} {id} {name} seat0 tty2"));
    let shown = sessions.map(|(id, name, remote, class, state)| {
        format!("User={id}\nName={name}\nSeat=seat0\nRemote={remote}\nClass={class}\nState={state}\n")
    });
    fs::write(device.path("list-sessions"), rows.join("\n")).unwrap();
    fs::write(device.path("show-session"), shown.join("\n")).unwrap();
    device.agent("run --once", 0);
    let report = audited(&test, &["compliance", "get", "LNX-1"]);
    for (_, name, ..) in sessions {
        assert_eq!(
            report.contains(name.trim_end_matches("@corp.example")),
            name.starts_with("at-"),
            "{name}: {report}"
        );
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn the_dialog_logs_why_it_cannot_show_a_question() {
    needs!("cryptsetup");
    let test = one_node().await;
    let device = laptop(&test, "LNX-1", "luks2", "");
    device.program("zenity", "exit 7");
    let _service = device.serve().await;
    let mut dialog = tokio::process::Command::from(device.command("dialog"));
    dialog.env("XDG_RUNTIME_DIR", device.path("state")).env("WAYLAND_DISPLAY", "wayland-0");
    let _dialog =
        dialog.stderr(File::create(device.path("log")).unwrap()).kill_on_drop(true).spawn().unwrap();
    until(|| device.sh("cat log").contains("zenity could not show the window")).await;
}
