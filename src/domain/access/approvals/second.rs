//! Who may approve a request: the approver must be somebody other than the requester. Root on a node may always
//! approve, because it can read every key anyway.
//!
//! `setup` leaves a profile on the first host, and anybody who has worked there may have a copy in addition to their
//! own profile. Under two-person control, that profile therefore cannot approve, and only root can approve its
//! requests.

use strongroom_values::ids::{Identity, Role};
use strongroom_values::refusal::Refusal;

use super::many::ManyRequest;
use super::request::{Request, RequestedAction};
use crate::access::credentials::invitations::ProfileRecord;
use crate::access::credentials::setup::is_left_by_setup;
use crate::access::credentials::source::Source;
use crate::policy::is_second;
use crate::state::{Rows, StateError};

/// Refuses an approver who uses the profile that `setup` created.
pub fn check_credential(rows: &dyn Rows, source: &Source) -> Result<Result<(), Refusal>, StateError> {
    if !is_by_setup(rows, source)? {
        return Ok(Ok(()));
    }
    let why = "the profile that `setup` created cannot act as an approver. Use your personal profile, or run the \
         command as root on a node with --as-node";
    Ok(Err(Refusal::Denied(why.to_owned())))
}

impl Request {
    /// Checks that `by`, with the credential in `source`, may grant the request.
    pub fn check_second(
        &self,
        rows: &dyn Rows,
        by: &Identity,
        source: &Source,
    ) -> Result<Result<(), Refusal>, StateError> {
        if self.deed.is_many() {
            return ManyRequest { request: self.clone(), held: None }.check_second(rows, by, source);
        }
        let admits_approver =
            matches!(&self.deed, RequestedAction::Admit { invitee, .. } if invitee.is_person(&by.name));
        let why = match by.role {
            Role::Node => return Ok(Ok(())),
            Role::Officer if !is_second(by, &self.asked_by.person()) => {
                "you cannot approve your own request. Ask another officer, or run the command as root on a \
                 node with --as-node"
            }
            Role::Officer if admits_approver => "you cannot approve your own access. Ask another officer",
            Role::Officer if self.needs_root => {
                "this request was made with the profile that `setup` created, so only root on a node can \
                 approve it. Run the command there with --as-node"
            }
            Role::Officer => return check_credential(rows, source),
            _ => "only an officer can approve this request, or root on a node with --as-node",
        };
        Ok(Err(Refusal::Denied(why.to_owned())))
    }
}

/// Whether two-person control is on and the caller uses a profile that `setup` created.
pub(crate) fn is_by_setup(rows: &dyn Rows, source: &Source) -> Result<bool, StateError> {
    let Some(id) = source.profile() else { return Ok(false) };
    let profile = ProfileRecord::read(rows, id)?;
    Ok(super::is_on(rows)? && profile.map_or(Ok(false), |profile| is_left_by_setup(rows, &profile))?)
}
