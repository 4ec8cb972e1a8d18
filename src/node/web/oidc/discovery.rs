//! The provider's endpoints and signing keys: fetched when they are needed, and kept while it is down.

use std::path::PathBuf;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use axum::http::{Request, StatusCode, request};
use jsonwebtoken::DecodingKey;
use jsonwebtoken::jwk::Jwk;
use serde::Deserialize;
use serde_json::Value;
use strongroom_config::{OidcSettings, provider_url};
use strongroom_protocol::tls::connection_error;
use strongroom_util::mutex::lock;
use strongroom_values::ids::Timestamp;
use tokio::time::{Instant, sleep_until};
use tokio_rustls::TlsConnector;

use super::OidcError;
use crate::https::{self, OutboundProxy};
use crate::service::now;

/// A key that the provider has withdrawn is accepted for this long, or until the provider answers again.
const REFRESH_EVERY: Duration = Duration::from_secs(5 * 60);
/// Shortest time between two fetches. Strangers can cause one, by a token with an unknown key.
const FETCH_PAUSE: Duration = Duration::from_secs(1);
/// Longest description of an error that is repeated.
const DESCRIPTION_MAX_CHARS: usize = 300;

/// What the provider publishes.
pub(super) struct Published {
    pub endpoints: ProviderEndpoints,
    keys: Vec<(Option<String>, DecodingKey)>,
}

#[derive(Deserialize)]
pub(super) struct ProviderEndpoints {
    issuer: String,
    access_token_issuer: Option<String>,
    pub authorization_endpoint: String,
    pub token_endpoint: String,
    pub userinfo_endpoint: Option<String>,
    jwks_uri: String,
    token_endpoint_auth_methods_supported: Option<Vec<String>>,
}

impl ProviderEndpoints {
    /// The issuer of access tokens, if it is not that of ID tokens.
    pub fn access_token_issuer(&self) -> Option<&str> {
        self.access_token_issuer.as_deref().filter(|own| *own != self.issuer)
    }

    pub fn takes_basic_authentication(&self) -> bool {
        let methods = self.token_endpoint_auth_methods_supported.as_ref();
        methods.is_none_or(|methods| methods.iter().any(|method| method == "client_secret_basic"))
    }
}

type FetchOutcome = Result<Arc<Published>, OidcError>;

pub(super) struct Discovery {
    issuer: String,
    tls: TlsConnector,
    proxy: Option<String>,
    proxy_secret_file: Option<PathBuf>,
    /// The last good answer, and the end of the last fetch.
    known: Mutex<Option<(Arc<Published>, Instant)>>,
    /// Held during a fetch: when the last one began, and its outcome unless it was cancelled.
    last_fetch: tokio::sync::Mutex<Option<(Instant, Option<FetchOutcome>)>>,
    down_since: Mutex<Option<Timestamp>>,
}

impl Discovery {
    pub fn new(settings: &OidcSettings, tls: TlsConnector) -> Self {
        Self {
            issuer: settings.issuer.clone(),
            tls,
            proxy: settings.proxy.clone(),
            proxy_secret_file: settings.proxy_secret_file.clone(),
            known: Mutex::default(),
            last_fetch: Default::default(),
            down_since: Mutex::default(),
        }
    }

    pub fn down_since(&self) -> Option<Timestamp> {
        *lock(&self.down_since)
    }

    /// The key with `id`, or the only one. An unknown id causes a fetch: the provider may have rotated its keys.
    pub async fn key(&self, id: Option<&str>) -> Result<Option<DecodingKey>, OidcError> {
        let find = |published: Arc<Published>| match (id, &published.keys[..]) {
            (None, [(_, only)]) => Some(only.clone()),
            (_, keys) => keys.iter().find(|(known, _)| known.as_deref() == id).map(|(_, key)| key.clone()),
        };
        match find(self.current().await?) {
            None => self.refresh().await.map(find),
            found => Ok(found),
        }
    }

    /// What the provider published recently, or before it went down.
    pub async fn current(&self) -> FetchOutcome {
        let known = lock(&self.known).clone();
        match known {
            Some((known, at)) if at.elapsed() < REFRESH_EVERY => Ok(known),
            Some((known, _)) => Ok(self.refresh().await.unwrap_or(known)),
            None => self.refresh().await,
        }
    }

    /// The outcome of a fetch that began after this call. Callers that wait together share one.
    pub async fn refresh(&self) -> FetchOutcome {
        let asked = Instant::now();
        let mut last = self.last_fetch.lock().await;
        match &*last {
            Some((began, Some(outcome))) if *began >= asked => return outcome.clone(),
            Some((began, _)) => sleep_until(*began + FETCH_PAUSE).await,
            None => {}
        }
        let (_, outcome) = last.insert((Instant::now(), None));
        let outcome = outcome.insert(self.fetch().await).clone();
        let mut known = lock(&self.known);
        let newest = outcome.clone().ok().or_else(|| known.take().map(|(old, _)| old));
        *known = newest.map(|newest| (newest, Instant::now()));
        outcome
    }

    async fn fetch(&self) -> FetchOutcome {
        let url = format!("{}/.well-known/openid-configuration", self.issuer.trim_end_matches('/'));
        let unusable = |why: String| OidcError::Refused(format!("{url}: {why}"));
        let endpoints: ProviderEndpoints =
            serde_json::from_value(self.call(Request::get(&url), String::new()).await?).map_err(|error| {
                unusable(format!("this is not an OpenID configuration ({error}). Check web.oidc.issuer"))
            })?;
        if endpoints.issuer != self.issuer {
            return Err(unusable(format!(
                "the identity provider reports the issuer {:?}. Set web.oidc.issuer to exactly that value",
                endpoints.issuer
            )));
        }
        provider_url(&endpoints.authorization_endpoint).map_err(|_| {
            unusable(
                "authorization_endpoint must be an https URL. Correct it at the identity provider".to_owned(),
            )
        })?;
        let set = self.call(Request::get(&endpoints.jwks_uri), String::new()).await?;
        // One by one: a key of an unknown kind must not hide the others.
        let keys = set["keys"].as_array().into_iter().flatten().filter(|key| key["use"] != "enc").filter_map(
            |key| {
                let key: Jwk = serde_json::from_value(key.clone()).ok()?;
                Some((key.common.key_id.clone(), DecodingKey::from_jwk(&key).ok()?))
            },
        );
        Ok(Arc::new(Published { endpoints, keys: keys.collect() }))
    }

    /// Calls the provider, and notes whether it answers.
    pub async fn call(&self, request: request::Builder, body: String) -> Result<Value, OidcError> {
        let url = request.uri_ref().map(ToString::to_string).unwrap_or_default();
        let down = |why: String| {
            lock(&self.down_since).get_or_insert_with(now);
            OidcError::Down(format!("{url}: {why}"))
        };
        let proxy = OutboundProxy::load(self.proxy.as_deref(), self.proxy_secret_file.as_deref())
            .map_err(|error| down(error.to_string()))?;
        let answer =
            https::send_through(proxy, &self.tls, request.header("accept", "application/json"), body).await;
        let answer = answer.map_err(|error| down(connection_error(&error, "web.oidc.ca")))?;
        let status = answer.status();
        if status.is_server_error() || status == StatusCode::TOO_MANY_REQUESTS {
            return Err(down(status.to_string()));
        }
        *lock(&self.down_since) = None;
        let why = match serde_json::from_slice::<Value>(answer.body()) {
            Ok(json) if status.is_success() => return Ok(json),
            Ok(json) => {
                let description = json["error_description"]
                    .as_str()
                    .map(|text| format!(" ({text:.DESCRIPTION_MAX_CHARS$})"));
                let why = format!("error {}{}", json["error"], description.unwrap_or_default());
                if matches!(json["error"].as_str(), Some("invalid_client" | "unauthorized_client")) {
                    return Err(OidcError::Client(why));
                }
                why
            }
            Err(_) => {
                "but the response is not JSON. Check web.oidc.issuer, and whether a web filter blocks the \
                 request"
                    .to_owned()
            }
        };
        Err(OidcError::Refused(format!("{url}: {status}, {why}")))
    }
}
