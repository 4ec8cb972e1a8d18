//! The keys of many computers: the form, the wait for a second person, and then the CSV or the sheets.

use askama::Template;
use axum::body::Body;
use axum::http::header::CONTENT_TYPE;
use axum::response::IntoResponse as _;
use futures_util::stream::{StreamExt as _, TryStreamExt as _, iter, try_unfold};
use strongroom_domain::policy::ticket;
use strongroom_lists::computer_list::{ComputerList, Fault, Purpose};
use strongroom_lists::key_list::{KeyList, SheetWords, security_policy};
use strongroom_protocol::proto::{
    AskManyRequest, AskManyResponse, GuardedRequest, LeftOutKey, RevealManyRequest,
};
use strongroom_values::ids::{RequestId, Timestamp};
use strongroom_values::secrets::check_is_none;

use super::{answer, guarded, or_problem};
use crate::service::{ErrorKind, ServiceError};
use crate::web::oversight::{control, words};
use crate::web::pages::approvals::reloading;
use crate::web::pages::ask::ReasonField;
use crate::web::pages::frame::error_page_titled;
use crate::web::pages::page_request::PageRequest;
use crate::web::pages::texts::{Language, Text};
use crate::web::pages::{ADVANCED_DESK, PageResult, redirect};
use crate::web::with_header;

/// The kind of these requests in the queue.
const KIND: &str = "reveal-many";
/// Most omitted computers, and most unknown names, that a page lists.
const LISTED_MAX: usize = 500;

#[derive(Template)]
#[template(path = "oversight/many_keys.html", config = "web/askama.toml")]
struct ManyKeysForm<'a> {
    v: &'a PageRequest,
    reason: ReasonField,
    /// The visitor's open requests.
    own: Vec<GuardedRequest>,
    /// The request that the form has made, if it lacks some of the computers.
    asked: Option<AskManyResponse>,
    problem: Option<&'a ServiceError>,
}

pub(in crate::web::pages) async fn form(v: &PageRequest) -> PageResult {
    let reason = ReasonField::read(v, v.service().policy()?.reasons, &[]);
    let outcome = match &reason.given {
        Some(given) => or_problem(ask(v, given).await)?.map(Some),
        None if v.is_post() => Err(ServiceError::invalid_argument("the form has problems")),
        None => Ok(None),
    };
    let (asked, problem) = match outcome {
        Ok(Some(asked)) if asked.unknown.is_empty() && asked.not_listed == 0 => {
            return Ok(redirect(&format!("/many/{}", asked.id)));
        }
        Ok(asked) => (asked, None),
        Err(problem) => (None, Some(problem)),
    };
    let mut own = guarded::queue(v).await?;
    own.retain(|request| is_own(v, request));
    answer(&ManyKeysForm { v, reason, own, asked, problem: problem.as_ref() }, problem.as_ref())
}

async fn ask(v: &PageRequest, reason: &str) -> Result<AskManyResponse, ServiceError> {
    let reason = ticket::join(reason, v.field("ticket"))?;
    let [listed, pattern, group, unit] = ["machines", "pattern", "group", "unit"].map(|name| v.field(name));
    // The page repeats the list.
    check_is_none("machines", listed)?;
    let invalid = |fault: &Fault| ServiceError::invalid_argument(fault.to_string()).with_field("machines");
    let list = ComputerList::read(listed, Purpose::Reveal).map_err(|fault| invalid(&fault))?;
    if let (None, Some(fault)) = (list.computers.first(), list.skipped.first()) {
        return Err(invalid(fault));
    }
    let message = AskManyRequest {
        request_id: v.request_id(&[&reason, listed, pattern, group, unit]),
        reason,
        machines: list.names(),
        serials: list.serials(),
        pattern: pattern.to_owned(),
        group: group.to_owned(),
        unit: unit.to_owned(),
        list: String::new(),
    };
    let mut asked = v.service().ask_many(&v.http.caller(v.identity(ADVANCED_DESK)?), message).await?;
    asked.unknown.extend(list.skipped.iter().map(|fault| fault.place.to_string()));
    asked.unknown.truncate(LISTED_MAX);
    Ok(asked)
}

#[derive(Template)]
#[template(path = "oversight/many_keys_request.html", config = "web/askama.toml")]
struct ManyKeysRequest<'a> {
    v: &'a PageRequest,
    request: &'a GuardedRequest,
    /// What the file for boot media lacks, once the request is granted.
    omitted: Vec<LeftOutKey>,
}

/// Shows how the visitor's own request stands.
pub(in crate::web::pages) async fn follow(v: &PageRequest) -> PageResult {
    let shown = match control::request(v.overseer()?, &v.http.id, "").await {
        Err(error) if is_closed(&error) => return guarded::closed(v),
        shown => shown?,
    };
    let Some(request) = shown.request.filter(|request| is_own(v, request)) else { return guarded::closed(v) };
    let mut omitted = Vec::new();
    if !request.granted_by.is_empty() {
        let caller = v.http.caller(v.identity(ADVANCED_DESK)?);
        v.http.announce_long_answer();
        omitted = v.service().omitted_from_boot_media(&caller, &request.id, LISTED_MAX).await?;
    }
    let page = answer(&ManyKeysRequest { v, request: &request, omitted }, None)?;
    Ok(if request.granted_by.is_empty() { reloading(v, page) } else { page })
}

impl ManyKeysRequest<'_> {
    /// The text with this key, whose `{time}` is the end of the request.
    fn until(&self, key: &'static str) -> Text {
        self.v.t(key).time(Timestamp(self.request.expires_at_ms.unwrap_or_default()))
    }
}

/// Sends all keys as one file. A page is revealed only when the browser reads on, so one that has left causes no more
/// rotations. An error after the first page breaks the connection, so that nobody takes a part for the whole.
pub(in crate::web::pages) async fn reveal(v: &PageRequest) -> PageResult {
    let (list, file_name) = match v.field("format") {
        "sheets" => (KeyList::Sheets(sheet_words(v.language)), None),
        // CrowdStrike's image builder looks for this name, and goes on without keys if it is missing.
        "boot-media" => (KeyList::BootMedia, Some("BitLockerKeys.csv")),
        _ => (KeyList::Csv, Some("recovery-keys.csv")),
    };
    let (service, caller) = (v.service().clone(), v.http.caller(v.identity(ADVANCED_DESK)?));
    let (id, form) = (v.http.id.clone(), v.request_id(&[&v.http.id]));
    let mut parts = try_unfold(Some(String::new()), move |after| {
        let (service, caller, list) = (service.clone(), caller.clone(), list.clone());
        let (id, form) = (id.clone(), form.clone());
        async move {
            let Some(after) = after else { return Ok(None) };
            // Pressing a button again after a broken download is a retry of each page.
            let request_id = RequestId::derived(&[form.as_bytes(), after.as_bytes()]).to_string();
            let (is_first, for_boot_media) = (after.is_empty(), list.is_for_boot_media());
            let page = service
                .reveal_many(&caller, RevealManyRequest { request_id, id, after, for_boot_media })
                .await?;
            let part = list.part(&page, is_first).into_bytes();
            Ok::<_, ServiceError>(Some((part, Some(page.next).filter(|next| !next.is_empty()))))
        }
    })
    .boxed();
    v.http.announce_long_answer();
    let first = match parts.try_next().await {
        Err(error) if is_closed(&error) => return guarded::closed(v),
        Err(error) if error.approval().is_some() => {
            return Ok(error_page_titled(v, &error, v.t("wait.title")));
        }
        first => first?,
    };
    let body = Body::from_stream(iter(first.map(Ok)).chain(parts));
    Ok(if let Some(name) = file_name {
        let csv = ([(CONTENT_TYPE, "text/csv; charset=utf-8")], body).into_response();
        with_header(csv, "content-disposition", &format!("attachment; filename=\"{name}\""))
    } else {
        let policy = format!("{}; frame-ancestors 'none'", security_policy());
        let sheets = ([(CONTENT_TYPE, "text/html; charset=utf-8")], body).into_response();
        with_header(sheets, "content-security-policy", &policy)
    })
}

fn sheet_words(language: Language) -> SheetWords {
    let text = |key: &'static str| language.text(key).pattern;
    SheetWords {
        language: language.0,
        title: text("many.sheet_title"),
        advice: text("many.sheet_advice"),
        key_id: text("common.key_id"),
        left_out: text("many.sheet_left_out"),
        end: text("many.sheet_end"),
    }
}

fn is_own(v: &PageRequest, request: &GuardedRequest) -> bool {
    request.kind == KIND && v.is_visitor(&request.asked_by)
}

fn is_closed(error: &ServiceError) -> bool {
    matches!(error.kind(), ErrorKind::NotFound | ErrorKind::InvalidArgument)
}

impl PageRequest {
    /// Whether the visitor may ask for the keys of many computers.
    pub fn may_ask_many(&self) -> bool {
        self.identity(ADVANCED_DESK).is_ok()
    }
}
