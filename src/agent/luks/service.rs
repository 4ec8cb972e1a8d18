//! The service: it runs rounds for ever, and between them handles the requests of the user at the screen.

use std::convert::Infallible;
use std::path::PathBuf;
use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;

use strongroom_dialog::{Answer, Outcome, Topic, Typed};
use strongroom_values::secret::Secret;
use tokio::net::TcpStream;
use tokio::sync::mpsc;
use tokio::time::timeout;

use super::Asking;
use super::prompts::{PromptBroker, UserRequest};
use super::round::Order;
use crate::state::{AgentState, StateDir};
use crate::{Agent, AgentError, Uplink, random_up_to};

/// How long the service waits for errors that show an outage. It is less than a user waits for a node.
const PROBE_TIMEOUT: Duration = Duration::from_secs(2);

struct Service<'a> {
    agent: &'a Agent,
    broker: Arc<PromptBroker>,
    /// The pause until the next round; `None` before the first.
    pause: Option<Duration>,
    /// The rounds in a row that had a problem.
    failures: u32,
}

impl Agent {
    /// Runs rounds for ever, after a random delay. It never waits for a person.
    pub async fn serve(&self) -> Infallible {
        let (broker, requests) = PromptBroker::new();
        let service = Service { agent: self, broker: Arc::new(broker), pause: None, failures: 0 };
        let (broker, socket) = (service.broker.clone(), self.socket());
        let listen = async {
            let Err(error) = strongroom_dialog::serve(broker, &socket).await;
            tracing::warn!(
                "the agent cannot show prompts to users, because it cannot listen on {}: {error}. Correct \
                 this, and restart the agent",
                socket.display()
            );
        };
        tokio::join!(Box::pin(service.run(requests)), listen).0
    }

    /// Where the service listens for the user. That is beside its runtime directory, which is private.
    pub fn socket(&self) -> PathBuf {
        let beside = |dir: &PathBuf| format!("{}.socket", dir.components().as_path().display()).into();
        self.settings.runtime_dir.as_ref().map_or_else(|| strongroom_dialog::SOCKET.into(), beside)
    }
}

impl Service<'_> {
    async fn run(mut self, mut requests: mpsc::Receiver<UserRequest>) -> Infallible {
        self.publish();
        loop {
            let pause = self.pause.unwrap_or_else(|| random_up_to(self.agent.settings.start_delay));
            if self.pause.is_none() {
                tracing::info!("the agent runs; its first round begins in {} s", pause.as_secs());
            }
            let agent = self.agent;
            let mut due = pin!(timeout(pause, agent.state_written()));
            loop {
                let request = tokio::select! {
                    _ = &mut due => None,
                    Some(request) = requests.recv() => Some(request),
                };
                if self.handle(request).await {
                    break;
                }
            }
        }
    }

    /// Handles a request, or else runs the round that is due. Returns whether a round has run.
    async fn handle(&mut self, request: Option<UserRequest>) -> bool {
        match request {
            Some(UserRequest::CheckContact(_waiting)) if self.pause.is_some() => {
                if self.broker.needs_contact() {
                    self.broker.note_contact(Box::pin(self.ask_a_node()).await.is_ok());
                }
                return false;
            }
            // A user who signs in after a recovery does not wait for the random delay.
            Some(UserRequest::CheckContact(_waiting)) => self.round(Asking::Once).await,
            None => self.round_with(Order { may_wait: true, ..Order::default() }, Asking::Once).await,
            Some(UserRequest::Answer(answer, sender)) => {
                let (outcome, has_run) = Box::pin(self.handle_answer(answer)).await;
                // The window may have closed.
                let _ = sender.send(outcome);
                return has_run;
            }
        }
        true
    }

    /// Returns the outcome, and whether a round has run.
    async fn handle_answer(&mut self, Answer { topic, drive, proof, typed }: Answer) -> (Outcome, bool) {
        let secret = |typed: Typed| Secret::from(typed.0.clone());
        let find = |state: AgentState| {
            let mut volumes = state.volumes.into_iter();
            volumes.find(|volume| !volume.is_absent && volume.device.display().to_string() == drive)
        };
        let (Some(volume), Some(proof), new) =
            (self.state().and_then(find), proof.map(secret), typed.map(secret))
        else {
            return (Outcome::Failed, false);
        };
        let mut outcome = self.agent.take_answer(volume.volume, topic, &proof, new.as_ref()).await;
        // If the agent has not asked, the user may have typed the recovery key of any volume.
        if volume.luks.question != Some(topic) {
            let all = self.state().map(|state| state.volumes).unwrap_or_default();
            for other in all
                .iter()
                .filter(|other| other.volume != volume.volume && !other.is_absent && other.key.is_some())
            {
                if outcome == Ok(Outcome::Wrong) {
                    outcome = self.agent.take_answer(other.volume, topic, &proof, new.as_ref()).await;
                }
            }
        }
        match outcome {
            Ok(Outcome::Done) => {
                // The proof may open the other volumes too, which saves their questions.
                self.round(Asking::Answered(proof)).await;
                let volume = self.state().and_then(find);
                let is_settled =
                    volume.is_some_and(|volume| volume.luks.own_key.is_some() || volume.problem.is_none());
                (if is_settled || topic != Topic::Authorise { Outcome::Done } else { Outcome::Failed }, true)
            }
            Ok(outcome) => (outcome, false),
            Err(error) => {
                tracing::warn!("{drive}: {error}");
                self.round(Asking::Once).await;
                (Outcome::Failed, true)
            }
        }
    }

    async fn round(&mut self, asking: Asking) {
        self.round_with(Order::default(), asking).await;
    }

    async fn round_with(&mut self, order: Order<'_>, asking: Asking) {
        let reported_at = |service: &Self| service.state().and_then(|state| state.reported_at);
        let before = reported_at(self);
        let outcome = Box::pin(self.agent.work(order, asking)).await;
        let problems = outcome.map_or_else(|error| vec![error], |outcome| outcome.problems);
        self.broker.note_contact(reported_at(self) != before);
        self.publish();
        let pause = *self.pause.insert(self.agent.pause_after(&problems, &mut self.failures));
        for problem in problems {
            tracing::warn!(next_try_seconds = pause.as_secs(), "{problem}");
        }
    }

    /// Checks that a node answers. This holds the lock, because a connection may renew the certificate.
    async fn ask_a_node(&self) -> Result<(), AgentError> {
        let dir = StateDir::lock(self.agent.settings.state_dir()).await?;
        let members = AgentState::read(&dir.path)?.members;
        let configured = self.agent.endpoints.iter().map(ToString::to_string);
        let addresses = configured.chain(members.clone()).collect();
        let mut call =
            pin!(async { Uplink::with_members(self.agent, &members).pending_keys().await.map(drop) });
        // The call retries for longer than a user waits, and until it ends the nodes count as slow.
        tokio::select! {
            answer = &mut call => return answer,
            true = all_fail_at_once(addresses) => self.broker.note_contact(false),
        }
        call.await
    }

    fn publish(&self) {
        self.state().inspect(|state| self.broker.publish(state, self.agent.settings.recovery_days));
    }

    /// `None` if it cannot be read, which each round reports.
    fn state(&self) -> Option<AgentState> {
        AgentState::read(self.agent.settings.state_dir()).ok()
    }
}

/// Whether every address refuses or closes a connection. A load balancer without nodes does the latter. A slow one may yet answer.
async fn all_fail_at_once(addresses: Vec<String>) -> bool {
    let probe = async {
        for address in addresses {
            // Not at the last good address: outside the VPN that is silent, while the name fails at once.
            if let Ok(stream) = TcpStream::connect(address).await {
                // A node waits for the client to begin, so only a failure ends this.
                let _ = stream.peek(&mut [0]).await;
            }
        }
    };
    timeout(PROBE_TIMEOUT, probe).await.is_ok()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn only_nodes_that_all_refuse_are_an_outage_at_once() {
        let silent = std::net::TcpListener::bind("127.0.0.1:0").unwrap();
        let stopped = tokio::net::TcpSocket::new_v4().unwrap();
        stopped.bind("127.0.0.1:0".parse().unwrap()).unwrap();
        let [silent, stopped] =
            [silent.local_addr(), stopped.local_addr()].map(|own| own.unwrap().to_string());
        assert!(all_fail_at_once(vec![stopped.clone()]).await);
        assert!(!all_fail_at_once(vec![stopped, silent]).await);
    }

    #[tokio::test]
    async fn so_is_a_load_balancer_that_closes_each_connection() {
        let balancer = tokio::net::TcpListener::bind("127.0.0.1:0").await.unwrap();
        let address = balancer.local_addr().unwrap().to_string();
        let close = async { drop(balancer.accept().await) };
        assert!(tokio::join!(all_fail_at_once(vec![address]), close).0);
    }
}
