//! One change to one machine, or to each machine in a file.

use std::collections::BTreeSet;
use std::fs::File;
use std::io::{self, Cursor, Read as _};
use std::path::{Path, PathBuf};

use futures_util::{StreamExt as _, stream};
use serde_json::json;
use strongroom_client::{Client, ClientError};
use strongroom_domain::values::ids::{Invalid, MachineId};
use strongroom_domain::values::text::Utf8;
use strongroom_protocol::proto::{ChangeMachineRequest, MachineFacts};

use super::text::print;
use crate::cli::output::table;
use crate::cli::{Exit, Failure, Printer};
use crate::import::{ImportDefaults, ImportFormat, ImportRecord, rows};

/// Largest file of machines: a million names with some columns each.
const FILE_MAX_BYTES: u64 = 256 * 1024 * 1024;
/// Machines that are changed at once.
const AT_ONCE: usize = 8;

#[derive(Debug, clap::Args)]
pub(in crate::cli) struct Machines {
    /// Any name of the machine, or its serial number.
    #[arg(value_parser = MachineId::called, required_unless_present = "from")]
    machine: Option<MachineId>,
    /// A file with a name on each line, or a table as `import csv` reads it; - for standard input.
    #[arg(long, value_name = "FILE", conflicts_with = "machine")]
    from: Option<PathBuf>,
    /// Show the result, and change nothing.
    #[arg(long)]
    dry_run: bool,
}

impl Machines {
    pub(super) fn one(machine: MachineId, dry_run: bool) -> Self {
        Self { machine: Some(machine), from: None, dry_run }
    }

    /// Makes the change of `request` to each machine. One that is refused does not hold up the others.
    pub(super) async fn change(
        self,
        client: &Client,
        request: ChangeMachineRequest,
        printer: Printer,
    ) -> Result<(), Failure> {
        let dry_run = self.dry_run;
        let of = |machine: String| ChangeMachineRequest { machine, dry_run, ..request.clone() };
        let names = match (self.machine, self.from) {
            (Some(machine), _) => {
                return print(&client.change_machine(&of(machine.into())).await?, dry_run, printer);
            }
            (None, path) => read(&path.unwrap_or_default())?,
        };
        let (count, of) = (names.len(), &of);
        let change = |named: NamedInFile| async move {
            let answer = async {
                let Some(machine) = named.meant(client).await? else { return Ok(None) };
                client.change_machine(&of(machine)).await.map(Some)
            };
            (named.line, answer.await)
        };
        let (mut answers, mut changed) = (stream::iter(names).map(change).buffered(AT_ONCE), Vec::new());
        while let Some((line, answer)) = answers.next().await {
            match answer {
                Ok(Some(machine)) => changed.push(machine),
                Ok(None) => printer
                    .note(&format!("line {line}: no machine with this name and serial number is known")),
                Err(
                    error @ (ClientError::NotFound(_)
                    | ClientError::Conflict(_)
                    | ClientError::Invalid { .. }),
                ) => {
                    printer.note(&format!("line {line}: {error}"));
                }
                Err(error) => {
                    return Err(Failure::from(error).with_hint("the same command finishes the work"));
                }
            }
        }
        let (refused, before) =
            (count - changed.len(), if dry_run { "nothing was changed: a dry run\n\n" } else { "" });
        let row = |machine: &MachineFacts| vec![machine.machine.clone(), state(machine).to_owned()];
        printer.result(&json!({ "dry_run": dry_run, "machines": changed, "refused": refused }), || {
            format!("{before}{}", table(&["MACHINE", "STATE"], &[], changed.iter().map(row).collect()))
        })?;
        if refused == 0 {
            Ok(())
        } else {
            Err(Failure::failed(format!("{refused} of {count} machines were refused")))
        }
    }
}

/// A machine in a file.
#[derive(Debug)]
struct NamedInFile {
    line: u64,
    name: MachineId,
    serial: Option<MachineId>,
}

impl NamedInFile {
    /// Two machines may have one name, so the serial number decides if the cluster knows one. `None` if no machine fits.
    async fn meant(&self, client: &Client) -> Result<Option<String>, ClientError> {
        let Some(serial) = &self.serial else { return Ok(Some(self.name.to_string())) };
        let has_serial = |facts: &MachineFacts| facts.serial.eq_ignore_ascii_case(serial.as_str());
        for name in [&self.name, serial] {
            match client.show_machine(name.as_str()).await {
                Ok(facts) if has_serial(&facts) || facts.serial.is_empty() => return Ok(Some(facts.machine)),
                Ok(_) | Err(ClientError::NotFound(_) | ClientError::Invalid { .. }) => {}
                Err(error) => return Err(error),
            }
        }
        Ok(None)
    }
}

fn state(machine: &MachineFacts) -> &'static str {
    match &machine.departure {
        None if machine.is_gone => "purged",
        None if machine.rotation_owed_since_ms.is_some() => "in use, rotation is due",
        None => "in use",
        Some(departure) if !departure.purge_asked_by.is_empty() => "waits for a second officer",
        Some(departure) if departure.retired_at_ms.is_none() => "lost",
        Some(departure) if departure.lost_at_ms.is_some() => "lost, retired",
        Some(_) => "retired",
    }
}

/// The machines in a file, each once and with its line. A file with a wrong line changes no machine.
fn read(path: &Path) -> Result<Vec<NamedInFile>, Failure> {
    let invalid = |what: String| Failure::new(Exit::Invalid, format!("from: {what}"));
    let file = if path == Path::new("-") { crate::cli::input::stdin_unbuffered() } else { File::open(path) };
    let text = file.and_then(|file| io::read_to_string(Utf8::new(file).take(FILE_MAX_BYTES)));
    let text = text.map_err(|error| invalid(format!("cannot read it: {error}")))?;
    if text.len() as u64 == FILE_MAX_BYTES {
        return Err(invalid(format!("it has more than {FILE_MAX_BYTES} bytes")));
    }
    let mut seen = BTreeSet::new();
    let mut names = names_in(text).map_err(|(line, why)| invalid(format!("line {line}: {why}")))?;
    names.retain(|named| seen.insert((named.name.clone(), named.serial.clone())));
    if names.is_empty() { Err(invalid("there is no machine in the file".to_owned())) } else { Ok(names) }
}

fn names_in(text: String) -> Result<Vec<NamedInFile>, (u64, String)> {
    let table_of = |text: String| rows(ImportFormat::Csv, Cursor::new(text), None, ImportDefaults::default());
    let Ok(table) = table_of(text.clone()) else {
        let text = text.replace("\r\n", "\n");
        let lines = (1..).zip(text.split(['\n', '\r']).map(|line| line.trim().trim_matches('"')));
        let mut lines = lines.filter(|(_, line)| !line.is_empty() && !line.starts_with('#')).peekable();
        // A table of one column has a heading.
        lines.next_if(|(_, first)| {
            first.eq_ignore_ascii_case("name") || table_of(format!("{first},model")).is_ok()
        });
        let name = |(number, line)| {
            MachineId::called(line)
                .map(|name| NamedInFile { line: number, name, serial: None })
                .map_err(|why: Invalid| (number, why.to_string()))
        };
        return lines.map(name).collect();
    };
    let mut names = Vec::new();
    for row in table {
        let row = row.map_err(|error| (1, error.to_string()))?;
        let (machine, domain) = match row.record {
            ImportRecord::Machine(machine) => (machine.machine, machine.description.domain),
            ImportRecord::Key(key) => (key.deposit.machine, key.machine_domain),
            ImportRecord::Rejected(why) => return Err((row.line, why.to_string())),
            ImportRecord::Other => continue,
        };
        if machine == MachineId::none() {
            return Err((row.line, "machine: a name".to_owned()));
        }
        // Two domains may have a machine of this name.
        let whole =
            MachineId::called(&format!("{domain}\\{machine}")).ok().filter(|_| machine.parts().1.is_empty());
        names.push(NamedInFile {
            line: row.line,
            name: whole.unwrap_or(machine),
            serial: MachineId::of_serial(&row.label.serial),
        });
    }
    Ok(names)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_file_is_a_list_of_names_or_a_table() {
        let names = |text: &str| -> Vec<String> {
            names_in(text.to_owned())
                .unwrap()
                .iter()
                .map(|named| format!("{} {}", named.line, named.name))
                .collect()
        };
        assert_eq!(names("PC-1\r\n\r\n# sold\r\n\"PC-2\"\r\n"), ["1 PC-1", "4 PC-2"]);
        assert_eq!(
            names("ComputerName;Domain\nPC-1;corp.example\nPC-2;\n"),
            ["2 PC-1.corp.example", "3 PC-2"]
        );
        assert_eq!(names("Name\nPC-1\n"), ["2 PC-1"]);
        assert_eq!(names_in("PC-1\nPC/2\n".to_owned()).unwrap_err().0, 2);
    }
}
