//! Decides when to show a question again after the user has closed its window.

use std::time::{Duration, Instant};

use crate::Question;

const PAUSE: Duration = Duration::from_secs(5 * 60);

/// The question whose window was closed last, and when.
#[derive(Debug, Default)]
pub struct Reminder(Option<(Question, Instant)>);

impl Reminder {
    pub fn closed(&mut self, question: Question, now: Instant) {
        self.0 = Some((question, now));
    }

    pub fn is_due(&self, question: &Question, now: Instant) -> bool {
        self.0.as_ref().is_none_or(|(last, closed)| {
            (last.topic, &last.drive) != (question.topic, &question.drive) || now >= *closed + PAUSE
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::Topic;

    #[test]
    fn a_closed_question_comes_back_after_a_pause_and_another_comes_at_once() {
        let question = Question {
            organisation: String::new(),
            topic: Topic::Encrypt,
            drive: "C:".into(),
            may_postpone: false,
            days_left: None,
            rule: None,
        };
        let (mut reminder, now) = (Reminder::default(), Instant::now());
        assert!(reminder.is_due(&question, now));
        reminder.closed(question.clone(), now);
        assert!(!reminder.is_due(&question, now + PAUSE / 2));
        assert!(reminder.is_due(&question, now + PAUSE));
        assert!(reminder.is_due(&Question { drive: "D:".into(), ..question }, now));
    }
}
