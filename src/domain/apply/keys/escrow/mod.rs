//! Storing a recovery key: [`classify`] says which case an escrow is, and writes nothing. [`execute`] carries that out.
//!
//! No secret is overwritten or turned away. An escrow of the same key is answered from the stored one. An escrow that
//! contradicts it is kept under an id of its own, and leaves an audit record: a device or an importer is wrong about a key
//! that somebody may need.
//!
//! Stored keys are sealed under the current data key. A node that lags may seal with an older one, which a
//! removed node has too. Such an escrow is not stored: the caller is told to seal it again. The same holds if
//! the node did not know yet under which name the machine is stored.
//!
//! A key that a device is about to use is stored as pending, beside the key in use. An escrow of a stored key
//! never changes its state. Only the device's confirmation does (`rotation.rs`).

mod classify;
mod disputes;
mod earlier;
mod execute;
mod store;

use self::classify::classify;
pub(crate) use self::classify::covers;
use self::execute::execute;
pub(crate) use self::execute::machine_is_full;
use crate::access::names::{domain_by, speaks_for};
use crate::apply::control::leave::Leave;
use crate::apply::{ApplyContext, ApplyError};
use crate::command::filing::RowNotes;
use crate::command::{Escrow, Reply};
use crate::keys::KeyRecord;
use crate::keys::KeyState;
use crate::legacy;
use crate::policy::Operation;
use crate::reports::lookup;
use crate::state::State;
use crate::values::digest::Canonical;
use crate::values::ids::{Invalid, KeyId, MachineId, RequestId, Role, Timestamp, VolumeId};
use crate::values::refusal::Refusal;
use crate::values::sealed::{Fingerprint, Sealed};
use crate::values::secrets::{SECRET_MAX_BYTES, SecretKind};

/// Most bytes that sealing adds to a secret: the tag, and space for a header or for padding.
pub const SEALED_OVERHEAD_MAX_BYTES: usize = 64;
/// Most disputed keys of a machine that conflicts may add. A device that chose its name has a count of its own.
pub const DISPUTED_MAX: usize = 8;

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
    /// The import that it is part of. A direct escrow updates the last contact; an import does not.
    pub import: Option<RequestId>,
    /// The domain of the machine, if it is given apart from the name; otherwise empty.
    pub domain: &'a str,
    /// When the key was made, if its source says so.
    pub made_at: Option<Timestamp>,
    /// What its import says beside it.
    pub notes: RowNotes,
}

impl<'a> Offer<'a> {
    /// Whether its row has no machine, and so does not speak for the one that `key` has.
    pub fn only_follows(&self, key: &KeyRecord) -> bool {
        self.escrow.machine.is_stand_in() && !key.machine.is_stand_in()
    }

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
    let mut offer = Offer { domain: domain_by(context.by(), offer.domain), ..*offer };
    let mut leaves = Vec::new();
    for key in disputes::overruled_by(context, &offer)? {
        let what = format!("key {} gives way to one of {}", key.id, offer.escrow.machine);
        leaves.push((Leave::for_other(context, &key.machine, what)?, key));
    }
    // The row is then kept aside, as any other that contradicts a key.
    offer.notes.overrules &= leaves.iter().all(|(leave, _)| leave.is_some());
    let offer = &offer;
    let case = classify(context, offer)?;
    let reply = execute(context, offer, case);
    // A row may take a key out of use, and then be refused.
    for (leave, key) in leaves {
        if lookup::key(context.state, key.id)? != Some(key) {
            leave.map(|leave| leave.use_up(context)).transpose()?;
        }
    }
    let reply = reply?;
    if let Reply::Escrowed(kept) = &reply {
        execute::note_sources(context, offer, kept)?;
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

pub(crate) fn check_size(field: &str, sealed: &Sealed) -> Result<(), Invalid> {
    let max = SECRET_MAX_BYTES + SEALED_OVERHEAD_MAX_BYTES;
    if (1..=max).contains(&sealed.ciphertext.len()) {
        return Ok(());
    }
    Err(Invalid::new(field, format!("1 to {max} bytes once sealed, not {}", sealed.ciphertext.len())))
}
