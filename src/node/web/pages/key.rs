//! The page with the key, or with the reason why it cannot be shown. No other page has a secret.

use std::fmt::Write as _;

use askama::Template;
use axum::body::Bytes;
use axum::response::{Html, IntoResponse as _, Response};
use data_encoding::BASE64;
use qrcodegen::{QrCode, QrCodeEcc};
use strongroom_domain::callers::denial::{Denial, DenialCause};
use strongroom_domain::callers::reason::Reason;
use strongroom_domain::compliance::mode::AgentMode;
use strongroom_domain::computers;
use strongroom_domain::reveals::Reveal;
use strongroom_protocol::proto::{FindRequest, RecoverRequest, RecoverResponse, RevealWarning};
use strongroom_values::ids::{Identity, KeyId, Role, Timestamp, VolumeId};
use strongroom_values::secret::Secret;
use strongroom_values::secrets::{SecretKind, luks};
use zeroize::Zeroizing;

use super::frame::{page_of_error, render, unrendered};
use super::page_request::PageRequest;
use super::session::{EXPIRED, SESSION_COOKIE, with_cookie};
use super::texts::Text;
use super::{PageResult, redirect};
use crate::approval_cause::unlocks_lost_machine;
use crate::service::{ErrorKind, ServiceError};
use crate::web::failure::failed;
use crate::web::{form_encoded, with_header};

/// The stylesheet hides the key after this many minutes. A minute later the browser leaves the page.
const SHOWN_MINUTES: u64 = 5;
/// Longest secret that gets a QR code. A denser code is hard to scan from a screen.
const QR_MAX_BYTES: usize = 256;
/// Bytes for the page without its secret.
const PAGE_BYTES: usize = 64 * 1024;
/// The spelling alphabet of radio operators.
const SPELLING: &str = "Alfa Bravo Charlie Delta Echo Foxtrot Golf Hotel India Juliett Kilo Lima Mike November Oscar \
                        Papa Quebec Romeo Sierra Tango Uniform Victor Whiskey X-ray Yankee Zulu";

#[derive(Template)]
#[template(path = "key.html", config = "web/askama.toml")]
struct KeyPage<'a> {
    v: &'a PageRequest,
    to: &'a Identity,
    asked: &'a Reveal,
    key: &'a RecoverResponse,
    warning: RevealWarning,
    kind: SecretKind,
    secret: &'a str,
    has_package: bool,
    /// The computer's agent may change nothing, so it neither replaces the key nor asks for a new PIN or passphrase.
    is_report_only: bool,
}

#[derive(Template)]
#[template(path = "denied.html", config = "web/askama.toml")]
struct DeniedPage<'a> {
    v: &'a PageRequest,
    key_id: KeyId,
    why: Text,
    /// What resolves the refusal.
    next_step: Option<Text>,
    is_end_user: bool,
    /// Whether a second person can overrule the denial.
    may_escalate: bool,
    /// Whether to warn the help desk that the computer is lost.
    is_lost: bool,
    /// The cluster knows the user who was named, so the spelling is right.
    is_name_known: bool,
    /// Somebody has decided that this user must not get the key.
    is_decided: bool,
    /// The query of the form, if another user name or key may help.
    again: Option<String>,
}

/// Reveals a key to `to`: as a page, or as the file that the field `save` names. With the field `escalate`, a denial
/// becomes a request to a second person.
pub(super) async fn reveal(v: &PageRequest, to: &Identity, asked: Reveal) -> PageResult {
    let (key_id, user) = (asked.key_id.to_string(), asked.user.clone().map(String::from).unwrap_or_default());
    if !v.is_current && v.signed_in()?.may_be_signed_out(v.service()) {
        return Ok(with_cookie(redirect(v.path()), SESSION_COOKIE, EXPIRED));
    }
    let request_id = v.request_id(&[&key_id, &user, &asked.reason, v.field("escalate")]);
    let (reason, package) = (asked.reason.clone(), v.field("save") == "package");
    let caller = v.http.caller(to);
    let request = RecoverRequest { request_id, key_id, reason, user, package };
    let revealed = match v.field("escalate") {
        "" => v.service().recover(&caller, request).await,
        _ => v.service().escalate(&caller, request).await,
    };
    let key = match revealed {
        Ok(key) => key,
        Err(error) => return denied(v, to, &asked, error),
    };
    let secret = str::from_utf8(&key.secret).map_err(|_| ServiceError::internal("the secret is not text"))?;
    let (kind, warning) = (key.kind.parse()?, key.warning.clone().unwrap_or_default());
    let has_package = kind == SecretKind::BitlockerPackage || stores_package(v, to, asked.key_id).await;
    let is_report_only = kind != SecretKind::FilevaultRecovery && is_report_only(v, &key.machine).await;
    let page =
        KeyPage { v, to, asked: &asked, key: &key, warning, kind, secret, has_package, is_report_only };
    match v.field("save") {
        "" => page.show(),
        "package" if page.kind == SecretKind::BitlockerPackage => {
            let package = BASE64
                .decode(&key.secret)
                .map_err(|_| ServiceError::internal("the package is not base64"))?;
            Ok(page.file("KeyPackage", Secret::new(package).into_bytes()))
        }
        "package" => Ok(page.file("KeyPackage", key.package.clone())),
        _ if kind == SecretKind::TpmOwner => Ok(page.file("tpm", page.tpm_file())),
        // The secret alone, as `cryptsetup --key-file` takes it.
        _ => Ok(page.file("txt", key.secret.clone())),
    }
}

/// The reveal is recorded already, so a failure here must not keep the key from its user.
async fn is_report_only(v: &PageRequest, machine: &str) -> bool {
    let Ok(machine) = machine.parse() else { return false };
    v.service().agent_mode(machine).await.is_ok_and(|decision| decision.mode == AgentMode::Report)
}

/// Whether a package is stored with a key. If this replica lacks the key, another node has revealed it.
async fn stores_package(v: &PageRequest, to: &Identity, key_id: KeyId) -> bool {
    if let Some(key) = v.service().node.view().ok().and_then(|view| computers::key(&view, key_id).ok()?) {
        return key.sealed_package.is_some();
    }
    let query = FindRequest { key_id_prefix: key_id.to_string(), ..FindRequest::default() };
    super::search::find(v, to, query)
        .await
        .is_ok_and(|found| found.keys.iter().any(|key| key.has_package && key.key_id == key_id.to_string()))
}

fn denied(v: &PageRequest, to: &Identity, asked: &Reveal, error: ServiceError) -> PageResult {
    if let Some(approval) = error.approval() {
        // A node that is ahead has stored the request, and only the error names that node.
        if error.is_degraded() && !v.service().node.maintenance.degraded_reveals.was_asked(approval) {
            return Ok(page_of_error(v, &error, v.t("wait.title"), Some(error.sentences())));
        }
        return Ok(redirect(&format!("/requests/{approval}")));
    }
    let (is_end_user, mut again) = (to.role == Role::SelfService, None);
    let denial = error.denial();
    let reason = match denial {
        Some(Denial::NotTheirs(_, reason)) if !is_end_user => Some(reason),
        _ => None,
    };
    let is_decided = reason.is_some_and(Reason::is_decided);
    let is_blocked = matches!(denial, Some(Denial::TooManyDenials { .. }));
    let why = match (error.kind(), error.denial_cause()) {
        _ if denial == Some(Denial::Lost) => v.t("denied.lost"),
        _ if denial == Some(Denial::QueueFull) => v.t("denied.too_many"),
        (_, Some(DenialCause::Limit(until))) if is_blocked => {
            v.t("denied.blocked").time(until).code("name", v.name(to))
        }
        (ErrorKind::PermissionDenied, Some(DenialCause::User)) if is_end_user => v.t("denied.not_yours"),
        (ErrorKind::PermissionDenied, Some(DenialCause::User)) => {
            let fields = ["user", "reason", "words", "ticket", "q"].map(|name| (name, v.field(name)));
            again = (!is_decided).then(|| form_encoded(&fields));
            // As it was typed: the help desk is not told the domain of a name.
            match reason {
                Some(reason) => v.why(v.echo("user"), false, reason.code()),
                None => v.t("denied.user").code("user", v.echo("user")),
            }
        }
        (ErrorKind::PermissionDenied, Some(DenialCause::Limit(until))) => v.t("denied.limit").time(until),
        (ErrorKind::PermissionDenied, Some(DenialCause::NoUsers)) => v.t("denied.no_users"),
        (ErrorKind::PermissionDenied, Some(DenialCause::Scope)) => v.t("denied.scope"),
        (ErrorKind::PermissionDenied, _) if is_end_user => v.t("denied.not_here"),
        (ErrorKind::PermissionDenied, _) => v.t("denied.role"),
        (ErrorKind::AlreadyExists, _) => v.t("denied.too_many"),
        _ => return Err(error),
    };
    let may_escalate = v.field("escalate").is_empty() && denial.is_some_and(Denial::can_be_overruled);
    let (key_id, is_name_known) = (asked.key_id, reason.is_some());
    // A desk must learn nothing about a computer outside its groups.
    let is_lost = !is_end_user && {
        let view = v.service().node.view()?;
        v.http.caller(to).source.members(&view)?.may_decide(&view, key_id)?
            && unlocks_lost_machine(&view, key_id)
    };
    let without_user = (denial == Some(Denial::NoUsers)).then_some(Reason::NoUser);
    let next_step = reason.or(without_user).and_then(|cause| v.next_step(cause));
    let page = DeniedPage {
        v,
        key_id,
        is_lost,
        why,
        next_step,
        is_end_user,
        may_escalate,
        is_name_known,
        is_decided,
        again,
    };
    Ok(failed(render(&page)?, &error))
}

/// Whether a locked screen shows the id of such a key.
pub(super) fn has_id_on_screen(kind: &str, key_id: &str) -> bool {
    kind == SecretKind::BitlockerPassword.as_str() && key_id.parse().is_ok_and(|id: KeyId| !id.is_derived())
}

impl KeyPage<'_> {
    fn show(&self) -> PageResult {
        // At full size from the start: a buffer that grows leaves copies of the secret that nobody wipes.
        let mut html = String::with_capacity(PAGE_BYTES + self.secret.len() * "&#60;".len());
        self.render_into(&mut html).map_err(unrendered)?;
        let page = Html(Secret::from(html).into_bytes()).into_response();
        Ok(with_header(page, "refresh", &format!("{}; url=/", (SHOWN_MINUTES + 1) * 60)))
    }

    /// The file in which Windows takes a TPM owner password. Base64 needs no escaping in XML.
    fn tpm_file(&self) -> Bytes {
        let head =
            "<?xml version=\"1.0\" encoding=\"UTF-8\"?>\r\n<tpmOwnerData version=\"1.0\">\r\n<ownerAuth>";
        Secret::from([head, self.secret, "</ownerAuth>\r\n</tpmOwnerData>\r\n"].concat()).into_bytes()
    }

    /// The sentences that the advanced help desk must read before the key.
    fn warnings(&self) -> Vec<Text> {
        let (v, stranger) = (self.v, &self.key.stranger);
        if let Some(at) = self.warning.removed_at_ms {
            return vec![v.t("key.user_removed").date(Timestamp(at))];
        }
        match Reason::from_code(&self.warning.reason) {
            _ if stranger.is_empty() => Vec::new(),
            None | Some(Reason::NoUser) => vec![v.t("key.stranger").code("user", stranger)],
            Some(reason) => {
                let advice = if reason.is_decided() { "denied.do_not_give" } else { "key.check_first" };
                vec![v.why(stranger, false, reason.code()), v.t(advice)]
            }
        }
    }

    fn tpm_command(&self) -> String {
        format!("Unblock-Tpm -File {}", self.file_name("tpm"))
    }

    fn heading(&self) -> Text {
        let text = match self.kind {
            SecretKind::TpmOwner => "key.tpm_title",
            _ if self.is_end_user() => "self.key_title",
            _ => "key.title",
        };
        self.v.t(text).with("computer", self.v.known_as(&self.key.machine))
    }

    /// Whether the name of the volume tells a person anything.
    fn names_disk(&self) -> bool {
        !matches!(self.kind, SecretKind::TpmOwner | SecretKind::FilevaultRecovery)
            && self.key.volume != VolumeId::UNKNOWN
    }

    fn file_name(&self, extension: &str) -> String {
        let machine = self.key.machine.replace(|letter: char| !letter.is_ascii_alphanumeric(), "-");
        // A command would take a leading hyphen for an option.
        format!("{machine}-{}.{extension}", self.v.short(&self.key.key_id)).trim_start_matches('-').to_owned()
    }

    fn file(&self, extension: &str, content: Bytes) -> Response {
        let name = self.file_name(extension);
        with_header(
            content.into_response(),
            "content-disposition",
            &format!(r#"attachment; filename="{name}""#),
        )
    }

    fn is_end_user(&self) -> bool {
        self.to.role == Role::SelfService
    }

    fn shown_at(&self) -> Text {
        Text::moment(Timestamp(self.key.revealed_at_ms))
    }

    /// The classes of the boxes; `None` for a secret that has no groups.
    fn boxes(&self) -> Option<&'static str> {
        match self.kind {
            SecretKind::BitlockerPassword => Some("key"),
            SecretKind::FilevaultRecovery => Some("key letters six"),
            // The boxes spell letters without their case.
            SecretKind::LuksRecovery if luks::is_of_fleet(self.secret) => None,
            SecretKind::LuksRecovery => Some("key letters"),
            SecretKind::BitlockerPackage | SecretKind::Generic | SecretKind::TpmOwner => None,
        }
    }

    /// The word to say for a letter; `None` for a digit.
    fn word(&self, letter: &char) -> Option<&'static str> {
        SPELLING.split(' ').find(|word| word.starts_with(letter.to_ascii_uppercase()))
    }

    /// The size of the QR code, and an SVG path with a line across each dark square.
    fn qr(&self) -> Option<(i32, Zeroizing<String>)> {
        let secret = Some(self.secret).filter(|secret| secret.len() <= QR_MAX_BYTES)?;
        let code = QrCode::encode_text(secret, QrCodeEcc::Medium).ok()?;
        let mut path = Zeroizing::new(String::with_capacity(PAGE_BYTES / 2));
        for y in 0..code.size() {
            for x in (0..code.size()).filter(|x| code.get_module(*x, y)) {
                write!(path, "M{x} {y}h1").ok()?;
            }
        }
        Some((code.size(), path))
    }
}
