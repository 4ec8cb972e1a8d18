//! The policy in force, parsed once for a log entry or a request.

use std::sync::{Arc, OnceLock};

use serde::{Deserialize, Serialize, Serializer, ser};

use super::PolicyRecord;
use super::document::Policy;
use super::domains::Domains;
use super::patterns::PatternSet;
use super::users::UserRules;
use crate::state::rows::{ONLY_ROW, row};
use crate::state::{Rows, RowsExt as _, StateError};

/// A view of the [`PolicyRecord`] row that parses each part of the policy when it is first needed. Clones share the result, so all steps
/// of an entry get the same parsed policy from the [cache](crate::state::cache).
#[derive(Clone, Default, Deserialize)]
#[serde(from = "PolicyRecord")]
struct ParsedPolicy(Arc<Parts>);

#[derive(Default)]
struct Parts {
    /// `None` until an officer sets a policy.
    json: Option<String>,
    whole: OnceLock<Arc<Policy>>,
    users: OnceLock<Arc<PreparedUserRules>>,
}

/// The policy's `users` and `domains`, ready to be applied.
#[derive(Debug)]
pub(crate) struct PreparedUserRules {
    /// The days after which a sign-in no longer counts.
    pub lapse_days: u32,
    /// The accounts that never become users.
    pub never: PatternSet,
    /// The domains that have two names.
    pub domains: Domains,
}

/// The policy of reveals in force. Unlike [`lookup::policy`](super::lookup::policy), it is shared and not copied.
pub(crate) fn in_force(rows: &dyn Rows) -> Result<Arc<Policy>, StateError> {
    let ParsedPolicy(parts) = rows.row(ONLY_ROW)?.unwrap_or_default();
    get_or_parse(&parts.whole, || parts.json.as_deref().map_or_else(|| Ok(Policy::default()), Policy::stored))
}

impl PreparedUserRules {
    /// The rules in force. Every change of a computer needs them, so they are parsed without the groups.
    pub fn in_force(rows: &dyn Rows) -> Result<Arc<Self>, StateError> {
        let ParsedPolicy(parts) = rows.row(ONLY_ROW)?.unwrap_or_default();
        get_or_parse(&parts.users, || {
            let json = parts.json.as_deref().filter(|json| json.contains(r#""users""#));
            let rules = json.map(UserRules::stored).transpose()?.unwrap_or_default();
            let json = parts.json.as_deref().filter(|json| json.contains(r#""domains""#));
            let domains = json.map(Domains::stored).transpose()?.unwrap_or_default();
            Ok(Self { lapse_days: rules.lapse_days(), never: rules.never(), domains })
        })
    }
}

fn get_or_parse<T>(
    cell: &OnceLock<Arc<T>>,
    parse: impl FnOnce() -> Result<T, StateError>,
) -> Result<Arc<T>, StateError> {
    match cell.get() {
        Some(parsed) => Ok(parsed.clone()),
        None => parse().map(|parsed| cell.get_or_init(|| Arc::new(parsed)).clone()),
    }
}

impl From<PolicyRecord> for ParsedPolicy {
    fn from(record: PolicyRecord) -> Self {
        Self(Arc::new(Parts { json: Some(record.policy), ..Parts::default() }))
    }
}

impl Serialize for ParsedPolicy {
    fn serialize<S: Serializer>(&self, _: S) -> Result<S::Ok, S::Error> {
        Err(ser::Error::custom("a policy is written as a PolicyRecord"))
    }
}

row!(ParsedPolicy, Policy, |_| ONLY_ROW.to_vec());
