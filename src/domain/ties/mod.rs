//! Who gets a key. **`rule.rs` has the whole rule**, as pure functions. The other modules gather what it needs.
//!
//! | file | contents |
//! |---|---|
//! | `rule` | what makes a tie, what ends one, and when one gives its key |
//! | `assignments`, `list` | the stored form, and its bookkeeping |
//! | `mentions` | since when a source has named a person |
//! | `account` | what the rule needs to know about a person: their names, whether they have left, how many computers they use |
//! | `drives` | which key is the newest of its drive |
//! | `suspension` | the restore that has suspended the ties |

pub mod account;
pub mod assignments;
pub mod drives;
mod events;
mod list;
mod mentions;
mod rule;
pub mod suspension;

pub use self::events::TieEvent;
pub(crate) use self::rule::{ImportedRow, SignIn};
pub use self::rule::{SIGN_IN_DAYS, answer};
