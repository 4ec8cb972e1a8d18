//! The task of one receiver. It runs at every node that has the receiver, and sends only while that node leads.
//!
//! The position is committed after the messages before it were delivered. A crash in between repeats them.

use std::collections::VecDeque;
use std::sync::Arc;
use std::time::Duration;

use strongroom_config::ReceiverSettings;
use strongroom_domain::audit::notify::{GivenUp, NotifyAction, ReceiverRecord};
use strongroom_domain::command::{Action, Reply};
use strongroom_domain::latest::AuditRecord;
use strongroom_domain::reports::lookup;
use strongroom_domain::state::features::FeatureLevel;
use strongroom_domain::state::{Rows, StateError};
use strongroom_util::mutex::lock;
use tokio::time::{Instant, sleep};

use super::message::Message;
use super::output::{Blame, Output};
use super::{Receiver, audience};
use crate::duties::{Failure, Next};
use crate::raft::{Node, NodeError, on_own_thread, unexpected};

/// The shortest pause between two looks at the trail.
const POLL: Duration = Duration::from_millis(500);
/// The pause doubles with each failure, up to this.
const PAUSE_MAX: Duration = Duration::from_secs(30);
/// After this long, a slow batch commits its position. That bounds what a new leader repeats.
const COMMIT_EVERY: Duration = Duration::from_secs(2);
/// Attempts after which a user's mailbox that is busy or full no longer holds up other mail.
const BUSY_TRIES_MAX: u32 = 20;
/// Between two checks of the files at a node that has nothing to send.
const CHECK_FILES_EVERY: Duration = Duration::from_secs(60);
/// A batch ends with the record that takes it over this size.
const BATCH_MAX_BYTES: usize = 1 << 20;

pub(super) struct Courier {
    node: Node,
    receiver: Arc<Receiver>,
    /// It outlives a failure, so that a retry repeats no message that was delivered.
    batch: Option<Batch>,
    /// When the files were last found usable.
    files_checked: Option<Instant>,
}

/// The messages for a stretch of the trail.
#[derive(Debug)]
pub(super) struct Batch {
    /// The replicated position.
    after: u64,
    /// The last record of the stretch.
    pub last: u64,
    pub unsent: VecDeque<Message>,
    /// What was given up, and is not committed yet.
    pub given_up: Option<GivenUp>,
    /// Attempts that have failed since the last message was sent.
    failures: u32,
}

impl Courier {
    pub fn new(node: Node, receiver: Arc<Receiver>) -> Self {
        Self { node, receiver, batch: None, files_checked: None }
    }

    pub async fn run(mut self) {
        let (mut pause, mut schedule) = (POLL, self.node.on_change(POLL).or_after(CHECK_FILES_EVERY));
        while schedule.run(self.turn(&mut pause)).await {}
    }

    /// Takes a step. After a fault of the receiver it doubles `pause`, and waits for it or for another leader.
    async fn turn(&mut self, pause: &mut Duration) -> Result<Next, Failure> {
        let led = self.leads();
        // A fault of consensus says nothing about the receiver.
        let outcome = self.step().await?;
        self.report(outcome.clone().err());
        if let Err(why) = outcome {
            *pause = (*pause * 2).min(PAUSE_MAX);
            // The schedule adds the rest.
            let end = Instant::now() + (*pause - POLL);
            while Instant::now() < end && self.leads() == led {
                sleep(POLL).await;
            }
            // The status warns of that fault.
            return Err(Failure::excused(why));
        }
        *pause = POLL;
        Ok(if self.batch.as_ref().is_some_and(|own| !own.unsent.is_empty()) {
            Next::After(Duration::ZERO)
        } else if !(led && self.leads()) && self.node.leader() == Some(self.node.options().id) {
            // A leader that regains its quorum is no change.
            Next::After(POLL)
        } else {
            Next::AsUsual
        })
    }

    /// Does what is due. The inner error is a fault of the receiver or of its settings.
    async fn step(&mut self) -> Result<Result<(), String>, NodeError> {
        if self.node.cluster()?.is_none() {
            return Ok(Ok(()));
        }
        if self.node.feature_level()? < FeatureLevel::VERSION_0_2 {
            return Ok(Err(format!("notifications need feature level {}", FeatureLevel::VERSION_0_2)));
        }
        let name = self.receiver.name.clone();
        let read = self.node.read_briefly(move |node| {
            let view = node.view()?;
            Ok((ReceiverRecord::read(&view, &name)?, lookup::heads(&view)?.audit.sequence))
        });
        let (Some(ReceiverRecord { position, .. }), newest) = read.await? else {
            // A follower does this too: then the cluster warns if its leader lacks the receiver.
            return Ok(match self.commit(NotifyAction::Register(self.receiver.name.clone())).await? {
                Reply::Refused(refusal) => Err(refusal.to_string()),
                _ => Ok(()),
            });
        };
        let leads = self.leads();
        self.batch.take_if(|batch| !leads || batch.after != position);
        if !leads || position >= newest {
            return Ok(self.check_files().await);
        }
        let mut batch = match self.batch.take() {
            Some(batch) => batch,
            None => {
                let (node, receiver) = (self.node.clone(), self.receiver.clone());
                match on_own_thread(move || Ok(Batch::read(&node.view()?, &receiver.settings, position)?))
                    .await?
                {
                    Ok(batch) => batch,
                    Err(why) => return Ok(Err(why)),
                }
            }
        };
        let sent =
            if batch.unsent.is_empty() { self.check_files().await } else { self.send(&mut batch).await };
        let advanced = self.advance(&mut batch).await;
        self.batch = Some(batch).filter(|batch| batch.after < batch.last);
        if sent.is_ok() { advanced.map(Ok) } else { Ok(sent) }
    }

    /// Sends the next messages, until it is time to commit.
    async fn send(&self, batch: &mut Batch) -> Result<(), String> {
        let (began, output) = (Instant::now(), Output::open_in_background(self.receiver.clone()).await?);
        loop {
            // A slow receiver gets fewer at once after each failure, or it would never take them in time.
            let count = (batch.unsent.len() >> batch.failures.min(16))
                .clamp(1, output.batch_max())
                .min(batch.unsent.len());
            let next = &batch.unsent.make_contiguous()[..count];
            let Some(first) = next.first().cloned() else { return Ok(()) };
            if let Err(failure) = output.send(next).await {
                batch.failures = batch.failures.saturating_add(1);
                let settings = &self.receiver.settings;
                let is_lost = match failure.blame {
                    Blame::Receiver => false,
                    Blame::Busy if !first.is_for_user || batch.failures < BUSY_TRIES_MAX => false,
                    Blame::Mailbox => true,
                    // A receiver that rejects the notice too would reject everything, and must lose nothing.
                    Blame::Busy | Blame::Message => {
                        let other = settings.to.iter().find(|to| Some(*to) != first.mailbox.as_ref());
                        output
                            .send(&[first.undelivered(other.or(settings.from.as_ref()).cloned())])
                            .await
                            .is_ok()
                    }
                };
                if !is_lost {
                    return Err(failure.why);
                }
                let why = format!("audit record {}: {}", first.sequence, failure.why);
                tracing::error!(receiver = self.receiver.name, why, "a notification was given up");
                let count = batch.given_up.as_ref().map_or(0, |before| before.count) + 1;
                batch.given_up = Some(GivenUp { count, why });
            }
            batch.unsent.drain(..count);
            batch.failures = 0;
            if began.elapsed() >= COMMIT_EVERY || !self.leads() {
                return Ok(());
            }
        }
    }

    /// Commits the position before the first record that still has a message to send.
    async fn advance(&self, batch: &mut Batch) -> Result<(), NodeError> {
        let to = batch.unsent.front().map_or(batch.last, |next| next.sequence - 1);
        if to > batch.after {
            let (receiver, given_up) = (self.receiver.name.clone(), batch.given_up.clone());
            match self.commit(NotifyAction::Advance { receiver, to, given_up }).await? {
                Reply::Noted => (batch.after, batch.given_up) = (to, None),
                other => return Err(unexpected(other)),
            }
        }
        Ok(())
    }

    async fn commit(&self, action: NotifyAction) -> Result<Reply, NodeError> {
        let committed = self.node.propose(&self.node.own_command(Action::Notify(action))).await?;
        self.node.wait_applied(committed.position.index).await?;
        Ok(committed.reply)
    }

    fn leads(&self) -> bool {
        self.node.leader_in_contact() == Some(self.node.options().id) && self.node.quarantine().is_none()
    }

    /// So that a missing file shows before this node has to send.
    async fn check_files(&mut self) -> Result<(), String> {
        if self.files_checked.is_none_or(|at| at.elapsed() >= CHECK_FILES_EVERY) {
            Output::open_in_background(self.receiver.clone()).await?;
            self.files_checked = Some(Instant::now());
        }
        Ok(())
    }

    fn report(&self, fault: Option<String>) {
        let (receiver, mut known) = (self.receiver.name.as_str(), lock(&self.receiver.fault));
        match &fault {
            _ if *known == fault => {}
            Some(why) => tracing::warn!(receiver, why, "cannot deliver notifications"),
            None => tracing::info!(receiver, "the fault of a receiver has ended"),
        }
        *known = fault;
    }
}

impl Batch {
    /// The next stretch after the record `after`. The inner error is a fault of the settings.
    pub fn read<R: Rows>(
        rows: &R,
        settings: &ReceiverSettings,
        after: u64,
    ) -> Result<Result<Self, String>, StateError> {
        let expired = lookup::audit_expiry(rows)?.last.sequence;
        if after < expired {
            let why = format!("audit records {} to {expired} expired before they were sent", after + 1);
            let given_up = Some(GivenUp { count: expired - after, why });
            return Ok(Ok(Self { after, last: expired, unsent: VecDeque::new(), given_up, failures: 0 }));
        }
        let policy = lookup::policy(rows)?;
        // Otherwise a misspelt or renamed group would silence the receiver.
        if let Some(group) = settings.groups.iter().find(|group| !policy.groups.contains_key(*group)) {
            return Ok(Err(format!("the policy has no group {group}")));
        }
        let (mut batch, mut bytes) =
            (Self { after, last: after, unsent: VecDeque::new(), given_up: None, failures: 0 }, 0);
        for record in AuditRecord::after(rows, after, lookup::AUDIT_PAGE_MAX)? {
            let messages = audience::messages(rows, &policy, settings, &record)?;
            bytes += messages.iter().map(|message| message.line.len()).sum::<usize>();
            batch.unsent.extend(messages);
            batch.last = record.sequence;
            if bytes >= BATCH_MAX_BYTES {
                break;
            }
        }
        Ok(Ok(batch))
    }
}
