//! When the agent waits before it protects a volume: an administrator or Windows may be in the middle of a change.

use strongroom_values::tally::{DAY_MS, HOUR_MS};
use strongroom_values::words::{Conversion, Protection, VolumeKind};

use super::plan::AFTER_TEST;
use super::state::elapsed;
use super::work::{VolumeWork, WorkError};
use super::{Cluster, Order};
use crate::AgentErrorKind::NeedsPerson;

/// How long the agent leaves alone what an administrator may have done on purpose: a suspension, a pause, a removed TPM.
const RESTORE_DELAY_MS: u64 = 4 * HOUR_MS;
/// How long the agent waits for a restart. A computer that is only ever put to sleep must not stay unprotected.
const RESTART_WAIT_MAX_MS: u64 = 7 * DAY_MS;

impl<C: Cluster> VolumeWork<'_, C> {
    /// Why the agent waits, if it does.
    pub fn why_wait(&mut self) -> Result<Option<&'static str>, WorkError> {
        let (conversion, is_protected) = (self.facts.conversion, self.facts.protection == Protection::On);
        let needs_unlock_restored = self.needs_unlock_restored();
        let (is_plain, is_encrypting) =
            (conversion == Conversion::Decrypted, conversion == Conversion::Encrypting);
        if is_encrypting && self.has_secret() && !self.user_can_unlock() && !self.stored().is_starting {
            // Protection is probably turned on already, but Windows shows that only when the encryption has ended.
            return Ok(Some("encryption was started outside the agent and has not finished yet"));
        }
        let is_complete = (self.opens_by_itself() || self.has_secret()) && !self.facts.passwords().is_empty();
        let (now, stored) = (self.round.windows.now(), self.stored_mut());
        // Windows encrypts a new computer with a clear key, and so does a task sequence.
        let is_new = !stored.was_protected && (is_encrypting || !is_complete);
        let needs_no_delay = is_plain || is_new || stored.is_starting || needs_unlock_restored;
        // Both waits run at the same time.
        let is_delayed = !needs_no_delay && elapsed(&mut stored.unprotected_since, now) < RESTORE_DELAY_MS;
        let restart = if is_protected { None } else { self.why_restart_comes_first()? };
        Ok(restart.or(is_delayed.then_some(
            "BitLocker protection was changed outside the agent, which restores it after four hours",
        )))
    }

    /// Waits for the restart that runs the hardware test.
    pub fn wait_for_test<T: Default>(&mut self) -> Result<T, WorkError> {
        let now = self.round.windows.now();
        if elapsed(&mut self.stored_mut().restart_pending_since, now) < RESTART_WAIT_MAX_MS {
            return self.finish_with_note(AFTER_TEST);
        }
        Err(NeedsPerson
            .because("encryption has been waiting for a restart for a week. Restart the computer to begin it")
            .into())
    }

    /// Why a restart must come before protection. It may update the firmware, and a TPM that was sealed before would then
    /// not open the volume. An order to encrypt overrides this, but only in its own round.
    fn why_restart_comes_first(&mut self) -> Result<Option<&'static str>, WorkError> {
        if self.kind() != VolumeKind::Os || matches!(self.round.order, Some(Order::Encrypt(_))) {
            return Ok(None);
        }
        let (has_suspend_count, is_pending) =
            (self.volume.suspend_count() > 0, self.round.windows.is_restart_pending());
        if !(has_suspend_count || is_pending) {
            // The next pending restart starts a new wait.
            self.stored_mut().restart_pending_since = None;
            return Ok(None);
        }
        let now = self.round.windows.now();
        match (
            has_suspend_count,
            elapsed(&mut self.stored_mut().restart_pending_since, now) < RESTART_WAIT_MAX_MS,
        ) {
            (true, true) => Ok(Some("protection is suspended, and Windows resumes it after a restart")),
            // Protection was suspended for this restart, so the firmware update is most likely still pending.
            (true, false) => Err(NeedsPerson
                .because("protection has been suspended for a week. Restart the computer to resume it")
                .into()),
            (false, true) => Ok(Some(
                "protection will be turned on after the pending restart, which may update the firmware",
            )),
            (false, false) => Ok(None),
        }
    }
}
