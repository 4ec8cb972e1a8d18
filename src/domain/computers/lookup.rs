//! Reads the rows of machines. Each function fails only if the storage does.

use std::collections::BTreeMap;
use std::sync::Arc;

use strongroom_values::ids::{MachineId, RequestId, UserName};
use strongroom_values::inventory::Description;

use super::exemption::Exemption;
use super::reported::history::CHANGES_MAX;
use super::reported::{ComplianceChange, ComplianceRecord, LastContact, LastReport, VolumeReport};
use super::{Access, Computer};
use crate::context::Context;
use crate::state::terms::{Hit, TermKind, machines_with};
use crate::state::{Rows, RowsExt as _, StateError};

/// The computer with this id.
pub fn machine(rows: &dyn Rows, id: &MachineId) -> Result<Option<Arc<Computer>>, StateError> {
    rows.shared(id.as_str().as_bytes())
}

/// The computer with this id, which must be known because another row refers to it.
pub fn required(rows: &dyn Rows, id: &MachineId) -> Result<Arc<Computer>, StateError> {
    rows.required_shared(id.as_str().as_bytes())
}

/// Whether a computer has this id.
pub(crate) fn is_known(rows: &dyn Rows, id: &MachineId) -> Result<bool, StateError> {
    Ok(machine(rows, id)?.is_some())
}

/// The term by which the computers of `user` are found.
pub(crate) fn user_term(user: &UserName) -> Vec<u8> {
    TermKind::User.of(&[user.folded().as_bytes(), &[0]])
}

/// At most `limit` computers that list `user` under this name, in the order of their ids.
pub fn of_user(rows: &dyn Rows, user: &UserName, limit: usize) -> Result<Vec<MachineId>, StateError> {
    machines_with(rows, &user_term(user), limit)
}

/// The first `limit` domains that users of machines have, in alphabetical order. This reads one computer for each.
pub fn user_domains(rows: &dyn Rows, limit: usize) -> Result<Vec<String>, StateError> {
    let (mut domains, mut after) = (Vec::new(), None);
    while domains.len() < limit
        && let Some(Hit { term, machine, .. }) =
            rows.rows_of_all(&TermKind::User.of(&[]), after.as_deref(), 1)?.pop()
    {
        // No name has the byte 0xff, so this comes after every user of the domain.
        let domain = term.split_inclusive(|byte| *byte == b'\\').next().unwrap_or_default();
        after = Some([domain, &[u8::MAX]].concat());
        // The term has lost the domain's capitals.
        let users = rows
            .rows_of_all::<Computer>(&machine.row_key(), None, 1)?
            .pop()
            .map(|own| own.access.user_names());
        let user = users.into_iter().flatten().find(|user| user_term(user) == term);
        domains.extend(user.map(|user| user.domain().to_owned()));
    }
    Ok(domains)
}

/// The last contact of a machine.
pub fn last_contact(rows: &dyn Rows, machine: &MachineId) -> Result<Option<LastContact>, StateError> {
    rows.row(machine.as_str().as_bytes())
}

/// The digest and the times of a machine's last report, without the report itself.
pub fn last_report(rows: &dyn Rows, machine: &MachineId) -> Result<Option<LastReport>, StateError> {
    Ok(last_contact(rows, machine)?.and_then(|contact| contact.said))
}

/// Whether the last report of a machine has this digest. This reads one small row, and not the report.
pub fn is_last_report(rows: &dyn Rows, machine: &MachineId, digest: &[u8; 32]) -> Result<bool, StateError> {
    Ok(last_report(rows, machine)?.is_some_and(|last| last.digest == *digest))
}

/// The last compliance report of a machine.
pub fn compliance(rows: &dyn Rows, id: &MachineId) -> Result<Option<ComplianceRecord>, StateError> {
    let Some(record) = machine(rows, id)?.and_then(|computer| computer.report.clone()) else {
        return Ok(None);
    };
    Ok(Some(record.with_times_of(last_report(rows, id)?.as_ref())))
}

/// The changes of a machine's compliance state, the oldest first.
pub fn compliance_changes(rows: &dyn Rows, machine: &MachineId) -> Result<Vec<ComplianceChange>, StateError> {
    changes_until(rows, machine, last_report(rows, machine)?.as_ref())
}

/// As [`compliance_changes`], for a caller who has read the `last` report.
pub(crate) fn changes_until(
    rows: &dyn Rows,
    machine: &MachineId,
    last: Option<&LastReport>,
) -> Result<Vec<ComplianceChange>, StateError> {
    let mut changes = rows.rows(&ComplianceChange::prefix(machine), None, CHANGES_MAX)?;
    if let Some(last) = last {
        last.add_repeats_to(&mut changes);
    }
    Ok(changes)
}

/// What imports say about a machine.
pub fn inventory(rows: &dyn Rows, id: &MachineId) -> Result<Option<Description>, StateError> {
    Ok(machine(rows, id)?.and_then(|computer| computer.inventory.clone()))
}

/// The users, devices and names of a computer, if it is known.
pub fn access(rows: &dyn Rows, id: &MachineId) -> Result<Option<Access>, StateError> {
    Ok(machine(rows, id)?.map(|computer| computer.access.clone()))
}

impl Access {
    /// That of `machine`. It is empty if the computer is unknown.
    pub fn read(rows: &dyn Rows, machine: &MachineId) -> Result<Self, StateError> {
        Ok(access(rows, machine)?.unwrap_or_else(|| Self::none(machine.clone())))
    }
}

/// The record of the computer `id`, which is empty if the computer is unknown.
pub(crate) fn access_of(context: &Context<'_>, id: &MachineId) -> Result<Access, StateError> {
    Access::read(context.state, id)
}

/// The exemption of a machine, if one was ever asked for.
pub fn exemption(rows: &dyn Rows, machine: &MachineId) -> Result<Option<Exemption>, StateError> {
    rows.row(&machine.row_key())
}

/// The source IDs of the computer `id` with the imports that support each: its [`Access::source_imports`].
pub(crate) fn stated_ids_of(
    rows: &dyn Rows,
    id: &MachineId,
) -> Result<BTreeMap<MachineId, Vec<RequestId>>, StateError> {
    Ok(machine(rows, id)?.map(|computer| computer.access.source_imports.clone()).unwrap_or_default())
}

/// The source IDs among the former ids of the computer `id`, the oldest first.
pub(crate) fn source_ids_of(rows: &dyn Rows, id: &MachineId) -> Result<Vec<MachineId>, StateError> {
    let computer = machine(rows, id)?;
    let former = computer.iter().flat_map(|computer| &computer.access.former_ids);
    Ok(former.filter(|id| id.is_source_id()).cloned().collect())
}

/// The volumes in the last report of the computer `id`.
pub(crate) fn reported_volumes(
    context: &Context<'_>,
    id: &MachineId,
) -> Result<Vec<VolumeReport>, StateError> {
    let computer = required(context.state, id)?;
    Ok(computer.report.as_ref().map_or_else(Vec::new, |record| record.report.volumes.clone()))
}
