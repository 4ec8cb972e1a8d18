//! The reports of devices on their volumes, and their history.
//!
//! A device uploads a [`MachineReport`] to any node. Apply keeps the newest report of each machine as a
//! [`ComplianceRecord`], and every change of its [`MachineState`] as a [`ComplianceChange`]. An upload
//! without news changes only the times in [`LastContact`].
//!
//! | file | what it holds |
//! |---|---|
//! | [`codes`] | MBAM's codes for why a volume does not comply |
//! | [`facts`] | the report of a device as a JSON document, with its schema and limits |
//! | [`state`] | the part of a report whose changes are kept |
//! | [`record`] | the newest report of a machine, and which of two reports is newer |
//! | [`contact`] | the last contact with a machine, and confirmations of its last report |
//! | [`history`], [`days`] | the changes of state of a machine |
//! | [`state_at`] | the state of a machine at a time |

pub mod agent;
pub mod codes;
pub mod contact;
pub mod days;
mod document;
pub mod facts;
pub mod history;
mod lenient;
pub mod record;
pub mod state;
pub mod state_at;

pub use self::codes::Code;
pub use self::contact::{LastContact, LastReport};
pub use self::document::ComplianceDocument;
pub use self::facts::{DeviceError, DevicePolicy, MachineReport, VolumeReport};
pub use self::history::{ComplianceChange, ComplianceHistory, HistoryIndex, Moment, ReportTime};
pub use self::record::{ComplianceRecord, Merged, ReportMerger};
pub use self::state::{MachineState, VolumeState};
pub use self::state_at::StateAt;
