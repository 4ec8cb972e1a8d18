//! The pages of the audit trail, and of one record.

use askama::Template;
use serde_json::Value;
use strongroom_domain::ids::Timestamp;

use super::{answer, or_problem};
use crate::service::ServiceError;
use crate::service::chain::ChainState;
use crate::web::oversight::audit::{self, FILTERS, RecordAnswer, TrailAnswer};
use crate::web::oversight::words;
use crate::web::pages::PageResult;
use crate::web::pages::page_request::PageRequest;
use crate::web::pages::texts::Text;

#[derive(Template)]
#[template(path = "oversight/audit.html", config = "web/askama.toml")]
struct TrailPage<'a> {
    v: &'a PageRequest,
    chain: ChainState,
    trail: Option<&'a TrailAnswer>,
    problem: Option<&'a ServiceError>,
}

#[derive(Template)]
#[template(path = "oversight/record.html", config = "web/askama.toml")]
struct RecordPage<'a> {
    v: &'a PageRequest,
    record: RecordAnswer,
    /// Names and values.
    details: Vec<(String, String)>,
}

pub(in crate::web::pages) async fn page(v: &PageRequest) -> PageResult {
    let by = v.overseer()?;
    let trail = or_problem(audit::list(by, FILTERS.map(|name| v.field(name)), v.field("to")).await)?;
    let page = TrailPage {
        v,
        chain: audit::chain(by).await?,
        trail: trail.as_ref().ok(),
        problem: trail.as_ref().err(),
    };
    answer(&page, page.problem)
}

pub(in crate::web::pages) async fn record(v: &PageRequest) -> PageResult {
    let number = &v.http.id;
    let records = or_problem(audit::list(v.overseer()?, [""; 8], number).await)?.unwrap_or_default().records;
    let record = records.into_iter().find(|record| record.seq.to_string() == *number);
    let (record, mut details) =
        (record.ok_or_else(|| ServiceError::not_found("no such record"))?, Vec::new());
    add_details("", &record.record["details"], &mut details);
    answer(&RecordPage { v, record, details }, None)
}

pub(in crate::web::pages) async fn export(v: &PageRequest) -> PageResult {
    audit::export(v.overseer()?, FILTERS.map(|name| v.field(name)), v.field("format")).await
}

/// Adds a line for each value in `value`, however deep.
fn add_details(name: &str, value: &Value, details: &mut Vec<(String, String)>) {
    let last = name.rsplit(' ').next().unwrap_or_default();
    let plain = |value: &Value| value.as_str().map_or_else(|| value.to_string(), str::to_owned);
    let text = match value {
        Value::Null => return,
        Value::Object(fields) => {
            let inner = |field: &str| format!("{name} {}", field.replace('_', " "));
            return fields
                .iter()
                .for_each(|(field, value)| add_details(inner(field).trim_start(), value, details));
        }
        Value::String(policy) if name == "policy" => {
            return add_details("", &serde_json::from_str(policy).unwrap_or_default(), details);
        }
        Value::String(identity) if last == "by" => words::who(identity),
        Value::Number(time) if ["at", "since", "until"].contains(&last) => {
            Timestamp(time.as_u64().unwrap_or(0)).to_string()
        }
        Value::Bool(is) => if *is { "Yes" } else { "No" }.to_owned(),
        Value::Array(items) if items.is_empty() => "None".to_owned(),
        Value::Array(items) => items.iter().map(plain).collect::<Vec<_>>().join(", "),
        value => plain(value),
    };
    details.push((words::capitalised(name), text));
}

impl TrailPage<'_> {
    fn with(&self, path: &str, name: &str, value: impl ToString) -> String {
        self.v.link(path, &FILTERS, (name, &value.to_string()))
    }
}

impl RecordPage<'_> {
    fn text(&self, field: &str) -> &str {
        self.record.record[field].as_str().unwrap_or_default()
    }
}
