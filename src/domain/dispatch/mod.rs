//! Applies commands to the state. The leader does this once, and the log carries the rows that have changed. Nothing
//! here depends on anything but the state, the command, the place of its entry in the log, and a [`Sealer`].
//!
//! A wrong command is answered with a [`Refusal`]. If a row cannot be read, the caller gets a [`StateError`].
//!
//! Commands are safe to send twice. A repeated escrow is answered from the stored key. For a command that leaves an
//! audit record, the reply is remembered under the request id (`requests.rs`), so that a retry gets the first reply and
//! leaves no second record.

mod action;
mod command;
mod reply;
pub(crate) mod retries;
pub mod unchecked;

use std::sync::Arc;

use strongroom_values::ids::LogPosition;
use strongroom_values::key_state::KeyState;
use strongroom_values::refusal::Refusal;

pub use self::action::{AccessAction, Action};
pub use self::command::{Answer, Command};
pub use self::reply::Reply;
use crate::approvals::switch;
use crate::backups::{recover, self};
use crate::callers::denial::Denial;
use crate::callers::source::check_source;
use crate::cluster::{ClusterRecord, feature_level, keyring, members, recipients, reseal};
use crate::compliance::upload::{agents, self};
use crate::compliance::{exemptions, set_policy};
use crate::context::{ApplyError, Context};
use crate::directory::{accounts, self};
use crate::escrow::{Offer, self};
use crate::filing::rotation;
use crate::import_log::totals;
use crate::imports::{computer_rows, key_rows, self};
use crate::keys::sealer::Sealer;
use crate::naming::{labels, review};
use crate::people::invitations::{revoke, self};
use crate::people::leavers::{Disabled, blocks_caller};
use crate::people::{self, sessions};
use crate::reveals::journal::reconcile;
use crate::reveals::{approval, many, record};
use crate::revocation::{refusal_if_outdated, self};
use crate::salvage::{decisions, repeat};
use crate::state::cache::Cached;
use crate::state::rows::ONLY_ROW;
use crate::state::{RowsExt as _, State, StateError};
use crate::ties::suspension;
use crate::trail::expiry;
use crate::{corrections, denials, enrolment, notify, policy};

impl Command {
    /// Applies this command, for the log entry at `position`.
    ///
    /// The command takes effect at its timestamp or at that of the last applied command, whichever is later. The clocks
    /// of proposers differ, but time in the log must never go backwards.
    ///
    /// # Errors
    /// [`StateError`] if the storage fails or a row is missing. The caller must drop what this call wrote.
    pub fn apply(
        &self,
        state: &mut dyn State,
        position: LogPosition,
        sealer: &dyn Sealer,
    ) -> Result<Answer, StateError> {
        // The commands of one entry share a cache, so that they decode the policy and the keyring only once.
        if state.cache().is_none() {
            return self.apply(&mut Cached::new(state), position, sealer);
        }
        let mut pending_import_denial = None;
        let outcome = Context::begin(state, position, self).and_then(|(mut context, cluster)| {
            context.sealer = sealer;
            let outcome = context.dispatch(cluster.as_deref());
            totals::count(&mut context)?;
            totals::audit(&mut context);
            pending_import_denial = context.imported.waits;
            decisions::note_decisions(&mut context)?;
            context.end();
            outcome
        });
        let denial = match outcome {
            Err(ApplyError::Denied(denial)) => Some(denial),
            Ok(_) => pending_import_denial,
            Err(_) => None,
        };
        Ok(Answer { reply: outcome.or_else(ApplyError::into_reply)?, denial })
    }
}

impl<'a> Context<'a> {
    fn dispatch(&mut self, cluster: Option<&ClusterRecord>) -> Result<Reply, ApplyError> {
        match &self.command.action {
            Action::Initialize(initialize) => members::initialize(self, cluster, initialize),
            Action::Escrow(escrow) => escrow::apply(self, &Offer::direct(escrow, KeyState::Active)),
            Action::EscrowPending(escrow) => escrow::apply(self, &Offer::direct(escrow, KeyState::Pending)),
            Action::Reveal(reveal) => record::apply(self, reveal, false),
            Action::AdmitNode(admit) => members::admit(self, admit),
            Action::RaiseFeatureLevel(level) => feature_level::apply(self, *level),
            Action::RecoverCluster(recover) => recover::recover(self, recover),
            Action::RemoveNode(remove) => members::remove(self, remove),
            Action::SetPolicy(set) => policy::commands::apply(self, set),
            Action::DecideApproval(decide) => approval::apply(self, decide),
            Action::Reconcile(entry) => reconcile::apply(self, entry),
            Action::RotateKeyring(keyring) => keyring::rotate_keyring(self, keyring),
            Action::Reseal(step) => reseal::apply(self, step),
            Action::DropDataKeys(keyring) => reseal::apply_drop(self, keyring),
            Action::ConfirmKey(confirm) => rotation::apply(self, confirm),
            Action::ReportCompliance(reports) => upload::apply(self, reports),
            Action::NoteContact(contacts) => upload::apply_contacts(self, contacts),
            Action::RequestExemption(request) => exemptions::apply(self, request),
            Action::DecideExemption(decide) => exemptions::apply_decision(self, decide),
            Action::SetCompliancePolicy(set) => set_policy::apply_compliance(self, set),
            Action::ImportMachines(machines) => computer_rows::apply(self, machines),
            Action::Salvage(keys) => crate::salvage::keys::apply(self, keys),
            Action::ImportKeys(keys) => key_rows::apply(self, keys),
            Action::Review(machines) => review::apply(self, machines),
            Action::SignOut(generation) => sessions::sign_out(self, *generation),
            Action::NoteSignIn(note) => sessions::note_sign_in(self, note),
            Action::Notify(action) => notify::commands::apply(self, action),
            Action::Enrolment(action) => enrolment::commands::apply(self, action),
            Action::Invitation(action) => invitations::commands::apply(self, action),
            Action::Backup(action) => backups::commands::apply(self, action),
            Action::ChangeRecipients(change, keyring) => {
                recipients::commands::apply(self, change, keyring.as_ref())
            }
            Action::StoreList(list, part) => revocation::commands::apply(self, list, part),
            Action::ExpireAudit => expiry::apply(self),
            Action::MoveNode(place) => members::relocate(self, place),
            Action::ReportAgent { report, own: agent_report } => agents::report(self, report, agent_report),
            Action::HandedOverKeys(keys) => crate::salvage::keys::apply_handed_over(self, keys),
            Action::SalvageChanges { changes, is_handed_over } => {
                repeat::apply(self, changes, *is_handed_over)
            }
            Action::RequireApproval(is_on) => switch::switch(self, *is_on),
            Action::Escalate(reveal) => record::apply(self, reveal, true),
            Action::LiftBlock(name) => denials::lift(self, name),
            Action::AskMany(asked) => many::commands::ask(self, asked),
            Action::RevealMany(page) => many::commands::show(self, page),
            Action::JoinSources { links, facts } => imports::sources::commands::apply(self, links, facts),
            Action::ImportAccounts(accounts) => accounts::import(self, accounts),
            Action::StoreRevokingList(list, part) => revocation::commands::apply_revoking(self, list, part),
            Action::Access(action) => match action {
                AccessAction::Change(machine, change) => {
                    crate::access::commands::apply(self, machine, change)
                }
                AccessAction::ResumeTies => suspension::resume_all(self),
                AccessAction::Label(labels) => labels::apply(self, labels),
                AccessAction::SignIn(name, claimed) => people::store::sign_in(self, name, claimed),
                AccessAction::ImportPeople(people) => directory::names::import(self, people),
                AccessAction::ReleasePerson { name, keeps_machines } => {
                    directory::names::release(self, name, *keeps_machines)
                }
            },
            Action::Correct(correction) => corrections::commands::apply(self, correction),
        }
    }

    /// Runs the checks that apply to every command. Also returns the cluster's record, unless it is uninitialised.
    fn begin(
        state: &'a mut dyn State,
        position: LogPosition,
        command: &'a Command,
    ) -> Result<(Self, Option<Arc<ClusterRecord>>), ApplyError> {
        let cluster = state.shared::<ClusterRecord>(ONLY_ROW)?;
        let cluster_name = match (&cluster, &command.action) {
            (Some(cluster), _) => &cluster.name,
            (None, Action::Initialize(first)) => &first.name,
            (None, _) => return Err(Refusal::Conflict(
                "the cluster is not initialised yet. Finish `strongroom setup`, or run `strongroom init` if \
                 you use your own CA"
                    .to_owned(),
            )
            .into()),
        };
        if command.by.cluster != *cluster_name {
            let why = format!(
                "the certificate of {} was issued for another cluster. Use a profile of the cluster \
                 {cluster_name}",
                command.by
            );
            return Err(Refusal::Denied(why).into());
        }
        check_source("source", &command.source)?;

        // After this check, a caller that is not a device has a credential that proves it, and so can be trusted.
        if command.lacks_credential() {
            return Err(Denial::NoCredential.into());
        }
        if let Some(profile) = command.source.profile() {
            revoke::check_profile(state, profile, &command.by)?;
        }
        if let Some(refusal) = refusal_if_outdated(state, &command.source)? {
            return Err(refusal.into());
        }
        // Sign-outs and sign-in records are accepted even for a disabled account: a node retries them until they are
        // committed, and they grant no access.
        let is_about_session = matches!(command.action, Action::SignOut(_) | Action::NoteSignIn(_));
        if !is_about_session && blocks_caller(state, &command.by, &command.source.credential)? {
            return Err(Disabled::refusal().into());
        }
        Ok((Self::new(state, position, command)?, cluster))
    }
}

#[cfg(test)]
mod tests;
