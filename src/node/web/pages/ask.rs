//! The forms before a key is shown: for whom and why at the desk, which key and why for an end user.
//!
//! A form is sent to its own address. It comes back with its problems, or the key does.

use askama::Template;
use strongroom_domain::apply::check_reason;
use strongroom_domain::command::Reveal;
use strongroom_domain::ids::{KeyId, Role, UserName};
use strongroom_domain::policy::document::Reasons;
use strongroom_domain::policy::must_name_user;
use strongroom_domain::secrets::check_is_none;
use strongroom_protocol::proto::{FindRequest, Key};

use super::frame::render;
use super::page_request::PageRequest;
use super::search::find;
use super::shown_key::ShownKey as _;
use super::texts::{Language, Text};
use super::{DESK, END_USER, PageResult, approvals, key};
use crate::service::ServiceError;
use crate::service::desk::ListedRequest;
use crate::web::failure::failed;
use crate::web::form_encoded;

/// The reasons of end users, if the policy lists none. They go on record in English.
const END_USER_REASONS: [&str; 3] = ["self.why_pin", "self.why_update", "self.why_unknown"];

#[derive(Template)]
#[template(path = "ask.html", config = "web/askama.toml")]
struct DeskForm<'a> {
    v: &'a PageRequest,
    key: Key,
    needs_user: bool,
    lacks_user: bool,
    reason: ReasonField,
    /// The query of the search that led here.
    back: String,
}

pub(super) async fn at_the_desk(v: &PageRequest) -> PageResult {
    let (identity, unknown) = (v.identity(DESK)?, || ServiceError::not_found("no such key"));
    let key_id: KeyId = v.http.id.parse().map_err(|_| unknown())?;
    let reason = ReasonField::read(v, v.service().policy()?.reasons, &[]);
    let (user, needs_user) = (v.field("user").parse::<UserName>().ok(), must_name_user(identity.role));
    let lacks_user = v.is_post() && user.is_none() && (needs_user || !v.field("user").is_empty());
    if let Some(reason) = reason.given.clone().filter(|_| !lacks_user) {
        return key::reveal(v, identity, Reveal { key_id, user, reason }).await;
    }
    let query = FindRequest { key_id_prefix: key_id.to_string(), ..FindRequest::default() };
    let key = find(v, identity, query).await?.keys.pop().ok_or_else(unknown)?;
    form(v, &DeskForm { v, key, needs_user, lacks_user, reason, back: form_encoded(&[("q", v.echo("q"))]) })
}

#[derive(Template)]
#[template(path = "self.html", config = "web/askama.toml")]
struct EndUserForm<'a> {
    v: &'a PageRequest,
    user: String,
    current: Vec<Key>,
    older: Vec<Key>,
    /// Whether the locked screens show the ids of all keys.
    is_by_id: bool,
    lacks_key: bool,
    reason: ReasonField,
    /// Requests that wait for a second person, or were approved.
    open: Vec<ListedRequest>,
}

pub(super) async fn as_end_user(v: &PageRequest) -> PageResult {
    let (identity, policy) = (v.identity(END_USER)?, v.service().policy()?);
    let reason = ReasonField::read(v, policy.reasons.clone(), &END_USER_REASONS);
    let key_id = v.field("key").parse::<KeyId>().ok();
    if let Some((key_id, reason)) = key_id.zip(reason.given.clone()).filter(|_| !v.field("notice").is_empty())
    {
        return key::reveal(v, identity, Reveal { key_id, user: identity.user(), reason }).await;
    }
    let mut keys = find(v, identity, FindRequest::default()).await?.keys;
    keys.retain(|key| key.kind.parse().is_ok_and(|kind| policy.allows_kind(Role::SelfService, kind)));
    let is_by_id = keys.iter().all(Key::has_id_on_screen);
    let (older, current) = keys.into_iter().partition(Key::is_older);
    let mut open = approvals::recent(v, identity).await?;
    open.retain(|listed| listed.request.state.is_open());
    let lacks_key = v.is_post() && key_id.is_none();
    form(v, &EndUserForm { v, user: v.name(identity), current, older, is_by_id, lacks_key, reason, open })
}

fn form(v: &PageRequest, page: &dyn askama::DynTemplate) -> PageResult {
    let page = render(page)?;
    Ok(if v.is_post() {
        failed(page, &ServiceError::invalid_argument("the form has problems"))
    } else {
        page
    })
}

/// The part of a form that asks why.
struct ReasonField {
    /// Each reason as it goes on record, and as it is shown.
    choices: Vec<(String, Text)>,
    takes_own_words: bool,
    /// The reason, if the form was sent with one that the policy accepts.
    given: Option<String>,
    problem: Option<Text>,
}

impl ReasonField {
    /// `defaults` are the texts to choose from if the policy lists no reasons.
    fn read(v: &PageRequest, rules: Reasons, defaults: &[&'static str]) -> Self {
        let mut choices: Vec<_> =
            rules.listed.iter().map(|reason| (reason.clone(), Text::quote(reason))).collect();
        if choices.is_empty() {
            choices.extend(
                defaults.iter().map(|key| (Language::ENGLISH.text(key).pattern.to_owned(), v.t(key))),
            );
            choices.retain(|(reason, _)| rules.admit(reason).is_ok());
        }
        let reason = match v.field("reason") {
            // Pasted words may have tabs.
            "" => v.field("words").split_whitespace().collect::<Vec<_>>().join(" "),
            chosen => chosen.to_owned(),
        };
        let problem = if !v.is_post() {
            None
        } else if check_is_none("reason", &reason).is_err() {
            Some(v.t("ask.reason_is_key"))
        } else if rules.admit(&reason).is_ok() {
            check_reason(&reason).err().map(|_| v.t("ask.reason_plain"))
        } else if reason.is_empty() || !rules.free_text {
            Some(v.t("ask.reason_missing"))
        } else {
            Some(v.t("ask.reason_short").with("count", rules.min_chars))
        };
        let given = (v.is_post() && problem.is_none()).then_some(reason);
        Self { choices, takes_own_words: rules.free_text, given, problem }
    }
}

impl PageRequest {
    /// A field, to fill its input again. A recovery key in the wrong field is not repeated.
    pub fn echo(&self, name: &str) -> &str {
        Some(self.field(name)).filter(|text| check_is_none(name, text).is_ok()).unwrap_or_default()
    }
}
