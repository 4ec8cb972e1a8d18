//! The parts of a machine's id: its host name and its domain, or the form that another system gave it.

use data_encoding::{HEXLOWER, HEXUPPER};
use uuid::Uuid;

use super::MachineId;
use crate::digest::Canonical;
use crate::typed::{is_same_in_lower_case, lower};

/// The hash label for names that are too long for an id.
const LONG_NAME_HASH_LABEL: &str = "strongroom machine in domain v1";
/// The prefix of the placeholder ids for unknown computers.
const STAND_IN_PREFIX: &str = "NO-MACHINE-";
/// Placeholders that computers report if they have no domain.
const PLACEHOLDER_DOMAINS: [&str; 4] = ["local", "localdomain", "localhost", "workgroup"];
/// The text between the server and the host number in a Fleet id, as in `SERVER-host-fleet-701`.
pub const FLEET_INFIX: &str = "-host-fleet-";
/// The text between the server and the computer number in a Jamf id, as in `SERVER-computer-jamf-716`.
pub const JAMF_INFIX: &str = "-computer-jamf-";

impl MachineId {
    /// The host name and the domain, which may be empty. The part after the first dot is a domain only if it ends in a
    /// label of two or more letters, so an IP address or an inventory number is all host name.
    pub fn parts(&self) -> (&str, &str) {
        name_parts(self.as_str())
    }

    /// The placeholder id under which a key is stored if its computer is unknown. It has no users, and appears in no
    /// report. `digest` distinguishes the key from others.
    pub fn stand_in(digest: &[u8]) -> Self {
        Self::try_from(format!("{STAND_IN_PREFIX}{:.16}", HEXUPPER.encode(digest)))
            .expect("digits, by construction")
    }

    /// Whether this id is a placeholder for an unknown computer.
    pub fn is_stand_in(&self) -> bool {
        self.as_str()
            .get(..STAND_IN_PREFIX.len())
            .is_some_and(|start| start.eq_ignore_ascii_case(STAND_IN_PREFIX))
            || *self == Self::none()
    }

    /// Whether both ids have the same host name, ignoring case and domain.
    pub fn has_host_of(&self, other: &Self) -> bool {
        is_same_in_lower_case(self.parts().0, other.parts().0)
    }

    /// The id for a computer with this name in `domain`, for use when a computer in another domain already has the
    /// plain name as its id.
    pub fn in_domain(&self, domain: &str) -> Self {
        let short = short_domain(domain);
        // `CORP1` after a name is not recognised as a domain, but `CORP1.domain` is.
        let domains = [domain.to_owned(), short.clone(), format!("{short}.domain")];
        let ids = domains.iter().filter_map(|domain| Self::try_from(format!("{self}.{domain}")).ok());
        ids.into_iter().find(|id| id.parts().0 == self.as_str()).unwrap_or_else(|| {
            // The name and the domain together are too long for an id.
            let digest = Canonical::new(LONG_NAME_HASH_LABEL)
                .text(&lower(self.as_str()))
                .text(&lower(domain))
                .sha256();
            Self::try_from(HEXLOWER.encode(&digest[..16])).expect("digits, by construction")
        })
    }

    /// Whether this has the form of another system's id.
    pub fn is_source_id(&self) -> bool {
        self.is_source_number() || self.guid().is_some()
    }

    /// The GUID, if this is the id of an Entra device.
    pub fn guid(&self) -> Option<Uuid> {
        self.as_str().parse().ok().map(uuid::fmt::Hyphenated::into_uuid)
    }

    /// Whether this is an id of Fleet or Jamf. People who search for a key do not know such ids.
    pub fn is_source_number(&self) -> bool {
        let rest = self.as_str().trim_end_matches(|letter: char| letter.is_ascii_digit());
        rest != self.as_str() && (rest.ends_with(FLEET_INFIX) || rest.ends_with(JAMF_INFIX))
    }
}

/// As [`MachineId::parts`], for any name.
pub fn name_parts(name: &str) -> (&str, &str) {
    if !name.bytes().any(|byte| matches!(byte, b'.' | b'$')) {
        return (name, "");
    }
    // A fully qualified name may end in a dot, and a computer's account name ends in a dollar sign.
    let whole = Some(name.trim_end_matches(['.', '$'])).filter(|whole| !whole.is_empty()).unwrap_or(name);
    let Some((host, domain)) = whole.split_once('.') else { return (whole, "") };
    let last = domain.rsplit('.').next().unwrap_or_default();
    let is_domain = last.len() > 1 && last.bytes().all(|letter| letter.is_ascii_alphabetic());
    if host.is_empty() || !is_domain { (whole, "") } else { (host, real_domain(domain)) }
}

/// The domain, or an empty text if it is a placeholder such as `WORKGROUP`.
pub fn real_domain(domain: &str) -> &str {
    if PLACEHOLDER_DOMAINS.iter().any(|placeholder| is_same_in_lower_case(placeholder, domain)) {
        ""
    } else {
        domain
    }
}

/// The first label of a domain, with every character but ASCII letters and digits replaced, so that it fits in an id.
pub fn short_domain(domain: &str) -> String {
    let first = domain.chars().take_while(|letter| *letter != '.');
    first.map(|letter| if letter.is_ascii_alphanumeric() { letter } else { '-' }).collect()
}
