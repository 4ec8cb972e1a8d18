//! The computers in the JSON output of our own commands.

use std::slice;

use serde_json::Value;
use strongroom_domain::values::ids::MachineId;
use strongroom_domain::values::typed::letters;

use super::{Fault, ListedComputer, Place, Row, TargetColumn};

/// The fields in which our output lists computers.
const LISTS: [&str; 3] = ["assignments", "machines", "devices"];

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
    for document in serde_json::Deserializer::from_str(text).into_iter::<Value>() {
        let document = document.map_err(|error| {
            Place::Line(error.line() as u64)
                .fault("the list of computers is not valid JSON. Correct this line, or export the list again")
        })?;
        for entry in entries(&document) {
            number += 1;
            add(row(Place::Entry(number), entry, column))?;
        }
    }
    Ok(())
}

/// The objects in a document that each name a computer. A report has a document for each row.
fn entries(document: &Value) -> &[Value] {
    // The lists of a single computer are its history, which includes the users who were removed.
    if document.get("machine").is_some() {
        return slice::from_ref(document);
    }
    let lists = LISTS.into_iter().filter_map(|name| document.get(name));
    match (lists.chain([document]).find_map(Value::as_array), document.get("row")) {
        (Some(list), _) => list.as_slice(),
        (None, Some(row)) => slice::from_ref(row),
        (None, None) if document.get("header").is_some() || document.get("totals").is_some() => &[],
        (None, None) => slice::from_ref(document),
    }
}

fn row(place: Place, entry: &Value, column: Option<TargetColumn>) -> Row {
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
