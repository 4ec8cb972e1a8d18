//! The released path of everything that has moved since. Our own code does not use these.
//!
//! A module that has kept its name exports its part of this file in one line.
#![allow(missing_docs, reason = "each item has its text at today's path")]

pub use self::access::{credential, enrolment, invitations, revocation, scope};
pub use crate::access::{disclosure, names, people};
pub use crate::apply::unapplied;
pub use crate::audit::{journal, key_requests, notify};
pub use crate::cluster::{lineage, recipients};
pub use crate::command::{deposit, filing};
pub use crate::keys::{rotation, sources};
pub use crate::machines::inventory;
pub use crate::reports::search;
pub use crate::state::{features, memory};
pub use crate::values::{ids, json, secret, secrets, tally, text, times, typed};

pub(crate) mod access {
    pub use crate::access::approvals::reveal as approval;
    pub use crate::access::credentials::{enrolment, invitations, revocation, scope, source as credential};

    pub mod assignments {
        pub use crate::access::records::assignments::{ASSIGNMENTS_MAX, AssignedBy, Assignment, EndCause};
    }

    pub mod devices {
        pub use crate::access::records::devices::{
            DEVICES_MAX, KnownDevice, PROVED_KEYS_MAX, TrustLevel, WITHHELD_MAX,
        };
        pub use crate::released::names::devices::*;
    }

    pub mod disks {
        pub use crate::access::records::drives::{ClosedKey, SystemVolume};
    }

    pub mod imports {
        pub use crate::access::records::imports::ImportStatement;
    }

    pub mod labels {
        pub use crate::access::records::labels::{MachineLabel, NAMES_MAX, usable_unit};
        pub use crate::policy::patterns::UNIT_MAX_BYTES;
    }

    pub mod life {
        pub use crate::access::records::life::{
            Loss, MachineLife, PURGE_REQUEST_DAYS, RetiredBy, Retirement,
        };
    }
}

pub(crate) mod apply {
    pub use crate::access::approvals::reveal::{APPROVALS_MAX, gone};
    pub use crate::cluster::NODES_MAX;
    pub use crate::values::sealed::{package_bytes, sealed_bytes};
}

pub mod backup {
    pub use crate::cluster::backup::*;
    pub use crate::command::BackupAction;
}

pub(crate) mod command {
    pub use crate::access::approvals::reveal::DecideApproval;
    pub use crate::access::credentials::source::SignInWay;
    pub use crate::values::refusal::Refusal;
}

pub(crate) mod compliance {
    pub use crate::machines::reported::{
        Code, ComplianceChange, ComplianceDocument, ComplianceHistory, ComplianceRecord, DeviceError,
        DevicePolicy, HistoryIndex, LastContact, LastReport, MachineReport, MachineState, Merged, Moment,
        ReportMerger, ReportTime, StateAt, VolumeReport, VolumeState, codes, contact, facts, history, record,
        state, state_at, words,
    };
    pub use crate::reports::waiting;
}

pub mod lookup {
    pub use crate::keys::lookup::FIND_ROWS_MAX;
    pub use crate::keys::prefix::{KEY_ID_PREFIX_MIN_DIGITS, KeyIdPrefix};
    pub use crate::reports::lookup::*;

    pub mod find {
        pub use crate::keys::lookup::FIND_ROWS_MAX;
        pub use crate::keys::prefix::{KEY_ID_PREFIX_MIN_DIGITS, KeyIdPrefix};
        pub use crate::reports::lookup::find::*;
    }
}

pub mod records {
    pub use crate::access::approvals::reveal::{Approval, UsedApproval};
    pub use crate::access::credentials::source::{SessionGeneration, Source};
    pub use crate::access::disclosure::tallies::{DenialTally, RevealTally};
    pub use crate::audit::journal::ReconciledEntry;
    pub use crate::audit::{AuditEvent, AuditRecord};
    pub use crate::cluster::{ClusterRecord, DepartedNode, KeyringRecord, NodeRecord, ResealRecord};
    pub use crate::compliance::exemption::ExemptionTally;
    pub use crate::keys::{KEYS_PER_MACHINE_MAX, KeyHistory, KeyOrigin, KeyRecord, KeyState};
    pub use crate::machines::{MachineRecord, USERS_PER_MACHINE_MAX};
    pub use crate::policy::PolicyRecord;
    pub use crate::state::LogPosition;
    pub use crate::state::features::{FeatureLevelRecord, ReviewRecord};
    pub use crate::values::sealed::{Fingerprint, Sealed};
}

pub mod rows {
    pub use crate::audit::Heads;
    pub use crate::command::requests::{REQUESTS_MAX, RequestRow, RequestSlot};
    pub use crate::keys::{MachineKey, OlderKey};
    pub use crate::machines::UserMachine;
    pub use crate::state::rows::*;
}
