//! Today's form of each type that has [grown](crate::growth) since its release, under the released name. Our own code
//! uses these. They are no part of the library's promise, so they can change with any release; their bytes cannot.

mod agent;
mod agent_record;
mod audit;
mod command;
mod policy;
mod reports;
mod rows;
mod source;

pub use self::agent::{AgentReport, HardwareTest, MayChange, Requirements, SecureBootBinding};
pub(crate) use self::agent_record::Noted;
pub use self::agent_record::{AgentRecord, Recovery, RecoveryCause};
pub use self::audit::{AddedEvent, AuditRecord, Event};
pub use self::command::{AddedAction, Answer, AnyAction, Command, NodePlace, StoredCommand};
pub use self::policy::{CompliancePolicy, Policy};
pub use self::reports::{Bundle, Figures, Finding, FindingKind, MachineLine, MachinePortrait};
pub use self::rows::{AuditFields, LevelFields, RequestFields};
pub use self::source::{Credential, Source};
pub use crate::disclosure::denial::Denial;
