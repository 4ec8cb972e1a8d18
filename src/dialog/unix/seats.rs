//! Who is signed in at the computer itself, according to logind.
//!
//! A desktop starts its programs as user units, which are in no session. So a caller is judged by the sessions of its
//! user. While a user is signed in at a seat, that user's SSH logins count too. A serial console is not a seat.

use std::io;
use std::process::Stdio;
use std::time::{Duration, Instant};

use tokio::process::Command;

use crate::protocol::within;

/// However many callers there are, logind is not asked more often.
const LOOKUP_KEPT: Duration = Duration::from_secs(1);
const LOOKUP_TIMEOUT: Duration = Duration::from_secs(5);
const MAX_SESSIONS_AT_SEATS: usize = 64;

/// A user with a session at a seat.
#[derive(Debug)]
pub struct SeatedUser {
    /// The numeric id.
    pub id: u32,
    /// The name of the account.
    pub name: String,
}

/// The result of the last lookup.
#[derive(Default)]
pub struct Seats {
    users: Vec<SeatedUser>,
    looked_up: Option<Instant>,
    has_warned: bool,
}

impl Seats {
    /// If logind does not answer, nobody is at a seat.
    pub async fn has(&mut self, user: u32) -> bool {
        if self.looked_up.is_none_or(|at| at.elapsed() >= LOOKUP_KEPT) {
            self.users = seated_users().await.unwrap_or_else(|error| {
                // Any user can cause a lookup, and must not fill the log.
                if !std::mem::replace(&mut self.has_warned, true) {
                    tracing::warn!(
                        "loginctl does not report who is signed in, so only root can answer the agent's \
                         prompts: {error}"
                    );
                }
                Vec::new()
            });
            self.looked_up = Some(Instant::now());
        }
        self.users.iter().any(|seated| seated.id == user)
    }
}

/// The user of each session at a seat, in the order of logind.
pub async fn seated_users() -> io::Result<Vec<SeatedUser>> {
    within(LOOKUP_TIMEOUT, look_up()).await
}

async fn look_up() -> io::Result<Vec<SeatedUser>> {
    let list = loginctl(["list-sessions", "--no-legend"]).await?;
    let sessions = candidates(&list);
    if sessions.is_empty() {
        return Ok(Vec::new());
    }
    let show = ["show-session", "-pUser", "-pName", "-pSeat", "-pRemote", "-pClass", "-pState", "--"];
    Ok(users_at_seats(&loginctl(show.into_iter().chain(sessions)).await?))
}

async fn loginctl(arguments: impl IntoIterator<Item = &str>) -> io::Result<String> {
    let output =
        Command::new("loginctl").args(arguments).stdin(Stdio::null()).kill_on_drop(true).output().await?;
    // It fails at a session that has just ended. What it has printed until then is still true.
    if !output.status.success() && output.stdout.is_empty() {
        return Err(io::Error::other(String::from_utf8_lossy(&output.stderr).trim()));
    }
    Ok(String::from_utf8_lossy(&output.stdout).into_owned())
}

/// The sessions that may have a seat. The table is made for people and its columns change, so it decides nothing.
fn candidates(list: &str) -> Vec<&str> {
    let rows = list.lines().filter(|row| row.split_whitespace().skip(3).any(|word| word.starts_with("seat")));
    rows.filter_map(|row| row.split_whitespace().next()).take(MAX_SESSIONS_AT_SEATS).collect()
}

fn users_at_seats(sessions: &str) -> Vec<SeatedUser> {
    let user = |session: &str| {
        let value = |name: &str| session.lines().find_map(|line| line.strip_prefix(name)?.strip_prefix('='));
        // The login screen has another class. A session is closing if processes are left after its user has gone.
        let is_at_seat = !value("Seat")?.is_empty()
            && value("Remote")? == "no"
            && value("Class")?.starts_with("user")
            && value("State")? != "closing";
        is_at_seat.then_some(SeatedUser { id: value("User")?.parse().ok()?, name: value("Name")?.to_owned() })
    };
    sessions.split("\n\n").filter_map(user).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_tables_of_old_and_new_systemd_are_read() {
        let old = "  2 1000 ada    seat0 tty2\n  5 1001 seaton       pts/0\n c1  110 gdm    seat0 tty1\n";
        let new = "2 1000 ada seat0 812 user tty2 no -\n3 1000 ada - 820 manager - no -\n";
        assert_eq!((candidates(old), candidates(new)), (vec!["2", "c1"], vec!["2"]));
        assert_eq!(candidates(&new.repeat(100)).len(), MAX_SESSIONS_AT_SEATS);
    }

    #[test]
    fn only_a_person_who_is_signed_in_at_a_seat_counts() {
        let sessions = [
            "User=1\nSeat=seat0\nRemote=no\nClass=user\nState=active",
            "User=2\nSeat=seat0\nRemote=no\nClass=user\nState=online",
            "User=3\nSeat=\nRemote=no\nClass=user\nState=active",
            "User=4\nSeat=seat0\nRemote=yes\nClass=user\nState=active",
            "User=5\nSeat=seat0\nRemote=no\nClass=greeter\nState=active",
            "User=6\nSeat=seat0\nRemote=no\nClass=user\nState=closing",
            "User=7\nRemote=no\nClass=user\nState=active",
        ];
        let users = users_at_seats(&sessions.map(|session| format!("Name=ada\n{session}")).join("\n\n"));
        assert_eq!(Vec::from_iter(users.iter().map(|user| user.id)), [1, 2]);
    }
}
