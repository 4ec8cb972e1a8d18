use std::sync::atomic::{AtomicBool, Ordering};

use super::*;
use crate::{Question, Topic, Typed, notice};

/// Its question is open once it has been prepared.
#[derive(Default)]
struct Agent(AtomicBool);

impl Questions for Agent {
    async fn prepare(&self) {
        self.0.store(true, Ordering::SeqCst);
    }

    fn open(&self) -> Option<Question> {
        self.0.load(Ordering::SeqCst).then(|| Question {
            organisation: "Example\x1b".into(),
            topic: Topic::Authorise,
            drive: "/dev/vda3".into(),
            may_postpone: true,
            days_left: None,
            rule: None,
        })
    }

    fn change_of_pin(&self) -> Option<Question> {
        None
    }

    async fn answer(&self, answer: Answer) -> Outcome {
        let is_right = (answer.proof, answer.typed) == (typed("öld \"one\""), typed("new"));
        if is_right { Outcome::Done } else { Outcome::Wrong }
    }
}

fn typed(text: &str) -> Option<Typed> {
    Some(Typed(text.into()))
}

async fn served<T>(socket: &Path, work: impl Future<Output = T>) -> io::Result<T> {
    let when_listening = async {
        while UnixStream::connect(socket).await.is_err() {
            tokio::task::yield_now().await;
        }
        work.await
    };
    tokio::select! {
        Err(error) = serve(Arc::new(Agent::default()), socket) => Err(error),
        result = when_listening => Ok(result),
    }
}

#[tokio::test]
async fn a_stale_socket_is_replaced_and_both_secrets_arrive() {
    let directory = tempfile::tempdir().unwrap();
    let socket = directory.path().join("socket");
    drop(UnixListener::bind(&socket).unwrap());
    let answer = Answer {
        topic: Topic::Authorise,
        drive: String::new(),
        typed: typed("new"),
        proof: typed("öld \"one\""),
    };
    assert_eq!(served(&socket, submit(&socket, &answer)).await.unwrap(), Some(Outcome::Done));
    assert_eq!(fs::metadata(&socket).unwrap().permissions().mode() & 0o777, 0o666);

    assert_eq!(submit(&socket, &answer).await, Some(Outcome::Failed));
    assert!(offer(&socket).await.unwrap_err().to_string().contains("is not running"));
}

#[tokio::test]
async fn a_socket_in_use_and_a_file_are_left_alone() {
    let directory = tempfile::tempdir().unwrap();
    let (socket, file) = (directory.path().join("socket"), directory.path().join("file"));
    let _other = UnixListener::bind(&socket).unwrap();
    fs::write(&file, "").unwrap();
    for path in [socket, file] {
        assert_eq!(listen(&path).await.unwrap_err().kind(), ErrorKind::AddrInUse);
    }
}

#[tokio::test]
async fn the_notice_has_two_clean_lines_or_is_absent() {
    let directory = tempfile::tempdir().unwrap();
    let socket = directory.path().join("socket");
    assert_eq!(notice(&socket).await, None);
    let text = served(&socket, notice(&socket)).await.unwrap().unwrap();
    assert!(text.starts_with("Example ") && text.ends_with("strongroom agent answer"), "{text}");
    assert_eq!(text.matches(char::is_control).collect::<String>(), "\n");
}

#[test]
fn another_user_must_be_at_a_seat() {
    let own = rustix::process::geteuid().as_raw();
    let may_answer = |id, is_at_seat| User { id, is_at_seat }.may_answer();
    assert!(may_answer(0, false) && may_answer(own, false) && may_answer(own + 1, true));
    assert!(!may_answer(own + 1, false));
}
