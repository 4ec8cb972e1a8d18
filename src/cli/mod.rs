//! The command line: one file per command. A command checks its input as far as that is possible without a
//! node, calls the [client](strongroom_client), and prints. It holds no domain logic.
//!
//! `host/` has the commands for the host of a node, which Windows lacks. `system/` has what else differs there.
//!
//! Every failure is a `Failure`. `failure.rs` turns it into an exit code.

mod access;
mod agent;
mod approval;
mod args;
mod audit;
mod authority;
mod cert;
mod compliance;
mod custody;
mod enrolment;
mod escrow;
mod expiry;
mod failure;
mod find;
mod global;
#[cfg_attr(windows, path = "host/absent.rs")]
mod host;
mod import;
mod input;
mod key;
mod keyring;
mod lines;
mod machine;
mod manual;
mod member;
mod notify;
mod output;
mod person;
mod policy;
mod portal;
mod profile;
mod receipt;
mod recover;
mod report;
mod rotation;
mod status;
mod steps;
#[cfg_attr(unix, path = "system/unix.rs")]
#[cfg_attr(windows, path = "system/windows.rs")]
mod system;
mod usage;
mod whole_file;

use std::ffi::OsString;
use std::process::ExitCode;

use clap::{CommandFactory, FromArgMatches, Parser, Subcommand};
use futures_util::future::LocalBoxFuture;
use strongroom_domain::mutation;

use self::failure::{Exit, Failure};
use self::global::Global;
use self::output::{OutputFormat, Printer};
use self::usage::{format_in, usage};

/// A replicated escrow for disk-encryption recovery keys.
#[derive(Debug, Parser)]
#[command(name = "strongroom", version = mutation::VERSION, long_about = LONG_ABOUT, after_long_help = EXIT_CODES)]
struct Cli {
    #[command(flatten)]
    global: Global,
    #[command(subcommand)]
    command: RootCommand,
}

const LONG_ABOUT: &str = "A replicated escrow for disk-encryption recovery keys.\n\n\
    Three to five nodes keep the recovery keys of BitLocker, LUKS and FileVault volumes, sealed and replicated; \
    any of them takes a key, and any that survives gives it back to who may have it, and leaves a record of that.";

const EXIT_CODES: &str = "Exit codes:\n  \
    0   done\n  \
    1   failed\n  \
    2   bad usage or invalid input\n  \
    3   not found\n  \
    4   denied\n  \
    5   conflicts with what is stored\n  \
    75  temporarily unavailable: no node or no quorum; try again";

#[derive(Debug, Subcommand)]
enum RootCommand {
    /// Invite people, list who has access, and revoke it.
    #[command(subcommand)]
    Access(access::AccessCommand),
    /// Keep the recovery keys of this device in escrow.
    Agent(agent::AgentCommand),
    /// List, grant and reject reveals that need a second person.
    #[command(subcommand)]
    Approval(approval::ApprovalCommand),
    /// Read, export and verify the audit trail.
    #[command(subcommand)]
    Audit(audit::AuditCommand),
    /// Change the cluster's certificate authority, or run one by hand.
    #[command(subcommand)]
    Cert(AnyCertCommand),
    /// Disk encryption of machines: reports, policy and exemptions.
    #[command(subcommand)]
    Compliance(compliance::ComplianceCommand),
    /// Print a completion script for a shell.
    Completions(manual::CompletionsCommand),
    /// Check that every node holds a key and can open it; never shows the key.
    Custody(custody::CustodyCommand),
    /// Make and revoke the keys with which devices get their certificates.
    #[command(subcommand)]
    Enrolment(enrolment::EnrolmentCommand),
    /// Escrow a recovery key; the secret comes from standard input or a file.
    Escrow(escrow::EscrowCommand),
    /// Look keys up; never shows a secret.
    Find(find::FindCommand),
    /// Import keys, machines or people from a file; verify or undo an import.
    #[command(subcommand)]
    Import(import::ImportCommand),
    /// Move, withdraw or restore a recovery key.
    #[command(subcommand)]
    Key(key::KeyCommand),
    /// Manage the data keys that seal all secrets.
    #[command(subcommand)]
    Keyring(keyring::KeyringCommand),
    /// Get a profile for the token of an invitation.
    Login(profile::LoginCommand),
    /// Show, correct, retire and purge machines, and change their users and devices.
    #[command(subcommand)]
    Machine(machine::MachineCommand),
    /// Print the manual page.
    Man,
    /// List members, and change the membership.
    #[command(subcommand)]
    Member(member::MemberCommand),
    /// Test the receivers of notifications, or forget one.
    #[command(subcommand)]
    Notify(notify::NotifyCommand),
    /// Show a person, or free the name of a leaver.
    #[command(subcommand)]
    Person(person::PersonCommand),
    /// Show or replace the reveal policy.
    #[command(subcommand)]
    Policy(policy::PolicyCommand),
    /// Print a link that signs a browser in to the portal as you.
    Portal,
    /// Verify receipts.
    #[command(subcommand)]
    Receipt(receipt::ReceiptCommand),
    /// Reveal one secret; the reveal is recorded.
    Recover(recover::RecoverCommand),
    /// Make a report.
    #[command(subcommand)]
    Report(report::ReportCommand),
    /// Show and confirm rotations: a machine owes one after a person saw its key.
    #[command(subcommand)]
    Rotation(rotation::RotationCommand),
    /// Show nodes, roles, lag, digests and the failure tolerance.
    Status,
    #[command(flatten)]
    Host(host::HostCommand),
}

#[derive(Debug, Subcommand)]
enum AnyCertCommand {
    #[command(flatten)]
    OfCluster(authority::AuthorityCommand),
    #[command(flatten)]
    ByHand(cert::CertCommand),
}

/// Runs the command in `arguments`, the program's name first. Returns the exit code.
pub fn run(arguments: impl IntoIterator<Item = OsString>) -> ExitCode {
    let arguments: Vec<OsString> = arguments.into_iter().collect();
    let parsed = command().try_get_matches_from(&arguments).and_then(|found| Cli::from_arg_matches(&found));
    let cli = match parsed {
        Ok(cli) => cli,
        Err(error) => return usage(error, format_in(&arguments)),
    };
    let printer = Printer::new(cli.global.output);
    match dispatch(cli, printer) {
        Ok(()) => ExitCode::SUCCESS,
        Err(failure) => {
            printer.failure(&failure);
            failure.exit.into()
        }
    }
}

fn dispatch(cli: Cli, printer: Printer) -> Result<(), Failure> {
    let runtime = tokio::runtime::Builder::new_multi_thread()
        .enable_all()
        .build()
        .map_err(|error| Failure::failed(format!("starting threads: {error}")))?;
    let Cli { global, command } = cli;
    // Boxed to shorten the build: see `strongroom_util::task`.
    let wait = |work: LocalBoxFuture<'_, Result<(), Failure>>| {
        let outcome = runtime.block_on(work);
        if !outcome.as_ref().is_err_and(|failure| failure.exit == Exit::Unavailable) {
            runtime.block_on(Box::pin(global.refresh_profile()));
        }
        outcome
    };
    match command {
        RootCommand::Access(access) => wait(Box::pin(access.run(&global, printer))),
        RootCommand::Agent(agent) => wait(Box::pin(agent.run(&global, printer))),
        RootCommand::Approval(approval) => wait(Box::pin(approval.run(&global, printer))),
        RootCommand::Audit(audit) => wait(Box::pin(audit.run(&global, printer))),
        RootCommand::Cert(AnyCertCommand::ByHand(cert)) => cert::run(cert, printer),
        RootCommand::Cert(AnyCertCommand::OfCluster(cert)) => wait(Box::pin(cert.run(&global, printer))),
        RootCommand::Compliance(compliance) => wait(Box::pin(compliance.run(&global, printer))),
        RootCommand::Completions(completions) => completions.run(),
        RootCommand::Custody(custody) => wait(Box::pin(custody.run(&global, printer))),
        RootCommand::Enrolment(enrolment) => wait(Box::pin(enrolment.run(&global, printer))),
        RootCommand::Escrow(escrow) => wait(Box::pin(escrow.run(&global, printer))),
        RootCommand::Find(find) => wait(Box::pin(find.run(&global, printer))),
        RootCommand::Host(host) => wait(host.run(&global, printer)),
        RootCommand::Import(import) => wait(Box::pin(import.run(&global, printer))),
        RootCommand::Keyring(keyring) => wait(Box::pin(keyring.run(&global, printer))),
        RootCommand::Key(key) => wait(Box::pin(key.run(&global, printer))),
        RootCommand::Login(login) => wait(Box::pin(login.run(&global, printer))),
        RootCommand::Machine(machine) => wait(Box::pin(machine.run(&global, printer))),
        RootCommand::Man => manual::print(),
        RootCommand::Member(member) => wait(Box::pin(member.run(&global, printer))),
        RootCommand::Notify(notify) => wait(Box::pin(notify.run(&global, printer))),
        RootCommand::Person(person) => wait(Box::pin(person.run(&global, printer))),
        RootCommand::Policy(policy) => wait(Box::pin(policy.run(&global, printer))),
        RootCommand::Portal => wait(Box::pin(portal::run(&global, printer))),
        RootCommand::Receipt(receipt) => receipt.run(&global, printer),
        RootCommand::Recover(recover) => wait(Box::pin(recover.run(&global, printer))),
        RootCommand::Report(report) => wait(Box::pin(report.run(&global, printer))),
        RootCommand::Rotation(rotation) => wait(Box::pin(rotation.run(&global, printer))),
        RootCommand::Status => wait(Box::pin(status::run(&global, printer))),
    }
}

/// The whole command line. Every command accepts the global flags, which may stand before its name. Its help
/// hides those that it does not use.
fn command() -> clap::Command {
    let mut command = in_order(Cli::command());
    // Adds the global flags to the commands.
    command.build();
    command.mut_subcommands(|subcommand| match subcommand.get_name() {
        "cert" => subcommand.mut_subcommands(|command| match command.get_name() {
            "rotate" | "status" => command,
            _ => offline(command),
        }),
        "completions" | "demo" | "dev" | "health" | "init" | "install" | "join" | "man" | "receipt"
        | "recover-cluster" | "server" | "setup" | "uninstall" => offline(subcommand),
        "compliance" => subcommand.mut_subcommand("schema", offline),
        "backup" => subcommand.mut_subcommands(|command| match command.get_name() {
            "hook" | "restore" | "show" | "verify" => offline(command),
            _ => command,
        }),
        "keyring" if cfg!(unix) => subcommand.mut_subcommand("open", offline),
        _ => subcommand,
    })
}

/// Sorts the commands of a node's host in among the others, by their first three letters.
fn in_order(command: clap::Command) -> clap::Command {
    let mut names: Vec<String> = command.get_subcommands().map(|one| one.get_name().to_owned()).collect();
    names.sort_by(|one, other| one.bytes().take(3).cmp(other.bytes().take(3)));
    // `mut_subcommand` also moves a command to the end, which orders the manual page and the completions.
    let places = names.iter().enumerate();
    places
        .fold(command, |command, (place, name)| command.mut_subcommand(name, |one| one.display_order(place)))
}

/// A command that takes no endpoints.
fn offline(command: clap::Command) -> clap::Command {
    let has_profile = matches!(command.get_name(), "setup" | "verify");
    let waits = matches!(command.get_name(), "hook" | "join" | "setup");
    let prints_text_only = matches!(command.get_name(), "completions" | "dev" | "man" | "schema");
    command
        .mut_args(|argument| match argument.get_id().as_str() {
            "endpoints" | "zone" => argument.hide(true),
            "timeout" if !waits => argument.hide(true),
            "profile" if !has_profile => argument.hide(true),
            "output" if prints_text_only => argument.hide(true),
            _ => argument,
        })
        .mut_subcommands(offline)
}

#[cfg(test)]
mod tests;
