//! The commands about members, the keyring and backups.

pub(super) mod backup;
pub(super) mod feature_level;
pub(super) mod nodes;
pub(super) mod recipients;
