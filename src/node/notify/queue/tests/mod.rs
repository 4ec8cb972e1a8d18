//! The order and the pace of messages, with simulated time.

mod bulk;

use super::*;

const SECOND: Duration = Duration::from_secs(1);
const HOUR: Duration = Duration::from_secs(3_600);
const DESK: &str = "desk@corp.example";
const FROM: &str = "keys@corp.example";
const FULL: &str = "full@corp.example";

/// A queue, its clock, and what has come of it.
struct Run {
    queue: Queue,
    began: Instant,
    elapsed: Duration,
    /// The time of every attempt.
    attempts: Vec<Duration>,
    /// The time and the record of every delivered message, except notices.
    delivered: Vec<(Duration, u64)>,
    /// Every message that was attempted.
    sent: Vec<Message>,
}

impl Run {
    fn new(settings: ReceiverSettings) -> Self {
        let (queue, began) = (Queue::new(settings), Instant::now());
        Self {
            queue,
            began,
            elapsed: Duration::ZERO,
            attempts: Vec::new(),
            delivered: Vec::new(),
            sent: Vec::new(),
        }
    }

    fn mail(to: &[&str]) -> Self {
        Self::new(ReceiverSettings {
            channel: Channel::Smtp(Default::default()),
            from: Some(FROM.to_owned()),
            to: to.iter().copied().map(str::to_owned).collect(),
            ..ReceiverSettings::default()
        })
    }

    fn webhook(format: WebhookFormat) -> Self {
        Self::new(ReceiverSettings { format: Some(format), ..ReceiverSettings::default() })
    }

    /// Adds each message as the next record.
    fn add(&mut self, messages: impl IntoIterator<Item = Message>) {
        for message in messages {
            let sequence = self.queue.last + 1;
            self.queue.extend(vec![Message { sequence, ..message }], sequence, self.began + self.elapsed);
        }
    }

    /// Lets `time` pass, and makes every attempt that is due.
    fn pass(&mut self, time: Duration, answer: impl Fn(&Message) -> Result<(), SendFailure>) {
        let end = self.elapsed + time;
        while self.elapsed < end {
            let now = self.began + self.elapsed;
            self.queue.catch_up(now);
            while let Some(attempt) = self.queue.next(now) {
                self.sent.extend(attempt.messages.iter().cloned());
                let result = answer(&attempt.messages[0]);
                self.attempts.push(self.elapsed);
                let taken =
                    attempt.messages.iter().filter(|sent| result.is_ok() && sent.event != "undelivered");
                self.delivered.extend(taken.map(|sent| (self.elapsed, sent.sequence)));
                self.queue.settle(attempt, result, now);
            }
            self.elapsed += SECOND / 4;
        }
    }

    fn order(&self) -> Vec<u64> {
        self.delivered.iter().map(|(_, sequence)| *sequence).collect()
    }

    fn missed(&self) -> u64 {
        self.queue.given_up.as_ref().map_or(0, |given_up| given_up.count)
    }
}

fn events(count: usize) -> Vec<Message> {
    vec![Message::test(None); count]
}

fn request(mailbox: Option<&str>) -> Message {
    Message { is_request: true, ..Message::test(mailbox.map(str::to_owned)) }
}

fn to_user(address: &str) -> Message {
    Message::test(None).for_user(address.to_owned())
}

fn fail(blame: Blame) -> Result<(), SendFailure> {
    Err(SendFailure::new(blame, "refused"))
}

/// A server that fails for these mailboxes, and takes all other mail.
fn refusing(mailboxes: &[(&str, Blame)]) -> impl Fn(&Message) -> Result<(), SendFailure> {
    move |message| {
        let own = mailboxes.iter().find(|(address, _)| message.mailbox.as_deref() == Some(*address));
        own.map_or(Ok(()), |(_, blame)| fail(*blame))
    }
}

#[test]
fn a_full_mailbox_delays_only_its_own_mail() {
    for first in [to_user(FULL), request(Some(FULL))] {
        let mut run = Run::mail(&[DESK]);
        run.add([first]);
        run.pass(60 * SECOND, refusing(&[(FULL, Blame::Busy)]));
        assert!(run.queue.has_room());
        run.add([to_user("ann@corp.example"), request(Some(DESK))]);
        run.pass(SECOND, refusing(&[(FULL, Blame::Busy)]));
        assert_eq!(run.delivered, [(60 * SECOND, 3), (60 * SECOND, 2)]);
        assert_eq!((run.queue.done(), run.queue.fault().is_some()), (0, true), "a new leader sends it too");
        run.pass(PAUSE_MAX, |_| Ok(()));
        assert_eq!((run.order(), run.queue.done(), run.queue.fault()), (vec![3, 2, 1], 3, None));
    }
}

#[test]
fn all_mail_of_a_mailbox_that_stays_full_is_given_up_after_a_quarter_of_an_hour() {
    let (mut run, server) = (Run::mail(&[]), refusing(&[(FULL, Blame::Busy), (FROM, Blame::Mailbox)]));
    run.add(vec![to_user(FULL); 3]);
    run.pass(HOUR / 4, &server);
    assert_eq!(run.missed(), 0);
    run.pass(2 * PAUSE_MAX, &server);
    assert_eq!((run.missed(), run.queue.done(), run.queue.fault()), (3, 3, None));
}

#[test]
fn a_missing_mailbox_is_a_fault_only_if_the_settings_name_it() {
    for (message, missed) in [(to_user(DESK), 0), (request(Some(DESK)), 1)] {
        let mut run = Run::mail(&[]);
        run.add([message]);
        run.pass(SECOND, |_| fail(Blame::Mailbox));
        assert_eq!((run.attempts.len(), run.missed(), run.queue.done()), (1, missed, 1));
    }
}

#[test]
fn a_mail_server_that_refuses_everybody_loses_nothing() {
    for blame in [Blame::Busy, Blame::Message, Blame::Receiver] {
        let mut run = Run::mail(&[DESK]);
        run.add([to_user("ann@corp.example"), request(Some(DESK))]);
        run.pass(HOUR, |_| fail(blame));
        assert!(run.attempts.len() < 600 && run.queue.fault().is_some(), "{blame:?}");
        run.pass(2 * PAUSE_MAX, |_| Ok(()));
        assert_eq!((run.delivered.len(), run.missed(), run.queue.fault()), (2, 0, None), "{blame:?}");
    }
}

#[test]
fn a_request_is_given_up_only_once_the_server_takes_other_mail() {
    for blame in [Blame::Busy, Blame::Message] {
        let (mut run, server) = (Run::mail(&[DESK]), refusing(&[(FROM, Blame::Mailbox)]));
        let server = |message: &Message| match message.mailbox.as_deref() {
            Some(DESK) => fail(blame),
            _ => server(message),
        };
        run.add([request(Some(DESK))]);
        run.pass(HOUR, server);
        assert_eq!((run.missed(), run.queue.done()), (0, 0), "{blame:?}");
        run.add([to_user("ann@corp.example")]);
        run.pass(2 * PAUSE_MAX, server);
        assert_eq!((run.missed(), run.queue.done()), (1, 2), "{blame:?}");
    }
}

#[test]
fn the_backlog_of_a_chat_goes_out_at_the_pace_of_its_service() {
    for (format, posts, period) in
        [(WebhookFormat::Slack, 1, SECOND), (WebhookFormat::Teams, 25, 300 * SECOND)]
    {
        let mut run = Run::webhook(format);
        run.add(events(60));
        run.pass(60 * SECOND, |_| fail(Blame::Receiver));
        run.pass(HOUR, |_| Ok(()));
        assert_eq!(run.order(), Vec::from_iter(1..=60));
        assert!(run.attempts.windows(posts + 1).all(|times| times[posts] - times[0] >= period), "{format:?}");
    }
}

#[test]
fn a_request_overtakes_the_backlog_of_a_chat_but_not_that_of_a_program() {
    for (format, order) in [(WebhookFormat::Teams, [3, 1, 2]), (WebhookFormat::Json, [1, 2, 3])] {
        let mut run = Run::webhook(format);
        run.add(events(2));
        run.add([request(None)]);
        run.pass(HOUR, |_| Ok(()));
        assert_eq!(run.order(), order);
    }
}

#[test]
fn nothing_is_sent_before_retry_after_even_if_the_queue_is_read_again() {
    let mut run = Run::webhook(WebhookFormat::Slack);
    run.add(events(1));
    let slow_down = || SendFailure { retry_after: 120 * SECOND, ..SendFailure::new(Blame::Receiver, "429") };
    run.pass(60 * SECOND, |_| Err(slow_down()));
    run.queue.reset(0);
    run.add([request(None)]);
    run.pass(HOUR, |_| Ok(()));
    assert_eq!(run.attempts, [Duration::ZERO, 120 * SECOND]);
}

#[test]
fn syslog_gets_half_as_many_messages_after_a_failure() {
    let channel = Channel::Syslog(Default::default());
    let mut run = Run::new(ReceiverSettings { channel, ..ReceiverSettings::default() });
    run.add(events(8));
    run.pass(SECOND, |_| fail(Blame::Receiver));
    assert_eq!(run.queue.next(run.began + HOUR).unwrap().messages.len(), 4);
    run.pass(HOUR, |_| fail(Blame::Receiver));
    run.pass(HOUR, |_| Ok(()));
    assert_eq!(run.order(), Vec::from_iter(1..=8));
}

#[test]
fn reading_ahead_is_bounded() {
    let mut run = Run::webhook(WebhookFormat::Teams);
    run.add([Message { line: "x".repeat(READ_AHEAD_MAX_BYTES), ..Message::test(None) }]);
    assert!(!run.queue.has_room());
}
