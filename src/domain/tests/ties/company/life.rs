//! Sixty days of two computers, which may have one name, and of the people who use them.

use std::collections::{BTreeMap, BTreeSet};

use strongroom_values::ids::Timestamp;

use super::Tally;
use super::dice::Dice;
use super::truth::{Disk, Evidence, Key};
use crate::cluster::{ADA, BEN, Cluster, Enrolment, PC, Pc, Person, Row, Snapshot, TECH, visit_computers};

const DAYS: u64 = 60;
/// The rollout is over after so many days. Rightful requests count from then on.
const ROLLOUT_DAYS: u64 = 7;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Pace {
    /// The events are as frequent as [`EVENTS`] says.
    Ordinary,
    /// Every kind of event is about equally likely, and a computer has one every four days.
    Turbulent,
}

#[derive(Debug, Clone, Copy)]
enum Event {
    HandOver,
    WipeAndHandOver,
    Reinstall,
    Technician,
    Visitor,
    Leaver,
    Rehire,
    NameReuse,
    Loss,
    Rotation,
    Recovery,
    AgentRollout,
    OldFile,
    Restore,
}

/// Each event, and how often it happens to a computer of an ordinary company in ten years.
const EVENTS: [(Event, usize); 14] = [
    (Event::HandOver, 2),
    (Event::WipeAndHandOver, 3),
    (Event::Reinstall, 3),
    (Event::Technician, 10),
    (Event::Visitor, 10),
    (Event::Leaver, 2),
    (Event::Rehire, 1),
    (Event::NameReuse, 1),
    (Event::Loss, 1),
    (Event::Rotation, 10),
    (Event::Recovery, 10),
    (Event::AgentRollout, 2),
    (Event::OldFile, 2),
    (Event::Restore, 1),
];

/// The form of the company's weekly export. It has every system key that a computer has ever had.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Source {
    /// As Intune: a device ID joins a user and dated keys.
    Objects,
    /// A table with today's user on every key's row.
    Table { has_dates: bool },
    /// As MBAM: dated keys without users, and a list of names with recent users, including the technician.
    Lists,
}

struct Computer {
    name: &'static str,
    disk: Disk,
    /// Its system keys, the one in use last, each with the source's ID for the computer.
    keys: Vec<(u128, u128)>,
    /// The key of a data drive, and whether that is locked because it is from before a wipe.
    data: Option<(u128, bool)>,
    has_agent: bool,
    /// The agent's installation, once it has escrowed the keys.
    agent: Option<Pc>,
    owner: Option<Person>,
    /// Its last owner on each day so far.
    history: Vec<Person>,
    /// Somebody who is not the owner works on it, and until which day.
    guest: Option<(Person, u64)>,
    /// Who has owned it, visited it or been assigned to it. Their visit would look like its owner's return, so they make none.
    known: BTreeSet<Person>,
    /// When the agent last sent its keys for the first time, as it does after its installation and after a restore.
    began_at: Timestamp,
    /// When the agent of this disk last reported a user.
    seen_at: Timestamp,
    is_lost: bool,
}

pub struct Company {
    dice: Dice,
    pace: Pace,
    day: u64,
    cluster: Cluster,
    /// The accounts of the directory, each with whether it is enabled and when it got its name.
    people: BTreeMap<Person, (bool, Timestamp)>,
    computers: Vec<Computer>,
    keys: BTreeMap<u128, Key>,
    enrolment: Enrolment,
    source: Source,
    /// How many days the source's users are behind.
    lag_days: usize,
    /// The exports so far.
    files: Vec<Vec<Row>>,
    /// The officer is told of every hand-over. Otherwise she acts only when somebody is refused.
    has_routine: bool,
    evidence: Evidence,
    backups: Vec<(Snapshot, Evidence)>,
    /// The last restore, unless an officer has resumed all ties since.
    restored_at: Timestamp,
    story: Vec<String>,
}

impl Company {
    pub fn new(seed: u64, pace: Pace) -> Self {
        let mut dice = Dice::new(seed);
        let staff = [ADA, BEN, Person("cem", 1004), Person("dora", 1005), TECH];
        let tables = [true, false].map(|has_dates| Source::Table { has_dates });
        let mut company = Self {
            pace,
            day: 0,
            cluster: Cluster::new(),
            people: staff.map(|person| (person, (true, Timestamp(0)))).into(),
            computers: Vec::new(),
            keys: BTreeMap::new(),
            enrolment: dice.pick(&[Enrolment::SharedKey, Enrolment::Certificate, Enrolment::ByHand]),
            source: dice.pick(&[Source::Objects, Source::Objects, tables[0], tables[1], Source::Lists]),
            lag_days: dice.pick(&[0, 0, 10, 1_000]),
            files: Vec::new(),
            has_routine: dice.percent(50),
            evidence: Evidence::default(),
            backups: Vec::new(),
            restored_at: Timestamp(0),
            story: Vec::new(),
            dice,
        };
        company
            .tell(format!("{:?}, {:?}, {} days behind", company.enrolment, company.source, company.lag_days));
        company.import_directory();
        visit_computers(&mut company.cluster, 5);
        // Whoever issues certificates by hand does not give two computers one identity.
        let has_one_name = company.dice.percent(if pace == Pace::Turbulent { 45 } else { 3 })
            && company.enrolment != Enrolment::ByHand;
        company.buy(PC, ADA);
        company.buy(if has_one_name { PC } else { "pc-2.corp.example" }, BEN);
        company
    }

    fn buy(&mut self, name: &'static str, owner: Person) {
        // Some computers have had an owner before, whose key the source still has.
        let mut keys = Vec::new();
        for (owner, age) in
            [(None, 700), (Some(owner), 300)].into_iter().skip(usize::from(self.dice.percent(80)))
        {
            let made_at = self.cluster.days_ago(age - self.dice.below(200) as u64);
            let key = self.new_key(None, owner, made_at);
            keys.push((key, keys.first().map_or(key, |(_, object)| *object)));
        }
        let (disk, has_agent) = (keys[keys.len() - 1].0, self.dice.percent(60));
        let data =
            self.dice.percent(25).then(|| (self.new_key(Some(disk), Some(owner), self.cluster.now), false));
        self.tell(format!("{name} of {owner:?} has the keys {keys:?} and {data:?}; agent: {has_agent}"));
        self.computers.push(Computer {
            name,
            disk,
            keys,
            data,
            has_agent,
            agent: None,
            owner: Some(owner),
            history: vec![owner],
            guest: None,
            known: [owner].into(),
            began_at: Timestamp(0),
            seen_at: Timestamp(0),
            is_lost: false,
        });
    }

    /// A key of `disk`, or the first key of a new disk.
    fn new_key(&mut self, disk: Option<Disk>, owner: Option<Person>, made_at: Timestamp) -> u128 {
        let number = self.keys.len() as u128 + 1;
        let earlier = self.keys.values().filter(|key| Some(key.disk) == disk).flat_map(|key| &key.owners);
        let owners = earlier.copied().chain(owner).collect();
        self.keys.insert(number, Key { disk: disk.unwrap_or(number), made_at, owner, owners });
        number
    }

    fn tell(&mut self, line: String) {
        self.story.push(format!("day {:2}: {line}", self.day));
    }

    pub fn live(mut self, tally: &mut Tally) {
        for day in 0..DAYS {
            self.day = day;
            self.cluster.wait(1);
            if day % 7 == 0 {
                self.export();
                self.backups.push((self.cluster.back_up(), self.evidence.clone()));
            }
            for pc in 0..self.computers.len() {
                let mut events = EVENTS.iter().filter(|(_, in_ten_years)| match self.pace {
                    Pace::Ordinary => self.dice.below(3_650) < *in_ten_years,
                    Pace::Turbulent => self.dice.below(4 * EVENTS.len()) == 0,
                });
                if let Some((event, _)) = events.next().filter(|_| day > 0) {
                    self.happen(*event, pc);
                    self.ask(tally);
                }
                self.use_computer(pc);
                // The officer reviews the proposals at the end of the migration.
                if day == ROLLOUT_DAYS - 1 {
                    self.help_owner(pc);
                }
            }
            self.ask(tally);
        }
    }

    /// Everybody asks for every key.
    fn ask(&self, tally: &mut Tally) {
        let people = Vec::from_iter(self.people.keys().copied());
        for (number, recipients) in self.cluster.recipients(&people, self.keys.keys().copied()) {
            let key = &self.keys[&number];
            tally.wrongful += people.iter().filter(|person| key.owner != Some(**person)).count() as u64;
            for person in recipients.iter().copied().filter(|person| key.owner != Some(*person)) {
                let Some(excuse) = self.evidence.excuse(key, person) else {
                    let (story, why) = (self.story.join("\n"), self.cluster.why(person, number));
                    panic!(
                        "{story}\nday {}: key {number} is {:?}'s, but {person:?} {why}\n{}",
                        self.day,
                        key.owner,
                        self.cluster.describe_users(number)
                    );
                };
                *tally.unknowable.entry(excuse).or_default() += 1;
            }
            let computer = self.computers.iter().find(|computer| computer.key() == number);
            if let Some((owner, computer)) = key.owner.zip(computer).filter(|_| self.day >= ROLLOUT_DAYS) {
                tally.rightful[usize::from(computer.has_agent)] += 1;
                tally.refused[usize::from(computer.has_agent)] += u64::from(!recipients.contains(&owner));
            }
        }
    }

    fn happen(&mut self, event: Event, pc: usize) {
        self.tell(format!("computer {pc}: {event:?}"));
        let (owner, name) = (self.computers[pc].owner, self.computers[pc].name);
        match event {
            Event::HandOver | Event::WipeAndHandOver => {
                let Some(next) = self.pick_employee(|person, is_enabled| is_enabled && Some(person) != owner)
                else {
                    return;
                };
                if std::mem::take(&mut self.computers[pc].is_lost) {
                    self.cluster.reactivate(name);
                }
                if matches!(event, Event::WipeAndHandOver) {
                    self.wipe(pc);
                }
                self.set_owner(pc, Some(next));
                if self.has_routine {
                    owner.into_iter().for_each(|former| self.remove_user(pc, former));
                    self.help_owner(pc);
                }
            }
            Event::Reinstall if !self.computers[pc].is_lost => self.wipe(pc),
            Event::Technician => {
                self.computers[pc].guest = Some((TECH, self.day + self.dice.pick(&[1, 1, 1, 2, 3, 6])))
            }
            Event::Visitor => {
                let known = self.computers[pc].known.clone();
                let visitor = self.pick_employee(|person, is_enabled| is_enabled && !known.contains(&person));
                self.computers[pc].known.extend(visitor);
                self.computers[pc].guest =
                    visitor.map(|visitor| (visitor, self.day + self.dice.pick(&[1, 2])));
            }
            Event::Leaver => owner.into_iter().for_each(|leaver| self.set_enabled(leaver, false)),
            Event::Rehire => {
                self.pick_employee(|_, is_enabled| !is_enabled)
                    .into_iter()
                    .for_each(|back| self.set_enabled(back, true));
            }
            Event::NameReuse => {
                self.pick_employee(|_, _| true).into_iter().for_each(|leaver| self.reuse_name(leaver))
            }
            Event::Loss => {
                self.set_owner(pc, None);
                self.computers[pc].is_lost = true;
                if self.cluster.lose(name) {
                    let disk = self.computers[pc].disk;
                    self.evidence.refute(|other, _| other == disk);
                }
            }
            Event::Rotation => self.rotate(pc),
            Event::Recovery => {
                self.help_owner(pc);
                self.rotate(pc);
            }
            Event::AgentRollout => self.computers[pc].has_agent = true,
            Event::OldFile => {
                let file = self.files[self.dice.below(self.files.len())].clone();
                self.import(file);
            }
            Event::Restore => self.restore(),
            Event::Reinstall => {}
        }
    }

    fn pick_employee(&mut self, is_wanted: impl Fn(Person, bool) -> bool) -> Option<Person> {
        let wanted = self
            .people
            .iter()
            .filter(|(person, (is_enabled, _))| **person != TECH && is_wanted(**person, *is_enabled));
        let wanted = Vec::from_iter(wanted.map(|(person, _)| *person));
        (!wanted.is_empty()).then(|| self.dice.pick(&wanted))
    }

    fn set_owner(&mut self, pc: usize, owner: Option<Person>) {
        self.tell(format!("  computer {pc} goes to {owner:?}"));
        let computer = &mut self.computers[pc];
        (computer.owner, computer.guest) = (owner, None);
        computer.known.extend(owner);
        for key in [computer.key()]
            .into_iter()
            .chain(computer.data.filter(|(_, is_locked)| !is_locked).map(|(key, _)| key))
        {
            let key = self.keys.get_mut(&key).unwrap();
            key.owner = owner;
            key.owners.extend(owner);
        }
    }

    /// A new installation. It leaves a data drive locked, and the source may or may not notice that it is the same computer.
    fn wipe(&mut self, pc: usize) {
        let key = self.new_key(None, self.computers[pc].owner, self.cluster.now);
        let computer = &mut self.computers[pc];
        let object = self.dice.pick(&[key, computer.keys[computer.keys.len() - 1].1]);
        computer.keys.push((key, object));
        (computer.disk, computer.agent, computer.seen_at) = (key, None, Timestamp(0));
        computer.data = computer.data.filter(|_| self.dice.percent(50)).map(|(key, _)| (key, true));
        self.tell(format!("  its key is {key}, of object {object}"));
    }

    fn rotate(&mut self, pc: usize) {
        let Some(mut agent) = self.computers[pc].agent.clone().filter(|_| !self.computers[pc].is_lost) else {
            return;
        };
        let key = self.new_key(Some(self.computers[pc].disk), self.computers[pc].owner, self.cluster.now);
        self.cluster.rotate(&mut agent, key);
        let computer = &mut self.computers[pc];
        computer.keys.push((key, computer.keys[computer.keys.len() - 1].1));
        computer.agent = Some(agent);
        self.tell(format!("  its key is {key}"));
    }

    /// The owner signs in on five days of seven, but not while a guest has the computer.
    fn use_computer(&mut self, pc: usize) {
        let computer = &mut self.computers[pc];
        computer.history.push(computer.owner.unwrap_or(computer.history[computer.history.len() - 1]));
        if !computer.has_agent || computer.is_lost {
            return;
        }
        if computer.agent.is_none() {
            let mut agent = Pc::new(computer.name, computer.key(), self.enrolment);
            agent.data = computer.data;
            computer.agent = self.cluster.connect(&mut agent).then_some(agent);
            computer.agent.iter().for_each(|agent| self.cluster.escrow_keys(agent));
            computer.began_at = self.cluster.now;
        }
        let guest = computer.guest.filter(|(_, until)| self.day < *until).map(|(guest, _)| guest);
        let user = guest.or(computer.owner.filter(|_| self.dice.below(7) < 5));
        let (Some(agent), Some(user), disk) = (&computer.agent, user, computer.disk) else { return };
        self.cluster.report(agent, Some(user));
        self.evidence.witness(disk);
        self.evidence.refute_by_sign_in(|other, person| other == disk && person != user);
        if guest.is_none() {
            self.evidence.confirm(disk, user);
        }
        computer.seen_at = self.cluster.now;
        self.tell(format!("    {} signs in to {pc}", user.0));
    }
}

/// The directory and the source.
impl Company {
    fn import_directory(&mut self) {
        let accounts =
            Vec::from_iter(self.people.iter().map(|(person, (is_enabled, _))| (*person, *is_enabled)));
        self.cluster.import_accounts(&accounts);
    }

    fn set_enabled(&mut self, person: Person, is_enabled: bool) {
        self.tell(format!("  {person:?} is enabled: {is_enabled}"));
        self.take_computers_from(person);
        self.people.entry(person).and_modify(|account| account.0 = is_enabled);
        self.import_directory();
    }

    /// The account of `leaver` is deleted, and a joiner gets its name. The officer may or may not release the name first.
    fn reuse_name(&mut self, leaver: Person) {
        let is_released = self.dice.percent(50) && self.cluster.release(leaver);
        self.tell(format!("  a joiner gets the name of {leaver:?}; released: {is_released}"));
        self.take_computers_from(leaver);
        self.people.remove(&leaver);
        self.people.insert(Person(leaver.0, leaver.1 + 1_000), (true, self.cluster.now));
        self.import_directory();
    }

    fn take_computers_from(&mut self, leaver: Person) {
        for pc in 0..self.computers.len() {
            self.computers[pc].guest.take_if(|(guest, _)| *guest == leaver);
            if self.computers[pc].owner == Some(leaver) {
                self.set_owner(pc, None);
            }
        }
        self.evidence.refute(|_, person| person == leaver);
    }

    fn export(&mut self) {
        let mut file = Vec::new();
        for computer in &self.computers {
            let user = computer.history[computer.history.len().saturating_sub(1 + self.lag_days)];
            for &(key, object) in &computer.keys {
                let (row, made_at) = (Row::key(computer.name, key), self.keys[&key].made_at);
                file.push(match self.source {
                    Source::Objects if object == computer.keys[computer.keys.len() - 1].1 => {
                        row.made_at(made_at).object(object).user(user)
                    }
                    // The object of an earlier installation keeps its last user.
                    Source::Objects => {
                        let (last, _) = computer.keys.iter().rfind(|(_, own)| *own == object).unwrap();
                        Row {
                            users: Vec::from_iter(self.keys[last].owner),
                            ..row.made_at(made_at).object(object)
                        }
                    }
                    Source::Table { has_dates: true } => row.made_at(made_at).user(user),
                    Source::Table { has_dates: false } => row.user(user),
                    Source::Lists => row.made_at(made_at),
                });
            }
            file.extend((self.source == Source::Lists).then(|| Row::list(computer.name, &[TECH, user])));
        }
        if self.dice.percent(50) {
            file.reverse();
        }
        self.files.push(file.clone());
        self.import(file);
    }

    fn import(&mut self, file: Vec<Row>) {
        let rows = file
            .iter()
            .map(|row| (row.key.unwrap_or(0), Vec::from_iter(row.users.iter().map(|user| user.0))));
        self.tell(format!("import of {:?}", Vec::from_iter(rows)));
        for computer in &self.computers {
            let is_its_own = |row: &&Row| computer.keys.iter().any(|(key, _)| row.key == Some(*key));
            let newest = file.iter().filter(is_its_own).max_by_key(|row| row.key);
            let Some(Row { key: Some(key), users, .. }) = newest else { continue };
            // A row has only a name, which means whoever has that name today.
            for (user, (_, named_at)) in
                self.people.iter().filter(|(person, _)| users.iter().any(|user| user.0 == person.0))
            {
                let key = &self.keys[key];
                self.evidence.note_row(key, *user, key.made_at < self.restored_at.max(*named_at));
            }
        }
        self.cluster.import(file);
    }
}

/// The officer.
impl Company {
    /// If the owner is refused a stored key, she confirms that the computer is theirs.
    fn help_owner(&mut self, pc: usize) {
        let computer = &self.computers[pc];
        let (name, disk, key, seen_at) = (computer.name, computer.disk, computer.key(), computer.seen_at);
        let is_refused = |owner: &Person| self.cluster.key(key).is_some() && !self.cluster.gives(*owner, key);
        let Some(owner) = computer.owner.filter(is_refused) else { return };
        // She names the key only if the cluster asks for it.
        let is_by_name = self.cluster.add_user(name, owner);
        let is_accepted = is_by_name || self.cluster.add_user_with_key(name, owner, key);
        self.tell(format!("  the officer assigns {owner:?} to {pc}: {is_accepted}; by name: {is_by_name}"));
        if !is_accepted {
            return;
        }
        self.evidence.confirm(disk, owner);
        if self.cluster.gives(owner, key) {
            self.evidence.witness(disk);
        }
        let namesake = &mut self.computers[1 - pc];
        for (key, _) in namesake.keys.iter().filter(|_| is_by_name && namesake.name == name) {
            if self.cluster.key(*key).is_some_and(|key| key.escrowed_at.max(namesake.began_at) > seen_at) {
                self.evidence.note_ambiguous_name(self.keys[key].disk, owner);
                namesake.known.insert(owner);
                namesake.guest.take_if(|(guest, _)| *guest == owner);
            }
        }
    }

    fn remove_user(&mut self, pc: usize, former: Person) {
        let (name, disk) = (self.computers[pc].name, self.computers[pc].disk);
        if self.cluster.remove_user(name, former) {
            self.tell(format!("  the officer removes {former:?}"));
            self.evidence.refute(|other, person| other == disk && person == former);
        }
    }

    /// Restores one of the last three backups. Then an operator salvages a disk, or the officer resumes all ties, or neither.
    fn restore(&mut self) {
        let place = self.backups.len().saturating_sub(1 + self.dice.below(3));
        self.backups.truncate(place + 1);
        let (backup, evidence) = self.backups[place].clone();
        let disk = self.cluster.restore(&backup);
        self.restored_at = self.cluster.now;
        let sequel = self.dice.pick(&["salvage", "resume", "nothing"]);
        self.tell(format!("  backup {place}, then {sequel}"));
        match sequel {
            "salvage" => self.cluster.salvage(&disk, false),
            "resume" => {
                self.cluster.resume_ties();
                (self.evidence, self.restored_at) = (evidence.resumed(), Timestamp(0));
                let has_one_name = self.computers[0].name == self.computers[1].name;
                for computer in
                    self.computers.iter().filter(|own| has_one_name && self.cluster.key(own.key()).is_none())
                {
                    let kept = computer.keys.iter().filter(|(key, _)| self.cluster.key(*key).is_some());
                    self.evidence
                        .cut_off(computer.disk, &Vec::from_iter(kept.map(|(key, _)| self.keys[key].made_at)));
                }
            }
            _ => self.evidence = evidence.suspended(),
        }
        self.import_directory();
        for computer in &mut self.computers {
            computer.seen_at = Timestamp(0);
            computer.agent.take_if(|agent| computer.is_lost || !self.cluster.connect(agent));
            computer.agent.iter().for_each(|agent| self.cluster.escrow_keys(agent));
            computer.began_at = self.cluster.now;
        }
    }
}

impl Computer {
    /// The key that opens its system drive.
    fn key(&self) -> u128 {
        self.keys[self.keys.len() - 1].0
    }
}
