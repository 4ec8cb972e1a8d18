//! One machine at the time that a report asks about, and the cells that several reports share.

use std::borrow::Cow;

use strongroom_values::ids::{Timestamp, UserName, VolumeId};
use strongroom_values::inventory::Description;
use strongroom_values::key_state::KeyState;
use strongroom_values::words::{FindingKind, ReasonKind, VolumeKind};

use super::query::{MachineFilter, MachineQuery};
use super::row::Cell;
use crate::compliance::findings::findings_of_concerns;
use crate::compliance::policy::asks_for_pin;
use crate::compliance::rules::{PolicyInForce, ReportRules};
use crate::compliance::verdict::verdict_without_facts;
use crate::compliance::{self, CompliancePolicy, Evidence, Finding, KeyFacts, Reason, Verdict};
use crate::computers::devices::agent_record::OtherReport;
use crate::computers::exemption::{Exemption, ExemptionGrant};
use crate::computers::past::Users;
use crate::computers::reported::{ComplianceRecord, DevicePolicy, MachineState, StateAt, VolumeReport};
use crate::enrolment::RevokedKeys;
use crate::keys::StoredKey;
use crate::reports::Bundle;

/// A machine with its verdict.
pub(crate) struct JudgedMachine<'a> {
    pub bundle: &'a Bundle,
    pub query: &'a MachineQuery,
    /// The policy of that time, if it is known.
    in_force: Option<&'a PolicyInForce>,
    /// From the machine's own report, and for what that leaves out, from imports. `None` if there are
    /// neither.
    pub description: Option<Description>,
    pub at: Timestamp,
    /// The state at that time.
    pub state_at: StateAt,
    pub rotation_owed_since: Option<Timestamp>,
    keys: Vec<KeyFacts>,
    pub verdict: Verdict,
    pub findings: Vec<Finding>,
}

impl<'a> JudgedMachine<'a> {
    /// Judges a machine. `None` if the machine was not known at that time.
    pub fn new(bundle: &'a Bundle, query: &'a MachineQuery, rules: &'a ReportRules) -> Option<Self> {
        let MachineQuery { at, as_of, .. } = *query;
        let (Bundle { machine, contact, .. }, past) = (bundle, query.past());
        let state_at = match as_of {
            true => StateAt::then(&bundle.changes, contact.as_ref(), at),
            false => StateAt::now(machine.report.as_ref(), contact.as_ref()),
        };
        // A late report may cover a time before the machine was first seen.
        if as_of && machine.first_seen > at && state_at.state.is_none() {
            return None;
        }
        let facts = |known: &StoredKey| KeyFacts::of(&known.key, query.key_state(known)?);
        let keys: Vec<KeyFacts> = bundle.keys.iter().filter_map(facts).collect();
        let concerns = bundle.concerns_at(past);
        let rotation_owed_since =
            concerns.as_ref().and_then(|own| own.rotation_owed_since).filter(|since| *since <= at);
        let in_force = rules.at(past);
        let basis =
            in_force.and_then(|in_force| Basis::of(bundle, past, &in_force.policy, &rules.revoked_keys));
        let evidence = Evidence {
            at,
            policy: basis.as_ref().map_or(&rules.present.policy, |basis| &basis.policy),
            state_at: &state_at,
            has_own_agent: basis.as_ref().is_some_and(|basis| basis.has_own_agent),
            is_revoked: basis.as_ref().is_some_and(|basis| basis.is_revoked),
            first_seen: machine.first_seen,
            rotation_owed_since,
            keys: &keys,
            exemption: bundle.exemption_at(past),
        };
        let (verdict, mut findings) = match basis.as_ref().zip(concerns.as_deref()) {
            None => (verdict_without_facts(&evidence), Vec::new()),
            Some((basis, concerns)) => {
                compliance::devices::judge(&evidence, concerns, basis.is_doubted, &basis.other_reports)
            }
        };
        if let Some(concerns) = concerns.as_deref() {
            let more = findings_of_concerns(concerns, &bundle.keys, bundle.is_lost_at(past), at);
            // The finding of a key says more than that of a device.
            findings.retain(|own| more.iter().all(|other| other.kind != own.kind));
            findings.extend(more);
        }
        let description = description(bundle);
        Some(Self {
            bundle,
            query,
            in_force,
            description,
            at,
            state_at,
            rotation_owed_since,
            keys,
            verdict,
            findings,
        })
    }

    /// Whether the machine counts in the figures: it is known, and not retired.
    pub fn is_counted(&self) -> bool {
        !self.bundle.is_retired_at(self.query.past()) && !self.bundle.machine.id.is_stand_in()
    }

    /// The groups that had the machine at that time; none if they are not known.
    pub fn groups(&self) -> Vec<String> {
        let in_force = self.in_force.filter(|in_force| in_force.has_groups());
        in_force
            .and_then(|own| Some(own.groups_of(&self.bundle.targets_at(self.query.past())?)))
            .unwrap_or_default()
    }

    /// Its users at that time.
    pub fn users(&self) -> Users {
        self.bundle.users_at(self.query.past())
    }

    /// The kind of each finding.
    pub fn kinds(&self) -> impl Iterator<Item = FindingKind> {
        self.findings.iter().map(|finding| finding.kind)
    }

    /// Whether the machine passes the filter.
    pub fn matches(&self, filter: &MachineFilter) -> bool {
        let (name, domain) = self.description.as_ref().map_or(("", ""), |known| (&known.name, &known.domain));
        filter.admits_verdict(&self.verdict)
            && (filter.findings.is_empty() || self.kinds().any(|kind| filter.findings.contains(&kind)))
            && filter.admits_names(self.bundle.machine.id.as_str(), name, domain)
            && (filter.user.is_none() || filter.admits_users(&self.users().into_names()))
            && filter.former_group.as_ref().is_none_or(|group| self.groups().contains(group))
    }

    pub fn state(&self) -> Option<&MachineState> {
        self.state_at.state.as_ref()
    }

    /// The newest report, unless it is later than the time in question. Older reports are not kept, only
    /// their states.
    fn record(&self) -> Option<&'a ComplianceRecord> {
        let record = self.bundle.machine.report.as_ref();
        record.filter(|record| !self.query.as_of || record.at <= self.at)
    }

    /// The version of the agent.
    pub fn agent(&self) -> Option<&'a str> {
        self.record().map(|record| record.report.agent.as_str())
    }

    pub fn error_code(&self) -> Option<u32> {
        self.state()?.error
    }

    /// The text of the device's error. Only that of the newest error is kept.
    pub fn error_text(&self) -> Option<&'a str> {
        let record = self.bundle.machine.report.as_ref().filter(|_| self.state_at.is_newest)?;
        Some(&record.report.error.as_ref()?.text)
    }

    /// A text that describes the machine; empty if it is unknown.
    pub fn described(&self, text: impl Fn(&Description) -> &str) -> Cell {
        Cell::Text(self.description.as_ref().map(text).unwrap_or_default().to_owned())
    }

    pub fn machine_cell(&self) -> Cell {
        Cell::Text(self.bundle.machine.id.to_string())
    }

    pub fn status_cell(&self) -> Cell {
        Cell::Text(self.verdict.status.to_string())
    }

    pub fn users_cell(&self) -> Cell {
        match self.query.names_users {
            true => self.query.users_cell(&self.users().shown),
            false => self.query.users_cell(&self.users().into_names()),
        }
    }

    pub fn reasons_cell(&self) -> Cell {
        Cell::list(self.verdict.reasons.iter().map(short_reason))
    }

    pub fn findings_cell(&self) -> Cell {
        Cell::list(self.findings.iter().map(short_finding))
    }

    /// Whether the device's management enforces a policy.
    pub fn enforcement_cell(&self) -> Cell {
        Cell::text(self.state().map(|state| state.enforcement))
    }

    /// A setting of the device's own policy.
    pub fn policy_cell<T: std::fmt::Display>(&self, setting: impl Fn(&DevicePolicy) -> Option<T>) -> Cell {
        Cell::text(self.record().and_then(|record| setting(&record.report.policy)))
    }

    pub fn clock_ahead_cell(&self) -> Cell {
        self.record().map_or(Cell::Absent, |record| Cell::flag(record.clock_ahead()))
    }

    /// Whether the past state was reported later.
    pub fn told_later_cell(&self) -> Cell {
        match self.query.as_of && self.state().is_some() {
            true => Cell::flag(self.state_at.told_later),
            false => Cell::Absent,
        }
    }

    /// How many keys may open a volume of the machine.
    pub fn key_count_cell(&self) -> Cell {
        Cell::Number(self.keys.iter().filter(|key| key.may_open).count() as u64)
    }

    /// The worst status among the drives of a kind.
    pub fn drives_cell(&self, kind: VolumeKind) -> Cell {
        let Some(state) = self.state() else { return Cell::Text("unknown".to_owned()) };
        let drives = state.volumes.iter().filter(|volume| volume.kind == kind);
        let severity = |status: &&str| VOLUME_STATUSES.iter().position(|one| one == status);
        let worst = drives.map(|volume| self.volume_status(&volume.volume)).max_by_key(severity);
        Cell::Text(worst.unwrap_or("none").to_owned())
    }

    /// The status of one volume.
    pub fn volume_status(&self, volume: &VolumeId) -> &'static str {
        let is_vague = |reason: &Reason| reason.kind == ReasonKind::StateUnknown;
        if self.reasons_of(volume).next().is_none() {
            "compliant"
        } else if self.reasons_of(volume).all(is_vague) {
            "unknown"
        } else {
            "non-compliant"
        }
    }

    pub fn reasons_of<'b>(&'b self, volume: &'b VolumeId) -> impl Iterator<Item = &'b Reason> {
        self.verdict.reasons.iter().filter(move |reason| reason.volume.as_ref() == Some(volume))
    }

    /// A volume as the newest report describes it.
    pub fn reported(&self, volume: &VolumeId) -> Option<&'a VolumeReport> {
        self.record()?.report.volumes.iter().find(|reported| reported.volume == *volume)
    }

    /// The exemption in force.
    pub fn grant(&self) -> Option<&'a ExemptionGrant> {
        self.bundle.exemption_at(self.query.past())?.in_force(self.at)
    }

    pub fn exemption(&self) -> ExemptionSummary {
        let none = ExemptionSummary { state: "none", since: None, until: None };
        let granted =
            |state, grant: &ExemptionGrant, until| ExemptionSummary { state, since: Some(grant.at), until };
        if let Some(grant) = self.grant() {
            return granted("granted", grant, grant.until);
        }
        let Some(Exemption { request, grant, rejection, ended, .. }) =
            self.bundle.exemption_at(self.query.past())
        else {
            return none;
        };
        let by_then = |at: Timestamp| at <= self.at;
        if let Some(grant) = grant.as_ref().filter(|grant| by_then(grant.at)) {
            return granted("ended", grant, grant.until);
        }
        if request.as_ref().is_some_and(|request| by_then(request.at)) {
            return ExemptionSummary { state: "requested", ..none };
        }
        if rejection.as_ref().is_some_and(|rejection| by_then(rejection.at)) {
            return ExemptionSummary { state: "rejected", ..none };
        }
        let ended = ended.as_ref().filter(|ended| by_then(ended.at));
        ended.map_or(none, |ended| granted("ended", &ended.grant, Some(ended.at)))
    }
}

/// What a verdict depends on, apart from the state, the keys and the exemption.
struct Basis<'a> {
    /// With the settings of the machine's group.
    policy: Cow<'a, CompliancePolicy>,
    has_own_agent: bool,
    is_revoked: bool,
    is_doubted: bool,
    other_reports: Vec<&'a OtherReport>,
}

impl<'a> Basis<'a> {
    /// `None` if a part of it is no longer known for the time `past`.
    fn of(
        bundle: &'a Bundle,
        past: Option<Timestamp>,
        policy: &'a CompliancePolicy,
        revoked: &RevokedKeys,
    ) -> Option<Self> {
        let targets = if policy.groups.is_empty() { Default::default() } else { bundle.targets_at(past)? };
        let mut policy = policy.for_machine(|| targets);
        // A Mac has no TPM, and FileVault always asks for a password at the start.
        if asks_for_pin(&policy.os_protectors) && bundle.is_mac() {
            policy.to_mut().os_protectors.clear();
        }
        let sender = bundle.sender_at(past)?;
        let is_key_revoked =
            revoked.revoked_at(sender).is_some_and(|since| past.is_none_or(|past| since <= past));
        Some(Self {
            policy,
            has_own_agent: bundle.has_own_agent_at(past)?,
            is_revoked: sender.is_revoked || is_key_revoked,
            is_doubted: bundle.is_doubted_at(past)?,
            other_reports: bundle.other_reports_at(past)?,
        })
    }
}

impl MachineQuery {
    /// Those of `users` that the report may name.
    pub(super) fn users_cell(&self, users: &[UserName]) -> Cell {
        let MachineFilter { user: wanted, domains, .. } = &self.filter;
        let is_wanted = |user: &UserName| {
            wanted.as_ref().is_some_and(|wanted| domains.have(std::slice::from_ref(user), wanted))
        };
        Cell::list(users.iter().filter(|user| self.names_users || is_wanted(user)))
    }

    /// The state of a key. `None` if the report asks about a time before its escrow.
    pub(super) fn key_state(&self, known: &StoredKey) -> Option<KeyState> {
        match self.as_of {
            true => known.state_as_of(self.at),
            // The clock of the caller may be a little behind that of the escrow.
            false => Some(known.key.state),
        }
    }
}

/// The exemption of a machine, in a few words.
pub(crate) struct ExemptionSummary {
    state: &'static str,
    /// When the current or last exemption was granted.
    pub since: Option<Timestamp>,
    pub until: Option<Timestamp>,
}

impl ExemptionSummary {
    pub fn state_cell(&self) -> Cell {
        Cell::Text(self.state.to_owned())
    }
}

/// The description of a machine. Its own report takes precedence over imports.
pub(super) fn description(bundle: &Bundle) -> Option<Description> {
    let imported = bundle.machine.inventory.as_ref();
    match bundle.machine.report.as_ref().map(|record| Description::from(&record.report)) {
        Some(reported) => Some(reported.or(imported.unwrap_or(&Description::default()))),
        None => imported.cloned(),
    }
}

/// The status that a volume can have, the worst last.
const VOLUME_STATUSES: [&str; 3] = ["compliant", "unknown", "non-compliant"];

/// `C: not-encrypted (code 1)`.
pub(super) fn short_reason(reason: &Reason) -> String {
    let Reason { volume, kind, code } = reason;
    let place = volume.as_ref().map(|volume| format!("{volume} ")).unwrap_or_default();
    let code = code.map(|code| format!(" (code {})", code.number())).unwrap_or_default();
    format!("{place}{kind}{code}")
}

/// `C: recovery-key-missing`.
fn short_finding(finding: &Finding) -> String {
    let place = finding.volume.as_ref().map(|volume| format!("{volume} ")).unwrap_or_default();
    format!("{place}{}", finding.kind)
}
