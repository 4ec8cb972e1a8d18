//! The leader's side of a write. The product orders the decisions ([`Sequencer`]) and makes them ([`decide`]). Only the
//! entries that are not applied yet come from the simulated log.

use std::sync::Arc;

use openraft::AsyncRuntime as _;
use strongroom_domain::dispatch::{Answer, Command};
use strongroom_node::raft::Committed;
use strongroom_node::raft::consensus::decide::decide;
use strongroom_replication::sequencer::{Draft, WriteError};
use strongroom_replication::storage::log_store::{payload_of, position};
use strongroom_store::format::Payload;
use strongroom_values::ids::LogPosition;

use crate::host::Life;
use crate::mutation::Mutation;
use crate::runtime::SimRuntime;
use crate::types::Raft;
use crate::world::World;

/// Far fewer than in the product, so that decisions also wait for the state.
const PENDING_ENTRIES_MAX: usize = 3;

impl World {
    /// Commits `command` at the node whose consensus core is `raft`.
    pub async fn commit(self: &Arc<Self>, raft: &Raft, command: &Command) -> Result<Committed, WriteError> {
        let life = self.life_of(*raft.node_id()).ok_or(WriteError::NotLeader(None))?;
        let committed = life.sequencer.commit(raft, |last| life.draft(command, last)).await;
        if committed == Err(WriteError::Discarded) {
            self.count("decisions discarded");
        }
        committed.map(Committed::from)
    }
}

impl Life {
    async fn draft(&self, command: &Command, last: LogPosition) -> Result<Draft<Answer>, WriteError> {
        let draft = self.decide_after(command, last).ok_or(WriteError::NotLeader(None))?;
        // Meanwhile the members may change, or another node may take over.
        if let Some(pause) = self.world.apply_pauses() {
            SimRuntime::sleep(pause).await;
        }
        Ok(draft)
    }

    fn decide_after(&self, command: &Command, last: LogPosition) -> Option<Draft<Answer>> {
        let view = self.storage().ok()?.state_store.view().expect("it is open");
        let next = view.position().map_or(0, |applied| applied.index + 1);
        let mut pending = {
            let disk = self.host.disk();
            let entries = disk.written().entries.range(next..).take_while(|(index, _)| **index <= last.index);
            Vec::from_iter(entries.map(|(_, entry)| (position(&entry.log_id), payload_of(entry))))
        };
        if pending.len() > PENDING_ENTRIES_MAX {
            self.world.count("decisions that waited");
            return Some(Draft::Behind);
        }
        if pending.iter().any(|(_, payload)| matches!(payload, Payload::Decision(_))) {
            self.world.count("decisions on entries in flight");
        }
        if self.world.is_mutated(Mutation::IgnoreEntriesInFlight) {
            pending.iter_mut().for_each(|(_, payload)| *payload = Payload::Blank);
        }
        let view = view.after(pending).ok().filter(|view| view.position() == Some(last))?;
        let next = LogPosition { index: last.index + 1, ..last };
        let (decision, mut answers) = decide(&view, next, &[command]).expect("the state is readable");
        let answer = answers.remove(0);
        self.world.ledger().decided(next, &decision, command, &answer);
        Some(Draft::Decided(decision, answer))
    }
}
