//! Turns an imported row into [facts about its Entra device](crate::computers::listings). Facts that would change
//! nothing are left out, so that a repeated import does not keep writing them.

use strongroom_values::ids::{MachineId, RequestId};

use super::{RowDetails, SourceLink};
use crate::computers::listings::{DeviceFact, Link, Listing, Stated};
use crate::computers::names::resolve;
use crate::computers::{Access, Computer};
use crate::import_log::ImportLog;
use crate::state::{Rows, RowsExt as _, StateError};

/// Most facts of one row: one about its owner, one about its computer, and one about another computer that
/// has its name.
pub(crate) const FACTS_PER_ROW_MAX: usize = 3;

impl DeviceFact {
    /// Whether the fact's computer exists, and its listings would change if `import` stated this one.
    pub(crate) fn is_news(&self, rows: &dyn Rows, import: RequestId) -> Result<bool, StateError> {
        let (Self(machine, listing), computer) = (self, Access::read(rows, &self.0)?);
        Ok(rows.shared::<Computer>(&machine.row_key())?.is_some()
            && computer.listings_with(rows, Stated::by(import, listing.clone()))? != computer.listings)
    }
}

impl Stated<Listing> {
    /// Whether this listing names Entra's owner of the device in `row`, and comes from an import that ran after that
    /// device was enrolled. The row is part of the import `current`, and its own listing does not count.
    pub(crate) fn names_owner_of(
        &self,
        rows: &dyn Rows,
        row: &Listing,
        current: RequestId,
    ) -> Result<bool, StateError> {
        if self.fact.device != row.device || self.fact.tie != Link::Own || self.fact.users.is_empty() {
            return Ok(false);
        }
        for import in self.imports.iter().filter(|&&import| import != current || self.fact.users != row.users)
        {
            let log = rows.shared::<ImportLog>(import.0.as_bytes())?;
            if log.is_some_and(|log| log.undone_at.is_none() && row.seen_at < Some(log.began_at)) {
                return Ok(true);
            }
        }
        Ok(false)
    }
}

impl SourceLink {
    /// The facts in the row that must be committed. `target` is the computer whose users the row names.
    pub(super) fn new_facts(
        &self,
        rows: &dyn Rows,
        import: RequestId,
        target: Option<&MachineId>,
        row: &RowDetails,
    ) -> Result<Vec<DeviceFact>, StateError> {
        let Some(device) = self.source.guid() else { return Ok(Vec::new()) };
        let listed = |machine, tie| DeviceFact(machine, Listing::new(device, &row.users, row.seen_at, tie));
        let mut facts = Vec::new();
        if !self.lacks_machine() || !row.users.is_empty() {
            let tie = if self.label.serial.is_some() { Link::Serial } else { Link::Own };
            facts.extend(target.map(|target| listed(target.clone(), tie)));
            // Record the owner as Entra's own device list would, so that a later file from Intune alone does not bring
            // back the user who enrolled the device.
            let is_owner = row.overrules_enroller && tie == Link::Serial && self.key.is_none();
            facts.extend(target.filter(|_| is_owner).map(|target| listed(target.clone(), Link::Own)));
            let named = resolve(rows, &self.label.machine, &self.label.domain)?.id();
            facts.extend((Some(&named) != target).then(|| listed(named, Link::Namesake)));
        }
        let mut to_commit = Vec::new();
        for fact in facts {
            to_commit.extend(fact.is_news(rows, import)?.then_some(fact));
        }
        Ok(to_commit)
    }
}
