//! Who is who, and who gets a key.
//!
//! Self-service and the help desk reveal a key only to a person who is *assigned* to its computer. Sign-ins, imports and officers
//! make assignments. **To learn who gets a key, read `decision/rules.rs`.**
//!
//! A module imports only those below it in this table, and a test keeps that order.
//!
//! | module | what it is for |
//! |---|---|
//! | [`lookup`] | reads single rows |
//! | [`disclosure`] | the checks of a reveal: role, scope, user, limits and approval |
//! | `approvals` | two-person control, and the reveals that need an approver |
//! | `matching` | which computer a row of an import belongs to |
//! | `load` | reads the rows of a computer, a key and a person, and converts those of older feature levels |
//! | `updates` | how agents, imports, officers and a salvage change a computer |
//! | `decision` | whether a person gets a key, and why: a pure function |
//! | `computer` | one value with what is known about a computer, and the questions that it answers |
//! | [`people`] | the names of one person, and disabled accounts |
//! | `credentials` | how a caller proves its identity: enrolment, invitations, revocation lists and scopes |
//! | [`names`] | which computer a name means |
//! | [`changes`] | the replicated commands about people, devices and names |
//! | `records` | the stored rows, as plain data |
//!
//! `load` stands above `updates` because it uses them: a row of an older feature level is brought up to date whenever it is read.

pub mod approvals;
pub mod changes;
pub(crate) mod computer;
pub mod credentials;
pub(crate) mod decision;
pub mod disclosure;
mod load;
pub mod lookup;
pub mod matching;
pub mod names;
pub mod people;
pub mod records;
pub(crate) mod updates;

#[doc(inline)]
pub use self::computer::Computer;
pub use self::computer::expiry::SAME_REPORT_MS;
pub use self::computer::facts::ComputerFacts;
pub use self::computer::primary_user::{DAYS_OF_USE, SETTLED_DAYS};
pub use self::decision::cause::{Cause, Problem};
pub use self::records::machine_access::MachineAccess;
pub use self::updates::agent::drives::is_locked;
pub use self::updates::agent::sign_ins::accounts_in;
