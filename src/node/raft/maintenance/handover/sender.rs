//! The side of an old node: it sends what it has, and counts what is left behind.

use std::collections::BTreeSet;
use std::time::Duration;

use bytes::Bytes;
use strongroom_domain::reveals::journal::JournalEntry;
use strongroom_domain::salvage::keys::SalvagedKey;
use strongroom_domain::salvage::{CHANGES_PER_ENTRY_MAX, LostChange};
use strongroom_duties::{Failure, report};
use strongroom_protocol::proto::peer::HandOverRequest;
use strongroom_store::StoreError;
use strongroom_store::format::record;
use strongroom_util::error::chain;
use strongroom_values::ids::{ClusterId, LogPosition};
use tokio::sync::mpsc;
use tokio::time::{sleep, timeout};

use super::failed;
use crate::disk::journal::Journal;
use crate::disk::remains::Remains;
use crate::raft::admission::succession::{Kin, Successor};
use crate::raft::consensus::Consensus;
use crate::raft::error::NodeError;
use crate::raft::on_own_thread;
use crate::raft::salvage::disk::Disk;
use crate::raft::salvage::merge::in_entries;

/// Between two looks at whether anything waits to be handed over.
const CHECK_EVERY: Duration = Duration::from_secs(1);
/// Longest that the successor may take for one request.
const REQUEST_TIMEOUT: Duration = Duration::from_secs(60);
/// The pause after a failure doubles up to this, because each attempt reads the whole log.
const RETRY_AFTER_MAX: Duration = Duration::from_secs(16);

/// What a hand-over has covered. If any of it changes, everything is sent again.
#[derive(PartialEq, Eq)]
struct Covered {
    successor: ClusterId,
    applied: u64,
    last_entry: Option<LogPosition>,
    /// Other old nodes may still send journal entries to this one.
    journal: BTreeSet<[u8; 32]>,
}

/// Hands over what this node has, whenever it is paused behind a successor.
pub async fn watch(consensus: Consensus, journal: Journal) {
    let (mut covered, mut logged, mut pause) = (None, String::new(), CHECK_EVERY);
    let mut pauses = consensus.succession().pauses();
    loop {
        sleep(pause).await;
        let Some(successor) = consensus.succession().successor() else {
            (covered, pause) = (None, CHECK_EVERY);
            report(Ok(()));
            // This cannot fail: the sender lives as long as the node.
            let _ = pauses.changed().await;
            continue;
        };
        let handed_over = tokio::select! {
            result = hand_over(&consensus, &journal, &successor, &mut covered) => result,
            // The reading holds a view of the state, which would keep a node that goes on from writing.
            () = is_replaced(&consensus, successor.cluster) => Ok(()),
        };
        // The status of both clusters warns until the hand-over is complete.
        report(handed_over.as_ref().copied().map_err(|error| Failure::excused(chain(error))));
        pause = if handed_over.is_ok() { CHECK_EVERY } else { (2 * pause).min(RETRY_AFTER_MAX) };
        if let Some(why) = handed_over.err().map(|error| chain(&error)).filter(|why| *why != logged) {
            tracing::warn!(why, "keys and reveals cannot be handed over yet");
            logged = why;
        }
    }
}

/// Resolves once `successor` is no longer that of this node.
async fn is_replaced(consensus: &Consensus, successor: ClusterId) {
    while consensus.succession().successor().is_some_and(|now| now.cluster == successor) {
        sleep(CHECK_EVERY).await;
    }
}

async fn hand_over(
    consensus: &Consensus,
    journal: &Journal,
    successor: &Successor,
    covered: &mut Option<Covered>,
) -> Result<(), NodeError> {
    let now = Covered {
        successor: successor.cluster,
        applied: consensus.applied(),
        last_entry: consensus.storage().log.state().map_err(StoreError::Log)?.last,
        journal: journal.own().iter().chain(&journal.told()).map(JournalEntry::hash).collect(),
    };
    if covered.as_ref() == Some(&now) {
        return Ok(());
    }
    *covered = None;
    consensus.succession().set_left(successor.cluster, None);
    let (mut heir, parted_at) = find_heir(consensus, successor).await?;
    let (requests, mut waiting) = mpsc::channel(1);
    let (reader, recipient) = (consensus.clone(), heir.recipient.clone());
    let read = on_own_thread(move || read_disk(&reader, recipient, parted_at, &requests));
    let send = async move {
        let mut left = 0;
        while let Some(request) = waiting.recv().await {
            left += send(consensus, &mut heir, request).await?;
        }
        Ok(left)
    };
    let (refused, unread) = tokio::try_join!(send, read)?;
    let left = refused + unread;
    *covered = Some(now);
    consensus.succession().set_left(successor.cluster, Some(left));
    tracing::warn!(successor = %successor.cluster, left, "the keys and reveals of this node are handed over");
    Ok(())
}

/// Any node of `successor` that is still fit to take over, and the last entry that both clusters have. Each attempt begins at
/// another node.
async fn find_heir(consensus: &Consensus, successor: &Successor) -> Result<(Kin, u64), NodeError> {
    let own = consensus.origin()?.ok_or(NodeError::NoCluster)?;
    let mut addresses = Vec::from_iter(&successor.addresses);
    let is_heir = |kin: &Kin| kin.origin.cluster == successor.cluster && !kin.origin.has_ended;
    addresses.sort_by_cached_key(|_| uuid::Uuid::new_v4());
    for address in addresses {
        if let Some(kin) = consensus.look_at(address).await.filter(is_heir) {
            let parted_at = own.parted_at(&kin.origin).unwrap_or(0);
            return Ok((kin, parted_at));
        }
    }
    Err(failed("no node of that cluster answers".to_owned()))
}

/// Turns the disk of this node into `requests`. Returns 1 if it may have more than is readable, and else 0. Blocks.
fn read_disk(
    consensus: &Consensus,
    recipient: String,
    parted_at: u64,
    requests: &mpsc::Sender<HandOverRequest>,
) -> Result<u64, NodeError> {
    let (remains, node) = (Remains::of_running(consensus.directory(), consensus.view()?)?, consensus.clone());
    let disk = Disk::open(remains, Box::new(move |record| node.keyring_cache().open_another(record)))?;
    let disk = disk.map_err(|_| NodeError::NoCluster)?;
    let keyring = Bytes::from(disk.keyrings.newest().seal_to(&[recipient])?);
    let send = |request| {
        requests.blocking_send(request).map_err(|_| failed("the transfer was cancelled".to_owned()))
    };
    let send_changes = |changes: &[LostChange]| {
        LostChange::in_messages(changes).into_iter().try_for_each(|part| {
            send(HandOverRequest {
                changes: part.into_iter().map(Bytes::from).collect(),
                ..Default::default()
            })
        })
    };
    let send_keys = |is_newer: bool| -> Result<(), NodeError> {
        for page in disk.pages() {
            let mut page = page?;
            page.retain(|key| (key.position.index > parted_at) == is_newer);
            let (needs, page) = (disk.needs_of(page.iter())?, page.into_iter());
            for part in in_entries(page.map(|key| disk.under_newest(key)).collect::<Result<_, _>>()?) {
                let is_of = |need: &LostChange, keys: &[SalvagedKey]| {
                    keys.iter().any(|found| need.is_need_of(&found.key))
                };
                // A key has a need from each state on the disk, and all of them must be in its request.
                let fits = needs.iter().filter(|need| is_of(need, &part)).count() <= CHANGES_PER_ENTRY_MAX;
                for part in part.chunks(if fits { part.len() } else { 1 }) {
                    let keys = part.iter().map(|key| record::encode(key).into()).collect();
                    let changes = needs
                        .iter()
                        .filter(|need| is_of(need, part))
                        .map(|need| need.to_bytes().into())
                        .collect();
                    send(HandOverRequest { keyring: keyring.clone(), keys, changes, ..Default::default() })?;
                }
            }
        }
        Ok(())
    };
    // The successor lacks the keys after the fork. It has nearly all older ones, so those must not delay a revocation.
    send_keys(true)?;
    for page in disk.changes() {
        send_changes(&page?)?;
    }
    send_keys(false)?;
    disk.remains
        .unread
        .iter()
        .for_each(|what| tracing::warn!(what, "a part of this disk is not handed over"));
    Ok(u64::from(disk.remains.may_hide_keys))
}

/// Returns how many items the successor has not taken.
async fn send(consensus: &Consensus, heir: &mut Kin, request: HandOverRequest) -> Result<u64, NodeError> {
    let request = HandOverRequest { sender: Some(consensus.introduction()?), sends_changes: true, ..request };
    match timeout(REQUEST_TIMEOUT, heir.client.hand_over(request)).await {
        Ok(Ok(answer)) => Ok(answer.into_inner().left),
        Ok(Err(status)) => Err(failed(strongroom_protocol::proto::status_text(&status))),
        Err(_) => Err(failed(format!("no answer within {} seconds", REQUEST_TIMEOUT.as_secs()))),
    }
}
