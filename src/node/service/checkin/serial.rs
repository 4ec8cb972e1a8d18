//! The machine of a check-in, by its serial number or in spite of it.
//!
//! The name of the computer never chooses the machine: users choose that name, and many choose the same.

use strongroom_domain::computers;
use strongroom_values::ids::MachineId;
use strongroom_values::secret::Secret;

use super::Checkins;
use crate::raft::NodeError;
use crate::seal::envelope::FileVaultEnvelope;
use crate::service::ServiceError;

impl Checkins {
    /// The machine that `serial` means, for a sender that may speak for any. `None` if it is unusable.
    ///
    /// # Errors
    /// `INTERNAL` if the storage fails.
    pub fn machine_of_serial(&self, serial: &str) -> Result<Option<MachineId>, ServiceError> {
        // A sender cannot claim a stand-in, or it could add false keys beside the one that is there.
        let usual = MachineId::of_serial(serial).filter(|id| !id.is_stand_in());
        // A machine that is stored with the dots of its serial number keeps its keys and its rotation.
        if let Some(exact) = exact_machine(serial).filter(|exact| Some(exact) != usual.as_ref()) {
            let id = self.service.known_machine(exact.as_str())?;
            if computers::machine(&self.service.node.view()?, &id).map_err(NodeError::from)?.is_some() {
                return Ok(Some(exact));
            }
        }
        Ok(usual)
    }

    /// The stand-in for a secret in its canonical form. Every node gives the same one, so a retry makes no second key.
    ///
    /// # Errors
    /// `UNAVAILABLE` if this node does not serve.
    pub fn stand_in_for_secret(&self, secret: &Secret) -> Result<MachineId, ServiceError> {
        self.service.check_serves()?;
        Ok(MachineId::stand_in(&self.service.node.keyring()?.fingerprint(secret).0))
    }
}

/// The stand-in for an envelope. It does not depend on the content, which a sender must learn nothing about.
pub fn stand_in_for_envelope(envelope: &FileVaultEnvelope) -> MachineId {
    MachineId::stand_in(envelope.key_id().0.as_bytes())
}

/// `serial` as an id that a certificate can hold. It has no domain: with one, a sender could put another machine into a
/// domain of its choice.
pub fn exact_machine(serial: &str) -> Option<MachineId> {
    let id = MachineId::called(serial).ok()?;
    (id.is_plain() && id.parts().0 == id.as_str() && id.check_is_one().is_ok() && !id.is_stand_in())
        .then_some(id)
}
