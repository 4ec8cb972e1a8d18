//! [Many keys with one approval](strongroom_domain::reveals::many): the request, and its pages.

mod queue;
mod select;
mod wave;

use strongroom_domain::callers::Operation;
use strongroom_domain::computers::need::Need;
use strongroom_domain::dispatch::{Action, Command, Reply};
use strongroom_domain::reveals::many::{
    self, ASKED_PER_ENTRY_MAX, AskMany, ManyRequest, Omission, Page, RevealMany,
};
use strongroom_domain::{computers, policy};
use strongroom_protocol::proto::{
    AskManyRequest, AskManyResponse, LeftOutKey, RevealManyRequest, RevealManyResponse, RevealedKey,
};
use strongroom_store::view::View;
use strongroom_values::ids::{KeyId, MachineId, RequestId, Role};
use strongroom_values::refusal::Refusal;

use super::authz::Caller;
use super::error::{self, unexpected};
use super::recovery::SealedKey;
use super::{ErrorKind, Service, ServiceError, now, wire};
use crate::approval_cause::ApprovalCause;
use crate::metrics::RevealOutcome;
use crate::raft::NodeError;
use crate::raft::maintenance::degraded_reveals::DegradedOutcome;

/// How often a page is chosen, if a key changes each time before the page is audited.
const PAGE_ATTEMPTS: usize = 3;

impl Service {
    /// Asks a second person for the current keys of many machines.
    pub async fn ask_many(
        &self,
        caller: &Caller,
        request: AskManyRequest,
    ) -> Result<AskManyResponse, ServiceError> {
        let caller = self.authorize_many(caller)?;
        self.unless_removed(Box::pin(self.ask_for(&caller, request))).await
    }

    /// Audits the next keys of a granted request, then returns them.
    pub async fn reveal_many(
        &self,
        caller: &Caller,
        request: RevealManyRequest,
    ) -> Result<RevealManyResponse, ServiceError> {
        let caller = self.authorize_many(caller)?;
        for _ in 0..PAGE_ATTEMPTS {
            if let Some(page) = self.unless_removed(Box::pin(self.reveal_page(&caller, &request))).await? {
                return Ok(page);
            }
        }
        Err(ServiceError::unavailable(
            "the requested keys kept changing while they were being read. Try again",
        ))
    }

    /// The first `limit` computers or keys that the file for boot media will lack. This reveals nothing.
    pub(crate) async fn omitted_from_boot_media(
        &self,
        caller: &Caller,
        id: &str,
        limit: usize,
    ) -> Result<Vec<LeftOutKey>, ServiceError> {
        let (caller, id) = (self.authorize_many(caller)?, RequestId(wire::uuid("id", id)?));
        let (mut omitted, mut after) = (Vec::new(), None);
        loop {
            let desk = caller.clone();
            let read = self.read_many(move |view, open| {
                Ok(match next_page(view, open, (&desk, id), after.as_ref(), true)? {
                    Ok((_, page)) => Ok((described(view, page.left_out)?, page.next)),
                    Err(refused) => Err(refused),
                })
            });
            let (left_out, next) = read.await??;
            omitted.extend(left_out);
            if next.is_none() || omitted.len() >= limit {
                omitted.truncate(limit);
                return Ok(omitted);
            }
            after = next;
        }
    }

    /// `caller` as the advanced help desk.
    fn authorize_many(&self, caller: &Caller) -> Result<Caller, ServiceError> {
        let caller = self.in_best_role(caller, |role| (role == Role::HelpdeskAdvanced).then_some(0));
        self.authorize_within(&caller, Operation::Recover)?;
        many::check_role(&caller.identity)?;
        Ok(caller)
    }

    /// As [`Service::acting`]. A session keeps the role that it was given.
    fn in_best_role(&self, caller: &Caller, fits: impl Fn(Role) -> Option<usize>) -> Caller {
        if caller.certificate.is_some() { self.acting(caller.clone(), fits) } else { caller.clone() }
    }

    async fn ask_for(
        &self,
        caller: &Caller,
        request: AskManyRequest,
    ) -> Result<AskManyResponse, ServiceError> {
        let (request_id, selection) = (wire::request_id(&request.request_id)?, select::id_of(&request)?);
        let no_quorum = self.no_quorum().await?;
        let consistency = if no_quorum.is_some() { "degraded" } else { "quorum" };
        self.catch_up().await;
        let reason = request.reason.clone();
        let (machines, unknown) = self.select_machines(caller, request).await?;
        let asked = AskMany { reason, selection, machines };
        let command = |machines: &[MachineId]| {
            let part = AskMany { reason: asked.reason.clone(), selection, machines: machines.to_vec() };
            caller.command(request_id, Action::AskMany(part))
        };
        let deed = asked.deed();
        let mut open = self.read_many(|_, open| Ok(open)).await?;
        open.retain(|own| own.held.is_none() && own.request.deed == deed && own.is_of(&caller.identity));
        let granted = open.iter().find(|own| own.request.granted_by.is_some()).map(|own| own.request.id);
        let id = match no_quorum {
            _ if granted.is_some() || asked.machines.is_empty() => granted,
            Some(no_quorum) => Some(self.decide_many_alone(command(&asked.machines), no_quorum).await?),
            None => {
                let mut id = None;
                for part in asked.machines.chunks(ASKED_PER_ENTRY_MAX) {
                    id = match self.commit_and_wait(&command(part)).await?.reply {
                        Reply::ApprovalAsked(waiting) => Some(waiting.approval),
                        other => return Err(unexpected(&other)),
                    };
                }
                id
            }
        };
        let id = id.ok_or_else(|| ServiceError::not_found(select::NO_MACHINES))?;
        let answer = self.read_many(move |view, open| {
            let Some(many) = open.into_iter().find(|own| own.request.has_had_id(id)) else { return Ok(None) };
            let mut not_listed = 0;
            for machine in asked.machines.iter().filter(|_| many.request.granted_by.is_some()) {
                not_listed += u64::from(!many.lists(view, machine)?);
            }
            Ok(Some(AskManyResponse {
                id: many.request.id.to_string(),
                machines: many.request.machines,
                expires_at_ms: many.request.expires_at.0,
                granted_by: many.second(&policy::policy(view)?).map(ToString::to_string).unwrap_or_default(),
                unknown,
                not_listed,
                freshness: None,
            }))
        });
        let answer = answer.await?.ok_or_else(|| {
            ServiceError::unavailable(
                "the request for these keys has just expired or was closed. Make the request again",
            )
        })?;
        tracing::info!(request = %id, machines = answer.machines, "many keys are asked for");
        Ok(AskManyResponse { freshness: Some(wire::freshness(&self.node, consistency)), ..answer })
    }

    /// `None` if a key has changed since it was chosen. Then nothing is audited.
    async fn reveal_page(
        &self,
        caller: &Caller,
        request: &RevealManyRequest,
    ) -> Result<Option<RevealManyResponse>, ServiceError> {
        let (request_id, id) =
            (wire::request_id(&request.request_id)?, RequestId(wire::uuid("id", &request.id)?));
        let after: Option<MachineId> = wire::optional(&request.after, str::parse)?;
        // Otherwise every page would wait for a quorum that is long gone.
        let no_quorum = if self.is_alone_for(2 * self.reveal_timeout) {
            Some(NodeError::NoQuorum(self.reveal_timeout))
        } else {
            self.no_quorum().await?
        };
        let (is_alone, desk, for_boot_media) = (no_quorum.is_some(), caller.clone(), request.for_boot_media);
        self.catch_up().await;
        let chosen = self
            .read_many(move |view, open| next_page(view, open, (&desk, id), after.as_ref(), for_boot_media));
        // Another node may know better.
        let (many, page) = chosen.await?.map_err(|error| if is_alone { error.degraded() } else { error })?;
        if !page.keys.is_empty() {
            let audited = self.audit_page(
                caller,
                request_id,
                RevealMany { request: id, keys: page.keys.clone() },
                no_quorum,
            );
            match audited.await {
                Err(error) if error.kind() == ErrorKind::Aborted => return Ok(None),
                other => other?,
            }
        }
        Box::pin(self.check_still_valid(caller)).await?;
        let node = self.node.clone();
        let answer = self.read_state(move |view| open_page(&node, view, &many, page)).await?;
        for _ in &answer.keys {
            let outcome = if is_alone { RevealOutcome::Degraded } else { RevealOutcome::Granted };
            self.node.options().metrics.reveals.count(outcome);
        }
        tracing::info!(request = %id, keys = answer.keys.len(), "a page of many keys is revealed");
        let freshness = wire::freshness(&self.node, if is_alone { "degraded" } else { "quorum" });
        Ok(Some(RevealManyResponse { freshness: Some(freshness), ..answer }))
    }

    /// Returns when the page is in this replica's audit trail, or in the journal. It is aborted if a key has changed.
    async fn audit_page(
        &self,
        caller: &Caller,
        request_id: RequestId,
        page: RevealMany,
        no_quorum: Option<NodeError>,
    ) -> Result<(), ServiceError> {
        let command = |id, page| caller.command(id, Action::RevealMany(page));
        if let Some(no_quorum) = no_quorum {
            return self.decide_many_alone(command(request_id, page), no_quorum).await.map(drop);
        }
        // A retry may find other keys, and is then a new page.
        let parts = [request_id.0].into_iter().chain(page.keys.iter().map(|key| key.0));
        let parts: Vec<u8> = parts.flat_map(uuid::Uuid::into_bytes).collect();
        let id = RequestId::derived(&[parts.as_slice()]);
        let committed = self.node.propose(&command(id, page)).await?;
        self.node.wait_applied(committed.position.index).await?;
        match committed.reply {
            Reply::Revealed(_) => Ok(()),
            Reply::Refused(refusal) if refusal == many::changed() => {
                Err(ServiceError::aborted(refusal.message()))
            }
            Reply::Refused(refusal) => Err(ServiceError::refused(refusal, committed.denial)),
            other => Err(unexpected(&other)),
        }
    }

    /// Decides `command` at this node alone, because of `no_quorum`. Returns the id of the request.
    async fn decide_many_alone(
        &self,
        command: Command,
        no_quorum: NodeError,
    ) -> Result<RequestId, ServiceError> {
        // These were checked before, but may have changed during the wait for a quorum.
        self.refuse_if_removed()?;
        self.refuse_in_quarantine()?;
        match self.node.maintenance.degraded_reveals.decide_many(command).await? {
            Ok(id) => Ok(id),
            Err(DegradedOutcome::Refused(refusal)) => Err(refused_alone(refusal)),
            Err(_) => Err(no_quorum.into()),
        }
    }

    /// Reads the state, with the open requests for many keys: those in it, and those in this node's journal.
    async fn read_many<T: Send + 'static>(
        &self,
        read: impl FnOnce(&View, Vec<ManyRequest>) -> Result<T, NodeError> + Send + 'static,
    ) -> Result<T, NodeError> {
        let alone = self.node.maintenance.degraded_reveals.clone();
        self.read_state(move |view| {
            let mut open = ManyRequest::stored(view, now())?;
            open.extend(alone.many_requests(view)?);
            read(view, open)
        })
        .await
    }
}

/// The page after the machine `after` of the request `id` among the `open` ones, if it is the `desk`'s own and is granted.
fn next_page(
    view: &View,
    open: Vec<ManyRequest>,
    (desk, id): (&Caller, RequestId),
    after: Option<&MachineId>,
    for_boot_media: bool,
) -> Result<Result<(ManyRequest, Page), ServiceError>, NodeError> {
    let own = open.into_iter().find(|own| own.request.has_had_id(id) && own.is_of(&desk.identity));
    let Some(many) = own else { return Ok(Err(ServiceError::from(many::gone(id)))) };
    if let Err(waits) = many.second(&policy::policy(view)?) {
        return Ok(Err(ServiceError::refused(waits.into(), Some(waits))));
    }
    let mut page = many.page(view, &desk.source.members(view)?, after)?;
    if for_boot_media {
        page.fit_to_boot_media(view)?;
    }
    Ok(Ok((many, page)))
}

fn refused_alone(refusal: Refusal) -> ServiceError {
    if refusal == many::changed() {
        ServiceError::aborted(refusal.message())
    } else {
        error::degraded(refusal)
    }
}

/// Opens the keys of a page that is audited. One key that does not open must not withhold the others.
fn open_page(
    node: &crate::raft::Node,
    view: &View,
    many: &ManyRequest,
    page: Page,
) -> Result<RevealManyResponse, NodeError> {
    let Page { keys: ids, mut left_out, machines, next } = page;
    let (keyring, mut keys) = (node.keyring_in(view)?, Vec::new());
    for id in ids {
        // It was purged a moment ago.
        let Some(key) = computers::key(view, id)? else { continue };
        // The id may have gone to another secret or machine since the page was audited.
        if many.is_older_than(view, &key)? {
            left_out.push((key.machine, Some(id), Omission::Newer));
            continue;
        }
        let sealed = SealedKey { key, keyring: keyring.clone() };
        let (opened, key) = (sealed.open(), sealed.key);
        match opened {
            Ok(secret) => keys.push(RevealedKey {
                secret: secret.into_bytes(),
                key_id: id.to_string(),
                machine: key.machine.to_string(),
                volume: key.volume.to_string(),
                kind: key.kind.to_string(),
            }),
            Err(error) => {
                tracing::error!(key_id = %id, %error, "one of many keys does not open");
                left_out.push((key.machine, Some(id), Omission::Unreadable));
            }
        }
    }
    Ok(RevealManyResponse {
        keys,
        left_out: described(view, left_out)?,
        next: next.map(|last| last.to_string()).unwrap_or_default(),
        page_machines: machines,
        machines: many.request.machines,
        revealed_at_ms: now().0,
        freshness: None,
    })
}

fn described(
    view: &View,
    left_out: Vec<(MachineId, Option<KeyId>, Omission)>,
) -> Result<Vec<LeftOutKey>, NodeError> {
    let policy = policy::policy(view)?;
    let need_of = |key| Need::of(view, &policy, key).ok().flatten();
    let describe = |(machine, key, why): (MachineId, Option<KeyId>, Omission)| LeftOutKey {
        machine: machine.to_string(),
        key_id: key.map(|id| id.to_string()).unwrap_or_default(),
        cause: why.code().to_owned(),
        why: match key.filter(|_| why == Omission::NeedsApproval).and_then(need_of) {
            Some(need) => format!("{}: ask for this key separately", ApprovalCause::Key(need)),
            None => why.to_string(),
        },
    };
    Ok(left_out.into_iter().map(describe).collect())
}
