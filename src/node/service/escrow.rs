//! Escrow of single keys. Plaintext never leaves the node that receives it: the node seals a key before it
//! forwards or replicates it.

use strongroom_domain::callers::Operation;
use strongroom_domain::callers::denial::Denial;
use strongroom_domain::computers;
use strongroom_domain::computers::names::domain_by;
use strongroom_domain::dispatch::{Action, Reply};
use strongroom_domain::escrow::{Escrow, Escrowed};
use strongroom_protocol::proto::{
    self, EscrowRequest, EscrowResponse, ImportMachinesRequest, ImportMachinesResponse, SalvageRequest,
    SalvageResponse,
};
use strongroom_protocol::signed::Signed;
use strongroom_protocol::signed::receipt::EscrowStatement;
use strongroom_values::deposit::{Deposit, ImportedDeposit};
use strongroom_values::ids::{KeyId, MachineId, RequestId};
use tokio::time::{Instant, timeout_at};

use super::authz::Caller;
use super::error::unexpected;
use super::machines::waiting_users;
use super::{ErrorKind, Service, ServiceError, wire};
use crate::metrics::EscrowOutcome;
use crate::raft::leader::PROPOSE_TIMEOUT;
use crate::raft::{Committed, NodeError};
use crate::seal::{Keyring, Part, SealContext};

/// How often one secret is sealed: a second time if the data key was rotated meanwhile, which is rare, and
/// once more if its machine turns out to have another name.
pub(super) const SEALINGS_MAX: usize = 4;

impl Service {
    /// Stores a key, and returns its receipt.
    pub async fn escrow(
        &self,
        caller: &Caller,
        request: EscrowRequest,
    ) -> Result<EscrowResponse, ServiceError> {
        let answer = self.unless_removed(self.escrow_one(caller, request)).await;
        self.node.options().metrics.escrows.count(match &answer {
            Ok((receipt, _)) if receipt.already_escrowed => EscrowOutcome::AlreadyKept,
            Ok(_) => EscrowOutcome::Kept,
            Err(error) => failure_outcome(error.kind()),
        });
        let (receipt, denial) = answer?;
        Ok(EscrowResponse { receipt: Some(receipt), waiting_users: denial.map(waiting_users) })
    }

    /// Stores machines and their users. Each machine is answered separately.
    pub async fn import_machines(
        &self,
        caller: &Caller,
        request: ImportMachinesRequest,
    ) -> Result<ImportMachinesResponse, ServiceError> {
        self.unless_removed(self.store_machines(caller, request)).await
    }

    /// Stores keys that the cluster has lost.
    pub async fn salvage(
        &self,
        caller: &Caller,
        request: SalvageRequest,
    ) -> Result<SalvageResponse, ServiceError> {
        self.unless_removed(self.restore_lost_keys(caller, request)).await
    }
}

/// The metric label for an escrow that failed with an error of this `kind`.
pub(super) fn failure_outcome(kind: ErrorKind) -> EscrowOutcome {
    match kind {
        ErrorKind::AlreadyExists => EscrowOutcome::Conflict,
        ErrorKind::InvalidArgument => EscrowOutcome::Invalid,
        ErrorKind::PermissionDenied | ErrorKind::Unauthenticated => EscrowOutcome::Denied,
        ErrorKind::ResourceExhausted | ErrorKind::Unavailable => EscrowOutcome::Unavailable,
        _ => EscrowOutcome::Failed,
    }
}

impl Service {
    /// Returns the receipt, and the reason if the user was left out.
    async fn escrow_one(
        &self,
        caller: &Caller,
        request: EscrowRequest,
    ) -> Result<(proto::Receipt, Option<Denial>), ServiceError> {
        self.authorize(caller, Operation::Escrow)?;
        let accepts_proof = request.accepts_proof;
        let (request, ImportedDeposit { deposit, .. }) = wire::deposit(request)?;
        let Committed { reply, denial, .. } = self.seal_and_commit(request, deposit, caller).await?;
        match reply {
            Reply::Escrowed(escrowed) => {
                let Escrowed { key_id, position, already_escrowed, .. } = &escrowed;
                tracing::debug!(%key_id, index = position.index, already_escrowed, "escrowed");
                Ok((self.sign_receipt(&escrowed, accepts_proof).await?, denial))
            }
            other => Err(unexpected(&other)),
        }
    }

    /// Seals a key and commits it. Seals it again if the data key was rotated since this replica's keyring,
    /// or if the machine is now known by another name. All of that takes no longer than one proposal may, so
    /// that the caller gets an answer.
    async fn seal_and_commit(
        &self,
        request: RequestId,
        mut deposit: Deposit,
        caller: &Caller,
    ) -> Result<Committed, ServiceError> {
        let deadline = Instant::now() + PROPOSE_TIMEOUT;
        for _ in 0..SEALINGS_MAX {
            let machine = self.resolve_machine(&deposit.machine, domain_by(&caller.identity, ""))?;
            self.check_speaks_for(caller, Operation::Escrow, &machine)?;
            self.use_stored_volume_name(&mut deposit, &machine)?;
            let keyring = self.node.keyring()?;
            let escrow = seal(&keyring, &deposit, &machine, None)?;
            let action = if deposit.pending { Action::EscrowPending(escrow) } else { Action::Escrow(escrow) };
            let command = caller.command(request, action);
            let committed = self.commit_to_end(&command, Some(deadline)).await?;
            let Reply::OldDataKey { current } = committed.reply else { return Ok(committed) };
            let position = committed.position;
            self.node.options().metrics.sealed_again.inc();
            tracing::debug!(index = position.index, current, "sealed with an outdated state: sealing again");
            self.wait_for_keyring(position.index, deadline).await?;
        }
        Err(NodeError::Overloaded {
            what: "attempts to encrypt a key while the cluster's data kept changing",
            limit: SEALINGS_MAX,
        }
        .into())
    }

    /// Gives the volume of a key package the name that the stored key has. A package is sealed for that name,
    /// and a directory names the same volume differently.
    pub(super) fn use_stored_volume_name(
        &self,
        deposit: &mut Deposit,
        machine: &MachineId,
    ) -> Result<(), NodeError> {
        let (Some(_), Some(key_id)) = (&deposit.package, deposit.key_id) else { return Ok(()) };
        let stored = computers::key(&self.node.view()?, key_id)?.filter(|key| key.machine == *machine);
        if let Some(key) = stored
            && (deposit.volume.is_of_directory() || deposit.volume.is_same(&key.volume))
            && !deposit.volume.is_more_exact_than(&key.volume)
        {
            deposit.volume = key.volume;
        }
        Ok(())
    }

    /// Waits until this replica has applied the entry at `index`, and with it the keyring that was current
    /// there.
    pub(super) async fn wait_for_keyring(&self, index: u64, deadline: Instant) -> Result<(), NodeError> {
        let behind = || NodeError::Behind { applied: self.node.applied(), wanted: index };
        timeout_at(deadline, self.node.wait_applied(index)).await.unwrap_or_else(|_| Err(behind()))
    }

    async fn sign_receipt(
        &self,
        escrowed: &Escrowed,
        accepts_proof: bool,
    ) -> Result<proto::Receipt, ServiceError> {
        let cluster = self.node.cluster()?.ok_or(NodeError::NoCluster)?;
        let node = self.tls.identity();
        let statement = EscrowStatement {
            cluster: cluster.id,
            cluster_name: node.cluster.clone(),
            term: escrowed.position.term,
            index: escrowed.position.index,
            machine: escrowed.machine.clone(),
            volume: escrowed.volume.clone(),
            key_id: escrowed.key_id,
            fingerprint: escrowed.fingerprint,
            at: escrowed.at,
            already_escrowed: escrowed.already_escrowed,
            node,
        };
        let signed = if accepts_proof {
            self.group_signer.sign(statement, &self.tls).await
        } else {
            Signed::new(statement, &self.tls)
        };
        signed.map(proto::Receipt::from).map_err(|error| {
            ServiceError::internal(format!(
                "the node could not sign its confirmation that the key is stored: {}",
                strongroom_util::error::chain(&error)
            ))
            .with_hint(
                "try again with another node, and check the certificate and private key of the node that \
                 failed",
            )
        })
    }
}

/// Seals `deposit` for `machine`: without the keyring, nothing in the result can be read. The key gets the id
/// `id` if that is given, otherwise its own, otherwise one made from its content.
pub(super) fn seal(
    keyring: &Keyring,
    deposit: &Deposit,
    machine: &MachineId,
    id: Option<KeyId>,
) -> Result<Escrow, NodeError> {
    let Deposit { volume, kind, .. } = deposit;
    let fingerprint = keyring.fingerprint(&deposit.secret);
    let key_id =
        id.or(deposit.key_id).unwrap_or_else(|| KeyId::of_secret(machine, volume, *kind, &fingerprint));
    let context = |part| SealContext { machine, volume, key_id, kind: *kind, part };
    let package = deposit.package.as_ref();
    Ok(Escrow {
        key_id,
        key_id_given: deposit.key_id.is_some(),
        machine: machine.clone(),
        volume: volume.clone(),
        kind: *kind,
        sealed: keyring.seal(&context(Part::Secret), &deposit.secret)?,
        sealed_package: package.map(|package| keyring.seal(&context(Part::Package), package)).transpose()?,
        fingerprint,
        user: deposit.user.clone(),
    })
}
