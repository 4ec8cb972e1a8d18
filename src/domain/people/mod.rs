//! People: their names, their accounts, and the credentials of staff.
//!
//! | file | contents |
//! |---|---|
//! | `person`, `store` | the names that belong to one person, and the account that they sign in with |
//! | `accounts`, `leavers`, `departures` | the accounts in an import, what a disabled one blocks, and when a name has lost its holder |
//! | `links` | the approval patterns that apply to a person |
//! | `invitations`, `setup` | the profiles of staff and the keys of nodes |
//! | `sessions` | sign-ins and sign-outs of the portal |

pub mod accounts;
pub mod departures;
mod events;
pub mod invitations;
pub mod leavers;
pub mod links;
pub mod person;
pub mod sessions;
pub mod setup;
pub(crate) mod store;

pub use self::events::PersonEvent;
pub use self::person::{Person, UserNames};
