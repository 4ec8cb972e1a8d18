//! Who gets a key at feature levels 1 to 11.

use strongroom_values::ids::{Timestamp, UserName};

use crate::machines::MachineRecord;
use crate::policy::document::Policy;

/// Every user in the computer's list gets all its keys, however old they are.
pub(super) fn assigned_since(policy: &Policy, machine: &MachineRecord, user: &UserName) -> Option<Timestamp> {
    policy.domains.have(&machine.users, user).then_some(Timestamp(0))
}
