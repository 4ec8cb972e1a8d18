//! Protects acknowledged keys when a disk comes back with less data than it had. Raft alone
//! assumes that this never happens.
//!
//! | | |
//! |---|---|
//! | [`doubt`] | a node whose log lacks acknowledged entries does not vote until it has caught up |
//! | [`terms`] | no term has two leaders, even if voters have forgotten their votes |
//! | [`fork`] | a node with committed entries that the cluster lacks sets its state aside |
//! | [`salvage`] | a node returns the keys in a state that was set aside to the cluster |
//! | `member_list` | a node that has lost its log or its state still finds the other members |

pub mod fork;
pub(super) mod member_list;
pub mod recovering;
pub mod salvage;
pub mod terms;

use tokio::sync::watch;

use self::recovering::Trust;
use self::terms::NewTerm;
use crate::store::watermark::Shortfall;

/// Restricts what this node may do after its disk may have lost data.
pub(super) struct DiskLoss {
    trust: watch::Sender<Trust>,
    pub(super) new_term: NewTerm,
}

impl DiskLoss {
    /// For a node that starts with this note of a loss.
    pub(super) fn at_start(doubt: Option<Shortfall>) -> Self {
        Self { trust: watch::Sender::new(Trust::at_start(doubt)), new_term: NewTerm::default() }
    }

    /// How far this node may take part now.
    pub(super) fn trust(&self) -> Trust {
        *self.trust.borrow()
    }
}
