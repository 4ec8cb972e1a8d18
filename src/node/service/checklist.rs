//! The steps from an empty cluster to a recovered key. Nothing is stored for them: each is worked out from the state.

use std::collections::BTreeSet;

use serde::Serialize;
use strongroom_domain::approvals;
use strongroom_domain::callers::Operation;
use strongroom_domain::computers::Computer;
use strongroom_domain::computers::reported::LastContact;
use strongroom_domain::people::invitations::{PROFILES_MAX, ProfileRecord};
use strongroom_domain::people::setup::profiles_of_setup;
use strongroom_domain::reveals::tallies::RevealTally;
use strongroom_domain::state::{Rows, RowsExt as _, StateError};
use strongroom_protocol::proto::peer::SettingsSummary;
use strongroom_values::ids::{NodeId, Role};
use utoipa::ToSchema;

use super::authz::Caller;
use super::corrections::newest_imports;
use super::remedy::Remedy;
use super::sessions::OtherServer;
use super::{Service, ServiceError, settings};

/// Fewest voters that survive the loss of one.
const VOTERS_MIN: usize = 3;
/// Fewest officers with whom nobody needs root as a second person.
const OFFICERS_MIN: usize = 2;

/// It also renews the certificate. The working file is replaced only by one that the node can use.
const INSTALL_PFX: &str = "openssl pkcs12 -in portal.pfx -nodes -out /etc/strongroom/portal.new \
    && chown strongroom /etc/strongroom/portal.new \
    && strongroom server --dry-run --set web.cert=/etc/strongroom/portal.new --set web.key=/etc/strongroom/portal.new >/dev/null \
    && mv /etc/strongroom/portal.new /etc/strongroom/portal.pem \
    && sed -i -E -e '/^(cert|key) = \"portal[.]/d' -e '/^\\[web\\]/a cert = \"portal.pem\"\\nkey = \"portal.pem\"' \
    /etc/strongroom/node.toml \
    && strongroom server --dry-run >/dev/null && systemctl restart strongroom \
    && echo 'The certificate is installed. You can now delete portal.pfx.'";
/// Follows the lines of [`DIRECTORY_SECTION`]. The service cannot read what root merely copies.
pub(crate) const INSTALL_DIRECTORY_FILES: &str = "install -o strongroom -m 600 directory-password corp-ca.crt \
    /etc/strongroom/ && strongroom server --dry-run >/dev/null && systemctl restart strongroom \
    && rm directory-password";
/// It maps neither `officer` nor `operator`, because a domain password has no second factor.
const DIRECTORY_SECTION: &str = r#"[directory]
controllers = ["dc1.corp.example"]
user = "svc-keys@corp.example"
password_file = "directory-password"
ca = "corp-ca.crt"

[directory.roles]
helpdesk = "Service desk"
helpdesk_advanced = "Service desk leads"
auditor = "Security auditors"
self_service = "*""#;

#[derive(Serialize, ToSchema)]
pub struct Checklist {
    /// In the order in which to take them.
    pub steps: Vec<ChecklistStep>,
}

#[derive(Serialize, ToSchema)]
pub struct ChecklistStep {
    pub step: ChecklistStepKind,
    pub done: bool,
    /// The running nodes that lack the setting, if the step is one.
    pub missing_at: Vec<u64>,
    /// The command or the lines of node.toml; null if the portal has a page for the step.
    pub command: Option<String>,
}

#[derive(Clone, Copy, PartialEq, Eq, Serialize, ToSchema)]
#[serde(rename_all = "kebab-case")]
pub enum ChecklistStepKind {
    Nodes,
    Certificate,
    SignIn,
    Backup,
    Import,
    Computer,
    Recovery,
    SecondAdministrator,
}

impl Service {
    /// Returns the checklist. It takes the permission to list the profiles, because it counts the officers.
    pub(crate) async fn checklist(&self, caller: &Caller) -> Result<Checklist, ServiceError> {
        use ChecklistStepKind as Kind;
        self.authorize(caller, Operation::ReadAssignments)?;
        let members = self.node.members();
        let answers = self.ask_all_to_describe(members.keys().copied().collect()).await;
        let summaries = settings::summaries(&answers);
        let uses_cluster_ca = self.own.file.is_some();
        let has_officer_group = summaries.iter().any(|(_, summary)| summary.has_officer_group);
        let read = self.read_state(move |view| {
            Ok((
                approvals::is_on(view)?
                    && profiles_of_setup(view)?.is_empty()
                    && (has_officer_group || has_enough_officers(view, uses_cluster_ca)?),
                newest_imports(view)?.iter().any(|import| import.keys > 0 && import.undone_at.is_none()),
                !view.rows::<LastContact>(&[], None, 1)?.is_empty(),
            ))
        });
        let (is_controlled, has_import, has_contact) = read.await?;

        let step = |step, done| ChecklistStep { step, done, missing_at: Vec::new(), command: None };
        let setting = |step, lacks: fn(&SettingsSummary) -> bool, command: &str| {
            let missing_at: Vec<NodeId> =
                summaries.iter().filter(|(_, summary)| lacks(summary)).map(|(node, _)| *node).collect();
            ChecklistStep { step, done: missing_at.is_empty(), missing_at, command: Some(command.to_owned()) }
        };
        let voters = members.values().filter(|(_, is_voter)| *is_voter).count();
        let add_node = Remedy::AddVoter.steps(uses_cluster_ca).pop().map(|step| step.command);
        let mut sign_in = setting(Kind::SignIn, |summary| summary.lacks_sign_in, DIRECTORY_SECTION);
        // Otherwise `status` would warn after the last step.
        let has_directory = self.sessions.needs(OtherServer::Directory);
        if sign_in.done && self.lack_of_emergency_desk(caller, has_directory).await.is_some() {
            sign_in = step(Kind::SignIn, false);
        }
        let steps = vec![
            ChecklistStep { command: add_node, ..step(Kind::Nodes, voters >= VOTERS_MIN) },
            setting(Kind::Certificate, |summary| summary.lacks_browser_certificate, INSTALL_PFX),
            sign_in,
            step(Kind::Backup, self.backup_status()?.0.is_some()),
            step(Kind::Import, has_import),
            step(Kind::Computer, has_contact),
            step(Kind::Recovery, self.has_revealed()?),
            // Last, because it revokes the profile that the other steps use, and makes their invitations wait for approval.
            step(Kind::SecondAdministrator, is_controlled),
        ];
        Ok(Checklist { steps })
    }

    /// The names of the profiles that `setup` has created and that nobody has revoked.
    pub(crate) async fn first_administrators(&self) -> Result<BTreeSet<String>, ServiceError> {
        let profiles = self.read_state(|view| Ok(profiles_of_setup(view)?)).await?;
        Ok(profiles.into_iter().map(|profile| profile.name).collect())
    }

    /// Whether this replica knows any machine.
    pub(crate) fn has_machines(&self) -> Result<bool, ServiceError> {
        Ok(!self.node.view()?.rows::<Computer>(&[], None, 1)?.is_empty())
    }

    /// Whether a key was ever revealed. The first reveal makes this row, and it is never deleted.
    pub(crate) fn has_revealed(&self) -> Result<bool, ServiceError> {
        Ok(self.node.view()?.row::<RevealTally>(&RevealTally::row_key(None))?.is_some())
    }
}

/// The cluster cannot count the officers of another CA.
fn has_enough_officers(rows: &dyn Rows, uses_cluster_ca: bool) -> Result<bool, StateError> {
    let profiles: Vec<ProfileRecord> = rows.rows(&[], None, PROFILES_MAX)?;
    let officers: BTreeSet<_> = profiles
        .iter()
        .filter(|profile| profile.roles.contains(&Role::Officer))
        .map(|profile| profile.name.to_lowercase())
        .collect();
    Ok(officers.len() >= OFFICERS_MIN || (!uses_cluster_ca && profiles.is_empty()))
}
