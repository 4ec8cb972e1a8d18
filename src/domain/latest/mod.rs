//! Today's form of each type that has [grown](crate::state::growth) since its release, under the released name. Our own code
//! uses these. They can change with any release; their bytes cannot.

pub use crate::access::computer::Computer;
pub use crate::access::computer::facts::ComputerFacts;
pub use crate::access::credentials::enrolment::Namesakes;
pub use crate::access::credentials::latest::{Credential, Source};
pub use crate::access::decision::cause::{Cause, Problem};
pub use crate::access::matching::sources::{RowDetails, SourceLink};
pub use crate::access::matching::split_records::SplitRecord;
pub use crate::access::matching::stated_users::StatedUsers;
pub use crate::access::records::denial::Denial;
pub use crate::access::records::drives::is_data_drive;
pub use crate::access::records::listings::{DeviceFact, Listing, Stated, Tie};
pub use crate::access::records::reason::Reason;
pub use crate::access::records::usage::{Account, Installation, LockedKey, OfficerAssignment, Usage};
pub use crate::audit::latest::{AddedEvent, AuditFields, Event};
pub use crate::command::latest::{AddedAction, Answer, AnyAction, NodePlace, StoredCommand};
pub use crate::command::requests::RequestFields;
pub(crate) use crate::compliance::latest::Noted;
pub use crate::compliance::latest::{
    AgentMode, AgentRecord, AgentReport, CompliancePolicy, Doubt, HardwareTest, ModeDecision, ModeSubject,
    OtherReport, Recovery, RecoveryCause, SecureBootBinding,
};
pub use crate::policy::latest::Policy;
pub use crate::state::features::LevelFields;
