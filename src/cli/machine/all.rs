//! `strongroom machine list`: the machines in use, each with what is wrong with it.

use clap::Id;
use clap::builder::Resettable;
use serde::Serialize;
use serde_json::json;
use strongroom_client::Client;
use strongroom_domain::reports::kept::DetailFilter;
use strongroom_domain::reports::{LIST_SEPARATOR, ReportKind};
use strongroom_lists::csv::LIST_JOIN;
use strongroom_protocol::proto::{ReportFilter, ReportRequest};

use crate::output::{cell, table};
use crate::report::Machines;
use crate::user::UserArgument;
use crate::{Failure, Printer};

// In a report, `--after` conflicts with `--sort`, which this command does not have.
#[derive(Debug, clap::Args)]
#[command(mut_args = |arg| arg.conflicts_with(Resettable::<Id>::Reset))]
pub(crate) struct ListArgs {
    #[command(flatten)]
    machines: Machines,
    /// Only computers whose model contains this text.
    #[arg(long, value_name = "TEXT")]
    model: Option<String>,
    /// Only computers that are not exempt and whose agent reports exactly this error message.
    #[arg(long, value_name = "SENTENCE")]
    error: Option<String>,
}

#[derive(Serialize)]
struct ListedMachine {
    machine: String,
    status: String,
    model: String,
    error: Option<String>,
    findings: Vec<String>,
    reasons: Vec<String>,
}

impl ListArgs {
    /// A report's filter has no details, so the command filters by them itself.
    pub(super) async fn run(self, client: &Client, printer: Printer) -> Result<(), Failure> {
        let details = DetailFilter::new(&self.model.unwrap_or_default(), &self.error.unwrap_or_default());
        let user = self.machines.user.as_ref().map(UserArgument::as_filter).unwrap_or_default();
        let request = ReportRequest {
            report: ReportKind::EnterpriseDetails.to_string(),
            filter: Some(ReportFilter { user, ..self.machines.filter() }),
            ..ReportRequest::default()
        };
        let (mut report, mut machines) = (client.report(&request).await?, Vec::new());
        let columns: Vec<String> = report.header().columns.iter().map(|column| column.name.clone()).collect();
        while let Some(batch) = report.next_batch().await? {
            for row in &batch.rows {
                let text = |name: &str| {
                    columns
                        .iter()
                        .zip(&row.cells)
                        .find(|(column, _)| *column == name)
                        .map_or("", |(_, cell)| cell.as_str())
                };
                if details.admits([text("status"), text("model"), text("error")]) {
                    machines.push(ListedMachine::of(text));
                }
            }
        }
        printer.result(&json!({ "machines": machines }), || match machines.as_slice() {
            [] => "no computer matches".to_owned(),
            all => table(
                &["MACHINE", "STATUS", "MODEL", "PROBLEM"],
                &[],
                all.iter().map(ListedMachine::row).collect(),
            ),
        })
    }
}

impl ListedMachine {
    fn of<'a>(text: impl Fn(&str) -> &'a str) -> Self {
        let list = |name| {
            text(name).split(LIST_SEPARATOR).filter(|item| !item.is_empty()).map(str::to_owned).collect()
        };
        Self {
            machine: text("machine").to_owned(),
            status: text("status").to_owned(),
            model: text("model").to_owned(),
            error: Some(text("error").trim().to_owned()).filter(|error| !error.is_empty()),
            findings: list("findings"),
            reasons: list("reasons"),
        }
    }

    fn row(&self) -> Vec<String> {
        let mut problems: Vec<&str> = Vec::new();
        for problem in self.error.iter().chain(&self.findings).chain(&self.reasons) {
            if !problems.contains(&problem.as_str()) {
                problems.push(problem);
            }
        }
        let or_dash = |text: &str| cell(Some(text).filter(|text| !text.is_empty()));
        vec![
            self.machine.clone(),
            self.status.clone(),
            or_dash(&self.model),
            or_dash(&problems.join(LIST_JOIN)),
        ]
    }
}
