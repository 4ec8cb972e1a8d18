//! Reading the audit trail in pages, by a window of sequence numbers and a filter.
//!
//! Records never change, so pages that are read at different times fit together. No view of the store is held
//! between them. The oldest records can expire meanwhile: see [`Window::is_overtaken`].

use std::fmt;
use std::sync::Arc;

use memchr::memmem;
use serde::de::{EnumAccess, Visitor};
use serde::{Deserialize, Deserializer};
use smol_str::SmolStr;
use strongroom_values::ids::{Identity, MachineId, Timestamp, UserName};
use strongroom_values::typed::lower;

use super::AuditEvent;
use super::whereabouts::machines_of_key;
use crate::audit::facts::{AnsweredBy, AuditOutcome};
use crate::audit::{self, Event as _, EventKind, Record};
use crate::filing::KeyEvent;
use crate::import_log::ImportEvent;
use crate::keys::prefix::KeyIdPrefix;
use crate::state::rows::number_key;
use crate::state::{Rows, RowsExt as _, StateError, decode_row, record};
use crate::trail::AuditRecord;

/// Most records read for one page.
pub const PAGE_RECORDS_MAX: u64 = 256;

/// The name of an event's variant. It is read without the event's fields.
#[derive(PartialEq)]
struct EventName(SmolStr);

impl<'de> Deserialize<'de> for EventName {
    fn deserialize<D: Deserializer<'de>>(from: D) -> Result<Self, D::Error> {
        from.deserialize_enum("", &[], Self(SmolStr::default()))
    }
}

impl<'de> Visitor<'de> for EventName {
    type Value = Self;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("an event")
    }

    fn visit_enum<E: EnumAccess<'de>>(self, event: E) -> Result<Self, E::Error> {
        event.variant().map(|(name, _)| Self(name))
    }
}

/// The record of an import, without its list.
const EMPTY_IMPORT: AuditEvent =
    AuditEvent::Imports(ImportEvent::UsersImported { import: None, machines: Vec::new() });

/// Selects the records that match everything that is given.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Filter {
    /// Recorded at this time or later.
    pub since: Option<Timestamp>,
    /// Recorded before this time.
    pub until: Option<Timestamp>,
    /// The caller, or the node that recorded it: a whole identity, `role/name`, or the name alone. For an end
    /// user also the name without the domain. Case does not matter.
    pub actor: Option<String>,
    /// About one of these machines, unless the list is empty. Case does not matter. A [`Window`] also finds each request for a
    /// key that one of them has or has had.
    pub machines: Vec<String>,
    /// About a key whose id begins like this.
    pub key_id: Option<KeyIdPrefix>,
    /// About this user of the machine.
    pub user: Option<UserName>,
    /// About a user of this name in any domain. Case does not matter.
    pub user_name: Option<String>,
    /// `actor`, `machines` and `user_name` also match names that they are a part of, or that contain each of their words, as in
    /// "Schmidt, Anna". `actor` may then be a role.
    pub is_partial: bool,
    /// The exceptions from `is_partial`.
    pub whole: WholeNames,
    /// Of one of these kinds, unless the list is empty.
    pub kinds: Vec<EventKind>,
    /// With this outcome.
    pub outcome: Option<AuditOutcome>,
    /// Decided with a quorum, or without one.
    pub source: Option<AnsweredBy>,
    /// The only parts of the trail that a [`Window`] reads, if the [index](super::index) has named any.
    pub places: Option<Arc<[Window]>>,
}

/// The texts of a [`Filter`] that are whole names, and so match nothing else.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct WholeNames {
    /// [`Filter::actor`].
    pub actor: bool,
    /// [`Filter::machines`].
    pub machine: bool,
    /// [`Filter::user_name`].
    pub user: bool,
}

impl Filter {
    /// Whether `record` matches by what it says itself.
    pub(crate) fn selects(&self, record: &AuditRecord) -> bool {
        self.admits(record) && self.is_named_in(&record.event)
    }

    /// Decodes a `stored` record, and returns it if the filter [finds](Filter::finds) it.
    ///
    /// The record of an import lists hundreds of computers and users, and such records are most of a trail's bytes. So one is
    /// decoded only if it passes the other conditions, and its bytes contain the names that are asked for.
    fn pick(&self, rows: &dyn Rows, stored: &[u8]) -> Result<Option<AuditRecord>, StateError> {
        if let Ok(Record { sequence, previous, at, by, source, position, event, .. }) =
            record::decode_start::<Record<EventName>>(stored)
            && event.0 == "UsersImported"
        {
            let head = AuditRecord {
                sequence,
                previous,
                at,
                by,
                source,
                position,
                event: EMPTY_IMPORT,
                denial: None,
                copied: None,
            };
            if !(self.admits(&head) && self.may_be_named_in(stored)) {
                return Ok(None);
            }
        }
        let record = decode_row(stored)?;
        Ok(self.finds(rows, &record)?.then_some(record))
    }

    /// `false` if `encoded`, which has names as UTF-8, certainly lacks the computer or the user that is asked for.
    fn may_be_named_in(&self, encoded: &[u8]) -> bool {
        let user = self.user.as_ref().map(UserName::name).or(self.user_name.as_deref());
        if self.machines.is_empty() && user.is_none() {
            return true;
        }
        // Only these two letters outside ASCII have an ASCII letter in their lower case.
        if ["\u{130}", "\u{212a}"].iter().any(|letter| memmem::find(encoded, letter.as_bytes()).is_some()) {
            return true;
        }
        let text = encoded.to_ascii_lowercase();
        let may_have = |name: &str| {
            lower(name)
                .split(|letter: char| !letter.is_ascii() || (self.is_partial && is_between_words(letter)))
                .all(|part| memmem::find(&text, part.as_bytes()).is_some())
        };
        user.is_none_or(may_have)
            && (self.machines.is_empty() || self.machines.iter().any(|name| may_have(name)))
    }

    /// As [`Filter::selects`], but a request for a key is about every machine that the key has belonged to.
    fn finds(&self, rows: &dyn Rows, record: &AuditRecord) -> Result<bool, StateError> {
        if self.selects(record) {
            return Ok(true);
        }
        let facts = record.event.facts();
        let is_request = matches!(
            record.event.kind(),
            EventKind::KeysShown | EventKind::KeysDenied | EventKind::Approvals
        );
        match facts.key_id {
            Some(key) if is_request && self.admits(record) && self.has_user(facts.user) => {
                Ok(self.has_machine(&machines_of_key(rows, key, facts.machine)?))
            }
            _ => Ok(false),
        }
    }

    /// Whether `record` passes all conditions but those on the machine and the user.
    fn admits(&self, record: &AuditRecord) -> bool {
        let facts = record.event.facts();
        let is_by = |who: &String| {
            facts.actor.into_iter().chain([&record.by]).any(|by| {
                let is_role = self.is_partial && who.eq_ignore_ascii_case(by.role.as_str());
                is_named(by, who) || (!self.whole.actor && self.is_part(who, &by.name)) || is_role
            })
        };
        let is_about =
            |prefix: &KeyIdPrefix| facts.key_id.iter().chain(facts.other_keys).any(|id| prefix.matches(*id));
        self.since.is_none_or(|since| record.at >= since)
            && self.until.is_none_or(|until| record.at < until)
            && self.actor.as_ref().is_none_or(is_by)
            && self.key_id.as_ref().is_none_or(is_about)
            && (self.kinds.is_empty() || self.kinds.contains(&record.event.kind()))
            && self.outcome.is_none_or(|outcome| facts.outcome == outcome)
            && self.source.is_none_or(|source| facts.source == source)
    }

    /// Whether `event` names the machine and the user that are asked for.
    fn is_named_in(&self, event: &AuditEvent) -> bool {
        let facts = event.facts();
        match event {
            AuditEvent::Imports(ImportEvent::UsersImported { machines, .. }) => machines.iter().any(|own| {
                self.has_machine([&own.machine])
                    && self.has_user(own.users.added.iter().chain(&own.users.ended))
            }),
            AuditEvent::Keys(KeyEvent::KeyMoved { machine, from_machine, .. }) => {
                self.has_machine([machine, from_machine]) && self.has_user(facts.user)
            }
            _ => self.has_machine(facts.machine) && self.has_user(facts.user),
        }
    }

    fn has_machine<'a>(&self, ids: impl IntoIterator<Item = &'a MachineId>) -> bool {
        let is_asked = |id: &str| {
            self.machines
                .iter()
                .any(|asked| lower(id) == lower(asked) || (!self.whole.machine && self.is_part(asked, id)))
        };
        self.machines.is_empty() || ids.into_iter().any(|id| is_asked(id.as_str()))
    }

    fn has_user<'a>(&self, users: impl IntoIterator<Item = &'a UserName>) -> bool {
        let is_asked = |user: &UserName| {
            let is_called = |asked: &String| {
                [lower(user.name()), user.folded()].contains(&lower(asked))
                    || (!self.whole.user && self.is_part(asked, &user.folded()))
            };
            self.user.as_ref().is_none_or(|asked| asked == user)
                && self.user_name.as_ref().is_none_or(is_called)
        };
        (self.user.is_none() && self.user_name.is_none()) || users.into_iter().any(is_asked)
    }

    fn is_part(&self, part: &str, name: &str) -> bool {
        self.is_partial && {
            let name = lower(name);
            lower(part).split(is_between_words).all(|word| name.contains(word))
        }
    }
}

fn is_between_words(letter: char) -> bool {
    letter == ',' || letter.is_whitespace()
}

/// Whether `who` names this identity, in any of its forms.
pub(crate) fn is_named(identity: &Identity, who: &str) -> bool {
    names_of(identity).iter().any(|name| name.eq_ignore_ascii_case(who))
}

/// The forms of an identity.
pub(super) fn names_of(identity: &Identity) -> [String; 4] {
    let Identity { role, name, .. } = identity;
    [identity.to_string(), format!("{role}/{name}"), name.clone(), identity.person()]
}

/// The sequence numbers that are still to be read: above `after`, up to `to`.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Window {
    /// The number before the first.
    pub after: u64,
    /// The last.
    pub to: u64,
}

impl Window {
    /// Whether nothing is left to read.
    pub fn is_empty(self) -> bool {
        self.after >= self.to
    }

    /// The part of the window that has not expired and can match the times of `filter`. Times never go back along
    /// the trail, so that part is found without reading everything.
    ///
    /// # Errors
    /// [`StateError`] if the storage fails; the same holds below.
    pub fn within(mut self, rows: &dyn Rows, filter: &Filter) -> Result<Self, StateError> {
        self.after = self.after.max(audit::audit_expiry(rows)?.last.sequence);
        let bound = |at: Option<Timestamp>, otherwise: u64| match at {
            Some(at) => last_before(rows, self, at).map(|found| found.unwrap_or(otherwise)),
            None => Ok(otherwise),
        };
        Ok(Self { after: bound(filter.since, self.after)?, to: bound(filter.until, self.to)? })
    }

    /// Whether records were deleted that are still to be read.
    pub fn is_overtaken(self, rows: &dyn Rows) -> Result<bool, StateError> {
        Ok(!self.is_empty() && self.after < audit::audit_expiry(rows)?.deleted_to)
    }

    /// Reads the next page of at most [`PAGE_RECORDS_MAX`] records and removes it from the window. Returns
    /// those that match, in the order asked for.
    pub fn next_records(
        &mut self,
        rows: &dyn Rows,
        filter: &Filter,
        newest_first: bool,
    ) -> Result<Vec<AuditRecord>, StateError> {
        let (mut page, mut left) = (Vec::new(), PAGE_RECORDS_MAX);
        while left > 0 && !self.is_empty() {
            let place = filter.places.as_deref().map_or(*self, |places| self.nearest(places, newest_first));
            let from =
                if newest_first { place.to.saturating_sub(left).max(place.after) } else { place.after };
            let (last, start) = (place.to.min(from.saturating_add(left)), page.len());
            // By number, not by count: a missing record makes a page shorter and does not shift the next one.
            for stored in rows.encoded_rows::<AuditRecord>(&number_key(from), (last - from) as usize)? {
                page.extend(filter.pick(rows, &stored)?.filter(|record| record.sequence <= last));
            }
            left -= last - from;
            if newest_first {
                page[start..].reverse();
                self.to = from;
            } else {
                self.after = last;
            }
        }
        Ok(page)
    }

    /// Its part of the next of the `places`. If there is none, the result is empty, and lies where the reading ends.
    fn nearest(self, places: &[Self], newest_first: bool) -> Self {
        let places = &places[..places.partition_point(|place| place.after < self.to)];
        let places = &places[places.partition_point(|place| place.to <= self.after)..];
        let (next, end) = if newest_first { (places.last(), self.after) } else { (places.first(), self.to) };
        next.map_or(Self { after: end, to: end }, |next| Self {
            after: next.after.max(self.after),
            to: next.to.min(self.to),
        })
    }
}

/// The last record of the window with a stamp before `at`, or the beginning of the window. `None` if a record
/// is missing where the search needs it: then the window must not be cut.
pub(crate) fn last_before(rows: &dyn Rows, window: Window, at: Timestamp) -> Result<Option<u64>, StateError> {
    let (mut before, mut end) = (window.after, window.to);
    while before < end {
        let middle = before + (end - before).div_ceil(2);
        let Some(record): Option<AuditRecord> = rows.row(&number_key(middle))? else { return Ok(None) };
        if record.at < at {
            before = middle;
        } else {
            end = middle - 1;
        }
    }
    Ok(Some(before))
}

#[cfg(test)]
mod tests;
