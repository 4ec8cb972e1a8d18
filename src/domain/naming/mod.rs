mod absorb;
pub(crate) mod labels;
pub(crate) mod merge;
mod place;
pub mod review;
pub mod split_records;
