//! BitLocker keys and machines from Active Directory: the `msFVE-RecoveryInformation` and `computer` objects
//! of an LDIF export (RFC 2849).
//!
//! The file is read here because no LDIF crate is maintained, and none bounds and wipes what it reads. The
//! needed part of the format is small: folded lines, comments, base64, and empty lines between objects. An
//! object that describes a change is refused, except for `changetype: add`, which `ldifde` writes. So is a
//! value given by a URL.
//!
//! | attribute | becomes |
//! |---|---|
//! | `dn` | the machine and its domain, from the name of the computer above the object; the time and the id of the key, from the name of the object |
//! | `msFVE-RecoveryGuid` | the key id: 16 bytes, with the first three parts in little-endian order |
//! | `msFVE-RecoveryPassword` | the secret, of kind `bitlocker-password` |
//! | `msFVE-KeyPackage` | the package |
//! | `msFVE-VolumeGuid` | the volume; without it, [`UNKNOWN_VOLUME`](super::UNKNOWN_VOLUME) |
//!
//! A computer gets the name that its keys have:
//!
//! | attribute | becomes |
//! |---|---|
//! | `dn` | the machine, from the common name; its domain, from the `DC` parts |
//! | `dNSHostName` | the name |
//! | `operatingSystem`, `operatingSystemVersion` | the operating system |
//! | `isDeleted`, `userAccountControl` | whether the machine is retired |
//!
//! Service accounts, which are computers to the directory, are skipped. An export of chosen attributes may
//! lack `objectClass`; then the attributes and the name decide what an object is. Other objects are skipped.
//! Other attributes are skipped and named. The names are from the schema of Active Directory, which Microsoft publishes as
//! MS-ADA2 (attributes) and MS-ADSC (classes).

#[cfg(test)]
mod tests;

use std::collections::BTreeMap;
use std::io::Read;

use strongroom_values::deposit::Label;
use strongroom_values::ids::{Invalid, KeyId};
use strongroom_values::secret::Secret;
use strongroom_values::secrets::SecretKind;
use strongroom_values::times::DateOrder;
use strongroom_values::typed::letters;
use uuid::Uuid;
use zeroize::Zeroizing;

use super::dn::{DirectoryName, RecoveryName};
use super::dropped::DroppedFields;
use super::fields::{KeyFields, MachineFields, Remarks};
use super::lines::{LINE_MAX_BYTES, LineReader};
use super::table::base64;
use super::{FormatRows, ImportDefaults, ImportError, ImportRecord, ImportRow, SourceNotes};

/// The class of recovery objects, in lower case like the other classes.
const RECOVERY_INFORMATION: &[u8] = b"msfve-recoveryinformation";
const COMPUTER: &[u8] = b"computer";
/// Classes of service accounts, which derive from that of computers.
const SERVICE_ACCOUNTS: [&[u8]; 2] = [b"msds-managedserviceaccount", b"msds-groupmanagedserviceaccount"];

const DN: &str = "dn";
/// The object that was above a deleted object.
const PARENT: &str = "lastKnownParent";
const PASSWORD: &str = "msFVE-RecoveryPassword";
const RECOVERY_GUID: &str = "msFVE-RecoveryGuid";
const VOLUME_GUID: &str = "msFVE-VolumeGuid";
const PACKAGE: &str = "msFVE-KeyPackage";
const HOST_NAME: &str = "dNSHostName";
const OS: &str = "operatingSystem";
const OS_VERSION: &str = "operatingSystemVersion";
const CREATED: &str = "whenCreated";
const IS_DELETED: &str = "isDeleted";
const ACCOUNT_CONTROL: &str = "userAccountControl";
/// The attributes that say what an object is. An error in one refuses the object.
const NEEDED: [&str; 3] = [DN, PASSWORD, RECOVERY_GUID];
/// The other attributes that are read.
const OPTIONAL: [&str; 9] =
    [PARENT, VOLUME_GUID, PACKAGE, HOST_NAME, OS, OS_VERSION, CREATED, IS_DELETED, ACCOUNT_CONTROL];
/// Attributes that repeat the name or are the directory's bookkeeping. Nobody misses them, so they are not named.
#[rustfmt::skip]
const BOOKKEEPING: [&str; 12] = [
    "changetype", "cn", "name", "distinguishedName", "instanceType", "objectCategory", "objectGUID", "uSNCreated",
    "uSNChanged", "whenChanged", "showInAdvancedViewOnly", "dSCorePropagationData",
];

/// The recovery keys and machines of an export.
pub struct LdifRows<R> {
    lines: LineReader<R>,
    defaults: ImportDefaults,
    /// The line that is parsed now.
    current: UnfoldedLine,
    /// The beginning of the next line, read to find the end of the current one.
    upcoming: UnfoldedLine,
    ended: bool,
    dropped: DroppedFields,
}

/// A line, joined from those that it was folded to.
struct UnfoldedLine {
    /// Where it begins; 0 if there is none.
    number: u64,
    bytes: Zeroizing<Vec<u8>>,
    /// The line is longer than [`LINE_MAX_BYTES`], and `bytes` is only its beginning.
    is_cut: bool,
}

/// What is needed of an object.
#[derive(Default)]
struct DirectoryObject {
    line: u64,
    has_class: bool,
    is_recovery_information: bool,
    is_computer: bool,
    is_service_account: bool,
    /// The values of [`NEEDED`] and [`OPTIONAL`].
    values: BTreeMap<&'static str, Secret>,
    /// The first error in the object.
    fault: Option<Invalid>,
    remarks: Remarks,
    dropped: DroppedFields,
}

impl<R: Read> LdifRows<R> {
    /// Reads nothing yet.
    pub fn new(source: R, defaults: ImportDefaults) -> Self {
        let [current, upcoming] = [UnfoldedLine::new(), UnfoldedLine::new()];
        Self {
            lines: LineReader::new(source),
            defaults,
            current,
            upcoming,
            ended: false,
            dropped: DroppedFields::default(),
        }
    }

    /// Makes the next line that is no comment the current one. Returns whether there is one. An empty line
    /// ends an object.
    fn advance(&mut self) -> Result<bool, ImportError> {
        loop {
            std::mem::swap(&mut self.current, &mut self.upcoming);
            self.upcoming.number = 0;
            while !self.ended && self.upcoming.number == 0 {
                match self.lines.next()? {
                    None => self.ended = true,
                    Some(line) => {
                        // An editor may have left spaces on an empty line.
                        let is_blank = line.bytes.trim_ascii().is_empty();
                        match line.bytes.split_first() {
                            Some((b' ', more)) if self.current.can_continue() && !is_blank => {
                                self.current.append(more, line.is_cut);
                            }
                            _ => {
                                self.upcoming.number = line.number;
                                self.upcoming.bytes.clear();
                                self.upcoming.is_cut = false;
                                let bytes = if is_blank { &[] } else { line.bytes };
                                self.upcoming.append(bytes, line.is_cut);
                            }
                        }
                    }
                }
            }
            if self.current.number == 0 {
                if self.ended && self.upcoming.number == 0 {
                    return Ok(false);
                }
            } else if !self.current.bytes.starts_with(b"#") {
                return Ok(true);
            }
        }
    }

    fn next_object(&mut self) -> Result<Option<DirectoryObject>, ImportError> {
        let mut object = DirectoryObject::default();
        while self.advance()? {
            if self.current.bytes.is_empty() {
                if object.line > 0 {
                    break;
                }
                continue;
            }
            if object.line == 0 {
                if self.current.bytes.starts_with(b"version:") {
                    continue;
                }
                object.line = self.current.number;
            }
            if let Err(invalid) = object.read_attribute(&self.current) {
                object.fault.get_or_insert(invalid);
            }
        }
        Ok(Some(object).filter(|object| object.line > 0))
    }
}

impl<R: Read> Iterator for LdifRows<R> {
    type Item = Result<ImportRow, ImportError>;

    fn next(&mut self) -> Option<Self::Item> {
        let mut object = match self.next_object().transpose()? {
            Ok(object) => object,
            Err(error) => return Some(Err(error)),
        };
        let (line, dropped) = (object.line, std::mem::take(&mut object.dropped));
        let row =
            object.into_row(&self.defaults).unwrap_or_else(|invalid| ImportRow::rejected(line, invalid));
        if matches!(row.record, ImportRecord::Key(_) | ImportRecord::Machine(_)) {
            dropped.names().iter().for_each(|name| self.dropped.add(name));
        }
        Some(Ok(row))
    }
}

impl<R: Read> FormatRows for LdifRows<R> {
    fn mapping(&self) -> Vec<String> {
        [
            "secret = msFVE-RecoveryPassword",
            "machine = dn",
            "retired = isDeleted",
            "retired = userAccountControl",
        ]
        .map(str::to_owned)
        .into()
    }

    fn dropped(&self) -> &[String] {
        self.dropped.names()
    }
}

impl UnfoldedLine {
    fn new() -> Self {
        // It never grows, which would leave copies behind.
        Self { number: 0, bytes: Zeroizing::new(Vec::with_capacity(LINE_MAX_BYTES)), is_cut: false }
    }

    /// Whether the next line of the file can continue this one. An empty line cannot be continued.
    fn can_continue(&self) -> bool {
        self.number > 0 && !self.bytes.is_empty()
    }

    fn append(&mut self, more: &[u8], is_cut: bool) {
        let room = LINE_MAX_BYTES - self.bytes.len();
        self.is_cut |= is_cut || more.len() > room;
        self.bytes.extend_from_slice(&more[..more.len().min(room)]);
    }
}

impl DirectoryObject {
    fn read_attribute(&mut self, line: &UnfoldedLine) -> Result<(), Invalid> {
        let at = |problem: &str| Invalid::new("ldif", format!("Line {} {problem}.", line.number));
        if line.bytes.starts_with(b" ") {
            return Err(at("begins with a space, but there is no line for it to continue. Remove the space"));
        }
        let colon = line.bytes.iter().position(|byte| *byte == b':');
        let (name, value) = line
            .bytes
            .split_at(colon.ok_or_else(|| at("is not valid LDIF. Write it as `attribute: value`"))?);
        // An option such as `;binary` says how the value is transferred.
        let name = name.split(|byte| *byte == b';').next().unwrap_or_default();
        let value = &value[1..];
        let is_called = |known: &str| name.eq_ignore_ascii_case(known.as_bytes());
        if is_called("objectClass") {
            let class = decoded("objectClass", value)?;
            let class = class.expose().trim_ascii().to_ascii_lowercase();
            self.has_class = true;
            self.is_recovery_information |= class == RECOVERY_INFORMATION;
            self.is_computer |= class == COMPUTER;
            self.is_service_account |= SERVICE_ACCOUNTS.contains(&&class[..]);
            return Ok(());
        }
        let Some(field) = NEEDED.into_iter().chain(OPTIONAL).find(|known| is_called(known)) else {
            let has_name = self.values.contains_key(DN);
            // The last line of `ldapsearch`. A directory returns at most some thousand objects at once.
            if is_called("result") && !has_name && !value.trim_ascii_start().starts_with(b"0") {
                let expected = "The export is incomplete: ldapsearch reported an error, usually the \
                    server's size limit. Run it again with -E pr=1000/noprompt.";
                return Err(Invalid::new("ldif", expected));
            }
            let is_change = is_called("changetype") && !value.trim_ascii().eq_ignore_ascii_case(b"add");
            // Outside an object, they belong to the pages of `ldapsearch`.
            if (is_change || is_called("control")) && has_name {
                return Err(at(
                    "describes a change to an object, which cannot be imported. Export the objects \
                     themselves (`changetype: add`)",
                ));
            }
            if !BOOKKEEPING.into_iter().any(is_called) {
                self.dropped.add(std::str::from_utf8(name).unwrap_or_default());
            }
            return Ok(());
        };
        let value = if line.is_cut {
            Err(Invalid::new(
                field,
                format!("The value is longer than {LINE_MAX_BYTES} bytes. Export the object again."),
            ))
        } else if self.values.contains_key(field) {
            Err(Invalid::new(
                field,
                "The attribute appears more than once in this object. Check that an empty line separates \
                 the objects.",
            ))
        } else {
            decoded(field, value)
        };
        let value = if NEEDED.contains(&field) { Some(value?) } else { self.remarks.optional(value) };
        self.values.extend(value.map(|value| (field, value)));
        Ok(())
    }

    /// The key or machine that the object holds.
    fn into_row(self, defaults: &ImportDefaults) -> Result<ImportRow, Invalid> {
        if let Some(fault) = self.fault {
            return Err(fault);
        }
        let has_recovery_name = || self.dn().is_ok_and(|dn| RecoveryName::parse(dn).is_ok());
        if self.is_recovery_information
            || self.values.contains_key(PASSWORD)
            || (!self.has_class && has_recovery_name())
        {
            return self.into_key(defaults);
        }
        let is_computer = if self.has_class {
            self.is_computer
        } else {
            [HOST_NAME, OS].iter().any(|name| self.values.contains_key(name))
        };
        if is_computer && !self.is_service_account {
            return self.machine(defaults);
        }
        Ok(ImportRow::new(self.line, ImportRecord::Other, None))
    }

    fn dn(&self) -> Result<&str, Invalid> {
        let dn = self.values.get(DN).and_then(Secret::expose_text);
        dn.ok_or_else(|| {
            Invalid::new(
                "dn",
                "The object has no distinguished name, or the name is not UTF-8. Begin each object with a \
                 dn: line.",
            )
        })
    }

    /// The text of an attribute; empty if there is none.
    fn text(&self, field: &str, remarks: &mut Remarks) -> &str {
        let Some(value) = self.values.get(field) else { return "" };
        let text = value.expose_text().ok_or_else(|| {
            Invalid::new(
                field,
                "The value is not UTF-8 text. Save or export it with the encoding UTF-8, and try again.",
            )
        });
        remarks.optional(text).unwrap_or_default().trim()
    }

    fn machine(&self, defaults: &ImportDefaults) -> Result<ImportRow, Invalid> {
        let DirectoryName { computer, is_deleted, .. } = DirectoryName::parse(self.dn()?, "")?;
        let mut remarks = self.remarks.clone();
        let mut text = |field| self.text(field, &mut remarks);
        let mut notes = SourceNotes { is_retired: is_deleted, ..SourceNotes::default() };
        for field in [IS_DELETED, ACCOUNT_CONTROL] {
            notes.add(&letters(field), text(field));
        }
        let os = [text(OS), text(OS_VERSION)].join(" ");
        let name = text(HOST_NAME);
        let fields = MachineFields {
            machines: &[&computer.name],
            domain: &computer.domain,
            name,
            os: os.trim(),
            ..MachineFields::default()
        };
        let label = Label { unit: computer.unit.clone(), ..Label::default() };
        Ok(ImportRow { label, notes, ..fields.checked(self.line, defaults, remarks)? })
    }

    fn into_key(mut self, defaults: &ImportDefaults) -> Result<ImportRow, Invalid> {
        let mut remarks = std::mem::take(&mut self.remarks);
        let stated = self.guid(RECOVERY_GUID)?;
        let name = self.dn().and_then(|dn| {
            RecoveryName::parse(dn)?;
            DirectoryName::parse(dn, self.text(PARENT, &mut remarks))
        });
        let DirectoryName { key_id, made_at, computer, is_deleted } =
            remarks.optional(name).unwrap_or_default();
        if stated.zip(key_id).is_some_and(|(stated, named)| stated != named) {
            return Err(Invalid::new(
                RECOVERY_GUID,
                "The key ID differs from the one in the object's distinguished name. Export the object \
                 again.",
            ));
        }
        let times = [made_at.as_str(), self.text(CREATED, &mut remarks)];
        let made_at = times.into_iter().find_map(|text| DateOrder::default().read(text)).map(|time| time.at);
        let volume = remarks.optional(self.guid(VOLUME_GUID)).flatten();
        let secret = self.values.remove(PASSWORD).ok_or_else(|| {
            let expected = "The recovery password is missing. Export again with an account that may read \
                confidential attributes.";
            Invalid::new(PASSWORD, expected)
        })?;
        let fields = KeyFields {
            machines: &[&computer.name],
            domain: &computer.domain,
            made_at,
            volume: &volume.map_or_else(String::new, |id| id.to_string()),
            kind: SecretKind::BitlockerPassword,
            key_id: key_id.or(stated).map(KeyId),
            secret,
            package: self.values.remove(PACKAGE),
            user: "",
        };
        let notes = SourceNotes { is_retired: is_deleted, ..SourceNotes::default() };
        let label = Label { unit: computer.unit.clone(), ..Label::default() };
        Ok(ImportRow { label, notes, ..fields.checked(self.line, defaults, remarks)? })
    }

    /// A GUID, which is in the byte order of Windows.
    fn guid(&self, field: &str) -> Result<Option<Uuid>, Invalid> {
        let guid = self.values.get(field).map(|value| Uuid::from_slice_le(value.expose())).transpose();
        let expected = "The value is not a GUID of 16 bytes in base64. Export the object again.";
        guid.map_err(|_| Invalid::new(field, expected))
    }
}

/// Decodes the part of an attribute after its colon.
fn decoded(field: &str, value: &[u8]) -> Result<Secret, Invalid> {
    match value.split_first() {
        Some((b':', text)) => base64(field, text.trim_ascii()),
        Some((b'<', _)) => Err(Invalid::new(
            field,
            "The attribute refers to a URL instead of containing its value. Export again with the values in \
             the file.",
        )),
        _ => {
            let spaces = value.iter().take_while(|byte| **byte == b' ').count();
            Ok(Secret::new(value[spaces..].to_vec()))
        }
    }
}
