//! TODO

pub mod enrolment;
pub mod invitations;
pub mod latest;
pub mod revocation;
pub mod scope;
pub mod setup;
pub mod source;
