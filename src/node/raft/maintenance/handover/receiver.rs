//! The side of the successor: it commits what it lacks.

use strongroom_domain::keys::KeyringRecord;
use strongroom_domain::salvage::keys::SalvagedKey;
use strongroom_domain::salvage::{CHANGES_PER_ENTRY_MAX, LostChange};
use strongroom_protocol::proto::peer::{HandOverRequest, HandOverResponse};
use strongroom_protocol::tls::PeerCertificate;
use strongroom_store::format::record;
use strongroom_values::ids::Invalid;
use strongroom_values::limits::SALVAGED_PER_ENTRY_MAX;

use crate::raft::consensus::Consensus;
use crate::raft::error::NodeError;
use crate::raft::salvage::merge::Bringer;

impl Consensus {
    /// Commits what `node`, which is paused behind this cluster, hands over and this cluster lacks.
    ///
    /// # Errors
    /// As [`Consensus::verify_kin`] and [`Consensus::propose`]; [`NodeError::Invalid`] if the request is malformed. Repeating
    /// it is safe.
    pub async fn take_over(
        &self,
        node: &PeerCertificate,
        request: HandOverRequest,
    ) -> Result<HandOverResponse, NodeError> {
        let HandOverRequest { sender, keyring, keys, changes, sends_changes } = request;
        let (own, other) = self.verify_kin(node, &sender.unwrap_or_default())?;
        let Some(fork) = own.origin.fork_from(other.origin.cluster).filter(|_| other.origin.has_ended) else {
            return Err(Invalid::new(
                "sender",
                "Keys can be handed over only by a paused node of the cluster that this one was \
                     restored from. For any other node, run `strongroom salvage` on its data directory.",
            )
            .into());
        };
        if keys.len() > SALVAGED_PER_ENTRY_MAX || changes.len() > CHANGES_PER_ENTRY_MAX {
            let expected = format!(
                "Another node sent more than {SALVAGED_PER_ENTRY_MAX} keys or {CHANGES_PER_ENTRY_MAX} \
                 changes in one request. Check that all nodes run the same release."
            );
            return Err(Invalid::new("request", expected).into());
        }
        let mut keys = keys.iter().map(|key| record::decode(key)).collect::<Result<Vec<SalvagedKey>, _>>()?;
        // A stolen node must not name users.
        keys.iter_mut().for_each(|found| found.seen.clear());
        let mut changes =
            changes.iter().map(|change| LostChange::from_bytes(change)).collect::<Result<Vec<_>, _>>()?;
        // Nor may it end a right that was given after the restore.
        changes.iter_mut().for_each(|lost| lost.at = lost.at.min(fork.at));
        let keyring = KeyringRecord { generation: 0, current_key_version: 0, age_file: keyring.to_vec() };
        let (needs, changes): (Vec<_>, Vec<_>) =
            changes.into_iter().partition(|lost| keys.iter().any(|found| lost.is_need_of(&found.key)));
        let mut tally = self.merge_keys((keys, &needs), &[keyring], &Bringer::OldNode).await?;
        tally += self.merge_all_changes(&changes, &Bringer::OldNode).await?;
        if tally.returned > 0 {
            tracing::info!(
                node = node.identity.name,
                count = tally.returned,
                "keys or changes of the replaced cluster are stored"
            );
        }
        // `salvage` lists what a person must finish. It also finds the revocations that a node of 0.2.0 does not send.
        Ok(HandOverResponse { left: tally.left + tally.open + u64::from(!sends_changes) })
    }
}
