//! A node's handling of lost log entries and diverged histories. It stands in for the code in `replication::disk_loss`, which
//! is bound to `raft::Node`. The decisions are still made by the product: its watermarks and marker files
//! ([`Storage::open`]), its rule for when a node may vote, and [`contradicts`].

use std::sync::Arc;
use std::time::Duration;

use openraft::AsyncRuntime as _;
use openraft::async_runtime::WatchReceiver as _;
use openraft::raft::{AppendEntriesRequest, VoteRequest};
use strongroom_domain::dispatch::Action;
use strongroom_domain::state::features::FeatureLevel;
use strongroom_replication::disk_loss::fork::{confirms, contradicts, follows_another, leads};
use strongroom_replication::disk_loss::recovering::VotingState;
use strongroom_replication::storage::log_store::{log_id, position};
use strongroom_replication::types::{LogId, Vote};
use strongroom_store::other_history::OtherHistory;
use strongroom_store::watermark::{LogWatermark, Shortfall};
use strongroom_values::ids::{LogPosition, NodeId};

use crate::host::{DatabaseFate, ELECTION_MAX_MS, Life};
use crate::runtime::SimRuntime;
use crate::types::Simulated;
use crate::world::World;

/// The pause between two requests for a recovery entry.
const RETRY: Duration = Duration::from_millis(200);
/// The timeout of such a request.
const PATIENCE: Duration = Duration::from_secs(2);

impl Life {
    /// What openraft gets to see of `request`, from a leader that knows this node to have acknowledged `known`.
    pub fn admit(
        self: &Arc<Self>,
        mut request: AppendEntriesRequest<Simulated>,
        known: Option<LogWatermark>,
    ) -> Option<AppendEntriesRequest<Simulated>> {
        if !self.admits(&request, known) {
            return None;
        }
        let disk = self.host.disk();
        let log = disk.written();
        let sent = request.prev_log_id.iter().chain(request.entries.iter().map(|entry| &entry.log_id));
        let committed = log.committed.max(log.purged).as_ref().map(position);
        let is_confirmed =
            confirms(committed, sent.map(position), |position| Ok(log.holds(log_id(position))));
        request.leader_commit = request.leader_commit.filter(|_| is_confirmed.expect("it is in memory"));
        Some(request)
    }

    fn admits(
        self: &Arc<Self>,
        request: &AppendEntriesRequest<Simulated>,
        known: Option<LogWatermark>,
    ) -> bool {
        let term = request.vote.leader_id.term;
        if !self.voting_state().follows(term) {
            return false;
        }
        let found = self.host.disk().written().watermark();
        let known = known.filter(|_| self.voting_state().votes());
        if let Some(promised) = known.filter(|known| found < *known) {
            self.start_recovering(Shortfall { promised, found, has_followed: false, is_forked: false });
            return false;
        }
        let entries = request.entries.iter().map(|entry| &entry.log_id);
        let named = request.leader_commit.iter().chain(&request.prev_log_id).chain(entries);
        let shares_history = self.shares_history(&request.vote, named);
        if shares_history {
            self.begins_new_term();
        }
        shares_history
    }

    /// Whether the entries that `leader` names are not others than it knows to be committed, and it is the only leader of its term.
    pub fn shares_history<'a>(
        self: &Arc<Self>,
        leader: &Vote,
        named: impl IntoIterator<Item = &'a LogId>,
    ) -> bool {
        let (found, is_forked) = {
            let disk = self.host.disk();
            let log = disk.written();
            let holds = |position: LogPosition| Ok(log.holds(log_id(position)));
            let committed = log.committed.max(log.purged).as_ref().map(position);
            let is_forked = contradicts(committed, named.into_iter().map(position), holds);
            let follows_another = log.vote.as_ref().is_some_and(|vote| follows_another(vote, leader))
                && !self.raft().is_some_and(|raft| leads(&raft.metrics().borrow_watched(), ELECTION_MAX_MS));
            (log.watermark(), follows_another || is_forked.expect("it is in memory"))
        };
        let other = OtherHistory { leader: leader.leader_id.voted_for, term: leader.leader_id.term };
        if found.term > other.term {
            return true;
        }
        let is_noted = self.other_history() == Some(other);
        if is_forked
            && !is_noted
            && let Ok(storage) = self.storage()
        {
            self.world.count("histories that parted");
            let is_first = storage.other_history.current().is_none();
            storage.other_history.set(other).expect("it is noted");
            if is_first {
                self.clone().reunite();
            }
        }
        !is_forked && !is_noted
    }

    fn other_history(&self) -> Option<OtherHistory> {
        self.storage().ok()?.other_history.current()
    }

    /// Whether it considers the candidate of `request`.
    pub fn may_vote_for(&self, request: &VoteRequest<Simulated>) -> bool {
        let term_of = |last: Option<LogId>| last.as_ref().map_or(0, |last| position(last).term);
        let (candidate, last_term) = (request.vote.leader_id.voted_for, term_of(request.last_log_id));
        let own_last_term = term_of(self.host.disk().written().last());
        self.voting_state().votes()
            && !self
                .other_history()
                .is_some_and(|other| other.is_that_of(candidate, last_term, own_last_term))
    }

    /// Gives way to the other history once that commits without it, or forgets it once its own has a leader. The product
    /// fetches a snapshot before it gives way. Here the node starts empty.
    pub fn reunite(self: Arc<Self>) {
        SimRuntime::spawn(async move {
            while let Some(other) = self.other_history().filter(|_| self.is_on()) {
                let is_current = self.host.disk().written().watermark().term <= other.term;
                let entry = if is_current { self.request_entry_of(other.leader).await } else { None };
                let (Some(raft), Ok(storage)) = (self.raft(), self.storage()) else { return };
                if entry.is_some_and(|entry| entry.term == other.term) {
                    return self.set_aside();
                }
                let metrics = raft.metrics().borrow_watched().clone();
                let has_leader = metrics.current_leader.is_some() && metrics.current_term > other.term;
                if has_leader && storage.other_history.current() == Some(other) {
                    self.world.count("histories that prevailed");
                    return storage.other_history.lift().expect("it is lifted");
                }
                drop((raft, storage));
                SimRuntime::sleep(RETRY).await;
            }
        });
    }

    /// Sets its state aside, to follow the others and give back what they lack.
    pub fn set_aside(self: &Arc<Self>) {
        let found = self.host.disk().written().watermark();
        self.start_recovering(Shortfall { promised: found, found, has_followed: true, is_forked: true });
        // Its service starts it again.
        let (world, host) = (self.world.clone(), self.host.clone());
        SimRuntime::spawn(async move {
            let written = host.disk().unsynced();
            host.crash(&world, written, DatabaseFate::Kept);
            host.start(&world).await;
        });
    }

    fn start_recovering(self: &Arc<Self>, shortfall: Shortfall) {
        let Ok(storage) = self.storage() else { return };
        self.world.event(|| format!("{} is in doubt: {shortfall}", self.host.id));
        storage.doubt.set(shortfall).expect("it is noted");
        drop(storage);
        self.set_voting_state(VotingState::None);
        if !shortfall.is_forked {
            self.clone().come_back();
        }
    }

    /// Drives a recovering node until it may vote again.
    pub fn come_back(self: Arc<Self>) {
        SimRuntime::spawn(async move {
            while self.is_on() && self.voting_state() != VotingState::Full {
                if self.voting_state() == VotingState::None {
                    if let Some(entry) = self.request_recovery_entry().await.filter(|_| self.is_on()) {
                        let Ok(storage) = self.storage() else { return };
                        let lack = storage.doubt.current().expect("it is in doubt");
                        storage.doubt.set(Shortfall { has_followed: true, ..lack }).expect("it is noted");
                        self.set_voting_state(VotingState::Readmitted(entry));
                    }
                } else {
                    let last = self.host.disk().durable().last();
                    if last.is_some_and(|last| self.voting_state().is_made_good_by(position(&last))) {
                        let Ok(storage) = self.storage() else { return };
                        storage.doubt.lift().expect("it is lifted");
                        self.world.count("nodes filled again");
                        self.set_voting_state(VotingState::Full);
                    }
                }
                SimRuntime::sleep(RETRY).await;
            }
        });
    }

    /// The entry that a leader has committed for it.
    async fn request_recovery_entry(&self) -> Option<LogPosition> {
        let id = self.host.id;
        let others: Vec<NodeId> = self.world.in_use().iter().map(|host| host.id).collect();
        for other in others.into_iter().filter(|other| *other != id) {
            if let Some(entry) = self.request_entry_of(other).await {
                return Some(entry);
            }
        }
        None
    }

    async fn request_entry_of(&self, other: NodeId) -> Option<LogPosition> {
        let id = self.host.id;
        let raise = Action::RaiseFeatureLevel(FeatureLevel::FIRST);
        let (world, command) = (self.world.clone(), self.own_command(raise));
        let call = self.world.call(self, other, "readmit", move |raft| {
            let (world, command) = (world.clone(), command.clone());
            async move {
                let written = world.commit(&raft, &command).await.ok()?;
                drop(raft.trigger().allow_next_revert(&id, true).await);
                Some(written.position)
            }
        });
        SimRuntime::timeout(PATIENCE, call).await.ok()?.ok()?
    }
}

impl World {
    /// Whether node `to` considers the candidate of `request`.
    pub fn votes(self: &Arc<Self>, to: NodeId, request: &VoteRequest<Simulated>) -> bool {
        self.life_of(to).is_some_and(|life| life.may_vote_for(request))
    }

    /// Whether every node has all that it ever acknowledged, as far as is known.
    pub fn is_whole(self: &Arc<Self>) -> bool {
        self.in_use().iter().all(|host| host.is_whole())
    }
}
