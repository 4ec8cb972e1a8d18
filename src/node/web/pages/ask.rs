//! The forms before a key is shown: for whom and why at the desk, which key and why for an end user.
//!
//! A form is sent to its own address. It comes back with its problems, or the key does.

use askama::Template;
use strongroom_domain::callers::must_name_user;
use strongroom_domain::computers;
use strongroom_domain::people::UserNames;
use strongroom_domain::policy::document::Reasons;
use strongroom_domain::policy::reason::check_reason;
use strongroom_domain::policy::{self, ticket};
use strongroom_domain::reveals::Reveal;
use strongroom_domain::search::term::is_recovery_key;
use strongroom_domain::trail::key_requests::KeyRequest;
use strongroom_protocol::proto::{FindRequest, Key};
use strongroom_values::ids::{Identity, KeyId, Role, UserName};
use strongroom_values::secrets::check_is_none;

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

/// Most domains in which a user name without one is tried.
const DOMAINS_MAX: usize = 16;

#[derive(Template)]
#[template(path = "ask.html", config = "web/askama.toml")]
struct DeskForm<'a> {
    v: &'a PageRequest,
    key: Key,
    is_lost: bool,
    needs_user: bool,
    lacks_user: bool,
    has_bad_ticket: bool,
    reason: ReasonField,
    /// The query of the search that led here.
    back: String,
}

pub(super) async fn at_the_desk(v: &PageRequest) -> PageResult {
    let (identity, unknown) = (v.identity(DESK)?, || ServiceError::not_found("no such key"));
    let key_id: KeyId = v.http.id.parse().map_err(|_| unknown())?;
    let reason = ReasonField::read(v, v.service().policy()?.reasons, &[]);
    let (user, needs_user) = (named_user(v, identity).await?, must_name_user(identity.role));
    let lacks_user = v.is_post() && user.is_none() && (needs_user || !v.field("user").is_empty());
    let has_bad_ticket = v.is_post() && ticket::join("any", v.field("ticket")).is_err();
    let recorded = reason.given.as_ref().and_then(|reason| ticket::join(reason, v.field("ticket")).ok());
    if let Some(reason) = recorded.filter(|_| !lacks_user) {
        return key::reveal(v, identity, Reveal { key_id, user, reason }).await;
    }
    let id = key_id.to_string();
    let query = FindRequest { key_id_prefix: id.clone(), ..FindRequest::default() };
    let found = find(v, identity, query).await?;
    // The search also gives the rivals of a key.
    let key = found.keys.into_iter().find(|key| key.key_id == id).ok_or_else(unknown)?;
    form(
        v,
        &DeskForm {
            v,
            is_lost: found.lost_machines.contains(&key.machine),
            key,
            needs_user,
            lacks_user,
            has_bad_ticket,
            reason,
            back: form_encoded(&[("q", v.echo("q"))]),
        },
    )
}

/// The user of a form that was sent. A name without a domain counts only if one person has it, on any computer: the
/// users of the key's own computer must not decide between namesakes.
async fn named_user(v: &PageRequest, desk: &Identity) -> Result<Option<UserName>, ServiceError> {
    let name = v.field("user").to_owned();
    if !v.is_post() || name.is_empty() || name.parse::<UserName>().is_ok() {
        return Ok(name.parse().ok());
    }
    let people = v.service().read_state(move |view| {
        let (domains, policy) = (computers::user_domains(view, DOMAINS_MAX + 1)?, policy::policy(view)?);
        let mut people: Vec<UserName> = Vec::new();
        let tried = domains.iter().filter(|_| domains.len() <= DOMAINS_MAX);
        for user in tried.filter_map(|domain| UserName::typed(&name, Some(domain.as_str())).ok()) {
            let names = UserNames::of(view, &policy.domains, &user)?;
            if !people.iter().any(|known| names.contains(known)) {
                people.push(user);
            }
        }
        Ok(people)
    });
    let mut known = Vec::new();
    for user in people.await? {
        let query = FindRequest { user: user.clone().into(), limit: 1, ..FindRequest::default() };
        if !find(v, desk, query).await?.keys.is_empty() {
            known.push(user);
        }
    }
    Ok(known.pop().filter(|_| known.is_empty()))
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
    /// The form asks an approver for a key that is not listed.
    is_for_unlisted: bool,
    lacks_key: bool,
    reason: ReasonField,
    /// Requests that wait for a second person, or were approved.
    open: Vec<ListedRequest>,
}

pub(super) async fn as_end_user(v: &PageRequest) -> PageResult {
    let (identity, policy) = (v.identity(END_USER)?, v.service().policy()?);
    let (mut rules, offered) = (policy.reasons.clone(), &v.settings().self_service_reasons);
    let is_offered = |listed: &String| offered.iter().any(|one| one.to_lowercase() == listed.to_lowercase());
    // A setting that no longer fits the policy must not leave an end user without a reason.
    if rules.listed.iter().any(is_offered) {
        rules.listed.retain(is_offered);
    }
    let reason = ReasonField::read(v, rules, &END_USER_REASONS);
    let (mut key_id, typed) = (v.field("key").parse::<KeyId>().ok(), v.field("computer"));
    let given = reason.given.clone().filter(|_| !v.field("notice").is_empty());
    // Only for a complete form, so that nobody finds a key without leaving a request.
    if given.is_some() && !typed.is_empty() {
        key_id = v.service().key_meant_by(&v.http.caller(identity), typed.to_owned()).await?;
    }
    let lacks_key = v.is_post() && key_id.is_none() && (given.is_some() || typed.is_empty());
    if let Some((key_id, reason)) = key_id.zip(given) {
        return key::reveal(v, identity, Reveal { key_id, user: identity.user(), reason }).await;
    }
    let mut keys = find(v, identity, FindRequest::default()).await?.keys;
    keys.retain(|key| key.kind.parse().is_ok_and(|kind| policy.allows_kind(Role::SelfService, kind)));
    let is_by_id = keys.iter().all(Key::has_id_on_screen);
    let is_for_unlisted = keys.is_empty() || !v.field("escalate").is_empty();
    let (older, current) = keys.into_iter().partition(Key::is_older);
    let mut open = approvals::recent(v, identity).await?;
    open.retain(|listed| listed.request.state.is_open());
    form(
        v,
        &EndUserForm {
            v,
            user: v.name(identity),
            current,
            older,
            is_by_id,
            is_for_unlisted,
            lacks_key,
            reason,
            open,
        },
    )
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
pub(super) struct ReasonField {
    /// Each reason as it goes on record, and as it is shown.
    pub choices: Vec<(String, Text)>,
    pub takes_own_words: bool,
    /// The reason, if the form was sent with one that the policy accepts.
    pub given: Option<String>,
    pub problem: Option<Text>,
}

impl ReasonField {
    /// `defaults` are the texts to choose from if the policy lists no reasons.
    pub fn read(v: &PageRequest, rules: Reasons, defaults: &[&'static str]) -> Self {
        let mut choices: Vec<_> =
            rules.listed.iter().map(|reason| (reason.clone(), v.listed_reason(reason))).collect();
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
    /// The form of an earlier request at the desk, for a caller who rings back.
    pub fn ask_again(&self, request: &KeyRequest) -> Option<String> {
        request.machine.as_ref().filter(|_| request.by.role != Role::SelfService)?;
        let user = request.user.clone().map(String::from).unwrap_or_default();
        let (reason, number) = ticket::split(&request.reason);
        let is_listed = self.service().policy().ok()?.reasons.listed.iter().any(|listed| listed == reason);
        let field = if is_listed { "reason" } else { "words" };
        let query = form_encoded(&[("user", user.as_str()), (field, reason), ("ticket", number)]);
        Some(format!("/keys/{}?{query}", request.key_id))
    }

    /// A reason of the policy, in the visitor's language if the settings have it.
    fn listed_reason(&self, reason: &str) -> Text {
        let texts = self.settings().texts.get(self.language.0);
        Text::quote(texts.and_then(|texts| texts.reasons.get(reason)).map_or(reason, String::as_str))
    }

    /// The notice that an end user accepts.
    fn notice(&self) -> Text {
        let translated = self.settings().texts.get(self.language.0).and_then(|texts| texts.notice.as_ref());
        let own = translated.or(self.settings().notice.as_ref());
        own.map_or_else(
            || self.t("self.notice"),
            |notice| Text::quote(notice.split_whitespace().collect::<Vec<_>>().join(" ")),
        )
    }

    /// A field, to fill its input again. A recovery key in the wrong field is not repeated.
    pub fn echo(&self, name: &str) -> &str {
        // The search also recognises a part of a recovery key.
        let is_secret =
            |text: &str| check_is_none(name, text).is_err() || (name == "q" && is_recovery_key(text));
        Some(self.field(name)).filter(|text| !is_secret(text)).unwrap_or_default()
    }
}
