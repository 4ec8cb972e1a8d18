//! The records of Microsoft Graph, Fleet, Jamf and Crypt-Server. Each is recognised by its shape, and read by fixed paths.
//! A field means nothing by its name alone: Fleet's `mdm.name` is no machine, and Entra's `alternativeSecurityIds.key`
//! is no secret.

use aws_lc_rs::digest::{SHA256, digest};
use data_encoding::HEXLOWER;
use strongroom_values::ids::{FLEET_INFIX, Invalid, JAMF_INFIX};
use strongroom_values::secret::Secret;
use strongroom_values::secrets::{SecretKind, canonical, kind_of, likely_kind};
use strongroom_values::typed::letters;
use zeroize::Zeroizing;

use super::record::JsonRecord;
use super::value::JsonValue;
use crate::columns::{ColumnMapping, ImportColumn, TableHeader, is_account};
use crate::dropped::DroppedFields;

/// A system whose records are known.
#[derive(Clone, Copy, PartialEq)]
pub(super) enum Vendor {
    Graph,
    Fleet,
    Jamf,
    Crypt,
}

/// One sort of record.
pub(super) struct Shape {
    pub(super) name: &'static str,
    pub(super) vendor: Vendor,
    /// Such a record [has](JsonValue::has) each of these.
    marks: &'static [&'static str],
    /// It has no other fields than these. Empty if it may have any.
    only: &'static [&'static str],
    /// The path of the vendor's id of the machine.
    id: &'static str,
    /// Our columns, and their paths. Of two paths for one column, the first with a value counts.
    columns: &'static [(&'static str, &'static str)],
    /// If two records describe one machine, the one of the higher rank counts.
    pub(super) rank: u8,
    /// The mark of a machine for which the vendor holds a key; empty if the record does not tell.
    key_mark: &'static str,
    /// The error for a key record without its key; empty for the record of a machine.
    lacks_key: &'static str,
}

/// The field that an export adds to the records of Fleet and Jamf, whose replies do not name their server.
const SERVER: &str = "server";
/// Enough of a digest to tell the servers of one company apart.
const TAG_BYTES: usize = 4;

/// Intune's record of a device outranks Entra's, because it has the serial number.
pub(super) const RANK_OF_ENTRA: u8 = 1;
/// The field that the manual's export adds to Intune's record, with the users that Graph lists under `managedDevices/ID/users`.
const PRIMARY_USERS: &str = "primaryUsers";

const MACHINE: Shape = Shape {
    name: "",
    vendor: Vendor::Graph,
    marks: &[],
    only: &[],
    id: "id",
    columns: &[],
    rank: 2,
    key_mark: "",
    lacks_key: "",
};

#[rustfmt::skip]
static SHAPES: [Shape; 9] = [
    Shape {
        name: "Graph key",
        marks: &["id", "deviceId|key"],
        only: &["id", "createdDateTime", "deviceId", "volumeType", "key", "AdditionalProperties"],
        id: "deviceId",
        columns: &[("secret", "key"), ("key_id", "id"), ("created", "createdDateTime"), ("volume_type", "volumeType")],
        lacks_key: "The record has no recovery key. Request each key from Microsoft Graph with $select=key.",
        rank: 0,
        ..MACHINE
    },
    Shape {
        name: "Intune device",
        marks: &["azureADDeviceId", "deviceName"],
        id: "azureADDeviceId",
        columns: &[
            ("machine", "deviceName"), ("serial", "serialNumber"), ("user", "primaryUsers.userPrincipalName"),
            ("user", PRIMARY_USERS), ("enroller", "userPrincipalName"),
            ("make", "manufacturer"), ("model", "model"), ("os", "operatingSystem"), ("type", "deviceType"),
            ("enrolled", "enrolledDateTime"),
        ],
        ..MACHINE
    },
    Shape {
        name: "Entra device",
        marks: &["deviceId", "displayName"],
        id: "deviceId",
        columns: &[
            ("machine", "displayName"), ("user", "registeredOwners.userPrincipalName"),
            ("user", "registeredOwners.AdditionalProperties.userPrincipalName"), ("make", "manufacturer"),
            ("model", "model"), ("os", "operatingSystem"), ("account_enabled", "accountEnabled"),
            ("deleted", "deletedDateTime"), ("enrolled", "registrationDateTime"), ("enrolled", "createdDateTime"), ("trust_type", "trustType"),
        ],
        rank: RANK_OF_ENTRA,
        ..MACHINE
    },
    Shape {
        name: "Fleet key",
        vendor: Vendor::Fleet,
        marks: &["host_id", "encryption_key"],
        only: &["host_id", "encryption_key", SERVER],
        id: "host_id",
        columns: &[
            ("secret", "encryption_key.key"), ("created", "encryption_key.updated_at"),
            // Only a script adds this, from Fleet's database.
            ("valid", "encryption_key.decryptable"),
        ],
        lacks_key: "Fleet returned an empty recovery key for this host. Check in Fleet that the host has \
            escrowed a key, and export it again.",
        rank: 0,
        ..MACHINE
    },
    Shape {
        name: "Fleet host",
        vendor: Vendor::Fleet,
        marks: &["hardware_serial"],
        columns: &[
            ("serial", "hardware_serial"), ("name", "computer_name"), ("name", "hostname"), ("hostname", "hostname"),
            ("user", "end_users.idp_username"), ("user", "device_mapping.email"), ("make", "hardware_vendor"),
            ("model", "hardware_model"), ("os", "os_version"),
        ],
        key_mark: "mdm.encryption_key_available=true",
        ..MACHINE
    },
    Shape {
        name: "Jamf key",
        vendor: Vendor::Jamf,
        marks: &["computerId", "personalRecoveryKey|individualRecoveryKeyValidityStatus"],
        id: "computerId",
        columns: &[
            ("secret", "personalRecoveryKey"), ("name", "name"), ("valid", "individualRecoveryKeyValidityStatus"),
        ],
        rank: 0,
        key_mark: "individualRecoveryKeyValidityStatus=VALID",
        lacks_key: "Jamf reports a valid recovery key, but the export does not include it. Export again \
            with an account that may view recovery keys.",
        ..MACHINE
    },
    Shape {
        name: "Jamf computer",
        vendor: Vendor::Jamf,
        marks: &["id", "udid", "general|hardware"],
        columns: &[
            ("serial", "hardware.serialNumber"), ("name", "general.name"), ("user", "userAndLocation.username"),
            ("make", "hardware.make"), ("model", "hardware.model"),
        ],
        key_mark: "diskEncryption.individualRecoveryKeyValidityStatus=VALID",
        ..MACHINE
    },
    Shape {
        name: "Crypt-Server secret",
        vendor: Vendor::Crypt,
        marks: &["model=server.secret"],
        id: "fields.computer",
        columns: &[
            ("secret", "fields.secret"), ("created", "fields.date_escrowed"), ("disclosed", "fields.rotation_required"),
        ],
        lacks_key: "The Crypt-Server record has an empty secret. Export it again, or remove the record.",
        rank: 0,
        ..MACHINE
    },
    Shape {
        name: "Crypt-Server computer",
        vendor: Vendor::Crypt,
        marks: &["model=server.computer"],
        id: "pk",
        columns: &[("serial", "fields.serial"), ("name", "fields.computername"), ("user", "fields.username")],
        ..MACHINE
    },
];

/// The sources of an address in Fleet that make its holder the user. Fleet also lists every profile in a browser.
const FLEET_USER_SOURCES: [&str; 4] = ["mdm_idp_accounts", "idp", "custom", "custom_override"];

/// A record of a vendor, under our names of the columns.
pub(super) struct VendorRecord {
    pub(super) shape: &'static Shape,
    pub(super) record: JsonRecord,
    /// The id that joins keys to their machine; empty if there is none.
    pub(super) reference: String,
    /// The vendor says that it holds a key for the machine.
    pub(super) should_have_key: bool,
}

impl VendorRecord {
    /// Reads `value` if it has a known shape. Sets `seen` for each of the `mappings` that it has a field for.
    pub(super) fn read(
        value: &JsonValue,
        mappings: &[ColumnMapping],
        seen: &mut [bool],
        dropped: &mut DroppedFields,
    ) -> Option<Self> {
        // Fleet wraps a single host, and so does fleetctl. Graph's reference wraps a single key.
        let wrapped = |name: &str, only: &[&str]| value.member(name).filter(|_| value.has_only(only));
        let host = wrapped("host", &["host"]).or_else(|| wrapped("spec", &["apiVersion", "kind", "spec"]));
        let value = host.or_else(|| wrapped("value", &["value"])).unwrap_or(value);
        let shape = SHAPES.iter().find(|shape| shape.fits(value))?;
        let mut record = JsonRecord::default();
        for (column, path) in shape.columns {
            record.add((*column).to_owned(), joined(value, path));
        }
        for (name, member) in value.members().iter().filter(|(name, _)| !shape.reads(name)) {
            // A script may have added the user or the serial number.
            let (folded, text) = (letters(name), joined(member, ""));
            if !text.is_empty() && ImportColumn::User.is_called(&folded) && is_account(&folded, &text) {
                record.add("user".to_owned(), text);
            } else if ImportColumn::Serial.is_called(&folded) {
                record.add("serial".to_owned(), text);
            } else if member.any_text(&|text| !text.is_empty()) && !name.starts_with('@') {
                dropped.add(name);
            }
        }
        record.merge_repeats();
        // An empty list means a shared device, which has no primary user.
        if matches!(value.member(PRIMARY_USERS), Some(JsonValue::List(_))) {
            record.set("hasprimary", "true");
        }
        for (mapping, is_seen) in mappings.iter().zip(seen) {
            let Some(text) = value.find(&|name| mapping.is_called(name)) else { continue };
            if mapping.is_of_machine()
                && let Some(name) = record.value("machine").map(str::to_owned)
            {
                record.set("name", &name);
            }
            record.set(&letters(mapping.column()), &joined(text, ""));
            *is_seen = true;
        }
        let name = record.value("name").unwrap_or_default();
        let (reference, source_id) = ids(shape.vendor, value.text(shape.id), value.text(SERVER), name);
        record.set("deviceid", &source_id);
        if let Some(kind) = kind(shape.vendor, value, &record) {
            record.set("kind", kind.as_str());
        }
        let should_have_key = match shape.key_mark {
            "" => shape.is_key(),
            mark => value.has(mark),
        };
        Some(Self { shape, record, reference, should_have_key })
    }

    /// Refuses the record of a key that lacks the key.
    pub(super) fn check_is_whole(&self) -> Result<(), Invalid> {
        if self.shape.is_key() && self.should_have_key && self.record.value("secret").is_none() {
            return Err(Invalid::new("secret", self.shape.lacks_key));
        }
        Ok(())
    }
}

impl Shape {
    pub(super) fn has_enroller(&self) -> bool {
        self.columns.iter().any(|(column, _)| *column == "enroller")
    }

    pub(super) fn is_key(&self) -> bool {
        !self.lacks_key.is_empty()
    }

    /// Which path fills which column, in one line.
    pub(super) fn mapping(&self) -> String {
        let columns: Vec<String> =
            self.columns.iter().map(|(column, path)| format!("{column} = {path}")).collect();
        format!("{}: {}", self.name, columns.join(", "))
    }

    /// A script may have put keys into the record of a device. Fixed paths would lose them, so that is another shape.
    fn fits(&self, value: &JsonValue) -> bool {
        if !self.marks.iter().all(|mark| value.has(mark))
            || !(self.only.is_empty() || value.has_only(self.only))
        {
            return false;
        }
        let path = self.columns.iter().find(|(column, _)| *column == "secret");
        let is_added = |name: &str| {
            let name = letters(name);
            TableHeader::is_secret(&name)
                || TableHeader::is_key_id(&name)
                || ["machine", "encryptionkey"].contains(&name.as_str())
        };
        !value.has_recovery_key_beside(path.map_or("", |(_, path)| value.text(path)))
            && !value.members().iter().any(|(name, _)| !self.reads(name) && is_added(name))
    }

    /// Whether a path begins with the field of this name.
    fn reads(&self, name: &str) -> bool {
        let server = matches!(self.vendor, Vendor::Fleet | Vendor::Jamf).then_some(SERVER);
        let links = [self.id, "id", "pk", "model"].into_iter().chain(server);
        let mut paths = self.columns.iter().map(|(_, path)| *path).chain(links);
        paths.any(|path| path.split('.').next().is_some_and(|first| first.eq_ignore_ascii_case(name)))
    }
}

/// The texts at `path`, which may lead through lists, separated by semicolons.
fn joined(value: &JsonValue, path: &str) -> Zeroizing<String> {
    fn collect<'a>(value: &'a JsonValue, path: &str, texts: &mut Vec<&'a str>) {
        let (first, rest) = path.split_once('.').unwrap_or((path, ""));
        match value {
            JsonValue::Text(text) if path.is_empty() && !text.is_empty() => texts.push(text.as_str()),
            JsonValue::Text(_) => {}
            JsonValue::List(values) => values.iter().for_each(|value| collect(value, path, texts)),
            JsonValue::Object(_) => {
                let is_guest = first == "email" && !FLEET_USER_SOURCES.contains(&value.text("source"));
                if let Some(member) = value.member(first).filter(|_| !is_guest) {
                    collect(member, rest, texts);
                }
            }
        }
    }
    let mut texts = Vec::new();
    collect(value, path, &mut texts);
    // `join` allocates once, so it leaves no copies that are not wiped.
    Zeroizing::new(texts.join(";"))
}

/// The vendor's id of a machine, as the index of a file knows it. Graph has an id of zeros for "no device".
pub(super) fn reference(vendor: Vendor, id: &str) -> String {
    match vendor {
        _ if id.is_empty() || id == "00000000-0000-0000-0000-000000000000" => String::new(),
        // Scripts around these two use the same ids in records of their own.
        Vendor::Graph | Vendor::Fleet => id.to_ascii_lowercase(),
        Vendor::Jamf => format!("jamf-{id}"),
        Vendor::Crypt => format!("crypt-{id}"),
    }
}

/// The [`reference`] of a machine of this `name`, and its id as the cluster knows it. A number without its `server` means something
/// only in its file.
fn ids(vendor: Vendor, id: &str, server: &str, name: &str) -> (String, String) {
    let host = server.split_once("://").map_or(server, |(_, rest)| rest).trim_end_matches('/');
    // The id of a machine has no room for a long name.
    let tag =
        |text: &str| HEXLOWER.encode(&digest(&SHA256, text.to_lowercase().as_bytes()).as_ref()[..TAG_BYTES]);
    let bare = reference(vendor, id);
    let lasting = match vendor {
        _ if id.is_empty() => return (bare, String::new()),
        Vendor::Fleet if host.is_empty() => return (bare, format!("fleet-{id}")),
        Vendor::Fleet => format!("{}{FLEET_INFIX}{id}", tag(host)),
        // A server that is installed again counts from 1 again, so the name must agree too.
        Vendor::Jamf if !host.is_empty() => format!("{}{JAMF_INFIX}{id}", tag(&format!("{host} {name}"))),
        _ => return (bare.clone(), bare),
    };
    (format!("{bare}-{}", tag(host)), lasting)
}

/// The kind of a secret of Fleet or Crypt-Server. They keep passphrases as well as recovery keys.
fn kind(vendor: Vendor, value: &JsonValue, record: &JsonRecord) -> Option<SecretKind> {
    let secret = Secret::from(record.value("secret")?.to_owned());
    let kind = match vendor {
        Vendor::Graph | Vendor::Jamf => return None,
        Vendor::Fleet => likely_kind(&secret).or_else(|| {
            canonical(SecretKind::LuksRecovery, &secret).is_ok().then_some(SecretKind::LuksRecovery)
        }),
        Vendor::Crypt => {
            kind_of(&secret).filter(|_| matches!(value.text("fields.secret_type"), "" | "recovery_key"))
        }
    };
    Some(kind.unwrap_or(SecretKind::Generic))
}
