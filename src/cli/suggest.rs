//! Finds the commands that somebody may have meant by a word that is not a command.

use std::ffi::OsString;

use clap::Command;

use super::help::{groups, visible};
use super::usage::listed;

/// Most commands that one message suggests.
const SUGGESTED_MAX: usize = 4;
/// Shortest word that counts as the beginning of a command's name.
const PREFIX_MIN_BYTES: usize = 3;

/// The innermost command that the arguments name.
pub(super) struct Place<'a> {
    command: &'a Command,
    /// Such as `strongroom machine user`.
    pub(super) name: String,
}

impl<'a> Place<'a> {
    /// Follows `arguments`, which begin with the program's name, as far as they name commands.
    pub(super) fn of(root: &'a Command, arguments: &[OsString]) -> Self {
        let mut place = Self { command: root, name: root.get_name().to_owned() };
        let mut words = arguments.iter().skip(1).map(|word| word.to_string_lossy());
        while let Some(word) = words.next() {
            if let Some(long) = word.strip_prefix("--") {
                let option = place.command.get_arguments().find(|option| option.get_long() == Some(long));
                if option.is_some_and(|option| option.get_action().takes_values()) {
                    words.next();
                }
            } else if word != "help" {
                let Some(next) = place.command.find_subcommand(&*word) else { break };
                place = place.enter(next);
            }
        }
        place
    }

    /// The command lines that `typed` may stand for here. They never contain `typed` itself, which may be a secret.
    pub(super) fn likely(&self, typed: &str) -> Vec<String> {
        let typed = typed.to_lowercase();
        if let Some(in_lower_case) = self.command.find_subcommand(&typed) {
            return vec![self.enter(in_lower_case).name];
        }
        if let Some(format) = self.import_format(&typed) {
            return vec![format!("{} FILE", format.name)];
        }
        // `retire` is `machine retire`, which is a better guess than any similar spelling.
        let mut likely = self.below_named(&typed);
        if likely.is_empty() {
            likely = self.spelled_like(&typed);
        }
        likely.truncate(SUGGESTED_MAX);
        likely
    }

    /// A sentence about the commands that can follow.
    pub(super) fn choices(&self) -> String {
        if self.is_root() {
            return format!("`{} --help` lists all commands.", self.name);
        }
        let names: Vec<_> = visible(self.command).map(|next| next.get_name().to_owned()).collect();
        format!("The commands of `{}` are {}.", self.name, listed(&names, "and"))
    }

    fn is_root(&self) -> bool {
        !self.name.contains(' ')
    }

    /// The commands that can follow, in the order of the help, which lists the most used ones first.
    fn next_commands(&self) -> Vec<&'a Command> {
        if self.is_root() {
            groups(self.command).flat_map(|(_, commands)| commands).collect()
        } else {
            visible(self.command).collect()
        }
    }

    fn enter(&self, next: &'a Command) -> Self {
        Self { command: next, name: format!("{} {}", self.name, next.get_name()) }
    }

    /// The command for the file in `import keys.csv`.
    fn import_format(&self, typed: &str) -> Option<Self> {
        let (_, extension) = typed.rsplit_once('.').filter(|_| self.command.get_name() == "import")?;
        let format = match extension {
            "json" | "jsonl" => "json",
            "ldf" | "ldif" => "ldif",
            _ => "csv",
        };
        Some(self.enter(self.command.find_subcommand(format)?))
    }

    /// The commands at any depth that have exactly this name.
    fn below_named(&self, name: &str) -> Vec<String> {
        let found = self.next_commands().into_iter().map(|next| self.enter(next)).flat_map(|next| {
            if names(next.command).any(|own| own == name) { vec![next.name] } else { next.below_named(name) }
        });
        found.collect()
    }

    /// The commands that begin with `typed`, or differ from it by one typing error in three letters. The closest come first.
    fn spelled_like(&self, typed: &str) -> Vec<String> {
        let distance = |name: &str| {
            let is_prefix = typed.len() >= PREFIX_MIN_BYTES && name.starts_with(typed);
            let errors = if is_prefix { 1 } else { strsim::osa_distance(typed, name) };
            (errors <= name.len() / 3).then_some(errors)
        };
        let close = |next| Some((names(next).filter_map(distance).min()?, self.enter(next).name));
        let mut similar: Vec<_> = visible(self.command).filter_map(close).collect();
        similar.sort();
        similar.into_iter().map(|(_, name)| name).collect()
    }
}

fn names(command: &Command) -> impl Iterator<Item = &str> {
    std::iter::once(command.get_name()).chain(command.get_all_aliases())
}
