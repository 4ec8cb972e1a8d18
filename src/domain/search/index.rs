//! The folded names of all machines, in the memory of one node. A search scans them from end to end: at a million
//! machines that is fast enough, and a table of n-grams would take several times the memory.
//!
//! The index is neither replicated nor stored. It only proposes candidates, so an outdated entry shows nothing wrong.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use memchr::memmem::Finder;

use super::term::{Field, Needle, fold};
use crate::ids::MachineId;
use crate::lookup;
use crate::records::MachineRecord;
use crate::state::{Rows, StateError, Table};

/// The tables that the index is made from. Their row keys are machine ids.
pub const INDEXED_TABLES: [Table; 4] = [Table::Machine, Table::Access, Table::Inventory, Table::Compliance];
/// Most machines that one step of the build reads: a few milliseconds.
pub const BUILD_STEP_MACHINES: usize = 256;
/// Most machines in a segment. A change rewrites its whole segment.
const SEGMENT_MACHINES_MAX: usize = 128;
/// Most bytes of a machine's names, and of its users. The oldest ones beyond that match only if they are typed exactly.
const LINE_MAX_BYTES: usize = 1_024;

/// The index. A clone shares its segments, and is not affected by later changes.
#[derive(Debug, Clone, Default)]
pub struct NameIndex {
    /// In the order of machine ids. None is empty.
    segments: Vec<Arc<Segment>>,
    /// The row key of the last machine that the build has read.
    built_to: Option<Vec<u8>>,
    is_complete: bool,
}

/// Machines that follow each other. Each has one line in both texts, with a space before and after every name.
#[derive(Debug)]
struct Segment {
    /// For each id: how many bytes it shares with the one before, how many others it has, and those bytes.
    ids: Box<[u8]>,
    names: Box<[u8]>,
    users: Box<[u8]>,
}

/// The lines of a machine: its names, and its users.
type Lines = [Vec<u8>; 2];

impl NameIndex {
    /// Brings the `changed` machines up to date, and takes one step of the build. `None` stands for all machines, and
    /// begins the build again. `rows` must be at least as new as `changed`.
    ///
    /// # Errors
    /// [`StateError`] if the storage fails. The build then begins again.
    pub fn follow<S: Rows>(
        &mut self,
        rows: &S,
        changed: Option<BTreeSet<Vec<u8>>>,
    ) -> Result<(), StateError> {
        if changed.is_none() {
            *self = Self::default();
        }
        self.read(rows, changed.unwrap_or_default()).inspect_err(|_| *self = Self::default())
    }

    /// Whether the build has read every machine.
    pub fn is_complete(&self) -> bool {
        self.is_complete
    }

    /// The row keys of the machines that match `needle`, in their order. The scan goes only as far as it is asked to.
    pub(super) fn candidates(&self, needle: &Needle) -> impl Iterator<Item = Vec<u8>> + use<'_> {
        let text = if needle.is_whole { format!(" {} ", needle.text) } else { needle.text.clone() };
        let (finder, field) = (Finder::new(&text).into_owned(), needle.field);
        self.segments.iter().flat_map(move |segment| segment.matching(field, &finder))
    }

    fn read<S: Rows>(&mut self, rows: &S, changed: BTreeSet<Vec<u8>>) -> Result<(), StateError> {
        let mut changes = BTreeMap::new();
        for id in changed {
            let machine: Option<MachineRecord> = rows.row(&id)?;
            changes.insert(id, machine.map(|machine| lines_of(rows, &machine)).transpose()?.flatten());
        }
        if !self.is_complete {
            let step: Vec<MachineRecord> = rows.rows(&[], self.built_to.as_deref(), BUILD_STEP_MACHINES)?;
            for machine in &step {
                changes.insert(machine.id.row_key(), lines_of(rows, machine)?);
            }
            self.built_to = step.last().map(|machine| machine.id.row_key());
            self.is_complete = step.len() < BUILD_STEP_MACHINES;
        }
        self.change(changes);
        Ok(())
    }

    /// Replaces the lines of machines, and removes the machines that have none.
    fn change(&mut self, mut changes: BTreeMap<Vec<u8>, Option<Lines>>) {
        while let Some((last, _)) = changes.last_key_value() {
            let place =
                self.segments.partition_point(|segment| segment.first() <= &last[..]).saturating_sub(1);
            let old = self.segments.get(place).cloned();
            // The first segment also takes the ids before it.
            let from = old.as_ref().filter(|_| place > 0).map_or(&[][..], |segment| segment.first());
            let own = changes.split_off(from);
            let mut entries: BTreeMap<_, _> = old.iter().flat_map(|segment| segment.entries()).collect();
            for (id, lines) in &own {
                match lines {
                    Some([names, users]) => entries.insert(id.clone(), [&names[..], &users[..]]),
                    None => entries.remove(id),
                };
            }
            let entries = Vec::from_iter(entries);
            // Equal parts, so that a split leaves no segment nearly empty.
            let size = entries.len().div_ceil(entries.len().div_ceil(SEGMENT_MACHINES_MAX).max(1)).max(1);
            let new = entries.chunks(size).map(|entries| Arc::new(Segment::of(entries)));
            self.segments.splice(place..place + usize::from(old.is_some()), new);
        }
    }
}

impl Segment {
    fn of(entries: &[(Vec<u8>, [&[u8]; 2])]) -> Self {
        let (mut ids, mut before) = (Vec::new(), &[][..]);
        for (id, _) in entries {
            let shared = id.iter().zip(before).take_while(|(one, other)| one == other).count();
            // An id has at most 63 bytes.
            ids.extend([shared as u8, (id.len() - shared) as u8]);
            ids.extend_from_slice(&id[shared..]);
            before = id;
        }
        let text = |field: usize| entries.iter().map(|(_, lines)| lines[field]).collect::<Vec<_>>().concat();
        Self { ids: ids.into(), names: text(0).into(), users: text(1).into() }
    }

    fn first(&self) -> &[u8] {
        &self.ids[2..2 + usize::from(self.ids[1])]
    }

    fn ids(&self) -> impl Iterator<Item = Vec<u8>> {
        let (mut id, mut rest) = (Vec::new(), &self.ids[..]);
        std::iter::from_fn(move || {
            let (&[shared, own], behind) = rest.split_first_chunk()?;
            let (own, behind) = behind.split_at(own.into());
            id.truncate(shared.into());
            id.extend_from_slice(own);
            rest = behind;
            Some(id.clone())
        })
    }

    fn entries(&self) -> impl Iterator<Item = (Vec<u8>, [&[u8]; 2])> {
        self.ids().zip(lines(&self.names).zip(lines(&self.users)).map(<[_; 2]>::from))
    }

    fn matching(&self, field: Field, finder: &Finder<'_>) -> Vec<Vec<u8>> {
        let text = if field == Field::Names { &self.names } else { &self.users };
        if finder.find(text).is_none() {
            return Vec::new();
        }
        self.ids()
            .zip(lines(text))
            .filter(|(_, line)| finder.find(line).is_some())
            .map(|(id, _)| id)
            .collect()
    }
}

/// The names by which a machine is found: its id, its serial number, and its other names, the newest first.
pub(super) fn searched_names<S: Rows>(rows: &S, id: &MachineId) -> Result<Vec<String>, StateError> {
    let mut names = vec![id.to_string()];
    if let Some(access) = lookup::access(rows, id)? {
        names.extend(access.serial.map(String::from));
        names.extend(access.names.into_iter().rev());
    } else {
        // An older release has stored the machine, and it has not changed since.
        names.extend(lookup::compliance(rows, id)?.map(|record| record.report.name));
        names.extend(lookup::inventory(rows, id)?.map(|record| record.description.name));
    }
    Ok(names)
}

/// The lines of a machine. One that only stands in for an unknown machine has none.
fn lines_of<S: Rows>(rows: &S, machine: &MachineRecord) -> Result<Option<Lines>, StateError> {
    if machine.id.is_stand_in() {
        return Ok(None);
    }
    let names = searched_names(rows, &machine.id)?;
    let users = machine.users.iter().rev().map(|user| user.name());
    Ok(Some([line(names.iter().map(String::as_str)), line(users)]))
}

fn line<'a>(names: impl IntoIterator<Item = &'a str>) -> Vec<u8> {
    let mut line = String::from(" ");
    for name in names.into_iter().map(fold) {
        let is_new = !name.is_empty() && line.split(' ').all(|known| known != name);
        if is_new && line.len() + name.len() + " \n".len() <= LINE_MAX_BYTES {
            line.extend([&name, " "]);
        }
    }
    line.push('\n');
    line.into_bytes()
}

fn lines(text: &[u8]) -> impl Iterator<Item = &[u8]> {
    text.split_inclusive(|byte| *byte == b'\n')
}

#[cfg(test)]
mod tests;
