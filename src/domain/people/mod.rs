pub mod accounts;
pub mod departures;
pub mod invitations;
pub mod leavers;
pub mod links;
pub mod person;
pub mod sessions;
pub mod setup;
pub(crate) mod store;

pub use self::person::{Person, UserNames};
