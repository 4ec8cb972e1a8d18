//! `strongroom man` and `strongroom completions`: generated from the definitions of the flags.

use clap::Args;
use clap_complete::Shell;

use super::help::{self, Guide};
use super::output::line;
use super::{Failure, command, exit_codes};

#[derive(Debug, Args)]
pub(super) struct CompletionsCommand {
    /// The shell.
    #[arg(value_enum)]
    shell: Shell,
}

impl CompletionsCommand {
    pub(super) fn run(self) -> Result<(), Failure> {
        line(String::from_utf8_lossy(&completions(self.shell)).trim_end())
    }
}

/// The completion script for `shell`.
pub(super) fn completions(shell: Shell) -> Vec<u8> {
    let mut script = Vec::new();
    clap_complete::generate(shell, &mut command(), "strongroom", &mut script);
    script
}

/// Prints a roff page of all commands with their flags.
pub(super) fn print() -> Result<(), Failure> {
    let page = page().map_err(|error| {
        Failure::failed(format!("cannot generate the manual page: {error}. This is a bug; please report it"))
    })?;
    line(String::from_utf8_lossy(&page).trim_end())
}

/// The manual page, in roff.
pub(super) fn page() -> std::io::Result<Vec<u8>> {
    let mut root = command();
    root.build();
    let mut page = Vec::new();
    let man = clap_mangen::Man::new(root.clone());
    man.render_title(&mut page)?;
    man.render_name_section(&mut page)?;
    man.render_synopsis_section(&mut page)?;
    man.render_description_section(&mut page)?;
    man.render_options_section(&mut page)?;
    for subcommand in help::groups(&root).flat_map(|(_, commands)| commands) {
        section(subcommand, subcommand.get_name(), &mut page)?;
    }
    let environment = root.get_arguments().filter_map(|argument| {
        let (variable, flag) = (argument.get_env()?.to_str()?, argument.get_long()?);
        Some((variable.to_owned(), format!("The same as --{flag}.")))
    });
    list("ENVIRONMENT", environment, &mut page);
    list("EXIT STATUS", exit_codes().map(|(code, meaning)| (code.to_owned(), meaning.to_owned())), &mut page);
    Ok(page)
}

/// A section of terms with their meanings.
fn list(title: &str, entries: impl Iterator<Item = (String, String)>, page: &mut Vec<u8>) {
    page.extend_from_slice(format!(".SH \"{title}\"\n").as_bytes());
    for (term, meaning) in entries {
        let meaning = roff(&meaning);
        page.extend_from_slice(format!(".TP\n\\fB{term}\\fR\n{meaning}\n").as_bytes());
    }
}

/// A section for the command at `path`, followed by those of its subcommands.
fn section(subcommand: &clap::Command, path: &str, page: &mut Vec<u8>) -> std::io::Result<()> {
    page.extend_from_slice(format!(".SH \"STRONGROOM {}\"\n", path.to_uppercase()).as_bytes());
    // The first section has the flags of all commands.
    let own = subcommand.clone().mut_args(|argument| {
        let is_hidden = argument.is_hide_set() || help::is_common(&argument);
        argument.hide(is_hidden)
    });
    let man = clap_mangen::Man::new(own);
    let mut parts = Vec::new();
    man.render_description_section(&mut parts)?;
    man.render_synopsis_section(&mut parts)?;
    man.render_options_section(&mut parts)?;
    let parts = String::from_utf8_lossy(&parts).replace(".SH ", ".SS ");
    page.extend_from_slice(parts.as_bytes());
    if let Some(Guide { needs, examples }) = Guide::of(path).filter(|_| !subcommand.has_subcommands()) {
        let (needs, examples) = (roff(&needs), roff(&examples.join("\n")));
        page.extend_from_slice(format!(".SS EXAMPLES\n{needs}\n.PP\n.nf\n{examples}\n.fi\n").as_bytes());
    }
    help::visible(subcommand).try_for_each(|next| section(next, &format!("{path} {}", next.get_name()), page))
}

/// Escapes `text`, so that a command can be copied from the page.
fn roff(text: &str) -> String {
    text.replace('\\', r"\e").replace('-', r"\-").replace('\'', r"\(aq")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_manual_page_has_every_command_and_its_flags() {
        let page = String::from_utf8(page().unwrap()).unwrap();
        for expected in [
            "STRONGROOM ESCROW",
            "STRONGROOM IMPORT LDIF",
            "STRONGROOM MEMBER ADD",
            "secret\\-file",
            "STRONGROOM_PROFILE",
            "Needs the role officer.",
            r"strongroom person forget \(aqCORP\eada\(aq \-\-dry\-run",
            "\\fB75\\fR",
        ] {
            assert!(page.contains(expected), "{expected} is missing");
        }
        assert!(!page.contains("with\\-parent"), "a hidden flag is shown");
    }
}
