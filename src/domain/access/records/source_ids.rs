//! Recognises *source ids*: the ids that Entra, Fleet and Jamf have for a computer. `access::matching::sources`
//! explains how they match imported keys to their computers.

use uuid::Uuid;

use super::machine_access::FORMER_IDS_MAX;
use crate::values::ids::MachineId;

/// Most source ids that one computer keeps among its former ids. Entra creates a new one for each installation, and
/// those must not push out the other former ids.
pub(crate) const SOURCE_IDS_MAX: usize = FORMER_IDS_MAX / 2;
/// The text between the server and the host number in a Fleet id, as in `SERVER-host-fleet-701`.
pub const FLEET_INFIX: &str = "-host-fleet-";
/// The text between the server and the computer number in a Jamf id, as in `SERVER-computer-jamf-716`.
pub const JAMF_INFIX: &str = "-computer-jamf-";

impl MachineId {
    /// Whether this has the form of another system's id.
    pub fn is_source_id(&self) -> bool {
        self.is_source_number() || self.guid().is_some()
    }

    /// The GUID, if this is the id of an Entra device.
    pub(crate) fn guid(&self) -> Option<Uuid> {
        self.as_str().parse().ok().map(uuid::fmt::Hyphenated::into_uuid)
    }

    /// Whether this is an id of Fleet or Jamf. People who search for a key do not know such ids.
    pub fn is_source_number(&self) -> bool {
        let rest = self.as_str().trim_end_matches(|letter: char| letter.is_ascii_digit());
        rest != self.as_str() && (rest.ends_with(FLEET_INFIX) || rest.ends_with(JAMF_INFIX))
    }
}
