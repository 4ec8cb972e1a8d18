//! The one way by which keys and [changes](strongroom_domain::salvage) come back, wherever they were found. Both steps can be
//! repeated. Keys go first: a change may be about their machine, and a reveal marks its key as seen.

use std::ops::AddAssign;
use std::sync::Arc;

use strongroom_domain::callers::source::Source;
use strongroom_domain::computers::names::sealed_for;
use strongroom_domain::dispatch::{Action, Command, Reply};
use strongroom_domain::keys::sealer::{KeyPlace, NoSealer};
use strongroom_domain::keys::{KeyringRecord, SEALED_PER_ENTRY_MAX_BYTES};
use strongroom_domain::salvage::keys::{SalvageOutcome, SalvagedKey, missing};
use strongroom_domain::salvage::{CHANGES_PER_ENTRY_MAX, LostChange};
use strongroom_protocol::wording;
use strongroom_store::transaction::Transaction;
use strongroom_values::ids::{Identity, KeyId, LogPosition};
use strongroom_values::limits::SALVAGED_PER_ENTRY_MAX;
use strongroom_values::sealed::{package_bytes, sealed_bytes};

use crate::raft::consensus::Consensus;
use crate::raft::error::NodeError;
use crate::raft::{on_own_thread, unexpected};
use crate::seal::Keyring;

/// Most attempts at some keys, if the data key or their place changes each time.
const SEALINGS_MAX: usize = 4;

/// Who brings something back.
#[derive(Debug, Clone)]
pub(crate) enum Bringer {
    /// This node, from its own disk.
    Own,
    /// An old node, within the quota of old nodes.
    OldNode,
    /// The caller of `salvage`.
    Caller(Identity, Source),
}

/// What became of some keys or changes.
#[derive(Debug, Clone, Copy, Default)]
pub(in crate::raft) struct Tally {
    /// How many came back.
    pub returned: u64,
    /// How many the cluster lacks still.
    pub left: u64,
    /// How many changes a person must finish.
    pub open: u64,
}

impl AddAssign for Tally {
    fn add_assign(&mut self, other: Self) {
        (self.returned, self.left, self.open) =
            (self.returned + other.returned, self.left + other.left, self.open + other.open);
    }
}

impl Consensus {
    /// Commits those of `keys` that the cluster lacks. They are sealed under this cluster's keyring, or one of `keyrings`.
    /// Their `needs` go first, and a key whose need is refused is left.
    pub(in crate::raft) async fn merge_keys(
        &self,
        (mut keys, needs): (Vec<SalvagedKey>, &[LostChange]),
        keyrings: &[KeyringRecord],
        bringer: &Bringer,
    ) -> Result<Tally, NodeError> {
        let offered = keys.len();
        for part in needs.chunks(CHANGES_PER_ENTRY_MAX) {
            for (need, outcome) in part.iter().zip(self.merge_changes(part, bringer).await?) {
                if let SalvageOutcome::Refused(refusal) = outcome {
                    tracing::error!(key_id = %need.change, %refusal, "the cluster refuses a lost key's need for approval");
                    keys.retain(|found| !need.is_need_of(&found.key));
                }
            }
        }
        let held_back = (offered - keys.len()) as u64;
        let (keys, mut tally) = (Arc::new(keys), Tally::default());
        for _ in 0..SEALINGS_MAX {
            let (consensus, keys, keyrings) = (self.clone(), keys.clone(), keyrings.to_vec());
            let (sealed, unopened) = on_own_thread(move || consensus.seal_missing(&keys, &keyrings)).await?;
            let mut must_repeat = false;
            tally.left = held_back + unopened;
            for part in in_entries(sealed) {
                let ids: Vec<KeyId> = part.iter().map(|salvaged| salvaged.key.id).collect();
                let action = if matches!(bringer, Bringer::OldNode) {
                    Action::HandedOverKeys(part)
                } else {
                    Action::Salvage(part)
                };
                let outcomes = match self.commit_as(bringer, action).await? {
                    Reply::Salvaged(outcomes) => outcomes,
                    Reply::OldDataKey { .. } => vec![SalvageOutcome::Differs],
                    other => return Err(unexpected(other)),
                };
                for (key_id, outcome) in ids.into_iter().zip(outcomes) {
                    match outcome {
                        SalvageOutcome::Kept => tally.returned += 1,
                        SalvageOutcome::KnownBefore => {}
                        SalvageOutcome::Differs => must_repeat = true,
                        SalvageOutcome::Refused(refusal) => {
                            let refusal = wording::message(&refusal);
                            tracing::error!(%key_id, %refusal, "the cluster refuses a key that it had lost");
                            tally.left += 1;
                        }
                    }
                }
            }
            if !must_repeat {
                return Ok(tally);
            }
        }
        Err(NodeError::Overloaded {
            what: "retries of a salvage that other changes keep interrupting",
            limit: SEALINGS_MAX,
        })
    }

    /// Seals those of `keys` that the cluster lacks for their places in it. Also returns how many of them do not open.
    fn seal_missing(
        &self,
        keys: &[SalvagedKey],
        keyrings: &[KeyringRecord],
    ) -> Result<(Vec<SalvagedKey>, u64), NodeError> {
        let (view, mut lacking) = (self.view()?, Vec::new());
        for found @ SalvagedKey { key, .. } in keys {
            if let Some(key_id) =
                missing(&view, key.id, &key.fingerprint, package_bytes(&key.sealed_package))?
            {
                lacking.push((
                    found,
                    KeyPlace { key_id, machine: sealed_for(&view, &key.machine, "")?, ..key.place() },
                ));
            }
        }
        let own = self.keyring_in(&view)?;
        drop(view);
        let keyrings = keyrings.iter().rev().filter(|_| !lacking.is_empty());
        let others = keyrings.filter_map(|record| self.keyring_cache().open_another(record).ok());
        let others: Vec<Keyring> = others.filter(|other| other.mark() == own.mark()).collect();
        let (mut sealed, mut unopened) = (Vec::new(), 0);
        for (SalvagedKey { key, history, .. }, place) in lacking {
            let opened = others.iter().chain([&*own]).find_map(|old| own.seal_for(old, key, &place).ok());
            let Some(resealed) = opened else {
                tracing::error!(key_id = %key.id, machine = %key.machine, "a lost key does not open");
                unopened += 1;
                continue;
            };
            sealed.push(SalvagedKey {
                instead_of: (place.key_id != key.id).then_some(key.id),
                key: key.moved(place, resealed),
                history: *history,
                // Those users would get the other keys of the machine.
                seen: Vec::new(),
            });
        }
        Ok((sealed, unopened))
    }

    /// As [`Consensus::merge_changes`], for any number of changes. It logs those that are left or open.
    pub(in crate::raft) async fn merge_all_changes(
        &self,
        changes: &[LostChange],
        bringer: &Bringer,
    ) -> Result<Tally, NodeError> {
        let mut tally = Tally::default();
        for part in changes.chunks(CHANGES_PER_ENTRY_MAX) {
            for (LostChange { change, .. }, outcome) in
                part.iter().zip(self.merge_changes(part, bringer).await?)
            {
                let (kind, about) = (change.kind(), change.to_string());
                match outcome {
                    SalvageOutcome::Kept => tally.returned += 1,
                    SalvageOutcome::KnownBefore => {}
                    SalvageOutcome::Differs => {
                        let to_do = wording::with_quoted_commands(&change.advice());
                        tracing::error!(kind, about, to_do, "a lost change needs a person");
                        tally.open += 1;
                    }
                    SalvageOutcome::Refused(refusal) => {
                        let refusal = wording::message(&refusal);
                        tracing::error!(kind, about, %refusal, "the cluster refuses a change that it had lost");
                        tally.left += 1;
                    }
                }
            }
        }
        Ok(tally)
    }

    /// The outcomes that `changes` would have. It changes nothing.
    pub(crate) async fn try_changes(
        &self,
        changes: &[LostChange],
        bringer: &Bringer,
    ) -> Result<Vec<SalvageOutcome>, NodeError> {
        let mut outcomes = self.try_in_apply(changes, bringer).await?;
        for (lost, outcome) in changes.iter().zip(&mut outcomes).filter(|(_, outcome)| is_lacking(outcome)) {
            if let Some(of_node) = self.try_as_node(&lost.change)? {
                *outcome = of_node;
            }
        }
        Ok(outcomes)
    }

    async fn try_in_apply(
        &self,
        changes: &[LostChange],
        bringer: &Bringer,
    ) -> Result<Vec<SalvageOutcome>, NodeError> {
        let (consensus, command) =
            (self.clone(), self.command_as(bringer, action_for(changes.iter(), bringer)));
        on_own_thread(move || {
            let view = consensus.view()?;
            let last = view.position().unwrap_or_default();
            let (mut trial, next) = (Transaction::over(view), LogPosition { index: last.index + 1, ..last });
            match command.apply(&mut trial, next, &NoSealer)?.reply {
                Reply::Salvaged(outcomes) => Ok(outcomes),
                other => Err(unexpected(other)),
            }
        })
        .await
    }

    /// Commits those of `changes` that the cluster lacks, and returns the outcome of each. Most are known, and take no entry.
    pub(crate) async fn merge_changes(
        &self,
        changes: &[LostChange],
        bringer: &Bringer,
    ) -> Result<Vec<SalvageOutcome>, NodeError> {
        let mut outcomes = self.try_in_apply(changes, bringer).await?;
        let mut due = Vec::new();
        for (lost, outcome) in changes.iter().zip(&mut outcomes).filter(|(_, outcome)| is_lacking(outcome)) {
            if let Some(done) = self.do_as_node(&lost.change, bringer).await? {
                *outcome = done;
            } else {
                due.push((lost, outcome));
            }
        }
        if !due.is_empty() {
            match self.commit_as(bringer, action_for(due.iter().map(|(lost, _)| *lost), bringer)).await? {
                Reply::Salvaged(real) => {
                    due.into_iter().zip(real).for_each(|((_, tried), real)| *tried = real)
                }
                other => return Err(unexpected(other)),
            }
        }
        Ok(outcomes)
    }

    fn command_as(&self, bringer: &Bringer, action: Action) -> Command {
        match bringer.clone() {
            Bringer::Caller(by, source) => Command { by, source, ..self.own_command(action) },
            Bringer::Own | Bringer::OldNode => self.own_command(action),
        }
    }

    pub(super) async fn commit_as(&self, bringer: &Bringer, action: Action) -> Result<Reply, NodeError> {
        let committed = self.propose(&self.command_as(bringer, action)).await?;
        // The next comparison must find this in the replica.
        self.wait_applied(committed.position.index).await?;
        Ok(committed.reply)
    }
}

fn is_lacking(outcome: &SalvageOutcome) -> bool {
    matches!(outcome, SalvageOutcome::Kept | SalvageOutcome::Differs)
}

fn action_for<'a>(changes: impl Iterator<Item = &'a LostChange>, bringer: &Bringer) -> Action {
    let changes = changes.map(LostChange::for_apply).collect();
    Action::SalvageChanges { changes, is_handed_over: matches!(bringer, Bringer::OldNode) }
}

/// Splits `keys` into parts that each fit into one entry.
pub(in crate::raft) fn in_entries(keys: Vec<SalvagedKey>) -> Vec<Vec<SalvagedKey>> {
    let (mut parts, mut bytes) = (Vec::<Vec<SalvagedKey>>::new(), 0);
    for found in keys {
        let size = sealed_bytes(&found.key.sealed, &found.key.sealed_package);
        bytes += size;
        match parts.last_mut() {
            Some(last) if last.len() < SALVAGED_PER_ENTRY_MAX && bytes <= SEALED_PER_ENTRY_MAX_BYTES => {
                last.push(found);
            }
            _ => {
                parts.push(vec![found]);
                bytes = size;
            }
        }
    }
    parts
}

#[cfg(test)]
mod tests {
    use strongroom_client::Deposit;
    use strongroom_domain::computers;
    use strongroom_domain::keys::KeyRecord;
    use strongroom_domain::keys::past::KeyPast;
    use strongroom_domain::salvage::keys::salvaged;
    use strongroom_domain::salvage::{CHANGE_MAX_BYTES, Change};
    use strongroom_values::secrets::SecretKind;

    use super::*;
    use crate::server::in_process::{Fixture, until};

    #[tokio::test(flavor = "multi_thread", worker_threads = 2)]
    async fn a_key_stays_behind_while_its_need_for_approval_is_refused() {
        let fixture = Fixture::new(1);
        fixture.initialize(1).await;
        let running = fixture.serve(1).await;
        let node = &running.node;
        until("the node leads", || node.leader_in_contact() == Some(1)).await;
        let deposit = Deposit {
            machine: "PC-1".parse().unwrap(),
            volume: "C:".parse().unwrap(),
            kind: SecretKind::Generic,
            key_id: None,
            secret: "not shown".to_owned().into(),
            package: None,
            user: None,
            pending: false,
        };
        let stored = fixture.client("importer", &[1]).escrow(&deposit).await.unwrap().key_id;
        let (view, key_id) = (node.view().unwrap(), KeyId(uuid::Uuid::max()));
        let (keyring, key) =
            (node.keyring_in(&view).unwrap(), computers::key(&view, stored).unwrap().unwrap());
        let sealed = keyring.seal_for(&keyring, &key, &KeyPlace { key_id, ..key.place() }).unwrap().sealed;
        let fingerprint = key.fingerprint;
        let lost = salvaged(&view, KeyRecord { id: key_id, sealed, ..key }).unwrap();
        drop(view);

        for (pattern, is_kept) in [("x".repeat(CHANGE_MAX_BYTES), false), ("pc-*".to_owned(), true)] {
            let past = KeyPast { patterns: vec![pattern], ..KeyPast::default() };
            let change = Change::KeyGuarded { key_id, fingerprint, past };
            let needs =
                [LostChange { origin: None, at: lost.key.escrowed_at, by: None, change, first_seen: None }];
            let tally = node.merge_keys((vec![lost.clone()], &needs), &[], &Bringer::Own).await.unwrap();
            let has_key = computers::key(&node.view().unwrap(), key_id).unwrap().is_some();
            assert_eq!((has_key, tally.left), (is_kept, u64::from(!is_kept)));
        }
        running.stop().await;
    }
}
