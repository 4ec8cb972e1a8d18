//! The pages of the rules: see them, fill in a form, read what the change would do, and save it.

use askama::Template;
use serde_json::Value;
use strongroom_domain::ids::Invalid;
use strongroom_domain::policy::Operation;

use super::settings::{RuleSetting, SettingControl, settings_of};
use super::{answer, or_problem};
use crate::service::ServiceError;
use crate::web::oversight::rules::{EffectAnswer, PolicyAnswer, PolicyKind};
use crate::web::oversight::words;
use crate::web::pages::PageResult;
use crate::web::pages::page_request::PageRequest;
use crate::web::pages::redirect;
use crate::web::pages::texts::Text;

#[derive(Template)]
#[template(path = "oversight/rules.html", config = "web/askama.toml")]
struct RulesPage<'a> {
    v: &'a PageRequest,
    policies: Vec<(PolicyKind, PolicyAnswer, Vec<RuleSetting>)>,
    may_change: bool,
}

#[derive(Template)]
#[template(path = "oversight/rules_form.html", config = "web/askama.toml")]
struct RulesForm<'a> {
    v: &'a PageRequest,
    kind: PolicyKind,
    /// The version that the entries began with.
    version: u64,
    fields: Vec<(RuleSetting, Vec<String>)>,
    problem: Option<ServiceError>,
}

#[derive(Template)]
#[template(path = "oversight/rules_preview.html", config = "web/askama.toml")]
struct RulesPreview<'a> {
    v: &'a PageRequest,
    kind: PolicyKind,
    /// Label, old value and new value.
    changes: Vec<[String; 3]>,
    /// A node that is busy or short of disk cannot count them, which must not stop a change.
    effects: Result<Vec<EffectAnswer>, ServiceError>,
}

pub(in crate::web::pages) async fn page(v: &PageRequest) -> PageResult {
    let (by, mut policies) = (v.overseer()?, Vec::new());
    for kind in PolicyKind::ALL {
        policies.push((kind, kind.show(by).await?, settings_of(kind)));
    }
    answer(&RulesPage { v, policies, may_change: by.may(Operation::SetPolicy) }, None)
}

pub(in crate::web::pages) async fn change(v: &PageRequest) -> PageResult {
    let kind = PolicyKind::named(&v.http.id)?;
    let stored = kind.show(v.overseer()?).await?;
    let problem = match v.field("step") {
        "preview" | "save" if v.is_post() => match or_problem(take_step(v, kind, &stored).await)? {
            Ok(response) => return Ok(response),
            Err(problem) => Some(problem),
        },
        "edit" if v.is_post() && !is_of(v, &stored) => Some(changed_meanwhile()),
        _ => None,
    };
    // Entries that began with another version would undo the change of somebody else.
    let keeps_entries = v.is_post() && is_of(v, &stored);
    let field = |setting: RuleSetting| {
        let entries = if keeps_entries { entries(v, &setting) } else { setting.entries(&stored.policy) };
        (setting, entries)
    };
    let form = RulesForm {
        v,
        kind,
        version: stored.version,
        fields: settings_of(kind).into_iter().map(field).collect(),
        problem,
    };
    answer(&form, form.problem.as_ref())
}

async fn take_step(v: &PageRequest, kind: PolicyKind, stored: &PolicyAnswer) -> PageResult {
    let (by, policy) = (v.overseer()?, typed_policy(v, kind, stored.policy.clone())?);
    let (text, saves) = (policy.to_string(), v.field("step") == "save");
    let saved = || Ok(redirect(&format!("/rules?saved={}", kind.name())));
    // A repeated form finds its own change in force.
    if saves && policy == stored.policy {
        return saved();
    }
    if !is_of(v, stored) {
        return Err(changed_meanwhile());
    }
    if saves {
        return kind.set(by, v.request_id(&[&text]), text, stored.version).await.and(saved());
    }
    let changed = settings_of(kind)
        .into_iter()
        .filter(|setting| setting.entries(&policy) != setting.entries(&stored.policy));
    let changes = changed
        .map(|setting| {
            [setting.label.to_owned(), setting.in_words(&stored.policy), setting.in_words(&policy)]
        })
        .collect();
    let effects = match or_problem(kind.preview(by, &text).await) {
        Ok(counted) => Ok(counted?),
        Err(fault) => Err(fault),
    };
    answer(&RulesPreview { v, kind, changes, effects }, None)
}

fn changed_meanwhile() -> ServiceError {
    ServiceError::already_exists(
        "somebody has changed these rules meanwhile, and the form now shows their version",
    )
}

fn is_of(v: &PageRequest, stored: &PolicyAnswer) -> bool {
    v.field("version") == stored.version.to_string()
}

fn typed_policy(v: &PageRequest, kind: PolicyKind, mut policy: Value) -> Result<Value, Invalid> {
    settings_of(kind).iter().try_for_each(|setting| setting.write(&entries(v, setting), &mut policy))?;
    Ok(policy)
}

/// The lines and choices that the form has for a setting.
fn entries(v: &PageRequest, setting: &RuleSetting) -> Vec<String> {
    let lines = v.fields.iter().filter(|(name, _)| name == setting.path).flat_map(|(_, value)| value.lines());
    lines.map(str::trim).filter(|line| !line.is_empty()).map(str::to_owned).collect()
}

impl PolicyKind {
    fn title(self) -> &'static str {
        match self {
            Self::Reveals => "Rules for showing keys",
            Self::Compliance => "Rules for compliance",
        }
    }
}

impl RulesForm<'_> {
    /// What is expected of this setting, if the problem is with it.
    fn problem_of(&self, setting: &RuleSetting) -> Option<&str> {
        let problem = self.problem.as_ref()?;
        let field = problem.field().filter(|field| setting.is_named_by(field))?;
        problem.message().strip_prefix(field).map(|rest| rest.trim_start_matches([':', ' ']))
    }
}
