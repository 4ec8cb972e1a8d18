//! Restores keys and changes that the cluster lost, from an old disk or a backup. The client of an officer, or of root on a
//! node, opens that source and asks here which of its keys the cluster lacks.
//!
//! The question takes no secrets. A key that comes with its secret is sealed under the current data key, like
//! an escrow, and committed like the keys that a node [returns by itself](crate::raft::salvage).

use std::sync::Arc;

use aws_lc_rs::constant_time::verify_slices_are_equal;
use strongroom_domain::callers::Operation;
use strongroom_domain::cluster;
use strongroom_domain::computers::names::sealed_for;
use strongroom_domain::dispatch::{Action, Reply};
use strongroom_domain::escrow::Escrow;
use strongroom_domain::keys::{KeyHistory, KeyRecord};
use strongroom_domain::salvage::keys::{SalvageOutcome, SalvagedKey, missing};
use strongroom_domain::salvage::{CHANGES_PER_ENTRY_MAX, LostChange};
use strongroom_protocol::proto::salvage_answer::Answer;
use strongroom_protocol::proto::{
    self, ChangeAnswer, ChangeOutcome, SalvageAnswer, SalvageChangesRequest, SalvageChangesResponse,
    SalvageKeyringRequest, SalvageKeyringResponse, SalvageRequest, SalvageResponse,
};
use strongroom_protocol::wording;
use strongroom_store::view::View;
use strongroom_values::deposit::{Deposit, ImportedDeposit};
use strongroom_values::ids::{Identity, Invalid, KeyId, LogPosition, MachineId, Role, Timestamp, UserName};
use strongroom_values::key_state::KeyState;
use strongroom_values::limits::SALVAGED_PER_ENTRY_MAX;
use strongroom_values::refusal::Refusal;
use strongroom_values::sealed::Fingerprint;
use tokio::time::Instant;

use super::authz::Caller;
use super::error::{self, unexpected};
use super::escrow::{SEALINGS_MAX, seal};
use super::{Service, ServiceError, wire};
use crate::raft::leader::PROPOSE_TIMEOUT;
use crate::raft::salvage::merge::Bringer;
use crate::raft::{Committed, Node, NodeError};
use crate::seal::Keyring;

/// A key on the disk.
struct DiskKey {
    id: KeyId,
    fingerprint: Fingerprint,
    package_bytes: Option<usize>,
    /// `None` if the client only asks whether the cluster has the key.
    restorable: Option<RestorableKey>,
}

/// A key with its secret, and all that was recorded about it.
struct RestorableKey {
    deposit: Deposit,
    state: KeyState,
    escrowed_at: Timestamp,
    escrowed_by: Identity,
    position: LogPosition,
    history: Option<KeyHistory>,
    seen: Vec<(UserName, Timestamp)>,
}

/// The keys of a disk, compared with those of a replica.
struct Comparison {
    /// The answer for each key, as long as none is restored.
    answers: Vec<Answer>,
    /// The keys to restore, each with the index of its answer.
    to_restore: Vec<(usize, SalvagedKey)>,
}

impl Service {
    /// Repeats the changes that the cluster has lost, or says what that would do.
    ///
    /// # Errors
    /// As [`Service::salvage`].
    pub async fn salvage_changes(
        &self,
        caller: &Caller,
        request: SalvageChangesRequest,
    ) -> Result<SalvageChangesResponse, ServiceError> {
        let SalvageChangesRequest { keyring, changes, apply } = request;
        self.authorize_salvage(caller, &keyring)?;
        wire::check_count("changes", changes.len(), CHANGES_PER_ENTRY_MAX)?;
        let changes =
            changes.iter().map(|change| LostChange::from_bytes(change)).collect::<Result<Vec<_>, _>>()?;
        let bringer = Bringer::Caller(caller.identity.clone(), caller.source.clone());
        let outcomes = self.unless_removed(async {
            self.fresh(proto::Consistency::Quorum.into()).await?;
            Ok(match apply {
                true => self.node.merge_changes(&changes, &bringer).await?,
                false => self.node.try_changes(&changes, &bringer).await?,
            })
        });
        let answer = |outcome| {
            let (outcome, reason) = match outcome {
                SalvageOutcome::Kept => (ChangeOutcome::Kept, String::new()),
                SalvageOutcome::KnownBefore => (ChangeOutcome::Known, String::new()),
                SalvageOutcome::Differs => (ChangeOutcome::NeedsAPerson, String::new()),
                SalvageOutcome::Refused(refusal) => (ChangeOutcome::Refused, wording::message(&refusal)),
            };
            ChangeAnswer { outcome: outcome.into(), reason }
        };
        Ok(SalvageChangesResponse { answers: outcomes.await?.into_iter().map(answer).collect() })
    }

    /// The sealed keyring, from which root on a node makes its proof. Every backup has it too.
    ///
    /// # Errors
    /// `PERMISSION_DENIED` for any other caller; as [`Service::check_serves`].
    pub async fn salvage_keyring(
        &self,
        caller: &Caller,
        _: SalvageKeyringRequest,
    ) -> Result<SalvageKeyringResponse, ServiceError> {
        self.check_is_node(caller)?;
        let keyring =
            self.node.read_briefly(|node| cluster::keyring(&node.view()?)?.ok_or(NodeError::NoCluster));
        Ok(SalvageKeyringResponse { age_file: keyring.await?.age_file })
    }

    /// An officer shows the mark of the source's keyring. A node need not be a member, so it may be a stolen one, which has
    /// that mark: it must show that it has opened the current keyring.
    fn authorize_salvage(&self, caller: &Caller, shown: &[u8]) -> Result<(), ServiceError> {
        if caller.identity.role != Role::Node {
            self.authorize(caller, Operation::Salvage)?;
            let is_related = shown == self.node.keyring()?.mark();
            return is_related.then_some(()).ok_or_else(|| {
                ServiceError::failed_precondition("this disk or backup belongs to another cluster")
                    .with_hint("check the source path, and which cluster you are connected to")
            });
        }
        self.check_is_node(caller)?;
        verify_slices_are_equal(shown, &self.node.keyring()?.salvage_proof()).map_err(|_| {
            ServiceError::permission_denied(
                "the host that runs the salvage did not prove that it has the cluster's current \
                 encryption keys, which may have just been rotated",
            )
            .with_hint("run `strongroom salvage` again")
        })
    }

    fn check_is_node(&self, caller: &Caller) -> Result<(), ServiceError> {
        let certificate = caller.certificate.as_ref().filter(|_| caller.identity.role == Role::Node);
        let certificate = certificate.ok_or_else(|| {
            ServiceError::permission_denied("this request needs a node's own credentials")
                .with_hint("run the command as root on a node, with --as-node")
        })?;
        self.check_caller_certificate(certificate)?;
        self.check_serves()
    }

    pub(super) async fn restore_lost_keys(
        &self,
        caller: &Caller,
        request: SalvageRequest,
    ) -> Result<SalvageResponse, ServiceError> {
        let SalvageRequest { keyring, keys } = request;
        self.authorize_salvage(caller, &keyring)?;
        // They become one entry. Their bytes fit too: a message is smaller than an entry may be.
        wire::check_count("keys", keys.len(), SALVAGED_PER_ENTRY_MAX)?;
        let keys: Arc<Vec<_>> = Arc::new(keys.into_iter().map(DiskKey::try_from).collect());
        self.fresh(proto::Consistency::Quorum.into()).await?;
        let deadline = Instant::now() + PROPOSE_TIMEOUT;
        for _ in 0..SEALINGS_MAX {
            let (node, disk_keys) = (self.node.clone(), keys.clone());
            let compared = self.read_state(move |view| compare(&node, view, &disk_keys)).await?;
            let Comparison { mut answers, to_restore } = compared;
            if !to_restore.is_empty() {
                let (places, to_restore): (Vec<_>, Vec<_>) = to_restore.into_iter().unzip();
                let Some(outcomes) = self.restore(caller, to_restore, deadline).await? else { continue };
                for (place, outcome) in places.into_iter().zip(outcomes) {
                    answers[place] = answer(outcome, &answers[place]);
                }
            }
            let answers = answers.into_iter().map(|answer| SalvageAnswer { answer: Some(answer) });
            return Ok(SalvageResponse { answers: answers.collect() });
        }
        let what = "data key rotations during one salvage";
        Err(NodeError::Overloaded { what, limit: SEALINGS_MAX }.into())
    }

    /// Commits `keys` and returns their outcomes; `None` if the data key was rotated meanwhile.
    async fn restore(
        &self,
        caller: &Caller,
        keys: Vec<SalvagedKey>,
        deadline: Instant,
    ) -> Result<Option<Vec<SalvageOutcome>>, ServiceError> {
        let count = keys.len();
        let command = caller.bulk_command(Action::Salvage(keys));
        let Committed { position, reply, .. } = self.commit_by(deadline, &command).await?;
        match reply {
            Reply::Salvaged(outcomes) if outcomes.len() == count => {
                tracing::info!(by = %caller.identity, index = position.index, count, "lost keys were restored");
                Ok(Some(outcomes))
            }
            Reply::OldDataKey { .. } => {
                self.node.options().metrics.sealed_again.inc_by(count as u64);
                self.wait_for_keyring(position.index, deadline).await?;
                Ok(None)
            }
            other => Err(unexpected(&other)),
        }
    }
}

/// Compares keys with those of `node`, and seals those that are missing and came with their secret.
fn compare(node: &Node, view: &View, keys: &[Result<DiskKey, Invalid>]) -> Result<Comparison, NodeError> {
    let keyring = node.keyring_in(view)?;
    let mut compared = Comparison { answers: Vec::with_capacity(keys.len()), to_restore: Vec::new() };
    for (place, key) in keys.iter().enumerate() {
        let key = match key {
            Ok(key) => key,
            Err(invalid) => {
                compared.answers.push(refused(invalid.clone().into()));
                continue;
            }
        };
        let Some(id) = missing(view, key.id, &key.fingerprint, key.package_bytes)? else {
            compared.answers.push(Answer::Known(true));
            continue;
        };
        let mut answer = Answer::Lacking(id.to_string());
        if let Some(restorable) = &key.restorable {
            let machine = sealed_for(view, &restorable.deposit.machine, "")?;
            let sealed = restorable.seal(&keyring, key.id, id, &machine)?;
            if sealed.key.fingerprint == key.fingerprint {
                compared.to_restore.push((place, sealed));
            } else {
                let why = "This copy of the key is damaged: it does not match its fingerprint (checksum). \
                     Salvage it from another disk or backup.";
                answer = refused(Invalid::new("fingerprint", why).into());
            }
        }
        compared.answers.push(answer);
    }
    Ok(compared)
}

/// The answer for a key that was to be restored; `before` is the answer it had until then.
fn answer(outcome: SalvageOutcome, before: &Answer) -> Answer {
    match (outcome, before) {
        (SalvageOutcome::Kept, Answer::Lacking(id)) => Answer::Kept(id.clone()),
        (SalvageOutcome::Kept | SalvageOutcome::KnownBefore, _) => Answer::Known(true),
        (SalvageOutcome::Differs, _) => refused(Refusal::Conflict(
            "a different key was just stored under the same ID. Run `strongroom salvage` again".to_owned(),
        )),
        (SalvageOutcome::Refused(refusal), _) => refused(refusal),
    }
}

fn refused(refusal: Refusal) -> Answer {
    Answer::Refused(error::refused(&refusal.into()))
}

impl RestorableKey {
    /// The key, sealed, to be stored under `id`. On the disk it has the id `old_id`.
    fn seal(
        &self,
        keyring: &Keyring,
        old_id: KeyId,
        id: KeyId,
        machine: &MachineId,
    ) -> Result<SalvagedKey, NodeError> {
        let Escrow { machine, volume, kind, sealed, sealed_package, fingerprint, .. } =
            seal(keyring, &self.deposit, machine, Some(id))?;
        Ok(SalvagedKey {
            key: KeyRecord {
                id,
                machine,
                volume,
                kind,
                sealed,
                sealed_package,
                fingerprint,
                state: self.state,
                escrowed_at: self.escrowed_at,
                escrowed_by: self.escrowed_by.clone(),
                position: self.position,
            },
            history: self.history,
            seen: self.seen.clone(),
            instead_of: (id != old_id).then_some(old_id),
        })
    }
}

impl TryFrom<proto::LostKey> for DiskKey {
    type Error = Invalid;

    fn try_from(message: proto::LostKey) -> Result<Self, Invalid> {
        let proto::LostKey { key_id, fingerprint, package_bytes, kept } = message;
        // First, so that a refusal below leaves no copy of the secret.
        let restorable = kept.map(RestorableKey::try_from).transpose()?;
        let fingerprint = fingerprint.try_into().map_err(|_| Invalid::new("fingerprint", "32 bytes"))?;
        Ok(Self {
            id: key_id.parse()?,
            fingerprint: Fingerprint(fingerprint),
            package_bytes: package_bytes.map(|bytes| bytes as usize),
            restorable,
        })
    }
}

impl TryFrom<proto::KeptKey> for RestorableKey {
    type Error = Invalid;

    fn try_from(message: proto::KeptKey) -> Result<Self, Invalid> {
        let escrow = message.escrow.ok_or_else(|| {
            Invalid::new(
                "escrow",
                "The salvage sent a key without its secret. Run it with the same release as the nodes.",
            )
        })?;
        let (_, ImportedDeposit { deposit, .. }) = wire::deposit(escrow)?;
        let history = message.history.map(|history| {
            Ok(KeyHistory {
                disclosed_at: history.disclosed_at_ms.map(Timestamp),
                retired_at: history.retired_at_ms.map(Timestamp),
                replaced_by: wire::optional(&history.replaced_by, str::parse)?,
            })
        });
        let seen = message.seen.into_iter().map(|seen| Ok((seen.user.try_into()?, Timestamp(seen.at_ms))));
        Ok(Self {
            state: message.state.parse()?,
            escrowed_at: Timestamp(message.escrowed_at_ms),
            escrowed_by: message.escrowed_by.parse()?,
            position: LogPosition { term: message.term, index: message.index },
            history: history.transpose()?,
            seen: seen.collect::<Result<_, Invalid>>()?,
            deposit,
        })
    }
}
