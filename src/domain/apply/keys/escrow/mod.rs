//! Storing a recovery key.
//!
//! No secret is overwritten. An escrow of the same key is answered from the stored one. An escrow that
//! contradicts it leaves an audit record, because a device or an importer is wrong about a key that somebody
//! may need. [`disputes`] decides between the two.
//!
//! Stored keys are sealed under the current data key. A node that lags may seal with an older one, which a
//! removed node has too. Such an escrow is not stored: the caller is told to seal it again. The same holds if
//! the node did not know yet under which name the machine is stored.
//!
//! A key that a device is about to use is stored as pending, beside the key in use. An escrow of a stored key
//! never changes its state. Only the device's confirmation does (`rotation.rs`).

mod earlier;

use super::{capacity, copies, disputes, rotation};
use crate::access::names::{self, domain_by, speaks_for};
use crate::apply::access::{AccessEdit, denials};
use crate::apply::machines::{imports, life, machine};
use crate::apply::{ApplyContext, ApplyError, requests};
use crate::audit::AuditEvent;
use crate::cluster::KeyringRecord;
use crate::command::filing::RowNotes;
use crate::command::{Escrow, Escrowed, Reply};
use crate::keys::rotation::{MachineKeyState, key_of};
use crate::keys::{KEYS_PER_MACHINE_MAX, KeyHistory, KeyOrigin, KeyRecord, KeyState, MachineKey};
use crate::legacy;
use crate::machines::MachineRecord;
use crate::mutation::Mutation;
use crate::policy::Operation;
use crate::reports::lookup;
use crate::state::rows::ONLY_ROW;
use crate::state::{State, StateError};
use crate::values::digest::Canonical;
use crate::values::ids::{Invalid, KeyId, MachineId, RequestId, Role, Timestamp, VolumeId};
use crate::values::refusal::Refusal;
use crate::values::sealed::{Fingerprint, Sealed, package_bytes};
use crate::values::secrets::{SECRET_MAX_BYTES, SecretKind};

/// Most bytes that sealing adds to a secret: the tag, and space for a header or for padding.
pub const SEALED_OVERHEAD_MAX_BYTES: usize = 64;

/// Names what is hashed. If it changed, secrets that came without an id would be stored a second time.
const DERIVED_ID_LABEL: &str = "strongroom key id v1";

impl KeyId {
    /// The id of a key that came without one. It is the same for the same secret of the same volume, so that
    /// the key is stored once however often it comes.
    pub fn of_secret(
        machine: &MachineId,
        volume: &VolumeId,
        kind: SecretKind,
        fingerprint: &Fingerprint,
    ) -> Self {
        let place = Canonical::new(DERIVED_ID_LABEL).text(machine.as_str()).text(&volume.folded());
        Self::derived(&place.text(kind.as_str()).bytes(&fingerprint.0).sha256())
    }
}

/// An escrow, with what is known beside it.
#[derive(Clone, Copy)]
pub(crate) struct Offer<'a> {
    pub escrow: &'a Escrow,
    /// Active or pending.
    pub state: KeyState,
    /// The import that it is part of. Otherwise the device is in contact by this: a file about it is no contact.
    pub import: Option<RequestId>,
    /// The domain of the machine, if it is given apart from the name; otherwise empty.
    pub domain: &'a str,
    /// When the key was made, if its source says so.
    pub made_at: Option<Timestamp>,
    /// What its import says beside it.
    pub notes: RowNotes,
}

impl<'a> Offer<'a> {
    /// An escrow by a device or from a command line.
    pub fn direct(escrow: &'a Escrow, state: KeyState) -> Self {
        Self { escrow, state, import: None, domain: "", made_at: None, notes: RowNotes::default() }
    }

    /// Whether it comes from the computer that has the disk.
    pub fn is_of_device<S: State>(&self, context: &ApplyContext<'_, S>) -> bool {
        self.import.is_none()
            && (context.by().role == Role::Agent || context.command.source.device().is_some())
    }
}

/// Stores a key.
pub(crate) fn apply<S: State>(
    context: &mut ApplyContext<'_, S>,
    offer: &Offer<'_>,
) -> Result<Reply, ApplyError> {
    if legacy::NO_DISPUTES.holds(context.state)? {
        return earlier::apply(context, offer);
    }
    check(context, offer.escrow)?;
    let offer = &Offer { domain: domain_by(context.by(), offer.domain), ..*offer };
    let reply = match disputes::prepare(context, offer)? {
        Some(reply) => reply,
        None => store(context, offer)?,
    };
    if let Reply::Escrowed(kept) = &reply {
        disputes::finish(context, offer, kept)?;
    }
    Ok(reply)
}

/// Checks the caller's right to the machine, and the sizes.
fn check<S: State>(context: &ApplyContext<'_, S>, escrow: &Escrow) -> Result<(), ApplyError> {
    if !speaks_for(context.state, context.by(), Operation::Escrow, &escrow.machine)? {
        let why = format!("{} may not escrow keys of machine {}", context.by(), escrow.machine);
        return Err(Refusal::Denied(why).into());
    }
    check_size("secret", &escrow.sealed)?;
    if let Some(package) = &escrow.sealed_package {
        check_size("package", package)?;
    }
    Ok(())
}

fn store<S: State>(context: &mut ApplyContext<'_, S>, offer: &Offer<'_>) -> Result<Reply, ApplyError> {
    let Offer { escrow, state, .. } = *offer;
    let stored = lookup::key(context.state, escrow.key_id)?;
    if let Some(stored) = stored.as_ref().filter(|stored| !is_replaced(stored, escrow))
        && let Some(reply) = adopt(context, stored, offer)?
    {
        return Ok(reply);
    }
    let machine: Option<MachineRecord> = context.state.row(&escrow.machine.row_key())?;
    if let Some(reply) = sealed_for_another_name(context, offer, machine.is_some())? {
        return Ok(reply);
    }
    // An unknown machine has no keys. That is the common case in a roll-out, and needs no look at an index.
    let is_known = machine.is_some();
    let copies = if is_known {
        copies::unarchived_on(context, &escrow.machine, escrow.fingerprint)?
    } else {
        Vec::new()
    };
    if !escrow.key_id_given
        && let Some(same) = same_key(context, &copies, escrow)?
    {
        return Ok(already_escrowed(context, &same, offer)?);
    }
    if let Some(stored) = stored {
        if is_replaced(&stored, escrow)
            && let Some(reply) = adopt(context, &stored, offer)?
        {
            return Ok(reply);
        }
        if is_moved(context, &stored, escrow)? || Mutation::AcknowledgeConflict.is_active() {
            return Ok(already_escrowed(context, &stored, offer)?);
        }
        return conflict(context, &stored, offer);
    }
    if is_known && !capacity::reserve_slot(context, &escrow.machine)? {
        return Err(machine_is_full(&escrow.machine).into());
    }
    if let Some(reply) = sealed_with_old_key(context, escrow)? {
        return Ok(reply);
    }
    let edit = AccessEdit::begin(context, &escrow.machine, machine.as_ref())?;
    if state == KeyState::Pending {
        rotation::displace(context, &listed_keys(context, machine.as_ref())?, escrow, edit.as_ref())?;
    }
    let key = keep(context, machine, offer, edit)?;
    if escrow.key_id_given && state == KeyState::Active {
        retire_derived_ids(context, &copies, &key)?;
    }
    Ok(Reply::Escrowed(escrowed(&key, false)))
}

/// Whether `escrow` derives the id of `stored`, which may have been replaced by the key's own id.
fn is_replaced(stored: &KeyRecord, escrow: &Escrow) -> bool {
    !escrow.key_id_given && stored.state == KeyState::Retired
}

/// The keys of a machine that an escrow looks at.
fn listed_keys<S: State>(
    context: &ApplyContext<'_, S>,
    machine: Option<&MachineRecord>,
) -> Result<Vec<MachineKey>, StateError> {
    machine.map_or(Ok(Vec::new()), |machine| capacity::unarchived(context, &machine.id))
}

/// The refusal of a key for which its machine has no free place.
pub(crate) fn machine_is_full(machine: &MachineId) -> Refusal {
    Refusal::Conflict(format!("machine {machine} has {KEYS_PER_MACHINE_MAX} keys, which is the most"))
}

/// Stores a key whose id is free, whatever other keys there are. `None` if its machine is full.
pub(crate) fn add<S: State>(
    context: &mut ApplyContext<'_, S>,
    offer: &Offer<'_>,
) -> Result<Option<KeyRecord>, StateError> {
    let id = &offer.escrow.machine;
    if !capacity::reserve_slot(context, id)? {
        return Ok(None);
    }
    let machine = lookup::machine(context.state, id)?;
    let edit = AccessEdit::begin(context, id, machine.as_ref())?;
    keep(context, machine, offer, edit).map(Some)
}

/// The keys of the escrow's machine that have its secret.
pub(crate) fn keys_with_secret<S: State>(
    context: &ApplyContext<'_, S>,
    escrow: &Escrow,
) -> Result<Vec<KeyRecord>, StateError> {
    let same = copies::unarchived_on(context, &escrow.machine, escrow.fingerprint)?;
    same.iter().map(|row| context.state.required(&row.key_id.row_key())).collect()
}

/// The answer to an escrow that is sealed for another name of its machine. The domain in the name is stored
/// first, so that the node knows the machine when it seals again.
pub(crate) fn sealed_for_another_name<S: State>(
    context: &mut ApplyContext<'_, S>,
    offer: &Offer<'_>,
    is_known: bool,
) -> Result<Option<Reply>, StateError> {
    let name = &offer.escrow.machine;
    if (is_known && offer.domain.is_empty()) || machine::addressed(context, name, offer.domain)? == *name {
        return Ok(None);
    }
    let current = context.state.required::<KeyringRecord>(ONLY_ROW)?.current_key_version;
    Ok(Some(Reply::OldDataKey { current }))
}

/// Whether the key has already moved to another machine: two machines are being joined, and their keys move
/// in several steps.
fn is_moved<S: State>(
    context: &ApplyContext<'_, S>,
    stored: &KeyRecord,
    escrow: &Escrow,
) -> Result<bool, StateError> {
    if stored.machine == escrow.machine {
        return Ok(false);
    }
    let moved = Escrow { machine: stored.machine.clone(), ..escrow.clone() };
    Ok(differences(stored, &moved).is_empty()
        && names::duplicate_of(context.state, &escrow.machine)?.as_ref() == Some(&stored.machine))
}

/// Takes over what the escrow of a stored key adds: the device's own name for a volume that a directory had
/// named, or a key package. `None` if the escrow contradicts the key, or if the package would be lost, since it is
/// sealed for another name of the volume.
fn adopt<S: State>(
    context: &mut ApplyContext<'_, S>,
    stored: &KeyRecord,
    offer: &Offer<'_>,
) -> Result<Option<Reply>, ApplyError> {
    let escrow = offer.escrow;
    if !differences(stored, escrow).is_empty() {
        return Ok(None);
    }
    let names_better = stored.volume.is_of_directory() && !escrow.volume.is_of_directory();
    let brings_package = stored.sealed_package.is_none() && escrow.sealed_package.is_some();
    let loses_package = stored.sealed_package.is_some() && escrow.sealed_package.is_none();
    if brings_package && !names_better && stored.volume != escrow.volume {
        return Ok(None);
    }
    if !brings_package && (!names_better || loses_package) {
        return Ok(Some(already_escrowed(context, stored, offer)?));
    }
    if let Some(reply) = sealed_with_old_key(context, escrow)? {
        return Ok(Some(reply));
    }
    // Sealed for the new name of the volume. By its fingerprint the secret is the same.
    let key = KeyRecord {
        volume: escrow.volume.clone(),
        sealed: escrow.sealed.clone(),
        sealed_package: escrow.sealed_package.clone(),
        ..stored.clone()
    };
    context.state.put(&key);
    Ok(Some(already_escrowed(context, &key, offer)?))
}

/// Retires derived ids of `key`. A BitLocker key that came without its id is stored under a derived one,
/// which no locked screen shows. Once the same secret comes with its id, that one counts.
fn retire_derived_ids<S: State>(
    context: &mut ApplyContext<'_, S>,
    keys: &[MachineKey],
    key: &KeyRecord,
) -> Result<(), StateError> {
    let is_same = |row: &&MachineKey| row.fingerprint == key.fingerprint && row.key_id.is_derived();
    let same: Vec<&MachineKey> = keys.iter().filter(is_same).collect();
    if same.is_empty() || key.kind != SecretKind::BitlockerPassword {
        return Ok(());
    }
    for row in same {
        let MachineKeyState { key: old, history } = key_of(context.state, row.key_id)?;
        let loses_package = old.sealed_package.is_some() && key.sealed_package.is_none();
        if old.kind != key.kind
            || old.state.is_disputed_or_withdrawn()
            || history.replaced_by.is_some()
            || loses_package
        {
            continue;
        }
        if old.state == KeyState::Disclosed || history.disclosed_at.is_some() {
            context.state.put(&KeyRecord { state: KeyState::Disclosed, ..key.clone() });
            context.state.put(&KeyHistory { disclosed_at: history.disclosed_at, ..KeyHistory::none(key.id) });
        }
        context.state.put(&KeyHistory { retired_at: Some(context.at), replaced_by: Some(key.id), ..history });
        context.state.put(&KeyRecord { state: KeyState::Retired, ..old });
    }
    Ok(())
}

/// The answer to an escrow that is sealed under an old data key. It is not remembered, since the same request
/// comes again.
pub(crate) fn sealed_with_old_key<S: State>(
    context: &ApplyContext<'_, S>,
    escrow: &Escrow,
) -> Result<Option<Reply>, ApplyError> {
    let current = context.state.required::<KeyringRecord>(ONLY_ROW)?.current_key_version;
    let versions =
        [Some(&escrow.sealed), escrow.sealed_package.as_ref()].map(|sealed| sealed.map(|s| s.key_version));
    let mut versions = versions.into_iter().flatten();
    if versions.clone().all(|version| version == current) {
        return Ok(None);
    }
    if versions.any(|version| version > current) {
        // Nobody could open it.
        return Err(Invalid::new("sealed", format!("sealed with data key {current} at the most")).into());
    }
    Ok(Some(Reply::OldDataKey { current }))
}

/// The offer as a key that is stored now.
pub(crate) fn record_of<S: State>(context: &ApplyContext<'_, S>, offer: &Offer<'_>) -> KeyRecord {
    offer.escrow.to_record(offer.state, context.by(), context.at, context.position)
}

/// Writes a new key, and every row by which it is found.
fn keep<S: State>(
    context: &mut ApplyContext<'_, S>,
    machine: Option<MachineRecord>,
    offer: &Offer<'_>,
    mut edit: Option<AccessEdit>,
) -> Result<KeyRecord, StateError> {
    let (key, domain) = (record_of(context, offer), offer.domain);
    context.state.put_new(&key);
    context.state.put_new(&MachineKey {
        machine: key.machine.clone(),
        key_id: key.id,
        fingerprint: key.fingerprint,
    });
    note_origin(context, key.id, offer)?;
    if machine.is_none() && !domain.is_empty() {
        machine::note_domain(context, &key.machine, domain)?;
    }
    if let Some(edit) = &mut edit {
        // An imported key that comes again with its own id is no new secret.
        if let Some(machine) = machine.as_ref().filter(|_| !edit.access.devices.is_empty())
            && let Some(copy) = copies::unarchived_on(context, &key.machine, key.fingerprint)?
                .iter()
                .find(|row| row.key_id != key.id)
        {
            edit.note_resent_key(context, machine, &context.state.required(&copy.key_id.row_key())?)?;
        }
        edit.access.note_new_key(edit.device, &key);
        edit.access.life.restart_purge_wait(context.at);
    }
    note_machine(context, machine, &key, (offer, true), edit)?;
    Ok(key)
}

/// Stores when a key was made, unless that is known already and the offer does not overrule it.
fn note_origin<S: State>(
    context: &mut ApplyContext<'_, S>,
    key_id: KeyId,
    offer: &Offer<'_>,
) -> Result<(), StateError> {
    if let Some(made_at) = offer.made_at
        && (offer.notes.overrules || lookup::origin(context.state, key_id)?.is_none())
    {
        context.state.put(&KeyOrigin { key_id, made_at: made_at.min(context.at) });
    }
    Ok(())
}

/// Stores what an escrow says about the machine of `key`: the contact, and the user.
fn note_machine<S: State>(
    context: &mut ApplyContext<'_, S>,
    known: Option<MachineRecord>,
    key: &KeyRecord,
    (offer, has_new_key): (&Offer<'_>, bool),
    edit: Option<AccessEdit>,
) -> Result<(), StateError> {
    let (id, users, now) = (&key.machine, offer.escrow.user.as_slice(), context.at);
    let seen = users.iter().filter(|_| edit.is_none()).map(|user| (user.clone(), now)).collect();
    match (offer.import, &known) {
        (Some(_), _) => machine::note_machine(context, known, id, seen)?,
        (None, Some(_)) => {
            machine::note_contact(context, known, id, seen, lookup::last_report(context.state, id)?)?
        }
        (None, None) => machine::note_contact(context, known, id, seen, None)?,
    }
    let Some(mut edit) = edit else { return Ok(()) };
    if offer.import.is_some() {
        let made_at = offer.made_at.map(|made_at| made_at.min(now));
        imports::state_users(context, &mut edit, (users, offer.notes), (made_at, has_new_key))?;
    } else {
        if offer.is_of_device(context) {
            life::bring_back(context, &mut edit, false);
            edit.access.confirm(edit.device, key);
        }
        let AccessEdit { access, device, .. } = &mut edit;
        // An escrow names one user of perhaps several. It is the whole statement only of a device that sends no reports.
        if access.reporter.is_none() {
            access.note_omitted_users(*device, users);
        }
        users.iter().for_each(|user| access.note_user(*device, user, now, now));
        if access.is_authoritative(*device) {
            access.reopen(key.id);
        }
    }
    edit.finish(context)
}

/// Answers from the stored key. Only what is known of its machine moves on.
pub(crate) fn already_escrowed<S: State>(
    context: &mut ApplyContext<'_, S>,
    stored: &KeyRecord,
    offer: &Offer<'_>,
) -> Result<Reply, StateError> {
    note_origin(context, stored.id, offer)?;
    let machine = context.state.required(&stored.machine.row_key())?;
    let mut edit = AccessEdit::begin(context, &stored.machine, Some(&machine))?;
    if let Some(edit) = &mut edit {
        edit.note_resent_key(context, &machine, stored)?;
    }
    note_machine(context, Some(machine), stored, (offer, false), edit)?;
    Ok(Reply::Escrowed(escrowed(stored, true)))
}

pub(crate) fn escrowed(key: &KeyRecord, already_escrowed: bool) -> Escrowed {
    Escrowed {
        key_id: key.id,
        machine: key.machine.clone(),
        volume: key.volume.clone(),
        fingerprint: key.fingerprint,
        at: key.escrowed_at,
        position: key.position,
        already_escrowed,
        keys_left: None,
    }
}

/// Refuses an escrow that contradicts the stored key of its id, and records the attempt.
fn conflict<S: State>(
    context: &mut ApplyContext<'_, S>,
    stored: &KeyRecord,
    offer: &Offer<'_>,
) -> Result<Reply, ApplyError> {
    if let Some(reply) = requests::answered(context)? {
        return Ok(reply);
    }
    if let Some(reply) = sealed_with_old_key(context, offer.escrow)? {
        return Ok(reply);
    }
    let refusal = disputes::refuse(context, offer, stored, &in_words(&differences(stored, offer.escrow)))?;
    record_conflict(context, offer.escrow, refusal)
}

fn record_conflict<S: State>(
    context: &mut ApplyContext<'_, S>,
    escrow: &Escrow,
    refusal: Refusal,
) -> Result<Reply, ApplyError> {
    let event = AuditEvent::EscrowConflict { key_id: escrow.key_id, machine: escrow.machine.clone() };
    if !denials::record(context, event)? {
        return Err(refusal.into());
    }
    requests::remember(context, Reply::Refused(refusal))
}

/// The differing `fields`, for a refusal. If there are none, a package came for another name of the volume.
fn in_words(fields: &[&str]) -> String {
    if fields.is_empty() { "volume".to_owned() } else { fields.join(", ") }
}

/// The fields in which an escrow contradicts a stored key. The same secret under the same id is the same key whatever
/// its volume is called, and a package may come later.
fn differences(stored: &KeyRecord, escrow: &Escrow) -> Vec<&'static str> {
    let fields = [
        ("machine", stored.machine == escrow.machine),
        ("kind", stored.kind == escrow.kind),
        ("secret", stored.fingerprint == escrow.fingerprint),
        ("package", stored.sealed_package.is_none() || has_package(stored, escrow)),
    ];
    fields.into_iter().filter(|(_, same)| !same).map(|(field, _)| field).collect()
}

/// Whether acknowledging `offered` on the strength of `stored` loses nothing. A package has no fingerprint.
/// Each sealing gives other bytes, but of the same length. Without this check, a package that comes after its
/// password would be acknowledged and dropped.
pub(crate) fn covers(stored: Option<usize>, offered: Option<usize>) -> bool {
    offered.is_none() || stored == offered
}

/// Whether `key` has the package of `escrow`, if that has one.
pub(crate) fn has_package(key: &KeyRecord, escrow: &Escrow) -> bool {
    covers(package_bytes(&key.sealed_package), package_bytes(&escrow.sealed_package))
}

/// The key of the machine that the escrow names again under another id. Of several keys with the same secret
/// it is the first, so that a repeated escrow gets the same answer whatever was stored meanwhile. A key whose
/// derived id was replaced comes last.
fn same_key<S: State>(
    context: &ApplyContext<'_, S>,
    keys: &[MachineKey],
    escrow: &Escrow,
) -> Result<Option<KeyRecord>, StateError> {
    let is_of_volume = |volume: &VolumeId| volume.is_same(&escrow.volume) || volume.is_of_directory();
    let rank = |key: &KeyRecord| (key.state == KeyState::Retired, key.position);
    let mut first: Option<KeyRecord> = None;
    for row in keys.iter().filter(|row| row.fingerprint == escrow.fingerprint) {
        let key: KeyRecord = context.state.required(&row.key_id.row_key())?;
        let is_earlier = first.as_ref().is_none_or(|first| rank(&key) < rank(first));
        if is_earlier && has_package(&key, escrow) && key.kind == escrow.kind && is_of_volume(&key.volume) {
            first = Some(key);
        }
    }
    Ok(first)
}

pub(crate) fn check_size(field: &str, sealed: &Sealed) -> Result<(), Invalid> {
    let max = SECRET_MAX_BYTES + SEALED_OVERHEAD_MAX_BYTES;
    if (1..=max).contains(&sealed.ciphertext.len()) {
        return Ok(());
    }
    Err(Invalid::new(field, format!("1 to {max} bytes once sealed, not {}", sealed.ciphertext.len())))
}
