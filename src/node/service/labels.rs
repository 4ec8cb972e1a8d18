//! Serial numbers and further names that come with keys and reports. They are committed first, since they decide which
//! machine an importer means. A label that says nothing new costs no log entry.

use strongroom_domain::callers::denial::Denial;
use strongroom_domain::computers::names::labels::MachineLabel;
use strongroom_domain::computers::names::{domain_by, resolve};
use strongroom_domain::computers::scope::unit_awaits_undo;
use strongroom_domain::computers::{self, MACHINES_PER_ENTRY_MAX};
use strongroom_domain::dispatch::{AccessAction, Action};
use strongroom_domain::state::cache::Cached;
use strongroom_domain::state::{Rows, StateError};
use strongroom_store::view::View;
use strongroom_values::ids::{MachineId, Role};

use super::authz::Caller;
use super::{Service, ServiceError};
use crate::raft::NodeError;

impl Service {
    /// Stores `labels`, and returns the machine of each. The denial says that two-person control has left
    /// a unit out.
    pub(super) async fn label(
        &self,
        caller: &Caller,
        labels: Vec<MachineLabel>,
    ) -> Result<(Vec<MachineId>, Option<Denial>), ServiceError> {
        if labels.is_empty() {
            return Ok((Vec::new(), None));
        }
        let (mut machines, news) = self.place(caller, labels.clone()).await?;
        let mut left_out = None;
        for chunk in news.chunks(MACHINES_PER_ENTRY_MAX) {
            let command = caller.import_command(Action::Access(AccessAction::Label(chunk.to_vec())));
            left_out = self.commit_and_wait(&command).await?.denial.or(left_out);
        }
        if !news.is_empty() {
            let caller = caller.clone();
            let place_again = move |view: &View| {
                let view = &Cached::new(view);
                labels.into_iter().map(|label| Ok(locate(view, &caller, label)?.1)).collect()
            };
            machines = self.read_state(place_again).await?;
        }
        Ok((machines, left_out))
    }

    /// The machine of each label by this replica, and the labels that are news to it.
    pub(super) async fn place(
        &self,
        caller: &Caller,
        labels: Vec<MachineLabel>,
    ) -> Result<(Vec<MachineId>, Vec<MachineLabel>), NodeError> {
        let caller = caller.clone();
        let read = self.read_state(move |view| {
            let view = &Cached::new(view);
            let (mut machines, mut news) = (Vec::new(), Vec::new());
            for label in labels {
                let (label, machine) = locate(view, &caller, label)?;
                news.extend(is_news(view, &caller, &label, &machine)?.then_some(label));
                machines.push(machine);
            }
            // The keys of one machine follow each other in an export.
            news.dedup();
            Ok((machines, news))
        });
        read.await
    }
}

/// The label as it is stored, and the machine that it means.
fn locate(
    rows: &dyn Rows,
    caller: &Caller,
    label: MachineLabel,
) -> Result<(MachineLabel, MachineId), StateError> {
    let is_importer = caller.identity.role == Role::Importer;
    let label = if is_importer { label.with_lost_zeros(rows)? } else { label };
    let machine = if is_importer && caller.source.device().is_none() {
        label.place(rows)?
    } else {
        resolve(rows, &label.machine, domain_by(&caller.identity, &label.domain))?
    };
    Ok((label, machine.id()))
}

/// Whether `label` would change the machine `id`.
fn is_news(
    rows: &dyn Rows,
    caller: &Caller,
    label: &MachineLabel,
    id: &MachineId,
) -> Result<bool, StateError> {
    let Some(machine) = computers::machine(rows, id)? else { return Ok(true) };
    let computer = &machine.access;
    Ok(computer.is_new_label(caller.source.device(), label)
        || (!label.unit.is_empty() && unit_awaits_undo(rows, id)?))
}
