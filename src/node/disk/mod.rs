//! What a node keeps on its disk beside the replicated state, and what it reads from a damaged disk. Unlike the store,
//! these know what the rows mean.
//!
//! | file | contents |
//! |---|---|
//! | [`journal`] | reveals without a quorum, until they are in the audit trail |
//! | [`cut_off`] | the keys of entries that Raft has removed from the log |
//! | [`remains`] | whatever is left on a damaged disk |
//! | `entries` | the rows and keys in log entries that were not applied |
//! | [`replaced`] | whether a state has keys that its replacement lacks |
//! | [`census`] | the saved index of lists and totals |
//! | [`machines`] | the rows of a report, joined in temporary files |

pub mod census;
pub mod cut_off;
mod entries;
pub mod journal;
pub mod machines;
pub mod remains;
pub mod replaced;
