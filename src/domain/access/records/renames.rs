//! Records that may hold two computers, because a restore has lost a rename. For example, PC-1 is renamed to PC-2, the
//! cluster is restored from an earlier backup, and a new computer's keys and users then arrive under the name PC-1.
//!
//! A salvage does not repeat the rename, because a forged rename would give the keys to the users of the new name.
//! Instead, the record is *in doubt*: a user gets a key only if both were in the record before the rename, or if the
//! user's device has sent the key. The doubt follows the record through renames and merges, and ends in one of two
//! ways:
//!
//! - The same rename is repeated before anything new has arrived.
//! - An officer *reviews* the record (messages say "sort"): it has only one name, and the officer has accepted each of
//!   its keys under that name. Its users, serial number and source ids may be those of the other computer, so they no
//!   longer lead to its keys.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};
use strongroom_values::ids::{KeyId, MachineId, Timestamp};
use strongroom_values::order::Order as _;
use strongroom_values::refusal::Refusal;

use super::guesses::Guess;
use super::machine_access::FORMER_IDS_MAX;
use crate::keys::KEYS_PER_MACHINE_MAX;

/// Most lost renames that one record keeps. With that many, only a review ends the doubt.
pub const LOST_RENAMES_MAX: usize = 2 * FORMER_IDS_MAX;
/// Stands for the time at which a purged computer was first seen, which is unknown. It matches any computer that has
/// had the id.
pub(crate) const UNKNOWN_AGE: Timestamp = Timestamp(0);
/// The instructions with which an officer reviews a record.
pub(crate) const HOW_TO_REVIEW: &str = "If the record has several names or no key, run `strongroom machine release`, which revokes its devices. \
    Then check each key that is not withdrawn: run `strongroom key accept` if it is filed under its computer's present \
    name, and `strongroom key move` or `strongroom key withdraw` if not. Last, assign the users again";

/// The lost renames of a record, its guesses, and the times that a salvage needs to judge a lost rename.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub struct Renames {
    /// The lost renames that a salvage has found, and the refuted guesses.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub lost: Vec<LostRename>,
    /// The keys that an officer has accepted under the present id while the record is in doubt.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub accepted: Vec<KeyId>,
    /// When the record was last reviewed. A user gets its keys only after being named again since then.
    #[serde(rename = "sorted_at", skip_serializing_if = "Option::is_none")]
    pub reviewed_at: Option<Timestamp>,
    /// The keys that were withdrawn at the time of the review, or whose move was lost. They stay in doubt, whatever an
    /// import says.
    #[serde(rename = "unsorted", skip_serializing_if = "Vec::is_empty")]
    pub unreviewed: Vec<KeyId>,
    /// An entry for each present or former id that was involved in a rename, a merge or a release.
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    pub uses: BTreeMap<MachineId, NameUse>,
    /// What imports have concluded about its names.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub guesses: Vec<Guess>,
    /// When the record last got keys or users from another record or a salvage. Those keep their old timestamps, so
    /// only this field shows when they arrived here.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub joined_at: Option<Timestamp>,
    /// When a source id or a serial number was last linked to the record.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub labelled_at: Option<Timestamp>,
}

/// A rename, a purge, or a release of a former id that a restore has lost. Each had freed an id for another computer.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct LostRename {
    /// The old id.
    pub from: MachineId,
    /// The new id; after a purge, the old one.
    pub to: MachineId,
    /// Another computer already had the old id, so the entry does not apply to a younger record with that id.
    pub is_taken: bool,
    /// Until this time, the record held only one computer.
    pub at: Timestamp,
    /// The record has been reviewed since, or has never had the old id.
    #[serde(rename = "is_sorted")]
    pub is_reviewed: bool,
    /// The entry comes from a refuted [`Guess`], and not from a lost change.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub is_of_guess: bool,
}

/// What was known under one id of a computer at its last rename, merge or release.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct NameUse {
    /// The time of that event.
    pub at: Timestamp,
    /// When the oldest record with this id was first seen, before any merge.
    pub first_seen: Timestamp,
    /// When the last key, user or label had arrived before that event.
    pub last_arrival: Timestamp,
}

impl LostRename {
    pub(crate) fn new((from, to): (&MachineId, &MachineId), is_taken: bool, at: Timestamp) -> Self {
        Self { from: from.clone(), to: to.clone(), is_taken, at, is_reviewed: false, is_of_guess: false }
    }

    pub(crate) fn is_purge(&self) -> bool {
        self.from == self.to
    }

    /// The refusal for a command that requires the record `machine` to hold only one computer.
    pub(crate) fn refusal(&self, machine: &MachineId) -> Refusal {
        let Self { from, to, .. } = self;
        let why = if self.is_of_guess {
            format!(
                "the record {machine} may hold two computers, because an import treated {from} and {to} as \
                 one, and that import was undone or corrected. Import a current list of your computers, and \
                 try again. If this error remains"
            )
        } else {
            format!(
                "the cluster was restored from a backup, which lost a later change to {machine}, such as a \
                 new name. Its record may hold two computers' keys now. First, {}. If that does not apply \
                 or this error remains",
                repetition(from, to)
            )
        };
        Refusal::Conflict(format!(
            "{why}, follow \"A record may hold two computers\" in the manual (reference/records.md)"
        ))
    }

    /// Whether both entries describe the same change, ignoring `at` and `is_taken`.
    pub(crate) fn is_like(&self, other: &Self) -> bool {
        (&self.from, &self.to, self.is_reviewed, self.is_of_guess)
            == (&other.from, &other.to, other.is_reviewed, other.is_of_guess)
    }
}

impl Renames {
    pub(crate) fn is_empty(&self) -> bool {
        *self == Self::default()
    }

    /// The lost renames that keep the record in doubt.
    pub(crate) fn unreviewed_renames(&self) -> impl Iterator<Item = &LostRename> {
        self.lost.iter().filter(|lost| !lost.is_reviewed)
    }

    /// When the doubt began. This is the earliest time of any open entry, so that a forged rename cannot hide a real
    /// one.
    pub(crate) fn in_doubt_since(&self) -> Option<Timestamp> {
        self.unreviewed_renames().map(|lost| lost.at).min()
    }

    /// Adds a lost rename, and returns whether that changed anything.
    pub(crate) fn note(&mut self, new: LostRename) -> bool {
        let before = self.lost.clone();
        match self.lost.iter_mut().find(|lost| lost.is_like(&new)) {
            Some(lost) => lost.at = lost.at.min(new.at),
            None => self.lost.push(new),
        }
        self.lost.order_by_key(|lost| (lost.is_reviewed, lost.at));
        self.lost.truncate(LOST_RENAMES_MAX);
        self.lost != before
    }

    pub(crate) fn note_use(&mut self, id: MachineId, new: NameUse) -> &mut NameUse {
        let name_use = self.uses.entry(id).or_insert(new);
        (name_use.at, name_use.last_arrival) =
            (name_use.at.max(new.at), name_use.last_arrival.max(new.last_arrival));
        name_use
    }

    /// Takes over the doubt of `other`, whose keys move to this record. Its accepted keys are not taken over, because
    /// they were accepted under another id.
    pub(crate) fn share_doubt_of(&mut self, other: &Self) {
        for lost in &other.lost {
            self.note(lost.clone());
        }
        self.doubt_keys(&other.unreviewed);
    }

    /// Keeps `keys` in doubt until an officer accepts them.
    pub(crate) fn doubt_keys(&mut self, keys: &[KeyId]) {
        self.unreviewed.retain(|key| !keys.contains(key));
        self.unreviewed.extend(keys);
        self.unreviewed.truncate(KEYS_PER_MACHINE_MAX);
    }

    pub(crate) fn absorb(&mut self, other: Self) {
        self.share_doubt_of(&other);
        self.reviewed_at = self.reviewed_at.max(other.reviewed_at);
        self.joined_at = self.joined_at.max(other.joined_at);
        self.labelled_at = self.labelled_at.max(other.labelled_at);
        other.guesses.into_iter().for_each(|guess| self.note_guess(guess));
        for (id, other_use) in other.uses {
            let name_use = self.note_use(id, other_use);
            name_use.first_seen = name_use.first_seen.min(other_use.first_seen);
        }
    }

    /// Records that `key` belongs to the computer with this record's id. Returns whether the key was in doubt.
    pub(crate) fn accept(&mut self, key: KeyId, now: Timestamp) -> bool {
        let is_new = self.in_doubt_since().is_some() && !self.accepted.contains(&key);
        if is_new {
            self.accepted.insert(0, key);
            self.accepted.truncate(KEYS_PER_MACHINE_MAX);
        }
        let was_unreviewed = self.unreviewed.extract_if(.., |unreviewed| *unreviewed == key).count() > 0;
        // The earlier users may be those of the other computer.
        if was_unreviewed && self.in_doubt_since().is_some() {
            self.joined_at = Some(now);
        }
        was_unreviewed || is_new
    }
}

/// The instructions with which an officer ends the doubt.
pub(crate) fn advice(from: &MachineId, to: &MachineId) -> String {
    format!("{}. If the salvage still lists this, sort the record. {HOW_TO_REVIEW}", repetition(from, to))
}

/// How an officer repeats the lost change.
fn repetition(from: &MachineId, to: &MachineId) -> String {
    if from == to {
        format!(
            "if a computer called {from} is in use, run `strongroom machine reactivate {from}`. Otherwise two officers run \
             `strongroom machine purge {from}`"
        )
    } else {
        format!(
            "check that this computer is called {to} now, and that no other is called {from}. If so, run \
             `strongroom machine rename {from} {to}`"
        )
    }
}
