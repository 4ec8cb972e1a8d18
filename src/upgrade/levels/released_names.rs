//! Tells which releases of level 12 were those of leavers.
//!
//! The audit record says only how many machines a release ended. Zero may also mean `--keep-machines`, which is believed only if
//! a present machine was theirs before and after. A later reactivation or undo can hide that they had lost it.

use serde::{Deserialize, Serialize};

use strongroom_values::ids::{MachineId, RequestId, Timestamp, UserName};

use strongroom_domain::access::records::assignments::Assignment;
use strongroom_domain::access::{MachineAccess, lookup};
use strongroom_domain::audit::AuditEvent;
use strongroom_domain::audit::AuditRecord;
use strongroom_domain::machines::UserMachine;
use strongroom_domain::state::keyed::KeyedRow;
use strongroom_domain::state::{Rows, RowsExt as _, StateError, Table};

/// Most machines of a name that are read.
const MACHINES_READ_MAX: usize = 256;
/// Most imports in [`LaterUndos`].
const EARLIER_IMPORTS_MAX: usize = 256;

/// How far the releases and former users of level 12 are stored: one row, which only 0.3.0 and 0.4.0 write.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub(crate) enum ReleaseProgress {
    /// At the audit trail, which is read backwards.
    Trail {
        /// The records up to this one are left.
        next: u64,
        /// The newest record that was read.
        newest: u64,
        /// What the records between the two say.
        undos: LaterUndos,
    },
    /// At the machines, after this one.
    Machines(Option<MachineId>),
}

impl KeyedRow for ReleaseProgress {
    const TABLE: Table = Table::Upgrade;
}

/// The undos after a place in the audit trail. The log of an import cannot tell, because it forgets an undo at the next run.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub(crate) struct LaterUndos {
    /// How many there are, on all machines together.
    count: u64,
    /// The undone imports that may have begun before that place.
    earlier_imports: Vec<RequestId>,
    /// That list has overflowed.
    is_incomplete: bool,
    /// An erasure leaves no trace of an undone assignment.
    has_erasure: bool,
}

impl LaterUndos {
    /// Moves the place back over `record`. Returns the names of the leaver, if it is about one.
    pub(super) fn go_back<'a>(
        &mut self,
        rows: &dyn Rows,
        record: &'a AuditRecord,
    ) -> Result<&'a [UserName], StateError> {
        match &record.event {
            AuditEvent::PersonReleased { names, machines, .. }
                if *machines > 0 || !self.has_kept_machine(rows, names, record.at)? =>
            {
                return Ok(names);
            }
            AuditEvent::ImportBegun { import } => self.earlier_imports.retain(|own| own != import),
            _ => self.add(record),
        }
        Ok(&[])
    }

    /// Adds a `record` from anywhere after the place.
    pub(super) fn add(&mut self, record: &AuditRecord) {
        match &record.event {
            AuditEvent::ImportUndone { import } => {
                self.count += 1;
                self.add_import(*import);
            }
            // An interrupted undo may be finished much later.
            AuditEvent::UsersRestored { import, .. } => self.add_import(*import),
            AuditEvent::PersonForgotten { .. } => self.has_erasure = true,
            _ => {}
        }
    }

    fn add_import(&mut self, import: RequestId) {
        if !self.earlier_imports.contains(&import) {
            self.is_incomplete |= self.earlier_imports.len() == EARLIER_IMPORTS_MAX;
            self.earlier_imports.extend((!self.is_incomplete).then_some(import));
        }
    }

    /// Whether a machine proves that the release of `names` at the time `at` left them their machines.
    fn has_kept_machine(
        &self,
        rows: &dyn Rows,
        names: &[UserName],
        at: Timestamp,
    ) -> Result<bool, StateError> {
        let spans = |own: &&Assignment| own.rights_from <= at && own.end.is_none_or(|(end, _)| end > at);
        for name in names {
            for row in rows.rows::<UserMachine>(&UserMachine::prefix(name), None, MACHINES_READ_MAX)? {
                // Without this row, its users have not changed since level 11.
                let Some(access) = lookup::access(rows, &row.machine)? else { return Ok(true) };
                let mut theirs =
                    access.assignments.iter().filter(spans).filter(|own| names.contains(&own.user));
                if !access.life.was_retired(at)
                    && theirs.any(|own| !self.may_hide_end(&access, own, names, at))
                {
                    return Ok(true);
                }
            }
        }
        Ok(false)
    }

    /// Whether the undos may have rebuilt `own` without the import that had ended it before the time `at`.
    fn may_hide_end(
        &self,
        access: &MachineAccess,
        own: &Assignment,
        names: &[UserName],
        at: Timestamp,
    ) -> bool {
        let named = || access.imports.iter().filter(|row| !row.users.is_empty());
        let mut users =
            access.assignments.iter().map(|own| &own.user).chain(named().flat_map(|row| &row.users));
        let may_be_undone = (self.is_incomplete || !self.earlier_imports.is_empty())
            && (self.has_erasure || users.any(|user| !names.contains(user)));
        // A repeated statement was dropped once two newer ones said the same. After one undo, the other still ends `own`.
        // After two, nothing does.
        let may_be_dropped = self.count >= if own.end.is_some() { 1 } else { 2 }
            && named().any(|row| row.made_at.is_none())
            && named().any(|row| row.at <= at && !row.users.iter().any(|user| names.contains(user)));
        own.source.is_import() && (may_be_undone || may_be_dropped)
    }
}
