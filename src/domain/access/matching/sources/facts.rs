//! Turns an imported row into [facts about its Entra device](crate::access::records::listings). Facts that would change
//! nothing are left out, so that a repeated import does not keep writing them.

use strongroom_values::ids::{MachineId, RequestId, Timestamp};

use super::{RowDetails, SourceLink};
use crate::access::computer::Computer;
use crate::access::names::resolve;
use crate::access::records::key_past::KeyPast;
use crate::access::records::listings::{DeviceFact, Listing, Stated, Tie};
use crate::access::records::usage::Usage;
use crate::access::records::witnesses::imports_supporting_id;
use crate::keys::KeyRecord;
use crate::keys::sources::ImportLog;
use crate::machines::MachineRecord;
use crate::state::keyed::KeyedRow as _;
use crate::state::{Rows, RowsExt as _, StateError};

/// Most facts of one row: one about its key or its owner, one about its computer, and one about another computer that
/// has its name.
pub(crate) const FACTS_PER_ROW_MAX: usize = 3;

impl DeviceFact {
    /// Whether the fact's computer or key exists, and the stored facts would change if `import` stated this one.
    pub(crate) fn is_news(&self, rows: &dyn Rows, import: RequestId) -> Result<bool, StateError> {
        Ok(match self {
            Self::Listed(machine, listing) => {
                let Some(machine) = rows.shared::<MachineRecord>(&machine.row_key())? else {
                    return Ok(false);
                };
                let computer = Computer::read(rows, &machine, Timestamp(0))?;
                computer.listings_with(rows, Stated::by(import, listing.clone()))? != computer.usage.listings
            }
            Self::Key(id, device) => {
                let past = KeyPast::of(rows, *id)?;
                past.devices_with(rows, Stated::by(import, *device))? != past.devices
                    && rows.shared::<KeyRecord>(id.0.as_bytes())?.is_some()
            }
        })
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
        if self.fact.device != row.device || self.fact.tie != Tie::Own || self.fact.users.is_empty() {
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
        let listed =
            |machine, tie| DeviceFact::Listed(machine, Listing::new(device, &row.users, row.seen_at, tie));
        let mut facts = Vec::new();
        if !self.lacks_machine() || !row.users.is_empty() {
            let tie = if self.label.serial.is_some() { Tie::Serial } else { Tie::Own };
            facts.extend(target.map(|target| listed(target.clone(), tie)));
            // Record the owner as Entra's own device list would, so that a later file from Intune alone does not bring
            // back the user who enrolled the device.
            let is_owner = row.overrules_enroller && tie == Tie::Serial && self.key.is_none();
            facts.extend(target.filter(|_| is_owner).map(|target| listed(target.clone(), Tie::Own)));
            let named = resolve(rows, &self.label.machine, &self.label.domain)?.id();
            facts.extend((Some(&named) != target).then(|| listed(named, Tie::Namesake)));
        }
        // The key comes last. If its device were not listed yet, the fact would count as taking the key from its user.
        facts.extend(self.key.map(|key| DeviceFact::Key(key, device)));
        let by_id = target.filter(|_| self.lacks_machine() && !row.users.is_empty());
        let is_new_use = by_id.map_or(Ok(false), |target| self.is_new_use(rows, import, target))?;
        let mut to_commit = Vec::new();
        for fact in facts {
            to_commit.extend((is_new_use || fact.is_news(rows, import)?).then_some(fact));
        }
        Ok(to_commit)
    }

    /// Whether it must be recorded that `import` has matched a row to `machine` by the source ID alone. If the imports
    /// that gave the computer this ID are undone later, such a use puts the record in doubt.
    pub(super) fn is_new_use(
        &self,
        rows: &dyn Rows,
        import: RequestId,
        machine: &MachineId,
    ) -> Result<bool, StateError> {
        let Some(usage) = Usage::shared(rows, &machine.row_key())? else { return Ok(false) };
        Ok(match usage.renames.guess_of_label(&self.source) {
            Some(guess) => guess.said_by.may_lack(import) && guess.used_by.may_lack(import),
            None => {
                imports_supporting_id(&usage, &self.source).may_lack(import)
                    && self.holder_of_id(rows)?.is_some()
            }
        })
    }
}
