//! Passes the service's questions to the user at the screen, and the answers back.

use std::sync::Mutex;
use std::time::{Duration, Instant};

use strongroom_dialog::{Answer, Outcome, Question, Questions, Topic};
use strongroom_util::mutex::lock;
use strongroom_values::order::Order as _;
use strongroom_values::requirements::MayChange;
use strongroom_values::tally::DAY_MS;
use tokio::sync::{mpsc, oneshot};
use tokio::time::timeout;

use super::volume::rule_of;
use crate::state::{AgentState, ManagedVolume};

/// Questions are hidden during an outage. The service checks for an outage at most this often.
const CONTACT_CHECK_INTERVAL: Duration = Duration::from_secs(60);
/// How long a user who signs in waits for a node.
const CONTACT_WAIT: Duration = Duration::from_millis(2_500);
/// The most requests that can wait for the service.
const REQUESTS_MAX: usize = 4;

/// A user's request to the service.
pub(super) enum UserRequest {
    /// A user is at the screen, so the service must check whether a node answers. It drops the sender when it has finished.
    CheckContact(oneshot::Sender<()>),
    Answer(Answer, oneshot::Sender<Outcome>),
}

pub(super) struct PromptBroker {
    prompts: Mutex<PromptState>,
    requests: mpsc::Sender<UserRequest>,
}

#[derive(Default)]
struct PromptState {
    open: Option<Question>,
    on_demand: Option<Question>,
    /// When the service last asked the nodes, and whether one answered.
    contact: Option<(Instant, bool)>,
}

impl PromptBroker {
    pub fn new() -> (Self, mpsc::Receiver<UserRequest>) {
        let (requests, receiver) = mpsc::channel(REQUESTS_MAX);
        (Self { prompts: Mutex::default(), requests }, receiver)
    }

    /// Publishes the questions of the state. A recovery comes first, because it has a deadline. The system volume comes
    /// next.
    pub fn publish(&self, state: &AgentState, recovery_days: u64) {
        let question = |volume: &ManagedVolume, topic| Question {
            organisation: state.organisation.clone(),
            topic,
            drive: volume.device.display().to_string(),
            may_postpone: true,
            days_left: (volume.luks.recovery.as_ref())
                .filter(|recovery| !recovery.is_over)
                .map(|recovery| (recovery.time_left_ms(recovery_days, crate::now()) / DAY_MS) as u32),
            rule: rule_of(topic),
        };
        let mut volumes = Vec::from_iter(
            state.volumes.iter().filter(|volume| !volume.is_absent && volume.encrypt.is_none()),
        );
        volumes.retain(|_| state.allows(MayChange::Passwords));
        volumes.order_by_key(|volume| {
            (volume.luks.recovery.as_ref().is_none_or(|recovery| recovery.is_over), !volume.luks.is_system)
        });
        let on_demand = volumes.iter().find(|volume| volume.key.is_some());
        let mut prompts = lock(&self.prompts);
        prompts.open = volumes.iter().find_map(|volume| Some(question(volume, volume.luks.question?)));
        prompts.on_demand = on_demand.map(|volume| question(volume, Topic::NewPassphrase));
    }

    pub fn note_contact(&self, has_answered: bool) {
        lock(&self.prompts).contact = Some((Instant::now(), has_answered));
    }

    /// Whether the service must contact a node before it shows a question: before the first round, and if a question is
    /// open and the last contact is old.
    pub fn needs_contact(&self) -> bool {
        let prompts = lock(&self.prompts);
        prompts.contact.is_none_or(|(at, _)| prompts.open.is_some() && at.elapsed() >= CONTACT_CHECK_INTERVAL)
    }
}

impl Questions for PromptBroker {
    async fn prepare(&self) {
        let (sender, done) = oneshot::channel();
        if self.needs_contact() && self.requests.try_send(UserRequest::CheckContact(sender)).is_ok() {
            let _ = timeout(CONTACT_WAIT, done).await;
        }
    }

    fn open(&self) -> Option<Question> {
        let prompts = lock(&self.prompts);
        // A slow node is no outage, and the answer needs none.
        prompts.open.clone().filter(|_| prompts.contact.is_none_or(|(_, has_answered)| has_answered))
    }

    fn change_of_pin(&self) -> Option<Question> {
        // A user who asks on their own also gets a question that an outage hides. The answer needs no node.
        let prompts = lock(&self.prompts);
        prompts
            .open
            .clone()
            .filter(|open| open.topic != Topic::NewPassphrase)
            .or_else(|| prompts.on_demand.clone())
    }

    async fn answer(&self, answer: Answer) -> Outcome {
        let (sender, outcome) = oneshot::channel();
        let _ = self.requests.send(UserRequest::Answer(answer, sender)).await;
        outcome.await.unwrap_or(Outcome::Failed)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn a_question_is_shown_while_the_nodes_are_slow_but_not_in_an_outage() {
        let mut state = AgentState::read("/no/such/folder".as_ref()).unwrap();
        state.volumes.push(ManagedVolume::default());
        state.volumes[0].luks.question = Some(Topic::NewPassphrase);
        // Nobody serves the calls.
        let (broker, _requests) = PromptBroker::new();
        broker.publish(&state, 3);
        broker.prepare().await;
        assert!(broker.open().is_some());
        broker.note_contact(false);
        assert!(broker.open().is_none());
    }
}
