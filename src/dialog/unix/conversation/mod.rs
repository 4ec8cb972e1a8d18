//! The steps of an answer: the proof, and then a new secret if the agent wants one.

use std::io;

use crate::page::Page;
use crate::texts::{self, Text, linux};
use crate::wrap::wrap;
use crate::{Answer, Outcome, Topic, Typed};

/// The longest input. A terminal takes no longer line.
pub const MAX_TYPED_BYTES: usize = 4096;
/// The most tries. No person needs so many, but a broken program might answer for ever.
const MAX_TRIES: usize = 50;

/// Windows of a desktop, or a terminal.
pub trait Screen {
    /// Asks for one secret. `None` means that the user does not want to answer now.
    async fn ask(&mut self, prompt: &Prompt<'_>) -> io::Result<Option<Typed>>;

    /// Tells the user to be patient until `work` ends.
    async fn wait<T>(&mut self, work: impl Future<Output = T>) -> T;

    /// Shows the final message.
    async fn tell(&mut self, text: &str, is_good: bool) -> io::Result<()>;
}

/// A request for one secret.
pub struct Prompt<'a> {
    /// What was wrong with the last try.
    pub mistake: Option<Text>,
    /// It is the same for each try of a step. A repeat has none, or it would look like a refusal.
    pub explanation: Option<&'a str>,
    pub label: Text,
    /// A recovery key is too long to be typed blind. But a passphrase must not be shown, so this must be certain.
    pub is_key: bool,
}

/// How a conversation has ended.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Ending {
    Postponed,
    /// The user has been told this outcome. `None` means that it is unknown.
    Told(Option<Outcome>),
}

/// One question, from its first prompt to its outcome.
pub struct Conversation<'a, S> {
    pub screen: S,
    pub page: &'a Page,
    /// The user has asked for it, so only a recovery key is a proof.
    pub is_on_demand: bool,
}

impl<S: Screen> Conversation<'_, S> {
    pub async fn hold(&mut self, submit: impl AsyncFn(&Answer) -> Option<Outcome>) -> io::Result<Ending> {
        let question = &self.page.question;
        let mut answer =
            Answer { topic: question.topic, drive: question.drive.clone(), typed: None, proof: None };
        let (mut mistake, mut is_key) = (None, self.is_on_demand);
        for _ in 0..MAX_TRIES {
            let Some(secret) = (match answer.proof {
                None => self.ask_proof(mistake.take(), is_key).await?,
                Some(_) => self.ask_new(mistake.take()).await?,
            }) else {
                return Ok(Ending::Postponed);
            };
            match answer.proof {
                None if secret.0.is_empty() => continue,
                None => answer.proof = Some(secret),
                Some(_) => answer.typed = Some(secret),
            }
            let has_new = answer.typed.is_some();
            match self.screen.wait(submit(&answer)).await {
                Some(Outcome::Wrong) => {
                    is_key = self.is_on_demand || answer.proof.as_ref().is_some_and(looks_like_a_key);
                    (answer.proof, answer.typed) = (None, None);
                    mistake = Some(if self.is_on_demand { linux::WRONG_KEY } else { linux::WRONG });
                }
                Some(Outcome::Incomplete) if !has_new && question.rule.is_some() => {}
                Some(Outcome::Unfit) if has_new => mistake = Some(texts::UNFIT),
                outcome => {
                    let text = self.page.say(last_words(question.topic, outcome, has_new));
                    // The outcome holds, also if it cannot be shown.
                    let _ = self.screen.tell(&text, outcome == Some(Outcome::Done)).await;
                    return Ok(Ending::Told(outcome));
                }
            }
        }
        Ok(Ending::Postponed)
    }

    async fn ask_proof(&mut self, mistake: Option<Text>, is_key: bool) -> io::Result<Option<Typed>> {
        let page = self.page;
        let (reason, label) = match (self.is_on_demand, page.question.topic != Topic::Authorise) {
            (true, _) => (page.say(linux::WHY_ON_DEMAND), linux::KEY),
            (false, true) => (page.reason(), linux::KEY_OR_PASSPHRASE),
            (false, false) => (page.reason(), linux::PASSPHRASE),
        };
        let deadline = page.question.days_left.map(|days| match days {
            0 => page.say(linux::LAST_DAY),
            days => page.say(linux::DAYS_LEFT).replace("{days}", &days.to_string()),
        });
        let explanation = paragraphs([Some(reason), deadline]);
        self.screen.ask(&Prompt { mistake, explanation: Some(&explanation), label, is_key }).await
    }

    /// Asks until the user has typed the same secret twice, and it follows the rule.
    async fn ask_new(&mut self, mut mistake: Option<Text>) -> io::Result<Option<Typed>> {
        let (page, rule) = (self.page, self.page.question.rule);
        let (request, label, again) = match page.question.topic {
            Topic::EnrolTpmWithPin => (linux::CHOOSE_PIN, texts::PIN, linux::PIN_AGAIN),
            _ => (linux::CHOOSE_PASSPHRASE, linux::NEW, linux::NEW_AGAIN),
        };
        let keyboard = rule.filter(|rule| !rule.digits_only).map(|_| page.say(linux::US_KEYBOARD));
        let explanation = &paragraphs([Some(page.say(request)), page.rule(), keyboard]);
        let prompt =
            |mistake, explanation: Option<_>, label| Prompt { mistake, explanation, label, is_key: false };
        for _ in 0..MAX_TRIES {
            let Some(first) = self.screen.ask(&prompt(mistake, Some(explanation.as_str()), label)).await?
            else {
                break;
            };
            if rule.is_some_and(|rule| !rule.allows(&first.0)) {
                mistake = Some(linux::NOT_ALLOWED);
                continue;
            }
            let Some(second) = self.screen.ask(&prompt(None, None, again)).await? else { break };
            if first == second {
                return Ok(Some(first));
            }
            mistake = Some(texts::MISMATCH);
        }
        Ok(None)
    }
}

/// A recovery key has 64 of these letters, and a mistyped one nearly as many.
fn looks_like_a_key(typed: &Typed) -> bool {
    typed.0.bytes().filter(|letter| b"cbdefghijklnrtuv".contains(&letter.to_ascii_lowercase())).count() >= 56
}

fn last_words(topic: Topic, outcome: Option<Outcome>, has_new: bool) -> Text {
    match (outcome, topic, has_new) {
        (Some(Outcome::Done), Topic::Authorise, _) => linux::AUTHORISED,
        (Some(Outcome::Done), Topic::EnrolTpm, _) => linux::TPM_ENROLLED,
        (Some(Outcome::Done), Topic::EnrolTpmWithPin, true) => linux::PIN_SET,
        (Some(Outcome::Done), _, true) => linux::PASSPHRASE_SET,
        (Some(Outcome::Done), _, false) => linux::PASSPHRASE_KEPT,
        (Some(Outcome::Noted) | None, _, true) => texts::UNKNOWN,
        (Some(Outcome::Noted) | None, _, false) => linux::UNKNOWN,
        (Some(_), ..) => texts::FAILED,
    }
}

/// Joins the texts that are present.
pub fn paragraphs(texts: impl IntoIterator<Item = Option<String>>) -> String {
    texts.into_iter().flatten().collect::<Vec<_>>().join("\n\n")
}

/// Breaks a text into lines. A Japanese character takes two columns.
pub fn in_columns(text: &str, columns: usize) -> String {
    let width = |line: &str| line.chars().map(|letter| 1 + usize::from(letter >= '\u{3000}')).sum::<usize>();
    wrap(text, |line| width(line) <= columns).join("\n")
}

#[cfg(test)]
mod tests;
