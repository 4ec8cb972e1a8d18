//! TODO

use std::collections::BTreeSet;

use uuid::Uuid;

use crate::access::computer::Computer;
use crate::access::records::key_past::KeyPast;
use crate::access::records::listings::{DEVICES_OF_KEY_MAX, LISTINGS_MAX, Listing, Stated, Tie, hash};
use crate::keys::sources::CLAIMS_MAX;
use crate::state::{Rows, StateError};

impl Computer {
    /// The listings of the machine, once an import has stated `new`.
    pub(crate) fn listings_with<R: Rows>(
        &self,
        rows: &R,
        new: Stated<Listing>,
    ) -> Result<Vec<Stated<Listing>>, StateError> {
        Ok(self.bounded(new.added_to(rows, &self.usage.listings)?))
    }

    /// Drops the oldest listings beyond the bound. The newest, and those that limit a current user, go last.
    pub(crate) fn bounded(&self, mut all: Vec<Stated<Listing>>) -> Vec<Stated<Listing>> {
        while all.len() > LISTINGS_MAX {
            let users = BTreeSet::from_iter(self.current().map(|assignment| hash(&assignment.user)));
            let newest = all.iter().map(|own| own.fact.seen_at).max().flatten();
            let worth = |place: &usize| {
                let own = &all[*place].fact;
                let is_repeated = all.iter().map(|other| &other.fact).any(|other| {
                    (other.device, &other.users, other.tie) == (own.device, &own.users, own.tie)
                        && other.seen_at > own.seen_at
                });
                let is_needed = own.users.iter().any(|user| users.contains(user))
                    || (newest.is_some() && own.seen_at == newest);
                (!is_repeated, is_needed, own.tie >= Tie::Own, own.seen_at)
            };
            let least = (0..all.len()).min_by_key(worth).unwrap_or_default();
            all.remove(least);
        }
        all
    }
}

impl KeyPast {
    /// The devices of the key, once an import has stated `new`.
    pub(crate) fn devices_with<R: Rows>(
        &self,
        rows: &R,
        new: Stated<Uuid>,
    ) -> Result<Vec<Stated<Uuid>>, StateError> {
        let mut all = new.added_to(rows, &self.devices)?;
        // The first ones stay, so that no series of rows takes the key from its user.
        all.truncate(DEVICES_OF_KEY_MAX);
        Ok(all)
    }
}

impl<T: Clone + PartialEq> Stated<T> {
    /// `known` with this statement, and without what is undone.
    fn added_to<R: Rows>(self, rows: &R, known: &[Self]) -> Result<Vec<Self>, StateError> {
        let mut all = Vec::new();
        for own in known {
            all.extend((own.is_full() || own.is_sure(rows)?).then(|| own.clone()));
        }
        match all.iter_mut().find(|own| own.fact == self.fact) {
            Some(own) => {
                own.waits_since = own.waits_since.min(self.waits_since);
                let new = Vec::from_iter(self.imports.into_iter().filter(|new| !own.imports.contains(new)));
                if !own.is_sure(rows)? {
                    own.imports.drain(..new.len());
                }
                own.imports.extend(new);
                own.imports.truncate(CLAIMS_MAX);
            }
            None => all.push(self),
        }
        Ok(all)
    }
}
