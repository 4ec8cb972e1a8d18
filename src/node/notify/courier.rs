//! The task of one receiver. It runs at every node that has the receiver, and sends only while that node leads.
//!
//! The position is committed after the messages before it were delivered. A crash in between repeats them.

use std::time::Duration;

use strongroom_config::ReceiverSettings;
use strongroom_domain::dispatch::{Action, Reply};
use strongroom_domain::notify::{GivenUp, NotifyAction, ReceiverRecord};
use strongroom_domain::state::{Rows, StateError};
use strongroom_domain::trail::AuditRecord;
use strongroom_domain::{audit, policy};
use strongroom_duties::{Failure, Next};
use strongroom_util::mutex::lock;
use strongroom_util::opaque::OpaqueArc;
use tokio::time::{Instant, sleep};

use super::message::Message;
use super::output::Output;
use super::queue::{Queue, pause_after};
use super::{Receiver, audience, bulk};
use crate::raft::{Node, NodeError, now, on_own_thread, unexpected};

/// The shortest pause between two looks at the trail.
const POLL: Duration = Duration::from_millis(500);
/// After this long, sending stops to commit the position and to read on. That bounds what a new leader repeats.
const COMMIT_EVERY: Duration = Duration::from_secs(2);
/// Between two checks of the files at a node that has nothing to send.
const CHECK_FILES_EVERY: Duration = Duration::from_secs(60);
/// A batch ends with the record that takes it over this size.
const BATCH_MAX_BYTES: usize = 1 << 20;

pub(super) struct Courier {
    node: Node,
    receiver: OpaqueArc<Receiver>,
    /// It outlives a failure, so that a retry repeats no message that was delivered.
    queue: Queue,
    /// Whether the last step left records to read or messages to send at once.
    has_more: bool,
    /// When the files were last found usable.
    files_checked: Option<Instant>,
}

/// The messages for a stretch of the trail.
#[derive(Debug)]
pub(super) struct Batch {
    /// The last record of the stretch.
    pub last: u64,
    pub unsent: Vec<Message>,
    /// The records that have expired.
    pub given_up: Option<GivenUp>,
}

impl Courier {
    pub fn new(node: Node, receiver: OpaqueArc<Receiver>) -> Self {
        let queue = Queue::new(receiver.settings.clone());
        Self { node, receiver, queue, has_more: false, files_checked: None }
    }

    pub async fn run(mut self) {
        let (mut failures, mut schedule) = (0, self.node.on_change(POLL).or_after(CHECK_FILES_EVERY));
        while schedule.run(self.turn(&mut failures)).await {}
    }

    /// Takes a step. A fault of the settings adds to `failures`, and it then waits for a pause or for another leader.
    async fn turn(&mut self, failures: &mut u32) -> Result<Next, Failure> {
        let led = self.leads();
        self.has_more = false;
        // A fault of consensus says nothing about the receiver.
        let outcome = self.step().await?;
        let fault = outcome.clone().err().or_else(|| self.queue.fault());
        self.report(fault.clone());
        if outcome.is_ok() {
            *failures = 0;
        } else {
            *failures = failures.saturating_add(1);
            // The schedule adds the rest.
            let end = Instant::now() + pause_after(*failures).saturating_sub(POLL);
            while Instant::now() < end && self.leads() == led {
                sleep(POLL).await;
            }
        }
        Ok(if self.has_more {
            Next::After(Duration::ZERO)
        } else if let Some(why) = fault {
            // The status warns of that fault.
            return Err(Failure::excused(why));
        } else if !self.queue.is_empty() {
            Next::After(POLL)
        } else if !(led && self.leads()) && self.node.leader() == Some(self.node.options().id) {
            // A leader that regains its quorum is no change.
            Next::After(POLL)
        } else {
            Next::AsUsual
        })
    }

    /// Does what is due. The inner error is a fault of the settings or of their files.
    async fn step(&mut self) -> Result<Result<(), String>, NodeError> {
        if self.node.cluster()?.is_none() {
            return Ok(Ok(()));
        }
        let (name, began) = (self.receiver.name.clone(), Instant::now());
        let read = self.node.read_briefly(move |node| {
            let view = node.view()?;
            Ok((ReceiverRecord::read(&view, &name)?, audit::heads(&view)?.audit.sequence))
        });
        let (Some(ReceiverRecord { position, .. }), newest) = read.await? else {
            self.queue.reset(0);
            // A follower does this too: then the cluster warns if its leader lacks the receiver.
            return Ok(match self.commit(NotifyAction::Register(self.receiver.name.clone())).await? {
                Reply::Refused(refusal) => Err(refusal.message()),
                _ => Ok(()),
            });
        };
        let leads = self.leads();
        if !leads || self.queue.after != position {
            self.queue.reset(position);
        }
        if !leads || position >= newest {
            return Ok(self.check_files().await);
        }
        let can_read = |queue: &Queue| queue.last < newest && queue.has_room();
        if can_read(&self.queue) {
            let (node, receiver, after) = (self.node.clone(), self.receiver.clone(), self.queue.last);
            match on_own_thread(move || Ok(Batch::read(&node.view()?, &receiver.settings, after)?)).await? {
                Ok(Batch { last, unsent, given_up }) => {
                    self.queue.extend(unsent, last, Instant::now());
                    if let Some(expired) = given_up {
                        self.queue.give_up(expired);
                    }
                }
                Err(why) => return Ok(Err(why)),
            }
        }
        let requests = self.queue.requests();
        if !requests.is_empty() {
            let node = self.node.clone();
            let lists = on_own_thread(move || Ok(bulk::lists(&node.view()?, &requests, now())?)).await?;
            self.queue.update_lists(&lists, Instant::now());
        }
        if !can_read(&self.queue) {
            self.queue.catch_up(began);
        }
        let is_due = |queue: &Queue| queue.next(Instant::now()).is_some();
        let sent = if is_due(&self.queue) { self.send().await } else { self.check_files().await };
        let advanced = self.advance().await;
        self.has_more = sent.is_ok() && (is_due(&self.queue) || can_read(&self.queue));
        if sent.is_ok() { advanced.map(Ok) } else { Ok(sent) }
    }

    /// Sends the messages that are due, until it is time to commit.
    async fn send(&mut self) -> Result<(), String> {
        // If the files are unusable, the fault must not end while no message is due.
        self.files_checked = None;
        let (began, output) = (Instant::now(), Output::open_in_background(self.receiver.clone()).await?);
        self.files_checked = Some(began);
        while let Some(attempt) = self.queue.next(Instant::now()) {
            let result = output.send(&attempt.messages).await;
            if let Some(why) = self.queue.settle(attempt, result, Instant::now()) {
                tracing::error!(
                    receiver = self.receiver.name,
                    why,
                    "a notification could not be delivered and was dropped"
                );
            }
            if began.elapsed() >= COMMIT_EVERY || !self.leads() {
                break;
            }
        }
        Ok(())
    }

    /// Commits the position before the first record that still has a message to send.
    async fn advance(&mut self) -> Result<(), NodeError> {
        let to = self.queue.done();
        if to > self.queue.after {
            let (receiver, given_up) = (self.receiver.name.clone(), self.queue.given_up.clone());
            match self.commit(NotifyAction::Advance { receiver, to, given_up }).await? {
                Reply::Done => (self.queue.after, self.queue.given_up) = (to, None),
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
            None => tracing::info!(receiver, "notifications can be delivered again"),
        }
        *known = fault;
    }
}

impl Batch {
    /// The next stretch after the record `after`. The inner error is a fault of the settings.
    pub fn read(
        rows: &dyn Rows,
        settings: &ReceiverSettings,
        after: u64,
    ) -> Result<Result<Self, String>, StateError> {
        let expired = audit::audit_expiry(rows)?.last.sequence;
        if after < expired {
            let why = format!("audit records {} to {expired} expired before they were sent", after + 1);
            let given_up = Some(GivenUp { count: expired - after, why });
            return Ok(Ok(Self { last: expired, unsent: Vec::new(), given_up }));
        }
        let policy = policy::policy(rows)?;
        // Otherwise a misspelt or renamed group would silence the receiver.
        if let Some(group) = settings.groups.iter().find(|group| !policy.groups.contains_key(*group)) {
            return Ok(Err(format!(
                "its `groups` setting names the group {group}, which is not in the policy; correct the setting or \
                 create the group"
            )));
        }
        let (mut batch, mut bytes) = (Self { last: after, unsent: Vec::new(), given_up: None }, 0);
        for record in AuditRecord::after(rows, after, audit::AUDIT_PAGE_MAX)? {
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
