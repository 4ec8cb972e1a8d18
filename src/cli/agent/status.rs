//! `strongroom agent status`: where a device stands, in a few lines for its user.

use serde::Serialize;
use serde_json::json;
use strongroom_agent::{AgentErrorKind, AgentState, ManagedVolume, OtherKey};
use strongroom_values::ids::{KeyId, Timestamp, VolumeId};
use strongroom_values::requirements::MayChange;
use strongroom_values::words::{Conversion, Protection};

use crate::output::{facts, wrapped};
use crate::{Failure, Printer, output};

const START_SERVICE: &str = if cfg!(windows) {
    "wait for the service's first check-in, or run `strongroom agent run --once`"
} else {
    "wait a few minutes for the service's first check-in; `systemctl status strongroom-agent` shows whether \
     it is running"
};
const NO_VOLUME: &str =
    if cfg!(windows) { "no drive supports BitLocker" } else { "no LUKS volume is in use" };

/// The state of a volume, from the best to the worst.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize)]
#[serde(rename_all = "kebab-case")]
enum VolumeCondition {
    Protected,
    RotationDue,
    Encrypting,
    Unconfirmed,
    Locked,
    Waiting,
    NotEncrypted,
    Decrypting,
    ProtectionOff,
    NotEscrowed,
    KeyDoesNotOpen,
}

#[derive(Serialize)]
struct VolumeSummary<'a> {
    device: String,
    volume: VolumeId,
    state: VolumeCondition,
    /// The newest key in escrow that opens it.
    key_id: Option<KeyId>,
    proved_at: Option<String>,
    problem: Option<&'a str>,
    other_keys: &'a [OtherKey],
    /// What the agent waits for, or why it leaves a BitLocker volume alone.
    #[serde(skip_serializing_if = "Option::is_none")]
    note: Option<&'a str>,
    /// What a person must answer on Linux.
    #[cfg(unix)]
    question: Option<strongroom_dialog::Topic>,
    /// Whether the Linux agent can replace the key without anybody.
    #[cfg(unix)]
    has_own_key: bool,
}

impl VolumeCondition {
    fn of(volume: &ManagedVolume) -> Self {
        let of_key = Self::of_key(volume);
        let Some(bitlocker) = &volume.bitlocker else { return of_key };
        match bitlocker.conversion {
            Conversion::Unknown => Self::Locked,
            Conversion::Decrypted if bitlocker.is_ordered => Self::Waiting,
            Conversion::Decrypted => Self::NotEncrypted,
            Conversion::Decrypting | Conversion::DecryptionPaused => Self::Decrypting,
            Conversion::Encrypting | Conversion::EncryptionPaused => of_key.max(Self::Encrypting),
            // A drive with only a clear key needs no key in escrow, and then the round has no problem with it.
            Conversion::Encrypted if bitlocker.protection == Protection::Off => match of_key {
                Self::NotEscrowed if volume.problem.is_none() => Self::ProtectionOff,
                _ => of_key.max(Self::ProtectionOff),
            },
            Conversion::Encrypted => of_key,
        }
    }

    fn of_key(volume: &ManagedVolume) -> Self {
        match volume.opening_keys().last() {
            _ if volume.awaits_encryption() => Self::Waiting,
            _ if volume.encrypt.is_some() => Self::Encrypting,
            None if volume.has_failed_proof() => Self::KeyDoesNotOpen,
            None => Self::NotEscrowed,
            Some(_) if volume.must_rotate => Self::RotationDue,
            Some(_) => Self::Protected,
        }
    }

    fn text(self) -> &'static str {
        match self {
            Self::Protected => "encrypted, and the key in escrow opens the disk",
            Self::RotationDue => "encrypted; the key in escrow is due to be replaced",
            Self::Encrypting => "partly encrypted; the key is in escrow",
            Self::Unconfirmed => "encrypted, but the cluster does not confirm that it has the key",
            Self::Waiting => "not encrypted; encryption starts once the key is in escrow",
            Self::Locked => "locked, or Windows does not report its state",
            Self::NotEncrypted => "not encrypted",
            Self::Decrypting => "being decrypted",
            Self::ProtectionOff => "encrypted, but protection is off: anybody who has the disk can read it",
            Self::NotEscrowed => "encrypted, but no key is in escrow yet",
            Self::KeyDoesNotOpen => "the key in escrow does not open the disk",
        }
    }
}

impl VolumeSummary<'_> {
    fn line(&self) -> String {
        let key = self.key_id.map(|id| format!(" (key {:.8})", id.to_string())).unwrap_or_default();
        let note = self.note.map(|note| format!("; {note}")).unwrap_or_default();
        format!("{} {}{key}{note}", self.device, self.state.text())
    }
}

pub(super) fn print(state: &AgentState, printer: Printer) -> Result<(), Failure> {
    let present = || state.volumes.iter().filter(|volume| !volume.is_absent);
    let mut volumes: Vec<_> = present().map(summary).collect();
    for volume in
        volumes.iter_mut().filter(|volume| state.is_refused() && volume.state <= VolumeCondition::RotationDue)
    {
        volume.state = VolumeCondition::Unconfirmed;
    }
    let is_encrypted = |volume: &&ManagedVolume| {
        volume.bitlocker.as_ref().is_none_or(|bitlocker| bitlocker.conversion != Conversion::Decrypted)
    };
    let reported_at = state.reported_at.map(|at| at.to_string());
    printer.result(
        &json!({
            "volumes": volumes,
            "reported_at": reported_at,
            "problem": state.problem,
            "enrolment_problem": state.enrolment_problem(),
            "members": state.members,
            "may_change": state.may_change(),
        }),
        || {
            let worst = volumes.iter().map(|volume| volume.state).max();
            let disks = volumes.iter().map(|VolumeSummary { device, key_id, .. }| match key_id {
                Some(id) => format!("{device} (key {:.8})", id.to_string()),
                None => format!("{device} (no key)"),
            });
            let problem =
                state.problem.as_deref().or_else(|| volumes.iter().find_map(|volume| volume.problem));
            let warnings = [state.other_hardware_warning().map(str::to_owned), state.other_keys_warning()];
            let is_asked = present().any(|volume| volume.luks.question.is_some() && volume.encrypt.is_none());
            let to_do = match (state.problem_kind, problem) {
                (Some(AgentErrorKind::Away), _) if state.enrolment_problem().is_some() => {
                    "connect this computer to your company's network or VPN; the agent then enrols by itself"
                }
                _ if state.enrolment_problem().is_some() => "follow the advice above, or tell your help desk that this computer is not enrolled",
                (Some(AgentErrorKind::Away), Some(problem)) if state.is_cut_off => &format!(
                    "no known server is reachable, and the agent keeps trying. If this continues on your \
                     company's network, tell your help desk: {problem}"
                ),
                (Some(AgentErrorKind::Away), _) => "nothing; a server is offline, and the agent keeps trying",
                (Some(AgentErrorKind::Denied), Some(problem)) => &format!("tell your help desk: {problem}"),
                _ if is_asked => {
                    "run `strongroom agent answer`, or else `sudo strongroom agent rotate`; it asks you to unlock the disk"
                }
                (Some(AgentErrorKind::NeedsPerson), _) if cfg!(unix) => {
                    "run `sudo strongroom agent rotate`; it asks you to unlock the disk"
                }
                (_, Some(problem)) => &format!("tell your help desk: {problem}"),
                _ if warnings.iter().any(Option::is_some) => "tell your help desk about the warning",
                _ if state.reported_at.is_none() && worst.is_none() => START_SERVICE,
                _ if worst.is_none() => "ask your help desk whether this computer must be encrypted",
                _ => "nothing",
            };
            // Without an enrolment no key is escrowed, whatever the other lines say.
            let enrolment = match state.enrolment_problem() {
                Some(problem) => Some(format!("no; {problem}")),
                None => state.is_refused().then(|| "refused by the cluster".to_owned()),
            };
            let no_volume = without_volumes(state.reported_at, problem, state.enrolment_problem().is_none());
            let lines = [
                ("state", worst.map_or(no_volume, VolumeCondition::text)),
                (
                    "disks",
                    &disks.reduce(|all, next| format!("{all}, {next}")).unwrap_or_else(|| "none".to_owned()),
                ),
                ("verified", &minute(present().filter(is_encrypted).map(|volume| volume.proved_at).min().flatten())),
                ("reported", &minute(state.reported_at)),
            ];
            // A PC may have a plain USB drive beside its encrypted ones, so the worst state alone would mislead.
            let drives = Vec::from_iter(volumes.iter().filter(|_| cfg!(windows)).map(VolumeSummary::line));
            let lines = lines.into_iter().skip(if drives.is_empty() { 0 } else { 2 });
            let lines = drives.iter().map(|drive| ("drive", drive.as_str())).chain(lines);
            let lines = enrolment.iter().map(|text| ("enrolled", text.as_str())).chain(lines);
            let lines = lines.chain(allowed(state).map(|text| ("allowed", text))).chain([("to do", to_do)]);
            let lines = lines.chain(warnings.iter().flatten().map(|warning| ("warning", warning.as_str())));
            Vec::from_iter(lines.map(|(name, text)| wrapped(&format!("{name:10}"), text))).join("\n")
        },
    )
}

fn without_volumes(reported_at: Option<Timestamp>, problem: Option<&str>, is_enrolled: bool) -> &'static str {
    match (reported_at, problem) {
        (None, _) if !is_enrolled => "no key is escrowed until this computer is enrolled",
        (None, None) => "the agent has not finished its first check-in yet",
        _ => "the agent has found no encrypted disk",
    }
}

/// What the cluster lets the agent change, if it has said so.
fn allowed(state: &AgentState) -> Option<&'static str> {
    Some(match state.may_change() {
        Some(MayChange::Nothing) => "nothing; your organisation does not let the agent change disks",
        Some(MayChange::Passwords) => "passwords; the agent may rotate keys, but does not start encryption",
        _ if state.is_exempt() => {
            "passwords; this computer is exempt, so the agent does not start encryption"
        }
        Some(MayChange::Everything) => "everything; the agent may rotate keys and encrypt disks",
        None => return None,
    })
}

/// The result of a command that has worked on `volumes`.
pub(super) fn print_volumes(volumes: &[ManagedVolume], printer: Printer) -> Result<(), Failure> {
    let volumes: Vec<_> = volumes.iter().map(summary).collect();
    let block = |VolumeSummary { device, volume, state, key_id, note, .. }: &VolumeSummary<'_>| {
        let key = crate::output::cell(*key_id);
        let mut pairs = vec![
            ("device", device.clone()),
            ("volume", volume.to_string()),
            ("key", key),
            ("state", state.text().to_owned()),
        ];
        pairs.extend(note.map(|note| ("note", note.to_owned())));
        facts(&pairs)
    };
    printer.result(&json!({ "volumes": volumes }), || match volumes.as_slice() {
        [] => format!("reported; {NO_VOLUME}"),
        volumes => volumes.iter().map(block).collect::<Vec<_>>().join("\n\n"),
    })
}

fn summary(volume: &ManagedVolume) -> VolumeSummary<'_> {
    VolumeSummary {
        device: volume.device.display().to_string(),
        volume: volume.id(),
        state: VolumeCondition::of(volume),
        key_id: volume.opening_keys().last().map(|key| key.id),
        proved_at: volume.proved_at.map(|at| at.to_string()),
        problem: volume.problem.as_deref(),
        other_keys: &volume.other_keys,
        note: volume.bitlocker.as_ref().and_then(|bitlocker| bitlocker.note.as_deref()),
        #[cfg(unix)]
        question: volume.luks.question,
        #[cfg(unix)]
        has_own_key: volume.luks.own_key.is_some(),
    }
}

fn minute(at: Option<Timestamp>) -> String {
    at.map_or_else(|| "never".to_owned(), |at| output::minute(at.0))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_new_agent_says_nothing_about_the_disks() {
        assert!(without_volumes(None, None, true).contains("first check-in"));
        assert!(without_volumes(None, None, false).contains("until this computer is enrolled"));
        assert!(without_volumes(Some(Timestamp(1)), None, true).contains("no encrypted disk"));
    }
}
