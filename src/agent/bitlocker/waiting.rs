//! When a volume that is not in order is left as it is: an administrator or Windows may be in the middle of something.

use strongroom_domain::machines::reported::words::{Conversion, Protection, VolumeKind};
use strongroom_domain::values::tally::{DAY_MS, HOUR_MS};

use super::plan::AFTER_TEST;
use super::state::elapsed;
use super::work::{Stop, Work};
use super::{Cluster, Order};
use crate::AgentErrorKind::NeedsPerson;

/// How long the agent leaves alone what an administrator may have done on purpose: a suspension, a pause, a removed TPM.
const PATIENCE_MS: u64 = 4 * HOUR_MS;
/// How long it waits for a restart. A computer that is only ever put to sleep must not stay unprotected.
const RESTART_PATIENCE_MS: u64 = 7 * DAY_MS;

impl<C: Cluster> Work<'_, C> {
    /// Why the agent waits, if it does.
    pub fn why_patient(&mut self) -> Result<Option<&'static str>, Stop> {
        let (conversion, is_protected) = (self.facts.conversion, self.facts.protection == Protection::On);
        let is_restoring = self.is_restoring();
        let (is_plain, is_encrypting) =
            (conversion == Conversion::Decrypted, conversion == Conversion::Encrypting);
        if is_encrypting && self.has_secret() && !self.has_way_in() && !self.stored().is_starting {
            // Whoever began it has probably turned protection on too, and that shows only at the end.
            return Ok(Some("somebody else has begun its encryption; the agent waits for the end"));
        }
        let is_complete = (self.opens_by_itself() || self.has_secret()) && !self.facts.passwords().is_empty();
        let (now, own) = (self.round.windows.now(), self.own());
        // Windows encrypts a new computer with a clear key, and so does a task sequence.
        let is_new = !own.was_protected && (is_encrypting || !is_complete);
        let needs_no_patience = is_plain || is_new || own.is_starting || is_restoring;
        // Both waits run at the same time.
        let is_patient = !needs_no_patience && elapsed(&mut own.unprotected_since, now) < PATIENCE_MS;
        let restart = if is_protected { None } else { self.why_restart_comes_first()? };
        Ok(restart.or(is_patient
            .then_some("somebody has changed its protection; the agent restores it after four hours")))
    }

    /// Waits for the restart that runs the hardware test.
    pub fn wait_for_test<T: Default>(&mut self) -> Result<T, Stop> {
        let now = self.round.windows.now();
        if elapsed(&mut self.own().restart_pending_since, now) < RESTART_PATIENCE_MS {
            return self.note(AFTER_TEST);
        }
        Err(NeedsPerson
            .because("its encryption has waited for a week; restart the computer to begin it")
            .into())
    }

    /// An update of the firmware may be waiting, after which a TPM that is sealed now would not open the volume. An
    /// administrator who gives the order now knows better.
    fn why_restart_comes_first(&mut self) -> Result<Option<&'static str>, Stop> {
        if self.kind() != VolumeKind::Os || matches!(self.round.order, Some(Order::Encrypt(_))) {
            return Ok(None);
        }
        let (is_counted, is_pending) =
            (self.volume.suspend_count() > 0, self.round.windows.is_restart_pending());
        if !(is_counted || is_pending) {
            // The next pending restart gets its own time.
            self.own().restart_pending_since = None;
            return Ok(None);
        }
        let now = self.round.windows.now();
        match (is_counted, elapsed(&mut self.own().restart_pending_since, now) < RESTART_PATIENCE_MS) {
            (true, true) => Ok(Some("protection is suspended, and Windows resumes it after a restart")),
            // Somebody has suspended it for this very restart, so the firmware most likely still waits.
            (true, false) => Err(NeedsPerson
                .because("protection has been suspended for a week; restart the computer to resume it")
                .into()),
            (false, true) => {
                Ok(Some("protection is turned on after the pending restart, which may update the firmware"))
            }
            (false, false) => Ok(None),
        }
    }
}
