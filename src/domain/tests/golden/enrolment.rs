//! The commands of the script `enrolment`. `key=` numbers an enrolment key, and `pair=` the key pair of a device.

use goldenscript::ArgumentConsumer;
use strongroom_values::ids::EnrolmentKeyId;
use uuid::Uuid;

use super::{Outcome, optional, required};
use crate::computers::devices::enrolled::{EnrolmentScope, is_enrolled};
use crate::dispatch::Action;
use crate::enrolment::EnrolmentAction;
use crate::state::memory::Memory;

pub(super) fn create(args: &mut ArgumentConsumer<'_>) -> Outcome<Action> {
    let scope = match (optional(args, "machine")?, optional(args, "known")?) {
        (Some(machine), _) => EnrolmentScope::Machine(machine),
        (None, Some(true)) => EnrolmentScope::KnownMachines,
        (None, _) => EnrolmentScope::NewMachines,
    };
    let (devices, days) = (optional(args, "devices")?.unwrap_or(1), optional(args, "days")?.unwrap_or(1));
    Ok(Action::Enrolment(EnrolmentAction::CreateKey { id: key(args)?, scope, devices, days }))
}

pub(super) fn enrol(args: &mut ArgumentConsumer<'_>) -> Outcome<Action> {
    let (machine, public_key) = (required(args, "machine")?, [required(args, "pair")?; 32]);
    Ok(Action::Enrolment(EnrolmentAction::Enrol { enrolment_key: key(args)?, machine, public_key }))
}

pub(super) fn revoke(args: &mut ArgumentConsumer<'_>) -> Outcome<Action> {
    Ok(Action::Enrolment(match optional(args, "machine")? {
        Some(machine) => EnrolmentAction::RevokeDevice { machine },
        None => EnrolmentAction::RevokeKey {
            id: key(args)?,
            with_devices: optional(args, "devices")?.unwrap_or(false),
        },
    }))
}

pub(super) fn enrolled(state: &Memory, args: &mut ArgumentConsumer<'_>) -> Outcome {
    Ok(is_enrolled(state, &required(args, "machine")?, &[required(args, "pair")?; 32])?.to_string())
}

fn key(args: &mut ArgumentConsumer<'_>) -> Outcome<EnrolmentKeyId> {
    Ok(EnrolmentKeyId(Uuid::from_u128(required(args, "key")?)))
}
