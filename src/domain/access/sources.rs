//! The id that another system has for a machine. It joins that system's keys to their machine, whichever file comes first.
//!
//! | source | id |
//! |---|---|
//! | Microsoft Graph | the GUID of the device |
//! | Fleet | `SERVER-host-fleet-701`. Its replies have only the number, so the export must add the server |
//! | Jamf | `SERVER-computer-jamf-716`, likewise |
//!
//! A key without its machine is stored under that id.
//! A row that has both the id and the machine makes the id one of that machine's former ids. If keys have come first, their
//! machine joins it. A machine that only imports know follows its GUID to a new name. Otherwise the id moves no key.
//! A device whose name another device has brought in an earlier file is a machine of its own, under its GUID.
//! Wherever its keys are, the [listings](super::listings) keep them from the other's users.
//!
//! An id rests on the first imports that have stated it. When those are undone, the keys that came by it go back to it.
//!
//! Each server of Fleet or Jamf counts from 1, and so does one that is installed again. So every machine that has come with a
//! number keeps it, and a number that several have joins no key.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};
use uuid::Uuid;

use super::control::need::KeyPast;
use super::enrolment::devices_of;
use super::freed_name::{Renames, may_mix_two};
use super::guesses::{Evidence, Guess};
use super::labels::MachineLabel;
use super::listings::{DeviceFact, Listing, Listings, Tie};
use super::names::{NamedMachine, machines_of_host, resolve};
use super::rights::Rights;
use super::usage::Usage;
use super::witnesses::witnesses_of_id;
use super::{FORMER_IDS_MAX, MachineAccess, lookup};
use crate::keys::rotation::first_keys_of;
use crate::keys::sources::{CLAIMS_MAX, KeyClaim, KeySources, UNRECORDED};
use crate::keys::{KEYS_PER_MACHINE_MAX, KeyRecord};
use crate::state::growth::AddedRow as _;
use crate::state::{Rows, StateError};
use crate::values::ids::{Invalid, KeyId, MachineId, RequestId, Timestamp, UserName};
use crate::{keys, machines};

/// Most ids of sources that one machine keeps. Entra makes a new one with each installation, and the other former ids must stay.
pub(crate) const SOURCE_IDS_MAX: usize = FORMER_IDS_MAX / 2;
/// Most facts of one row: about its key, its machine, and the machine that has its name.
pub(crate) const FACTS_PER_ROW_MAX: usize = 3;
/// What stands between the server and the number of a host of Fleet.
pub const FLEET_INFIX: &str = "-host-fleet-";
/// What stands between the server and the number of a computer of Jamf.
pub const JAMF_INFIX: &str = "-computer-jamf-";

impl MachineId {
    /// Whether it has the form of another system's id.
    #[doc(hidden)]
    pub fn is_source_id(&self) -> bool {
        self.is_source_number() || self.guid().is_some()
    }

    /// The GUID, if it is the id of a device of Entra.
    pub(crate) fn guid(&self) -> Option<Uuid> {
        self.as_str().parse().ok().map(uuid::fmt::Hyphenated::into_uuid)
    }

    /// Whether it is an id of Fleet or Jamf. Nobody who looks for a key knows those.
    #[doc(hidden)]
    pub fn is_source_number(&self) -> bool {
        let rest = self.as_str().trim_end_matches(|letter: char| letter.is_ascii_digit());
        rest != self.as_str() && (rest.ends_with(FLEET_INFIX) || rest.ends_with(JAMF_INFIX))
    }
}

/// A row of an import that has its source's id of the machine.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct SourceLink {
    /// That id.
    pub source: MachineId,
    /// What else the row calls the machine.
    pub label: MachineLabel,
    /// The id of the row's key, if it has one.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub key: Option<KeyId>,
    /// The file has another device of this name with other users, so it has stored the key under `source`.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub is_apart: bool,
}

/// What else the row of a [`SourceLink`] and its file say about the device.
#[derive(Debug, Default)]
pub struct RowDetails {
    /// The file has other devices of that name, with the same users.
    pub shares_name: bool,
    /// The file gives the name to another device, so the id joins nothing.
    pub is_replaced: bool,
    /// When the device was enrolled, or made its newest key.
    pub seen_at: Option<Timestamp>,
    /// The users in the row.
    pub users: Vec<UserName>,
}

/// What an import does with the row of a [`SourceLink`].
#[derive(Default)]
pub struct LinkPlan {
    /// The machine of the row, if it is not the one that the row names.
    pub machine: Option<MachineId>,
    /// What must be committed first.
    pub news: Option<SourceLink>,
    /// The new facts of the row, which must be committed too.
    pub facts: Vec<DeviceFact>,
    /// A newer device has named the users of the row's machine, or only a key that is out of use leads there.
    /// So the row assigns nobody, and retires nothing.
    pub is_stale: bool,
    /// A list with serial numbers, such as Intune's, has named the user of that device.
    pub has_primary_user: bool,
    /// Another machine has this number too.
    pub is_shared: bool,
}

/// What a [`SourceLink`] changes.
pub(crate) enum LinkChange {
    /// The id comes to mean the row's machine, and no longer this one.
    Id(Option<MachineId>),
    /// This machine, which has only keys, joins the row's.
    Join(MachineId),
    /// This machine has got the row's name in its source.
    Rename(MachineId),
    /// One more import states the id that the row's machine has.
    Restated,
    /// The row has only that id, and this key, which other imports have filed there.
    Agrees(Box<KeyRecord>),
    /// These new keys have come to the row's machine by the id alone.
    Followed(Vec<KeyRecord>),
    /// These keys are under the row's name, but are of another device.
    OfNamesake(Vec<KeyRecord>),
}

impl SourceLink {
    /// Checks the form of the id and the bounds.
    ///
    /// # Errors
    /// [`Invalid`] naming the field.
    pub fn check(&self) -> Result<(), Invalid> {
        if !(self.is_apart || self.source.is_source_id()) || self.label.machine.is_stand_in() {
            return Err(Invalid::new("source_id", "it must be the id of a machine of Entra, Fleet or Jamf"));
        }
        self.label.machine.check_is_one().and(self.label.check())
    }

    /// What `import` does with the row.
    ///
    /// # Errors
    /// [`StateError`] if the storage fails.
    pub fn plan<R: Rows>(
        &self,
        rows: &R,
        import: RequestId,
        row: &RowDetails,
    ) -> Result<LinkPlan, StateError> {
        if row.is_replaced {
            return Ok(LinkPlan { facts: self.new_facts(rows, import, None, row)?, ..LinkPlan::default() });
        }
        let stored = self.place_of_key(rows, row)?;
        let (meant, placed) = (self.meant(rows)?, self.label.place(rows)?);
        let (is_known, id) = (!matches!(placed, NamedMachine::New(_)), placed.id());
        let access_of = |id: &MachineId| {
            Ok::<_, StateError>(lookup::access(rows, id)?.unwrap_or_else(|| MachineAccess::none(id.clone())))
        };
        let (named, of_id) = (access_of(&id)?, meant.as_ref().map(access_of).transpose()?);
        let is_alike = |other: &MachineId| {
            other.is_source_id() && other.is_source_number() == self.source.is_source_number()
        };
        let stated = stated_ids_of(rows, &id)?;
        let mut others =
            named.former_ids.iter().chain(stated.keys()).filter(|own| !own.has_host_of(&self.source));
        let is_of_other_device = others.any(is_alike) && meant.as_ref() != Some(&id);
        let is_own_serial = |stated| named.serial.iter().chain([&id]).any(|known| known.has_host_of(stated));
        let has_serial = self.label.serial.iter().any(is_own_serial);
        let holders = self.holders_of_number(rows)?;
        let is_shared = if self.lacks_machine() {
            holders.len() > 1
        } else {
            holders.iter().any(|holder| *holder != id && !self.source.has_host_of(holder))
        };
        let follows_void_key = self.lacks_machine()
            && meant.is_none()
            && stored.is_some()
            && self.stored_key(rows)?.is_some_and(|key| key.state.is_disputed_or_withdrawn());
        let machine = if self.lacks_machine() && is_shared {
            Some(MachineId::none())
        } else if self.lacks_machine() {
            meant.or(stored)
        } else if self.source.is_source_number() {
            None
        } else if is_known {
            // Without a serial number or a key in common, it may be another computer, or a stale record with a former owner.
            let is_same = match &stored {
                Some(stored)
                    if Some(stored) == meant.as_ref()
                        && of_id.iter().any(|own| !own.assignments.is_empty()) =>
                {
                    false
                }
                stored => {
                    (stored.as_ref() == Some(&id) && !self.has_successor_on(rows, &id, row)?)
                        || has_serial
                        || (row.shares_name && of_id.iter().all(|own| own.assignments.is_empty()))
                }
            };
            (is_of_other_device && !is_same).then(|| meant.unwrap_or_else(|| self.source.clone()))
        } else {
            meant.filter(|_| {
                of_id.iter().flat_map(|own| &own.former_ids).any(|former| former.has_host_of(&id))
            })
        };
        let is_described = |access: &MachineAccess| {
            access.serial.is_some() && access.current().any(|own| own.source.is_import())
        };
        let is_news = (machine.is_none() || self.lacks_machine() || self.is_apart)
            && self.change(rows, Some(import))?.is_some();
        let target = machine.as_ref().unwrap_or(&id);
        Ok(LinkPlan {
            news: is_news.then(|| self.clone()),
            facts: self.new_facts(
                rows,
                import,
                Some(target).filter(|own| !(self.is_apart || follows_void_key || own.is_stand_in())),
                row,
            )?,
            is_stale: follows_void_key || self.has_successor_on(rows, target, row)?,
            has_primary_user: of_id.as_ref().is_some_and(is_described),
            is_shared,
            machine: machine.filter(|machine| !machine.has_host_of(&self.label.machine)),
        })
    }

    fn has_successor_on<R: Rows>(
        &self,
        rows: &R,
        machine: &MachineId,
        row: &RowDetails,
    ) -> Result<bool, StateError> {
        let Some((device, usage)) = self.source.guid().zip(Usage::read(rows, &machine.row_key())?) else {
            return Ok(false);
        };
        Ok(Listings::of(rows, &usage.listings)?.has_successor(&Listing::new(
            device,
            &row.users,
            row.seen_at,
            Tie::Own,
        )))
    }

    /// What the cluster learns from the row. `target` is the machine whose users it names.
    fn new_facts<R: Rows>(
        &self,
        rows: &R,
        import: RequestId,
        target: Option<&MachineId>,
        row: &RowDetails,
    ) -> Result<Vec<DeviceFact>, StateError> {
        let Some(device) = self.source.guid() else { return Ok(Vec::new()) };
        let listed =
            |machine, tie| DeviceFact::Listed(machine, Listing::new(device, &row.users, row.seen_at, tie));
        let mut facts = Vec::new();
        if !self.lacks_machine() || !row.users.is_empty() {
            let tie = if self.label.serial.is_some() { Tie::Serial } else { Tie::Own };
            facts.extend(target.map(|target| listed(target.clone(), tie)));
            let named = resolve(rows, &self.label.machine, &self.label.domain)?.id();
            facts.extend((Some(&named) != target).then(|| listed(named, Tie::Namesake)));
        }
        // Last, because the key of a device that is not listed yet would count as taken from its user.
        facts.extend(self.key.map(|key| DeviceFact::Key(key, device)));
        let by_id = target.filter(|_| self.lacks_machine() && !row.users.is_empty());
        let is_new_use = by_id.map_or(Ok(false), |target| self.is_new_use(rows, import, target))?;
        let mut news = Vec::new();
        for fact in facts {
            news.extend((is_new_use || fact.is_news(rows, import)?).then_some(fact));
        }
        Ok(news)
    }

    /// Whether a guess must learn that this row has come to `machine` by the id alone.
    fn is_new_use<R: Rows>(
        &self,
        rows: &R,
        import: RequestId,
        machine: &MachineId,
    ) -> Result<bool, StateError> {
        let Some(usage) = Usage::read(rows, &machine.row_key())? else { return Ok(false) };
        Ok(match usage.renames.guess_of_label(&self.source) {
            Some(guess) => guess.said_by.may_lack(import) && guess.used_by.may_lack(import),
            None => witnesses_of_id(&usage, &self.source).may_lack(import) && self.meant(rows)?.is_some(),
        })
    }

    pub(crate) fn change<R: Rows>(
        &self,
        rows: &R,
        import: Option<RequestId>,
    ) -> Result<Option<LinkChange>, StateError> {
        let id = self.label.place(rows)?.id();
        let (ids, stated) = (source_ids_of(rows, &id)?, stated_ids_of(rows, &id)?);
        let has_id = ids.iter().any(|own| own.has_host_of(&self.source));
        let imports = stated.iter().find(|(own, _)| has_id && own.has_host_of(&self.source));
        let witnesses = imports.zip(import).and_then(|((_, all), own)| (!all.contains(&own)).then_some(all));
        let is_unstated = witnesses.is_some_and(|all| all.len() < CLAIMS_MAX);
        let renames = renames_of(rows, &id)?;
        let confirms =
            |import| renames.guesses.iter().any(|own| self.says(own, &renames) && own.said_by.lack(import));
        let restated =
            (is_unstated || (has_id && import.is_some_and(confirms))).then_some(LinkChange::Restated);
        if self.is_apart && !(has_id && ids.len() == 1) {
            let keys = self.keys_of_namesake(rows, &id, has_id)?;
            return Ok((!keys.is_empty()).then_some(LinkChange::OfNamesake(keys)));
        }
        if !self.lacks_machine() {
            return Ok(self.change_of_machine(rows)?.or(restated));
        }
        let came_with_id = |claims: &[KeyClaim], past: &KeyPast| {
            let stated = past.devices.iter().filter(|own| Some(own.fact) == self.source.guid());
            let mut of_id =
                Vec::from_iter(stated.map(|own| &own.imports).chain(witnesses).flatten().copied());
            of_id.extend(import.into_iter().chain([UNRECORDED]));
            // The id does not remember the newest of many imports.
            let known = if claims.iter().all(KeyClaim::is_recorded) { claims } else { &claims[..1] };
            witnesses.is_some()
                && known.iter().all(|claim| claim.import.is_some_and(|own| of_id.contains(&own)))
        };
        let mut new = Vec::new();
        for key in if has_id { self.keys_on(rows, &id)? } else { Vec::new() } {
            let past = KeyPast::of(rows, key.id)?;
            if past.joined.is_some() {
                continue;
            }
            let sources = KeySources::read(rows, key.id)?;
            match &sources.claims[..] {
                [only] if only.import == import => new.push(key),
                // It may be another key than the row's.
                _ if self.key.is_none() => {}
                _ if sources.is_undone() => new.push(key),
                // Only a salvage has put it there.
                claims if !claims.iter().any(KeyClaim::is_recorded) && is_withheld(rows, &key)? => {
                    new.push(key)
                }
                // It has come together with the id, and may be as wrong.
                claims if !claims.is_empty() && came_with_id(claims, &past) => new.push(key),
                // The key was there before, so this row shows that the id is right.
                _ => return Ok(self.agreement(rows, import, key)?.or(restated)),
            }
        }
        Ok((!new.is_empty()).then_some(LinkChange::Followed(new)))
    }

    /// [`LinkChange::Agrees`], if a guess must learn of it.
    fn agreement<R: Rows>(
        &self,
        rows: &R,
        import: Option<RequestId>,
        key: KeyRecord,
    ) -> Result<Option<LinkChange>, StateError> {
        if !import.map_or(Ok(false), |import| self.is_new_use(rows, import, &key.machine))? {
            return Ok(None);
        }
        let rights = Rights::read(rows, &rows.required(&key.machine.row_key())?, Timestamp(0))?;
        Ok((!rights.witnesses_of(rows, &key)?.is_none()).then(|| LinkChange::Agrees(key.into())))
    }

    /// The keys of `machine` that the row may mean. The id of a key that comes without one is derived from its secret.
    fn keys_on<R: Rows>(&self, rows: &R, machine: &MachineId) -> Result<Vec<KeyRecord>, StateError> {
        let mut keys = match self.key {
            Some(_) => Vec::from_iter(self.stored_key(rows)?),
            None => first_keys_of(rows, machine, KEYS_PER_MACHINE_MAX)?,
        };
        keys.retain(|key| key.machine == *machine && (self.key.is_some() || key.id.is_derived()));
        Ok(keys)
    }

    /// The copies of the row's key that earlier imports have stored under `machine`, which may have the row's id.
    fn keys_of_namesake<R: Rows>(
        &self,
        rows: &R,
        machine: &MachineId,
        has_id: bool,
    ) -> Result<Vec<KeyRecord>, StateError> {
        let (mut keys, mut found) = (self.keys_on(rows, machine)?, Vec::new());
        let apart = first_keys_of(rows, &self.source, KEYS_PER_MACHINE_MAX)?;
        if self.key.is_none() && !has_id {
            keys.clear();
        }
        let is_copy = |key: &KeyRecord| apart.iter().any(|own| own.fingerprint == key.fingerprint);
        keys.extend(first_keys_of(rows, machine, KEYS_PER_MACHINE_MAX)?.into_iter().filter(is_copy));
        let access = lookup::access(rows, machine)?;
        for key in keys {
            if access.as_ref().is_none_or(|access| access.rests_on_imports(&key))
                && !KeySources::read(rows, key.id)?.is_vouched()
                && KeyPast::of(rows, key.id)?.namesake.is_none_or(|known| known.since.0 > 0)
            {
                found.push(key);
            }
        }
        Ok(found)
    }

    /// What a row changes that has both the id and the machine.
    fn change_of_machine<R: Rows>(&self, rows: &R) -> Result<Option<LinkChange>, StateError> {
        let (meant, placed) = (self.meant(rows)?, self.label.place(rows)?);
        let (is_known, id) = (!matches!(placed, NamedMachine::New(_)), placed.id());
        let former = lookup::access(rows, &id)?.map_or(0, |access| access.former_ids.len());
        let takes_id =
            is_known && former < FORMER_IDS_MAX && source_ids_of(rows, &id)?.len() < SOURCE_IDS_MAX;
        let Some(meant) = meant else { return Ok(takes_id.then_some(LinkChange::Id(None))) };
        let access = lookup::access(rows, &meant)?.unwrap_or_else(|| MachineAccess::none(meant.clone()));
        let has_id = access.former_ids.iter().any(|former| former.has_host_of(&self.source));
        let is_only_imported = meant != id
            && access.life.loss.is_none()
            && access
                .former_ids
                .iter()
                .all(|former| !former.is_source_id() || former.has_host_of(&self.source))
            && has_no_device(rows, &meant)?;
        let holders = self.holders_of_number(rows)?;
        // Fleet and Jamf have one key for a machine, so two may come from two servers.
        let may_be_of_several =
            holders.len() > 1 || (holders.len() == 1 && first_keys_of(rows, &meant, 2)?.len() > 1);
        let has_only_keys = self.source.has_host_of(&meant)
            && !may_be_of_several
            && access.assignments.is_empty()
            && access.serial.is_none()
            && access.former_ids.iter().all(MachineId::is_source_id);
        let witnesses = Usage::read(rows, &meant.row_key())?.map(|own| witnesses_of_id(&own, &self.source));
        // A former name comes from an officer, or from a file that is older.
        let is_renamed = (has_id || (!is_known && self.source.has_host_of(&meant)))
            // The row may have made its machine while the rename waited for a second person.
            && first_keys_of(rows, &id, 1)?.is_empty()
            && source_ids_of(rows, &id)?.is_empty()
            && has_no_device(rows, &id)?
            && !self.source.is_source_number()
            && !witnesses.unwrap_or_default().await_undo(rows)?
            && access.serial.iter().zip(&self.label.serial).all(|(known, stated)| known.has_host_of(stated))
            && !access.former_ids.iter().any(|former| former.has_host_of(&id));
        Ok(match () {
            () if is_only_imported && has_only_keys => Some(LinkChange::Join(meant)),
            () if is_only_imported && is_renamed && !may_mix_two(rows, &meant, &id)? => {
                Some(LinkChange::Rename(meant))
            }
            () if self.source.is_source_number() => {
                (takes_id && !holders.contains(&id) && !self.source.has_host_of(&meant))
                    .then_some(LinkChange::Id(None))
            }
            () => (has_id && takes_id && meant != id).then_some(LinkChange::Id(Some(meant))),
        })
    }

    /// The machines that have the number of this row; none if its id is a GUID.
    fn holders_of_number<R: Rows>(&self, rows: &R) -> Result<Vec<MachineId>, StateError> {
        if self.source.is_source_number() {
            machines_of_host(rows, self.source.as_str())
        } else {
            Ok(Vec::new())
        }
    }

    /// Whether the row says what `guess` does, which is one of `renames`. Any name of the record will do, unless an import has guessed one.
    pub(crate) fn says(&self, guess: &Guess, renames: &Renames) -> bool {
        let has_sure_names =
            renames.guesses.iter().all(|own| own.evidence == Evidence::Row || !own.is_open());
        !self.is_apart
            && (guess.is_said_by_row(&self.label.machine, &self.source)
                || (has_sure_names && !self.lacks_machine() && guess.is_of_label(&self.source)))
    }

    pub(crate) fn lacks_machine(&self) -> bool {
        self.label.serial.is_none() && self.source.has_host_of(&self.label.machine)
    }

    fn stored_key<R: Rows>(&self, rows: &R) -> Result<Option<KeyRecord>, StateError> {
        Ok(self.key.map(|id| keys::lookup::key(rows, id)).transpose()?.flatten())
    }

    /// The machine of the row's key. The place that an undone import has given it says nothing.
    fn place_of_key<R: Rows>(&self, rows: &R, row: &RowDetails) -> Result<Option<MachineId>, StateError> {
        let Some(key) = self.stored_key(rows)?.filter(|key| !key.machine.is_stand_in()) else {
            return Ok(None);
        };
        if KeySources::read(rows, key.id)?.is_undone() {
            return Ok(None);
        }
        // Such a row goes as one without a machine, which does not speak for the place of its key.
        let only_repeats = self.lacks_machine()
            && !key.state.is_disputed_or_withdrawn()
            && (row.users.is_empty() || is_withheld(rows, &key)?);
        Ok(Some(if only_repeats { MachineId::none() } else { key.machine }))
    }

    fn meant<R: Rows>(&self, rows: &R) -> Result<Option<MachineId>, StateError> {
        let meant = resolve(rows, &self.source, "")?;
        Ok((!matches!(meant, NamedMachine::New(_))).then(|| meant.id()))
    }
}

fn is_withheld<R: Rows>(rows: &R, key: &KeyRecord) -> Result<bool, StateError> {
    Ok(lookup::access(rows, &key.machine)?.is_some_and(|own| own.is_withheld_without_sender(key.id)))
}

/// Whether no device has enrolled or called as `machine`.
pub(crate) fn has_no_device<R: Rows>(rows: &R, machine: &MachineId) -> Result<bool, StateError> {
    Ok(machines::lookup::last_contact(rows, machine)?.is_none() && devices_of(rows, machine)?.is_empty())
}

/// [`Usage::source_imports`] of `machine`.
pub(crate) fn stated_ids_of<R: Rows>(
    rows: &R,
    machine: &MachineId,
) -> Result<BTreeMap<MachineId, Vec<RequestId>>, StateError> {
    Ok(Usage::read(rows, &machine.row_key())?.map(|own| own.source_imports).unwrap_or_default())
}

/// [`Usage::renames`] of `machine`.
pub(crate) fn renames_of<R: Rows>(rows: &R, machine: &MachineId) -> Result<Renames, StateError> {
    Ok(Usage::read(rows, &machine.row_key())?.map(|own| own.renames).unwrap_or_default())
}

/// The ids that sources have for `machine`, the oldest first.
pub(crate) fn source_ids_of<R: Rows>(rows: &R, machine: &MachineId) -> Result<Vec<MachineId>, StateError> {
    let former = lookup::access(rows, machine)?.map(|access| access.former_ids).unwrap_or_default();
    Ok(former.into_iter().filter(MachineId::is_source_id).collect())
}
