//! A company's ordinary year, through the real commands: MBAM's export, and then exports of people, Entra and Intune after each
//! month's changes. Nobody makes a mistake, so there is no undo and no restore.
//!
//! The exports must tie every user whom Entra names. An officer steps in only where the rule makes no tie: for MBAM's users, for
//! someone who returns to the company or to a computer, and for the next user of a key that an officer has assigned.
//!
//! A new seed can fail if a user is renamed and disabled in one month, and is later rehired. `ImportedAccount::is_rename` describes this
//! known fault.

mod company;

use std::collections::BTreeSet;

use strongroom_values::ids::Role;

use self::company::{Company, Export, TECHNICIAN, password};
use super::*;
use crate::common::steps::done;

const COMPUTERS: usize = 40;
const MONTHS: u64 = 12;
/// Most lines that a correct night prints about one file, beside its summary.
const NOTES_MAX: usize = 16;

#[tokio::test(flavor = "multi_thread")]
async fn a_year_of_the_manuals_export_gives_each_key_to_its_user() {
    play_years(Export::OfManual, [1, 9]).await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow"]
async fn a_year_without_primary_users_gives_each_key_to_its_user() {
    play_years(Export::WithoutPrimaryUsers, [2, 13]).await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow"]
async fn a_year_of_separate_files_gives_each_key_to_its_user() {
    play_years(Export::ThreeFiles, [3, 5]).await;
}

async fn play_years(export: Export, usual_seeds: [u64; 2]) {
    for seed in seeds("year", usual_seeds) {
        play(export, seed.number).await;
    }
}

async fn play(export: Export, seed: u64) {
    let mut year = Year { test: one_node().await, company: Company::new(seed, export, COMPUTERS), seed };
    let policy = json!({ "users": { "never": [TECHNICIAN] } }).to_string();
    year.run("officer", &["policy", "set"], &policy);
    for file in year.company.mbam() {
        year.run("importer", &["import", "csv"], &file);
    }
    for month in 0..=MONTHS {
        let released = if month == 0 { Vec::new() } else { year.company.live_a_month() };
        year.run("importer", &["import", "people", "--default-domain", "CORP"], &year.company.people_table());
        for file in year.company.graph() {
            year.run("importer", &["import", "json"], &file);
        }
        // An officer acts on the morning after the imports.
        for leaver in released {
            done(&year.test.strongroom("officer", &[1], &["person", "release", &year.company.upn(leaver)]));
        }
        if month == 0 {
            year.check_lists();
            year.confirm_proposals();
        } else {
            year.assign_users_without_ties();
        }
        year.check_who_finds_keys().await;
        year.check_lists();
    }
    year.check_reveals();
}

struct Year {
    test: TestCluster,
    company: Company,
    seed: u64,
}

impl Year {
    /// Runs a command on a new file with this content. It must succeed, and say little.
    fn run(&self, profile: &str, command: &[&str], content: &str) {
        let file = tempfile::NamedTempFile::new_in(self.test.dir.path()).expect("a file");
        std::fs::write(file.path(), content).expect("written");
        let output =
            self.test.strongroom(profile, &[1], &[command, &[file.path().to_str().expect("UTF-8")]].concat());
        let notes = String::from_utf8_lossy(&output.stderr);
        self.expect(
            output.status.success() && notes.lines().count() <= NOTES_MAX,
            &format!("{command:?}: {notes}"),
        );
    }

    /// The manual's last step of a migration from MBAM.
    fn confirm_proposals(&mut self) {
        let proposals =
            done(&self.test.strongroom("officer", &[1], &["machine", "unassigned", "--proposed"]));
        self.run("officer", &["machine", "user", "add", "--from"], &proposals.to_string());
        for computer in self.company.computers.iter_mut().filter(|own| !own.is_tied) {
            computer.note_assignment();
        }
    }

    /// An officer assigns the users whom the exports do not tie. A rehire must have got no key back by then.
    fn assign_users_without_ties(&mut self) {
        let unassigned = done(&self.test.strongroom("officer", &[1], &["machine", "unassigned"])).to_string();
        for place in 0..self.company.computers.len() {
            let computer = &self.company.computers[place];
            let (person, user) = (&self.company.people[computer.user], self.company.upn(computer.user));
            if computer.is_tied || !computer.is_in_use || !person.is_enabled {
                continue;
            }
            self.expect(
                !person.has_left || unassigned.contains(&key(computer.current_key()).to_string()),
                &format!("{user} has left, but the key of {} still goes to somebody", computer.name),
            );
            // A reset under a new object looks like a second computer, so the officer names the key.
            let id = key(computer.current_key()).to_string();
            let command = ["machine", "user", "add", computer.label(), &user, "--key-id", &id];
            done(&self.test.strongroom("officer", &[1], &command));
            self.company.computers[place].note_assignment();
        }
    }

    /// The help desk finds for each person the current keys of their computers, and no key that was not theirs.
    async fn check_who_finds_keys(&self) {
        let (desk, mut faults) = (self.test.client_as(Role::Helpdesk, "desk", 1), Vec::new());
        for (number, person) in self.company.people.iter().enumerate() {
            let own = Vec::from_iter(
                self.company
                    .computers
                    .iter()
                    .filter(|own| own.user == number && own.is_in_use && person.is_enabled),
            );
            let needed = BTreeSet::from_iter(own.iter().map(|own| key(own.current_key()).to_string()));
            let had = own.iter().flat_map(|own| &own.keys).filter(|(_, users)| users.contains(&number));
            let allowed = BTreeSet::from_iter(had.map(|(own, _)| key(*own).to_string()));
            for user in [self.company.upn(number), format!(r"CORP\{}", person.account)] {
                let request = FindRequest { user: user.clone(), limit: 100, ..FindRequest::default() };
                let found = desk.find(&request).await.expect("answered").keys;
                let ids = BTreeSet::from_iter(found.iter().map(|own| own.key_id.clone()));
                let wrong = found.iter().filter(|own| !allowed.contains(&own.key_id));
                faults.extend(wrong.map(|own| {
                    format!("{user} (person {number}) gets key {} of {}", own.key_id, own.machine)
                }));
                faults.extend(
                    needed
                        .difference(&ids)
                        .map(|id| format!("{user} (person {number}) does not get key {id}")),
                );
            }
        }
        self.expect(faults.is_empty(), &faults.join("\n"));
    }

    /// Each computer in use is counted once, and exactly those whose user gets no key are listed as unassigned.
    fn check_lists(&self) {
        let listed = |command| {
            let machines =
                done(&self.test.strongroom("officer", &[1], &["machine", command]))["machines"].clone();
            Vec::from_iter(machines.as_array().expect("a list").iter().map(|own| own["machine"].to_string()))
        };
        let in_use = Vec::from_iter(self.company.computers.iter().filter(|own| own.is_in_use));
        let (all, unassigned) = (listed("list"), listed("unassigned"));
        self.expect(
            all.len() == in_use.len(),
            &format!("{} computers are counted as {}: {all:?}", in_use.len(), all.len()),
        );
        let lacking = in_use.iter().filter(|own| !own.is_tied).count();
        self.expect(
            unassigned.len() == lacking,
            &format!("{lacking} computers lack a user, but these are listed: {unassigned:?}"),
        );
    }

    /// Real reveals agree: the user gets the current key, and its former users do not.
    fn check_reveals(&self) {
        for computer in self.company.computers.iter().filter(|own| own.is_in_use) {
            let (number, users) = computer.keys.last().expect("a key");
            for person in users {
                let (id, user) = (key(*number).to_string(), self.company.upn(*person));
                let output = self.test.strongroom(
                    "helpdesk",
                    &[1],
                    &["reveal", &id, "--user", &user, "--reason", "locked out"],
                );
                let is_shown = String::from_utf8_lossy(&output.stdout).contains(&password(*number));
                let is_due = *person == computer.user && self.company.people[*person].is_enabled;
                self.expect(
                    is_shown == is_due,
                    &format!("{user} on {}: {}", computer.name, String::from_utf8_lossy(&output.stderr)),
                );
            }
        }
    }

    fn expect(&self, holds: bool, otherwise: &str) {
        assert!(holds, "{}\n\nseed {}: {otherwise}", self.company.story.join("\n"), self.seed);
    }
}
