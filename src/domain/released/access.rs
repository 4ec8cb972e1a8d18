//! The released questions to the access of a machine. The decision answers them.

use crate::access::MachineAccess;
use crate::access::computer::Computer;
use crate::access::computer::facts::{ComputerFacts, KeyFacts, PersonFacts};
use crate::access::decision::decide_by;
use crate::access::people::UserNames;
use crate::access::records::assignments::Assignment;
use crate::access::records::usage::Usage;
use crate::keys::rotation::MachineKeyState;
use crate::state::growth::AddedRow as _;
use crate::state::{Rows, StateError};

impl MachineAccess {
    /// The assignments that give `key` to the person with these `names`.
    ///
    /// # Errors
    /// [`StateError`] if the storage fails.
    pub fn grants<'a, R: Rows>(
        &'a self,
        rows: &R,
        names: &UserNames,
        key: &'a MachineKeyState,
    ) -> Result<Vec<&'a Assignment>, StateError> {
        Ok(self.among(&self.facts(rows)?.grants(rows, names, key)?))
    }

    /// The assignments that give `known` to their users.
    ///
    /// # Errors
    /// [`StateError`] if the storage fails.
    pub fn holders_of_any<'a, R: Rows>(
        &'a self,
        rows: &R,
        known: &'a MachineKeyState,
    ) -> Result<Vec<&'a Assignment>, StateError> {
        Ok(self.among(&self.facts(rows)?.holders(rows, known)?))
    }

    /// The assignments that give `key` to their users, as far as this row alone can tell. The key must not be archived. From
    /// feature level 13 on, only [`MachineAccess::holders_of_any`] has the answer of a reveal.
    pub fn holders<'a>(&'a self, key: &'a MachineKeyState) -> impl Iterator<Item = &'a Assignment> {
        let computer = ComputerFacts::of_level_12(Computer::of_level_12(self.clone()));
        let key = KeyFacts::of_record(&key.key, &key.history);
        self.current().filter(move |assignment| {
            decide_by(assignment, &computer, &PersonFacts::default(), &key).gives_key()
        })
    }

    fn facts<R: Rows>(&self, rows: &R) -> Result<ComputerFacts, StateError> {
        ComputerFacts::of(
            rows,
            Computer::of(rows, self.clone(), Usage::read(rows, &self.machine.row_key())?)?,
        )
    }

    fn among(&self, selected: &[&Assignment]) -> Vec<&Assignment> {
        self.current().filter(|own| selected.contains(own)).collect()
    }
}
