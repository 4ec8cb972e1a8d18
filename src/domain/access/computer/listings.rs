//! TODO

use std::cmp::Ordering;
use std::collections::BTreeSet;

use uuid::Uuid;

use crate::access::records::assignments::Assignment;
use crate::access::records::listings::{Listing, Stated, Tie, user_hash};
use crate::values::ids::{RequestId, Timestamp};

/// The listings of a machine that count, in the order in which they first came.
pub(crate) struct Listings<'a>(pub Vec<&'a Listing>);

impl<'a> Listings<'a> {
    /// The listings among `stored` that an import certainly supports. `undone` are the imports that were undone.
    pub(crate) fn of(stored: &'a [Stated<Listing>], undone: &BTreeSet<RequestId>) -> Self {
        Self(stored.iter().filter(|stated| stated.is_certain(undone)).map(|stated| &stated.fact).collect())
    }

    /// Whether `row` is of a newer device than all that are listed.
    pub(crate) fn are_older_than(&self, row: &Listing) -> bool {
        let mut others = self.0.iter().filter(|own| own.device != row.device);
        row.seen_at.is_some() && others.all(|own| own.seen_at < row.seen_at)
    }

    /// Whether there are other devices, and all of them are older than `device`.
    pub(crate) fn is_newest(&self, device: Uuid) -> bool {
        let others = self.devices(|own| own.device != device);
        !others.is_empty() && others.into_iter().all(|other| self.compare(device, other).is_gt())
    }

    /// Whether the machine has a newer device than that of `row`.
    pub(crate) fn has_newer_than(&self, row: &Listing) -> bool {
        let all = Listings([&self.0[..], &[row]].concat());
        let own = all.devices(|listing| listing.tie >= Tie::Own);
        own.into_iter().any(|rival| all.compare(rival, row.device).is_gt())
    }

    /// Whether a newer device than that of `row` has given the machine other users.
    pub(crate) fn has_successor(&self, row: &Listing) -> bool {
        let all = Listings([&self.0[..], &[row]].concat());
        let with_users = all.devices(|listing| listing.tie >= Tie::Own && !listing.users.is_empty());
        with_users.into_iter().any(|rival| {
            all.compare(rival, row.device).is_gt() && !all.has_outlived(row.device, rival, &row.users)
        })
    }

    /// Whether they keep a key of the devices `of_key` from the user of an assignment.
    pub(crate) fn keep_from(
        &self,
        Assignment { user, source, .. }: &Assignment,
        of_key: &BTreeSet<Uuid>,
    ) -> bool {
        let user = user_hash(user);
        let mut theirs = self.devices_of(user, source.is_import());
        if theirs.is_empty() {
            return false;
        }
        let rivals = self.devices(|_| true);
        let takes_name =
            |rival, device| self.replaces(rival, device) && !self.has_outlived(device, rival, &[user]);
        if of_key.is_empty() {
            return rivals.iter().any(|&rival| theirs.iter().all(|&device| takes_name(rival, device)));
        }
        // A source that knows only the name may mean the device that has it now.
        theirs.retain(|&device| {
            let owners = self.users(device);
            owners.is_empty()
                || owners.contains(&user)
                || !rivals.iter().any(|&rival| takes_name(rival, device))
        });
        !of_key.iter().any(|&other| theirs.iter().any(|&device| self.opens(device, other)))
    }

    /// The devices that count as those of `user`, whom an import or a sign-in has assigned. None if the machine has no own device.
    fn devices_of(&self, user: Uuid, is_imported: bool) -> BTreeSet<Uuid> {
        let own = self.devices(|listing| listing.tie >= Tie::Own);
        let named = self.devices(|listing| !own.is_empty() && listing.users.contains(&user));
        if is_imported && !named.is_disjoint(&own) {
            return named;
        }
        // Another source has assigned them. It may have another name for the owner, and a hybrid-joined device often has none.
        let may_be_owner = named.is_empty() || !is_imported;
        let owners =
            BTreeSet::from_iter(own.iter().filter(|_| may_be_owner).flat_map(|device| self.users(*device)));
        let mut others = self.devices(|_| true);
        others.retain(|&other| {
            own.iter().any(|&device| self.compare(other, device).is_ge())
                && self.users(other).is_subset(&owners)
        });
        &named | &others
    }

    /// Whether the users of `device` get the keys of `other`. A computer may join Entra again, and keep its drives.
    fn opens(&self, device: Uuid, other: Uuid) -> bool {
        let has_serial = |one| self.tie(one) == Some(Tie::Serial);
        device == other || (self.compare(device, other).is_gt() && has_serial(device) && has_serial(other))
    }

    /// Whether the name may mean `rival`, and no longer `device`. Between undated devices of one machine, the last import decides.
    fn replaces(&self, rival: Uuid, device: Uuid) -> bool {
        match self.compare(rival, device) {
            Ordering::Equal => rival != device && self.tie(rival) == Some(Tie::Namesake),
            order => order.is_gt(),
        }
    }

    /// Whether `rival` is only a second registration of `device`: both had the same users, before `device` went to `users`.
    fn has_outlived(&self, device: Uuid, rival: Uuid, users: &[Uuid]) -> bool {
        let is_hand_over = |listing: &Listing| {
            listing.device == device && listing.users.iter().any(|user| users.contains(user))
        };
        let before = Listings(self.0.iter().copied().take_while(|listing| !is_hand_over(listing)).collect());
        let mut shared = &before.users(device) & &before.users(rival);
        shared.extend(users);
        let theirs = self.users(rival);
        !theirs.is_empty() && theirs.is_subset(&shared)
    }

    /// Compares the dates of two devices. They are equal if one has none.
    fn compare(&self, one: Uuid, other: Uuid) -> Ordering {
        self.seen_at(one).zip(self.seen_at(other)).map_or(Ordering::Equal, |(one, other)| one.cmp(&other))
    }

    pub(crate) fn seen_at(&self, device: Uuid) -> Option<Timestamp> {
        self.of_device(device).filter_map(|own| own.seen_at).max()
    }

    pub(crate) fn tie(&self, device: Uuid) -> Option<Tie> {
        self.of_device(device).map(|own| own.tie).max()
    }

    pub(crate) fn users(&self, device: Uuid) -> BTreeSet<Uuid> {
        self.of_device(device).flat_map(|own| &own.users).copied().collect()
    }

    fn of_device(&self, device: Uuid) -> impl Iterator<Item = &Listing> {
        self.0.iter().copied().filter(move |own| own.device == device)
    }

    pub(crate) fn devices(&self, is_meant: impl Fn(&Listing) -> bool) -> BTreeSet<Uuid> {
        self.0.iter().filter(|own| is_meant(own)).map(|own| own.device).collect()
    }
}

/// The facts that count for a right which began at `since`, and whether each is certain. `undone` are the imports that were undone.
pub(crate) fn counting<'a, T: Clone + PartialEq>(
    facts: &'a [Stated<T>],
    since: Timestamp,
    undone: &BTreeSet<RequestId>,
) -> Vec<(&'a T, bool)> {
    let in_force = facts.iter().filter(|stated| stated.waits_since <= Some(since));
    let possible = in_force.filter(|stated| stated.is_certain(undone) || stated.is_full());
    possible.map(|stated| (&stated.fact, stated.is_certain(undone))).collect()
}
