//! The messages that wait for one receiver: which goes next, when, and what a failure means for the others.
//!
//! Programs get messages in the order of the trail. People get requests for approval first, and a mailbox that fails
//! delays only its own mail. The queue is in memory: a new leader reads it again from the replicated position.

use std::collections::{BTreeMap, VecDeque};
use std::time::Duration;

use strongroom_config::{Channel, ReceiverSettings, WebhookFormat};
use strongroom_domain::audit::notify::GivenUp;
use tokio::time::Instant;

use super::message::Message;
use super::output::{Blame, SendFailure};

/// The pause after a first failure. It doubles with each further one.
const PAUSE_MIN: Duration = Duration::from_secs(1);
const PAUSE_MAX: Duration = Duration::from_secs(30);
/// Failures in a row after which the mail of a busy mailbox counts as rejected: about a quarter of an hour.
const BUSY_TRIES_MAX: u32 = 35;
/// Slack allows an incoming webhook one message a second.
const SLACK_PACE: Duration = Duration::from_secs(1);
/// Teams allows the Flow bot 25 posts in 300 seconds. This pace leaves one for a test message.
const TEAMS_PACE: Duration = Duration::from_secs(13);
/// The trail is read ahead for people until the lines of the waiting messages have this size.
const READ_AHEAD_MAX_BYTES: usize = 8 << 20;

pub(super) struct Queue {
    settings: ReceiverSettings,
    /// The replicated position.
    pub after: u64,
    /// The last record that was read.
    pub last: u64,
    /// What was given up, and is not committed yet.
    pub given_up: Option<GivenUp>,
    /// In the order of the trail.
    unsent: VecDeque<Message>,
    /// By mailbox. The key `None` holds up the whole receiver.
    retries: BTreeMap<Option<String>, Retry>,
    /// The index of a rejected message, and the reason. Its notice goes next.
    rejected: Option<(usize, String)>,
    /// The pace of a chat, or a `Retry-After`, allows nothing before this.
    quiet_until: Option<Instant>,
    /// How many attempts have succeeded.
    accepted: u64,
}

struct Retry {
    at: Instant,
    /// How many in a row.
    failures: u32,
    /// [`Queue::accepted`] at the first of them.
    accepted: u64,
    why: String,
}

/// What to send now. [`Queue::settle`] takes it back with the result.
pub(super) struct Attempt {
    /// The index of the first message in the queue.
    index: usize,
    pub messages: Vec<Message>,
}

impl Queue {
    pub fn new(settings: ReceiverSettings) -> Self {
        Self {
            settings,
            after: 0,
            last: 0,
            given_up: None,
            unsent: VecDeque::new(),
            retries: BTreeMap::new(),
            rejected: None,
            quiet_until: None,
            accepted: 0,
        }
    }

    /// Starts again at `position`. The receiver's wish for quiet still holds.
    pub fn reset(&mut self, position: u64) {
        let empty = Self::new(std::mem::take(&mut self.settings));
        *self = Self { after: position, last: position, quiet_until: self.quiet_until, ..empty };
    }

    /// Whether to read more of the trail.
    pub fn has_room(&self) -> bool {
        let bytes = || self.unsent.iter().map(|message| message.line.len()).sum::<usize>();
        self.is_empty() || (self.is_for_people() && bytes() < READ_AHEAD_MAX_BYTES)
    }

    /// Adds the messages for the records up to `last`.
    pub fn extend(&mut self, messages: Vec<Message>, last: u64) {
        self.unsent.extend(messages);
        self.last = last;
    }

    /// Counts messages that the receiver will never get.
    pub fn give_up(&mut self, GivenUp { count, why }: GivenUp) {
        let count = self.given_up.as_ref().map_or(0, |before| before.count) + count;
        self.given_up = Some(GivenUp { count, why });
    }

    pub fn is_empty(&self) -> bool {
        self.unsent.is_empty()
    }

    /// The last record before the first that still has a message to send.
    pub fn done(&self) -> u64 {
        self.unsent.front().map_or(self.last, |next| next.sequence - 1)
    }

    /// Why a message waits for another attempt.
    pub fn fault(&self) -> Option<String> {
        self.retries.values().next().map(|retry| retry.why.clone())
    }

    /// The attempt that is due at `now`.
    pub fn next(&self, now: Instant) -> Option<Attempt> {
        if self.quiet_until > Some(now) {
            return None;
        }
        if let Some((index, _)) = self.rejected {
            return Some(Attempt { index, messages: vec![self.notice(&self.unsent[index])] });
        }
        let retry_at = |mailbox: &Option<String>| self.retries.get(mailbox).map(|retry| retry.at);
        if retry_at(&None) > Some(now) {
            return None;
        }
        let due =
            self.unsent.iter().enumerate().filter(|(_, message)| retry_at(&message.mailbox) <= Some(now));
        let is_request = |message: &Message| self.is_for_people() && message.page.is_some();
        // First attempts go before retries, or many failing mailboxes would leave no time for the others.
        let (index, _) = due.min_by_key(|(_, message)| (!is_request(message), retry_at(&message.mailbox)))?;
        let count = if matches!(self.settings.channel, Channel::Syslog(_)) {
            // A slow receiver gets fewer at once after each failure, or it would never take them in time.
            self.unsent.len().checked_shr(self.failures(&None)).unwrap_or(0).max(1)
        } else {
            1
        };
        Some(Attempt { index, messages: self.unsent.range(index..index + count).cloned().collect() })
    }

    /// Takes the result of `attempt`, which ended at `now`. Returns the reason if a message was given up.
    pub fn settle(
        &mut self,
        Attempt { index, messages }: Attempt,
        result: Result<(), SendFailure>,
        now: Instant,
    ) -> Option<String> {
        let (mailbox, is_for_user) = (self.unsent[index].mailbox.clone(), self.unsent[index].is_for_user);
        let rejected = self.rejected.take().map(|(_, why)| why);
        let retry_after = result.as_ref().err().map_or(Duration::ZERO, |failure| failure.retry_after);
        self.quiet_until = Some(now + self.pace().max(retry_after));
        // The position stands still at a failing mail, and a new leader repeats all after it. So it must not fail for ever.
        let fails_alone = self.retries.get(&mailbox).is_some_and(|retry| retry.accepted < self.accepted);
        self.accepted += u64::from(result.is_ok());
        let lost = match (result, rejected) {
            (Ok(()), None) => {
                self.retries.remove(&mailbox);
                None
            }
            (Ok(()), Some(why)) => Some(why),
            (Err(failure), Some(why))
                if fails_alone || (is_for_user && matches!(failure.blame, Blame::Mailbox)) =>
            {
                Some(why)
            }
            // A receiver that rejects the notice too would reject everything, and must lose nothing.
            (Err(_), Some(why)) => {
                self.postpone(mailbox, why, now);
                return None;
            }
            (Err(SendFailure { blame, why, .. }), None) => match blame {
                // People leave, and that is no fault of the cluster. The log has the address.
                Blame::Mailbox => Some(why).filter(|_| !is_for_user),
                Blame::Receiver => {
                    self.postpone(None, why, now);
                    return None;
                }
                Blame::Busy if self.failures(&mailbox) < BUSY_TRIES_MAX || !(is_for_user || fails_alone) => {
                    self.postpone(mailbox, why, now);
                    return None;
                }
                Blame::Busy | Blame::Message => {
                    self.rejected = Some((index, why));
                    return None;
                }
            },
        };
        let lost = lost.map(|why| format!("audit record {}: {why}", self.unsent[index].sequence));
        self.unsent.drain(index..index + messages.len());
        self.retries.remove(&None);
        // The other mails of a busy mailbox have waited too, and do not start counting again.
        if self.retries.contains_key(&mailbox) && !self.unsent.iter().any(|other| other.mailbox == mailbox) {
            self.retries.remove(&mailbox);
        }
        lost.inspect(|why| self.give_up(GivenUp { count: 1, why: why.clone() }))
    }

    fn postpone(&mut self, mailbox: Option<String>, why: String, now: Instant) {
        // A server that answers about one mailbox is up again.
        if mailbox.is_some() {
            self.retries.remove(&None);
        }
        let failures = self.failures(&mailbox).saturating_add(1);
        let accepted = self.retries.get(&mailbox).map_or(self.accepted, |retry| retry.accepted);
        self.retries.insert(mailbox, Retry { at: now + pause_after(failures), failures, accepted, why });
    }

    fn failures(&self, mailbox: &Option<String>) -> u32 {
        self.retries.get(mailbox).map_or(0, |retry| retry.failures)
    }

    /// The notice that replaces `message`. By mail, it goes to an address that is not known to fail.
    fn notice(&self, message: &Message) -> Message {
        let mut addresses = self.settings.to.iter().cloned().map(Some);
        let other = addresses.find(|to| *to != message.mailbox && !self.retries.contains_key(to));
        message.undelivered(other.unwrap_or_else(|| self.settings.from.clone()))
    }

    /// The time between two messages.
    fn pace(&self) -> Duration {
        match self.settings.format {
            Some(WebhookFormat::Slack) => SLACK_PACE,
            Some(WebhookFormat::Teams) => TEAMS_PACE,
            Some(WebhookFormat::Json) | None => Duration::ZERO,
        }
    }

    fn is_for_people(&self) -> bool {
        matches!(self.settings.channel, Channel::Smtp(_) | Channel::Smtps(_))
            || matches!(self.settings.format, Some(WebhookFormat::Slack | WebhookFormat::Teams))
    }
}

/// The pause after so many `failures` in a row.
pub(super) fn pause_after(failures: u32) -> Duration {
    PAUSE_MIN.saturating_mul(2_u32.saturating_pow(failures.saturating_sub(1))).min(PAUSE_MAX)
}

#[cfg(test)]
mod tests;
