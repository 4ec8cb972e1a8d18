//! Invitations, and the certificates of people and nodes. Repeating any of these calls is safe.

use std::time::Instant;

use strongroom_protocol::metadata::TraceId;
use strongroom_protocol::proto;
use strongroom_protocol::proto::invitation_service_client::InvitationServiceClient;
use strongroom_protocol::tls::Token;

use super::{Budget, Client, ClientError, ClientOptions, ENDPOINTS_MAX, EndpointAddress, MembershipChange};

impl Client {
    /// A client of the cluster that made `token`. It can only [redeem](Client::redeem) it.
    pub fn invited(token: &Token, options: ClientOptions) -> Result<Self, ClientError> {
        let tls = token.credentials().map_err(|_| ClientError::Malformed {
            what: "the invitation token is damaged, or is from an incompatible version",
        })?;
        Self::new(Self::addresses(token.endpoints()), tls, options)
    }

    /// The addresses among the `endpoints` of a token or a directory, as many as a client takes.
    pub fn addresses(endpoints: &[String]) -> Vec<EndpointAddress> {
        endpoints.iter().filter_map(|endpoint| endpoint.parse().ok()).take(ENDPOINTS_MAX).collect()
    }

    /// Invites a person or nodes. The id of `request` is set here, from a secret that only the token has.
    pub async fn invite(
        &self,
        request: proto::InviteRequest,
    ) -> Result<(proto::Invitation, Token), ClientError> {
        let (secret, id) = Token::draw_secret().map_err(|_| ClientError::Malformed {
            what: "the operating system could not generate random numbers for the invitation",
        })?;
        let response = self.call(|_| proto::InviteRequest { id: id.to_string(), ..request.clone() }).await?;
        let token = response.token.and_then(|token| Token::new(proto::InvitationToken { secret, ..token }));
        response.invitation.zip(token).ok_or(ClientError::Malformed {
            what: "the node's response contains only a part of the new invitation",
        })
    }

    /// A certificate for `request` (PKCS#10, DER). A profile renews without a token. Only a node has a `peer_address`.
    pub async fn redeem(
        &self,
        token: Option<&Token>,
        request: &[u8],
        peer_address: &str,
    ) -> Result<proto::Credential, ClientError> {
        let request = |_| proto::RedeemRequest {
            secret: token.map(Token::secret).unwrap_or_default().to_vec(),
            request: request.to_vec(),
            peer_address: peer_address.to_owned(),
        };
        self.call(request).await
    }

    /// Makes the node whose credentials this client has a member, as its invitation says. The node must be running.
    /// Returns when the change is complete, or at once if it was made before.
    pub async fn join(&self) -> Result<(), ClientError> {
        let (trace, began) = (TraceId::draw(), Instant::now());
        let open = |channel, budget: Budget| {
            let request = budget.unbounded(proto::JoinRequest {});
            async move { InvitationServiceClient::new(channel).join(request).await }
        };
        let mut change =
            MembershipChange { progress: self.pool.call(trace.clone(), open).await?, trace, began };
        while change.next().await?.is_some() {}
        Ok(())
    }

    /// The members and the CAs, as the answering node knows them.
    pub async fn directory(&self) -> Result<proto::Directory, ClientError> {
        self.call(|_| proto::DirectoryRequest {}).await
    }

    /// Agrees to an invitation, as the second person.
    pub async fn approve_invitation(&self, id: &str) -> Result<proto::Invitation, ClientError> {
        self.call(|_| proto::ApproveInvitationRequest { id: id.to_owned() }).await
    }

    /// Ends an invitation.
    pub async fn withdraw_invitation(&self, id: &str) -> Result<proto::Invitation, ClientError> {
        self.call(|_| proto::WithdrawInvitationRequest { id: id.to_owned() }).await
    }

    /// The profiles, and the invitations that are open.
    pub async fn list_access(&self) -> Result<proto::AccessList, ClientError> {
        self.call(|_| proto::ListAccessRequest {}).await
    }

    /// Ends the profiles and the invitations of a person.
    pub async fn revoke_access(&self, name: &str) -> Result<(), ClientError> {
        self.call(|_| proto::RevokeAccessRequest { name: name.to_owned() }).await.map(drop)
    }

    /// Forgets the key of a node that has left.
    pub async fn revoke_node(&self, node: u64) -> Result<(), ClientError> {
        self.call(|_| proto::RevokeNodeRequest { node }).await.map(drop)
    }

    /// Gives the cluster a CA of its own. This client must have the credentials of the node that it asks.
    pub async fn adopt_authority(&self) -> Result<proto::Directory, ClientError> {
        self.call(|_| proto::AdoptAuthorityRequest {}).await
    }

    /// The cluster's CA, and all devices and people who were not given it yet.
    pub async fn authority_status(&self) -> Result<proto::AuthorityStatus, ClientError> {
        let mut status = self.call(|_| proto::ShowAuthorityRequest::default()).await?;
        while !status.next.is_empty() {
            let page = self.call(|_| proto::ShowAuthorityRequest { after: status.next.clone() }).await?;
            status.devices += page.devices;
            status.devices_lacking.extend(page.devices_lacking);
            status.next = page.next;
        }
        Ok(status)
    }
}
