//! OpenID Connect: the authorisation code flow with PKCE for people, and bearer tokens for programs.
//!
//! The browser holds the state of a sign-in as a sealed cookie, so any node can finish what another began.

mod access_token;
mod claims;
mod discovery;

use std::sync::Mutex;

use aws_lc_rs::digest::{SHA256, digest};
use axum::http::Request;
use axum::http::header::{AUTHORIZATION, CONTENT_TYPE};
use data_encoding::{BASE64, BASE64URL_NOPAD};
use jsonwebtoken::errors::ErrorKind;
use jsonwebtoken::{Algorithm, Header, Validation};
use serde::{Deserialize, Serialize};
use serde_json::Value;
use strongroom_config::OidcSettings;
use strongroom_protocol::clock::calendar;
use strongroom_util::mutex::lock;
use strongroom_values::ids::{ClusterName, Timestamp};
use tokio_rustls::TlsConnector;
use uuid::Uuid;
use zeroize::Zeroizing;

use self::access_token::AccessTokens;
use self::discovery::Discovery;
use super::account::Account;
use super::form_encoded;
use crate::https::read_secret;
use crate::seal::Token;
use crate::service::now;
use strongroom_duties::Failure;

/// How far the provider's clock may be from ours, in seconds.
const CLOCK_LEEWAY_SECONDS: u64 = 120;
/// Longest time that a person may spend at the provider, in seconds.
pub(super) const SIGN_IN_MAX_SECONDS: u64 = 15 * 60;

/// Why the provider's word gave no account.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub(super) enum OidcError {
    #[error(
        "the identity provider for single sign-on cannot be reached: {0}. Check web.oidc.issuer in \
         node.toml, and the node's network connection to the provider"
    )]
    Down(String),
    #[error(
        "the token has expired or is not valid yet. Get a new token. If it is new, check the clocks of \
         the node and the identity provider"
    )]
    Clock,
    #[error("{0}")]
    Refused(String),
    #[error(
        "the identity provider refused the portal's client ID or secret: {0}. Check web.oidc.client_id, \
         and whether the secret in web.oidc.client_secret_file has expired"
    )]
    Client(String),
    #[error("the user name in the sign-in token cannot be used: {0}")]
    Name(String),
    #[error(
        "{0} has no role in Strongroom. At the identity provider, give the user a role or group that \
         web.oidc.roles in node.toml lists. For staff, also check that web.oidc.staff_domains allows their \
         domain"
    )]
    NoRole(String),
    #[error(
        "the service {0} has no role in Strongroom. At the identity provider, give it the role auditor, \
         operator, importer or agent, as mapped in web.oidc.roles"
    )]
    NoServiceRole(String),
    #[error(
        "{0} is in too many groups, so the identity provider left them out of the token. Assign \
         application roles there instead of groups, and name them in web.oidc.roles_claim and \
         web.oidc.roles"
    )]
    TooManyGroups(String),
}

/// A sign-in between the redirect to the provider and the return.
#[derive(Serialize, Deserialize)]
pub(super) struct PendingSignIn {
    pub state: Uuid,
    nonce: Uuid,
    verifier: String,
    redirect_uri: String,
    began: Timestamp,
    /// The provider must ask for credentials if it last did longer ago.
    max_age_seconds: u64,
    /// The page that the person wanted.
    pub next: String,
}

impl Token for PendingSignIn {
    const PURPOSE: &'static str = "pending sign-in";
}

impl PendingSignIn {
    pub fn new(redirect_uri: String, next: String, max_age_seconds: u64) -> Self {
        let [state, nonce, one, other] = std::array::from_fn(|_| Uuid::new_v4());
        Self {
            state,
            nonce,
            verifier: format!("{one}{other}"),
            redirect_uri,
            began: now(),
            max_age_seconds,
            next,
        }
    }

    /// Whether the provider's answer with `state` belongs to this sign-in, and comes in time.
    pub fn is_answered_by(&self, state: &str) -> bool {
        state == self.state.to_string() && now().0.abs_diff(self.began.0) < SIGN_IN_MAX_SECONDS * 1_000
    }
}

/// The organisation's OpenID provider.
pub(super) struct Provider {
    settings: OidcSettings,
    discovery: Discovery,
    /// The secret that the provider refused at the last sign-in, with the refusal.
    refused: Mutex<Option<(Option<Zeroizing<String>>, OidcError)>>,
}

impl Provider {
    pub fn new(settings: OidcSettings, tls: TlsConnector) -> Self {
        Self { discovery: Discovery::new(&settings, tls), settings, refused: Mutex::default() }
    }

    /// Whether the provider answers, and has not refused the present secret. Only a sign-in can try that.
    pub async fn check(&self) -> Result<(), Failure> {
        self.discovery.refresh().await.map_err(|error| Failure::new(error.to_string()))?;
        let secret = read_secret(self.settings.client_secret_file.as_deref())
            .map_err(|error| Failure::new(error.to_string()))?;
        let refusal = lock(&self.refused).clone().filter(|(refused, _)| *refused == secret);
        refusal.map_or(Ok(()), |(_, why)| Err(Failure::new(why.to_string())))
    }

    /// Since when the provider has not answered this node.
    pub fn down_since(&self) -> Option<Timestamp> {
        self.discovery.down_since()
    }

    /// The URL at which the person signs in. The provider is called first, so that nobody is sent to a provider that is down.
    pub async fn sign_in_url(&self, pending: &PendingSignIn) -> Result<String, OidcError> {
        let endpoint = &self.discovery.refresh().await?.endpoints.authorization_endpoint;
        let scopes = self.settings.scopes.iter().map(String::as_str).filter(|scope| *scope != "openid");
        // Some providers take an age of zero for none.
        let prompt = if pending.max_age_seconds == 0 { "&prompt=login" } else { "" };
        let query = form_encoded(&[
            ("response_type", "code"),
            ("client_id", &self.settings.client_id),
            ("redirect_uri", &pending.redirect_uri),
            ("scope", &["openid"].into_iter().chain(scopes).collect::<Vec<_>>().join(" ")),
            ("state", &pending.state.to_string()),
            ("nonce", &pending.nonce.to_string()),
            (
                "code_challenge",
                &BASE64URL_NOPAD.encode(digest(&SHA256, pending.verifier.as_bytes()).as_ref()),
            ),
            ("code_challenge_method", "S256"),
            ("max_age", &pending.max_age_seconds.to_string()),
        ]);
        Ok(format!("{endpoint}{}{query}{prompt}", if endpoint.contains('?') { '&' } else { '?' }))
    }

    /// Exchanges the provider's `code` for the account of the person.
    pub async fn sign_in(
        &self,
        pending: &PendingSignIn,
        code: &str,
        cluster: &ClusterName,
    ) -> Result<Account, OidcError> {
        let client = self.settings.client_id.as_str();
        let tokens = self.redeem(pending, code).await?;
        let token = tokens["id_token"].as_str().unwrap_or_default();
        let mut claims = self.verify(token, &[&self.settings.issuer], &[client]).await?;
        if !claims["sub"].is_string() {
            return Err(refused("lacks the claim sub. Configure the identity provider to send it"));
        }
        if claims["nonce"] != pending.nonce.to_string()
            || claims.get("azp").is_some_and(|party| party != client)
        {
            return Err(OidcError::Refused(
                "the ID token belongs to another sign-in attempt. Start the sign-in again".to_owned(),
            ));
        }
        let earliest =
            (pending.began.0 / 1_000).saturating_sub(pending.max_age_seconds + CLOCK_LEEWAY_SECONDS);
        if let Some(at) = claims["auth_time"].as_u64().filter(|at| *at < earliest) {
            return Err(OidcError::Refused(format!(
                "the identity provider did not ask for credentials again, or its clock is behind: \
                 auth_time is {}, and must be {} or later. Check its clock, and that it honours max_age",
                calendar(at),
                calendar(earliest)
            )));
        }
        if pending.max_age_seconds == 0
            && claims["auth_time"].is_null()
            && !claims::omits_auth_time(&self.settings)
        {
            return Err(OidcError::Refused(
                "the ID token lacks auth_time, so the identity provider may not have asked for \
                 credentials again. Configure it to send that claim"
                    .to_owned(),
            ));
        }
        self.add_user_info(&mut claims, tokens["access_token"].as_str().unwrap_or_default()).await?;
        let account = claims::account(&self.settings, cluster, &claims)?;
        tracing::info!(by = %account.first, subject = %claims["sub"], "the identity provider vouched for a person");
        Ok(account)
    }

    /// The account of a program's access token.
    pub async fn bearer(&self, token: &str, cluster: &ClusterName) -> Result<Account, OidcError> {
        let mut rules = AccessTokens { settings: &self.settings, own_issuer: None };
        let audiences = rules.audiences();
        if audiences.is_empty() {
            return Err(OidcError::Refused(
                "this node does not accept bearer tokens. Set web.oidc.api_audience on the node, or use a \
                 client certificate"
                    .to_owned(),
            ));
        }
        // Before the provider is called, so that nonsense is not answered with "try again" while it is down.
        header_of(token)?;
        let published = self.discovery.current().await?;
        rules.own_issuer = published.endpoints.access_token_issuer();
        let claims = self.verify(token, &rules.issuers(), &audiences).await?;
        rules.account(cluster, claims)
    }

    async fn redeem(&self, pending: &PendingSignIn, code: &str) -> Result<Value, OidcError> {
        let (endpoints, client) =
            (&self.discovery.current().await?.endpoints, self.settings.client_id.as_str());
        let secret = read_secret(self.settings.client_secret_file.as_deref())
            .map_err(|error| OidcError::Refused(error.to_string()))?;
        let mut request = Request::post(&endpoints.token_endpoint)
            .header(CONTENT_TYPE, "application/x-www-form-urlencoded");
        let mut fields = vec![
            ("grant_type", "authorization_code"),
            ("code", code),
            ("redirect_uri", &pending.redirect_uri),
            ("code_verifier", &pending.verifier),
        ];
        match &secret {
            Some(secret) if endpoints.takes_basic_authentication() => {
                // RFC 6749 §2.3.1: both parts are encoded as in a form.
                let pair = form_encoded(&[(client, secret)]).replacen('=', ":", 1);
                request = request.header(AUTHORIZATION, format!("Basic {}", BASE64.encode(pair.as_bytes())));
            }
            Some(secret) => fields.extend([("client_id", client), ("client_secret", secret)]),
            None => fields.push(("client_id", client)),
        }
        let mut outcome = self.discovery.call(request, form_encoded(&fields)).await;
        // The provider's description may repeat what it was sent.
        if let (Err(OidcError::Client(why) | OidcError::Refused(why)), Some(secret)) = (&mut outcome, &secret)
        {
            *why = why.replace(secret.as_str(), "…");
        }
        match &outcome {
            Ok(_) => *lock(&self.refused) = None,
            Err(why @ OidcError::Client(_)) => *lock(&self.refused) = Some((secret.clone(), why.clone())),
            Err(_) => {}
        }
        outcome
    }

    /// Adds the claims that the provider keeps out of its ID tokens, as OpenID Connect Core §5.4 has it.
    async fn add_user_info(&self, claims: &mut Value, access_token: &str) -> Result<(), OidcError> {
        let Some(endpoint) = &self.discovery.current().await?.endpoints.userinfo_endpoint else {
            return Ok(());
        };
        let lacks = |name: &str| claims::claim(claims, name).is_null();
        // Many end users have no roles anywhere. They must not depend on a second host, such as Microsoft Graph.
        let is_same_host = endpoint.split('/').nth(2) == self.settings.issuer.split('/').nth(2);
        if !(lacks(&self.settings.name_claim) || (is_same_host && lacks(&self.settings.roles_claim))) {
            return Ok(());
        }
        let request = Request::get(endpoint).header(AUTHORIZATION, format!("Bearer {access_token}"));
        match self.discovery.call(request, String::new()).await {
            Ok(Value::Object(mut more)) if more.get("sub") == claims.get("sub") => {
                more.extend(claims.as_object().cloned().unwrap_or_default());
                *claims = more.into();
            }
            // Going on would begin a session without some of its roles.
            Err(down @ OidcError::Down(_)) => return Err(down),
            other => tracing::warn!(error = ?other.err(), "the identity provider gave no user info"),
        }
        Ok(())
    }

    /// The claims of a token that the provider has signed for one of `audiences`, and that is valid now.
    async fn verify(
        &self,
        token: &str,
        issuers: &[impl ToString + Sync],
        audiences: &[impl ToString + Sync],
    ) -> Result<Value, OidcError> {
        let header = header_of(token)?;
        // AD FS may name a key only by its thumbprint, which is also its id.
        let key = self.discovery.key(header.kid.as_deref().or(header.x5t.as_deref())).await?;
        let key = key.ok_or_else(|| {
            refused(
                "is signed with a key that the identity provider does not publish. Get a new token from the \
             provider in web.oidc.issuer",
            )
        })?;
        let mut rules = Validation::new(header.alg);
        (rules.leeway, rules.validate_nbf) = (CLOCK_LEEWAY_SECONDS, true);
        rules.set_issuer(issuers);
        rules.set_audience(audiences);
        rules.set_required_spec_claims(&["aud", "exp", "iss"]);
        let token =
            jsonwebtoken::decode::<Value>(token, &key, &rules).map_err(|error| match error.kind() {
                ErrorKind::ExpiredSignature | ErrorKind::ImmatureSignature => OidcError::Clock,
                ErrorKind::InvalidAudience => refused(
                    "is for another audience. Its claim aud must match web.oidc.api_audience, or \
                     web.oidc.client_id for a portal sign-in",
                ),
                ErrorKind::InvalidIssuer => {
                    refused("is from another issuer. Get it from the identity provider in web.oidc.issuer")
                }
                ErrorKind::MissingRequiredClaim(claim) => {
                    refused(&format!("lacks the claim {claim}. Configure the identity provider to send it"))
                }
                _ => refused("is damaged, or its signature is not valid. Get a new token"),
            })?;
        // A token from the future would be valid for longer than its provider meant.
        if token.claims["iat"].as_u64().is_some_and(|issued| issued > now().0 / 1_000 + CLOCK_LEEWAY_SECONDS)
        {
            return Err(OidcError::Clock);
        }
        Ok(token.claims)
    }
}

fn header_of(token: &str) -> Result<Header, OidcError> {
    let header = jsonwebtoken::decode_header(token).map_err(|_| {
        refused("is not a signed JWT. Send the whole token, and check that the identity provider issues JWTs")
    })?;
    // The provider's keys are public, so they must never serve as shared secrets.
    if matches!(header.alg, Algorithm::HS256 | Algorithm::HS384 | Algorithm::HS512) {
        return Err(refused(
            "is signed with a shared secret (HMAC), which is not accepted. Configure the identity \
             provider to use RS256 or ES256",
        ));
    }
    Ok(header)
}

fn refused(why: &str) -> OidcError {
    OidcError::Refused(format!("the token {why}"))
}
