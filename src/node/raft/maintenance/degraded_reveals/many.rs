//! Requests for many keys, and their pages, while there is no quorum.

use strongroom_domain::dispatch::{Action, Command};
use strongroom_domain::reveals::journal::degraded::Situation;
use strongroom_domain::reveals::journal::{JournalEntry, JournalEvent};
use strongroom_domain::reveals::many::ManyRequest;
use strongroom_store::view::View;
use strongroom_util::mutex::lock;
use strongroom_util::task::spawn_blocking;
use strongroom_values::ids::RequestId;
use uuid::Uuid;

use super::{DegradedOutcome, DegradedReveals, PeerCopies, stopping};
use crate::raft::error::NodeError;
use crate::raft::now;

/// The request that a decision is about, and the new entries; or a refusal.
type Decided = Result<(RequestId, Vec<JournalEntry>), DegradedOutcome>;

impl DegradedReveals {
    /// How many keys of such requests wait in this node's journal.
    pub(crate) fn keys_of_many(&self) -> usize {
        self.journal.own_of_many()
    }

    /// The requests for many keys that are open in this node's journal; none while there is a leader.
    pub(crate) fn many_requests(&self, view: &View) -> Result<Vec<ManyRequest>, NodeError> {
        if self.consensus.leader_in_contact().is_some() {
            return Ok(Vec::new());
        }
        let own = self.journal.own();
        Ok(lock(&self.lists).open(view, &own, now())?)
    }

    /// As [`DegradedReveals::decide`], for a request for many keys or one of its pages. Returns the id of the request.
    pub(crate) async fn decide_many(
        &self,
        command: Command,
    ) -> Result<Result<RequestId, DegradedOutcome>, NodeError> {
        let reveals = self.clone();
        let decide = move || reveals.decide_many_alone(&command).inspect(|_| reveals.consensus.wake_duties());
        let (id, entries) = match spawn_blocking(decide).await.map_err(|_| stopping())?? {
            Ok(decided) => decided,
            Err(outcome) => return Ok(Err(outcome)),
        };
        if !entries.is_empty() {
            tracing::warn!(
                request = %id,
                entries = entries.len(),
                "no quorum: this node decided alone about many keys and wrote that to its journal"
            );
            self.copy_to_peers(&entries, &mut PeerCopies::new()).await;
        }
        Ok(Ok(id))
    }

    fn decide_many_alone(&self, command: &Command) -> Result<Decided, NodeError> {
        let Command { request, at, by, source, action } = command;
        let quorum_age_ms =
            self.consensus.quorum_age().map(|age| u64::try_from(age.as_millis()).unwrap_or(u64::MAX));
        let drawn = RequestId(Uuid::new_v4());
        // Call it under the lock of the journal, as for a single reveal.
        let look = || {
            let position = self.consensus.applied_position();
            let situation = Situation { request: *request, drawn, source, quorum_age_ms, position };
            self.consensus.view().map(|view| (view, situation))
        };
        match action {
            Action::AskMany(asked) => {
                let appended = self.journal.append::<DegradedOutcome, NodeError>(|pending| {
                    let (view, situation) = look()?;
                    Ok(lock(&self.lists).ask(&view, pending, &situation, (by, *at), asked)?)
                })?;
                Ok(match appended {
                    Ok(entry) => match &entry.what {
                        JournalEvent::ApprovalAsked(ask) => Ok((ask.approval, vec![entry.clone()])),
                        JournalEvent::ApprovalDecided(_) | JournalEvent::Reveal(_) => {
                            Err(DegradedOutcome::Closed)
                        }
                    },
                    Err(DegradedOutcome::Waits(ask)) => Ok((ask.approval, Vec::new())),
                    Err(outcome) => Err(outcome),
                })
            }
            Action::RevealMany(page) => {
                let appended = self.journal.append_page::<DegradedOutcome, NodeError>(|pending| {
                    let (view, situation) = look()?;
                    Ok(lock(&self.lists).show(&view, pending, &situation, (by, *at), page)?)
                })?;
                Ok(appended.map(|entries| (page.request, entries)))
            }
            other => Err(NodeError::Fatal(format!(
                "internal error: the operation {} was treated as a bulk reveal",
                other.kind()
            ))),
        }
    }
}
