//! Both ends of the dialog, with an agent that follows files in a directory. `tests/systems/windows/dialog` drives it
//! on Windows, and `tests/systems/laptop/dialog` on Linux.
//!
//! - `agent dialog` and `agent change-pin` do what the real program does.
//! - `serve DIRECTORY` offers the questions in the files `open` and `change-of-pin`, and appends each answer to
//!   `answers`. It then waits for the file `outcome`. It makes `listening` once the pipe is there, counts its
//!   offers in `offers`, and ends when `stop` appears.
//! - `/t SECONDS /nobreak` stands in for timeout.exe, which Wine lacks. It waits three seconds.
//!
//! On Linux it takes `serve`, `dialog`, `notice` or `answer`. The directory is the current one, and holds the socket.

#[cfg(unix)]
const SOCKET: &str = "socket";

#[cfg(unix)]
#[tokio::main(flavor = "current_thread")]
async fn main() -> std::io::Result<()> {
    let socket = SOCKET.as_ref();
    match std::env::args().nth(1).as_deref() {
        Some("serve") => script::serve(".".into()).await?,
        Some("dialog") => strongroom_dialog::watch(socket).await?,
        Some("notice") => println!("{}", strongroom_dialog::notice(socket).await.unwrap_or_default()),
        Some("answer") => println!("{:?}", strongroom_dialog::answer_on_terminal(socket).await?),
        _ => return Err(std::io::Error::other("unknown arguments")),
    }
    Ok(())
}

/// Like the real program, it calls the dialog from within a runtime.
#[cfg(windows)]
#[tokio::main(flavor = "current_thread")]
async fn main() -> std::io::Result<()> {
    let arguments: Vec<String> = std::env::args().skip(1).collect();
    match arguments.iter().map(String::as_str).collect::<Vec<_>>()[..] {
        ["agent", "dialog"] => strongroom_dialog::watch(),
        ["agent", "change-pin"] => strongroom_dialog::change_pin(),
        ["serve", directory] => script::serve(directory.into()).await,
        ["/t", _, "/nobreak"] => {
            std::thread::sleep(std::time::Duration::from_secs(3));
            Ok(())
        }
        _ => Err(std::io::Error::other("unknown arguments")),
    }
}

mod script {
    use std::fs::{self, OpenOptions};
    use std::io::{self, Write};
    use std::path::PathBuf;
    use std::sync::Arc;
    use std::time::Duration;

    use serde::de::DeserializeOwned;
    use strongroom_dialog::{Answer, Outcome, Question, Questions};

    struct Script(PathBuf);

    pub async fn serve(directory: PathBuf) -> io::Result<()> {
        let script = Arc::new(Script(directory));
        let stop = async {
            script.append("listening", "");
            script.take::<bool>("stop").await
        };
        #[cfg(unix)]
        let served = strongroom_dialog::serve(script.clone(), super::SOCKET.as_ref());
        #[cfg(windows)]
        let served = strongroom_dialog::serve(script.clone());
        tokio::select! {
            // The pipe is made first.
            biased;
            result = served => result.map(drop),
            _ = stop => Ok(()),
        }
    }

    impl Script {
        fn read<T: DeserializeOwned>(&self, name: &str) -> Option<T> {
            serde_json::from_slice(&fs::read(self.0.join(name)).ok()?).ok()
        }

        async fn take<T: DeserializeOwned>(&self, name: &str) -> T {
            loop {
                if let Some(value) = self.read(name) {
                    let _ = fs::remove_file(self.0.join(name));
                    return value;
                }
                tokio::time::sleep(Duration::from_millis(100)).await;
            }
        }

        fn append(&self, name: &str, line: &str) {
            let file = OpenOptions::new().create(true).append(true).open(self.0.join(name));
            file.and_then(|mut file| file.write_all(format!("{line}\n").as_bytes()))
                .expect("a writable directory");
        }
    }

    impl Questions for Script {
        fn open(&self) -> Option<Question> {
            self.append("offers", "");
            self.read("open")
        }

        fn change_of_pin(&self) -> Option<Question> {
            self.read("change-of-pin")
        }

        async fn answer(&self, answer: Answer) -> Outcome {
            let _ = fs::remove_file(self.0.join("open"));
            self.append("answers", &serde_json::to_string(&answer).expect("an answer is plain data"));
            if answer.typed.or(answer.proof).is_none() { Outcome::Done } else { self.take("outcome").await }
        }
    }
}
