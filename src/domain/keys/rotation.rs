//! Rotation: a device must replace a key that a person saw.
//!
//! The device escrows the new key as pending, puts it on the volume, removes every older key of that kind
//! from the volume, and confirms. At each step the key that opens the volume is stored, whatever is lost or
//! repeated: the new key since before it was used, and the old one for ever. A confirmation changes only the
//! states of keys:
//!
//! - The confirmed key becomes active, or disclosed if somebody saw it while it was pending.
//! - The keys of its volume and kind that were escrowed *before* it are retired. Later ones are not, since a
//!   confirmation may arrive after the next rotation began.
//!
//! A directory does not know the device's names for volumes. If a key from a directory owes a rotation, the
//! next confirmed key settles it, unless the last report of the device has the old key on another volume.
//!
//! A report that lists the protectors of each volume counts as a confirmation if a rotation is owed. Keys
//! that are no longer listed are retired, as far as there is a newer one.

use strongroom_values::ids::Timestamp;
use strongroom_values::key_state::KeyState;

use crate::keys::StoredKey;

/// Most pending keys of one volume and kind. A device that never confirms leaves them behind. Beyond the
/// limit the oldest is retired. It can still be revealed, and confirmed unless a newer one was.
pub const PENDING_PER_VOLUME_MAX: usize = 8;

impl StoredKey {
    /// Whether the device may be using this key without having confirmed it.
    pub fn is_unconfirmed(&self) -> bool {
        match self.key.state {
            KeyState::Pending => true,
            KeyState::Retired => self.history.replaced_by.is_none(),
            KeyState::Active | KeyState::Disclosed | KeyState::Disputed | KeyState::Withdrawn => false,
        }
    }

    /// The state of the key at `at`; `None` if it was not escrowed yet. The time of a confirmation is not
    /// stored, so a key counts as confirmed since its escrow.
    pub fn state_as_of(&self, at: Timestamp) -> Option<KeyState> {
        let Self { key, history, .. } = self;
        if key.escrowed_at > at {
            return None;
        }
        let was_seen = match history.disclosed_at {
            Some(seen) => seen <= at,
            // The key was revealed before the cluster recorded when.
            None => key.state == KeyState::Disclosed,
        };
        let is_retired_later = history.retired_at.is_some_and(|retired| at < retired);
        Some(match key.state {
            KeyState::Pending | KeyState::Disputed | KeyState::Withdrawn => key.state,
            KeyState::Retired if !is_retired_later => KeyState::Retired,
            // Displaced before it was confirmed, so it was never known to be in use.
            KeyState::Retired if history.replaced_by.is_none() => KeyState::Pending,
            KeyState::Active | KeyState::Disclosed | KeyState::Retired if was_seen => KeyState::Disclosed,
            KeyState::Active | KeyState::Disclosed | KeyState::Retired => KeyState::Active,
        })
    }

    /// Whether a confirmation of this key retires `other`, if both are of one volume.
    pub fn follows(&self, other: &Self) -> bool {
        let (new, old) = (&self.key, &other.key);
        new.kind == old.kind
            && old.position < new.position
            && other.history.replaced_by.is_none()
            && !(old.state.is_disputed_or_withdrawn() || new.state.is_disputed_or_withdrawn())
    }
}
