//! Decides reveals and their approvals while there is no quorum, and records them in the audit
//! trail once there is one.
//!
//! A decision is written to this node's journal, and copied to every peer that can be reached. Under a
//! leader, the node proposes its entries to the cluster.
//!
//! # After a crash
//!
//! | last step before the crash | what happens to the reveal |
//! |---|---|
//! | the entry is in the journal | it is recorded, even if its key was not shown: a retry finds it |
//! | a peer has a copy | the same; the peer records it if this node never returns |
//! | the entry was proposed | it is proposed again, without effect: apply knows its hash |
//! | the entry is applied here | it is dropped from the journal, at the latest after the restart |
//!
//! # When an entry is dropped
//!
//! An entry is dropped only when this node's replica has the record of that very entry. A record of another
//! entry with the same number does not count. Such a record shows that the disk was put back to an older
//! copy. The node then begins a new journal as soon as no entry waits in the old one, and `status` says so.
//!
//! A removed node can neither propose nor apply entries. Each time it starts, it sends the members its own
//! entries and those that other nodes sent it, and they record them. A quarantined node also sends its
//! entries to the members: it may take long to be repaired, or be removed before.

mod decide;
mod handover_quota;
mod many;

use std::borrow::Borrow;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;

use futures_util::future::join_all;
use strongroom_domain::approvals::reveal::Approval;
use strongroom_domain::cluster;
use strongroom_domain::dispatch::{Action, Reply};
pub use strongroom_domain::reveals::journal::degraded::DegradedOutcome;
use strongroom_domain::reveals::journal::many::HeldLists;
use strongroom_domain::reveals::journal::{self, JournalEntry, reconcile};
use strongroom_duties::Next;
use strongroom_protocol::proto::peer::KeepJournalRequest;
use strongroom_store::format;
use strongroom_util::task::spawn_blocking;
use strongroom_values::ids::{Invalid, NodeId, RequestId};
use tokio::time::{Instant, timeout};

use self::handover_quota::HandoverQuota;
use crate::disk::journal::{Journal, JournalStats};
use crate::raft::consensus::Consensus;
use crate::raft::error::NodeError;
use crate::raft::{now, unexpected};

/// Longest that a reveal waits for peers to store its entry. A client waits about three seconds for a node,
/// and most of that was spent on waiting for a quorum.
const COPY_TIMEOUT: Duration = Duration::from_millis(500);
/// Between two attempts to record the entries that wait in the journal.
const RECONCILE_EVERY: Duration = Duration::from_millis(500);
/// Most entries that are sent in one request. An attempt proposes at most as many of this node's own
/// entries, and as many of others.
const BATCH_MAX: usize = 256;
/// The pause before a refused entry is proposed again. Only an upgrade can change the answer.
const REFUSED_RETRY_AFTER: Duration = Duration::from_secs(10);
/// How long a node leaves the entries of another member to that member, once there is a leader.
const PEER_ENTRIES_DELAY: Duration = Duration::from_secs(10);

/// Decides reveals and approvals without a quorum. Clones share the journal.
#[derive(Clone)]
pub struct DegradedReveals {
    consensus: Consensus,
    journal: Journal,
    quota: Arc<Mutex<HandoverQuota>>,
    /// Locked after the journal, never before.
    lists: Arc<Mutex<HeldLists>>,
    line: Arc<decide::Line>,
}

impl DegradedReveals {
    pub(super) fn start(consensus: &Consensus, journal: Journal) -> Self {
        let reveals = Self {
            consensus: consensus.clone(),
            journal,
            quota: Arc::default(),
            lists: Arc::default(),
            line: Arc::default(),
        };
        let mut reconciler = JournalReconciler::new(reveals.clone());
        let mut schedule = consensus.on_change(RECONCILE_EVERY);
        consensus
            .duties()
            .start("journal", async move { while schedule.run(reconciler.run_once()).await {} });
        reveals
    }

    /// How full the journal is.
    pub fn journal_stats(&self) -> JournalStats {
        self.journal.stats()
    }

    /// The decisions in the journal of this node, in order.
    pub fn own_entries(&self) -> Vec<JournalEntry> {
        self.journal.own().to_vec()
    }

    /// Whether the request for this approval is in the journal of this node, and so was made
    /// without a quorum.
    pub fn was_asked(&self, approval: RequestId) -> bool {
        journal::approvals::asked_for(&self.journal.own(), approval).is_some()
    }

    /// The requests for approval in this node's journal that can still be approved or used; none
    /// while there is a leader.
    ///
    /// # Errors
    /// [`NodeError::Store`], [`NodeError::State`] if the replica cannot be read.
    pub fn approvals(&self) -> Result<Vec<Approval>, NodeError> {
        if self.consensus.leader_in_contact().is_some() {
            return Ok(Vec::new());
        }
        let (own, view) = (self.journal.own(), self.consensus.view()?);
        Ok(journal::approvals::open_approvals(&view, &own, now())?)
    }

    /// Stores journal entries from `sender` that are not recorded yet. They are on the disk when
    /// this returns.
    ///
    /// A member sends its own entries. A removed node also sends the entries that other nodes sent it,
    /// because those nodes may be lost.
    ///
    /// # Errors
    /// [`NodeError::Invalid`] if there are too many entries, or if the sender or a node that decided
    /// one was never a member. [`NodeError::Peer`] if an entry cannot be decoded.
    /// [`NodeError::Journal`] if the journal cannot take them.
    pub async fn keep_journal(&self, sender: NodeId, request: &KeepJournalRequest) -> Result<(), NodeError> {
        if request.entries.len() > BATCH_MAX {
            return Err(Invalid::new(
                "entries",
                format!(
                    "Another node sent more than {BATCH_MAX} audit records in one request. Check that all \
                     nodes run the same release."
                ),
            )
            .into());
        }
        let entries: Vec<JournalEntry> =
            request.entries.iter().map(|entry| format::decode(entry)).collect::<Result<_, _>>()?;
        let reveals = self.clone();
        spawn_blocking(move || reveals.store_copies(sender, entries)).await.map_err(|_| stopping())?
    }

    /// Whether this node's state proves that an entry is recorded. That of a quarantined node may be wrong, and that of a
    /// node that waits for an upgrade may not last.
    fn has_valid_state(&self) -> bool {
        self.consensus.quarantine().is_none() && !self.consensus.waiting().holds()
    }

    fn store_copies(&self, sender: NodeId, entries: Vec<JournalEntry>) -> Result<(), NodeError> {
        let view = self.consensus.view()?;
        let Some(cluster) = cluster::cluster(&view)? else {
            return Err(Invalid::new(
                "entries",
                "This node cannot store audit records for other nodes, because it has not joined a cluster \
                 yet.",
            )
            .into());
        };
        let deciders: BTreeSet<NodeId> = entries.iter().map(|entry| entry.what.source().node).collect();
        for id in deciders.iter().copied().chain([sender]) {
            if cluster::node(&view, id)?.is_none() {
                let why = format!(
                    "The audit records are refused, because node {id} was never a member of this cluster. \
                     Check which cluster the sending node belongs to."
                );
                return Err(Invalid::new("entries", why).into());
            }
        }
        let is_member = self.consensus.is_member(sender);
        // Present members send their own entries. So a removed node may send those of other
        // removed nodes only.
        if !is_member {
            for id in deciders.into_iter().filter(|id| *id != sender) {
                if !cluster::has_departed(&view, id)? {
                    let why = format!(
                        "A removed node may not send the audit records of node {id}, which is still a \
                         member and sends them itself."
                    );
                    return Err(Invalid::new("entries", why).into());
                }
            }
        }
        let mut waiting = Vec::new();
        for entry in entries {
            let is_recorded = self.has_valid_state() && journal::reconciled(&view, &entry)?.is_some();
            match reconcile::check(&entry, &cluster.name) {
                Ok(()) if is_recorded => {}
                Ok(()) => waiting.push(entry),
                // Apply would refuse the entry each time, so it would wait for ever.
                Err(error) => {
                    tracing::warn!(sender, entry = %entry.place, %error, "an entry of a journal is not kept");
                }
            }
        }
        drop(view);
        let now = Instant::now();
        let quota = || self.quota.lock().unwrap_or_else(PoisonError::into_inner);
        if !is_member {
            quota().check(sender, now)?;
        }
        let new = self.journal.keep(sender, waiting)?;
        self.consensus.wake_duties();
        if !is_member {
            quota().count(sender, new, now);
        }
        Ok(())
    }

    /// Sends `entries` to every other registered node that lacks them, and adds the entries that
    /// each one stored to `copies`.
    async fn copy_to_peers<E: Borrow<JournalEntry>>(&self, entries: &[E], copies: &mut PeerCopies) {
        let others = match self.consensus.registered_others() {
            Ok(others) => others,
            Err(error) => return tracing::warn!(%error, "cannot read the other nodes from the replica"),
        };
        let requests = others.into_iter().map(|(id, mut peer)| {
            let stored = copies.get(&id);
            let lacking = entries.iter().map(Borrow::borrow);
            let lacking = lacking.map(|entry: &JournalEntry| (entry.hash(), entry));
            let lacking = lacking.filter(|(hash, _)| stored.is_none_or(|stored| !stored.contains(hash)));
            let (hashes, entries): (Vec<_>, Vec<_>) =
                lacking.take(BATCH_MAX).map(|(hash, entry)| (hash, format::encode(entry).into())).unzip();
            async move {
                if hashes.is_empty() {
                    return None;
                }
                match timeout(COPY_TIMEOUT, peer.keep_journal(KeepJournalRequest { entries })).await {
                    Ok(Ok(_)) => Some((id, hashes)),
                    Ok(Err(status)) => {
                        self.consensus.removal().heed(&status);
                        tracing::debug!(
                            node = id,
                            status = strongroom_protocol::proto::status_text(&status),
                            "another node did not store a copy of the reveals that were made without a \
                             quorum. This node keeps them, and tries again"
                        );
                        None
                    }
                    Err(_) => None,
                }
            }
        });
        for (id, hashes) in join_all(requests).await.into_iter().flatten() {
            copies.entry(id).or_default().extend(hashes);
        }
    }

    /// Records one entry in the audit trail.
    async fn reconcile(&self, entry: JournalEntry) -> Result<(), NodeError> {
        let place = entry.place;
        let command = self.consensus.own_command(Action::Reconcile(entry));
        match self.consensus.propose(&command).await?.reply {
            Reply::Reconciled { audit_sequence } => {
                tracing::info!(%place, audit_sequence, "what was decided without a quorum is on record");
                Ok(())
            }
            other => Err(unexpected(other)),
        }
    }

    /// Drops the entries from the journal that this node's own replica has on record.
    async fn drop_recorded(&self) -> Result<(), NodeError> {
        let (view, journal) = (self.consensus.view()?, self.journal.clone());
        let drop_recorded = move || {
            // An entry whose record cannot be read stays.
            let is_recorded = |entry: &JournalEntry| matches!(journal::reconciled(&view, entry), Ok(Some(_)));
            journal.forget(is_recorded)
        };
        Ok(spawn_blocking(drop_recorded).await.map_err(|_| stopping())??)
    }
}

/// The journal entries that each other node has stored, by their hashes.
type PeerCopies = BTreeMap<NodeId, BTreeSet<[u8; 32]>>;

/// The background task that records the entries of the journal.
struct JournalReconciler {
    reveals: DegradedReveals,
    /// Since when there has been a leader.
    leader_since: Option<Instant>,
    copies: PeerCopies,
    /// The index of the replica in which other entries with this journal's numbers were last looked for.
    compared_index: u64,
    /// Whether the cluster has recorded other entries under numbers of this journal.
    is_forked: bool,
    /// The refused entries, by their hashes, and when they were refused.
    refused: BTreeMap<[u8; 32], Instant>,
    last_logged_error: String,
}

impl JournalReconciler {
    fn new(reveals: DegradedReveals) -> Self {
        Self {
            reveals,
            leader_since: None,
            copies: PeerCopies::new(),
            compared_index: 0,
            is_forked: false,
            refused: BTreeMap::new(),
            last_logged_error: String::new(),
        }
    }

    async fn run_once(&mut self) -> Result<Next, NodeError> {
        let DegradedReveals { consensus, journal, .. } = self.reveals.clone();
        let has_leader = consensus.leader_in_contact().is_some();
        self.leader_since = has_leader.then(|| self.leader_since.unwrap_or_else(Instant::now));
        if journal.is_empty() {
            self.copies.clear();
        }
        // A node without a valid state only sends its entries to the others.
        let is_removed = consensus.removal().reason().is_some();
        let has_valid_state = self.reveals.has_valid_state() && !is_removed;
        let compared = if has_valid_state { self.replace_forked_journal().await } else { Ok(()) };
        let outcome = match self.leader_since {
            _ if journal.is_empty() => Ok(()),
            Some(since) if has_valid_state => self.record_waiting(since).await,
            _ => {
                let mut entries = journal.own();
                // A node that sent its entries here may be lost, and may have sent them to no other node.
                if is_removed {
                    entries.extend(journal.told());
                }
                self.reveals.copy_to_peers(&entries, &mut self.copies).await;
                Ok(())
            }
        };
        compared.and(outcome).inspect_err(|error| self.log_once(error))?;
        // Entries that wait depend on other nodes and on the clock.
        Ok(if journal.is_empty() && !self.is_forked { Next::AsUsual } else { Next::After(RECONCILE_EVERY) })
    }

    fn log_once(&mut self, error: &NodeError) {
        let error = strongroom_util::error::chain(error);
        if error != self.last_logged_error {
            tracing::warn!(error, "reveals in the journal cannot be put on record yet");
            self.last_logged_error = error;
        }
    }

    /// Begins a new journal if the cluster has recorded other entries under the numbers of this one, and
    /// no entry waits in it any more.
    async fn replace_forked_journal(&mut self) -> Result<(), NodeError> {
        let DegradedReveals { consensus, journal, .. } = &self.reveals;
        let applied = consensus.applied();
        if applied != self.compared_index {
            let view = consensus.view()?;
            self.is_forked |= journal::is_put_back(&view, &journal.last())?;
            for entry in journal.own() {
                self.is_forked |= journal::is_displaced(&view, &entry)?;
            }
            self.compared_index = applied;
        }
        if !self.is_forked {
            return Ok(());
        }
        let (old, journal) = (journal.last().journal, journal.clone());
        if spawn_blocking(move || journal.begin_anew()).await.map_err(|_| stopping())?? {
            self.is_forked = false;
            tracing::error!(
                %old,
                "the audit trail has entries that this node's journal lacks: the disk was put back to an \
                 older copy, or another node uses the same journal; a new journal is begun"
            );
        }
        Ok(())
    }

    /// Proposes the entries that wait, under a leader that has been there `since` then.
    async fn record_waiting(&mut self, since: Instant) -> Result<(), NodeError> {
        let DegradedReveals { consensus, journal, .. } = &self.reveals;
        self.reveals.drop_recorded().await?;
        self.refused.retain(|_, at| at.elapsed() < REFUSED_RETRY_AFTER);
        let may_retry = |entry: &JournalEntry| !self.refused.contains_key(&entry.hash());
        // Other members get some time to record their entries themselves. A node that left cannot.
        let is_delay_over = since.elapsed() >= PEER_ENTRIES_DELAY;
        let is_due = |entry: &JournalEntry| is_delay_over || !consensus.is_member(entry.what.source().node);
        let own = journal.own().into_iter().filter(may_retry).take(BATCH_MAX);
        let told = journal.told_in_turns(BATCH_MAX, |entry| is_due(entry) && may_retry(entry));
        let waiting: Vec<JournalEntry> = own.chain(told).collect();
        if waiting.is_empty() {
            return Ok(());
        }
        let mut outcome = Ok(());
        for entry in waiting {
            let hash = entry.hash();
            match self.reveals.reconcile(entry).await {
                Ok(()) => self.last_logged_error.clear(),
                // Only this entry was refused, so the others are still proposed.
                Err(error @ NodeError::Refused(_)) => {
                    self.refused.insert(hash, Instant::now());
                    outcome = Err(error);
                }
                Err(error) => return Err(error),
            }
        }
        self.reveals.drop_recorded().await?;
        outcome
    }
}

fn stopping() -> NodeError {
    NodeError::Fatal("it is shutting down".to_owned())
}

#[cfg(test)]
mod tests;
