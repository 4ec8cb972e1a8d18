//! The paths of released versions for code that has since been moved or renamed. Each module here is today's module
//! plus its old names.
#![allow(missing_docs, reason = "each alias names its replacement")]

mod offline;

pub mod error {
    pub use strongroom_protocol::proto::status_text as status;
    pub use strongroom_util::error::*;
}

pub mod metrics {
    pub use strongroom_node::metrics::*;

    #[deprecated(note = "use `StateStoreMetrics`")]
    pub type MachineMetrics = StateStoreMetrics;
}

pub mod raft {
    pub use strongroom_node::raft::*;

    pub mod disk_loss {
        pub use strongroom_node::raft::disk_loss::*;

        pub mod doubt {
            #[deprecated(note = "use `recovering::VotingState`")]
            pub type Trust = super::recovering::VotingState;
        }
    }

    pub mod upkeep {
        pub use super::maintenance::*;

        #[deprecated(note = "use `maintenance::Maintenance`")]
        pub type Upkeep = Maintenance;
    }
}

pub mod rpc {
    pub use strongroom_node::grpc::peer;
    pub use strongroom_node::service::*;

    #[deprecated(note = "use `service::Service`")]
    pub type Context = Service;

    pub mod guard {
        pub use strongroom_node::grpc::CallerConnection;
        pub use strongroom_node::grpc::authz::PeerCaller;
        pub use strongroom_node::service::authz::Caller;
    }

    #[deprecated(note = "use `service::error`")]
    pub mod status {
        use std::sync::Arc;

        use strongroom_domain::audit::journal::DegradedAsk;
        use strongroom_domain::command::ApprovalAsked;
        use strongroom_domain::values::refusal::Refusal;
        pub use strongroom_node::grpc::status::detail;
        use strongroom_node::raft::NodeError;
        use strongroom_node::service::error;
        use tonic::Status;

        pub fn degraded(refusal: Refusal) -> Status {
            error::degraded(refusal).into()
        }

        pub fn shared(failure: Arc<NodeError>) -> Status {
            error::shared(failure).into()
        }

        pub fn needs_approval(asked: &ApprovalAsked) -> Status {
            error::needs_approval(asked).into()
        }

        pub fn needs_approval_alone(ask: &DegradedAsk) -> Status {
            error::needs_approval_alone(ask).into()
        }
    }
}

pub mod seal {
    pub use strongroom_node::seal::*;
    pub use strongroom_protocol::signed::*;
}

/// A node inside a program: started from its configuration, served on its ports, and stopped in order.
pub mod server {
    pub use strongroom_node::server::*;

    /// The keys on the disk of a stopped node.
    pub mod offline {
        pub use strongroom_node::server::offline::*;

        #[doc(hidden)]
        #[allow(deprecated)]
        pub use crate::released::offline::{OfflineCopy, OfflineState};
    }
}

pub mod store {
    pub use strongroom_store::*;

    pub mod export {
        pub use strongroom_store::export::{MEMTABLE_MAX_PERCENT as OVERLAY_MAX_PERCENT, *};
    }

    pub mod machine {
        pub use super::state_store::*;

        #[deprecated(note = "use `state_store::StateStore`")]
        pub type Machine = StateStore;
        #[deprecated(note = "use `state_store::StateStoreOptions`")]
        pub type MachineOptions = StateStoreOptions;
        #[deprecated(note = "use `state_store::StateStoreStats`")]
        pub type MachineStats = StateStoreStats;
    }

    pub mod policy {
        pub use strongroom_store::policy::{space_for_snapshot as room_for_snapshot, *};
    }

    pub mod promises {
        pub use super::watermark::*;

        #[deprecated(note = "use `watermark::RecoveringNote`")]
        pub type DoubtNote = RecoveringNote;
        #[deprecated(note = "use `watermark::LogWatermark`")]
        pub type Mark = LogWatermark;
        #[deprecated(note = "use `watermark::WatermarkFile`")]
        pub type Promises = WatermarkFile;
    }
}
