//! A tired operator does ordinary things in a random order, on a cluster that `setup` has made. Afterwards he does only what
//! `status` advises. Then one cluster serves, every client connects, and nothing is missing that some disk still had.
//!
//! `slips` has what he does, and `advice` how he follows `status`. A node is cut off by stopping its process for a while.
//! `STRONGROOM_SEED` repeats one case.

mod advice;
mod slips;

use std::collections::BTreeSet;
use std::process::Output;

use serde_json::Value;

use super::host::{Host, done, text};
use super::trust::{Site, api};
use crate::common::{Judging, Seeded, run, seeds};

const STEPS: usize = 6;
/// People who can be revoked. One more is never revoked.
const PEOPLE: usize = 4;

/// Something that a cluster has acknowledged.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
enum Fact {
    Key { id: String, machine: String },
    Revoked(usize),
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Power {
    On,
    /// It comes back, at the latest when the operator looks at `status`.
    Off,
    /// It was destroyed, or stopped for good on the advice of `status`.
    Gone,
}

struct Machine {
    host: Host,
    power: Power,
    /// What its disk has for certain.
    facts: BTreeSet<Fact>,
}

struct World {
    /// Its host keeps the safe, the backups and the clients. Its own node was replaced at the start.
    site: Site,
    machines: Vec<Machine>,
    /// The cluster that the operator takes for the real one.
    serving: String,
    backups: Vec<(String, BTreeSet<Fact>)>,
    /// The machines whose data was saved together, with their facts at that time.
    snapshot: Vec<(usize, BTreeSet<Fact>)>,
    /// How many people and keys are used up, whether a cluster has acknowledged that or not.
    revocations: usize,
    keys: usize,
    seeded: Seeded,
}

#[test]
fn one_cluster_serves_everybody_after_a_tired_operator_has_followed_status() {
    for seed in seeds("tired-operator", [1]) {
        let mut world = World::new(seed.number);
        for _ in 0..STEPS {
            if !world.has_quorum() || world.seeded.draw(4) == 0 {
                world.settle();
            }
            world.slip();
        }
        world.settle();
    }
}

impl World {
    fn new(seed: u64) -> Self {
        let mut site = Site::new();
        (0..PEOPLE).for_each(|person| drop(site.host.help_desk(&format!("person{person}"))));
        let mut hosts = Vec::from(site.replace());
        site.host.kill();
        hosts.push(site.host.admit(""));
        site.host.wait_for_voters(3);
        let machine = |host| Machine { host, power: Power::On, facts: BTreeSet::new() };
        let mut world = Self {
            serving: text(&site.run("status")["cluster"]),
            site,
            machines: hosts.into_iter().map(machine).collect(),
            backups: Vec::new(),
            snapshot: Vec::new(),
            revocations: 0,
            keys: 0,
            seeded: Seeded::of(seed),
        };
        world.back_up();
        world
    }

    /// Follows the advice, and checks the outcome.
    fn settle(&mut self) {
        let left = self.machines.iter().filter(|machine| machine.power != Power::Gone);
        let facts: BTreeSet<Fact> = left.flat_map(|machine| machine.facts.clone()).collect();
        self.follow_status();
        let members = self.running();
        let at = self.seeded.one_of(&members);
        self.site.is_trusted(&self.machines[at].host);
        let find = |profile: &str, machine: &str| {
            self.ask(&[at], &format!("find --machine {machine} --profile {profile}"))
        };
        for person in self.revocations..PEOPLE {
            assert!(find(&format!("person{person}"), "PC-1").status.success(), "person{person} connects");
        }
        let _judging = Judging;
        for fact in &facts {
            let (found, holds) = match fact {
                Fact::Key { id, machine } => {
                    let found = find("hanna", machine);
                    let holds = String::from_utf8_lossy(&found.stdout).contains(id);
                    (found, holds)
                }
                Fact::Revoked(person) => {
                    let found = find(&format!("person{person}"), "PC-1");
                    let holds = found.status.code() == Some(4);
                    (found, holds)
                }
            };
            assert!(holds, "{fact:?} is missing: {found:?}");
        }
        // Each has applied all that is committed, or `status` would not say healthy for long.
        self.machines[at].facts = facts;
        self.spread(at);
    }

    /// Runs a command as the first administrator, at these machines. He is in every backup.
    fn ask(&self, at: &[usize], words: &str) -> Output {
        let endpoints: Vec<_> = at.iter().map(|at| api(&self.machines[*at].host)).collect();
        run(self.site.host.command(&format!("{words} --timeout 30 --endpoints {}", endpoints.join(","))), "")
    }

    /// What root on a machine gets from `status`, or else the error.
    fn status(&self, at: usize) -> Result<Value, String> {
        let output = run(self.machines[at].host.command("status --as-node node/node.toml --timeout 3"), "");
        let status = serde_json::from_slice(&output.stdout).ok().filter(|_| output.status.success());
        status.ok_or_else(|| String::from_utf8_lossy(&output.stderr).into_owned())
    }

    fn running(&self) -> Vec<usize> {
        (0..self.machines.len()).filter(|at| self.machines[*at].power == Power::On).collect()
    }

    /// The running machines of the cluster that the operator takes for the real one.
    fn members(&self) -> Vec<usize> {
        let is_member = |at: &usize| self.status(*at).is_ok_and(|status| status["cluster"] == *self.serving);
        self.running().into_iter().filter(is_member).collect()
    }

    fn has_quorum(&self) -> bool {
        let serves = |status: Value| !status["leader"].is_null() && !advice::is_paused(&status);
        let members = self.members();
        !members.is_empty() && members.into_iter().all(|at| self.status(at).is_ok_and(serves))
    }

    /// Gives the facts of a machine to the members that have all its log.
    fn spread(&mut self, from: usize) {
        let Ok(status) = self.status(from) else { return };
        let nodes = status["nodes"].as_array().unwrap();
        let own = nodes.iter().find(|node| node["id"] == status["answered_by"]).unwrap();
        let (facts, end) = (self.machines[from].facts.clone(), own["last_log"].as_u64());
        for node in nodes.iter().filter(|node| node["applied"].as_u64() >= end) {
            let holder = self.machines.iter_mut().find(|machine| node["api"] == *api(&machine.host));
            holder.into_iter().for_each(|holder| holder.facts.extend(facts.clone()));
        }
    }

    /// A new machine that joins by an invitation from the machine `at`. It adds itself once it runs.
    fn join(&mut self, at: usize, flags: &str) -> bool {
        let invited = self.ask(&[at], &format!("member invite {flags}"));
        let Ok(invitation) = serde_json::from_slice::<Value>(&invited.stdout) else { return false };
        // A cluster that is put back to before a change of its CA has only what a removed node has, so clients must refuse it.
        if !flags.is_empty() {
            self.snapshot.clear();
        }
        let mut host = Host::new();
        done(host.join(&text(&invitation["token"])));
        host.start();
        eprintln!("  machine {} joins {flags}", self.machines.len());
        self.machines.push(Machine { host, power: Power::On, facts: BTreeSet::new() });
        let new = self.machines.len() - 1;
        super::authority::wait_until("the new node votes, and the change is complete", || {
            let Ok(status) = self.status(new) else { return false };
            let nodes = status["nodes"].as_array().unwrap();
            let replaced = flags.strip_prefix("--replace ").map(|id| id.parse::<u64>().unwrap());
            !status["leader"].is_null()
                && nodes.iter().all(|node| node["voter"] == true && node["id"].as_u64() != replaced)
        });
        true
    }

    fn switch(&mut self, at: usize, power: Power) {
        let machine = &mut self.machines[at];
        machine.host.kill();
        machine.power = power;
        if power == Power::On {
            machine.host.start();
            let address = api(&machine.host);
            let has_started = |error: String| error.contains("removed");
            super::authority::wait_until(&format!("{address} answers"), || {
                self.status(at).map_or_else(has_started, |_| true)
            });
        }
    }
}
