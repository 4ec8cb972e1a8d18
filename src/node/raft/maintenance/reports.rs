//! Reads this node's replica for reports: all rows as of the same index, with or without a quorum.

use crate::disk::census::CensusFile;
use crate::disk::machines::{MachineSink, TABLES, TABLES_WITH_CHANGES};
use strongroom_domain::state::Table;
use strongroom_store::spool::{Spool, Spools};
use strongroom_values::ids::{LogPosition, Timestamp};

use crate::raft::consensus::Consensus;
use crate::raft::error::NodeError;
use crate::raft::on_own_thread;

/// Reads this replica for reports.
pub struct Reports {
    consensus: Consensus,
    spools: Spools,
    /// Where the census is saved.
    pub(crate) census: CensusFile,
}

impl Reports {
    /// Reads the replica of `consensus` into `spools`.
    pub(super) fn new(consensus: &Consensus, spools: Spools, census: CensusFile) -> Self {
        Self { consensus: consensus.clone(), spools, census }
    }

    /// Space on the disk for the temporary files of one report.
    pub fn spool(&self) -> Spool {
        self.spools.begin()
    }

    /// Copies the data of every machine to `spool`, and returns it with its log position. With
    /// `as_of`, the copy also has the changes that are needed to show how things stood at that
    /// time. Writes continue meanwhile.
    ///
    /// # Errors
    /// [`NodeError::Store`]: see [`StateStore::export`](strongroom_store::state_store::StateStore::export).
    pub async fn take_machines(
        &self,
        spool: Spool,
        as_of: Option<Timestamp>,
    ) -> Result<(MachineSink, LogPosition), NodeError> {
        let tables = if as_of.is_some() { TABLES_WITH_CHANGES } else { TABLES };
        // This creates a file for each table, and checks the free space each time.
        self.export(tables, on_own_thread(move || Ok(MachineSink::new(spool, as_of)?)).await?).await
    }

    /// As [`Reports::take_machines`], for every time `since` then.
    pub async fn take_course(
        &self,
        spool: Spool,
        since: Timestamp,
    ) -> Result<(MachineSink, LogPosition), NodeError> {
        let sink = on_own_thread(move || Ok(MachineSink::new(spool, Some(since))?)).await?;
        self.export(TABLES_WITH_CHANGES, sink.with_later_changes()).await
    }

    async fn export(
        &self,
        tables: &'static [Table],
        sink: MachineSink,
    ) -> Result<(MachineSink, LogPosition), NodeError> {
        let tables = tables.iter().map(|table| *table as u8).collect();
        let (sink, applied) = self.consensus.storage().state_store.export(tables, sink).await?;
        Ok((sink, applied.position.unwrap_or_default()))
    }
}
