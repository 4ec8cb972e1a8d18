//! A machine that has given up a name only in a lost history. Sources may use that name for another computer, so its record may hold
//! two.
//!
//! A salvage does not repeat the rename, because a forged one would give the keys to the users of the new name. Instead, the record
//! is *in doubt*: a user gets a key only if both were there before the rename, or if the user's device has sent it.
//! The doubt follows the record through renames and merges, and ends in one of two ways:
//!
//! - The same rename is repeated before anything new has come.
//! - The record is *sorted*: it has one name, and an officer has accepted each of its keys under that name. Its users, its serial
//!   number and the ids of sources may be those of the other computer, so they no longer lead to its keys.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

use super::guesses::Guess;
use super::machine_access::FORMER_IDS_MAX;
use crate::keys::KEYS_PER_MACHINE_MAX;
use crate::order::Order as _;
use crate::values::ids::{KeyId, MachineId, Timestamp};
use crate::values::refusal::Refusal;

/// Most lost renames that one record keeps. With that many, only sorting ends its doubt.
pub(crate) const FREED_NAMES_MAX: usize = 2 * FORMER_IDS_MAX;
/// When a purged machine was first heard of. With this time, any holder of its id may be meant.
pub(crate) const UNKNOWN_AGE: Timestamp = Timestamp(0);
/// How an officer sorts a record.
pub(crate) const HOW_TO_SORT: &str = "If the record has several names or no key, run `strongroom machine release`, which revokes its devices. \
    Then check each key that is not withdrawn: run `strongroom key accept` if it is filed under its computer's present \
    name, and `strongroom key move` or `strongroom key withdraw` if not. Last, assign the users again";

/// The lost renames of a record, and the times that a salvage needs to judge one.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub struct Renames {
    /// Those that a salvage has told of.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub lost: Vec<FreedName>,
    /// The keys that an officer has accepted during the doubt, under the present id.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub accepted: Vec<KeyId>,
    /// When it was last sorted. A user must be named after that.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub sorted_at: Option<Timestamp>,
    /// The keys that were withdrawn then, or whose move was lost. They stay in doubt, whatever an import says.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub unsorted: Vec<KeyId>,
    /// Those of its present and former ids that a rename, a merge or a release has concerned.
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    pub uses: BTreeMap<MachineId, NameUse>,
    /// What imports have concluded about its names.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub guesses: Vec<Guess>,
    /// When it last got keys or users from another record or a salvage. Those bring their old times along.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub joined_at: Option<Timestamp>,
    /// When a source's id or a serial number last came to mean it.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub labelled_at: Option<Timestamp>,
}

/// A lost rename, purge, or release of a former id.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct FreedName {
    /// The old id.
    pub from: MachineId,
    /// The new id; after a purge, the old one.
    pub to: MachineId,
    /// Another computer had the old id already, so no younger record is meant.
    pub is_taken: bool,
    /// Until this time, the record was of one computer.
    pub at: Timestamp,
    /// The record has been sorted since, or has never had the old id.
    pub is_sorted: bool,
    /// Nothing was lost, but a [`Guess`] is refuted.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub is_of_guess: bool,
}

/// What was known under one id of a machine at its last rename, merge or release.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct NameUse {
    /// The time of that event.
    pub at: Timestamp,
    /// When the oldest record with this id was first heard of, before any merge.
    pub first_seen: Timestamp,
    /// When the last key, user or label had come.
    pub last_arrival: Timestamp,
}

impl FreedName {
    pub(crate) fn new((from, to): (&MachineId, &MachineId), is_taken: bool, at: Timestamp) -> Self {
        Self { from: from.clone(), to: to.clone(), is_taken, at, is_sorted: false, is_of_guess: false }
    }

    pub(crate) fn is_purge(&self) -> bool {
        self.from == self.to
    }

    /// The answer to a command that needs `machine` to be one computer.
    pub(crate) fn refusal(&self, machine: &MachineId) -> Refusal {
        let Self { from, to, .. } = self;
        let why = if self.is_of_guess {
            format!(
                "an import took {from} and {to} for one, and that is taken back. If the next import leaves this doubt, sort \
                 the record. {HOW_TO_SORT}"
            )
        } else {
            format!("a rename, purge or move was lost: {}", advice(from, to))
        };
        Refusal::Conflict(format!("{machine} may hold two computers, because {why}"))
    }

    /// Whether both tell of the same thing, at whatever time.
    pub(crate) fn is_like(&self, other: &Self) -> bool {
        (&self.from, &self.to, self.is_sorted, self.is_of_guess)
            == (&other.from, &other.to, other.is_sorted, other.is_of_guess)
    }
}

impl Renames {
    pub(crate) fn is_empty(&self) -> bool {
        *self == Self::default()
    }

    /// The lost renames that keep the record in doubt.
    pub(crate) fn open(&self) -> impl Iterator<Item = &FreedName> {
        self.lost.iter().filter(|own| !own.is_sorted)
    }

    /// The start of the doubt. It is the earliest time, so that a forged rename hides no real one.
    pub(crate) fn in_doubt_since(&self) -> Option<Timestamp> {
        self.open().map(|own| own.at).min()
    }

    /// Adds a lost rename, and returns whether it is news.
    pub(crate) fn note(&mut self, new: FreedName) -> bool {
        let before = self.lost.clone();
        match self.lost.iter_mut().find(|own| own.is_like(&new)) {
            Some(own) => own.at = own.at.min(new.at),
            None => self.lost.push(new),
        }
        self.lost.order_by_key(|own| (own.is_sorted, own.at));
        self.lost.truncate(FREED_NAMES_MAX);
        self.lost != before
    }

    pub(crate) fn note_use(&mut self, id: MachineId, new: NameUse) -> &mut NameUse {
        let own = self.uses.entry(id).or_insert(new);
        (own.at, own.last_arrival) = (own.at.max(new.at), own.last_arrival.max(new.last_arrival));
        own
    }

    /// Takes over the doubt of `other`, whose keys come to this record. They were accepted for another id.
    pub(crate) fn share_doubt_of(&mut self, other: &Self) {
        for theirs in &other.lost {
            self.note(theirs.clone());
        }
        self.doubt_keys(&other.unsorted);
    }

    /// Keeps `keys` in doubt until an officer accepts them.
    pub(crate) fn doubt_keys(&mut self, keys: &[KeyId]) {
        self.unsorted.retain(|key| !keys.contains(key));
        self.unsorted.extend(keys);
        self.unsorted.truncate(KEYS_PER_MACHINE_MAX);
    }

    pub(crate) fn absorb(&mut self, other: Self) {
        self.share_doubt_of(&other);
        self.sorted_at = self.sorted_at.max(other.sorted_at);
        self.joined_at = self.joined_at.max(other.joined_at);
        self.labelled_at = self.labelled_at.max(other.labelled_at);
        other.guesses.into_iter().for_each(|theirs| self.note_guess(theirs));
        for (id, theirs) in other.uses {
            let own = self.note_use(id, theirs);
            own.first_seen = own.first_seen.min(theirs.first_seen);
        }
    }

    /// Notes that `key` is of the computer that has this record's id. Returns whether it was in doubt.
    pub(crate) fn accept(&mut self, key: KeyId, now: Timestamp) -> bool {
        let is_new = self.in_doubt_since().is_some() && !self.accepted.contains(&key);
        if is_new {
            self.accepted.insert(0, key);
            self.accepted.truncate(KEYS_PER_MACHINE_MAX);
        }
        let was_unsorted = self.unsorted.extract_if(.., |own| *own == key).count() > 0;
        // The earlier users may be those of the other computer.
        if was_unsorted && self.in_doubt_since().is_some() {
            self.joined_at = Some(now);
        }
        was_unsorted || is_new
    }
}

/// How an officer ends the doubt.
pub(crate) fn advice(from: &MachineId, to: &MachineId) -> String {
    let repeat = if from == to {
        format!(
            "if a computer called {from} is in use, run `strongroom machine reactivate {from}`. Otherwise two officers run \
             `strongroom machine purge {from}`"
        )
    } else {
        format!(
            "check that this computer is called {to} now, and that no other is called {from}. If so, run \
             `strongroom machine rename {from} {to}`"
        )
    };
    format!("{repeat}. If the salvage still lists this, sort the record. {HOW_TO_SORT}")
}
