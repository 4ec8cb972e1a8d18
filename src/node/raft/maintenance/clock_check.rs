//! Acts on a comparison of the clocks. [`clock_skew`](crate::raft::admission::clock_skew) has the rules.

use super::voter_comparison::VoterComparison;
use crate::raft::consensus::Consensus;
use crate::raft::membership::Membership;

#[derive(Default)]
pub(super) struct ClockCheck {
    is_fault_logged: bool,
}

impl ClockCheck {
    /// Stores the skew of this node's clock, and hands over the leadership if the clock is wrong.
    pub(super) async fn run(
        &mut self,
        consensus: &Consensus,
        membership: &Membership,
        comparison: &VoterComparison,
    ) {
        let known = consensus.clock().known_skew(comparison.began);
        let leads = consensus.leader_in_contact() == Some(consensus.options().id);
        consensus.clock().set_skew(comparison.skew(known), comparison.began, leads);
        if let Some(skew) = consensus.clock_fault() {
            if !std::mem::replace(&mut self.is_fault_logged, true) {
                tracing::error!(%skew, "this node takes no commands until its clock is right");
            }
            if consensus.leads() {
                membership.hand_over().await;
            }
        } else if std::mem::take(&mut self.is_fault_logged) {
            if comparison.is_clock_confirmed() {
                tracing::info!("the clock of this node is right again");
            } else {
                tracing::warn!(
                    "too few voters answer to check the clock of this node: it takes commands again"
                );
            }
        }
    }
}
