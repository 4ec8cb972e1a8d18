//! Decides when a node makes and tests backups.
//!
//! The times come from the newest file and from the replicated record of the last drill. So a restart neither
//! repeats nor postpones anything, and a folder that was emptied is filled again.
//!
//! A restore brings back every right that has ended since its backup. So an extra backup soon follows each such ending. Within one
//! period, each extra backup replaces the one before it, so they push at most one older backup out of `backup.keep`.

use std::fs;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use strongroom_config::Period;
use strongroom_domain::backups::BackupRecord;
use strongroom_domain::backups::commands::BackupAction;
use strongroom_domain::dispatch::Action;
use strongroom_domain::salvage::LastEnding;
use strongroom_domain::state::RowsExt as _;
use strongroom_domain::state::keyed::KeyedRow as _;
use strongroom_domain::state::rows::{ONLY_ROW, number_key};
use strongroom_duties::{Failure, Next, Schedule, report};
use strongroom_protocol::signed::Manifest;
use strongroom_util::error::chain;
use strongroom_util::mutex::lock;
use strongroom_values::ids::Timestamp;
use tokio::time::{Instant, sleep, sleep_until};

use super::{BackupError, BackupKeeper, apart};
use crate::raft::{Consensus, NodeError, now};

/// Between two looks at what is in memory.
const TICK: Duration = Duration::from_millis(500);
/// Longest time between two looks at the folder.
const LOOK_EVERY_MAX: Duration = Duration::from_secs(60);
/// Longest that a starting node waits for a leader before it makes a backup alone.
const LEADER_PATIENCE: Duration = Duration::from_secs(60);
/// The pause after a failure doubles up to this, or up to the period.
const RETRY_AFTER_MAX: Duration = Duration::from_secs(3_600);
/// An extra backup waits until the last one is this old, or a twentieth of the period. So an import that retires machines
/// all day does not keep the disk busy.
const EXTRA_AFTER_MAX: Duration = Duration::from_secs(300);
/// Backup software that is told to exclude caches skips a directory with this file.
const TAG_FILE: &str = "CACHEDIR.TAG";
const TAG: &str = "Signature: 8a477f597d28d172789f06886806bc55\n# A running Strongroom node. Save its backup.folder instead.\n";

impl BackupKeeper {
    /// Follows the schedule, for ever.
    pub async fn run(self: Arc<Self>) {
        let (duties, on_change) = (self.node.duties(), || self.node.on_change(TICK));
        tokio::join!(
            duties.run_optional("backup-freeze", || on_change().repeat(|| self.stay_aside())),
            duties.run_optional("backup-record", || on_change().repeat(|| self.record_verified())),
            duties.run_optional("backups", || self.keep_writing()),
            duties.run_optional("backup-drills", || self.keep_drilling()),
        );
    }

    /// A frozen node may win an election, or have found no successor at first.
    async fn stay_aside(&self) -> Result<Next, Failure> {
        while self.is_frozen() {
            sleep(TICK).await;
            if self.is_frozen() {
                self.node.membership.step_aside().await;
            }
        }
        Ok(Next::AsUsual)
    }

    async fn keep_writing(&self) {
        let Some(Period(every)) = self.settings.every else { return self.tag_data_dir(false).await };
        let began = Instant::now();
        while !self.is_member().await || (!self.has_leader() && began.elapsed() < LEADER_PATIENCE) {
            sleep(TICK).await;
        }
        let usual = (every / 20).clamp(TICK, LOOK_EVERY_MAX);
        let (mut pause, mut extra) = (usual, None);
        while self.node.removal().reason().is_none() {
            // The backup of a drill would compete with those of the original, and that of an old node would look fresh.
            if self.node.succession().pause().is_some() || self.node.waiting().holds() {
                sleep(TICK).await;
                continue;
            }
            let (path, newest) = self.newest().await.ok().flatten().unzip();
            let newest = newest.and_then(Result::ok);
            // A node's certificate changes with the CA. An older backup would lock out the clients that have learned that.
            let certificate = self.tls.certificates().first().cloned();
            let current = newest
                .filter(|backup| backup.manifest.certificates.first() == certificate.as_ref())
                .map(|backup| backup.manifest.statement)
                .filter(|newest| self.is_current(newest, every));
            let is_outdated = match &current {
                Some(newest) => self.lacks_ending(newest, every).await,
                None => false,
            };
            let wait = if let Some(manifest) = current.filter(|_| !is_outdated) {
                // The process that wrote it may have ended before it was recorded.
                lock(&self.unrecorded).get_or_insert(manifest);
                self.node.wake_duties();
                self.tag_data_dir(true).await;
                pause = usual;
                usual
            } else {
                // The error is logged, and shown in the status.
                let is_written = match is_outdated {
                    true => self.write_extra(&mut extra, path, every).await,
                    false => self.write().await.is_ok(),
                };
                self.tag_data_dir(is_written).await;
                let longer = (2 * pause).min(every).min(RETRY_AFTER_MAX);
                std::mem::replace(&mut pause, longer)
            };
            // The status warns of a backup that failed.
            report(self.fault().map(Failure::excused).map_or(Ok(()), Err));
            // A backup fails if the CA changes meanwhile, as it does when a node joins a restored cluster.
            let until = Instant::now() + wait;
            while Instant::now() < until && self.tls.certificates().first() == certificate.as_ref() {
                sleep_until(until.min(Instant::now() + TICK)).await;
            }
        }
    }

    /// A backup without a quorum may lack writes, so it is repeated once there is a leader. One that is ahead of the
    /// node must be set aside before the node's index passes it.
    fn is_current(&self, newest: &Manifest, every: Duration) -> bool {
        !is_due(newest.at, every, now())
            && (newest.quorum || !self.has_leader())
            && newest.index <= self.node.applied()
            && self.fault().is_none()
    }

    /// Whether a right has ended since the backup `newest`, and an extra one may be made.
    async fn lacks_ending(&self, newest: &Manifest, every: Duration) -> bool {
        let last = self.node.read_briefly(|node| Ok(LastEnding::read(&node.view()?, ONLY_ROW)?)).await;
        last.is_ok_and(|last| last.is_some_and(|last| last.index > newest.index))
            && is_due(newest.at, (every / 20).min(EXTRA_AFTER_MAX), now())
    }

    /// Writes an extra backup, and returns whether that has worked. `last` is the extra one before it, with the time of the first
    /// that it stands for. After a period it stays, or endings that never stop would leave no backup of the days between.
    async fn write_extra(
        &self,
        last: &mut Option<(PathBuf, Instant)>,
        newest: Option<PathBuf>,
        every: Duration,
    ) -> bool {
        let is_replaced = |(path, since): &(PathBuf, Instant)| {
            Some(path) == newest.as_ref() && since.elapsed() < every && self.settings.keep > 1
        };
        let (replaced, since) = last.clone().filter(is_replaced).unzip();
        let written = self.write_in_place_of(replaced).await;
        written.map(|path| *last = Some((path, since.unwrap_or_else(Instant::now)))).is_ok()
    }

    /// Tells the cluster of each verified backup. One without a quorum or from the future does not count,
    /// because its age is unknown.
    async fn record_verified(&self) -> Result<Next, NodeError> {
        let Some(manifest) = lock(&self.unrecorded).take().filter(|made| made.quorum && made.at <= now())
        else {
            return Ok(Next::AsUsual);
        };
        let command =
            self.node.own_command(Action::Backup(BackupAction::Verified(super::point_of(&manifest))));
        let outcome = match self.own_record().await {
            Ok(Some(record)) if record.verified == Some(super::point_of(&manifest)) => Ok(Next::AsUsual),
            Ok(Some(_)) => self.commit(&command).await.map(Next::from),
            Ok(None) => Ok(Next::After(TICK)),
            Err(error) => Err(error),
        };
        if !matches!(outcome, Ok(Next::AsUsual)) {
            lock(&self.unrecorded).get_or_insert(manifest);
        }
        outcome
    }

    async fn keep_drilling(&self) {
        let no_drill_meanwhile = self.drilling.lock().await;
        if let Err(error) = self.clear_scratch().await {
            tracing::warn!(error = chain(&error), "the remains of a drill cannot be removed");
        }
        drop(no_drill_meanwhile);
        let Some(Period(every)) = self.settings.drill_every else { return };
        let pause = every.min(RETRY_AFTER_MAX);
        Schedule::every(TICK)
            .first_after(TICK)
            .retry_after(pause)
            .repeat(|| self.drill_if_due(every, pause))
            .await;
    }

    async fn drill_if_due(&self, every: Duration, pause: Duration) -> Result<Next, BackupError> {
        // `record_verified` reports a record that cannot be read. Here that would delay the drill by the whole pause.
        let Ok(Some(BackupRecord { verified: Some(backup), drill, .. })) = self.own_record().await else {
            return Ok(Next::AsUsual);
        };
        // A failed drill is repeated with the next backup.
        if !drill
            .is_none_or(|(at, last)| is_due(at, every, now()) || (last.fault.is_some() && backup.at > at))
        {
            return Ok(Next::AsUsual);
        }
        let drilled = self.drill(&|action| self.node.own_command(action)).await;
        drilled.inspect_err(|error| tracing::warn!(error = chain(error), "a drill is postponed"))?;
        Ok(Next::After(pause))
    }

    /// The record of this node's backups, if the cluster can change it now.
    async fn own_record(&self) -> Result<Option<BackupRecord>, NodeError> {
        let read = self.node.read_briefly(|node| Ok(node.view()?.row(&number_key(node.options().id))?));
        Ok(Some(read.await?.unwrap_or_default()).filter(|_| self.has_leader()))
    }

    /// A node that is being added has no use for the state before the keyring is sealed to it.
    async fn is_member(&self) -> bool {
        self.node.read_briefly(Consensus::keyring).await.is_ok()
    }

    fn has_leader(&self) -> bool {
        self.node.leader_in_contact().is_some()
    }

    /// Asks backup software to skip the data directory, as long as scheduled backups lie elsewhere. A copy that is
    /// made file by file may not open, and would put the node's identity beside the backups that it opens.
    async fn tag_data_dir(&self, has_backups: bool) {
        let (data_dir, folder) = (self.data_dir.clone(), self.settings.folder.clone());
        let tag = data_dir.join(TAG_FILE);
        let update = move || match (
            has_backups && !folder.canonicalize()?.starts_with(data_dir.canonicalize()?),
            fs::read(&tag),
        ) {
            (true, Err(_)) => fs::write(&tag, TAG),
            (false, Ok(found)) if found == TAG.as_bytes() => fs::remove_file(&tag),
            _ => Ok(()),
        };
        if let Err(error) = apart(move || update().map_err(BackupError::io(TAG_FILE.as_ref()))).await {
            tracing::warn!(error = chain(&error), "the data directory is not marked for backup software");
        }
    }
}

/// The distance counts in both directions: a time from a clock that was far ahead must not stop the schedule.
fn is_due(last: Timestamp, every: Duration, now: Timestamp) -> bool {
    Duration::from_millis(now.0.abs_diff(last.0)) >= every
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_backup_from_the_future_does_not_stop_the_schedule() {
        let due_at = |now| is_due(Timestamp(5_000), Duration::from_secs(1), Timestamp(now));
        assert_eq!([0, 4_999, 5_999, 6_000].map(due_at), [true, false, false, true]);
    }
}
