//! TODO

use crate::access::computer::Computer;
use crate::access::records::assignments::{Assignment, EndCause};
use crate::access::records::machine_access::MachineAccess;
use crate::values::ids::Timestamp;

impl MachineAccess {
    /// Ends the retirement. `was_mistake` also brings back the assignments that it ended.
    pub(crate) fn end_retirement(&mut self, was_mistake: bool, now: Timestamp) {
        let Some(last) = self.life.retirements.last_mut().filter(|last| last.until.is_none()) else { return };
        (last.until, self.life.purge_request) = (Some(now), None);
        for assignment in self.assignments.iter_mut().filter(|_| was_mistake) {
            assignment.end.take_if(|(at, cause)| *cause == EndCause::Retired && *at >= last.since);
        }
    }
}

impl Computer {
    /// Ends the assignments that have come back from a retirement, although an import or a revocation would have ended them
    /// meanwhile. Returns whether there were any.
    pub(crate) fn catch_up_on_retirement(&mut self, now: Timestamp) -> bool {
        if self.is_level_12 {
            return false;
        }
        let since = self.life.retirements.last().map(|last| last.since);
        let is_revoked = |own: &&Assignment| {
            let device = own.source.device().and_then(|id| self.usage.of(Some(id)));
            Some(own.rights_from) <= since && device.is_some_and(|device| device.is_revoked)
        };
        let (revoked, before) =
            (Vec::from_iter(self.current().filter(is_revoked).cloned()), self.current().count());
        self.end(now, EndCause::DeviceGone, |own| revoked.contains(own));
        self.end_replaced_users(now);
        self.current().count() < before
    }
}
