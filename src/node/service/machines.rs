//! Import of machines: one message becomes one log entry, and each machine is answered by itself.

use strongroom_domain::callers::Operation;
use strongroom_domain::callers::denial::Denial;
use strongroom_domain::computers::life::RetiredBy;
use strongroom_domain::computers::names::labels::MachineLabel;
use strongroom_domain::computers::names::{NamedMachine, resolve};
use strongroom_domain::computers::{self, MACHINES_PER_ENTRY_MAX};
use strongroom_domain::dispatch::{Action, Reply};
use strongroom_domain::import_log::ImportOutcome;
use strongroom_domain::state::cache::Cached;
use strongroom_domain::state::{Rows, StateError};
use strongroom_protocol::proto::{
    self, ImportMachinesRequest, ImportMachinesResponse, MachineAnswer, WaitingUsers,
};
use strongroom_values::deposit::RowNotes;
use strongroom_values::ids::{Invalid, MachineId};
use strongroom_values::inventory::{Description, ImportedMachine};
use strongroom_values::limits::USERS_MAX;
use strongroom_values::words::MachineType;

use super::authz::Caller;
use super::error::{self, unexpected};
use super::{Service, ServiceError, wire};
use crate::raft::{Committed, NodeError};

impl Service {
    pub(super) async fn store_machines(
        &self,
        caller: &Caller,
        request: ImportMachinesRequest,
    ) -> Result<ImportMachinesResponse, ServiceError> {
        self.authorize(caller, Operation::EscrowMany)?;
        let messages = request.machines;
        wire::check_count("machines", messages.len(), MACHINES_PER_ENTRY_MAX)?;
        let (mut machines, mut labels) = (Vec::new(), Vec::new());
        let (mut refusals, mut notes) = (Vec::new(), Vec::new());
        for message in messages {
            let (serial, unit) = (message.serial.clone(), message.unit.clone());
            refusals.push(match self.read_machine(message) {
                Ok((machine, noted)) => {
                    let label =
                        MachineLabel::read(machine.machine.clone(), &machine.description.domain, "", &serial)
                            .in_unit(&unit);
                    labels.extend(Some((machines.len(), label)).filter(|(_, label)| !label.is_blank()));
                    machines.push(machine);
                    notes.push(noted);
                    None
                }
                Err(NodeError::Invalid(invalid)) => Some(refused(&invalid.into())),
                Err(error) => return Err(error.into()),
            });
        }
        if machines.is_empty() {
            return Ok(ImportMachinesResponse {
                answers: refusals.into_iter().flatten().collect(),
                ..Default::default()
            });
        }
        let (count, (places, labels)): (_, (Vec<usize>, Vec<_>)) =
            (machines.len(), labels.into_iter().unzip());
        // A label adds its machine, which the import then finds.
        let mut is_new = vec![false; count];
        for place in &places {
            let ImportedMachine { machine, description, .. } = &machines[*place];
            let id = self.resolve_machine(machine, &description.domain)?;
            is_new[*place] = computers::machine(&self.node.view()?, &id)?.is_none();
        }
        let (ids, left_out) = self.label(caller, labels).await?;
        for (place, id) in places.into_iter().zip(ids) {
            machines[place].machine = id;
        }
        let action = Action::ImportMachines(machines.into_iter().zip(notes).collect());
        let command = caller.import_command(action);
        let Committed { position, reply, denial } = self.commit(&command).await?;
        let outcomes = match reply {
            Reply::MachinesImported(outcomes) if outcomes.len() == count => outcomes,
            other => return Err(unexpected(&other)),
        };
        tracing::debug!(by = %caller.identity, index = position.index, machines = count, "machines were imported");
        let mut outcomes = (outcomes.into_iter().map(answer).zip(is_new))
            .map(|(answer, is_new)| MachineAnswer { known_before: answer.known_before && !is_new, ..answer });
        let answers = refusals.into_iter().filter_map(|refusal| refusal.or_else(|| outcomes.next()));
        let waiting_users = denial.or(left_out).map(waiting_users);
        Ok(ImportMachinesResponse { answers: answers.collect(), index: position.index, waiting_users })
    }

    /// Says for each machine whether the cluster knows its description, its unit, and whether its source has retired it. A
    /// row with users never counts as known, because repeating those has an effect.
    pub async fn compare_machines(
        &self,
        caller: &Caller,
        request: ImportMachinesRequest,
    ) -> Result<ImportMachinesResponse, ServiceError> {
        self.authorize_change(caller, Operation::EscrowMany).await?;
        wire::check_count("machines", request.machines.len(), MACHINES_PER_ENTRY_MAX)?;
        let read = self.read_state(move |view| {
            let (view, mut answers) = (&Cached::new(view), Vec::new());
            for message in request.machines {
                answers.push(MachineAnswer { known_before: is_known(view, message)?, refused: None });
            }
            Ok(answers)
        });
        Ok(ImportMachinesResponse { answers: read.await?, ..Default::default() })
    }

    fn read_machine(
        &self,
        message: proto::ImportedMachine,
    ) -> Result<(ImportedMachine, RowNotes), NodeError> {
        let (notes, machine) = (wire::row_notes(message.notes.clone())?, machine(message)?);
        // Only checked here: apply finds out which machine the name means.
        self.resolve_machine(&machine.machine, &machine.description.domain)?;
        Ok((machine, notes))
    }
}

fn is_known(rows: &dyn Rows, message: proto::ImportedMachine) -> Result<bool, StateError> {
    let (serial, unit, notes) =
        (message.serial.clone(), message.unit.clone(), wire::row_notes(message.notes.clone()));
    let (Ok(notes), Ok(ImportedMachine { machine: name, description, users })) = (notes, machine(message))
    else {
        return Ok(false);
    };
    let NamedMachine::Known(id) = resolve(rows, &name, &description.domain)? else { return Ok(false) };
    let Some(known) = computers::machine(rows, &id)? else { return Ok(false) };
    let access = &known.access;
    let stored = known.inventory.clone().unwrap_or_default();
    let label = MachineLabel::read(name, &description.domain, "", &serial).in_unit(&unit);
    let comes_back = access.life.retirement().is_some_and(|retirement| {
        retirement.cause == RetiredBy::Undo
            || (retirement.cause == RetiredBy::Import && notes.is_retired == Some(false))
    });
    Ok(users.is_empty()
        && !comes_back
        && !access.is_new_label(None, &label)
        && notes.is_retired.is_none_or(|is_retired| is_retired == access.life.is_retired_in_source)
        && description.or(&stored) == stored)
}

pub(super) fn machine(message: proto::ImportedMachine) -> Result<ImportedMachine, Invalid> {
    let proto::ImportedMachine { machine, domain, name, make, model, r#type, os, users, .. } = message;
    if users.len() > USERS_MAX {
        return Err(Invalid::new(
            "users",
            format!(
                "A computer can have at most {USERS_MAX} users, but this one has {}. Shorten the list.",
                users.len()
            ),
        ));
    }
    let machine_type = if r#type.is_empty() { MachineType::Unknown } else { r#type.parse()? };
    let imported = ImportedMachine {
        machine: MachineId::called(&machine)?,
        description: Description { domain, name, make, model, machine_type, os },
        users: users.iter().filter_map(|user| user.parse().ok()).collect(),
    };
    imported.check()?;
    Ok(imported)
}

pub(super) fn answer(outcome: ImportOutcome) -> MachineAnswer {
    match outcome {
        ImportOutcome::Noted => MachineAnswer::default(),
        ImportOutcome::KnownBefore => MachineAnswer { known_before: true, refused: None },
        ImportOutcome::Refused(refusal) => refused(&refusal.into()),
    }
}

/// Tells an importer of the `denial` beside a normal reply: apply has left changes out.
pub(super) fn waiting_users(denial: Denial) -> WaitingUsers {
    let request =
        if let Denial::Waits { request, .. } = denial { request.to_string() } else { String::new() };
    WaitingUsers { request, reason: denial.to_string() }
}

fn refused(why: &ServiceError) -> MachineAnswer {
    MachineAnswer { known_before: false, refused: Some(error::refused(why)) }
}
