//! Sessions: sealed cookies that every node accepts. A node stores nothing about one until its person signs out.

use axum::response::Response;
use serde::{Deserialize, Serialize};
use strongroom_config::WebSettings;
use strongroom_domain::people::sessions::SignInWay;
use strongroom_protocol::tls::PathSerials;
use strongroom_values::ids::Timestamp;
use uuid::Uuid;

use crate::raft::NodeError;
use crate::seal::Token;
use crate::service::{Service, ServiceError, now};
use crate::web::account::Account;
use crate::web::http_request::HttpRequest;
use crate::web::with_header;

/// With this prefix, a browser takes the cookie only from this very host, over HTTPS.
pub(super) const SESSION_COOKIE: &str = "__Host-strongroom";
/// The cookie after a sign-out. Without one, a certificate would sign its holder in again at once.
pub(super) const SIGNED_OUT: &str = "signed-out";
/// The cookie of a session that must sign in again.
pub(super) const EXPIRED: &str = "expired";

#[derive(Debug, Clone, Serialize, Deserialize)]
pub(super) struct Session {
    /// Random. Every form repeats it, which a page of another site cannot do.
    pub id: Uuid,
    pub account: Account,
    /// See [`Service::session_generation`].
    pub generation: u64,
    /// Every request must show the certificate again, so that revoking it ends the session.
    needs_certificate: bool,
    /// Those of the certificate that asked for its link, if another CA issued that.
    #[serde(default)]
    serials: PathSerials,
    /// It began at a node without a quorum.
    #[serde(default)]
    began_alone: bool,
    began: Timestamp,
    last_request: Timestamp,
}

impl Token for Session {
    const PURPOSE: &'static str = "session";
}

/// Why a visitor has no session.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum NoSession {
    New,
    Expired,
    SignedOut,
}

impl Session {
    pub fn begin(service: &Service, account: Account, needs_certificate: bool) -> Result<Self, ServiceError> {
        let (mut generation, began) = (service.session_generation(&account.first)?, now());
        let began_alone = service.has_no_leader();
        if began_alone {
            // This node may have missed sign-outs. None has ended more than the generation of its own time.
            generation = generation.max(began.0);
        }
        Ok(Self {
            id: Uuid::new_v4(),
            account,
            generation,
            needs_certificate,
            serials: PathSerials::default(),
            began_alone,
            began,
            last_request: began,
        })
    }

    /// This session, which ends when a list revokes one of `serials`.
    pub fn ending_with(self, serials: PathSerials) -> Self {
        Self { serials, ..self }
    }

    /// Has the beginning of this session audited, without waiting for that.
    pub fn audit(&self, http: &HttpRequest) {
        let way = match &self.account.sign_in {
            Some(_) => SignInWay::Provider,
            None if self.needs_certificate => SignInWay::Certificate,
            None => SignInWay::Link,
        };
        let roles = self.account.identities().map(|identity| identity.role).collect();
        http.web.service.note_sign_in(http.caller(&self.account.first), way, roles);
    }

    /// The session in the cookie of a request, even if it has expired; `None` after a sign-out.
    pub fn in_cookie(http: &HttpRequest) -> Result<Option<Self>, ServiceError> {
        let (service, cookie) = (&http.web.service, http.cookie(SESSION_COOKIE).unwrap_or_default());
        let Some(session) = service.node.keyring()?.open_token::<Self>(cookie) else { return Ok(None) };
        Ok((session.generation >= service.session_generation(&session.account.first)?).then_some(session))
    }

    /// Whether its person may have signed out at other nodes without this one knowing.
    pub fn may_be_signed_out(&self, service: &Service) -> bool {
        !self.began_alone && service.may_have_missed_sign_outs()
    }

    /// A new session for the person in the client's certificate, if there is one.
    pub fn of_certificate(http: &HttpRequest) -> Result<Option<Self>, ServiceError> {
        let account = Account::of_certificate(http).ok().flatten().filter(Account::is_person);
        account.map(|account| Self::begin(&http.web.service, account, true)).transpose()
    }

    /// The session of a request. A new visitor with a certificate gets one at once.
    pub fn resume(http: &HttpRequest) -> Result<Result<Self, NoSession>, ServiceError> {
        let service = &http.web.service;
        let session: Option<Self> = match http.cookie(SESSION_COOKIE) {
            None => {
                return Ok(Self::of_certificate(http)?.inspect(|new| new.audit(http)).ok_or(NoSession::New));
            }
            Some(SIGNED_OUT) => return Ok(Err(NoSession::SignedOut)),
            Some(cookie) => service.node.keyring()?.open_token(cookie),
        };
        let Some(session) = session else { return Ok(Err(NoSession::Expired)) };
        if session.generation < service.session_generation(&session.account.first)? {
            return Ok(Err(NoSession::SignedOut));
        }
        let is_proved =
            !session.needs_certificate || http.certified().ok().flatten() == Some(&session.account.first);
        if !is_proved
            || service.tls.trust().revokes(&session.serials)
            || session.has_expired(&http.web.settings, now())
            || !session.account.is_still_bound(http)?
        {
            return Ok(Err(NoSession::Expired));
        }
        Ok(Ok(Self { last_request: now(), ..session }))
    }

    /// Distances count in both directions: a node whose clock is far ahead must not make lasting sessions.
    fn has_expired(&self, settings: &WebSettings, at: Timestamp) -> bool {
        at.0.abs_diff(self.last_request.0) >= settings.idle_timeout_ms
            || at.0.abs_diff(self.began.0) >= settings.session_timeout_ms
    }
}

/// `value` as the text of a cookie.
pub(super) fn sealed(service: &Service, value: &impl Token) -> Result<String, NodeError> {
    Ok(service.node.keyring()?.seal_token(value)?)
}

/// Sets a cookie until the browser is closed. It is `Lax`, because the way back from the identity provider begins
/// on another site.
pub(super) fn with_cookie(response: Response, name: &str, value: &str) -> Response {
    with_header(response, "set-cookie", &format!("{name}={value}; Path=/; Secure; HttpOnly; SameSite=Lax"))
}

/// Sets a cookie that outlasts the browser session, for a visitor's preference.
pub(super) fn with_lasting_cookie(response: Response, name: &str, value: &str) -> Response {
    const REMEMBERED_SECONDS: u64 = 365 * 24 * 3_600;
    with_cookie(response, name, &format!("{value}; Max-Age={REMEMBERED_SECONDS}"))
}

#[cfg(test)]
mod tests {
    use strongroom_config::Config;
    use strongroom_values::ids::Identity;

    use super::*;

    #[test]
    fn a_session_ends_when_it_is_idle_or_old_or_from_the_future() {
        let config = format!("{}[web]", include_str!("../../../../cluster/local/node1.toml"));
        let settings = Config::parse(&config, "".as_ref()).unwrap().web.unwrap();
        let minute = |number: u64| Timestamp(number * 60_000);
        let account = Account::from("spiffe://acme/helpdesk/desk1".parse::<Identity>().unwrap());
        for (last_request, at, has_expired) in [
            (100, 114, false),
            (100, 115, true),
            (218, 219, false),
            (219, 220, true),
            (100, 99, false),
            (100, 80, true),
        ] {
            let (account, began, last_request) = (account.clone(), minute(100), minute(last_request));
            let session = Session {
                id: Uuid::nil(),
                account,
                generation: 0,
                needs_certificate: false,
                serials: PathSerials::default(),
                began_alone: false,
                began,
                last_request,
            };
            assert_eq!(session.has_expired(&settings, minute(at)), has_expired, "at minute {at}");
        }
    }
}
