//! Identifiers: machines, volumes, keys, users, nodes, requests, and the identity of a caller.
//!
//! An id is validated when it is made. Parsing and deserialisation go through the same constructor, so a
//! value of one of these types is well formed wherever it came from.
//!
//! Rows are full of names, and are decoded and copied all the time. So a name is a [`SmolStr`], which needs no allocation if it is
//! short, and is shared by its copies if it is long.

use std::fmt;
use std::str::FromStr;

use serde::{Deserialize, Deserializer, Serialize, Serializer, de};
use smol_str::SmolStr;
use uuid::Uuid;

use super::digest::Canonical;
use super::json;
use super::sealed::Fingerprint;
use super::secrets::{SecretKind, check_is_none};
use super::typed::{composed, hex_digit, is_separator};

/// Longest cluster name or identity name, in bytes: a SPIFFE trust domain has at most 255, a label 63.
pub const NAME_MAX_BYTES: usize = 63;
/// The hash label of derived ids. If it changed, secrets that came without an id would be stored a second time.
const DERIVED_ID_LABEL: &str = "strongroom key id v1";
/// The domain separation label for [`KeyId::beside`]. Every node that offers the same key must derive the same ID.
const BESIDE_LABEL: &str = "strongroom salvaged key id v1";

/// A member of the cluster, as numbered in its configuration. An id is never reused in the life of a cluster.
pub type NodeId = u64;

/// An id or a field that is not well formed. It names the field and what was expected, never the value: that
/// may be a secret.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error, Serialize, Deserialize)]
#[error("{field}: {}", self.problem())]
pub struct Invalid {
    /// The field at fault, as the caller knows it: `machine`, `volume`, `key_id`, `secret`, …
    pub field: String,
    /// What would have been accepted, such as `a UUID`. A text that ends with a full stop is instead a complete
    /// explanation of the mistake.
    pub expected: String,
}

impl Invalid {
    /// An error about `field`.
    pub fn new(field: impl Into<String>, expected: impl Into<String>) -> Self {
        Self { field: field.into(), expected: expected.into() }
    }

    /// The mistake in whole sentences, without the name of the field.
    pub fn problem(&self) -> String {
        let expected = json::plain(self.clone()).expected;
        if expected.ends_with('.') {
            expected
        } else {
            format!("The value is not valid. Expected {expected}.")
        }
    }

    /// The short form, for audit records and for the error of a deserialiser, which [`json::plain`] reads.
    pub fn stored(&self) -> String {
        format!("{}: {}", self.field, self.expected)
    }
}

/// Whether a text shows as what it is. Control characters, line breaks and invisible formatting characters
/// (Unicode category Cf, such as marks that turn the direction of writing) are refused. The two joiners are
/// allowed: Persian, languages of India and emoji are written with them.
pub fn is_plain(text: &str) -> bool {
    if text.is_ascii() {
        return !text.bytes().any(|byte| byte.is_ascii_control());
    }
    !text.chars().any(|letter| {
        letter.is_control()
            || matches!(letter,
                '\u{ad}' | '\u{600}'..='\u{605}' | '\u{61c}' | '\u{6dd}' | '\u{70f}' | '\u{890}'..='\u{891}'
                | '\u{8e2}' | '\u{180e}' | '\u{200b}' | '\u{200e}'..='\u{200f}' | '\u{2028}'..='\u{202e}'
                | '\u{2060}'..='\u{206f}' | '\u{feff}' | '\u{fff9}'..='\u{fffb}' | '\u{110bd}' | '\u{110cd}'
                | '\u{13430}'..='\u{1343f}' | '\u{1bca0}'..='\u{1bca3}' | '\u{1d173}'..='\u{1d17a}'
                | '\u{e0000}'..='\u{e007f}')
    })
}

/// Deserialises a text, and lets `read` make the value from it without copying the text first.
fn deserialize_text<'de, D: Deserializer<'de>, T>(
    from: D,
    read: fn(&str) -> Result<T, Invalid>,
) -> Result<T, D::Error> {
    struct Text<T>(fn(&str) -> Result<T, Invalid>);

    impl<T> de::Visitor<'_> for Text<T> {
        type Value = T;

        fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
            f.write_str("a string")
        }

        fn visit_str<E: de::Error>(self, text: &str) -> Result<T, E> {
            self.0(text).map_err(|invalid| E::custom(invalid.stored()))
        }
    }

    from.deserialize_str(Text(read))
}

/// Declares an id that is a validated text. Serde goes through the same check as parsing.
macro_rules! string_id {
    ($(#[$doc:meta])* $name:ident, $field:literal, $check:expr) => {
        $(#[$doc])*
        #[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Hash)]
        pub struct $name(SmolStr);

        impl $name {
            /// The id as text.
            pub fn as_str(&self) -> &str {
                &self.0
            }

            fn checked(text: &str) -> Result<Self, Invalid> {
                let check: fn(&str) -> Result<(), String> = $check;
                check(text).map_err(|expected| Invalid::new($field, expected))?;
                Ok(Self(text.into()))
            }
        }

        impl Serialize for $name {
            fn serialize<S: Serializer>(&self, to: S) -> Result<S::Ok, S::Error> {
                to.serialize_str(&self.0)
            }
        }

        impl<'de> Deserialize<'de> for $name {
            fn deserialize<D: Deserializer<'de>>(from: D) -> Result<Self, D::Error> {
                deserialize_text(from, Self::checked)
            }
        }

        impl TryFrom<String> for $name {
            type Error = Invalid;
            fn try_from(text: String) -> Result<Self, Invalid> {
                Self::checked(&text)
            }
        }

        impl FromStr for $name {
            type Err = Invalid;
            /// Reads typed text. A recovery key in the wrong field is refused, since ids are shown to
            /// everybody.
            fn from_str(text: &str) -> Result<Self, Invalid> {
                check_is_none($field, text)?;
                if text.is_ascii() { Self::checked(text) } else { Self::checked(&composed(text)) }
            }
        }

        impl From<$name> for String {
            fn from(id: $name) -> String {
                id.0.into()
            }
        }

        impl fmt::Display for $name {
            fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
                f.write_str(&self.0)
            }
        }
    };
}

mod host;
mod identity;
mod machine;
mod position;
mod timestamp;
mod user;

pub use self::host::{FLEET_INFIX, JAMF_INFIX, name_parts, real_domain, short_domain};
pub use self::identity::{Identity, Role, person_of};
pub use self::machine::{MACHINE_ID_MAX_BYTES, MachineId, VOLUME_ID_MAX_BYTES, VolumeId, with_domain_before};
pub use self::position::{JournalPlace, LogPosition};
pub use self::timestamp::Timestamp;
pub use self::user::{LOCAL_DOMAIN, USER_PART_MAX_BYTES, UserName};

/// Checks a name for a segment of a SPIFFE path (SPIFFE-ID §2.2: letters, digits, dot, hyphen, underscore).
fn check_name(text: &str, max: usize) -> Result<(), String> {
    let well_formed = (1..=max).contains(&text.len())
        && text.bytes().all(|b| b.is_ascii_alphanumeric() || matches!(b, b'.' | b'-' | b'_'))
        && !text.bytes().all(|b| b == b'.');
    if well_formed {
        Ok(())
    } else {
        Err(format!(
            "1 to {max} characters: only the letters A to Z (in either case), digits, dots, hyphens and \
             underscores. Use a name without spaces, accents or umlauts, such as BUERO-1 for BÜRO 1"
        ))
    }
}

string_id!(
    /// The name of a cluster: the trust domain of its identities (SPIFFE-ID §2.1, lower case).
    ClusterName,
    "cluster",
    |text| {
        let well_formed = (1..=NAME_MAX_BYTES).contains(&text.len())
            && text
                .bytes()
                .all(|b| b.is_ascii_lowercase() || b.is_ascii_digit() || matches!(b, b'.' | b'-' | b'_'));
        if well_formed {
            return Ok(());
        }
        Err(format!(
            "1 to {NAME_MAX_BYTES} characters: only the lower-case letters a to z, digits, dots, hyphens \
             and underscores, as in acme-prod"
        ))
    }
);

/// Declares an id that is a UUID.
macro_rules! uuid_id {
    ($(#[$doc:meta])* $name:ident) => {
        $(#[$doc])*
        #[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
        pub struct $name(pub Uuid);

        impl fmt::Display for $name {
            fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
                self.0.fmt(f)
            }
        }
    };
}

uuid_id!(
    /// The identity of one cluster's history. A cluster that is rebuilt after loss of quorum gets a new one.
    ClusterId
);
uuid_id!(
    /// The id of an enrolment key: a hash of its secret.
    EnrolmentKeyId
);
uuid_id!(
    /// A device: a hash of its public key, or of the name of its fleet key.
    DeviceId
);
uuid_id!(
    /// A person who has an account or several names.
    PersonId
);
uuid_id!(
    /// One request of one caller. Retries carry the same id.
    RequestId
);
uuid_id!(
    /// The id of a recovery key: the protector's GUID for BitLocker, otherwise a UUID drawn by the caller.
    KeyId
);

impl RequestId {
    /// The id of the import that the calls with this trace id make up.
    pub fn of_import(trace: &str) -> Self {
        Self::derived(&[b"import", trace.as_bytes()])
    }

    /// The id of a request that `parts` identify, so that every retry has the same one.
    pub fn derived(parts: &[&[u8]]) -> Self {
        let label = Canonical::new("strongroom request id v1");
        Self(KeyId::derived(&parts.iter().fold(label, |hashed, part| hashed.bytes(part)).sha256()).0)
    }

    /// The id of the invitation whose token has this secret.
    pub fn of_invitation(secret: &[u8]) -> Self {
        Self::derived(&[b"invitation", secret])
    }

    /// The identity, in `role`, of a caller whose only credential is this invitation.
    pub fn invitee(self, cluster: ClusterName, role: Role) -> Identity {
        Identity { cluster, role, name: format!("invitation-{self}") }
    }

    /// Its row key.
    pub fn row_key(&self) -> Vec<u8> {
        self.0.as_bytes().to_vec()
    }
}

impl DeviceId {
    /// The id of the device with this credential.
    pub fn of(credential: &[u8]) -> Self {
        Self(RequestId::derived(&[b"device", credential]).0)
    }
}

impl FromStr for KeyId {
    type Err = Invalid;
    /// Accepts either case, braces as BitLocker prints them, and any separators between the groups.
    fn from_str(text: &str) -> Result<Self, Invalid> {
        let id = Uuid::try_parse(text).ok().or_else(|| {
            let letters =
                text.chars().filter(|letter| !is_separator(*letter) && !matches!(letter, '{' | '}'));
            let digits: Option<String> = letters.map(hex_digit).collect();
            digits.and_then(|digits| Uuid::try_parse(&digits).ok())
        });
        id.map(Self).ok_or_else(|| {
            Invalid::new(
                "key_id",
                "a UUID: the whole ID of 32 characters (0-9 and A-F), in groups of 8-4-4-4-12 with hyphens \
                 between them",
            )
        })
    }
}

impl KeyId {
    /// An id for a key that came without one, derived from a hash. Its UUID version tells it from an id of
    /// BitLocker.
    pub fn derived(hash: &[u8; 32]) -> Self {
        let (half, _) = hash.split_first_chunk::<16>().expect("a hash of 32 bytes");
        Self(uuid::Builder::from_custom_bytes(*half).into_uuid())
    }

    /// Whether this id was derived here. No locked screen shows such an id.
    pub fn is_derived(self) -> bool {
        self.0.get_version() == Some(uuid::Version::Custom)
    }

    /// Derives the id of a key that was sent without one. The same secret on the same volume always gets the same id,
    /// so the key is stored once however often it is sent.
    pub fn of_secret(
        machine: &MachineId,
        volume: &VolumeId,
        kind: SecretKind,
        fingerprint: &Fingerprint,
    ) -> Self {
        let place = Canonical::new(DERIVED_ID_LABEL).text(machine.as_str()).text(&volume.folded());
        Self::derived(&place.text(kind.as_str()).bytes(&fingerprint.0).sha256())
    }

    /// The alternative ID for a salvaged secret whose own ID is taken by another secret.
    #[must_use]
    pub fn beside(self, fingerprint: &Fingerprint) -> Self {
        Self::derived(&Canonical::new(BESIDE_LABEL).bytes(self.0.as_bytes()).bytes(&fingerprint.0).sha256())
    }

    /// Its row key.
    pub fn row_key(&self) -> Vec<u8> {
        self.0.as_bytes().to_vec()
    }
}

impl EnrolmentKeyId {
    /// The placeholder for a device that enrolled without a key. No secret has this id.
    pub const NONE: Self = Self(Uuid::nil());

    /// The id of the key with this secret.
    pub fn of_secret(secret: &[u8]) -> Self {
        Self(RequestId::derived(&[b"enrolment key", secret]).0)
    }

    /// The identity of a caller who has only this key.
    pub fn holder(self, cluster: ClusterName) -> Identity {
        Identity { cluster, role: Role::Agent, name: format!("enrolment-key-{self}") }
    }
}
