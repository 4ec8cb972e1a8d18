//! The computers in the JSON output of our own commands.

use std::fmt;

use serde::de::{Error as _, SeqAccess, Visitor};
use serde::{Deserialize, Deserializer as _};
use serde_json::Value;
use serde_json::value::RawValue;
use strongroom_values::ids::MachineId;
use strongroom_values::typed::letters;

use super::{Fault, ListedComputer, Place, Row, TargetColumn};

/// The fields of our output that lead to computers. They stay text, because a parsed document takes many times its size.
#[derive(Deserialize)]
struct Document<'a> {
    #[serde(borrow)]
    machine: Option<&'a RawValue>,
    assignments: Option<&'a RawValue>,
    machines: Option<&'a RawValue>,
    devices: Option<&'a RawValue>,
    row: Option<&'a RawValue>,
    header: Option<&'a RawValue>,
    totals: Option<&'a RawValue>,
}

/// Passes each element of an array to a function, until that returns false.
struct EachElement<F>(F);

/// A name may begin with a bracket, too, but no quotation mark follows it.
pub(super) fn is_json(text: &str) -> bool {
    let rest = text.trim_start_matches(|letter: char| letter.is_whitespace() || "[{".contains(letter));
    text.trim_start().starts_with(['[', '{']) && rest.starts_with(['"', ']', '}'])
}

/// Passes each entry to `add`.
pub(super) fn read(
    text: &str,
    column: Option<TargetColumn>,
    add: &mut dyn FnMut(Row) -> Result<(), Fault>,
) -> Result<(), Fault> {
    let mut number = 0;
    let mut add_entry = |entry: &RawValue| {
        number += 1;
        add(row(Place::Entry(number), entry, column))
    };
    for document in serde_json::Deserializer::from_str(text).into_iter::<&RawValue>() {
        let document = document.map_err(|error| not_json(Place::Line(error.line() as u64)))?;
        match entries(document) {
            Some(list) if is_array(&list) => try_each(list, &mut add_entry)?,
            Some(entry) => add_entry(entry)?,
            None => {}
        }
    }
    Ok(())
}

/// The object in a document that names a computer, or the array of such objects. A report has a document for each row.
fn entries(document: &RawValue) -> Option<&RawValue> {
    let fields = (!is_array(&document)).then(|| serde_json::from_str::<Document<'_>>(document.get()).ok());
    // The lists of a single computer are its history, which includes the users who were removed.
    let Some(fields) = fields.flatten().filter(|fields| fields.machine.is_none()) else {
        return Some(document);
    };
    let list = [fields.assignments, fields.machines, fields.devices].into_iter().flatten().find(is_array);
    list.or(fields.row).or(fields.header.or(fields.totals).is_none().then_some(document))
}

fn is_array(value: &&RawValue) -> bool {
    value.get().starts_with('[')
}

fn try_each(array: &RawValue, mut add: impl FnMut(&RawValue) -> Result<(), Fault>) -> Result<(), Fault> {
    let mut fault = None;
    let read = array.deserialize_seq(EachElement(|entry| {
        fault = add(entry).err();
        fault.is_none()
    }));
    read.map_err(|_| fault.unwrap_or_else(|| not_json(Place::Entry(1))))
}

impl<'a, F: FnMut(&'a RawValue) -> bool> Visitor<'a> for EachElement<F> {
    type Value = ();

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("an array")
    }

    fn visit_seq<A: SeqAccess<'a>>(mut self, mut elements: A) -> Result<(), A::Error> {
        while let Some(element) = elements.next_element()? {
            if !self.0(element) {
                return Err(A::Error::custom("an element was refused"));
            }
        }
        Ok(())
    }
}

fn not_json(place: Place) -> Fault {
    place.fault("the list of computers is not valid JSON. Correct it there, or export the list again")
}

fn row(place: Place, entry: &RawValue, column: Option<TargetColumn>) -> Row {
    place.check_length(entry.get())?;
    let entry: Value = serde_json::from_str(entry.get()).map_err(|_| not_json(place))?;
    let fields = || entry.as_object().into_iter().flatten();
    let field = |wanted: &str| match fields().find(|(name, _)| letters(name) == wanted) {
        None | Some((_, Value::Null)) => Ok(None),
        Some((_, Value::String(text))) => Ok(Some(text.as_str())),
        Some((_, Value::Array(one))) if one.len() == 1 && one[0].is_string() => Ok(one[0].as_str()),
        Some(_) => Err(place.fault(format!("the field {wanted} must contain a single string"))),
    };
    let mut targets = column.map(TargetColumn::names).unwrap_or_default().iter();
    let target = targets.find_map(|name| field(name).transpose()).transpose()?;
    Ok(ListedComputer {
        serial: field("serial")?.and_then(MachineId::of_serial),
        target: target.unwrap_or_default().to_owned(),
        ..ListedComputer::new(place, field("machine")?.unwrap_or_default())?
    })
}
