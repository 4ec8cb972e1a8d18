//! How an officer's commands change a computer's record.
//!
//! | module | what it is for |
//! |---|---|
//! | `users` | which devices a manual assignment covers |
//! | `devices` | rejects and revokes devices |
//! | `releases` | keeps a leaver out after their name was released |
//! | `erase` | erases a person's names |
//! | `merge` | merges two records of one computer |
//! | `retirement` | reactivates a retired computer |

pub(crate) mod devices;
pub(crate) mod erase;
pub(crate) mod merge;
pub(crate) mod releases;
pub(crate) mod retirement;
pub(crate) mod users;
