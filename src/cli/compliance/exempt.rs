//! `strongroom compliance exempt`: exemptions of machines from the compliance policy.

use clap::{Args, Subcommand};
use serde_json::json;
use strongroom_client::{Client, ExemptionDecision};
use strongroom_protocol::proto;
use strongroom_util::shell;
use strongroom_values::ids::{MachineId, Timestamp};
use uuid::Uuid;

use crate::args::{ConsistencyArgs, time};
use crate::output::{facts, freshness, minute, minute_of, who};
use crate::{Exit, Failure, Global, Printer};

#[derive(Debug, Subcommand)]
pub(crate) enum ExemptCommand {
    /// Approve a requested exemption.
    #[command(visible_alias = "approve")]
    Grant {
        #[command(flatten)]
        which: ExemptionArgs,
        /// When the exemption expires, such as 2030-01-31 (UTC) or 2030-01-31T12:00:00Z. The default is the
        /// requested date.
        #[arg(long, value_name = "TIME", value_parser = time)]
        until: Option<Timestamp>,
        /// Make the exemption permanent, even if the request has an expiry date.
        #[arg(long, conflicts_with = "until")]
        for_good: bool,
    },
    /// List the requested, approved, expired and denied exemptions.
    List {
        /// Only exemptions that are awaiting a decision.
        #[arg(long)]
        waiting: bool,
        /// Include revoked exemptions. They are shown as ended.
        #[arg(long, conflicts_with = "waiting")]
        revoked: bool,
        /// Only exemptions of this computer.
        #[arg(long, value_name = "MACHINE", value_parser = MachineId::called)]
        machine: Option<MachineId>,
        /// Continue an earlier list after this computer. Computers are sorted by ID.
        #[arg(long, value_name = "MACHINE", conflicts_with = "machine")]
        after: Option<MachineId>,
        /// The approximate number of exemptions to show.
        #[arg(long, value_name = "N", default_value_t = 100, value_parser = clap::value_parser!(u32).range(1..=1_000))]
        limit: u32,
        #[command(flatten)]
        state: ConsistencyArgs,
    },
    /// Deny a requested exemption.
    #[command(visible_alias = "deny")]
    Reject(ExemptionArgs),
    /// Request that a computer be exempt from the encryption policy. An officer approves or denies the
    /// request.
    Request {
        /// The computer.
        #[arg(value_name = "MACHINE", value_parser = MachineId::called)]
        machine: MachineId,
        /// Why the computer does not need to comply.
        #[arg(long, value_name = "TEXT")]
        reason: String,
        /// When the exemption should expire, such as 2030-01-31 (UTC) or 2030-01-31T12:00:00Z. By default, it
        /// is permanent.
        #[arg(long, value_name = "TIME", value_parser = time)]
        until: Option<Timestamp>,
    },
    /// Revoke an approved exemption.
    #[command(visible_alias = "end")]
    Revoke(ExemptionArgs),
}

#[derive(Debug, Args)]
pub(crate) struct ExemptionArgs {
    /// The computer.
    #[arg(value_name = "MACHINE", value_parser = MachineId::called)]
    machine: MachineId,
    /// The ID of the exemption, as `compliance exempt list` shows it. Without an ID, the command applies to
    /// the computer's current request, even if that is newer than the one you reviewed. The output shows who
    /// requested it and why.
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
                printer.result(&document, || {
                    format!("exemption {exemption} was requested for {machine}; an officer must approve it")
                })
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
            let what = format!("computer {} has no {state} exemption{which}", self.machine);
            Failure::new(Exit::NotFound, what).with_hint(
                "it may have been decided, replaced by a newer request or revoked, or it may have expired. \
                 Check with `strongroom compliance exempt list`",
            )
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
    let id = Uuid::try_parse(&exemption.exemption).map_err(|error| {
        Failure::failed(format!(
            "the node sent an invalid exemption ID: {error}. Check that this program and the nodes run the \
             same version"
        ))
    })?;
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
            (ExemptionDecision::Grant(_), Some(until)) => format!(", until {}", minute_of(until)),
            (ExemptionDecision::Grant(_), None) => ", permanently".to_owned(),
            _ => String::new(),
        };
        let about = facts(&[
            ("exemption", exemption.exemption.clone()),
            ("asked by", who(&exemption.asked_by)),
            ("reason", exemption.reason.clone()),
        ]);
        format!("the exemption of {machine} is {word}{end}\n\n{about}")
    })
}

fn text_of(listed: &proto::ListExemptionsResponse) -> String {
    let mut parts: Vec<String> = Vec::new();
    for of in &listed.exemptions {
        let until = of.until_ms.map_or_else(|| "no expiry".to_owned(), minute);
        let mut lines = vec![
            ("machine", of.machine.clone()),
            ("state", of.state.clone()),
            ("exemption", of.exemption.clone()),
            ("reason", of.reason.clone()),
            ("until", until),
            ("asked", format!("{} by {}", minute(of.asked_at_ms), who(&of.asked_by))),
        ];
        if let Some(at) = of.decided_at_ms {
            lines.push(("decided", format!("{} by {}", minute(at), who(&of.decided_by))));
        }
        parts.push(facts(&lines));
    }
    if parts.is_empty() {
        parts.push("no exemptions".to_owned());
    }
    if !listed.next.is_empty() {
        parts
            .push(format!("there are more: continue with {}", shell::command("--after {}", &[&listed.next])));
    }
    parts.push(freshness(listed.freshness.as_ref()));
    parts.join("\n\n")
}
