//! The page of enrolment keys and refused devices.

use std::cmp::Reverse;

use askama::Template;
use data_encoding::BASE64;
use strongroom_domain::enrolment::{DEVICES_PER_KEY_MAX, KEY_DAYS_MAX};
use strongroom_domain::ids::{Invalid, MachineId};
use strongroom_domain::policy::Operation;
use strongroom_protocol::proto::{EnrolmentKeyFacts, ListRefusalsResponse};

use super::{answer, or_problem};
use crate::service::ServiceError;
use crate::web::oversight::enrolment::{
    self, DAYS_DEFAULT, EnrolmentKeyOrder, EnrolmentKeysAnswer, NewEnrolmentKey,
};
use crate::web::oversight::words;
use crate::web::pages::page_request::PageRequest;
use crate::web::pages::texts::Text;
use crate::web::pages::{PageResult, redirect};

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
    show(v, Ok(None)).await
}

pub(in crate::web::pages) async fn change(v: &PageRequest) -> PageResult {
    let by = v.overseer()?;
    let outcome = match v.field("change") {
        "create" => async { enrolment::create(by, order(v)?).await.map(Some) }.await,
        change => enrolment::revoke(by, v.field("key"), change == "revoke-devices").await.map(|()| None),
    };
    match or_problem(outcome)? {
        Ok(None) => Ok(redirect("/enrolment")),
        outcome => show(v, outcome).await,
    }
}

fn order(v: &PageRequest) -> Result<EnrolmentKeyOrder, Invalid> {
    let number = |name| v.field(name).parse().map(Some).map_err(|_| Invalid::new(name, "a whole number"));
    let scope = v.field("scope");
    let machine = (scope == "one").then(|| MachineId::called(v.field("machine"))).transpose()?;
    Ok(EnrolmentKeyOrder {
        devices: if scope == "one" { None } else { number("devices")? },
        days: number("days")?,
        known_machines: scope == "known",
        machine: machine.map(String::from),
    })
}

async fn show(v: &PageRequest, outcome: Result<Option<NewEnrolmentKey>, ServiceError>) -> PageResult {
    let by = v.overseer()?;
    let (made, problem) = outcome.map_or_else(|problem| (None, Some(problem)), |made| (made, None));
    let (mut list, mut refused) =
        (enrolment::keys(by, v.field("after")).await?, enrolment::refusals(by).await?);
    list.keys.sort_by_key(|key| (key.state != "valid", Reverse(key.expires_at_ms)));
    let refused_in_all = refused.refusals.len();
    // Senders with a credential come first, so strangers cannot push a device off the page.
    refused.refusals.truncate(REFUSALS_SHOWN_MAX);
    let may_change = by.may(Operation::ManageEnrolment);
    let page = EnrolmentPage { v, list, refused, refused_in_all, made, may_change, problem };
    answer(&page, page.problem.as_ref())
}

impl EnrolmentPage<'_> {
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
