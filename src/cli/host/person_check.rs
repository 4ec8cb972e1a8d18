//! `strongroom person check`: what a domain account would get at the portal, or what is wrong.

use std::collections::BTreeMap;

use clap::Subcommand;
use serde_json::json;
use strongroom_directory::{AccountState, Directory, DirectoryError, Member};
use strongroom_protocol::clock::now;
use strongroom_values::ids::{ClusterName, Identity, Role};
use strongroom_values::typed::lower;

use super::node_config::NodeConfig;
use crate::output::facts;
use crate::{Exit, Failure, Global, Printer};

#[derive(Debug, Subcommand)]
pub(crate) enum HostPersonCommand {
    Check(CheckCommand),
}

impl HostPersonCommand {
    pub(crate) async fn run(self, _global: &Global, printer: Printer) -> Result<(), Failure> {
        let Self::Check(check) = self;
        Box::pin(check.run(printer)).await
    }
}

/// Test the portal sign-in of a domain account, and show the roles that it would get.
///
/// The command tests every domain controller in the node's settings, and then looks up the account. It needs
/// neither the user's password nor a running node. The exit code is 3 if the account is unknown, and 4 if it
/// cannot sign in.
#[derive(Debug, clap::Args)]
pub(crate) struct CheckCommand {
    /// NAME, DOMAIN\NAME or NAME@DOMAIN, as the person would type it.
    name: String,
    #[command(flatten)]
    node: NodeConfig,
}

impl CheckCommand {
    async fn run(self, printer: Printer) -> Result<(), Failure> {
        let loaded = self.node.load_with_directory()?;
        let Some(settings) = loaded.directory() else {
            let message = format!(
                "sign-in with domain accounts is not configured: {} has no [directory] section",
                self.node.config.display()
            );
            return Err(Failure::new(Exit::Invalid, message).with_hint(
                "add a [directory] section with controllers, user and password_file, and map groups to \
                 roles in [directory.roles]",
            ));
        };
        let directory = Directory::new(settings).map_err(|error| failure(&error.into()))?;
        let (working, problems) = directory.check().await;
        let down: Vec<String> = problems.iter().map(ToString::to_string).collect();
        if let Some(last) = problems.last().filter(|_| working.is_none()) {
            return Err(Failure::new(exit_for(last), down.join("; ")));
        }
        let mut connection = directory.connect().await.map_err(|error| failure(&error))?;
        let found = connection.member(&self.name, &settings.roles).await.map_err(|error| failure(&error))?;
        let Some(member) = found else {
            let message = format!(
                "the domain {} has no user account with this name, or more than one. Check the name, or \
                 give it as user@domain",
                connection.domain.dns_name
            );
            return Err(Failure::new(Exit::NotFound, message));
        };
        let unknown = member.unknown_groups.iter().map(|group| {
            format!("the group {group} in directory.roles was not found in the domain. Check its name")
        });
        let warnings: Vec<String> = down.into_iter().chain(unknown).collect();
        for warning in &warnings {
            printer.note(&format!("warning: {warning}"));
        }
        let is_near_lockout = connection.is_near_lockout(&member).await.map_err(|error| failure(&error))?;
        let restriction = connection.restriction(&member, now()).await.map_err(|error| failure(&error))?;
        if let Some(why) = obstacle(&member, is_near_lockout, &loaded.config.cluster).or(restriction) {
            return Err(Failure::new(Exit::Denied, format!("{} cannot sign in: {why}", member.name)));
        }
        let names: Vec<String> =
            [&member.name].into_iter().chain(&member.other_names).map(ToString::to_string).collect();
        let roles: BTreeMap<&str, Vec<&str>> =
            member.roles.iter().map(|(role, scope)| (role.as_str(), scope.groups().collect())).collect();
        let controller = &connection.controller;
        let report = json!({ "controller": controller, "sid": member.sid, "names": names, "roles": roles, "warnings": warnings });
        printer.result(&report, || {
            let line = |(role, groups): (&&str, &Vec<&str>)| match groups.join(", ") {
                groups if groups.is_empty() => (*role).to_owned(),
                groups => format!("{role}, limited to {groups}"),
            };
            let roles: Vec<String> = roles.iter().map(line).collect();
            facts(&[
                ("controller", controller.clone()),
                ("names", names.join("\n")),
                ("roles", roles.join("\n")),
            ])
        })
    }
}

/// Why the portal would refuse even the right password.
fn obstacle(member: &Member, is_near_lockout: bool, cluster: &ClusterName) -> Option<String> {
    let why = match member.state {
        AccountState::Disabled => "the account is disabled. Enable it in Active Directory",
        AccountState::Expired => "the account has expired. Extend it in Active Directory",
        AccountState::Enabled if member.roles.is_empty() => {
            "the account is in no security group that directory.roles lists. Add it to one of these groups"
        }
        AccountState::Enabled if is_near_lockout => {
            "the account had too many wrong passwords. Wait, or unlock it in Active Directory"
        }
        AccountState::Enabled => {
            let unusable = Identity::new(
                cluster.clone(),
                Role::Helpdesk,
                &Identity::usable_name(&lower(member.name.name())),
            )
            .err();
            return unusable.map(|why| {
                format!("Strongroom cannot use the account's name, which must be {}", why.expected)
            });
        }
    };
    Some(why.to_owned())
}

fn failure(error: &DirectoryError) -> Failure {
    Failure::new(exit_for(error), error.to_string())
}

fn exit_for(error: &DirectoryError) -> Exit {
    match error {
        DirectoryError::File(_) => Exit::Invalid,
        DirectoryError::Down(_) => Exit::Unavailable,
        DirectoryError::Credentials(..) | DirectoryError::Answer(_) => Exit::Failed,
    }
}
