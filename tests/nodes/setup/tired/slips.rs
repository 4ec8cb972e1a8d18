//! What the tired operator does. He does not check whether it has worked.

use std::collections::BTreeSet;
use std::fs;

use serde_json::Value;

use super::{Fact, Machine, PEOPLE, Power, World};
use crate::common::run;
use crate::setup::host::{Host, text};
use crate::setup::trust::{api, sh};

type Slip = fn(&mut World);

const SLIPS: [(&str, Slip); 10] = [
    ("a backup", World::back_up),
    ("a drill", World::drill),
    ("a restore", World::restore),
    ("a recovery on a node that is cut off", World::recover),
    ("a snapshot", World::snapshot),
    ("a revert", World::revert),
    ("a replacement", World::replace),
    ("a rotation", World::rotate),
    ("a revocation", |world| world.revoke(&world.members())),
    ("a partition", World::partition),
];

impl World {
    /// Takes one random step. A key is stored before it, so that no two disks or backups are the same.
    pub(super) fn slip(&mut self) {
        self.store(&self.members());
        let (name, slip) = self.seeded.one_of(&SLIPS);
        eprintln!("{name}");
        slip(self);
    }

    fn store(&mut self, at: &[usize]) {
        self.keys += 1;
        let (machine, at) = (format!("PC-{}", 100 + self.keys), self.seeded.one_of(at));
        let words =
            format!("escrow --machine {machine} --volume data --kind generic --timeout 20 --endpoints");
        let output =
            run(self.site.host.command(&format!("{words} {}", api(&self.machines[at].host))), &machine);
        if let Ok(receipt) = serde_json::from_slice::<Value>(&output.stdout) {
            self.note(at, Fact::Key { id: text(&receipt["key_id"]), machine });
        }
    }

    fn revoke(&mut self, at: &[usize]) {
        if self.revocations + 1 < PEOPLE {
            let (person, at) = (self.revocations, self.seeded.one_of(at));
            self.revocations += 1;
            if self.ask(&[at], &format!("access revoke person{person}")).status.success() {
                self.note(at, Fact::Revoked(person));
            }
        }
    }

    /// A key or a revocation.
    fn write(&mut self, at: &[usize]) {
        if self.seeded.draw(2) == 0 { self.store(at) } else { self.revoke(at) }
    }

    /// Notes a fact that the machine `at` has acknowledged.
    fn note(&mut self, at: usize, fact: Fact) {
        eprintln!("  machine {at} has {fact:?}");
        // A follower answers before it has applied the entry, but not a read that follows.
        if self.ask(&[at], "access list").status.success() {
            self.machines[at].facts.insert(fact);
            self.spread(at);
        }
    }

    pub(super) fn back_up(&mut self) {
        let (name, at) = (format!("backup{}", self.backups.len()), self.members()[0]);
        fs::create_dir_all(self.site.host.at(&name)).unwrap();
        if self.ask(&[at], &format!("backup create {name}/file")).status.success() {
            self.backups.push((name, self.machines[at].facts.clone()));
        }
    }

    /// Restores any backup on a new machine, and starts it. `None` if the command objects.
    fn restore_any(&mut self) -> Option<usize> {
        let (name, facts) = self.backups[self.seeded.draw(self.backups.len() as u64) as usize].clone();
        let (host, safe) = (Host::new(), &self.site.host);
        let (folder, identity) = (safe.at(&name), safe.at("offline"));
        let flags =
            format!("--yes --identity {} --fingerprint {}", identity.display(), self.site.fingerprint);
        let output = run(host.restore(&format!("{} {flags}", folder.display())), "");
        if output.status.code() == Some(5) {
            eprintln!("  refused: {}", String::from_utf8_lossy(&output.stderr));
            return None;
        }
        assert!(output.status.success(), "{output:?}");
        let new = self.machines.len();
        eprintln!("  {name} is restored on machine {new}");
        self.machines.push(Machine { host, power: Power::Off, facts });
        self.switch(new, Power::On);
        Some(new)
    }

    /// Runs `work` while these machines are cut off.
    fn without<T>(&mut self, away: &[usize], work: impl FnOnce(&mut Self) -> T) -> T {
        self.freeze(away, true);
        let result = work(self);
        self.freeze(away, false);
        result
    }

    fn freeze(&self, machines: &[usize], is_frozen: bool) {
        machines.iter().for_each(|at| self.machines[*at].host.freeze(is_frozen));
    }

    /// Nobody stops the spare host afterwards.
    fn drill(&mut self) {
        if self.seeded.draw(2) == 0 {
            self.restore_any();
            return;
        }
        let (running, members) = (self.running(), self.members());
        self.freeze(&running, true);
        let spare = Vec::from_iter(self.restore_any());
        spare.iter().for_each(|spare| self.write(&[*spare]));
        self.freeze(&spare, true);
        self.freeze(&running, false);
        self.store(&members);
        self.freeze(&spare, false);
    }

    /// All hosts fail, and some of them for good.
    fn restore(&mut self) {
        self.write(&self.members());
        for at in self.members() {
            let power = self.seeded.one_of(&[Power::Off, Power::Off, Power::Gone]);
            eprintln!("  machine {at} is {power:?}");
            self.switch(at, power);
        }
        // He stops what the restore objects to.
        let new = self.restore_any().unwrap_or_else(|| {
            self.running().into_iter().for_each(|at| self.switch(at, Power::Off));
            self.restore_any().expect("nothing runs")
        });
        self.serving = text(&self.status(new).unwrap()["cluster"]);
        if self.seeded.draw(2) == 0 && self.join(new, "") {
            self.join(new, "");
        }
        self.write(&[new]);
    }

    /// Begins a new cluster from the data of the machine `at`, which then runs. Returns whether the command has agreed.
    pub(super) fn restore_in_place(&mut self, at: usize) -> bool {
        self.switch(at, Power::Off);
        let identity = self.site.host.at("offline");
        let output =
            run(self.machines[at].host.restore(&format!("--yes --identity {}", identity.display())), "");
        assert!(matches!(output.status.code(), Some(0 | 5)), "{output:?}");
        eprintln!("  machine {at} is restored in place: {}", String::from_utf8_lossy(&output.stderr));
        self.switch(at, Power::On);
        output.status.success()
    }

    /// One member, and the others; `None` if those are no majority.
    fn one_and_the_others(&mut self) -> Option<(usize, Vec<usize>)> {
        let mut others = self.members();
        let one = others.swap_remove(self.seeded.draw(others.len() as u64) as usize);
        (others.len() > 1).then_some((one, others))
    }

    fn recover(&mut self) {
        let Some((one, others)) = self.one_and_the_others() else { return };
        self.freeze(&others, true);
        if self.restore_in_place(one) {
            self.write(&[one]);
        }
        // The others have gone on meanwhile, or they were down too.
        if self.seeded.draw(3) > 0 {
            self.without(&[one], |world| {
                world.freeze(&others, false);
                world.write(&others);
            });
        }
        self.freeze(&others, false);
    }

    fn snapshot(&mut self) {
        let members = self.members();
        members.iter().for_each(|at| self.switch(*at, Power::Off));
        members.iter().for_each(|at| sh(&self.machines[*at].host, "rm -rf saved; cp -a node/data saved"));
        self.snapshot = members.iter().map(|at| (*at, self.machines[*at].facts.clone())).collect();
        members.iter().for_each(|at| self.switch(*at, Power::On));
    }

    /// Puts back one, two or all disks of the snapshot, while the other members are off.
    fn revert(&mut self) {
        let members = self.members();
        self.snapshot.retain(|(at, _)| members.contains(at));
        if self.snapshot.is_empty() {
            self.snapshot();
        }
        self.write(&members);
        members.iter().for_each(|at| self.switch(*at, Power::Off));
        let count = 1 + self.seeded.draw(self.snapshot.len() as u64) as usize;
        let reverted: Vec<(usize, BTreeSet<Fact>)> = self.snapshot[..count].to_vec();
        for (at, facts) in reverted {
            eprintln!("  machine {at} is put back");
            sh(&self.machines[at].host, "rm -r node/data; cp -a saved node/data");
            self.machines[at].facts = facts;
            self.switch(at, Power::On);
        }
    }

    fn replace(&mut self) {
        let Some((one, others)) = self.one_and_the_others() else { return };
        let id = self.status(one).unwrap()["answered_by"].clone();
        let power = self.seeded.one_of(&[Power::Off, Power::Gone]);
        self.switch(one, power);
        self.join(others[0], &format!("--replace {id}"));
    }

    fn rotate(&mut self) {
        let members = self.members();
        let command = self.seeded.one_of(&["keyring rotate", "cert rotate"]);
        if command == "cert rotate" {
            self.snapshot.clear();
        }
        if self.ask(&members, command).status.success() {
            // So that the clients have forgotten the former CA.
            self.site.is_trusted(&self.machines[members[0]].host);
        }
    }

    fn partition(&mut self) {
        let Some((one, others)) = self.one_and_the_others() else { return };
        self.without(&[one], |world| world.write(&others));
    }
}
