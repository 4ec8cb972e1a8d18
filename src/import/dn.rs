//! Distinguished names in Active Directory: of a recovery object, `CN=<time>{<key id>},CN=<computer>,…`, and
//! of the computer above it.

use strongroom_domain::computers::names::labels::usable_unit;
use strongroom_values::ids::Invalid;
use uuid::Uuid;

/// The field of errors about a name.
const FIELD: &str = "dn";

/// Follows the name of a deleted object.
const DELETED: &str = "\nDEL:";
/// The container of deleted objects. It stands where the computer of a deleted key stood.
const DELETED_OBJECTS: &str = "Deleted Objects";

/// What the name of a key or of a computer says. An empty text means absent.
#[derive(Debug, Default)]
pub(super) struct DirectoryName {
    /// The id, if the name is that of a key.
    pub(super) key_id: Option<Uuid>,
    pub(super) made_at: String,
    pub(super) computer: ComputerName,
    /// Whether the computer is deleted. The name of a deleted key alone does not tell.
    pub(super) is_deleted: Option<bool>,
}

impl DirectoryName {
    /// Reads the name of a key or a computer. The name of a deleted key lacks the computer, which is in
    /// `last_known_parent`. A restored key keeps that attribute, and it may be out of date.
    pub(super) fn parse(dn: &str, last_known_parent: &str) -> Result<Self, Invalid> {
        let is_deleted = |dn: &str| {
            relative_names(dn)
                .is_ok_and(|names| names.iter().any(|name| name.to_ascii_uppercase().contains(DELETED)))
        };
        let RecoveryName { key_id, made_at, mut computer } = match RecoveryName::parse(dn) {
            Ok(name) => name,
            Err(_) => {
                let computer = ComputerName::parse(dn)?;
                return Ok(Self { computer, is_deleted: Some(is_deleted(dn)), ..Self::default() });
            }
        };
        let mut is_computer_deleted = Some(is_deleted(dn));
        if is_deleted(dn) {
            if let Ok(parent) = ComputerName::parse(last_known_parent) {
                (computer, is_computer_deleted) = (parent, is_deleted(last_known_parent).then_some(true));
            } else if computer.name.eq_ignore_ascii_case(DELETED_OBJECTS) {
                (computer, is_computer_deleted) = (ComputerName::default(), None);
            }
        }
        Ok(Self { key_id: Some(key_id), made_at, computer, is_deleted: is_computer_deleted })
    }
}

/// The name of a recovery object.
#[derive(Debug, PartialEq, Eq)]
pub(super) struct RecoveryName {
    /// The id of the key.
    pub(super) key_id: Uuid,
    /// When the key was made, as the name has it.
    pub(super) made_at: String,
    /// The computer above the object.
    pub(super) computer: ComputerName,
}

/// The name of a computer.
#[derive(Debug, Default, PartialEq, Eq)]
pub(super) struct ComputerName {
    /// The common name.
    pub(super) name: String,
    /// `corp.example` for `DC=corp,DC=example`. Empty if the name has no such parts.
    pub(super) domain: String,
    /// `corp.example/Sites/Berlin` for `OU=Berlin,OU=Sites,DC=corp,DC=example`. Empty without a domain, and for a deleted
    /// computer.
    pub(super) unit: String,
}

impl RecoveryName {
    pub(super) fn parse(dn: &str) -> Result<Self, Invalid> {
        let mut names = relative_names(dn)?.into_iter();
        let object = names.next().and_then(common_name);
        let parts = object.as_deref().and_then(recovery_object);
        let (made_at, key_id) = parts.ok_or_else(|| {
            Invalid::new(
                FIELD,
                "This is not the distinguished name of a BitLocker recovery object, which begins with a \
                 time and a key ID, such as CN=2026-01-31T10:15:30-00:00{3F1C0D52-...}. Export the \
                 msFVE-RecoveryInformation object again, and leave its name unchanged.",
            )
        })?;
        let computer = ComputerName::of(names).ok_or_else(|| {
            Invalid::new(
                FIELD,
                "The distinguished name has no computer, such as CN=PC-0142, after the name of the recovery \
                 object. Export the object again with its full distinguished name.",
            )
        })?;
        Ok(Self { key_id, made_at, computer })
    }
}

impl ComputerName {
    pub(super) fn parse(dn: &str) -> Result<Self, Invalid> {
        Self::of(relative_names(dn)?.into_iter()).ok_or_else(|| {
            Invalid::new(
                FIELD,
                "This is not the distinguished name of a computer. Write it as \
                 CN=PC-0142,OU=Laptops,DC=corp,DC=example, or export it again.",
            )
        })
    }

    fn of(mut names: impl Iterator<Item = String>) -> Option<Self> {
        let name = names.next().and_then(common_name)?;
        let above: Vec<String> = names.collect();
        let domain = above.iter().filter_map(|name| value_of("dc", name)).collect::<Vec<_>>().join(".");
        let units =
            above.iter().rev().filter_map(|name| value_of("ou", name).or_else(|| value_of("cn", name)));
        let units: Vec<String> = units.map(|unit| unit.replace('/', "-")).collect();
        let is_placed =
            !domain.is_empty() && !units.iter().any(|unit| unit.eq_ignore_ascii_case(DELETED_OBJECTS));
        let path = if is_placed { [vec![domain.clone()], units].concat().join("/") } else { String::new() };
        Some(Self { name, domain, unit: usable_unit(&path).to_owned() })
    }
}

/// The time of creation and the id of the key, by which Windows names a recovery object: `<time>{<key id>}`.
pub(super) fn recovery_object(name: &str) -> Option<(String, Uuid)> {
    let (made_at, id) = name.strip_suffix('}')?.rsplit_once('{')?;
    Some((made_at.to_owned(), Uuid::try_parse(id).ok()?))
}

/// The path of a unit that is given as a path, or as its distinguished name.
pub(super) fn unit_of(text: &str) -> String {
    let named = ComputerName::parse(&format!("CN=,{text}")).unwrap_or_default();
    if text.contains('=') { named.unit } else { usable_unit(text).to_owned() }
}

/// The value of `CN=value`. In the name of a deleted object, a line end and more follow.
fn common_name(relative_name: String) -> Option<String> {
    let name = value_of("cn", &relative_name)?;
    Some(name.split('\n').next().unwrap_or_default().to_owned())
}

/// The value of `kind=value`.
fn value_of(kind: &str, relative_name: &str) -> Option<String> {
    let (found, value) = relative_name.split_once('=')?;
    found.trim().eq_ignore_ascii_case(kind).then(|| value.trim().to_owned())
}

/// The parts of a name, between its commas and unescaped (RFC 4514 §2.4).
fn relative_names(dn: &str) -> Result<Vec<String>, Invalid> {
    let malformed = || {
        Invalid::new(
            FIELD,
            "The distinguished name has an invalid escape sequence. A backslash must be followed by a \
             special character or two hexadecimal digits. Export the object again, and leave its name \
             unchanged.",
        )
    };
    let mut names = Vec::new();
    let mut name = Vec::new();
    let mut bytes = dn.bytes();
    while let Some(byte) = bytes.next() {
        match byte {
            b',' => {
                names.push(String::from_utf8(std::mem::take(&mut name)).map_err(|_| malformed())?);
            }
            b'\\' => {
                let escaped = bytes.next().ok_or_else(malformed)?;
                let byte = match digit(escaped) {
                    Some(high) => 16 * high + bytes.next().and_then(digit).ok_or_else(malformed)?,
                    None => escaped,
                };
                name.push(byte);
            }
            byte => name.push(byte),
        }
    }
    names.push(String::from_utf8(name).map_err(|_| malformed())?);
    Ok(names)
}

fn digit(byte: u8) -> Option<u8> {
    // A hexadecimal digit is below 16.
    char::from(byte).to_digit(16).map(|digit| digit as u8)
}

#[cfg(test)]
mod tests {
    use super::*;

    const ID: &str = "62B0C0E9-9B6F-4D4F-8F4A-1C2D3E4F5A6B";

    #[test]
    fn the_name_of_a_recovery_object_has_the_key_and_its_computer() {
        let id: Uuid = ID.parse().unwrap();
        for (dn, computer) in [
            (
                format!("CN=2026-01-31T10:15:30-00:00{{{ID}}},CN=PC-0001,OU=Laptops,DC=corp,DC=example"),
                "PC-0001",
            ),
            (format!(r"CN=2026-01-31T10:15:30\+01:00{{{ID}}},CN=PC-0001,DC=corp"), "PC-0001"),
            (format!(r"cn=2026-01-31T10\3A15\3a30-00:00{{{ID}}}, cn=PC\2D1,DC=corp"), "PC-1"),
            (format!(r"CN={{{ID}}},CN=Lab\, old"), "Lab, old"),
            (format!(r"CN={{{ID}}},CN=B\C3\BCro"), "Büro"),
        ] {
            let name = RecoveryName::parse(&dn).unwrap();
            assert_eq!((name.key_id, name.computer.name.as_str()), (id, computer), "{dn}");
        }
    }

    #[test]
    fn the_name_of_a_computer_has_its_domain() {
        for (dn, computer, domain) in [
            ("CN=PC-0001,OU=Laptops,DC=corp,DC=example", "PC-0001", "corp.example"),
            (r"cn=Lab\, old, ou=a\2Cb, dc=corp , DC=example", "Lab, old", "corp.example"),
            ("CN=PC-0001", "PC-0001", ""),
        ] {
            let parsed = ComputerName::parse(dn).unwrap();
            assert_eq!((parsed.name.as_str(), parsed.domain.as_str()), (computer, domain), "{dn}");
        }
        for dn in ["", "OU=Laptops,DC=corp", r"CN=PC,DC=\2"] {
            assert_eq!(ComputerName::parse(dn).unwrap_err().field, "dn", "{dn}");
        }
    }

    #[test]
    fn the_name_of_a_computer_has_its_unit() {
        let deep = format!("CN=PC,OU={},OU=Sites,DC=corp", "x".repeat(300));
        for (dn, unit) in [
            ("CN=PC,OU=New York,ou=Sites,DC=corp,DC=example", "corp.example/Sites/New York"),
            ("CN=PC,CN=Computers,DC=corp", "corp/Computers"),
            ("CN=PC,OU=R/D,DC=corp", "corp/R-D"),
            (r"CN=PC\0ADEL:1,CN=Deleted Objects,DC=corp", ""),
            ("CN=PC,OU=Sites", ""),
            (&deep, "corp/Sites"),
        ] {
            assert_eq!(ComputerName::parse(dn).unwrap().unit, unit, "{dn}");
        }
        assert_eq!(["OU=Berlin,DC=corp", " /corp/Berlin/"].map(unit_of), ["corp/Berlin"; 2]);
    }

    #[test]
    fn another_name_than_that_of_a_recovery_object_is_refused() {
        for dn in [
            String::new(),
            "CN=PC-0001,OU=Laptops,DC=corp".to_owned(),
            format!("CN=2026-01-31T10:15:30-00:00{{{ID}}}"),
            format!("CN=2026-01-31T10:15:30-00:00{{{ID}}},OU=Laptops"),
            format!("OU=2026-01-31T10:15:30-00:00{{{ID}}},CN=PC"),
            format!("CN=2026-01-31T10:15:30-00:00{{{ID}}}x,CN=PC"),
            "CN=2026-01-31T10:15:30-00:00{not-an-id},CN=PC".to_owned(),
            format!(r"CN={{{ID}}},CN=PC\"),
            format!(r"CN={{{ID}}},CN=PC\2"),
            format!(r"CN={{{ID}}},CN=PC\FF,DC=x"),
        ] {
            let invalid = RecoveryName::parse(&dn).unwrap_err();
            assert_eq!(invalid.field, "dn", "{dn}");
        }
    }
}
