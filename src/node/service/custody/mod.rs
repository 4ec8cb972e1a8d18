//! Custody: does every member hold a key, and can it open the key? The check reveals nothing.
//!
//! The node that is asked draws a nonce and challenges every member, itself included. A proof is a keyed hash
//! over the nonce, the member, the key id and the plaintext, so only a member that opened the secret for this
//! very challenge can make it. The node checks it with the secret that the caller gave, or else with its own.
//!
//! A caller who gives a secret learns whether it is the stored one, which is a way to guess: see [`Guesses`].

mod guesses;

use std::time::Duration;

use futures_util::future::join_all;
pub use guesses::Guesses;
use strongroom_protocol::proto::peer::{ProveCustodyRequest, ProveCustodyResponse};
use strongroom_protocol::proto::{CustodyAnswer, CustodyRequest, CustodyResponse};
use strongroom_values::ids::{KeyId, NodeId};
use strongroom_values::secret::Secret;
use strongroom_values::secrets;
use tokio::time::timeout;

use super::authz::Caller;
use super::recovery::SealedKey;
use super::{Service, ServiceError};

/// Longest wait for a quorum. Together with [`CUSTODY_TIMEOUT`] this is less than a client waits for an
/// answer.
const QUORUM_TIMEOUT: Duration = Duration::from_millis(1_200);
/// Longest a member may take to prove custody, catching up included.
const CUSTODY_TIMEOUT: Duration = Duration::from_millis(1_500);
/// Bytes of a challenge's nonce.
const NONCE_BYTES: usize = 32;

/// The secret that proofs are checked with.
struct Reference {
    sealed: SealedKey,
    secret: Secret,
    /// Where the secret comes from, in words.
    origin: String,
}

impl Service {
    /// Challenges every member to prove that it holds the key and can open it.
    pub(super) async fn prove_everywhere(
        &self,
        caller: &Caller,
        request: CustodyRequest,
    ) -> Result<CustodyResponse, ServiceError> {
        let CustodyRequest { key_id, secret } = request;
        let given = Some(Secret::new(secret)).filter(|given| !given.expose().is_empty());
        let key_id: KeyId = key_id.parse()?;
        // With a quorum, members must first catch up to everything acknowledged so far. Without one, they
        // answer for what they have, and unreachable members are listed as such.
        let min_index = match timeout(QUORUM_TIMEOUT, self.node.read_index()).await {
            Ok(Ok(index)) => index,
            _ => 0,
        };
        self.node.wait_applied(min_index).await?;
        let compared = given.is_some();
        let reference = self.reference(key_id, given).await?;
        let person = caller.identity.person();
        // Counted before the comparison, so that parallel guesses gain nothing over sequential ones.
        if compared {
            self.guesses.take(&person)?;
        }
        let mut nonce = [0; NONCE_BYTES];
        aws_lc_rs::rand::fill(&mut nonce).map_err(|_| {
            ServiceError::internal("the node's random number generator failed")
                .with_hint("try another node, and check the system log of the node that failed")
        })?;
        let challenge =
            ProveCustodyRequest { key_id: key_id.to_string(), nonce: nonce.to_vec().into(), min_index };
        let members = self.node.members();
        let answers = members.keys().map(|id| self.challenge(*id, key_id, &challenge, reference.as_ref()));
        let nodes = join_all(answers).await;
        if compared && nodes.iter().any(|node| node.outcome == "mismatch") {
            tracing::warn!(by = %caller.identity, %key_id, "a wrong secret was compared with the stored one");
        } else if compared {
            self.guesses.give_back(&person);
        }
        Ok(CustodyResponse { key_id: key_id.to_string(), nodes, compared })
    }

    /// The secret to check proofs with: the one given, otherwise this node's. `None` if this node does not
    /// hold the key, or was given no secret and cannot open its own. It then reports its own fault and does
    /// not judge other proofs.
    async fn reference(
        &self,
        key_id: KeyId,
        given: Option<Secret>,
    ) -> Result<Option<Reference>, ServiceError> {
        let Some(sealed) = self.sealed_key(key_id).await? else { return Ok(None) };
        let (secret, origin) = match given {
            Some(given) => (secrets::canonical(sealed.key.kind, &given)?, "that you supplied".to_owned()),
            None => match sealed.open() {
                Ok(own) => (own, format!("that node {} holds", self.node.options().id)),
                Err(_) => return Ok(None),
            },
        };
        Ok(Some(Reference { sealed, secret, origin }))
    }

    /// This node's answer to a challenge.
    pub(crate) async fn prove(&self, key_id: KeyId, nonce: &[u8]) -> ProveCustodyResponse {
        let opened = match self.sealed_key(key_id).await {
            Ok(Some(sealed)) => sealed.open_all().map(|secret| Some((secret, sealed.keyring))),
            Ok(None) => Ok(None),
            Err(error) => Err(error),
        };
        let applied = self.node.applied();
        let (outcome, proof, detail) = match opened {
            Ok(Some((secret, keyring))) => {
                let proof = keyring.prove_custody(nonce, self.node.options().id, key_id, &secret);
                ("proven", proof.to_vec(), String::new())
            }
            Ok(None) => (
                "absent",
                Vec::new(),
                format!("the node does not have key {key_id} (as of the cluster's change number {applied})"),
            ),
            Err(error) => ("cannot-open", Vec::new(), strongroom_util::error::chain(&error)),
        };
        ProveCustodyResponse { outcome: outcome.to_owned(), proof: proof.into(), applied, detail }
    }

    /// Challenges one member and checks its proof.
    async fn challenge(
        &self,
        node: NodeId,
        key_id: KeyId,
        challenge: &ProveCustodyRequest,
        reference: Option<&Reference>,
    ) -> CustodyAnswer {
        let own_id = self.node.options().id;
        let answer = if node == own_id {
            Ok(self.prove(key_id, &challenge.nonce).await)
        } else {
            self.request_proof(node, challenge.clone()).await
        };
        let answer = answer.unwrap_or_else(|detail| ProveCustodyResponse {
            outcome: "unreachable".to_owned(),
            detail,
            ..ProveCustodyResponse::default()
        });
        let ProveCustodyResponse { outcome, proof, applied, detail } = answer;
        let (outcome, detail) = match reference {
            _ if outcome != "proven" => (outcome, detail),
            Some(Reference { sealed, secret, .. })
                if sealed.keyring.verify_custody(&proof, &challenge.nonce, node, key_id, secret) =>
            {
                (outcome, detail)
            }
            Some(Reference { origin, .. }) => {
                ("mismatch".to_owned(), format!("the node's copy differs from the key {origin}"))
            }
            None => {
                let why = "has no readable copy to compare it with. Ask another node";
                ("unjudged".to_owned(), format!("the node sent a proof, but node {own_id} {why}"))
            }
        };
        CustodyAnswer { node, outcome, detail, applied }
    }

    async fn request_proof(
        &self,
        node: NodeId,
        challenge: ProveCustodyRequest,
    ) -> Result<ProveCustodyResponse, String> {
        let mut client =
            self.node.member_client(node).ok_or("the node is no longer a member of the cluster")?;
        match timeout(CUSTODY_TIMEOUT, client.prove_custody(challenge)).await {
            Ok(Ok(answer)) => Ok(answer.into_inner()),
            Ok(Err(status)) => Err(strongroom_protocol::proto::status_text(&status)),
            Err(_) => {
                Err(format!("the node did not answer within {} seconds", CUSTODY_TIMEOUT.as_secs_f32()))
            }
        }
    }
}
