//! TODO

pub(crate) mod lost_users;
pub(crate) mod mixed_records;
