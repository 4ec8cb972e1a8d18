//! Proof that the cluster has the secrets of a file, before the system that made the file is switched off.

use strongroom_domain::computers::keys::in_use;
use strongroom_domain::computers::names::resolve;
use strongroom_domain::computers::{self, Access};
use strongroom_domain::keys::KeyRecord;
use strongroom_domain::keys::sources::{KeySources, SecretRecord};
use strongroom_domain::state::{Rows, StateError};
use strongroom_protocol::proto::{EscrowRequest, VerifiedKey, VerifyKeysResponse};
use strongroom_values::deposit::ImportedDeposit;
use strongroom_values::ids::{KeyId, MachineId};
use strongroom_values::secrets::SecretKind;

use crate::raft::{NodeError, on_own_thread};
use crate::seal::{Keyring, Part, context_of};
use crate::service::escrow_many::RECORDS_PER_MESSAGE_MAX;
use crate::service::{Service, ServiceError, wire};

impl Service {
    pub(super) async fn verify(
        &self,
        records: Vec<EscrowRequest>,
    ) -> Result<VerifyKeysResponse, ServiceError> {
        wire::check_count("records", records.len(), RECORDS_PER_MESSAGE_MAX)?;
        let node = self.node.clone();
        let answers = on_own_thread(move || {
            let view = node.view()?;
            let keyring = node.keyring_in(&view)?;
            let answer = |record| match wire::deposit(record) {
                Ok((_, key)) => verify_one(&view, &keyring, &key),
                Err(invalid) => Ok(missing(invalid.to_string())),
            };
            Ok::<_, NodeError>(records.into_iter().map(answer).collect::<Result<_, _>>()?)
        });
        Ok(VerifyKeysResponse { answers: answers.await? })
    }
}

fn missing(remark: String) -> VerifiedKey {
    VerifiedKey { is_there: false, remark, is_retired: false }
}

fn verify_one(
    rows: &dyn Rows,
    keyring: &Keyring,
    imported: &ImportedDeposit,
) -> Result<VerifiedKey, StateError> {
    let deposit = &imported.deposit;
    let secret = SecretRecord::read(rows, keyring.fingerprint(&deposit.secret))?;
    let machine = resolve(rows, &deposit.machine, &imported.machine_domain)?.id();
    let mut copies = Vec::new();
    // A secret with very many copies may not list this one.
    for id in deposit.key_id.into_iter().chain(secret.keys.iter().copied()) {
        let Some(key) = computers::key(rows, id)?.filter(|key| key.fingerprint == secret.fingerprint) else {
            continue;
        };
        let is_meant = match deposit.key_id {
            Some(wanted) => id == wanted || KeySources::read(rows, id)?.stands_for == Some(wanted),
            // Or this call would tell whether any machine has a guessed passphrase.
            None => {
                key.machine == machine || key.machine.is_stand_in() || deposit.kind != SecretKind::Generic
            }
        };
        copies.extend(is_meant.then_some(key));
    }
    let has_package = |key: &KeyRecord| {
        let stored = key
            .sealed_package
            .as_ref()
            .map(|sealed| keyring.open_sealed(&context_of(key, Part::Package), sealed));
        deposit
            .package
            .as_ref()
            .is_none_or(|package| matches!(stored, Some(Ok(own)) if own.expose() == package.expose()))
    };
    let Some(key) = copies
        .into_iter()
        .min_by_key(|key| (!has_package(key), key.state.is_disputed_or_withdrawn(), key.machine != machine))
    else {
        return Ok(missing(why_absent(rows, deposit.key_id, &secret)?.to_owned()));
    };
    let id = key.id;
    Ok(if keyring.check_kept(&key).is_err() {
        missing(format!(
            "key {id} is stored, but this node cannot decrypt it. To check the other nodes, run \
             `strongroom custody {id}`"
        ))
    } else if !has_package(&key) {
        missing(format!("key {id} is stored, but without this BitLocker key package"))
    } else {
        let remark = match () {
            () if key.state.is_disputed_or_withdrawn() => {
                format!("the key is stored as {id} for computer {}, but is {}", key.machine, key.state)
            }
            () if key.machine != machine && deposit.machine != MachineId::none() => {
                format!("the key is stored for computer {}", key.machine)
            }
            () if key.machine.has_host_of(&deposit.machine)
                && Access::read(rows, &key.machine)?.awaits_import(&key) =>
            {
                "it is withheld until it is imported again".to_owned()
            }
            () => String::new(),
        };
        let is_covered = |access: Access| in_use::is_covered(rows, &access.life, id);
        let is_retired = computers::access(rows, &key.machine)?.map_or(Ok(false), is_covered)?;
        VerifiedKey { is_there: true, remark, is_retired }
    })
}

fn why_absent(rows: &dyn Rows, id: Option<KeyId>, secret: &SecretRecord) -> Result<&'static str, StateError> {
    Ok(match id.map(|id| computers::key(rows, id)).transpose()?.flatten() {
        Some(_) => "a different key is stored under this key ID",
        None if secret.is_purged() && id.is_some_and(|id| secret.former_ids.contains(&id)) => {
            "this key was purged"
        }
        None => "this key is not stored",
    })
}
