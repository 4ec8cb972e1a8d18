//! The messages that wait for one receiver: which goes next, when, and what a failure means for the others.
//!
//! Programs get messages in the order of the trail. People get requests for approval first, and a mailbox that fails
//! delays only its own mail. The queue is in memory: a new leader reads it again from the replicated position.
//!
//! For people, the messages of one bulk action are merged into the first, which is held until the action has finished.
//! It keeps the place of its first record, so the position passes none of them before the summary is delivered.

use std::collections::{BTreeMap, VecDeque};
use std::time::Duration;

use strongroom_config::{Channel, ReceiverSettings, WebhookFormat};
use strongroom_domain::notify::GivenUp;
use strongroom_values::ids::RequestId;
use tokio::time::Instant;

use super::audience;
use super::bulk::{Bulk, LISTED, QUIET};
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
/// Longest time that a message is held for a bulk action that does not pause. It is well below the lag that causes a
/// warning.
const HOLD_MAX: Duration = Duration::from_secs(120);
/// The trail is read ahead for people until the lines and the names of the waiting messages have this size.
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
    unsent: VecDeque<Waiting>,
    /// When there was last nothing more to read. Only that shows a pause: unread records may continue a bulk action.
    caught_up_at: Option<Instant>,
    /// By mailbox. The key `None` holds up the whole receiver.
    retries: BTreeMap<Option<String>, Retry>,
    /// The index of a rejected message, and the reason. Its notice goes next.
    rejected: Option<(usize, String)>,
    /// The pace of a chat, or a `Retry-After`, allows nothing before this.
    quiet_until: Option<Instant>,
    /// How many attempts have succeeded.
    accepted: u64,
}

struct Waiting {
    message: Message,
    added_at: Instant,
    /// When it last got more records or a longer list.
    grown_at: Instant,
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
            caught_up_at: None,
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
        let size = |message: &Message| message.line.len() + message.bulk.as_ref().map_or(0, Bulk::bytes);
        let bytes = || self.messages().map(size).sum::<usize>();
        self.is_empty() || (self.is_for_people() && bytes() < READ_AHEAD_MAX_BYTES)
    }

    /// Adds the messages for the records up to `last`.
    pub fn extend(&mut self, messages: Vec<Message>, last: u64, now: Instant) {
        let key = |message: &Message| {
            Some((message.bulk.as_ref()?.key.clone(), message.mailbox.clone(), message.is_for_user))
        };
        // A rejected message is about to be given up, and must not take more records with it.
        let rejected = self.rejected.as_ref().map(|(index, _)| *index);
        let open = self.messages().enumerate().filter(|(index, _)| Some(*index) != rejected);
        let mut newest =
            BTreeMap::from_iter(open.filter_map(|(index, message)| Some((key(message)?, index))));
        for mut message in messages {
            if let Some(key) = key(&message) {
                if let Some(first) = newest.get(&key).map(|index| &mut self.unsent[*index]) {
                    let Some(separate) = first.message.absorb(message) else {
                        first.grown_at = now;
                        continue;
                    };
                    message = separate;
                }
                newest.insert(key, self.unsent.len());
            }
            self.unsent.push_back(Waiting { message, added_at: now, grown_at: now });
        }
        self.last = last;
    }

    /// The requests whose lists of computers belong into waiting messages.
    pub fn requests(&self) -> Vec<RequestId> {
        self.messages()
            .filter_map(|message| Some(message.list.filter(|_| self.is_for_people())?.request))
            .collect()
    }

    /// Puts the current list of each request into its messages.
    pub fn update_lists(&mut self, lists: &[(RequestId, String)], now: Instant) {
        for Waiting { message, grown_at, .. } in &mut self.unsent {
            let request = message.list.map(|list| list.request);
            let Some((_, list)) = lists.iter().find(|(id, _)| Some(*id) == request) else { continue };
            let fact = (LISTED, list.clone());
            if !message.facts.contains(&fact) {
                message.facts.retain(|(label, _)| *label != LISTED);
                // After the description of the change.
                message.facts.insert(1, fact);
                *grown_at = now;
            }
        }
    }

    /// Notes that it has all the records from before `at`, or has no room for more.
    pub fn catch_up(&mut self, at: Instant) {
        self.caught_up_at = Some(at);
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
        self.unsent.front().map_or(self.last, |next| next.message.sequence - 1)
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
            return Some(Attempt { index, messages: vec![self.notice(&self.unsent[index].message)] });
        }
        let retry_at = |mailbox: &Option<String>| self.retries.get(mailbox).map(|retry| retry.at);
        if retry_at(&None) > Some(now) {
            return None;
        }
        let is_due =
            |waiting: &Waiting| retry_at(&waiting.message.mailbox) <= Some(now) && !self.holds(waiting, now);
        let due = self.unsent.iter().enumerate().filter(|(_, waiting)| is_due(waiting));
        // First attempts go before retries, or many failing mailboxes would leave no time for the others. A reveal of
        // many keys mails thousands of users, so those mails go after the others.
        let (index, _) = due.min_by_key(|(_, Waiting { message, .. })| {
            let is_request = self.is_for_people() && message.is_request;
            (!is_request, retry_at(&message.mailbox), message.is_for_user && message.bulk.is_some())
        })?;
        let count = if matches!(self.settings.channel, Channel::Syslog(_)) {
            // A slow receiver gets fewer at once after each failure, or it would never take them in time.
            self.unsent.len().checked_shr(self.failures(&None)).unwrap_or(0).max(1)
        } else {
            1
        };
        let messages = self.unsent.range(index..index + count).map(|waiting| waiting.message.summarised());
        Some(Attempt { index, messages: messages.collect() })
    }

    /// Takes the result of `attempt`, which ended at `now`. Returns the reason if a message was given up.
    pub fn settle(
        &mut self,
        Attempt { index, messages }: Attempt,
        result: Result<(), SendFailure>,
        now: Instant,
    ) -> Option<String> {
        let first = &self.unsent[index].message;
        let (mailbox, is_for_user, records) = (first.mailbox.clone(), first.is_for_user, first.records());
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
        let lost = lost.map(|why| format!("{records}: {why}"));
        self.unsent.drain(index..index + messages.len());
        self.retries.remove(&None);
        // The other mails of a busy mailbox have waited too, and do not start counting again.
        if self.retries.contains_key(&mailbox) && !self.messages().any(|other| other.mailbox == mailbox) {
            self.retries.remove(&mailbox);
        }
        lost.inspect(|why| self.give_up(GivenUp { count: 1, why: why.clone() }))
    }

    fn messages(&self) -> impl Iterator<Item = &Message> {
        self.unsent.iter().map(|waiting| &waiting.message)
    }

    /// Whether a message must still wait for the rest of its bulk action.
    fn holds(&self, Waiting { message, added_at, grown_at }: &Waiting, now: Instant) -> bool {
        let may_grow = message.bulk.is_some() || message.list.is_some_and(|list| list.is_growing);
        may_grow
            && self.is_for_people()
            && self.caught_up_at < Some(*grown_at + QUIET)
            && now < *added_at + HOLD_MAX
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
        audience::is_for_people(&self.settings)
    }
}

/// The pause after so many `failures` in a row.
pub(super) fn pause_after(failures: u32) -> Duration {
    PAUSE_MIN.saturating_mul(2_u32.saturating_pow(failures.saturating_sub(1))).min(PAUSE_MAX)
}

#[cfg(test)]
mod tests;
