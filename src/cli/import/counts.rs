//! The summary of an import.

use serde::Serialize;
use strongroom_protocol::proto::{ImportChanges, WaitingUsers};
use strongroom_values::ids::RequestId;

use super::people::PeopleCounts;
use super::preview::Understood;
use super::run::Purpose;
use crate::Failure;
use crate::output::{counted, facts};

/// The number of records by outcome.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize)]
pub(super) struct RecordCounts {
    /// Keys and machines that were read, without the skipped ones.
    pub(super) records: u64,
    /// Newly escrowed keys.
    pub(super) kept: u64,
    /// Keys that had been escrowed before.
    pub(super) already_escrowed: u64,
    /// Machines about which something was new.
    pub(super) machines_noted: u64,
    /// Machines about which everything was known.
    pub(super) machines_known: u64,
    /// Keys that were left out because a purge has deleted them.
    pub(super) purged: u64,
    /// Records that are malformed or were refused.
    pub(super) rejected: u64,
    /// Remarks about imported records: an invalid user name, or a BitLocker key without its id.
    pub(super) remarks: u64,
    /// Objects that are neither keys nor machines.
    pub(super) passed_over: u64,
    /// Those of them that are phones or tablets.
    pub(super) phones: u64,
    /// Keys that have neither a machine nor an id.
    pub(super) unfindable: u64,
    /// Records before the line given by `--from-line`.
    pub(super) skipped: u64,
    /// Everything up to this line is settled; 0 if nothing was answered.
    pub(super) settled_line: u64,
}

impl RecordCounts {
    /// Counts as kept the keys that this run has `stored`, although a retry has answered them as known.
    pub(super) fn correct_retries(&mut self, stored: u64) {
        let retried = stored.saturating_sub(self.kept).min(self.already_escrowed);
        (self.kept, self.already_escrowed) = (self.kept + retried, self.already_escrowed - retried);
    }

    /// Whether a pass with these counts has succeeded. `is_listed` says that --rejected-out was given.
    pub(super) fn verdict(&self, purpose: Purpose, is_listed: bool) -> Result<(), Failure> {
        let Self { rejected, records, passed_over, skipped, unfindable, .. } = *self;
        if records + skipped + passed_over == 0 {
            return Err(Failure::failed("the file has no records. Check that the export succeeded"));
        }
        if records + skipped == 0 {
            let message = format!(
                "nothing was recognised: none of the {passed_over} records is a recovery key or a computer"
            );
            return Err(Failure::failed(message).with_hint(
                "from Active Directory, export the msFVE-RecoveryInformation objects with the attribute \
                 msFVE-RecoveryPassword",
            ));
        }
        if purpose == Purpose::Verify && rejected + self.already_escrowed == 0 {
            return Err(Failure::failed(
                "nothing was verified, because no recovery key was read. If the source has keys, check that \
                 the account which reads or exports them is allowed to see them",
            ));
        }
        if purpose == Purpose::Verify && rejected > 0 {
            let failure = Failure::failed(format!(
                "{rejected} of {records} records are not in the cluster, or cannot be read"
            ));
            return Err(failure
                .with_hint("import the file again, and keep the old system until this command succeeds"));
        }
        if rejected > 0 {
            let list = if is_listed {
                "The --rejected-out file lists every rejected record with its line and the reason"
            } else {
                "To list every rejected record with its line and the reason, add --rejected-out FILE"
            };
            return Err(some_rejected(rejected, records).with_hint(format!(
                "correct the rejected records and import the file again. The other records are not \
                 affected. {list}"
            )));
        }
        if unfindable > 0 {
            let failure = Failure::failed(format!(
                "{} neither a computer name nor a key ID, and cannot be found by any search",
                counted(unfindable, "of the keys has", "of the keys have")
            ));
            return Err(failure.with_hint(
                "add their computers to the same file, or select the column of computer names with --map \
                 machine=NAME. Then run this command again",
            ));
        }
        Ok(())
    }
}

/// The failure of an import that has rejected some of its records.
pub(super) fn some_rejected(rejected: u64, records: u64) -> Failure {
    let verb = if rejected == 1 { "was" } else { "were" };
    Failure::failed(format!("{rejected} of {} {verb} rejected", counted(records, "record", "records")))
}

/// The result of an import.
#[derive(Serialize)]
pub(super) struct ImportSummary {
    pub(super) dry_run: bool,
    /// The id of the import, if anything was sent.
    pub(super) import: Option<RequestId>,
    #[serde(flatten)]
    pub(super) counts: RecordCounts,
    pub(super) understood: Understood,
    /// What it has changed, or would change; `None` if the cluster has not said.
    pub(super) changes: Option<ImportChanges>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(super) people: Option<PeopleCounts>,
    pub(super) seconds: f64,
    pub(super) per_second: f64,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(super) waiting_users: Option<WaitingUsers>,
}

/// The summary for people.
pub(super) fn text(summary: &ImportSummary, purpose: Purpose) -> String {
    let ImportSummary { dry_run, import, counts, understood, changes, seconds, per_second, .. } = summary;
    let well_formed = ("valid", (counts.records - counts.rejected).to_string());
    let mut lines = vec![("records", counts.records.to_string())];
    let has_machines = counts.machines_noted + counts.machines_known > 0;
    match purpose {
        Purpose::Check => lines.push(well_formed),
        Purpose::Compare | Purpose::Verify => {
            lines.push(("keys in the cluster", counts.already_escrowed.to_string()))
        }
        Purpose::Import { .. } => {}
    }
    if !*dry_run && (!has_machines || counts.kept + counts.already_escrowed > 0) {
        lines.push(("keys escrowed", counts.kept.to_string()));
        lines.push(("keys already escrowed", counts.already_escrowed.to_string()));
    }
    if has_machines {
        lines.push(("computers added or updated", counts.machines_noted.to_string()));
        lines.push(("computers unchanged", counts.machines_known.to_string()));
    }
    lines
        .push((if purpose == Purpose::Verify { "missing" } else { "rejected" }, counts.rejected.to_string()));
    for (name, count) in [
        ("keys purged earlier", counts.purged),
        ("warnings", counts.remarks),
        ("other records ignored", counts.passed_over),
        ("phones and tablets", counts.phones),
        ("keys without computer or ID", counts.unfindable),
        ("skipped", counts.skipped),
    ] {
        if count > 0 {
            lines.push((name, count.to_string()));
        }
    }
    lines.push(("computers in the file", understood.machines.to_string()));
    // An inventory says nothing about keys.
    if understood.is_about_keys || purpose == Purpose::Verify {
        lines.push(("computers without a key", understood.machines_without_key.to_string()));
    }
    if purpose != Purpose::Verify {
        let changed = match changes {
            Some(changes) => vec![
                ("new computers", changes.machines_added),
                ("of them with a duplicate name", changes.namesakes_added),
                ("newly retired computers", changes.machines_retired),
                ("new user assignments", changes.assignments_added),
                ("removed user assignments", changes.assignments_ended),
            ],
            None => vec![
                ("computers marked as retired", understood.retired as u64),
                ("user assignments in the file", understood.assignments as u64),
            ],
        };
        let is_shown = |(name, count): &(&str, u64)| *count > 0 || !name.starts_with("of them");
        lines.extend(changed.into_iter().filter(is_shown).map(|(name, count)| (name, count.to_string())));
        // The paths in a vendor's records are the same every night.
        let mapping = understood.mapping.iter().filter(|line| *dry_run || !line.contains(": "));
        let mapping = mapping.map(|line| line.replace(", ", "\n  ").replace(": ", ":\n  "));
        let lists = [("read as", mapping.collect::<Vec<_>>()), ("examples", understood.examples.clone())];
        lines.extend(
            lists
                .into_iter()
                .filter(|(_, list)| !list.is_empty())
                .map(|(name, list)| (name, list.join("\n"))),
        );
    }
    lines.extend([("seconds", format!("{seconds:.1}")), ("per second", format!("{per_second:.0}"))]);
    lines.extend(import.map(|id| ("import", id.to_string())));
    let facts = match &summary.people {
        Some(people) => format!("people\n{}\n\ncomputers and keys\n{}", people.facts(), facts(&lines)),
        None => facts(&lines),
    };
    match purpose {
        Purpose::Check => format!("dry run: nothing was sent\n\n{facts}"),
        Purpose::Compare => format!("dry run: nothing was changed\n\n{facts}"),
        Purpose::Verify | Purpose::Import { .. } => facts,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn keys_that_a_retry_has_answered_as_known_count_as_kept() {
        for (stored, expected) in [(3, (3, 7)), (8, (8, 2)), (99, (10, 0))] {
            let mut counts = RecordCounts { kept: 3, already_escrowed: 7, ..RecordCounts::default() };
            counts.correct_retries(stored);
            assert_eq!((counts.kept, counts.already_escrowed), expected);
        }
    }
}
