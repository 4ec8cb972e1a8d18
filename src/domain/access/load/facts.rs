//! Reads the [facts](crate::access::computer::facts) that the decision needs, and asks it.

use strongroom_values::ids::Timestamp;

use crate::access::computer::Computer;
use crate::access::computer::facts::{ComputerFacts, DatedKey, KeyFacts, PersonFacts};
use crate::access::decision::cause::Cause;
use crate::access::decision::{self, imports};
use crate::access::people::UserNames;
use crate::access::people::leavers::Disabled;
use crate::access::records::assignments::{AssignedBy, Assignment};
use crate::access::records::key_past::KeyPast;
use crate::access::records::lookup::made_at;
use crate::access::records::releases::{NameDigest, recorded_since, released_at};
use crate::access::records::undos::{has_any_lost_undo, lost_undo, undone_among};
use crate::access::records::witnesses::imports_supporting_id;
use crate::keys::rotation::{MachineKeyState, is_archived, recent_keys_of};
use crate::keys::sources::KeySources;
use crate::keys::{self, KeyHistory, KeyRecord};
use crate::machines::MachineRecord;
use crate::state::{Rows, StateError};

impl ComputerFacts {
    /// The facts about `machine` at the time `at`.
    ///
    /// # Errors
    /// [`StateError`] if the storage fails; the same holds for all functions below.
    pub fn read(rows: &dyn Rows, machine: &MachineRecord, at: Timestamp) -> Result<Self, StateError> {
        Self::of(rows, Computer::read(rows, machine, at)?)
    }

    /// The facts of a computer that has been read already.
    pub fn of(rows: &dyn Rows, computer: Computer) -> Result<Self, StateError> {
        let mut facts = Self::bare(computer);
        let computer = &facts.computer;
        let imported = Vec::from_iter(computer.current().filter(|assignment| assignment.source.is_import()));
        if !imported.is_empty() && (computer.assignments.len() > 1 || !computer.usage.lost_users.is_empty()) {
            for MachineKeyState { key, .. } in recent_keys_of(rows, &computer.machine)? {
                let source_date = keys::lookup::origin(rows, key.id)?.map(|origin| origin.made_at);
                facts.keys.push(DatedKey { record: key, source_date });
            }
            for assignment in computer.credible_assignments() {
                if let Some((end, _)) = assignment.end
                    && NameDigest::of(&assignment.user).freed_after(rows, end)?.is_some()
                {
                    facts.of_former_name_holders.push(assignment.clone());
                }
            }
            facts.releases_recorded_since = recorded_since(rows)?;
        }
        if has_any_lost_undo(rows)? {
            facts.is_mixed_by_lost_undo = computer.doubt_from_lost_undo(rows)?.is_some();
            for assignment in imported {
                let end = computer.end_by_lost_undo(rows, assignment)?;
                facts.ended_by_lost_undo.extend(end.map(|at| (assignment.clone(), at)));
            }
        }
        Ok(facts)
    }

    /// Why the person with these `names` does or does not get `key`.
    pub fn cause(
        &self,
        rows: &dyn Rows,
        names: &UserNames,
        key: &MachineKeyState,
    ) -> Result<Cause, StateError> {
        let assignments = Vec::from_iter(self.assignments_of(names));
        let person = PersonFacts::read(rows, self, names.clone(), &assignments)?;
        if assignments.is_empty() {
            return Ok(decision::decide_without_assignment(&person));
        }
        Ok(decision::decide(self, &person, &KeyFacts::read(rows, self, key)?))
    }

    /// The assignments that give `key` to the person with these `names`.
    pub fn grants(
        &self,
        rows: &dyn Rows,
        names: &UserNames,
        key: &MachineKeyState,
    ) -> Result<Vec<&Assignment>, StateError> {
        let mut assignments = Vec::from_iter(self.assignments_of(names));
        let person = PersonFacts::read(rows, self, names.clone(), &assignments)?;
        let key = KeyFacts::read(rows, self, key)?;
        assignments.retain(|assignment| decision::decide_by(assignment, self, &person, &key).gives_key());
        Ok(assignments)
    }

    /// The assignments that give `key` to their users.
    pub fn holders(&self, rows: &dyn Rows, key: &MachineKeyState) -> Result<Vec<&Assignment>, StateError> {
        let (key, mut holders) = (KeyFacts::read(rows, self, key)?, Vec::new());
        for assignment in self.current() {
            // A device reports all names of its user. Only an importer's single name needs the person's other ones.
            let is_by_importer = assignment.source.is_import()
                || self.account_of(assignment).is_some_and(|account| account.is_from_importer);
            let names = is_by_importer.then(|| UserNames::in_force(rows, &assignment.user)).transpose()?;
            let names = names.filter(|names| names.have(assignment)).unwrap_or_default();
            let person = PersonFacts::read(rows, self, names, &[assignment])?;
            holders.extend(
                decision::decide_by(assignment, self, &person, &key).gives_key().then_some(assignment),
            );
        }
        Ok(holders)
    }
}

impl PersonFacts {
    /// The person with these `names`, who has these `assignments` on `computer`.
    fn read(
        rows: &dyn Rows,
        computer: &Computer,
        names: UserNames,
        assignments: &[&Assignment],
    ) -> Result<Self, StateError> {
        let assigned =
            assignments.iter().map(|assignment| &assignment.user).filter(|user| !names.contains(user));
        let all_names = Vec::from_iter(names.iter().chain(assigned));
        let is_disabled = Disabled::of_names(rows, all_names.iter().copied())?.is_some();
        let (mut disabled_sids, mut releases) = (Vec::new(), Vec::new());
        for sid in assignments.iter().filter_map(|assignment| computer.sid_of(assignment)) {
            if !all_names.contains(&sid) && Disabled::of_names(rows, [sid])?.is_some() {
                disabled_sids.push(sid.clone());
            }
        }
        if assignments.iter().any(|assignment| assignment.source.is_import()) {
            for name in all_names {
                releases.extend(released_at(rows, name)?.map(|at| (name.clone(), at)));
            }
        }
        Ok(Self { names, is_disabled, disabled_sids, releases })
    }
}

impl<'a> KeyFacts<'a> {
    /// The facts that the key's own two rows give.
    pub(crate) fn of_record(record: &'a KeyRecord, history: &'a KeyHistory) -> Self {
        Self {
            record,
            history,
            source_date: None,
            made_at: record.escrowed_at,
            is_archived: false,
            past: KeyPast::default(),
            sources: KeySources::none(record.id),
            reinstalled_at: None,
            undone_imports: Default::default(),
            has_lost_undo: false,
            is_placed_by_undone_imports: false,
        }
    }

    fn read(rows: &dyn Rows, computer: &Computer, known: &'a MachineKeyState) -> Result<Self, StateError> {
        let key = &known.key;
        let source_date = keys::lookup::origin(rows, key.id)?.map(|origin| origin.made_at);
        Ok(Self {
            source_date,
            made_at: source_date.unwrap_or(key.escrowed_at).min(key.escrowed_at),
            is_archived: is_archived(rows, key)?,
            reinstalled_at: computer.reinstalled_at(rows, key)?,
            ..Self::of_record(key, &known.history).with_imports(rows, computer, KeyPast::of(rows, key.id)?)?
        })
    }

    /// Adds what the imports say about the key, whose past is `past`.
    fn with_imports(
        mut self,
        rows: &dyn Rows,
        computer: &Computer,
        past: KeyPast,
    ) -> Result<Self, StateError> {
        let (key, usage) = (self.record, &computer.usage);
        self.sources = KeySources::read(rows, key.id)?;
        let of_listings = usage.listings.iter().flat_map(|listing| &listing.imports);
        self.undone_imports =
            undone_among(rows, of_listings.chain(past.devices.iter().flat_map(|device| &device.imports)))?;
        if has_any_lost_undo(rows)? {
            for import in
                self.sources.claims.iter().filter_map(|claim| claim.import).chain(usage.supporting_imports())
            {
                self.has_lost_undo |= lost_undo(rows, import)?.is_some();
            }
            self.is_placed_by_undone_imports =
                computer.imports_supporting_key(rows, key)?.await_undo(rows)?;
            // The key may also have come by a source's ID, which only undone imports had given to the computer.
            if let Some(joined) =
                past.joined.as_ref().filter(|_| computer.rests_on_imports(key) && !self.sources.is_vouched())
            {
                self.is_placed_by_undone_imports |=
                    imports_supporting_id(usage, &joined.source).await_undo(rows)?;
            }
        }
        Ok(Self { past, ..self })
    }
}

impl Computer {
    /// Whether Entra's devices or a lost undo would keep `key` from the user of `assignment`, if the key had this `past`. An import asks
    /// this before it stores a fact.
    pub(crate) fn is_of_other_device(
        &self,
        rows: &dyn Rows,
        assignment: &Assignment,
        (key, past): (&KeyRecord, &KeyPast),
    ) -> Result<bool, StateError> {
        let history = KeyHistory::none(key.id);
        let key = KeyFacts::of_record(key, &history).with_imports(rows, self, past.clone())?;
        Ok(key.is_placed_by_undone_imports || imports::is_of_other_entra_device(self, assignment, &key))
    }

    /// If a reinstalled system has sent `key`, when its first key was made.
    fn reinstalled_at(&self, rows: &dyn Rows, key: &KeyRecord) -> Result<Option<Timestamp>, StateError> {
        let later = self.senders(key.id).find(|sender| sender.began_at.is_some());
        let Some(first) = later.and_then(|later| self.device(later.device?)?.proved.first()) else {
            return Ok(None);
        };
        keys::lookup::key(rows, *first)?.map(|first| made_at(rows, &first)).transpose()
    }

    /// The time of a lost undo that will end the imported `assignment` once it is repeated. A salvage cannot find every such end, because
    /// an undo leaves no trace of an earlier owner's return. So this tries the undos on a copy.
    fn end_by_lost_undo(
        &self,
        rows: &dyn Rows,
        assignment: &Assignment,
    ) -> Result<Option<Timestamp>, StateError> {
        let mut undone = Vec::new();
        let stated =
            self.imports.iter().filter(|row| row.users.contains(&assignment.user)).map(|row| row.import);
        let last = if let AssignedBy::Import { run, .. } = assignment.source { Some(run) } else { None };
        for import in stated.chain(last) {
            undone.extend(lost_undo(rows, import)?.map(|at| (import, at)));
        }
        Ok(undone.last().map(|(_, at)| *at).filter(|_| {
            let mut copy = self.clone();
            undone.iter().for_each(|(import, at)| copy.undo_import(*import, *at));
            !copy.current().any(|other| other.user == assignment.user && other.source.is_import())
        }))
    }
}
