//! Audits sign-ins at the portal in the background, so that none waits for a quorum.
//!
//! Until there is a quorum, they wait in memory. The journal is reserved for decisions about keys.

use std::collections::{BTreeMap, VecDeque};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use strongroom_domain::dispatch::{Action, Command};
use strongroom_domain::people::sessions::{NoteSignIn, SignInWay};
use strongroom_duties::{Failure, report};
use strongroom_util::mutex::lock;
use strongroom_values::ids::Role;
use tokio::sync::Notify;
use tokio::time::{Instant, sleep};

use super::authz::Caller;
use super::{Service, now};

/// Most sign-ins that wait for a quorum. Further ones are only in the log.
const WAITING_MAX: usize = 10_000;
/// A sign-in in the same role and way, from the same host, is not recorded again for this long. A client that has a
/// certificate and keeps no cookies signs in with every request.
const REPEAT_AFTER: Duration = Duration::from_secs(300);
/// Most sign-ins of one person that this node proposes in that time.
const RECENT_MAX: usize = 16;
/// Between two attempts to commit a sign-in.
const RETRY_EVERY: Duration = Duration::from_secs(1);

/// The sign-ins that this node has yet to commit. Clones share them.
#[derive(Clone, Default)]
pub struct SignIns {
    queue: Arc<Mutex<Queue>>,
    added: Arc<Notify>,
}

/// The role, the way and the host of a sign-in.
type Origin = (Role, SignInWay, String);

#[derive(Default)]
struct Queue {
    waiting: VecDeque<Command>,
    /// By person.
    recent: BTreeMap<String, Vec<(Origin, Instant)>>,
}

impl Queue {
    /// Whether a sign-in is to be recorded. If so, it counts as recent from now on.
    fn admit(&mut self, person: String, origin: Origin, at: Instant) -> bool {
        let is_recent = |(_, then): &(Origin, Instant)| at.duration_since(*then) < REPEAT_AFTER;
        if self.recent.len() >= WAITING_MAX {
            self.recent.retain(|_, own| own.iter().any(is_recent));
        }
        if self.waiting.len() >= WAITING_MAX {
            return false;
        }
        let own = self.recent.entry(person).or_default();
        own.retain(is_recent);
        let is_new = own.len() < RECENT_MAX && own.iter().all(|(known, _)| *known != origin);
        if is_new {
            own.push((origin, at));
        }
        is_new
    }
}

impl Service {
    /// Has the sign-in of `caller` audited, and returns at once.
    pub fn note_sign_in(&self, caller: Caller, way: SignInWay, roles: Vec<Role>) {
        // Without the profile, or revoking it would keep a sign-in that still waits out of the trail.
        let caller = Caller { source: caller.source.without_rights(), ..caller };
        let address = caller.source.address.as_str();
        let host = address.rsplit_once(':').map_or(address, |(host, _)| host).to_owned();
        let SignIns { queue, added } = &self.sessions.sign_ins;
        let mut queue = lock(queue);
        if queue.admit(caller.identity.person(), (caller.identity.role, way, host), Instant::now()) {
            queue.waiting.push_back(caller.bulk_command(Action::NoteSignIn(NoteSignIn {
                way,
                roles,
                at: now(),
            })));
            added.notify_one();
        }
    }

    /// Commits the sign-ins in their order, for ever.
    pub async fn audit_sign_ins(self) {
        let SignIns { queue, added } = &self.sessions.sign_ins;
        loop {
            let next = lock(queue).waiting.front().cloned();
            let Some(command) = next else {
                added.notified().await;
                continue;
            };
            // A new stamp, because the leader takes an old one for a wrong clock.
            let outcome = self.node.propose(&Command { at: now(), ..command }).await;
            report(outcome.as_ref().map(drop).map_err(Failure::from));
            if outcome.is_ok() {
                lock(queue).waiting.pop_front();
            } else {
                sleep(RETRY_EVERY).await;
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_client_without_cookies_causes_few_commands_and_displaces_nobody() {
        let (mut queue, at) = (Queue::default(), Instant::now());
        let mut admit = |person: &str, host: usize, at| {
            queue.admit(person.to_owned(), (Role::Auditor, SignInWay::Certificate, host.to_string()), at)
        };
        assert_eq!((0..100).filter(|_| admit("ann", 0, at)).count(), 1);
        assert_eq!((0..100).filter(|host| admit("bo", *host, at)).count(), RECENT_MAX);
        assert!(admit("cy", 0, at) && admit("ann", 0, at + REPEAT_AFTER));
    }
}
