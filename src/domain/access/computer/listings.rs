//! Compares the Entra devices that imports have listed under one computer's name: which is the newest, and whose users
//! get which keys. [`crate::access::records::listings`] has the rules.
//!
//! A device is one of the computer's *own* devices if its row was matched to the computer ([`Tie::Own`] or stronger). A
//! *rival* is another device that may have taken over the name. Users appear as hashes of their names.

use std::cmp::Ordering;
use std::collections::BTreeSet;

use strongroom_values::ids::{RequestId, Timestamp};
use uuid::Uuid;

use crate::access::records::assignments::Assignment;
use crate::access::records::listings::{Listing, Stated, Tie, user_hash};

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
        let own_devices = with_row.devices(|listing| listing.tie >= Tie::Own);
        own_devices.into_iter().any(|rival| with_row.compare(rival, row.device).is_gt())
    }

    /// Whether one of the computer's own devices is newer than the device in `row`, and has other users.
    pub(crate) fn has_successor(&self, row: &Listing) -> bool {
        let with_row = Listings([&self.0[..], &[row]].concat());
        let with_users = with_row.devices(|listing| listing.tie >= Tie::Own && !listing.users.is_empty());
        with_users.into_iter().any(|rival| {
            with_row.compare(rival, row.device).is_gt()
                && !with_row.is_second_registration(row.device, rival, &row.users)
        })
    }

    /// Whether the listings deny a key to the user of an assignment. `key_devices` are the Entra devices that the key
    /// belongs to; empty if the key was matched by the computer's name alone.
    pub(crate) fn denies_key(
        &self,
        Assignment { user, source, .. }: &Assignment,
        key_devices: &BTreeSet<Uuid>,
    ) -> bool {
        let user = user_hash(user);
        let mut user_devices = self.devices_of(user, source.is_import());
        if user_devices.is_empty() {
            return false;
        }
        let rivals = self.devices(|_| true);
        let takes_name = |rival, device| {
            self.replaces(rival, device) && !self.is_second_registration(device, rival, &[user])
        };
        if key_devices.is_empty() {
            return rivals.iter().any(|&rival| user_devices.iter().all(|&device| takes_name(rival, device)));
        }
        // If a device has another owner and has lost the name, it does not count as the user's: a source that knows
        // only the name may mean the device that has the name now.
        user_devices.retain(|&device| {
            let owners = self.users(device);
            owners.is_empty()
                || owners.contains(&user)
                || !rivals.iter().any(|&rival| takes_name(rival, device))
        });
        !key_devices
            .iter()
            .any(|&other| user_devices.iter().any(|&device| self.grants_keys_of(device, other)))
    }

    /// The devices that count as those of `user`, whom an import or a sign-in has assigned. Empty if the computer has
    /// no own device.
    fn devices_of(&self, user: Uuid, is_imported: bool) -> BTreeSet<Uuid> {
        let own_devices = self.devices(|listing| listing.tie >= Tie::Own);
        let named = self.devices(|listing| !own_devices.is_empty() && listing.users.contains(&user));
        if is_imported && !named.is_disjoint(&own_devices) {
            return named;
        }
        // A source other than Entra has assigned the user. That source may have another name for Entra's owner, and a
        // hybrid-joined device often has no owner.
        let may_be_owner = named.is_empty() || !is_imported;
        let owners = BTreeSet::from_iter(
            own_devices.iter().filter(|_| may_be_owner).flat_map(|device| self.users(*device)),
        );
        let mut others = self.devices(|_| true);
        others.retain(|&other| {
            own_devices.iter().any(|&device| self.compare(other, device).is_ge())
                && self.users(other).is_subset(&owners)
        });
        &named | &others
    }

    /// Whether the users of `device` get the keys of `other`. A newer device with the same serial number qualifies,
    /// because a computer may join Entra again and keep its drives.
    fn grants_keys_of(&self, device: Uuid, other: Uuid) -> bool {
        let has_serial = |one| self.tie(one) == Some(Tie::Serial);
        device == other || (self.compare(device, other).is_gt() && has_serial(device) && has_serial(other))
    }

    /// Whether the name may now mean `rival` instead of `device`. If the dates do not tell two own devices apart,
    /// neither replaces the other, and the last import decides who the user is.
    fn replaces(&self, rival: Uuid, device: Uuid) -> bool {
        match self.compare(rival, device) {
            Ordering::Equal => rival != device && self.tie(rival) == Some(Tie::Namesake),
            order => order.is_gt(),
        }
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

    pub(crate) fn tie(&self, device: Uuid) -> Option<Tie> {
        self.of_device(device).map(|listing| listing.tie).max()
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

/// The facts that may apply to access that began at `since`, each with whether it is certain. A fact is uncertain if
/// its listed imports are all `undone`, but unlisted ones may have stated it too. A fact that awaits approval does not
/// apply to access that began before the wait.
pub(crate) fn applicable_facts<'a, T: Clone + PartialEq>(
    facts: &'a [Stated<T>],
    since: Timestamp,
    undone: &BTreeSet<RequestId>,
) -> Vec<(&'a T, bool)> {
    let in_force = facts.iter().filter(|stated| stated.waits_since <= Some(since));
    let possible = in_force.filter(|stated| stated.is_certain(undone) || stated.is_full());
    possible.map(|stated| (&stated.fact, stated.is_certain(undone))).collect()
}
