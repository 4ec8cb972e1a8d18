//! Stores a recovery key. `classify` compares the escrow with the stored keys and writes nothing. `execute` then
//! makes the changes.
//!
//! No secret is overwritten or turned away. A repeated escrow is answered from the stored key. An escrow that conflicts
//! with a stored key is stored under a separate id and audited, because a device or an importer is wrong about a key
//! that somebody may need.
//!
//! Keys are stored only if they are sealed under the current data key. A lagging node may seal with an older data key,
//! which a removed node also has, so the caller is told to seal the key again. The same happens if the node did not yet
//! know under which name the computer is stored.
//!
//! A key that a device is about to use is stored as pending, beside the key in use. Escrowing a pending key again does
//! not activate it. Only the device's confirmation does (see [`rotation`](crate::filing::rotation)).

mod claims;
mod classify;
mod disputes;
mod execute;
mod store;

use serde::{Deserialize, Serialize};
use strongroom_values::deposit::RowNotes;
use strongroom_values::ids::{
    Identity, Invalid, KeyId, LogPosition, MachineId, RequestId, Role, Timestamp, UserName, VolumeId,
};
use strongroom_values::key_state::KeyState;
use strongroom_values::refusal::Refusal;
use strongroom_values::sealed::{Fingerprint, Sealed};
use strongroom_values::secrets::{SECRET_MAX_BYTES, SecretKind};

use self::classify::classify;
pub(crate) use self::classify::covers;
use self::execute::execute;
pub(crate) use self::execute::machine_is_full;
use crate::callers::Operation;
use crate::computers;
use crate::computers::names::{domain_by, speaks_for};
use crate::context::requests::Retry;
use crate::context::{ApplyError, Context};
use crate::import_log::limit::ChangePermit;
use crate::keys::KeyRecord;

/// Most bytes that sealing adds to a secret: the tag, and space for a header or for padding.
pub const SEALED_OVERHEAD_MAX_BYTES: usize = 64;
/// Most disputed keys that conflicts may add to a computer. A device that chose its own name is counted separately.
pub const DISPUTED_MAX: usize = 8;

/// A key that is offered for storage: the escrow, and what is known about its origin.
#[derive(Clone, Copy)]
pub(crate) struct Offer<'a> {
    /// The request, which for a row of an import is not that of its command.
    pub request: RequestId,
    pub escrow: &'a Escrow,
    /// Active or pending.
    pub state: KeyState,
    /// The import that the escrow is part of. A direct escrow updates the computer's last contact; an import does not.
    pub import: Option<RequestId>,
    /// The computer's domain, if it is given separately from the name; otherwise empty.
    pub domain: &'a str,
    /// When the key was created, if the source has that date.
    pub made_at: Option<Timestamp>,
    /// The flags of the imported row.
    pub notes: RowNotes,
}

/// What has become of an escrow.
pub(crate) enum Outcome {
    /// The key is stored, now or since an earlier entry.
    Stored(Escrowed),
    /// Nothing has changed: the row may mean a rename, and comes again at the end of its import.
    Deferred,
}

impl<'a> Offer<'a> {
    fn retry(&self, by: &Identity) -> Retry {
        let escrow = self.escrow;
        Retry::new(self.request, by, |digest| {
            digest
                .number(if self.state == KeyState::Pending { 11 } else { 2 })
                .optional_text(escrow.key_id_given.then_some(escrow.key_id))
                .text(escrow.machine.as_str())
                .text(escrow.volume.as_str())
                .text(escrow.kind.as_str())
                .bytes(&escrow.fingerprint.0)
                .number(u64::from(escrow.sealed_package.is_some()))
                .optional_text(escrow.user.as_ref())
        })
    }

    /// Whether the imported row names no computer, while `key` is stored under a real one. Such a row is no evidence
    /// that the key belongs to that computer.
    pub fn lacks_machine_for(&self, key: &KeyRecord) -> bool {
        self.escrow.machine.is_stand_in() && !key.machine.is_stand_in()
    }

    /// An escrow by a device or from a command line.
    pub fn direct(request: RequestId, escrow: &'a Escrow, state: KeyState) -> Self {
        Self { request, escrow, state, import: None, domain: "", made_at: None, notes: RowNotes::default() }
    }

    /// Whether the escrow comes from the computer that has the disk.
    pub fn is_of_device(&self, context: &Context<'_>) -> bool {
        self.import.is_none() && (context.by().role == Role::Agent || context.source.device().is_some())
    }
}

/// A recovery key to store.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Escrow {
    /// The id to store it under if it is new.
    pub key_id: KeyId,
    /// Whether the caller named the id. If not, a key of the same machine, volume, kind and fingerprint
    /// counts as the same key, so that repeating a command line does not store it twice.
    pub key_id_given: bool,
    /// The machine it belongs to.
    pub machine: MachineId,
    /// The volume it unlocks.
    pub volume: VolumeId,
    /// The kind of secret.
    pub kind: SecretKind,
    /// The secret.
    pub sealed: Sealed,
    /// A BitLocker key package, if any.
    pub sealed_package: Option<Sealed>,
    /// Keyed hash of the secret.
    pub fingerprint: Fingerprint,
    /// A user of the machine, if known.
    pub user: Option<UserName>,
}

impl Escrow {
    /// The key as it is stored if `by` escrows it at the time `at`, in the log entry at `position`.
    pub fn to_record(
        &self,
        state: KeyState,
        by: &Identity,
        at: Timestamp,
        position: LogPosition,
    ) -> KeyRecord {
        KeyRecord {
            id: self.key_id,
            machine: self.machine.clone(),
            volume: self.volume.clone(),
            kind: self.kind,
            sealed: self.sealed.clone(),
            sealed_package: self.sealed_package.clone(),
            fingerprint: self.fingerprint,
            state,
            escrowed_at: at,
            escrowed_by: by.clone(),
            position,
        }
    }
}

/// A stored key, as its receipt certifies it.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Escrowed {
    /// Its id. For a key that was escrowed before, the id it was first stored under.
    pub key_id: KeyId,
    /// Its machine.
    pub machine: MachineId,
    /// Its volume.
    pub volume: VolumeId,
    /// Keyed hash of the secret.
    pub fingerprint: Fingerprint,
    /// When it was first stored.
    pub at: Timestamp,
    /// The log entry that first stored it.
    pub position: LogPosition,
    /// Whether it was stored before this command.
    pub already_escrowed: bool,
}

/// Stores a key.
pub(crate) fn apply(context: &mut Context<'_>, offer: &Offer<'_>) -> Result<Outcome, ApplyError> {
    check(context, offer.escrow)?;
    let mut offer = Offer { domain: domain_by(context.by(), offer.domain), ..*offer };
    let mut allowances = Vec::new();
    for key in disputes::overruled_by(context, &offer)? {
        let description = format!("key {} gives way to one of {}", key.id, offer.escrow.machine);
        allowances.push((ChangePermit::for_other(context, &key.machine, description)?, key));
    }
    // If a change must wait for approval, the row overrules nothing, and is stored as disputed like any other conflict.
    offer.notes.overrules &= allowances.iter().all(|(allowance, _)| allowance.is_some());
    let offer = &offer;
    let case = classify(context, offer)?;
    let outcome = execute(context, offer, case);
    // Count each changed key towards the importer's daily limit before looking at `outcome`: a row may take a key out of
    // use, and then be refused.
    for (allowance, key) in allowances {
        if computers::key(context.state, key.id)? != Some(key) {
            allowance.map(|allowance| allowance.use_up(context)).transpose()?;
        }
    }
    let outcome = outcome?;
    if let Outcome::Stored(escrowed) = &outcome {
        execute::note_sources(context, offer, escrowed)?;
    }
    Ok(outcome)
}

/// Checks that the caller may escrow keys of this computer, and that the sizes are within bounds.
fn check(context: &Context<'_>, escrow: &Escrow) -> Result<(), ApplyError> {
    if !speaks_for(context.state, context.by(), Operation::Escrow, &escrow.machine)? {
        let why = format!(
            "{} may not escrow keys of computer {}. An agent can act only for the computer that it is \
             enrolled as: check the computer's name",
            context.by(),
            escrow.machine
        );
        return Err(Refusal::Denied(why).into());
    }
    check_size("secret", &escrow.sealed)?;
    if let Some(package) = &escrow.sealed_package {
        check_size("package", package)?;
    }
    Ok(())
}

pub(crate) fn check_size(field: &str, sealed: &Sealed) -> Result<(), Invalid> {
    let max = SECRET_MAX_BYTES + SEALED_OVERHEAD_MAX_BYTES;
    if (1..=max).contains(&sealed.ciphertext.len()) {
        return Ok(());
    }
    Err(Invalid::new(
        field,
        format!(
            "The key is empty or too large ({} bytes when encrypted; the limit is {max}), so it was not stored. \
         Check that you sent only the recovery key.",
            sealed.ciphertext.len()
        ),
    ))
}
