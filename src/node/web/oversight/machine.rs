//! One computer: its disks, its keys and its history.

use std::cmp::Reverse;

use futures_util::future::join_all;
use serde::Serialize;
use strongroom_domain::callers::Operation;
use strongroom_domain::compliance::mode::ModeDecision;
use strongroom_domain::computers::reported::VolumeState;
use strongroom_domain::keys::KeyRecord;
use strongroom_domain::reports::Bundle;
use strongroom_domain::reports::census::{MachineLine, MachinePortrait};
use strongroom_protocol::proto::{AgentFacts, CustodyRequest};
use strongroom_values::ids::{MachineId, Timestamp};
use strongroom_values::key_state::KeyState;
use strongroom_values::order::Order as _;
use strongroom_values::words::{FindingKind, Protector};
use utoipa::ToSchema;

use super::fleet::MachineSummary;
use super::words::Reader;
use super::{Overseer, UtcTime, past};
use crate::service::ServiceError;
use crate::service::compliance::agent_facts;

/// Most keys and most events in an answer. An earlier `at` shows older ones.
const LISTED_MAX: usize = 100;
/// Most keys that every node is asked to open.
const PROVED_MAX: usize = 8;

#[derive(Serialize, ToSchema)]
pub struct MachineAnswer {
    pub summary: MachineSummary,
    /// The time that the answer describes; null for the present.
    pub as_of: Option<UtcTime>,
    pub domain: String,
    pub make: String,
    pub model: String,
    pub os: String,
    pub serial: Option<String>,
    /// Its last report, escrow or other request; null if there was none, and for the past.
    pub last_contact: Option<UtcTime>,
    /// The device that sent its last report is revoked, so its status is unknown.
    pub is_revoked: bool,
    /// It is reported lost or stolen. False for the past.
    pub lost: bool,
    /// It is lost or retired, so its last report says nothing about its present state. False for the past.
    #[serde(skip)]
    pub has_left: bool,
    /// What its agent is told to do; `None` for the past, for a retired computer, and for a Mac, which has no agent.
    #[serde(skip)]
    pub mode: Option<ModeDecision>,
    pub volumes: Vec<VolumeAnswer>,
    /// Up to 100: those that are not replaced first, and then the newest.
    pub keys: Vec<KeptKeyAnswer>,
    /// The last 100 events, the newest first.
    pub history: Vec<HistoryEvent>,
    /// absent, off, not-ready or ready; null if it is not known, as for the past.
    pub tpm: Option<&'static str>,
    /// What its agent has last said of its own work; null for the past, and unless that is an agent of 0.3.0 or later.
    pub agent: Option<AgentFacts>,
}

#[derive(Serialize, ToSchema)]
pub struct VolumeAnswer {
    pub volume: String,
    /// os, fixed or removable.
    pub kind: &'static str,
    pub conversion: &'static str,
    pub protection: &'static str,
    pub cipher: &'static str,
    #[schema(value_type = Vec<String>)]
    pub protectors: Vec<Protector>,
    /// Whether a key in escrow opens it; null if it is not encrypted, or has only a clear key.
    pub recoverable: Option<bool>,
}

#[derive(Serialize, ToSchema)]
pub struct KeptKeyAnswer {
    pub key_id: String,
    pub volume: String,
    pub kind: &'static str,
    /// active, pending, disclosed, retired, disputed or withdrawn.
    pub state: String,
    /// The last report lists the keys of its volume, and this one is missing there.
    pub is_mismatched: bool,
    pub escrowed_at: UtcTime,
    /// The members that were asked to open it just now. Only the first 8 keys are tried.
    pub asked: usize,
    /// Those that could.
    pub opened_by: usize,
}

#[derive(Serialize, ToSchema)]
pub struct HistoryEvent {
    pub at: UtcTime,
    /// What happened, in words.
    pub what: String,
    pub detail: String,
}

pub async fn describe(by: Overseer<'_>, name: &str, at: &str) -> Result<MachineAnswer, ServiceError> {
    let past = past(at)?;
    let caller = by.caller(Operation::ReadCompliance);
    let request = (MachineId::called(name)?, past);
    let (MachinePortrait { line, description, state, mut keys }, bundle) =
        by.service().portrait(&caller, request).await?;
    keys.order_by_key(|(key, state)| (*state == KeyState::Retired, Reverse(key.escrowed_at)));
    let keys = keys.iter().take(LISTED_MAX).enumerate();
    let keys: Vec<_> =
        keys.map(|(place, (key, state))| describe_key(by, &line, key, *state, place < PROVED_MAX)).collect();
    let life = past.is_none().then_some(&bundle.machine.access.life);
    let has_mode = past.is_none() && !bundle.is_mac() && life.is_none_or(|life| life.retirement().is_none());
    Ok(MachineAnswer {
        mode: if has_mode { Some(by.service().agent_mode(line.machine.clone()).await?) } else { None },
        keys: join_all(keys).await,
        summary: MachineSummary::of(&line, by.reader),
        as_of: past.map(UtcTime),
        domain: description.domain,
        make: description.make,
        model: description.model,
        os: description.os,
        serial: bundle.machine.access.serial.clone().map(String::from),
        last_contact: bundle.contact.as_ref().filter(|_| past.is_none()).map(|contact| UtcTime(contact.at)),
        is_revoked: line.is_revoked,
        lost: life.is_some_and(|life| life.loss.is_some()),
        has_left: life.is_some_and(|life| life.loss.is_some() || life.retirement().is_some()),
        volumes: state
            .iter()
            .flat_map(|state| &state.volumes)
            .map(|volume| describe_volume(volume, &line))
            .collect(),
        history: history(by, &bundle, past)?,
        tpm: bundle.machine.access.known_tpm().filter(|_| past.is_none()),
        agent: agent_facts(&bundle).filter(|_| past.is_none()),
    })
}

/// The line of the machine with this id, as of now.
pub async fn summary(by: Overseer<'_>, id: &str) -> Result<MachineSummary, ServiceError> {
    let (portrait, _) =
        by.service().portrait(&by.caller(Operation::ReadCompliance), (id.parse()?, None)).await?;
    Ok(MachineSummary::of(&portrait.line, by.reader))
}

async fn describe_key(
    by: Overseer<'_>,
    line: &MachineLine,
    key: &KeyRecord,
    state: KeyState,
    is_tried: bool,
) -> KeptKeyAnswer {
    let caller = by.caller(Operation::Custody);
    let request = CustodyRequest { key_id: key.id.to_string(), secret: Vec::new() };
    let custody = if is_tried { by.service().custody(&caller, request).await.ok() } else { None };
    let nodes = custody.map(|custody| custody.nodes).unwrap_or_default();
    KeptKeyAnswer {
        key_id: key.id.to_string(),
        volume: key.volume.to_string(),
        kind: key.kind.as_str(),
        state: state.to_string(),
        is_mismatched: line.findings.iter().any(|finding| {
            finding.kind == FindingKind::RecoveryKeyMismatch && finding.key_id == Some(key.id)
        }),
        escrowed_at: UtcTime(key.escrowed_at),
        asked: nodes.len(),
        opened_by: nodes.iter().filter(|node| node.outcome == "proven").count(),
    }
}

fn describe_volume(volume: &VolumeState, line: &MachineLine) -> VolumeAnswer {
    let mut missing = line.findings.iter().filter(|finding| finding.kind == FindingKind::RecoveryKeyMissing);
    VolumeAnswer {
        volume: volume.volume.to_string(),
        kind: volume.kind.as_str(),
        conversion: volume.conversion.as_str(),
        protection: volume.protection.as_str(),
        cipher: volume.method.as_str(),
        protectors: volume.protectors.clone(),
        recoverable: volume
            .needs_recovery_key()
            .then(|| missing.all(|finding| finding.volume.as_ref() != Some(&volume.volume))),
    }
}

/// It names no person: who saw a key is in the audit trail, which fewer roles may read.
fn history(
    by: Overseer<'_>,
    bundle: &Bundle,
    past: Option<Timestamp>,
) -> Result<Vec<HistoryEvent>, ServiceError> {
    let reader = by.reader;
    let event = |at, what: &str, detail: String| HistoryEvent {
        at: UtcTime(at),
        what: reader.word("history", what),
        detail,
    };
    let mut events = vec![event(bundle.machine.first_seen, "first-seen", String::new())];
    for known in &bundle.keys {
        let (key, history) = (&known.key, &known.history);
        let id = format!("{:.8}", key.id.to_string().to_uppercase());
        let detail = reader.phrase("key", &[("id", &id), ("disk", &key.volume.to_string())]);
        // The state does not say why a key counts as seen. Only the audit trail knows whether it was shown.
        let seen_at = by.service().shown_at(known)?;
        let steps = [
            (Some(key.escrowed_at), "key-stored"),
            (history.disclosed_at.filter(|at| seen_at.is_none_or(|seen_at| *at < seen_at)), "key-requested"),
            (history.retired_at, "key-replaced"),
        ];
        events.extend(steps.into_iter().filter_map(|(at, what)| Some(event(at?, what, detail.clone()))));
        let causes = reader.phrase("disclosed", &[("key", &detail)]);
        events.extend(seen_at.map(|at| event(at, "key-disclosed", causes)));
    }
    let life = &bundle.machine.access.life;
    for retirement in bundle.past.retirements().chain(&life.retirements) {
        events.push(event(retirement.since, "retired", String::new()));
        events.extend(retirement.until.map(|until| event(until, "reactivated", String::new())));
    }
    events.extend(life.loss.as_ref().map(|loss| event(loss.at, "lost", String::new())));
    for (loss, until) in bundle.past.losses() {
        events.push(event(loss.at, "lost", String::new()));
        // The end of a retirement at the same time is already listed.
        if life.retirements.iter().all(|retirement| retirement.until != Some(until)) {
            events.push(event(until, "reactivated", String::new()));
        }
    }
    let mut before: &[VolumeState] = &[];
    for change in &bundle.changes {
        let now = &change.state.volumes;
        let gone = before.iter().filter(|old| now.iter().all(|volume| volume.volume != old.volume));
        let changed = now
            .iter()
            .filter(|volume| !before.contains(volume))
            .map(|volume| volume_in_words(volume, reader));
        let gone = gone.map(|old| reader.phrase("disk-gone", &[("disk", &old.volume.to_string())]));
        let details: Vec<_> =
            changed.chain(gone).chain(change.state.error.map(|code| reader.error(code))).collect();
        events.push(event(change.at, "new-state", details.join(". ")));
        before = now;
    }
    events.retain(|event| past.is_none_or(|past| event.at.0 <= past));
    events.order_by_key(|event| event.at);
    Ok(events.into_iter().rev().take(LISTED_MAX).collect())
}

fn volume_in_words(volume: &VolumeState, reader: Reader) -> String {
    let mut parts = vec![reader.on_disk(&volume.volume, &reader.inner_word("conversion", volume.conversion))];
    if volume.is_encrypted() {
        parts.extend([
            reader.word("cipher", volume.method),
            reader.inner_word("protection", volume.protection),
        ]);
        parts.extend(volume.protectors.iter().map(|protector| reader.word("protector", protector)));
    }
    parts.join(", ")
}
