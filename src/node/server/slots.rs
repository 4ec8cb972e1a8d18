//! Slots for requests. Each identity has a limit, so that none can take all slots.

use std::collections::HashMap;
use std::sync::{Arc, Mutex};

use strongroom_util::mutex::lock;
use strongroom_values::ids::Identity;
use tokio::sync::{OwnedSemaphorePermit, Semaphore};

/// A fixed number of slots. Clones share them.
#[derive(Clone)]
pub(super) struct SlotPool {
    free: Arc<Semaphore>,
    shares: Shares,
}

/// The number of slots that each identity holds.
type Shares = Arc<Mutex<HashMap<Identity, usize>>>;

/// A slot, free again when it is dropped.
pub(super) struct PoolSlot {
    _permit: OwnedSemaphorePermit,
    _share: Option<Share>,
}

/// The reason why there is no slot.
#[derive(Debug, PartialEq, Eq)]
pub(super) enum NoSlot {
    /// All slots are taken.
    Full,
    /// The identity holds as many as it may.
    ShareUsed,
}

struct Share {
    shares: Shares,
    holder: Identity,
}

impl SlotPool {
    pub(super) fn new(count: usize) -> Self {
        Self { free: Arc::new(Semaphore::new(count)), shares: Shares::default() }
    }

    /// A slot for an identity that may hold at most so many, or for anyone without such a limit.
    pub(super) fn take(&self, holder: Option<(&Identity, usize)>) -> Result<PoolSlot, NoSlot> {
        let share = match holder {
            Some((holder, limit)) => Some(self.take_share(holder, limit).ok_or(NoSlot::ShareUsed)?),
            None => None,
        };
        let permit = self.free.clone().try_acquire_owned().map_err(|_| NoSlot::Full)?;
        Ok(PoolSlot { _permit: permit, _share: share })
    }

    fn take_share(&self, holder: &Identity, limit: usize) -> Option<Share> {
        let mut shares = lock(&self.shares);
        let count = shares.get(holder).copied().unwrap_or(0);
        if count >= limit {
            return None;
        }
        shares.insert(holder.clone(), count + 1);
        Some(Share { shares: self.shares.clone(), holder: holder.clone() })
    }
}

impl Drop for Share {
    fn drop(&mut self) {
        let mut shares = lock(&self.shares);
        match shares.get_mut(&self.holder) {
            Some(count) if *count > 1 => *count -= 1,
            // Removed at zero, so that the map never has more entries than there are slots in use.
            _ => drop(shares.remove(&self.holder)),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_identity_gets_no_more_than_its_share() {
        let slots = SlotPool::new(3);
        let [one, other]: [Identity; 2] =
            ["spiffe://test/agent/PC-1", "spiffe://test/agent/PC-2"].map(|id| id.parse().unwrap());
        let first = slots.take(Some((&one, 2)));
        let second = slots.take(Some((&one, 2)));
        assert!(first.is_ok() && second.is_ok());
        assert_eq!(slots.take(Some((&one, 2))).err(), Some(NoSlot::ShareUsed));
        let third = slots.take(Some((&other, 2)));
        assert!(third.is_ok(), "another identity has a share of its own");
        assert_eq!(slots.take(None).err(), Some(NoSlot::Full));
        drop(first);
        assert!(slots.take(Some((&one, 2))).is_ok());
        drop((second, third));
        assert!(slots.shares.lock().unwrap().is_empty(), "identities without a slot are forgotten");
    }
}
