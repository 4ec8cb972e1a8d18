//! The offline recipients.

use tonic::{Request, Response, Status};

use super::guard::Caller;
use super::remedy::{Concern, Remedy};
use super::{Context, now, wire};
use crate::domain::features::FeatureLevel;
use crate::domain::ids::Identity;
use crate::domain::policy::Operation;
use crate::domain::recipients::{OfflineRecipient, OfflineRecipients, RecipientChange};
use crate::domain::records::KeyringRecord;
use crate::domain::rows::ONLY_ROW;
use crate::domain::state::Rows as _;
use crate::proto::keyring_service_server::KeyringService;
use crate::proto::{
    AddRecipientRequest, ListRecipientsRequest, NodeStatus, RecipientFacts, RecipientList,
    RemoveRecipientsRequest,
};
use crate::raft::RotationOrder;
use crate::seal::{offline_recipient, plugin_of};

#[tonic::async_trait]
impl KeyringService for Context {
    async fn add_recipient(
        &self,
        request: Request<AddRecipientRequest>,
    ) -> Result<Response<RecipientList>, Status> {
        let caller = self.admit(&request, Operation::ChangeRecipients)?;
        let AddRecipientRequest { request_id, recipient } = request.get_ref();
        self.change_recipients(caller, request_id, RecipientChange::Add(offline_recipient(recipient)?)).await
    }

    async fn remove_recipients(
        &self,
        request: Request<RemoveRecipientsRequest>,
    ) -> Result<Response<RecipientList>, Status> {
        let caller = self.admit(&request, Operation::ChangeRecipients)?;
        let RemoveRecipientsRequest { request_id, recipients } = request.get_ref();
        let recipients = recipients.iter().map(|text| offline_recipient(text)).collect::<Result<_, _>>()?;
        self.change_recipients(caller, request_id, RecipientChange::Remove(recipients)).await
    }

    async fn list_recipients(
        &self,
        request: Request<ListRecipientsRequest>,
    ) -> Result<Response<RecipientList>, Status> {
        self.admit(&request, Operation::ShowPolicy)?;
        self.fresh(request.get_ref().consistency).await?;
        self.recipients()
    }
}

impl Context {
    async fn change_recipients(
        &self,
        Caller { identity: by, source }: Caller,
        request_id: &str,
        change: RecipientChange,
    ) -> Result<Response<RecipientList>, Status> {
        self.require_level(FeatureLevel::VERSION_0_2)?;
        let order = RotationOrder { request: wire::request_id(request_id)?, by, source };
        self.node.upkeep.resealing.change_recipients(order, change).await?;
        self.recipients()
    }

    fn recipients(&self) -> Result<Response<RecipientList>, Status> {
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
        Ok(Response::new(RecipientList {
            recipients: OfflineRecipients::read(&view, now())?.0.into_iter().map(facts).collect(),
            key_version: view.required::<KeyringRecord>(ONLY_ROW)?.current_key_version,
        }))
    }

    /// The plugins of offline recipients that this node lacks. A state that cannot be read is reported elsewhere.
    pub(super) fn missing_plugins(&self) -> Vec<String> {
        let in_use = self.node.view().ok().and_then(|view| OfflineRecipients::in_use(&view).ok());
        crate::seal::missing_plugins(&in_use.unwrap_or_default())
    }
}

/// A warning for each node that cannot seal the keyring. Otherwise that would show only when a member must be replaced.
pub(super) fn plugin_concerns(nodes: &[NodeStatus]) -> impl Iterator<Item = Concern> {
    nodes.iter().filter(|node| !node.missing_plugins.is_empty()).map(|node| {
        Remedy::Plugin(node.id).of(format!(
            "node {} lacks {}: it cannot seal the keyring to every offline recipient",
            node.id,
            node.missing_plugins.join(", ")
        ))
    })
}
