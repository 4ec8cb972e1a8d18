//! Who a caller is, and in which role.

use std::fmt;
use std::str::FromStr;

use serde::{Deserialize, Deserializer, Serialize, Serializer};
use unicode_normalization::char::is_combining_mark;
use unicode_normalization::is_nfc;

use super::{ClusterName, Invalid, NAME_MAX_BYTES, NodeId, UserName, check_name, deserialize_text};
use crate::named;

/// What an identity may do. In its certificate the role is the first path segment of the SPIFFE URI.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum Role {
    /// A device: escrows keys and asks for rotation, for its own machine only.
    Agent,
    /// Reads reports and the audit trail.
    Auditor,
    /// Reveals a key to a user who is named and on record for the machine.
    Helpdesk,
    /// Reveals a key by its id alone.
    HelpdeskAdvanced,
    /// Escrows keys of any machine, in bulk.
    Importer,
    /// A member of the cluster.
    Node,
    /// Sets policy and rotates the keyring.
    Officer,
    /// Adds and removes nodes, backs up, upgrades.
    Operator,
    /// An end user, who sees only keys of machines on which that user is on record.
    SelfService,
}

named!(Role, "role":
    Agent = "agent",
    Auditor = "auditor",
    Helpdesk = "helpdesk",
    HelpdeskAdvanced = "helpdesk-advanced",
    Importer = "importer",
    Node = "node",
    Officer = "officer",
    Operator = "operator",
    SelfService = "self-service",
);

/// The identity of a caller: a SPIFFE id, `spiffe://<cluster>/<role>/<name>`.
#[derive(Debug, Clone, PartialEq, Eq, Hash)]
pub struct Identity {
    /// The cluster that vouches for it.
    pub cluster: ClusterName,
    /// What it may do.
    pub role: Role,
    /// Its name within the role: a machine id for agents, a node id for nodes, `DOMAIN/NAME` for end users,
    /// otherwise a person or a service.
    pub name: String,
}

impl Identity {
    /// The identity of `name` in `role`.
    ///
    /// # Errors
    /// [`Invalid`] if the name does not fit in a SPIFFE path segment; that of a person may also have apostrophes and
    /// letters of any script. A [`Role::Node`] must have a node id, a [`Role::SelfService`] two segments: the user's
    /// domain and name.
    pub fn new(cluster: ClusterName, role: Role, name: &str) -> Result<Self, Invalid> {
        match (role, name.split_once('/')) {
            (Role::SelfService, Some((domain, user))) => {
                for part in [domain, user] {
                    check_personal_name(part).map_err(|expected| {
                        let whole = "a domain and an account name, such as CORP/jane.smith";
                        Invalid::new("name", format!("{whole}. Each part must be {expected}"))
                    })?;
                }
            }
            (Role::SelfService, None) => {
                return Err(Invalid::new(
                    "name",
                    "the name of a self-service user with its domain, as in CORP/jane",
                ));
            }
            (Role::Agent | Role::Importer | Role::Node, _) => {
                check_name(name, NAME_MAX_BYTES).map_err(|expected| Invalid::new("name", expected))?;
            }
            _ => check_personal_name(name).map_err(|expected| Invalid::new("name", expected))?,
        }
        let identity = Self { cluster, role, name: name.to_owned() };
        if role == Role::Node && identity.node_id().is_none() {
            return Err(Invalid::new("name", "a node id: a whole number from 1, without leading zeros"));
        }
        Ok(identity)
    }

    /// The name of an account as somebody has typed it. Certificates have a slash where Windows has a backslash.
    ///
    /// # Errors
    /// [`Invalid`] if it is empty.
    pub fn typed_name(text: &str) -> Result<String, Invalid> {
        let name = Some(text.trim().replace('\\', "/")).filter(|name| !name.is_empty());
        name.ok_or_else(|| {
            Invalid::new("name", "The name is empty. Give the name of an account, such as jane.")
        })
    }

    /// The name of a person, with an underscore in place of each character that an identity cannot have.
    pub fn usable_name(name: &str) -> String {
        name.replace(|letter: char| !is_personal_letter(letter), "_")
    }

    /// The node id, if this is a node.
    pub fn node_id(&self) -> Option<NodeId> {
        let id: NodeId = self.name.parse().ok().filter(|id| *id > 0)?;
        (self.role == Role::Node && id.to_string() == self.name).then_some(id)
    }

    /// The user name, if this is an end user.
    pub fn user(&self) -> Option<UserName> {
        let (domain, name) = self.name.split_once('/').filter(|_| self.role == Role::SelfService)?;
        Some(UserName::unchecked(domain, name))
    }

    /// The account name, in lower case. Limits are counted by it, and nobody approves a reveal that the same
    /// account asked for.
    ///
    /// Role and domain are left out: somebody with two roles is still one person, and only end users are
    /// named with a domain. Two people whose accounts have the same name count as one. They see fewer keys
    /// and approve less, never more.
    pub fn person(&self) -> String {
        person_of(&self.name)
    }

    /// Whether releases before 0.2.0 can read the name.
    pub fn is_plain(&self) -> bool {
        self.name.split('/').all(|part| check_name(part, NAME_MAX_BYTES).is_ok())
    }

    /// The form in a certificate, where a URI is ASCII: other characters are percent-encoded.
    pub fn to_uri(&self) -> String {
        let encoded = |part: &str| form_urlencoded::byte_serialize(part.as_bytes()).collect::<String>();
        Self { name: self.name.split('/').map(encoded).collect::<Vec<_>>().join("/"), ..self.clone() }.text()
    }

    /// Reads the form in a certificate.
    ///
    /// # Errors
    /// [`Invalid`] if it is no identity, or is not written as [`Identity::to_uri`] writes it.
    pub fn from_uri(uri: &str) -> Result<Self, Invalid> {
        let decoded = form_urlencoded::parse(uri.as_bytes()).next().map(|(text, _)| text).unwrap_or_default();
        let identity: Self = decoded.parse()?;
        // One spelling only, so that a CA which restricts its names cannot be misled.
        if identity.to_uri() == uri {
            return Ok(identity);
        }
        Err(Invalid::new(
            "identity",
            "a URI in which just apostrophes and letters outside ASCII are percent-encoded",
        ))
    }

    fn text(&self) -> String {
        ["spiffe://", self.cluster.as_str(), "/", self.role.as_str(), "/", &self.name].concat()
    }
}

fn is_personal_letter(letter: char) -> bool {
    // The lower case of the Kelvin sign is a k: such a letter would make two names one person.
    let is_letter = (letter.is_alphanumeric() || is_combining_mark(letter))
        && (letter.is_ascii() || !letter.to_lowercase().all(|lower| lower.is_ascii()));
    is_letter || ".-_'".contains(letter)
}

fn check_personal_name(text: &str) -> Result<(), String> {
    let is_well_formed = (1..=NAME_MAX_BYTES).contains(&text.len())
        && text.chars().all(is_personal_letter)
        && !text.bytes().all(|letter| letter == b'.')
        && (text.is_ascii() || is_nfc(text));
    if is_well_formed {
        return Ok(());
    }
    Err(format!(
        "an account name such as jane.smith: 1 to {NAME_MAX_BYTES} bytes, with only letters, digits, dots, \
         hyphens, underscores and apostrophes (no spaces or @)"
    ))
}

impl fmt::Display for Identity {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.text())
    }
}

impl Serialize for Identity {
    fn serialize<S: Serializer>(&self, to: S) -> Result<S::Ok, S::Error> {
        to.serialize_str(&self.text())
    }
}

impl<'de> Deserialize<'de> for Identity {
    fn deserialize<D: Deserializer<'de>>(from: D) -> Result<Self, D::Error> {
        deserialize_text(from, str::parse)
    }
}

impl FromStr for Identity {
    type Err = Invalid;
    fn from_str(text: &str) -> Result<Self, Invalid> {
        let shape = || {
            Invalid::new(
                "identity",
                "an identity in the form spiffe://CLUSTER/ROLE/NAME, such as spiffe://acme/officer/jane",
            )
        };
        let mut parts = text.strip_prefix("spiffe://").ok_or_else(shape)?.splitn(3, '/');
        let (Some(cluster), Some(role), Some(name)) = (parts.next(), parts.next(), parts.next()) else {
            return Err(shape());
        };
        Self::new(cluster.parse()?, role.parse()?, name)
    }
}

impl TryFrom<String> for Identity {
    type Error = Invalid;
    fn try_from(text: String) -> Result<Self, Invalid> {
        text.parse()
    }
}

impl From<Identity> for String {
    fn from(identity: Identity) -> String {
        identity.to_string()
    }
}

/// The account in the name of an identity, in lower case.
pub fn person_of(name: &str) -> String {
    name.rsplit_once('/').map_or(name, |(_, account)| account).to_lowercase()
}
