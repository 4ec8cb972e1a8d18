//! A command asks the person who ran it, and holds no lock while it waits. The service asks through its
//! [broker](super::prompts) instead.

use std::process::Stdio;

use strongroom_dialog::{Outcome, Topic};
use strongroom_values::secret::Secret;
use uuid::Uuid;

use super::key_files::KeyFiles;
use super::program;
use super::round::{AgentRound, Order};
use super::volume::rule_of;
use crate::AgentErrorKind::{Away, Invalid};
use crate::state::ManagedVolume;
use crate::{Agent, AgentError, RoundOutcome};

/// How often a person may mistype.
const TRIES_MAX: usize = 3;
/// How long a question waits for its answer.
const ANSWER_TIMEOUT_SECONDS: u64 = 300;

/// Whether the agent may ask a person for a passphrase.
#[derive(Debug, Clone, Default)]
pub enum Asking {
    /// Never: nobody is present.
    #[default]
    Never,
    /// Once for each new key, through the password agents of systemd.
    Once,
    /// On the terminal of the person who gave the command.
    Terminal,
    /// The command came with this answer.
    Answered(Secret),
}

impl Agent {
    /// Asks the questions that the round has left in `outcome`, and repeats the round after each answer.
    pub(super) async fn follow_up(
        &self,
        order: Order<'_>,
        asking: &Asking,
        mut outcome: RoundOutcome,
    ) -> Result<RoundOutcome, AgentError> {
        let order = Order { rotates: false, ..order };
        for id in Vec::from_iter(outcome.volumes.iter().map(|volume| volume.volume)) {
            let Some(volume) = outcome.volumes.iter().find(|volume| volume.volume == id) else { continue };
            let Some(topic) = volume.luks.question else { continue };
            let on_terminal = match asking {
                Asking::Terminal => true,
                Asking::Once
                    if !volume.has_asked && outcome.problems.iter().all(|problem| problem.kind != Away) =>
                {
                    // Stored first: a command that is repeated must not ask again and again.
                    self.note_asked(id).await?;
                    false
                }
                _ => continue,
            };
            if let Some(asking) = Box::pin(self.ask_person(volume, topic, on_terminal)).await? {
                outcome = Box::pin(self.work(order, asking)).await?;
            }
        }
        Ok(outcome)
    }

    /// Asks one question. Returns the input for the next round, or `None` if there was no usable answer.
    async fn ask_person(
        &self,
        volume: &ManagedVolume,
        topic: Topic,
        on_terminal: bool,
    ) -> Result<Option<Asking>, AgentError> {
        let (id, device) = (volume.volume, volume.device.display());
        let may_skip = on_terminal && topic != Topic::Authorise && volume.luks.recovery.is_some();
        let mut question = match topic {
            Topic::Authorise => format!("{}. Enter it for {device}:", reason(volume)),
            _ => format!(
                "{}. Enter the recovery key or a passphrase of {device}{}:",
                reason(volume),
                if may_skip { ", or nothing to replace the key at once" } else { "" }
            ),
        };
        for _ in 0..TRIES_MAX {
            let Ok(proof) = ask(&question, on_terminal).await else { break };
            if may_skip && proof.expose().is_empty() {
                KeyFiles::open(self.settings.runtime_dir.as_deref())?.set_urgent(id, true)?;
                return Ok(Some(Asking::Never));
            }
            let mut outcome = self.take_answer(id, topic, &proof, None).await?;
            if let (Outcome::Incomplete, Some(rule)) = (outcome, rule_of(topic)) {
                let name = if topic == Topic::NewPassphrase { "passphrase" } else { "PIN" };
                let new =
                    ask_twice(&format!("New {name}, of {} characters or more:", rule.shortest), on_terminal)
                        .await?;
                outcome = self.take_answer(id, topic, &proof, Some(&new)).await?;
                if outcome == Outcome::Unfit {
                    let (shortest, longest) = (rule.shortest, rule.longest);
                    return Err(Invalid.because(format!(
                        "the {name} must have {shortest} to {longest} ASCII characters (no accents or \
                         umlauts), and must differ from the recovery key. Run the command again, and choose \
                         another"
                    )));
                }
            }
            if outcome != Outcome::Wrong {
                return Ok(Some(Asking::Answered(proof)));
            }
            "That does not open the disk. Try again:".clone_into(&mut question);
        }
        Ok(None)
    }

    async fn note_asked(&self, volume: Uuid) -> Result<(), AgentError> {
        let (round, mut state) = AgentRound::begin(self, Order::default(), Asking::Never).await?;
        state
            .volumes
            .iter_mut()
            .filter(|known| known.volume == volume)
            .for_each(|known| known.has_asked = true);
        round.dir.save(&state)
    }
}

/// The reason for the volume's question, in words for its user.
pub(super) fn reason(volume: &ManagedVolume) -> String {
    let need = match (volume.luks.question, &volume.encrypt, &volume.next) {
        (Some(Topic::EnrolTpm | Topic::EnrolTpmWithPin), ..) if volume.luks.tpm_refuses => {
            return "The TPM no longer opens this disk, and must be enrolled again".to_owned();
        }
        (Some(Topic::NewPassphrase | Topic::EnrolTpm | Topic::EnrolTpmWithPin), ..) => {
            return "The recovery key of this disk must be replaced, and you may have no other way to unlock \
                it"
                .to_owned();
        }
        (_, Some(_), Some(next)) => {
            return format!(
                "A restart interrupted the encryption, which needs recovery key {} from the help desk",
                next.id
            );
        }
        _ if volume.new_key_file.is_some() => "A key for daily use must be added to this disk",
        _ if volume.key.is_none() => "Your organisation has no recovery key for this disk yet",
        _ if volume.has_failed_proof() => "Your organisation's recovery key no longer opens this disk",
        _ => "The recovery key of this disk must be replaced",
    };
    format!("{need}, and a new one needs the disk's passphrase")
}

/// Asks for a new passphrase or PIN.
pub(super) async fn ask_twice(question: &str, on_terminal: bool) -> Result<Secret, AgentError> {
    let (first, second) = (ask(question, on_terminal).await?, ask("Once more:", on_terminal).await?);
    if first.expose().is_empty() || first.expose() != second.expose() {
        return Err(Invalid.because(
            "the two entries are empty or do not match. Run the command again, and type the same text twice",
        ));
    }
    Ok(first)
}

pub(super) async fn ask(question: &str, on_terminal: bool) -> Result<Secret, AgentError> {
    let mut command = program::command("systemd-ask-password");
    command
        .arg(format!("--timeout={ANSWER_TIMEOUT_SECONDS}"))
        .args(["--id=strongroom-agent", "--icon=drive-harddisk"]);
    if on_terminal {
        command.stdin(Stdio::inherit());
    }
    let mut answer = program::stdout(command.arg(question)).await?;
    answer.pop_if(|last| *last == b'\n');
    Ok(Secret::new(answer))
}
