//! Writes a whole log, and replaces that of a data directory by it in one step.

use std::path::Path;

use bytes::Bytes;
use rustix::fs::{CWD, RenameFlags, renameat_with};
use strongroom_values::ids::LogPosition;

use super::{Log, LogOptions, StoredVote};
use crate::StoreError;
use crate::directory::DataDir;
use crate::files::sync_parent;

/// The content of a log that is still to be written.
pub struct NewLog {
    /// The last vote.
    pub vote: Option<StoredVote>,
    /// The entry behind which it begins. A snapshot must reach up to there.
    pub purged: Option<LogPosition>,
    /// The entries behind that.
    pub entries: Vec<(LogPosition, Bytes)>,
    /// The index up to which they are known to be committed.
    pub committed: Option<u64>,
}

impl NewLog {
    /// Writes it to the new folder `aside`, and exchanges that with the log of `directory`, which nobody may write to.
    /// After a crash at any point one of the two is in use, whole. Durable when this returns; the old log is then in `aside`.
    pub async fn replace(self, directory: &DataDir, aside: &Path) -> Result<(), StoreError> {
        self.create(aside).await?;
        let exchanged = renameat_with(CWD, aside, CWD, directory.log(), RenameFlags::EXCHANGE);
        let synced = exchanged.map_err(Into::into).and_then(|()| sync_parent(&directory.log()));
        synced.map_err(StoreError::io("replacing", &directory.log()))
    }

    /// Writes it to the new folder `path`. Durable when this returns.
    pub async fn create(self, path: &Path) -> Result<(), StoreError> {
        self.write(&Log::open(path, &LogOptions::default())?).await.map_err(StoreError::Log)
    }

    async fn write(self, log: &Log) -> std::io::Result<()> {
        if let Some(vote) = self.vote {
            log.save_vote(vote).await?;
        }
        if let Some(purged) = self.purged {
            log.purge(purged).await?;
        }
        for (position, record) in self.entries {
            log.append(vec![(position, record.into())], drop).await?;
            if Some(position.index) <= self.committed {
                log.save_committed(position).await?;
            }
        }
        log.sync().await
    }
}
