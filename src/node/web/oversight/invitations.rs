//! The people who have a profile, and the invitations.

use strongroom_domain::callers::Operation;
use strongroom_protocol::proto::{
    AccessList, ApproveInvitationRequest, Invitation, InvitationToken, InviteRequest, ListAccessRequest,
    RevokeAccessRequest, WithdrawInvitationRequest,
};
use strongroom_protocol::tls::Token;
use strongroom_values::ids::{Identity, Invalid};

use super::Overseer;
use crate::service::ServiceError;

/// Hours until a token expires, unless the caller says otherwise.
pub const HOURS_DEFAULT: u32 = 24;

pub async fn list(by: Overseer<'_>) -> Result<AccessList, ServiceError> {
    by.service().list_access(&by.caller(Operation::ReadAssignments), ListAccessRequest {}).await
}

/// Invites a person, and returns the text of the token too. Nodes are invited on the command line only.
pub async fn invite(
    by: Overseer<'_>,
    name: &str,
    roles: Vec<String>,
    groups: Vec<String>,
    hours: u32,
) -> Result<(Invitation, String), ServiceError> {
    let caller = by.caller(Operation::ManageAccess);
    by.service().authorize(&caller, Operation::ManageAccess)?;
    let (secret, id) = Token::draw_secret().map_err(|error| ServiceError::internal(error.to_string()))?;
    let request = InviteRequest {
        id: id.to_string(),
        hours,
        name: Identity::typed_name(name)?,
        roles,
        groups,
        ..InviteRequest::default()
    };
    let response = by.service().invite(&caller, request).await?;
    let token = response.token.and_then(|token| Token::new(InvitationToken { secret, ..token }));
    let text = token.and_then(|token| token.text().expose_text().map(str::to_owned));
    response.invitation.zip(text).ok_or_else(|| {
        ServiceError::internal(
            "the cluster returned only a part of the new invitation. Create another invitation",
        )
    })
}

/// Approves or withdraws an invitation.
pub async fn decide(by: Overseer<'_>, id: &str, decision: &str) -> Result<Invitation, ServiceError> {
    // An operator may withdraw an invitation of nodes.
    let is_operator = decision == "withdraw" && !by.may(Operation::ManageAccess);
    let operation = if is_operator { Operation::ChangeMembership } else { Operation::ManageAccess };
    let (caller, id) = (by.caller(operation), id.to_owned());
    by.service().authorize(&caller, operation)?;
    match decision {
        "approve" => by.service().approve_invitation(&caller, ApproveInvitationRequest { id }).await,
        "withdraw" => by.service().withdraw_invitation(&caller, WithdrawInvitationRequest { id }).await,
        _ => Err(Invalid::new("decision", "\"approve\" or \"withdraw\"").into()),
    }
}

pub async fn revoke(by: Overseer<'_>, name: &str) -> Result<(), ServiceError> {
    let request = RevokeAccessRequest { name: Identity::typed_name(name)? };
    by.service().revoke_access(&by.caller(Operation::ManageAccess), request).await.map(drop)
}
