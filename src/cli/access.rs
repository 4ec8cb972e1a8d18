//! `strongroom access`: invites people, lists who has access, and revokes it. `member invite` prints its token the same way.

use std::path::PathBuf;
use std::time::Duration;

use clap::{Args, Subcommand};
use serde_json::json;
use strongroom_client::Client;
use strongroom_domain::callers::invitee::is_meant;
use strongroom_protocol::proto::{AccessList, Invitation, InviteRequest, Profile};
use strongroom_util::shell;
use strongroom_values::ids::{Identity, NodeId, Role};
use uuid::Uuid;

use super::global::AsNode;
use super::host::{INSTALLED_CONFIG, node_client};
use super::output::{minute, table, who};
use super::{Failure, Global, Printer};

/// Longest wait for a list that only serves a warning.
const WARNING_TIMEOUT: Duration = Duration::from_secs(2);

#[derive(Debug, Subcommand)]
pub(super) enum AccessCommand {
    /// Approve an invitation that needs the approval of a second officer.
    Approve {
        /// The ID of the invitation.
        #[arg(value_name = "ID")]
        id: Uuid,
        #[command(flatten)]
        how: AsNode,
    },
    /// Invite a person or a service, and print a one-time token for `strongroom login`.
    Invite {
        /// The account name, which the audit trail will show. For the role self-service, use DOMAIN\NAME.
        #[arg(value_name = "NAME", value_parser = Identity::typed_name)]
        name: String,
        /// The role: helpdesk, helpdesk-advanced, auditor, officer (security administrator), operator
        /// (cluster administrator), importer or self-service. May be repeated.
        #[arg(long = "role", value_name = "ROLE", required = true, num_args = 1.., value_delimiter = ',')]
        roles: Vec<Role>,
        /// Limit a help desk role to the computers in this policy group. May be repeated.
        #[arg(long = "group", value_name = "GROUP", value_delimiter = ',')]
        groups: Vec<String>,
        #[command(flatten)]
        how: InviteArgs,
    },
    /// List who has a profile (credentials for the command line), and the open invitations.
    List,
    /// Revoke all profiles of a person, and all invitations that they have received or sent.
    Revoke {
        /// The account name, as `access list` shows it.
        #[arg(value_name = "NAME", value_parser = Identity::typed_name)]
        name: String,
    },
    /// Unblock a person who was blocked after too many denied requests within an hour.
    Unblock {
        /// The account name, as the audit trail shows it.
        #[arg(value_name = "NAME", value_parser = Identity::typed_name)]
        name: String,
        #[command(flatten)]
        how: AsNode,
    },
    /// Cancel an invitation for a person or for new nodes.
    #[command(visible_alias = "deny")]
    Withdraw {
        /// The ID of the invitation.
        #[arg(value_name = "ID")]
        id: Uuid,
    },
}

/// Flags of every invitation.
#[derive(Debug, Args)]
pub(super) struct InviteArgs {
    /// The number of hours until the token expires.
    #[arg(long, value_name = "N", default_value_t = 24)]
    hours: u32,
    /// Use the credentials of the node on this host instead of a profile. This requires root.
    #[arg(long, value_name = "CONFIG", num_args = 0..=1, default_missing_value = INSTALLED_CONFIG, hide = cfg!(windows))]
    as_node: Option<PathBuf>,
}

impl AccessCommand {
    pub(super) async fn run(self, global: &Global, printer: Printer) -> Result<(), Failure> {
        let changed = |invitation: Invitation| {
            printer.result(&invitation, || {
                format!("the invitation of {} is {}", invitee(&invitation), invitation.state)
            })
        };
        match self {
            Self::Approve { id, how } => {
                changed(how.client(global)?.approve_invitation(&id.to_string()).await?)
            }
            Self::Invite { name, roles, groups, how } => {
                let roles = roles.iter().map(ToString::to_string).collect();
                how.invite(InviteRequest { name, roles, groups, ..InviteRequest::default() }, global, printer)
                    .await
            }
            Self::List => {
                let list = global.client()?.list_access().await?;
                printer.result(&list, || list_text(&list))
            }
            Self::Revoke { name } => {
                let client = global.client()?;
                // The list comes first, because the caller may be revoking their own profile.
                let profiles = profiles_for_warning(&client).await.unwrap_or_default();
                client.revoke_access(&name).await?;
                if is_last_officer(&profiles, &name) {
                    printer.note(
                        "warning: no officer has a profile now. To invite one, run `strongroom access \
                         invite NAME --role officer --as-node` as root on a node",
                    );
                }
                printer.result(&json!({ "name": name }), || {
                    format!("the profiles and invitations of {name} are revoked")
                })
            }
            Self::Unblock { name, how } => {
                how.client(global)?.lift_block(&name).await?;
                printer.result(&json!({ "name": name }), || {
                    format!("{name} is unblocked and can request keys again")
                })
            }
            Self::Withdraw { id } => changed(global.client()?.withdraw_invitation(&id.to_string()).await?),
        }
    }
}

impl InviteArgs {
    /// Makes the invitation, and prints the command that redeems it.
    pub(super) async fn invite(
        self,
        request: InviteRequest,
        global: &Global,
        printer: Printer,
    ) -> Result<(), Failure> {
        let client: Client =
            self.as_node.map_or_else(|| global.client(), |config| node_client(config, global))?;
        let (invitation, token) = client.invite(InviteRequest { hours: self.hours, ..request }).await?;
        if global.acts_as_node() {
            printer.note(
                "This host has no working profile, so the invitation is created as the node, as with \
                 --as-node.",
            );
        }
        if let Some(warning) = warning_of_profiles(&client, invitation.replaces).await {
            printer.note(&format!("warning: {warning}"));
        }
        let (text, command) =
            (token.text(), if token.is_for_nodes() { "strongroom join {}" } else { "strongroom login {}" });
        let text = text.expose_text().unwrap_or_default();
        let mut document = json!(invitation);
        document["token"] = text.into();
        printer.result(&document, || {
            let (invited, until) = (invitee(&invitation), minute(invitation.expires_at_ms));
            let approval = match invitation.state.as_str() {
                "valid" => String::new(),
                _ => format!(
                    "\n\nAnother officer must approve it first: {}",
                    shell::command("strongroom access approve {}", &[&invitation.id])
                ),
            };
            format!(
                "This command admits {invited}, until {until}. Protect it like a password.\n\n  {}{approval}",
                shell::command(command, &[&text])
            )
        })
    }
}

/// The warning about the profiles that outlast the `leaving` node.
pub(super) async fn warning_of_profiles(client: &Client, leaving: Option<NodeId>) -> Option<String> {
    let node = leaving?;
    outlasting(&profiles_for_warning(client).await?, node)
}

/// A list that cannot be read must not stop a removal or a revocation.
async fn profiles_for_warning(client: &Client) -> Option<Vec<Profile>> {
    Some(tokio::time::timeout(WARNING_TIMEOUT, client.list_access()).await.ok()?.ok()?.profiles)
}

/// Whether `name` has all profiles of officers. That is no reason to refuse, because a stolen profile must end at once.
fn is_last_officer(profiles: &[Profile], name: &str) -> bool {
    let is_officer = |one: &&Profile| one.roles.iter().any(|role| role == Role::Officer.as_str());
    let mut officers = profiles.iter().filter(is_officer).peekable();
    officers.peek().is_some() && officers.all(|one| is_meant(&one.name, name))
}

/// The names of the profiles that root on `node` has invited; none if the list cannot be read.
pub(super) async fn profiles_of_node(client: &Client, node: NodeId) -> Vec<String> {
    invited_by(&profiles_for_warning(client).await.unwrap_or_default(), node)
}

fn invited_by(profiles: &[Profile], node: NodeId) -> Vec<String> {
    let is_of_node =
        |one: &&Profile| one.invited_by.parse().is_ok_and(|by: Identity| by.node_id() == Some(node));
    profiles.iter().filter(is_of_node).map(|one| one.name.clone()).collect()
}

fn outlasting(profiles: &[Profile], node: NodeId) -> Option<String> {
    let names = invited_by(profiles, node);
    (!names.is_empty()).then(|| {
        format!(
            "the profiles that node {node} invited stay valid: {}. If `setup` left one of them on that \
             host, invite its users under other names, then run `strongroom access revoke NAME`",
            names.join(", ")
        )
    })
}

fn invitee(invitation: &Invitation) -> String {
    let Invitation { name, roles, groups, nodes, learner, replaces, .. } = invitation;
    match (nodes, replaces, if *learner { "learner" } else { "voter" }) {
        (0, ..) => format!("{name} as {}", rights(roles, groups)),
        (_, Some(old), _) => format!("one node that replaces node {old}"),
        (1, _, seat) => format!("one {seat}"),
        (nodes, _, seat) => format!("{nodes} {seat}s"),
    }
}

fn rights(roles: &[String], groups: &[String]) -> String {
    match groups {
        [] => roles.join(", "),
        _ => format!("{} for {}", roles.join(", "), groups.join(", ")),
    }
}

fn list_text(AccessList { profiles, invitations }: &AccessList) -> String {
    // Without the scheme and the cluster.

    let rows = profiles.iter().map(|one| {
        vec![one.name.clone(), rights(&one.roles, &one.groups), minute(one.since_ms), who(&one.invited_by)]
    });
    let profiles = match profiles.as_slice() {
        [] => "nobody has logged in with a token".to_owned(),
        _ => table(&["NAME", "ROLES", "SINCE", "INVITED BY"], &[], rows.collect()),
    };
    let rows = invitations.iter().map(|one| {
        vec![one.id.clone(), invitee(one), one.state.clone(), minute(one.expires_at_ms), who(&one.created_by)]
    });
    match invitations.as_slice() {
        [] => profiles,
        _ => format!(
            "{profiles}\n\n{}",
            table(&["INVITATION", "FOR", "STATE", "EXPIRES", "CREATED BY"], &[], rows.collect())
        ),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_leaving_node_is_warned_of_with_the_profiles_that_it_has_invited() {
        let invited = [("admin", "node/1"), ("ann", "officer/admin"), ("bob", "node/11")];
        let profiles = invited.map(|(name, by)| Profile {
            name: name.to_owned(),
            invited_by: format!("spiffe://acme/{by}"),
            ..Profile::default()
        });
        let warning = outlasting(&profiles, 1).unwrap();
        assert!(warning.contains("stay valid: admin. ") && warning.contains("access revoke"), "{warning}");
        assert_eq!(outlasting(&profiles, 2), None);
    }

    #[test]
    fn only_the_revocation_of_the_last_officer_is_warned_of() {
        let profiles = [("hanna", "helpdesk"), ("Ann", "officer"), ("bob", "officer")].map(|(name, role)| {
            Profile { name: name.to_owned(), roles: vec![role.to_owned()], ..Profile::default() }
        });
        let cases = [(1, "hanna"), (2, "hanna"), (2, "ann"), (3, "ann")];
        assert_eq!(
            cases.map(|(count, name)| is_last_officer(&profiles[..count], name)),
            [false, false, true, false]
        );
    }
}
