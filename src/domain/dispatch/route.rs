//! Hands each action to its topic. A topic never calls one above it, so what a command means for a higher topic is done
//! here.

use strongroom_values::key_state::KeyState;

use super::{AccessAction, Action, Reply};
use crate::approvals::switch;
use crate::backups::commands::BackupAction;
use crate::backups::{self, recover};
use crate::cluster::members::{self, AdmitNode, RemoveNode};
use crate::cluster::{feature_level, keyring, recipients};
use crate::compliance::rules::FormerPolicy;
use crate::compliance::upload::{self, agents};
use crate::compliance::{self, exemptions, set_policy};
use crate::context::{ApplyError, Context};
use crate::directory::{self, accounts};
use crate::escrow::{self, Escrow, Offer, Outcome};
use crate::filing::rotation;
use crate::imports::{self, computer_rows, key_rows};
use crate::naming::{labels, review};
use crate::people::invitations::{self, InvitationAction, NodeKeyRecord, redeem};
use crate::people::{self, sessions};
use crate::policy::commands::SetPolicy;
use crate::reveals::journal::reconcile;
use crate::reveals::record::{self, RevealAnswer};
use crate::reveals::{Reveal, approver, many};
use crate::salvage::{self, repeat};
use crate::ties::suspension;
use crate::trail::expiry;
use crate::{access, corrections, denials, enrolment, notify, policy, reseal, revocation};

pub(super) fn apply(context: &mut Context<'_>, action: &Action) -> Result<Reply, ApplyError> {
    let done = |()| Reply::Done;
    match action {
        // Keys.
        Action::Escrow(escrow) => store(context, escrow, KeyState::Active),
        Action::EscrowPending(escrow) => store(context, escrow, KeyState::Pending),
        Action::ConfirmKey(confirm) => rotation::apply(context, confirm).map(Reply::KeyConfirmed),
        Action::Correct(correction) => corrections::commands::apply(context, correction).map(done),

        // Reveals and approvals.
        Action::Reveal(asked) => reveal(context, asked, false),
        Action::Escalate(asked) => reveal(context, asked, true),
        Action::AskMany(asked) => many::commands::ask(context, asked).map(Reply::ApprovalAsked),
        Action::RevealMany(page) => many::commands::show(context, page).map(Reply::Revealed),
        Action::DecideApproval(decide) => {
            Ok(approver::decide(context, decide)?.map_or_else(Reply::Refused, |()| Reply::ApprovalDecided))
        }
        Action::Reconcile(entry) => {
            reconcile::apply(context, entry, true).map(|audit_sequence| Reply::Reconciled { audit_sequence })
        }
        Action::RequireApproval(is_on) => switch::switch(context, *is_on).map(done),
        Action::LiftBlock(name) => denials::lift(context, name).map(done),
        Action::SetPolicy(set) => replace_policy(context, set).map(|version| Reply::PolicySet { version }),

        // Computers.
        Action::Enrolment(action) => enrolment::commands::apply(context, action).map(done),
        Action::Access(AccessAction::Change(machine, change)) => {
            access::commands::apply(context, machine, change).map(done)
        }
        Action::Access(AccessAction::ResumeTies) => suspension::resume_all(context).map(done),
        Action::Access(AccessAction::Label(labels)) => labels::apply(context, labels).map(done),
        Action::Review(machines) => review::apply(context, machines).map(done),

        // Compliance.
        Action::ReportCompliance(reports) => {
            upload::apply(context, reports, false).map(Reply::ComplianceNoted)
        }
        Action::ReportAgent { report, own } => {
            agents::report(context, report, own).map(Reply::ComplianceNoted)
        }
        Action::NoteContact(contacts) => {
            upload::apply_contacts(context, contacts).map(Reply::ComplianceNoted)
        }
        Action::RequestExemption(request) => exemptions::apply(context, request)
            .map(|()| Reply::ExemptionRequested { exemption: context.request }),
        Action::DecideExemption(decide) => {
            exemptions::apply_decision(context, decide).map(|()| Reply::ExemptionDecided)
        }
        Action::SetCompliancePolicy(set) => {
            set_policy::apply(context, set).map(|version| Reply::CompliancePolicySet { version })
        }

        // People.
        Action::Invitation(action) => invitation(context, action).map(done),
        Action::Access(AccessAction::SignIn(name, claimed)) => {
            people::store::sign_in(context, name, claimed).map(done)
        }
        Action::NoteSignIn(note) => sessions::note_sign_in(context, note).map(done),
        Action::SignOut(generation) => sessions::sign_out(context, *generation).map(done),
        Action::Access(AccessAction::ReleasePerson { name, keeps_machines }) => {
            directory::names::release(context, name, *keeps_machines).map(done)
        }
        Action::StoreList(list, part) => revocation::commands::apply(context, list, part).map(done),
        Action::StoreRevokingList(list, part) => {
            revocation::commands::apply_revoking(context, list, part).map(done)
        }

        // Imports.
        Action::ImportKeys(keys) => key_rows::apply(context, keys).map(Reply::EscrowedMany),
        Action::ImportMachines(machines) => {
            computer_rows::apply(context, machines).map(Reply::MachinesImported)
        }
        Action::JoinSources { links } => imports::sources::commands::apply(context, links).map(done),
        Action::Access(AccessAction::ImportPeople(people)) => {
            directory::names::import(context, people).map(Reply::PeopleImported)
        }
        Action::ImportAccounts(accounts) => accounts::import(context, accounts).map(Reply::PeopleImported),

        // The cluster.
        Action::Initialize(first) => members::initialize(context, first).map(done),
        Action::AdmitNode(admit) => admit_node(context, admit).map(done),
        Action::MoveNode(place) => members::relocate(context, place).map(done),
        Action::RemoveNode(remove) => remove_node(context, remove).map(done),
        Action::RaiseFeatureLevel(level) => feature_level::apply(context, *level).map(Reply::FeatureLevel),
        Action::RotateKeyring(next) => keyring::rotate_keyring(context, next)
            .map(|()| Reply::KeyringRotated { key_version: next.current_key_version }),
        Action::Reseal(step) => reseal::apply(context, step).map(Reply::Resealed),
        Action::DropDataKeys(next) => reseal::apply_drop(context, next).map(done),
        Action::ChangeRecipients(change, next) => {
            recipients::commands::apply(context, change, next.as_ref()).map(done)
        }
        Action::Notify(action) => notify::commands::apply(context, action).map(done),
        Action::ExpireAudit => expiry::apply(context).map(done),

        // Backups, and what comes back after a restore.
        Action::Backup(BackupAction::Inherit(entry)) => {
            reconcile::apply(context, entry, false).map(|audit_sequence| Reply::Reconciled { audit_sequence })
        }
        Action::Backup(action) => backups::commands::apply(context, action).map(done),
        Action::RecoverCluster(recover) => recover::recover(context, recover).map(done),
        Action::Salvage(keys) => salvage::keys::apply(context, keys).map(Reply::Salvaged),
        Action::HandedOverKeys(keys) => salvage::keys::apply_handed_over(context, keys).map(Reply::Salvaged),
        Action::SalvageChanges { changes, is_handed_over } => {
            repeat::apply(context, changes, *is_handed_over).map(Reply::Salvaged)
        }
    }
}

fn store(context: &mut Context<'_>, escrow: &Escrow, state: KeyState) -> Result<Reply, ApplyError> {
    Ok(match escrow::apply(context, &Offer::direct(context.request, escrow, state))? {
        Outcome::Stored(escrowed) => Reply::Escrowed(escrowed),
        Outcome::Deferred => Reply::Unfinished,
    })
}

fn reveal(context: &mut Context<'_>, asked: &Reveal, is_escalated: bool) -> Result<Reply, ApplyError> {
    Ok(match record::apply(context, asked, is_escalated)? {
        RevealAnswer::Shown(shown) => Reply::Revealed(shown),
        RevealAnswer::Waits(request) => Reply::ApprovalAsked(request),
    })
}

/// The compliance policy uses the groups of the policy for keys.
fn replace_policy(context: &mut Context<'_>, set: &SetPolicy) -> Result<u64, ApplyError> {
    let (version, wanted) = policy::commands::check(context, set)?;
    if let Some(wanted) = wanted {
        // Before the approval, so that nobody is asked to approve a policy that would be refused.
        compliance::compliance_policy(context.state)?.check_members(&wanted)?;
        let replaced = policy::commands::replace_if_approved(context, &wanted, version)?;
        FormerPolicy::keep_groups(context.state, &replaced, context.at)?;
    }
    Ok(version)
}

/// A person may be revoked who has nothing left but a request for an exemption.
fn invitation(context: &mut Context<'_>, action: &InvitationAction) -> Result<(), ApplyError> {
    let has_requests = match action {
        InvitationAction::RevokePerson { name } => exemptions::has_requests(context.state, name)?,
        _ => false,
    };
    invitations::commands::apply(context, action, has_requests)
}

/// A node that has used an invitation needs no further approval.
fn admit_node(context: &mut Context<'_>, admit: &AdmitNode) -> Result<(), ApplyError> {
    let is_invited = NodeKeyRecord::is_valid(context.state, admit.node.id, context.at)?;
    members::admit(context, admit, is_invited)
}

/// The invitations that a node has known end with its removal.
fn remove_node(context: &mut Context<'_>, remove: &RemoveNode) -> Result<(), ApplyError> {
    members::remove(context, remove)?;
    Ok(redeem::end_void_requests(context)?)
}
