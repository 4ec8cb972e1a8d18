//! The side of an old node: it sends what it has, and counts what is left behind.

use std::collections::BTreeSet;
use std::time::Duration;

use bytes::Bytes;
use openraft::raft::AppendEntriesRequest;
use serde::Serialize;
use strongroom_domain::apply::{SALVAGED_PER_ENTRY_MAX, SALVAGED_PER_ENTRY_MAX_BYTES, sealed_bytes};
use strongroom_domain::command::SalvagedKey;
use strongroom_domain::ids::{ClusterId, KeyId, NodeId};
use strongroom_domain::journal::JournalEntry;
use strongroom_domain::latest::AuditRecord;
use strongroom_domain::lookup;
use strongroom_domain::records::KeyRecord;
use strongroom_protocol::proto::peer::HandOverRequest;
use strongroom_store::cut_off::CutOff;
use strongroom_store::journal::Journal;
use strongroom_store::replaced::Replaced;
use strongroom_store::{StoreError, format};
use strongroom_util::error::chain;
use tokio::time::{sleep, timeout};

use super::{REVEALS_MAX, failed};
use crate::raft::admission::succession::{Kin, Successor};
use crate::raft::consensus::{Consensus, fatal};
use crate::raft::disk_loss::salvage::reveals::is_reveal;
use crate::raft::error::NodeError;
use crate::raft::on_own_thread;
use crate::raft::storage::log_store::log_id;
use crate::raft::types::Vote;

/// Between two looks at whether anything waits to be handed over.
const CHECK_EVERY: Duration = Duration::from_secs(1);
/// Longest that the successor may take for one request. It commits each reveal by itself.
const REQUEST_TIMEOUT: Duration = Duration::from_secs(60);
/// The ids of nodes begin at 1.
const NO_NODE: NodeId = 0;

/// What the successor has received.
#[derive(Default)]
struct Sent {
    /// The successor. If another takes its place, everything is sent again.
    to: Option<ClusterId>,
    /// The applied index of the state whose keys and audit trail were sent, and how many were left behind.
    state: Option<(u64, u64)>,
    /// The hashes of the journal entries that were sent, and how many were not taken.
    entries: BTreeSet<[u8; 32]>,
    entries_left: u64,
}

/// Hands over what this node has, once it knows its successor. Other old nodes may still send it journal entries.
pub async fn watch(consensus: Consensus, journal: Journal) {
    consensus.removal().noticed().await;
    let (mut sent, mut logged) = (Sent::default(), String::new());
    loop {
        let why = hand_over(&consensus, &journal, &mut sent).await.err().map(|error| chain(&error));
        if let Some(why) = why.filter(|why| *why != logged) {
            tracing::warn!(why, "keys and reveals cannot be handed over yet");
            logged = why;
        }
        sleep(CHECK_EVERY).await;
    }
}

async fn hand_over(consensus: &Consensus, journal: &Journal, sent: &mut Sent) -> Result<(), NodeError> {
    let Some(successor) = consensus.succession().successor() else { return Ok(()) };
    if sent.to != Some(successor.cluster) {
        *sent = Sent { to: Some(successor.cluster), ..Sent::default() };
    }
    consensus.apply_whole_log().await?;
    let mut entries = journal.own();
    entries.extend(journal.told());
    entries.retain(|entry| !sent.entries.contains(&entry.hash()));
    let applied = consensus.applied();
    let state_left = sent.state.filter(|(index, _)| *index == applied).map(|(_, left)| left);
    if state_left.is_some() && entries.is_empty() {
        return Ok(());
    }
    consensus.succession().set_left(successor.cluster, None);
    let mut heir = Heir::find(consensus, &successor).await?;
    // Keys first: a reveal marks its key as disclosed.
    let state_left = match state_left {
        Some(left) => left,
        // Counted first: a key that leaves those files meanwhile is in the state by then, and is sent.
        None => count_set_aside(consensus).await? + heir.send_keys().await? + heir.send_trail().await?,
    };
    sent.state = Some((applied, state_left));
    for entries in entries.chunks(REVEALS_MAX) {
        // Those that this node has on record went with its audit trail.
        let view = consensus.view()?;
        let waiting =
            encoded(entries.iter().filter(|entry| !matches!(lookup::reconciled(&view, entry), Ok(Some(_)))));
        drop(view);
        sent.entries_left += heir.send(HandOverRequest { entries: waiting, ..Default::default() }).await?;
        sent.entries.extend(entries.iter().map(JournalEntry::hash));
    }
    let left = state_left + sent.entries_left;
    consensus.succession().set_left(successor.cluster, Some(left));
    tracing::warn!(successor = %successor.cluster, left, "the keys and reveals of this node are handed over");
    Ok(())
}

/// Counts the keys on this disk that are not sent, because they are not in the state: `salvage` must read them. A
/// replaced state counts as one, and so does a file that cannot be read.
async fn count_set_aside(consensus: &Consensus) -> Result<u64, NodeError> {
    let consensus = consensus.clone();
    on_own_thread(move || {
        let mut count = Replaced::all(consensus.directory())?.len() as u64;
        for file in CutOff::of(consensus.directory()).files()? {
            let Ok(found) = CutOff::read(&file) else {
                count += 1;
                continue;
            };
            let view = consensus.view()?;
            for offered in &found.keys {
                count += u64::from(offered.judged(&view)?.is_some());
            }
        }
        Ok(count)
    })
    .await
}

/// A node of the successor, as an old node talks to it.
struct Heir<'a> {
    consensus: &'a Consensus,
    kin: Kin,
    /// The last entry that both clusters have.
    parted_at: u64,
}

impl<'a> Heir<'a> {
    /// Any node of `successor` that is still fit to take over. Each attempt begins at another one.
    async fn find(consensus: &'a Consensus, successor: &Successor) -> Result<Self, NodeError> {
        let own = consensus.origin()?.ok_or(NodeError::NoCluster)?;
        let mut addresses = Vec::from_iter(&successor.addresses);
        let is_heir = |kin: &Kin| kin.origin.cluster == successor.cluster && own.yields_to(&kin.origin);
        addresses.sort_by_cached_key(|_| uuid::Uuid::new_v4());
        for address in addresses {
            if let Some(kin) = consensus.look_at(address).await.filter(is_heir) {
                return Ok(Self { consensus, parted_at: own.parted_at(&kin.origin).unwrap_or(0), kin });
            }
        }
        Err(failed("no node of the successor answers".to_owned()))
    }

    /// Sends every key, and returns how many were not taken. Those after the fork come first: the successor lacks them.
    /// An older one may have been salvaged since.
    async fn send_keys(&mut self) -> Result<u64, NodeError> {
        let keyring =
            Bytes::from(self.consensus.keyring()?.seal_to(std::slice::from_ref(&self.kin.recipient))?);
        let mut left = 0;
        for is_newer in [true, false] {
            let mut after = None;
            loop {
                let (consensus, parted_at) = (self.consensus.clone(), self.parted_at);
                let wanted = move |key: &KeyRecord| (key.position.index > parted_at) == is_newer;
                let (keys, last) = on_own_thread(move || keys_after(&consensus, after, wanted)).await?;
                let request =
                    HandOverRequest { keyring: keyring.clone(), keys: encoded(&keys), ..Default::default() };
                left += self.send(request).await?;
                after = last;
                if after.is_none() {
                    break;
                }
            }
        }
        Ok(left)
    }

    /// Sends the reveals in the audit trail, and returns how many were not taken.
    async fn send_trail(&mut self) -> Result<u64, NodeError> {
        let (mut after, mut left) = (0, 0);
        loop {
            let consensus = self.consensus.clone();
            let page = on_own_thread(move || Ok(AuditRecord::after(&consensus.view()?, after, REVEALS_MAX)?))
                .await?;
            let Some(last) = page.last() else { return Ok(left) };
            after = last.sequence;
            let records = encoded(page.iter().filter(|record| is_reveal(record)));
            left += self.send(HandOverRequest { records, ..Default::default() }).await?;
        }
    }

    async fn send(&mut self, request: HandOverRequest) -> Result<u64, NodeError> {
        if request.keys.is_empty() && request.records.is_empty() && request.entries.is_empty() {
            return Ok(0);
        }
        let request = HandOverRequest { sender: Some(self.consensus.introduction()?), ..request };
        match timeout(REQUEST_TIMEOUT, self.kin.client.hand_over(request)).await {
            Ok(Ok(answer)) => Ok(answer.into_inner().left),
            Ok(Err(status)) => Err(failed(strongroom_protocol::proto::status_text(&status))),
            Err(_) => Err(failed(format!("no answer within {} s", REQUEST_TIMEOUT.as_secs()))),
        }
    }
}

/// The `wanted` ones of the next keys, as many as fit into one log entry, and the last key that was looked at.
fn keys_after(
    consensus: &Consensus,
    after: Option<KeyId>,
    wanted: impl Fn(&KeyRecord) -> bool,
) -> Result<(Vec<SalvagedKey>, Option<KeyId>), NodeError> {
    let view = consensus.view()?;
    let (mut keys, mut last, mut bytes) = (Vec::new(), None, 0);
    for key in lookup::keys_after(&view, after, SALVAGED_PER_ENTRY_MAX)? {
        let id = key.id;
        if wanted(&key) {
            bytes += sealed_bytes(&key.sealed, &key.sealed_package);
            if bytes > SALVAGED_PER_ENTRY_MAX_BYTES && !keys.is_empty() {
                break;
            }
            keys.push(SalvagedKey::without_users(&view, key)?);
        }
        last = Some(id);
    }
    Ok((keys, last))
}

impl Consensus {
    /// Applies the entries that are not known to be committed. The last acknowledged keys are among them, and no leader
    /// will come to say so. This breaks Raft's rules, which no longer matter in a cluster that has ended.
    async fn apply_whole_log(&self) -> Result<(), NodeError> {
        let last = self.storage().log.state().map_err(StoreError::Log)?.last;
        let Some(last) = last.filter(|last| last.index > self.applied()) else { return Ok(()) };
        let vote = Vote::new_committed(self.metrics().current_term + 1, NO_NODE);
        let (prev_log_id, leader_commit) = (Some(log_id(last)), Some(log_id(last)));
        let commit = AppendEntriesRequest { vote, prev_log_id, entries: Vec::new(), leader_commit };
        // After a refusal the wait fails, and the caller tries again.
        drop(self.raft().append_entries(commit).await.map_err(fatal)?);
        self.wait_applied(last.index).await
    }
}

fn encoded<'a, T: Serialize + 'a>(items: impl IntoIterator<Item = &'a T>) -> Vec<Bytes> {
    items.into_iter().map(|item| format::encode(item).into()).collect()
}
