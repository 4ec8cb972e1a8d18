//! Generates `docs/reference/commands.md`. It reads the definitions, because the rendered help depends on the terminal's width.

use std::fs;
use std::path::Path;

use clap::{Arg, Command};

use super::{Guide, groups, is_common, visible};
use crate::output::wrapped;
use crate::{command, exit_codes};

const INTRODUCTION: &str = "\
# Commands

This page lists every command with its flags, the role that it needs and an example. `strongroom help COMMAND` prints the same.
The page is generated from the program, so do not edit it. Windows has no commands for the host of a node, and
[its `agent`](agents.md) differs.

In an example, a word in capitals stands for an ID or a token. The option that previews a change is always called `--dry-run`.
";

#[test]
fn the_reference_of_commands_is_current() {
    let path = Path::new(env!("CARGO_MANIFEST_DIR")).join("../../docs/reference/commands.md");
    let page = page();
    if std::env::var_os("UPDATE_GOLDENFILES").is_some() {
        fs::write(&path, &page).unwrap();
    }
    let is_current = fs::read_to_string(&path).is_ok_and(|stored| stored == page);
    assert!(is_current, "run `UPDATE_GOLDENFILES=1 cargo test --lib reference_of_commands`");
}

fn page() -> String {
    let root = command();
    let mut page = format!("{INTRODUCTION}\n");
    for (title, commands) in groups(&root) {
        let links: Vec<_> = commands.iter().map(|one| format!("[`{0}`](#{0})", one.get_name())).collect();
        page += &(wrapped("- ", &format!("**{title}:** {}", links.join(", "))) + "\n");
    }
    page += "\n## Common flags\n";
    page += &arguments(root.get_arguments().filter(|argument| argument.is_global_set()));
    page += "\n## Exit codes\n\n| code | meaning |\n|--:|---|\n";
    page.extend(exit_codes().map(|(code, meaning)| format!("| {code} | {meaning} |\n")));
    for (title, commands) in groups(&root) {
        page += &format!("\n## {title}\n");
        page.extend(commands.into_iter().map(|one| section(one, one.get_name())));
    }
    page
}

/// The section of the command at `path`, followed by those of its subcommands.
fn section(command: &Command, path: &str) -> String {
    let mut text = format!("\n{} {path}\n", if path.contains(' ') { "####" } else { "###" });
    let about = command.get_long_about().or(command.get_about()).unwrap_or_default().to_string();
    text.extend(about.split("\n\n").map(|paragraph| format!("\n{}\n", wrapped("", &sentence(paragraph)))));
    if command.has_subcommands() {
        text.extend(visible(command).map(|next| section(next, &format!("{path} {}", next.get_name()))));
        return text;
    }
    let Guide { needs, examples } = Guide::of(path).unwrap();
    text += &format!("\n{}\n\n```text\n{}\n```\n", wrapped("", &needs), examples.join("\n"));
    text + &arguments(command.get_arguments().filter(|one| !one.is_hide_set() && !is_common(one)))
}

/// A list after an empty line, or nothing.
fn arguments<'a>(arguments: impl Iterator<Item = &'a Arg>) -> String {
    let list: String = arguments.map(|argument| wrapped("- ", &entry(argument)) + "\n").collect();
    if list.is_empty() { list } else { format!("\n{list}") }
}

fn entry(argument: &Arg) -> String {
    let help = argument.get_long_help().or(argument.get_help()).unwrap_or_default();
    // At the start of a line, a bare hyphen would begin a list.
    let mut text = format!("`{argument}`: {}", sentence(&help.to_string()).replace(" - ", " `-` "));
    let mut add = |label: &str, values: Vec<String>| {
        if !values.is_empty() {
            text += &format!(" {label}: `{}`.", values.join("`, `"));
        }
    };
    if argument.get_action().takes_values() {
        let possible = argument.get_possible_values().into_iter().filter(|value| !value.is_hide_set());
        add("Values", possible.map(|value| value.get_name().to_owned()).collect());
        add("Default", argument.get_default_values().iter().map(|one| one.display().to_string()).collect());
    }
    add("Variable", argument.get_env().iter().map(|name| name.display().to_string()).collect());
    let aliases = argument.get_visible_aliases().unwrap_or_default();
    add("Other name", aliases.iter().map(|alias| format!("--{alias}")).collect());
    text
}

/// clap drops the full stop at the end of a text of one paragraph.
fn sentence(text: &str) -> String {
    format!("{}.", text.trim_end_matches('.'))
}
