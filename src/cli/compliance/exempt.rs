//! `strongroom compliance exempt`: exemptions of machines from the compliance policy.

use clap::{Args, Subcommand};
use serde_json::json;
use strongroom_client::{Client, ExemptionDecision};
use strongroom_domain::values::ids::{MachineId, Timestamp};
use strongroom_protocol::proto;
use uuid::Uuid;

use crate::cli::args::{ConsistencyArgs, time};
use crate::cli::output::{facts, freshness};
use crate::cli::{Exit, Failure, Global, Printer};

#[derive(Debug, Subcommand)]
pub(in crate::cli) enum ExemptCommand {
    /// Approve a requested exemption.
    Grant {
        #[command(flatten)]
        which: ExemptionArgs,
        /// The end, RFC 3339 or a day (UTC); by default as requested.
        #[arg(long, value_name = "TIME", value_parser = time)]
        until: Option<Timestamp>,
        /// Approve it without an end, whatever was requested.
        #[arg(long, conflicts_with = "until")]
        for_good: bool,
    },
    /// List exemptions: requested, approved, ended and rejected.
    List {
        /// Only exemptions that wait for a decision.
        #[arg(long)]
        waiting: bool,
        /// Also revoked exemptions, shown as ended.
        #[arg(long, conflicts_with = "waiting")]
        revoked: bool,
        /// Only exemptions of this computer.
        #[arg(long, value_name = "MACHINE", value_parser = MachineId::called)]
        machine: Option<MachineId>,
        /// Only computers after this one in the order of ids: where an earlier list ended.
        #[arg(long, value_name = "MACHINE", conflicts_with = "machine")]
        after: Option<MachineId>,
        /// About how many to show.
        #[arg(long, value_name = "N", default_value_t = 100, value_parser = clap::value_parser!(u32).range(1..=1_000))]
        limit: u32,
        #[command(flatten)]
        state: ConsistencyArgs,
    },
    /// Reject a requested exemption.
    Reject(ExemptionArgs),
    /// Request an exemption of a computer; an officer decides.
    Request {
        /// The computer.
        #[arg(value_name = "MACHINE", value_parser = MachineId::called)]
        machine: MachineId,
        /// Why the computer need not comply.
        #[arg(long, value_name = "TEXT")]
        reason: String,
        /// The end, RFC 3339 or a day (UTC); by default there is none.
        #[arg(long, value_name = "TIME", value_parser = time)]
        until: Option<Timestamp>,
    },
    /// End an approved exemption.
    Revoke(ExemptionArgs),
}

#[derive(Debug, Args)]
pub(in crate::cli) struct ExemptionArgs {
    /// The computer.
    #[arg(value_name = "MACHINE", value_parser = MachineId::called)]
    machine: MachineId,
    /// The id of the exemption, as `compliance exempt list` shows it. By default the computer's current one,
    /// even if it was requested after you looked: the result says who asked for it and why.
    #[arg(value_name = "EXEMPTION")]
    exemption: Option<Uuid>,
}

impl ExemptCommand {
    pub(super) async fn run(self, global: &Global, printer: Printer) -> Result<(), Failure> {
        let client = global.client()?;
        match self {
            Self::Grant { which, until, for_good } => {
                let requested = which.find(&client, "requested").await?;
                let until = match (until, for_good) {
                    (Some(until), _) => Some(until),
                    (None, true) => None,
                    (None, false) => requested.until_ms.map(Timestamp),
                };
                decide(&client, &requested, &which.machine, ExemptionDecision::Grant(until), printer).await
            }
            Self::Reject(which) => {
                let requested = which.find(&client, "requested").await?;
                decide(&client, &requested, &which.machine, ExemptionDecision::Reject, printer).await
            }
            Self::Revoke(which) => {
                let granted = which.find(&client, "granted").await?;
                decide(&client, &granted, &which.machine, ExemptionDecision::Revoke, printer).await
            }
            Self::Request { machine, reason, until } => {
                let exemption = client.request_exemption(&machine, &reason, until).await?;
                let until = until.map(|until| until.to_string());
                let document = json!({ "machine": machine, "exemption": exemption, "until": until });
                printer.result(&document, || format!("an officer decides: request {exemption} of {machine}"))
            }
            Self::List { waiting, revoked, machine, after, limit, state } => {
                let request = proto::ListExemptionsRequest {
                    waiting,
                    after: after.map(String::from).unwrap_or_default(),
                    limit,
                    consistency: state.consistency.into(),
                    machine: machine.map(String::from).unwrap_or_default(),
                    revoked,
                };
                let listed = client.exemptions(&request).await?;
                printer.result(&listed, || text_of(&listed))
            }
        }
    }
}

impl ExemptionArgs {
    /// The exemption of the machine in this state, and with the given id if there is one.
    async fn find(&self, client: &Client, state: &str) -> Result<proto::Exemption, Failure> {
        let request = proto::ListExemptionsRequest {
            machine: self.machine.to_string(),
            consistency: proto::Consistency::Quorum.into(),
            ..Default::default()
        };
        let named = self.exemption.map(|id| id.to_string());
        let is_meant = |found: &proto::Exemption| {
            found.state == state && named.as_ref().is_none_or(|named| found.exemption == *named)
        };
        let found = client.exemptions(&request).await?.exemptions.into_iter().find(is_meant);
        found.ok_or_else(|| {
            let which = named.map(|named| format!(" {named}")).unwrap_or_default();
            let what = format!("computer {} has no exemption{which} that is {state}", self.machine);
            Failure::new(Exit::NotFound, what)
                .with_hint("it was decided, asked for anew, or has ended: see `compliance exempt list`")
        })
    }
}

async fn decide(
    client: &Client,
    exemption: &proto::Exemption,
    machine: &MachineId,
    decision: ExemptionDecision,
    printer: Printer,
) -> Result<(), Failure> {
    let id = Uuid::try_parse(&exemption.exemption)
        .map_err(|error| Failure::failed(format!("the node answered no id: {error}")))?;
    client.decide_exemption(machine, id, decision).await?;
    let (word, until) = match decision {
        ExemptionDecision::Grant(until) => ("granted", until.map(|until| until.to_string())),
        ExemptionDecision::Reject => ("rejected", None),
        ExemptionDecision::Revoke => ("revoked", None),
    };
    let document = json!({
        "machine": machine,
        "exemption": exemption.exemption,
        "decision": word,
        "until": until,
        "asked_by": exemption.asked_by,
        "reason": exemption.reason,
    });
    printer.result(&document, || {
        let end = match (decision, &until) {
            (ExemptionDecision::Grant(_), Some(until)) => format!(", until {until}"),
            (ExemptionDecision::Grant(_), None) => ", for good".to_owned(),
            _ => String::new(),
        };
        let about = facts(&[
            ("exemption", exemption.exemption.clone()),
            ("asked by", exemption.asked_by.clone()),
            ("reason", exemption.reason.clone()),
        ]);
        format!("the exemption of {machine} is {word}{end}\n\n{about}")
    })
}

fn text_of(listed: &proto::ListExemptionsResponse) -> String {
    let mut parts: Vec<String> = Vec::new();
    for of in &listed.exemptions {
        let until = of.until_ms.map_or_else(|| "for good".to_owned(), |until| Timestamp(until).to_string());
        let mut lines = vec![
            ("machine", of.machine.clone()),
            ("state", of.state.clone()),
            ("exemption", of.exemption.clone()),
            ("reason", of.reason.clone()),
            ("until", until),
            ("asked", format!("{} by {}", Timestamp(of.asked_at_ms), of.asked_by)),
        ];
        if let Some(at) = of.decided_at_ms {
            lines.push(("decided", format!("{} by {}", Timestamp(at), of.decided_by)));
        }
        parts.push(facts(&lines));
    }
    if parts.is_empty() {
        parts.push("no exemptions".to_owned());
    }
    if !listed.next.is_empty() {
        parts.push(format!("there are more: go on with --after {}", listed.next));
    }
    parts.push(freshness(listed.freshness.as_ref()));
    parts.join("\n\n")
}
