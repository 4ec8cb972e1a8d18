//! Tells the staff that a restore has suspended the ties of users to keys.

use strongroom_domain::ties::suspension::Suspension;
use strongroom_values::ids::Timestamp;
use strongroom_values::tally::DAY_MS;

use crate::service::{Service, now};

/// For how long the status and the overview mention a suspension. It lasts until an officer resumes all ties, and never doing so is
/// the safer choice. After a month, the users who have an agent have signed in, and the rest are among the computers without a user.
const NOTICE_DAYS: u64 = 30;

impl Service {
    /// When the ties were suspended, if they still are. A state that cannot be read is reported elsewhere.
    pub(crate) fn ties_suspended_at(&self) -> Option<Timestamp> {
        Suspension::since(&self.node.view().ok()?).ok()?
    }

    /// As [`Service::ties_suspended_at`], while that is news.
    pub(crate) fn recent_suspension(&self) -> Option<Timestamp> {
        self.ties_suspended_at().filter(|at| is_news(*at, now()))
    }

    /// The sentence for the status. It is advice, because nothing is wrong with the cluster.
    pub(in crate::service) fn suspension_advice(&self) -> Option<String> {
        self.recent_suspension().map(|at| {
            format!(
                "the restore of {} has suspended the access of users, who need an approval for their keys until they \
                 sign in to their computer. Repeat the removals, losses and retirements since the backup, and then, as \
                 an officer, run `strongroom machine user resume`",
                at.minute()
            )
        })
    }
}

fn is_news(suspended_at: Timestamp, now: Timestamp) -> bool {
    now.0 < suspended_at.0.saturating_add(NOTICE_DAYS * DAY_MS)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_suspension_is_news_for_thirty_days() {
        let day = |number| Timestamp(number * DAY_MS);
        assert_eq!([100, 129, 130].map(|now| is_news(day(100), day(now))), [true, true, false]);
    }
}
