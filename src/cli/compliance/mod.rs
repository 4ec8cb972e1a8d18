//! `strongroom compliance`: compliance of machines, its policy, and exemptions from it.

mod exempt;
mod policy;
mod put;

use clap::Subcommand;
use serde_json::{Value, json};
use strongroom_domain::computers::reported::DeviceError;
use strongroom_domain::computers::reported::facts::SCHEMA;
use strongroom_protocol::proto;
use strongroom_values::ids::{MachineId, Timestamp};

use super::args::{ReadArgs, time};
use super::output::{facts, freshness, line, minute, wrapped};
use super::report::computer::computer_text;
use super::report::render::object;
use super::{Failure, Global, Printer};

#[derive(Debug, Subcommand)]
pub(super) enum ComplianceCommand {
    /// Request, approve, deny and list exemptions from the compliance policy.
    #[command(subcommand, visible_alias = "exemption")]
    Exempt(exempt::ExemptCommand),
    /// Show a computer's latest report, and whether the computer is compliant.
    Get {
        /// The computer.
        #[arg(value_name = "MACHINE", value_parser = MachineId::called)]
        machine: MachineId,
        /// Show the compliance status at this time, such as 2030-01-31 (UTC) or 2030-01-31T12:00:00Z. The
        /// report itself is always the latest one.
        #[arg(long, value_name = "TIME", value_parser = time)]
        as_of: Option<Timestamp>,
        #[command(flatten)]
        read: ReadArgs,
    },
    /// Show or replace the compliance policy.
    #[command(subcommand)]
    Policy(policy::CompliancePolicyCommand),
    /// Upload compliance reports for one or more computers.
    Put(put::PutCommand),
    /// Print the JSON Schema of the reports that `compliance put` accepts.
    Schema,
}

impl ComplianceCommand {
    pub(super) async fn run(self, global: &Global, printer: Printer) -> Result<(), Failure> {
        match self {
            Self::Exempt(exempt) => exempt.run(global, printer).await,
            Self::Get { machine, as_of, read } => {
                let request = proto::GetComplianceRequest {
                    machine: machine.into(),
                    consistency: read.consistency(),
                    min_index: read.min_index,
                    as_of_ms: as_of.map(|at| at.0),
                };
                let known = global.client()?.compliance(&request).await?;
                printer.result(&json_of(&known)?, || {
                    let mut parts = vec![computer_text(&known.columns, &known.rows)];
                    parts.extend(known.agent.iter().flat_map(agent_text));
                    parts.push(freshness(known.freshness.as_ref()));
                    parts.join("\n\n")
                })
            }
            Self::Policy(policy) => policy.run(global, printer).await,
            Self::Put(put) => put.run(global, printer).await,
            Self::Schema => line(SCHEMA.trim_end()),
        }
    }
}

/// The readiness of the machine, the errors of its agent, and what that would do. Empty parts are left out.
fn agent_text(agent: &proto::AgentFacts) -> Vec<String> {
    let mut readiness = vec![
        ("TPM", agent.tpm.clone()),
        ("Secure Boot binding", agent.secure_boot_binding.clone()),
        ("hardware test", agent.hardware_test.clone()),
        ("last agent change", agent.changed_at_ms.map(minute).unwrap_or_default()),
    ];
    readiness.retain(|(_, value)| !value.is_empty());
    let error = |error: &proto::AgentFault| {
        wrapped(&format!("error {}: ", DeviceError::code_text(error.code)), &error.text)
    };
    let errors: Vec<_> = agent.errors.iter().map(error).collect();
    let steps: Vec<_> = agent.would_do.iter().map(|step| wrapped("would do: ", step)).collect();
    [facts(&readiness), errors.join("\n"), steps.join("\n")]
        .into_iter()
        .filter(|part| !part.is_empty())
        .collect()
}

fn json_of(known: &proto::GetComplianceResponse) -> Result<Value, Failure> {
    let document: Option<Value> = match known.document.as_str() {
        "" => None,
        document => Some(serde_json::from_str(document).map_err(|error| {
            Failure::failed(format!(
                "the node sent an unreadable compliance report: {error}. Check that this program and the \
                 nodes run the same version"
            ))
        })?),
    };
    let at = |ms: Option<u64>| ms.map(|ms| Timestamp(ms).to_string());
    let machine = known.rows.first().map(|row| object(&known.columns, row, Some(true)));
    // A machine that reported no volumes has one row without a drive.
    let volumes = known.rows.iter().map(|row| object(&known.columns, row, Some(false)));
    let volumes: Vec<Value> = volumes.filter(|volume| volume["drive"] != "").collect();
    Ok(json!({
        "document": document,
        "at": at(known.at_ms),
        "state_since": at(known.state_since_ms),
        "clock_ahead": known.clock_ahead,
        "compliance": machine,
        "volumes": volumes,
        "agent": known.agent,
        "freshness": known.freshness,
    }))
}
