//! The pages of the audit trail, and of one record.

use askama::Template;
use serde_json::Value;
use strongroom_domain::audit::EventKind;
use strongroom_domain::callers::denial::DenialCause;
use strongroom_domain::callers::reason::Reason;
use strongroom_protocol::wording;
use strongroom_values::ids::{Identity, Role, Timestamp};

use super::settings::settings_of;
use super::{answer, or_problem};
use crate::service::ServiceError;
use crate::service::chain::ChainState;
use crate::web::oversight::audit::{self, FILTERS, RecordAnswer, TrailAnswer, TrailFilter};
use crate::web::oversight::rules::PolicyKind;
use crate::web::oversight::{UtcTime, words};
use crate::web::pages::PageResult;
use crate::web::pages::page_request::PageRequest;
use crate::web::pages::texts::Text;

#[derive(Template)]
#[template(path = "oversight/audit.html", config = "web/askama.toml")]
struct TrailPage<'a> {
    v: &'a PageRequest,
    chain: ChainState,
    trail: Option<&'a TrailAnswer>,
    problem: Option<&'a ServiceError>,
}

#[derive(Template)]
#[template(path = "oversight/record.html", config = "web/askama.toml")]
struct RecordPage<'a> {
    v: &'a PageRequest,
    record: RecordAnswer,
    change: Option<PolicyChange>,
    /// Names and values.
    details: Vec<(String, String)>,
}

/// What a record has changed in a policy.
pub(super) struct PolicyChange {
    /// Whether the trail still has the version before. Otherwise `settings` has all of them.
    pub has_before: bool,
    /// The label of each changed setting, its value before, and its value after.
    pub settings: Vec<[Text; 3]>,
}

pub(in crate::web::pages) async fn page(v: &PageRequest) -> PageResult {
    let by = v.overseer()?;
    let trail = or_problem(audit::list(by, TrailFilter::read(|name| v.field(name)), v.field("to")).await)?;
    let page = TrailPage {
        v,
        chain: audit::chain(by).await?,
        trail: trail.as_ref().ok(),
        problem: trail.as_ref().err(),
    };
    answer(&page, page.problem)
}

pub(in crate::web::pages) async fn record(v: &PageRequest) -> PageResult {
    let (by, number) = (v.overseer()?, &v.http.id);
    let records =
        or_problem(audit::list(by, TrailFilter::default(), number).await)?.unwrap_or_default().records;
    let record = records.into_iter().find(|record| record.seq.to_string() == *number);
    let record = record.ok_or_else(|| ServiceError::not_found("no such record"))?;
    let change = PolicyChange::of(v, &record, audit::policy_before(by, &record).await?.as_ref());
    let mut details = Vec::new();
    add_details("", &record.record["details"], &mut details);
    answer(&RecordPage { v, record, change, details }, None)
}

pub(in crate::web::pages) async fn export(v: &PageRequest) -> PageResult {
    audit::export(v.overseer()?, TrailFilter::read(|name| v.field(name)), v.field("format")).await
}

impl PolicyChange {
    /// `None` if `record` sets no policy.
    pub fn of(v: &PageRequest, record: &RecordAnswer, before: Option<&Value>) -> Option<Self> {
        let (version, after) = record.policy()?;
        let kind = if version.is_of_compliance { PolicyKind::Compliance } else { PolicyKind::Reveals };
        Some(Self { has_before: before.is_some(), settings: changed_settings(v, kind, before, &after) })
    }
}

fn changed_settings(
    v: &PageRequest,
    kind: PolicyKind,
    before: Option<&Value>,
    after: &Value,
) -> Vec<[Text; 3]> {
    let mut settings = settings_of(kind);
    settings.retain(|setting| before.is_none_or(|before| setting.entries(before) != setting.entries(after)));
    let row = |setting: &super::settings::RuleSetting| {
        let in_words = |policy| setting.in_words(v, policy);
        [setting.label(v), before.map_or_else(|| v.t("record.unknown"), in_words), in_words(after)]
    };
    settings.iter().map(row).collect()
}

/// Adds a line for each value in `value`, however deep.
fn add_details(name: &str, value: &Value, details: &mut Vec<(String, String)>) {
    let last = name.rsplit(' ').next().unwrap_or_default();
    let text = match value {
        Value::Null => return,
        Value::Object(fields) => {
            let inner = |field: &str| format!("{name} {}", field.replace('_', " "));
            return fields
                .iter()
                .for_each(|(field, value)| add_details(inner(field).trim_start(), value, details));
        }
        Value::String(stored) if matches!(name, "denied" | "to do") => wording::with_quoted_commands(stored),
        Value::String(identity) if last == "by" => words::who(identity),
        Value::Number(time) if ["at", "since", "until"].contains(&last) => {
            Timestamp(time.as_u64().unwrap_or(0)).to_string()
        }
        Value::Bool(is) => if *is { "Yes" } else { "No" }.to_owned(),
        Value::Array(items) if items.is_empty() => "None".to_owned(),
        value => plain(value),
    };
    details.push((words::capitalised(name), text));
}

/// A value without quotes and brackets.
fn plain(value: &Value) -> String {
    match value {
        Value::String(text) => text.clone(),
        Value::Array(items) => items.iter().map(plain).collect::<Vec<_>>().join(", "),
        value => value.to_string(),
    }
}

impl PageRequest {
    /// The name in an identity, as Windows writes it.
    pub(super) fn actor_name(&self, identity: &str) -> Text {
        match identity.parse::<Identity>() {
            Ok(node) if node.role == Role::Node => self.t("cluster.node").with("node", &node.name),
            Ok(identity) => Text::quote(self.name(&identity)),
            Err(_) => self.t("record.unknown"),
        }
    }

    pub(super) fn actor_role(&self, identity: &str) -> Text {
        self.word("actor_role", identity.parse::<Identity>().map_or("", |identity| identity.role.as_str()))
    }

    /// The name and the role.
    pub(super) fn actor(&self, identity: &str) -> Text {
        if identity.parse::<Identity>().is_err() {
            return self.actor_name(identity);
        }
        self.t("trail.actor")
            .nested("name", &self.actor_name(identity))
            .nested("role", &self.actor_role(identity))
    }

    /// The cause of a denial in short, if it is a known one. A page shows the stored text of any other.
    pub(super) fn short_denial(&self, record: &RecordAnswer) -> Option<Text> {
        // A record from the journal of a node without a quorum has only the text.
        let reason_in = |text: &str| Reason::all().find(|reason| text.contains(&reason.to_string()));
        match record.cause? {
            DenialCause::User => Some(match record.denial.as_deref().and_then(reason_in) {
                Some(reason) => {
                    self.t("trail.denied_because").nested("why", &self.word("key_reason", reason.code()))
                }
                None => self.t("trail.denied_user"),
            }),
            DenialCause::NoUsers => Some(self.t("trail.denied_no_users")),
            DenialCause::Scope => Some(self.t("trail.denied_scope")),
            DenialCause::Limit(_) => Some(self.t("trail.denied_limit")),
            // Its texts differ in what matters: the role, the kind of key, or a lost computer.
            _ => None,
        }
    }

    /// What a record is about, beyond a computer, a user and a reason.
    pub(super) fn record_subject(&self, record: &RecordAnswer) -> Option<Text> {
        let details = &record.record["details"];
        let at = |path: &str| details.pointer(path).filter(|value| !value.is_null());
        if let Some(person) = at("/invitee/person") {
            let roles = person["roles"].as_array().into_iter().flatten();
            let roles: Vec<_> = roles.map(|role| self.word("actor_role", plain(role)).pattern).collect();
            return Some(
                self.t("trail.actor").with("name", plain(&person["name"])).with("role", roles.join(", ")),
            );
        }
        if let Some(grant) = at("/decision/grant") {
            return Some(self.exemption_end(grant["until"].as_u64()));
        }
        let numbers = [
            ("/version", "trail.version"),
            ("/invitee/nodes/count", "trail.nodes"),
            ("/node", "trail.node"),
            ("/devices", "trail.devices"),
        ];
        let number = numbers.into_iter().find_map(|(path, key)| Some(self.t(key).with("number", at(path)?)));
        let name =
            || ["/what", "/fault", "/recipient", "/name", "/people"].into_iter().find_map(at).map(plain);
        let opened = || Some(self.t("trail.keys_opened").with("number", at("/keys_opened")?));
        number
            .or_else(|| name().filter(|name| Some(name) != record.user.as_ref()).map(Text::quote))
            .or_else(opened)
    }

    /// The end of an exemption. Its days are in UTC.
    pub(super) fn exemption_end(&self, until_ms: Option<u64>) -> Text {
        match until_ms {
            Some(until) => self.t("exemptions.last_day").with("day", UtcTime(Timestamp(until)).last_day()),
            None => self.t("exemptions.no_end"),
        }
    }
}

impl TrailPage<'_> {
    fn with(&self, path: &str, name: &str, value: impl ToString) -> String {
        self.v.link(path, &FILTERS, (name, &value.to_string()))
    }

    /// Whether any of the filters that are folded away is set.
    fn has_more_filters(&self) -> bool {
        ["user", "key", "outcome", "source"].into_iter().any(|name| !self.v.field(name).is_empty())
    }
}

impl RecordPage<'_> {
    fn text(&self, field: &str) -> &str {
        self.record.record[field].as_str().unwrap_or_default()
    }
}

#[cfg(test)]
mod tests {
    use strongroom_protocol::proto::AuditLine;

    use super::*;
    use crate::web::pages::texts::TEXTS;

    fn golden() -> Vec<RecordAnswer> {
        let lines = include_str!("../../../../domain/trail/testdata/export.jsonl").lines();
        let stored = lines.map(|line| AuditLine { line: line.to_owned(), ..AuditLine::default() });
        stored.map(|stored| RecordAnswer::of(&stored).expect("a golden record")).collect()
    }

    #[test]
    fn every_event_kind_and_role_has_its_words() {
        let events = golden().into_iter().map(|record| ("event", record.what));
        let kinds = EventKind::ALL.map(|kind| ("event_kind", kind.as_str()));
        for (section, name) in events.chain(kinds).chain(Role::ALL.map(|role| ("actor_role", role.as_str())))
        {
            assert!(TEXTS[section].get(name).is_some(), "{section}: {name}");
        }
    }

    #[test]
    fn a_denial_has_its_stored_cause_with_and_without_a_quorum() {
        let causes: Vec<_> =
            golden().into_iter().filter_map(|record| Some((record.seq, record.denial?))).collect();
        assert!(causes.contains(&(5, "no such key".to_owned())) && causes.contains(&(21, "no".to_owned())));
    }
}
