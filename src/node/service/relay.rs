//! A node that has no leader may lack keys that another node has. It then passes the request to the node that has
//! applied the most.
//!
//! That node decides by its own state, and audits or journals a reveal as if the caller had asked there. The request
//! keeps its id, so it has one record. No request goes to a node that is behind: it may still have a key that was
//! purged, or a right that has ended. The key comes back sealed.
//!
//! Nothing is passed on between two [histories](strongroom_replication::disk_loss::fork): a higher index in one of them says nothing
//! about the keys of the other.

use std::sync::Arc;
use std::time::Duration;

use futures_util::future::join_all;
use strongroom_domain::callers::Operation;
use strongroom_domain::callers::source::{SOURCE_ADDRESS_MAX_BYTES, Source};
use strongroom_domain::computers;
use strongroom_domain::keys::{KeyRecord, KeyringRecord};
use strongroom_domain::people::Person;
use strongroom_domain::state::RowsExt as _;
use strongroom_domain::state::rows::ONLY_ROW;
use strongroom_protocol::proto::peer::relay_request::Question;
use strongroom_protocol::proto::peer::relay_response::Answer;
use strongroom_protocol::proto::peer::{DescribeRequest, RelayRequest, RelayResponse, RelayedKey};
use strongroom_protocol::proto::{
    FindRequest, FindResponse, RecoverRequest, RecoverResponse, SearchRequest, SearchResponse,
};
use strongroom_store::format::record;
use strongroom_values::ids::{Identity, Invalid, KeyId, NodeId, UserName};
use strongroom_values::typed::lower;
use tokio::sync::Mutex;
use tokio::time::{Instant, timeout};

use super::authz::Caller;
use super::recovery::{Hop, SealedKey};
use super::{ErrorKind, Service, ServiceError, error, wire};
use crate::raft::NodeError;

/// Longest wait for the other nodes to say how much they have applied.
const SURVEY_TIMEOUT: Duration = Duration::from_millis(500);
/// How long lookups rely on one survey.
const SURVEY_LIFETIME: Duration = Duration::from_secs(2);
/// Longest wait for the answer of the other node. It may wait for its own peers first.
const RELAY_TIMEOUT: Duration = Duration::from_secs(2);

/// The last survey of the other nodes. One is under way at a time, and concurrent requests share it.
#[derive(Clone, Default)]
pub struct LastSurvey(Arc<Mutex<Option<Survey>>>);

#[derive(Clone, Copy)]
struct Survey {
    ended: Instant,
    /// The highest applied index of a node that serves, and that node.
    furthest: Option<(u64, NodeId)>,
}

impl Service {
    /// The answer of the node that is furthest ahead of this one; `None` if there is none, or it does not answer.
    pub(super) async fn find_ahead(&self, caller: &Caller, request: &FindRequest) -> Option<FindResponse> {
        let node = self.node_ahead(SURVEY_LIFETIME).await?;
        match self.relay(node, caller, Question::Find(request.clone())).await? {
            Answer::Found(found) => Some(found),
            Answer::Refusal(_) | Answer::Revealed(_) | Answer::Searched(_) => None,
        }
    }

    /// As [`Service::find_ahead`], for a search.
    pub(super) async fn search_ahead(
        &self,
        caller: &Caller,
        request: &SearchRequest,
    ) -> Option<SearchResponse> {
        let node = self.node_ahead(SURVEY_LIFETIME).await?;
        match self.relay(node, caller, Question::Search(request.clone())).await? {
            Answer::Searched(found) => Some(found),
            Answer::Found(_) | Answer::Refusal(_) | Answer::Revealed(_) => None,
        }
    }

    /// As [`Service::find_ahead`], for a reveal, by a survey that is at most `age` old.
    pub(super) async fn reveal_ahead(
        &self,
        caller: &Caller,
        (request, is_escalated): (&RecoverRequest, bool),
        age: Duration,
    ) -> Option<Result<RecoverResponse, ServiceError>> {
        let node = self.node_ahead(age).await?;
        let question = if is_escalated { Question::Escalate } else { Question::Recover };
        match self.relay(node, caller, question(request.clone())).await? {
            Answer::Revealed(revealed) => Some(self.open_relayed(revealed, request.package)),
            // The fault of that node, such as a damaged row, is no decision.
            Answer::Refusal(refusal) if refusal.code == ErrorKind::Internal.number() => None,
            Answer::Refusal(refusal) => Some(Err(refusal.into())),
            Answer::Found(_) | Answer::Searched(_) => None,
        }
    }

    /// The node that has applied the most, if that is more than this one has, by a survey that is at most `age` old.
    pub(super) async fn node_ahead(&self, age: Duration) -> Option<NodeId> {
        if self.node.maintenance.divergence.sees_two_histories() {
            return None;
        }
        let furthest = self.recent_survey(age).await.furthest;
        furthest.filter(|(applied, _)| *applied > self.node.applied()).map(|(_, node)| node)
    }

    /// Whether there are other members, and none of them serves this node now.
    pub(super) async fn reaches_nobody(&self) -> bool {
        self.node.members().len() > 1 && self.recent_survey(Duration::ZERO).await.furthest.is_none()
    }

    async fn recent_survey(&self, age: Duration) -> Survey {
        let asked = Instant::now();
        let mut last = self.last_survey.0.lock().await;
        match *last {
            Some(survey) if survey.ended + age >= asked => survey,
            _ => *last.insert(self.survey().await),
        }
    }

    async fn survey(&self) -> Survey {
        let others = self.node.members().into_keys().filter(|id| *id != self.node.options().id);
        let answers = join_all(others.map(|id| async move {
            let mut client = self.node.member_client(id)?;
            let described = timeout(SURVEY_TIMEOUT, client.describe(DescribeRequest {})).await.ok()?.ok()?;
            let status = Some(described.into_inner()).filter(|other| !other.sees_two_histories)?.status?;
            (status.quarantine.is_empty() && status.opening_fault.is_empty()).then_some((status.applied, id))
        }));
        let furthest = answers.await.into_iter().flatten().max();
        Survey { ended: Instant::now(), furthest }
    }

    async fn relay(&self, node: NodeId, caller: &Caller, question: Question) -> Option<Answer> {
        let (by, source) = (caller.identity.to_string(), record::encode(&caller.source).into());
        let (request, mut client) =
            (RelayRequest { by, source, question: Some(question) }, self.node.member_client(node)?);
        match timeout(RELAY_TIMEOUT, client.relay(request)).await.ok()? {
            Ok(response) => response.into_inner().answer,
            Err(status) => {
                tracing::debug!(
                    node,
                    status = strongroom_protocol::proto::status_text(&status),
                    "this node has no quorum, and another node with newer data did not accept a forwarded \
                     request. This node answers from its own data instead. Run `strongroom status`, and \
                     start the nodes that are offline"
                );
                None
            }
        }
    }

    /// Opens the key with the keyring of the other node: the data key may be newer than this replica.
    fn open_relayed(
        &self,
        revealed: RelayedKey,
        wants_package: bool,
    ) -> Result<RecoverResponse, ServiceError> {
        let key: KeyRecord = record::decode(&revealed.key).map_err(NodeError::from)?;
        let record: KeyringRecord = record::decode(&revealed.keyring).map_err(NodeError::from)?;
        let keyring = self.node.keyring_cache().open_another(&record).map_err(NodeError::from)?;
        let sealed = SealedKey { key, keyring: keyring.into() };
        let response = revealed
            .response
            .ok_or_else(|| ServiceError::bug("another node sent the key without its details"))?;
        let (secret, package) = (sealed.open()?.into_bytes(), sealed.package_if(wants_package)?);
        Ok(RecoverResponse { secret, package, ..*response })
    }

    /// Answers a request that a member passes on. The peer port has checked that it is one.
    ///
    /// An error says that this node takes none; a refusal of the request itself is an answer.
    pub(crate) async fn answer_relayed(&self, request: RelayRequest) -> Result<RelayResponse, ServiceError> {
        self.check_serves()?;
        let RelayRequest { by, source, question } = request;
        let identity: Identity = by.parse()?;
        // The source is this node: a journal entry names the node that decided.
        let source = Source { node: self.node.options().id, ..wire::source(&source)? };
        // The audit trail would never take a journal entry of such a caller.
        if identity.cluster != self.tls.identity().cluster || source.address.len() > SOURCE_ADDRESS_MAX_BYTES
        {
            return Err(ServiceError::invalid_argument(
                "the forwarded request names a user of another cluster, or an invalid network address. This \
                 is a bug in the node that forwarded it. Report it with the logs of both nodes",
            )
            .with_field("by"));
        }
        let caller = Caller::checked(identity, source);
        self.check_bound(&caller)?;
        let unknown =
            "The receiving node cannot read the forwarded request. Upgrade all nodes to the same version.";
        let answer = match question.ok_or_else(|| Invalid::new("question", unknown))? {
            Question::Find(find) => {
                self.authorize_within(&caller, Operation::Find)?;
                self.find_here(&caller, find).await.map(Answer::Found)
            }
            Question::Search(search) => {
                self.authorize_within(&caller, Operation::Find)?;
                self.search_here(&caller, &search).await.map(Answer::Searched)
            }
            Question::Recover(recover) => self.reveal_sealed(&caller, (recover, false)).await,
            Question::Escalate(recover) => self.reveal_sealed(&caller, (recover, true)).await,
        };
        let answer = answer.unwrap_or_else(|refusal| Answer::Refusal(refusal.into()));
        Ok(RelayResponse { answer: Some(answer) })
    }

    /// Checks that a person of the identity provider has their name here too. The node that signed them in may not
    /// know that the name belongs to another account, or that a profile is revoked.
    fn check_bound(&self, caller: &Caller) -> Result<(), ServiceError> {
        if let Some(id) = caller.source.profile() {
            return self.check_profile(id, &caller.identity);
        }
        let Some(subject) = caller.source.subject() else { return Ok(()) };
        let person = Person::of_subject(&self.node.view()?, &subject)?;
        let is_callers = |name: &UserName| match caller.identity.user() {
            Some(user) => user == *name,
            None => caller.identity.name == lower(name.name()),
        };
        if person.and_then(|person| person.binding).is_some_and(|binding| is_callers(&binding.name)) {
            return Ok(());
        }
        Err(ServiceError::permission_denied(
            "the node that received the forwarded request cannot confirm that the signed-in account \
             belongs to this user name. The user must sign in again when the cluster has a quorum",
        ))
    }

    async fn reveal_sealed(
        &self,
        caller: &Caller,
        request: (RecoverRequest, bool),
    ) -> Result<Answer, ServiceError> {
        let mut response = self.unless_removed(self.reveal(caller, request, Hop::Relayed)).await?;
        (response.secret, response.package) = Default::default();
        let key_id: KeyId = response.key_id.parse()?;
        let read = self.read_state(move |view| Ok((computers::key(view, key_id)?, view.required(ONLY_ROW)?)));
        let (key, keyring): (_, KeyringRecord) = read.await?;
        let shown = response.receipt.as_ref().map(|receipt| &receipt.fingerprint);
        let key =
            key.filter(|key| Some(&key.fingerprint.to_string()) == shown).ok_or_else(error::key_changed)?;
        let (key, keyring) = (record::encode(&key).into(), record::encode(&keyring).into());
        Ok(Answer::Revealed(RelayedKey { response: Some(response.into()), key, keyring }))
    }
}
