//! The names by which a machine is found. The [census](super) keeps them folded, for all machines. It only
//! proposes candidates, so an outdated name shows nothing wrong.

use strongroom_values::ids::MachineId;

use super::needle::fold;
use crate::computers::Access;
use crate::reports::bundle::Bundle;
use crate::state::{Rows, StateError};

/// Most bytes of a machine's names, and of its users. The oldest ones beyond that match only if they are typed exactly.
const LINE_MAX_BYTES: usize = 1_024;

/// The id of a machine, its serial number, and its other names, the newest first.
pub(crate) fn searched_names(rows: &dyn Rows, id: &MachineId) -> Result<Vec<String>, StateError> {
    Ok(names(&Access::read(rows, id)?).map(str::to_owned).collect())
}

/// The folded names of a machine, and its folded users. Each has a space before and after it.
pub(crate) fn search_lines(bundle: &Bundle) -> [Vec<u8>; 2] {
    let access = &bundle.machine.access;
    let users = access.user_names();
    // A SID is found only if it is typed in full.
    let users = users.iter().rev().filter(|user| !user.is_sid()).map(|user| user.name());
    [line(names(access)), line(users)]
}

fn names(access: &Access) -> impl Iterator<Item = &str> {
    let ids = [&access.machine].into_iter().chain(&access.serial).map(MachineId::as_str);
    ids.chain(access.names.iter().rev().map(String::as_str))
}

fn line<'a>(names: impl IntoIterator<Item = &'a str>) -> Vec<u8> {
    let mut line = String::from(" ");
    for name in names.into_iter().map(fold) {
        let is_new = !name.is_empty() && line.split(' ').all(|known| known != name);
        if is_new && line.len() + name.len() < LINE_MAX_BYTES {
            line.extend([&name, " "]);
        }
    }
    line.into_bytes()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_device_cannot_fill_the_memory_with_names() {
        let names: Vec<String> = (0..64).map(|n| format!("{n}{}", "x".repeat(120))).collect();
        assert!(line(names.iter().map(String::as_str)).len() <= LINE_MAX_BYTES);
    }
}
