//! The audit events about two-person control.

use serde::{Deserialize, Serialize};
use strongroom_values::ids::{Identity, RequestId};
use strum::VariantNames;

use crate::audit::{Event, EventKind, Facts};

/// An audit event about two-person control.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, VariantNames)]
#[serde(rename = "$named")]
pub enum ApprovalEvent {
    /// Two-person control was switched.
    ControlSwitched {
        /// Its new state.
        is_on: bool,
    },
    /// A command waits for a second person.
    RequestMade {
        /// Its request. The last eight digits change when its list grows.
        request: RequestId,
        /// Its kind, such as `set-policy`.
        kind: String,
        /// What would happen.
        what: String,
        /// The first person.
        asked_by: Identity,
    },
    /// A second person has granted or rejected a request.
    RequestDecided {
        /// The request.
        request: RequestId,
        /// Its kind.
        kind: String,
        /// What would happen.
        what: String,
        /// How many machines it lists.
        machines: u64,
        /// The first person.
        asked_by: Identity,
        /// The decision.
        granted: bool,
    },
}

impl Event for ApprovalEvent {
    fn facts(&self) -> Facts<'_> {
        match self {
            // Readers expect a policy in every record of the kind `Policy`, and the switch has none.
            Self::ControlSwitched { is_on } => Facts::of(EventKind::Access).ending_if(*is_on),
            Self::RequestMade { .. } => Facts::of(EventKind::Approvals),
            Self::RequestDecided { granted, .. } => Facts::of(EventKind::Approvals).denied_if(!granted),
        }
    }
}
