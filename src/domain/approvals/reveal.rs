//! Requests to reveal a single key that requires approval.

use serde::{Deserialize, Serialize};
use strongroom_rows::StateError;
use strongroom_values::ids::{Identity, KeyId, MachineId, RequestId, Role, Timestamp, UserName};
use strongroom_values::refusal::Refusal;

use crate::callers::denial::Denial;
use crate::state::rows::{joined, row};
use crate::state::{Rows, RowsExt as _};

/// Most reveals that can await approval at a time.
pub const APPROVALS_MAX: usize = 1_000;
/// Most of them that are one end user's.
pub const END_USER_REQUESTS_MAX: usize = 5;

/// A request to reveal a key that requires approval. Deleted once it is used, rejected or expired; the audit trail
/// records the outcome.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Approval {
    /// The id of the request.
    pub id: RequestId,
    /// The key.
    pub key_id: KeyId,
    /// The key's computer.
    pub machine: MachineId,
    /// The person who asked.
    pub asked_by: Identity,
    /// The user that the requester named, if any.
    pub user: Option<UserName>,
    /// The reason given.
    pub reason: String,
    /// When it was asked for.
    pub asked_at: Timestamp,
    /// When the request expires. It can then be neither approved nor used.
    pub expires_at: Timestamp,
    /// The person who approved it, once somebody has.
    pub granted_by: Option<Identity>,
    /// How often the request was repeated while it waited.
    pub asked_again: u64,
    /// The denial that the approver is asked to overrule. A request that is rebuilt from the trail or a journal lacks it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub overruled: Option<Denial>,
}

impl Approval {
    /// The row key of a request by `person`, who can have one at a time for each key.
    pub fn row_key(key_id: KeyId, person: &str) -> Vec<u8> {
        joined(key_id.row_key(), person.as_bytes())
    }

    /// The person who will use the key: an end user, or whom a help desk has named.
    pub fn recipient(&self) -> Option<UserName> {
        self.asked_by.user().or_else(|| self.user.clone())
    }
}

/// Checks that `by` may add a request to the `open` ones, in a queue for `capacity` requests that has entries of all `askers`.
/// Anybody in the company can be an end user, so half of the queue is kept for the help desk.
pub(crate) fn check_room_for<'a>(
    by: &Identity,
    open: &[Approval],
    (askers, capacity): (impl Iterator<Item = &'a Identity>, usize),
) -> Result<(), Refusal> {
    let own = open.iter().filter(|request| request.asked_by == *by).count();
    let of_end_users = askers.filter(|asker| asker.role == Role::SelfService).count();
    if by.role == Role::SelfService && (own >= END_USER_REQUESTS_MAX || of_end_users >= capacity / 2) {
        return Err(Refusal::Conflict(
            "too many requests are waiting for approval. Call the help desk".to_owned(),
        ));
    }
    Ok(())
}

/// The refusal of a decision about a request that is unknown or no longer open.
pub fn gone(approval: RequestId) -> Refusal {
    Refusal::NotFound(format!(
        "request {approval} is not waiting for approval: it was already decided, used or replaced, or it \
         has expired. `strongroom approval list` shows the open requests"
    ))
}

row!(Approval, Approval, |approval| Self::row_key(approval.key_id, &approval.asked_by.person()), of machine);

/// The requests for approval that have not expired at `now`, granted or not, ordered by key.
pub fn open_reveals(rows: &dyn Rows, now: Timestamp) -> Result<Vec<Approval>, StateError> {
    let mut approvals: Vec<Approval> = rows.rows(&[], None, APPROVALS_MAX)?;
    approvals.retain(|approval| approval.expires_at > now);
    Ok(approvals)
}

/// The request for approval with this id, even if it is granted or expired. This scans all requests, which are few.
pub fn reveal_request(rows: &dyn Rows, id: RequestId) -> Result<Option<Approval>, StateError> {
    let approvals: Vec<Approval> = rows.rows(&[], None, APPROVALS_MAX)?;
    Ok(approvals.into_iter().find(|approval| approval.id == id))
}
