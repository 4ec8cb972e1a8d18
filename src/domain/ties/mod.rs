//! Who gets a key. **`rule.rs` has the whole rule**, as pure functions. The other modules gather what it needs.
//!
//! | module | contents |
//! |---|---|
//! | `rule` | what makes a tie, what ends one, and when one gives its key |
//! | `answers` | asks the rule for all assignments of a computer |
//! | `objects` | which keys a source has under one ID for the computer |
//! | `list` | the bookkeeping of a computer's assignments: finding, ending and bounding them |
//! | [`account`] | what the rule needs to know about a person: their names, whether they have left, how many computers they use |
//! | [`drives`] | which key is the newest of its drive |
//! | [`suspension`] | the restore that has suspended the ties |

pub mod account;
pub mod assignments;
pub mod drives;
mod list;
mod rule;
pub mod suspension;

pub(crate) use self::rule::{ImportedRow, SignIn};
pub use self::rule::{SIGN_IN_DAYS, answer};
