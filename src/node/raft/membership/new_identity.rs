//! Admits a member again whose identity was replaced with the offline identity.
//!
//! The member does that itself while its stand-in fits the keyring. If the keyring was sealed again meanwhile, as for another
//! such member, it announces the identity, and a member that opens the keyring does it.

use aws_lc_rs::constant_time::verify_slices_are_equal;
use strongroom_domain::cluster::members::AdmitNode;
use strongroom_domain::cluster::{self, NodeRecord};
use strongroom_domain::dispatch::{Action, Reply};
use strongroom_protocol::proto::peer::NewIdentity;
use strongroom_values::ids::{Invalid, NodeId};

use super::Membership;
use crate::raft::consensus::KeyringChange;
use crate::raft::error::NodeError;
use crate::raft::unexpected;
use crate::seal::is_recipient;

impl Membership {
    /// The identity of this node, while the cluster knows it by the one that it has replaced.
    pub(super) fn new_identity(&self) -> Result<Option<NewIdentity>, NodeError> {
        let (key, id) = (self.consensus.keyring_cache().key(), self.consensus.options().id);
        if !key.is_replacement() {
            return Ok(None);
        }
        let recipient = key.recipient();
        let is_other = |own: NodeRecord| own.recipient != recipient;
        if !cluster::node(&self.consensus.view()?, id)?.is_some_and(is_other) {
            return Ok(None);
        }
        let keyring = self.consensus.keyring().ok().or_else(|| key.stand_in_keyring().map(Into::into));
        let proof = keyring.map(|keyring| keyring.identity_proof(id, &recipient).to_vec().into());
        Ok(proof.map(|proof| NewIdentity { recipient, proof }))
    }

    /// Seals the keyring to the `new` identity of member `id`, if this node can. The member repeats it until one has.
    pub(super) async fn admit_identity(&self, id: NodeId, new: &NewIdentity) -> Result<(), NodeError> {
        let (consensus, NewIdentity { recipient, proof }) = (&self.consensus, new);
        let known = cluster::node(&consensus.view()?, id)?.filter(|known| known.recipient != *recipient);
        let can_commit = consensus.leader_in_contact().is_some();
        let Some(known) = known.filter(|_| can_commit) else { return Ok(()) };
        self.refuse_in_quarantine()?;
        let expected = consensus.keyring()?.identity_proof(id, recipient);
        if verify_slices_are_equal(proof, &expected).is_err() || !is_recipient(recipient) {
            return Err(Invalid::new(
                "new_identity",
                "The node could not prove that it has the cluster's current data encryption key. Replace \
                 it: run `strongroom member invite --replace ID` with its node ID on another node.",
            )
            .into());
        }
        if cluster::nodes(&consensus.view()?)?.iter().any(|other| other.recipient == *recipient) {
            return Err(Invalid::new(
                "new_identity",
                "Another node already uses this private key. Give each node its own key.",
            )
            .into());
        }
        let node = NodeRecord { recipient: recipient.clone(), ..known };
        let keyring = consensus.resealed(KeyringChange::Joins(node.clone())).await?;
        let committed =
            consensus.propose(&consensus.own_command(Action::AdmitNode(AdmitNode { node, keyring }))).await?;
        consensus.wait_applied(committed.position.index).await?;
        if committed.reply != Reply::Done {
            return Err(unexpected(committed.reply));
        }
        tracing::warn!(node = id, recipient, "a member has a new identity");
        Ok(())
    }
}
