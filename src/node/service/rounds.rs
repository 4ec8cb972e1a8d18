//! Sends a command that takes several log entries until it is finished. A dry run does the same on a copy of the state.

use strongroom_domain::approvals::Request;
use strongroom_domain::audit;
use strongroom_domain::callers::denial::Denial;
use strongroom_domain::dispatch::{Answer, Command, Reply};
use strongroom_domain::state::{Rows, StateError};
use strongroom_store::transaction::Transaction;
use strongroom_values::ids::LogPosition;
use tokio::time::Instant;

use super::{Service, ServiceError};
use crate::raft::leader::PROPOSE_TIMEOUT;
use crate::raft::{Committed, Node, NodeError, on_own_thread};

/// Most entries that one command takes: enough to rename a machine with 16,000 keys. A repetition goes on from there.
pub(super) const ROUNDS_MAX: usize = 256;

impl Service {
    /// Commits `command` until it is finished. Each entry has until `deadline`, or else the time of one proposal.
    pub(super) async fn commit_to_end(
        &self,
        command: &Command,
        deadline: Option<Instant>,
    ) -> Result<Committed, ServiceError> {
        for _ in 0..ROUNDS_MAX {
            let deadline = deadline.unwrap_or_else(|| Instant::now() + PROPOSE_TIMEOUT);
            let committed = self.commit_by(deadline, command).await?;
            if committed.reply != Reply::Unfinished {
                return Ok(committed);
            }
        }
        Err(too_many_rounds().into())
    }

    /// Runs `command`, or only rehearses it, and reads the state that results. `read` also gets the number of the last
    /// audit record from before.
    pub(super) async fn run_or_rehearse<T: Send + 'static>(
        &self,
        command: Command,
        dry_run: bool,
        read: impl FnOnce(&dyn Rows, u64) -> Result<T, StateError> + Send + 'static,
    ) -> Result<T, ServiceError> {
        let audited = audit::heads(&self.node.view()?).map_err(NodeError::from)?.audit.sequence;
        if !dry_run {
            let committed = self.unless_removed(self.commit_to_end(&command, None)).await?;
            self.node.wait_applied(committed.position.index).await?;
        }
        let node = self.node.clone();
        let read = on_own_thread(move || {
            let view = node.view()?;
            let last = view.position().unwrap_or_default();
            let mut state = Transaction::over(view);
            if dry_run
                && let Answer { reply: Reply::Refused(refusal), denial } =
                    rehearse(&mut state, last, &command, &node)?
            {
                return Ok(Err(ServiceError::refused(refusal, denial)));
            }
            Ok::<_, NodeError>(Ok(read(&state, audited)?))
        });
        read.await?
    }
}

/// A second person is taken to agree: the request that the command leaves here does not exist for anybody.
fn rehearse(
    state: &mut Transaction,
    last: LogPosition,
    command: &Command,
    node: &Node,
) -> Result<Answer, NodeError> {
    for _ in 0..ROUNDS_MAX {
        match command.apply(
            state,
            LogPosition { index: last.index + 1, ..last },
            &node.keyring_cache().sealer(),
        )? {
            Answer { reply: Reply::Unfinished, .. } => {}
            Answer { reply: Reply::Refused(_), denial: Some(Denial::Waits { request, .. }) } => {
                Request::pretend_granted(state, request, command.at)?;
            }
            answer => return Ok(answer),
        }
    }
    Err(too_many_rounds())
}

pub(super) fn too_many_rounds() -> NodeError {
    NodeError::Overloaded { what: "steps of one request that moves keys", limit: ROUNDS_MAX }
}
