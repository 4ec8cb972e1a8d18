//! The fields in which other systems say that a key was seen or is wrong, or that a machine has left.

use strongroom_values::times::DateOrder;
use strongroom_values::typed::letters;

use super::SourceNotes;

/// Our own names of such columns.
pub(super) const OWN_NAMES: [&str; 4] = ["account_enabled", "disclosed", "invalid", "retired"];

/// What a field says if its value is yes.
#[derive(Clone, Copy, PartialEq)]
enum Meaning {
    Disclosed,
    Invalid,
    Valid,
    Retired,
    InUse,
    /// The value is a word for the state of the machine or the key.
    Status,
    /// The value has the flags of an account in Active Directory.
    AccountControl,
}

/// The names of the fields, without case and punctuation.
#[rustfmt::skip]
const FIELDS: [(Meaning, &[&str]); 7] = [
    (Meaning::Disclosed, &[
        "disclosed", "isdisclosed", "wasdisclosed", "keydisclosed", "recoverykeydisclosed", "disclosedat",
        "rotationrequired", "revealed", "keyviewed",
    ]),
    (Meaning::Invalid, &["invalid", "isinvalid", "keyinvalid"]),
    (Meaning::Valid, &[
        "valid", "isvalid", "keyvalid", "validity", "decryptable", "individualrecoverykeyvaliditystatus",
        "individualkeyvalidation", "individualrecoverykeyvalidation", "personalrecoverykeyvalidation",
        "filevault2individualkeyvalidation", "filevault2personalkeyvalidation",
    ]),
    (Meaning::Retired, &[
        "retired", "isretired", "deleted", "isdeleted", "deletedat", "deleteddatetime", "disabled", "isdisabled",
        "accountdisabled", "decommissioned", "decommissioned0",
    ]),
    (Meaning::InUse, &["enabled", "isenabled", "accountenabled"]),
    (Meaning::Status, &["status", "assetstatus", "devicestatus", "installstatus", "lifecyclestatus", "statuslabel"]),
    (Meaning::AccountControl, &["useraccountcontrol", "useraccountcontrol0"]),
];

/// Spreadsheets write these in their own language, and Access writes -1.
const YES: [&str; 12] =
    ["1", "true", "t", "yes", "y", "x", "wahr", "ja", "vrai", "oui", "verdadero", "valid"];
const NO: [&str; 12] =
    ["0", "false", "f", "no", "n", "never", "falsch", "nein", "faux", "non", "falso", "invalid"];
/// Beginnings of the status of a machine that has left. `Disabled` is missing: it is mostly said of BitLocker.
const RETIRED: [&str; 8] =
    ["retired", "decommissioned", "disposed", "scrapped", "archived", "deleted", "sold", "recycled"];
const IN_USE: [&str; 5] = ["active", "inuse", "deployed", "readytodeploydeployed", "installed"];
/// The flag of a disabled account in `userAccountControl`.
const ACCOUNT_DISABLED: u32 = 2;

fn meaning(name: &str) -> Option<Meaning> {
    FIELDS.iter().find(|(_, names)| names.contains(&name)).map(|(meaning, _)| *meaning)
}

/// Whether a field of this name, without case and punctuation, holds a note.
pub(super) fn is_note(name: &str) -> bool {
    meaning(name).is_some()
}

/// Whether a field of this name can retire a machine.
pub(super) fn can_retire(name: &str) -> bool {
    matches!(
        meaning(name),
        Some(Meaning::Retired | Meaning::InUse | Meaning::Status | Meaning::AccountControl)
    )
}

/// Our name for a field that is about the computer's account in a directory's export, but may be about BitLocker in a ledger.
pub(super) fn own_name_of_switch(name: &str) -> Option<&'static str> {
    match name {
        "enabled" | "isenabled" => Some("account_enabled"),
        "disabled" | "isdisabled" => Some("retired"),
        _ => None,
    }
}

impl SourceNotes {
    /// Adds what a field says. `name` is without case and punctuation.
    pub(super) fn add(&mut self, name: &str, value: &str) {
        let Some(meaning) = meaning(name) else { return };
        let word = letters(value);
        if word.is_empty() {
            return;
        }
        let is_among = |words: &[&str]| words.contains(&word.as_str());
        // The time of a deletion says yes as well.
        let is_yes = is_among(&YES) || DateOrder::default().read(value).is_some();
        let flag = if is_among(&NO) { Some(false) } else { is_yes.then_some(true) };
        let mut is_retired = None;
        match meaning {
            // An unknown word counts as yes: a needless rotation does less harm than a missing one.
            Meaning::Disclosed => self.is_disclosed |= flag != Some(false),
            Meaning::Invalid => self.is_invalid |= flag == Some(true) || word == "invalid",
            Meaning::Valid => self.is_invalid |= flag == Some(false),
            Meaning::Retired => is_retired = flag.or_else(|| retired_by_status(&word)),
            Meaning::InUse => is_retired = flag.map(|is_in_use| !is_in_use),
            Meaning::Status => {
                self.is_disclosed |= word == "disclosed";
                self.is_invalid |= word == "invalid";
                is_retired = retired_by_status(&word);
            }
            Meaning::AccountControl => {
                is_retired = word.parse().ok().map(|flags: u32| flags & ACCOUNT_DISABLED != 0);
            }
        }
        // A computer that is disabled but not deleted is retired.
        self.is_retired = self.is_retired.max(is_retired);
    }
}

fn retired_by_status(word: &str) -> Option<bool> {
    if RETIRED.iter().any(|known| word.starts_with(known)) {
        return Some(true);
    }
    IN_USE.contains(&word).then_some(false)
}
