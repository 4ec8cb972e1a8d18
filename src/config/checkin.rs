//! The section `[web.checkin]`: the credentials and limits of clients that speak Crypt's protocol.

use std::ops::RangeInclusive;
use std::path::{Path, PathBuf};

use data_encoding::HEXLOWER_PERMISSIVE;
use serde::{Serialize, Serializer};
use strongroom_values::ids::VolumeId;

use super::read::FieldReader;

/// Longest name of a fleet, in bytes. It becomes part of an identity.
const FLEET_NAME_MAX_BYTES: usize = 32;
/// Most keys for FileVault envelopes.
const ENVELOPE_KEYS_MAX: usize = 16;
/// The range of both limits.
const PER_HOUR: RangeInclusive<u64> = 1..=100_000_000;

/// The check-in of a node. `docs/reference/settings.md` has the defaults.
#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
pub struct CheckinSettings {
    /// The accepted fleet keys. A fleet has two while one replaces the other.
    pub fleet_keys: Vec<FleetKey>,
    /// The organisation's own CAs for devices.
    pub device_ca: Option<PathBuf>,
    /// Their revocation lists.
    pub device_crl: Option<PathBuf>,
    /// The first of `envelope_keys`.
    #[serde(skip)]
    pub envelope_key: Option<PathBuf>,
    /// The private RSA keys that open FileVault envelopes.
    #[serde(rename = "envelope_key", serialize_with = "one_or_list")]
    pub envelope_keys: Vec<PathBuf>,
    /// The volume of BitLocker passwords.
    pub bitlocker_volume: VolumeId,
    /// The volume of FileVault and LUKS keys.
    pub root_volume: VolumeId,
    /// Most requests from one address in an hour.
    pub requests_per_hour: u64,
    /// Most new keys of one fleet in an hour.
    pub new_keys_per_hour: u64,
}

/// A key that all devices of a fleet share. The node has only its hash.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct FleetKey {
    /// The name of the fleet.
    pub fleet: String,
    /// SHA-256 of the key.
    pub hash: [u8; 32],
}

impl CheckinSettings {
    /// The files of `envelope_key` and `envelope_keys`, each once.
    pub fn envelope_key_files(&self) -> impl Iterator<Item = &Path> {
        let further = self.envelope_keys.iter().filter(|path| Some(*path) != self.envelope_key.as_ref());
        self.envelope_key.iter().chain(further).map(PathBuf::as_path)
    }

    pub(super) fn read(reader: &mut FieldReader<'_>) -> Self {
        let texts = reader.texts("web.checkin.fleet_keys");
        let fleet_keys: Vec<_> = texts.iter().filter_map(|text| FleetKey::parse(text)).collect();
        if fleet_keys.len() < texts.len() {
            // The text is left out, because it may be the key itself.
            let expected = format!(
                "NAME:sha256:HASH, with a name of 1 to {FLEET_NAME_MAX_BYTES} letters, digits or hyphens, \
                 and the hash of the key as 64 hexadecimal digits"
            );
            reader.refuse("web.checkin.fleet_keys", expected);
        }
        let device_ca = reader.path("web.checkin.device_ca");
        let device_crl = reader.path("web.checkin.device_crl");
        if device_crl.is_some() && device_ca.is_none() {
            reader.refuse(
                "web.checkin.device_ca",
                "This setting is required when web.checkin.device_crl is set. Enter the file of the CA that \
                 issues the computers' certificates.",
            );
        }
        let envelope_keys = reader.paths("web.checkin.envelope_key");
        if envelope_keys.len() > ENVELOPE_KEYS_MAX {
            reader.refuse(
                "web.checkin.envelope_key",
                format!("The list is too long. List at most {ENVELOPE_KEYS_MAX} key files."),
            );
        }
        Self {
            fleet_keys,
            device_ca,
            device_crl,
            envelope_key: envelope_keys.first().cloned(),
            envelope_keys,
            bitlocker_volume: volume(reader, "web.checkin.bitlocker_volume", "C:"),
            root_volume: volume(reader, "web.checkin.root_volume", "/"),
            requests_per_hour: reader.number("web.checkin.requests_per_hour", PER_HOUR, 100_000),
            new_keys_per_hour: reader.number("web.checkin.new_keys_per_hour", PER_HOUR, 10_000),
        }
    }
}

impl FleetKey {
    fn parse(text: &str) -> Option<Self> {
        let (fleet, hash) = text.split_once(":sha256:")?;
        let hash = HEXLOWER_PERMISSIVE.decode(hash.as_bytes()).ok()?.try_into().ok()?;
        let is_name = (1..=FLEET_NAME_MAX_BYTES).contains(&fleet.len())
            && fleet.bytes().all(|letter| letter.is_ascii_alphanumeric() || letter == b'-');
        is_name.then(|| Self { fleet: fleet.to_owned(), hash })
    }
}

impl Serialize for FleetKey {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.serialize_str(&format!("{}:sha256:{}", self.fleet, HEXLOWER_PERMISSIVE.encode(&self.hash)))
    }
}

/// Scripts that read a single path get it as a text.
fn one_or_list<S: Serializer>(paths: &[PathBuf], serializer: S) -> Result<S::Ok, S::Error> {
    if paths.len() > 1 { paths.serialize(serializer) } else { paths.first().serialize(serializer) }
}

fn volume(reader: &mut FieldReader<'_>, field: &str, default: &str) -> VolumeId {
    let given = reader.text(field).and_then(|text| reader.checked(field, text, str::parse));
    given.unwrap_or_else(|| default.parse().expect("the default is a volume"))
}
