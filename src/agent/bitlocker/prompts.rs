//! Where the rounds leave their question, and the user an answer. The two run on different threads.

use std::sync::Mutex;
use std::time::Duration;

use strongroom_dialog::{Answer, Outcome, Question, Questions, Topic, Typed};
use strongroom_domain::values::ids::Timestamp;
use strongroom_util::mutex::lock;
use tokio::sync::{Notify, oneshot};
use tokio::time::timeout;
use uuid::Uuid;

use super::state::elapsed;

/// How long a user waits for the outcome of an answer.
const ANSWER_WAIT: Duration = Duration::from_secs(30);
/// How long an answer waits in memory for a node. After that its user may have forgotten the PIN, and is asked again.
const ANSWER_KEPT_MS: u64 = 3_600_000;

/// The open question, and the answer that waits for a round.
#[derive(Default)]
pub struct Desk {
    papers: Mutex<Papers>,
    bell: Notify,
}

#[derive(Default)]
struct Papers {
    /// The last question. It outlasts an outage, because its window may be open.
    asked: Option<Asked>,
    is_shown: bool,
    change_of_pin: Option<Asked>,
    given: Option<Given>,
    is_woken: bool,
}

/// A question, with the volume that it is about: another drive may get the letter.
#[derive(Clone)]
pub(super) struct Asked {
    pub volume: Uuid,
    pub question: Question,
}

/// An answer that fits its question.
pub(super) struct Given {
    pub volume: Uuid,
    pub topic: Topic,
    pub typed: Option<Typed>,
    at: Option<Timestamp>,
    outcome: Option<oneshot::Sender<Outcome>>,
}

impl Questions for Desk {
    fn open(&self) -> Option<Question> {
        let papers = lock(&self.papers);
        let asked = papers.asked.as_ref().filter(|_| papers.is_shown && papers.given.is_none());
        asked.map(|asked| asked.question.clone())
    }

    fn change_of_pin(&self) -> Option<Question> {
        lock(&self.papers).change_of_pin.as_ref().map(|asked| asked.question.clone())
    }

    async fn answer(&self, answer: Answer) -> Outcome {
        match self.leave(answer) {
            Ok(outcome) => timeout(ANSWER_WAIT, outcome)
                .await
                .map_or(Outcome::Noted, |sent| sent.unwrap_or(Outcome::Failed)),
            Err(outcome) => outcome,
        }
    }
}

impl Desk {
    /// Starts a round soon.
    pub fn wake(&self) {
        lock(&self.papers).is_woken = true;
        self.bell.notify_one();
    }

    /// Leaves an answer for the service. The dialog's own checks count for nothing here.
    fn leave(
        &self,
        Answer { topic, drive, typed, .. }: Answer,
    ) -> Result<oneshot::Receiver<Outcome>, Outcome> {
        let mut papers = lock(&self.papers);
        let mut asked = papers.asked.iter().chain(&papers.change_of_pin);
        let asked = asked.find(|asked| asked.question.topic == topic && asked.question.drive == drive);
        let Asked { volume, question } = asked.cloned().ok_or(Outcome::Failed)?;
        match (&typed, question.rule) {
            (None, _) if !question.may_postpone => return Err(Outcome::Failed),
            (Some(typed), Some(rule)) if !rule.allows(&typed.0) => return Err(Outcome::Unfit),
            _ => {}
        }
        let (sender, receiver) = oneshot::channel();
        papers.given = Some(Given { volume, topic, typed, at: None, outcome: Some(sender) });
        papers.is_shown &= topic == Topic::ChangePin;
        self.bell.notify_one();
        Ok(receiver)
    }

    /// Ends when there is an answer, or a round is asked for.
    pub(super) async fn rung(&self) {
        self.bell.notified().await;
    }

    /// Whether a round was asked for since the last call, or a user waits for one.
    pub(super) fn take_call(&self) -> bool {
        let mut papers = lock(&self.papers);
        std::mem::take(&mut papers.is_woken)
            || papers.given.as_ref().is_some_and(|given| given.outcome.is_some())
    }

    /// The answer, if it needs no node.
    pub(super) fn take_local_answer(&self) -> Option<Given> {
        lock(&self.papers).given.take_if(|given| given.is_local())
    }

    /// The answer, if it needs a node and is not too old.
    pub(super) fn take_answer(&self, now: Timestamp) -> Option<Given> {
        let mut papers = lock(&self.papers);
        let mut given = papers.given.take_if(|given| !given.is_local())?;
        (elapsed(&mut given.at, now) < ANSWER_KEPT_MS).then_some(given)
    }

    pub(super) fn publish(&self, question: Option<Asked>, change_of_pin: Option<Asked>) {
        let mut papers = lock(&self.papers);
        papers.is_shown = question.is_some();
        (papers.asked, papers.change_of_pin) = (question.or(papers.asked.take()), change_of_pin);
    }

    /// Tells the user what became of an answer. One that an outage has held up waits for the next round.
    pub(super) fn settle(&self, mut given: Given, outcome: Option<Outcome>, is_away: bool) {
        let outcome = outcome.unwrap_or(if is_away { Outcome::Noted } else { Outcome::Failed });
        let (sender, mut papers) = (given.outcome.take(), lock(&self.papers));
        match outcome {
            Outcome::Noted => drop(papers.given.get_or_insert(given)),
            Outcome::Done => drop(papers.asked.take_if(|asked| given.is_for(asked))),
            // Until the next round: a question that cannot be acted on must not come back at once.
            Outcome::Failed => papers.is_shown &= given.topic == Topic::ChangePin,
            Outcome::Unfit | Outcome::Wrong | Outcome::Incomplete => {}
        }
        // The window may have closed.
        sender.map(|sender| sender.send(outcome));
    }
}

impl Given {
    /// What was typed, if this accepts that question under its present rule.
    pub fn typed_for(&self, asked: &Asked) -> Option<Typed> {
        let fits = |typed: &Typed| asked.question.rule.is_none_or(|rule| rule.allows(&typed.0));
        self.typed.clone().filter(|typed| self.is_for(asked) && fits(typed))
    }

    fn is_for(&self, asked: &Asked) -> bool {
        (self.volume, self.topic) == (asked.volume, asked.question.topic)
    }

    fn is_local(&self) -> bool {
        self.typed.is_none() || matches!(self.topic, Topic::ChangePin | Topic::NewPin | Topic::NewPassword)
    }
}
