//! The node's part in a command that moves keys: it seals them for the places that apply asks for, and sends the command
//! again. A dry run does the same on a copy of the state.

use strongroom_domain::access::approvals::request::Request;
use strongroom_domain::access::records::denial::Denial;
use strongroom_domain::apply::sealed_digest;
use strongroom_domain::command::filing::{SealedCopy, SealingRequest};
use strongroom_domain::command::{Answer, Command, Reply, ResealedKey};
use strongroom_domain::reports::lookup;
use strongroom_domain::state::{Rows, StateError};
use strongroom_store::transaction::Transaction;
use strongroom_values::ids::LogPosition;
use tokio::time::Instant;

use super::{Service, ServiceError};
use crate::raft::leader::PROPOSE_TIMEOUT;
use crate::raft::{Committed, NodeError, on_own_thread};
use crate::seal::{Keyring, Resealed};

/// Most entries that one command takes: enough to rename a machine with 16,000 keys. A repetition goes on from there.
pub(super) const ROUNDS_MAX: usize = 256;

impl Service {
    /// Commits `command` until it is finished. Each entry has until `deadline`, or else the time of one proposal.
    pub(super) async fn commit_to_end(
        &self,
        mut command: Command,
        deadline: Option<Instant>,
    ) -> Result<Committed, ServiceError> {
        for _ in 0..ROUNDS_MAX {
            let deadline = deadline.unwrap_or_else(|| Instant::now() + PROPOSE_TIMEOUT);
            let committed = self.commit_by(deadline, &command).await?;
            match committed.reply {
                Reply::NeedsSealing(requests) => {
                    self.wait_for_keyring(committed.position.index, deadline).await?;
                    command = command.with_sealings(seal_copies(&*self.node.keyring()?, requests)?);
                }
                Reply::Unfinished => {}
                _ => return Ok(committed),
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
        let audited = lookup::heads(&self.node.view()?).map_err(NodeError::from)?.audit.sequence;
        if !dry_run {
            let committed = self.unless_removed(self.commit_to_end(command.clone(), None)).await?;
            self.node.wait_applied(committed.position.index).await?;
        }
        let node = self.node.clone();
        let read = on_own_thread(move || {
            let view = node.view()?;
            let (keyring, last) = (node.keyring_in(&view)?, view.position().unwrap_or_default());
            let mut state = Transaction::over(view);
            if dry_run
                && let Answer { reply: Reply::Refused(refusal), denial } =
                    rehearse(&mut state, last, command, &keyring)?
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
    mut command: Command,
    keyring: &Keyring,
) -> Result<Answer, NodeError> {
    for _ in 0..ROUNDS_MAX {
        match command.apply(state, LogPosition { index: last.index + 1, ..last })? {
            Answer { reply: Reply::NeedsSealing(requests), .. } => {
                command = command.with_sealings(seal_copies(keyring, requests)?);
            }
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

/// Opens each key, and seals it for its next place.
pub(super) fn seal_copies(
    keyring: &Keyring,
    requests: Vec<SealingRequest>,
) -> Result<Vec<SealedCopy>, NodeError> {
    let seal = |SealingRequest { key, to }: SealingRequest| {
        let Resealed { sealed, sealed_package } = keyring.seal_for(keyring, &key, &to)?;
        Ok(SealedCopy {
            key: ResealedKey { key_id: key.id, was: sealed_digest(&key), sealed, sealed_package },
            to,
        })
    };
    requests.into_iter().map(seal).collect()
}
