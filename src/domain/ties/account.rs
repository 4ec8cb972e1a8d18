//! What the rule needs to know about a person. Nothing here is stored with a computer, so one row ends all ties of a leaver, however
//! many computers they have had.

use std::collections::BTreeSet;

use serde::{Deserialize, Serialize};
use strongroom_values::digest::Canonical;
use strongroom_values::ids::{MachineId, RequestId, Timestamp, UserName};
use strongroom_values::tally::DAY_MS;
use strongroom_values::typed::lower;

use super::assignments::{Assignment, End};
use crate::callers::reason::{EndCause, Reason};
use crate::people::UserNames;
use crate::people::departures::left_at;
use crate::people::leavers::Disabled;
use crate::policy::PreparedUserRules;
use crate::state::keyed::KeyedRow;
use crate::state::{Rows, State, StateError, Table};

/// An account that has signed in to this many computers within [`VISIT_DAYS`] is taken for a technician's. An employee may well
/// have a laptop, its replacement, a loan and the PC of a meeting room.
pub const MANY_COMPUTERS: usize = 5;

/// For how long a sign-in counts towards [`MANY_COMPUTERS`].
pub const VISIT_DAYS: u64 = 90;

/// Most names under which a Windows agent reports one user: the SID, the UPN and the account name.
const ACCOUNT_NAMES_MAX: usize = 3;

/// A person whom a message or a request names.
#[derive(Debug, Clone)]
pub struct Account {
    /// The names in the message, the one to show last. Never empty.
    pub(super) stated: Vec<UserName>,
    /// Those names, and the ones that are linked to them.
    names: UserNames,
    /// Its SID, if the message or the directory has one.
    pub sid: Option<UserName>,
    pub(super) is_disabled: bool,
    /// When one of the names last lost its holder.
    pub left_at: Option<Timestamp>,
    /// The policy lists it under `users.never`.
    pub is_excluded: bool,
    /// It signs in to [`MANY_COMPUTERS`]. Known only after [`Account::holding`] or [`Account::visit`].
    pub uses_many_computers: bool,
}

/// The computers to which an account has signed in most recently. The row holds only digests, so it may outlast an erasure.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Visits(Vec<(RequestId, Timestamp)>);

impl KeyedRow for Visits {
    const TABLE: Table = Table::Visits;
}

impl Account {
    /// The person whom a request, an import or an officer calls `name`.
    ///
    /// # Errors
    /// [`StateError`] if the storage fails; the same holds for all functions below.
    pub fn named(rows: &dyn Rows, name: &UserName) -> Result<Self, StateError> {
        Self::stated(rows, std::slice::from_ref(name))
    }

    /// The people in a device's list of `users`. The names are one account if they are one SID and at most two names with
    /// different domains, such as `CORP\ada` and `ada@corp.example`. Otherwise each name is an account.
    pub(crate) fn all_in(rows: &dyn Rows, users: &[UserName]) -> Result<Vec<Self>, StateError> {
        let domains = BTreeSet::from_iter(users.iter().map(|user| lower(user.domain())));
        let is_one = users.iter().any(UserName::is_sid)
            && users.len() <= ACCOUNT_NAMES_MAX
            && domains.len() == users.len();
        users.chunks(if is_one { users.len() } else { 1 }).map(|names| Self::stated(rows, names)).collect()
    }

    /// The person whom `assignment` names.
    pub fn of(rows: &dyn Rows, assignment: &Assignment) -> Result<Self, StateError> {
        Self::stated(rows, &Vec::from_iter(assignment.names().cloned()))
    }

    fn stated(rows: &dyn Rows, stated: &[UserName]) -> Result<Self, StateError> {
        let (stated_sid, mut names) = (stated.iter().find(|name| name.is_sid()), UserNames::only(stated));
        for name in stated {
            let linked = UserNames::in_force(rows, name)?;
            // The directory may still have the name for the account that had it before.
            if !stated_sid.is_some_and(|sid| linked.lack_sid(sid)) {
                names.extend(linked);
            }
        }
        let never = &PreparedUserRules::in_force(rows)?.never;
        let sid = names.current().find(|name| name.is_sid()).cloned();
        let is_excluded = names.current().any(|name| never.matches_user(name));
        let (is_disabled, left_at) =
            (Disabled::of_names(rows, names.iter())?.is_some(), left_at(rows, names.current())?);
        Ok(Self {
            stated: stated.to_vec(),
            sid,
            is_disabled,
            left_at,
            is_excluded,
            uses_many_computers: false,
            names,
        })
    }

    /// This person as the holder of `assignment` at the time `at`. What is known under the assignment's other names counts
    /// against them too: a leaver's SID may be disabled while the name that a laptop has for it is linked to nothing.
    pub fn holding(
        &self,
        rows: &dyn Rows,
        assignment: &Assignment,
        at: Timestamp,
    ) -> Result<Self, StateError> {
        let (names, never) =
            (|| assignment.names().chain(&assignment.sid), &PreparedUserRules::in_force(rows)?.never);
        let visitor = assignment.sid.as_ref().unwrap_or(&assignment.user);
        Ok(Self {
            is_disabled: self.is_disabled || Disabled::of_names(rows, names())?.is_some(),
            left_at: self.left_at.max(left_at(rows, names())?),
            is_excluded: self.is_excluded || names().any(|name| never.matches_user(name)),
            uses_many_computers: assignment.source.is_device()
                && Visits::read(rows, &Visits::row_key(visitor))?.is_some_and(|visits| visits.are_many(at)),
            ..self.clone()
        })
    }

    /// Counts a sign-in to `machine` towards [`MANY_COMPUTERS`].
    pub fn visit(
        &mut self,
        state: &mut dyn State,
        machine: &MachineId,
        at: Timestamp,
    ) -> Result<(), StateError> {
        let (key, id) = (
            Visits::row_key(self.sid.as_ref().unwrap_or(self.name())),
            RequestId::derived(&[&machine.row_key()]),
        );
        let mut visits = Visits::read(state, &key)?.unwrap_or_default();
        // Most sign-ins are to the same computer as yesterday's, and need no write.
        let is_known =
            visits.0.iter().any(|(other, seen)| *other == id && at.0 < seen.0.saturating_add(7 * DAY_MS));
        if !is_known {
            visits.0.retain(|(other, _)| *other != id);
            visits.0.insert(0, (id, at));
            visits.0.truncate(MANY_COMPUTERS);
            visits.clone().put(state, &key);
        }
        self.uses_many_computers = visits.are_many(at);
        Ok(())
    }

    /// Whether `assignment` has one of this person's names. It may still be that of another account with the same name.
    pub fn has_name_of(&self, assignment: &Assignment) -> bool {
        self.names.have(assignment)
    }

    /// Whether `assignment` is this person's.
    pub fn is(&self, assignment: &Assignment) -> bool {
        self.has_name_of(assignment) && !assignment.sid.as_ref().is_some_and(|sid| self.names.lack_sid(sid))
    }

    /// The end of `assignment`, if the holder of its name has left since it was made.
    pub(crate) fn left_since(&self, assignment: &Assignment) -> Option<End> {
        self.left_at.filter(|at| *at >= assignment.first).map(|at| (at, EndCause::Left))
    }

    /// The answer for a computer for which nobody has named this person. An approver can overrule a missing tie, but not a
    /// disabled account.
    pub(crate) fn without_assignment(&self) -> Reason {
        if self.is_disabled { Reason::Disabled } else { Reason::NoUser }
    }

    pub(super) fn name(&self) -> &UserName {
        &self.stated[self.stated.len() - 1]
    }
}

impl Visits {
    fn row_key(account: &UserName) -> [u8; 32] {
        Canonical::new("strongroom visits v1").text(&account.folded()).sha256()
    }

    fn are_many(&self, now: Timestamp) -> bool {
        self.0.iter().filter(|(_, at)| now.0 < at.0.saturating_add(VISIT_DAYS * DAY_MS)).count()
            >= MANY_COMPUTERS
    }
}

impl UserNames {
    /// Whether `assignment` has one of the names. Under a former name, it must have begun before the rename.
    pub fn have(&self, assignment: &Assignment) -> bool {
        self.with_ends().any(|(name, until)| {
            assignment.names().any(|own| own == name) && until.is_none_or(|until| assignment.first <= until)
        })
    }
}
