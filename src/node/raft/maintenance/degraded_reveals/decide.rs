//! Single decisions without a quorum. Those that arrive during a write of the journal share the next one.

use std::collections::VecDeque;
use std::sync::{Arc, Mutex};

use strongroom_domain::callers::denial::Denial;
use strongroom_domain::dispatch::{Action, Command};
use strongroom_domain::reveals::Reveal;
use strongroom_domain::reveals::decide::RevealRequest;
use strongroom_domain::reveals::journal::degraded::{self, DegradedOutcome, PendingEntries, Situation};
use strongroom_domain::reveals::journal::{JournalEntry, JournalEvent};
use strongroom_util::mutex::lock;
use strongroom_util::task::spawn_blocking;
use strongroom_values::ids::RequestId;
use tokio::sync::oneshot;
use tracing::Span;
use uuid::Uuid;

use super::{DegradedReveals, PeerCopies, stopping};
use crate::raft::error::NodeError;

/// Most decisions of one write.
const GROUP_MAX: usize = 64;

/// A new entry or another answer, and the rule behind a denial.
type Decided = (Result<JournalEntry, DegradedOutcome>, Option<Denial>);
/// Where an answer goes, and the span in which it is logged.
type Caller = (oneshot::Sender<Result<Decided, NodeError>>, Span);

/// The commands that wait for the journal. The ports bound their number.
#[derive(Default)]
pub(super) struct Line {
    waiting: Mutex<VecDeque<(Command, Caller)>>,
    /// Held while a group is decided.
    turn: Arc<tokio::sync::Mutex<()>>,
}

impl DegradedReveals {
    /// Decides on the reveal or approval in `command` with the data of this node, and writes the decision to
    /// the journal. When this returns, the entry is on the disk here and at every peer that answered in time.
    ///
    /// # Errors
    /// [`NodeError::Journal`] if the journal cannot take the entry: then no key may be shown.
    /// [`NodeError::Store`], [`NodeError::State`] if the replica cannot be read.
    pub async fn decide(&self, command: &Command) -> Result<(DegradedOutcome, Option<Denial>), NodeError> {
        let (sender, mut answer) = oneshot::channel();
        lock(&self.line.waiting).push_back((command.clone(), (sender, Span::current())));
        let (decided, denial) = loop {
            let turn = tokio::select! {
                biased;
                decided = &mut answer => break decided.map_err(|_| stopping())??,
                turn = self.line.turn.clone().lock_owned() => turn,
            };
            let reveals = self.clone();
            // The work runs on a thread of its own, so that it finishes even if this caller disconnects.
            let work = spawn_blocking(move || {
                reveals.decide_group();
                drop(turn);
            });
            work.await.map_err(|_| stopping())?;
        };
        let outcome =
            decided.map_or_else(|outcome| outcome, |entry| DegradedOutcome::Journalled(Box::new(entry)));
        if let DegradedOutcome::Journalled(entry) = &outcome {
            self.copy_to_peers(std::slice::from_ref(entry), &mut PeerCopies::new()).await;
        }
        Ok((outcome, denial))
    }

    /// Answers the first commands of the line, unless their callers have gone. Blocks.
    fn decide_group(&self) {
        let (commands, callers): (Vec<_>, Vec<_>) = {
            let mut waiting = lock(&self.line.waiting);
            waiting.retain(|(_, (caller, _))| !caller.is_closed());
            let count = waiting.len().min(GROUP_MAX);
            waiting.drain(..count).unzip()
        };
        // While entries wait, the reconciler comes by itself, and each of its turns reads all of them.
        let is_resting = self.journal.is_empty();
        let answers: Vec<_> = match self.append(&commands) {
            Ok(all) => all.into_iter().map(Ok).collect(),
            Err(error) if commands.len() == 1 => vec![Err(error)],
            // The fault may be that of one command, as when denials have filled their part of the journal.
            Err(_) => commands.chunks(1).map(|one| Ok(self.append(one)?.remove(0))).collect(),
        };
        if is_resting || self.consensus.leader_in_contact().is_some() {
            self.consensus.wake_duties();
        }
        for ((caller, span), answer) in callers.into_iter().zip(answers) {
            if let Ok((Ok(entry), _)) = &answer {
                tracing::warn!(
                    parent: &span,
                    key_id = %entry.what.key_id(),
                    by = %entry.what.by(),
                    decided = summary(&entry.what),
                    sequence = entry.place.sequence,
                    "no quorum: this node decided alone and wrote the decision to its journal"
                );
            }
            let _ = caller.send(answer);
        }
    }

    fn append(&self, commands: &[Command]) -> Result<Vec<Decided>, NodeError> {
        let mut denials = vec![None; commands.len()];
        let decisions = commands.iter().zip(&mut denials);
        let decisions = decisions.map(|(command, denial)| {
            move |pending: &PendingEntries<'_>| self.judge(command, pending, denial)
        });
        Ok(self.journal.append_each(decisions)?.into_iter().zip(denials).collect())
    }

    fn judge(
        &self,
        command: &Command,
        pending: &PendingEntries<'_>,
        denial: &mut Option<Denial>,
    ) -> Result<Result<JournalEvent, DegradedOutcome>, NodeError> {
        let Command { request, at, by, source, action } = command;
        let quorum_age = self.consensus.quorum_age();
        let quorum_age_ms = quorum_age.map(|age| u64::try_from(age.as_millis()).unwrap_or(u64::MAX));
        // Read under the lock of the journal: the view then has the records of all entries dropped so far.
        let (position, view) = (self.consensus.applied_position(), self.consensus.view()?);
        let situation = Situation {
            request: *request,
            drawn: RequestId(Uuid::new_v4()),
            source,
            quorum_age_ms,
            position,
        };
        Ok(match action {
            Action::Reveal(Reveal { key_id, user, reason })
            | Action::Escalate(Reveal { key_id, user, reason }) => {
                let is_escalated = matches!(action, Action::Escalate(_));
                let asked =
                    RevealRequest { by, key_id: *key_id, user: user.as_ref(), reason, at: *at, is_escalated };
                degraded::judge_reveal(&view, pending, &situation, &asked, denial)?
            }
            Action::DecideApproval(decide) => {
                let lists = lock(&self.lists);
                degraded::judge_decision(&view, (pending, &lists), &situation, (by, *at), decide, denial)?
            }
            _ => {
                return Err(NodeError::Fatal(format!(
                    "the operation {} needs a quorum (a majority of the voting nodes)",
                    action.kind()
                )));
            }
        })
    }
}

/// A journal entry in two words, for the log.
fn summary(what: &JournalEvent) -> &'static str {
    match what {
        JournalEvent::ApprovalAsked(_) => "approval asked for",
        JournalEvent::ApprovalDecided(decision) if decision.denied.is_some() => "approval denied",
        JournalEvent::ApprovalDecided(decision) if decision.granted => "approval granted",
        JournalEvent::ApprovalDecided(_) => "approval rejected",
        JournalEvent::Reveal(reveal) if reveal.was_shown() => "shown",
        JournalEvent::Reveal(_) => "denied",
    }
}
