//! Entries that other nodes sent, with their senders. The senders share the space fairly, so that one which
//! never stops sending blocks nobody.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};
use strongroom_domain::reveals::journal::JournalEntry;
use strongroom_store::format;
use strongroom_values::ids::NodeId;

use super::{FILE_MAX_BYTES, JOURNALLED_MAX, JournalError, MANY_MAX_BYTES, TOLD_ENTRIES_MAX};

/// The file of other nodes' entries. `tellers` has the sender of each entry.
#[derive(Debug, Clone, Default, Serialize, Deserialize)]
pub struct PeerEntries {
    pub entries: Vec<JournalEntry>,
    tellers: Vec<NodeId>,
}

impl PeerEntries {
    pub fn push(&mut self, teller: NodeId, entry: JournalEntry) {
        self.entries.push(entry);
        self.tellers.push(teller);
    }

    fn each(&self) -> impl Iterator<Item = (&NodeId, &JournalEntry)> {
        self.tellers.iter().zip(&self.entries)
    }

    pub fn retain(&mut self, keeps: impl Fn(&JournalEntry) -> bool) {
        let all = std::mem::take(self);
        for (entry, teller) in all.entries.into_iter().zip(all.tellers) {
            if keeps(&entry) {
                self.push(teller, entry);
            }
        }
    }

    /// At most `most` of the entries that are `due`, evenly from each sender.
    pub fn in_turns(&self, most: usize, due: impl Fn(&JournalEntry) -> bool) -> Vec<JournalEntry> {
        let mut tellers: BTreeMap<NodeId, Vec<&JournalEntry>> = BTreeMap::new();
        for (teller, entry) in self.each().filter(|(_, entry)| due(entry)) {
            tellers.entry(*teller).or_default().push(entry);
        }
        let mut turns: Vec<_> = tellers.into_values().map(Vec::into_iter).collect();
        let mut chosen = Vec::new();
        while chosen.len() < most {
            let before = chosen.len();
            chosen.extend(turns.iter_mut().filter_map(Iterator::next).cloned());
            if chosen.len() == before {
                break;
            }
        }
        chosen.truncate(most);
        chosen
    }

    /// Fails if a sender has more than half of the space that the others leave. The keys of requests for many have a space of
    /// their own.
    pub fn check_part_of(&self, teller: NodeId) -> Result<(), JournalError> {
        let (mut theirs, mut others, mut many) = ((0, 0), (0, 0), (0, 0));
        for (from, entry) in self.each() {
            let (entries, bytes) = match *from == teller {
                _ if entry.what.is_one_of_many() => &mut many,
                true => &mut theirs,
                false => &mut others,
            };
            (*entries, *bytes) = (*entries + 1, *bytes + format::encode(entry).len());
        }
        if many.0 > JOURNALLED_MAX {
            return Err(JournalError::Full { what: "keys shown in bulk", limit: JOURNALLED_MAX });
        }
        if many.1 > MANY_MAX_BYTES {
            return Err(JournalError::Full { what: "bytes of keys shown in bulk", limit: MANY_MAX_BYTES });
        }
        let part = |max: usize, others: usize| max.saturating_sub(others) / 2;
        let (entries, bytes) = (part(TOLD_ENTRIES_MAX, others.0), part(FILE_MAX_BYTES, others.1));
        if theirs.0 > entries {
            return Err(JournalError::Full { what: "entries from one other node", limit: entries });
        }
        if theirs.1 > bytes {
            return Err(JournalError::Full { what: "bytes from one other node", limit: bytes });
        }
        Ok(())
    }

    /// Fails unless every entry has a sender.
    pub fn check(&self) -> Result<(), String> {
        if self.entries.len() == self.tellers.len() {
            return Ok(());
        }
        Err("it does not name the sender of each entry".to_owned())
    }
}
