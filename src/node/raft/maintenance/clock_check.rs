//! Acts on a comparison of the clocks. [`clock_skew`](crate::raft::admission::clock_skew) has the rules.

use tokio::time::Instant;

use super::voter_comparison::VoterComparison;
use crate::raft::consensus::Consensus;
use crate::raft::membership::Membership;

#[derive(Default)]
pub(super) struct ClockCheck {
    last_run: Option<Instant>,
    /// The comparisons in a row in which no other voter could serve the help desk.
    unfit_answers: u8,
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
        // Only if a quorum has answered since the last run: a leader notices an outage seconds later.
        let since = self.last_run.replace(Instant::now()).map(|at| at.elapsed());
        let leads = consensus.leads() && consensus.quorum_age().is_some_and(|age| Some(age) < since);
        consensus.clock().set_skew(comparison.skew(known, &mut self.unfit_answers), comparison.began, leads);
        if commands_wait(consensus) {
            // So that the next run counts, however rare heartbeats are. This fails only if Raft has stopped.
            _ = consensus.raft().trigger().heartbeat().await;
        }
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
                    "no majority confirms the clock of this node, but it has to take commands again"
                );
            }
        }
    }
}

/// Whether this node leads, and its own commands wait for a comparison of the clocks.
pub(super) fn commands_wait(consensus: &Consensus) -> bool {
    consensus.leads() && !consensus.clock().is_trusted() && consensus.clock_fault().is_none()
}
