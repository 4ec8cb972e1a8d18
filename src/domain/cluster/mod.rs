//! The cluster itself: its members, its keyring and its past.

pub mod backup;
pub mod lineage;
pub mod recipients;
