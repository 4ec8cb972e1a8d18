//! Protects acknowledged keys when a disk comes back with less data than it had. Raft alone
//! assumes that this never happens.
//!
//! | | |
//! |---|---|
//! | [`recovering`] | a node whose log lacks acknowledged entries does not vote until it has caught up |
//! | [`terms`] | no term has two leaders, even if voters have forgotten their votes |
//! | [`fork`] | of two histories, the one with a majority goes on, and the other is set aside |
//! | [`member_list`] | a node that has lost its log or its state still finds the other members |

pub mod fork;
pub mod member_list;
pub mod recovering;
pub mod terms;

use strongroom_store::watermark::Shortfall;
use tokio::sync::watch;

use self::recovering::VotingState;
use self::terms::NewTerm;

/// Restricts what this node may do after its disk may have lost data.
pub(crate) struct DiskLoss {
    voting_state: watch::Sender<VotingState>,
    pub(crate) new_term: NewTerm,
}

impl DiskLoss {
    /// For a node that starts with this note of a loss.
    pub(crate) fn at_start(shortfall: Option<Shortfall>) -> Self {
        Self {
            voting_state: watch::Sender::new(VotingState::at_start(shortfall)),
            new_term: NewTerm::default(),
        }
    }

    /// How far this node may take part now.
    pub(crate) fn voting_state(&self) -> VotingState {
        *self.voting_state.borrow()
    }
}
