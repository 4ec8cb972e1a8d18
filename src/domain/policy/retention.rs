//! How long the cluster keeps data that may be deleted.

use serde::{Deserialize, Serialize};
use strongroom_values::ids::Invalid;

/// Shortest period for audit records, in days, so that one officer cannot erase the recent past.
pub const AUDIT_DAYS_MIN: u32 = 30;
/// Longest such period: a hundred years.
pub const AUDIT_DAYS_MAX: u32 = 36_500;
/// Days between the retirement of a machine and its earliest purge, unless the policy says otherwise.
pub const PURGE_AFTER_DAYS_DEFAULT: u32 = 30;
/// Most such days that can be set: ten years.
pub const PURGE_AFTER_DAYS_MAX: u32 = 3_650;

/// The section `retention` of the policy of reveals.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub struct Retention {
    audit_days: Option<u32>,
    purge_after_days: Option<u32>,
}

impl Retention {
    /// Audit records are deleted once they are this many days old. `None` keeps them for ever.
    pub fn audit_days(&self) -> Option<u32> {
        self.audit_days
    }

    /// A machine must have been retired for this many days before it can be purged.
    pub fn purge_after_days(&self) -> u32 {
        self.purge_after_days.unwrap_or(PURGE_AFTER_DAYS_DEFAULT)
    }

    /// Whether this keeps audit records for a shorter time than `before` did.
    pub fn shortens_audit(&self, before: &Self) -> bool {
        self.audit_days.is_some_and(|days| before.audit_days.is_none_or(|before| days < before))
    }

    pub(super) fn is_unset(&self) -> bool {
        *self == Self::default()
    }

    pub(super) fn check(&self) -> Result<(), Invalid> {
        if self.audit_days.is_some_and(|days| !(AUDIT_DAYS_MIN..=AUDIT_DAYS_MAX).contains(&days)) {
            let expected = format!(
                "a number of days from {AUDIT_DAYS_MIN} to {AUDIT_DAYS_MAX}. To keep audit records for \
                     ever, remove the setting"
            );
            return Err(Invalid::new("policy.retention.audit_days", expected));
        }
        if self.purge_after_days() > PURGE_AFTER_DAYS_MAX {
            return Err(Invalid::new(
                "policy.retention.purge_after_days",
                format!("a number of days from 0 to {PURGE_AFTER_DAYS_MAX}"),
            ));
        }
        Ok(())
    }
}
