//! Everything that the decision needs to know about a computer, a person and a key. `load/facts.rs` reads it, so that the decision
//! itself reads no row.

use std::collections::BTreeSet;
use std::ops::Deref;

use strongroom_values::ids::{RequestId, Timestamp, UserName};

use super::Computer;
use crate::access::people::UserNames;
use crate::access::records::assignments::Assignment;
use crate::access::records::key_past::KeyPast;
use crate::keys::sources::KeySources;
use crate::keys::{KeyHistory, KeyRecord};

/// A [`Computer`], with what other rows say about its past. Unlike a `Computer`, it cannot be changed.
#[derive(Debug)]
pub struct ComputerFacts {
    pub(crate) computer: Computer,
    /// Its keys, except archived ones. Only the rules for an imported user with a predecessor compare keys, so this is empty for any
    /// other computer.
    pub(crate) keys: Vec<DatedKey>,
    /// The ended assignments whose name has been released since, so that it may be a joiner's now. Loaded when `keys` is.
    pub(crate) of_former_name_holders: Vec<Assignment>,
    /// Since when the cluster has recorded every release of a name.
    pub(crate) releases_recorded_since: Timestamp,
    /// The imported assignments that will end once a lost undo is repeated, each with the time of that undo.
    pub(crate) ended_by_lost_undo: Vec<(Assignment, Timestamp)>,
    /// A lost undo has taken back an import that joined two names, so the record may hold two computers.
    pub(crate) is_mixed_by_lost_undo: bool,
}

/// A key with the date that its source gave it.
#[derive(Debug)]
pub(crate) struct DatedKey {
    pub record: KeyRecord,
    /// When the key was made, if an import said so.
    pub source_date: Option<Timestamp>,
}

/// The person who asks for a key.
#[derive(Debug, Default)]
pub(crate) struct PersonFacts {
    pub names: UserNames,
    /// An import has found one of the person's accounts disabled or expired.
    pub is_disabled: bool,
    /// The disabled ones among the SIDs that the computer has seen with the person's names.
    pub disabled_sids: Vec<UserName>,
    /// When each of the names was last released for a new holder. Loaded only for imported users.
    pub releases: Vec<(UserName, Timestamp)>,
}

/// The key that is asked for.
#[derive(Debug)]
pub(crate) struct KeyFacts<'a> {
    pub record: &'a KeyRecord,
    pub history: &'a KeyHistory,
    /// When it was made, if an import said so.
    pub source_date: Option<Timestamp>,
    /// That date, or when it was escrowed if that is earlier.
    pub made_at: Timestamp,
    pub is_archived: bool,
    /// How it came to its computer.
    pub past: KeyPast,
    /// The imports and officers that have filed it.
    pub sources: KeySources,
    /// If a reinstalled system has sent it, when that system's first key was made.
    pub reinstalled_at: Option<Timestamp>,
    /// The undone ones among the imports that have named an Entra device for it or for its computer.
    pub undone_imports: BTreeSet<RequestId>,
    /// A lost undo has taken back one of the imports that may have brought it to its computer.
    pub has_lost_undo: bool,
    /// Lost undos have taken back all of the imports that put it there.
    pub is_placed_by_undone_imports: bool,
}

impl Deref for ComputerFacts {
    type Target = Computer;

    fn deref(&self) -> &Computer {
        &self.computer
    }
}

impl ComputerFacts {
    /// The computer alone, without anything that other rows say.
    pub(crate) fn bare(computer: Computer) -> Self {
        Self {
            computer,
            keys: Vec::new(),
            of_former_name_holders: Vec::new(),
            releases_recorded_since: Timestamp(0),
            ended_by_lost_undo: Vec::new(),
            is_mixed_by_lost_undo: false,
        }
    }
}

impl DatedKey {
    /// Its date, or when it was escrowed if that is earlier.
    pub fn made_at(&self) -> Timestamp {
        self.source_date.unwrap_or(self.record.escrowed_at).min(self.record.escrowed_at)
    }
}

impl PersonFacts {
    pub fn released_at(&self, name: &UserName) -> Option<Timestamp> {
        self.releases.iter().find(|(released, _)| released == name).map(|(_, at)| *at)
    }
}
