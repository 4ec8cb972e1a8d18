//! Who calls, what they may do, and why they are denied.
//!
//! | file | contents |
//! |---|---|
//! | `source` | where a request came from, and its credential |
//! | `roles` | which role may ask for which operation |
//! | `scope` | the groups that a help desk is limited to |
//! | `invitee` | the person or the nodes that an invitation is for |
//! | `denial` | the denials that callers can tell apart |
//! | `reason` | why a person does or does not get a key |

pub mod denial;
pub mod invitee;
pub mod reason;
pub(crate) mod roles;
pub mod scope;
pub mod source;

pub(crate) use self::roles::shared_profile_refusal;
pub use self::roles::{Operation, allows, is_second, must_name_user};
