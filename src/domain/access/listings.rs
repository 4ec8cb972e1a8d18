//! Keeps Entra's devices of one name apart. Entra makes a new device for each installation, and keeps the old one with its former
//! owner. A table that knows only the name stores the keys of both under one machine.
//!
//! So a machine remembers each device that was listed under its name, and a key remembers its device. These facts limit what an
//! assignment gives, whichever file came first:
//!
//! | key | goes only to the users of |
//! |---|---|
//! | its device is known | that device, and a newer one with the same serial number |
//! | it came by the name alone | the newest device of that name |
//!
//! A user whom no device names counts as a user of the machine's own devices, except those with an owner that may have lost the name.
//! Nothing limits what an officer has decided.

use std::cmp::Ordering;
use std::collections::BTreeSet;

use serde::{Deserialize, Serialize};
use uuid::Uuid;

use super::assignments::Assignment;
use super::control::need::KeyPast;
use super::rights::Rights;
use super::witnesses::{stands, witnesses_of_id};
use crate::keys::KeyRecord;
use crate::keys::sources::{CLAIMS_MAX, ImportLog, KeySources};
use crate::mutation::Mutation;
use crate::state::{Rows, StateError};
use crate::values::ids::{KeyId, MachineId, RequestId, Timestamp, UserName};
use crate::{keys, machines};

/// Most listings that a machine remembers.
pub(crate) const LISTINGS_MAX: usize = 32;
/// Most devices that a key remembers. A computer that joins Entra again sends the same key for its new device.
pub(crate) const DEVICES_OF_KEY_MAX: usize = 4;

/// Most unsure facts with which a user gets a key. Each doubles the work.
const UNSURE_MAX: usize = 6;

/// What a row of an import says about a device.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum DeviceFact {
    /// The device has the name of this machine.
    Listed(MachineId, Listing),
    /// This key is of that device.
    Key(KeyId, Uuid),
}

/// A device, as one row lists it.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Listing {
    /// Its GUID.
    pub device: Uuid,
    /// Hashes of its users' names, because the listing outlasts an erasure.
    pub users: Vec<Uuid>,
    /// When it was enrolled, or made its newest key.
    pub seen_at: Option<Timestamp>,
    /// What it has in common with the machine.
    pub tie: Tie,
}

/// What a device has in common with a machine.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub enum Tie {
    /// Only the name. Its row has assigned nobody here.
    Namesake,
    /// Its row has gone to this machine.
    Own,
    /// Its row has gone to this machine, and had the serial number.
    Serial,
}

/// A fact, with the imports that have stated it.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Stated<T> {
    /// The fact.
    pub fact: T,
    /// It counts until all of these are undone. If they are [`CLAIMS_MAX`], it is *unsure* then, because more may have stated it.
    pub imports: Vec<RequestId>,
    /// It waits for a second person. Until then it counts only for the users and keys that have come since.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub waits_since: Option<Timestamp>,
}

/// The listings of a machine that count, in the order in which they first came.
pub(crate) struct Listings<'a>(Vec<&'a Listing>);

impl Rights {
    /// Whether the listings or a lost undo keep `key`, which has this `past`, from the user of `assignment`.
    pub(crate) fn is_of_other_device<R: Rows>(
        &self,
        rows: &R,
        assignment: &Assignment,
        (key, past): (&KeyRecord, &KeyPast),
    ) -> Result<bool, StateError> {
        let Assignment { user, source, .. } = assignment;
        if self.witnesses_of(rows, key)?.await_undo(rows)? {
            return Ok(true);
        }
        if let Some(joined) = &past.joined
            && witnesses_of_id(&self.usage, &joined.source).await_undo(rows)?
            && self.rests_on_imports(key)
            && !KeySources::read(rows, key.id)?.is_vouched()
        {
            return Ok(true);
        }
        if self.usage.listings.is_empty()
            || Mutation::IgnoreListings.is_active()
            || source.is_officer()
            // Agents know better who has signed in on the installation of their keys.
            || (!source.is_import() && self.senders(key.id).next().is_some())
            || KeySources::read(rows, key.id)?.is_vouched()
        {
            return Ok(false);
        }
        let came_at = past.joined.as_ref().map_or(key.escrowed_at, |joined| joined.at);
        let since = Some(came_at.max(self.known_since(user)));
        let (listings, devices) =
            (counting(rows, &self.usage.listings, since)?, counting(rows, &past.devices, since)?);
        let unsure =
            listings.iter().filter(|own| !own.1).count() + devices.iter().filter(|own| !own.1).count();
        // The key must be the user's, whichever of the unsure facts are true.
        Ok(unsure > UNSURE_MAX
            || (0..1 << unsure).any(|case| {
                let mut truths = (0..unsure).map(|place| case >> place & 1 == 1);
                let mut is_true = |is_sure: bool| is_sure || truths.next() == Some(true);
                let listings =
                    Listings(listings.iter().filter(|own| is_true(own.1)).map(|own| own.0).collect());
                let mut of_key = BTreeSet::from_iter(past.joined.as_ref().and_then(|own| own.source.guid()));
                of_key.extend(devices.iter().filter(|own| is_true(own.1)).map(|own| own.0));
                listings.keep_from(assignment, &of_key)
            }))
    }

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

impl DeviceFact {
    /// Whether the cluster has its machine or key, and would store more if `import` stated it.
    pub(crate) fn is_news<R: Rows>(&self, rows: &R, import: RequestId) -> Result<bool, StateError> {
        Ok(match self {
            Self::Listed(machine, listing) => {
                let Some(machine) = machines::lookup::machine(rows, machine)? else { return Ok(false) };
                let rights = Rights::read(rows, &machine, Timestamp(0))?;
                rights.listings_with(rows, Stated::by(import, listing.clone()))? != rights.usage.listings
            }
            Self::Key(id, device) => {
                let past = KeyPast::of(rows, *id)?;
                past.devices_with(rows, Stated::by(import, *device))? != past.devices
                    && keys::lookup::key(rows, *id)?.is_some()
            }
        })
    }
}

impl Listing {
    pub(crate) fn new(device: Uuid, users: &[UserName], seen_at: Option<Timestamp>, tie: Tie) -> Self {
        Self { device, users: users.iter().map(hash).collect(), seen_at, tie }
    }

    /// Lists `new` in place of `old`.
    pub(super) fn rename_user(&mut self, old: &UserName, new: &UserName) {
        let (old, new) = (hash(old), hash(new));
        self.users.iter_mut().filter(|user| **user == old).for_each(|user| *user = new);
    }
}

impl<'a> Listings<'a> {
    /// Those of `stored` that are not undone.
    pub(crate) fn of<R: Rows>(rows: &R, stored: &'a [Stated<Listing>]) -> Result<Self, StateError> {
        Ok(Self(counting(rows, stored, None)?.into_iter().filter(|own| own.1).map(|own| own.0).collect()))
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
    fn keep_from(&self, Assignment { user, source, .. }: &Assignment, of_key: &BTreeSet<Uuid>) -> bool {
        let user = hash(user);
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

    fn seen_at(&self, device: Uuid) -> Option<Timestamp> {
        self.of_device(device).filter_map(|own| own.seen_at).max()
    }

    fn tie(&self, device: Uuid) -> Option<Tie> {
        self.of_device(device).map(|own| own.tie).max()
    }

    fn users(&self, device: Uuid) -> BTreeSet<Uuid> {
        self.of_device(device).flat_map(|own| &own.users).copied().collect()
    }

    fn of_device(&self, device: Uuid) -> impl Iterator<Item = &Listing> {
        self.0.iter().copied().filter(move |own| own.device == device)
    }

    fn devices(&self, is_meant: impl Fn(&Listing) -> bool) -> BTreeSet<Uuid> {
        self.0.iter().filter(|own| is_meant(own)).map(|own| own.device).collect()
    }
}

impl Stated<Listing> {
    /// Whether it names Entra's owner of the device in `row`, by an import that has run since that device was enrolled.
    /// The row is part of the import `current`, and its own listing does not count.
    pub(crate) fn names_owner_of<R: Rows>(
        &self,
        rows: &R,
        row: &Listing,
        current: RequestId,
    ) -> Result<bool, StateError> {
        if self.fact.device != row.device || self.fact.tie != Tie::Own || self.fact.users.is_empty() {
            return Ok(false);
        }
        for import in self.imports.iter().filter(|&&import| import != current || self.fact.users != row.users)
        {
            let log = rows.row::<ImportLog>(&import.row_key())?;
            if log.is_some_and(|log| log.undone_at.is_none() && row.seen_at < Some(log.began_at)) {
                return Ok(true);
            }
        }
        Ok(false)
    }
}

impl<T: Clone + PartialEq> Stated<T> {
    pub(crate) fn by(import: RequestId, fact: T) -> Self {
        Self { fact, imports: vec![import], waits_since: None }
    }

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

    fn is_full(&self) -> bool {
        self.imports.len() >= CLAIMS_MAX
    }

    fn is_sure<R: Rows>(&self, rows: &R) -> Result<bool, StateError> {
        self.imports.iter().try_fold(false, |is_sure, import| Ok(is_sure || stands(rows, *import)?))
    }
}

/// The facts that count for a right which began at `since`, and whether each is sure. Without that time, those that wait count too.
fn counting<'a, T: Clone + PartialEq, R: Rows>(
    rows: &R,
    all: &'a [Stated<T>],
    since: Option<Timestamp>,
) -> Result<Vec<(&'a T, bool)>, StateError> {
    let mut facts = Vec::new();
    for own in all.iter().filter(|own| since.is_none() || own.waits_since <= since) {
        let is_sure = own.is_sure(rows)?;
        facts.extend((is_sure || own.is_full()).then_some((&own.fact, is_sure)));
    }
    Ok(facts)
}

fn hash(user: &UserName) -> Uuid {
    RequestId::derived(&[b"listed user", user.folded().as_bytes()]).0
}
