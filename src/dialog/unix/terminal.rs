//! The questions for a user without a desktop.

use std::fs::File;
use std::io::{self, Write};
use std::path::Path;
use std::time::Duration;

use super::conversation::{Conversation, Ending, Prompt, Screen, in_columns};
use super::keyboard::{read_line, without_echo};
use super::socket;
use crate::page::Page;
use crate::protocol::within;
use crate::texts::{self, Language, linux};
use crate::{Outcome, Topic, Typed};

/// A login waits for the notice.
const NOTICE_TIMEOUT: Duration = Duration::from_millis(3500);
const COLUMNS: usize = 78;

/// Two lines about the open question, without a final newline. `None` if there is none, or on any failure.
pub async fn notice(socket: &Path) -> Option<String> {
    let question = within(NOTICE_TIMEOUT, socket::offer(socket)).await.ok()?.open?;
    let reason = match question.topic {
        Topic::Authorise => linux::NOTICE_AUTHORISE,
        Topic::EnrolTpm => linux::NOTICE_TPM,
        _ => linux::NOTICE_RECOVERY,
    };
    let page = Page { question, language: Language::of_user() };
    Some(format!("{}\n{}", page.say(reason), page.say(linux::COMMAND)))
}

/// Asks the open question on the terminal, or else offers a new passphrase. It blocks its thread while the user types.
///
/// The user has been told the result. `None` means that there was nothing to answer. It is an error if the user leaves
/// an open question, or if the outcome is unknown.
pub async fn answer_on_terminal(socket: &Path) -> io::Result<Option<Outcome>> {
    let file = File::options().read(true).write(true).open("/dev/tty").map_err(|error| {
        io::Error::new(
            error.kind(),
            format!(
                "cannot open a terminal for your answer: {error}. Run the command in an interactive terminal"
            ),
        )
    })?;
    let language = Language::of_user();
    let terminal = Terminal { file, language, explained: String::new() };
    let offer = socket::offer(socket).await?;
    let is_on_demand = offer.open.is_none()
        && offer.change_of_pin.as_ref().is_none_or(|question| question.topic == Topic::NewPassphrase);
    let Some(question) = offer.open.or(offer.change_of_pin) else {
        return terminal.say(language.of(linux::NOTHING)).map(|()| None);
    };
    if is_on_demand {
        terminal.say(language.of(linux::NOTHING))?;
        terminal.say(language.of(linux::OPTIONAL))?;
    }
    let page = &Page { question, language };
    let mut conversation = Conversation { screen: terminal, page, is_on_demand };
    match conversation.hold(async |answer| socket::submit(socket, answer).await).await? {
        Ending::Told(Some(outcome)) => Ok(Some(outcome)),
        Ending::Told(None) => Err(io::Error::other(
            "the agent service did not confirm your answer. Run `strongroom agent status` to see whether it \
             took effect",
        )),
        Ending::Postponed if is_on_demand => Ok(None),
        Ending::Postponed => Err(io::Error::other(
            "the prompt was not answered. Run `strongroom agent answer` again when you are ready",
        )),
    }
}

struct Terminal {
    file: File,
    language: Language,
    /// The explanation that is on the screen already.
    explained: String,
}

impl Screen for Terminal {
    async fn ask(&mut self, prompt: &Prompt<'_>) -> io::Result<Option<Typed>> {
        if let Some(explanation) = prompt.explanation.filter(|text| *text != self.explained) {
            self.say(&format!("\n{explanation}\n\n"))?;
            if self.explained.is_empty() {
                self.say(self.language.of(linux::HIDDEN))?;
            }
            explanation.clone_into(&mut self.explained);
        }
        if let Some(mistake) = prompt.mistake {
            self.say(self.language.of(mistake))?;
        }
        let typed = without_echo(&self.file, || {
            (&self.file).write_all(self.language.of(prompt.label).as_bytes())?;
            read_line(&self.file)
        });
        Ok(self.say("").and(typed)?.map(|line| Typed(String::from_utf8_lossy(&line).into_owned())))
    }

    async fn wait<T>(&mut self, work: impl Future<Output = T>) -> T {
        let _ = self.say(self.language.of(texts::WAIT));
        work.await
    }

    async fn tell(&mut self, text: &str, _: bool) -> io::Result<()> {
        self.say(text)
    }
}

impl Terminal {
    fn say(&self, text: &str) -> io::Result<()> {
        writeln!(&self.file, "{}", in_columns(text, COLUMNS))
    }
}
