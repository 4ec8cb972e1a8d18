//! One change to one machine, or to each machine in a file.

use std::path::PathBuf;

use futures_util::{StreamExt as _, stream};
use serde::Serialize;
use strongroom_client::{Client, ClientError};
use strongroom_lists::computer_list::{ListedComputer, Place, Purpose, TargetColumn};
use strongroom_protocol::proto::{ChangeMachineRequest, MachineFacts};
use strongroom_values::ids::MachineId;
use strongroom_values::typed::lower;
use uuid::Uuid;

use super::list::read;
use super::text::print;
use crate::failure::approval_of;
use crate::output::{Sorted, counted, table, term};
use crate::user::unknown_warning;
use crate::{Exit, Failure, OutputFormat, Printer};

/// Machines that are changed at once. The leader commits the changes that arrive together in one log entry.
const AT_ONCE: usize = 64;

#[derive(Debug, clap::Args)]
pub(crate) struct Machines {
    /// The computer's name or serial number.
    #[arg(value_parser = MachineId::called, required_unless_present = "from")]
    machine: Option<MachineId>,
    /// Read the computers from this file: a list with one name on each line, a CSV file with a column of
    /// names, or the JSON output of a report. Use - for standard input.
    #[arg(long, value_name = "FILE", conflicts_with = "machine")]
    from: Option<PathBuf>,
    /// Show the result without changing anything.
    #[arg(long)]
    dry_run: bool,
    /// If several computers have this name, choose the one that has it as its ID.
    #[arg(long)]
    exact: bool,
}

/// The machines of a list that wait for a second person.
#[derive(Default)]
struct Waiting {
    machines: Vec<String>,
    /// The newest id of each request. Only a very long list, or one that is decided while it grows, has several.
    requests: Vec<Uuid>,
}

/// The JSON output for a list. Its fields are in alphabetical order, as in all results.
#[derive(Serialize)]
struct Document<'a> {
    dry_run: bool,
    machines: Vec<Sorted<&'a MachineFacts>>,
    refused: usize,
    #[serde(skip_serializing_if = "<[_]>::is_empty")]
    waiting: &'a [String],
}

impl Machines {
    pub(super) fn one(machine: MachineId, dry_run: bool, exact: bool) -> Self {
        Self { machine: Some(machine), from: None, dry_run, exact }
    }

    /// Makes the change of `request` to each machine. One that is refused does not hold up the others.
    /// With a `column`, each row of a file has its own target.
    pub(super) async fn change(
        self,
        client: &Client,
        request: ChangeMachineRequest,
        column: Option<TargetColumn>,
        printer: Printer,
    ) -> Result<(), Failure> {
        let Self { dry_run, exact, .. } = self;
        let of = |machine: String| ChangeMachineRequest { machine, dry_run, exact, ..request.clone() };
        // Programs expect at most one document on standard error, the failure.
        let checks_users = request.change == "add-user" && printer.format() == OutputFormat::Table;
        let warning_about = async |users: Vec<&String>| {
            let users = users.into_iter().filter(|_| checks_users).filter_map(|user| user.parse().ok());
            unknown_warning(client, users.collect()).await
        };
        let names = match (self.machine, self.from) {
            (Some(machine), _) => {
                let warning = warning_about(vec![&request.target]).await;
                let changed = client.change_machine(&of(machine.into())).await?;
                print(&changed, dry_run, printer)?;
                warning.inspect(|warning| printer.note(warning));
                return Ok(());
            }
            (None, path) => read(&path.unwrap_or_default(), Purpose::Change(column))?.computers,
        };
        let targets = names.iter().map(|row| if column.is_some() { &row.target } else { &request.target });
        let warning = warning_about(targets.collect()).await;
        let (count, of) = (names.len(), &of);
        let change = |named: ListedComputer| async move {
            let answer = async {
                let Some((machine, is_sure)) = meant(&named, client).await? else { return Ok(None) };
                let mut request = of(machine.to_string());
                request.exact |= is_sure;
                if column.is_some() {
                    request.target.clone_from(&named.target);
                }
                Ok(Some((change_once(client, &request).await?, request.target)))
            };
            (named.place, named.name.to_string(), answer.await)
        };
        let (mut answers, mut changed) = (stream::iter(names).map(change).buffered(AT_ONCE), Vec::new());
        let mut waiting = Waiting::default();
        while let Some((place, name, answer)) = answers.next().await {
            match answer {
                Ok(Some(machine)) => changed.push(machine),
                Ok(None) => {
                    printer.note(&format!("{place}: no computer has this name and serial number"));
                }
                Err(
                    error @ (ClientError::NotFound(_)
                    | ClientError::Conflict(_)
                    | ClientError::Invalid { .. }),
                ) => {
                    printer.note(&format!("{place}: {error}"));
                }
                Err(error) => match approval_of(&error) {
                    Some(request) => waiting.add(name, request),
                    None => {
                        return Err(Failure::from(error).with_hint(
                            "some computers may already have been changed. Run the same command again to \
                             finish the rest",
                        ));
                    }
                },
            }
        }
        let refused = count - changed.len() - waiting.machines.len();
        let before = if dry_run { "dry run: nothing was changed\n\n" } else { "" };
        let machines = changed.iter().map(|(machine, _)| Sorted(machine)).collect();
        printer.record(&Document { dry_run, machines, refused, waiting: &waiting.machines }, || {
            format!("{before}{}", outcomes(&request.change, &changed, &waiting.machines))
        })?;
        warning.inspect(|warning| printer.note(warning));
        match waiting.failure(count, refused) {
            // A grant does not show these keys to the approver, and so does not cover them.
            Some(failure) if request.all_keys => {
                Err(failure.with_hint("ask a second officer to review the keys, and to run the same command"))
            }
            Some(failure) => Err(failure),
            None if refused == 0 => Ok(()),
            None => Err(Failure::failed(format!(
                "{refused} of {count} computers were not changed. Correct the problems that are listed \
                 above, and run the command again"
            ))),
        }
    }
}

impl Waiting {
    /// The last 32 bits of an id count the changes of its request, and wrap around. Answers come in any order.
    fn add(&mut self, machine: String, request: Uuid) {
        self.machines.push(machine);
        let name = |id: &Uuid| id.as_u128() >> u32::BITS;
        match self.requests.iter_mut().find(|known| name(known) == name(&request)) {
            Some(known) if request.as_u128().wrapping_sub(known.as_u128()) as i32 > 0 => *known = request,
            Some(_) => {}
            None => self.requests.push(request),
        }
    }

    /// The end of a list of `count` machines, if any of them waits.
    fn failure(&self, count: usize, refused: usize) -> Option<Failure> {
        let newest = *self.requests.last()?;
        let each =
            |words: &dyn Fn(&Uuid) -> String| Vec::from_iter(self.requests.iter().map(words)).join(" and ");
        let rest = if refused == 0 {
            String::new()
        } else {
            format!("; {} refused", counted(refused, "more was", "more were"))
        };
        let message = format!(
            "another person must approve this for {} of {count} computers: {}{rest}",
            self.machines.len(),
            each(&|id| format!("request {id}"))
        );
        let grant = each(&|id| format!("`strongroom approval grant {id}`"));
        let failure = Failure { approval: Some(newest), ..Failure::new(Exit::Denied, message) };
        Some(failure.with_hint(format!("ask an approver to run {grant}, then run the same command again")))
    }
}

/// The name for a row, and whether it surely means one record. Two machines may have one name, so the serial number decides if the
/// cluster knows one. `None` if no machine fits. The name stays as it is written, because it tells which of two computers under one id
/// a user gets.
async fn meant<'a>(
    row: &'a ListedComputer,
    client: &Client,
) -> Result<Option<(&'a MachineId, bool)>, ClientError> {
    // Our JSON output has the IDs of records.
    let is_id = matches!(row.place, Place::Entry(_));
    let Some(serial) = &row.serial else { return Ok(Some((&row.name, is_id))) };
    for name in [&row.name, serial] {
        match client.show_machine(name.as_str()).await {
            Ok(facts) if facts.serial.eq_ignore_ascii_case(serial.as_str()) => return Ok(Some((name, true))),
            Ok(facts) if facts.serial.is_empty() => return Ok(Some((name, is_id))),
            Ok(_) | Err(ClientError::NotFound(_) | ClientError::Invalid { .. }) => {}
            Err(error) => return Err(error),
        }
    }
    Ok(None)
}

/// A user who is already removed is no failure: a list may be repeated, or have several names of one person.
async fn change_once(client: &Client, request: &ChangeMachineRequest) -> Result<MachineFacts, ClientError> {
    match client.change_machine(request).await {
        Err(error @ ClientError::NotFound(_)) if request.change == "remove-user" => {
            let facts = client.show_machine(&request.machine).await?;
            let mut removed = facts.assignments.iter().filter(|own| own.end_cause == "removed");
            if removed.any(|own| lower(&own.user) == lower(&request.target)) { Ok(facts) } else { Err(error) }
        }
        answer => answer,
    }
}

/// The table of the machines after `change`, each with the target of its row, and of those that are `waiting`.
fn outcomes(change: &str, changed: &[(MachineFacts, String)], waiting: &[String]) -> String {
    let of = |title, outcome: &dyn Fn(&MachineFacts, &str) -> String| {
        let rows = changed.iter().map(|(own, target)| vec![own.machine.clone(), outcome(own, target)]);
        let waiting = waiting.iter().map(|name| vec![name.clone(), "awaiting approval".to_owned()]);
        table(&["MACHINE", title], &[], rows.chain(waiting).collect())
    };
    match change {
        "add-user" | "remove-user" => of("USER", &|_, user| user.to_owned()),
        "accept-device" | "reject-device" => of("DEVICES", &|machine, _| {
            Vec::from_iter(machine.devices.iter().map(|own| format!("{:.8} {}", own.id, term(&own.standing))))
                .join(", ")
        }),
        _ => of("STATE", &|machine, _| state(machine).to_owned()),
    }
}

fn state(machine: &MachineFacts) -> &'static str {
    match &machine.departure {
        None if machine.is_gone => "purged",
        None if machine.rotation_owed_since_ms.is_some() => "in use, rotation is due",
        None => "in use",
        Some(departure) if !departure.purge_asked_by.is_empty() => "purge awaiting approval",
        Some(departure) if departure.retired_at_ms.is_none() => "lost",
        Some(departure) if departure.lost_at_ms.is_some() => "lost, retired",
        Some(_) => "retired",
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn id(name: u128, changes: u32) -> Uuid {
        Uuid::from_u128((name << u32::BITS) | u128::from(changes))
    }

    #[test]
    fn a_waiting_list_ends_with_4_and_only_the_newest_id() {
        let mut waiting = Waiting::default();
        assert!(waiting.failure(5, 1).is_none());
        for changes in [u32::MAX - 1, 1, u32::MAX, 0] {
            waiting.add(format!("PC-{changes}"), id(7, changes));
        }
        let (failure, newest) = (waiting.failure(5, 1).unwrap(), id(7, 1));
        assert_eq!((failure.exit, failure.approval), (Exit::Denied, Some(newest)));
        let expected = format!("for 4 of 5 computers: request {newest}; 1 more was refused");
        assert!(failure.message.ends_with(&expected), "{failure}");
        assert_eq!(outcomes("purge", &[], &waiting.machines).matches("awaiting approval").count(), 4);
    }

    #[test]
    fn a_list_in_two_requests_names_both() {
        let mut waiting = Waiting::default();
        waiting.add("PC-1".into(), id(7, 9));
        waiting.add("PC-2".into(), id(8, 1));
        assert_eq!(waiting.requests, [id(7, 9), id(8, 1)]);
        assert_eq!(waiting.failure(2, 0).unwrap().hint.unwrap().matches("approval grant").count(), 2);
    }
}
