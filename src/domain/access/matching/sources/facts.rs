//! TODO

use super::{RowDetails, SourceLink};
use crate::access::computer::Computer;
use crate::access::names::resolve;
use crate::access::records::key_past::KeyPast;
use crate::access::records::listings::{DeviceFact, Listing, Stated, Tie};
use crate::access::records::usage::Usage;
use crate::access::records::witnesses::imports_supporting_id;
use crate::keys::sources::ImportLog;
use crate::state::growth::AddedRow as _;
use crate::state::{Rows, StateError};
use crate::values::ids::{MachineId, RequestId, Timestamp};
use crate::{keys, machines};

/// Most facts of one row: about its key or its owner, its machine, and the machine that has its name.
pub(crate) const FACTS_PER_ROW_MAX: usize = 3;

impl DeviceFact {
    /// Whether the cluster has its machine or key, and would store more if `import` stated it.
    pub(crate) fn is_news<R: Rows>(&self, rows: &R, import: RequestId) -> Result<bool, StateError> {
        Ok(match self {
            Self::Listed(machine, listing) => {
                let Some(machine) = machines::lookup::machine(rows, machine)? else { return Ok(false) };
                let computer = Computer::read(rows, &machine, Timestamp(0))?;
                computer.listings_with(rows, Stated::by(import, listing.clone()))? != computer.usage.listings
            }
            Self::Key(id, device) => {
                let past = KeyPast::of(rows, *id)?;
                past.devices_with(rows, Stated::by(import, *device))? != past.devices
                    && keys::lookup::key(rows, *id)?.is_some()
            }
        })
    }
}

impl Stated<Listing> {
    /// Whether it names Entra's owner of the device in `row`, by an import that has run since that device was enrolled.
    /// The row is part of the import `current`, and its own listing does not count.
    pub(crate) fn names_owner_of<R: Rows>(
        &self,
        rows: &R,
        row: &Listing,
        current: RequestId,
    ) -> Result<bool, StateError> {
        if self.fact.device != row.device || self.fact.tie != Tie::Own || self.fact.users.is_empty() {
            return Ok(false);
        }
        for import in self.imports.iter().filter(|&&import| import != current || self.fact.users != row.users)
        {
            let log = rows.row::<ImportLog>(&import.row_key())?;
            if log.is_some_and(|log| log.undone_at.is_none() && row.seen_at < Some(log.began_at)) {
                return Ok(true);
            }
        }
        Ok(false)
    }
}

impl SourceLink {
    /// What the cluster learns from the row. `target` is the machine whose users it names.
    pub(super) fn new_facts<R: Rows>(
        &self,
        rows: &R,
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
            // This is how Entra's own list states an owner, so a later file of Intune alone does not bring the enroller back.
            let is_owner = row.overrules_enroller && tie == Tie::Serial && self.key.is_none();
            facts.extend(target.filter(|_| is_owner).map(|target| listed(target.clone(), Tie::Own)));
            let named = resolve(rows, &self.label.machine, &self.label.domain)?.id();
            facts.extend((Some(&named) != target).then(|| listed(named, Tie::Namesake)));
        }
        // Last, because the key of a device that is not listed yet would count as taken from its user.
        facts.extend(self.key.map(|key| DeviceFact::Key(key, device)));
        let by_id = target.filter(|_| self.lacks_machine() && !row.users.is_empty());
        let is_new_use = by_id.map_or(Ok(false), |target| self.is_new_use(rows, import, target))?;
        let mut news = Vec::new();
        for fact in facts {
            news.extend((is_new_use || fact.is_news(rows, import)?).then_some(fact));
        }
        Ok(news)
    }

    /// Whether a guess must learn that this row has come to `machine` by the id alone.
    pub(super) fn is_new_use<R: Rows>(
        &self,
        rows: &R,
        import: RequestId,
        machine: &MachineId,
    ) -> Result<bool, StateError> {
        let Some(usage) = Usage::read(rows, &machine.row_key())? else { return Ok(false) };
        Ok(match usage.renames.guess_of_label(&self.source) {
            Some(guess) => guess.said_by.may_lack(import) && guess.used_by.may_lack(import),
            None => {
                imports_supporting_id(&usage, &self.source).may_lack(import) && self.meant(rows)?.is_some()
            }
        })
    }
}
