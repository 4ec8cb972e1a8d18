//! `strongroom machine`: the users, devices and names of a machine, and the end of its life.

mod all;
pub(super) mod list;
mod many;
pub(super) mod text;

use crate::terminal;
use clap::Subcommand;
use clap::builder::NonEmptyStringValueParser;
use serde_json::json;
use strongroom_client::Client;
use strongroom_domain::keys::prefix::KeyIdPrefix;
use strongroom_lists::computer_list::TargetColumn;
use strongroom_protocol::proto::{AssignmentFacts, ChangeMachineRequest, Departure, UnassignedMachine};
use strongroom_values::ids::MachineId;

use self::all::ListArgs;
use self::many::Machines;
use self::text::{day, encrypted_then, print};
use super::output::{cell, table, term};
use super::user::UserArgument;
use super::{Failure, Global, Printer};

#[derive(Debug, Subcommand)]
pub(super) enum MachineCommand {
    /// Accept or reject an unverified device: an agent that has not proved which computer it runs on.
    #[command(subcommand)]
    Device(DeviceCommand),
    /// List the users whom somebody else has replaced, or who cannot get every current key of their computer.
    Lapsed,
    /// List the active computers with their compliance status, model and problems.
    ///
    /// You can pass the output of --output json to any command that has --from.
    List(ListArgs),
    /// List the computers that are retired or lost.
    Departed,
    /// Mark computers as lost or stolen.
    ///
    /// Their keys are no longer available in self-service, and revealing one requires approval.
    Lost {
        #[command(flatten)]
        machines: Machines,
        /// The reason, which the audit trail records.
        #[arg(long, value_name = "TEXT")]
        reason: Option<String>,
        /// The date or time of the loss. The default is now.
        #[arg(long, value_name = "DAY")]
        on: Option<String>,
    },
    /// Merge two records of the same computer. The keys, users and reports of both are kept.
    #[command(visible_alias = "join")]
    Merge {
        #[command(flatten)]
        machine: OneMachine,
        /// The record to keep.
        #[arg(long, value_name = "MACHINE", value_parser = MachineId::called)]
        into: MachineId,
    },
    /// Permanently delete retired computers and their keys. A second person must approve.
    ///
    /// Either a second officer runs the same command, or they run `approval grant` and you repeat the
    /// command.
    Purge {
        #[command(flatten)]
        machines: Machines,
        /// Also purge a computer whose keys may be those of two computers with the same name. Check its keys first.
        #[arg(long)]
        all_keys: bool,
    },
    /// Put retired or lost computers back into service. Their users must sign in or be assigned again.
    Reactivate(Machines),
    /// Rename a computer.
    Rename {
        #[command(flatten)]
        machine: OneMachine,
        /// The new name.
        #[arg(value_parser = MachineId::called)]
        name: MachineId,
        /// If several computers have the current name, choose the one that has it as its ID.
        #[arg(long)]
        exact: bool,
    },
    /// Retire computers. They are excluded from reports and their users are unassigned, but their keys are
    /// kept.
    Retire {
        #[command(flatten)]
        machines: Machines,
        /// The reason, which the audit trail records.
        #[arg(long, value_name = "TEXT")]
        reason: Option<String>,
    },
    /// Have computers rotate their recovery keys at their next check-in. No key is revealed.
    Rotate(Machines),
    /// Release a computer's name, so that another device can enrol with it.
    ///
    /// The devices that enrolled with this name are revoked and removed. The computer's former names are
    /// released too.
    Release {
        /// The name to release.
        #[arg(value_parser = MachineId::called)]
        machine: MachineId,
    },
    /// Show the names, devices, users and keys of a computer.
    Show {
        /// The computer's name or serial number.
        #[arg(value_parser = MachineId::called)]
        machine: MachineId,
    },
    /// List the active computers whose current key is not available to any user.
    ///
    /// Assign users with `machine user add`. Its option --from accepts the output of this command with
    /// --output json.
    Unassigned {
        /// List only the computers for which imports propose one user. `machine user add --from` confirms those users.
        #[arg(long)]
        proposed: bool,
    },
    /// Assign a user to a computer, or remove one.
    #[command(subcommand)]
    User(UserCommand),
}

#[derive(Debug, clap::Args)]
pub(super) struct OneMachine {
    /// The computer's name or serial number.
    #[arg(value_parser = MachineId::called)]
    machine: MachineId,
    /// Show the result without changing anything.
    #[arg(long)]
    dry_run: bool,
}

#[derive(Debug, Subcommand)]
pub(super) enum DeviceCommand {
    /// Trust the device. Its reports then count for the computer.
    Accept(DeviceArgs),
    /// Unassign the users that the device has reported, and revoke its enrolment if it has one. Its keys stay
    /// in escrow.
    Reject(DeviceArgs),
}

#[derive(Debug, clap::Args)]
pub(super) struct DeviceArgs {
    #[command(flatten)]
    machines: Machines,
    /// The ID of the device, as `machine show` lists it. You can leave it out if the computer has only one
    /// unverified device.
    ///
    /// With --from, each row may have the ID after its computer, or in a column `device`.
    #[arg(value_parser = NonEmptyStringValueParser::new())]
    device: Option<String>,
}

#[derive(Debug, Subcommand)]
pub(super) enum UserCommand {
    /// Assign a user to a computer.
    ///
    /// The user gets the newest key of each drive, and the keys that its agent rotates to. That ends when an officer removes
    /// the user, somebody else uses the computer on three days, or the computer is reinstalled.
    ///
    /// If the newest key may be that of another computer with the same name, the command asks for --key-id.
    #[command(visible_alias = "assign")]
    Add {
        #[command(flatten)]
        args: UserArgs,
        /// Give the user this key instead of the newest ones: its ID, or at least the first 8 digits.
        #[arg(long, value_name = "KEY_ID", conflicts_with = "from")]
        key_id: Option<KeyIdPrefix>,
    },
    /// Unassign a user from a computer, and have the computer rotate its keys.
    #[command(visible_alias = "unassign")]
    Remove(UserArgs),
    /// After a restore, give all users their keys again, without waiting for them to sign in.
    ///
    /// This also brings back access that ended after the backup was made. First repeat the removals, losses and
    /// retirements since then, or run `strongroom salvage` on a newer disk.
    Resume {
        /// Do not ask for confirmation.
        #[arg(long)]
        yes: bool,
    },
}

#[derive(Debug, clap::Args)]
pub(super) struct UserArgs {
    #[command(flatten)]
    machines: Machines,
    /// The user, as 'DOMAIN\NAME' or NAME@DOMAIN. You can leave out the domain if only one known user has the
    /// name.
    ///
    /// With --from, each row has the user, including the domain, after its computer or in a column `user`.
    #[arg(required_unless_present_any = ["from", "user_of_all"])]
    user: Option<UserArgument>,
    /// Use this user for all computers in --from, and ignore any users in the file.
    #[arg(long = "user", value_name = "USER", conflicts_with = "user")]
    user_of_all: Option<UserArgument>,
}

impl MachineCommand {
    pub(super) async fn run(self, global: &Global, printer: Printer) -> Result<(), Failure> {
        let client = global.client()?;
        let named = |OneMachine { machine, dry_run }, exact| Machines::one(machine, dry_run, exact);
        let column = match &self {
            Self::Device(_) => Some(TargetColumn::Device),
            Self::User(UserCommand::Add { args, .. } | UserCommand::Remove(args))
                if args.user_of_all.is_none() =>
            {
                Some(TargetColumn::User)
            }
            _ => None,
        };
        let (mut key_id, all_keys) = (String::new(), matches!(self, Self::Purge { all_keys: true, .. }));
        let (machines, change, target, reason) = match self {
            Self::Departed => return departed(&client, printer).await,
            Self::Lapsed => return lapsed(&client, printer).await,
            Self::Unassigned { proposed } => return unassigned(&client, proposed, printer).await,
            Self::User(UserCommand::Resume { yes }) => return resume(&client, yes, printer).await,
            Self::List(args) => return args.run(&client, printer).await,
            Self::Show { machine } => {
                return print(&client.show_machine(machine.as_str()).await?, false, printer);
            }
            Self::Device(DeviceCommand::Accept(args)) => (args.machines, "accept-device", args.device, None),
            Self::Device(DeviceCommand::Reject(args)) => (args.machines, "reject-device", args.device, None),
            Self::Lost { machines, reason, on } => (machines, "lost", on, reason),
            Self::Merge { machine, into } => (named(machine, true), "merge", Some(into.into()), None),
            Self::Purge { machines, .. } => (machines, "purge", None, None),
            Self::Reactivate(machines) => (machines, "reactivate", None, None),
            Self::Release { machine } => (Machines::one(machine, false, true), "release", None, None),
            Self::Rename { machine, name, exact } => {
                (named(machine, exact), "rename", Some(name.into()), None)
            }
            Self::Retire { machines, reason } => (machines, "retire", None, reason),
            Self::Rotate(machines) => (machines, "rotate", None, None),
            Self::User(UserCommand::Add { args, key_id: key }) => {
                key_id.extend(key.map(|key| key.digits().to_owned()));
                let user = args.named_user(&client, printer).await?;
                (args.machines, "add-user", user, None)
            }
            Self::User(UserCommand::Remove(args)) => {
                let user = args.named_user(&client, printer).await?;
                (args.machines, "remove-user", user, None)
            }
        };
        let (change, target, reason) =
            (change.to_owned(), target.unwrap_or_default(), reason.unwrap_or_default());
        let request = ChangeMachineRequest { change, target, reason, key_id, all_keys, ..Default::default() };
        machines.change(&client, request, column, printer).await
    }
}

impl UserArgs {
    /// The user on the command line, with the domain. `None` if each row of a file has its own.
    async fn named_user(&self, client: &Client, printer: Printer) -> Result<Option<String>, Failure> {
        let Some(user) = self.user.as_ref().or(self.user_of_all.as_ref()) else { return Ok(None) };
        Ok(Some(user.clone().resolve_person(client, printer).await?.into()))
    }
}

async fn resume(client: &Client, is_confirmed: bool, printer: Printer) -> Result<(), Failure> {
    terminal::require_yes(
        is_confirmed,
        "Users whose access ended after the backup was made will get their keys again. Resume all?",
        "this also brings back access that ended after the backup was made, and was not confirmed",
    )?;
    let were_suspended = client.resume_ties().await?;
    printer.result(&json!({ "were_suspended": were_suspended }), || {
        String::from(if were_suspended {
            "all users get their keys again"
        } else {
            "no restore has suspended the access of users"
        })
    })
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
    machines.sort_by(|one, other| one.machine.cmp(&other.machine));
    let row = |own: &Departure| {
        let purge = if own.purge_asked_by.is_empty() {
            cell(own.purge_at_ms.map(day))
        } else {
            "requested".to_owned()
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
            &["MACHINE", "RETIRED", "LOST", "ENCRYPTED WHEN LOST", "PURGE FROM"],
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
    assignments.sort_by(|one, other| one.machine.cmp(&other.machine));
    let row = |own: &AssignmentFacts| {
        let why = if own.end_cause.is_empty() { "missing a key" } else { term(&own.end_cause) };
        vec![own.machine.clone(), own.user.clone(), day(own.last_seen_at_ms), why.to_owned()]
    };
    printer.result(&json!({ "assignments": assignments }), || match assignments.as_slice() {
        [] => "every user can get the keys of their computers".to_owned(),
        all => table(&["MACHINE", "USER", "LAST SEEN", "WHY"], &[], all.iter().map(row).collect()),
    })
}

async fn unassigned(client: &Client, only_proposed: bool, printer: Printer) -> Result<(), Failure> {
    let (mut machines, mut after) = (Vec::new(), String::new());
    loop {
        let page = client.unassigned(&after).await?;
        machines.extend(page.machines.into_iter().filter(|own| !only_proposed || !own.user.is_empty()));
        after = page.next;
        if after.is_empty() {
            break;
        }
    }
    machines.sort_by(|one, other| one.machine.cmp(&other.machine));
    let row = |own: &UnassignedMachine| {
        let [name, serial, last, proposed] = [&own.name, &own.serial, &own.last_user, &own.user]
            .map(|text| cell(Some(text).filter(|text| !text.is_empty())));
        vec![own.machine.clone(), name, serial, last, proposed, own.problem.clone(), own.cause.clone()]
    };
    printer.result(&json!({ "machines": machines }), || match machines.as_slice() {
        [] if only_proposed => "no proposal is waiting".to_owned(),
        [] => "every current key of an active computer is available to a user".to_owned(),
        all => format!(
            "{}\n\nAssign a user with `strongroom machine user add MACHINE USER`, or many with --from FILE.\n\
             For any other problem, `strongroom machine show MACHINE` gives the next step.",
            table(
                &["MACHINE", "NAME", "SERIAL", "LAST USER", "PROPOSED", "PROBLEM", "CAUSE"],
                &[],
                all.iter().map(row).collect()
            )
        ),
    })
}
