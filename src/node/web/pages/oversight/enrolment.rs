//! The page of enrolment keys and refused devices.

use std::cmp::Reverse;

use askama::Template;
use data_encoding::BASE64;
use strongroom_domain::callers::Operation;
use strongroom_domain::enrolment::{DEVICES_PER_KEY_MAX, KEY_DAYS_MAX};
use strongroom_protocol::proto::{EnrolmentKeyFacts, ListRefusalsResponse};
use strongroom_values::ids::{Invalid, MachineId};
use strongroom_values::order::Order as _;

use super::{answer, confirm, or_problem};
use crate::service::ServiceError;
use crate::web::oversight::enrolment::{
    self, DAYS_DEFAULT, EnrolmentKeyOrder, EnrolmentKeysAnswer, NewEnrolmentKey,
};
use crate::web::oversight::words;
use crate::web::pages::PageResult;
use crate::web::pages::page_request::PageRequest;
use crate::web::pages::texts::Text;

/// What the form suggests for a rollout. It covers a pilot or a first wave, and still limits the use of a leaked key.
const ROLLOUT_DEVICES_DEFAULT: u32 = 100;
/// Most refusals on the page.
const REFUSALS_SHOWN_MAX: usize = 100;

#[derive(Template)]
#[template(path = "oversight/enrolment.html", config = "web/askama.toml")]
struct EnrolmentPage<'a> {
    v: &'a PageRequest,
    list: EnrolmentKeysAnswer,
    refused: ListRefusalsResponse,
    /// How many refusals the node has.
    refused_in_all: usize,
    /// The key that this request has made.
    made: Option<NewEnrolmentKey>,
    may_change: bool,
    problem: Option<ServiceError>,
}

pub(in crate::web::pages) async fn page(v: &PageRequest) -> PageResult {
    EnrolmentPage::read(v).await?.show(None)
}

pub(in crate::web::pages) async fn change(v: &PageRequest) -> PageResult {
    if let Some(question) = confirm::ask(v, v.field("change")) {
        return question;
    }
    let by = v.overseer()?;
    let revoked = match v.field("change") {
        "create" => return create(v).await,
        "revoke" => enrolment::revoke(by, v.field("key"), false).await,
        "revoke-devices" => enrolment::revoke(by, v.field("key"), true).await,
        _ => Err(ServiceError::invalid_argument(
            "the form did not say whether to create or revoke an enrolment key, so nothing was changed. \
             Reload the Enrolment page and try again",
        )
        .with_field("change")),
    };
    match or_problem(revoked)? {
        Ok(()) => Ok(confirm::done(v, v.field("change"), "/enrolment", "")),
        Err(problem) => EnrolmentPage::read(v).await?.show(Some(problem)),
    }
}

async fn create(v: &PageRequest) -> PageResult {
    // The lists come first. The new key is shown only once, so nothing may fail after it is made.
    let (by, mut page) = (v.overseer()?, EnrolmentPage::read(v).await?);
    match or_problem(async { enrolment::create(by, order(v)?).await }.await)? {
        Ok(made) => {
            page.list.keys.push(made.key.clone());
            EnrolmentPage { made: Some(made), ..page }.show(None)
        }
        Err(problem) => page.show(Some(problem)),
    }
}

fn order(v: &PageRequest) -> Result<EnrolmentKeyOrder, Invalid> {
    let number = |name| v.field(name).parse().map(Some).map_err(|_| Invalid::new(name, "a whole number"));
    // The form offers `known` and `one`. Scripts may post another scope, which means only new names.
    let scope = v.field("scope");
    let machine = (scope == "one").then(|| MachineId::called(v.field("machine"))).transpose()?;
    Ok(EnrolmentKeyOrder {
        devices: if scope == "one" { None } else { number("devices")? },
        days: number("days")?,
        known_machines: scope == "known",
        machine: machine.map(String::from),
    })
}

impl<'a> EnrolmentPage<'a> {
    async fn read(v: &'a PageRequest) -> Result<Self, ServiceError> {
        let by = v.overseer()?;
        let (list, mut refused) =
            (enrolment::keys(by, v.field("after")).await?, enrolment::refusals(by).await?);
        let refused_in_all = refused.refusals.len();
        // Senders with a credential come first, so strangers cannot push a device off the page.
        refused.refusals.truncate(REFUSALS_SHOWN_MAX);
        let may_change = by.may(Operation::ManageEnrolment);
        Ok(Self { v, list, refused, refused_in_all, made: None, may_change, problem: None })
    }

    fn show(mut self, problem: Option<ServiceError>) -> PageResult {
        self.list.keys.order_by_key(|key| (key.state != "valid", Reverse(key.expires_at_ms)));
        self.problem = problem;
        answer(&self, self.problem.as_ref())
    }

    fn scope(&self, key: &EnrolmentKeyFacts) -> Text {
        match (key.machine.as_str(), key.known_machines) {
            ("", false) => self.v.t("enrolment.scope_new"),
            ("", true) => self.v.t("enrolment.scope_known"),
            (machine, _) => self.v.t("enrolment.only").with("machine", machine),
        }
    }

    /// What the visitor has typed into a form that was refused, or else `default`.
    fn typed_or(&self, name: &str, default: impl ToString) -> String {
        let typed = Some(self.v.echo(name)).filter(|typed| self.problem.is_some() && !typed.is_empty());
        typed.map_or_else(|| default.to_string(), str::to_owned)
    }

    fn base64(&self, made: &NewEnrolmentKey) -> String {
        BASE64.encode(format!("{}\n", made.enrolment_key).as_bytes())
    }
}
