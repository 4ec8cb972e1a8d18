//! The commands of a Windows device. Its settings are in the registry, and its profile has a fixed place.

use std::io;
use std::path::PathBuf;
use std::time::Duration;

use clap::{Args, Subcommand};
use serde_json::json;
use strongroom_agent::bitlocker::{self, Order};
use strongroom_agent::windows::{self, Access, Installation};
use strongroom_agent::{AgentErrorKind, RoundOutcome};
use strongroom_values::ids::MachineId;

use super::{finish, status};
use crate::output::{OutputFormat, line, wrapped};
use crate::{Exit, Failure, Global, Printer};

/// Windows starts the dialog only at a sign-in.
const SIGNED_IN_USER: &str = "a user who is already signed in sees the agent's prompts after the next \
    sign-in, or after running `strongroom agent dialog`";

#[derive(Debug, Args)]
pub(crate) struct AgentCommand {
    #[command(subcommand)]
    action: AgentAction,
}

#[derive(Debug, Subcommand)]
enum AgentAction {
    /// Encrypt a drive or resume its protection, once its recovery password is escrowed.
    Encrypt {
        /// The drive letter, such as C:
        drive: String,
        /// Cancel an encryption that has not started yet.
        #[arg(long)]
        cancel: bool,
    },
    /// Enrol this computer now. If no node answers, the service keeps the key and enrols later.
    Enrol {
        /// The enrolment key file from `enrolment create`. By default, the agent enrols as its settings
        /// specify.
        #[arg(long, value_name = "FILE")]
        key_file: Option<PathBuf>,
        /// The computer name to use when enrolling with a key. The default is the computer's DNS name.
        #[arg(long, value_name = "NAME")]
        machine: Option<String>,
    },
    /// Remove the recovery passwords of other computers from a moved or copied drive.
    RemoveOtherKeys {
        /// The letter of a drive that no other computer uses.
        drive: String,
    },
    /// Rotate the recovery password now.
    Rotate {
        /// The drive letter. By default, all drives of this computer.
        drive: Option<String>,
    },
    /// Run the agent in this window: escrow and rotate keys, encrypt according to the policy, and report
    /// compliance.
    Run {
        /// Check in once now, and then exit.
        #[arg(long)]
        once: bool,
    },
    /// Test the calls to BitLocker on a scratch virtual disk, without a cluster.
    SelfTest,
    /// Show the drives of this computer and the state of their keys, without contacting a node.
    Status,
    /// Run as the service. Only Windows can start this.
    #[command(hide = true)]
    Service,
    /// Show the agent's prompts to the user. Windows starts this command at each sign-in.
    Dialog,
    /// Show the window in which a user changes the PIN.
    #[command(hide = true)]
    ChangePin,
}

impl AgentCommand {
    pub(crate) async fn run(self, global: &Global, printer: Printer) -> Result<(), Failure> {
        let installation = Installation {
            endpoints: global.given_endpoints(),
            zone: global.zone.clone(),
            timeout: Duration::from_secs(global.timeout),
            last_credentials: Default::default(),
        };
        let round = async |order| {
            windows::start_logging(printer.is_watched());
            Box::pin(bitlocker::round(&installation.configure()?, &Access, order)).await
        };
        let of_window = |error: io::Error| {
            Failure::failed(format!(
                "cannot show the agent's window: {error}. Run the command in the desktop session of a \
                 signed-in user"
            ))
        };
        match self.action {
            AgentAction::Encrypt { drive, cancel: false } => {
                finish_encryption(round(Some(Order::Encrypt(drive))).await?, printer)
            }
            AgentAction::Encrypt { drive, cancel: true } => {
                round(Some(Order::CancelEncryption(drive.clone()))).await?;
                printer.result(&json!({ "cancelled": drive }), || {
                    format!("the encryption of {drive} is cancelled")
                })
            }
            AgentAction::Enrol { key_file, machine } => {
                windows::start_logging(printer.is_watched());
                let machine = machine.as_deref().map(MachineId::called).transpose()?;
                let enrolled = Box::pin(installation.enrol(key_file.as_deref(), machine)).await;
                let machine = enrolled.map_err(|error| match error.kind {
                    AgentErrorKind::Away => Failure::from(error).with_hint(format!(
                        "the agent keeps trying, and enrols this computer as soon as it reaches a node. \
                         Note that {SIGNED_IN_USER}"
                    )),
                    _ => error.into(),
                })?;
                printer.result(&json!({ "machine": machine }), || {
                    format!("this computer is enrolled as {machine}\n{}", wrapped("note: ", SIGNED_IN_USER))
                })
            }
            AgentAction::RemoveOtherKeys { drive } => {
                finish(round(Some(Order::RemoveOtherKeys(drive))).await?, printer)
            }
            AgentAction::Rotate { drive } => {
                let outcome = round(Some(Order::Rotate(drive))).await?;
                if outcome.volumes.is_empty() && outcome.problems.is_empty() {
                    return Err(Failure::new(
                        Exit::NotFound,
                        "there is nothing to rotate, because no drive has an escrowed recovery password",
                    )
                    .with_hint("add the drive to the command, such as C:"));
                }
                finish(outcome, printer)
            }
            AgentAction::Run { once: true } => finish(round(None).await?, printer),
            AgentAction::Run { once: false } => {
                windows::start_logging(true);
                match windows::serve(&installation).await {}
            }
            AgentAction::SelfTest => self_test(printer),
            AgentAction::Status => status::print(&installation.state()?, printer),
            AgentAction::Service => Ok(windows::run_service()?),
            AgentAction::Dialog => strongroom_dialog::watch().map_err(of_window),
            AgentAction::ChangePin => strongroom_dialog::change_pin().map_err(of_window),
        }
    }
}

fn finish_encryption(outcome: RoundOutcome, printer: Printer) -> Result<(), Failure> {
    let is_away = outcome.problems.first().is_some_and(|problem| problem.kind == AgentErrorKind::Away);
    let hint = "the request is saved, and the agent service encrypts the drive when a node is reachable \
        again. To cancel, run this command with --cancel";
    finish(outcome, printer).map_err(|failure| if is_away { failure.with_hint(hint) } else { failure })
}

fn self_test(printer: Printer) -> Result<(), Failure> {
    // A failure to print must not leave the disk attached.
    windows::self_test(|text| match printer.format() {
        OutputFormat::Table => line(text).unwrap_or_default(),
        OutputFormat::Json => printer.note(text),
    })?;
    printer.result(&json!({ "passed": true }), || "the self-test has passed".to_owned())
}
