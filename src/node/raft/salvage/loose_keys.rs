//! The keys of a disk that its newest state lacks, or cannot vouch for.
//!
//! A key may be in several files, in several versions. Where it is not certain which machine it belongs to, or that
//! the cluster accepted it, it is disputed: it is not lost, and no user gets it before an officer has decided.

use std::collections::btree_map::Entry;
use std::collections::{BTreeMap, BTreeSet};

use strongroom_domain::computers::{self, remove_key};
use strongroom_domain::keys::KeyRecord;
use strongroom_domain::keys::sources::KeySources;
use strongroom_domain::salvage::keys::{SalvagedKey, missing, salvaged};
use strongroom_domain::salvage::unapplied::disputed;
use strongroom_domain::state::StateError;
use strongroom_values::ids::KeyId;
use strongroom_values::sealed::{Fingerprint, package_bytes};

use super::disk::pages;
use super::keyrings::Keyrings;
use crate::disk::remains::Remains;

/// Where a key was found. A later source knows more than an earlier one.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum FoundIn {
    /// A log entry, which may never have been committed.
    Log,
    /// A stored row, which may be outdated.
    Row,
    /// A whole state.
    State,
}

/// Keys by id and secret.
#[derive(Default)]
pub(crate) struct LooseKeys(BTreeMap<(KeyId, Fingerprint), (FoundIn, SalvagedKey)>);

impl LooseKeys {
    /// Collects them, and takes those out of the state of `remains` that it cannot vouch for. Keys whose keyring is lost are
    /// reported in `remains` as unread.
    pub fn collect(remains: &mut Remains, keyrings: &Keyrings) -> Result<Self, StateError> {
        let mut loose_keys = Self::default();
        for (found_in, key) in doubtful(remains)? {
            // Its past stays, or the key would reach the cluster without its need for approval.
            remove_key(&mut remains.state, key.id)?;
            // The entries behind a gap have the correction itself, unless its data key is lost.
            let later = remains.beyond_gaps.as_ref().and_then(|rows| computers::key(rows, key.id).ok()?);
            let is_correction =
                |later: &KeyRecord| later.fingerprint == key.fingerprint && later.machine != key.machine;
            match later.filter(|later| is_correction(later) && keyrings.open_key(later).is_ok()) {
                Some(later) => loose_keys.add(FoundIn::State, alone(later)),
                None => loose_keys.add(found_in, alone(key)),
            }
        }
        let rows = std::mem::take(&mut remains.fragments.keys);
        let state = &remains.state;
        let is_missing = |key: &KeyRecord| {
            missing(state, key.id, &key.fingerprint, package_bytes(&key.sealed_package))
                .map(|id| id.is_some())
        };
        for other in remains.other_states() {
            for page in pages(other) {
                for key in page? {
                    if is_missing(&key)? {
                        loose_keys.add(FoundIn::State, salvaged(other, key)?);
                    }
                }
            }
        }
        let mut without_keyring = BTreeSet::new();
        for key in rows.into_values().flatten() {
            if !is_missing(&key)? {
                continue;
            }
            if keyrings.are_older_than(key.sealed.key_version) {
                without_keyring.insert(key.id);
            } else if let Some(key) = keyrings.intact(key)
                && is_missing(&key)?
            {
                loose_keys.add(FoundIn::Row, alone(key));
            }
        }
        for offered in &remains.unapplied.keys {
            offered.judged(state)?.into_iter().for_each(|found| loose_keys.add(FoundIn::Log, found));
        }
        for mut offered in remains.damaged.keys.iter().cloned() {
            let Some(key) = keyrings.intact(offered.key) else { continue };
            offered.key = key;
            offered.judged(state)?.into_iter().for_each(|found| loose_keys.add(FoundIn::Log, found));
        }
        for key in loose_keys.keys() {
            without_keyring.remove(&key.id);
        }
        if !without_keyring.is_empty() {
            let why = "the newest keyring is damaged, or this identity cannot open it";
            remains.unread.insert(0, format!("{why} (keys that need it: {})", without_keyring.len()));
            remains.may_hide_keys = true;
        }
        let fragments = &remains.fragments;
        loose_keys.0.retain(|place, (found_in, SalvagedKey { key, seen, .. })| {
            if *found_in == FoundIn::State || !fragments.former.contains(place) {
                return true;
            }
            // A device may have sent it again after the purge.
            let is_later = fragments.refiled_at.get(&key.id).is_some_and(|at| key.position.index > *at);
            key.state = disputed(key.state);
            seen.clear();
            is_later || !fragments.purged.contains(place)
        });
        Ok(loose_keys)
    }

    /// The keys, in the order of ids.
    pub fn keys(&self) -> impl Iterator<Item = &KeyRecord> {
        self.0.values().map(|(_, found)| &found.key)
    }

    /// `key` with what is known of it, if it is one of these.
    pub fn found(&self, key: &KeyRecord) -> Option<&SalvagedKey> {
        self.0.get(&(key.id, key.fingerprint)).map(|(_, found)| found).filter(|found| found.key == *key)
    }

    /// Whether only log entries have `key`, and no state shows that the cluster accepted it.
    pub fn is_only_in_log(&self, key: &KeyRecord) -> bool {
        self.0.get(&(key.id, key.fingerprint)).is_some_and(|(found_in, _)| *found_in == FoundIn::Log)
    }

    fn add(&mut self, found_in: FoundIn, found: SalvagedKey) {
        let kept = match self.0.entry((found.key.id, found.key.fingerprint)) {
            Entry::Vacant(place) => {
                place.insert((found_in, found));
                return;
            }
            Entry::Occupied(place) => place.into_mut(),
        };
        let rank =
            |(found_in, found): &(FoundIn, SalvagedKey)| (*found_in, found.key.sealed_package.is_some());
        let mut other = (found_in, found);
        if rank(&other) > rank(kept) {
            std::mem::swap(kept, &mut other);
        }
        let ((found_in, kept), (other_origin, other)) = (kept, other);
        if *found_in == FoundIn::State {
            return;
        }
        // Nothing says which version is the newer one, so the one that gives fewer rights counts.
        if *found_in == other_origin {
            kept.key.state = kept.key.state.max(other.key.state);
        }
        if kept.key.machine != other.key.machine {
            kept.key.state = disputed(kept.key.state);
        }
        if kept.key.state.is_disputed_or_withdrawn() {
            kept.seen.clear();
        }
    }
}

/// The keys of the state that entries behind a gap, or other files, know more about.
fn doubtful(remains: &Remains) -> Result<Vec<(FoundIn, KeyRecord)>, StateError> {
    let Remains { state, fragments, lacks_entries, .. } = remains;
    let (exact, mut keys) = (remains.position.map(|position| position.index), Vec::new());
    if !lacks_entries && fragments.refiled_at.is_empty() {
        return Ok(keys);
    }
    for page in pages(state) {
        for key in page? {
            let was_refiled = match fragments.refiled_at.get(&key.id).filter(|at| Some(**at) > exact) {
                Some(at) => *at > KeySources::read(state, key.id)?.refiled_at,
                None => false,
            };
            let mut versions = fragments.keys.get(&key.id).into_iter().flatten();
            let was_out_of_use = *lacks_entries
                && versions.any(|other| other.state.is_disputed_or_withdrawn() && other.state > key.state);
            if was_refiled {
                keys.push((FoundIn::Row, KeyRecord { state: disputed(key.state), ..key }));
            } else if was_out_of_use {
                keys.push((FoundIn::Row, key));
            }
        }
    }
    Ok(keys)
}

/// A key without history and users.
fn alone(key: KeyRecord) -> SalvagedKey {
    SalvagedKey { key, history: None, seen: Vec::new(), instead_of: None }
}

#[cfg(test)]
mod tests {
    use strongroom_domain::computers::remove_key;
    use strongroom_domain::dispatch::Action;
    use strongroom_domain::keys::past::KeyPast;
    use strongroom_domain::salvage::{Change, needs_of};
    use strongroom_domain::state::keyed::KeyedRow as _;
    use strongroom_domain::testing::{TestReplica, escrow};
    use strongroom_values::ids::Role;

    use super::*;

    #[test]
    fn a_doubtful_key_of_a_lost_computer_still_needs_an_approval() {
        let mut replica = TestReplica::new();
        replica.apply(Role::Importer, Action::Escrow(escrow(1)));
        let state = &mut replica.state;
        let key = computers::keys_after(state, None, 1).unwrap().remove(0);
        KeyPast { was_lost: true, ..KeyPast::default() }.put(state, &key.id.row_key());

        remove_key(state, key.id).unwrap();
        assert_eq!(computers::keys_after(state, None, 1).unwrap(), []);
        let needs = needs_of(state, [&key]).unwrap();
        assert!(
            matches!(&needs[..], [need] if matches!(&need.change, Change::KeyGuarded { past, .. } if past.was_lost))
        );
    }
}
