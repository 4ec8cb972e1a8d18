//! The quiet round, which is one call.
//!
//! If the report is the same as the last one, the agent sends it first, and the answer carries all that the round would ask.
//! The work on the volumes is the same as in any round, and never acts on an answer of an earlier one. Once it escrows or
//! confirms a key, it asks the cluster again and sends another report. So no new report ever comes before its keys.

use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Mutex, OnceLock};

use aws_lc_rs::digest::{SHA256, digest};
use serde::{Deserialize, Serialize};
use strongroom_client::{ClientError, QuietAnswers, QuietRound};
use strongroom_domain::computers::reported::ComplianceDocument;
use strongroom_domain::computers::reported::agent::AgentReport;
use strongroom_protocol::proto::{Directory, RotationKey};
use strongroom_protocol::tls::Tls;
use strongroom_util::mutex::lock;
use strongroom_values::ids::{KeyId, MachineId};
use strongroom_values::requirements::Requirements;

use super::{ENROLMENT_KEY_FILE, Uplink};
use crate::AgentErrorKind::Away;
use crate::route::Route;
use crate::{AgentError, AgentState};

/// What the state file keeps of the last report.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub struct LastReport {
    cluster: String,
    digest: String,
    pub(crate) machine: MachineId,
    /// The report of a Windows computer depends on them. They decide nothing else.
    pub(crate) requirements: Requirements,
}

/// What an uplink knows about the report of its round.
#[derive(Default)]
pub(super) struct Quiet {
    /// The report to begin with, and its digest.
    pub first: OnceLock<(QuietRound, String)>,
    pub answers: OnceLock<QuietAnswers>,
    /// A node was reached, but did not store that report. The round can still learn its requirements.
    pub write_outage: OnceLock<AgentError>,
    /// The round has sent something else since, so the answer about the keys may be outdated.
    pub has_written: AtomicBool,
    /// The requirements of this round.
    pub requirements: OnceLock<Requirements>,
    pub last: Mutex<Option<LastReport>>,
}

impl Quiet {
    /// Makes this report the first call of the round, if it is the same as the last one.
    pub fn offer(&self, state: &AgentState, document: &ComplianceDocument, own: &AgentReport) {
        let digest = digest_of(document, own);
        let Some(last) = state.last_report.as_ref().filter(|last| last.digest == digest) else { return };
        let present = state.volumes.iter().filter(|volume| !volume.is_absent);
        let round = QuietRound {
            cluster: last.cluster.clone(),
            machine: last.machine.clone(),
            document: document.to_json(),
            own: own.to_json(),
            may_change: state.may_change,
            receipts: present.filter_map(|volume| volume.key.as_ref()?.receipt.clone()).collect(),
        };
        self.first.get_or_init(|| (round, digest));
    }

    /// The keys with these ids, if the cluster has called all of them settled, and that still holds.
    pub fn settled(&self, ids: &[KeyId]) -> Option<Vec<RotationKey>> {
        let keys =
            self.answers.get()?.settled.as_ref().filter(|_| !self.has_written.load(Ordering::Relaxed))?;
        let find = |id: String| keys.iter().find(|key| key.key_id == id).cloned();
        ids.iter().map(KeyId::to_string).map(find).collect()
    }

    /// The cluster that has taken this report at the start of the round, if nothing was sent since.
    pub fn taken_by(&self, document: &ComplianceDocument, own: &AgentReport) -> Option<String> {
        let (round, digest) = self.first.get().filter(|_| self.answers.get().is_some())?;
        let is_current = !self.has_written.load(Ordering::Relaxed) && *digest == digest_of(document, own);
        is_current.then(|| round.cluster.clone())
    }

    /// Notes that `cluster` has this report. It is empty if only the plain report was accepted.
    pub fn note_report(&self, cluster: String, document: &ComplianceDocument, own: &AgentReport) {
        let requirements = self.requirements.get().filter(|_| !cluster.is_empty()).cloned();
        *lock(&self.last) = requirements.map(|requirements| LastReport {
            cluster,
            digest: digest_of(document, own),
            machine: document.report.machine.clone(),
            requirements,
        });
    }
}

impl Uplink<'_> {
    /// Sends the report that was offered, if any. Returns the directory if the answer has one.
    pub(super) async fn report_first(
        &self,
        route: &Route,
        tls: &Tls,
    ) -> Result<Option<Directory>, AgentError> {
        // After an enrolment the cluster sees another device.
        let may_enrol = || self.agent.settings.profile.join(ENROLMENT_KEY_FILE).exists();
        let Some((round, _)) = self.quiet.first.get().filter(|_| !may_enrol()) else { return Ok(None) };
        // With the certificate of another name, the report and its answers would be those of the former machine.
        if !tls.identity().name.parse::<MachineId>().is_ok_and(|own| own == round.machine) {
            return Ok(None);
        }
        match route.call(|client| client.quiet_round(round)).await {
            Ok(answers) => {
                Ok(answers.map(|answers| self.quiet.answers.get_or_init(|| answers).directory.clone()))
            }
            Err(error @ ClientError::Unavailable { reached: false, .. }) => {
                self.directory.get_or_init(|| None);
                Err(error.into())
            }
            Err(error) => {
                // The usual calls meet any other error again, and can mend some, such as an expired certificate.
                let error = AgentError::from(error);
                if error.kind == Away {
                    self.quiet.write_outage.get_or_init(|| error);
                }
                Ok(None)
            }
        }
    }
}

/// A hash of all that a report says, without its time.
fn digest_of(document: &ComplianceDocument, own: &AgentReport) -> String {
    let ComplianceDocument { report, serial, tpm } = document;
    let rest = format!("{serial:?} {tpm} {}", own.to_json());
    let bytes = [&report.digest()[..], rest.as_bytes()].concat();
    data_encoding::HEXLOWER.encode(digest(&SHA256, &bytes).as_ref())
}
