//! Which machine a name means.
//!
//! A machine keeps the id under which it was first heard of until it is renamed, and is known by its other names too:
//!
//! | name | meaning |
//! |---|---|
//! | in another case, `pc-1` for `PC-1` | the same machine |
//! | with a domain, `pc-1.corp.example` | the `PC-1` of that domain, or the one without a known domain |
//! | without a domain | the machine whose id has none; otherwise the first one with that name |
//! | a serial number from an import | the first machine that was imported with it |
//! | an id from before a merge, or from before a rename if a device uses it | the machine that had it |
//!
//! Any other name means a new machine: if it is unclear, two machines are not taken for one. No new machine changes
//! what another name means.
//!
//! The domain of a machine comes from its id, otherwise from a directory or a certificate, otherwise from its
//! device. `CORP` and `corp.example` are one domain. The policy of reveals can name others.
//!
//! A search is wider: [`find_by_name`] also finds machines by the name that their device reports, and by the
//! 15 letters that Windows shows of a longer name. No key is stored by such a name, because a device can call
//! itself anything.
//!
//! Most machines have ids such as `PC-0001`, which are found without a row here.

mod targets;
#[cfg(test)]
mod tests;

use data_encoding::{HEXLOWER, HEXUPPER};
use serde::{Deserialize, Serialize};

use crate::access::records::labels::has;
use crate::access::records::lookup;
use crate::access::records::machine_access::MachineAccess;
use crate::legacy;
use crate::machines::{self, MachineRecord};
use crate::mutation::Mutation;
use crate::order::Order as _;
use crate::policy::{self, Domains, Operation, allows};
use crate::state::features::{self, FeatureLevel};
use crate::state::growth::AddedRow as _;
use crate::state::rows::row;
use crate::state::{Rows, StateError};
use crate::values::digest::Canonical;
use crate::values::ids::{Identity, MachineId, Role};
use crate::values::typed::lower;

/// Most machines that one name finds.
pub const CALLED_MAX: usize = 64;
/// Letters of a name that Windows shows where it needs a NetBIOS name.
const NETBIOS_LETTERS: usize = 15;
/// The hash label for names that are too long for an id.
const LONG_LABEL: &str = "strongroom machine in domain v1";
/// The beginning of the ids that stand in for unknown machines.
const STAND_IN: &str = "NO-MACHINE-";
/// Placeholders that computers report if they have no domain.
const NO_DOMAINS: [&str; 4] = ["local", "localdomain", "localhost", "workgroup"];

/// Whether two ids have the same host, and no different domains.
pub(crate) fn is_same_id(domains: &Domains, one: &MachineId, other: &MachineId) -> bool {
    let (own, theirs) = (one.parts().1, other.parts().1);
    one.has_host_of(other) && (own.is_empty() || theirs.is_empty() || is_same_domain(domains, own, theirs))
}

impl MachineAccess {
    /// Every name that the machine has or had, and its serial number.
    ///
    /// # Errors
    /// [`StateError`] if the storage fails.
    pub fn all_names<R: Rows>(&self, rows: &R) -> Result<Vec<String>, StateError> {
        let own = names_of(rows, &self.machine)?.into_iter().map(String::from);
        let mut names: Vec<String> = Vec::new();
        for name in own.chain(self.names.iter().cloned()).chain(self.serial.clone().map(String::from)) {
            if !has(&names, &name) {
                names.push(name);
            }
        }
        Ok(names)
    }
}

/// Index row: a machine by its host name, where that is not simply its id.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct MachineName {
    /// The name without a domain, in lower case.
    pub host: String,
    /// Whether only the device or an import uses this name.
    pub is_told: bool,
    /// The machine.
    pub machine: MachineId,
}

/// The meaning of a name.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum NamedMachine {
    /// A known machine.
    Known(MachineId),
    /// A known machine whose domain was not known yet. The name says it.
    OfNewDomain(MachineId),
    /// An unknown machine, which gets this id.
    New(MachineId),
}

impl NamedMachine {
    /// The id of the machine.
    pub fn id(self) -> MachineId {
        match self {
            Self::Known(id) | Self::OfNewDomain(id) | Self::New(id) => id,
        }
    }
}

impl MachineId {
    /// The host name and the domain, which may be empty. The part after the first dot is a domain if it ends
    /// in letters. An IP address or an inventory number is all host name.
    pub fn parts(&self) -> (&str, &str) {
        parts(self.as_str())
    }

    /// The id under which a key is stored whose machine is not known. It has no users, and is in no report.
    /// `digest` tells the key from others.
    pub fn stand_in(digest: &[u8]) -> Self {
        Self::try_from(format!("{STAND_IN}{:.16}", HEXUPPER.encode(digest))).expect("digits, by construction")
    }

    /// Whether this id stands in for a machine that is not known.
    pub fn is_stand_in(&self) -> bool {
        self.as_str().get(..STAND_IN.len()).is_some_and(|start| start.eq_ignore_ascii_case(STAND_IN))
            || *self == Self::none()
    }

    /// Whether both have one host name.
    pub fn has_host_of(&self, other: &Self) -> bool {
        lower(self.parts().0) == lower(other.parts().0)
    }

    /// The row by which the machine is found under other names; `None` if it needs none.
    pub fn name(&self) -> Option<MachineName> {
        let (host, _) = self.parts();
        (usual_id(host).as_ref() != Some(self)).then(|| self.named(host, false))
    }

    /// The row by which the machine is found under the name that its device or an import uses. `None` if that
    /// is its own name, or if members at `level` would not write such a row.
    pub fn reported_name(&self, name: &str, level: FeatureLevel) -> Option<MachineName> {
        let name =
            if legacy::NO_NAMES_WITH_SPACES.holds_at(level) { name.parse() } else { Self::called(name) };
        let name = name.ok()?;
        let (host, own) = (name.parts().0, self.parts().0);
        (lower(host) != lower(own)).then(|| self.named(host, true))
    }

    fn named(&self, host: &str, is_told: bool) -> MachineName {
        MachineName { host: lower(host), is_told, machine: self.clone() }
    }

    /// The id of a machine of this name in `domain`, if the name itself is the id of a machine in another
    /// domain.
    pub(crate) fn in_domain(&self, domain: &str) -> Self {
        let short = short_domain(domain);
        // `CORP1` after a name is not recognised as a domain, but `CORP1.domain` is.
        let domains = [domain.to_owned(), short.clone(), format!("{short}.domain")];
        let ids = domains.iter().filter_map(|domain| Self::try_from(format!("{self}.{domain}")).ok());
        ids.into_iter().find(|id| id.parts().0 == self.as_str()).unwrap_or_else(|| {
            // Together they are too long for an id.
            let digest = Canonical::new(LONG_LABEL).text(&lower(self.as_str())).text(&lower(domain)).sha256();
            Self::try_from(HEXLOWER.encode(&digest[..16])).expect("digits, by construction")
        })
    }
}

impl MachineName {
    /// The row keys of all machines with this name begin with this.
    pub fn prefix(host: &str, is_told: bool) -> Vec<u8> {
        let mut key = lower(host).into_bytes();
        key.extend([0, u8::from(is_told)]);
        key
    }
}

fn parts(name: &str) -> (&str, &str) {
    // A dot ends a fully qualified name, a dollar sign the account name of a computer.
    let whole = Some(name.trim_end_matches(['.', '$'])).filter(|whole| !whole.is_empty()).unwrap_or(name);
    let Some((host, domain)) = whole.split_once('.') else { return (whole, "") };
    let last = domain.rsplit('.').next().unwrap_or_default();
    let is_domain = last.len() > 1 && last.bytes().all(|letter| letter.is_ascii_alphabetic());
    if host.is_empty() || !is_domain { (whole, "") } else { (host, real_domain(domain)) }
}

/// The domain of the machines that a caller names, where `stated` is given apart from the name. An agent can
/// state the domain of its own machine only by its certificate.
pub fn domain_by<'a>(by: &'a Identity, stated: &'a str) -> &'a str {
    if by.role == Role::Agent { parts(&by.name).1 } else { stated }
}

/// The machine that `name` means. `domain` is empty if it is not given apart from the name.
///
/// # Errors
/// [`StateError`] if the storage fails; the same holds for all functions below.
pub fn resolve<S: Rows>(rows: &S, name: &MachineId, domain: &str) -> Result<NamedMachine, StateError> {
    let (host, own_domain) = name.parts();
    let domain = if own_domain.is_empty() { real_domain(domain) } else { own_domain };
    if (domain.is_empty() || !own_domain.is_empty()) && machines::lookup::machine(rows, name)?.is_some() {
        return Ok(NamedMachine::Known(name.clone()));
    }
    choose(rows, name, domain, &machines_of_host(rows, host)?)
}

/// The machine id for which a key of the machine `name` must be sealed. If the name adds a domain, that is
/// the name itself: apply must learn the domain, and then asks for another sealing.
pub fn sealed_for<S: Rows>(rows: &S, name: &MachineId, domain: &str) -> Result<MachineId, StateError> {
    Ok(match resolve(rows, name, domain)? {
        NamedMachine::OfNewDomain(_) if domain.is_empty() => name.clone(),
        machine => machine.id(),
    })
}

/// Another record of the machine `id`, which an older release stored twice under two names. The record whose
/// id comes first has no duplicate.
pub fn duplicate_of<S: Rows>(rows: &S, id: &MachineId) -> Result<Option<MachineId>, StateError> {
    let mut others = machines_of_host(rows, id.parts().0)?;
    // A machine that is known here only by its serial number is another one.
    others.retain(|other| other != id && lower(other.parts().0) == lower(id.parts().0));
    if others.is_empty() {
        return Ok(None);
    }
    Ok(match choose(rows, id, &domain_of(rows, id)?, &others)? {
        NamedMachine::Known(other) | NamedMachine::OfNewDomain(other) => {
            Some(other).filter(|other| other < id)
        }
        NamedMachine::New(_) => None,
    })
}

/// The machine that `name` means. `known` are the machines with its host name.
fn choose<S: Rows>(
    rows: &S,
    name: &MachineId,
    domain: &str,
    known: &[MachineId],
) -> Result<NamedMachine, StateError> {
    let (known, has_first) = by_age(rows, known)?;
    if domain.is_empty() {
        let without_domain = known.iter().find(|id| id.parts().1.is_empty());
        let only = known.first().filter(|_| has_first);
        let found = without_domain.or(only);
        return Ok(
            found.map_or_else(|| NamedMachine::New(name.clone()), |id| NamedMachine::Known(id.clone()))
        );
    }
    if known.is_empty() {
        return Ok(NamedMachine::New(name.clone()));
    }
    let domains: Vec<String> = known.iter().map(|id| domain_of(rows, id)).collect::<Result<_, _>>()?;
    let by_domain = |is: &dyn Fn(&str) -> bool| domains.iter().position(|own| !own.is_empty() && is(own));
    let same = match by_domain(&|own| lower(own) == lower(domain)) {
        Some(place) => Some(place),
        None => {
            let stated = policy::lookup::policy(rows)?.domains;
            by_domain(&|own| is_same_domain(&stated, own, domain))
        }
    };
    if let Some(place) = same {
        return Ok(NamedMachine::Known(known[place].clone()));
    }
    match known.iter().position(|id| id.parts().1.is_empty()) {
        Some(taken) if domains[taken].is_empty() => {
            return Ok(NamedMachine::OfNewDomain(known[taken].clone()));
        }
        None if legacy::NEWCOMER_TAKES_NAME.holds(rows)? || Mutation::GiveNameToNewcomer.is_active() => {
            return Ok(NamedMachine::New(name.clone()));
        }
        _ => {}
    }
    let id = if name.parts().1.is_empty() { name.in_domain(domain) } else { name.clone() };
    Ok(if machines::lookup::machine(rows, &id)?.is_some() {
        NamedMachine::Known(id)
    } else {
        NamedMachine::New(id)
    })
}

/// The machines of one host name, the oldest first, and whether one is known to be older than all others.
fn by_age<S: Rows>(rows: &S, known: &[MachineId]) -> Result<(Vec<MachineId>, bool), StateError> {
    if known.len() < 2 {
        return Ok((known.to_vec(), true));
    }
    let mut ranked = Vec::new();
    for id in known {
        ranked.push((lookup::access(rows, id)?.map_or(0, |access| access.earlier_namesakes), id.clone()));
    }
    ranked.order_by_key(|(earlier, _)| *earlier);
    let has_first = ranked[0].0 < ranked[1].0;
    Ok((ranked.into_iter().map(|(_, id)| id).collect(), has_first))
}

/// The machines that a search for `name` finds, the likeliest first; at most [`CALLED_MAX`].
pub fn find_by_name<S: Rows>(rows: &S, name: &MachineId) -> Result<Vec<MachineId>, StateError> {
    let (host, domain) = name.parts();
    let mut found: Vec<MachineId> = Vec::new();
    match resolve(rows, name, "")? {
        NamedMachine::Known(id) | NamedMachine::OfNewDomain(id) => found.push(id),
        NamedMachine::New(_) => {}
    }
    if domain.is_empty() || found.is_empty() {
        found.extend(machines_of_host(rows, host)?);
        let reported: Vec<MachineName> = rows.rows(&MachineName::prefix(host, true), None, CALLED_MAX)?;
        found.extend(reported.into_iter().map(|row| row.machine));
        if host.chars().count() == NETBIOS_LETTERS {
            let longer: Vec<MachineName> = rows.rows(lower(host).as_bytes(), None, CALLED_MAX)?;
            found.extend(longer.into_iter().map(|row| row.machine));
            let longer: Vec<MachineRecord> =
                rows.rows(host.to_ascii_uppercase().as_bytes(), None, CALLED_MAX)?;
            found.extend(longer.into_iter().map(|machine| machine.id));
        }
    }
    let mut seen = std::collections::BTreeSet::new();
    found.retain(|id| seen.insert(id.clone()));
    found.truncate(CALLED_MAX);
    Ok(found)
}

/// Whether `by` may ask for `operation` on `machine`. An agent may for the machine that its certificate
/// names, under any name of it.
pub fn speaks_for<S: Rows>(
    rows: &S,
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
    if legacy::EXACT_MACHINE_NAMES.holds(rows)? {
        return Ok(false);
    }
    let Ok(own) = MachineId::try_from(by.name.clone()) else { return Ok(false) };
    Ok(match resolve(rows, &own, "")? {
        NamedMachine::Known(id) | NamedMachine::OfNewDomain(id) => id == resolve(rows, machine, "")?.id(),
        // Neither name is known yet, so only the names can be compared.
        NamedMachine::New(own) => {
            let ((own_host, own_domain), (host, domain)) = (own.parts(), machine.parts());
            let is_alike = own_domain.is_empty()
                || domain.is_empty()
                || is_same_domain(&policy::lookup::policy(rows)?.domains, own_domain, domain);
            lower(own_host) == lower(host) && is_alike && machines::lookup::machine(rows, machine)?.is_none()
        }
    })
}

/// The machines with this host name of their own, in any domain.
pub(crate) fn machines_of_host<S: Rows>(rows: &S, host: &str) -> Result<Vec<MachineId>, StateError> {
    let named: Vec<MachineName> = rows.rows(&MachineName::prefix(host, false), None, CALLED_MAX)?;
    let mut known: Vec<MachineId> = named.into_iter().map(|row| row.machine).collect();
    if let Some(id) = usual_id(&host.to_ascii_uppercase())
        && machines::lookup::machine(rows, &id)?.is_some()
    {
        known.insert(0, id);
    }
    Ok(known)
}

/// `host` as an id, if it has the usual form: ASCII, upper case and without a domain. Such an id needs no index row.
fn usual_id(host: &str) -> Option<MachineId> {
    let is_usual = host.is_ascii() && !host.bytes().any(|letter| letter.is_ascii_lowercase());
    MachineId::try_from(host.to_owned()).ok().filter(|id| is_usual && id.parts().1.is_empty())
}

/// The domain of a machine; empty if none is known.
pub fn domain_of<S: Rows>(rows: &S, id: &MachineId) -> Result<String, StateError> {
    let own = id.parts().1;
    if !own.is_empty() {
        return Ok(own.to_owned());
    }
    let imported = machines::lookup::inventory(rows, id)?.map(|known| known.description.domain);
    if let Some(imported) = imported.filter(|domain| !real_domain(domain).is_empty()) {
        return Ok(imported);
    }
    let reported = machines::lookup::compliance(rows, id)?.map(|known| known.report.domain);
    Ok(reported.filter(|domain| !real_domain(domain).is_empty()).unwrap_or_default())
}

/// The names by which people may list a machine: its id, its host name with the domain, and the host name
/// alone.
pub fn names_of<S: Rows>(rows: &S, id: &MachineId) -> Result<Vec<MachineId>, StateError> {
    let host = MachineId::try_from(id.parts().0.to_owned()).ok();
    Ok([Some(id.clone()), with_domain(rows, id)?, host].into_iter().flatten().collect())
}

/// The name of a machine with its domain; `None` if that is not known.
pub fn with_domain<S: Rows>(rows: &S, id: &MachineId) -> Result<Option<MachineId>, StateError> {
    let domain = domain_of(rows, id)?;
    let name = format!("{}.{domain}", id.parts().0);
    Ok(MachineId::try_from(name).ok().filter(|_| !domain.is_empty()))
}

/// The rows by which a machine is found under the names that its device and an import use.
pub fn reported_names<S: Rows>(rows: &S, id: &MachineId) -> Result<Vec<MachineName>, StateError> {
    let level = features::feature_level(rows)?;
    let reported = machines::lookup::compliance(rows, id)?.map(|known| known.report.name);
    let imported = machines::lookup::inventory(rows, id)?.map(|known| known.description.name);
    Ok(reported.into_iter().chain(imported).filter_map(|name| id.reported_name(&name, level)).collect())
}

/// The domain, or an empty text if it is a placeholder such as `WORKGROUP`.
pub fn real_domain(domain: &str) -> &str {
    if NO_DOMAINS.contains(&lower(domain).as_str()) { "" } else { domain }
}

/// Whether both are names of one domain. A short name, such as `CORP`, is the first part of the long one.
pub fn is_same_domain(stated: &Domains, one: &str, other: &str) -> bool {
    let is_short = one.contains('.') != other.contains('.');
    lower(one) == lower(other)
        || (is_short && lower(&short_domain(one)) == lower(&short_domain(other)))
        || stated.are_one(one, other)
}

/// The first part of a domain, as it can stand in an id.
fn short_domain(domain: &str) -> String {
    let first = domain.chars().take_while(|letter| *letter != '.');
    first.map(|letter| if letter.is_ascii_alphanumeric() { letter } else { '-' }).collect()
}

row!(MachineName, MachineName, |row| {
    let mut key = Self::prefix(&row.host, row.is_told);
    key.extend_from_slice(row.machine.as_str().as_bytes());
    key
}, of machine);
