//! Records which Entra devices imports have [listed](crate::access::records::listings) under a computer's name.

use std::collections::BTreeSet;

use crate::access::computer::Computer;
use crate::access::records::listings::{LISTINGS_MAX, Link, Listing, Stated, user_hash};
use crate::access::records::undos::undone_among;
use crate::keys::sources::CLAIMS_MAX;
use crate::state::{Rows, StateError};

impl Computer {
    /// The computer's listings after adding `new`.
    pub(crate) fn listings_with(
        &self,
        rows: &dyn Rows,
        new: Stated<Listing>,
    ) -> Result<Vec<Stated<Listing>>, StateError> {
        Ok(self.bounded_listings(new.added_to(rows, &self.usage.listings)?))
    }

    /// Drops the oldest listings that exceed the limit. The newest listing, and those that restrict a current user, are
    /// dropped last.
    pub(crate) fn bounded_listings(&self, mut listings: Vec<Stated<Listing>>) -> Vec<Stated<Listing>> {
        while listings.len() > LISTINGS_MAX {
            let users = BTreeSet::from_iter(self.current().map(|assignment| user_hash(&assignment.user)));
            let newest = listings.iter().map(|stated| stated.fact.seen_at).max().flatten();
            let importance = |place: &usize| {
                let listing = &listings[*place].fact;
                let is_repeated = listings.iter().map(|other| &other.fact).any(|other| {
                    (other.device, &other.users, other.tie) == (listing.device, &listing.users, listing.tie)
                        && other.seen_at > listing.seen_at
                });
                let is_needed = listing.users.iter().any(|user| users.contains(user))
                    || (newest.is_some() && listing.seen_at == newest);
                (!is_repeated, is_needed, listing.tie >= Link::Own, listing.seen_at)
            };
            let least = (0..listings.len()).min_by_key(importance).unwrap_or_default();
            listings.remove(least);
        }
        listings
    }
}

impl<T: Clone + PartialEq> Stated<T> {
    /// The `stored` facts with this one added, and without those whose imports are all undone.
    fn added_to(self, rows: &dyn Rows, stored: &[Self]) -> Result<Vec<Self>, StateError> {
        let undone = undone_among(rows, stored.iter().flat_map(|old| &old.imports))?;
        let mut facts = Vec::new();
        for old in stored {
            facts.extend((old.is_full() || old.is_certain(&undone)).then(|| old.clone()));
        }
        match facts.iter_mut().find(|old| old.fact == self.fact) {
            Some(old) => {
                let new = Vec::from_iter(self.imports.into_iter().filter(|new| !old.imports.contains(new)));
                // The list is full of undone imports, so make room for the new ones.
                if !old.is_certain(&undone) {
                    old.imports.drain(..new.len());
                }
                old.imports.extend(new);
                old.imports.truncate(CLAIMS_MAX);
            }
            None => facts.push(self),
        }
        Ok(facts)
    }
}
