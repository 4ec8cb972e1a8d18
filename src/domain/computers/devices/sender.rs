//! The device that has sent a computer's report, and whether it is revoked. A revoked device cannot report that its drives
//! have changed, so its last report shows nothing from the revocation on.

use super::Sender;
use super::enrolled::DeviceRecord;
use crate::computers::access::Access;
use crate::state::{Rows, StateError};

impl Sender {
    /// The sender for `computer` as it is about to be stored.
    pub(crate) fn of(rows: &dyn Rows, computer: &Access) -> Result<Self, StateError> {
        let known = computer.sender;
        let id = match computer.reporter {
            Some((Some(id), _)) => id,
            Some((None, _)) => return Ok(Self::default()),
            // After a merge, it is not known until the next report.
            None => return Ok(known),
        };
        let (Some(device), Some(installation)) = (computer.device(id), computer.installation(Some(id)))
        else {
            return Ok(known);
        };
        let enrolment_key = match known.device == Some(id) {
            true => known.enrolment_key,
            false => DeviceRecord::of(rows, &device.identity, id)?.map(|record| record.enrolment_key),
        };
        Ok(Self { device: Some(id), enrolment_key, is_revoked: installation.is_revoked })
    }

    /// Whether a report could come to another result with `other` in its place.
    pub(crate) fn is_judged_unlike(self, other: Self) -> bool {
        (self.enrolment_key, self.is_revoked) != (other.enrolment_key, other.is_revoked)
    }
}
