//! Records that share a log entry: sealed together, committed together, answered one by one.

use std::collections::HashMap;
use std::mem::take;
use std::time::Duration;

use strongroom_domain::callers::denial::Denial;
use strongroom_domain::computers;
use strongroom_domain::computers::names::labels::MachineLabel;
use strongroom_domain::computers::names::resolve;
use strongroom_domain::dispatch::{Action, Reply};
use strongroom_domain::escrow::{Escrowed, SEALED_OVERHEAD_MAX_BYTES};
use strongroom_domain::imports::key_rows::{ESCROWS_PER_ENTRY_MAX, EscrowAnswer, ImportedKey};
use strongroom_domain::keys::SEALED_PER_ENTRY_MAX_BYTES;
use strongroom_protocol::proto::escrow_many_answer::Answer;
use strongroom_protocol::proto::{
    EscrowManyAnswer, EscrowManyResponse, EscrowRequest, KeptRecord, WaitingUsers,
};
use strongroom_values::deposit::{Deposit, ImportedDeposit, Renaming, RowNotes};
use strongroom_values::ids::{Invalid, KeyId, MachineId, RequestId};
use strongroom_values::sealed::sealed_bytes;
use strongroom_values::secrets::SECRET_MAX_BYTES;
use tokio::time::Instant;

use crate::metrics::EscrowOutcome;
use crate::raft::leader::PROPOSE_TIMEOUT;
use crate::raft::{Committed, NodeError};
use crate::seal::Keyring;
use crate::service::authz::Caller;
use crate::service::error::{self, unexpected};
use crate::service::escrow::{SEALINGS_MAX, failure_outcome, seal};
use crate::service::machines::waiting_users;
use crate::service::rounds::{ROUNDS_MAX, too_many_rounds};
use crate::service::{ErrorKind, Service, ServiceError, wire};

/// How long records wait for more to share their entry with while another batch is in flight. Otherwise they
/// do not wait.
const LINGER: Duration = Duration::from_millis(2);
/// A batch takes no more records at this size: the largest escrow, a secret with its package, might not fit.
const BATCH_FULL_BYTES: usize =
    SEALED_PER_ENTRY_MAX_BYTES - 2 * (SECRET_MAX_BYTES + SEALED_OVERHEAD_MAX_BYTES);

/// Records that will share an entry, in the order of the importer.
#[derive(Default)]
pub(super) struct Batch {
    /// The answer to each record, as far as there is one.
    answers: Vec<Option<EscrowManyAnswer>>,
    /// The records without an answer. Their plaintext is needed if they must be sealed again.
    records: Vec<BatchRecord>,
    /// Records that are sealed once their labels are stored.
    labelled: Vec<(BatchRecord, MachineLabel)>,
    /// [`Batch::records`], sealed.
    sealed: Vec<ImportedKey>,
    sealed_bytes: usize,
    /// When the batch is committed at the latest.
    pub(super) due: Option<Instant>,
}

struct BatchRecord {
    /// Where its answer goes in [`Batch::answers`].
    place: usize,
    request: RequestId,
    key: ImportedDeposit,
    notes: RowNotes,
}

impl Batch {
    pub(super) fn is_empty(&self) -> bool {
        self.answers.is_empty()
    }

    pub(super) fn is_full(&self) -> bool {
        self.answers.len() >= ESCROWS_PER_ENTRY_MAX || self.sealed_bytes > BATCH_FULL_BYTES
    }

    /// Checks and seals a record.
    pub(super) fn add(
        &mut self,
        message: EscrowRequest,
        keyring: &Keyring,
        service: &Service,
    ) -> Result<(), NodeError> {
        self.due.get_or_insert_with(|| Instant::now() + LINGER);
        let place = self.answers.len();
        self.answers.push(None);
        let [name, serial, unit] =
            [&message.machine_name, &message.serial, &message.machine_unit].map(String::clone);
        let notes = wire::row_notes(message.notes.clone());
        let (notes, (request, mut key)) = match notes.and_then(|notes| Ok((notes, read(message)?))) {
            Ok(read) => read,
            Err(invalid) => {
                self.answers[place] = Some(refused(&invalid.into()));
                return Ok(());
            }
        };
        if key.deposit.machine == MachineId::none() {
            let says_more =
                key.deposit.user.is_some() || [&name, &serial, &unit].iter().any(|own| !own.is_empty());
            key.deposit.machine = service.machine_of_nameless(&key.deposit, keyring, says_more)?;
            key.machine_domain.clear();
        }
        let label = MachineLabel::read(key.deposit.machine.clone(), &key.machine_domain, &name, &serial)
            .in_unit(&unit);
        let record = BatchRecord { place, request, key, notes };
        if label.machine.is_stand_in() || label.machine.check_is_one().is_err() || label.is_blank() {
            return self.seal(record, keyring, service);
        }
        let Deposit { secret, package, .. } = &record.key.deposit;
        let parts = [Some(secret), package.as_ref()].into_iter().flatten();
        self.sealed_bytes += parts.map(|part| part.expose().len() + SEALED_OVERHEAD_MAX_BYTES).sum::<usize>();
        self.labelled.push((record, label));
        Ok(())
    }

    fn seal(
        &mut self,
        mut record: BatchRecord,
        keyring: &Keyring,
        service: &Service,
    ) -> Result<(), NodeError> {
        match service.seal_record(&mut record, keyring) {
            Ok(sealed) => {
                self.sealed_bytes += sealed_bytes(&sealed.escrow.sealed, &sealed.escrow.sealed_package);
                self.sealed.push(sealed);
                self.records.push(record);
            }
            Err(NodeError::Invalid(invalid)) => {
                self.answers[record.place] = Some(refused(&invalid.into()));
            }
            Err(error) => return Err(error),
        }
        Ok(())
    }
}

impl Service {
    /// The machine for a key whose row has none. Another secret for the id of a stored key is of that key's drive, but a row
    /// that `says_more` must not change that machine.
    fn machine_of_nameless(
        &self,
        deposit: &Deposit,
        keyring: &Keyring,
        says_more: bool,
    ) -> Result<MachineId, NodeError> {
        let fingerprint = keyring.fingerprint(&deposit.secret);
        if let Some(id) = deposit.key_id.filter(|_| !says_more)
            && let Some(holder) = computers::key(&self.node.view()?, id)?
            && holder.fingerprint != fingerprint
            && !holder.state.is_disputed_or_withdrawn()
            && !holder.machine.is_stand_in()
        {
            return Ok(holder.machine);
        }
        Ok(MachineId::stand_in(&fingerprint.0))
    }

    /// Seals a record for the machine that its name means now.
    fn seal_record(&self, record: &mut BatchRecord, keyring: &Keyring) -> Result<ImportedKey, NodeError> {
        let ImportedDeposit { deposit, machine_domain, made_at } = &mut record.key;
        let machine = self.resolve_machine(&deposit.machine, machine_domain)?;
        // A row that reaches its machine by another name says nothing about the present one.
        if !machine.has_host_of(&deposit.machine) {
            record.notes.rename = Renaming::Never;
        }
        self.use_stored_volume_name(deposit, &machine)?;
        let escrow = seal(keyring, deposit, &machine, None)?;
        let (domain, made_at) = (machine_domain.clone(), *made_at);
        Ok(ImportedKey { request: record.request, escrow, domain, made_at })
    }

    /// Stores the labels of a batch, and seals their records for the machines that they mean.
    async fn seal_labelled(
        &self,
        batch: &mut Batch,
        caller: &Caller,
    ) -> Result<Option<WaitingUsers>, ServiceError> {
        let (records, mut labels): (Vec<BatchRecord>, Vec<MachineLabel>) =
            take(&mut batch.labelled).into_iter().unzip();
        for (record, label) in records.iter().zip(&mut labels) {
            self.keep_with_stored_key(label, record.key.deposit.key_id)?;
        }
        let serials = Vec::from_iter(labels.iter().map(|label| label.serial.clone()));
        let ((machines, left_out), keyring) = (self.label(caller, labels).await?, self.node.keyring()?);
        for ((mut record, machine), serial) in records.into_iter().zip(machines).zip(serials) {
            // As in `seal_record`. But a namesake is rightly stored under its serial number.
            if !serial.iter().chain([&record.key.deposit.machine]).any(|own| own.has_host_of(&machine)) {
                record.notes.rename = Renaming::Never;
            }
            record.key.deposit.machine = machine;
            batch.seal(record, &keyring, self)?;
        }
        Ok(left_out.map(waiting_users))
    }

    /// Drops a serial number that would take a stored key away from its machine: that has a new mainboard.
    fn keep_with_stored_key(&self, label: &mut MachineLabel, key_id: Option<KeyId>) -> Result<(), NodeError> {
        if label.serial.is_none() {
            return Ok(());
        }
        let view = self.node.view()?;
        if let Some(stored) = key_id.map(|id| computers::key(&view, id)).transpose()?.flatten()
            && resolve(&view, &label.machine, &label.domain)?.id() == stored.machine
            && label.place(&view)?.id() != stored.machine
        {
            label.serial = None;
        }
        Ok(())
    }

    /// Commits a batch. Records that were sealed with an old data key are sealed and committed again. All of
    /// that takes no longer than one proposal may, an election included, so that the importer gets an answer.
    pub(super) async fn commit_batch(
        &self,
        mut batch: Batch,
        caller: &Caller,
    ) -> Result<EscrowManyResponse, ServiceError> {
        let deadline = Instant::now() + PROPOSE_TIMEOUT;
        let (mut sealed_again, mut left_out) = (0, None);
        let mut other_machines = HashMap::new();
        if !batch.labelled.is_empty() {
            left_out = self.seal_labelled(&mut batch, caller).await?;
        }
        for _ in 0..ROUNDS_MAX {
            if batch.sealed.is_empty() {
                let answers = batch.answers.into_iter().flatten().collect();
                return Ok(EscrowManyResponse { answers, waiting_users: left_out, other_machines });
            }
            let (records, keys) = (take(&mut batch.records), take(&mut batch.sealed));
            let noted = keys.iter().cloned().zip(records.iter().map(|record| record.notes)).collect();
            let (index, answers, denial) = self.commit_keys(noted, caller, deadline).await?;
            left_out = denial.map(waiting_users).or(left_out);
            let mut outdated = Vec::new();
            for ((record, key), answer) in records.into_iter().zip(keys).zip(answers) {
                match answer {
                    EscrowAnswer::Unfinished => {
                        batch.records.push(record);
                        batch.sealed.push(key);
                    }
                    EscrowAnswer::Deferred => {
                        let why = "the key is already stored for another computer. Send it again at the end \
                             of the import, after all other keys";
                        batch.answers[record.place] = Some(refused(&ServiceError::aborted(why)));
                    }
                    EscrowAnswer::Escrowed(escrowed) => {
                        if !key.escrow.machine.is_stand_in()
                            && !escrowed.machine.has_host_of(&key.escrow.machine)
                        {
                            other_machines.insert(record.place as u32, escrowed.machine.to_string());
                        }
                        batch.answers[record.place] = Some(kept(&escrowed));
                    }
                    EscrowAnswer::Refused(refusal) => {
                        batch.answers[record.place] = Some(refused(&refusal.into()));
                    }
                    EscrowAnswer::OldDataKey { .. } => outdated.push(record),
                }
            }
            if !outdated.is_empty() {
                sealed_again += 1;
                if sealed_again == SEALINGS_MAX {
                    let what = "attempts to encrypt imported keys while the cluster's data kept changing";
                    return Err(NodeError::Overloaded { what, limit: SEALINGS_MAX }.into());
                }
                let count = outdated.len();
                self.node.options().metrics.sealed_again.inc_by(count as u64);
                tracing::debug!(index, count, "sealed with an outdated state: sealing again");
                self.wait_for_keyring(index, deadline).await?;
                let keyring = self.node.keyring()?;
                for record in outdated {
                    batch.seal(record, &keyring, self)?;
                }
            }
        }
        Err(too_many_rounds().into())
    }

    /// Commits `keys` as one entry. Returns its index, the answer to each key, and the reason if users were left out.
    async fn commit_keys(
        &self,
        keys: Vec<(ImportedKey, RowNotes)>,
        caller: &Caller,
        deadline: Instant,
    ) -> Result<(u64, Vec<EscrowAnswer>, Option<Denial>), ServiceError> {
        let count = keys.len();
        let Committed { position, reply, denial } =
            self.commit_by(deadline, &caller.import_command(Action::ImportKeys(keys))).await?;
        match reply {
            Reply::EscrowedMany(answers) if answers.len() == count => Ok((position.index, answers, denial)),
            other => Err(unexpected(&other)),
        }
    }
}

fn read(message: EscrowRequest) -> Result<(RequestId, ImportedDeposit), Invalid> {
    let (request, key) = wire::deposit(message)?;
    if key.deposit.pending {
        let expected = "An imported key cannot be pending: only a computer can escrow a key that it is \
             about to use. Leave this field out.";
        return Err(Invalid::new("pending", expected));
    }
    Ok((request, key))
}

fn kept(escrowed: &Escrowed) -> EscrowManyAnswer {
    let kept = KeptRecord {
        key_id: escrowed.key_id.to_string(),
        term: escrowed.position.term,
        index: escrowed.position.index,
        fingerprint: escrowed.fingerprint.to_string(),
        at_ms: escrowed.at.0,
        already_escrowed: escrowed.already_escrowed,
    };
    EscrowManyAnswer { answer: Some(Answer::Kept(kept)) }
}

fn refused(why: &ServiceError) -> EscrowManyAnswer {
    EscrowManyAnswer { answer: Some(Answer::Refused(error::refused(why))) }
}

/// The metric label for the answer to a record.
pub(super) fn outcome(answer: &EscrowManyAnswer) -> EscrowOutcome {
    match &answer.answer {
        Some(Answer::Kept(kept)) if kept.already_escrowed => EscrowOutcome::AlreadyKept,
        Some(Answer::Kept(_)) => EscrowOutcome::Kept,
        Some(Answer::Refused(refused)) => failure_outcome(ErrorKind::from_number(refused.code)),
        None => EscrowOutcome::Failed,
    }
}
