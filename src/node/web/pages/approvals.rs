//! Requests that need a second person: the page of the one who waits, and that of the one who decides. Both pages
//! reload by themselves.

use askama::Template;
use axum::response::Response;
use strongroom_domain::callers::denial::Denial;
use strongroom_domain::computers::need::Need;
use strongroom_domain::reveals::Reveal;
use strongroom_domain::reveals::briefing::Claim;
use strongroom_domain::trail::key_requests::{ApprovalSteps, KeyRequest, RequestState};
use strongroom_protocol::proto::{DecideApprovalRequest, ListApprovalsRequest};
use strongroom_values::ids::{Identity, Role};

use super::frame::{error_page_titled, render};
use super::oversight::{exemptions, guarded};
use super::page_request::PageRequest;
use super::texts::Text;
use super::{APPROVERS, ASKERS, END_USER, PageResult, key, redirect};
use crate::approval_cause::ApprovalCause;
use crate::service::desk::ListedRequest;
use crate::service::{ErrorKind, ServiceError};
use crate::web::failure::failed;
use crate::web::with_header;

/// The texts of both pages name this number.
const RELOAD_SECONDS: u64 = 10;
/// Most requests on a page that have ended.
const ENDED_SHOWN_MAX: usize = 8;

#[derive(Template)]
#[template(path = "request.html", config = "web/askama.toml")]
struct RequestPage<'a> {
    v: &'a PageRequest,
    listed: &'a ListedRequest,
    steps: &'a ApprovalSteps,
    approvers: Vec<Role>,
}

impl RequestPage<'_> {
    fn is_obsolete(&self) -> bool {
        self.listed.causes == [ApprovalCause::Obsolete]
    }
}

/// Shows how the visitor's own request stands.
pub(super) async fn follow(v: &PageRequest) -> PageResult {
    let own = v.signed_in()?.account.requests(&v.http).await?;
    let mut own = own.iter().filter_map(|listed| Some((listed, listed.request.approval.as_ref()?)));
    let found = own.find(|(_, steps)| steps.id.to_string() == v.http.id);
    let Some((listed, steps)) = found else {
        let unknown = ServiceError::not_found("no such request");
        return Ok(error_page_titled(v, &unknown, v.t("wait.unknown")));
    };
    let page =
        render(&RequestPage { v, listed, steps, approvers: v.service().policy()?.approval.approvers })?;
    Ok(if listed.request.state == RequestState::Waiting { reloading(v, page) } else { page })
}

/// Repeats a request word for word, as an approval demands. The form has all of it, so the key can still be saved
/// when the request is no longer listed.
pub(super) async fn repeat(v: &PageRequest) -> PageResult {
    let identity =
        v.identity(if v.field("role") == Role::SelfService.as_str() { END_USER } else { ASKERS })?;
    let (key_id, user) = (v.field("key").parse()?, v.field("user").parse().ok());
    key::reveal(v, identity, Reveal { key_id, user, reason: v.field("reason").to_owned() }).await
}

#[derive(Template)]
#[template(path = "approvals.html", config = "web/askama.toml")]
struct ApprovalsPage<'a> {
    v: &'a PageRequest,
    /// Each request, with the reason why the visitor cannot decide it.
    waiting: Vec<(ListedRequest, Option<Text>)>,
    /// The other commands that wait, as HTML.
    commands: Option<String>,
    /// The requests for exemptions as HTML, and whether more of them wait.
    exemptions: Option<(String, bool)>,
    decided: Vec<ListedRequest>,
    problem: Option<Text>,
}

impl ApprovalsPage<'_> {
    /// The warnings that an approval would overrule a refusal, or is for an older key.
    fn warnings(&self, listed: &ListedRequest) -> Vec<Text> {
        let mut sentences = Vec::new();
        for cause in &listed.causes {
            let reason = match *cause {
                ApprovalCause::Refused(Denial::NotTheirs(_, reason)) => Some(reason),
                ApprovalCause::Refused(_) => None,
                _ => continue,
            };
            sentences.push("queue.overrules");
            if let Some(reason) = reason {
                sentences.push(if reason.is_decided() {
                    "denied.do_not_give"
                } else {
                    "approvals.check_first"
                });
            }
        }
        sentences.extend(listed.briefing.is_outdated.then_some("approvals.older_key"));
        sentences.into_iter().map(|key| self.v.t(key)).collect()
    }

    /// Who says that a person uses the computer, and when.
    fn source(&self, claim: &Claim) -> Text {
        let text = match claim.source {
            "device" => "approvals.signed_in",
            "import" => "approvals.imported",
            _ => "approvals.assigned",
        };
        self.v.t(text).date(claim.at)
    }
}

pub(super) async fn list(v: &PageRequest) -> PageResult {
    list_with(v, None).await
}

async fn list_with(v: &PageRequest, problem: Option<Text>) -> PageResult {
    let (approver, policy) = (v.signed_in()?.account.approver(v.service())?, v.service().policy()?);
    let all = v.service().approval_requests(&v.http.caller(approver)).await?;
    let (commands, exemptions) =
        (guarded::beside_approvals(v).await?, exemptions::beside_approvals(v).await?);
    let (waiting, mut decided): (Vec<_>, _) =
        all.into_iter().partition(|listed| listed.request.state == RequestState::Waiting);
    decided.truncate(ENDED_SHOWN_MAX);
    // The oldest first, so that a new request never slips under the pointer.
    let waiting = waiting.into_iter().rev().map(|listed| {
        let person = listed.request.by.person();
        let obstacle = if person == approver.person() { "approvals.own" } else { "approvals.not_yours" };
        let needs_quorum = listed.request.approval.as_ref().is_some_and(|steps| !steps.degraded);
        let outage = (needs_quorum && v.is_alone()).then_some("approvals.stuck");
        (listed, policy.may_approve(approver, &person).err().map(|_| obstacle).or(outage).map(|key| v.t(key)))
    });
    let page = ApprovalsPage { v, waiting: waiting.collect(), commands, exemptions, decided, problem };
    Ok(reloading(v, render(&page)?))
}

pub(super) async fn decide(v: &PageRequest) -> PageResult {
    let (approval, decision) = (v.field("approval"), v.field("granted"));
    let confirm_user = decision == "confirm";
    let granted = confirm_user
        || decision.parse().map_err(|_| ServiceError::invalid_argument("the form has no decision"))?;
    let message = DecideApprovalRequest {
        request_id: v.request_id(&[approval, decision]),
        approval: approval.to_owned(),
        granted,
        confirm_user,
    };
    let caller = v.http.caller(v.signed_in()?.account.decider(&v.http, approval).await?);
    let Err(error) = v.service().decide_approval(&caller, message).await else {
        return Ok(redirect(if v.reloads() { "/approvals" } else { "/approvals?still=1" }));
    };
    let problem = match error.kind() {
        ErrorKind::AlreadyExists | ErrorKind::NotFound => "approvals.gone",
        ErrorKind::PermissionDenied => "approvals.not_yours",
        _ => return Err(error),
    };
    Ok(failed(list_with(v, Some(v.t(problem))).await?, &error))
}

/// How many requests wait for a decision that the visitor may make.
pub(super) async fn count_to_decide(v: &PageRequest) -> Result<usize, ServiceError> {
    if v.identity(APPROVERS).is_err() {
        return Ok(0);
    }
    let (approver, policy) = (v.signed_in()?.account.approver(v.service())?, v.service().policy()?);
    let open = v.service().list_approvals(&v.http.caller(approver), ListApprovalsRequest::default()).await?;
    let queue = guarded::queue(v).await?;
    let others = queue.iter().filter(|request| request.granted_by.is_empty() && request.obstacle.is_empty());
    let waiting = open.approvals.iter().filter(|approval| approval.granted_by.is_empty());
    let askers = waiting.filter_map(|approval| approval.asked_by.parse::<Identity>().ok());
    Ok(askers.filter(|asker| policy.may_approve(approver, &asker.person()).is_ok()).count() + others.count())
}

/// The open requests of `identity`, then the last few others.
pub(super) async fn recent(v: &PageRequest, identity: &Identity) -> Result<Vec<ListedRequest>, ServiceError> {
    let own = v.service().own_requests(&v.http.caller(identity)).await?;
    let (open, ended): (Vec<_>, _) = own.into_iter().partition(|listed| listed.request.state.is_open());
    Ok(open.into_iter().chain(ended.into_iter().take(ENDED_SHOWN_MAX)).collect())
}

pub(super) fn reloading(v: &PageRequest, page: Response) -> Response {
    if v.reloads() {
        with_header(page, "refresh", &format!("{RELOAD_SECONDS}; url={}", v.path()))
    } else {
        page
    }
}

impl PageRequest {
    /// A visitor can stop it: a screen reader begins anew with each reload.
    pub(super) fn reloads(&self) -> bool {
        self.field("still").is_empty()
    }

    /// Why a request needs approval, with one sentence for each cause.
    fn causes(&self, listed: &ListedRequest) -> Vec<Text> {
        let user = self.recipient(&listed.request).unwrap_or_default();
        let sentence = |cause: &ApprovalCause| match *cause {
            ApprovalCause::Key(Need::Lost) => self.t("need.lost"),
            ApprovalCause::Key(Need::WasLost) => self.t("need.was_lost"),
            ApprovalCause::Key(Need::Policy) => self.t("need.policy"),
            ApprovalCause::Refused(Denial::Limit { limit, .. }) => {
                self.t("queue.over_limit").with("count", limit)
            }
            ApprovalCause::Refused(Denial::NotTheirs(_, reason)) => self.why(&user, false, reason.code()),
            ApprovalCause::Refused(Denial::NotYourMachine) => self.t("need.not_yours"),
            ApprovalCause::Refused(Denial::NoUsers) => self.t("denied.no_users"),
            ApprovalCause::Refused(_) => self.t("denied.user").code("user", &user),
            ApprovalCause::NoQuorum => self.t("need.no_quorum"),
            ApprovalCause::LimitWithoutQuorum => self.t("need.limit"),
            ApprovalCause::Obsolete => self.t("need.obsolete"),
        };
        listed.causes.iter().map(sentence).collect()
    }

    /// The person who will use the key.
    fn recipient(&self, request: &KeyRequest) -> Option<String> {
        request.by.user().or_else(|| request.user.clone()).map(String::from)
    }

    fn role(&self, role: &Role) -> Text {
        self.word("actor_role", role)
    }

    pub(super) fn state(&self, state: &RequestState) -> Text {
        self.t(match state {
            RequestState::Waiting => "recover.state_waiting",
            RequestState::Approved => "recover.state_approved",
            RequestState::Rejected | RequestState::Denied => "recover.state_denied",
            RequestState::Expired => "recover.state_expired",
            RequestState::Shown => "recover.state_shown",
        })
    }

    /// The computer of a request, or its key id if there is no such key.
    pub(super) fn computer(&self, request: &KeyRequest) -> String {
        request.machine.clone().map_or_else(|| self.short(request.key_id), String::from)
    }
}
