//! The commands that store keys, and change their state or place.

pub(super) mod batch;
pub(super) mod capacity;
pub(super) mod copies;
pub(super) mod escrow;
pub(super) mod escrow_many;
pub(super) mod refile;
pub(super) mod reseal;
pub(super) mod rotation;
