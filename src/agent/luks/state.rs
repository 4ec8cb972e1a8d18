//! The part of the state file that only Linux uses. Its types build on every system, because the file has one form.

use std::collections::{BTreeMap, BTreeSet};

use serde::{Deserialize, Serialize};
use strongroom_dialog::Topic;
use strongroom_values::ids::KeyId;
use uuid::Uuid;

use crate::Recovery;
#[cfg(unix)]
use crate::state::{AgentKey, AgentState};

/// What only a volume of Linux has.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct LuksVolume {
    /// The system is on it.
    pub is_system: bool,
    /// The id of the agent's own key, which is kept inside the volume.
    pub own_key: Option<KeyId>,
    /// What a person must answer.
    pub question: Option<Topic>,
    /// The recovery that began when its key was revealed.
    pub recovery: Option<Recovery>,
    /// It has a slot of the TPM, which no longer opens.
    pub tpm_refuses: bool,
    /// A user has tried in vain to enrol the TPM again.
    pub cannot_enrol_tpm: bool,
    /// Why the last answer changed nothing.
    pub answer_problem: Option<String>,
    /// The slot and the digest of each passphrase that a user has set through the agent, the oldest first.
    pub passphrases: Vec<(u8, String)>,
}

/// What the Linux agent remembers beside its volumes, whose released type takes no further field.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub(crate) struct LuksNotes {
    /// The cluster last said that the machine is exempt, and that `may_change` is set.
    pub is_exempt: bool,
    /// By volume, the slot and the digest of a forgotten passphrase, while it is being replaced.
    pub forgotten: BTreeMap<Uuid, (u8, String)>,
    /// By volume, an enrolment of the TPM that has begun.
    pub enrolments: BTreeMap<Uuid, Enrolment>,
    /// By volume, this agent's former own keys, until they are removed. Their folder may have those of another machine too.
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    pub former_own_keys: BTreeMap<Uuid, BTreeSet<KeyId>>,
}

/// The data that is needed to finish an enrolment of the TPM after a crash.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Enrolment {
    pub registers: Vec<u64>,
    pub needs_pin: bool,
    /// The digests of the slots that it replaces.
    pub old: Vec<String>,
}

impl LuksNotes {
    pub fn is_empty(&self) -> bool {
        *self == Self::default()
    }
}

impl LuksVolume {
    pub(crate) fn is_empty(&self) -> bool {
        *self == Self::default()
    }

    #[cfg(unix)]
    pub(super) fn close_question(&mut self) {
        (self.question, self.answer_problem) = (None, None);
    }
}

#[cfg(unix)]
impl AgentState {
    /// Notes the hardware of this round, if the firmware tells it.
    pub(super) fn note_hardware(&mut self, hardware: Option<String>) {
        // Until its first report, the state may be part of an image whose copies become new machines.
        self.hardware.take_if(|_| self.reported_at.is_none());
        if let Some(hardware) = hardware {
            self.is_on_other_hardware = *self.hardware.get_or_insert_with(|| hardware.clone()) != hardware;
        }
    }

    /// Drops the notes on volumes that the state no longer has.
    pub(super) fn drop_stray_notes(&mut self) {
        let is_known = |id: &Uuid| self.volumes.iter().any(|known| known.volume == *id);
        self.luks.forgotten.retain(|id, _| is_known(id));
        self.luks.enrolments.retain(|id, _| is_known(id));
        self.luks.former_own_keys.retain(|id, _| is_known(id));
    }

    /// The line for the boot prompt. A script reads it from JSON, so it needs no escapes.
    pub(super) fn help_line(&self) -> Option<String> {
        const MAX_BYTES: usize = 200;
        let parts = [&self.organisation, &self.help_contact].map(|part| part.replace(['"', '\\'], " "));
        let contact = crate::report::reportable(&parts[1], MAX_BYTES);
        let organisation = crate::report::reportable(&parts[0], MAX_BYTES.saturating_sub(contact.len() + 2));
        [organisation, contact]
            .into_iter()
            .filter(|part| !part.is_empty())
            .reduce(|one, two| format!("{one}, {two}"))
    }
}

#[cfg(unix)]
impl AgentKey {
    /// The cluster and the machine, as tokens name them. `None` before its escrow.
    pub(super) fn owner(&self) -> Option<String> {
        self.receipt.as_ref().map(|receipt| format!("{}/{}", receipt.cluster_name, receipt.machine))
    }
}

#[cfg(all(test, unix))]
mod tests {
    use std::path::Path;

    use strongroom_values::ids::Timestamp;

    use super::*;

    fn empty() -> AgentState {
        AgentState::read(Path::new("/no/such/folder")).expect("an empty state")
    }

    #[test]
    fn other_hardware_is_noticed_for_as_long_as_it_is_there() {
        let mut state = empty();
        state.note_hardware(Some("where the image was made".into()));
        state.note_hardware(Some("a".into()));
        state.reported_at = Some(Timestamp(1));
        let rounds = [
            (None, false),
            (Some("a"), false),
            (Some("b"), true),
            (None, true),
            (Some("b"), true),
            (Some("a"), false),
        ];
        for (hardware, is_noticed) in rounds {
            state.note_hardware(hardware.map(str::to_owned));
            assert_eq!(state.other_hardware_warning().is_some(), is_noticed, "{hardware:?}");
        }
    }

    #[test]
    fn the_boot_prompt_gets_one_plain_line_that_keeps_the_contact() {
        let line = |organisation: &str, contact: &str| {
            let mut state = empty();
            (state.organisation, state.help_contact) = (organisation.into(), contact.into());
            state.help_line()
        };
        assert_eq!(line("", ""), None);
        assert_eq!(line("\"Acme\"\\", "call\n4357").unwrap(), "Acme, call 4357");
        let long = line(&"ä".repeat(200), "call 4357").unwrap();
        assert!(long.len() <= 200 && long.ends_with(", call 4357"), "{long}");
    }
}
