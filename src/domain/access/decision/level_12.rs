//! The rule by which feature level 12 matched keys and devices. It stands in for today's rules about installations.

use super::case::Case;
use super::cause::Cause;

/// A device enrols under the name of a known PC and escrows a key. Until an officer accepts it, its users get only the keys that it has
/// sent, and nobody else gets those.
pub(super) fn key_not_verified(case: &Case<'_>) -> Option<Cause> {
    let (computer, key, device) = (case.computer, case.key.record.id, case.device());
    if !computer.is_level_12 {
        return None;
    }
    // While the keys of an accepted device are withheld, it has not reported which disk it has.
    let must_have_sent = !computer.is_trusted(device) || computer.has_withheld_keys(device);
    let gets_key = if must_have_sent {
        case.is_sent_by_their_device()
    } else {
        // A fleet key names no users, so its keys go to the users whom an officer has assigned.
        let is_of_fleet =
            computer.devices.iter().any(|sender| sender.is_fleet() && sender.proved.contains(&key));
        !computer.withheld.contains(&key) || (case.assignment.source.is_officer() && is_of_fleet)
    };
    (!gets_key).then_some(Cause::KeyNotVerified)
}
