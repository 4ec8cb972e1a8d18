//! Key rotation on a device: which keys the device must replace, and its confirmation that it uses a new one.

use strongroom_domain::callers::Operation;
use strongroom_domain::computers::keys::owed;
use strongroom_domain::computers::reported::contact::is_contact_due;
use strongroom_domain::computers::reported::facts::{RECOVERY_KEYS_MAX, VOLUMES_MAX};
use strongroom_domain::dispatch::{Action, Command, Reply};
use strongroom_domain::filing::rotation::ConfirmKey;
use strongroom_domain::keys::KeyRecord;
use strongroom_domain::keys::sealer::NoSealer;
use strongroom_domain::state::StateError;
use strongroom_domain::{audit, computers};
use strongroom_protocol::proto::{
    ConfirmKeyRequest, ConfirmKeyResponse, Consistency, KeyInUse, RotationKey, RotationRequest,
    RotationResponse, ShowKeyStatesRequest,
};
use strongroom_store::transaction::Transaction;
use strongroom_store::view::View;
use strongroom_values::ids::{Invalid, KeyId, Timestamp};
use strongroom_values::key_state::KeyState;

use super::authz::Caller;
use super::error::unexpected;
use super::{Service, ServiceError, wire};
use crate::raft::{Committed, NodeError};

/// Most keys that a device asks about: as many as its report can list.
const NAMED_KEYS_MAX: usize = VOLUMES_MAX * RECOVERY_KEYS_MAX;

impl Service {
    /// The rotations that a machine owes, as this replica knows. It answers without a quorum too: a device
    /// that learns late of a rotation it owes is worse off than one that hears of a rotation it has just
    /// done.
    pub async fn rotation(
        &self,
        caller: &Caller,
        request: RotationRequest,
    ) -> Result<RotationResponse, ServiceError> {
        self.rotation_with(caller, request, &[]).await
    }

    /// As [`Service::rotation`], and also the named keys if the machine has them.
    pub async fn show_key_states(
        &self,
        caller: &Caller,
        request: ShowKeyStatesRequest,
    ) -> Result<RotationResponse, ServiceError> {
        let ShowKeyStatesRequest { machine, key_ids } = request;
        self.rotation_with(caller, RotationRequest { machine, min_index: 0 }, &key_ids).await
    }

    pub(crate) async fn rotation_with(
        &self,
        caller: &Caller,
        request: RotationRequest,
        named: &[String],
    ) -> Result<RotationResponse, ServiceError> {
        self.authorize(caller, Operation::Escrow)?;
        if named.len() > NAMED_KEYS_MAX {
            return Err(Invalid::new(
                "key_ids",
                format!("The list is too long. Send at most {NAMED_KEYS_MAX} key IDs in one request."),
            )
            .into());
        }
        let named = named.iter().map(|id| id.parse()).collect::<Result<Vec<KeyId>, _>>()?;
        let RotationRequest { machine, min_index } = request;
        let machine = self.known_machine(&machine)?;
        self.check_speaks_for(caller, Operation::Escrow, &machine)?;
        self.node.wait_applied(min_index).await?;
        self.node.cluster()?.ok_or(NodeError::NoCluster)?;
        // Before the rows are read, so that they are at least as fresh.
        let freshness = wire::freshness(&self.node, "local");
        let standing = self.node.read_briefly(move |node| {
            let view = &node.view()?;
            let Some(machine) = computers::machine(view, &machine)? else { return Ok(None) };
            Ok(Some(owed::status_with(view, &machine, &named)?))
        });
        let (owed_since, keys) =
            standing.await?.map_or((None, Vec::new()), |standing| (standing.owed_since, standing.keys));
        let keys = keys.into_iter().map(|(key, owes_since)| RotationKey {
            key_id: key.id.to_string(),
            volume: key.volume.to_string(),
            kind: key.kind.to_string(),
            state: key.state.to_string(),
            escrowed_at_ms: key.escrowed_at.0,
            owes_since_ms: owes_since.map(|since| since.0),
        });
        Ok(RotationResponse {
            owed_since_ms: owed_since.map(|since| since.0),
            keys: keys.collect(),
            freshness: Some(freshness),
        })
    }

    /// Records that a device now uses a key.
    pub async fn confirm_key(
        &self,
        caller: &Caller,
        request: ConfirmKeyRequest,
    ) -> Result<ConfirmKeyResponse, ServiceError> {
        self.authorize(caller, Operation::Escrow)?;
        let ConfirmKeyRequest { request_id, machine, key_id } = request;
        let machine = self.known_machine(&machine)?;
        self.check_speaks_for(caller, Operation::Escrow, &machine)?;
        let key_id = key_id.parse::<KeyId>()?;
        let action = Action::ConfirmKey(ConfirmKey { machine, key_id });
        let command = caller.command(wire::request_id(&request_id)?, action);
        let repeated = self.repeated_confirmation(&command, key_id).await?;
        let is_repeated = repeated.is_some();
        let Committed { position, reply, .. } = match repeated {
            Some(repeated) => repeated,
            None => self.commit(&command).await?,
        };
        let confirmed = match reply {
            Reply::KeyConfirmed(confirmed) => confirmed,
            other => return Err(unexpected(&other)),
        };
        if !is_repeated {
            tracing::info!(%key_id, replaced = confirmed.replaced.len(), "a device confirmed its key");
        }
        Ok(ConfirmKeyResponse {
            key_id: confirmed.key_id.to_string(),
            state: confirmed.state.to_string(),
            replaced: confirmed.replaced.iter().map(ToString::to_string).collect(),
            owed_since_ms: confirmed.rotation_owed_since.map(|since| since.0),
            index: position.index,
        })
    }

    /// The states of `keys`, if a device has nothing to do about these or any other key of `machine`. It changes nothing,
    /// and is as fresh as this replica.
    pub(super) async fn settled_keys(
        &self,
        caller: &Caller,
        machine: &str,
        keys: Vec<KeyInUse>,
    ) -> Result<Option<RotationResponse>, ServiceError> {
        if keys.len() > VOLUMES_MAX {
            return Err(Invalid::new(
                "keys",
                format!("The list is too long. Send at most {VOLUMES_MAX} keys in one request."),
            )
            .into());
        }
        let named = Vec::from_iter(keys.iter().map(|key| key.key_id.clone()));
        let request = RotationRequest { machine: machine.to_owned(), min_index: 0 };
        let states = self.rotation_with(caller, request, &named).await?;
        if !states.keys.iter().all(|key| named.contains(&key.key_id) && key.owes_since_ms.is_none()) {
            return Ok(None);
        }
        let machine = self.known_machine(machine)?;
        for KeyInUse { key_id, fingerprint } in keys {
            let key_id = key_id.parse::<KeyId>()?;
            let command =
                caller.bulk_command(Action::ConfirmKey(ConfirmKey { machine: machine.clone(), key_id }));
            let machine = machine.clone();
            let is_settled = self.node.read_briefly(move |node| {
                let view = node.view()?;
                let is_same = computers::key(&view, key_id)?.is_some_and(|key| {
                    key.state == KeyState::Active && key.fingerprint.0[..] == fingerprint[..]
                });
                // The cluster may need the secret again, as after a salvage or a move of the key.
                let needs_proof = computers::access(&view, &machine)?
                    .is_some_and(|access| access.is_new_proof(command.source.device(), key_id));
                Ok(is_same && !needs_proof && rehearse(view, &command)?.is_some())
            });
            if !is_settled.await? {
                return Ok(None);
            }
        }
        Ok(Some(states))
    }

    /// The answer to a confirmation that says nothing new, as an agent sends in many rounds. It takes a quorum read
    /// instead of a log entry: a replica that is cut off would never tell the device that its key was seen.
    async fn repeated_confirmation(
        &self,
        command: &Command,
        key_id: KeyId,
    ) -> Result<Option<Committed>, ServiceError> {
        let at = command.at;
        if !self.node.read_briefly(move |node| Ok(may_be_repeated(&node.view()?, key_id, at)?)).await? {
            return Ok(None);
        }
        self.fresh(Consistency::Quorum.into()).await?;
        let command = command.clone();
        Ok(self.node.read_briefly(move |node| Ok(rehearse(node.view()?, &command)?)).await?)
    }
}

/// Whether a confirmation at the time `at` may do without a log entry: its key is in use, and no contact is due. A
/// replica that lags has an earlier contact, and so errs towards an entry.
fn may_be_repeated(view: &View, key_id: KeyId, at: Timestamp) -> Result<bool, StateError> {
    let is_in_use = |key: &KeyRecord| matches!(key.state, KeyState::Active | KeyState::Disclosed);
    let Some(key) = computers::key(view, key_id)?.filter(is_in_use) else { return Ok(false) };
    Ok(!is_contact_due(computers::last_contact(view, &key.machine)?.map(|last| last.at), at))
}

/// Applies a confirmation to a copy of the state. `None` if it has to be committed: it is refused, or changes a key,
/// which always leaves an audit record.
fn rehearse(view: View, command: &Command) -> Result<Option<Committed>, StateError> {
    let (position, audited) = (view.position().unwrap_or_default(), audit::heads(&view)?.audit);
    let mut copy = Transaction::over(view);
    let answer = command.apply(&mut copy, position, &NoSealer)?;
    let is_repeated = matches!(answer.reply, Reply::KeyConfirmed(_)) && audit::heads(&copy)?.audit == audited;
    Ok(is_repeated.then_some((position, answer).into()))
}
