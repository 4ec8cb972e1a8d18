//! Draws what happens in the company, day by day. It never sees the cluster, so a change of the rules meets the same life.

use super::dice::Dice;
use super::world::{
    Computer, Day, Drive, Event, Inventory, People, Person, Proof, RequestedAction, STRANGER, System,
    TECHNICIAN, Who, World,
};

pub const DAYS: Day = 100;
/// No event is drawn from then on, so that each has time to show what it leaves.
const QUIET_FROM: Day = 65;
pub const EXPORT_EVERY: Day = 14;
/// The computer that events happen to. Others come only to take its old name.
const PC: usize = 0;

/// The later part of an event.
enum Sequel {
    Do(RequestedAction),
    Visit(Who),
    Return(People, bool),
    OpenDataDrive(usize),
    HireNamesake(Who),
    UseNameAgain(String),
    Undo(Who),
    Event,
}

pub struct Life {
    pub world: World,
    dice: Dice,
    sequels: Vec<(Day, Sequel)>,
    deeds: Vec<RequestedAction>,
    /// Whether the company tells its officer of hand-overs and loans.
    has_routine: bool,
}

impl Life {
    pub fn new(seed: u64) -> Self {
        let mut dice = Dice::new(seed);
        let inventory = Inventory { lag: dice.pick(&[0, 15, DAYS, DAYS]), has_keys: dice.percent(50) };
        let world = World { inventory: dice.percent(50).then_some(inventory), ..World::default() };
        let has_routine = dice.percent(35);
        let mut life = Self { world, dice, sequels: Vec::new(), deeds: Vec::new(), has_routine };
        life.add_person("tech".to_owned(), None);
        life.add_person("stranger".to_owned(), None);
        let system = life.dice.pick(&[System::Windows, System::Windows, System::Windows, System::Linux]);
        let is_migrated = system == System::Windows && life.dice.percent(50);
        life.buy("pc-1".to_owned(), system, is_migrated);
        life
    }

    /// Moves the world to the evening of `day`, and returns what was done.
    pub fn live(&mut self, day: Day) -> Vec<RequestedAction> {
        self.world.day = day;
        if day.is_multiple_of(EXPORT_EVERY) {
            self.export();
        }
        let is_due = |(due, _): &mut (Day, Sequel)| *due == day;
        for (_, sequel) in Vec::from_iter(self.sequels.extract_if(.., is_due)) {
            self.go_on(sequel);
        }
        if (1..QUIET_FROM).contains(&day) && self.dice.percent(5) {
            self.draw_event();
        }
        for pc in 0..self.world.computers.len() {
            let computer = &self.world.computers[pc];
            let is_used = self.dice.percent(if pc == PC { 40 } else { 15 }) && day >= computer.idle_until;
            let user = is_used.then(|| self.dice.pick(&Vec::from_iter(computer.people().iter().copied())));
            if is_used || day == computer.rollout {
                self.round(pc, user);
            }
        }
        std::mem::take(&mut self.deeds)
    }

    fn draw_event(&mut self) {
        let is_busy = self.world.day < self.computer().busy_until;
        let changes_hands: [fn(&mut Self); 7] = [
            Self::leave,
            Self::loan,
            Self::hand_over,
            Self::leaver,
            Self::reinstall,
            Self::reinstall,
            Self::loan,
        ];
        let others: [fn(&mut Self); 9] = [
            Self::technician,
            Self::technician,
            Self::mainboard,
            Self::rename,
            Self::recovery,
            Self::wrong_import,
            Self::duplicate,
            Self::stranger,
            Self::restore,
        ];
        let events = [&others[..], if is_busy { &[] } else { &changes_hands[..] }].concat();
        self.dice.pick(&events)(self);
    }

    fn go_on(&mut self, sequel: Sequel) {
        match sequel {
            Sequel::Do(deed) => self.deeds.push(deed),
            Sequel::Visit(who) => self.round(PC, Some(who)),
            Sequel::Return(people, is_told) => self.give(people, is_told),
            Sequel::OpenDataDrive(drive) => self.open_data_drive(drive),
            Sequel::HireNamesake(leaver) => {
                self.note(Event::Namesake);
                let who = self.add_person(self.world.people[leaver].account.clone(), Some(leaver));
                self.computer().met.insert(who);
                self.deeds.push(RequestedAction::PortalSignIn(who));
            }
            Sequel::UseNameAgain(host) => {
                self.note(Event::NameUsedAgain);
                self.buy(host, System::Windows, false);
                let (old, new) = (self.computer().people().clone(), self.world.computers.last_mut().unwrap());
                new.events.push((self.world.day, Event::NameUsedAgain));
                let theirs = new.people().clone();
                new.met.extend(old);
                self.computer().met.extend(theirs);
            }
            Sequel::Undo(who) => {
                self.world.wrongly_named.insert(who, true);
                self.deeds.push(RequestedAction::UndoWrongImport);
            }
            Sequel::Event => self.draw_event(),
        }
    }

    fn technician(&mut self) {
        self.note(Event::Technician);
        self.round(PC, Some(TECHNICIAN));
    }

    fn leave(&mut self) {
        self.note(Event::Leave);
        let end = self.world.day + self.dice.pick(&[20, 45, 60]);
        (self.computer().busy_until, self.computer().idle_until) = (end, end);
        if self.dice.percent(70) {
            self.after(&[2, 8], Sequel::Visit(TECHNICIAN));
        }
    }

    fn loan(&mut self) {
        self.note(Event::Loan);
        let (lenders, borrower) = (self.computer().people().clone(), self.next_holder());
        self.give(People::from([borrower]), self.has_routine);
        self.computer().busy_until =
            1 + self.after(&[2, 5, 20, 40], Sequel::Return(lenders, self.has_routine));
    }

    fn hand_over(&mut self) {
        self.note(Event::HandOver);
        let next = self.next_holder();
        self.give(People::from([next]), self.has_routine);
    }

    fn leaver(&mut self) {
        self.note(Event::Leaver);
        let mut people = self.computer().people().clone();
        let who = people.pop_first().unwrap();
        self.world.people[who].has_left = true;
        if self.dice.percent(50) {
            self.deeds.push(RequestedAction::Release { pc: PC, who });
        }
        people.insert(self.hire());
        self.give(people, false);
        self.after(&[5, 10], Sequel::HireNamesake(who));
    }

    fn reinstall(&mut self) {
        if self.world.day <= self.computer().rollout {
            return;
        }
        let event = match self.computer().proof {
            Proof::RolloutKey => Event::ReinstallByRolloutKey,
            Proof::ComputerCertificate => Event::ReinstallByCertificate,
        };
        self.note(event);
        // What the old installation was still to do today never happens.
        self.deeds.retain(|deed| {
            !matches!(deed, RequestedAction::Round { pc: PC, .. } | RequestedAction::Recover { .. })
        });
        let (people, came_encrypted) = (self.computer().people().clone(), self.dice.percent(60));
        self.computer().drives[0] =
            self.add_drive(Drive { is_reinstalled: true, came_encrypted, people, ..Drive::default() });
        let data = self.computer().drives.get(1).copied();
        data.iter().for_each(|drive| self.world.drives[*drive].is_locked = true);
        self.deeds.push(RequestedAction::Wipe { pc: PC });
        let installer = self.dice.percent(50).then_some(TECHNICIAN);
        self.round(PC, installer);
        if self.dice.percent(50) {
            self.hand_over();
        }
        match data {
            Some(drive) if self.dice.percent(70) && self.is_theirs(drive) => {
                self.after(&[1, 3], Sequel::OpenDataDrive(drive));
            }
            Some(_) => self.note(Event::DataDriveLeftLocked),
            None => {}
        }
    }

    fn is_theirs(&self, drive: usize) -> bool {
        self.world.drives[drive].people == *self.world.computers[PC].people()
    }

    fn open_data_drive(&mut self, drive: usize) {
        if self.is_theirs(drive) {
            self.note(Event::DataDriveOpened);
            let who = *self.computer().people().first().unwrap();
            self.deeds.push(RequestedAction::Recover { pc: PC, drive, who });
            self.world.drives[drive].is_locked = false;
            self.round(PC, Some(who));
        }
    }

    fn mainboard(&mut self) {
        self.note(Event::Mainboard);
        self.computer().serial = format!("SN77B{}", self.world.day);
        self.recover();
        self.round(PC, None);
    }

    fn rename(&mut self) {
        if self.world.day <= self.computer().rollout {
            return;
        }
        self.note(Event::Rename);
        let host = format!("lt-{}", self.world.day);
        let old = std::mem::replace(&mut self.computer().host, host);
        self.round(PC, None);
        if self.dice.percent(50) && old != self.computer().host {
            self.after(&[3, 10], Sequel::UseNameAgain(old));
        }
    }

    fn recovery(&mut self) {
        self.note(Event::Recovery);
        self.recover();
    }

    fn recover(&mut self) {
        let (drive, who) = (self.computer().drives[0], *self.computer().people().first().unwrap());
        self.deeds.push(RequestedAction::Recover { pc: PC, drive, who });
    }

    fn wrong_import(&mut self) {
        if self.world.wrongly_named.is_empty() {
            self.note(Event::WrongImport);
            let who = self.hire();
            self.computer().met.insert(who);
            self.world.wrongly_named.insert(who, false);
            self.deeds.push(RequestedAction::WrongImport { pc: PC, who });
            self.after(&[1, 6], Sequel::Undo(who));
        }
    }

    fn duplicate(&mut self) {
        if self.world.day > self.computer().rollout && self.computer().last_of(&[Event::Merge]).is_none() {
            self.note(Event::Merge);
            self.deeds.push(RequestedAction::ImportTag { pc: PC });
            self.after(&[2, 9], Sequel::Do(RequestedAction::MergeTag { pc: PC }));
        }
    }

    fn stranger(&mut self) {
        self.note(Event::Stranger);
        self.computer().met.insert(STRANGER);
        self.deeds.push(RequestedAction::StrangerCalls { pc: PC });
        for later in 1..self.dice.pick(&[1, 3, 7]) {
            self.after(&[later * 3], Sequel::Do(RequestedAction::StrangerCalls { pc: PC }));
        }
    }

    /// Something happens between the backup and the restore.
    fn restore(&mut self) {
        if self.computer().last_of(&[Event::Restore]).is_none() {
            self.note(Event::Restore);
            self.deeds.push(RequestedAction::Backup);
            self.after(&[1], Sequel::Event);
            self.after(&[2, 4, 8], Sequel::Do(RequestedAction::RestoreAndSalvage));
        }
    }

    /// The first file of a migration has the keys. Later files come from the inventory, if there is one.
    fn export(&mut self) {
        for pc in 0..self.world.computers.len() {
            let (day, inventory, computer) =
                (self.world.day, self.world.inventory, &self.world.computers[pc]);
            let is_migration = day == 0 && computer.rollout > 0;
            if !is_migration && inventory.is_none() {
                continue;
            }
            let lag = inventory.map_or(0, |inventory| inventory.lag);
            let known = computer.holders.iter().rfind(|(since, _)| since + lag <= day);
            let users = known.unwrap_or(&computer.holders[0]).1.clone();
            let has_keys = computer.system == System::Windows
                && (is_migration || inventory.is_some_and(|inventory| inventory.has_keys));
            if users != *computer.people() {
                self.world.computers[pc].events.push((day, Event::StaleImport));
            }
            let has_history = is_migration && self.dice.percent(20);
            self.deeds.push(RequestedAction::Export { pc, users, has_keys, has_history });
        }
    }

    fn buy(&mut self, host: String, system: System, is_migrated: bool) {
        let is_windows = system == System::Windows;
        let count = if is_windows && self.dice.percent(12) { 3 } else { 1 };
        let people: People = (0..count).map(|_| self.hire()).collect();
        let came_encrypted = is_migrated || self.dice.percent(50);
        let kinds = &[false, true][..1 + usize::from(is_windows && self.dice.percent(40))];
        let drive = |is_data| Drive { is_data, came_encrypted, people: people.clone(), ..Drive::default() };
        let drives = kinds.iter().map(|is_data| self.add_drive(drive(*is_data))).collect();
        let has_certificate = is_windows && self.dice.percent(45);
        let computer = Computer {
            host,
            serial: format!("SN77A{}", self.world.computers.len()),
            system,
            proof: if has_certificate { Proof::ComputerCertificate } else { Proof::RolloutKey },
            rollout: self.world.day + if is_migrated { self.dice.pick(&[2, 8, 20]) } else { 0 },
            drives,
            holders: vec![(self.world.day, people.clone())],
            met: people,
            busy_until: 0,
            idle_until: 0,
            events: Vec::new(),
        };
        self.world.computers.push(computer);
    }

    /// A locked drive stays with those who had it.
    fn give(&mut self, to: People, is_told: bool) {
        let (day, from) = (self.world.day, self.computer().people().clone());
        self.computer().met.extend(&to);
        self.computer().holders.push((day, to.clone()));
        for drive in self.computer().drives.clone() {
            if !self.world.drives[drive].is_locked {
                self.world.drives[drive].people = to.clone();
            }
        }
        self.deeds.push(RequestedAction::Handed { pc: PC, from, to, is_told });
    }

    /// Somebody new, or somebody who has had the computer or the name of one who had it.
    fn next_holder(&mut self) -> Who {
        let World { people, computers, .. } = &self.world;
        let has_had = |who: &Who| computers[PC].holders.iter().any(|(_, holders)| holders.contains(who));
        let known = (0..people.len()).filter(|who| {
            (has_had(who) || people[*who].namesake.is_some())
                && !people[*who].has_left
                && !computers[PC].people().contains(who)
        });
        let known = Vec::from_iter(known);
        if !known.is_empty() && self.dice.percent(60) { self.dice.pick(&known) } else { self.hire() }
    }

    fn round(&mut self, pc: usize, user: Option<Who>) {
        let computer = &mut self.world.computers[pc];
        if self.world.day < computer.rollout {
            return;
        }
        computer.met.extend(user);
        for drive in &computer.drives {
            let drive = &mut self.world.drives[*drive];
            drive.uses.extend(user.filter(|_| !drive.is_locked).map(|who| (self.world.day, who)));
        }
        self.deeds.push(RequestedAction::Round { pc, user });
    }

    /// Many people never open the portal until they need a key.
    fn hire(&mut self) -> Who {
        let who = self.add_person(format!("user{}", self.world.people.len()), None);
        if self.dice.percent(30) {
            self.deeds.push(RequestedAction::PortalSignIn(who));
        }
        who
    }

    fn add_person(&mut self, account: String, namesake: Option<Who>) -> Who {
        let who = self.world.people.len();
        let sid = format!("S-1-5-21-1-2-3-{}", 1_100 + who);
        self.world.people.push(Person { account, sid, has_left: false, namesake });
        who
    }

    fn add_drive(&mut self, drive: Drive) -> usize {
        self.world.drives.push(drive);
        self.world.drives.len() - 1
    }

    /// Plans `sequel` for one of these numbers of days later, and returns its day.
    fn after(&mut self, days: &[Day], sequel: Sequel) -> Day {
        let due = self.world.day + self.dice.pick(days);
        self.sequels.push((due, sequel));
        due
    }

    fn note(&mut self, event: Event) {
        let day = self.world.day;
        self.computer().events.push((day, event));
    }

    fn computer(&mut self) -> &mut Computer {
        &mut self.world.computers[PC]
    }
}
