//! Which commands are answered from memory when they come again, and what counts as the same command.

use serde::Serialize;
use strongroom_values::digest::Canonical;
use strongroom_values::ids::RequestId;

use super::{AccessAction, Action, Command, Reply};
use crate::backups::commands::BackupAction;
use crate::context::requests::{Remembered, RequestRow, Retry};
use crate::context::{ApplyError, Context};
use crate::corrections::Correction;
use crate::notify::NotifyAction;
use crate::state::{Rows, RowsExt as _, StateError};

impl Command {
    /// Calls `run`, unless the reply to this command is remembered. A refusal is remembered only if `run` returns it as a
    /// reply, which it does if the refusal is audited.
    pub(super) fn once(
        &self,
        context: &mut Context<'_>,
        run: impl FnOnce(&mut Context<'_>) -> Result<Reply, ApplyError>,
    ) -> Result<Reply, ApplyError> {
        let Some(retry) = Retry::of_some(self.request, &self.by, |kind| content(&self.action, kind)) else {
            return run(context);
        };
        if let Some(reply) = retry.answered(context.state)? {
            return Ok(reply);
        }
        let reply = run(context)?;
        let answer = match &reply {
            Reply::Refused(refusal) => Remembered::Refused(refusal.clone()),
            other => Remembered::of(other),
        };
        retry.remember(context, answer)?;
        Ok(reply)
    }
}

impl Reply {
    /// Whether this is the remembered reply to the request with the id `request`.
    ///
    /// # Errors
    /// [`StateError`] if the storage fails.
    pub fn was_given_to(&self, rows: &dyn Rows, request: RequestId) -> Result<bool, StateError> {
        Ok(rows.row::<RequestRow>(&request.row_key())?.is_some_and(|row| row.answer == Remembered::of(self)))
    }
}

/// What identifies `action`, after the number of its `kind`. The numbers never change.
fn content(action: &Action, kind: &dyn Fn(u64) -> Canonical) -> Option<Canonical> {
    Some(match action {
        Action::AdmitNode(admit) => kind(4)
            .number(admit.node.id)
            .uuid(admit.node.storage)
            .text(&admit.node.peer_address)
            .text(&admit.node.api_address)
            .text(&admit.node.zone)
            .text(&admit.node.recipient),
        Action::RemoveNode(remove) => kind(7).number(remove.node),
        Action::SetPolicy(set) => kind(8).text(&set.policy).number(set.replaces),
        Action::DecideApproval(decide) => kind(9)
            .uuid(decide.approval.0)
            .number(u64::from(decide.granted) + 2 * u64::from(decide.confirms_user)),
        // The receiving node generates the data key.
        Action::RotateKeyring(_) => kind(20),
        Action::RequestExemption(request) => kind(32)
            .text(request.machine.as_str())
            .text(&request.reason)
            .optional_text(request.until.map(|until| until.0)),
        Action::DecideExemption(decide) => kind(33)
            .text(decide.machine.as_str())
            .uuid(decide.exemption.0)
            .text(decide.decision.as_str())
            .optional_text(decide.decision.until().map(|until| until.0)),
        Action::SetCompliancePolicy(set) => kind(34).text(&set.policy).number(set.replaces),
        // These topics remember their own answers: a key is shown again only for a while, and most escrows and
        // confirmations leave no record. Their kinds are 2, 3, 11, 12 and 184.
        Action::Escrow(_)
        | Action::EscrowPending(_)
        | Action::ImportKeys(_)
        | Action::ConfirmKey(_)
        | Action::Reveal(_)
        | Action::Escalate(_)
        | Action::RevealMany(_) => return None,
        // Repeating one of these changes nothing, or takes its next step.
        Action::Initialize(_)
        | Action::RaiseFeatureLevel(_)
        | Action::RecoverCluster(_)
        | Action::Reseal(_)
        | Action::DropDataKeys(_)
        | Action::Reconcile(_)
        | Action::Backup(BackupAction::Inherit(_))
        | Action::ReportCompliance(_)
        | Action::ReportAgent { .. }
        | Action::NoteContact(_)
        | Action::ImportMachines(_)
        | Action::ImportAccounts(_)
        | Action::JoinSources { .. }
        | Action::Salvage(_)
        | Action::HandedOverKeys(_)
        | Action::SalvageChanges { .. }
        | Action::Review(_)
        | Action::SignOut(_)
        | Action::StoreList(..)
        | Action::StoreRevokingList(..)
        | Action::Enrolment(_)
        | Action::Invitation(_)
        | Action::ExpireAudit
        | Action::AskMany(_)
        | Action::Notify(NotifyAction::Register(_) | NotifyAction::Advance { .. })
        | Action::Correct(Correction::Forget { .. } | Correction::UndoImport { .. })
        | Action::Access(AccessAction::Label(_) | AccessAction::SignIn(..) | AccessAction::ImportPeople(_)) =>
        {
            return None;
        }
        // Nodes generate the ids of these requests, so no caller can use one twice.
        Action::Backup(_) => kind(35),
        Action::NoteSignIn(_) => kind(80),
        Action::Access(action) => kind(36).text(&json(action)),
        Action::Correct(correction) => kind(40).text(&json(correction)),
        Action::ChangeRecipients(change, _) => kind(42).text(&json(change)),
        Action::Notify(action) => kind(81).text(&json(action)),
        Action::MoveNode(place) => {
            kind(160).number(place.node).text(&place.peer_address).text(&place.api_address).text(&place.zone)
        }
        Action::RequireApproval(is_on) => kind(180).number((*is_on).into()),
        Action::LiftBlock(name) => kind(182).text(name),
    })
}

fn json(value: &impl Serialize) -> String {
    serde_json::to_string(value).expect("names, ids and numbers, and no I/O")
}
