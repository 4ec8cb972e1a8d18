//! Makes ties where the old rows show what today's rule asks for, and proposals of the other assignments.
//!
//! The old rules are gone, and nobody may get a key that they refused. So whatever one of them could have objected to
//! prevents the tie. That costs an officer's confirmation, or three days of sign-ins.

use std::collections::BTreeMap;

use strongroom_domain::callers::reason::EndCause;
use strongroom_domain::computers::access::{OBJECT_KEYS_MAX, ObjectKey};
use strongroom_domain::computers::devices::TrustLevel;
use strongroom_domain::computers::{self, Access, ListedObject, key_of};
use strongroom_domain::import_log::ImportLog;
use strongroom_domain::import_log::undos::lost_undo;
use strongroom_domain::keys::past::KeyPast;
use strongroom_domain::keys::sources::{KeySources, UNRECORDED};
use strongroom_domain::keys::{KeyRecord, StoredKey};
use strongroom_domain::state::{Rows, RowsExt as _, StateError};
use strongroom_domain::ties::SIGN_IN_DAYS;
use strongroom_domain::ties::assignments::{
    AssignedBy, Assignment, Assignments, End, Imports, TIES_MAX, Tie,
};
use strongroom_domain::ties::drives::DriveKey;
use strongroom_values::ids::{DeviceId, KeyId, Timestamp, UserName};
use strongroom_values::key_state::KeyState;
use strongroom_values::secrets::SecretKind;
use uuid::Uuid;

use super::Upgrade;
use super::users::{self, HandOver, User};
use crate::old::access::{Evidence, FORGOTTEN, KeyEvidence, Listing};

/// What is stored about one computer.
pub(super) struct Records<'a> {
    pub rows: &'a dyn Rows,
    pub upgrade: &'a Upgrade,
    /// The policy's `users.lapse_days`.
    pub lapse_ms: u64,
    pub computer: &'a Access,
    pub evidence: &'a Evidence,
    pub keys: &'a [StoredKey],
    pub pasts: &'a [(KeyId, KeyEvidence)],
}

/// The Entra devices that imports which are still in effect have listed for keys.
pub(super) fn object_keys(
    rows: &dyn Rows,
    pasts: &[(KeyId, KeyEvidence)],
) -> Result<Vec<ObjectKey>, StateError> {
    let mut pairs = Vec::new();
    for (key, stated) in
        pasts.iter().flat_map(|(key, past)| past.devices.iter().map(move |stated| (*key, stated)))
    {
        for import in &stated.imports {
            if rows.row::<ImportLog>(&import.row_key())?.is_none_or(|log| log.undone_at.is_none()) {
                pairs.push(ObjectKey { key, object: stated.fact, import: *import });
                break;
            }
        }
    }
    pairs.truncate(OBJECT_KEYS_MAX);
    Ok(pairs)
}

/// The objects of `pairs`. Each has existed since the date of its oldest key, or else since `now`.
pub(super) fn objects(pairs: &[ObjectKey], keys: &[StoredKey], now: Timestamp) -> Vec<ListedObject> {
    let mut objects = BTreeMap::new();
    for &ObjectKey { key, object: id, import } in pairs {
        let since = keys.iter().find(|own| own.key.id == key).and_then(|own| own.made_at).unwrap_or(now);
        let object = objects.entry(id).or_insert(ListedObject { id, import, since, is_retired: false });
        object.since = object.since.min(since);
    }
    objects.into_values().collect()
}

/// Whether an old release has doubted that `key` is its computer's.
pub(super) fn is_doubted(evidence: &Evidence, pasts: &[(KeyId, KeyEvidence)], key: KeyId) -> bool {
    evidence.usage.as_ref().is_some_and(|usage| usage.renames.doubts(key))
        || pasts.iter().any(|(id, past)| *id == key && past.is_doubted())
}

impl Records<'_> {
    pub fn assignments(&self) -> Result<Assignments, StateError> {
        let all = users::of(self.rows, self.evidence)?;
        if all.is_empty() {
            return Ok(Assignments::default());
        }
        let drives = DriveKey::all_of(self.rows, &self.computer.machine)?;
        let newest =
            Vec::from_iter(drives.iter().filter(|key| key.is_newest_among(&drives)).map(|key| key.id));
        let converted = all.iter().map(|user| self.convert(user, &all, &newest));
        let (mut assignments, were_users): (Vec<_>, Vec<_>) = converted.collect::<Result<_, _>>()?;

        for (place, user) in all.iter().enumerate().filter(|(place, _)| were_users[*place]) {
            let theirs = || assignments.iter().filter(|own| user.account.is(own));
            let gets = |key: &KeyId| theirs().any(|own| own.holds(*key) && !own.is_resting);
            let is_served = self.keys.iter().any(|stored| gets(&stored.key.id)) && newest.iter().all(gets);
            if !is_served && !theirs().any(Assignment::is_proposal) {
                let source = AssignedBy::Import { imports: Imports(vec![UNRECORDED]), object: None };
                let Assignment { user, other_names, sid, first, last, .. } = assignments[place].clone();
                assignments.push(Assignment {
                    other_names,
                    sid,
                    last,
                    ..Assignment::new(user, source, first)
                });
            }
        }
        Ok(Assignments(assignments))
    }

    /// Today's assignment of `user`, and whether they need a proposal unless it gives them the computer's keys.
    fn convert(
        &self,
        user: &User<'_>,
        all: &[User<'_>],
        newest: &[KeyId],
    ) -> Result<(Assignment, bool), StateError> {
        let (mut own, now) = (user.own.clone(), self.upgrade.at);
        if !own.source.is_device() {
            own.sid = self.sid_of(user, all);
        }
        let account = user.account.holding(self.rows, &own, now)?;
        // An officer's word since the release is about the name's next holder.
        if own.source.is_officer() && account.left_at.is_some_and(|at| (own.first..own.last).contains(&at)) {
            own.first = own.last;
        }
        let left = account.left_at.filter(|at| *at >= own.first).map(|at| (at, EndCause::Left));
        own.end = own.end.or(left).or_else(|| self.had_expired(user, all).then_some((now, EndCause::Lapsed)));
        let loss = self.computer.life.loss.as_ref().map(|loss| (loss.at, EndCause::Lost));
        if let Some(end) = own.end.or(loss) {
            self.bar_repeated_rows(&mut own, end);
        }
        if own.end.is_some() {
            return Ok((own, false));
        }

        let (hand_over, life) = (self.hand_over(user, all), &self.computer.life);
        let is_allowed = own.source.is_officer() || !account.is_excluded;
        let reviewed_at = self.evidence.usage.as_ref().and_then(|usage| usage.renames.sorted_at);
        let may_tie = is_allowed
            && !account.uses_many_computers
            && life.loss.is_none()
            && life.retirement().is_none()
            && reviewed_at < Some(own.last)
            && !own.is_called(&self.upgrade.unsure_names);
        own.last = self.last_sign(user, all);
        own.days.retain(|day| !self.is_lapse_between(*day, user.own.last));
        for stored in self.keys.iter().filter(|stored| may_tie && self.is_beyond_doubt(stored)) {
            let (key, is_newest) = (&stored.key, newest.contains(&stored.key.id));
            own.ties.extend(match own.source {
                AssignedBy::Device(device) => (self.was_in_force(user, all)
                    && self.has_used(user, (device, &own.days), key)?)
                .then(|| Tie::new(key.id, own.last.max(own.first))),
                AssignedBy::Officer(_) => {
                    (is_newest && self.was_assigned(user, key)?).then(|| Tie::new(key.id, user.own.last))
                }
                AssignedBy::Import { .. } if is_newest && account.left_at.is_none() => {
                    self.imported_tie(user, all, key)?
                }
                AssignedBy::Import { .. } => None,
            });
        }
        own.ties.drain(..own.ties.len().saturating_sub(TIES_MAX));
        match hand_over {
            HandOver::Certain if !own.source.is_import() => own.end = Some((now, EndCause::Lapsed)),
            _ => own.is_resting = hand_over != HandOver::None && !own.source.is_import(),
        }
        // A stranger can enrol under the computer's name. To confirm that device's user would give away the real computer's key.
        let is_believed = self.computer.is_authoritative(own.source.device());
        Ok((own, is_allowed && is_believed))
    }

    /// An import does not bring back a former user of its object, or one whose tie to the key has ended. So such a user needs
    /// the object and those ties. A current user gets no object, because its next key may be the next owner's.
    fn bar_repeated_rows(&self, own: &mut Assignment, end: End) {
        if let (at, EndCause::NewerImport | EndCause::NewVolume | EndCause::Retired | EndCause::Lost) = end
            && let AssignedBy::Import { object, .. } = &mut own.source
        {
            *object = self.object_of(&own.user);
            let keys = self.keys.iter().rev().filter(|stored| stored.key.escrowed_at <= at).take(TIES_MAX);
            own.ties =
                keys.map(|stored| Tie { end: Some(end), ..Tie::new(stored.key.id, own.first) }).collect();
        }
    }

    /// Whether nothing is known against the key, whoever asks.
    fn is_beyond_doubt(&self, StoredKey { key, history, .. }: &StoredKey) -> bool {
        let is_doubted = is_doubted(self.evidence, self.pasts, key.id);
        let is_gone = history.replaced_by.is_some()
            || key.state == KeyState::Withdrawn
            || self.computer.closed_keys.contains(&key.id)
            || self.computer.locked.iter().any(|locked| locked.key_id == key.id);
        !(is_doubted || is_gone || key.volume.is_removable() || key.volume.is_of_removable_type())
    }

    /// Whether `user` has signed in to `device` on enough `days` while it had `key`.
    fn has_used(
        &self,
        user: &User<'_>,
        (device, days): (Option<DeviceId>, &[Timestamp]),
        key: &KeyRecord,
    ) -> Result<bool, StateError> {
        let computer = self.computer;
        let days_needed = if key.kind == SecretKind::FilevaultRecovery { 1 } else { SIGN_IN_DAYS };
        let since = self.escrow_before_rotations(key, device);
        let mut never_opened = user.seen.iter().flat_map(|seen| seen.never_opened.iter().flatten());
        let Some(installation) = computer.installations.iter().find(|own| own.device == device) else {
            return Ok(false);
        };
        if days.iter().filter(|day| **day >= since).count() < days_needed
            || never_opened.any(|volume| volume.is_same(&key.volume))
            || installation.is_revoked
            || computer.replaced_since(device).is_some()
        {
            return Ok(false);
        }
        if device.is_some() {
            return Ok(computer.senders(key.id).any(|sender| sender.device == device)
                && (computer.is_authoritative(device) || !installation.learnt.contains(&key.id)));
        }
        let report = computers::compliance(self.rows, &computer.machine)?;
        Ok(report.is_some_and(|record| record.report.volumes.iter().any(|volume| volume.lists(key.id)))
            && computer.devices.is_empty()
            && !computer.withheld.contains(&key.id)
            && key.state != KeyState::Disputed
            && !self.awaits_undo(key)?)
    }

    /// When `key` was escrowed, or the first of the keys that `device` has replaced with it.
    fn escrow_before_rotations(&self, key: &KeyRecord, device: Option<DeviceId>) -> Timestamp {
        let replaced = |new: &&KeyRecord| {
            let mut old =
                self.keys.iter().filter(|old| old.history.replaced_by == Some(new.id)).map(|old| &old.key);
            old.find(|old| {
                self.computer.has_proved(device, old.id) && self.computer.has_proved(device, new.id)
            })
        };
        let chain = std::iter::successors(Some(key), replaced).take(self.keys.len());
        chain.map(|key| key.escrowed_at).fold(key.escrowed_at, Timestamp::min)
    }

    /// Whether the computer had `key` when an officer assigned `user`, on an installation that the officer has meant.
    fn was_assigned(&self, user: &User<'_>, key: &KeyRecord) -> Result<bool, StateError> {
        let (computer, at) = (self.computer, user.own.last);
        let mut installations = computer.installations.iter();
        if installations.any(|later| {
            later.began_at > Some(at)
                || (later.device.is_some() && computer.replaced_since(later.device) > Some(at))
        }) || self.awaits_undo(key)?
        {
            return Ok(false);
        }
        let mut senders = computer.devices.iter().filter(|device| device.proved.contains(&key.id)).peekable();
        if senders.peek().is_none() {
            return Ok(key.escrowed_at <= at && !computer.withheld.contains(&key.id));
        }
        let mut orders = self.evidence.usage.iter().flat_map(|usage| &usage.orders);
        let order = orders.find(|order| order.user == user.own.user);
        Ok(senders.any(|sender| {
            let is_meant = match order {
                Some(order) => order.devices.contains(&sender.id) || sender.is_fleet(),
                None => computer.devices.len() == 1 && !computer.withheld.contains(&key.id),
            };
            is_meant
                && sender.standing != TrustLevel::Rejected
                && computer.replaced_since(Some(sender.id)).is_none()
                && self.escrow_before_rotations(key, Some(sender.id)) <= at
        }))
    }

    /// The tie, if the row that brought `key` has named `user`, and no source has ever said anything else.
    fn imported_tie(
        &self,
        user: &User<'_>,
        all: &[User<'_>],
        key: &KeyRecord,
    ) -> Result<Option<Tie>, StateError> {
        let (computer, statements, name) = (self.computer, &self.evidence.imports, &user.own.user);
        let sources = KeySources::read(self.rows, key.id)?;
        let Some(import) = sources.claims.first().and_then(|claim| claim.import) else { return Ok(None) };
        // The rows of one batch have the same time, so each key of that time needs a row that names the user.
        let rows = Vec::from_iter(
            statements
                .iter()
                .filter(|row| (row.import, row.at, row.has_new_key) == (import, key.escrowed_at, true)),
        );
        let is_named = rows.iter().all(|row| row.users.contains(name))
            && rows.len()
                >= self.keys.iter().filter(|other| other.key.escrowed_at == key.escrowed_at).count();
        let is_only_word = statements
            .iter()
            .all(|row| row.import != FORGOTTEN && (row.users.is_empty() || row.users.contains(name)))
            && all.iter().all(|other| {
                !other.own.source.is_device() && (other.own.end.is_none() || other.own.is_undone())
            })
            && computer.devices.is_empty()
            && self
                .evidence
                .usage
                .iter()
                .all(|usage| usage.waiting_ends.is_empty() && usage.lost_users.is_empty());
        // Old releases did not record whether Intune's user was only the person who had enrolled the device.
        let is_of_table = self.listings().next().is_none()
            && self.pasts.iter().all(|(id, past)| *id != key.id || past.devices.is_empty())
            && KeyPast::of(self.rows, key.id)?.joined.is_none();
        let is_in_place =
            sources.refiled_at == 0 && !computer.withheld.contains(&key.id) && !self.awaits_undo(key)?;
        let made_at = key_of(self.rows, key.id)?.made_at;
        Ok((is_named && is_only_word && is_of_table && is_in_place).then(|| Tie {
            confirmed_at: made_at.unwrap_or_default(),
            imports: Imports(vec![import]),
            ..Tie::new(key.id, key.escrowed_at)
        }))
    }

    fn listings(&self) -> impl Iterator<Item = &Listing> {
        self.evidence.usage.iter().flat_map(|usage| &usage.listings).map(|listed| &listed.fact)
    }

    /// The Entra device with which imports have named `user`, if there is only one.
    fn object_of(&self, user: &UserName) -> Option<Uuid> {
        let mut theirs = self.listings().filter(|listing| listing.assigns(user));
        let device = theirs.next()?.device;
        theirs.all(|listing| listing.device == device).then_some(device)
    }

    /// Whether a restore has lost the undo of an import that has named `key` or its computer.
    fn awaits_undo(&self, key: &KeyRecord) -> Result<bool, StateError> {
        let claims = KeySources::read(self.rows, key.id)?.claims.into_iter().filter_map(|claim| claim.import);
        let of_ids = self.computer.source_imports.values().flatten().copied();
        for import in claims.chain(of_ids).chain(self.evidence.imports.iter().map(|row| row.import)) {
            if lost_undo(self.rows, import)?.is_some() {
                return Ok(true);
            }
        }
        Ok(false)
    }
}
