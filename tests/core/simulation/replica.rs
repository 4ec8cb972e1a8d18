//! The openraft state machine of a simulated node. It is the product's own, with its store in a real temporary
//! directory.
//!
//! The store's threads do not know simulated time. They are awaited within one step, so their work takes no simulated
//! time. They also start no work by themselves (see [`opening`](crate::opening)), so the seed decides what is in the
//! database at a crash. The durations of applying and of snapshots are drawn from the seed.

use std::io;
use std::sync::Arc;

use futures_util::{Stream, StreamExt};
use openraft::AsyncRuntime as _;
use openraft::OptionalSend;
use openraft::alias::{SnapshotMetaOf, SnapshotOf, StoredMembershipOf};
use openraft::storage::{EntryResponder, RaftSnapshotBuilder, RaftStateMachine};
use strongroom_replication::storage::log_store::{payload_of, position};
use strongroom_replication::storage::state_machine::StateMachine;
use strongroom_replication::types::{LogId, TypeConfig};
use strongroom_store::snapshot::SnapshotFile;

use crate::host::Life;
use crate::mutation::Mutation;
use crate::runtime::SimRuntime;
use crate::types::{Entry, Simulated};

/// The state of one life of a node.
#[derive(Clone)]
pub struct Replica {
    life: Arc<Life>,
}

impl Replica {
    pub fn new(life: Arc<Life>) -> Self {
        Self { life }
    }

    fn real(&self) -> io::Result<StateMachine> {
        Ok(self.life.storage()?.state_machine())
    }

    fn apply_one(&self, entry: &Entry) -> io::Result<()> {
        let storage = self.life.storage()?;
        let world = &self.life.world;
        storage.state_store.apply(position(&entry.log_id), payload_of(entry)).inspect_err(|error| {
            world.fail(format!("node {} cannot apply {}: {error}", self.life.host.id, entry.log_id));
        })?;
        let digest = storage.state_store.digest();
        world.event(|| format!("{} applies {} -> {digest:?}", self.life.host.id, entry.log_id));
        world.ledger().applied(self.life.host.id, entry, digest);
        Ok(())
    }
}

impl RaftStateMachine<Simulated> for Replica {
    type SnapshotData = SnapshotFile;
    type SnapshotBuilder = Self;

    async fn applied_state(&mut self) -> io::Result<(Option<LogId>, StoredMembershipOf<Simulated>)> {
        let mut real = self.real()?;
        self.life.world.outside(RaftStateMachine::<TypeConfig>::applied_state(&mut real))
    }

    async fn apply<S>(&mut self, mut entries: S) -> io::Result<()>
    where
        S: Stream<Item = io::Result<EntryResponder<Simulated>>> + Unpin + OptionalSend,
    {
        while let Some(next) = entries.next().await {
            let (entry, caller) = next?;
            if let Some(pause) = self.life.world.apply_pauses() {
                SimRuntime::sleep(pause).await;
            }
            self.apply_one(&entry)?;
            if let Some(caller) = caller {
                caller.send(());
            }
        }
        Ok(())
    }

    async fn try_create_snapshot_builder(&mut self, _force: bool) -> Option<Self> {
        Some(self.clone())
    }

    async fn get_snapshot_builder(&mut self) -> Self {
        self.clone()
    }

    async fn install_snapshot(
        &mut self,
        meta: &SnapshotMetaOf<Simulated>,
        snapshot: SnapshotFile,
    ) -> io::Result<()> {
        SimRuntime::sleep(self.life.world.snapshot_takes()).await;
        let (mut real, world, id) = (self.real()?, &self.life.world, self.life.host.id);
        world.event(|| format!("{id} installs {meta}"));
        if world.is_mutated(Mutation::InstallNothing) {
            return Ok(());
        }
        world.outside(RaftStateMachine::<TypeConfig>::install_snapshot(&mut real, meta, snapshot))?;
        world.count("snapshots installed");
        world.ledger().stands(id, self.life.storage()?.state_store.digest());
        Ok(())
    }

    async fn get_current_snapshot(&mut self) -> io::Result<Option<SnapshotOf<Simulated, SnapshotFile>>> {
        let mut real = self.real()?;
        self.life.world.outside(RaftStateMachine::<TypeConfig>::get_current_snapshot(&mut real))
    }
}

impl RaftSnapshotBuilder<Simulated> for Replica {
    type SnapshotData = SnapshotFile;

    async fn build_snapshot(&mut self) -> io::Result<SnapshotOf<Simulated, SnapshotFile>> {
        SimRuntime::sleep(self.life.world.snapshot_takes()).await;
        let world = &self.life.world;
        let snapshot = {
            // Not over the pause that follows: a crash must find the database free.
            let mut real = self.real()?;
            world.outside(async {
                let mut builder = RaftStateMachine::<TypeConfig>::get_snapshot_builder(&mut real).await;
                RaftSnapshotBuilder::<TypeConfig>::build_snapshot(&mut builder).await
            })?
        };
        world.event(|| format!("{} has snapshot {}", self.life.host.id, snapshot.meta));
        world.count("snapshots taken");
        // It has taken its time to be written: what was applied meanwhile is not in it.
        SimRuntime::sleep(world.snapshot_takes()).await;
        self.life.check()?;
        Ok(snapshot)
    }
}
