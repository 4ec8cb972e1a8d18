//! The page of profiles and invitations, on which an officer invites and revokes people.

use askama::Template;
use strongroom_domain::ids::{Identity, Timestamp};
use strongroom_domain::invitations::PROFILE_ROLES;
use strongroom_domain::policy::Operation;
use strongroom_protocol::proto::{AccessList, Invitation};

use super::{answer, or_problem};
use crate::service::ServiceError;
use crate::web::oversight::invitations::{self, HOURS_DEFAULT};
use crate::web::oversight::words;
use crate::web::pages::page_request::PageRequest;
use crate::web::pages::texts::Text;
use crate::web::pages::{PageResult, redirect};

#[derive(Template)]
#[template(path = "oversight/access.html", config = "web/askama.toml")]
struct AccessPage<'a> {
    v: &'a PageRequest,
    list: AccessList,
    /// The invitation that this request has made, with its token.
    made: Option<(Invitation, String)>,
    may_change: bool,
    /// The groups that a help desk can be limited to.
    groups: Vec<String>,
    problem: Option<ServiceError>,
}

impl AccessPage<'_> {
    fn role_name(&self, role: &str) -> Text {
        self.v.word("actor_role", role)
    }

    fn rights(&self, roles: &[String], groups: &[String]) -> Text {
        let roles = roles.iter().map(|role| self.role_name(role).pattern).collect::<Vec<_>>().join(", ");
        match groups {
            [] => Text::quote(roles),
            _ => self.v.t("access.for_groups").with("roles", roles).with("groups", groups.join(", ")),
        }
    }

    fn has_group(&self, group: &str) -> bool {
        chosen_groups(self.v).iter().any(|chosen| chosen == group)
    }

    fn person(&self, identity: &str) -> String {
        identity.parse::<Identity>().map_or_else(|_| identity.to_owned(), |by| self.v.name(&by))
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
    show(v, Ok(None)).await
}

pub(in crate::web::pages) async fn change(v: &PageRequest) -> PageResult {
    let by = v.overseer()?;
    let outcome = match v.field("change") {
        "invite" => {
            let roles = PROFILE_ROLES.iter().map(ToString::to_string).filter(|role| v.field(role) == "yes");
            invitations::invite(by, v.field("name"), roles.collect(), chosen_groups(v), HOURS_DEFAULT)
                .await
                .map(Some)
        }
        "revoke" => invitations::revoke(by, v.field("person")).await.map(|()| None),
        decision => invitations::decide(by, v.field("invitation"), decision).await.map(|_| None),
    };
    match or_problem(outcome)? {
        Ok(None) => Ok(redirect("/access")),
        outcome => show(v, outcome).await,
    }
}

fn chosen_groups(v: &PageRequest) -> Vec<String> {
    v.fields.iter().filter(|(name, _)| name == "group").map(|(_, group)| group.clone()).collect()
}

async fn show(v: &PageRequest, outcome: Result<Option<(Invitation, String)>, ServiceError>) -> PageResult {
    let by = v.overseer()?;
    let (made, problem) = outcome.map_or_else(|problem| (None, Some(problem)), |made| (made, None));
    let page = AccessPage {
        v,
        list: invitations::list(by).await?,
        made,
        groups: v.service().policy()?.machine_groups().map(|(name, _)| name.clone()).collect(),
        may_change: by.may(Operation::ManageAccess),
        problem,
    };
    answer(&page, page.problem.as_ref())
}
