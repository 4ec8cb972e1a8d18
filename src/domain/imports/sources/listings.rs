//! Compares the Entra devices that imports have listed under one computer's name: which is the newest.
//!
//! A device is one of the computer's *own* devices if its row was matched to the computer ([`Link::Own`] or stronger).
//! A *rival* is another device that may have taken over the name. Users appear as hashes of their names.

use std::cmp::Ordering;
use std::collections::BTreeSet;

use strongroom_values::ids::{RequestId, Timestamp};
use uuid::Uuid;

use crate::computers::listings::{Link, Listing, Stated};

/// The listings of a computer that are in effect, in the order in which they were first imported.
pub(crate) struct Listings<'a>(pub Vec<&'a Listing>);

impl<'a> Listings<'a> {
    /// The listings among `stored` that are supported by at least one import that is not `undone`.
    pub(crate) fn of(stored: &'a [Stated<Listing>], undone: &BTreeSet<RequestId>) -> Self {
        Self(stored.iter().filter(|stated| stated.is_certain(undone)).map(|stated| &stated.fact).collect())
    }

    /// Whether `row` has a date, and no other listed device is as new.
    pub(crate) fn are_older_than(&self, row: &Listing) -> bool {
        let mut others = self.0.iter().filter(|listing| listing.device != row.device);
        row.seen_at.is_some() && others.all(|listing| listing.seen_at < row.seen_at)
    }

    /// Whether there are other devices, and all of them are older than `device`.
    pub(crate) fn is_newest(&self, device: Uuid) -> bool {
        let others = self.devices(|listing| listing.device != device);
        !others.is_empty() && others.into_iter().all(|other| self.compare(device, other).is_gt())
    }

    /// Whether one of the computer's own devices is newer than the device in `row`.
    pub(crate) fn has_newer_than(&self, row: &Listing) -> bool {
        let with_row = Listings([&self.0[..], &[row]].concat());
        let own_devices = with_row.devices(|listing| listing.tie >= Link::Own);
        own_devices.into_iter().any(|rival| with_row.compare(rival, row.device).is_gt())
    }

    /// Whether one of the computer's own devices is newer than the device in `row`, and has other users.
    pub(crate) fn has_successor(&self, row: &Listing) -> bool {
        let with_row = Listings([&self.0[..], &[row]].concat());
        let with_users = with_row.devices(|listing| listing.tie >= Link::Own && !listing.users.is_empty());
        with_users.into_iter().any(|rival| {
            with_row.compare(rival, row.device).is_gt()
                && !with_row.is_second_registration(row.device, rival, &row.users)
        })
    }

    /// Whether `rival` is only a second registration of `device`: both had the same users before `device` was handed
    /// over to `users`. For example, Entra lists Ada's PC twice, and the older entry then goes to Ben. The newer entry,
    /// which still names Ada, does not take the name from Ben.
    fn is_second_registration(&self, device: Uuid, rival: Uuid, users: &[Uuid]) -> bool {
        let is_hand_over = |listing: &Listing| {
            listing.device == device && listing.users.iter().any(|user| users.contains(user))
        };
        let before = Listings(self.0.iter().copied().take_while(|listing| !is_hand_over(listing)).collect());
        let mut shared = &before.users(device) & &before.users(rival);
        shared.extend(users);
        let rival_users = self.users(rival);
        !rival_users.is_empty() && rival_users.is_subset(&shared)
    }

    /// Compares the dates of two devices. They count as equal if either has no date.
    fn compare(&self, one: Uuid, other: Uuid) -> Ordering {
        self.seen_at(one).zip(self.seen_at(other)).map_or(Ordering::Equal, |(one, other)| one.cmp(&other))
    }

    pub(crate) fn seen_at(&self, device: Uuid) -> Option<Timestamp> {
        self.of_device(device).filter_map(|listing| listing.seen_at).max()
    }

    pub(crate) fn users(&self, device: Uuid) -> BTreeSet<Uuid> {
        self.of_device(device).flat_map(|listing| &listing.users).copied().collect()
    }

    fn of_device(&self, device: Uuid) -> impl Iterator<Item = &Listing> {
        self.0.iter().copied().filter(move |listing| listing.device == device)
    }

    pub(crate) fn devices(&self, filter: impl Fn(&Listing) -> bool) -> BTreeSet<Uuid> {
        self.0.iter().filter(|listing| filter(listing)).map(|listing| listing.device).collect()
    }
}
