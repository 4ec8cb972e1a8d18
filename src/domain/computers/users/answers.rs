//! Asks the [rule](crate::ties::answer) about a computer's assignments, with what other rows say about their people.

use strongroom_values::ids::Timestamp;

use crate::callers::reason::{EndCause, Reason};
use crate::computers::access::Access;
use crate::import_log::undos::lost_undo;
use crate::keys::KeyRecord;
use crate::state::{Rows, StateError};
use crate::ties::account::Account;
use crate::ties::answer;
use crate::ties::assignments::{AssignedBy, Assignment};
use crate::ties::drives::DriveKey;
use crate::ties::suspension::Suspension;

impl Access {
    /// Why `account` does or does not get `key` at the time `at`.
    ///
    /// # Errors
    /// [`StateError`] if the storage fails; the same holds for all functions below.
    pub fn reason(
        &self,
        rows: &dyn Rows,
        account: &Account,
        key: &KeyRecord,
        at: Timestamp,
    ) -> Result<Reason, StateError> {
        let reasons = self.answers(rows, account, key, at)?.into_iter().map(|(_, reason)| reason);
        Ok(reasons.min_by_key(|reason| reason.rank()).unwrap_or(account.without_assignment()))
    }

    /// Like [`Self::reason`], but says if the key is an older one, which confirming the user would not give them. That takes
    /// too many reads for a list.
    pub(crate) fn reason_in_full(
        &self,
        rows: &dyn Rows,
        account: &Account,
        key: &KeyRecord,
        at: Timestamp,
    ) -> Result<Reason, StateError> {
        Ok(match self.reason(rows, account, key, at)? {
            Reason::OtherKey | Reason::Proposed if DriveKey::is_older(rows, key)? => Reason::OlderKey,
            reason => reason,
        })
    }

    /// Since when a tie has given `key` to `account`; `None` if none does.
    pub fn tied_since(
        &self,
        rows: &dyn Rows,
        account: &Account,
        key: &KeyRecord,
        at: Timestamp,
    ) -> Result<Option<Timestamp>, StateError> {
        let granting =
            self.answers(rows, account, key, at)?.into_iter().filter(|(_, reason)| reason.gives_key());
        Ok(granting.filter_map(|(own, _)| own.tie(key.id)).map(|tie| tie.since).min())
    }

    /// The assignments that give `key` to their users.
    pub fn holders(
        &self,
        rows: &dyn Rows,
        key: &KeyRecord,
        at: Timestamp,
    ) -> Result<Vec<&Assignment>, StateError> {
        let mut holders = Vec::new();
        for own in self.assignments.iter().filter(|own| own.holds(key.id)) {
            holders.extend(self.reason_of(rows, own, key, at)?.gives_key().then_some(own));
        }
        Ok(holders)
    }

    /// Why the assignment `own` does or does not give `key` to its user.
    pub(crate) fn reason_of(
        &self,
        rows: &dyn Rows,
        own: &Assignment,
        key: &KeyRecord,
        at: Timestamp,
    ) -> Result<Reason, StateError> {
        self.answer(rows, own, &Account::of(rows, own)?.holding(rows, own, at)?, key)
    }

    fn answers(
        &self,
        rows: &dyn Rows,
        account: &Account,
        key: &KeyRecord,
        at: Timestamp,
    ) -> Result<Vec<(&Assignment, Reason)>, StateError> {
        let theirs = self.assignments.iter().filter(|own| account.has_name_of(own));
        theirs.map(|own| Ok((own, self.answer(rows, own, &account.holding(rows, own, at)?, key)?))).collect()
    }

    /// The rule's [`answer`], unless `own` is an import's and one of two things has overruled that: an officer has removed the
    /// person under another of their names, or a restore has lost the import's undo.
    fn answer(
        &self,
        rows: &dyn Rows,
        own: &Assignment,
        account: &Account,
        key: &KeyRecord,
    ) -> Result<Reason, StateError> {
        let reason = answer(own, account, key, Suspension::since(rows)?);
        let (true, AssignedBy::Import { imports, .. }) = (reason.gives_key(), &own.source) else {
            return Ok(reason);
        };
        let theirs = self.assignments.iter().filter(|other| account.is(other));
        if let Some(at) = theirs.filter_map(Assignment::ended_by_officer).max() {
            return Ok(Reason::Ended(EndCause::Removed, at));
        }
        for import in imports
            .0
            .iter()
            .copied()
            .chain(self.joining_imports(own).filter(|import| !imports.0.contains(import)))
        {
            if let Some(at) = lost_undo(rows, import)? {
                return Ok(Reason::Ended(EndCause::Undone, at));
            }
        }
        Ok(reason)
    }
}
