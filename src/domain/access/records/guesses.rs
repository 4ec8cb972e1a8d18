//! A *guess* is a conclusion from imports that two names mean the same computer. If those imports are undone, the
//! record may hold two computers, and is [in doubt](super::renames). Nothing is moved back, because the cluster cannot
//! tell which of the two computers the later keys and users belong to.
//!
//! | guess | what refutes it |
//! |---|---|
//! | a rename, because a key or source id came under a new name | undoing either name's imports, or its move back |
//! | a key or user matched by a *label* (a serial number or source id) | undoing the imports that gave that label |
//!
//! The doubt ends like that of a lost rename, or when another import supports the same guess.

use serde::{Deserialize, Serialize};
use strongroom_values::ids::{KeyId, MachineId, RequestId, Timestamp};
use strongroom_values::order::Order as _;

use super::labels::MachineLabel;
use super::machine_access::FORMER_IDS_MAX;
use super::renames::{LostRename, Renames};
use super::witnesses::SupportingImports;
use crate::keys::KeyRecord;

/// Most guesses that one record keeps.
const GUESSES_MAX: usize = 8 * FORMER_IDS_MAX;

/// The conclusion that the computer `from` is also called `to`.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Guess {
    /// What links the two names.
    pub evidence: Evidence,
    /// The id that the computer had.
    pub from: MachineId,
    /// Its new id, or its label (a serial number or a source id).
    pub to: MachineId,
    /// When the guess was made.
    pub at: Timestamp,
    /// When another import had last named `from` before the guess; 0 if none had, and for a label.
    pub named_at: Timestamp,
    /// Until this time nothing had arrived under `to`, so older keys and users belong to `from`. For example, if PC-1
    /// is merged on Friday into a PC-2 that was first seen on Monday, this is just before Monday.
    pub alone_until: Timestamp,
    /// The imports that had the evidence under `from`.
    #[serde(default, skip_serializing_if = "SupportingImports::is_none")]
    pub placed_by: SupportingImports,
    /// The imports that gave the computer the name `to`.
    #[serde(default, skip_serializing_if = "SupportingImports::is_none")]
    pub said_by: SupportingImports,
    /// The imports whose rows were matched to the computer by the label `to`.
    #[serde(default, skip_serializing_if = "SupportingImports::is_none")]
    pub used_by: SupportingImports,
    /// The evidence has at some time moved back to another record called `from`.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub was_reversed: bool,
}

/// What two names have in common.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum Evidence {
    /// A key.
    Key(KeyId),
    /// A source id, such as the GUID of an Entra device.
    Id(MachineId),
    /// One imported row had both names. The second is a serial number or a source id.
    Row,
}

impl Guess {
    /// The guess that `label` means `machine`, as the imports `said_by` have stated.
    pub(crate) fn of_label(
        (machine, label): (&MachineId, &MachineId),
        said_by: SupportingImports,
        at: Timestamp,
    ) -> Self {
        Self {
            evidence: Evidence::Row,
            from: machine.clone(),
            to: label.clone(),
            at,
            named_at: Timestamp(0),
            // A row that is matched by the label may repeat a key or a user that arrived together with the label.
            alone_until: just_before(at),
            used_by: SupportingImports::ALL_UNDONE,
            placed_by: SupportingImports::default(),
            said_by,
            was_reversed: false,
        }
    }

    pub(crate) fn is_of_label(&self, label: &MachineId) -> bool {
        self.evidence == Evidence::Row && self.to.has_host_of(label)
    }

    /// Whether a row with this `name` and this `id` (a serial number or a source id) supports the guess.
    pub(crate) fn is_supported_by_row(&self, name: &MachineId, id: &MachineId) -> bool {
        match &self.evidence {
            Evidence::Key(_) => false,
            Evidence::Id(source_id) => source_id.has_host_of(id) && self.to.has_host_of(name),
            Evidence::Row => self.to.has_host_of(id) && self.from.has_host_of(name),
        }
    }

    /// Whether a row that lists `key` under the id of its present computer supports the guess.
    pub(crate) fn is_supported_by_key(&self, key: &KeyRecord) -> bool {
        self.evidence == Evidence::Key(key.id) && self.to == key.machine
    }

    /// Whether `label` links the same name and serial number. For a Mac, the serial number is in `label.machine` and
    /// the name in `label.name`.
    pub(crate) fn is_supported_by_label(&self, label: &MachineLabel) -> bool {
        label.serial.iter().any(|serial| self.is_supported_by_row(&label.machine, serial))
            || (self.is_of_label(&label.machine)
                && MachineId::called(&label.name).is_ok_and(|name| name.has_host_of(&self.from)))
    }

    /// The entry that puts the record in doubt once the guess is refuted.
    pub(crate) fn doubt(&self) -> LostRename {
        let ids =
            if self.evidence == Evidence::Row { (&self.from, &self.to) } else { (&self.to, &self.from) };
        LostRename { is_of_guess: true, ..LostRename::new(ids, self.was_reversed, self.alone_until) }
    }

    /// Whether the guess depends on imports, so that an undo can refute it or has done so.
    pub(crate) fn is_open(&self) -> bool {
        !self.said_by.is_none() || !self.placed_by.is_none()
    }

    pub(crate) fn is_refuted(&self) -> bool {
        self.said_by.are_all_undone() || self.placed_by.are_all_undone()
    }

    /// Whether the guess has brought any data to the record.
    pub(crate) fn is_used(&self) -> bool {
        !self.used_by.are_all_undone()
    }

    pub(crate) fn casts_doubt(&self) -> bool {
        self.is_refuted() && self.is_used()
    }

    /// Whether the guess was refuted without having been used, so that its label no longer means the computer.
    pub(crate) fn is_void(&self) -> bool {
        self.is_refuted() && !self.is_used()
    }

    /// Makes the guess permanent: no undo can refute it any more.
    pub(crate) fn close(&mut self) {
        (self.placed_by, self.said_by) = Default::default();
    }
}

impl Renames {
    /// Adds `new`. Beyond [`GUESSES_MAX`], drops the oldest guess that no undo needs. If all are needed, the oldest is
    /// dropped and treated as refuted.
    pub(crate) fn note_guess(&mut self, new: Guess) {
        self.guesses.push(new);
        self.guesses.order_by_key(|guess| guess.at);
        if self.guesses.len() <= GUESSES_MAX {
            return;
        }
        let guesses = &self.guesses;
        let is_unneeded = |index: &usize| {
            let (guess, earlier, later) = (&guesses[*index], &guesses[..*index], &guesses[index + 1..]);
            let is_same = |other: &Guess| {
                other.at < guess.at
                    && (&other.evidence, &other.from, &other.to) == (&guess.evidence, &guess.from, &guess.to)
            };
            let is_newer_label = |other: &Guess| {
                other.evidence == Evidence::Row && other.to.is_source_id() == guess.to.is_source_id()
            };
            // The listings keep the users and keys of an old source id apart, and a replaced serial number no longer
            // matches the computer.
            let is_old_label = guess.evidence == Evidence::Row
                && (guess.to.is_source_id() || !guess.is_used())
                && later.iter().any(is_newer_label);
            !guess.is_open() || is_old_label || earlier.iter().any(is_same)
        };
        let unneeded = (0..guesses.len()).find(is_unneeded);
        let dropped = self.guesses.remove(unneeded.unwrap_or(0));
        if unneeded.is_none() {
            self.note(dropped.doubt());
        }
    }

    /// The guess by which the label `name` means this computer.
    pub fn guess_of_label(&self, name: &MachineId) -> Option<&Guess> {
        self.guesses.iter().find(|guess| !guess.is_void() && guess.is_of_label(name))
    }

    /// Records that data has arrived under the label `name`, from `import` if there is one.
    pub(crate) fn use_label(&mut self, name: &MachineId, import: Option<RequestId>) {
        for guess in self.guesses.iter_mut().filter(|guess| !guess.is_void() && guess.is_of_label(name)) {
            match import {
                Some(import) if guess.used_by.would_add(import) || !guess.used_by.may_lack(import) => {
                    guess.used_by.add(import)
                }
                // A use that cannot be listed must count permanently, because no undo could be matched to it.
                _ => guess.used_by = SupportingImports::default(),
            }
        }
    }

    /// The warning that an undo prints after the computer's name, if a refuted guess puts the record in doubt.
    pub fn warning(&self) -> Option<String> {
        let LostRename { from, to, .. } = self.unreviewed_renames().find(|doubt| doubt.is_of_guess)?;
        Some(format!("may hold two computers, {from} and {to}: users get no key that is in doubt"))
    }
}

pub(crate) fn just_before(time: Timestamp) -> Timestamp {
    Timestamp(time.0.saturating_sub(1))
}
