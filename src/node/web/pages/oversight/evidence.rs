//! The page of the evidence. It is made of the signed file and of nothing else, and has that file in its link for the
//! download. So the page, its digest and the download belong together, whichever node is asked next.

use askama::Template;
use data_encoding::BASE64;
use strongroom_domain::audit::EventKind;
use strongroom_domain::reports::census::BY_URGENCY;
use strongroom_domain::trail::evidence::{BoundedList, HeldExemption, ListedRecord, Period, TextTime};
use strongroom_protocol::proto::AuditLine;
use strongroom_protocol::signed::evidence::EvidenceFile;
use strongroom_util::shell;
use strongroom_values::tally::DAY_MS;
use strongroom_values::words::Status;

use super::audit::PolicyChange;
use super::{answer, or_problem};
use crate::service::evidence::EvidenceReport;
use crate::service::{ServiceError, now};
use crate::web::form_encoded;
use crate::web::oversight::audit::{RecordAnswer, TrailAnswer};
use crate::web::oversight::{UtcTime, evidence};
use crate::web::pages::PageResult;
use crate::web::pages::page_request::PageRequest;
use crate::web::pages::texts::Text;

/// Past quarters that the page links to.
const QUARTERS: u32 = 4;

#[derive(Template)]
#[template(path = "oversight/evidence.html", config = "web/askama.toml")]
struct EvidencePage<'a> {
    v: &'a PageRequest,
    shown: Option<ShownEvidence<'a>>,
    problem: Option<&'a ServiceError>,
}

struct ShownEvidence<'a> {
    file: EvidenceFile<'a>,
    base64: String,
    report: EvidenceReport,
    reveals: TrailAnswer,
    exemptions: TrailAnswer,
    policy: Vec<(RecordAnswer, PolicyChange)>,
    access: TrailAnswer,
    backups: TrailAnswer,
}

pub(in crate::web::pages) async fn page(v: &PageRequest) -> PageResult {
    let document = or_problem(evidence::document(v.overseer()?, v.field("since"), v.field("until")).await)?;
    let shown = document.as_ref().ok().map(|document| ShownEvidence::of(v, document)).transpose()?;
    let page = EvidencePage { v, shown, problem: document.as_ref().err() };
    answer(&page, page.problem)
}

impl<'a> ShownEvidence<'a> {
    fn of(v: &PageRequest, document: &'a str) -> Result<Self, ServiceError> {
        let file = EvidenceFile::parse(document)?;
        let report: EvidenceReport =
            serde_json::from_str(file.report).map_err(|error| ServiceError::internal(error.to_string()))?;
        let records = &report.records;
        let changes = trail(&records.policy)?.records.into_iter().zip(&records.policy.entries);
        let changes = changes.filter_map(|(record, listed)| {
            let change = PolicyChange::of(v, &record, listed.policy_before.as_ref())?;
            Some((record, change))
        });
        Ok(Self {
            file,
            base64: BASE64.encode(document.as_bytes()),
            reveals: trail(&records.reveals)?,
            exemptions: trail(&records.exemptions)?,
            policy: changes.collect(),
            access: trail(&records.access)?,
            backups: trail(&records.backups)?,
            report,
        })
    }

    fn first_day(&self) -> String {
        UtcTime(self.report.period.since.0).day()
    }

    fn last_day(&self) -> String {
        UtcTime(self.report.period.until.0).last_day()
    }

    fn file_name(&self) -> String {
        format!("evidence-{}-{:.8}.json", self.last_day(), self.file.sha256)
    }

    fn command(&self) -> String {
        shell::command("strongroom audit verify {} --ca ca.crt", &[&self.file_name()])
    }

    /// Each status with its number of computers, and their share.
    fn statuses(&self, v: &PageRequest) -> Vec<(Status, u64, String)> {
        let fleet = &self.report.fleet;
        let row = |status| {
            let count = fleet.statuses.get(&status).copied().unwrap_or(0);
            (status, count, v.share(count, fleet.total))
        };
        Status::ALL.map(row).into()
    }

    fn findings(&self) -> Vec<(&'static str, u64)> {
        let count = |kind| self.report.fleet.findings.get(&kind).copied();
        BY_URGENCY.into_iter().filter_map(|kind| Some((kind.as_str(), count(kind)?))).collect()
    }

    fn events(&self) -> Vec<(&'static str, u64)> {
        let count = |kind| self.report.records.counts.get(kind).copied().unwrap_or(0);
        EventKind::ALL.map(EventKind::as_str).map(|kind| (kind, count(kind))).into()
    }

    /// The audit trail of the period, with one kind of events.
    fn trail_link(&self, kind: &str) -> String {
        let Period { since, until } = self.report.period;
        let is_in_days = since.0.0.is_multiple_of(DAY_MS);
        let (since, until) =
            if is_in_days { (self.first_day(), self.last_day()) } else { (since.into(), until.into()) };
        format!("/audit?{}", form_encoded(&[("since", &since), ("until", &until), ("event", kind)]))
    }
}

fn trail(list: &BoundedList<ListedRecord>) -> Result<TrailAnswer, ServiceError> {
    let records = list.entries.iter().map(|listed| {
        let (line, approver) = (listed.record.to_string(), listed.approver.clone().unwrap_or_default());
        RecordAnswer::of(&AuditLine {
            seq: listed.record["seq"].as_u64().unwrap_or(0),
            line,
            approver,
            ..AuditLine::default()
        })
    });
    Ok(TrailAnswer { records: records.collect::<Result<_, _>>()?, ..TrailAnswer::default() })
}

impl EvidencePage<'_> {
    fn moment(&self, time: &TextTime) -> Text {
        Text::moment(time.0)
    }

    /// A bound of the period. It stays in UTC, as the days of the form are.
    fn utc(&self, time: &TextTime) -> String {
        format!("{:.16}", time.0.to_string().replace('T', " "))
    }

    fn end_of(&self, held: &HeldExemption) -> Text {
        self.v.exemption_end(held.until.map(|until| until.0.0))
    }

    fn cut<T>(&self, list: &BoundedList<T>) -> Option<Text> {
        let (shown, total) = (self.v.count(list.entries.len()), self.v.count(list.total));
        list.truncated.then(|| self.v.t("evidence.cut").with("shown", shown).with("total", total))
    }

    fn quarters(&self) -> Vec<(Text, String)> {
        let link = |(year, number, days): (u32, u32, [String; 2])| {
            let name = self.v.t("evidence.quarter").with("number", number).with("year", year);
            (name, format!("/evidence?since={}&until={}", days[0], days[1]))
        };
        quarters_before(&UtcTime(now()).day()).into_iter().map(link).collect()
    }
}

/// The year, the number, and the first and last day of the quarters that ended before `day`, the newest first.
fn quarters_before(day: &str) -> Vec<(u32, u32, [String; 2])> {
    let mut parts = day.split('-').map(|part| part.parse::<u32>().unwrap_or(1));
    let current = parts.next().unwrap_or(0) * 4 + parts.next().unwrap_or(1).saturating_sub(1) / 3;
    let quarter = |count: u32| {
        let (year, place) = (count / 4, count % 4);
        let last = ["03-31", "06-30", "09-30", "12-31"][place as usize];
        (year, place + 1, [format!("{year}-{:02}-01", place * 3 + 1), format!("{year}-{last}")])
    };
    (current.saturating_sub(QUARTERS)..current).rev().map(quarter).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_quarters_are_those_that_have_ended() {
        let days =
            |day| quarters_before(day).into_iter().map(|(.., days)| days.join(" ")).collect::<Vec<_>>();
        assert_eq!(days("2030-03-31")[0], "2029-10-01 2029-12-31");
        assert_eq!(days("2030-04-01")[0], "2030-01-01 2030-03-31");
        assert_eq!(days("2030-04-01")[3], "2029-04-01 2029-06-30");
    }
}
