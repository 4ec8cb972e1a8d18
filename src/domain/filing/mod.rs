//! The commands that store keys, move them, or change their state.
//!
//! | module | contents |
//! |---|---|
//! | [`escrow`](crate::escrow), [`escrow_many`](crate::imports::key_rows) | store one key, or the keys of an import, and resolve conflicts with stored keys |
//! | [`rotation`] | confirms a key, and retires the keys that it replaces |
//! | [`refile`] | moves a key, or changes its state |
//! | [`reseal`](crate::cluster::reseal) | seals stored keys under a new data key |
//! | [`capacity`] | archives old keys, so that the next one fits |
//! | [`copies`] | keys that have the same secret |
//! | [`batch`](crate::computers::keys::batch) | work that a command does once for each computer |

pub(crate) mod capacity;
pub(crate) mod claims;
pub(crate) mod copies;
pub(crate) mod misfiled;
pub mod refile;
pub mod rotation;
