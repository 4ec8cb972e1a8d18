//! One machine that only imports know, beside an oracle that knows people instead of names.
//!
//! Its keys come in any order, between lists without dates, under two names for each person. After every step only the user of the
//! last list or newest key gets keys: the newest one, her own since the last other owner, and nobody else's that a change of owner has left
//! behind. Nobody whom an officer has removed comes back, and a leaver's successor inherits nothing.

use std::collections::BTreeSet;

use proptest::prelude::*;
use strongroom_domain::command::correction::Correction;

use super::*;

const PEOPLE: [[&str; 2]; 3] =
    [[ADA, "ada@corp.example"], [BEN, "ben@corp.example"], [r"CORP\cy", "cy@corp.example"]];
const KEYS: usize = 4;

#[derive(Debug, Clone, Copy)]
enum Step {
    /// A file has this key, with its date and its real owner.
    Key(usize),
    /// A list without dates names this person.
    List(usize),
    /// A file puts this person on every stored key, and then lists them.
    Joined(usize),
    /// A list is undone, counted from the last one.
    Undo(usize),
    Remove(usize),
    /// The person is erased, here and in the sources.
    Forget(usize),
    /// The person's names are released, perhaps while the machine is retired.
    Leave(usize, bool),
    /// Whoever has the person's names signs in, which links them.
    SignIn(usize),
    /// An officer retires the machine, or brings it back.
    Retire(bool),
}

/// Each step comes with the name that it uses.
fn steps() -> impl Strategy<Value = Vec<(Step, usize)>> {
    let person = || 0..PEOPLE.len();
    let step = prop_oneof![
        8 => (0..KEYS).prop_map(Step::Key),
        5 => person().prop_map(Step::List),
        1 => person().prop_map(Step::Joined),
        2 => (0..2_usize).prop_map(Step::Undo),
        1 => person().prop_map(Step::Remove),
        1 => (person(), any::<bool>()).prop_map(|(person, is_retired)| Step::Leave(person, is_retired)),
        1 => person().prop_map(Step::SignIn),
        1 => person().prop_map(Step::Forget),
        3 => prop::bool::weighted(0.3).prop_map(Step::Retire),
    ];
    prop::collection::vec((step, 0..2_usize), 1..14)
}

fn made_at(key: usize) -> Timestamp {
    Timestamp((1_900 + key as u64) * DAY_MS)
}

struct Said {
    import: RequestId,
    person: usize,
    key: Option<usize>,
}

struct Oracle {
    fleet: Fleet,
    owners: [usize; KEYS],
    said: Vec<Said>,
    /// Those who were removed, or have left after an import had named them.
    barred: BTreeSet<usize>,
    leavers: BTreeSet<usize>,
    forgotten: BTreeSet<usize>,
    is_retired: bool,
    /// The keys that were stored before the first joined file. Only their owners are beyond doubt.
    undisputed: Option<Vec<usize>>,
}

impl Oracle {
    fn new(owners: [usize; KEYS]) -> Self {
        let mut fleet = Fleet::new();
        fleet.import_users("PC-1", &[]);
        PEOPLE.iter().for_each(|names| assert!(fleet.signs_in(names[0], names)));
        Self {
            fleet,
            owners,
            said: Vec::new(),
            barred: BTreeSet::new(),
            leavers: BTreeSet::new(),
            forgotten: BTreeSet::new(),
            is_retired: false,
            undisputed: None,
        }
    }

    /// Who has the machine according to the first `count` statements.
    fn holder_after(&self, count: usize) -> Option<usize> {
        let counts = |place: &usize| {
            let key = self.said[*place].key;
            key.is_none() || self.said[..*place].iter().all(|earlier| earlier.key <= key)
        };
        Some(self.said[(0..count).rfind(counts)?].person)
    }

    fn user(&self) -> Option<usize> {
        self.holder_after(self.said.len()).filter(|person| !self.barred.contains(person) && !self.is_retired)
    }

    /// Whether `key` was stored while somebody other than `person` had the machine, and a newer key has come since
    /// somebody else was first named. The cluster cannot tell such a key from that of a wiped disk.
    fn looks_wiped(&self, key: usize, person: usize) -> bool {
        let stored_at = |key: usize| self.said.iter().position(|said| said.key == Some(key));
        let other_came_at = self.said.iter().position(|said| said.person != person);
        stored_at(key).is_some_and(|place| self.holder_after(place + 1) != Some(person))
            && (key + 1..KEYS).any(|newer| stored_at(newer) > other_came_at)
    }

    fn note(&mut self, person: usize, key: Option<usize>) {
        let import = self.fleet.access("PC-1").imports.last().unwrap().import;
        self.said.push(Said { import, person, key });
    }

    fn take(&mut self, step: Step, name: usize) {
        let is_named = |person| self.said.iter().any(|said| said.person == person);
        match step {
            Step::Key(key) if self.forgotten.contains(&self.owners[key]) => {}
            Step::List(person) | Step::Joined(person) | Step::Leave(person, _)
                if self.forgotten.contains(&person) => {}
            Step::Forget(person) => {
                for name in PEOPLE[person] {
                    self.fleet.correct(Correction::Forget { name: user(name), machines: vec![id("PC-1")] });
                }
                self.forgotten.insert(person);
                self.barred.insert(person);
            }
            Step::Key(key) => {
                let (person, made_at) = (self.owners[key], made_at(key));
                self.fleet.import("PC-1", &[(key as u128 + 1, Some(PEOPLE[person][name]), Some(made_at))]);
                self.note(person, Some(key));
            }
            Step::List(person) => {
                self.fleet.import_users("PC-1", &[PEOPLE[person][name]]);
                self.note(person, None);
            }
            Step::Joined(person) => {
                let stored = self.stored();
                let row = |key: &usize| (*key as u128 + 1, Some(PEOPLE[person][name]), Some(made_at(*key)));
                if !stored.is_empty() {
                    self.fleet.import("PC-1", &Vec::from_iter(stored.iter().map(row)));
                    stored.iter().for_each(|key| self.note(person, Some(*key)));
                    self.undisputed.get_or_insert(stored);
                }
                self.take(Step::List(person), name);
            }
            Step::Undo(which) => {
                // A machine keeps only three repetitions of a statement.
                let is_whole = self.fleet.access("PC-1").named_by().count() > self.said.len();
                let mut lists =
                    (0..self.said.len()).filter(|place| is_whole && self.said[*place].key.is_none());
                // Without the first import that names a leaver, the cluster would never have heard of her.
                let is_needed = |place: usize| {
                    let person = self.said[place].person;
                    self.leavers.contains(&person)
                        && self.said[..place].iter().all(|said| said.person != person)
                };
                if let Some(place) = lists.nth_back(which).filter(|place| !is_needed(*place)) {
                    self.fleet.undo(self.said.remove(place).import);
                }
            }
            Step::Remove(person) if self.user() == Some(person) => {
                self.fleet.change("PC-1", MachineChange::RemoveUser(user(PEOPLE[person][name])));
                self.barred.insert(person);
            }
            // The cluster cannot end an assignment that it has never heard of.
            Step::Leave(person, is_retired) if is_named(person) && !self.leavers.contains(&person) => {
                self.take(Step::Retire(is_retired), name);
                assert_eq!(self.fleet.release(PEOPLE[person][0], false), Reply::AccessChanged);
                self.take(Step::Retire(false), name);
                self.leavers.insert(person);
                self.barred.insert(person);
            }
            Step::SignIn(person) if self.leavers.contains(&person) => {
                assert!(self.fleet.signs_in(PEOPLE[person][1], &PEOPLE[person]));
            }
            Step::Retire(retires) => {
                self.fleet.set_retired(retires);
                self.is_retired = retires;
            }
            Step::Remove(_) | Step::Leave(..) | Step::SignIn(_) => {}
        }
    }

    fn follow(mut self, steps: impl IntoIterator<Item = (Step, usize)>) {
        for (step, name) in steps.into_iter().chain([(Step::Retire(false), 0)]) {
            self.take(step, name);
            self.check();
        }
    }

    fn stored(&self) -> Vec<usize> {
        Vec::from_iter(BTreeSet::from_iter(self.said.iter().filter_map(|said| said.key)))
    }

    fn check(&self) {
        let stored = self.stored();
        assert!(self.fleet.access("PC-1").assignments.iter().all(|own| own.user != UserName::forgotten()));
        let known = self.undisputed.as_ref().unwrap_or(&stored);
        for (person, name) in (0..PEOPLE.len()).flat_map(|person| PEOPLE[person].map(|name| (person, name))) {
            let gets = self.fleet.keys_for(name, stored.iter().map(|key| *key as u128 + 1));
            for key in &stored {
                let (owner, is_user) = (self.owners[*key], self.user() == Some(person));
                let is_left_behind = known.contains(key)
                    && known.iter().any(|later| later > key && self.owners[*later] != owner);
                if gets.contains(&(*key as u128 + 1)) {
                    assert!(is_user && (owner == person || !is_left_behind), "{name} gets key {key}");
                } else {
                    // An erasure closes for good what a change of spelling had closed.
                    let is_sure = self.undisputed.is_none() && self.forgotten.is_empty();
                    let is_own =
                        owner == person && !is_left_behind && is_sure && !self.looks_wiped(*key, person);
                    assert!(!(is_user && (is_own || Some(key) == stored.last())), "{name} lacks key {key}");
                }
            }
        }
    }
}

#[test]
fn no_undo_brings_back_a_removed_user_or_a_leaver_and_no_joined_file_opens_an_old_key() {
    use Step::*;
    let removed = [Key(0), List(0), Remove(0), Undo(0)];
    let left = [Key(0), List(1), Leave(0, false), List(2), Undo(1), Undo(0)];
    let joined = [Key(0), Key(1), Key(2), Joined(1), Joined(0), Joined(1)];
    let replayed = [List(0), Key(1), Key(0), Joined(1), Undo(0)];
    for steps in [&removed[..], &left, &joined, &replayed] {
        Oracle::new([0, 1, 2, 0]).follow(steps.iter().copied().zip([1, 0].into_iter().cycle()));
    }
}

#[test]
fn an_owners_first_key_that_comes_after_a_joined_file_opens_no_older_one() {
    use Step::*;
    Oracle::new([0, 0, 2, 2]).follow([List(2), Key(3), Key(0), Joined(2), Key(2)].map(|step| (step, 0)));
}

#[test]
fn undoing_the_last_nightly_lists_leaves_the_machine_with_the_owner_who_had_got_it_back() {
    let mut oracle = Oracle::new([0; KEYS]);
    oracle.take(Step::Key(0), 0);
    [0, 1, 0, 0, 0, 0, 0, 0].into_iter().for_each(|person| oracle.take(Step::List(person), 0));
    for _ in 0..5 {
        oracle.fleet.undo(oracle.said.pop().unwrap().import);
        oracle.check();
    }
}

proptest! {
    #[test]
    fn imports_give_a_key_to_its_user_and_to_nobody_else(
        owners in prop::array::uniform4(0..PEOPLE.len()),
        steps in steps(),
    ) {
        Oracle::new(owners).follow(steps);
    }
}
