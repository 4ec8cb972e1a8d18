//! Changes to a stored key: the computer that it is filed under, its state, and its rotation. None of them deletes a
//! secret.
//!
//! | file | contents |
//! |---|---|
//! | `rotation` | confirms a key, and retires the keys that it replaces |
//! | `refile` | moves a key, or changes its state |
//! | `copies` | the keys that have the same secret, all of which a reveal discloses |
//! | `capacity` | archives old keys, so that the next one fits |
//! | `claims` | why a key is filed where it is |
//! | `misfiled` | keys that may be under the wrong computer |

pub(crate) mod capacity;
pub(crate) mod claims;
pub(crate) mod copies;
mod events;
pub(crate) mod misfiled;
pub mod refile;
pub mod rotation;

pub use self::events::KeyEvent;
