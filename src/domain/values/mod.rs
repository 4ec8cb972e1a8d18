//! Values that are checked when they are made, and the parsers for what people and programs write.
//!
//! | module | contents |
//! |---|---|
//! | [`ids`] | ids, names, identities and timestamps |
//! | [`secrets`] | the kinds of recovery secrets, and the canonical form of each |
//! | [`secret`], [`sealed`] | a secret in memory, and a secret as it is stored |
//! | [`refusal`], `wording` | why a command is refused, and how that is displayed |
//! | [`tally`] | counts of recent events, for limits |
//! | [`times`], [`typed`], [`json`], `text` | times, typed names, JSON documents and text files, as input |
//! | `digest`, `named` | hashes of several fields, and enums whose values have names |

pub(crate) mod digest;
pub mod ids;
pub mod json;
pub(crate) mod named;
pub mod refusal;
pub mod sealed;
pub mod secret;
pub mod secrets;
pub mod tally;
pub mod text;
pub mod times;
pub mod typed;
pub(crate) mod wording;
