//! Keys that the agent of another machine put on this volume, as on a disk that was moved or copied.
//!
//! They are reported, and removed only on command. The agent cannot tell a copy from a disk that two machines share,
//! and there each would remove the key of the other in every round.

use strongroom_values::ids::is_plain;

use super::VolumeWork;
use crate::error::AgentError;
use crate::error::AgentErrorKind::Failed;
use crate::luks::header::LuksHeader;
use crate::state::{AgentKey, ManagedVolume, OtherKey};

/// Longest owner that is shown, in bytes: the name of a cluster, a slash, and the id of a machine.
const OWNER_MAX_BYTES: usize = 127;

impl VolumeWork<'_> {
    /// Removes the keys of other machines. The caller has just confirmed the agent's own key with the cluster.
    pub(super) async fn remove_other_keys(&mut self) -> Result<(), AgentError> {
        for OtherKey { key_id, slot, .. } in self.volume().other_keys.clone() {
            self.prove().await?;
            let volume = self.volume();
            let own =
                volume.key.as_ref().filter(|own| own.opens && !volume.must_rotate).ok_or_else(|| {
                    Failed.because(
                        "the keys of other computers were not removed, because this computer has no \
                         verified key of its own in escrow. Run `sudo strongroom agent rotate` first",
                    )
                })?;
            // The other machine may have changed the header meanwhile.
            if !volume.other_keys.iter().any(|other| (other.key_id, other.slot) == (key_id, slot)) {
                continue;
            }
            self.cryptsetup.remove_slot(slot, self.round.keys.find(own.id).as_ref()).await?;
            tracing::info!(device = %volume.device.display(), %key_id, slot, "removed the key of another machine");
            for (number, token) in &self.cryptsetup.header().await?.tokens {
                if token.key_id == Some(key_id) {
                    self.cryptsetup.remove_token(*number).await?;
                }
            }
        }
        self.prove().await?;
        // This also removes the own keys of those machines' agents.
        Box::pin(self.ensure_own_key()).await
    }
}

/// The keys of other machines in `header`. Before its first receipt, the agent does not know its name in tokens.
pub(super) fn other_keys(header: &LuksHeader, volume: &ManagedVolume) -> Vec<OtherKey> {
    if own_name(volume).is_some() { possibly_others(header, volume) } else { Vec::new() }
}

/// Whether another machine may use the volume too.
pub(super) fn may_be_shared(header: &LuksHeader, volume: &ManagedVolume) -> bool {
    !possibly_others(header, volume).is_empty()
}

fn own_name(volume: &ManagedVolume) -> Option<String> {
    volume.next.iter().chain(&volume.key).find_map(AgentKey::owner)
}

/// The recovery keys of agents that are not known to be of this machine.
fn possibly_others(header: &LuksHeader, volume: &ManagedVolume) -> Vec<OtherKey> {
    let (own, own_name) = (|| volume.next.iter().chain(&volume.key), own_name(volume));
    let mut found = Vec::new();
    for token in header.tokens.values() {
        let (Some(key_id), Some(owner)) = (token.key_id, &token.owner) else { continue };
        if token.owner == own_name || own().any(|key| key.id == key_id) {
            continue;
        }
        // Anybody who had the disk could write this text.
        let owner = if owner.len() <= OWNER_MAX_BYTES && is_plain(owner) { owner } else { "unknown" };
        // A slot that a user has changed to a passphrase keeps its token, but is no longer that key.
        let slot = token.slots().find(|slot| header.is_slot_of(*slot, key_id));
        found.extend(slot.map(|slot| OtherKey { key_id, slot, owner: owner.to_owned() }));
    }
    found
}
