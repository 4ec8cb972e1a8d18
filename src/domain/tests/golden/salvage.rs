//! Commands about keys that were lost.

use goldenscript::ArgumentConsumer;
use strongroom_values::ids::{KeyId, LogPosition};
use strongroom_values::key_state::KeyState;

use super::{Outcome, at, escrow, id, identity, optional, refused};
use crate::dispatch::Action;
use crate::escrow::Escrow;
use crate::keys::{KeyHistory, KeyRecord};
use crate::salvage::keys::{SalvageOutcome, SalvagedKey};

pub(super) fn salvage(args: &mut ArgumentConsumer<'_>, drawn: u128) -> Outcome<Action> {
    let Action::Escrow(Escrow {
        key_id,
        machine,
        volume,
        kind,
        sealed,
        sealed_package,
        fingerprint,
        user,
        ..
    }) = escrow(args, drawn)?
    else {
        return Err("not an escrow".into());
    };
    let seconds: u64 = optional(args, "kept")?.unwrap_or(1);
    let disclosed_at = optional(args, "seen")?.map(at);
    let replaced_by = id(args, "replaced-by")?.map(KeyId);
    let state = optional(args, "state")?.unwrap_or(KeyState::Active);
    let has_history = disclosed_at.is_some() || replaced_by.is_some();
    let retired_at = replaced_by.map(|_| at(seconds));
    Ok(Action::Salvage(vec![SalvagedKey {
        key: KeyRecord {
            id: key_id,
            machine,
            volume,
            kind,
            sealed,
            sealed_package,
            fingerprint,
            state,
            escrowed_at: at(seconds),
            escrowed_by: identity("importer/imp")?,
            position: LogPosition { term: 0, index: optional(args, "index")?.unwrap_or(seconds) },
        },
        history: has_history.then_some(KeyHistory { disclosed_at, retired_at, replaced_by }),
        seen: user.into_iter().map(|user| (user, at(seconds))).collect(),
        instead_of: id(args, "instead-of")?.map(KeyId),
    }]))
}

pub(super) fn describe(outcomes: &[SalvageOutcome]) -> String {
    let outcomes: Vec<String> = outcomes
        .iter()
        .map(|outcome| match outcome {
            SalvageOutcome::Kept => "kept again".to_owned(),
            SalvageOutcome::KnownBefore => "known before".to_owned(),
            SalvageOutcome::Differs => "differs".to_owned(),
            SalvageOutcome::Refused(refusal) => refused(refusal),
        })
        .collect();
    outcomes.join("\n")
}
