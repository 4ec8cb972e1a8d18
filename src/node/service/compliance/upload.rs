//! Uploads of compliance documents. This node's own replica tells whether a document says anything new. If
//! not, only a contact of a few bytes goes through the log. Each batch of a stream takes one or two log
//! entries.

use std::pin::pin;
use std::sync::Arc;

use futures_util::{StreamExt as _, stream};
use strongroom_domain::callers::Operation;
use strongroom_domain::compliance::upload::{COMPLIANCE_BATCH_MAX, Contact, UploadOutcome};
use strongroom_domain::computers::names::domain_by;
use strongroom_domain::computers::names::labels::MachineLabel;
use strongroom_domain::computers::reported::agent::AgentReport;
use strongroom_domain::computers::reported::{ComplianceDocument, MachineReport, Merged};
use strongroom_domain::dispatch::{Action, Reply};
use strongroom_domain::{approvals, computers};
use strongroom_protocol::proto::{
    self, PutComplianceRequest, PutComplianceResponse, PutManyRequest, PutManyResponse, WaitingUsers,
};
use strongroom_protocol::wording;
use strongroom_store::view::View;
use strongroom_values::ids::Role;
use strongroom_values::refusal::Refusal;
use tokio_util::task::AbortOnDropHandle;

use super::{Service, unexpected};
use crate::raft::{Committed, NodeError};
use crate::service::authz::Caller;
use crate::service::machines::waiting_users;
use crate::service::serving::{ResponseStream, Serving, spawn};
use crate::service::{RequestStream, ServiceError, wire};

/// Batches of one stream that are processed at once: while one waits for a quorum, the next is read.
const BATCHES_IN_FLIGHT_MAX: usize = 4;
/// Answers that wait for the client to read them.
const ANSWERS_AHEAD: usize = 1;

/// What the log entries of one upload have in common.
#[derive(Default)]
struct Stored {
    /// The entry after which all reports are stored.
    index: u64,
    waiting_users: Option<WaitingUsers>,
}

impl Service {
    /// Starts a stream of uploads. Its batches are answered in their order.
    pub async fn put_many_compliance(
        &self,
        caller: &Caller,
        request: RequestStream<PutManyRequest>,
    ) -> Result<ResponseStream<PutManyResponse>, ServiceError> {
        self.authorize(caller, Operation::ReportComplianceMany)?;
        let (serving, answers) = Serving::begin(self, caller, self.streams.uploads.take()?, ANSWERS_AHEAD);
        let (service, caller, serving) = (self.clone(), caller.clone(), Arc::new(serving));
        spawn(async move {
            let by = caller.identity.clone();
            let work = Box::pin(answer_batches(service, caller, serving.clone(), request));
            if let Err(why) = serving.unless_abandoned(work).await {
                tracing::info!(%by, why = why.message(), "upload stream ended early");
                serving.end(why);
            }
        });
        Ok(answers)
    }

    /// Stores one document.
    pub(super) async fn store_document(
        &self,
        caller: &Caller,
        request: PutComplianceRequest,
    ) -> Result<PutComplianceResponse, ServiceError> {
        let document = self.read_report(caller, &request.document, &mut String::new())?;
        self.check_speaks_for(caller, Operation::ReportCompliance, &document.0.machine)?;
        let own = wire::optional(&request.agent_report, AgentReport::from_json)?;
        let reports = self.place_reports(caller, vec![document]).await?;
        let machine = reports[0].machine.to_string();
        let (outcomes, Stored { index, waiting_users }) = self.commit_reports(caller, reports, own).await?;
        match outcomes.into_iter().next() {
            Some(UploadOutcome::Refused(refusal)) => Err(refusal.into()),
            outcome => {
                let outcome = outcome.map(|outcome| answer(machine, outcome));
                Ok(PutComplianceResponse { outcome, index, waiting_users, ..Default::default() })
            }
        }
    }

    /// Stores a batch. Each document is answered by itself.
    async fn store_documents(
        &self,
        caller: &Caller,
        documents: Vec<String>,
    ) -> Result<PutManyResponse, ServiceError> {
        wire::check_count("documents", documents.len(), COMPLIANCE_BATCH_MAX)?;
        let mut reports = Vec::with_capacity(documents.len());
        // For each document its machine, and the reason if it is refused already.
        let mut results = Vec::with_capacity(documents.len());
        for document in &documents {
            let mut named = String::new();
            match self.read_report(caller, document, &mut named) {
                Ok(document) => {
                    results.push((document.0.machine.to_string(), None));
                    reports.push(document);
                }
                Err(NodeError::Invalid(invalid)) => results.push((named, Some(invalid))),
                Err(error) => return Err(error.into()),
            }
        }
        let (outcomes, Stored { index, waiting_users }) =
            self.commit_reports(caller, self.place_reports(caller, reports).await?, None).await?;
        let mut outcomes = outcomes.into_iter();
        let answers = results.into_iter().filter_map(|(machine, invalid)| {
            let refused = invalid.map(|invalid| UploadOutcome::Refused(invalid.into()));
            Some(answer(machine, refused.or_else(|| outcomes.next())?))
        });
        Ok(PutManyResponse { outcomes: answers.collect(), index, waiting_users })
    }

    /// The report in a document, for the machine that its name means, and its label. `named` becomes the machine as the
    /// document names it, which tells the caller what a refusal is about.
    fn read_report(
        &self,
        caller: &Caller,
        document: &str,
        named: &mut String,
    ) -> Result<(MachineReport, MachineLabel), NodeError> {
        let ComplianceDocument { mut report, serial, tpm } = ComplianceDocument::from_json(document)?;
        *named = report.machine.to_string();
        report.machine =
            self.resolve_machine(&report.machine, domain_by(&caller.identity, &report.domain))?;
        let label =
            MachineLabel { tpm, ..MachineLabel::read(report.machine.clone(), &report.domain, "", &serial) };
        Ok((report, label))
    }

    /// Stores the serial numbers and TPM states of `documents`. Returns their reports, each for the machine
    /// that it means then.
    async fn place_reports(
        &self,
        caller: &Caller,
        documents: Vec<(MachineReport, MachineLabel)>,
    ) -> Result<Vec<MachineReport>, ServiceError> {
        let (mut reports, labels): (Vec<_>, Vec<_>) = documents.into_iter().unzip();
        let says_more = |(place, label): &(usize, MachineLabel)| {
            !label.is_blank() || label.machine != reports[*place].machine
        };
        let (places, labels): (Vec<usize>, Vec<_>) = labels.into_iter().enumerate().filter(says_more).unzip();
        for (place, id) in places.into_iter().zip(self.label(caller, labels).await?.0) {
            reports[place].machine = id;
        }
        Ok(reports)
    }

    /// Commits reports. Returns their outcomes.
    /// Only a single report comes with what its agent says of its `own` work.
    async fn commit_reports(
        &self,
        caller: &Caller,
        reports: Vec<MachineReport>,
        own: Option<AgentReport>,
    ) -> Result<(Vec<UploadOutcome>, Stored), ServiceError> {
        // A contact for each report that says nothing new.
        let (is_single, is_importer) = (reports.len() == 1, caller.identity.role == Role::Importer);
        let compare = move |view: &View| {
            // The users of a stored report may have been left out, and a contact would not name them again.
            let repeats_users = is_importer && approvals::is_on(view)?;
            let contact = |report: &MachineReport| {
                let (machine, digest) = (&report.machine, report.digest());
                let is_known = (!repeats_users || report.users.is_empty())
                    && computers::is_last_report(view, machine, &digest)?
                    && computers::required(view, machine)?
                        .agent
                        .as_ref()
                        .and_then(|agent| agent.report.as_ref())
                        == own.as_ref();
                Ok(is_known.then(|| Contact { machine: machine.clone(), at: report.at, digest }))
            };
            let contacts = reports.iter().map(contact).collect::<Result<Vec<_>, NodeError>>()?;
            Ok((reports, contacts, own))
        };
        let (reports, contacts, own) = if is_single {
            self.node.read_briefly(move |node| compare(&node.view()?)).await?
        } else {
            self.read_state(compare).await?
        };
        let (mut all, mut outcomes) = (Stored::default(), vec![None; reports.len()]);
        let known: Vec<usize> = (0..reports.len()).filter(|place| contacts[*place].is_some()).collect();
        if !known.is_empty() {
            let action = Action::NoteContact(contacts.into_iter().flatten().collect());
            let noted = self.commit_uploads(caller, action, known.len(), &mut all).await?;
            for (place, outcome) in known.into_iter().zip(noted) {
                // If another report came in meanwhile, this one is committed below, as a whole.
                let is_outdated = matches!(outcome, UploadOutcome::Taken { merged: Merged::Changed, .. });
                outcomes[place] = Some(outcome).filter(|_| !is_outdated);
            }
        }
        let new = reports.into_iter().zip(&outcomes).filter(|(_, outcome)| outcome.is_none());
        let new: Vec<_> = new.map(|(report, _)| report).collect();
        if !new.is_empty() {
            let count = new.len();
            let action = match (own, &new[..]) {
                (Some(own), [report]) => Action::ReportAgent { report: Box::new(report.clone()), own },
                _ => Action::ReportCompliance(new),
            };
            let mut stored = self.commit_uploads(caller, action, count, &mut all).await?.into_iter();
            outcomes
                .iter_mut()
                .filter(|outcome| outcome.is_none())
                .for_each(|outcome| *outcome = stored.next());
        }
        Ok((outcomes.into_iter().flatten().collect(), all))
    }

    /// Commits `count` uploads as one entry, and notes that entry in `all`.
    async fn commit_uploads(
        &self,
        caller: &Caller,
        action: Action,
        count: usize,
        all: &mut Stored,
    ) -> Result<Vec<UploadOutcome>, ServiceError> {
        let Committed { position, reply, denial } = self.commit(&caller.bulk_command(action)).await?;
        all.index = position.index.max(all.index);
        all.waiting_users = denial.map(waiting_users).or(all.waiting_users.take());
        match reply {
            Reply::ComplianceNoted(outcomes) if outcomes.len() == count => Ok(outcomes),
            other => Err(unexpected(&other)),
        }
    }
}

/// Answers every batch. Batches that were read before the stream ended, for whatever reason, are still answered.
async fn answer_batches(
    service: Service,
    caller: Caller,
    serving: Arc<Serving<PutManyResponse>>,
    batches: RequestStream<PutManyRequest>,
) -> Result<(), ServiceError> {
    let batches = stream::try_unfold((serving.clone(), batches), |(serving, mut batches)| async move {
        let batch = serving.next(&mut batches).await?;
        serving.check()?;
        Ok(batch.map(|batch| (batch, (serving, batches))))
    });
    // Each batch has a task of its own, so that it does not wait for the client to read answers. It ends with the stream.
    let answers = batches.map(move |batch: Result<PutManyRequest, ServiceError>| {
        let (service, caller) = (service.clone(), caller.clone());
        AbortOnDropHandle::new(spawn(async move {
            let documents = batch?.documents;
            service.unless_removed(service.store_documents(&caller, documents)).await
        }))
    });
    let mut answers = pin!(answers.buffered(BATCHES_IN_FLIGHT_MAX));
    while let Some(answer) = answers.next().await {
        let answer = answer
            .map_err(|error| ServiceError::bug(format!("storing a batch of reports failed: {error}")))??;
        serving.send(answer).await?;
    }
    Ok(())
}

fn answer(machine: String, outcome: UploadOutcome) -> proto::UploadOutcome {
    let (merged, rotation_owed_since) = match outcome {
        UploadOutcome::Taken { merged, rotation_owed_since } => (merged, rotation_owed_since),
        UploadOutcome::Refused(refusal) => {
            let error = wording::message(&refusal);
            let field = if let Refusal::Invalid(invalid) = refusal { invalid.field } else { String::new() };
            let outcome = "refused".to_owned();
            return proto::UploadOutcome { machine, outcome, field, error, ..Default::default() };
        }
    };
    let (outcome, state_changed, clock_ahead) = match merged {
        Merged::Newest { state_changed, clock_ahead } => ("newest", state_changed, clock_ahead),
        Merged::Repeated => ("repeated", false, false),
        Merged::Superseded | Merged::Changed => ("superseded", false, false),
    };
    proto::UploadOutcome {
        machine,
        outcome: outcome.to_owned(),
        state_changed,
        clock_ahead,
        rotation_owed_since_ms: rotation_owed_since.map(|since| since.0),
        ..Default::default()
    }
}
