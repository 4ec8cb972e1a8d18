//! TODO

pub(crate) mod agent;
pub(crate) mod assignments;
pub(crate) mod import;
pub(crate) mod key_marks;
pub(crate) mod labels;
pub(crate) mod level_12;
pub(crate) mod officer;
pub(crate) mod salvage;
