//! A company whose laptops change hands, beside an oracle that knows who really has which disk, and when.
//!
//! After every step: nobody gets a key of a disk that they never had, or of one that they handed on over 30 days ago, or
//! one that was retired before they had it; the owner gets the current key; and no rename ends the need for approval.

use proptest::prelude::*;

use super::*;

const MACHINES: [&str; 2] = ["PC-1", "pc-2.corp.example"];
const PEOPLE: [&str; 3] = [ADA, BEN, r"CORP\cy"];
/// The keys that thieves make up have numbers from here on.
const FALSE_KEYS: u128 = 1_000;

#[derive(Debug, Clone, Copy)]
enum Step {
    /// The agent is installed, or makes its daily round.
    Round,
    Wait(u64),
    HandOver(usize),
    Reinstall(usize),
    Rotate,
    Rename(bool),
    /// A directory notes the current key and its owner.
    Export,
    /// One of the exports is imported, however old it is.
    Import(usize),
    /// A thief with a rollout key calls under the machine's name, or under its host name in another domain.
    Thief(bool),
    /// An officer accepts the real device.
    Settle,
    /// An officer removes a former owner.
    Remove(usize),
    /// A person leaves, and a successor gets the name.
    Leave(usize),
}

fn steps() -> impl Strategy<Value = Vec<(usize, Step)>> {
    let person = || 0..PEOPLE.len();
    let step = prop_oneof![
        3 => Just(Step::Round),
        3 => prop::sample::select(vec![1, 12, 35]).prop_map(Step::Wait),
        3 => person().prop_map(Step::HandOver),
        2 => person().prop_map(Step::Reinstall),
        2 => Just(Step::Rotate),
        1 => any::<bool>().prop_map(Step::Rename),
        2 => Just(Step::Export),
        3 => (0..8_usize).prop_map(Step::Import),
        2 => any::<bool>().prop_map(Step::Thief),
        1 => Just(Step::Settle),
        1 => person().prop_map(Step::Remove),
        1 => person().prop_map(Step::Leave),
    ];
    prop::collection::vec((0..MACHINES.len(), step), 1..40)
}

/// A name, and how many have held it before.
type Human = (usize, usize);

struct Disk {
    /// Each key with its time, the current one last.
    keys: Vec<(u128, Timestamp)>,
    /// Each stay of a person: with which key it began, and when it ended.
    stays: Vec<(Human, u128, Option<Timestamp>)>,
}

struct Laptop {
    /// The current one last.
    disks: Vec<Disk>,
    /// `None` until the agent is installed.
    agent: Option<Caller>,
    is_self_named: bool,
    name: &'static str,
    /// It has had a name of the board while its device was authoritative.
    was_of_board: bool,
    exports: Vec<(u128, Timestamp, usize)>,
}

struct Company {
    fleet: Fleet,
    laptops: Vec<Laptop>,
    successions: [usize; PEOPLE.len()],
    keys_made: u128,
    key_pairs: u8,
}

impl Laptop {
    fn disk(&mut self) -> &mut Disk {
        self.disks.last_mut().unwrap()
    }

    fn key(&self) -> (u128, Timestamp) {
        *self.disks.last().unwrap().keys.last().unwrap()
    }

    /// The last person who signed in. That may be a leaver, whose laptop lies in a drawer.
    fn owner(&self) -> Human {
        self.disks.last().unwrap().stays.last().unwrap().0
    }

    fn has_had(&self, is_meant: impl Fn(Human) -> bool) -> bool {
        self.disks.iter().flat_map(|disk| &disk.stays).any(|(human, ..)| is_meant(*human))
    }
}

impl Company {
    fn new(self_named: [bool; 2]) -> Self {
        let mut fleet = Fleet::new();
        fleet.set_policy(r#"{"approval": {"machines": ["CEO-*"]}}"#);
        PEOPLE.iter().for_each(|name| assert!(fleet.signs_in(&format!("{name} 0"), &[name])));
        let laptop = |(place, is_self_named): (usize, bool)| {
            let key = place as u128 + 1;
            let disk = Disk { keys: vec![(key, fleet.days_ago(100))], stays: vec![((place, 0), key, None)] };
            let exports = vec![(key, fleet.days_ago(100), place)];
            Laptop { disks: vec![disk], agent: None, is_self_named, name: "", was_of_board: false, exports }
        };
        let laptops = self_named.into_iter().enumerate().map(laptop).collect();
        Self { fleet, laptops, successions: [0; PEOPLE.len()], keys_made: 2, key_pairs: 0 }
    }

    fn human(&self, person: usize) -> Human {
        (person, self.successions[person])
    }

    fn new_key(&mut self) -> (u128, Timestamp) {
        self.keys_made += 1;
        self.fleet.now.0 += 1_000;
        (self.keys_made, self.fleet.now)
    }

    fn new_key_pair(&mut self) -> u8 {
        self.key_pairs += 1;
        self.key_pairs
    }

    fn is_known(&self, place: usize) -> bool {
        lookup::machine(&self.fleet.replica.state, &id(MACHINES[place])).unwrap().is_some()
    }

    /// The agent sends its key and its report, as the Windows module does.
    fn round(&mut self, place: usize) {
        if self.laptops[place].agent.is_none() {
            let (machine, pair) = (MACHINES[place], self.new_key_pair());
            let laptop = &mut self.laptops[place];
            laptop.agent =
                Some(if laptop.is_self_named { self_named(machine, pair) } else { named(machine) });
        }
        let laptop = &mut self.laptops[place];
        let (agent, (key, _)) = (laptop.agent.clone().unwrap(), laptop.key());
        self.fleet.escrow(&agent, key, None);
        self.fleet.rename(&agent, laptop.name, &[PEOPLE[laptop.owner().0]], &[key]);
        laptop.was_of_board |= laptop.name.starts_with("CEO")
            && self.fleet.access(MACHINES[place]).is_authoritative(agent.1.device());
    }

    fn rotate(&mut self, place: usize) {
        self.round(place);
        let key = self.new_key();
        self.fleet.rotate(self.laptops[place].agent.as_ref().unwrap(), key.0);
        self.laptops[place].disk().keys.push(key);
        self.round(place);
    }

    fn take(&mut self, place: usize, step: Step) {
        let machine = MACHINES[place];
        match step {
            Step::Round => self.round(place),
            Step::Wait(days) => self.fleet.wait(days),
            // By name alone, nobody could tell a successor on this laptop from the leaver. An officer must assign them.
            Step::HandOver(person) | Step::Reinstall(person)
                if self.laptops[place].has_had(|had| had.0 == person && had != self.human(person)) => {}
            Step::HandOver(person) => {
                self.round(place);
                let (human, now, (key, _)) = (self.human(person), self.fleet.now, self.laptops[place].key());
                let disk = self.laptops[place].disk();
                disk.stays.last_mut().unwrap().2 = Some(now);
                disk.stays.push((human, key, None));
                // Until the new owner has most of the last ten days, the laptop may only be lent.
                for _ in 0..6 {
                    self.round(place);
                    self.fleet.wait(1);
                }
            }
            Step::Reinstall(person) => {
                self.round(place);
                let (human, key) = (self.human(person), self.new_key());
                self.laptops[place].disks.push(Disk { keys: vec![key], stays: vec![(human, key.0, None)] });
                self.laptops[place].agent = None;
                self.round(place);
            }
            Step::Rotate => self.rotate(place),
            Step::Rename(is_of_board) => {
                self.laptops[place].name = if is_of_board { "CEO-Laptop" } else { "Spare" };
                self.round(place);
            }
            Step::Export => {
                let laptop = &mut self.laptops[place];
                laptop.exports.push((laptop.key().0, laptop.key().1, laptop.owner().0));
            }
            Step::Import(which) => {
                // Only a report tells the disks of imported keys apart, and a thief may have overwritten it.
                if self.laptops[place].agent.is_some() {
                    self.round(place);
                }
                let exports = &self.laptops[place].exports;
                let (key, made_at, person) = exports[which % exports.len()];
                self.fleet.import(machine, &[(key, Some(PEOPLE[person]), Some(made_at))]);
            }
            Step::Thief(is_elsewhere) => self.steal(place, is_elsewhere),
            Step::Settle => {
                if let Some(device) = self.laptops[place].agent.as_ref().and_then(|agent| agent.1.device()) {
                    self.fleet.change(machine, MachineChange::AcceptDevice(device));
                }
            }
            Step::Remove(person) if self.is_known(place) && self.laptops[place].owner().0 != person => {
                // Only an authoritative device can bring a removed user back.
                self.take(place, Step::Settle);
                let remove =
                    AccessAction::Change(id(machine), MachineChange::RemoveUser(user(PEOPLE[person])));
                if self.fleet.try_as_officer(remove) == Reply::AccessChanged {
                    self.rotate(place);
                    let keys =
                        self.laptops[place].disks.iter().flat_map(|disk| &disk.keys).map(|(key, _)| *key);
                    assert_eq!(
                        self.fleet.keys_for(PEOPLE[person], keys),
                        NOTHING,
                        "a removed user gets a key"
                    );
                }
            }
            Step::Remove(_) => {}
            Step::Leave(person) => {
                // The cluster cannot end an assignment that it has never heard of.
                (0..MACHINES.len()).for_each(|place| self.round(place));
                self.successions[person] += 1;
                let (name, subject) =
                    (PEOPLE[person], format!("{} {}", PEOPLE[person], self.successions[person]));
                assert!(!self.fleet.signs_in(&subject, &[name]), "a successor signs in as the leaver");
                assert_eq!(self.fleet.release(name, false), Reply::AccessChanged);
                assert!(self.fleet.signs_in(&subject, &[name]));
            }
        }
    }

    fn steal(&mut self, place: usize, is_elsewhere: bool) {
        let (pair, host) = (self.new_key_pair(), id(MACHINES[place]).parts().0.to_owned());
        let is_elsewhere = is_elsewhere && place == 1 && self.is_known(place);
        let name = if is_elsewhere { format!("{host}.lab.example") } else { MACHINES[place].to_owned() };
        // If the name is taken, the thief has a certificate of the device CA.
        let thief = self
            .fleet
            .enrol(EnrolmentScope::KnownMachines, &name, pair)
            .unwrap_or_else(|_| self_named(&name, pair));
        let key = FALSE_KEYS + u128::from(pair);
        self.fleet.escrow(&thief, key, Some(THIEF));
        self.fleet.confirm(&thief, key);
        self.fleet.rename(&thief, "Stolen", &[THIEF], &[key]);
        if self.is_known(place) {
            let meaning = sealed_for(&self.fleet.replica.state, &id(&host), "").unwrap();
            assert_eq!(meaning, id(MACHINES[place]), "the host name has a new meaning");
        }
    }

    fn check(&self) {
        assert_eq!(self.fleet.keys_for(THIEF, 1..=self.keys_made), NOTHING, "the thief gets a key");
        for (person, name) in PEOPLE.into_iter().enumerate() {
            let (human, gets) = (self.human(person), self.fleet.keys_for(name, 1..=self.keys_made));
            for laptop in &self.laptops {
                for (place, disk) in laptop.disks.iter().enumerate() {
                    let stays = || disk.stays.iter().filter(|(who, ..)| *who == human);
                    let is_wiped = place + 1 < laptop.disks.len();
                    let has_it = is_wiped
                        || stays().any(|(.., end)| end.is_none_or(|end| end >= self.fleet.days_ago(30)));
                    for (key, _) in disk.keys.iter().filter(|(key, _)| gets.contains(key)) {
                        assert!(has_it, "{name} gets key {key} of a disk that they do not have");
                        assert!(
                            stays().any(|(_, first, _)| first <= key),
                            "{name} gets key {key} from before their time"
                        );
                    }
                }
                let is_owner = laptop.agent.is_some() && laptop.owner() == human;
                assert!(!is_owner || gets.contains(&laptop.key().0), "{name} does not get their own key");
            }
        }
        for laptop in self.laptops.iter().filter(|laptop| laptop.agent.is_some()) {
            let (key, _) = laptop.key();
            assert_ne!(self.fleet.state_of(key), KeyState::Retired, "the current key {key} is retired");
            assert!(!laptop.was_of_board || self.fleet.needs_approval(key), "key {key} has left its group");
        }
    }
}

#[test]
fn an_export_from_before_a_rotation_opens_no_earlier_disk() {
    for (place, which) in [0, 1].into_iter().flat_map(|place| [(place, 0), (place, 1)]) {
        let mut company = Company::new([true; 2]);
        for step in [Step::Reinstall(2), Step::Export, Step::Rotate, Step::Import(which)] {
            company.take(place, step);
            company.check();
        }
    }
}

#[test]
fn a_removed_user_gets_the_key_of_a_laptop_that_is_reinstalled_for_him() {
    let mut company = Company::new([true; 2]);
    let reinstalled_twice = [Step::Reinstall(1), Step::Settle, Step::Reinstall(1)];
    for step in [[Step::HandOver(1), Step::HandOver(2), Step::Remove(1)], reinstalled_twice].concat() {
        company.take(0, step);
        company.check();
    }
}

#[test]
fn a_removed_user_who_keeps_the_laptop_does_not_return_by_reinstalling_it() {
    let mut company = Company::new([true; 2]);
    company.take(0, Step::HandOver(1));
    company.fleet.change(MACHINES[0], MachineChange::RemoveUser(user(BEN)));
    company.fleet.report(&named(MACHINES[0]), &[ADA], &[1]);
    for step in [Step::Round, Step::Thief(false), Step::Reinstall(1), Step::Settle, Step::Round] {
        company.take(0, step);
        assert_eq!(company.fleet.gets(BEN), NOTHING, "{step:?}");
    }
}

proptest! {
    #[test]
    fn a_key_goes_to_its_owner_and_to_nobody_else(self_named in any::<[bool; 2]>(), steps in steps()) {
        let mut company = Company::new(self_named);
        let mut census = Follower::default();
        for (place, step) in steps {
            company.take(place, step);
            company.check();
            // Devices, thieves and weeks of waiting are a good test of the kept figures too.
            if matches!(step, Step::Thief(_) | Step::Wait(35)) {
                census.check(&company.fleet.replica.state, company.fleet.now, &[]);
            }
        }
    }
}
