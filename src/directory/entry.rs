//! An entry of the directory, and what its attributes say about an account.

use ldap3::asn1::StructureTag;
use strongroom_values::ids::{Timestamp, UserName};
use zeroize::Zeroizing;

use crate::Domain;

/// The filter for the accounts of people. Computers and trusts are users too, but of other types.
pub const PEOPLE: &str = "(sAMAccountType=805306368)";
/// The attributes that [`Entry::sid`], [`Entry::state`] and [`Entry::names`] read.
pub const PERSON_ATTRIBUTES: [&str; 5] =
    ["objectSid", "sAMAccountName", "userPrincipalName", "userAccountControl", "accountExpires"];

/// The bit of `userAccountControl` for a disabled account.
const DISABLED: i64 = 2;
/// From 1601, where the times of Windows begin, to 1970.
const UNIX_EPOCH_MS: i64 = 11_644_473_600_000;
const TICKS_PER_MS: i64 = 10_000;
/// The attempts before a lockout that we leave to the owner, and to other nodes that try at the same moment.
const LOCKOUT_MARGIN: i64 = 3;

/// When wrong passwords lock an account.
#[derive(Debug, Clone, Copy, Default)]
pub(crate) struct Lockout {
    /// Zero means never.
    pub threshold: i64,
    /// How long a wrong password counts.
    pub window_ms: i64,
}

/// Whether an account may be used. A locked account is enabled: its owner has not left.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
#[allow(missing_docs, reason = "the names describe them")]
pub enum AccountState {
    Enabled,
    Disabled,
    Expired,
}

/// An entry. Its values are wiped and cannot be printed, because one may be a recovery password.
pub struct Entry {
    /// The distinguished name.
    pub dn: String,
    values: Vec<(String, Zeroizing<Vec<u8>>)>,
}

impl Entry {
    /// The library's own reader panics on a malformed entry, and takes some SIDs for text.
    pub(crate) fn parse(entry: StructureTag) -> Option<Self> {
        let pair = |tag: StructureTag| {
            let [name, list] = <[StructureTag; 2]>::try_from(tag.expect_constructed()?).ok()?;
            Some((String::from_utf8(name.expect_primitive()?).ok()?, list.expect_constructed()?))
        };
        let ((dn, attributes), mut values) = (pair(entry)?, Vec::new());
        for attribute in attributes {
            let (name, list) = pair(attribute)?;
            for value in list {
                values.push((name.clone(), Zeroizing::new(value.expect_primitive()?)));
            }
        }
        Some(Self { dn, values })
    }

    /// All values of the attribute `name`.
    pub fn values(&self, name: &str) -> Vec<&[u8]> {
        let named = self.values.iter().filter(|(known, _)| known.eq_ignore_ascii_case(name));
        named.map(|(_, value)| value.as_slice()).collect()
    }

    /// The first value of the attribute `name`.
    pub fn bytes(&self, name: &str) -> Option<&[u8]> {
        self.values(name).first().copied()
    }

    /// The first value of the attribute `name`, if it is text.
    pub fn text(&self, name: &str) -> Option<&str> {
        str::from_utf8(self.bytes(name)?).ok()
    }

    pub(crate) fn number(&self, name: &str) -> Option<i64> {
        self.text(name)?.parse().ok()
    }

    /// The SID of the account or group.
    pub fn sid(&self) -> Option<String> {
        sid_text(self.bytes("objectSid")?)
    }

    /// The state of the account at `now`; `None` if our account may not read it.
    pub fn state(&self, now: Timestamp) -> Option<AccountState> {
        if self.number("userAccountControl")? & DISABLED != 0 {
            return Some(AccountState::Disabled);
        }
        // Zero means never, and so does the largest number.
        let end = self
            .number("accountExpires")
            .filter(|ticks| *ticks > 0)
            .map(|ticks| ticks / TICKS_PER_MS - UNIX_EPOCH_MS);
        let has_expired = end.is_some_and(|end| u64::try_from(end).unwrap_or(0) <= now.0);
        Some(if has_expired { AccountState::Expired } else { AccountState::Enabled })
    }

    /// The rules in these attributes of a domain or a password policy; `None` if our account may not read them.
    pub(crate) fn lockout(&self, [threshold, window]: [&str; 2]) -> Option<Lockout> {
        // Windows writes a duration as a negative number.
        let window_ms = (self.number(window)? / TICKS_PER_MS).abs();
        Some(Lockout { threshold: self.number(threshold)?.clamp(0, i32::MAX.into()), window_ms })
    }

    /// Whether this account has had so many wrong passwords, by its `rules`, that we send no further one.
    pub(crate) fn is_near_lockout(&self, rules: Lockout, now: Timestamp) -> bool {
        let Lockout { threshold, window_ms } = rules;
        // A low threshold must still forgive a typing error.
        let allowed = (threshold - LOCKOUT_MARGIN).max((threshold + 1) / 2);
        // Windows keeps a count that no longer matters.
        let end = self.number("badPasswordTime").unwrap_or(0) / TICKS_PER_MS - UNIX_EPOCH_MS + window_ms;
        threshold > 0
            && self.number("badPwdCount").unwrap_or(0) >= allowed
            && u64::try_from(end).is_ok_and(|end| now.0 < end)
    }

    /// The names of a person: `DOMAIN\name` first, then the user principal name and the SID. Empty if the first
    /// cannot be used. An account without a principal name has `name@dns.domain`, as in Windows.
    pub fn names(&self, domain: &Domain) -> Vec<UserName> {
        let account = self.text("sAMAccountName").unwrap_or_default();
        let Ok(first) = UserName::try_from(format!(r"{}\{account}", domain.short_name)) else {
            return Vec::new();
        };
        let principal = match self.text("userPrincipalName") {
            Some(principal) => principal.to_owned(),
            None => format!("{account}@{}", domain.dns_name),
        };
        // The attribute takes any text, so it could spell the account name or the SID of somebody else.
        let is_usual = !principal.contains(['\\', '/'])
            && principal.trim() == principal
            && principal.rsplit_once('@').is_some_and(|(_, suffix)| suffix.contains('.'));
        let others = is_usual.then_some(principal).into_iter().chain(self.sid());
        [first].into_iter().chain(others.filter_map(|text| UserName::typed(&text, None).ok())).collect()
    }
}

/// A binary SID as `S-1-5-21-…` (MS-DTYP §2.4.2).
pub fn sid_text(bytes: &[u8]) -> Option<String> {
    let (&[1, count, a, b, c, d, e, f], rest) = bytes.split_first_chunk::<8>()? else { return None };
    if rest.len() != usize::from(count) * 4 {
        return None;
    }
    let numbers = rest.as_chunks::<4>().0.iter().map(|number| u32::from_le_bytes(*number).to_string());
    let authority = format!("S-1-{}", u64::from_be_bytes([0, 0, a, b, c, d, e, f]));
    Some([authority].into_iter().chain(numbers).collect::<Vec<_>>().join("-"))
}
