//! The pages of the policy: see it, fill in a form, read what the change would do, and save it.

use askama::Template;
use serde_json::Value;
use strongroom_domain::callers::Operation;
use strongroom_domain::compliance::mode::AgentMode;
use strongroom_domain::policy::document::Policy;
use strongroom_values::ids::Invalid;
use strongroom_values::secrets::SecretKind;

use super::modes::{self, ModeTable};
use super::settings::{RuleSetting, SettingControl, SettingSection, sections_of, settings_of};
use super::{answer, or_problem};
use crate::service::ServiceError;
use crate::web::oversight::rules::{EffectAnswer, PolicyAnswer, PolicyKind, save_edited_compliance};
use crate::web::oversight::words;
use crate::web::pages::page_request::PageRequest;
use crate::web::pages::texts::Text;
use crate::web::pages::{PageResult, redirect};

/// Most computers and groups that the summary names. The settings below it list them all.
const NAMED_MAX: usize = 5;
const CHANGED_MEANWHILE: &str = "somebody has changed the policy meanwhile";

#[derive(Template)]
#[template(path = "oversight/rules.html", config = "web/askama.toml")]
struct RulesPage<'a> {
    v: &'a PageRequest,
    modes: ModeTable,
    /// Who may see what, in a few sentences.
    summary: Vec<Text>,
    policies: Vec<(PolicyKind, PolicyAnswer, Vec<SettingSection>)>,
    may_change: bool,
    /// That of one of the page's own short forms.
    problem: Option<ServiceError>,
}

#[derive(Template)]
#[template(path = "oversight/rules_form.html", config = "web/askama.toml")]
struct RulesForm<'a> {
    v: &'a PageRequest,
    kind: PolicyKind,
    /// The version that the entries began with.
    version: u64,
    sections: Vec<SettingSection>,
    /// The policy that fills the form; `None` if the visitor's entries do.
    stored: Option<&'a Value>,
    problem: Option<ServiceError>,
}

#[derive(Template)]
#[template(path = "oversight/rules_preview.html", config = "web/askama.toml")]
struct RulesPreview<'a> {
    v: &'a PageRequest,
    kind: PolicyKind,
    /// Label, old value and new value.
    changes: Vec<[Text; 3]>,
    /// A node that is busy or short of disk cannot count them, which must not stop a change.
    effects: Result<Vec<EffectAnswer>, ServiceError>,
    needs_approval: bool,
}

pub(in crate::web::pages) async fn page(v: &PageRequest) -> PageResult {
    show(v, None).await
}

async fn show(v: &PageRequest, problem: Option<ServiceError>) -> PageResult {
    let (by, mut policies) = (v.overseer()?, Vec::new());
    let mut summary = Vec::new();
    for kind in PolicyKind::ALL {
        let stored = kind.show(by).await?;
        if kind == PolicyKind::Reveals {
            summary = who_sees_what(v, &Policy::stored(&stored.policy.to_string())?);
        }
        policies.push((kind, stored, sections_of(kind)));
    }
    let modes = ModeTable::read(v, &policies[0].1.policy, &policies[1].1.policy).await?;
    let page = RulesPage { v, modes, summary, policies, may_change: by.may(Operation::SetPolicy), problem };
    answer(&page, page.problem.as_ref())
}

fn who_sees_what(v: &PageRequest, policy: &Policy) -> Vec<Text> {
    let sees = |kinds: &[SecretKind], [all, some, none]: [&'static str; 3]| {
        let seen = SecretKind::ALL.into_iter().filter(|kind| kinds.contains(kind));
        let seen: Vec<_> = seen.map(|kind| v.reader().inner_word("secret", kind)).collect();
        match seen.len() {
            0 => v.t(none),
            count if count == SecretKind::ALL.len() => v.t(all),
            _ => v.t(some).with("kinds", seen.join(", ")),
        }
    };
    let guarded = policy.approval.groups.iter().chain(&policy.approval.machines).map(String::as_str);
    let names: Vec<_> =
        guarded.clone().take(NAMED_MAX).chain(guarded.skip(NAMED_MAX).take(1).map(|_| "…")).collect();
    vec![
        sees(&policy.kinds.self_service, ["policy.users_all", "policy.users_some", "policy.users_none"]),
        sees(&policy.kinds.helpdesk, ["policy.desk_all", "policy.desk_some", "policy.desk_none"]),
        sees(&policy.kinds.helpdesk_advanced, ["policy.lead_all", "policy.lead_some", "policy.lead_none"]),
        if names.is_empty() {
            v.t("policy.second_lost")
        } else {
            v.t("policy.second_some").with("names", names.join(", "))
        },
        v.t("policy.nobody_else"),
    ]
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
    if is_short(v) {
        return show(v, problem).await;
    }
    // Entries that began with another version would undo the change of somebody else.
    let keeps_entries = v.is_post() && is_of(v, &stored);
    let form = RulesForm {
        v,
        kind,
        version: stored.version,
        sections: sections_of(kind),
        stored: (!keeps_entries).then_some(&stored.policy),
        problem,
    };
    answer(&form, form.problem.as_ref())
}

async fn take_step(v: &PageRequest, kind: PolicyKind, stored: &PolicyAnswer) -> PageResult {
    let (by, mut policy) = (v.overseer()?, stored.policy.clone());
    let short_change = is_short(v).then(|| modes::change(v, kind, &mut policy)).transpose()?;
    let policy = if is_short(v) { policy } else { typed_policy(v, kind, policy)? };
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
        let request_id = v.request_id(&[&text]);
        return match kind {
            PolicyKind::Reveals => kind.set(by, request_id, text, stored.version).await,
            PolicyKind::Compliance => save_edited_compliance(by, request_id, text, stored.version).await,
        }
        .and(saved());
    }
    let changed = settings_of(kind)
        .into_iter()
        .filter(|setting| setting.entries(&policy) != setting.entries(&stored.policy));
    // The short forms describe the groups themselves. A mode for all computers may change further settings.
    let changed = changed.filter(|setting| !is_short(v) || setting.path != "groups");
    let rows = changed
        .map(|setting| [setting.label(v), setting.in_words(v, &stored.policy), setting.in_words(v, &policy)]);
    let changes =
        short_change.filter(|_| policy != stored.policy).into_iter().flatten().chain(rows).collect();
    let effects = match or_problem(kind.preview(by, &text).await) {
        Ok(counted) => Ok(counted?),
        Err(fault) => Err(fault),
    };
    let needs_approval = kind == PolicyKind::Reveals && v.is_controlled()?;
    answer(&RulesPreview { v, kind, changes, effects, needs_approval }, None)
}

/// Whether the form is one of those at the top of the page of the policy, and not one with all settings.
fn is_short(v: &PageRequest) -> bool {
    v.field("short") == "yes"
}

fn changed_meanwhile() -> ServiceError {
    ServiceError::already_exists(CHANGED_MEANWHILE)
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
    /// The key of its title.
    fn title(self) -> &'static str {
        match self {
            Self::Reveals => "policy.reveals",
            Self::Compliance => "policy.compliance",
        }
    }
}

impl RulesPage<'_> {
    fn version_of(&self, name: &str) -> u64 {
        self.policies.iter().find(|(kind, ..)| kind.name() == name).map_or(0, |(_, stored, _)| stored.version)
    }

    /// The name of each mode, and what it does.
    fn explanations(&self) -> [(Text, Text); AgentMode::ALL.len()] {
        AgentMode::ALL.map(|mode| self.v.mode_texts(mode))
    }

    /// What the visitor has typed into the form of a new group.
    fn typed(&self, name: &str) -> &str {
        if self.v.path() == "/rules/reveals" { self.v.echo(name) } else { "" }
    }
}

impl RulesPreview<'_> {
    /// What the chosen mode does.
    fn mode_effect(&self) -> Option<Text> {
        Some(self.v.mode_texts(self.v.field("mode").parse().ok()?).1)
    }
}

impl RulesForm<'_> {
    fn entries_of(&self, setting: &RuleSetting) -> Vec<String> {
        self.stored.map_or_else(|| entries(self.v, setting), |policy| setting.entries(policy))
    }

    fn is_changed_meanwhile(&self) -> bool {
        self.problem.as_ref().is_some_and(|problem| problem.message() == CHANGED_MEANWHILE)
    }

    fn at_fault(&self) -> Option<&RuleSetting> {
        self.sections
            .iter()
            .flat_map(|section| &section.settings)
            .find(|setting| self.problem_of(setting).is_some())
    }

    /// What is wrong with this setting, if the problem is with it.
    fn problem_of(&self, setting: &RuleSetting) -> Option<&str> {
        let problem = self.problem.as_ref()?;
        let field = problem.field().filter(|field| setting.is_named_by(field))?;
        problem.message().strip_prefix(field).map(|rest| rest.trim_start_matches([':', ' ']))
    }
}
