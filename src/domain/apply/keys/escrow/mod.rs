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
//! not activate it. Only the device's confirmation does (see [`rotation`](super::rotation)).

mod classify;
mod disputes;
mod execute;
mod store;

use strongroom_values::deposit::RowNotes;
use strongroom_values::ids::{Invalid, RequestId, Role, Timestamp};
use strongroom_values::key_state::KeyState;
use strongroom_values::refusal::Refusal;
use strongroom_values::sealed::Sealed;
use strongroom_values::secrets::SECRET_MAX_BYTES;

use self::classify::classify;
pub(crate) use self::classify::covers;
use self::execute::execute;
pub(crate) use self::execute::machine_is_full;
use crate::access::names::{domain_by, speaks_for};
use crate::apply::control::import_limit::ChangePermit;
use crate::apply::{ApplyContext, ApplyError};
use crate::command::{Escrow, Reply};
use crate::keys::KeyRecord;
use crate::policy::Operation;
use crate::reports::lookup;

/// Most bytes that sealing adds to a secret: the tag, and space for a header or for padding.
pub const SEALED_OVERHEAD_MAX_BYTES: usize = 64;
/// Most disputed keys that conflicts may add to a computer. A device that chose its own name is counted separately.
pub const DISPUTED_MAX: usize = 8;

/// A key that is offered for storage: the escrow, and what is known about its origin.
#[derive(Clone, Copy)]
pub(crate) struct Offer<'a> {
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

impl<'a> Offer<'a> {
    /// Whether the imported row names no computer, while `key` is stored under a real one. Such a row is no evidence
    /// that the key belongs to that computer.
    pub fn lacks_machine_for(&self, key: &KeyRecord) -> bool {
        self.escrow.machine.is_stand_in() && !key.machine.is_stand_in()
    }

    /// An escrow by a device or from a command line.
    pub fn direct(escrow: &'a Escrow, state: KeyState) -> Self {
        Self { escrow, state, import: None, domain: "", made_at: None, notes: RowNotes::default() }
    }

    /// Whether the escrow comes from the computer that has the disk.
    pub fn is_of_device(&self, context: &ApplyContext<'_>) -> bool {
        self.import.is_none()
            && (context.by().role == Role::Agent || context.command.source.device().is_some())
    }
}

/// Stores a key.
pub(crate) fn apply(context: &mut ApplyContext<'_>, offer: &Offer<'_>) -> Result<Reply, ApplyError> {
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
    let reply = execute(context, offer, case);
    // Count each changed key towards the importer's daily limit before looking at `reply`: a row may take a key out of
    // use, and then be refused.
    for (allowance, key) in allowances {
        if lookup::key(context.state, key.id)? != Some(key) {
            allowance.map(|allowance| allowance.use_up(context)).transpose()?;
        }
    }
    let reply = reply?;
    if let Reply::Escrowed(escrowed) = &reply {
        execute::note_sources(context, offer, escrowed)?;
    }
    Ok(reply)
}

/// Checks that the caller may escrow keys of this computer, and that the sizes are within bounds.
fn check(context: &ApplyContext<'_>, escrow: &Escrow) -> Result<(), ApplyError> {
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
