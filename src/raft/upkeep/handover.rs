//! Brings the keys and reveals of a replaced cluster to its successor.
//!
//! An old node sends every key, every reveal in its audit trail, and its journal. The successor commits those that it
//! lacks before it answers. Both steps can be repeated, so after any failure the old node begins again. Keys stay sealed
//! on the way: the old keyring goes along, sealed to the receiver.
//!
//! Users, policies, approvals and corrections of the old cluster stay behind, so the successor may know only a former
//! user of a machine. It therefore withholds each key from users, like every salvaged key. A reveal that comes this way
//! cannot be repeated.

use std::collections::BTreeSet;
use std::time::Duration;

use bytes::Bytes;
use openraft::raft::AppendEntriesRequest;
use serde::Serialize;
use serde::de::DeserializeOwned;
use tokio::time::{sleep, timeout};

use crate::domain::apply::{
    self, SALVAGED_PER_ENTRY_MAX, SALVAGED_PER_ENTRY_MAX_BYTES, package_bytes, sealed_bytes,
};
use crate::domain::backup::BackupAction;
use crate::domain::command::{Action, Reply, SalvageOutcome, SalvagedKey};
use crate::domain::ids::{ClusterId, Invalid, KeyId, NodeId};
use crate::domain::journal::JournalEntry;
use crate::domain::lookup;
use crate::domain::names::sealed_for;
use crate::domain::records::{AuditRecord, KeyRecord, KeyringRecord};
use crate::error::chain;
use crate::proto::peer::{HandOverRequest, HandOverResponse};
use crate::raft::admission::succession::{Kin, Successor};
use crate::raft::consensus::{Consensus, fatal};
use crate::raft::disk_loss::salvage::reveals::{is_reveal, unknown_reveal};
use crate::raft::error::NodeError;
use crate::raft::network::PeerError;
use crate::raft::storage::log_store::log_id;
use crate::raft::types::Vote;
use crate::raft::{on_own_thread, unexpected};
use crate::seal::Resealed;
use crate::store::cut_off::CutOff;
use crate::store::journal::Journal;
use crate::store::replaced::Replaced;
use crate::store::{StoreError, format};

/// Between two looks at whether anything waits to be handed over.
const CHECK_EVERY: Duration = Duration::from_secs(1);
/// Most audit records, and most journal entries, in one request.
const REVEALS_MAX: usize = 256;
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
pub(super) async fn watch(consensus: Consensus, journal: Journal) {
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
            let page =
                on_own_thread(move || Ok(lookup::audit(&consensus.view()?, after, REVEALS_MAX)?)).await?;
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
            Ok(Err(status)) => Err(failed(crate::error::status(&status))),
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
            keys.push(apply::salvaged(&view, key)?);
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
        self.raft().append_entries(commit).await.map_err(fatal)?;
        self.wait_applied(last.index).await
    }

    /// Commits what `node`, whose cluster has ended, hands over and this cluster lacks.
    ///
    /// # Errors
    /// As [`Consensus::verify_kin`] and [`Consensus::propose`]; [`NodeError::Invalid`], [`NodeError::Peer`] if the
    /// request is malformed. Repeating it is safe.
    pub async fn take_over(
        &self,
        node: NodeId,
        request: HandOverRequest,
    ) -> Result<HandOverResponse, NodeError> {
        let HandOverRequest { sender, keyring, keys, records, entries } = request;
        let (own, other) = self.verify_kin(node, &sender.unwrap_or_default())?;
        if !other.has_ended || !other.yields_to(&own) {
            return Err(Invalid::new("sender", "a node of a cluster that this one has replaced").into());
        }
        let keys: Vec<SalvagedKey> = decoded("keys", &keys, SALVAGED_PER_ENTRY_MAX)?;
        let records: Vec<AuditRecord> = decoded("records", &records, REVEALS_MAX)?;
        let mut entries: Vec<JournalEntry> = decoded("entries", &entries, REVEALS_MAX)?;
        let consensus = self.clone();
        let compare = move || {
            let view = consensus.view()?;
            for record in records {
                entries.extend(unknown_reveal(&view, record)?);
            }
            drop(view);
            Ok((consensus.seal_missing(keyring.to_vec(), keys)?, entries))
        };
        let ((keys, mut left), entries) = on_own_thread(compare).await?;
        if !keys.is_empty() {
            left += self.take_keys(node, keys).await?;
        }
        for entry in entries {
            let command = self.own_command(Action::Backup(BackupAction::Inherit(entry.into())));
            match self.propose(&command).await?.reply {
                Reply::Refused(refusal) => {
                    tracing::error!(node, %refusal, "a reveal of the replaced cluster cannot be recorded");
                    left += 1;
                }
                _ => tracing::info!(node, "a reveal of the replaced cluster is on record"),
            }
        }
        Ok(HandOverResponse { left })
    }

    /// Seals those of `keys` for this cluster that it lacks. Also returns how many of them do not open with the
    /// keyring in `age_file`.
    fn seal_missing(
        &self,
        age_file: Vec<u8>,
        keys: Vec<SalvagedKey>,
    ) -> Result<(Vec<SalvagedKey>, u64), NodeError> {
        let (view, mut missing) = (self.view()?, Vec::new());
        for found in keys {
            let key = &found.key;
            if let Some(id) =
                apply::missing(&view, key.id, &key.fingerprint, package_bytes(&key.sealed_package))?
            {
                missing.push((id, sealed_for(&view, &key.machine, "")?, found));
            }
        }
        if missing.is_empty() {
            return Ok((Vec::new(), 0));
        }
        let old = self.keyring_cache().open_another(&KeyringRecord {
            generation: 0,
            current_key_version: 0,
            age_file,
        })?;
        let own = self.keyring_in(&view)?;
        if old.mark() != own.mark() {
            return Err(Invalid::new("keyring", "that of a related cluster").into());
        }
        let (mut keys, mut unopened) = (Vec::new(), 0);
        for (id, machine, SalvagedKey { key, history, .. }) in missing {
            match own.seal_from(&old, &key, id, &machine) {
                Ok(Resealed { sealed, sealed_package }) => {
                    let instead_of = (id != key.id).then_some(key.id);
                    let key = KeyRecord { id, machine, sealed, sealed_package, ..key };
                    keys.push(SalvagedKey { key, history, seen: Vec::new(), instead_of });
                }
                Err(error) => {
                    tracing::error!(%error, key_id = %key.id, "a key of the replaced cluster does not open");
                    unopened += 1;
                }
            }
        }
        Ok((keys, unopened))
    }

    /// Commits `keys`, and returns how many were refused.
    async fn take_keys(&self, node: NodeId, keys: Vec<SalvagedKey>) -> Result<u64, NodeError> {
        let ids: Vec<KeyId> = keys.iter().map(|salvaged| salvaged.key.id).collect();
        let outcomes = match self.propose(&self.own_command(Action::Salvage(keys))).await?.reply {
            Reply::Salvaged(outcomes) if !outcomes.contains(&SalvageOutcome::Differs) => outcomes,
            Reply::Salvaged(_) | Reply::OldDataKey { .. } => {
                return Err(failed("the state changed meanwhile".to_owned()));
            }
            other => return Err(unexpected(other)),
        };
        let mut refused = 0;
        for (key_id, outcome) in ids.into_iter().zip(outcomes) {
            if let SalvageOutcome::Refused(refusal) = outcome {
                tracing::error!(node, %key_id, %refusal, "a key of the replaced cluster is refused");
                refused += 1;
            }
        }
        Ok(refused)
    }
}

fn encoded<'a, T: Serialize + 'a>(items: impl IntoIterator<Item = &'a T>) -> Vec<Bytes> {
    items.into_iter().map(|item| format::encode(item).into()).collect()
}

fn decoded<T: DeserializeOwned>(field: &str, items: &[Bytes], most: usize) -> Result<Vec<T>, NodeError> {
    if items.len() > most {
        return Err(Invalid::new(field, format!("at most {most}")).into());
    }
    Ok(items.iter().map(|item| format::decode(item)).collect::<Result<_, _>>()?)
}

fn failed(why: String) -> NodeError {
    PeerError::Handover(why).into()
}
