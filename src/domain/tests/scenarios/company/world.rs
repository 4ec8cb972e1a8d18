//! The truth: who has which computer and which drive. Nothing here knows the product.

use std::collections::{BTreeMap, BTreeSet};

pub type Day = u64;
/// A place in [`World::people`].
pub type Who = usize;
pub type People = BTreeSet<Who>;

pub const TECHNICIAN: Who = 0;
/// Has the rollout key, and knows names, serial numbers and key ids, but no secret.
pub const STRANGER: Who = 1;

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Person {
    /// The account name. A successor may get it; the SID stays with the person.
    pub account: String,
    pub sid: String,
    /// A leaver's account is disabled, so a leaver asks for nothing.
    pub has_left: bool,
    /// The leaver who had this account name.
    pub namesake: Option<Who>,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum System {
    Windows,
    Linux,
}

/// How the agent of a new installation enrols.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Proof {
    RolloutKey,
    ComputerCertificate,
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Computer {
    pub host: String,
    pub serial: String,
    pub system: System,
    pub proof: Proof,
    /// The first day with an agent.
    pub rollout: Day,
    /// Places in [`World::drives`], the system drive first. Wiped drives are not among them.
    pub drives: Vec<usize>,
    /// Who has had it since when. The last entry is today's.
    pub holders: Vec<(Day, People)>,
    /// Everybody who has had to do with it, and so might get its keys.
    pub met: People,
    /// It is lent, or its user is on leave, until then.
    pub busy_until: Day,
    /// Nobody uses it until then.
    pub idle_until: Day,
    pub events: Vec<(Day, Event)>,
}

#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Drive {
    pub is_data: bool,
    /// It has taken the place of a wiped system drive.
    pub is_reinstalled: bool,
    /// It had a recovery password before an agent saw it.
    pub came_encrypted: bool,
    pub is_locked: bool,
    /// Those who should get its key, and nobody else should.
    pub people: People,
    /// The sign-ins while it was unlocked and the computer had an agent.
    pub uses: Vec<(Day, Who)>,
}

/// What the inventory exports every two weeks.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Inventory {
    /// By how many days its users are out of date.
    pub lag: Day,
    pub has_keys: bool,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Event {
    Technician,
    Leave,
    Loan,
    HandOver,
    Leaver,
    Namesake,
    ReinstallByRolloutKey,
    ReinstallByCertificate,
    DataDriveLeftLocked,
    DataDriveOpened,
    Mainboard,
    Rename,
    NameUsedAgain,
    Recovery,
    StaleImport,
    WrongImport,
    Merge,
    Stranger,
    Restore,
}

impl Event {
    pub const ALL: [Self; 19] = [
        Self::Technician,
        Self::Leave,
        Self::Loan,
        Self::HandOver,
        Self::Leaver,
        Self::Namesake,
        Self::ReinstallByRolloutKey,
        Self::ReinstallByCertificate,
        Self::DataDriveLeftLocked,
        Self::DataDriveOpened,
        Self::Mainboard,
        Self::Rename,
        Self::NameUsedAgain,
        Self::Recovery,
        Self::StaleImport,
        Self::WrongImport,
        Self::Merge,
        Self::Stranger,
        Self::Restore,
    ];
}

/// What somebody does that may reach the cluster. `pc` is a place in [`World::computers`].
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum RequestedAction {
    /// The agent makes a round, with this person at the screen.
    Round {
        pc: usize,
        user: Option<Who>,
    },
    /// The system drive is wiped, and the agent's key pair with it.
    Wipe {
        pc: usize,
    },
    PortalSignIn(Who),
    /// A person needs the key of a drive, and calls if the portal refuses.
    Recover {
        pc: usize,
        drive: usize,
        who: Who,
    },
    /// A file with the computer, its users, and perhaps its keys. `has_history` adds a key that was shown and replaced.
    Export {
        pc: usize,
        users: People,
        has_keys: bool,
        has_history: bool,
    },
    /// A file that names somebody who never had the computer.
    WrongImport {
        pc: usize,
        who: Who,
    },
    UndoWrongImport,
    /// A file that has the computer under its asset tag.
    ImportTag {
        pc: usize,
    },
    MergeTag {
        pc: usize,
    },
    /// The computer has changed hands. `is_told` says whether the company's routine tells the officer.
    Handed {
        pc: usize,
        from: People,
        to: People,
        is_told: bool,
    },
    Release {
        pc: usize,
        who: Who,
    },
    StrangerCalls {
        pc: usize,
    },
    Backup,
    RestoreAndSalvage,
}

#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct World {
    pub day: Day,
    pub people: Vec<Person>,
    pub computers: Vec<Computer>,
    pub drives: Vec<Drive>,
    pub inventory: Option<Inventory>,
    /// The person whom a wrong import names, and whether that is undone.
    pub wrongly_named: BTreeMap<Who, bool>,
}

impl Computer {
    pub fn people(&self) -> &People {
        &self.holders.last().unwrap().1
    }

    pub fn dns_name(&self) -> String {
        format!("{}.corp.example", self.host)
    }

    /// The latest of these events.
    pub fn last_of(&self, events: &[Event]) -> Option<Event> {
        self.events.iter().rev().map(|(_, event)| *event).find(|event| events.contains(event))
    }
}

impl Drive {
    /// The days on which `who` has used it.
    pub fn days_of(&self, who: Who) -> Vec<Day> {
        self.uses.iter().filter(|(_, user)| *user == who).map(|(day, _)| *day).collect()
    }
}
