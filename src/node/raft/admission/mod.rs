//! The conditions under which a node takes a command. The write path checks them, and the background tasks
//! keep them up to date.
//!
//! | condition | effect |
//! |---|---|
//! | [`call_back`] | a clone serves nobody, and a leader that cannot be called steps down |
//! | [`clock_skew`] | a node with a wrong clock stamps no commands |
//! | [`disk_space`] | routine writes are refused before the disks are full |
//! | [`feature_level`] | a new row format is used once every member can read it |
//! | [`removed`] | a node that was removed from the cluster serves nobody |
//! | [`succession`] | a node pauses while a related cluster, which [`kin`] has found, serves in its place |
//!
//! [`strays`] lists the clones and old nodes that were found.

pub mod call_back;
pub mod clock_skew;
pub mod disk_space;
pub mod feature_level;
pub mod kin;
pub mod removed;
pub mod strays;
pub mod succession;
