//! Requests for keys as the people at the desk see them: their own, and those that need a second person.

use std::time::Duration;

use strongroom_domain::callers::Operation;
use strongroom_domain::computers::scope::Members;
use strongroom_domain::reveals::briefing::Briefing;
use strongroom_domain::reveals::decide::tied_since;
use strongroom_domain::reveals::journal::approvals::open_approvals;
use strongroom_domain::reveals::tallies;
use strongroom_domain::reveals::unlisted::key_meant_by;
use strongroom_domain::trail::key_requests::{self, KeyRequest, RequestState};
use strongroom_domain::{approvals, computers, policy};
use strongroom_values::ids::{Identity, KeyId, Role, VolumeId};
use strongroom_values::tally::DAY_MS;
use tokio::time::timeout;

use super::authz::Caller;
use super::{Service, ServiceError, now};
use crate::approval_cause::{ApprovalCause, unlocks_lost_machine};

/// Longest wait for a quorum before a page is made from this replica as it is.
const CATCH_UP_TIMEOUT: Duration = Duration::from_secs(1);
/// Most requests in a list that have ended; older ones are left out. Open ones are all listed.
pub const ENDED_MAX: usize = 50;

/// A request for a key, with what helps to judge it.
#[derive(Debug, Clone)]
pub struct ListedRequest {
    /// The request.
    pub request: KeyRequest,
    /// The volume of its key.
    pub volume: Option<VolumeId>,
    /// Whether the user who was named may have the key.
    pub user_is_known: bool,
    /// How many keys the person who asked was shown within the last day.
    pub shown_today: u64,
    /// Whether its key unlocks a machine that is currently reported lost or stolen.
    pub(crate) is_lost: bool,
    /// Why it needs approval; empty once it has ended.
    pub(crate) causes: Vec<ApprovalCause>,
    /// What an approver is told while it waits.
    pub briefing: Briefing,
}

impl Service {
    /// Brings this replica up to date if a quorum answers soon. Returns whether one did. A person's next step
    /// may reach another node, which must know of the step before.
    pub async fn catch_up(&self) -> bool {
        let confirm = async { self.node.wait_applied(self.node.read_index().await.ok()?).await.ok() };
        self.node.leader_in_contact().is_some()
            && matches!(timeout(CATCH_UP_TIMEOUT, confirm).await, Ok(Some(())))
    }

    /// The caller's own recent requests, the newest first.
    ///
    /// # Errors
    /// As [`Service::authorize`], for [`Operation::Recover`].
    pub async fn own_requests(&self, caller: &Caller) -> Result<Vec<ListedRequest>, ServiceError> {
        let members = self.authorize_within(caller, Operation::Recover)?;
        let mut listed = self.reveal_requests(caller.identity.clone(), true, members).await?;
        for ListedRequest { request, volume, is_lost, user_is_known, causes, .. } in &mut listed {
            *causes = ApprovalCause::for_requester(std::mem::take(causes));
            // An end user learns nothing about somebody else's key, unless an approver has agreed.
            let is_theirs = match request.state {
                RequestState::Approved | RequestState::Shown => true,
                RequestState::Denied => false,
                RequestState::Waiting | RequestState::Rejected | RequestState::Expired => *user_is_known,
            };
            if request.by.role == Role::SelfService && !is_theirs {
                (request.machine, *volume, *is_lost) = (None, None, false);
            }
        }
        Ok(listed)
    }

    /// Everybody's recent requests that needed a second person, the newest first.
    ///
    /// # Errors
    /// As [`Service::authorize`], for [`Operation::Approve`].
    pub async fn approval_requests(&self, caller: &Caller) -> Result<Vec<ListedRequest>, ServiceError> {
        let members = self.authorize_within(caller, Operation::Approve)?;
        self.reveal_requests(caller.identity.clone(), false, members).await
    }

    /// The key that an end user means by the beginning of its ID or by its computer's name, so that they can ask an approver
    /// for it.
    ///
    /// # Errors
    /// As [`Service::authorize`], for [`Operation::Recover`].
    pub async fn key_meant_by(&self, caller: &Caller, text: String) -> Result<Option<KeyId>, ServiceError> {
        let members = self.authorize_within(caller, Operation::Recover)?;
        Ok(self.read_state(move |view| Ok(key_meant_by(&members.over(view), &text)?)).await?)
    }

    /// The requests of `reader` if `wants_own`, or else all with an approval.
    async fn reveal_requests(
        &self,
        reader: Identity,
        wants_own: bool,
        members: Members,
    ) -> Result<Vec<ListedRequest>, ServiceError> {
        let journal = self.node.maintenance.degraded_reveals.own_entries();
        let listed = self.read_state(move |view| {
            let (at, policy) = (now(), policy::policy(view)?);
            let (mut listed, mut ended) = (Vec::new(), 0);
            let open = [approvals::open_reveals(view, at)?, open_approvals(view, &journal, at)?].concat();
            for mut request in key_requests::recent(view, &journal, at)? {
                let is_wanted = if wants_own {
                    request.by == reader
                } else {
                    request.approval.is_some() && members.may_decide(view, request.key_id)?
                };
                if !is_wanted || (!request.state.is_open() && ended == ENDED_MAX) {
                    continue;
                }
                ended += usize::from(!request.state.is_open());
                let key = computers::key(&members.over(view), request.key_id)?;
                // A denied request knows the machine of another desk's key.
                request.machine.take_if(|_| members.is_limited() && key.is_none());
                let user = request.by.user().or_else(|| request.user.clone());
                let assigned =
                    key.as_ref().zip(user).map(|(key, user)| tied_since(view, key, &user, at)).transpose()?;
                let steps = request.approval.as_ref().filter(|_| key.is_some());
                let (mut causes, mut briefing) = (Vec::new(), Briefing::default());
                if let Some(steps) = steps
                    && let Some(approval) = open.iter().find(|approval| approval.id == steps.id)
                {
                    causes = ApprovalCause::of(view, &policy, approval, steps.degraded);
                    if request.state == RequestState::Waiting {
                        briefing = Briefing::of(view, approval, &reader, at)?;
                        briefing.confirmable.take_if(|_| steps.degraded);
                    }
                }
                listed.push(ListedRequest {
                    is_lost: key.is_some() && unlocks_lost_machine(view, request.key_id),
                    causes,
                    briefing,
                    volume: key.map(|key| key.volume),
                    user_is_known: assigned.flatten().is_some(),
                    shown_today: tallies::reveal_tally(view, Some(request.by.person()))?
                        .slots
                        .within(DAY_MS, at),
                    request,
                });
            }
            Ok(listed)
        });
        Ok(listed.await?)
    }
}
