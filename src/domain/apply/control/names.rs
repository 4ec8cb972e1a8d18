//! The names, units and links in an import that need a [`Leave`], because they change who must approve a reveal, or which desk has a
//! machine. No import takes back a need for approval, so one could otherwise make the desk ask for every key.

use std::collections::BTreeSet;

use super::leave::{Leave, began_at, is_importer, may_change, other, waiting_time};
use crate::access::MachineAccess;
use crate::access::control::need::Demands;
use crate::access::control::{self, USER_CHANGES_PER_DAY};
use crate::access::people::Person;
use crate::access::rights::Rights;
use crate::apply::ApplyContext;
use crate::apply::access::AccessEdit;
use crate::keys::rotation::keys_of;
use crate::machines::UserMachine;
use crate::machines::inventory::InventoryRecord;
use crate::policy::patterns::{self, PatternSet, PatternTargets};
use crate::reports::lookup;
use crate::state::{State, StateError};
use crate::values::ids::{MachineId, UserName};

/// What a row calls a machine.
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

/// Which of these `namings` the caller may give the machine now. The keys that the import brings need their approval even while one
/// of them waits.
pub(crate) fn may_name<S: State, const N: usize>(
    context: &mut ApplyContext<'_, S>,
    rights: &mut Rights,
    namings: [Naming<'_>; N],
) -> Result<[bool; N], StateError> {
    if !is_importer(context) || !control::is_on(context.state)? {
        return Ok([true; N]);
    }
    let targets = namings.map(|own| own.targets(&rights.machine));
    if targets.iter().all(Option::is_none) {
        return Ok([true; N]);
    }
    let policy = lookup::policy(context.state)?;
    let demands = Demands::of(&policy);
    let each = targets.map(|own| own.map(|own| demands.matching(&own)).unwrap_or_default());
    let found = BTreeSet::from_iter(each.iter().flatten().cloned());
    let what = new_needs(context, &rights.machine, &demands, &found)?;
    let may = what.map_or(Ok(true), |what| may_change(context, &rights.machine, what))?;
    // Also a naming that may stand here can wait, because it takes the machine from a group.
    if !found.is_empty() && lookup::machine(context.state, &rights.machine)?.is_some() {
        let now = waiting_time(context)?;
        let (time, kept) = rights.usage.imported_needs.get_or_insert_with(|| (now, Vec::new()));
        *time = time.with(now);
        demands.keep(kept, found);
    }
    Ok(each.map(|own| may || own.is_empty()))
}

/// As [`may_name`], for the first domain of a machine whose access is not open.
pub(crate) fn may_give_domain<S: State>(
    context: &mut ApplyContext<'_, S>,
    id: &MachineId,
    domain: &str,
) -> Result<bool, StateError> {
    let is_guarded = is_importer(context) && control::is_on(context.state)?;
    let Some(machine) = lookup::machine(context.state, id)?.filter(|_| is_guarded) else { return Ok(true) };
    let mut edit = AccessEdit::without_caller(context, &machine)?;
    let [may] = may_name(context, &mut edit.access, [Naming::Domain(domain)])?;
    edit.finish(context).map(|()| may)
}

/// Describes the need by the patterns `found`, if a key of the machine is older than this import and needs no approval yet.
pub(super) fn new_needs<S: State>(
    context: &ApplyContext<'_, S>,
    id: &MachineId,
    demands: &Demands<'_>,
    found: &BTreeSet<String>,
) -> Result<Option<String>, StateError> {
    let rows = &*context.state;
    if !found.is_empty()
        && let Some(machine) = lookup::machine(rows, id)?
    {
        let began = began_at(context)?;
        for known in keys_of(rows, &machine)?.iter().filter(|known| known.key.escrowed_at < began) {
            if !demands.apply_to(rows, &known.key, context.at)? {
                let patterns = Vec::from_iter(found.iter().map(String::as_str)).join(", ");
                return Ok(Some(format!("its keys come to need an approval, by {patterns}")));
            }
        }
    }
    Ok(None)
}

/// Whether an import may give a machine this unit or description. A desk that is limited to a group which it leaves would lose it.
pub(crate) fn may_regroup<S: State>(
    context: &mut ApplyContext<'_, S>,
    access: &MachineAccess,
    (unit, described): (&str, Option<&InventoryRecord>),
) -> Result<bool, StateError> {
    if !control::is_on(context.state)? {
        return Ok(true);
    }
    let (id, policy) = (&access.machine, lookup::policy(context.state)?);
    let stored = lookup::inventory(context.state, id)?;
    let before = PatternTargets::without_reports(id, stored.as_ref(), Some(access));
    let after = PatternTargets::without_reports(id, described.or(stored.as_ref()), None);
    let after = PatternTargets { units: patterns::units(unit), ..after };
    let keeps = |old: &[String], new: &[String]| old.iter().all(|own| new.contains(own));
    if keeps(&before.machine_names, &after.machine_names) && keeps(&before.units, &after.units) {
        return Ok(true);
    }
    let left = policy.machine_groups().filter(|(_, patterns)| {
        let group = PatternSet::new(*patterns);
        group.matches(&before) && !group.matches(&after)
    });
    let left = Vec::from_iter(left.map(|(name, _)| name.as_str())).join(", ");
    Ok(left.is_empty() || may_change(context, id, format!("it leaves the group {left}"))?)
}

/// Whether an import may turn the person `before` into `after`. That matters for each name that has a machine: the desk finds its
/// user by the links, and a new link can end the guess that a name is the same in two domains.
///
/// The links of a `leaver` count as the end of a user, so that other links do not keep that end waiting.
pub(crate) fn may_link<S: State>(
    context: &mut ApplyContext<'_, S>,
    before: Option<&Person>,
    after: &Person,
    leaver: Option<&UserName>,
) -> Result<bool, StateError> {
    if !control::is_on(context.state)? {
        return Ok(true);
    }
    let (policy, mut is_guarded) = (lookup::policy(context.state)?, false);
    let (domains, demands) = (&policy.domains, Demands::of(&policy));
    for own in after.names.iter().filter(|_| demands.names_people()) {
        is_guarded |= !demands.on_user(context.state, &own.name)?.is_empty();
    }
    let names = before.into_iter().chain([after]).flat_map(|person| &person.names);
    let linked = Vec::from_iter(after.names.iter().map(|own| own.name.to_string())).join(", ");
    let mut rows = Vec::new();
    for name in BTreeSet::from_iter(names.flat_map(|own| domains.names_of(&own.name))) {
        // A link to a guarded name makes the keys of all its machines need an approval.
        let adds_need = is_guarded && demands.on_user(context.state, &name)?.is_empty();
        let most = if adds_need { USER_CHANGES_PER_DAY as usize + 1 } else { 1 };
        rows.extend(context.state.rows::<UserMachine>(&UserMachine::prefix(&name), None, most)?);
    }
    // All of them are counted, or all are listed.
    let mut change = other(format!("only these names are linked: {linked}"));
    change.ended.extend(leaver.cloned());
    let leaves = rows.iter().map(|row| Leave::ask(context, &row.machine, &change, rows.len() as u64));
    let leaves = leaves.collect::<Result<Vec<_>, _>>()?;
    let may = leaves.iter().all(Option::is_some);
    leaves.into_iter().flatten().try_for_each(|leave| leave.use_up(context))?;
    Ok(may)
}
