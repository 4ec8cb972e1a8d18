//! Today's form of each type that has [grown](crate::state::growth) since its release, under the released name. Our own code
//! uses these. They are no part of the library's promise, so they can change with any release; their bytes cannot.

mod rows;

pub use self::rows::{AuditFields, LevelFields, RequestFields};
pub use crate::access::disclosure::denial::Denial;
pub use crate::access::latest::{Credential, Source};
pub use crate::audit::latest::{AddedEvent, AuditRecord, Event};
pub use crate::command::latest::{AddedAction, Answer, AnyAction, Command, NodePlace, StoredCommand};
pub use crate::compliance::latest::agent::{
    AgentReport, HardwareTest, MayChange, Requirements, SecureBootBinding,
};
pub(crate) use crate::compliance::latest::agent_record::Noted;
pub use crate::compliance::latest::agent_record::{AgentRecord, Recovery, RecoveryCause};
pub use crate::policy::latest::{CompliancePolicy, Policy};
pub use crate::reports::latest::{Bundle, Figures, Finding, FindingKind, MachineLine, MachinePortrait};
