//! The service's side of the connections: who is served, and the limits on a user's connections.

use std::io;
use std::sync::Arc;
use std::time::Duration;

use tokio::io::AsyncReadExt;
use tokio::sync::Mutex;
use tokio::task::JoinSet;

use crate::Questions;
use crate::protocol::{self, MESSAGE_TIMEOUT, Offer, Stream, within};

const MAX_CONNECTIONS: usize = 8;
/// An answer can start a round, so a program must not send them at full speed.
const PAUSE_AFTER_ANSWER: Duration = Duration::from_secs(1);

/// What the system says about the other end of a new connection.
pub trait Caller {
    /// Whether it may see the questions and answer them.
    fn may_answer(&self) -> bool;
}

/// What Windows says about a new connection. `None` means that it did not say.
#[cfg(any(windows, test))]
#[derive(Debug, Clone, Copy)]
pub struct Sessions {
    /// The session of the process that has connected.
    pub caller: Option<u32>,
    /// The session that has the computer's own screen and keyboard.
    pub console: Option<u32>,
}

#[cfg(any(windows, test))]
impl Caller for Sessions {
    fn may_answer(&self) -> bool {
        /// Services and scheduled tasks run in this session. Nobody signs in to it.
        const SERVICES_SESSION: u32 = 0;
        self.caller.is_some_and(|caller| caller != SERVICES_SESSION) && self.caller == self.console
    }
}

/// The open connections. They end when this is dropped.
pub struct Service<Q> {
    questions: Arc<Q>,
    connections: JoinSet<io::Result<()>>,
    /// Held while the agent acts on an answer.
    turn: Arc<Mutex<()>>,
    timeout: Duration,
}

impl<Q: Questions> Service<Q> {
    pub fn new(questions: Arc<Q>) -> Self {
        Self { questions, connections: JoinSet::new(), turn: Arc::default(), timeout: MESSAGE_TIMEOUT }
    }

    /// Serves a connection in the background, or hangs up at once.
    ///
    /// A caller who is refused occupies nothing. Refusals and bad messages are not logged, because any user could fill
    /// the log with them.
    pub fn admit(&mut self, stream: impl Stream + Send + 'static, caller: impl Caller) {
        while self.connections.try_join_next().is_some() {}
        if caller.may_answer() && self.connections.len() < MAX_CONNECTIONS {
            self.connections.spawn(converse(stream, self.questions.clone(), self.turn.clone(), self.timeout));
        }
    }
}

async fn converse(
    mut stream: impl Stream,
    questions: Arc<impl Questions>,
    turn: Arc<Mutex<()>>,
    timeout: Duration,
) -> io::Result<()> {
    questions.prepare().await;
    let offer = Offer { open: questions.open(), change_of_pin: questions.change_of_pin() };
    let exchange = async {
        protocol::send(&mut stream, &offer).await?;
        protocol::receive_answer(&mut stream).await
    };
    let answer = within(timeout, exchange).await?;

    let _turn = turn.lock().await;
    // This has no timeout, and continues if the caller hangs up: a change to a drive must not be abandoned halfway.
    let outcome = questions.answer(answer).await;
    let reply = async {
        protocol::send(&mut stream, &outcome).await?;
        // The caller hangs up first, or the outcome could be lost with the pipe.
        stream.read(&mut [0]).await.map(drop)
    };
    tokio::join!(within(timeout, reply), tokio::time::sleep(PAUSE_AFTER_ANSWER)).0
}

#[cfg(test)]
mod tests;
