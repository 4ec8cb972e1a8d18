//! TODO

pub(crate) mod devices;
pub(crate) mod erase;
pub(crate) mod merge;
pub(crate) mod releases;
pub(crate) mod retirement;
pub(crate) mod users;
