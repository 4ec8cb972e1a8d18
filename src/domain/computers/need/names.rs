//! Imported names, OUs and name links that need a `ChangePermit`, because they change whether a reveal requires
//! approval, or which help desk serves a computer. No import can remove a need for approval, so without this limit one
//! import could make the help desk request approval for every key.

use std::collections::BTreeSet;

use strongroom_values::ids::{MachineId, Timestamp};
use strongroom_values::inventory::Description;
use strongroom_values::tally::{DAY_MS, REQUEST_DAYS};

use super::WaitingTime;
use crate::approvals;
use crate::computers::access::Access;
use crate::computers::edit::AccessEdit;
use crate::computers::{keys_of, lookup};
use crate::context::Context;
use crate::import_log::limit::may_change;
use crate::import_log::{began_at, is_importer};
use crate::policy::approval_patterns::ApprovalPatterns;
use crate::policy::patterns::{self, PatternSet, PatternTargets};
use crate::policy::{self};
use crate::state::StateError;

/// A name, domain or OU that an imported row gives to a computer.
#[derive(Clone, Copy)]
pub(crate) enum Naming<'a> {
    /// A host name or a serial number.
    Name(&'a str),
    Domain(&'a str),
    Unit(&'a str),
}

impl Naming<'_> {
    fn targets(self, id: &MachineId) -> Option<PatternTargets> {
        let named = |name: &str| PatternTargets {
            machine_names: Vec::from_iter(patterns::forms(name)),
            ..PatternTargets::default()
        };
        match self {
            Self::Name("") | Self::Domain("") | Self::Unit("") => None,
            Self::Name(name) => Some(named(name)),
            Self::Domain(domain) => Some(named(&format!("{}.{domain}", id.parts().0))),
            Self::Unit(unit) => {
                Some(PatternTargets { units: patterns::units(unit), ..PatternTargets::default() })
            }
        }
    }
}

/// For each of the `namings`, whether the caller may give it to the computer now. The keys of this import require
/// approval under the matching patterns even while a naming itself awaits approval.
pub(crate) fn may_name<const N: usize>(
    context: &mut Context<'_>,
    computer: &mut Access,
    namings: [Naming<'_>; N],
) -> Result<[bool; N], StateError> {
    if !is_importer(context) || !approvals::is_on(context.state)? {
        return Ok([true; N]);
    }
    let targets = namings.map(|naming| naming.targets(&computer.machine));
    if targets.iter().all(Option::is_none) {
        return Ok([true; N]);
    }
    let policy = policy::in_force(context.state)?;
    let demands = ApprovalPatterns::of(&policy);
    let matches_per_naming =
        targets.map(|target| target.map(|target| demands.matching(&target)).unwrap_or_default());
    let found = BTreeSet::from_iter(matches_per_naming.iter().flatten().cloned());
    let what = new_needs(context, &computer.machine, &demands, &found)?;
    let may = what.map_or(Ok(true), |what| may_change(context, &computer.machine, what))?;
    // Remember the patterns even if the naming is allowed here: it may still have to wait because it removes the
    // computer from a group.
    if !found.is_empty() {
        let now = waiting_time(context)?;
        let (time, kept) = computer.imported_needs.get_or_insert_with(|| (now, Vec::new()));
        *time = time.with(now);
        demands.keep(kept, found);
    }
    Ok(matches_per_naming.map(|matched| may || matched.is_empty()))
}

/// Like [`may_name`], for the first domain of a computer for which the caller has no [`AccessEdit`] open.
pub(crate) fn may_give_domain(
    context: &mut Context<'_>,
    id: &MachineId,
    domain: &str,
) -> Result<bool, StateError> {
    let is_limited = is_importer(context) && approvals::is_on(context.state)?;
    if !is_limited {
        return Ok(true);
    }
    let mut edit = AccessEdit::without_caller(context, id)?;
    let [may] = may_name(context, &mut edit.access, [Naming::Domain(domain)])?;
    edit.finish(context).map(|()| may)
}

/// Describes for the approver that the patterns `found` make existing keys require approval. `None` unless the computer
/// has a key that is older than this import and requires no approval yet.
pub(crate) fn new_needs(
    context: &Context<'_>,
    id: &MachineId,
    demands: &ApprovalPatterns<'_>,
    found: &BTreeSet<String>,
) -> Result<Option<String>, StateError> {
    let rows = &*context.state;
    if !found.is_empty()
        && let Some(machine) = lookup::machine(rows, id)?
    {
        let began = began_at(context)?;
        for stored in keys_of(rows, &machine.id)?.iter().filter(|stored| stored.key.escrowed_at < began) {
            if !demands.apply_to(rows, &stored.key)? {
                let patterns = Vec::from_iter(found.iter().map(String::as_str)).join(", ");
                return Ok(Some(format!("its keys come to need an approval, by {patterns}")));
            }
        }
    }
    Ok(None)
}

/// Whether an import may give a computer this OU or description. If the computer leaves a group as a result, a
/// help desk that is limited to that group loses access to it.
pub(crate) fn may_regroup(
    context: &mut Context<'_>,
    access: &Access,
    (unit, described): (&str, Option<&Description>),
) -> Result<bool, StateError> {
    if !approvals::is_on(context.state)? {
        return Ok(true);
    }
    let (id, policy) = (&access.machine, policy::in_force(context.state)?);
    let stored = lookup::inventory(context.state, id)?;
    let before = PatternTargets::without_reports(id, stored.as_ref(), &access.unit);
    let after = PatternTargets::without_reports(id, described.or(stored.as_ref()), unit);
    let keeps_all = |old: &[String], new: &[String]| old.iter().all(|name| new.contains(name));
    if keeps_all(&before.machine_names, &after.machine_names) && keeps_all(&before.units, &after.units) {
        return Ok(true);
    }
    let left = policy.machine_groups().filter(|(_, patterns)| {
        let group = PatternSet::new(*patterns);
        group.matches(&before) && !group.matches(&after)
    });
    let left = Vec::from_iter(left.map(|(name, _)| name.as_str())).join(", ");
    Ok(left.is_empty() || may_change(context, id, format!("it leaves the group {left}"))?)
}

/// The period from the start of the current import until a request made now would expire.
pub(super) fn waiting_time(context: &Context<'_>) -> Result<WaitingTime, StateError> {
    Ok(WaitingTime {
        since: began_at(context)?,
        until: Timestamp(context.at.0.saturating_add(REQUEST_DAYS * DAY_MS)),
    })
}
