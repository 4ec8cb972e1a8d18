//! Turns the names or filters of a request into a list of machines.

use std::collections::BTreeSet;
use std::ops::ControlFlow;

use strongroom_domain::approvals::request::LISTED_MAX;
use strongroom_domain::computers::Computer;
use strongroom_domain::reveals::many::select::{self, Filter};
use strongroom_domain::state::ahead;
use strongroom_protocol::proto::AskManyRequest;
use strongroom_values::ids::{Invalid, MachineId, RequestId};

use crate::service::authz::Caller;
use crate::service::{Service, ServiceError};

pub(super) const NO_MACHINES: &str =
    "no computer that you have access to matches these names or filters. Check the spelling";
/// Names that are looked up in one read. Writes to the database wait during a read.
const STEP_NAMES: usize = 1_000;

/// Checks that `request` selects machines in one way, and returns an id for that selection.
pub(super) fn id_of(request: &AskManyRequest) -> Result<RequestId, Invalid> {
    let AskManyRequest { machines, pattern, group, unit, list, .. } = request;
    let filters = [pattern, group, unit];
    if machines.is_empty() == filters.iter().all(|filter| filter.is_empty()) {
        return Err(Invalid::new(
            "machines",
            "Select the computers either by name or with filters (pattern, group, OU), but not both. The \
             pattern * matches all computers.",
        ));
    }
    if machines.len() as u64 > LISTED_MAX {
        return Err(too_many());
    }
    let names = machines.iter().filter(|_| list.is_empty());
    let parts = Vec::from_iter(filters.into_iter().chain([list]).chain(names).map(String::as_bytes));
    Ok(RequestId::derived(&parts))
}

impl Service {
    /// The caller's machines that `request` selects, and the names that stand for none of them.
    pub(super) async fn select_machines(
        &self,
        caller: &Caller,
        request: AskManyRequest,
    ) -> Result<(Vec<MachineId>, Vec<String>), ServiceError> {
        let members = caller.source.members(&self.node.view()?)?;
        let (mut found, mut unknown) = (BTreeSet::new(), Vec::new());
        for names in request.machines.chunks(STEP_NAMES) {
            let with_serial = |name: &String| (name.clone(), request.serials.get(name).cloned());
            let (own, members) = (Vec::from_iter(names.iter().map(with_serial)), members.clone());
            let read = self.read_state(move |view| {
                let mut ids = Vec::new();
                for (name, serial) in &own {
                    let by_serial = serial.as_ref().map(|serial| select::named(view, &members, serial));
                    ids.push(match by_serial.transpose()?.flatten() {
                        None => select::named(view, &members, name)?,
                        found => found,
                    });
                }
                Ok(ids)
            });
            for (name, id) in names.iter().zip(read.await?) {
                match id {
                    Some(id) => found.extend([id]),
                    None => unknown.push(name.clone()),
                }
            }
        }
        if request.machines.is_empty() {
            let texts = [&request.pattern, &request.group, &request.unit].map(|text| text.trim());
            if texts.iter().all(|text| text.is_empty()) {
                return Err(Invalid::new(
                    "pattern",
                    "The filter is blank. Enter a name pattern, a group or an OU.",
                )
                .into());
            }
            let mut filter = Filter::new(members, &self.policy()?, texts)?;
            let mut next = Some(0);
            while let Some(first) = next {
                let step = self.read_state(move |view| {
                    let next = ahead::page(view, first, &mut |_, computer: Computer, _| {
                        found.extend(filter.matches(&computer).then_some(computer.id));
                        Ok(ControlFlow::Continue(()))
                    })?;
                    Ok((next, found, filter))
                });
                (next, found, filter) = step.await?;
                if found.len() as u64 > LISTED_MAX {
                    return Err(too_many().into());
                }
            }
        }
        Ok((found.into_iter().collect(), unknown))
    }
}

fn too_many() -> Invalid {
    Invalid::new(
        "machines",
        format!(
            "One request can cover at most {LISTED_MAX} computers. Split the list, or narrow the filters."
        ),
    )
}
