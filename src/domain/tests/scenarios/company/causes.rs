//! Sorts wrong answers by what really happened. The totals do not depend on this: it only says which of them a better
//! cluster could avoid. The numbers of days are those that the manual promises.

use std::collections::BTreeSet;
use std::fmt;
use std::ops::RangeInclusive;

use super::play::Company;
use super::world::{Computer, Day, Drive, Event, STRANGER, System, TECHNICIAN, Who, World};

/// For so long a visitor cannot be told from a second user.
const VISIT_DAYS: Day = 30;
/// The last days of use, by which one would tell whose drive it is.
const RECENT_USES: usize = 10;
/// With fewer days of use, a device knows no better than an inventory.
const FEW_USES: usize = 3;
/// Sooner after a removal, a sign-in may be that of somebody who has kept the computer without permission.
const ABSENCE_DAYS: Day = 7;

#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Kind {
    /// The cluster was told enough to answer rightly.
    Fault,
    /// A company with the opposite truth sends the same.
    Undecidable,
    /// The price of a rule that prefers to be simple or careful, or work that a company chooses to do.
    Chosen,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub struct Cause {
    pub kind: Kind,
    pub text: &'static str,
    /// The event that is most likely behind it.
    pub after: Option<Event>,
    /// The officer has acted because a person called who was locked out for this cause.
    is_call: bool,
}

impl Cause {
    pub const fn fault(text: &'static str) -> Self {
        Self { kind: Kind::Fault, text, after: None, is_call: false }
    }

    pub const fn undecidable(text: &'static str) -> Self {
        Self { kind: Kind::Undecidable, ..Self::fault(text) }
    }

    pub const fn chosen(text: &'static str) -> Self {
        Self { kind: Kind::Chosen, ..Self::fault(text) }
    }

    pub fn of_call(self) -> Self {
        Self { is_call: true, ..self }
    }

    /// With the last event that has touched the computer's record, as opposed to its users.
    pub fn after_last_event(self, computer: &Computer) -> Self {
        let events = [
            Event::ReinstallByRolloutKey,
            Event::ReinstallByCertificate,
            Event::Mainboard,
            Event::Rename,
            Event::NameUsedAgain,
            Event::WrongImport,
            Event::Merge,
            Event::Stranger,
            Event::Restore,
        ];
        Self { after: computer.last_of(&events), ..self }
    }
}

impl fmt::Display for Cause {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let kind = match self.kind {
            Kind::Fault => "FAULT",
            Kind::Undecidable => "undecidable",
            Kind::Chosen => "chosen",
        };
        write!(f, "{kind:11} {}{}", if self.is_call { "a call: " } else { "" }, self.text)?;
        self.after.map_or(Ok(()), |event| write!(f, " [after {event:?}]"))
    }
}

/// A fault that comes of a real device being refused.
pub fn why_shut_out(computer: &Computer, text: &'static str) -> Cause {
    let events = [Event::ReinstallByRolloutKey, Event::NameUsedAgain, Event::Stranger, Event::Restore];
    let after = computer.last_of(&events[..2]).or(computer.last_of(&events));
    Cause { after, ..Cause::fault(text) }
}

/// One person and one drive, today.
pub struct Case<'a> {
    world: &'a World,
    computer: &'a Computer,
    drive: &'a Drive,
    who: Who,
    /// The days on which the person has used the drive.
    mine: Vec<Day>,
    is_stored: bool,
    /// The device is refused, or was at the person's last sign-in.
    is_shut_out: bool,
    is_turned_away: bool,
    /// Whether an export has named the person, or a leaver of the same name.
    is_named: bool,
    added: Option<Day>,
    removed: Option<Day>,
    is_namesake_released: bool,
    names_technician: bool,
    /// Another of the drive's people gets its key.
    is_another_served: bool,
    /// The computer has enrolled under a new name that meant no machine.
    is_under_new_record: bool,
    /// The day on which an export first had the person's name.
    first_named: Option<Day>,
    is_another_named: bool,
    lost_days: Option<(Day, Day)>,
    /// The day on which the key of the drive was first stored.
    key_made: Option<Day>,
}

impl<'a> Case<'a> {
    pub fn new(company: &Company, world: &'a World, pc: usize, drive: usize, who: Who) -> Self {
        let (namesake, named) = (world.people[who].namesake, company.importer.named.get(&pc));
        let has_name = |other: &Who| world.people[*other].account == world.people[who].account;
        let (agent, mine) = (&company.agents[&pc], world.drives[drive].days_of(who));
        let is_untold = mine.last().is_some_and(|day| agent.refused_on.contains(day));
        Self {
            world,
            computer: &world.computers[pc],
            drive: &world.drives[drive],
            who,
            mine,
            is_stored: company.secrets.of(drive).into_iter().any(|key| company.node.key(key).is_some()),
            is_shut_out: agent.shut_out_since.is_some() || is_untold,
            is_turned_away: company.turned_away.contains(&who),
            is_named: named.is_some_and(|named| named.keys().any(has_name)),
            added: company.officer.added.get(&(pc, who)).copied(),
            removed: company.officer.removed.get(&(pc, who)).copied(),
            names_technician: company.names_technician,
            first_named: named
                .into_iter()
                .flatten()
                .filter(|(other, _)| has_name(other))
                .map(|(_, day)| *day)
                .min(),
            is_another_named: named.is_some_and(|named| !named.keys().all(has_name)),
            is_another_served: world.drives[drive]
                .people
                .iter()
                .any(|other| company.key_for(world, drive, *other).is_some()),
            is_under_new_record: pc == 0 && company.has_second_record,
            lost_days: company.lost_days,
            key_made: company.secrets.of(drive).last().and_then(|key| company.node.day_of_key(*key)),
            is_namesake_released: namesake.is_some_and(|leaver| company.officer.released.contains(&leaver)),
        }
    }

    /// The case before the person could sign in today.
    pub fn before_today(mut self) -> Self {
        self.mine.retain(|day| *day < self.world.day);
        self
    }

    fn fault(&self, text: &'static str) -> Cause {
        Cause::fault(text).after_last_event(self.computer)
    }

    fn is_recent(&self) -> bool {
        self.mine.last().is_some_and(|last| self.world.day - last <= VISIT_DAYS)
    }

    /// How many of the last days of use are the person's, and how many those of the busiest other.
    fn shares(&self) -> (usize, usize) {
        let uses = self.uses();
        let days = BTreeSet::from_iter(uses.iter().map(|(day, _)| *day));
        let first = days.iter().rev().take(RECENT_USES).next_back().copied().unwrap_or(0);
        let share = |who: Who| uses.iter().filter(|(day, user)| *user == who && *day >= first).count();
        let others = uses.iter().filter(|(_, user)| *user != self.who).map(|(_, user)| share(*user));
        (share(self.who), others.max().unwrap_or(0))
    }

    /// Who has used the drive on which day, as far as the company counts them as users.
    fn uses(&self) -> BTreeSet<(Day, Who)> {
        self.drive
            .uses
            .iter()
            .copied()
            .filter(|(_, who)| *who != TECHNICIAN || !self.names_technician)
            .collect()
    }

    /// Whether the device has seen too little to contradict an inventory.
    fn is_hardly_used(&self) -> bool {
        let days = BTreeSet::from_iter(self.uses().into_iter().map(|(day, _)| day));
        days.len() < if self.drive.is_reinstalled { 1 } else { FEW_USES }
    }

    /// Whether the cluster learnt of the person or of the key on one of these days, or of an import that it cannot undo now.
    fn has_lost_something(&self, days: RangeInclusive<Day>) -> bool {
        let wrong =
            self.computer.events.iter().filter(|(_, event)| *event == Event::WrongImport).map(|(day, _)| day);
        let mut learnt =
            self.mine.iter().chain(&self.added).chain(&self.first_named).chain(&self.key_made).chain(wrong);
        learnt.any(|day| days.contains(day))
    }

    fn has_lost_uses(&self) -> bool {
        let days = BTreeSet::from_iter(self.uses().into_iter().map(|(day, _)| day));
        let mut last = days.iter().rev().take(RECENT_USES);
        self.lost_days.is_some_and(|(backup, restore)| last.any(|day| (backup..=restore).contains(day)))
    }

    /// The person gets a key of a drive that is not theirs.
    pub fn why_given(&self) -> Cause {
        let (person, (own, others)) = (&self.world.people[self.who], self.shares());
        let is_technician = self.who == TECHNICIAN;
        if self.who == STRANGER {
            return self.fault("a stranger with the rollout key");
        }
        if is_technician && self.names_technician {
            return self.fault("a technician whom the policy names");
        }
        match self.world.wrongly_named.get(&self.who) {
            Some(false) => return Cause::undecidable("a wrong import that is not undone yet"),
            Some(true) => return self.fault("named by an import that is undone"),
            None => {}
        }
        if self.removed.is_some_and(|day| self.mine.last().is_none_or(|last| *last <= day)) {
            return self.fault("removed by an officer");
        }
        if self.is_recent() {
            return Cause::undecidable(match is_technician {
                true => "a technician within 30 days",
                false => "a former user within 30 days",
            });
        }
        if own > 0 && own >= others {
            return Cause::undecidable("still has most of the last days of use: gone, or on leave");
        }
        if self.is_named && self.is_hardly_used() && !self.is_namesake_released {
            return Cause::undecidable("a stale inventory, and hardly a sign-in");
        }
        let is_news = |day: &Day| self.uses().first().is_some_and(|(used, _)| used <= day);
        if self.mine.is_empty()
            && self.first_named.filter(is_news).is_some_and(|day| self.world.day - day <= VISIT_DAYS)
        {
            return Cause::undecidable(
                "an import names a new user, who has not signed in yet or is gone again",
            );
        }
        if person.namesake.is_some_and(|leaver| !self.drive.days_of(leaver).is_empty())
            && self.mine.is_empty()
        {
            return match self.computer.system {
                _ if self.is_namesake_released => self.fault("the namesake of a released leaver"),
                System::Linux => Cause::undecidable("the namesake of a leaver whose SID nobody has told"),
                System::Windows => Cause::fault("the namesake of a leaver with another SID"),
            };
        }
        if self.has_lost_uses() {
            return Cause::chosen("some of the last days of use were lost in a restore");
        }
        if self.is_shut_out {
            return why_shut_out(self.computer, "the device is refused, so nobody lapses");
        }
        let has_had = self.computer.holders.iter().any(|(_, people)| people.contains(&self.who));
        let system = &self.world.drives[self.computer.drives[0]];
        match () {
            () if !has_had && !is_technician && person.namesake.is_none() => {
                self.fault("the user of another computer")
            }
            () if self.mine.is_empty() && self.drive.is_locked => {
                Cause::fault("a later user gets the locked data drive")
            }
            () if self.mine.is_empty() && !system.days_of(self.who).is_empty() => {
                Cause::fault("signed in only while the data drive was locked")
            }
            () if is_technician && !self.mine.is_empty() => Cause::fault("a technician after 30 days"),
            () if self.mine.is_empty() && self.is_named && self.is_under_new_record => {
                Cause::chosen("renamed and reinstalled before an import linked the new name")
            }
            () if self.mine.is_empty() && self.drive.is_reinstalled && self.is_named => {
                Cause::fault("a stale import gives a later installation")
            }
            () if self.mine.is_empty() && self.drive.is_reinstalled => {
                self.fault("a former user gets a later installation")
            }
            () if self.mine.is_empty() && self.is_named => {
                self.fault("imported, and never seen by the device")
            }
            () if self.is_named => self.fault("a former user after 30 days, whom an import has named"),
            () => self.fault("a former user after 30 days"),
        }
    }

    /// The person does not get the key of their own drive.
    pub fn why_refused(&self) -> Cause {
        let (own, others) = self.shares();
        if !self.is_stored {
            return why_shut_out(self.computer, "the key is not stored");
        }
        // What comes back by salvage gives nobody a right, because its source is not trusted.
        if let Some((backup, restore)) = self.lost_days
            && self.mine.last().is_none_or(|last| *last <= restore)
            && self.has_lost_something(backup..=restore)
        {
            return Cause::chosen("lost in a restore, and no sign-in since");
        }
        if self.is_turned_away {
            return Cause::chosen("the name is bound to a leaver who is not released");
        }
        if self.removed.is_some() && self.drive.is_locked {
            return Cause::chosen("removed from the computer that has their locked drive");
        }
        if let Some(added) = self.added {
            let was_open = self.drive.uses.last().is_some_and(|(day, _)| *day > added);
            let reinstalls = [Event::ReinstallByRolloutKey, Event::ReinstallByCertificate];
            let is_older =
                self.computer.events.iter().any(|(day, event)| *day >= added && reinstalls.contains(event));
            if self.drive.is_data && !was_open && self.mine.is_empty() {
                return Cause::chosen("assigned, but the data drive has not been open since");
            }
            if !is_older {
                return self.fault("assigned by an officer");
            }
        }
        if let Some(removed) = self.removed {
            return match self.mine.iter().find(|day| **day > removed) {
                None => Cause::undecidable("removed, has it again, and has not signed in"),
                Some(back) if *back <= removed + ABSENCE_DAYS => {
                    Cause::undecidable("removed, and back within a week without a word")
                }
                Some(_) => Cause::fault("removed, and has really got it again"),
            };
        }
        if self.mine.is_empty() {
            return match () {
                () if !self.is_named => Cause::undecidable("has not signed in, and no source names them"),
                () if self.drive.is_reinstalled => {
                    Cause::undecidable("named for the old installation, or for the new")
                }
                () if others > 0 => Cause::undecidable("the inventory names them, and the device others"),
                () if self.computer.last_of(&[Event::NameUsedAgain]).is_some() => {
                    Cause::chosen("two computers call under one name, and only an import names them")
                }
                () if self.computer.holders.len() > 1 => {
                    Cause::undecidable("has not signed in, and the inventory lags")
                }
                () if self.world.wrongly_named.values().any(|is_undone| !is_undone) => {
                    Cause::undecidable("a wrong import that is not undone yet")
                }
                () if self.computer.last_of(&[Event::Mainboard]).is_some() => {
                    Cause::undecidable("a new mainboard, or a namesake, known only from imports")
                }
                () => self.fault("imported, and nobody has signed in"),
            };
        }
        if self.is_namesake_released && self.computer.system == System::Linux {
            return Cause::undecidable(
                "the namesake of a released leaver, or the leaver: nobody tells a SID",
            );
        }
        if self.is_shut_out {
            return why_shut_out(self.computer, "the device is refused, so no sign-in is told");
        }
        // On the thirtieth day it depends on the hour.
        let is_recent = self.mine.last().is_some_and(|last| self.world.day - last < VISIT_DAYS);
        match () {
            () if is_recent && self.drive.is_locked => Cause::fault("their own locked data drive"),
            () if is_recent => self.fault("has signed in within 30 days"),
            () if self.drive.people.len() > 1 && self.is_another_served => {
                Cause::chosen("shares a computer, and has not used it for 30 days")
            }
            () if own > others && self.mine.len() < FEW_USES && self.is_another_named => {
                Cause::undecidable("hardly a sign-in, and the inventory names another: away, or a visitor")
            }
            () if own > others => Cause::fault("the main user is away, and a visitor has signed in"),
            () => Cause::undecidable("others have most of the last days of use: away, or gone"),
        }
    }
}
