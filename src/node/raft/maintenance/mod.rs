//! Background duties of a node: each file checks one thing, and repairs or reports it.
//!
//! | duty | what it does |
//! |---|---|
//! | `audit_expiry` | deletes audit records that are older than the policy keeps them |
//! | `clock_check` | hands over the leadership if this node's clock is wrong |
//! | [`degraded_reveals`] | decides reveals without a quorum, and records them later |
//! | `voter_comparison`, [`divergence`], `repair` | compare the replicas, and repair one that is wrong |
//! | [`disk_usage`] | measures the disk and memory that this node uses, and keeps disk space in reserve |
//! | [`fetch_snapshot`] | sends snapshots to nodes that ask for one |
//! | `handover` | brings the keys and reveals of a replaced cluster to its successor |
//! | `join_machines` | joins machines that are stored under several names |
//! | [`key_check`] | opens every stored key every few hours |
//! | `log_erasure` | cuts the log after an erasure |
//! | `member_list` | keeps the addresses of the members in a file |
//! | `progress` | finds voters that no longer catch up |
//! | [`reports`] | copies the replica for reports, without holding up writes |
//! | `rescue` | starts a node without a usable state, by fetching that of another member |
//! | [`reseal`] | rotates the data key, and seals the stored keys again under the newest one |

mod audit_expiry;
mod clock_check;
pub mod degraded_reveals;
pub mod disk_usage;
pub mod divergence;
pub mod fetch_snapshot;
mod handover;
mod join_machines;
pub mod key_check;
mod log_erasure;
mod member_list;
mod progress;
mod repair;
pub mod reports;
pub(super) mod rescue;
pub mod reseal;
mod voter_comparison;

use crate::disk::census::CensusFile;
use crate::disk::journal::Journal;
use strongroom_store::directory::DataDir;
use strongroom_store::spool::{SpoolLimits, Spools};
use tokio_util::sync::DropGuard;

use self::degraded_reveals::DegradedReveals;
use self::disk_usage::UsageMeter;
use self::divergence::Divergence;
use self::fetch_snapshot::SnapshotOffers;
use self::key_check::KeyCheck;
use self::reports::Reports;
use self::reseal::Resealing;
use super::admission::{call_back, feature_level, kin, removed};
use super::consensus::Consensus;
use super::cut_over::duty as cut_over;
use super::error::NodeError;
use super::membership::Membership;
use super::salvage::Salvager;

/// The duties of one node. They end when the node stops or this is dropped.
pub struct Maintenance {
    /// Decides reveals without a quorum.
    pub degraded_reveals: DegradedReveals,
    /// Measures the disk and memory that this node uses.
    pub disk_usage: UsageMeter,
    /// Compares the replicas and repairs this one.
    pub divergence: Divergence,
    /// Opens every stored key every few hours.
    pub key_check: KeyCheck,
    /// Reads this replica for reports.
    pub reports: Reports,
    /// Rotates the data key.
    pub resealing: Resealing,
    /// Returns keys that the cluster has lost.
    pub salvage: Salvager,
    /// Sends snapshots to nodes that ask for one.
    pub snapshots: SnapshotOffers,
    _stop: DropGuard,
}

/// The files that the duties need. Opened first, so that a node that cannot open them starts nothing.
pub(super) struct MaintenanceFiles {
    journal: Journal,
    spools: Spools,
    census: CensusFile,
}

impl MaintenanceFiles {
    pub(super) fn open(directory: &DataDir) -> Result<Self, NodeError> {
        let journal = Journal::open(&directory.journal())?;
        let spools = Spools::open(&directory.reports(), SpoolLimits::default())?;
        Ok(Self { journal, spools, census: CensusFile(directory.census()) })
    }
}

impl Maintenance {
    pub(super) fn start(consensus: &Consensus, membership: &Membership, files: MaintenanceFiles) -> Self {
        let duties = consensus.duties();
        consensus.start_duties();
        duties.start("member-list", member_list::watch(consensus.clone()));
        duties.start("removal-check", removed::watch(consensus.clone()));
        duties.start("related-clusters", kin::watch(consensus.clone()));
        duties.start("handover", handover::watch(consensus.clone(), files.journal.clone()));
        duties.start("call-back", call_back::watch(consensus.clone(), membership.clone()));
        duties.start("feature-level", feature_level::watch(consensus.clone()));
        duties.start_optional("log-erasure", consensus, log_erasure::cut_erased);
        duties.start_optional("audit-expiry", consensus, audit_expiry::watch);
        duties.start_optional("join-machines", consensus, join_machines::watch);
        let data_dir = consensus.directory().path().to_owned();
        duties.start("disk-reserve", disk_usage::keep_reserves(data_dir, files.journal.clone()));
        let disk_usage = UsageMeter::start(consensus);
        let divergence = Divergence::start(consensus, membership, &disk_usage);
        if consensus.directory().upgrade_folder().is_some() {
            duties.start("upgrade-watch", cut_over::watch_others(consensus.clone()));
            let divergence = divergence.clone();
            duties.start("upgrade", cut_over::run(consensus.clone(), move || divergence.agreement()));
        }
        Self {
            degraded_reveals: DegradedReveals::start(consensus, files.journal),
            key_check: KeyCheck::start(consensus),
            reports: Reports::new(consensus, files.spools, files.census),
            resealing: Resealing::start(consensus),
            salvage: Salvager::start(consensus),
            snapshots: SnapshotOffers::new(consensus, &divergence),
            disk_usage,
            divergence,
            _stop: consensus.stopping().clone().drop_guard(),
        }
    }
}

#[cfg(test)]
mod tests;
