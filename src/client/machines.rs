//! Bulk import of machines: several in a message, several messages in flight. A message without an answer is
//! sent to another node, which is safe: a known machine is simply reported as known.

use futures_util::stream::{Stream, StreamExt as _};
use strongroom_protocol::metadata::TraceId;
use strongroom_protocol::proto::{
    self, CountImportRequest, CountImportResponse, ForeseenRow, ImportMachinesRequest, JoinSourcesRequest,
    JoinedRow, MachineAnswer, SourceRow,
};

use strongroom_values::ids::Timestamp;
use strongroom_values::inventory::ImportedMachine;

use super::call::Compared;
use super::{BulkRefused, Client, ClientError, Label};

/// Most machines of one message: it fits a node's limit even with every field at its maximum.
pub const MACHINES_PER_MESSAGE_MAX: usize = 64;
/// Most messages in flight.
const MESSAGES_UNDER_WAY_MAX: usize = 4;

/// The result for one machine.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum MachineNoted {
    /// Something about it was new.
    New,
    /// Everything about it was known.
    KnownBefore,
    /// The machine was refused, and would be refused again.
    Refused(BulkRefused),
}

impl Client {
    /// This client, with all its bulk calls as one import of this `id`. Otherwise each call is a newer import than the
    /// one before, and replaces its users.
    #[must_use]
    pub fn importing(self, id: TraceId) -> Self {
        Self { import: Some(id), ..self }
    }

    pub(super) fn import_trace(&self) -> TraceId {
        self.import.clone().unwrap_or_else(TraceId::draw)
    }

    /// Imports every machine that `machines` yields, each with a tag of the caller's. Calls `answered` with
    /// the tag and the result of each, in their order. Ends when all are answered.
    ///
    /// # Errors
    /// Any [`ClientError`]. Answered machines stand; the outcome of the others is unknown. Repeating is safe.
    pub async fn import_machines<T: Send>(
        &self,
        machines: impl Stream<Item = (T, ImportedMachine)> + Send,
        answered: impl FnMut(T, MachineNoted) + Send,
    ) -> Result<(), ClientError> {
        self.import_labelled_machines(
            machines.map(|(tag, machine)| (tag, (machine, Label::default()))),
            answered,
        )
        .await
    }

    /// As [`Client::import_machines`], with the serial number of each machine.
    ///
    /// # Errors
    /// As [`Client::import_machines`].
    pub async fn import_labelled_machines<T: Send>(
        &self,
        machines: impl Stream<Item = (T, (ImportedMachine, Label))> + Send,
        mut answered: impl FnMut(T, MachineNoted) + Send,
    ) -> Result<(), ClientError> {
        let trace = self.import_trace();
        // Machines that are ready go together; none waits for more.
        let messages = machines.ready_chunks(MACHINES_PER_MESSAGE_MAX).map(|chunk| {
            let (tags, machines): (Vec<T>, Vec<_>) = chunk.into_iter().unzip();
            let request = ImportMachinesRequest { machines: machines.into_iter().map(message).collect() };
            let trace = trace.clone();
            async move { (tags, self.call_as(trace, |_| request.clone()).await) }
        });
        let mut messages = std::pin::pin!(messages.buffered(MESSAGES_UNDER_WAY_MAX));
        while let Some((tags, response)) = messages.next().await {
            let proto::ImportMachinesResponse { answers, waiting_users, .. } = response?;
            self.note_waiting(waiting_users);
            if answers.len() != tags.len() {
                let what = "the node's response does not match the list of computers that was sent";
                return Err(ClientError::Malformed { what });
            }
            for (tag, answer) in tags.into_iter().zip(answers) {
                answered(tag, read(answer));
            }
        }
        Ok(())
    }

    /// For each machine, whether the cluster knows all of it. It changes nothing.
    pub async fn knows_machines(
        &self,
        machines: &[(ImportedMachine, Label)],
    ) -> Result<Vec<bool>, ClientError> {
        let mut known = Vec::new();
        for chunk in machines.chunks(MACHINES_PER_MESSAGE_MAX) {
            let request = ImportMachinesRequest { machines: chunk.iter().cloned().map(message).collect() };
            let answers = self.call(|_| Compared(request.clone())).await?.answers;
            if answers.len() != chunk.len() {
                return Err(ClientError::Malformed {
                    what: "the node's response does not match the list of computers that was sent",
                });
            }
            known.extend(answers.iter().map(|answer| answer.known_before));
        }
        Ok(known)
    }

    /// Joins `rows` by their source's id. Returns an answer for each, or none if the cluster cannot do that.
    pub async fn join_sources(
        &self,
        rows: Vec<SourceRow>,
        dry_run: bool,
    ) -> Result<Vec<JoinedRow>, ClientError> {
        let request = JoinSourcesRequest { rows, dry_run };
        let joined = self.call_as(self.import_trace(), |_| request.clone()).await?;
        self.note_waiting(joined.waiting_users);
        Ok(joined.rows)
    }

    /// The changes of this import so far, and those with `rows`, each of which may have a key and its date. They are absent if the
    /// cluster does not count them.
    pub async fn count_import(
        &self,
        rows: &[(DatedKey, (ImportedMachine, Label))],
    ) -> Result<CountImportResponse, ClientError> {
        let rows = rows.iter().cloned().map(|((key, made_at), row)| ForeseenRow {
            machine: Some(message(row)),
            made_at_ms: made_at.map(|at| at.0),
            key,
        });
        let request = CountImportRequest { rows: rows.collect() };
        self.call_as(self.import_trace(), |_| request.clone()).await
    }
}

type DatedKey = (Option<proto::ForeseenKey>, Option<Timestamp>);

fn message((imported, label): (ImportedMachine, Label)) -> proto::ImportedMachine {
    let ImportedMachine { machine, description, users } = imported;
    proto::ImportedMachine {
        machine: machine.into(),
        domain: description.domain,
        name: description.name,
        make: description.make,
        model: description.model,
        r#type: description.machine_type.to_string(),
        os: description.os,
        serial: label.serial,
        unit: label.unit,
        notes: Some(label.notes.into()),
        users: users.into_iter().map(String::from).collect(),
    }
}

pub(super) fn read(answer: MachineAnswer) -> MachineNoted {
    match answer {
        MachineAnswer { refused: Some(refused), .. } => MachineNoted::Refused(refused.into()),
        MachineAnswer { known_before: true, .. } => MachineNoted::KnownBefore,
        MachineAnswer { .. } => MachineNoted::New,
    }
}

#[cfg(test)]
mod tests {
    use prost::Message as _;
    use strongroom_protocol::metadata::API_MESSAGE_MAX_BYTES;
    use strongroom_values::ids::{MACHINE_ID_MAX_BYTES, USER_PART_MAX_BYTES};
    use strongroom_values::inventory::Description;
    use strongroom_values::limits::{TEXT_MAX_BYTES, UNIT_MAX_BYTES, USERS_MAX};
    use strongroom_values::words::MachineType;

    use super::*;

    #[test]
    fn a_node_takes_a_message_of_the_longest_machines() {
        let text = || "x".repeat(TEXT_MAX_BYTES);
        let part = "u".repeat(USER_PART_MAX_BYTES);
        let longest = ImportedMachine {
            machine: "m".repeat(MACHINE_ID_MAX_BYTES).parse().unwrap(),
            description: Description {
                domain: text(),
                name: text(),
                make: text(),
                model: text(),
                machine_type: MachineType::Portable,
                os: text(),
            },
            users: vec![format!(r"{part}\{part}").parse().unwrap(); USERS_MAX],
        };
        longest.check().unwrap();
        let machines = vec![
            message((
                longest,
                Label { serial: text(), name: text(), unit: "x".repeat(UNIT_MAX_BYTES), ..Label::default() }
            ));
            MACHINES_PER_MESSAGE_MAX
        ];
        assert!(ImportMachinesRequest { machines }.encoded_len() < API_MESSAGE_MAX_BYTES);
    }
}
