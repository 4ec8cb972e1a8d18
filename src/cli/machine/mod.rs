//! `strongroom machine`: the users, devices and names of a machine, and the end of its life.

mod all;
pub(super) mod list;
mod many;
pub(super) mod text;

use clap::Subcommand;
use clap::builder::NonEmptyStringValueParser;
use serde_json::json;
use strongroom_client::Client;
use strongroom_domain::values::ids::{MachineId, UserName};
use strongroom_protocol::proto::computer_list::TargetColumn;
use strongroom_protocol::proto::latest::{
    AssignmentFacts, ChangeMachineRequest, Departure, UnassignedMachine,
};

use self::all::ListArgs;
use self::many::Machines;
use self::text::{day, encrypted_then, print};
use super::output::{cell, table};
use super::{Failure, Global, Printer};

#[derive(Debug, Subcommand)]
pub(super) enum MachineCommand {
    /// Accept or reject a device that chose its own name.
    #[command(subcommand)]
    Device(DeviceCommand),
    /// List the users who have lapsed, or who do not get every current key of their computer.
    Lapsed,
    /// List the computers in use, each with its status, its model and its problems.
    ///
    /// With --output json, the list is input for the commands that take --from.
    List(ListArgs),
    /// List the computers that are retired or lost.
    Departed,
    /// Mark computers as lost or stolen.
    ///
    /// Self-service closes for them, and a reveal of their keys needs a second person.
    Lost {
        #[command(flatten)]
        machines: Machines,
        /// Why; recorded in the audit trail.
        #[arg(long, value_name = "TEXT")]
        reason: Option<String>,
        /// The day or the time of the loss; by default now.
        #[arg(long, value_name = "DAY")]
        on: Option<String>,
    },
    /// Join two records of one computer. The keys, users and reports of both stay.
    Merge {
        #[command(flatten)]
        machine: OneMachine,
        /// The computer that remains.
        #[arg(long, value_name = "MACHINE", value_parser = MachineId::called)]
        into: MachineId,
    },
    /// Delete retired computers with their keys. It takes two people.
    ///
    /// A second officer runs the same command. Or they run `approval grant`, and you repeat the command.
    Purge(Machines),
    /// Put retired or lost computers back into service.
    Reactivate(Machines),
    /// Give a computer another name.
    Rename {
        #[command(flatten)]
        machine: OneMachine,
        /// The new name.
        #[arg(value_parser = MachineId::called)]
        name: MachineId,
        /// If several computers have the present name, rename the one whose ID it is.
        #[arg(long)]
        exact: bool,
    },
    /// Retire computers: leave them out of reports, and end their assignments. Their keys stay.
    Retire {
        #[command(flatten)]
        machines: Machines,
        /// Why; recorded in the audit trail.
        #[arg(long, value_name = "TEXT")]
        reason: Option<String>,
    },
    /// Ask computers to replace their recovery keys, without revealing the old ones.
    Rotate(Machines),
    /// Free a computer's name for another device.
    ///
    /// It revokes and forgets the devices that have enrolled under the name, and frees the computer's former names.
    Release {
        /// The name.
        #[arg(value_parser = MachineId::called)]
        machine: MachineId,
    },
    /// Show the names, devices, assignments and keys of a computer.
    Show {
        /// Any name of the computer, or its serial number.
        #[arg(value_parser = MachineId::called)]
        machine: MachineId,
    },
    /// List the computers in use whose current key goes to nobody.
    ///
    /// Give them their users with `machine user add`. With --output json, the list is input for its --from.
    Unassigned,
    /// Assign a user to a computer, or remove one.
    #[command(subcommand)]
    User(UserCommand),
}

#[derive(Debug, clap::Args)]
pub(super) struct OneMachine {
    /// Any name of the computer, or its serial number.
    #[arg(value_parser = MachineId::called)]
    machine: MachineId,
    /// Show the result, and change nothing.
    #[arg(long)]
    dry_run: bool,
}

#[derive(Debug, Subcommand)]
pub(super) enum DeviceCommand {
    /// Trust the device: its users get all keys of the computer.
    Accept(DeviceArgs),
    /// End the assignments that the device made, and revoke it if it is enrolled. Its keys stay in escrow.
    Reject(DeviceArgs),
}

#[derive(Debug, clap::Args)]
pub(super) struct DeviceArgs {
    #[command(flatten)]
    machines: Machines,
    /// The id of the device, as `machine show` lists it; by default the computer's only unproved device.
    ///
    /// With --from, a row may have the id after its computer, or in a column `device`.
    #[arg(value_parser = NonEmptyStringValueParser::new())]
    device: Option<String>,
}

#[derive(Debug, Subcommand)]
pub(super) enum UserCommand {
    /// Assign a user. The assignment does not lapse.
    Add(UserArgs),
    /// End all assignments of a user, and ask the computer for new keys.
    Remove(UserArgs),
}

#[derive(Debug, clap::Args)]
pub(super) struct UserArgs {
    #[command(flatten)]
    machines: Machines,
    /// DOMAIN\NAME or NAME@DOMAIN.
    ///
    /// With --from, each row has the user after its computer, or in a column `user`.
    #[arg(required_unless_present_any = ["from", "user_of_all"])]
    user: Option<UserName>,
    /// The one user for all computers of --from. Users in the file are then ignored.
    #[arg(long = "user", value_name = "USER", conflicts_with = "user")]
    user_of_all: Option<UserName>,
}

impl MachineCommand {
    pub(super) async fn run(self, global: &Global, printer: Printer) -> Result<(), Failure> {
        let client = global.client()?;
        let named = |OneMachine { machine, dry_run }, exact| Machines::one(machine, dry_run, exact);
        let column = match &self {
            Self::Device(_) => Some(TargetColumn::Device),
            Self::User(UserCommand::Add(args) | UserCommand::Remove(args)) if args.user_of_all.is_none() => {
                Some(TargetColumn::User)
            }
            _ => None,
        };
        let (machines, change, target, reason) = match self {
            Self::Departed => return departed(&client, printer).await,
            Self::Lapsed => return lapsed(&client, printer).await,
            Self::Unassigned => return unassigned(&client, printer).await,
            Self::List(args) => return args.run(&client, printer).await,
            Self::Show { machine } => {
                return print(&client.show_machine_with_reasons(machine.as_str()).await?, false, printer);
            }
            Self::Device(DeviceCommand::Accept(args)) => (args.machines, "accept-device", args.device, None),
            Self::Device(DeviceCommand::Reject(args)) => (args.machines, "reject-device", args.device, None),
            Self::Lost { machines, reason, on } => (machines, "lost", on, reason),
            Self::Merge { machine, into } => (named(machine, true), "merge", Some(into.into()), None),
            Self::Purge(machines) => (machines, "purge", None, None),
            Self::Reactivate(machines) => (machines, "reactivate", None, None),
            Self::Release { machine } => (Machines::one(machine, false, true), "release", None, None),
            Self::Rename { machine, name, exact } => {
                (named(machine, exact), "rename", Some(name.into()), None)
            }
            Self::Retire { machines, reason } => (machines, "retire", None, reason),
            Self::Rotate(machines) => (machines, "rotate", None, None),
            Self::User(UserCommand::Add(args)) => {
                (args.machines, "add-user", args.user.or(args.user_of_all).map(String::from), None)
            }
            Self::User(UserCommand::Remove(args)) => {
                (args.machines, "remove-user", args.user.or(args.user_of_all).map(String::from), None)
            }
        };
        let (change, target, reason) =
            (change.to_owned(), target.unwrap_or_default(), reason.unwrap_or_default());
        let request = ChangeMachineRequest { change, target, reason, ..Default::default() };
        machines.change(&client, request, column, printer).await
    }
}

async fn departed(client: &Client, printer: Printer) -> Result<(), Failure> {
    let (mut machines, mut after) = (Vec::new(), String::new());
    loop {
        let page = client.departures(&after).await?;
        machines.extend(page.machines);
        after = page.next;
        if after.is_empty() {
            break;
        }
    }
    let row = |own: &Departure| {
        let purge = if own.purge_asked_by.is_empty() {
            cell(own.purge_at_ms.map(day))
        } else {
            "asked for".to_owned()
        };
        let encrypted =
            encrypted_then(own).split([',', ':']).next().map(str::to_owned).filter(|word| !word.is_empty());
        vec![
            own.machine.clone(),
            cell(own.retired_at_ms.map(day)),
            cell(own.lost_at_ms.map(day)),
            cell(encrypted),
            purge,
        ]
    };
    printer.result(&json!({ "machines": machines }), || match machines.as_slice() {
        [] => "no computer is retired or lost".to_owned(),
        all => table(
            &["MACHINE", "RETIRED", "LOST", "ENCRYPTED THEN", "PURGE FROM"],
            &[],
            all.iter().map(row).collect(),
        ),
    })
}

async fn lapsed(client: &Client, printer: Printer) -> Result<(), Failure> {
    let (mut assignments, mut after) = (Vec::new(), String::new());
    loop {
        let page = client.lapsed(&after).await?;
        assignments.extend(page.assignments);
        after = page.next;
        if after.is_empty() {
            break;
        }
    }
    let row = |own: &AssignmentFacts| {
        let why = if own.end_cause.is_empty() { "lacks a key" } else { &own.end_cause };
        vec![own.machine.clone(), own.user.clone(), day(own.last_seen_at_ms), why.to_owned()]
    };
    printer.result(&json!({ "assignments": assignments }), || match assignments.as_slice() {
        [] => "every user gets the keys of their computers".to_owned(),
        all => table(&["MACHINE", "USER", "LAST SEEN", "WHY"], &[], all.iter().map(row).collect()),
    })
}

async fn unassigned(client: &Client, printer: Printer) -> Result<(), Failure> {
    let (mut machines, mut after) = (Vec::new(), String::new());
    loop {
        let page = client.unassigned(&after).await?;
        machines.extend(page.machines);
        after = page.next;
        if after.is_empty() {
            break;
        }
    }
    let row = |own: &UnassignedMachine| {
        let [name, serial, user] = [&own.name, &own.serial, &own.last_user]
            .map(|text| cell(Some(text).filter(|text| !text.is_empty())));
        vec![own.machine.clone(), name, serial, user, own.problem.clone(), own.cause.clone()]
    };
    printer.result(&json!({ "machines": machines }), || match machines.as_slice() {
        [] => "every current key of a computer in use goes to a user".to_owned(),
        all => format!(
            "{}\n\nAssign a user with `strongroom machine user add MACHINE USER`, or many with --from FILE.\n\
             For any other problem, `strongroom machine show MACHINE` gives the next step.",
            table(
                &["MACHINE", "NAME", "SERIAL", "LAST USER", "PROBLEM", "CAUSE"],
                &[],
                all.iter().map(row).collect()
            )
        ),
    })
}
