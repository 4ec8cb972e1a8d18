//! Reads a list of computers, for `--from` on the command line and for a list that is pasted into the portal.
//!
//! A list is plain names, a table with a column of names, or our own JSON output. Of a table only the name, the domain, the serial
//! number and the [`TargetColumn`] are read, so the other cells may hold anything.

mod json;
mod table;
#[cfg(test)]
mod tests;

use std::collections::{BTreeMap, BTreeSet, HashMap};
use std::fmt;

use strongroom_domain::approvals::request::LISTED_MAX;
use strongroom_values::ids::{Invalid, MachineId, UserName};
use strongroom_values::typed::lower;

pub use self::table::{NAME_COLUMNS, SERIAL_COLUMNS};

/// Longest row of a table or entry of JSON, in MiB: room for the names of a whole list on one line. Only one row is taken apart
/// at a time, so this limit bounds the memory.
const ROW_MAX_MIB: usize = 2;

/// What a list is for.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Purpose {
    /// Asking for keys. That is urgent, and a second person checks the result, so a row without a usable name is skipped.
    Reveal,
    /// Changing the computers. A list with a wrong row changes none of them.
    Change(Option<TargetColumn>),
}

/// What a row names beside its computer.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum TargetColumn {
    /// Must be there.
    User,
    /// May be missing or empty.
    Device,
}

/// The rows of a list, each once.
#[derive(Debug)]
pub struct ComputerList {
    /// The rows, in their order.
    pub computers: Vec<ListedComputer>,
    /// The rows that [`Purpose::Reveal`] has skipped.
    pub skipped: Vec<Fault>,
}

/// One row of a list.
#[derive(Debug)]
pub struct ListedComputer {
    /// Where the list has it.
    pub place: Place,
    /// The computer.
    pub name: MachineId,
    /// Its serial number, if the list has one.
    pub serial: Option<MachineId>,
    /// The value of the [`TargetColumn`]; empty if there is none.
    pub target: String,
}

/// Where a list names a computer, counted from 1.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Place {
    /// In a table.
    Line(u64),
    /// In a list of JSON.
    Entry(u64),
}

/// What is wrong with a row. It never repeats a cell, which may hold a key.
#[derive(Debug, thiserror::Error)]
#[error("{place}: {why}")]
pub struct Fault {
    /// Where the list has it.
    pub place: Place,
    why: String,
}

type Row = Result<ListedComputer, Fault>;

impl ComputerList {
    /// Reads `text`.
    ///
    /// # Errors
    /// The first wrong row of a list for changes, or the row at which a list becomes too long.
    pub fn read(text: &str, purpose: Purpose) -> Result<Self, Fault> {
        let (mut list, mut seen) = (Self { computers: Vec::new(), skipped: Vec::new() }, BTreeSet::new());
        let mut add = |row: Row| {
            let place = row.as_ref().map_or_else(|fault| fault.place, |own| own.place);
            match row.and_then(|own| own.with_checked_target(purpose)) {
                Ok(own) if !seen.insert((own.name.clone(), own.serial.clone(), lower(&own.target))) => {}
                Ok(own) => list.computers.push(own),
                Err(fault) if purpose == Purpose::Reveal => list.skipped.push(fault),
                Err(fault) => return Err(fault),
            }
            if (list.computers.len() + list.skipped.len()) as u64 > LISTED_MAX {
                return Err(place.fault(format!(
                    "a list can have at most {LISTED_MAX} computers. Split it into smaller lists"
                )));
            }
            Ok(())
        };
        if json::is_json(text) {
            json::read(text, purpose.column(), &mut add)?;
        } else {
            table::read(text, purpose, &mut add)?;
        }
        Ok(list)
    }

    /// The names, sorted, for a request that has them all. If rows with several serial numbers have one name, each is called by
    /// its serial number.
    pub fn names(&self) -> Vec<String> {
        let mut serials = BTreeMap::<&MachineId, Vec<&MachineId>>::new();
        for own in &self.computers {
            serials.entry(&own.name).or_default().extend(&own.serial);
        }
        let names = serials.into_iter().flat_map(|(name, own)| if own.len() > 1 { own } else { vec![name] });
        names.map(MachineId::to_string).collect()
    }

    /// The serial numbers by the names in their rows.
    pub fn serials(&self) -> HashMap<String, String> {
        let pair = |own: &ListedComputer| Some((own.name.to_string(), own.serial.as_ref()?.to_string()));
        self.computers.iter().filter_map(pair).collect()
    }
}

impl Purpose {
    fn column(self) -> Option<TargetColumn> {
        if let Self::Change(column) = self { column } else { None }
    }
}

impl TargetColumn {
    /// The names of the column without case and punctuation, the best first.
    #[rustfmt::skip]
    fn names(self) -> &'static [&'static str] {
        match self {
            Self::User => &[
                "user", "userprincipalname", "upn", "primaryuserupn", "username", "owner", "primaryuser", "assigneduser",
                "assignedto", "account", "users",
            ],
            Self::Device => &["device", "deviceid", "id"],
        }
    }
}

impl ListedComputer {
    fn new(place: Place, name: &str) -> Row {
        let why = match MachineId::called(name) {
            Ok(name) => return Ok(Self { place, name, serial: None, target: String::new() }),
            Err(_) if name.is_empty() => "the computer name is missing".to_owned(),
            Err(Invalid { expected, .. }) if expected.ends_with('.') => expected,
            Err(Invalid { expected, .. }) => {
                format!("the computer name is not valid (expected {expected})")
            }
        };
        Err(place.fault(why))
    }

    fn with_checked_target(mut self, purpose: Purpose) -> Row {
        if purpose.column() == Some(TargetColumn::User) {
            self.target = user(&self.target).map_err(|why| self.place.fault(why))?.into();
        }
        Ok(self)
    }
}

/// A name without a domain is refused, because nobody would check the guess for each row. An import would take it for a local user.
fn user(cell: &str) -> Result<UserName, String> {
    if cell.is_empty() {
        return Err(
            "the user is missing. Add a user to each row, or use --user to set one for all computers"
                .to_owned(),
        );
    }
    if cell.contains([';', '\n', '\r']) || cell.matches('@').count() > 1 {
        return Err(
            "the row has more than one user. Use a separate row for each user of the computer".to_owned()
        );
    }
    cell.parse().map_err(|why: Invalid| why.to_string())
}

impl Place {
    fn fault(self, why: impl Into<String>) -> Fault {
        Fault { place: self, why: why.into() }
    }

    fn check_length(self, row: &str) -> Result<(), Fault> {
        if row.len() <= ROW_MAX_MIB << 20 {
            return Ok(());
        }
        Err(self
            .fault(format!("the row is longer than {ROW_MAX_MIB} MiB. Put one computer name on each line")))
    }
}

impl fmt::Display for Place {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Line(number) => write!(f, "line {number}"),
            Self::Entry(number) => write!(f, "entry {number}"),
        }
    }
}
