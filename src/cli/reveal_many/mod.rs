//! `strongroom reveal` for a list or a filter of machines: one approval, and then a file with their keys.

mod file;

use std::path::{Path, PathBuf};

use clap::Args;
use serde_json::json;
use strongroom_client::Client;
use strongroom_lists::computer_list;
use strongroom_lists::key_list::{KeyList, SheetWords};
use strongroom_protocol::proto::{AskManyRequest, AskManyResponse, Freshness};

use self::file::{KeyFile, LeftOut, Purpose};
use super::output::{counted, freshness, shown_path, table, wrapped};
use super::{Exit, Failure, Global, Printer, machine};

/// Most warnings of one kind that are printed.
const WARNINGS_MAX: usize = 20;
const PROGRESS: &str = "{bar:30} {pos} of {len} computers, {eta} left";

#[derive(Debug, Args)]
#[group(conflicts_with_all = ["key_id", "machine", "user", "escalate", "package_out", "receipt_out"])]
pub(super) struct ManyMachines {
    /// Reveal the keys of all computers in this file, which has the same format as for `machine retire
    /// --from`. Use - for standard input. Revealing keys in bulk requires the role helpdesk-advanced and one
    /// approval.
    #[arg(long, value_name = "FILE", conflicts_with_all = ["pattern", "group", "unit"])]
    from: Option<PathBuf>,
    /// Reveal the keys of all computers whose name matches this pattern. `*` matches any characters, and `?`
    /// matches one.
    #[arg(long, value_name = "PATTERN")]
    pattern: Option<String>,
    /// Reveal the keys of all computers in this policy group.
    #[arg(long, value_name = "NAME")]
    group: Option<String>,
    /// Reveal the keys of all computers in or below this OU, such as corp.example/Sites/Berlin.
    #[arg(long, value_name = "PATH")]
    unit: Option<String>,
    /// Write the keys to this new CSV file, which only its owner can read. Computers without a key also get a
    /// row. If the command is interrupted, run it again to complete the file.
    #[arg(long, value_name = "FILE", conflicts_with_all = ["boot_media_out", "sheets_out"])]
    csv_out: Option<PathBuf>,
    /// Like --csv-out, but write only BitLocker passwords, in the format that recovery boot media need.
    /// CrowdStrike's image builder expects the name BitLockerKeys.csv. The command lists the computers that
    /// it leaves out.
    #[arg(long, value_name = "FILE", conflicts_with = "sheets_out")]
    boot_media_out: Option<PathBuf>,
    /// Like --csv-out, but write printable HTML sheets with barcodes.
    #[arg(long, value_name = "FILE")]
    sheets_out: Option<PathBuf>,
}

impl ManyMachines {
    pub(super) async fn run(self, reason: String, global: &Global, printer: Printer) -> Result<(), Failure> {
        let (field, path, list) = match (&self.csv_out, &self.boot_media_out, &self.sheets_out) {
            (Some(path), ..) => ("csv_out", path, KeyList::Csv),
            (_, Some(path), _) => ("boot_media_out", path, KeyList::BootMedia),
            (.., Some(path)) => ("sheets_out", path, KeyList::Sheets(SheetWords::ENGLISH)),
            (None, None, None) => {
                return Err(Failure::new(
                    Exit::Invalid,
                    "the keys of several computers can only be written to a file, but no output file was \
                     given",
                )
                .with_hint("add --csv-out FILE, --boot-media-out FILE, or --sheets-out FILE for printing"));
            }
        };
        let (ask, client) = (self.request(reason, printer)?, global.client()?);
        let purpose = Purpose::new(field, &ask);
        // A problem with the file must show up before anybody is asked to approve.
        let begun = KeyFile::resume(path, &purpose)?;
        let asked = client.ask_many(&ask).await?;
        let unknown = asked.unknown.iter().map(|name| {
            format!("{name} is skipped: no computer that you can access has this name, or several do")
        });
        warn(unknown, printer);
        if asked.granted_by.is_empty() {
            return Err(waits(&asked));
        }
        if asked.not_listed > 0 {
            let count = asked.not_listed;
            printer.note(&format!(
                "warning: the approval does not cover {count} of the selected computers, so their keys are \
                 left out"
            ));
        }
        let mut file = begun.map_or_else(|| KeyFile::open(path, &purpose), Ok)?;
        let newest = match fill(&mut file, &list, &client, &asked, printer).await {
            Ok(newest) => newest,
            Err(failure) => return Err(interrupted(failure, file.keys(), path)),
        };
        let keys = file.keys();
        let left_out = file.finish();
        let newest = newest.as_ref().or(asked.freshness.as_ref());
        let document = json!({
            "approval": asked.id,
            "file": path.display().to_string(),
            "keys": keys,
            "machines": asked.machines,
            "left_out": left_out,
            "unknown": asked.unknown,
            "not_listed": asked.not_listed,
            "freshness": newest,
        });
        printer.result(&document, || format!("{}\n{}", summary(keys, &left_out, path), freshness(newest)))
    }

    fn request(&self, reason: String, printer: Printer) -> Result<AskManyRequest, Failure> {
        let [pattern, group, unit] =
            [&self.pattern, &self.group, &self.unit].map(|filter| filter.clone().unwrap_or_default());
        let list = self
            .from
            .as_deref()
            .map(|path| machine::list::read(path, computer_list::Purpose::Reveal))
            .transpose()?;
        if let Some(list) = &list {
            warn(list.skipped.iter().map(|fault| format!("skipped {fault}")), printer);
        }
        let (machines, serials) = list.map(|list| (list.names(), list.serials())).unwrap_or_default();
        if machines.is_empty() && [&pattern, &group, &unit].iter().all(|filter| filter.trim().is_empty()) {
            return Err(Failure::new(Exit::Invalid, "no computers are selected").with_hint(
                "select computers with --from, --pattern, --group or --unit. To select all, use --pattern \
                 '*'",
            ));
        }
        Ok(AskManyRequest { reason, machines, serials, pattern, group, unit, ..AskManyRequest::default() })
    }
}

/// Prints the first of `warnings`. The wrong file as a list has one for each row.
fn warn(warnings: impl ExactSizeIterator<Item = String>, printer: Printer) {
    let more = warnings.len().saturating_sub(WARNINGS_MAX);
    warnings.take(WARNINGS_MAX).for_each(|warning| printer.note(&format!("warning: {warning}")));
    if more > 0 {
        printer.note(&format!("warning: the same applies to {more} more"));
    }
}

fn waits(asked: &AskManyResponse) -> Failure {
    let AskManyResponse { id, machines, .. } = asked;
    let place = match asked.freshness.as_ref().filter(|own| own.consistency == "degraded") {
        Some(Freshness { node, .. }) => {
            format!(". The cluster has no quorum, so both of you must use node {node}")
        }
        None => String::new(),
    };
    let message = format!(
        "another person must approve revealing the keys of {}: request {id}",
        counted(machines, "computer", "computers")
    );
    let hint = format!(
        "ask an approver to run `strongroom approval grant {id}`, then run the same command again{place}"
    );
    Failure { approval: id.parse().ok(), ..Failure::new(Exit::Denied, message) }.with_hint(hint)
}

/// Adds the pages that the file lacks. Returns the freshness of the last one.
async fn fill(
    file: &mut KeyFile,
    list: &KeyList,
    client: &Client,
    asked: &AskManyResponse,
    printer: Printer,
) -> Result<Option<Freshness>, Failure> {
    if file.keys() > 0 {
        printer.note(&format!(
            "continuing after the {} already in the file",
            counted(file.keys(), "key that is", "keys that are")
        ));
    }
    let (bar, mut newest) = (printer.progress_bar(Some(asked.machines), PROGRESS), None);
    while let Some(after) = file.cursor() {
        bar.set_position(file.machines());
        let page = client.reveal_many(&asked.id, &after, list.is_for_boot_media()).await?;
        file.append(&page, &list.part(&page, after.is_empty()))?;
        newest = page.freshness;
    }
    Ok(newest)
}

fn interrupted(failure: Failure, keys: u64, path: &Path) -> Failure {
    let keys = counted(keys, "key", "keys");
    let way = format!("{} has {keys} so far. Run the same command again to continue", shown_path(path));
    let hint = failure.hint.as_ref().map_or(way.clone(), |hint| format!("{hint}. {way}"));
    failure.with_hint(hint)
}

fn summary(keys: u64, left_out: &[LeftOut], path: &Path) -> String {
    let keys = counted(keys, "key was", "keys were");
    let written = format!(
        "{keys} written to {}. Each reveal is audited, and each key is now due for rotation. \
         Delete the file when the computers are running again.",
        shown_path(path)
    );
    if left_out.is_empty() {
        return wrapped("", &written);
    }
    let rows = left_out.iter().map(|left| vec![left.machine.clone(), left.why.clone()]);
    format!("{}\n\n{}", table(&["LEFT OUT", "WHY"], &[], rows.collect()), wrapped("", &written))
}
