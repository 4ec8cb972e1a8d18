//! What the window says about a question, and what it makes of the user's input.

use crate::texts::{self, Language, Text, linux};
use crate::{Answer, Outcome, Question, SecretRule, Topic, Typed};

/// A longer name is cut, so that the window fits on the screen.
const MAX_NAME_CHARS: usize = 128;

/// A question in the user's language.
#[derive(Debug, Clone)]
pub struct Page {
    pub question: Question,
    pub language: Language,
}

impl Page {
    pub fn heading(&self) -> String {
        self.say(match self.question.topic {
            Topic::Encrypt => texts::ENCRYPT,
            Topic::ChoosePin => texts::CHOOSE_PIN,
            Topic::ChangePin => texts::CHANGE_PIN,
            Topic::NewPin => texts::NEW_PIN,
            Topic::ChoosePassword => texts::CHOOSE_PASSWORD,
            Topic::NewPassword => texts::NEW_PASSWORD,
            Topic::Authorise => linux::AUTHORISE,
            Topic::NewPassphrase => linux::NEW_PASSPHRASE,
            Topic::EnrolTpm => linux::ENROL_TPM,
            Topic::EnrolTpmWithPin => texts::NEW_PIN,
        })
    }

    /// Who asks, and why.
    pub fn reason(&self) -> String {
        self.say(match self.question.topic {
            Topic::Encrypt => texts::WHY_ENCRYPT,
            Topic::ChoosePin => texts::WHY_CHOOSE_PIN,
            Topic::ChangePin => texts::WHY_CHANGE_PIN,
            Topic::NewPin => texts::WHY_NEW_PIN,
            Topic::ChoosePassword => texts::WHY_CHOOSE_PASSWORD,
            Topic::NewPassword => texts::WHY_NEW_PASSWORD,
            Topic::Authorise => linux::WHY_AUTHORISE,
            Topic::NewPassphrase | Topic::EnrolTpmWithPin => linux::WHY_RECOVERY,
            Topic::EnrolTpm => linux::WHY_ENROL_TPM,
        })
    }

    /// The paragraphs above the fields.
    pub fn explanation(&self) -> String {
        let has_letters = self.is_pin() && self.question.rule.is_some_and(|rule| !rule.digits_only);
        let paragraphs =
            [Some(self.reason()), self.rule(), has_letters.then(|| self.say(texts::US_KEYBOARD))];
        paragraphs.into_iter().flatten().collect::<Vec<_>>().join("\n\n")
    }

    /// The labels of the fields: two, or none.
    pub fn fields(&self) -> Vec<String> {
        match self.question.rule {
            None => Vec::new(),
            Some(_) if self.is_pin() => vec![self.say(texts::PIN), self.say(texts::PIN_AGAIN)],
            Some(_) => vec![self.say(texts::PASSWORD), self.say(texts::PASSWORD_AGAIN)],
        }
    }

    /// What is left of the grace period.
    pub fn deadline(&self) -> Option<String> {
        Some(match self.question.days_left.filter(|_| self.closing_postpones())? {
            0 => self.say(texts::LAST_DAY),
            days => self.say(texts::DAYS_LEFT).replace("{days}", &days.to_string()),
        })
    }

    pub fn first_button(&self) -> String {
        self.say(match self.question.topic {
            Topic::Encrypt => texts::ENCRYPT_NOW,
            Topic::ChoosePin | Topic::ChangePin | Topic::NewPin => texts::SET_PIN,
            Topic::ChoosePassword | Topic::NewPassword => texts::SET_PASSWORD,
            Topic::Authorise | Topic::NewPassphrase | Topic::EnrolTpm | Topic::EnrolTpmWithPin => {
                linux::CONTINUE
            }
        })
    }

    pub fn second_button(&self) -> Option<String> {
        match self.question.topic {
            Topic::ChangePin => Some(self.say(texts::CANCEL)),
            _ if !self.question.may_postpone => None,
            Topic::NewPin => Some(self.say(texts::KEEP_PIN)),
            Topic::NewPassword => Some(self.say(texts::KEEP_PASSWORD)),
            _ => Some(self.say(texts::LATER)),
        }
    }

    /// The answer of the first button, or the words for what is wrong with the fields.
    pub fn accept(&self, first: Typed, second: &Typed) -> Result<Answer, String> {
        if self.question.rule.is_some_and(|rule| !rule.allows(&first.0)) {
            return Err(self.rule().unwrap_or_default());
        }
        if first != *second {
            return Err(self.say(texts::MISMATCH));
        }
        Ok(self.answer(Some(first)))
    }

    /// The answer of the second button.
    pub fn decline(&self) -> Option<Answer> {
        (self.question.may_postpone && self.question.topic != Topic::ChangePin).then(|| self.answer(None))
    }

    /// Whether closing the window counts as the second button. It never keeps a secret that may be forgotten.
    pub fn closing_postpones(&self) -> bool {
        self.question.may_postpone
            && !matches!(self.question.topic, Topic::ChangePin | Topic::NewPin | Topic::NewPassword)
    }

    /// The words for an outcome, or for the lack of one.
    pub fn outcome(&self, outcome: Option<Outcome>) -> String {
        self.say(match (outcome, self.question.topic) {
            (Some(Outcome::Failed | Outcome::Wrong | Outcome::Incomplete), _)
            | (Some(Outcome::Unfit), Topic::Encrypt) => texts::FAILED,
            (Some(Outcome::Unfit), _) => texts::UNFIT,
            (Some(Outcome::Done), Topic::Encrypt) => texts::ENCRYPTING,
            (Some(Outcome::Noted) | None, Topic::Encrypt) => texts::ENCRYPTING_SOON,
            (None, _) => texts::UNKNOWN,
            (Some(Outcome::Done), Topic::ChoosePassword | Topic::NewPassword) => texts::PASSWORD_SET,
            (Some(Outcome::Noted), Topic::ChoosePassword | Topic::NewPassword) => texts::PASSWORD_NOTED,
            (Some(Outcome::Done), _) => texts::PIN_SET,
            (Some(Outcome::Noted), _) => texts::PIN_NOTED,
        })
    }

    pub fn say(&self, text: Text) -> String {
        let organisation = match self.question.organisation.trim() {
            "" => self.language.of(texts::YOUR_ORGANISATION).to_owned(),
            name => shown(name),
        };
        // The organisation comes last, so that braces in its name stay as they are.
        let text = self.language.of(text).replace("{drive}", &shown(&self.question.drive));
        text.replace("{organisation}", &organisation)
    }

    /// What a new secret must look like.
    pub fn rule(&self) -> Option<String> {
        let SecretRule { shortest, longest, digits_only } = self.question.rule?;
        let text = self.say(if digits_only { texts::DIGITS } else { texts::CHARACTERS });
        Some(text.replace("{shortest}", &shortest.to_string()).replace("{longest}", &longest.to_string()))
    }

    fn is_pin(&self) -> bool {
        matches!(self.question.topic, Topic::ChoosePin | Topic::ChangePin | Topic::NewPin)
    }

    fn answer(&self, typed: Option<Typed>) -> Answer {
        Answer { topic: self.question.topic, drive: self.question.drive.clone(), typed, proof: None }
    }
}

fn shown(name: &str) -> String {
    name.chars().take(MAX_NAME_CHARS).map(|letter| if letter.is_control() { ' ' } else { letter }).collect()
}

#[cfg(test)]
mod tests;
