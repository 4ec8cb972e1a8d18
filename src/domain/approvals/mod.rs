//! Two-person control: no single person can read all keys, destroy them, or switch off a safeguard.
//!
//! A command that requires approval has no effect at first. It stores a [`Request`], and is refused with that request's
//! id. An approver reviews the request and grants it. The requester then repeats the command, which uses up the
//! approval.
//!
//! The approver is somebody other than the requester, or root on a node, who can read every key anyway. The profile
//! that `setup` leaves approves nothing, and only root approves its requests,
//! because anybody who has worked on that host may have a copy.
//!
//! | file | contents |
//! |---|---|
//! | `switch` | switches the control on and off |
//! | `request` | the actions that require approval, the queue of requests, and who may grant one |
//! | `reveal` | requests for a single key, which have their own rows because a node without a quorum decides them too |
//! | `consent` | asks for an approval, and uses it up |
//! | `endings` | cancels requests and takes back grants |

pub(crate) mod consent;
pub(crate) mod endings;
mod events;
pub mod request;
pub mod reveal;
pub mod switch;

pub use self::events::ApprovalEvent;
pub use self::request::{Listed, Request, RequestedAction};
pub use self::reveal::{open_reveals, reveal_request};
pub use self::switch::is_on;
