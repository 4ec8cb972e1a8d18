//! Whose each key really is, and which wrong answers no evidence could have prevented. Nothing here knows the rule.

use std::collections::{BTreeMap, BTreeSet};

use strongroom_values::ids::Timestamp;

use crate::cluster::Person;

/// An installation on a computer, by the number of its first key. A wipe makes a new one.
pub type Disk = u128;

#[derive(Debug, Clone)]
pub struct Key {
    pub disk: Disk,
    pub made_at: Timestamp,
    /// The only person who may get it: whoever has its drive, or had it when the key last opened it.
    pub owner: Option<Person>,
    /// Everybody who had the drive before the key was replaced.
    pub owners: BTreeSet<Person>,
}

/// Why the cluster could not have known that a disk is not a person's. README.md has the definitions.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Unknowable {
    UnreportedHandOver,
    WrongSoleSource,
    AmbiguousName,
    ResumedByOfficer,
}

/// What the cluster has been told about the disks. A backup has the evidence of its time.
#[derive(Debug, Clone, Default)]
pub struct Evidence {
    /// The people who have had a disk or have been named for it, and whom no message has contradicted since.
    plausible: BTreeMap<(Disk, Person), Unknowable>,
    /// The claims that a restore has suspended.
    suspended: BTreeSet<(Disk, Person)>,
    /// Resumed claims to the keys that were made at some times, which no sign-in contradicts: a restore has lost the rotation that leads from those
    /// keys to the one in use, and two computers have the name.
    cut_off: BTreeMap<(Disk, Person), Vec<Timestamp>>,
    /// The people whom a message has contradicted.
    refuted: BTreeSet<(Disk, Person)>,
    /// The disks for which an agent or an officer has named a user, so that the source is not the only one.
    witnessed: BTreeSet<Disk>,
    /// For each disk, the time of the newest key that the source has listed, and whom it has last named with that key.
    stated: BTreeMap<Disk, (Timestamp, Person)>,
}

impl Evidence {
    pub fn excuse(&self, key: &Key, person: Person) -> Option<Unknowable> {
        let excuse = self.plausible.get(&(key.disk, person)).copied();
        let excuse =
            excuse.filter(|excuse| *excuse != Unknowable::UnreportedHandOver || key.owners.contains(&person));
        let is_cut_off =
            self.cut_off.get(&(key.disk, person)).is_some_and(|times| times.contains(&key.made_at));
        excuse.or(is_cut_off.then_some(Unknowable::ResumedByOfficer))
    }

    /// An agent or an officer names the `owner` of `disk`, or a source does so for the first time.
    pub fn confirm(&mut self, disk: Disk, owner: Person) {
        self.plausible.entry((disk, owner)).or_insert(Unknowable::UnreportedHandOver);
    }

    /// An agent or an officer names somebody for `disk`.
    pub fn witness(&mut self, disk: Disk) {
        self.witnessed.insert(disk);
    }

    /// Nothing leads from the keys of `disk` that were made at these `times` to its later ones.
    pub fn cut_off(&mut self, disk: Disk, times: &[Timestamp]) {
        self.cut_off.extend(
            self.plausible.keys().filter(|(own, _)| *own == disk).map(|claim| (*claim, times.to_vec())),
        );
    }

    /// A message contradicts the claims that `is_selected`.
    pub fn refute(&mut self, is_selected: impl Fn(Disk, Person) -> bool) {
        self.cut_off.retain(|(disk, person), _| !is_selected(*disk, *person));
        self.refute_by_sign_in(is_selected);
    }

    /// The same for a sign-in, which names only the keys in use.
    pub fn refute_by_sign_in(&mut self, is_selected: impl Fn(Disk, Person) -> bool) {
        let refuted = self.plausible.extract_if(.., |(disk, person), _| is_selected(*disk, *person));
        self.refuted.extend(refuted.map(|(claim, _)| claim));
        self.suspended.retain(|(disk, person)| !is_selected(*disk, *person));
    }

    /// One object of the source names `user` together with `key`, its newest. `is_old` means that the key is from
    /// before a restore, or from before `user` got their name.
    pub fn note_row(&mut self, key: &Key, user: Person, is_old: bool) {
        let disk = key.disk;
        // An old file, which lacks the newest key, does not make the next file's repeated row news.
        let is_current = self.stated.get(&disk).is_none_or(|(made_at, _)| *made_at <= key.made_at);
        let is_news =
            is_current && self.stated.insert(disk, (key.made_at, user)).is_none_or(|(_, last)| last != user);
        if key.owner == Some(user) {
            self.refute(|other, person| is_news && other == disk && person != user);
            self.confirm(disk, user);
        } else if !self.witnessed.contains(&disk) && !self.refuted.contains(&(disk, user)) {
            if is_old {
                self.suspended.insert((disk, user));
            } else {
                self.plausible.entry((disk, user)).or_insert(Unknowable::WrongSoleSource);
            }
        }
    }

    pub fn note_ambiguous_name(&mut self, disk: Disk, person: Person) {
        self.plausible.entry((disk, person)).or_insert(Unknowable::AmbiguousName);
    }

    /// The evidence after a restore of this backup: none of it shows who has a disk now.
    pub fn suspended(&self) -> Self {
        let suspended =
            self.plausible.keys().chain(self.cut_off.keys()).chain(&self.suspended).copied().collect();
        Self { plausible: BTreeMap::new(), cut_off: BTreeMap::new(), suspended, ..self.clone() }
    }

    /// The evidence after an officer has declared this backup to be current.
    pub fn resumed(&self) -> Self {
        let plausible =
            self.suspended().suspended.into_iter().map(|claim| (claim, Unknowable::ResumedByOfficer));
        Self { plausible: plausible.collect(), suspended: BTreeSet::new(), ..self.clone() }
    }
}
