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
mod help;
#[cfg_attr(windows, path = "host/absent.rs")]
mod host;
mod import;
mod input;
#[cfg(unix)]
mod install;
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
mod report;
mod reveal;
mod reveal_caution;
mod reveal_many;
mod rotation;
mod status;
mod steps;
mod suggest;
#[cfg_attr(unix, path = "system/unix.rs")]
#[cfg_attr(windows, path = "system/windows.rs")]
mod system;
mod terminal;
mod usage;
mod user;
mod whole_file;

use std::ffi::OsString;
use std::process::ExitCode;

use clap::{CommandFactory, FromArgMatches, Parser, Subcommand};
use futures_util::future::LocalBoxFuture;
use strongroom_values::mutation;

use self::failure::{Exit, Failure};
use self::global::Global;
use self::output::{OutputFormat, Printer};
use self::usage::usage;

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
    Three to five nodes store the recovery keys of BitLocker, LUKS and FileVault drives. Any node accepts a key. \
    Any surviving node can reveal it to an authorised person, and the audit trail records who saw it.\n\n\
    The manual is in /usr/share/doc/strongroom on the nodes, and in the folder docs of the source code.";

const EXIT_CODES: &str = "Exit codes:\n  \
    0   success\n  \
    1   failure\n  \
    2   invalid arguments or input\n  \
    3   not found\n  \
    4   access denied, or approval is required\n  \
    5   conflict with existing data\n  \
    75  temporarily unavailable, for example without a quorum; try again";

#[derive(Debug, Subcommand)]
enum RootCommand {
    /// Invite staff, list who has access, and revoke it.
    #[command(subcommand)]
    Access(access::AccessCommand),
    /// Run or check the agent that escrows this computer's keys.
    Agent(agent::AgentCommand),
    /// List, approve and deny requests that need approval.
    #[command(subcommand)]
    Approval(approval::ApprovalCommand),
    /// Search, export and verify the audit trail.
    #[command(subcommand)]
    Audit(audit::AuditCommand),
    /// Rotate the cluster's CA, or issue certificates with your own.
    #[command(subcommand)]
    Cert(AnyCertCommand),
    /// Manage the encryption policy, exemptions and compliance reports.
    #[command(subcommand)]
    Compliance(compliance::ComplianceCommand),
    /// Print a tab completion script for a shell.
    Completions(manual::CompletionsCommand),
    /// Verify that every node has a key, without revealing it.
    Custody(custody::CustodyCommand),
    /// Manage enrolment keys and enrolled devices.
    #[command(subcommand, visible_alias = "enrollment")]
    Enrolment(enrolment::EnrolmentCommand),
    /// Escrow a recovery key from standard input or a file.
    Escrow(escrow::EscrowCommand),
    /// Search for keys and computers, without revealing a key.
    #[command(visible_alias = "search")]
    Find(find::FindCommand),
    /// Import keys, computers or users; verify or undo an import.
    #[command(subcommand)]
    Import(import::ImportCommand),
    /// Correct a key's record, or read a key from a backup or disk.
    #[command(subcommand)]
    Key(key::KeyCommand),
    /// Manage the data encryption key and disaster recovery keys.
    #[command(subcommand)]
    Keyring(keyring::KeyringCommand),
    /// Redeem an invitation, and save your credentials as a profile.
    Login(profile::LoginCommand),
    /// List, rename and retire computers, and assign their users.
    #[command(subcommand, visible_alias = "computer")]
    Machine(machine::MachineCommand),
    /// Print the manual page.
    Man,
    /// List, add, replace and remove the nodes of the cluster.
    #[command(subcommand, visible_alias = "node")]
    Member(member::MemberCommand),
    /// Test notification channels, or clear the queue of one.
    #[command(subcommand)]
    Notify(notify::NotifyCommand),
    /// Look up, offboard or erase a user, or test their sign-in.
    #[command(subcommand, visible_alias = "user")]
    Person(person::PersonCommand),
    /// Show or replace the policy on who may reveal which keys.
    #[command(subcommand)]
    Policy(policy::PolicyCommand),
    /// Print a link that signs you in to the web portal.
    Portal,
    /// Verify the signed receipt of an escrow or a reveal.
    #[command(subcommand)]
    Receipt(receipt::ReceiptCommand),
    /// Report on compliance, problems, revealed keys and migration.
    #[command(subcommand)]
    Report(report::ReportCommand),
    /// Reveal recovery keys. The audit trail records each one.
    #[command(visible_alias = "recover")]
    Reveal(reveal::RevealCommand),
    /// Check whether a key rotation is due, or confirm one.
    #[command(subcommand)]
    Rotation(rotation::RotationCommand),
    /// Show the health of the cluster, and how many nodes can fail.
    ///
    /// APPLIED is the last log entry that a node has applied, and LAG is the number of entries that it has
    /// yet to apply. DIGEST is a checksum of the node's data, so nodes with the same APPLIED must have the
    /// same DIGEST. DATA is the size of that data on disk, and BUFFER shows how full the node's write buffer
    /// is.
    Status(status::StatusCommand),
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
    let parsed = command().try_get_matches_from(&arguments);
    let (cli, path) = match parsed.and_then(|found| Ok((Cli::from_arg_matches(&found)?, path_of(&found)))) {
        Ok(parsed) => parsed,
        Err(error) => return usage(&error, &arguments),
    };
    let printer = Printer::new(cli.global.output);
    match dispatch(cli, &path, printer) {
        Ok(()) => ExitCode::SUCCESS,
        Err(failure) => {
            printer.failure(&failure);
            failure.exit.into()
        }
    }
}

/// The words of the chosen command, such as `member invite`.
fn path_of(matches: &clap::ArgMatches) -> String {
    let chosen = std::iter::successors(matches.subcommand(), |(_, matches)| matches.subcommand());
    chosen.map(|(name, _)| name).collect::<Vec<_>>().join(" ")
}

fn dispatch(cli: Cli, path: &str, printer: Printer) -> Result<(), Failure> {
    let runtime = tokio::runtime::Builder::new_multi_thread().enable_all().build().map_err(|error| {
        Failure::failed(format!(
            "cannot start worker threads: {error}. Check this computer's free memory and process limits"
        ))
    })?;
    let Cli { global, command } = cli;
    // Boxed to shorten the build: see `strongroom_util::task`.
    let wait = |work: LocalBoxFuture<'_, Result<(), Failure>>| {
        let outcome = runtime.block_on(work);
        if !outcome.as_ref().is_err_and(|failure| failure.exit == Exit::Unavailable) {
            runtime.block_on(Box::pin(global.refresh_profile()));
        }
        outcome
    };
    if matches!(command, RootCommand::Status(_)) {
        host::warn_if_sealed(printer);
    }
    if help::is_for_operators(path) {
        runtime.block_on(Box::pin(global.act_as_node_if_needed()));
    }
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
        RootCommand::Report(report) => wait(Box::pin(report.run(&global, printer))),
        RootCommand::Reveal(reveal) => wait(Box::pin(reveal.run(&global, printer))),
        RootCommand::Rotation(rotation) => wait(Box::pin(rotation.run(&global, printer))),
        RootCommand::Status(status) => wait(Box::pin(status.run(&global, printer))),
    }
}

/// The exit codes with their meanings.
fn exit_codes() -> impl Iterator<Item = (&'static str, &'static str)> {
    let rows = EXIT_CODES.lines().filter_map(|line| line.trim().split_once("  "));
    rows.map(|(code, meaning)| (code, meaning.trim()))
}

/// The whole command line. Every command accepts the global flags, which may stand before its name. Its help
/// hides those that it does not use.
fn command() -> clap::Command {
    let mut command = help::explain(Cli::command());
    // Adds the global flags to the commands.
    command.build();
    command.mut_subcommands(|subcommand| match subcommand.get_name() {
        "cert" => subcommand.mut_subcommands(|command| match command.get_name() {
            "rotate" | "status" => command,
            _ => offline(command),
        }),
        "completions" | "demo" | "dev" | "health" | "init" | "install" | "join" | "man" | "receipt"
        | "restore" | "server" | "setup" | "uninstall" => offline(subcommand),
        "compliance" => subcommand.mut_subcommand("schema", offline),
        "backup" => subcommand.mut_subcommands(|command| match command.get_name() {
            "hook" | "verify" => offline(command),
            _ => command,
        }),
        "key" if cfg!(unix) => subcommand.mut_subcommand("show", offline),
        "keyring" if cfg!(unix) => subcommand.mut_subcommand("reseal-identity", offline),
        _ => subcommand,
    })
}

/// A command that takes no endpoints.
fn offline(command: clap::Command) -> clap::Command {
    let has_profile = matches!(command.get_name(), "restore" | "setup" | "verify");
    let waits = matches!(command.get_name(), "hook" | "join" | "restore" | "setup");
    let prints_text_only = matches!(command.get_name(), "completions" | "dev" | "man" | "schema");
    command
        .mut_args(|argument| match argument.get_id().as_str() {
            "endpoints" => argument.hide(true),
            // A command that makes a node has a flag of its own with that name.
            "zone" if argument.is_global_set() => argument.hide(true),
            "timeout" if !waits => argument.hide(true),
            "profile" if !has_profile => argument.hide(true),
            "output" if prints_text_only => argument.hide(true),
            _ => argument,
        })
        .mut_subcommands(offline)
}

#[cfg(test)]
mod tests;
