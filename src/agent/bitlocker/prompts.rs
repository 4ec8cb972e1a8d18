//! Passes questions from the rounds to the user, and answers back. The rounds and the dialog run on different threads.

use std::sync::Mutex;
use std::time::Duration;

use strongroom_dialog::{Answer, Outcome, Question, Questions, Topic, Typed};
use strongroom_util::mutex::lock;
use strongroom_values::ids::Timestamp;
use tokio::sync::{Notify, oneshot};
use tokio::time::timeout;
use uuid::Uuid;

use super::state::elapsed;

/// How long a user waits for the outcome of an answer.
const ANSWER_WAIT: Duration = Duration::from_secs(30);
/// How long an answer waits in memory for a node. After that its user may have forgotten the PIN, and is asked again.
const ANSWER_MAX_AGE_MS: u64 = 3_600_000;

/// The open question, and the answer that waits for a round.
#[derive(Default)]
pub struct PromptBroker {
    prompts: Mutex<PromptState>,
    wakeup: Notify,
}

#[derive(Default)]
struct PromptState {
    /// The last question. It is hidden during an outage, but can still be answered, because its window may be open.
    last: Option<Prompt>,
    is_shown: bool,
    change_of_pin: Option<Prompt>,
    pending: Option<PendingAnswer>,
    is_round_requested: bool,
}

/// A question, with the id of its volume. The drive letter is not enough: another drive may get it.
#[derive(Clone)]
pub(super) struct Prompt {
    pub volume: Uuid,
    pub question: Question,
}

/// An answer that matches an open question, and waits to be applied.
pub(super) struct PendingAnswer {
    pub volume: Uuid,
    pub topic: Topic,
    pub typed: Option<Typed>,
    at: Option<Timestamp>,
    outcome: Option<oneshot::Sender<Outcome>>,
}

impl Questions for PromptBroker {
    fn open(&self) -> Option<Question> {
        let prompts = lock(&self.prompts);
        let prompt = prompts.last.as_ref().filter(|_| prompts.is_shown && prompts.pending.is_none());
        prompt.map(|prompt| prompt.question.clone())
    }

    fn change_of_pin(&self) -> Option<Question> {
        lock(&self.prompts).change_of_pin.as_ref().map(|prompt| prompt.question.clone())
    }

    async fn answer(&self, answer: Answer) -> Outcome {
        match self.submit(answer) {
            Ok(outcome) => timeout(ANSWER_WAIT, outcome)
                .await
                .map_or(Outcome::Noted, |sent| sent.unwrap_or(Outcome::Failed)),
            Err(outcome) => outcome,
        }
    }
}

impl PromptBroker {
    /// Starts a round soon.
    pub fn wake(&self) {
        lock(&self.prompts).is_round_requested = true;
        self.wakeup.notify_one();
    }

    /// Validates an answer, and stores it for the service. The dialog runs as the user, so its checks are not trusted.
    fn submit(
        &self,
        Answer { topic, drive, typed, .. }: Answer,
    ) -> Result<oneshot::Receiver<Outcome>, Outcome> {
        let mut prompts = lock(&self.prompts);
        let mut open = prompts.last.iter().chain(&prompts.change_of_pin);
        let prompt = open.find(|prompt| prompt.question.topic == topic && prompt.question.drive == drive);
        let Prompt { volume, question } = prompt.cloned().ok_or(Outcome::Failed)?;
        match (&typed, question.rule) {
            (None, _) if !question.may_postpone => return Err(Outcome::Failed),
            (Some(typed), Some(rule)) if !rule.allows(&typed.0) => return Err(Outcome::Unfit),
            _ => {}
        }
        let (sender, receiver) = oneshot::channel();
        prompts.pending = Some(PendingAnswer { volume, topic, typed, at: None, outcome: Some(sender) });
        prompts.is_shown &= topic == Topic::ChangePin;
        self.wakeup.notify_one();
        Ok(receiver)
    }

    /// Returns when an answer has arrived, or a round was requested.
    pub(super) async fn notified(&self) {
        self.wakeup.notified().await;
    }

    /// Whether a round was requested since the last call, or a user waits for the outcome of an answer.
    pub(super) fn take_round_request(&self) -> bool {
        let mut prompts = lock(&self.prompts);
        std::mem::take(&mut prompts.is_round_requested)
            || prompts.pending.as_ref().is_some_and(|pending| pending.outcome.is_some())
    }

    /// The answer, if it needs no node.
    pub(super) fn take_local_answer(&self) -> Option<PendingAnswer> {
        lock(&self.prompts).pending.take_if(|pending| pending.is_local())
    }

    /// The answer, if it needs a node and is not too old.
    pub(super) fn take_answer(&self, now: Timestamp) -> Option<PendingAnswer> {
        let mut prompts = lock(&self.prompts);
        let mut pending = prompts.pending.take_if(|pending| !pending.is_local())?;
        (elapsed(&mut pending.at, now) < ANSWER_MAX_AGE_MS).then_some(pending)
    }

    pub(super) fn publish(&self, question: Option<Prompt>, change_of_pin: Option<Prompt>) {
        let mut prompts = lock(&self.prompts);
        prompts.is_shown = question.is_some();
        (prompts.last, prompts.change_of_pin) = (question.or(prompts.last.take()), change_of_pin);
    }

    /// Sends the outcome of an answer to the user. If an outage has delayed the answer, it is stored for the next round.
    pub(super) fn finish_answer(&self, mut pending: PendingAnswer, outcome: Option<Outcome>, is_away: bool) {
        let outcome = outcome.unwrap_or(if is_away { Outcome::Noted } else { Outcome::Failed });
        let (sender, mut prompts) = (pending.outcome.take(), lock(&self.prompts));
        match outcome {
            Outcome::Noted => drop(prompts.pending.get_or_insert(pending)),
            Outcome::Done => drop(prompts.last.take_if(|prompt| pending.is_for(prompt))),
            // Hide the question until the next round, or the user would be asked again at once.
            Outcome::Failed => prompts.is_shown &= pending.topic == Topic::ChangePin,
            Outcome::Unfit | Outcome::Wrong | Outcome::Incomplete => {}
        }
        // The window may have closed.
        sender.map(|sender| sender.send(outcome));
    }
}

impl PendingAnswer {
    /// The typed text, if this answer is for `prompt` and follows its current rule.
    pub fn typed_for(&self, prompt: &Prompt) -> Option<Typed> {
        let fits = |typed: &Typed| prompt.question.rule.is_none_or(|rule| rule.allows(&typed.0));
        self.typed.clone().filter(|typed| self.is_for(prompt) && fits(typed))
    }

    fn is_for(&self, prompt: &Prompt) -> bool {
        (self.volume, self.topic) == (prompt.volume, prompt.question.topic)
    }

    fn is_local(&self) -> bool {
        self.typed.is_none() || matches!(self.topic, Topic::ChangePin | Topic::NewPin | Topic::NewPassword)
    }
}
