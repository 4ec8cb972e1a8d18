//! What all pages share: the head with the visitor's pages, the foot with the state of the cluster, and errors.
//!
//! Templates know the [`PageRequest`] as `v`.

use std::fmt::Display;
use std::time::Duration;

use askama::{DynTemplate, Template};
use axum::http::StatusCode;
use axum::response::{Html, IntoResponse as _, Response};
use strongroom_domain::callers::reason::{Problem, Reason};
use strongroom_domain::keys::prefix::KEY_ID_PREFIX_MIN_DIGITS;
use strongroom_domain::{compliance, computers};
use strongroom_protocol::metadata::TraceId;
use strongroom_values::ids::{Identity, Role, Timestamp};
use uuid::Uuid;

use super::page_request::PageRequest;
use super::texts::Text;
use super::{APPROVERS, AUDITORS, DESK, END_USER, OVERSEERS, PageResult, STAFF};
use crate::key_cause::Step;
use crate::service::{ServiceError, now, wire};
use crate::web::failure::{classify, failed};

/// A member counts as down after this long without a message. Members compare their states every two seconds.
const DOWN_AFTER: Duration = Duration::from_secs(6);

pub(super) fn render(page: &dyn DynTemplate) -> PageResult {
    Ok(Html(page.dyn_render().map_err(unrendered)?).into_response())
}

pub(super) fn unrendered(error: askama::Error) -> ServiceError {
    ServiceError::internal(format!("making the page: {error}"))
}

/// The top of every page. askama compiles a base template again for each page, so the large parts of the frame are
/// templates of their own.
#[derive(Template)]
#[template(path = "header.html", config = "web/askama.toml")]
pub(super) struct Header<'a> {
    v: &'a PageRequest,
}

#[derive(Template)]
#[template(path = "footer.html", config = "web/askama.toml")]
pub(super) struct Footer<'a> {
    v: &'a PageRequest,
}

impl PageRequest {
    pub(super) fn page_header(&self) -> Header<'_> {
        Header { v: self }
    }

    pub(super) fn page_footer(&self) -> Footer<'_> {
        Footer { v: self }
    }

    /// A text in the visitor's language.
    pub fn t(&self, key: &'static str) -> Text {
        self.language.text(key)
    }

    /// The text for a value, in the visitor's language.
    pub fn word(&self, section: &str, value: impl Display) -> Text {
        self.language.word(section, value)
    }

    /// The sentence that says why `user` does or does not get a key, by the code of a reason.
    pub fn why(&self, user: impl Display, gets_key: bool, reason: &str) -> Text {
        let text = if gets_key { "common.gets_key" } else { "common.gets_no_key" };
        self.t(text).code("user", user).nested("why", &self.word("key_reason", reason))
    }

    /// What resolves a refusal, after the name of its kind of problem if it is one.
    pub fn next_step(&self, cause: Reason) -> Option<Text> {
        Some(self.step(Step::after(cause)?, cause.problem()))
    }

    /// The words of `step`, after the name of the `problem` that it resolves.
    pub fn step(&self, step: Step, problem: Option<Problem>) -> Text {
        let sentence = self.word("key_step", step.code).code("command", step.command);
        match problem {
            Some(problem) => self
                .t("common.problem")
                .nested("problem", &self.word("key_problem", problem.code()))
                .nested("step", &sentence),
            None => sentence,
        }
    }

    /// Path and name of each page for the visitor's roles.
    pub fn pages(&self) -> Vec<(&'static str, Text)> {
        let all = [
            (DESK, "/", "common.nav_recover"),
            (APPROVERS, "/approvals", "common.nav_approvals"),
            (STAFF, "/computers", "common.nav_computers"),
            (OVERSEERS, "/enrolment", "common.nav_enrolment"),
            (AUDITORS, "/audit", "common.nav_audit"),
            (OVERSEERS, "/rules", "common.nav_rules"),
            (OVERSEERS, "/access", "common.nav_staff"),
            (OVERSEERS, "/cluster", "common.nav_cluster"),
            (END_USER, "/self", "common.nav_self"),
        ];
        let own = all.into_iter().filter(|(roles, ..)| self.identity(roles).is_ok());
        own.map(|(_, path, name)| (path, self.t(name))).collect()
    }

    /// The path of the tab that this page belongs to.
    pub fn tab(&self) -> &'static str {
        match self.path().split('/').nth(1).unwrap_or_default() {
            "approvals" => "/approvals",
            "computers" | "computer" | "person" => "/computers",
            "audit" | "evidence" => "/audit",
            "enrolment" => "/enrolment",
            "rules" | "exemptions" => "/rules",
            "access" => "/access",
            "cluster" => "/cluster",
            "self" => "/self",
            "requests" if self.identity(DESK).is_err() => "/self",
            _ => "/",
        }
    }

    /// The name that the compliance policy gives the organisation.
    pub fn organisation(&self) -> Option<Text> {
        let name = compliance::compliance_policy(&self.service().node.view().ok()?).ok()?.organisation;
        (!name.is_empty()).then(|| Text::quote(name))
    }

    /// Only staff are told about nodes.
    pub fn is_staff(&self) -> bool {
        self.identity(STAFF).is_ok()
    }

    /// A computer as its user knows it. The id of a Mac is its serial number, so its name comes first.
    pub fn known_as(&self, machine: &str) -> String {
        let name = || {
            let access =
                computers::access(&self.service().node.view().ok()?, &machine.parse().ok()?).ok()??;
            let is_serial = access.serial.is_none_or(|serial| serial.as_str().eq_ignore_ascii_case(machine));
            let is_former = |name: &str| access.former_ids.iter().any(|id| id.as_str() == name);
            access.names.last().filter(|name| is_serial && !is_former(name)).cloned()
        };
        name().map_or_else(|| machine.to_owned(), |name| format!("{name} ({machine})"))
    }

    /// Tells one form from another: see [`PageRequest::request_id`].
    pub fn new_form(&self) -> Uuid {
        Uuid::new_v4()
    }

    /// How fresh the page is, in one sentence.
    pub fn cluster_state(&self) -> Text {
        let node = &self.service().node;
        let is_down = |age: Option<Duration>| age.is_none_or(|age| age > DOWN_AFTER);
        let down: Vec<_> = node
            .peers()
            .iter()
            .filter(|peer| is_down(peer.last_contact))
            .map(|peer| peer.id.to_string())
            .collect();
        let text = match (self.is_current, down.len(), self.last_quorum()) {
            (false, ..) if !self.is_alone() => self.t("common.behind"),
            (false, _, Some(at)) => self.t("common.alone").time(at),
            (false, _, None) => self.t("common.alone_since_start"),
            (true, 0, _) => self.t("common.all_well"),
            (true, 1, _) => self.t("common.one_away"),
            (true, ..) => self.t("common.some_away"),
        };
        text.with("node", node.options().id).with("away", down.join(", "))
    }

    /// The age of the last verified backup, for those who answer for the cluster.
    pub fn backup_state(&self) -> Option<Text> {
        self.identity(OVERSEERS).ok()?;
        Some(match self.service().backup_status().ok()?.0 {
            Some(backup) => self.t("common.backup").nested("age", &self.ago(&Timestamp(backup.at_ms))),
            None => self.t("common.no_backup"),
        })
    }

    /// Whether this node has lost its quorum, and is not merely slow.
    pub fn is_alone(&self) -> bool {
        !self.is_current && self.service().has_no_leader()
    }

    /// When this node last knew of a quorum, if it has since it started.
    pub fn last_quorum(&self) -> Option<Timestamp> {
        self.service().node.quorum_age().map(|age| Timestamp(now().0.saturating_sub(wire::millis(age))))
    }

    /// Where anybody gets help.
    pub fn call_help(&self) -> Text {
        self.call(self.settings().help_contact.as_deref(), "common.ask_support")
    }

    /// Where the help desk gets help.
    pub fn call_lead(&self) -> Text {
        let is_advanced = self.identity(&[Role::HelpdeskAdvanced]).is_ok();
        let otherwise = if is_advanced { "common.ask_officer" } else { "common.ask_advanced" };
        self.call(self.settings().escalation_contact.as_deref(), otherwise)
    }

    fn call(&self, contact: Option<&str>, otherwise: &'static str) -> Text {
        contact.map_or_else(|| self.t(otherwise), |contact| self.t("common.call").contact(contact))
    }

    pub fn ago(&self, at: &Timestamp) -> Text {
        match now().0.saturating_sub(at.0) / 60_000 {
            0 => self.t("common.just_now"),
            minutes @ ..60 => self.t("common.minutes_ago").with("count", minutes),
            minutes @ ..1_440 => self.t("common.hours_ago").with("count", minutes / 60),
            minutes => self.t("common.days_ago").with("count", minutes / 1_440),
        }
    }

    pub fn disk(&self, volume: impl Display) -> Text {
        self.t("common.disk").with("disk", volume)
    }

    /// The beginning of a key id, as a locked screen shows it.
    pub fn short(&self, key_id: impl Display) -> String {
        key_id.to_string().to_uppercase().chars().take(KEY_ID_PREFIX_MIN_DIGITS).collect()
    }

    /// A person's name, as Windows writes it.
    pub fn name(&self, identity: &Identity) -> String {
        identity.name.replace('/', r"\")
    }
}

#[derive(Template)]
#[template(path = "error.html", config = "web/askama.toml")]
struct ErrorPage<'a> {
    v: &'a PageRequest,
    title: Text,
    /// The mistake and its remedy, if the title does not say them.
    problem: Option<String>,
    is_busy: bool,
    /// Whether a key was not found without a quorum.
    may_lack_key: bool,
    /// The beginning of the request's id, if the node is at fault.
    request: Option<String>,
}

pub(super) fn error_page(v: &PageRequest, error: &ServiceError) -> Response {
    let title = v.t(match classify(error).0 {
        StatusCode::SERVICE_UNAVAILABLE => "error.busy_title",
        StatusCode::NOT_FOUND => "error.missing_title",
        StatusCode::FORBIDDEN => "error.role_title",
        status if status.is_client_error() => {
            return page_of_error(v, error, v.t("error.refused_title"), Some(error.sentences()));
        }
        _ => "error.fault_title",
    });
    error_page_titled(v, error, title)
}

/// The page for a form of another site or an earlier session.
pub(super) fn stale_form(v: &PageRequest, why: &str) -> Response {
    error_page_titled(v, &ServiceError::invalid_argument(why), v.t("error.stale_title"))
}

pub(super) fn error_page_titled(v: &PageRequest, error: &ServiceError, title: Text) -> Response {
    page_of_error(v, error, title, None)
}

pub(super) fn page_of_error(
    v: &PageRequest,
    error: &ServiceError,
    title: Text,
    problem: Option<String>,
) -> Response {
    let (status, _) = classify(error);
    let request = TraceId::current()
        .filter(|_| status.is_server_error())
        .map(|id| id.as_str().chars().take(8).collect());
    let is_of_key = v.path().starts_with("/keys/");
    let may_lack_key = status == StatusCode::NOT_FOUND && is_of_key && v.is_alone();
    let is_busy = status == StatusCode::SERVICE_UNAVAILABLE;
    let page = ErrorPage { v, title, problem, may_lack_key, is_busy, request };
    failed(render(&page).unwrap_or_default(), error)
}
