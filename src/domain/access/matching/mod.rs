//! TODO

pub(crate) mod labels;
pub(crate) mod mixed_records;
pub(crate) mod sources;
pub(crate) mod split_records;
pub(crate) mod stated_users;
