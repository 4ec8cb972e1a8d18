//! The questions of the service, as the user at the screen meets them.

use std::sync::Mutex;
use std::time::{Duration, Instant};

use strongroom_dialog::{Answer, Outcome, Question, Questions, Topic};
use strongroom_domain::latest::MayChange;
use strongroom_domain::values::tally::DAY_MS;
use strongroom_util::mutex::lock;
use tokio::sync::{mpsc, oneshot};
use tokio::time::timeout;

use super::volume::rule_of;
use crate::state::{AgentState, ManagedVolume};

/// A question is not shown during an outage. Nodes are asked no more often than this whether there is one.
const CONTACT_LASTS: Duration = Duration::from_secs(60);
/// How long a user who signs in waits for a node.
const VISIT_WAIT: Duration = Duration::from_millis(2_500);
/// The calls that can wait for the service.
const CALLS_MAX: usize = 4;

/// What a user wants of the service.
pub(super) enum Call {
    /// Somebody is at the screen, and the service is to find out whether a node answers. It drops the sender then.
    Visit(oneshot::Sender<()>),
    Answer(Answer, oneshot::Sender<Outcome>),
}

pub(super) struct Desk {
    papers: Mutex<Papers>,
    calls: mpsc::Sender<Call>,
}

#[derive(Default)]
struct Papers {
    open: Option<Question>,
    on_demand: Option<Question>,
    /// When the service last asked the nodes, and whether one answered.
    contact: Option<(Instant, bool)>,
}

impl Desk {
    pub fn new() -> (Self, mpsc::Receiver<Call>) {
        let (calls, receiver) = mpsc::channel(CALLS_MAX);
        (Self { papers: Mutex::default(), calls }, receiver)
    }

    /// Takes the questions from the state. A recovery comes first, because it has a limit, and then the system.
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
        volumes.sort_by_key(|volume| {
            (volume.luks.recovery.as_ref().is_none_or(|recovery| recovery.is_over), !volume.luks.is_system)
        });
        let on_demand = volumes.iter().find(|volume| volume.key.is_some());
        let mut papers = lock(&self.papers);
        papers.open = volumes.iter().find_map(|volume| Some(question(volume, volume.luks.question?)));
        papers.on_demand = on_demand.map(|volume| question(volume, Topic::NewPassphrase));
    }

    pub fn note_contact(&self, has_answered: bool) {
        lock(&self.papers).contact = Some((Instant::now(), has_answered));
    }

    /// Whether a visitor should hear what the nodes say now: before the first round, and while a question is open.
    pub fn needs_contact(&self) -> bool {
        let papers = lock(&self.papers);
        papers.contact.is_none_or(|(at, _)| papers.open.is_some() && at.elapsed() >= CONTACT_LASTS)
    }
}

impl Questions for Desk {
    async fn prepare(&self) {
        let (visit, done) = oneshot::channel();
        if self.needs_contact() && self.calls.try_send(Call::Visit(visit)).is_ok() {
            let _ = timeout(VISIT_WAIT, done).await;
        }
    }

    fn open(&self) -> Option<Question> {
        let papers = lock(&self.papers);
        // A slow node is no outage, and the answer needs none.
        papers.open.clone().filter(|_| papers.contact.is_none_or(|(_, has_answered)| has_answered))
    }

    fn change_of_pin(&self) -> Option<Question> {
        // A user who comes with an answer is not bothered, and needs no node.
        let papers = lock(&self.papers);
        papers
            .open
            .clone()
            .filter(|open| open.topic != Topic::NewPassphrase)
            .or_else(|| papers.on_demand.clone())
    }

    async fn answer(&self, answer: Answer) -> Outcome {
        let (sender, outcome) = oneshot::channel();
        let _ = self.calls.send(Call::Answer(answer, sender)).await;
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
        let (desk, _calls) = Desk::new();
        desk.publish(&state, 3);
        desk.prepare().await;
        assert!(desk.open().is_some());
        desk.note_contact(false);
        assert!(desk.open().is_none());
    }
}
