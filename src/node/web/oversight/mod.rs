//! The fleet, the audit trail, the rules and the cluster, for those who answer for the whole.
//!
//! Each function reads the parameters of a request, calls operations of [`service`](crate::service), and returns a document.
//! The API sends it as JSON, and the portal makes a page of it, so the two cannot disagree.

pub mod access;
pub mod audit;
pub mod cluster;
pub mod control;
pub mod deploy;
mod download;
pub mod enrolment;
pub mod evidence;
pub mod fleet;
pub mod invitations;
pub mod machine;
pub mod migration;
pub mod rules;
pub mod words;

use serde::{Serialize, Serializer};
use strongroom_domain::callers::{Operation, allows};
use strongroom_values::ids::{Invalid, Role, Timestamp};
use strongroom_values::tally::DAY_MS;
use utoipa::ToSchema;

use self::words::Reader;
use super::account::Account;
use super::http_request::HttpRequest;
use crate::service::authz::Caller;
use crate::service::{Service, now};

/// An authenticated request. The operation decides whether the caller may make it.
#[derive(Clone, Copy)]
pub struct Overseer<'a> {
    pub(super) http: &'a HttpRequest,
    pub(super) account: &'a Account,
    pub(super) reader: Reader,
}

impl<'a> Overseer<'a> {
    fn service(self) -> &'a Service {
        &self.http.web.service
    }

    /// An end user is shown no nodes, and the plain help desk no users, so any other role of the caller comes first. A
    /// role for all machines comes before one for some.
    fn caller(self, operation: Operation) -> Caller {
        let allowed = self.account.identities().filter(|own| allows(own.role, operation));
        let wider = allowed.min_by_key(|own| {
            (own.role == Role::SelfService, own.role == Role::Helpdesk, self.account.is_limited(own))
        });
        self.http.caller(wider.unwrap_or_else(|| self.account.acting(operation)))
    }

    /// Gives the connection more time, unless the operation will refuse the caller.
    pub fn announce_long_answer(self, operation: Operation) {
        if self.may(operation) {
            self.http.announce_long_answer();
        }
    }

    pub fn may(self, operation: Operation) -> bool {
        allows(self.account.acting(operation).role, operation)
    }
}

/// RFC 3339, in UTC.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, ToSchema)]
#[schema(value_type = String, format = DateTime)]
pub struct UtcTime(pub Timestamp);

impl UtcTime {
    fn of_ms(milliseconds: u64) -> Self {
        Self(Timestamp(milliseconds))
    }

    pub fn day(self) -> String {
        format!("{:.10}", self.0.to_string())
    }

    /// The last day of a period that ends at this time.
    pub fn last_day(self) -> String {
        Self::of_ms(self.0.0.saturating_sub(1)).day()
    }
}

impl Serialize for UtcTime {
    fn serialize<S: Serializer>(&self, to: S) -> Result<S::Ok, S::Error> {
        to.collect_str(&self.0)
    }
}

/// The value of a parameter that may be empty.
fn given<T>(text: &str, parse: impl FnOnce(&str) -> Result<T, Invalid>) -> Result<Option<T>, Invalid> {
    (!text.is_empty()).then(|| parse(text)).transpose()
}

/// A moment, or that which is `into_the_day` milliseconds after the beginning of a day.
fn moment(field: &str, text: &str, into_the_day: u64) -> Result<Option<Timestamp>, Invalid> {
    let day = |_| format!("{text}T00:00:00Z").parse().map(|day: Timestamp| Timestamp(day.0 + into_the_day));
    given(text, |text| text.parse().or_else(day))
        .map_err(|_| Invalid::new(field, "a date such as 2030-01-31, or a time such as 2030-01-31T14:00:00Z"))
}

/// The parameter `at`: a day stands for its end, and `None` for the present.
fn past(text: &str) -> Result<Option<Timestamp>, Invalid> {
    Ok(moment("at", text, DAY_MS - 1)?.filter(|at| *at < now()))
}
