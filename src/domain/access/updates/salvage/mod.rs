//! What a computer's record needs after a salvage, which recovers the changes that a restore has lost.
//!
//! | module | what it is for |
//! |---|---|
//! | `lost_users` | the users whose assignments were lost |
//! | `mixed_records` | whether a record may hold two computers after a lost rename |

pub(crate) mod lost_users;
pub(crate) mod mixed_records;
