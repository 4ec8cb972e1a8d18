//! TODO

use uuid::Uuid;

use super::machine_access::FORMER_IDS_MAX;
use crate::values::ids::MachineId;

/// Most ids of sources that one machine keeps. Entra makes a new one with each installation, and the other former ids must stay.
pub(crate) const SOURCE_IDS_MAX: usize = FORMER_IDS_MAX / 2;
/// What stands between the server and the number of a host of Fleet.
pub const FLEET_INFIX: &str = "-host-fleet-";
/// What stands between the server and the number of a computer of Jamf.
pub const JAMF_INFIX: &str = "-computer-jamf-";

impl MachineId {
    /// Whether it has the form of another system's id.
    #[doc(hidden)]
    pub fn is_source_id(&self) -> bool {
        self.is_source_number() || self.guid().is_some()
    }

    /// The GUID, if it is the id of a device of Entra.
    pub(crate) fn guid(&self) -> Option<Uuid> {
        self.as_str().parse().ok().map(uuid::fmt::Hyphenated::into_uuid)
    }

    /// Whether it is an id of Fleet or Jamf. Nobody who looks for a key knows those.
    #[doc(hidden)]
    pub fn is_source_number(&self) -> bool {
        let rest = self.as_str().trim_end_matches(|letter: char| letter.is_ascii_digit());
        rest != self.as_str() && (rest.ends_with(FLEET_INFIX) || rest.ends_with(JAMF_INFIX))
    }
}
