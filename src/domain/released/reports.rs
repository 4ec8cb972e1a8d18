//! Reports that know only the rows and the findings of 0.2.0.

use std::collections::BTreeMap;

use crate::access::credentials::scope::Scope;
use crate::compliance::{CompliancePolicy, Finding};
use crate::latest;
use crate::policy::document::Policy;
use crate::reports::census::{MachineLine, MachinePortrait};
use crate::reports::kept::{CensusKeeper, Figures, KeptCensus, KeptRows, Selection};
use crate::reports::{Bundle, Cell, MachineFilter, MachineQuery, ReportBuilder};

impl ReportBuilder {
    /// Adds the next machine, and returns its rows.
    pub fn add(&mut self, bundle: &Bundle) -> Vec<Vec<Cell>> {
        self.add_machine(&bundle.clone().into())
    }
}

impl MachinePortrait {
    /// `None` if the machine was unknown at that time.
    pub fn of(bundle: &Bundle, query: &MachineQuery, policy: &CompliancePolicy) -> Option<Self> {
        let latest::MachinePortrait { line, description, state, keys } =
            latest::MachinePortrait::of(&bundle.clone().into(), query, policy)?;
        Some(Self { line: line.released, description, state, keys })
    }
}

impl MachineLine {
    /// `None` if the machine was unknown or retired at that time.
    pub fn judge(bundle: &Bundle, query: &MachineQuery, policy: &CompliancePolicy) -> Option<Self> {
        latest::MachineLine::judge(&bundle.clone().into(), query, policy).map(|line| line.released)
    }
}

impl MachineFilter {
    /// Its findings, as today's kinds.
    pub(crate) fn kinds(&self) -> Vec<latest::FindingKind> {
        self.findings.iter().copied().map(Into::into).collect()
    }
}

impl KeptCensus {
    /// Counts `bundles` once, at the time of `query`. They come in the order of their ids, and have the changes of the
    /// weeks before. The result has figures and lists, but cannot be searched or exported.
    ///
    /// # Errors
    /// The first error of `bundles`.
    pub fn count<E>(
        bundles: impl Iterator<Item = Result<Bundle, E>>,
        query: &MachineQuery,
        policy: CompliancePolicy,
        reveals: &Policy,
    ) -> Result<Self, E> {
        Self::count_machines(bundles.map(|bundle| bundle.map(Into::into)), query, policy, reveals)
    }

    /// The rows of the details, or of the findings.
    pub fn rows(&self, scope: &Scope, query: &MachineQuery) -> KeptRows {
        self.rows_with_findings(scope, query, &query.filter.kinds())
    }
}

impl CensusKeeper {
    /// Takes the next [`STEP_MACHINES`](crate::reports::kept::STEP_MACHINES) machines of the pass, or fewer at its end.
    /// Returns whether it should go on.
    pub fn take_from_pass(&mut self, bundles: &[Bundle]) -> bool {
        self.take_machines(&bundles.iter().cloned().map(Into::into).collect::<Vec<_>>())
    }
}

impl Selection<'_> {
    /// The figures of the scope. The filter does not apply.
    pub fn figures(&self) -> Figures {
        self.all_figures().into()
    }

    /// The figures of each group in `scope` that has machines.
    pub fn by_group(&self, scope: &Scope) -> BTreeMap<String, Figures> {
        self.all_by_group(scope).into_iter().map(|(group, figures)| (group, figures.into())).collect()
    }
}

impl From<latest::Figures> for Figures {
    fn from(latest::Figures { statuses, findings, unprotected }: latest::Figures) -> Self {
        let findings = findings.into_iter().filter_map(|(kind, machines)| Some((kind.released()?, machines)));
        Self { statuses, findings: findings.collect(), unprotected }
    }
}

impl From<Finding> for latest::Finding {
    fn from(Finding { kind, volume, key_id, since }: Finding) -> Self {
        Self { kind: kind.into(), volume, key_id, since }
    }
}

impl latest::Finding {
    /// The finding, unless it is of an added kind.
    pub(crate) fn into_released(self) -> Option<Finding> {
        Some(Finding {
            kind: self.kind.released()?,
            volume: self.volume,
            key_id: self.key_id,
            since: self.since,
        })
    }
}
