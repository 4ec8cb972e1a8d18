//! Two-person control: no single person can read all keys, destroy them, or switch off a safeguard.
//!
//! A command that requires approval has no effect at first. It stores a [`Request`], and is refused with that request's
//! id. An approver reviews the request and grants it. The requester then repeats the command, which uses up the
//! approval.
//!
//! | module | contents |
//! |---|---|
//! | [`request`] | the actions that require approval, and the queue of requests |
//! | [`reveal`] | requests to reveal a single key |
//! | [`briefing`](crate::reveals::briefing) | what the approver of such a request is told, and can confirm |
//! | [`unlisted`](crate::reveals::unlisted) | the key that an end user asks for by its first digits or its computer's name |
//! | [`many`](crate::reveals::many) | bulk reveals: many keys with one approval |
//! | [`second`] | who may approve |
//! | [`need`](crate::computers::need) | which keys require approval, and why one person cannot remove that requirement |
//! | `targets` | the names, OUs and users of a computer that the policy's patterns are matched against |
//!
//! A request to reveal one key has a [row of its own](reveal::Approval), because a node without a quorum decides it
//! too. Invitations and exemptions also keep their released row types. All of them follow [`second`], and are cancelled
//! as `apply::control::endings` describes.

pub(crate) mod consent;
pub(crate) mod endings;
pub mod request;
pub mod reveal;
pub mod switch;

pub use self::request::{Listed, Request, RequestedAction};
pub use self::reveal::{open_reveals, reveal_request};
pub use self::switch::is_on;

