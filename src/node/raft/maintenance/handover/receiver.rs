//! The side of the successor: it commits the keys and reveals that it lacks.

use bytes::Bytes;
use serde::de::DeserializeOwned;
use strongroom_domain::apply::SALVAGED_PER_ENTRY_MAX;
use strongroom_domain::backup::BackupAction;
use strongroom_domain::command::{Action, Reply, SalvageOutcome, SalvagedKey};
use strongroom_domain::ids::{Invalid, NodeId};
use strongroom_domain::journal::JournalEntry;
use strongroom_domain::latest::AuditRecord;
use strongroom_domain::records::KeyringRecord;
use strongroom_protocol::proto::peer::{HandOverRequest, HandOverResponse};
use strongroom_store::format;

use super::{REVEALS_MAX, failed};
use crate::raft::consensus::Consensus;
use crate::raft::disk_loss::salvage::lost_key;
use crate::raft::disk_loss::salvage::reveals::unknown_reveal;
use crate::raft::error::NodeError;
use crate::raft::on_own_thread;

impl Consensus {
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
        if !other.origin.has_ended || own.origin.fork_from(other.origin.cluster).is_none() {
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
            if let Some(place) = lost_key::place_in(&view, &found.key)? {
                // The sender may be a stolen node, so it must not name users.
                missing.push((place, SalvagedKey { seen: Vec::new(), ..found }));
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
        for (place, found) in missing {
            match lost_key::seal_again(&found, &place, &old, &own) {
                Ok(salvaged) => keys.push(salvaged),
                Err(error) => {
                    tracing::error!(%error, key_id = %found.key.id, "a key of the replaced cluster does not open");
                    unopened += 1;
                }
            }
        }
        Ok((keys, unopened))
    }

    /// Commits `keys`, and returns how many were refused.
    async fn take_keys(&self, node: NodeId, keys: Vec<SalvagedKey>) -> Result<u64, NodeError> {
        let outcomes = lost_key::propose(self, keys)
            .await?
            .filter(|outcomes| outcomes.iter().all(|(_, outcome)| *outcome != SalvageOutcome::Differs))
            .ok_or_else(|| failed("the state changed meanwhile".to_owned()))?;
        let mut refused = 0;
        for (key_id, outcome) in outcomes {
            if let SalvageOutcome::Refused(refusal) = outcome {
                tracing::error!(node, %key_id, %refusal, "a key of the replaced cluster is refused");
                refused += 1;
            }
        }
        Ok(refused)
    }
}

fn decoded<T: DeserializeOwned>(field: &str, items: &[Bytes], most: usize) -> Result<Vec<T>, NodeError> {
    if items.len() > most {
        return Err(Invalid::new(field, format!("at most {most}")).into());
    }
    Ok(items.iter().map(|item| format::decode(item)).collect::<Result<_, _>>()?)
}
