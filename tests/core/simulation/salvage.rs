//! A node's handling of keys that the cluster has lost. It stands in for `raft::salvage`. The product still
//! decides which old states exist ([`Replaced`]) and which of their keys are [`missing`].

use std::io;
use std::sync::Arc;
use std::time::Duration;

use openraft::AsyncRuntime as _;
use strongroom_domain::dispatch::{Action, Reply};
use strongroom_domain::keys::KeyRecord;
use strongroom_domain::salvage::keys::{SalvageOutcome, SalvagedKey, missing};
use strongroom_domain::{cluster, computers};
use strongroom_replication::disk_loss::recovering::VotingState;
use strongroom_store::replaced::Replaced;
use strongroom_values::limits::SALVAGED_PER_ENTRY_MAX;
use strongroom_values::sealed::package_bytes;

use crate::host::Life;
use crate::runtime::SimRuntime;

/// Between two looks at whether there is something to give back.
const LOOK_EVERY: Duration = Duration::from_millis(300);

impl Life {
    /// Gives back what it finds. Ends with the life.
    pub fn watch_salvage(self: Arc<Self>) {
        SimRuntime::spawn(async move {
            while self.is_on() {
                SimRuntime::sleep(LOOK_EVERY).await;
                let states = self.replaced().unwrap_or_default();
                if let Some(state) = states.first().filter(|_| self.voting_state() == VotingState::Full) {
                    self.give_back(state).await;
                }
            }
        });
    }

    /// Offers what the cluster lacks of an old state, and removes that once there is nothing.
    async fn give_back(&self, state: &Replaced) -> Option<()> {
        let keys = keys_of(state).expect("it opens");
        // So that what was committed so far is known here.
        if let Some(first) = keys.first() {
            self.world.quorum_read(self.host.id, first.id).await?;
        }
        let lacking = self.lacking(keys).ok()?;
        if lacking.is_empty() {
            state.remove().expect("it is removed");
            return Some(());
        }
        for keys in lacking.chunks(SALVAGED_PER_ENTRY_MAX) {
            let command = self.own_command(Action::Salvage(keys.to_vec()));
            let Reply::Salvaged(outcomes) = self.world.propose(self.host.id, &command).await?.reply else {
                self.world.fail("keys are not taken back".to_owned());
                return None;
            };
            for outcome in outcomes {
                match outcome {
                    SalvageOutcome::Kept => self.world.count("keys given back"),
                    SalvageOutcome::KnownBefore => {}
                    other => self.world.fail(format!("a key is not taken back: {other:?}")),
                }
            }
        }
        Some(())
    }

    fn lacking(&self, keys: Vec<KeyRecord>) -> io::Result<Vec<SalvagedKey>> {
        let view = self.storage()?.state_store.view().expect("it is open");
        let current = cluster::keyring(&view).expect("read").map_or(1, |keyring| keyring.current_key_version);
        let salvaged = keys.into_iter().filter_map(|mut key| {
            let package_bytes = package_bytes(&key.sealed_package);
            let id = missing(&view, key.id, &key.fingerprint, package_bytes).expect("read")?;
            key.sealed.key_version = current;
            let instead_of = (id != key.id).then_some(key.id);
            Some(SalvagedKey { key: KeyRecord { id, ..key }, history: None, seen: Vec::new(), instead_of })
        });
        Ok(salvaged.collect())
    }
}

/// All keys of a state that was replaced.
///
/// # Errors
/// It does not open.
pub fn keys_of(state: &Replaced) -> io::Result<Vec<KeyRecord>> {
    let view = state.view()?.0;
    Ok(computers::keys_after(&view, None, usize::MAX).expect("read"))
}
