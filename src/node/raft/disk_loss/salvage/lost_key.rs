//! The steps by which a lost key comes back, wherever it was found: find its place, seal it again, propose it.

use strongroom_domain::apply::{missing, package_bytes};
use strongroom_domain::command::{Action, Reply, SalvageOutcome, SalvagedKey};
use strongroom_domain::filing::KeyPlace;
use strongroom_domain::ids::KeyId;
use strongroom_domain::names::sealed_for;
use strongroom_domain::records::KeyRecord;
use strongroom_domain::state::{Rows, StateError};

use crate::raft::consensus::Consensus;
use crate::raft::error::NodeError;
use crate::raft::unexpected;
use crate::seal::{Keyring, Resealed, SealError};

/// The place that `key` gets in `rows`; `None` if they have its secret. Its id is a new one if they have another
/// secret under the old one.
pub(in crate::raft) fn place_in<R: Rows>(rows: &R, key: &KeyRecord) -> Result<Option<KeyPlace>, StateError> {
    let Some(key_id) = missing(rows, key.id, &key.fingerprint, package_bytes(&key.sealed_package))? else {
        return Ok(None);
    };
    Ok(Some(KeyPlace { key_id, machine: sealed_for(rows, &key.machine, "")?, ..key.place() }))
}

/// Opens `found` with the keyring `old`, and seals it with `current` for `place`.
pub(in crate::raft) fn seal_again(
    found: &SalvagedKey,
    place: &KeyPlace,
    old: &Keyring,
    current: &Keyring,
) -> Result<SalvagedKey, SealError> {
    let Resealed { sealed, sealed_package } = current.seal_for(old, &found.key, place)?;
    let SalvagedKey { key, history, seen, .. } = found.clone();
    let instead_of = (place.key_id != key.id).then_some(key.id);
    let key = KeyRecord { id: place.key_id, machine: place.machine.clone(), sealed, sealed_package, ..key };
    Ok(SalvagedKey { key, history, seen, instead_of })
}

/// Commits `keys`, and returns the outcome of each. `None` if they must be sealed again, because the data key or the
/// name of a machine has changed meanwhile.
pub(in crate::raft) async fn propose(
    consensus: &Consensus,
    keys: Vec<SalvagedKey>,
) -> Result<Option<Vec<(KeyId, SalvageOutcome)>>, NodeError> {
    let ids: Vec<KeyId> = keys.iter().map(|salvaged| salvaged.key.id).collect();
    let committed = consensus.propose(&consensus.own_command(Action::Salvage(keys))).await?;
    // The next comparison must find these keys in the replica.
    consensus.wait_applied(committed.position.index).await?;
    match committed.reply {
        Reply::Salvaged(outcomes) => Ok(Some(ids.into_iter().zip(outcomes).collect())),
        Reply::OldDataKey { .. } => Ok(None),
        other => Err(unexpected(other)),
    }
}
