//! What the cluster allows the agent to change, and what the agent holds back for that reason.

use strongroom_values::limits::TEXT_MAX_BYTES;
use strongroom_values::requirements::MayChange;

use crate::AgentErrorKind::Denied;
use crate::report::reportable;
use crate::state::{AgentState, ManagedVolume};
use crate::{AgentError, now};

impl AgentState {
    /// Refuses a change that the cluster does not allow. Only an encryption needs [`MayChange::Everything`].
    pub(super) fn check_allows(&self, needed: MayChange) -> Result<(), AgentError> {
        match self.may_change {
            Some(allowed) if allowed < needed => Err(Denied.because(format!(
                "the compliance policy does not allow this change: may_change is {allowed} for this \
                 computer, but must be {needed}. Ask a security officer to change the policy"
            ))),
            _ if needed == MayChange::Everything && self.luks.is_exempt => Err(Denied.because(
                "this computer is exempt from encryption, so the agent does not encrypt it. Ask a security \
                 officer to revoke the exemption with `strongroom compliance exempt revoke COMPUTER`",
            )),
            _ => Ok(()),
        }
    }

    pub(super) fn allows(&self, needed: MayChange) -> bool {
        self.check_allows(needed).is_ok()
    }

    /// The changes that wait only for the cluster's permission.
    pub(super) fn would_do(&self, rotate_days: Option<u64>) -> Vec<String> {
        let mut lines = Vec::new();
        for volume in self.volumes.iter().filter(|volume| !volume.is_absent) {
            let is_blocked = volume.encrypt.is_none() && !self.allows(MayChange::Passwords);
            let has_key = volume.key.is_some();
            let changes = [
                (
                    volume.awaits_encryption() && !self.allows(MayChange::Everything),
                    "start the requested encryption",
                ),
                (is_blocked && !has_key, "escrow a recovery key, and add it"),
                (is_blocked && has_key && volume.needs_rotation(rotate_days), "replace the recovery key"),
                (is_blocked && volume.luks.tpm_refuses, "offer to enrol the TPM again"),
            ];
            let line = |change| reportable(&format!("{}: {change}", volume.device.display()), TEXT_MAX_BYTES);
            lines.extend(changes.into_iter().filter(|(waits, _)| *waits).map(|(_, change)| line(change)));
        }
        lines
    }
}

impl ManagedVolume {
    /// Whether it needs a new recovery key.
    pub(super) fn needs_rotation(&self, rotate_days: Option<u64>) -> bool {
        self.must_rotate
            || self.key.as_ref().is_none_or(|key| !key.opens || key.is_too_old(rotate_days, now()))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_setting_allows_its_own_changes_and_an_exemption_stops_only_an_encryption() {
        use MayChange::{Everything, Nothing, Passwords};
        let mut state = AgentState::read("/no/such/folder".as_ref()).unwrap();
        state.volumes.push(ManagedVolume { device: "/dev/sda3".into(), ..ManagedVolume::default() });
        for (setting, is_exempt, expected) in [
            (None, false, [true, true]),
            (Some(Everything), false, [true, true]),
            (Some(Everything), true, [true, false]),
            (Some(Passwords), false, [true, false]),
            (Some(Nothing), false, [false, false]),
        ] {
            (state.may_change, state.luks.is_exempt) = (setting, is_exempt);
            let stored: AgentState = serde_json::from_value(serde_json::to_value(&state).unwrap()).unwrap();
            assert_eq!([Passwords, Everything].map(|needed| stored.allows(needed)), expected, "{setting:?}");
            let would_do = if expected[0] { "" } else { "/dev/sda3: escrow a recovery key, and add it" };
            assert_eq!(stored.would_do(None).concat(), would_do);
        }
    }
}
