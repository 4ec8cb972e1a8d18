//! The changes that imports make to the users of machines. All are audited, and some need a [`Leave`].

use std::collections::BTreeSet;

use super::leave::{Leave, deed_of, is_importer, waiting_time};
use super::names::new_needs;
use crate::access::MachineAccess;
use crate::access::assignments::{AssignedBy, Assignment};
use crate::access::control::need::{Demands, KeyPast};
use crate::access::control::request::UserChange;
use crate::access::control::{self, Deed, Listed};
use crate::access::disks::ClosedKey;
use crate::access::rights::Rights;
use crate::access::usage::Usage;
use crate::apply::ApplyContext;
use crate::apply::machines::changes::ChangedMachines;
use crate::keys::KeyRecord;
use crate::latest::{AddedEvent, Denial};
use crate::reports::lookup;
use crate::state::growth::{AddedRow as _, Grown};
use crate::state::{State, StateError};
use crate::values::ids::{KeyId, MachineId, Timestamp, UserName};
use crate::values::tally::DAY_MS;

/// What the rows of one command have done to users and their machines.
#[derive(Default)]
pub(crate) struct ImportedUsers {
    pub machines: ChangedMachines,
    pub changed: Vec<Listed>,
    /// The answer about the changes that were left out.
    pub waits: Option<Denial>,
}

/// The users of a machine before an importer speaks of it.
pub(crate) struct UsersBefore {
    users: BTreeSet<UserName>,
    /// Whether every change of them counts. Otherwise only a user whom the policy guards does.
    is_guarded: bool,
    /// What to go back to, if a change may need a second person.
    rows: Option<Box<(MachineAccess, Usage)>>,
}

impl UsersBefore {
    /// `None` at a level that knows nothing of this.
    pub fn of<S: State>(context: &ApplyContext<'_, S>, rights: &Rights) -> Result<Option<Self>, StateError> {
        if rights.is_by_name {
            return Ok(None);
        }
        // The rows of one import may name the users of a machine one by one.
        let is_own = |own: &Assignment| {
            matches!(own.source, AssignedBy::Import { run, .. } if Some(run) == context.import)
                && context.at.0 < own.rights_from.0.saturating_add(DAY_MS)
        };
        let is_on = control::is_on(context.state)?;
        let rows = is_on.then(|| Box::new((rights.released.clone(), rights.usage.clone())));
        Ok(Some(Self { users: users_of(rights), is_guarded: is_on && !rights.current().all(is_own), rows }))
    }

    /// Lets the change of users in `rights` stand, or takes it back. Returns whether it stands.
    pub fn settle<S: State>(
        self,
        context: &mut ApplyContext<'_, S>,
        rights: &mut Rights,
    ) -> Result<bool, StateError> {
        rights.end_lapsed(context.state, context.at)?;
        let after = users_of(rights);
        let mut change =
            UserChange { added: &after - &self.users, ended: &self.users - &after, ..UserChange::default() };
        let before =
            self.rows.as_ref().filter(|_| self.is_guarded && change.count() == 0).map(|rows| &rows.0);
        let closed = before.map(|before| newly_closed(context, rights, before)).transpose()?;
        let (new, old): (Vec<_>, _) =
            closed.into_iter().flatten().partition(|key| key.position == context.position);
        change.other.extend(old.iter().map(|key| format!("key {} goes to an earlier owner", key.id)));
        // A user who ends at once, as an earlier owner does, still guards the keys that were there.
        let needs = self.needs_by_new_users(context, rights)?;
        change.other.extend(needs.clone().filter(|_| change.count() == 0));
        let ended = change.ended.clone();
        let stands = self.allow(context, &rights.machine, change, needs.is_some())?;
        if let Some((access, usage)) = self.rows.filter(|_| !stands).map(|rows| *rows) {
            let MachineAccess { assignments, imports, closed_keys, new_volume_at, system_volume, .. } =
                access;
            rights.released = MachineAccess {
                assignments,
                imports,
                closed_keys,
                new_volume_at,
                system_volume,
                ..rights.released.clone()
            };
            rights.usage = Usage { imported_needs: rights.usage.imported_needs.take(), ..usage };
            // The row's own key is that owner's, whether or not anybody believes it.
            rights.closed_keys.extend(new.iter().map(|key| ClosedKey {
                key_id: key.id,
                at: Timestamp(0),
                by_import: true,
            }));
        }
        for user in ended {
            let earlier = rights.usage.waiting_ends.remove(&user);
            if !stands {
                let time = waiting_time(context)?;
                rights.usage.waiting_ends.insert(user, earlier.map_or(time, |earlier| earlier.with(time)));
            }
        }
        Ok(stands)
    }

    /// As [`new_needs`], for those who have got an assignment in `rights`.
    fn needs_by_new_users<S: State>(
        &self,
        context: &ApplyContext<'_, S>,
        rights: &Rights,
    ) -> Result<Option<String>, StateError> {
        let Some((before, _)) = self.rows.as_deref() else { return Ok(None) };
        let is_new = |own: &&Assignment| {
            own.end.is_none_or(|(at, _)| at >= context.at)
                && !before.assignments.iter().any(|old| (&old.user, old.end) == (&own.user, own.end))
        };
        let users = Vec::from_iter(rights.assignments.iter().filter(is_new).map(|own| &own.user));
        if users.is_empty() {
            return Ok(None);
        }
        let policy = lookup::policy(context.state)?;
        let (demands, mut found) = (Demands::of(&policy), BTreeSet::new());
        for user in users.into_iter().filter(|_| !demands.is_empty()) {
            found.extend(demands.on_user(context.state, user)?);
        }
        new_needs(context, &rights.machine, &demands, &found)
    }

    /// Whether the caller may end all assignments, by retiring the machine.
    pub fn may_end<S: State>(
        &self,
        context: &mut ApplyContext<'_, S>,
        machine: &MachineId,
    ) -> Result<bool, StateError> {
        self.allow(context, machine, UserChange { ended: self.users.clone(), ..UserChange::default() }, false)
    }

    fn allow<S: State>(
        &self,
        context: &mut ApplyContext<'_, S>,
        machine: &MachineId,
        users: UserChange,
        adds_need: bool,
    ) -> Result<bool, StateError> {
        if users.count() == 0 {
            return Ok(true);
        }
        if self.is_guarded || adds_need {
            let Some(leave) = Leave::ask(context, machine, &users, 1)? else { return Ok(false) };
            leave.use_up(context)?;
        }
        // An undo has records of its own.
        if deed_of(context) == Deed::ImportUsers && users.other.is_empty() {
            context.imported.changed.push(Listed { machine: machine.clone(), users });
        }
        Ok(true)
    }
}

/// Notes whether the `user` in an importer's row of `key` `stands`. While that user waits, a new key goes to nobody who has the
/// machine now, and needs the approval that it would need as theirs.
pub(crate) fn note_user_of_key<S: State>(
    context: &mut ApplyContext<'_, S>,
    (key, is_new): (&KeyRecord, bool),
    user: &UserName,
    stands: bool,
) -> Result<(), StateError> {
    if stands == is_new || !is_importer(context) {
        return Ok(());
    }
    let mut past = KeyPast::of(context.state, key.id)?;
    if is_new {
        let policy = lookup::policy(context.state)?;
        let demands = Demands::of(&policy);
        demands.keep(&mut past.patterns, demands.on_user(context.state, user)?);
    }
    if std::mem::replace(&mut past.user_waits_since, is_new.then_some(context.at)).is_some() || is_new {
        past.put(context.state, &key.id.row_key());
    }
    Ok(())
}

/// Audits the changes of this command, in one record unless its line would be too long for an export.
pub(crate) fn audit<S: State>(context: &mut ApplyContext<'_, S>) {
    let mut rest = std::mem::take(&mut context.imported.changed);
    while !rest.is_empty() {
        let mut bytes = 0;
        let fitting = rest.iter().take_while(|own| {
            bytes += serde_json::to_vec(own).map_or(0, |json| json.len());
            bytes <= crate::audit::line::LINE_MAX_BYTES / 2
        });
        let count = fitting.count().max(1);
        let machines = rest.drain(..count).collect();
        context.audit(Grown::Added(AddedEvent::UsersImported { import: context.import, machines }));
    }
}

/// The keys that an earlier owner in `access` takes from the present users, who got them `before`.
fn newly_closed<S: State>(
    context: &ApplyContext<'_, S>,
    access: &MachineAccess,
    before: &MachineAccess,
) -> Result<Vec<KeyRecord>, StateError> {
    let changes = access.all_changes_of_owner();
    if changes == before.all_changes_of_owner() {
        return Ok(Vec::new());
    }
    let mut trial = access.clone();
    trial.close_keys_at(context.state, &changes)?;
    let is_closed_in = |access: &MachineAccess, id: KeyId| {
        let mut own = access.closed_keys.iter().filter(|closed| closed.key_id == id);
        own.any(|closed| access.current().any(|user| closed.at <= user.held_since()))
    };
    let ids = trial.closed_keys.iter().map(|closed| closed.key_id);
    let ids = ids.filter(|id| is_closed_in(&trial, *id) && !is_closed_in(before, *id));
    ids.filter_map(|id| lookup::key(context.state, id).transpose()).collect()
}

fn users_of(rights: &Rights) -> BTreeSet<UserName> {
    rights.current().map(|own| own.user.clone()).collect()
}
