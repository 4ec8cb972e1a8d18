//! Computers that have the same name, such as a laptop and its replacement. The name is the ID of the older one, so a change by
//! name would silently go to that.

use strongroom_domain::computers::names::{domain_of, find_by_name, is_same_domain, reported_names};
use strongroom_domain::computers::{self, Access, access};
use strongroom_domain::policy;
use strongroom_domain::state::{Rows, StateError};
use strongroom_values::ids::MachineId;
use strongroom_values::typed::lower;

use crate::service::{Service, ServiceError};

/// Most computers that a refusal describes.
const DESCRIBED_MAX: usize = 8;

impl Service {
    /// Refuses to change the machine `id` by the `typed` name if that may mean another computer.
    pub(super) fn check_has_no_namesake(&self, typed: &str, id: &MachineId) -> Result<(), ServiceError> {
        let (name, view) = (MachineId::called(typed)?, self.node.view()?);
        let others = namesakes(&view, &name, id)?;
        if others.is_empty() {
            return Ok(());
        }
        let all = [id].into_iter().chain(&others).take(DESCRIBED_MAX);
        let described = all.map(|own| description(&view, own)).collect::<Result<Vec<_>, _>>()?.join("; ");
        let why = format!(
            "{} computers have the name {name}: {described}. Give the serial number or the ID of the one that you mean, or add \
             --exact for the record {id}",
            others.len() + 1
        );
        Err(ServiceError::invalid_argument(why).with_field("machine"))
    }
}

/// The other machines than `id` that are called `name` today. Retired ones count only if `id` is retired too.
pub(super) fn namesakes(
    rows: &dyn Rows,
    name: &MachineId,
    id: &MachineId,
) -> Result<Vec<MachineId>, StateError> {
    let (host, mut others) = (lower(name.parts().0), Vec::new());
    let Ok(bare) = host.parse::<MachineId>() else { return Ok(others) };
    for other in find_by_name(rows, &bare)?.into_iter().filter(|other| other != id) {
        let domains = [name.parts().1, &domain_of(rows, &other)?].map(str::to_owned);
        if !domains.contains(&String::new())
            && !is_same_domain(&policy::policy(rows)?.domains, &domains[0], &domains[1])
        {
            continue;
        }
        let has_name =
            other.has_host_of(name) || reported_names(rows, &other)?.iter().any(|own| own.host == host);
        if has_name
            && computers::machine(rows, &other)?.is_some()
            && (!is_retired(rows, &other)? || is_retired(rows, id)?)
        {
            others.push(other);
        }
    }
    Ok(others)
}

fn is_retired(rows: &dyn Rows, id: &MachineId) -> Result<bool, StateError> {
    Ok(access(rows, id)?.is_some_and(|access| access.life.retirement().is_some()))
}

/// The ID, with what tells the computer from its namesakes.
fn description(rows: &dyn Rows, id: &MachineId) -> Result<String, StateError> {
    let access = Access::read(rows, id)?;
    let (user, serial) = (access.users().pop(), access.serial);
    let facts = [
        Some(
            serial.map_or_else(|| "no serial number".to_owned(), |serial| format!("serial number {serial}")),
        ),
        user.map(|user| format!("used by {user}")),
        is_retired(rows, id)?.then(|| "retired".to_owned()),
    ];
    Ok(format!("{id} ({})", Vec::from_iter(facts.into_iter().flatten()).join(", ")))
}
