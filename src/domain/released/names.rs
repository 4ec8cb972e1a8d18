//! The released name of everything that has been renamed since. Our own code does not use these.
//!
//! A module exports its part of this file in one line.

use std::collections::BTreeMap;

use crate::access::MachineAccess;
use crate::compliance::Status;
use crate::keys::KeyState;
use crate::reports::kept::{KeptCensus, Selection};
use crate::values::ids::{DeviceId, KeyId, Timestamp};

pub(crate) mod census {
    #[doc(hidden)]
    pub use crate::reports::census::TREND_WEEKS as COURSE_WEEKS;
}

pub(crate) mod devices {
    #[doc(hidden)]
    pub use crate::access::records::devices::TrustLevel as Standing;
}

pub(crate) mod lineage {
    #[doc(hidden)]
    pub use crate::cluster::lineage::may_represent_related_cluster as may_speak_for_kin;
}

impl KeyState {
    #[doc(hidden)]
    pub fn is_aside(self) -> bool {
        self.is_disputed_or_withdrawn()
    }
}

impl MachineAccess {
    #[doc(hidden)]
    pub fn speaks(&self, device: Option<DeviceId>) -> bool {
        self.is_authoritative(device)
    }

    #[doc(hidden)]
    pub fn holds(&self, device: Option<DeviceId>, key: KeyId) -> bool {
        self.may_confirm_or_retire(device, key)
    }
}

impl KeptCensus {
    #[doc(hidden)]
    pub fn is_cut(&self) -> bool {
        self.has_too_many_combinations()
    }
}

impl Selection<'_> {
    #[doc(hidden)]
    pub fn course(&self) -> Vec<(Timestamp, BTreeMap<Status, u64>)> {
        self.trend()
    }
}
