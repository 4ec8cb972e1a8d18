//! The cluster has taken two names for one computer, because imports said so. If they are undone, the record may hold two, and is
//! [in doubt](super::freed_name). Nothing is moved back, because nobody knows whose the later keys and users are.
//!
//! | guess | what refutes it |
//! |---|---|
//! | a key or an id has come under a new name, so the machine is renamed | the imports of either name are undone, or it goes back to the old one |
//! | a key or a user has come by a serial number or an id | the imports that gave it to the machine are undone |
//!
//! The doubt also ends when another import says the same.

use serde::{Deserialize, Serialize};

use super::labels::MachineLabel;
use super::machine_access::FORMER_IDS_MAX;
use super::renames::{FreedName, Renames};
use super::witnesses::Witnesses;
use crate::keys::KeyRecord;
use crate::order::Order as _;
use crate::values::ids::{KeyId, MachineId, RequestId, Timestamp};

/// Most guesses that one record keeps.
const GUESSES_MAX: usize = 8 * FORMER_IDS_MAX;

/// The machine `from` is also called `to`.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Guess {
    /// What speaks for it.
    pub evidence: Evidence,
    /// The id that the machine had.
    pub from: MachineId,
    /// Its new id, or its label.
    pub to: MachineId,
    /// The time.
    pub at: Timestamp,
    /// When another import had last named the machine.
    pub named_at: Timestamp,
    /// Until this time, nothing had come under `to`.
    pub alone_until: Timestamp,
    /// The imports that had the evidence under `from`.
    #[serde(default, skip_serializing_if = "Witnesses::is_none")]
    pub placed_by: Witnesses,
    /// The imports that have given the machine the name `to`.
    #[serde(default, skip_serializing_if = "Witnesses::is_none")]
    pub said_by: Witnesses,
    /// The imports whose rows have come by the label `to`.
    #[serde(default, skip_serializing_if = "Witnesses::is_none")]
    pub used_by: Witnesses,
    /// The evidence has once gone to another record that was called `from`.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub was_reversed: bool,
}

/// What two names have in common.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum Evidence {
    /// A key.
    Key(KeyId),
    /// The id of a source.
    Id(MachineId),
    /// One row: the second name is a serial number, or the id of a source.
    Row,
}

impl Guess {
    /// The imports `said_by` have given `machine` the `label`.
    pub(crate) fn of_label(
        (machine, label): (&MachineId, &MachineId),
        said_by: Witnesses,
        at: Timestamp,
    ) -> Self {
        Self {
            evidence: Evidence::Row,
            from: machine.clone(),
            to: label.clone(),
            at,
            named_at: Timestamp(0),
            // A row that comes by the label may repeat a key or a user that has come with it.
            alone_until: just_before(at),
            used_by: Witnesses::GONE,
            placed_by: Witnesses::default(),
            said_by,
            was_reversed: false,
        }
    }

    pub(crate) fn is_of_label(&self, label: &MachineId) -> bool {
        self.evidence == Evidence::Row && self.to.has_host_of(label)
    }

    /// Whether a row with this `name` and this serial number or source's `id` says the same.
    pub(crate) fn is_said_by_row(&self, name: &MachineId, id: &MachineId) -> bool {
        match &self.evidence {
            Evidence::Key(_) => false,
            Evidence::Id(own) => own.has_host_of(id) && self.to.has_host_of(name),
            Evidence::Row => self.to.has_host_of(id) && self.from.has_host_of(name),
        }
    }

    /// Whether a row that has `key` under its machine's id says the same.
    pub(crate) fn is_said_by_key(&self, key: &KeyRecord) -> bool {
        self.evidence == Evidence::Key(key.id) && self.to == key.machine
    }

    /// Whether `label` gives the machine this serial number too. The source of a Mac has it as the machine, beside the name.
    pub(crate) fn is_said_by_label(&self, label: &MachineLabel) -> bool {
        label.serial.iter().any(|serial| self.is_said_by_row(&label.machine, serial))
            || (self.is_of_label(&label.machine)
                && MachineId::called(&label.name).is_ok_and(|name| name.has_host_of(&self.from)))
    }

    /// The doubt that it casts once it is refuted.
    pub(crate) fn doubt(&self) -> FreedName {
        let ids =
            if self.evidence == Evidence::Row { (&self.from, &self.to) } else { (&self.to, &self.from) };
        FreedName { is_of_guess: true, ..FreedName::new(ids, self.was_reversed, self.alone_until) }
    }

    /// Whether an undo can refute it, or has done so.
    pub(crate) fn is_open(&self) -> bool {
        !self.said_by.is_none() || !self.placed_by.is_none()
    }

    pub(crate) fn is_refuted(&self) -> bool {
        self.said_by.are_gone() || self.placed_by.are_gone()
    }

    /// Whether it has brought anything to the record.
    pub(crate) fn is_used(&self) -> bool {
        !self.used_by.are_gone()
    }

    pub(crate) fn casts_doubt(&self) -> bool {
        self.is_refuted() && self.is_used()
    }

    /// Whether its label no longer leads to the machine.
    pub(crate) fn is_void(&self) -> bool {
        self.is_refuted() && !self.is_used()
    }

    /// Ends its dependence on imports.
    pub(crate) fn close(&mut self) {
        (self.placed_by, self.said_by) = Default::default();
    }
}

impl Renames {
    /// Adds `new`. Beyond the bound, the oldest one goes that no undo needs. If all are needed, it counts as refuted.
    pub(crate) fn note_guess(&mut self, new: Guess) {
        self.guesses.push(new);
        self.guesses.order_by_key(|own| own.at);
        if self.guesses.len() <= GUESSES_MAX {
            return;
        }
        let all = &self.guesses;
        let is_spare = |place: &usize| {
            let (own, earlier, later) = (&all[*place], &all[..*place], &all[place + 1..]);
            let is_same = |other: &Guess| {
                other.at < own.at
                    && (&other.evidence, &other.from, &other.to) == (&own.evidence, &own.from, &own.to)
            };
            let is_newer_label = |other: &Guess| {
                other.evidence == Evidence::Row && other.to.is_source_id() == own.to.is_source_id()
            };
            // The listings keep the users and keys of an old id apart, and a replaced serial number leads nowhere.
            let is_old_label = own.evidence == Evidence::Row
                && (own.to.is_source_id() || !own.is_used())
                && later.iter().any(is_newer_label);
            !own.is_open() || is_old_label || earlier.iter().any(is_same)
        };
        let spare = (0..all.len()).find(is_spare);
        let dropped = self.guesses.remove(spare.unwrap_or(0));
        if spare.is_none() {
            self.note(dropped.doubt());
        }
    }

    /// The guess by which the label `name` leads to the machine.
    pub fn guess_of_label(&self, name: &MachineId) -> Option<&Guess> {
        self.guesses.iter().find(|own| !own.is_void() && own.is_of_label(name))
    }

    /// Notes that something comes under `name`, perhaps by an `import`.
    pub(crate) fn use_label(&mut self, name: &MachineId, import: Option<RequestId>) {
        for own in self.guesses.iter_mut().filter(|own| !own.is_void() && own.is_of_label(name)) {
            match import {
                Some(import) if own.used_by.lack(import) || !own.used_by.may_lack(import) => {
                    own.used_by.add(import)
                }
                // A use that is not remembered must count for good.
                _ => own.used_by = Witnesses::default(),
            }
        }
    }

    /// What an undo tells of a refuted guess, after the name of the machine.
    pub fn warning(&self) -> Option<String> {
        let FreedName { from, to, .. } = self.open().find(|own| own.is_of_guess)?;
        Some(format!("may hold two computers, {from} and {to}: users get no key that is in doubt"))
    }
}

pub(crate) fn just_before(time: Timestamp) -> Timestamp {
    Timestamp(time.0.saturating_sub(1))
}
