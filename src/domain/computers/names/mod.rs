//! Resolves a name to the computer that it means.
//!
//! A computer keeps the id under which it was first seen until it is renamed, and is also known by other names:
//!
//! | name | meaning |
//! |---|---|
//! | in another case, `pc-1` for `PC-1` | the same computer |
//! | with a domain, `pc-1.corp.example` | the `PC-1` of that domain, or the one without a known domain |
//! | without a domain | the computer whose id has no domain; otherwise the first one with that name |
//! | a serial number from an import | the first computer that was imported with it |
//! | an id from before a merge, or from before a rename if a device uses it | the computer that had it |
//!
//! Any other name means a new computer: when in doubt, the cluster does not treat two computers as one. Adding a
//! computer never changes what another name means.
//!
//! A computer's domain comes from its id, otherwise from a directory or a certificate, otherwise from its device.
//! `CORP` and `corp.example` are the same domain. The reveal policy can declare further names to be the same domain.
//!
//! A search matches more: [`find_by_name`] also finds computers by the name that their device reports, and by the first
//! 15 characters of a longer name, which is what Windows shows. No key is stored by such a name, because a device can
//! report any name.
//!
//! Most computers have ids such as `PC-0001`, which are found directly and need no [`MachineName`] index row.

pub(crate) mod aliases;
pub mod labels;
mod targets;

use serde::{Deserialize, Serialize};
use strongroom_values::ids::{Identity, MachineId, Role, name_parts, real_domain, short_domain};
use strongroom_values::order::Order as _;
use strongroom_values::typed::{is_same_in_lower_case, lower};

use self::labels::has;
use super::{Access, Computer, lookup};
use crate::callers::{Operation, allows};
use crate::policy::{self, Domains};
use crate::state::rows::row;
use crate::state::terms::{TermKind, machines_with};
use crate::state::{Rows, RowsExt as _, StateError};

/// Most computers that a search for one name finds.
pub const CALLED_MAX: usize = 64;
/// The length to which Windows cuts a name where it needs a NetBIOS name.
const NETBIOS_LETTERS: usize = 15;

impl Access {
    /// Every name that the computer has or had, and its serial number.
    ///
    /// # Errors
    /// [`StateError`] if the storage fails.
    pub fn all_names(&self, rows: &dyn Rows) -> Result<Vec<String>, StateError> {
        let id_names = names_of(rows, &self.machine)?.into_iter().map(String::from);
        let mut names: Vec<String> = Vec::new();
        for name in id_names.chain(self.names.iter().cloned()).chain(self.serial.clone().map(String::from)) {
            if !has(&names, &name) {
                names.push(name);
            }
        }
        Ok(names)
    }
}

/// A host name by which a computer is found, and which is not simply its id.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct MachineName {
    /// The name without a domain, in lower case.
    pub host: String,
    /// The name is only reported by the device or an import. A search finds it, but [`resolve`] ignores it.
    pub is_told: bool,
    /// The computer.
    pub machine: MachineId,
}

/// The computer that a name resolves to.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum NamedMachine {
    /// A known computer.
    Known(MachineId),
    /// A known computer whose domain was unknown so far, and is given with this name.
    OfNewDomain(MachineId),
    /// An unknown computer, which gets this id.
    New(MachineId),
}

impl NamedMachine {
    /// The id of the computer.
    pub fn id(self) -> MachineId {
        match self {
            Self::Known(id) | Self::OfNewDomain(id) | Self::New(id) => id,
        }
    }
}

impl MachineName {
    /// The index row that finds the computer under other spellings of its id; `None` if it needs none.
    pub fn of(machine: &MachineId) -> Option<Self> {
        let (host, _) = machine.parts();
        (unindexed_id(host).as_ref() != Some(machine)).then(|| Self::new(machine, host, false))
    }

    /// The index row that finds the computer under the `name` that its device or an import uses. `None` if that is the
    /// host name in its id.
    pub fn reported(machine: &MachineId, name: &str) -> Option<Self> {
        let name = MachineId::called(name).ok()?;
        let (host, id_host) = (name.parts().0, machine.parts().0);
        (!is_same_in_lower_case(host, id_host)).then(|| Self::new(machine, host, true))
    }

    fn new(machine: &MachineId, host: &str, is_told: bool) -> Self {
        Self { host: lower(host), is_told, machine: machine.clone() }
    }

    /// The computers that have this host name; at most [`CALLED_MAX`].
    pub fn machines(rows: &dyn Rows, host: &str, is_told: bool) -> Result<Vec<MachineId>, StateError> {
        machines_with(rows, &Self::term(&lower(host), is_told), CALLED_MAX)
    }

    fn term(host: &str, is_told: bool) -> Vec<u8> {
        TermKind::Host.of(&[host.as_bytes(), &[0, u8::from(is_told)]])
    }

    fn found_by(&self) -> Vec<Vec<u8>> {
        vec![Self::term(&self.host, self.is_told)]
    }
}

/// The domain of the computers that the caller `by` names. `stated` is the domain that the request gives separately
/// from the name. It is ignored for an agent, whose domain comes only from its certificate.
pub fn domain_by<'a>(by: &'a Identity, stated: &'a str) -> &'a str {
    if by.role == Role::Agent { name_parts(&by.name).1 } else { stated }
}

/// The computer that `name` means. `domain` is empty unless it is given separately from the name.
///
/// # Errors
/// [`StateError`] if the storage fails; the same holds for all functions below.
pub fn resolve(rows: &dyn Rows, name: &MachineId, domain: &str) -> Result<NamedMachine, StateError> {
    let (host, name_domain) = name.parts();
    let domain = if name_domain.is_empty() { real_domain(domain) } else { name_domain };
    if (domain.is_empty() || !name_domain.is_empty()) && lookup::is_known(rows, name)? {
        return Ok(NamedMachine::Known(name.clone()));
    }
    choose_among(rows, name, domain, &machines_of_host(rows, host)?)
}

/// The computer id for which a key of the computer `name` must be sealed. If the name adds a domain to a known
/// computer, this is the name itself: apply must learn the domain, and then asks for the key to be sealed again.
pub fn sealed_for(rows: &dyn Rows, name: &MachineId, domain: &str) -> Result<MachineId, StateError> {
    Ok(match resolve(rows, name, domain)? {
        NamedMachine::OfNewDomain(_) if domain.is_empty() => name.clone(),
        machine => machine.id(),
    })
}

/// Another record of the computer `id`, if it is stored twice under two names. Of two such
/// records, the one whose id sorts first counts as the original, and gets `None`.
pub fn duplicate_of(rows: &dyn Rows, id: &MachineId) -> Result<Option<MachineId>, StateError> {
    let mut others = machines_of_host(rows, id.parts().0)?;
    // A computer that was found only because this name is its serial number is a different computer.
    others.retain(|other| other != id && other.has_host_of(id));
    if others.is_empty() {
        return Ok(None);
    }
    Ok(match choose_among(rows, id, &domain_of(rows, id)?, &others)? {
        NamedMachine::Known(other) | NamedMachine::OfNewDomain(other) => {
            Some(other).filter(|other| other < id)
        }
        NamedMachine::New(_) => None,
    })
}

/// The computer that `name` means. `candidates` are the computers with the same host name.
fn choose_among(
    rows: &dyn Rows,
    name: &MachineId,
    domain: &str,
    candidates: &[MachineId],
) -> Result<NamedMachine, StateError> {
    let (candidates, has_oldest) = oldest_first(rows, candidates)?;
    if domain.is_empty() {
        let without_domain = candidates.iter().find(|id| id.parts().1.is_empty());
        let oldest = candidates.first().filter(|_| has_oldest);
        let found = without_domain.or(oldest);
        return Ok(
            found.map_or_else(|| NamedMachine::New(name.clone()), |id| NamedMachine::Known(id.clone()))
        );
    }
    if candidates.is_empty() {
        return Ok(NamedMachine::New(name.clone()));
    }
    let domains: Vec<String> = candidates.iter().map(|id| domain_of(rows, id)).collect::<Result<_, _>>()?;
    let by_domain = |is_match: &dyn Fn(&str) -> bool| {
        domains.iter().position(|candidate_domain| !candidate_domain.is_empty() && is_match(candidate_domain))
    };
    let same = match by_domain(&|candidate_domain| is_same_in_lower_case(candidate_domain, domain)) {
        Some(index) => Some(index),
        None => {
            let stated = policy::in_force(rows)?.domains.clone();
            by_domain(&|candidate_domain| is_same_domain(&stated, candidate_domain, domain))
        }
    };
    if let Some(index) = same {
        return Ok(NamedMachine::Known(candidates[index].clone()));
    }
    // No candidate is in this domain. One whose id has no domain may still be meant, if its domain is unknown.
    if let Some(bare) = candidates.iter().position(|id| id.parts().1.is_empty())
        && domains[bare].is_empty()
    {
        return Ok(NamedMachine::OfNewDomain(candidates[bare].clone()));
    }
    let id = if name.parts().1.is_empty() { name.in_domain(domain) } else { name.clone() };
    Ok(if lookup::machine(rows, &id)?.is_some() { NamedMachine::Known(id) } else { NamedMachine::New(id) })
}

/// Sorts computers with the same host name, the oldest first. Also returns whether the first is known to be older than
/// all others.
fn oldest_first(rows: &dyn Rows, candidates: &[MachineId]) -> Result<(Vec<MachineId>, bool), StateError> {
    if candidates.len() < 2 {
        return Ok((candidates.to_vec(), true));
    }
    let mut ranked = Vec::new();
    for id in candidates {
        ranked
            .push((lookup::machine(rows, id)?.map_or(0, |computer| computer.earlier_namesakes), id.clone()));
    }
    ranked.order_by_key(|(earlier, _)| *earlier);
    let has_oldest = ranked[0].0 < ranked[1].0;
    Ok((ranked.into_iter().map(|(_, id)| id).collect(), has_oldest))
}

/// The computers that a search for `name` finds, the likeliest first; at most [`CALLED_MAX`].
pub fn find_by_name(rows: &dyn Rows, name: &MachineId) -> Result<Vec<MachineId>, StateError> {
    let (host, domain) = name.parts();
    let mut found: Vec<MachineId> = Vec::new();
    match resolve(rows, name, "")? {
        NamedMachine::Known(id) | NamedMachine::OfNewDomain(id) => found.push(id),
        NamedMachine::New(_) => {}
    }
    if domain.is_empty() || found.is_empty() {
        found.extend(machines_of_host(rows, host)?);
        found.extend(MachineName::machines(rows, host, true)?);
        if host.chars().count() == NETBIOS_LETTERS {
            found.extend(machines_with(rows, &TermKind::Host.of(&[lower(host).as_bytes()]), CALLED_MAX)?);
            let longer: Vec<Computer> = rows.rows(host.to_ascii_uppercase().as_bytes(), None, CALLED_MAX)?;
            found.extend(longer.into_iter().map(|machine| machine.id));
        }
    }
    let mut seen = std::collections::BTreeSet::new();
    found.retain(|id| seen.insert(id.clone()));
    found.truncate(CALLED_MAX);
    Ok(found)
}

/// Whether `by` may request `operation` on `machine`. An agent may do so only for the computer that its certificate
/// names, under any of that computer's names.
pub fn speaks_for(
    rows: &dyn Rows,
    by: &Identity,
    operation: Operation,
    machine: &MachineId,
) -> Result<bool, StateError> {
    if !allows(by.role, operation) {
        return Ok(false);
    }
    if by.role != Role::Agent || by.name == machine.as_str() {
        return Ok(true);
    }
    let Ok(agent_id) = MachineId::try_from(by.name.clone()) else { return Ok(false) };
    Ok(match resolve(rows, &agent_id, "")? {
        NamedMachine::Known(id) | NamedMachine::OfNewDomain(id) => id == resolve(rows, machine, "")?.id(),
        // Neither name is known yet, so only the names can be compared.
        NamedMachine::New(agent_id) => {
            let ((agent_host, agent_domain), (host, domain)) = (agent_id.parts(), machine.parts());
            let domains_match = agent_domain.is_empty()
                || domain.is_empty()
                || is_same_domain(&policy::in_force(rows)?.domains, agent_domain, domain);
            is_same_in_lower_case(agent_host, host)
                && domains_match
                && lookup::machine(rows, machine)?.is_none()
        }
    })
}

/// The computers that `host` may resolve to, in any domain. Names that are only reported do not count.
pub(crate) fn machines_of_host(rows: &dyn Rows, host: &str) -> Result<Vec<MachineId>, StateError> {
    let mut ids = MachineName::machines(rows, host, false)?;
    if let Some(id) = unindexed_id(&host.to_ascii_uppercase())
        && lookup::is_known(rows, &id)?
    {
        ids.insert(0, id);
    }
    Ok(ids)
}

/// `host` as an id, if it has the usual form: ASCII, upper case and without a domain. Such an id needs no index row.
fn unindexed_id(host: &str) -> Option<MachineId> {
    let is_usual = host.is_ascii() && !host.bytes().any(|letter| letter.is_ascii_lowercase());
    MachineId::try_from(host.to_owned()).ok().filter(|id| is_usual && id.parts().1.is_empty())
}

/// The domain of a computer; empty if none is known.
pub fn domain_of(rows: &dyn Rows, id: &MachineId) -> Result<String, StateError> {
    let id_domain = id.parts().1;
    if !id_domain.is_empty() {
        return Ok(id_domain.to_owned());
    }
    let Some(computer) = lookup::machine(rows, id)? else { return Ok(String::new()) };
    let imported = computer.inventory.iter().map(|description| &description.domain);
    let mut domains = imported.chain(computer.report.iter().map(|record| &record.report.domain));
    Ok(domains.find(|domain| !real_domain(domain).is_empty()).cloned().unwrap_or_default())
}

/// The names by which people may list a computer: its id, its host name with the domain, and the host name alone.
pub fn names_of(rows: &dyn Rows, id: &MachineId) -> Result<Vec<MachineId>, StateError> {
    let host = MachineId::try_from(id.parts().0.to_owned()).ok();
    Ok([Some(id.clone()), with_domain(rows, id)?, host].into_iter().flatten().collect())
}

/// The host name of a computer with its domain; `None` if the domain is unknown.
pub fn with_domain(rows: &dyn Rows, id: &MachineId) -> Result<Option<MachineId>, StateError> {
    let domain = domain_of(rows, id)?;
    let name = format!("{}.{domain}", id.parts().0);
    Ok(MachineId::try_from(name).ok().filter(|_| !domain.is_empty()))
}

/// The index rows that find a computer under the names that its device and an import use.
pub fn reported_names(rows: &dyn Rows, id: &MachineId) -> Result<Vec<MachineName>, StateError> {
    let Some(computer) = lookup::machine(rows, id)? else { return Ok(Vec::new()) };
    let reported = computer.report.iter().map(|record| &record.report.name);
    let names = reported.chain(computer.inventory.iter().map(|description| &description.name));
    Ok(names.filter_map(|name| MachineName::reported(id, name)).collect())
}

/// Whether both names mean the same domain. A short name, such as `CORP`, matches the first label of a long one, and
/// `stated` has the further names that the policy declares to be the same.
pub fn is_same_domain(stated: &Domains, one: &str, other: &str) -> bool {
    let is_short = one.contains('.') != other.contains('.');
    is_same_in_lower_case(one, other)
        || (is_short && lower(&short_domain(one)) == lower(&short_domain(other)))
        || stated.are_one(one, other)
}

row!(MachineName, MachineName, |row| {
    [row.machine.as_str().as_bytes(), &[0, u8::from(row.is_told)], row.host.as_bytes()].concat()
}, of machine; found by Self::found_by);
#[cfg(test)]
mod tests;
