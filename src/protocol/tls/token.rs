//! The token of an invitation: one word that can be pasted into a command.
//!
//! ```text
//! srt1.BASE64URL(the message InvitationToken, then the first 4 bytes of its SHA-256)
//! ```
//!
//! It pins the cluster's CA, so the secret goes to no other server. Its door key lets the holder connect, so the API port
//! stays closed to strangers.

use aws_lc_rs::digest::{SHA256, digest};
use data_encoding::BASE64URL_NOPAD;
use prost::Message as _;
use strongroom_values::ids::{ClusterName, Identity, Invalid, RequestId, Role};
use strongroom_values::secret::Secret;
use zeroize::Zeroizing;

use super::ca::cluster::pinned;
use super::replicated::INVITED_NAME;
use super::{DeviceKey, Replicated, Tls, TlsError};
use crate::proto::{DeviceCertificate, InvitationToken};

const PREFIX: &str = "srt1.";
const SECRET_BYTES: usize = 16;
const CHECKSUM_BYTES: usize = 4;

/// The secret with which a person logs in, or nodes join.
#[derive(Debug, Clone)]
pub struct Token {
    cluster: ClusterName,
    content: InvitationToken,
}

impl Token {
    /// Draws the secret of a new token. Returns it with the id of its invitation.
    pub fn draw_secret() -> Result<(Vec<u8>, RequestId), TlsError> {
        let mut secret = vec![0; SECRET_BYTES];
        aws_lc_rs::rand::fill(&mut secret).map_err(|_| TlsError::Generate(rcgen::Error::RingUnspecified))?;
        let id = RequestId::of_invitation(&secret);
        Ok((secret, id))
    }

    /// The token with this content; `None` if a part is missing.
    pub fn new(content: InvitationToken) -> Option<Self> {
        let is_whole = content.secret.len() == SECRET_BYTES && !content.endpoints.is_empty();
        let token = Self { cluster: content.cluster.parse().ok()?, content };
        (is_whole && token.credentials().is_ok()).then_some(token)
    }

    /// Reads a token. White space and quotes are ignored: mail programs and terminals break long lines.
    pub fn parse(text: &[u8]) -> Result<Self, Invalid> {
        let is_kept = |byte: &u8| byte.is_ascii_graphic() && !b"\"'`".contains(byte);
        let text = Zeroizing::new(Vec::from_iter(text.iter().copied().filter(is_kept)));
        let read = || {
            let bytes = Zeroizing::new(BASE64URL_NOPAD.decode(text.strip_prefix(PREFIX.as_bytes())?).ok()?);
            let (message, sum) = bytes.split_last_chunk::<CHECKSUM_BYTES>()?;
            Self::new(InvitationToken::decode(message).ok().filter(|_| checksum(message) == *sum)?)
        };
        let expected = "The token is incomplete or damaged. Copy the whole text that `member invite`, `access \
             invite` or `setup` printed, which begins with srt1.";
        read().ok_or_else(|| Invalid::new("token", expected))
    }

    /// The token as one word.
    pub fn text(&self) -> Secret {
        let message = Zeroizing::new(self.content.encode_to_vec());
        let bytes = Zeroizing::new([message.as_slice(), &checksum(&message)].concat());
        (PREFIX.to_owned() + &BASE64URL_NOPAD.encode(&bytes)).into()
    }

    /// The name of the cluster.
    pub fn cluster(&self) -> &ClusterName {
        &self.cluster
    }

    /// Host and port of the API of each member, when the token was made.
    pub fn endpoints(&self) -> &[String] {
        &self.content.endpoints
    }

    /// Whether nodes join with it. Otherwise a person logs in.
    pub fn is_for_nodes(&self) -> bool {
        self.content.for_nodes
    }

    /// The part that only the invited caller knows.
    pub fn secret(&self) -> &[u8] {
        &self.content.secret
    }

    /// Credentials in memory, with which the token can be redeemed.
    ///
    /// # Errors
    /// As [`Tls::load`].
    pub fn credentials(&self) -> Result<Tls, TlsError> {
        let InvitationToken { door_key, authority_key, other_authorities, .. } = &self.content;
        let seed = door_key.as_slice().try_into().map_err(|_| {
            Invalid::new("token", "The key in the token is not valid. Ask for a new invitation.")
        })?;
        let door = DeviceKey::of_seed(seed)?;
        let identity = Identity::new(self.cluster.clone(), Role::Agent, INVITED_NAME)?;
        let authorities =
            [vec![pinned(&self.cluster, authority_key, &door.0)?], other_authorities.clone()].concat();
        let certificate = DeviceCertificate { certificates: vec![door.self_signed(identity)?], authorities };
        door.credentials_with(
            &certificate,
            Replicated { door: Some(door.public()?.hash), ..Replicated::default() },
        )
    }
}

fn checksum(message: &[u8]) -> [u8; CHECKSUM_BYTES] {
    *digest(&SHA256, message).as_ref().first_chunk().expect("SHA-256 has 32 bytes")
}
