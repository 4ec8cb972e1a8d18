//! `setup` and `join` that fail or are killed. Every durable step ends with an fsync, so a kill at each of those is
//! a kill between any two steps.

use std::os::unix::process::ExitStatusExt as _;
use std::process::Command;

use super::host::{Host, done, printed, text};
use crate::common::{cases, run};
use crate::nemesis::shim::{Fails, Shim, Times};

/// More syncs than either command makes.
const SYNCS_MAX: u64 = 200;

/// Runs `command` until its `nth` sync. Returns whether it was killed; if not, it has succeeded.
pub fn is_killed(mut command: Command, nth: u64) -> bool {
    let page = tempfile::tempdir().unwrap();
    Shim::of_command(&mut command, page.path()).kill_at_sync(nth);
    let output = run(command, "");
    output.status.signal().is_some() || printed(&output).is_null()
}

#[test]
#[ignore = "slow"]
fn a_join_that_is_killed_at_any_step_is_finished_and_uses_its_token_once() {
    let (first, _) = Host::first();
    for nth in 1..SYNCS_MAX {
        let (mut host, token) = (Host::new(), first.invite("member invite --nodes 1"));
        let was_killed = is_killed(host.join(&token), nth);
        assert_eq!(done(host.join(&token))["node"], nth + 1, "one id for each host");
        done(host.command("server --check --config node/node.toml"));
        if !was_killed {
            assert!(nth > 5, "the kills strike");
            host.start();
            first.wait_for_voters(2);
            return;
        }
    }
    panic!("the join never ends");
}

#[test]
#[ignore = "slow"]
fn a_setup_that_is_killed_at_any_step_is_finished() {
    // The first is in the middle of the first entry.
    for nth in cases([14].into_iter().chain(1..SYNCS_MAX), 1) {
        let host = Host::new();
        let was_killed = is_killed(host.setup(), nth);
        assert!(!text(&done(host.setup())["join_token"]).is_empty());
        done(host.command("key show node/data --identity offline"));
        if !was_killed {
            return;
        }
    }
}

#[test]
fn a_setup_that_fails_is_undone() {
    // In the last step, and in the middle.
    for failing in ["node/profile", "node/data/log"] {
        let (host, page) = (Host::new(), tempfile::tempdir().unwrap());
        let mut setup = host.setup();
        Shim::of_command(&mut setup, page.path()).fail(Fails::Syncs, &host.at(failing), Times::Always);
        host.refuses(setup, 1, "Nothing was changed");
    }
}
