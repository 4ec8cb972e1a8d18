//! The offline recipients.

use strongroom_domain::callers::Operation;
use strongroom_domain::cluster::recipients::{OfflineRecipient, OfflineRecipients, RecipientChange};
use strongroom_domain::keys::KeyringRecord;
use strongroom_domain::state::RowsExt as _;
use strongroom_domain::state::rows::ONLY_ROW;
use strongroom_protocol::proto::{
    AddRecipientRequest, ListRecipientsRequest, NodeStatus, RecipientFacts, RecipientList,
    RemoveRecipientsRequest,
};
use strongroom_values::ids::Identity;

use super::authz::Caller;
use super::remedy::{Fault, Remedy};
use super::{Service, ServiceError, now, wire};
use crate::raft::RotationOrder;
use crate::seal::{offline_recipient, plugin_of};

impl Service {
    /// Adds an offline recipient to the keyring.
    pub async fn add_recipient(
        &self,
        caller: &Caller,
        request: AddRecipientRequest,
    ) -> Result<RecipientList, ServiceError> {
        self.authorize(caller, Operation::ChangeRecipients)?;
        let AddRecipientRequest { request_id, recipient } = &request;
        self.change_recipients(caller, request_id, RecipientChange::Add(offline_recipient(recipient)?)).await
    }

    /// Removes offline recipients from the keyring.
    pub async fn remove_recipients(
        &self,
        caller: &Caller,
        request: RemoveRecipientsRequest,
    ) -> Result<RecipientList, ServiceError> {
        self.authorize(caller, Operation::ChangeRecipients)?;
        let RemoveRecipientsRequest { request_id, recipients } = &request;
        let recipients = recipients.iter().map(|text| offline_recipient(text)).collect::<Result<_, _>>()?;
        self.change_recipients(caller, request_id, RecipientChange::Remove(recipients)).await
    }

    /// Returns the offline recipients of the keyring.
    pub async fn list_recipients(
        &self,
        caller: &Caller,
        request: ListRecipientsRequest,
    ) -> Result<RecipientList, ServiceError> {
        self.authorize(caller, Operation::ShowPolicy)?;
        self.fresh(request.consistency).await?;
        self.recipients()
    }

    async fn change_recipients(
        &self,
        caller: &Caller,
        request_id: &str,
        change: RecipientChange,
    ) -> Result<RecipientList, ServiceError> {
        let (by, source) = (caller.identity.clone(), caller.source.clone());
        let order = RotationOrder { request: wire::request_id(request_id)?, by, source };
        self.node.maintenance.resealing.change_recipients(order, change).await?;
        self.recipients()
    }

    fn recipients(&self) -> Result<RecipientList, ServiceError> {
        let view = self.node.view()?;
        let name = |officer: Option<Identity>| officer.map(|officer| officer.to_string()).unwrap_or_default();
        let facts = |one: OfflineRecipient| RecipientFacts {
            waits_until_ms: one.waits_until().map(|until| until.0),
            plugin: plugin_of(&one.recipient).unwrap_or_default(),
            recipient: one.recipient,
            since_ms: one.since.0,
            asked_by: name(one.asked_by),
            agreed_by: name(one.agreed_by),
        };
        Ok(RecipientList {
            recipients: OfflineRecipients::read(&view, now())?.0.into_iter().map(facts).collect(),
            key_version: view.required::<KeyringRecord>(ONLY_ROW)?.current_key_version,
        })
    }

    /// The plugins of offline recipients that this node lacks. A state that cannot be read is reported elsewhere.
    pub(super) fn missing_plugins(&self) -> Vec<String> {
        let in_use = self.node.view().ok().and_then(|view| OfflineRecipients::in_use(&view).ok());
        crate::seal::missing_plugins(&in_use.unwrap_or_default())
    }
}

/// A warning for each node that cannot seal the keyring. Otherwise that would show only when a member must be replaced.
pub(super) fn plugin_concerns(nodes: &[NodeStatus]) -> impl Iterator<Item = Fault> {
    nodes.iter().filter(|node| !node.missing_plugins.is_empty()).map(|node| {
        Remedy::Plugin(node.id).of(format!(
            "node {} cannot encrypt the cluster's encryption keys for every disaster recovery key, \
             because a plugin is not installed: {}",
            node.id,
            node.missing_plugins.join(", ")
        ))
    })
}
