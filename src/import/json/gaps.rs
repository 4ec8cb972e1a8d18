//! The signs that an export is not whole: a reply that is an error, a list that is shorter than it says, and a machine
//! whose key the source holds but the file lacks.

use std::collections::{BTreeMap, HashSet};

use strongroom_values::ids::Invalid;

use super::machines::REFERENCES_MAX;
use super::value::JsonValue;
use super::vendors::{Vendor, VendorRecord};
use crate::ImportRow;
use crate::cells::is_placeholder;

/// Longest code of an error that is repeated, in bytes.
const CODE_MAX_BYTES: usize = 40;

/// What the records of a file say about the rest of it.
#[derive(Default)]
pub(super) struct Gaps {
    /// By the name of the shape of their records.
    lists: BTreeMap<&'static str, PagedList>,
    /// The shape of the last record.
    shape: Option<&'static str>,
    /// The machines for which the source holds a key, with their lines.
    promised: BTreeMap<String, u64>,
    /// The machines that the file has a key record for.
    delivered: HashSet<String>,
}

#[derive(Default)]
struct PagedList {
    /// A page that is in the file twice must not stand in for a missing one.
    ids: HashSet<String>,
    without_id: u64,
    /// The highest `totalCount`, and its line.
    total: (u64, u64),
}

impl Gaps {
    /// Notes a record, which may be one of a vendor.
    pub(super) fn note(&mut self, line: u64, record: Option<&VendorRecord>) {
        let shape = record.map_or("", |record| record.shape.name);
        self.shape = Some(shape);
        let list = self.lists.entry(shape).or_default();
        match record.filter(|record| record.shape.vendor == Vendor::Jamf) {
            Some(record) if list.ids.len() < REFERENCES_MAX => {
                list.ids.insert(record.reference.clone());
            }
            _ => list.without_id += 1,
        }
        let Some(record) = record.filter(|record| !record.reference.is_empty()) else { return };
        if record.shape.is_key() && self.delivered.len() < REFERENCES_MAX {
            self.delivered.insert(record.reference.clone());
        } else if !record.shape.is_key() && record.should_have_key && self.promised.len() < REFERENCES_MAX {
            self.promised.insert(record.reference.clone(), line);
        }
    }

    /// Notes that a page has ended which gives its list `total` records.
    pub(super) fn end_page(&mut self, total: u64, line: u64) {
        // An empty page does not show its sort of records. It ends the list before it.
        let shape = self.shape.unwrap_or_default();
        let list = self.lists.entry(shape).or_default();
        list.total = list.total.max((total, line));
    }

    /// The next gap, once every record is read.
    pub(super) fn next_gap(&mut self) -> Option<ImportRow> {
        while let Some((_, list)) = self.lists.pop_first() {
            let (found, (total, line)) = (list.ids.len() as u64 + list.without_id, list.total);
            if found < total {
                let expected = format!(
                    "The export is incomplete: the source counts {total} records, but the file has {found}. \
                     Export all pages of the result."
                );
                return Some(ImportRow::rejected(line, Invalid::new("json", expected)));
            }
        }
        // A file without any key is an inventory.
        while !self.delivered.is_empty()
            && let Some((reference, line)) = self.promised.pop_first()
        {
            if !self.delivered.contains(&reference) {
                let expected = "The export is incomplete: the source has a key for this computer, but the \
                    file does not. Export this computer's key again.";
                return Some(ImportRow::rejected(line, Invalid::new("secret", expected)));
            }
        }
        None
    }
}

/// The fault of a record that is the error reply of a server, or contains one. Beside a key, a field `error` may be about
/// anything.
pub(super) fn error_reply(value: &JsonValue) -> Option<Invalid> {
    let says_something = |text: &str| !is_placeholder(text) && !["false", "0"].contains(&text);
    let is_set = |name: &&str| value.member(name).is_some_and(|member| member.any_text(&says_something));
    let inner = value.find(&|name| name.eq_ignore_ascii_case("error")).map(|error| error.text("code"));
    let code = inner.filter(|code| says_something(code));
    if code.is_none()
        && (!["error", "errors", "httpStatus"].iter().any(is_set) || value.has_recovery_key_beside(""))
    {
        return None;
    }
    let is_word = |code: &&str| {
        code.len() <= CODE_MAX_BYTES && code.bytes().all(|byte| byte.is_ascii_alphabetic() || byte == b'_')
    };
    let code = code.filter(is_word).map(|code| format!(" ({code})")).unwrap_or_default();
    let expected = format!(
        "The export is incomplete: this record is an error{code} from the source's API. Repeat the request \
         that failed, and import its result."
    );
    Some(Invalid::new("json", expected))
}
