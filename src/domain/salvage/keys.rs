//! Salvage of keys that the cluster has lost.
//!
//! If a disk lost data, or was replaced by an old copy, the cluster may go on without keys that it had
//! acknowledged. A node that finds such keys on some other disk offers them again.
//!
//! The changes that came with such a key are lost too: the computer may have a new user or disk, or its name may now
//! belong to another computer. So every salvaged key is withheld. Only the advanced help
//! desk gets it, until its device shows that it has the key, or an officer accepts it.
//!
//! A salvaged key keeps its original time and log position. So its receipts stay valid, and a key that the device has
//! confirmed since still counts as newer. Each salvaged key is audited. Keys that are already stored are skipped, so
//! several nodes may offer the same keys, and may do so repeatedly.
//!
//! A purged key is not salvaged, unless the purge was lost too. Salvaging another key of a purged computer recreates
//! the computer's record, so officers must purge it again.
//!
//! `repeat` applies [all other lost changes](super).

use serde::{Deserialize, Serialize};
use strongroom_values::ids::{Invalid, KeyId, MachineId, Timestamp, UserName};
use strongroom_values::key_state::KeyState;
use strongroom_values::limits::SALVAGED_PER_ENTRY_MAX;
use strongroom_values::refusal::Refusal;
use strongroom_values::sealed::{self, Fingerprint};
use strongroom_values::secret::Secret;

use super::{AwaitedPast, Cost, HandedOver, repeat};
use crate::callers::Operation;
use crate::computers::edit::AccessEdit;
use crate::computers::keys::in_use;
use crate::computers::names::domain_by;
use crate::computers::{self, USERS_PER_MACHINE_MAX, add_key, basics, stored_key};
use crate::context::{ApplyError, Context, check_count};
use crate::escrow;
use crate::filing::claims::claim_salvaged;
use crate::filing::{KeyEvent, capacity, copies, refile};
use crate::keys::sources::SecretRecord;
use crate::keys::{KeyHistory, KeyRecord, KeyringRecord, SEALED_PER_ENTRY_MAX_BYTES, StoredKey};
use crate::state::features::ReviewRecord;
use crate::state::keyed::KeyedRow as _;
use crate::state::rows::ONLY_ROW;
use crate::state::{Rows, RowsExt as _, StateError, StateExt as _};
use crate::ties::assignments::{AssignedBy, Assignment, Imports};

impl SalvagedKey {
    /// `key` with its history from `rows`, where it was found.
    ///
    /// # Errors
    /// [`StateError`] if the storage fails.
    pub fn without_users(rows: &dyn Rows, key: KeyRecord) -> Result<Self, StateError> {
        let history = match key.state {
            KeyState::Active => None,
            _ => Some(stored_key(rows, key.id)?.map(|stored| stored.history).unwrap_or_default()),
        };
        Ok(Self { key, history, seen: Vec::new(), instead_of: None })
    }
}

/// Whether the cluster has a key that was found on some disk.
enum Presence {
    Stored,
    Missing,
    /// Another secret is stored under the id.
    Differs,
}

/// A key that the cluster lost and that was found on some disk.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct SalvagedKey {
    /// The key as it was, sealed under the current data key.
    pub key: KeyRecord,
    /// Its history, if there is any.
    pub history: Option<KeyHistory>,
    /// The users seen on its machine, and when.
    pub seen: Vec<(UserName, Timestamp)>,
    /// Its original id, if the cluster has another secret under that one now.
    pub instead_of: Option<KeyId>,
}

/// The outcome for one salvaged key.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum SalvageOutcome {
    /// The key was lost and is stored again.
    Kept,
    /// The key was stored already.
    KnownBefore,
    /// Another secret is stored under the id. Offer the key again under [`KeyId::beside`].
    Differs,
    /// Refused; nothing was changed.
    Refused(Refusal),
}

/// A key, opened to be restored to its cluster.
pub struct LostKey {
    /// The key and its history, as stored on the disk.
    pub found: SalvagedKey,
    /// Its plaintext.
    pub opened: OpenedKey,
}

/// The plaintext of a key.
pub struct OpenedKey {
    /// The secret.
    pub secret: Secret,
    /// The key package, if there is one.
    pub package: Option<Secret>,
}

/// The ID under which to salvage a secret that was found under `id`: `id` itself, or the [alternative
/// ID](KeyId::beside) if another secret has `id`. `None` if `rows` already have the secret, or if both IDs are taken.
/// `package_bytes` is the length of its sealed package.
///
/// # Errors
/// [`StateError`] if the storage fails.
pub fn missing(
    rows: &dyn Rows,
    id: KeyId,
    fingerprint: &Fingerprint,
    package_bytes: Option<usize>,
) -> Result<Option<KeyId>, StateError> {
    for id in [id, id.beside(fingerprint)] {
        match presence(rows, id, fingerprint, package_bytes)? {
            Presence::Stored => return Ok(None),
            Presence::Missing => return Ok(Some(id)),
            Presence::Differs => {}
        }
    }
    Ok(None)
}

fn presence(
    rows: &dyn Rows,
    id: KeyId,
    fingerprint: &Fingerprint,
    package_bytes: Option<usize>,
) -> Result<Presence, StateError> {
    // A purged secret must not come back, and a secret that now has another ID is already stored.
    if SecretRecord::read(rows, *fingerprint)?.former_ids.contains(&id) {
        return Ok(Presence::Stored);
    }
    Ok(match computers::key(rows, id)? {
        None => Presence::Missing,
        Some(stored)
            if stored.fingerprint == *fingerprint
                && escrow::covers(sealed::package_bytes(&stored.sealed_package), package_bytes) =>
        {
            Presence::Stored
        }
        Some(_) => Presence::Differs,
    })
}

/// Prepares `key` for a salvage, with its history and users from `rows`, where it was found.
///
/// # Errors
/// [`StateError`] if the storage fails.
pub fn salvaged(rows: &dyn Rows, key: KeyRecord) -> Result<SalvagedKey, StateError> {
    let mut seen = computers::access(rows, &key.machine)?.map(|access| access.people()).unwrap_or_default();
    seen.drain(..seen.len().saturating_sub(USERS_PER_MACHINE_MAX));
    Ok(SalvagedKey { seen, ..SalvagedKey::without_users(rows, key)? })
}

pub(crate) fn apply(
    context: &mut Context<'_>,
    keys: &[SalvagedKey],
) -> Result<Vec<SalvageOutcome>, ApplyError> {
    context.check_role(Operation::Salvage, "bring back lost keys")?;
    check_count("keys", keys.len(), SALVAGED_PER_ENTRY_MAX)?;
    let size = |key: &KeyRecord| sealed::sealed_bytes(&key.sealed, &key.sealed_package);
    let bytes: usize = keys.iter().map(|salvaged| size(&salvaged.key)).sum();
    if bytes > SEALED_PER_ENTRY_MAX_BYTES {
        let expected = format!(
            "The keys are too large for one request ({bytes} bytes when encrypted; the limit is \
             {SEALED_PER_ENTRY_MAX_BYTES}). Send fewer keys at once."
        );
        return Err(Invalid::new("keys", expected).into());
    }
    // Under an older data key, a removed node could open them, and no reseal pass would look at them again.
    let current = context.state.required::<KeyringRecord>(ONLY_ROW)?.current_key_version;
    if keys.iter().any(|salvaged| !salvaged.key.is_sealed_under(current)) {
        return Err(ApplyError::OldDataKey { current });
    }
    let mut outcomes = Vec::with_capacity(keys.len());
    for salvaged in keys {
        let machine = &salvaged.key.machine;
        if basics::resolve_and_note(context, machine, "")? != *machine {
            // The keys before this one are already stored, and are skipped when the batch is offered again.
            return Err(ApplyError::OldDataKey { current });
        }
        outcomes.push(
            salvage_key(context, salvaged)
                .or_else(|error| error.into_refusal().map(SalvageOutcome::Refused))?,
        );
    }
    Ok(outcomes)
}

/// Like [`apply`], for keys that an old node hands over. All are refused if they exceed the quota of old nodes.
pub(crate) fn apply_handed_over(
    context: &mut Context<'_>,
    keys: &[SalvagedKey],
) -> Result<Vec<SalvageOutcome>, ApplyError> {
    let size = |key: &KeyRecord| 1 + sealed::sealed_bytes(&key.sealed, &key.sealed_package) as u64 / 1024;
    let cost = Cost::Records(keys.iter().map(|salvaged| size(&salvaged.key)).sum());
    let Some(quota) = HandedOver::current(context.state)?.with(cost) else {
        return Ok(vec![SalvageOutcome::Refused(repeat::beyond_quota()); keys.len()]);
    };
    let (records, outcomes) = (context.heads.audit.sequence, apply(context, keys));
    // A batch that ends early may have stored some of its keys.
    if context.heads.audit.sequence > records {
        quota.put(context.state, ONLY_ROW);
    }
    outcomes
}

fn salvage_key(context: &mut Context<'_>, salvaged: &SalvagedKey) -> Result<SalvageOutcome, ApplyError> {
    let SalvagedKey { key, seen, .. } = salvaged;
    match presence(context.state, key.id, &key.fingerprint, sealed::package_bytes(&key.sealed_package))? {
        Presence::Stored => return Ok(SalvageOutcome::KnownBefore),
        Presence::Differs => return Ok(SalvageOutcome::Differs),
        Presence::Missing => {}
    }
    escrow::check_size("secret", &key.sealed)?;
    if let Some(package) = &key.sealed_package {
        escrow::check_size("package", package)?;
    }
    if seen.len() > USERS_PER_MACHINE_MAX {
        return Err(Invalid::new(
            "seen",
            format!("The list is too long. Shorten it to at most {USERS_PER_MACHINE_MAX} users."),
        )
        .into());
    }
    if !has_room(context, &key.machine)? {
        return Err(escrow::machine_is_full(&key.machine).into());
    }
    store_and_audit(context, salvaged, false)?;
    Ok(SalvageOutcome::Kept)
}

/// Salvages a missing key without the checks of [`apply`]. If its computer is full, the key goes into the archive.
pub(crate) fn keep_in_any_case(context: &mut Context<'_>, salvaged: &SalvagedKey) -> Result<(), StateError> {
    let is_archived = !has_room(context, &salvaged.key.machine)?;
    store_and_audit(context, salvaged, is_archived)?;
    // The key may have made a second record of a known computer, which the leader's review then joins with the first.
    context.state.delete::<ReviewRecord>(ONLY_ROW);
    Ok(())
}

fn has_room(context: &mut Context<'_>, id: &MachineId) -> Result<bool, StateError> {
    Ok(computers::machine(context.state, id)?.is_none() || capacity::make_room(context, id)?)
}

fn store_and_audit(
    context: &mut Context<'_>,
    salvaged: &SalvagedKey,
    is_archived: bool,
) -> Result<(), StateError> {
    let SalvagedKey { key, instead_of, .. } = salvaged;
    store(context, salvaged, is_archived)?;
    claim_salvaged(context, key)?;
    context.audit(KeyEvent::KeySalvaged {
        key_id: key.id,
        machine: key.machine.clone(),
        escrowed_at: key.escrowed_at.min(context.at),
        position: key.position,
        instead_of: *instead_of,
    });
    Ok(())
}

/// Stores a salvaged key with its computer and users. The key is withheld, because it may belong to another disk.
fn store(context: &mut Context<'_>, salvaged: &SalvagedKey, is_archived: bool) -> Result<(), StateError> {
    let SalvagedKey { key, history, instead_of, seen } = salvaged;
    // Clocks differ, and no stored key may be from the future.
    let (escrowed_at, now) = (key.escrowed_at.min(context.at), context.at);
    let is_new = basics::add_if_new(context, &key.machine, escrowed_at)?;
    let mut edit = AccessEdit::of(context, &key.machine)?;
    let stored =
        StoredKey { history: history.unwrap_or_default(), ..KeyRecord { escrowed_at, ..key.clone() }.into() };
    computers::change(context.state, &key.machine, |computer| {
        let owed = [computer.rotation_owed_since, stored.owes_since(computer)];
        computer.rotation_owed_since = owed.into_iter().flatten().min();
    })?;
    add_key(context.state, stored, is_archived)?;
    if let Some(past) = AwaitedPast::of(context.state, key.fingerprint)? {
        past.put(context.state, &key.id.row_key());
        AwaitedPast::delete(context.state, &key.fingerprint.0);
    }
    if is_new {
        note_domain(context, key)?;
    }
    edit.access.withhold(&[key.id]);
    // The source is not trusted, so its users are only proposals.
    for (user, at) in seen.iter().filter(|_| is_new) {
        let source = AssignedBy::Import { imports: Imports::default(), object: None };
        edit.access.assignments.push(Assignment::new(user.clone(), source, now.min(*at)));
    }
    edit.access.request_volume_check();
    edit.access.life.restart_purge_wait(now);
    edit.finish(context)?;
    in_use::note_key(context.state, key)?;
    copies::note(context, key.id, key.fingerprint)?;
    if let Some(id) = *instead_of {
        copies::replace(context, &KeyRecord { id, ..key.clone() }, None)?;
        // The recovery screen still shows the original ID, so a search for that ID must find this key.
        if key.id == id.beside(&key.fingerprint) {
            refile::list_rival(context, id, key.id)?;
        }
    }
    let seen_at = history.as_ref().and_then(|history| history.disclosed_at);
    seen_at.map_or(Ok(()), |seen_at| copies::disclose(context, key, seen_at))
}

/// Stores the domain from the certificate of the agent that escrowed `key`. Otherwise a computer with the same name in
/// another domain could take over the record. If a correction has moved the key, the certificate belongs to another
/// computer, and is ignored.
fn note_domain(context: &mut Context<'_>, key: &KeyRecord) -> Result<(), StateError> {
    let KeyRecord { machine, escrowed_by, .. } = key;
    if MachineId::try_from(escrowed_by.name.clone()).is_ok_and(|agent_id| agent_id.has_host_of(machine)) {
        basics::note_domain(context, machine, domain_by(escrowed_by, ""))?;
    }
    Ok(())
}
