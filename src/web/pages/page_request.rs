//! One request for a page: who asks, in which language, with which fields.

use axum::http::{Method, header};
use axum::response::Response;
use tonic::Status;

use super::session::{NoSession, SESSION_COOKIE, Session, sealed, with_cookie};
use super::texts::Language;
use super::{PageHandler, PageResult, approvals, frame, sign_in};
use crate::config::WebSettings;
use crate::domain::ids::{Identity, RequestId, Role};
use crate::rpc::Context;
use crate::web::incoming::Incoming;

/// Most fields of a form or query that are read. That of the rules has up to 43.
const FIELDS_MAX: usize = 128;

pub(super) struct Visit {
    pub incoming: Incoming,
    pub language: Language,
    /// The fields of the form, or of the query.
    pub fields: Vec<(String, String)>,
    pub session: Result<Session, NoSession>,
    /// Whether this replica has everything that was acknowledged before the request.
    pub is_current: bool,
    /// How many requests wait for a decision of the visitor.
    pub to_decide: usize,
}

impl Visit {
    /// Answers with `handler` if the visitor has one of `roles`, or if the page needs none.
    pub async fn serve(incoming: Incoming, roles: &[Role], handler: PageHandler) -> Response {
        let fields = match &incoming.body {
            Ok(body) if incoming.head.method == Method::POST => form_urlencoded::parse(body),
            _ => incoming.query(),
        };
        let mut visit = Self {
            fields: fields.into_owned().take(FIELDS_MAX).collect(),
            language: Language::accepted(incoming.header("accept-language").unwrap_or_default()),
            incoming,
            session: Err(NoSession::New),
            is_current: false,
            to_decide: 0,
        };
        let response =
            visit.answer(roles, handler).await.unwrap_or_else(|error| frame::error_page(&visit, &error));
        // Each page renews the session, unless it has begun or ended one.
        let session =
            visit.session.as_ref().ok().filter(|_| !response.headers().contains_key(header::SET_COOKIE));
        match session.and_then(|session| sealed(visit.context(), session).ok()) {
            Some(cookie) => with_cookie(response, SESSION_COOKIE, &cookie),
            None => response,
        }
    }

    async fn answer(&mut self, roles: &[Role], handler: PageHandler) -> PageResult {
        // First of all: a page about any other error offers to send the same form again.
        if self.is_post() && (self.incoming.is_from_another_site() || self.incoming.body.is_err()) {
            return Err(Status::invalid_argument("the form is not one of the portal"));
        }
        self.context().check_serves()?;
        // Before the session is read: its person may just have signed out at another node.
        self.is_current = self.context().catch_up().await;
        self.session = Session::resume(&self.incoming)?;
        if roles.is_empty() {
            return handler(self).await;
        }
        if self.session.is_err() {
            return sign_in::required(self);
        }
        self.identity(roles)?;
        if self.is_post() && self.field("session") != self.session_id() {
            return Err(Status::invalid_argument("the form belongs to another session"));
        }
        self.to_decide = approvals::count_to_decide(self).await?;
        handler(self).await
    }

    pub fn context(&self) -> &Context {
        &self.incoming.web.context
    }

    pub fn settings(&self) -> &WebSettings {
        &self.incoming.web.settings
    }

    pub fn path(&self) -> &str {
        self.incoming.head.uri.path()
    }

    pub fn is_post(&self) -> bool {
        self.incoming.head.method == Method::POST
    }

    /// A field without white space around it; empty if it is missing.
    pub fn field(&self, name: &str) -> &str {
        self.fields.iter().find(|(known, _)| known == name).map_or("", |(_, value)| value.trim())
    }

    pub fn signed_in(&self) -> Result<&Session, Status> {
        self.session.as_ref().map_err(|_| Status::unauthenticated("nobody is signed in"))
    }

    pub fn session_id(&self) -> String {
        self.session.as_ref().map(|session| session.id.to_string()).unwrap_or_default()
    }

    /// The visitor in one of `roles`.
    pub fn identity(&self, roles: &[Role]) -> Result<&Identity, Status> {
        self.signed_in()?
            .account
            .in_role(roles)
            .ok_or_else(|| Status::permission_denied("the page is for another role"))
    }

    /// The id of the request that this form makes with `content`. Sending the same form again, to any node, makes
    /// no second record. A new form, other content or another session does.
    pub fn request_id(&self, content: &[&str]) -> String {
        let form = [&self.session_id(), self.field("form")];
        RequestId::derived(&form.iter().chain(content).map(|part| part.as_bytes()).collect::<Vec<_>>())
            .to_string()
    }
}
