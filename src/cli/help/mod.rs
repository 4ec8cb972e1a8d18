//! What `--help` says beyond the flags: the groups of commands, and what each command needs, with an example.

mod examples;
#[cfg(test)]
mod reference;
#[cfg(test)]
mod tests;

use clap::{Arg, Command};
use strongroom_domain::callers::{Operation, allows};
use strongroom_values::ids::Role;

use self::examples::{AGENT_EXAMPLES, EXAMPLES};
use super::global;
use super::usage::listed;

/// The commands by who uses them, in the order of the help, the manual page and the reference.
const GROUPS: [(&str, &[&str]); 8] = [
    ("Getting started", &["demo", "dev", "setup", "join", "login", "portal"]),
    ("Help desk", &["find", "reveal", "approval", "custody"]),
    ("Security officers", &["machine", "person", "key", "access", "enrolment", "policy", "compliance"]),
    ("Auditors", &["audit", "report", "receipt"]),
    ("Computers and imports", &["agent", "escrow", "rotation", "import"]),
    ("Cluster operators", &["status", "health", "member", "backup", "keyring", "cert", "notify"]),
    ("Disaster recovery", &["restore", "salvage"]),
    ("Other commands", &["server", "init", "install", "uninstall", "bench", "completions", "man"]),
];

/// The commands of the short help.
const DAILY: [&str; 16] = [
    "demo", "setup", "login", "portal", "find", "reveal", "approval", "machine", "access", "audit", "report",
    "agent", "import", "status", "member", "backup",
];

/// What somebody needs to run a command.
enum Needs {
    /// A role that may ask for this operation.
    RoleFor(Operation),
    /// The same, with an exception or a further need.
    RoleWithNote(Operation, &'static str),
    /// Anything else, as the words after "Needs".
    Other(&'static str),
}

/// The end of the help of a command that has no subcommands.
pub(super) struct Guide {
    /// One or two sentences on the role, or on what else is needed.
    pub(super) needs: String,
    /// Whole command lines.
    pub(super) examples: Vec<String>,
}

/// Lists the commands of `root` in groups, and ends the help of each with its guide.
pub(super) fn explain(root: Command) -> Command {
    let more = "`strongroom help COMMAND` shows its options, the required role and an example.";
    let daily = list(&root, |name| DAILY.contains(&name));
    let all = list(&root, |_| true);
    // clap has only one heading for all subcommands, so the lists stand in the text that depends on the length of the help.
    root.help_template(
        "{about-with-newline}\n{usage-heading} {usage}\n\n{before-help}Options:\n{options}{after-help}",
    )
    .before_help(format!("{daily}`strongroom --help` lists all commands.\n{more}"))
    .before_long_help(format!("{all}{more}"))
    .mut_subcommands(|command| with_guides(command, ""))
}

fn list(root: &Command, is_listed: fn(&str) -> bool) -> String {
    let width = visible(root).map(|command| command.get_name().len()).max().unwrap_or(0);
    let mut text = String::new();
    for (title, mut commands) in groups(root) {
        commands.retain(|command| is_listed(command.get_name()));
        let line = |command: &&Command| {
            format!("  {:width$}  {}\n", command.get_name(), command.get_about().unwrap_or_default())
        };
        if !commands.is_empty() {
            text += &format!("{title}:\n{}\n", commands.iter().map(line).collect::<String>());
        }
    }
    text
}

/// The titles of the groups, each with its commands. Windows lacks some of both.
pub(super) fn groups(root: &Command) -> impl Iterator<Item = (&'static str, Vec<&Command>)> {
    GROUPS
        .into_iter()
        .map(|(title, names)| (title, names.iter().filter_map(|name| root.find_subcommand(name)).collect()))
        .filter(|(_, commands): &(_, Vec<_>)| !commands.is_empty())
}

/// The subcommands that people are shown.
pub(super) fn visible(command: &Command) -> impl Iterator<Item = &Command> {
    command.get_subcommands().filter(|command| !command.is_hide_set() && command.get_name() != "help")
}

/// Whether every command has `argument`, so that a reference lists it only once.
pub(super) fn is_common(argument: &Arg) -> bool {
    argument.get_help_heading() == Some(global::HEADING)
        || matches!(argument.get_id().as_str(), "help" | "version")
}

/// `parent` is the path of the command above, with a space at its end.
fn with_guides(command: Command, parent: &str) -> Command {
    let path = format!("{parent}{}", command.get_name());
    let command = with_other_name(command, parent);
    if command.has_subcommands() {
        return command.mut_subcommands(|next| with_guides(next, &format!("{path} ")));
    }
    let Some(Guide { needs, examples }) = Guide::of(&path) else { return command };
    let title = if examples.len() == 1 { "Example" } else { "Examples" };
    command.after_help(format!("{needs}\n\n{title}:\n  {}", examples.join("\n  ")))
}

/// Adds the alias of `command` to its own help, where clap does not show it.
fn with_other_name(command: Command, parent: &str) -> Command {
    let Some(alias) = command.get_visible_aliases().next() else { return command };
    let about = command.get_long_about().or(command.get_about()).unwrap_or_default().to_string();
    let about = about.trim_end_matches('.');
    let about = format!("{about}.\n\n`strongroom {parent}{alias}` is another name for this command.");
    command.long_about(about)
}

/// Whether an operator may run the command at `path`. Root on a node then needs no profile.
pub(super) fn is_for_operators(path: &str) -> bool {
    examples_of(path).is_some_and(|(needs, _)| match *needs {
        Needs::RoleFor(operation) | Needs::RoleWithNote(operation, _) => allows(Role::Operator, operation),
        Needs::Other(_) => false,
    })
}

/// What the command at `path` needs, and its examples.
fn examples_of(path: &str) -> Option<(&'static Needs, Vec<String>)> {
    let runs_it =
        |line: &&&str| line.strip_prefix(path).is_some_and(|rest| rest.is_empty() || rest.starts_with(' '));
    EXAMPLES.iter().chain(AGENT_EXAMPLES).find_map(|(needs, lines)| {
        let examples: Vec<_> =
            lines.iter().filter(runs_it).map(|line| format!("strongroom {line}")).collect();
        (!examples.is_empty()).then_some((needs, examples))
    })
}

impl Guide {
    /// The guide for the command at `path`, such as `machine retire`.
    pub(super) fn of(path: &str) -> Option<Self> {
        examples_of(path).map(|(needs, examples)| Self { needs: needs.text(), examples })
    }
}

impl Needs {
    fn text(&self) -> String {
        match *self {
            Self::RoleFor(operation) => format!("Needs {}.", roles_for(operation)),
            Self::RoleWithNote(operation, note) => format!("Needs {}. {note}", roles_for(operation)),
            Self::Other(words) => format!("Needs {words}."),
        }
    }
}

/// Names the roles from the table that the nodes enforce, so that the help cannot differ from it.
fn roles_for(operation: Operation) -> String {
    let of_clients = Role::ALL.into_iter().filter(|role| *role != Role::Node);
    let (allowed, denied): (Vec<_>, Vec<_>) = of_clients.partition(|role| allows(*role, operation));
    if denied.is_empty() {
        return "a profile with any role".to_owned();
    }
    let names: Vec<_> = allowed.into_iter().map(|role| role.as_str().to_owned()).collect();
    format!("the role {}", listed(&names, "or"))
}
