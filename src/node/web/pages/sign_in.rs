//! The four ways in: the identity provider, a domain account, a certificate, and a link. And the way out.

use askama::Template;
use strongroom_directory::Member;
use strongroom_domain::callers::source::Subject;
use strongroom_domain::people::Person;
use strongroom_domain::people::leavers::Disabled;
use strongroom_protocol::tls::PathSerials;
use strongroom_values::ids::{Role, Timestamp};

use super::frame::{render, stale_form};
use super::page_request::PageRequest;
use super::session::{NoSession, SESSION_COOKIE, SIGNED_OUT, Session, sealed, with_cookie};
use super::texts::Text;
use super::{PageResult, redirect};
use crate::service::bindings::SignIn;
use crate::service::sessions::{CertificateTicket, LINK_LIFETIME_MS, ProfileTicket, SignInTicket};
use crate::service::{ServiceError, now};
use crate::web::account::{Account, DIRECTORY_ISSUER, PERSONAL_ROLES, alias_of};
use crate::web::failure::failed;
use crate::web::form_encoded;
use crate::web::oidc::{OidcError, PendingSignIn, Provider, SIGN_IN_MAX_SECONDS};
use crate::web::password::PasswordError;

/// Longest address to return to after signing in. It must fit in a cookie.
const NEXT_MAX_BYTES: usize = 1_024;

#[derive(Template)]
#[template(path = "sign_in.html", config = "web/askama.toml")]
struct SignInPage<'a> {
    v: &'a PageRequest,
    note: Option<Text>,
    /// The note is about an attempt that failed.
    is_problem: bool,
    down_since: Option<Timestamp>,
    /// The query that leads back to the page that was wanted.
    next: String,
    /// That page, if there is a form for domain accounts.
    next_of_form: Option<&'a str>,
    logout_url: Option<&'a str>,
}

fn page(v: &PageRequest, note: Option<Text>, is_problem: bool, next: &str) -> PageResult {
    let oidc = v.settings().oidc.as_ref().filter(|_| has_ended(v));
    render(&SignInPage {
        v,
        note,
        is_problem,
        down_since: provider(v).ok().and_then(Provider::down_since),
        next: form_encoded(&[("next", own_page(next))]),
        next_of_form: v.http.web.passwords.is_some().then(|| own_page(next)),
        logout_url: oidc.and_then(|oidc| oidc.logout_url.as_deref()),
    })
}

/// The answer to a visitor without a session, at the address of the page that was wanted.
pub(super) fn required(v: &PageRequest) -> PageResult {
    let note = match v.session {
        Err(NoSession::Expired) => Some(v.t("signin.expired")),
        Err(NoSession::SignedOut) if v.field("signed-out") == "here" => Some(v.t("signin.signed_out_here")),
        Err(NoSession::SignedOut) => Some(v.t("signin.signed_out")),
        _ => None,
    };
    let page = page(v, note, false, v.http.head.uri.path_and_query().map_or("/", |next| next.as_str()))?;
    Ok(if v.path() == "/" {
        page
    } else {
        failed(page, &ServiceError::unauthenticated("nobody is signed in"))
    })
}

pub(super) async fn by_certificate(v: &PageRequest) -> PageResult {
    match Session::of_certificate(&v.http)? {
        Some(session) => enter(v, &session, v.field("next")),
        None => refuse(v, Some(v.t("signin.cert_missing")), v.field("next")),
    }
}

pub(super) async fn by_link(v: &PageRequest) -> PageResult {
    let (keyring, text) = (v.service().node.keyring()?, v.field("t"));
    let (plain, serials) = match keyring.open_token(text) {
        Some(CertificateTicket(plain, serials)) => (Some(plain), serials),
        None => (keyring.open_token(text), PathSerials::default()),
    };
    let ticket = match keyring.open_token(text) {
        Some(ProfileTicket(id, generation, end)) => {
            Account::of_profile(id, &v.http)?.map(|account| (account, generation, end))
        }
        None => plain.map(|SignInTicket(identity, generation, end)| (identity.into(), generation, end)),
    };
    if let Some((account, generation, expires_at)) = ticket.filter(|_| v.settings().sign_in_links)
        // The upper bound is for a link from a node whose clock is far ahead.
        && (now().0..now().0 + 2 * LINK_LIFETIME_MS).contains(&expires_at.0)
        && generation >= v.service().session_generation(&account.first)?
        && !v.service().tls.trust().revokes(&serials)
    {
        return enter(v, &Session::begin(v.service(), account, false)?.ending_with(serials), "/");
    }
    refuse(v, Some(v.t("signin.link_expired")), "/")
}

pub(super) async fn to_provider(v: &PageRequest) -> PageResult {
    let callback = format!("{}/signin/callback", v.http.origin());
    // Once a session has ended, the next person at this browser must not get in on the provider's old one.
    let max_age = if has_ended(v) { 0 } else { v.settings().session_timeout_ms / 1_000 };
    let pending = PendingSignIn::new(callback, own_page(v.field("next")).to_owned(), max_age);
    let cookie = format!("{}; Max-Age={SIGN_IN_MAX_SECONDS}", sealed(v.service(), &pending)?);
    match provider(v)?.sign_in_url(&pending).await {
        Ok(url) => Ok(with_cookie(redirect(&url), &pending_cookie(pending.state), &cookie)),
        Err(error) => explain(v, &error, &pending.next),
    }
}

pub(super) async fn from_provider(v: &PageRequest) -> PageResult {
    let keyring = v.service().node.keyring()?;
    let pending = v
        .http
        .cookie(&pending_cookie(v.field("state")))
        .and_then(|cookie| keyring.open_token::<PendingSignIn>(cookie));
    let Some(pending) = pending.filter(|pending| pending.is_answered_by(v.field("state"))) else {
        return refuse(v, Some(v.t("signin.failed")), "/");
    };
    let account = match v.field("code") {
        "" => Err(OidcError::Refused(format!(
            "the identity provider refused the sign-in with the error {:.64}. Its own sign-in log has the \
             reason",
            v.field("error")
        ))),
        code => provider(v)?.sign_in(&pending, code, &v.service().tls.identity().cluster).await,
    };
    let response = match account {
        Ok(account) if account.is_person() => bind_and_enter(v, account, &pending.next).await,
        Ok(device) => explain(v, &OidcError::NoRole(device.first.name), &pending.next),
        Err(error) => explain(v, &error, &pending.next),
    };
    Ok(with_cookie(response?, &pending_cookie(pending.state), "; Max-Age=0"))
}

pub(super) async fn by_password(v: &PageRequest) -> PageResult {
    let Some(passwords) = &v.http.web.passwords else {
        return Err(ServiceError::not_found("this node has no directory"));
    };
    let (next, address) = (v.field("next"), v.http.connection.address);
    if !v.is_post() {
        return page(v, None, false, next);
    }
    let error = match passwords.verify(v.field("user"), &v.password, address.ip()).await {
        Ok(member) => return as_member(v, member, next).await,
        Err(error) => error,
    };
    tracing::warn!(error = error.to_string(), %address, "a sign-in with a password failed");
    let problem = match error {
        PasswordError::Refused(_) => v.t("signin.password_refused"),
        PasswordError::Expired(_) => v.t("signin.password_expired"),
        PasswordError::TooMany(_) => v.t("signin.too_many_attempts"),
        PasswordError::Down(_) => v.t("signin.directory_down"),
        PasswordError::Setup(_) => v.t("signin.setup"),
    };
    refuse(v, Some(problem), next)
}

async fn as_member(v: &PageRequest, member: Member, next: &str) -> PageResult {
    let Member { sid, name, other_names: claimed, roles: mut scopes, .. } = member;
    let subject = Subject::new(DIRECTORY_ISSUER, &sid)?;
    // Somebody who is known by single sign-on would otherwise be two people, and could approve their own request.
    for other in claimed.iter().filter(|_| v.http.web.provider.is_some()) {
        let binding = Person::named(&v.service().node.view()?, other)?.and_then(|person| person.binding);
        if binding.is_some_and(|binding| binding.subject != subject) {
            tracing::warn!(%name, %other, "a sign-in with a password failed: another account has one of its names");
            return refuse(v, Some(v.t("signin.name_taken")), next);
        }
    }
    let roles: Vec<Role> = PERSONAL_ROLES.into_iter().filter(|role| scopes.contains_key(role)).collect();
    scopes.retain(|_, scope| scope.is_limited());
    let mut sign_in = SignIn { subject, name: name.clone(), claimed, scopes };
    // As one of the person's names, the alias leads to their computers.
    sign_in.claimed.extend(alias_of(&name, &sign_in));
    match Account::of_person(&v.service().tls.identity().cluster, &name, &roles, sign_in) {
        Ok(account) => bind_and_enter(v, account, next).await,
        Err(why) => {
            tracing::warn!(%name, error = why.to_string(), "a sign-in with a password failed");
            refuse(v, Some(v.t("signin.name")), next)
        }
    }
}

async fn bind_and_enter(v: &PageRequest, account: Account, next: &str) -> PageResult {
    match account.bound(&v.http).await? {
        Ok(account) => enter(v, &Session::begin(v.service(), account, false)?, next),
        Err(refusal) => {
            tracing::warn!(error = refusal.to_string(), way = v.path(), "single sign-on failed");
            let is_disabled = refusal == Disabled::refusal();
            refuse(v, Some(if is_disabled { v.t("signin.disabled") } else { v.t("signin.name_taken") }), next)
        }
    }
}

/// A session that has expired may sign out too: its person's other sessions may not have.
pub(super) async fn sign_out(v: &PageRequest) -> PageResult {
    let Some(session) = Session::in_cookie(&v.http)? else { return required(v) };
    if v.field("session") != session.id.to_string() {
        return Ok(stale_form(v, "the form belongs to another session"));
    }
    // Sessions that began without a quorum have their time as their generation.
    let ended = session.generation.max(now().0);
    let everywhere = v.service().sign_out(v.http.caller(&session.account.first), ended).await;
    tracing::info!(by = %session.account.first, everywhere, "signed out");
    Ok(with_cookie(redirect(if everywhere { "/" } else { "/?signed-out=here" }), SESSION_COOKIE, SIGNED_OUT))
}

fn enter(v: &PageRequest, session: &Session, next: &str) -> PageResult {
    tracing::info!(by = %session.account.first, way = v.path(), "signed in");
    session.audit(&v.http);
    Ok(with_cookie(redirect(own_page(next)), SESSION_COOKIE, &sealed(v.service(), session)?))
}

fn explain(v: &PageRequest, error: &OidcError, next: &str) -> PageResult {
    tracing::warn!(error = error.to_string(), "single sign-on failed");
    let problem = match error {
        OidcError::Down(_) => None,
        OidcError::Clock => Some(v.t("signin.clock")),
        OidcError::Refused(_) => Some(v.t("signin.failed")),
        OidcError::Client(_) => Some(v.t("signin.setup")),
        OidcError::Name(_) => Some(v.t("signin.name")),
        OidcError::NoRole(user) | OidcError::NoServiceRole(user) => {
            Some(v.t("signin.no_role").with("user", user))
        }
        OidcError::TooManyGroups(_) => Some(v.t("signin.too_many_groups")),
    };
    refuse(v, problem, next)
}

fn refuse(v: &PageRequest, problem: Option<Text>, next: &str) -> PageResult {
    Ok(failed(page(v, problem, true, next)?, &ServiceError::unauthenticated("signing in failed")))
}

fn provider(v: &PageRequest) -> Result<&Provider, ServiceError> {
    v.http
        .web
        .provider
        .as_deref()
        .ok_or_else(|| ServiceError::not_found("this node has no identity provider"))
}

/// Whether this browser had a session.
fn has_ended(v: &PageRequest) -> bool {
    matches!(v.session, Err(NoSession::Expired | NoSession::SignedOut))
}

/// The name of the cookie with a [`PendingSignIn`]. Each has its own, so that two tabs can sign in at once.
fn pending_cookie(state: impl std::fmt::Display) -> String {
    format!("{SESSION_COOKIE}-{state}")
}

/// `next` if it is a page of the portal, and otherwise the first page. A link must not lead a person from our
/// sign-in to another site, or into the session of somebody else.
pub(super) fn own_page(next: &str) -> &str {
    let (path, _) = next.split_once('?').unwrap_or((next, ""));
    let is_ours = path.starts_with('/')
        && !["//", "/sign"].iter().any(|other| path.starts_with(other))
        && path.bytes().all(|byte| byte.is_ascii_alphanumeric() || b"/-".contains(&byte));
    if is_ours && next.len() <= NEXT_MAX_BYTES && next.bytes().all(|byte| byte.is_ascii_graphic()) {
        next
    } else {
        "/"
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn signing_in_leads_only_to_pages_of_the_portal() {
        for ours in ["/approvals", "/?q=CORP%5Cuser1", "/keys/655fc934-6a1a?user=a"] {
            assert_eq!(own_page(ours), ours);
        }
        for other in [
            "",
            "https://other.example",
            "//other",
            r"/\other",
            "/\t/other",
            "/./signin/link?t=x",
            "/signout",
            "/?\n",
        ] {
            assert_eq!(own_page(other), "/", "{other}");
        }
    }
}
