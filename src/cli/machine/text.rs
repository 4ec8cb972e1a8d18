//! A machine, in words and tables.

use strongroom_protocol::proto::{
    AssignmentFacts, Departure, DeviceFacts, KeyAnswer, KeyFacts, MachineFacts, UserFacts,
};
use strongroom_util::shell;
use strongroom_values::ids::Timestamp;

use crate::output::{facts, table, term, who, wrapped};
use crate::{Failure, Printer};

const WHILE_LOST: &str = "While the computer is marked as lost, self-service is off, and the help desk needs \
    an approval to reveal its keys.";

/// Prints a machine as a change has left it, or would.
pub(crate) fn print(machine: &MachineFacts, dry_run: bool, printer: Printer) -> Result<(), Failure> {
    let before = if dry_run { "dry run: nothing was changed. This would be the result:\n\n" } else { "" };
    printer.result(machine, || format!("{before}{}", text(machine)))
}

fn text(machine: &MachineFacts) -> String {
    if machine.is_gone {
        return format!("all data of {} has been deleted", machine.machine);
    }
    let mut lines = vec![("machine", machine.machine.clone())];
    let others = machine.names.iter().filter(|name| ![&machine.machine, &machine.serial].contains(name));
    lines.push(("other names", others.cloned().collect::<Vec<_>>().join(", ")));
    lines.push(("serial number", machine.serial.clone()));
    lines.push(("others with this name", machine.namesakes.join(", ")));
    lines.push(("TPM", machine.tpm.clone()));
    lines.push((
        "approval",
        if machine.needs_approval { "required to reveal its keys" } else { "" }.to_owned(),
    ));
    lines.extend(machine.departure.iter().flat_map(departure_lines));
    lines.push((
        "rotation",
        machine.rotation_owed_since_ms.map(|since| format!("due since {}", day(since))).unwrap_or_default(),
    ));
    lines.retain(|(_, value)| !value.is_empty());
    let mut parts = vec![facts(&lines)];
    if !machine.people.is_empty() {
        let is_lost = machine.departure.as_ref().is_some_and(|departure| departure.lost_at_ms.is_some());
        let mut about = Vec::from_iter(machine.people.iter().flat_map(|person| sentences(person, is_lost)));
        about.extend(is_lost.then(|| wrapped("", WHILE_LOST)));
        parts.push(about.join("\n"));
    }
    // The advice below has the IDs of a device or a disputed key, so it replaces the general step.
    let (device_advice, has_disputed_key) =
        (device_advice(machine), machine.keys.iter().any(|key| key.state == "disputed"));
    let problems = machine.problems.iter().filter(|problem| match problem.kind.as_str() {
        "conflicting-key" => !has_disputed_key,
        "unverified-device" => device_advice.is_none(),
        _ => true,
    });
    parts.extend(problems.map(|problem| {
        wrapped(
            "problem: ",
            &format!(
                "{} for key {:.8}. {}",
                problem.kind.replace('-', " "),
                problem.key_id,
                problem.next_step
            ),
        )
    }));
    if !machine.devices.is_empty() {
        let header = ["DEVICE", "TRUST", "FIRST SEEN", "VERIFIED KEYS"];
        parts.push(table(&header, &[3], machine.devices.iter().map(device_row).collect()));
    }
    let by_person = Vec::from_iter(machine.assignments_by_person().into_iter().cloned());
    parts.push(assignments(&by_person, "USER", |own| &own.user));
    if !machine.keys.is_empty() {
        parts.push(table(
            &["KEY", "VOLUME", "STATE", "AVAILABLE TO"],
            &[],
            machine.keys.iter().map(key_row).collect(),
        ));
    }
    parts.extend(machine.split_names().map(|(old, new)| {
        format!(
            "The agent of {old} reports the name {new}, which has a separate record.\nIf that computer was \
             renamed, merge the records:\n  {}",
            shell::command("strongroom machine merge {} --into {}", &[&old, &new])
        )
    }));
    parts.extend(device_advice);
    parts.extend(machine.keys.iter().filter_map(|key| advice(&machine.machine, key)));
    parts.join("\n\n")
}

/// Why a person does or does not get the current key, and then each key for which the answer is another.
fn sentences(person: &UserFacts, is_lost: bool) -> Vec<String> {
    // The node's answer says whose key it is, and leaves out that a lost computer needs an approval.
    let verb = if is_lost { "is entitled to the key" } else { "gets the key" };
    let explained = |answer: &KeyAnswer| answer.explanation.as_str().replacen("gets the key", verb, 1);
    let main = match &person.answer {
        Some(answer) => explained(answer),
        None => "gets no key, because none is escrowed for a fixed drive".to_owned(),
    };
    let mut lines = vec![wrapped(&format!("{} ", person.user), &format!("{main}."))];
    for other in &person.exceptions {
        lines.push(wrapped(
            "  ",
            &format!("For {} (key {:.8}): {}.", other.volume, other.key_id, explained(other)),
        ));
    }
    lines
}

/// The command that settles a device which has not proved that it is the machine, or has not proved every key.
fn device_advice(machine: &MachineFacts) -> Option<String> {
    let unproved = Vec::from_iter(machine.devices.iter().filter(|device| device.standing == "unproved"));
    let (what, device) = match unproved.as_slice() {
        [] if machine.keys.iter().all(|key| !key.unproved) => return None,
        [] => ("A device has not sent every key", "DEVICE".to_owned()),
        [only] => ("A device has not been verified as this computer", format!("{:.8}", only.id)),
        _ => ("Several devices use this name", "DEVICE".to_owned()),
    };
    Some(format!(
        "problem: unverified device. {what}.\nFind out which device is this computer, then run one of\n  {}\n  {}",
        shell::command("strongroom machine device accept {} {}", &[&machine.machine, &device]),
        shell::command("strongroom machine device reject {} {}", &[&machine.machine, &device]),
    ))
}

fn departure_lines(departure: &Departure) -> Vec<(&'static str, String)> {
    let dated = |at: Option<u64>, words: &str| {
        at.map(|at| if words.is_empty() { day(at) } else { format!("{}: {words}", day(at)) })
            .unwrap_or_default()
    };
    let why = match departure.retired_by.as_str() {
        "import" => "deleted or disabled in the import source",
        "undo" => "its import was undone",
        _ => &departure.retire_reason,
    };
    let purge = match (departure.purge_at_ms, departure.purge_asked_by.as_str()) {
        (None, _) => String::new(),
        (Some(from), "") => format!("possible from {}", day(from)),
        (_, officer) => format!("requested by {}\na second officer must run the same command", who(officer)),
    };
    vec![
        ("retired", dated(departure.retired_at_ms, why)),
        ("lost", dated(departure.lost_at_ms, &departure.loss_reason)),
        ("encrypted when lost", encrypted_then(departure)),
        ("purge", purge),
    ]
}

/// Whether a lost machine was encrypted; empty for one that is not lost.
pub(super) fn encrypted_then(departure: &Departure) -> String {
    match (departure.lost_at_ms, departure.was_encrypted.zip(departure.reported_at_ms)) {
        (None, _) => String::new(),
        (_, None) => "unknown: it had sent no report".to_owned(),
        (_, Some((is_so, at))) => {
            format!("{}, according to its report of {}", if is_so { "yes" } else { "no" }, day(at))
        }
    }
}

/// The finding about a key, and the commands that settle it.
fn advice(machine: &str, key: &KeyFacts) -> Option<String> {
    let id = format!("{:.8}", key.key_id);
    if key.state == "disputed" {
        let what = match key.stands_for.as_str() {
            "" => "is marked as invalid by its source".to_owned(),
            other => format!("conflicts with key {other:.8}"),
        };
        Some(format!(
            "problem: conflicting key. Key {id} {what}.\nFind out whether it is right, then run one of\n  \
             strongroom key accept {id}\n  strongroom key withdraw {id}"
        ))
    } else if let Some(other) = key.shared_with.first() {
        Some(format!(
            "recovery key {id} is also escrowed for {}. Run one of\n  {}    # one computer\n  {}    # its disk \
             is in {} now\n  {}    # a copied disk",
            key.shared_with.join(", "),
            shell::command("strongroom machine merge {} --into {}", &[other, &machine]),
            shell::command("strongroom machine retire {}", &[other]),
            // Not every shell knows comments.
            shell::word(machine),
            shell::command("strongroom machine rotate {}", &[&machine]),
        ))
    } else {
        key.on_clone.then(|| {
            format!(
                "key {id} is on one of several computers that check in as {machine}: enrol each under its \
                 own name"
            )
        })
    }
}

/// A table of assignments. Its first column is `title`.
pub(crate) fn assignments(
    all: &[AssignmentFacts],
    title: &str,
    first: fn(&AssignmentFacts) -> &String,
) -> String {
    let row = |own: &AssignmentFacts| {
        let by = own.by.rsplit('/').next().unwrap_or_default();
        let source =
            if own.source == "device" { format!("device {by:.8}") } else { format!("{} {by}", own.source) };
        let end =
            own.ended_at_ms.map_or("-".to_owned(), |at| format!("{} {}", day(at), term(&own.end_cause)));
        vec![
            first(own).clone(),
            source.trim_end().to_owned(),
            day(own.first_seen_at_ms),
            day(own.last_seen_at_ms),
            end,
        ]
    };
    match all {
        [] => "no assignments".to_owned(),
        all => table(&[title, "SOURCE", "FIRST", "LAST", "ENDED"], &[], all.iter().map(row).collect()),
    }
}

fn device_row(device: &DeviceFacts) -> Vec<String> {
    let proved = device.proved_keys.len().to_string();
    vec![format!("{:.8}", device.id), term(&device.standing).to_owned(), day(device.first_seen_at_ms), proved]
}

fn key_row(key: &KeyFacts) -> Vec<String> {
    let state =
        if key.unproved { format!("{}, unverified", term(&key.state)) } else { term(&key.state).to_owned() };
    let users = if key.users.is_empty() { "-".to_owned() } else { key.users.join("\n") };
    vec![format!("{:.8}", key.key_id), key.volume.clone(), state, users]
}

pub(crate) fn day(milliseconds: u64) -> String {
    format!("{:.10}", Timestamp(milliseconds).to_string())
}
