//! The columns of JSON records. Each record names its own fields, but a file has only a few sorts of records.

use std::sync::Arc;

use strongroom_values::ids::Invalid;

use super::record::JsonRecord;
use crate::columns::{ColumnMapping, TableHeader};

/// Most sorts of records that are remembered; the oldest is forgotten first.
const SORTS_MAX: usize = 16;

/// The headers of the last sorts of records.
#[derive(Default)]
pub(super) struct HeaderCache(Vec<RecordSort>);

struct RecordSort {
    names: Vec<String>,
    header: Result<Arc<TableHeader>, Invalid>,
}

impl HeaderCache {
    /// The header of `record`. `mappings` must be the same in every call.
    pub(super) fn of(
        &mut self,
        record: &JsonRecord,
        mappings: &[ColumnMapping],
    ) -> Result<Arc<TableHeader>, Invalid> {
        if let Some(known) = self.0.iter().rfind(|known| record.names().eq(&known.names)) {
            return known.header.clone();
        }
        let header = TableHeader::read(&record.names().collect::<Vec<_>>(), mappings).map(Arc::new);
        self.0
            .push(RecordSort { names: record.names().map(str::to_owned).collect(), header: header.clone() });
        self.0.drain(..self.0.len().saturating_sub(SORTS_MAX));
        header
    }

    /// Which field fills which column, in the sorts of records that are remembered.
    pub(super) fn mapping(&self) -> Vec<String> {
        let headers = self.0.iter().filter_map(|known| known.header.as_ref().ok());
        let mut lines: Vec<String> = headers.flat_map(|header| header.mapping.iter().cloned()).collect();
        lines.sort();
        lines.dedup();
        lines
    }
}
