//! The requests on the page of approvals that are neither reveals nor exemptions, and the page of one of them.

use std::collections::BTreeMap;
use std::time::{Duration, Instant};

use askama::Template;
use strongroom_domain::approvals::{self, Request, RequestedAction};
use strongroom_protocol::proto::{GuardedRequest, RequestedMachine};
use strongroom_values::ids::{Identity, Timestamp};
use tokio::time::timeout;

use super::answer;
use crate::service::{ErrorKind, ServiceError, now};
use crate::web::oversight::rules::{EffectAnswer, PolicyKind};
use crate::web::oversight::{control, words};
use crate::web::pages::frame::{error_page_titled, unrendered};
use crate::web::pages::page_request::PageRequest;
use crate::web::pages::texts::Text;
use crate::web::pages::{APPROVERS, OFFICERS, PageResult, redirect};

/// Longest wait for the previews on the list of all requests, where callers wait for their keys too.
const LIST_PATIENCE: Duration = Duration::from_secs(2);

#[derive(Template)]
#[template(path = "oversight/guarded_requests.html", config = "web/askama.toml")]
struct GuardedRequests<'a> {
    v: &'a PageRequest,
    requests: Vec<GuardedRequest>,
    /// For each request to change the policy, the preview that its author has seen, counted again.
    previews: BTreeMap<String, Result<Vec<EffectAnswer>, ServiceError>>,
}

#[derive(Template)]
#[template(path = "oversight/guarded.html", config = "web/askama.toml")]
struct GuardedPage<'a> {
    v: &'a PageRequest,
    card: GuardedRequests<'a>,
    machines: Vec<RequestedMachine>,
    /// The link to the next page of machines.
    next: Option<String>,
}

/// The whole queue but the reveals. The advanced help desk has only the requests for many keys.
pub(in crate::web::pages) async fn queue(v: &PageRequest) -> Result<Vec<GuardedRequest>, ServiceError> {
    if v.identity(APPROVERS).is_err() {
        return Ok(Vec::new());
    }
    Ok(control::requests(v.overseer()?).await?.requests)
}

/// The requests as HTML; `None` if there are none.
pub(in crate::web::pages) async fn beside_approvals(v: &PageRequest) -> Result<Option<String>, ServiceError> {
    let mut requests = queue(v).await?;
    // An exemption has a card of its own, with the state of its computer.
    requests.retain(|request| request.kind != "exemption");
    if requests.is_empty() {
        return Ok(None);
    }
    GuardedRequests::of(v, requests).await?.render().map(Some).map_err(unrendered)
}

pub(in crate::web::pages) async fn page(v: &PageRequest) -> PageResult {
    let shown = match control::request_page(v.overseer()?, &v.http.id, v.field("after")).await {
        Err(error) if matches!(error.kind(), ErrorKind::NotFound | ErrorKind::InvalidArgument) => {
            return closed(v);
        }
        shown => shown?,
    };
    let Some(request) = shown.request else { return closed(v) };
    let path = format!("/approvals/{}", request.id);
    // The list has grown since its first page. Nobody may grant machines that were put on a page behind them.
    if request.id != v.http.id && !v.field("after").is_empty() {
        return Ok(redirect(&path));
    }
    let next = (!shown.next.is_empty()).then(|| v.link(&path, &[], ("after", &shown.next)));
    let card = GuardedRequests::of(v, vec![request]).await?;
    answer(&GuardedPage { v, card, machines: shown.machines, next }, None)
}

/// Saves the policy of the visitor's own granted request, which has all of its text.
pub(in crate::web::pages) async fn save_policy(v: &PageRequest) -> PageResult {
    let (by, person) = (v.overseer()?, v.identity(OFFICERS)?.person());
    let open = v.service().read_state(|view| Ok(Request::queue(view, now())?)).await?;
    let own = open.into_iter().find(|request| {
        request.id.to_string() == v.http.id
            && request.granted_by.is_some()
            && request.asked_by.person() == person
    });
    let Some(RequestedAction::SetPolicy { policy, replaces }) = own.map(|request| request.deed) else {
        return closed(v);
    };
    PolicyKind::Reveals.set(by, v.request_id(&[&policy]), policy, replaces).await?;
    Ok(redirect("/rules?saved=reveals"))
}

pub(super) fn closed(v: &PageRequest) -> PageResult {
    Ok(error_page_titled(v, &ServiceError::not_found("no such request"), v.t("wait.unknown")))
}

impl<'a> GuardedRequests<'a> {
    async fn of(v: &'a PageRequest, requests: Vec<GuardedRequest>) -> Result<Self, ServiceError> {
        let (mut previews, began) = (BTreeMap::new(), Instant::now());
        for request in requests.iter().filter(|own| own.granted_by.is_empty()) {
            if let Some(policy) = v.service().requested_policy(request).await {
                let preview = PolicyKind::Reveals.preview(v.overseer()?, &policy);
                let patience = if v.http.id.is_empty() {
                    LIST_PATIENCE.saturating_sub(began.elapsed())
                } else {
                    Duration::MAX
                };
                let too_slow = |_| {
                    Err(ServiceError::unavailable(
                        "the preview takes too long for this list. Open the request to see it",
                    ))
                };
                previews
                    .insert(request.id.clone(), timeout(patience, preview).await.unwrap_or_else(too_slow));
            }
        }
        Ok(Self { v, requests, previews })
    }

    fn times(&self, request: &GuardedRequest) -> Text {
        let ago = self.v.ago(&Timestamp(request.asked_at_ms));
        match request.expires_at_ms {
            Some(end) => self.v.t("approvals.open_until").nested("ago", &ago).time(Timestamp(end)),
            None => ago,
        }
    }

    fn is_listing(&self) -> bool {
        self.v.http.id.is_empty()
    }
}

impl PageRequest {
    /// Whether `identity` is one of the visitor's.
    pub(super) fn is_visitor(&self, identity: &str) -> bool {
        let both = identity.parse::<Identity>().ok().zip(self.signed_in().ok());
        both.is_some_and(|(other, session)| other.person() == session.account.first.person())
    }

    /// Whether two-person control is on.
    pub(super) fn is_controlled(&self) -> Result<bool, ServiceError> {
        Ok(approvals::is_on(&self.service().node.view()?)?)
    }
}
