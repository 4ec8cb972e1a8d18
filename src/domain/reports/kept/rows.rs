//! The reports that a census has: the enterprise report, its details, and the findings.

use std::ops::ControlFlow;

use super::KeptCensus;
use super::entry::{OTHER_NAMES, RowJoiner, TextKind, identity_cells};
use super::segment::{Packed, Segment};
use super::select::{admits, parsed};
use crate::callers::scope::Scope;
use crate::reports::{MachineQuery, ReportKind};

/// The rows of a report. They hold only the columns that are still to be read. If they held the census, a slow reader
/// would keep an outdated copy of it in memory.
pub struct KeptRows {
    query: MachineQuery,
    /// For each segment: which machines may pass the filter, their identity cells, and their other cells.
    parts: Vec<(Vec<bool>, [Packed; 2])>,
}

impl KeptCensus {
    /// Whether it has this report of the present: as an [overview](super::Selection::overview), or as [rows](Self::rows).
    pub fn has_report(kind: ReportKind) -> bool {
        matches!(kind, ReportKind::Enterprise | ReportKind::EnterpriseDetails | ReportKind::Findings)
    }

    /// The rows of the details, or of the findings.
    pub fn rows(&self, scope: &Scope, query: &MachineQuery) -> KeptRows {
        let selection = self.select(None, scope, &query.filter);
        let kind = if query.kind == ReportKind::Findings { TextKind::Findings } else { TextKind::Details };
        let part = |(place, segment): (usize, &Segment)| {
            let admitted: Vec<bool> = selection.admitted(place).collect();
            admitted
                .contains(&true)
                .then(|| (admitted, [TextKind::Identity, kind].map(|kind| segment.packed(kind))))
        };
        KeptRows { query: query.clone(), parts: selection.segments().filter_map(part).collect() }
    }
}

impl KeptRows {
    /// Calls `take` with the cells of all rows of each machine that passes, in the order of ids, until it breaks.
    ///
    /// # Errors
    /// The first error of `take`.
    pub fn read<E>(self, mut take: impl FnMut(&[&str]) -> Result<ControlFlow<()>, E>) -> Result<(), E> {
        let Self { query, parts } = self;
        let (columns, wanted) = (query.kind.columns(), &query.filter.findings);
        let (joiner, finding) =
            (RowJoiner::new(columns), query.kind.column("finding").ok().filter(|_| !wanted.is_empty()));
        for (admitted, packed) in parts {
            let [identity, others] = packed.map(|packed| packed.unpack());
            for ((identity, others), _) in
                identity.iter().zip(others.iter()).zip(admitted).filter(|(_, is_admitted)| *is_admitted)
            {
                let identity @ [id, name, domain, users] = identity_cells(identity);
                if !admits(&query.filter, identity) {
                    continue;
                }
                let named = (!query.names_users).then(|| query.users_cell(&parsed(users)).into_text());
                let shown = users.split_once(OTHER_NAMES).map_or(users, |(shown, _)| shown);
                let mut cells = Vec::with_capacity(columns.len());
                joiner.join([id, name, domain, named.as_deref().unwrap_or(shown)], others, &mut cells);
                if let Some(column) = finding {
                    let is_wanted = |row: &&[&str]| wanted.iter().any(|kind| kind.as_str() == row[column]);
                    cells = cells.chunks(columns.len()).filter(is_wanted).flatten().copied().collect();
                }
                if take(&cells)?.is_break() {
                    return Ok(());
                }
            }
        }
        Ok(())
    }
}
