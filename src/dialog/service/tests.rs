use tokio::io::{AsyncWriteExt, DuplexStream};
use tokio::sync::{Semaphore, mpsc};

use super::*;
use crate::{Answer, Outcome, Question, Topic, Typed};

const AT_CONSOLE: Sessions = Sessions { caller: Some(2), console: Some(2) };

/// Passes each answer on, and finishes it when it gets a permit.
struct Agent {
    answers: mpsc::UnboundedSender<Answer>,
    permits: Semaphore,
}

impl Questions for Agent {
    fn open(&self) -> Option<Question> {
        Some(Question {
            organisation: "Example".into(),
            topic: Topic::Encrypt,
            drive: "C:".into(),
            may_postpone: true,
            days_left: Some(3),
            rule: None,
        })
    }

    fn change_of_pin(&self) -> Option<Question> {
        None
    }

    async fn answer(&self, answer: Answer) -> Outcome {
        self.answers.send(answer).unwrap();
        self.permits.acquire().await.unwrap().forget();
        Outcome::Done
    }
}

fn service(permits: usize) -> (Service<Agent>, mpsc::UnboundedReceiver<Answer>) {
    let (answers, received) = mpsc::unbounded_channel();
    (Service::new(Arc::new(Agent { answers, permits: Semaphore::new(permits) })), received)
}

fn connect(service: &mut Service<Agent>, sessions: Sessions) -> DuplexStream {
    let (dialog, served) = tokio::io::duplex(64);
    service.admit(served, sessions);
    dialog
}

fn answer(typed: Option<&str>) -> Answer {
    Answer {
        topic: Topic::ChoosePin,
        drive: "C:".into(),
        typed: typed.map(|text| Typed(text.into())),
        proof: None,
    }
}

async fn ending(service: &mut Service<Agent>) -> io::Error {
    service.connections.join_next().await.unwrap().unwrap().unwrap_err()
}

#[tokio::test]
async fn the_user_at_the_console_sees_the_question() {
    let (mut service, _) = service(0);
    let offer = protocol::offer(&mut connect(&mut service, AT_CONSOLE)).await.unwrap();
    assert_eq!(offer, Offer { open: service.questions.open(), change_of_pin: None });
}

#[tokio::test]
async fn an_answer_arrives_as_it_was_typed() {
    for typed in [None, Some(""), Some("246810"), Some(r#" a"b\c "#)] {
        let (mut service, mut received) = service(1);
        let outcome = protocol::submit(&mut connect(&mut service, AT_CONSOLE), &answer(typed)).await;
        assert_eq!(outcome, Some(Outcome::Done));
        assert_eq!(received.recv().await.unwrap().typed, answer(typed).typed);
    }
}

#[tokio::test]
async fn nobody_else_sees_a_question_or_gives_an_answer() {
    let (mut service, received) = service(1);
    let others = [
        (Some(3), Some(2)),
        (Some(0), Some(2)),
        (Some(0), Some(0)),
        (None, Some(2)),
        (Some(2), None),
        (None, None),
    ];
    for (caller, console) in others {
        let sessions = Sessions { caller, console };
        assert!(protocol::offer(&mut connect(&mut service, sessions)).await.is_err(), "{sessions:?}");
        let outcome = protocol::submit(&mut connect(&mut service, sessions), &answer(Some("246810"))).await;
        assert_eq!(outcome, Some(Outcome::Failed), "{sessions:?}");
    }
    assert!(service.connections.is_empty() && received.is_empty());
}

#[tokio::test]
async fn connections_are_bounded_and_their_places_come_back() {
    let (mut service, _) = service(0);
    let mut held: Vec<_> = (0..MAX_CONNECTIONS).map(|_| connect(&mut service, AT_CONSOLE)).collect();
    assert!(protocol::offer(&mut connect(&mut service, AT_CONSOLE)).await.is_err());
    held.pop();
    let served_again = async {
        while protocol::offer(&mut connect(&mut service, AT_CONSOLE)).await.is_err() {
            tokio::task::yield_now().await;
        }
        Ok(())
    };
    within(MESSAGE_TIMEOUT, served_again).await.unwrap();
}

#[tokio::test]
async fn a_caller_who_does_not_read_or_does_not_write_is_dropped() {
    let (mut service, _) = service(0);
    service.timeout = Duration::from_millis(1);
    let _deaf = connect(&mut service, AT_CONSOLE);
    assert_eq!(ending(&mut service).await.kind(), io::ErrorKind::TimedOut);

    let (_mute, served) = tokio::io::duplex(4096);
    service.admit(served, AT_CONSOLE);
    assert_eq!(ending(&mut service).await.kind(), io::ErrorKind::TimedOut);
}

#[tokio::test]
async fn a_bad_message_reaches_no_agent_and_is_not_quoted() {
    let (mut service, received) = service(1);
    for message in [&b"\xff\xff"[..], b"\0\x08\"246810\"", b"\0\0"] {
        let mut dialog = connect(&mut service, AT_CONSOLE);
        protocol::offer(&mut dialog).await.unwrap();
        dialog.write_all(message).await.unwrap();
        assert_eq!(
            ending(&mut service).await.to_string(),
            "a message between the agent service and its prompt is too long or malformed. Restart the agent \
             service, and try again"
        );
    }
    assert!(received.is_empty());
}

#[tokio::test]
async fn the_agent_gets_one_answer_at_a_time_and_questions_are_shown_meanwhile() {
    let (mut service, mut received) = service(0);
    for _ in 0..2 {
        let mut dialog = connect(&mut service, AT_CONSOLE);
        protocol::offer(&mut dialog).await.unwrap();
        protocol::send(&mut dialog, &answer(None)).await.unwrap();
    }
    received.recv().await.unwrap();
    protocol::offer(&mut connect(&mut service, AT_CONSOLE)).await.unwrap();
    assert!(received.is_empty());
    service.questions.permits.add_permits(1);
    received.recv().await.unwrap();
}

#[tokio::test]
async fn the_outcome_is_unknown_if_the_service_ends_while_it_works() {
    let (mut service, mut received) = service(0);
    let mut dialog = connect(&mut service, AT_CONSOLE);
    let crash = async move {
        received.recv().await.unwrap();
        drop(service);
    };
    let answer = answer(Some("246810"));
    assert_eq!(tokio::join!(protocol::submit(&mut dialog, &answer), crash).0, None);
}
