//! The page of staff accounts (profiles) and invitations, on which an officer invites, revokes and unblocks people, and switches
//! two-person control.

use std::collections::BTreeSet;

use askama::Template;
use strongroom_domain::callers::Operation;
use strongroom_domain::people::invitations::PROFILE_ROLES;
use strongroom_protocol::proto::{AccessList, Invitation};
use strongroom_values::ids::{Identity, Role, Timestamp};

use super::{answer, confirm, or_problem};
use crate::service::ServiceError;
use crate::web::oversight::control;
use crate::web::oversight::invitations::{self, HOURS_DEFAULT};
use crate::web::pages::PageResult;
use crate::web::pages::page_request::PageRequest;
use crate::web::pages::texts::Text;

#[derive(Template)]
#[template(path = "oversight/access.html", config = "web/askama.toml")]
struct AccessPage<'a> {
    v: &'a PageRequest,
    list: AccessList,
    /// The accounts that `setup` has created.
    first_administrators: BTreeSet<String>,
    /// The invitation that this request has made, with its token.
    made: Option<(Invitation, String)>,
    may_change: bool,
    /// The groups that a help desk can be limited to.
    groups: Vec<String>,
    is_controlled: bool,
    /// The visitor has tried to revoke the last officer.
    is_last_officer: bool,
    problem: Option<ServiceError>,
}

impl<'a> AccessPage<'a> {
    async fn read(v: &'a PageRequest) -> Result<Self, ServiceError> {
        let by = v.overseer()?;
        let groups = v.service().policy()?.machine_groups().map(|(name, _)| name.clone()).collect();
        let may_change = by.may(Operation::ManageAccess);
        let list = invitations::list(by).await?;
        Ok(Self {
            v,
            list,
            first_administrators: v.service().first_administrators().await?,
            made: None,
            may_change,
            groups,
            is_controlled: v.is_controlled()?,
            is_last_officer: false,
            problem: None,
        })
    }

    fn role_name(&self, role: &str) -> Text {
        self.v.word("actor_role", role)
    }

    /// The name of each role that can be invited, and what it is for.
    fn role_purposes(&self) -> [(Text, Text); PROFILE_ROLES.len()] {
        [
            (Role::HelpdeskAdvanced, "access.role_helpdesk_advanced"),
            (Role::Helpdesk, "access.role_helpdesk"),
            (Role::Officer, "access.role_officer"),
            (Role::Auditor, "access.role_auditor"),
            (Role::Operator, "access.role_operator"),
            (Role::Importer, "access.role_importer"),
            (Role::SelfService, "access.role_self_service"),
        ]
        .map(|(role, purpose)| (self.role_name(role.as_str()), self.v.t(purpose)))
    }

    fn has_group(&self, group: &str) -> bool {
        chosen_groups(self.v).iter().any(|chosen| chosen == group)
    }

    /// The name of a profile, as Windows writes it.
    fn account(&self, name: &str) -> Text {
        Text::quote(name.replace('/', r"\"))
    }

    fn person(&self, identity: &str) -> Text {
        let Ok(by) = identity.parse::<Identity>() else { return Text::quote(identity) };
        match by.node_id() {
            Some(node) => self.v.t("cluster.node").with("node", node),
            None => Text::quote(self.v.name(&by)),
        }
    }

    fn end_of(&self, invitation: &Invitation) -> Timestamp {
        Timestamp(invitation.expires_at_ms)
    }

    fn nodes(&self, invitation: &Invitation) -> Text {
        let left = invitation.nodes.saturating_sub(invitation.used);
        match invitation.replaces {
            Some(old) => self.v.t("access.replaces").with("node", old),
            None if invitation.learner => self.v.t("access.learners").with("count", left),
            None => self.v.t("access.voters").with("count", left),
        }
    }
}

pub(in crate::web::pages) async fn page(v: &PageRequest) -> PageResult {
    answer(&AccessPage::read(v).await?, None)
}

pub(in crate::web::pages) async fn change(v: &PageRequest) -> PageResult {
    let (by, change, person) = (v.overseer()?, v.field("change"), v.field("person"));
    if change == "revoke" && is_last_officer(v, person).await? {
        let page = AccessPage { is_last_officer: true, ..AccessPage::read(v).await? };
        return answer(&page, Some(&ServiceError::already_exists("no other officer would remain")));
    }
    if let Some(question) = confirm::ask(v, change) {
        return question;
    }
    let id = v.request_id(&[change, person]);
    let outcome = match change {
        "invite" => return invite(v).await,
        "revoke" => invitations::revoke(by, person).await,
        "unblock" => control::lift_block(by, id, person).await,
        "control-on" | "control-off" => control::switch(by, id, change == "control-on").await.map(drop),
        decision => invitations::decide(by, v.field("invitation"), decision).await.map(drop),
    };
    let Err(problem) = or_problem(outcome)? else { return Ok(confirm::done(v, change, "/access", "")) };
    let page = AccessPage { problem: Some(problem), ..AccessPage::read(v).await? };
    answer(&page, page.problem.as_ref())
}

/// Whether no officer could sign in without `person`. A visitor who has come without a profile remains one.
async fn is_last_officer(v: &PageRequest, person: &str) -> Result<bool, ServiceError> {
    let groups = v.settings().oidc.as_ref().and_then(|oidc| oidc.roles.get(&Role::Officer));
    let groups = groups.or_else(|| v.http.web.passwords.as_ref()?.roles.get(&Role::Officer));
    if groups.is_some_and(|groups| !groups.is_empty()) || v.signed_in()?.account.profile.is_none() {
        return Ok(false);
    }
    let name = Identity::typed_name(person)?.to_lowercase();
    let profiles = invitations::list(v.overseer()?).await?.profiles;
    let mut officers =
        profiles.iter().filter(|profile| profile.roles.iter().any(|role| role == Role::Officer.as_str()));
    Ok(officers.all(|profile| profile.name.to_lowercase() == name))
}

async fn invite(v: &PageRequest) -> PageResult {
    // The list comes first. The token is shown only once, so nothing may fail after it is made.
    let (by, mut page) = (v.overseer()?, AccessPage::read(v).await?);
    let roles = PROFILE_ROLES.iter().map(ToString::to_string).filter(|role| v.field(role) == "yes");
    match or_problem(
        invitations::invite(by, v.field("name"), roles.collect(), chosen_groups(v), HOURS_DEFAULT).await,
    )? {
        Ok(made) => {
            page.list.invitations.push(made.0.clone());
            page.made = Some(made);
        }
        Err(problem) => page.problem = Some(problem),
    }
    answer(&page, page.problem.as_ref())
}

fn chosen_groups(v: &PageRequest) -> Vec<String> {
    v.fields.iter().filter(|(name, _)| name == "group").map(|(_, group)| group.clone()).collect()
}

impl PageRequest {
    /// The roles of a profile, with the groups to which they are limited.
    pub(super) fn rights(&self, roles: &[String], groups: &[String]) -> Text {
        let roles =
            roles.iter().map(|role| self.word("actor_role", role).pattern).collect::<Vec<_>>().join(", ");
        match groups {
            [] => Text::quote(roles),
            _ => self.t("access.for_groups").with("roles", roles).with("groups", groups.join(", ")),
        }
    }
}
