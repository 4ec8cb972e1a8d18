//! The changes that imports make to the users of computers. All are audited, and some need a [permit](ChangePermit).

use std::collections::BTreeSet;

use strongroom_values::ids::{KeyId, MachineId, Timestamp, UserName};
use strongroom_values::tally::DAY_MS;

use super::import_limit::{ChangePermit, deed_of, is_importer, waiting_time};
use super::names::new_needs;
use crate::access::approvals::need::ApprovalPatterns;
use crate::access::approvals::request::{Listed, RequestedAction, UserChange};
use crate::access::computer::Computer;
use crate::access::records::assignments::{AssignedBy, Assignment};
use crate::access::records::denial::Denial;
use crate::access::records::drives::ClosedKey;
use crate::access::records::key_past::KeyPast;
use crate::access::records::usage::Usage;
use crate::access::{MachineAccess, approvals};
use crate::apply::ApplyContext;
use crate::apply::machines::changes::ChangedMachines;
use crate::audit::AuditEvent;
use crate::keys::KeyRecord;
use crate::reports::lookup;
use crate::state::StateError;
use crate::state::keyed::KeyedRow as _;

/// The changes that the imported rows of one command have made to users and their computers.
#[derive(Default)]
pub(crate) struct ImportedUsers {
    pub machines: ChangedMachines,
    pub changed: Vec<Listed>,
    /// The denial that tells the importer which request lists the skipped changes.
    pub waits: Option<Denial>,
}

/// The users of a computer before an imported row is applied.
pub(crate) struct UsersBefore {
    users: BTreeSet<UserName>,
    /// Whether every change of users counts against the daily limit. If not, a change counts only if a new user makes
    /// existing keys require approval.
    counts_all_changes: bool,
    /// The rows to roll back to if the change has to wait for approval. `None` while two-person control is off.
    rows: Option<Box<(MachineAccess, Usage)>>,
}

impl UsersBefore {
    pub fn of(context: &ApplyContext<'_>, computer: &Computer) -> Result<Self, StateError> {
        // One import may add the users of a computer row by row. That does not count as changing existing users.
        let is_from_this_import = |assignment: &Assignment| {
            matches!(assignment.source, AssignedBy::Import { run, .. } if Some(run) == context.import)
                && context.at.0 < assignment.rights_from.0.saturating_add(DAY_MS)
        };
        let is_on = approvals::is_on(context.state)?;
        let rows = is_on.then(|| Box::new((computer.row.clone(), computer.usage.clone())));
        Ok(Self {
            users: users_of(computer),
            counts_all_changes: is_on && !computer.current().all(is_from_this_import),
            rows,
        })
    }

    /// Accepts the change of users in `computer`, or rolls it back if it has to wait for approval. Returns whether it was
    /// accepted.
    pub fn settle(self, context: &mut ApplyContext<'_>, computer: &mut Computer) -> Result<bool, StateError> {
        computer.end_expired(context.at);
        let after = users_of(computer);
        let mut change =
            UserChange { added: &after - &self.users, ended: &self.users - &after, ..UserChange::default() };
        let before =
            self.rows.as_ref().filter(|_| self.counts_all_changes && change.count() == 0).map(|rows| &rows.0);
        let closed = before.map(|before| newly_closed(context, computer, before)).transpose()?;
        let (new_keys, old_keys): (Vec<_>, _) =
            closed.into_iter().flatten().partition(|key| key.position == context.position);
        change.other.extend(old_keys.iter().map(|key| format!("key {} goes to an earlier owner", key.id)));
        // Even a user whose assignment ends at once, such as an earlier owner, can make the existing keys require
        // approval.
        let needs = self.needs_by_new_users(context, computer)?;
        change.other.extend(needs.clone().filter(|_| change.count() == 0));
        let ended = change.ended.clone();
        let is_allowed = self.allow(context, &computer.machine, change, needs.is_some())?;
        if let Some((access, usage)) = self.rows.filter(|_| !is_allowed).map(|rows| *rows) {
            let MachineAccess { assignments, imports, closed_keys, new_volume_at, system_volume, .. } =
                access;
            computer.row = MachineAccess {
                assignments,
                imports,
                closed_keys,
                new_volume_at,
                system_volume,
                ..computer.row.clone()
            };
            computer.usage = Usage { imported_needs: computer.usage.imported_needs.take(), ..usage };
            // The key in this row belongs to that earlier owner, even though the change of users was rolled back.
            computer.closed_keys.extend(new_keys.iter().map(|key| ClosedKey {
                key_id: key.id,
                at: Timestamp(0),
                by_import: true,
            }));
        }
        for user in ended {
            let earlier = computer.usage.waiting_ends.remove(&user);
            if !is_allowed {
                let time = waiting_time(context)?;
                computer.usage.waiting_ends.insert(user, earlier.map_or(time, |earlier| earlier.with(time)));
            }
        }
        Ok(is_allowed)
    }

    /// Like [`new_needs`], for the approval patterns that match the newly assigned users in `computer`.
    fn needs_by_new_users(
        &self,
        context: &ApplyContext<'_>,
        computer: &Computer,
    ) -> Result<Option<String>, StateError> {
        let Some((before, _)) = self.rows.as_deref() else { return Ok(None) };
        let is_new = |assignment: &&Assignment| {
            assignment.end.is_none_or(|(at, _)| at >= context.at)
                && !before
                    .assignments
                    .iter()
                    .any(|old| (&old.user, old.end) == (&assignment.user, assignment.end))
        };
        let users =
            Vec::from_iter(computer.assignments.iter().filter(is_new).map(|assignment| &assignment.user));
        if users.is_empty() {
            return Ok(None);
        }
        let policy = crate::policy::in_force(context.state)?;
        let (demands, mut found) = (ApprovalPatterns::of(&policy), BTreeSet::new());
        for user in users.into_iter().filter(|_| !demands.is_empty()) {
            found.extend(demands.on_user(context.state, user)?);
        }
        new_needs(context, &computer.machine, &demands, &found)
    }

    /// Whether the caller may end all assignments by retiring the computer.
    pub fn may_end(&self, context: &mut ApplyContext<'_>, machine: &MachineId) -> Result<bool, StateError> {
        self.allow(context, machine, UserChange { ended: self.users.clone(), ..UserChange::default() }, false)
    }

    fn allow(
        &self,
        context: &mut ApplyContext<'_>,
        machine: &MachineId,
        users: UserChange,
        adds_need: bool,
    ) -> Result<bool, StateError> {
        if users.count() == 0 {
            return Ok(true);
        }
        if self.counts_all_changes || adds_need {
            let Some(permit) = ChangePermit::ask(context, machine, &users, 1)? else { return Ok(false) };
            permit.use_up(context)?;
        }
        // An undo writes its own audit records.
        if deed_of(context) == RequestedAction::ImportUsers && users.other.is_empty() {
            context.imported.changed.push(Listed { machine: machine.clone(), users });
        }
        Ok(true)
    }
}

/// Records whether the `user` in the imported row of `key` was accepted. While that user awaits approval, the
/// computer's current users do not get a new key, and the key requires approval as if the user had been assigned.
pub(crate) fn note_user_of_key(
    context: &mut ApplyContext<'_>,
    (key, is_new): (&KeyRecord, bool),
    user: &UserName,
    is_allowed: bool,
) -> Result<(), StateError> {
    if is_allowed == is_new || !is_importer(context) {
        return Ok(());
    }
    let mut past = KeyPast::of(context.state, key.id)?;
    if is_new {
        let policy = crate::policy::in_force(context.state)?;
        let demands = ApprovalPatterns::of(&policy);
        demands.keep(&mut past.patterns, demands.on_user(context.state, user)?);
    }
    if std::mem::replace(&mut past.user_waits_since, is_new.then_some(context.at)).is_some() || is_new {
        past.put(context.state, &key.id.row_key());
    }
    Ok(())
}

/// Audits the user changes of this command. They are split over several records if one line would be too long for an
/// audit export.
pub(crate) fn audit(context: &mut ApplyContext<'_>) {
    let mut rest = std::mem::take(&mut context.imported.changed);
    while !rest.is_empty() {
        let mut bytes = 0;
        let fitting = rest.iter().take_while(|entry| {
            bytes += serde_json::to_vec(entry).map_or(0, |json| json.len());
            bytes <= strongroom_trail::line::LINE_MAX_BYTES / 2
        });
        // A single entry needs no measuring.
        let count = if rest.len() == 1 { 1 } else { fitting.count().max(1) };
        let machines = rest.drain(..count).collect();
        context.audit(AuditEvent::UsersImported { import: context.import, machines });
    }
}

/// The keys that the current users got in `before` but no longer get in `access`, because they now belong to an earlier
/// owner.
fn newly_closed(
    context: &ApplyContext<'_>,
    access: &MachineAccess,
    before: &MachineAccess,
) -> Result<Vec<KeyRecord>, StateError> {
    let changes = access.changes_of_owner();
    if changes == before.changes_of_owner() {
        return Ok(Vec::new());
    }
    let mut trial = access.clone();
    trial.close_keys_at(context.state, &changes)?;
    let is_closed_in = |access: &MachineAccess, id: KeyId| {
        let mut entries = access.closed_keys.iter().filter(|closed| closed.key_id == id);
        entries.any(|closed| access.current().any(|user| closed.at <= user.held_since()))
    };
    let ids = trial.closed_keys.iter().map(|closed| closed.key_id);
    let ids = ids.filter(|id| is_closed_in(&trial, *id) && !is_closed_in(before, *id));
    ids.filter_map(|id| lookup::key(context.state, id).transpose()).collect()
}

fn users_of(computer: &Computer) -> BTreeSet<UserName> {
    computer.current().map(|assignment| assignment.user.clone()).collect()
}
