//! What the cluster remembers of the agent of one machine, and of the recoveries that may be its fault.

use serde::{Deserialize, Serialize};
use strongroom_rows::StateError;
use strongroom_values::ids::{DeviceId, KeyId, MachineId, Timestamp};
use strongroom_values::tally::{DAY_MS, HOUR_MS};

use crate::computers::access::Access;
use crate::computers::reported::MachineReport;
use crate::computers::reported::agent::AgentReport;
use crate::computers::{self, lookup, past};
use crate::context::Context;
use crate::keys::KeyRecord;

/// A recovery is unusual this long after a change or another recovery. The finding then lasts as long.
const UNUSUAL_FOR_MS: u64 = 7 * DAY_MS;
/// How long a refused device is a finding. Its computer may be switched off for a holiday.
const REFUSED_FOR_MS: u64 = 30 * DAY_MS;
/// Reveals belong to one lock-out up to this pause between them, even if the machine runs: its user opens one drive after
/// the other, or has mistyped a key.
const LOCK_OUT_PAUSE_MS: u64 = 4 * HOUR_MS;
/// Changes that follow an audited one within this time get no record, so that a device cannot fill the trail.
const AUDIT_PAUSE_MS: u64 = HOUR_MS / 6;

/// A computer has one if it has sent an [`AgentReport`], was recovered, or has several devices. All its times are the cluster's.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct AgentRecord {
    /// What came with the newest report of the machine.
    pub report: Option<AgentReport>,
    /// When the agent last changed how a drive is protected or unlocked.
    pub changed_at: Option<Timestamp>,
    /// When a change was last audited.
    pub audited_at: Option<Timestamp>,
    /// The last recovery.
    pub recovery: Option<Recovery>,
    /// The beginning of the last unusual one.
    pub unusual_at: Option<Timestamp>,
    /// When a device was last refused under its name, if none has enrolled since.
    pub refused_at: Option<Timestamp>,
    /// The last reports of its other devices in use, beside the one that has sent the stored report.
    pub other_reports: Vec<OtherReport>,
    /// The last time in which the machine's own reports came from a device that is not believed.
    pub doubt: Option<Doubt>,
}

/// While it lasts, a status is at best unknown.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Doubt {
    /// The last device that has reported in it.
    pub device: DeviceId,
    /// Its beginning.
    pub since: Timestamp,
    /// The first report of a believed sender.
    pub until: Option<Timestamp>,
}

impl Doubt {
    /// Whether the doubt held at the time `at`.
    pub fn covers(self, at: Timestamp) -> bool {
        self.since <= at && self.until.is_none_or(|until| at < until)
    }
}

/// The last report of a further device.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct OtherReport {
    /// The device.
    pub device: DeviceId,
    /// The report, without its users.
    pub report: MachineReport,
    /// Its effective time.
    pub at: Timestamp,
}

/// The reveals of one lock-out.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Recovery {
    /// The time of the first.
    pub first_at: Timestamp,
    /// The time of the last.
    pub last_at: Timestamp,
    /// The key of the last.
    pub key_id: KeyId,
}

/// Why a recovery is unusual.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum RecoveryCause {
    /// The agent changed the machine in the week before.
    AfterChange,
    /// There was another one in the week before.
    TwiceInAWeek,
}

/// What the audit trail gets after an edit of an [`AgentRecord`].
#[derive(Debug, Default)]
pub(crate) struct Noted {
    /// The time of a change by the agent.
    pub change: Option<Timestamp>,
    /// The last recovery has turned out to be unusual.
    pub unusual: Option<RecoveryCause>,
}

impl AgentRecord {
    /// Changes the record of the computer `id`, and keeps what reports of the past need of it.
    pub(crate) fn edit<T>(
        context: &mut Context<'_>,
        id: &MachineId,
        change: impl FnOnce(&mut Self) -> T,
    ) -> Result<T, StateError> {
        let stored = lookup::required(context.state, id)?.agent.clone().unwrap_or_default();
        let mut record = stored.clone();
        let result = change(&mut record);
        if record != stored {
            past::note_agent(context.state, id, (&stored, &record), context.at)?;
            computers::change(context.state, id, |computer| computer.agent = Some(record))?;
        }
        Ok(result)
    }

    /// The beginning and the end of the last finding `unusual-recovery`.
    pub(crate) fn finding(&self) -> Option<(Timestamp, Timestamp)> {
        self.unusual_at.map(|since| (since, Timestamp(since.0.saturating_add(UNUSUAL_FOR_MS))))
    }

    /// The beginning and the end of the finding `device-refused`.
    pub(crate) fn refusal(&self) -> Option<(Timestamp, Timestamp)> {
        self.refused_at.map(|since| (since, Timestamp(since.0.saturating_add(REFUSED_FOR_MS))))
    }

    /// Notes a change of which the device says that it was `age_ms` before `now`. An age is right even if the clock of the
    /// device is not. The report of a change may arrive only after the recovery that it has caused.
    pub(crate) fn note_change(&mut self, age_ms: u64, now: Timestamp) -> Noted {
        self.changed_at = Some(Timestamp(now.0.saturating_sub(age_ms)));
        let is_audited = self.audited_at.is_none_or(|at| now.0.saturating_sub(at.0) >= AUDIT_PAUSE_MS);
        if is_audited {
            self.audited_at = Some(now);
        }
        Noted { change: self.changed_at.filter(|_| is_audited), unusual: self.judge(None) }
    }

    /// Notes that `key` was shown at the time `at`. The machine last reported at `contact_at`.
    pub(crate) fn note_reveal(
        &mut self,
        key: &KeyRecord,
        at: Timestamp,
        contact_at: Timestamp,
    ) -> Option<RecoveryCause> {
        let before = self.recovery;
        if let Some(last) = before.filter(|last| !self.is_over(last, key, at, contact_at)) {
            self.recovery = Some(Recovery { last_at: last.last_at.max(at), key_id: key.id, ..last });
            return None;
        }
        self.recovery = Some(Recovery { first_at: at, last_at: at, key_id: key.id });
        self.judge(before.map(|before| before.last_at))
    }

    /// Takes the later of each time from `other`, which is another record of the computer `id`.
    pub(crate) fn absorb(&mut self, id: &MachineId, other: &Self) {
        self.changed_at = self.changed_at.max(other.changed_at);
        self.audited_at = self.audited_at.max(other.audited_at);
        self.unusual_at = self.unusual_at.max(other.unusual_at);
        self.refused_at = self.refused_at.max(other.refused_at);
        for theirs in &other.other_reports {
            self.other_reports.retain(|own| own.device != theirs.device);
            let report = MachineReport { machine: id.clone(), ..theirs.report.clone() };
            self.other_reports.push(OtherReport { report, ..*theirs });
        }
        self.recovery = self.recovery.into_iter().chain(other.recovery).max_by_key(|own| own.last_at);
    }

    /// Whether the lock-out `last` had ended before `key` was shown. A machine that has not reported since is still locked.
    fn is_over(&self, last: &Recovery, key: &KeyRecord, at: Timestamp, contact_at: Timestamp) -> bool {
        let is_since = |time: Timestamp| time > last.last_at;
        let is_needed_again = key.id == last.key_id && self.changed_at.is_some_and(is_since);
        let is_long_ago = at.0.saturating_sub(last.last_at.0) > LOCK_OUT_PAUSE_MS;
        is_since(at) && is_since(contact_at) && (is_since(key.escrowed_at) || is_needed_again || is_long_ago)
    }

    /// The cause, if the last recovery is unusual, and that is new. The one `before` it had ended by then.
    fn judge(&mut self, before: Option<Timestamp>) -> Option<RecoveryCause> {
        let began = self.recovery.map(|own| own.first_at).filter(|began| self.unusual_at != Some(*began))?;
        let is_recent = |time: Timestamp| time <= began && began.0 - time.0 <= UNUSUAL_FOR_MS;
        let cause = match () {
            () if self.changed_at.is_some_and(is_recent) => RecoveryCause::AfterChange,
            () if before.is_some_and(is_recent) => RecoveryCause::TwiceInAWeek,
            () => return None,
        };
        self.unusual_at = Some(began);
        Some(cause)
    }
}

/// Updates the other reports after the computer's record has changed: drops those of devices that are no longer in use,
/// and that of the device which sent the main report. Also records whether that device is authoritative.
pub(crate) fn follow_access(context: &mut Context<'_>, access: &Access) -> Result<(), StateError> {
    let reporter = access.reporter.and_then(|(device, _)| device);
    if access.devices.is_empty() {
        return Ok(());
    }
    let now = context.at;
    AgentRecord::edit(context, &access.machine, |record| {
        record.doubt = next_doubt(record.doubt, access, now);
        record
            .other_reports
            .retain(|other| Some(other.device) != reporter && access.is_in_use(Some(other.device)));
    })
}

/// Starts, continues or ends the period in which the main report comes from a device that is not authoritative.
fn next_doubt(doubt: Option<Doubt>, access: &Access, now: Timestamp) -> Option<Doubt> {
    // If the doubted device has become authoritative, it was the real computer all along.
    let doubt = doubt.filter(|doubt| !access.is_authoritative(Some(doubt.device)));
    let open = doubt.filter(|doubt| doubt.until.is_none());
    match access.reporter {
        // After a merge, the sender of the stored report is not known.
        None => doubt,
        Some((Some(device), _)) if !access.is_authoritative(Some(device)) => {
            Some(Doubt { device, since: open.map_or(now, |open| open.since), until: None })
        }
        Some(_) => doubt.map(|doubt| Doubt { until: doubt.until.or(Some(now)), ..doubt }),
    }
}
