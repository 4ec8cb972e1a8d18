//! The agent on a device: it keeps a recovery key of each encrypted volume in escrow.
//!
//! | module | what it does |
//! |---|---|
//! | `round` | works on each volume through a driver, and reports |
//! | `recovery` | how long a revealed key waits for its user |
//! | `report` | the compliance document |
//! | `state` | the state file, and its lock |
//! | `uplink` | the cluster: enrolment, receipts, the quiet round |
//! | `route` | the nodes to ask: the configured ones, then the members |
//! | `luks` | the driver for Linux |
//! | `bitlocker` | the driver for Windows, which builds and is tested on every system |
//! | `windows` | the calls to Windows: WMI, the registry, the service |
//!
//! The agent handles no signal: it may be killed at any moment, and goes on from its state.

pub mod bitlocker;
mod error;
#[cfg(unix)]
mod luks;
#[cfg(not(unix))]
mod luks {
    pub(crate) mod state;
}
mod recovery;
mod report;
mod round;
mod route;
mod state;
mod uplink;
#[cfg(any(windows, test))]
pub mod windows;

use std::sync::{Arc, Mutex};
use std::time::Duration;

use strongroom_client::EndpointAddress;
use strongroom_config::AgentSettings;
use strongroom_protocol::clock::now;
use strongroom_protocol::tls::Tls;
use tokio::time::sleep;
use uuid::Uuid;

pub use self::error::{AgentError, AgentErrorKind};
pub use self::luks::state::LuksVolume;
#[cfg(unix)]
pub use self::luks::{Asking, UsersKey, has_cryptsetup};
pub use self::recovery::Recovery;
pub use self::round::RoundOutcome;
pub use self::state::{AgentKey, AgentState, EncryptOrder, KeyStep, ManagedVolume, OtherKey};
pub use self::uplink::{ENROLMENT_KEY_FILE, KeyStanding, Uplink};

/// The longest pause after the first round that failed. It doubles with each further one.
const RETRY_FIRST: Duration = Duration::from_secs(8);
/// The longest pause while the cluster is away.
const RETRY_MAX: Duration = Duration::from_secs(15 * 60);
/// How often the service looks whether a command has left work for it.
const ORDER_POLL: Duration = Duration::from_secs(5);

/// The agent of one device.
#[derive(Debug, Clone)]
pub struct Agent {
    /// Its settings.
    pub settings: AgentSettings,
    /// The nodes.
    pub endpoints: Vec<EndpointAddress>,
    /// The bound of one call to the cluster.
    pub timeout: Duration,
    /// The credentials of the last round, whose TLS sessions the next one resumes.
    pub last_credentials: Arc<Mutex<Option<Tls>>>,
}

impl Agent {
    /// The pause after a round with these `problems`. `failures` counts the failed rounds in a row, including this one. The
    /// pause is random, so that devices which failed together do not retry together.
    pub fn pause(&self, problems: &[AgentError], failures: u32) -> Duration {
        let growing = RETRY_FIRST.saturating_mul(2_u32.saturating_pow(failures.saturating_sub(1)));
        let longest = problems.iter().map(|problem| match problem.kind {
            AgentErrorKind::Away => growing.min(RETRY_MAX),
            AgentErrorKind::NeedsPerson => self.settings.interval,
            _ => growing,
        });
        let half = longest.fold(self.settings.interval, Duration::min) / 2;
        half + random_up_to(half)
    }

    /// Updates the count of `failures` in a row, and returns the pause after this round.
    fn pause_after(&self, problems: &[AgentError], failures: &mut u32) -> Duration {
        *failures = if problems.is_empty() { 0 } else { failures.saturating_add(1) };
        self.pause(problems, *failures)
    }

    /// Ends when another process has written the state.
    async fn state_written(&self) {
        let written_at = || AgentState::written_at(self.settings.state_dir());
        let before = written_at();
        while written_at() == before {
            sleep(ORDER_POLL).await;
        }
    }
}

fn random_up_to(longest: Duration) -> Duration {
    Duration::from_millis(random_below(longest.as_millis() as u64))
}

/// A random number below `bound`, or 0 if `bound` is 0.
fn random_below(bound: u64) -> u64 {
    Uuid::new_v4().as_u64_pair().1 % bound.max(1)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn pauses_grow_up_to_a_bound_and_differ() {
        let agent = Agent {
            settings: AgentSettings::default(),
            endpoints: Vec::new(),
            timeout: Duration::ZERO,
            last_credentials: Default::default(),
        };
        let (away, failed) = ([AgentErrorKind::Away.because("")], [AgentErrorKind::Failed.because("")]);
        for (problems, failures, longest) in
            [(&[][..], 0, 5_400), (&away, 1, 8), (&away, 4, 64), (&away, u32::MAX, 900), (&failed, 99, 5_400)]
        {
            let pauses: Vec<_> = (0..20).map(|_| agent.pause(problems, failures)).collect();
            assert!(
                pauses.iter().all(|pause| (longest / 2..=longest).contains(&pause.as_secs())),
                "{pauses:?}"
            );
            assert!(pauses.iter().any(|pause| *pause != pauses[0]));
        }
    }
}
