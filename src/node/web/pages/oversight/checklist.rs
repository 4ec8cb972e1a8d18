//! The setup checklist.
//!
//! The cluster's state says which steps are done. A visitor can also dismiss a step, which means skipping it, or
//! confirming what the cluster cannot see. That only changes what this visitor is shown, so it is kept in a cookie, like
//! the language.

use std::collections::BTreeSet;

use askama::Template;
use strongroom_values::ids::Role;

use super::answer;
use crate::raft::NodeError;
use crate::service::ServiceError;
use crate::service::checklist::{ChecklistStep, ChecklistStepKind as Kind, INSTALL_DIRECTORY_FILES};
use crate::web::oversight::cluster;
use crate::web::pages::page_request::PageRequest;
use crate::web::pages::session::with_lasting_cookie;
use crate::web::pages::texts::Text;
use crate::web::pages::{PageResult, redirect};

/// Each step with its name in forms, links and the cookie, and with the key of its title.
const STEPS: [(Kind, &str, &str); 8] = [
    (Kind::Nodes, "nodes", "checklist.nodes"),
    (Kind::Certificate, "certificate", "checklist.certificate"),
    (Kind::SignIn, "sign-in", "checklist.sign_in"),
    (Kind::Backup, "backup", "checklist.backup"),
    (Kind::Import, "import", "checklist.import"),
    (Kind::Computer, "computer", "checklist.computer"),
    (Kind::Recovery, "recovery", "checklist.recovery"),
    (Kind::SecondAdministrator, "second-administrator", "checklist.second"),
];

#[derive(Template)]
#[template(path = "oversight/checklist.html", config = "web/askama.toml")]
struct ChecklistPage<'a> {
    v: &'a PageRequest,
    lines: Vec<ChecklistLine>,
    /// The accounts that the last step revokes.
    first_administrators: BTreeSet<String>,
}

struct ChecklistLine {
    step: ChecklistStep,
    name: &'static str,
    title: Text,
    is_dismissed: bool,
}

pub(in crate::web::pages) async fn page(v: &PageRequest) -> PageResult {
    let (steps, dismissed) = (cluster::checklist(v.overseer()?).await?.steps, v.dismissed_steps()?);
    let line = |step: ChecklistStep| {
        let &(kind, name, title) = STEPS.iter().find(|(kind, ..)| *kind == step.step)?;
        Some(ChecklistLine { step, name, title: v.t(title), is_dismissed: dismissed.contains(&kind) })
    };
    let lines = steps.into_iter().filter_map(line).collect();
    answer(&ChecklistPage { v, lines, first_administrators: v.service().first_administrators().await? }, None)
}

/// Dismisses a step, or reopens it.
pub(in crate::web::pages) async fn dismiss(v: &PageRequest) -> PageResult {
    let chosen = STEPS.iter().find(|(_, name, _)| *name == v.field("step"));
    let &(chosen, anchor, _) =
        chosen.ok_or_else(|| ServiceError::not_found("the checklist has no such step"))?;
    let mut dismissed = v.dismissed_steps()?;
    dismissed.retain(|kind| *kind != chosen);
    if v.field("change") != "reopen" {
        dismissed.push(chosen);
    }
    let names: Vec<_> =
        STEPS.iter().filter(|(kind, ..)| dismissed.contains(kind)).map(|step| step.1).collect();
    let value = names.join(".");
    Ok(with_lasting_cookie(redirect(&format!("/cluster/checklist#{anchor}")), &v.checklist_cookie()?, &value))
}

impl PageRequest {
    /// Whether the checklist is the visitor's first page: while the cluster is empty, and for an administrator until a key
    /// has been recovered and the first administrator is revoked. A request that waits for the visitor comes first.
    pub async fn begins_with_checklist(&self) -> Result<bool, ServiceError> {
        if !self.is_overseer() || self.to_decide > 0 {
            return Ok(false);
        }
        let (service, dismissed) = (self.service(), self.dismissed_steps()?);
        let is_open = |kind, is_done: bool| !is_done && !dismissed.contains(&kind);
        let is_administrator =
            [Role::Officer, Role::Operator].iter().all(|role| self.identity(&[*role]).is_ok());
        Ok(is_open(Kind::Computer, service.has_machines()?)
            || (is_administrator
                && (is_open(Kind::Recovery, service.has_revealed()?)
                    || is_open(Kind::SecondAdministrator, service.first_administrators().await?.is_empty()))))
    }

    fn dismissed_steps(&self) -> Result<Vec<Kind>, ServiceError> {
        let names = self.http.cookie(&self.checklist_cookie()?).unwrap_or_default();
        let dismissed = STEPS.iter().filter(|(_, name, _)| names.split('.').any(|own| own == *name));
        Ok(dismissed.map(|step| step.0).collect())
    }

    /// The name includes the cluster's ID, so that a new cluster on the hosts of a trial starts with every step open.
    fn checklist_cookie(&self) -> Result<String, ServiceError> {
        Ok(format!("__Host-checklist-{}", self.service().node.cluster()?.ok_or(NodeError::NoCluster)?.id))
    }
}

impl ChecklistPage<'_> {
    fn progress(&self) -> Text {
        let done = self.lines.iter().filter(|line| line.is_done()).count();
        self.v.t("checklist.progress").with("done", done).with("all", self.lines.len())
    }

    fn is_complete(&self) -> bool {
        !self.lines.iter().any(ChecklistLine::is_open)
    }

    fn skipped(&self) -> Option<Text> {
        let count = self.lines.iter().filter(|line| line.is_skipped()).count();
        (count > 0).then(|| self.v.t("checklist.progress_skipped").with("count", count))
    }
}

impl ChecklistLine {
    /// The cluster knows that it has a verified backup, but not whether anybody copies it off the hosts.
    fn needs_confirmation(&self) -> bool {
        self.step.step == Kind::Backup
    }

    fn is_done(&self) -> bool {
        self.step.done && (self.is_dismissed || !self.needs_confirmation())
    }

    fn is_skipped(&self) -> bool {
        self.is_dismissed && !self.step.done
    }

    fn is_open(&self) -> bool {
        !self.is_done() && !self.is_skipped()
    }

    fn may_reopen(&self) -> bool {
        self.is_skipped() || (self.is_dismissed && self.needs_confirmation())
    }

    fn command(&self) -> &str {
        self.step.command.as_deref().unwrap_or_default()
    }

    fn missing_at(&self, v: &PageRequest) -> String {
        let name = |node| v.t("cluster.node").with("node", node).to_string();
        self.step.missing_at.iter().map(name).collect::<Vec<_>>().join(", ")
    }
}
