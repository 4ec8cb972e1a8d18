//! Asks the cluster which machine a source means by its id. Earlier files may have told it more than this one.

use strongroom_client::{Client, ClientError, ImportedDeposit, Label};
use strongroom_domain::computers::MACHINES_PER_ENTRY_MAX;
use strongroom_protocol::proto::{JoinedRow, SourceRow};
use strongroom_values::deposit::Renaming;
use strongroom_values::ids::{MachineId, UserName};
use strongroom_values::inventory::ImportedMachine;

use super::run::{ImportRun, Purpose};
use super::state::RecordLabel;

/// The record of a key or a machine.
pub(super) trait Record {
    fn domain(&self) -> &str;
    fn users(&self) -> &[UserName];

    /// Gives it to `machine`, which it also calls `name`.
    fn move_to(&mut self, machine: MachineId, name: Option<&str>, written: &mut Label);

    /// Returns whether it had any.
    fn drop_users(&mut self) -> bool;
}

impl Record for ImportedDeposit {
    fn users(&self) -> &[UserName] {
        self.deposit.user.as_slice()
    }

    fn domain(&self) -> &str {
        &self.machine_domain
    }

    fn move_to(&mut self, machine: MachineId, name: Option<&str>, written: &mut Label) {
        self.deposit.machine = machine;
        written.name.extend(name.filter(|_| written.name.is_empty()));
    }

    fn drop_users(&mut self) -> bool {
        self.deposit.user.take().is_some()
    }
}

impl Record for ImportedMachine {
    fn users(&self) -> &[UserName] {
        &self.users
    }

    fn domain(&self) -> &str {
        &self.description.domain
    }

    fn move_to(&mut self, machine: MachineId, name: Option<&str>, _: &mut Label) {
        self.machine = machine;
        self.description.name.extend(name.filter(|_| self.description.name.is_empty()));
    }

    fn drop_users(&mut self) -> bool {
        !std::mem::take(&mut self.users).is_empty()
    }
}

impl ImportRun {
    /// Gives `records` the machines that their source's ids mean.
    pub(super) async fn join<R: Record>(
        &self,
        client: &Client,
        records: &mut [(RecordLabel, (R, Label))],
    ) -> Result<(), ClientError> {
        let rows = Vec::from_iter(records.iter().filter_map(source_row));
        let mut answers = match self.ask(client, &rows).await {
            Err(_) if self.purpose == Purpose::Check => return Ok(()),
            answers => answers?,
        };
        // After a rename the other answers are out of date: a stale device would recreate the old name.
        if self.is_import() && answers.iter().any(|answer| answer.is_rename) {
            answers = self.ask(client, &rows).await?;
        }
        for ((label, record), answer) in
            records.iter_mut().filter(|(label, _)| label.source.is_some()).zip(answers)
        {
            self.follow(label, record, &answer);
        }
        Ok(())
    }

    /// The answers to `rows`, in their order.
    async fn ask(&self, client: &Client, rows: &[SourceRow]) -> Result<Vec<JoinedRow>, ClientError> {
        let mut answers = Vec::new();
        for chunk in rows.chunks(MACHINES_PER_ENTRY_MAX) {
            answers.extend(client.join_sources(chunk.to_vec(), !self.is_import()).await?);
        }
        Ok(answers)
    }

    fn follow(
        &self,
        label: &mut RecordLabel,
        (record, written): &mut (impl Record, Label),
        answer: &JoinedRow,
    ) {
        if answer.has_owner {
            record.drop_users();
        }
        if answer.is_stale {
            written.notes.is_retired = None;
            if record.drop_users() && self.purpose != Purpose::Verify {
                let remark = "the users in this row are not assigned, because its key is no longer in use. \
                    No action is needed unless they still use the computer. If they do, run `strongroom machine user add COMPUTER USER`";
                self.remark(label, None, Some(remark.to_owned()));
            }
        }
        self.state().shares_numbers |= answer.is_shared;
        let Some(source) = &mut label.source else { return };
        source.is_complete = answer.is_complete;
        if !answer.machine.is_empty() {
            // The row does not go to the machine that it names, so it neither makes nor confirms a rename.
            written.notes.rename = Renaming::Never;
        }
        let Ok(machine) = answer.machine.parse::<MachineId>() else { return };
        let name = std::mem::replace(&mut label.machine, machine.clone());
        let has_only_id = name.has_host_of(&source.id);
        source.followed_from = (has_only_id || !machine.has_host_of(&source.id)).then(|| name.clone());
        if machine.has_host_of(&source.id) && self.purpose != Purpose::Verify {
            let remark = format!(
                "another device already has the name {name}, so this one is imported as {machine}. If they \
                 are the same computer, an officer can run `strongroom machine merge`"
            );
            self.remark(label, None, Some(remark));
        }
        record.move_to(machine, Some(name.as_str()).filter(|_| !has_only_id), written);
    }
}

/// Rows whose machines get their source's ids once they are stored.
#[derive(Default)]
pub(super) struct DeviceLinks {
    rows: Vec<SourceRow>,
    lines: Vec<u64>,
}

impl DeviceLinks {
    /// The line of `record` stays unanswered until the links are sent, so that a resumed import comes to it again.
    pub(super) fn add(&mut self, run: &ImportRun, record: &(RecordLabel, (impl Record, Label))) {
        let source = record.0.source.as_ref().filter(|source| !source.is_complete);
        let (Some(mut row), Some(source)) = (source_row(record), source) else { return };
        if let Some(name) = &source.followed_from {
            // The row does not say that the id belongs to the machine's present name.
            row.machine = name.to_string();
        }
        *run.state().unanswered.entry(record.0.line).or_default() += 1;
        self.lines.push(record.0.line);
        self.rows.push(row);
    }

    pub(super) async fn send(self, run: &ImportRun, client: &Client) -> Result<(), ClientError> {
        for chunk in self.rows.chunks(MACHINES_PER_ENTRY_MAX) {
            client.join_sources(chunk.to_vec(), false).await?;
        }
        self.lines.into_iter().for_each(|line| run.state().settle(line));
        Ok(())
    }
}

fn source_row((label, (record, written)): &(RecordLabel, (impl Record, Label))) -> Option<SourceRow> {
    let source = label.source.as_ref()?;
    Some(SourceRow {
        source_id: source.id.to_string(),
        machine: label.machine.to_string(),
        domain: record.domain().to_owned(),
        serial: written.serial.clone(),
        key_id: label.key_id.map(|id| id.to_string()).unwrap_or_default(),
        has_uncertain_id: source.notes.has_uncertain_id,
        names_enroller: source.notes.names_enroller && !written.notes.overrules,
        users: record.users().iter().map(UserName::to_string).collect(),
        ..SourceRow::default()
    })
}
