//! Reactivates a retired computer.

use strongroom_values::ids::Timestamp;

use crate::access::computer::Computer;
use crate::access::records::assignments::{Assignment, EndCause};
use crate::access::records::machine_access::MachineAccess;

impl MachineAccess {
    /// Ends the retirement. If it `was_mistake`, the assignments that it ended become current again.
    pub(crate) fn end_retirement(&mut self, was_mistake: bool, now: Timestamp) {
        let Some(last) = self.life.retirements.last_mut().filter(|last| last.until.is_none()) else { return };
        (last.until, self.life.purge_request) = (Some(now), None);
        for assignment in self.assignments.iter_mut().filter(|_| was_mistake) {
            assignment.end.take_if(|(at, cause)| *cause == EndCause::Retired && *at >= last.since);
        }
    }
}

impl Computer {
    /// After a reactivation, ends the restored assignments that an import or a revocation would have ended during the
    /// retirement. Returns whether there were any.
    pub fn catch_up_on_retirement(&mut self, now: Timestamp) -> bool {
        let since = self.life.retirements.last().map(|last| last.since);
        let is_revoked = |assignment: &&Assignment| {
            let installation = assignment.source.device().and_then(|id| self.usage.of(Some(id)));
            Some(assignment.rights_from) <= since
                && installation.is_some_and(|installation| installation.is_revoked)
        };
        let (revoked, before) =
            (Vec::from_iter(self.current().filter(is_revoked).cloned()), self.current().count());
        self.end(now, EndCause::DeviceGone, |assignment| revoked.contains(assignment));
        self.end_replaced_users(now);
        self.current().count() < before
    }
}
