//! Finds the parts of the audit trail that may name a computer, a person, a key or a kind of event, so that a search for one of
//! them does not read the whole trail.
//!
//! Each node derives the index from the records, in memory. It only rules out records: a [`Filter`] still decides about each of
//! the others, and reads all those that the index does not cover.

use std::collections::{BTreeSet, VecDeque};

use strongroom_trail::ChainHead;
use strongroom_values::ids::{KeyId, Role, UserName};
use strongroom_values::typed::lower;

use super::query::{Filter, Window, names_of};
pub use super::whereabouts::KeysThatLeft;
use super::whereabouts::{Whereabouts, hash_of};
use super::{AuditEvent, AuditRecord, audit_head_at};
use crate::audit::{self, Event as _};
use crate::filing::KeyEvent;
use crate::import_log::ImportEvent;
use crate::state::{Rows, StateError};

/// The index tells groups of so many records apart.
const GROUP_RECORDS: u64 = 16;
/// The lowest bits of a posting, which have its group. The others have the hash of a term.
const GROUP_BITS: u32 = 10;
/// A chunk is closed at so many postings. One in 256 chunks then has a given hash by chance.
const CHUNK_POSTINGS: usize = 16_384;
/// Most chunks, which take 64 MiB. Beyond that, the oldest records are not covered.
const CHUNKS_MAX: usize = 1_024;
/// Records that one step reads. That of an import names hundreds of computers.
const STEP_RECORDS: usize = 64;

/// The index of a part of the trail.
#[derive(Debug, Default)]
pub struct TrailIndex {
    /// It covers the records after this one.
    after: u64,
    /// The last record that it covers. The hash shows whether the trail is still the same.
    head: ChainHead,
    chunks: VecDeque<Chunk>,
}

/// The postings of consecutive records, sorted.
#[derive(Debug)]
struct Chunk {
    /// The record before its first.
    after: u64,
    postings: Vec<u32>,
}

/// What a record is found by.
#[derive(Hash)]
enum TrailTerm {
    /// In lower case.
    Machine(String),
    /// The name without the domain, in lower case.
    User(String),
    /// One of the [names](names_of) of the caller, in lower case.
    Actor(String),
    /// The first eight digits.
    Key(u32),
    Kind(u8),
}

impl TrailTerm {
    fn user(name: &str) -> Self {
        Self::User(lower(name.rsplit('\\').next().unwrap_or(name)))
    }

    fn key(id: &KeyId) -> Self {
        Self::Key(id.0.as_fields().0)
    }

    /// Its posting in the first group of a chunk.
    fn posting(&self) -> u32 {
        hash_of(self) << GROUP_BITS
    }
}

impl TrailIndex {
    /// Adds the next records, if they fill a group. Returns whether it has.
    ///
    /// # Errors
    /// [`StateError`] if the storage fails; the same holds below.
    pub fn step(&mut self, rows: &dyn Rows) -> Result<bool, StateError> {
        if audit::heads(rows)?.audit.sequence.abs_diff(self.head.sequence) < GROUP_RECORDS {
            return Ok(false);
        }
        let expired = audit::audit_expiry(rows)?.last;
        if !self.is_of(rows)? {
            *self = Self { after: expired.sequence, head: expired, chunks: VecDeque::new() };
        }
        let records = AuditRecord::after(rows, self.head.sequence, STEP_RECORDS)?;
        let Some(last) = records.last() else { return Ok(false) };
        let mut previous = None;
        for record in &records {
            let (chunk, group) = self.chunk_for(record.sequence);
            // Neighbours mostly have one caller.
            let caller = (group, chunk.after, &record.by);
            let by = (previous.replace(caller) != Some(caller)).then_some(&record.by);
            let actors = record.event.facts().actor.into_iter().chain(by).flat_map(names_of);
            let terms =
                actors.map(|name| TrailTerm::Actor(name.to_ascii_lowercase())).chain(terms_of(&record.event));
            chunk.postings.extend(terms.map(|term| term.posting() | group));
        }
        self.chunks.back_mut().into_iter().for_each(Chunk::sort);
        self.head = last.head();
        while self.chunks.len() > CHUNKS_MAX
            || self.chunks.get(1).is_some_and(|next| next.after <= expired.sequence)
        {
            self.chunks.pop_front();
            self.after = self.chunks[0].after;
        }
        Ok(true)
    }

    /// The parts of the trail that may have a record for `filter`, in order. `None` if any record may be one. `left`
    /// counts only if the filter has machines.
    pub fn places(
        &self,
        rows: &dyn Rows,
        filter: &Filter,
        left: &KeysThatLeft,
    ) -> Result<Option<Vec<Window>>, StateError> {
        let Some(terms) = terms_for(rows, filter, left)? else { return Ok(None) };
        if !self.is_of(rows)? {
            return Ok(None);
        }
        let wanted = BTreeSet::from_iter(terms.iter().map(TrailTerm::posting));
        let mut places =
            vec![Window { after: 0, to: self.after }, Window { after: self.head.sequence, to: u64::MAX }];
        for Chunk { after, postings } in &self.chunks {
            for first in &wanted {
                let groups =
                    postings[postings.partition_point(|own| own < first)..].iter().map(|own| own - first);
                let starts = groups.take_while(|group| group >> GROUP_BITS == 0).map(u64::from);
                let starts = starts.map(|group| after + group * GROUP_RECORDS);
                places.extend(starts.map(|after| Window { after, to: after + GROUP_RECORDS }));
            }
        }
        places.sort_unstable_by_key(|place| place.after);
        places.dedup_by(|next, kept| {
            let touches = next.after <= kept.to;
            kept.to = if touches { kept.to.max(next.to) } else { kept.to };
            touches
        });
        Ok(Some(places))
    }

    /// Whether it is an index of the trail in `rows`, which a repair or a restore may have replaced.
    fn is_of(&self, rows: &dyn Rows) -> Result<bool, StateError> {
        Ok(audit_head_at(rows, self.head.sequence)? == Some(self.head))
    }

    /// The chunk that takes the next record, and the group of that record in it.
    fn chunk_for(&mut self, sequence: u64) -> (&mut Chunk, u32) {
        let group_in = |chunk: &Chunk| (sequence - 1 - chunk.after) / GROUP_RECORDS;
        if self
            .chunks
            .back()
            .is_none_or(|last| last.postings.len() >= CHUNK_POSTINGS || group_in(last) >> GROUP_BITS > 0)
        {
            if let Some(last) = self.chunks.back_mut() {
                last.sort();
                last.postings.shrink_to_fit();
            }
            self.chunks.push_back(Chunk { after: sequence - 1, postings: Vec::new() });
        }
        let chunk = self.chunks.back_mut().expect("one was just added if there was none");
        let group = group_in(chunk) as u32;
        (chunk, group)
    }
}

impl Chunk {
    fn sort(&mut self) {
        // The stable sort makes use of the part that is sorted already.
        self.postings.sort();
        self.postings.dedup();
    }
}

/// The terms of everything in `event` that a [`Filter`] compares, apart from who has caused it.
fn terms_of(event: &AuditEvent) -> Vec<TrailTerm> {
    let facts = event.facts();
    let (mut machines, mut users) = (Vec::from_iter(facts.machine), Vec::from_iter(facts.user));
    match event {
        AuditEvent::Imports(ImportEvent::UsersImported { machines: listed, .. }) => {
            machines.extend(listed.iter().map(|own| &own.machine));
            users.extend(listed.iter().flat_map(|own| own.users.added.iter().chain(&own.users.ended)));
        }
        AuditEvent::Keys(KeyEvent::KeyMoved { machine, from_machine, .. }) => {
            machines.extend([machine, from_machine])
        }
        _ => {}
    }
    let mut terms = vec![TrailTerm::Kind(event.kind() as u8)];
    terms.extend(machines.into_iter().map(|id| TrailTerm::Machine(lower(id.as_str()))));
    terms.extend(users.into_iter().map(|user| TrailTerm::user(user.name())));
    terms.extend(facts.key_id.iter().chain(facts.other_keys).map(TrailTerm::key));
    terms
}

/// Terms of which each record for `filter` has one. They are those of its narrowest condition that is no part of a name.
fn terms_for(
    rows: &dyn Rows,
    filter: &Filter,
    left: &KeysThatLeft,
) -> Result<Option<Vec<TrailTerm>>, StateError> {
    let is_exact = |is_whole: bool| is_whole || !filter.is_partial;
    if !filter.machines.is_empty() && is_exact(filter.whole.machine) {
        let Whereabouts { names, keys } = Whereabouts::of(rows, &filter.machines, left)?;
        return Ok(Some(
            names.into_iter().map(TrailTerm::Machine).chain(keys.iter().map(TrailTerm::key)).collect(),
        ));
    }
    let key =
        filter.key_id.as_ref().and_then(|prefix| u32::from_str_radix(prefix.digits().get(..8)?, 16).ok());
    let user = filter.user_name.as_deref().filter(|_| is_exact(filter.whole.user));
    let user = filter.user.as_ref().map(UserName::name).or(user);
    let is_role =
        |who: &str| filter.is_partial && Role::ALL.iter().any(|role| who.eq_ignore_ascii_case(role.as_str()));
    let actor = filter.actor.as_deref().filter(|who| is_exact(filter.whole.actor) && !is_role(who));
    let one = key
        .map(TrailTerm::Key)
        .or(user.map(TrailTerm::user))
        .or(actor.map(|who| TrailTerm::Actor(who.to_ascii_lowercase())));
    let terms = one.map_or_else(
        || filter.kinds.iter().map(|kind| TrailTerm::Kind(*kind as u8)).collect(),
        |one| vec![one],
    );
    Ok(Some(terms).filter(|terms| !terms.is_empty()))
}
