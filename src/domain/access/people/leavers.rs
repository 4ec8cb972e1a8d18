//! People whose account an import has called disabled or expired. They get no key, and cannot act in any role.
//!
//! That is only a mark on the person. Nothing is deleted and no name is freed, so enabling the account undoes it all.

use serde::{Deserialize, Serialize};
use uuid::Uuid;

use super::Person;
use super::accounts::EndedAccount;
use crate::access::credentials::invitations::{PROFILES_MAX, ProfileRecord};
use crate::access::credentials::latest::Credential;
use crate::access::credentials::setup::profiles_of_setup;
use crate::access::credentials::source::Subject;
use crate::state::growth::AddedRow;
use crate::state::{Row as _, Rows, State, StateError, Table};
use crate::values::ids::{Identity, RequestId, Role, Timestamp, UserName, person_of};
use crate::values::refusal::Refusal;

/// The name of the profile that `setup` leaves if it does not know who runs it.
pub const UNNAMED_ADMINISTRATOR: &str = "admin";
/// Most people with one account name that are read. Old nodes can add fewer, so they cannot hide a real mark.
const NAMESAKES_MAX: usize = 256;

/// Added to a [`Person`] whose account is disabled.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Disabled {
    /// When the cluster learnt of it.
    pub since: Timestamp,
    /// The person's accounts that have ended. The mark goes with the last one.
    pub accounts: Vec<EndedAccount>,
    /// A salvage has made the person, only to carry this mark. Nobody vouches for its links, so it is deleted with the mark.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub is_of_stand_in: bool,
    /// A name of each other person who got this mark from the same salvaged change. They were one person in the lost history.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub parts: Vec<UserName>,
    /// The account names under which staff could still act in the lost history, as enabled namesakes do. The next import of the
    /// account clears them.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub spared_staff: Vec<String>,
}

impl AddedRow for Disabled {
    const TABLE: u8 = Table::Person as u8;
}

impl Disabled {
    /// The mark of `person`.
    ///
    /// # Errors
    /// [`StateError`] if the storage fails; the same holds for all functions below.
    pub fn of<R: Rows>(rows: &R, person: &Person) -> Result<Option<Self>, StateError> {
        Self::read(rows, &person.key())
    }

    /// The mark of a holder of any of `names`.
    pub fn of_names<'a, R: Rows>(
        rows: &R,
        names: impl IntoIterator<Item = &'a UserName>,
    ) -> Result<Option<Self>, StateError> {
        let mut checked: Vec<UserName> = Vec::new();
        for name in names {
            if checked.contains(name) {
                continue;
            }
            let Some(person) = Person::named(rows, name)? else { continue };
            if let Some(mark) = Self::of(rows, &person)? {
                return Ok(Some(mark));
            }
            checked.extend(person.names.into_iter().map(|own| own.name));
        }
        Ok(None)
    }

    /// The refusal of a disabled caller.
    pub fn refusal() -> Refusal {
        Refusal::Denied(
            "your account is disabled or expired in the directory: once it is enabled there, the next import ends this"
                .to_owned(),
        )
    }
}

/// Stays after the name of a disabled person is released or erased. The cluster cannot revoke what another CA has issued under that
/// name, so it refuses the certificates from before.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct FormerHolder {
    /// When the account was disabled.
    pub until: Timestamp,
}

impl AddedRow for FormerHolder {
    const TABLE: u8 = 172;
}

impl FormerHolder {
    /// The former holder of the name of `by`.
    pub fn of<R: Rows>(rows: &R, by: &Identity) -> Result<Option<Self>, StateError> {
        if !is_of_person(by.role) {
            return Ok(None);
        }
        let digest =
            by.user().map_or_else(|| Self::digest_of_staff(&by.person()), |user| Self::digest_of_user(&user));
        Self::read(rows, &digest.row_key())
    }

    /// The key for the `account` name of a member of staff.
    pub(crate) fn digest_of_staff(account: &str) -> RequestId {
        Self::digest(account, true)
    }

    /// The key for the `name` of a user.
    pub(crate) fn digest_of_user(name: &UserName) -> RequestId {
        Self::digest(&name.folded(), false)
    }

    /// A key is a hash, because the row outlasts an erasure. Its last bit tells staff from users, so that no old node can end more
    /// staff than its quota allows.
    fn digest(name: &str, is_of_staff: bool) -> RequestId {
        let hash = RequestId::derived(&[b"former holder", name.as_bytes()]).0.as_u128();
        RequestId(Uuid::from_u128(hash & !1 | u128::from(is_of_staff)))
    }

    pub(crate) fn is_of_staff(digest: RequestId) -> bool {
        digest.0.as_u128() & 1 == 1
    }

    /// Whether the cluster lacks it for the name with this `digest`.
    pub(crate) fn is_news<R: Rows>(&self, rows: &R, digest: RequestId) -> Result<bool, StateError> {
        Ok(Self::read(rows, &digest.row_key())?.is_none_or(|own| own.until < self.until))
    }

    /// Stores it if it is news, and returns whether it is.
    pub(crate) fn note<S: State>(&self, state: &mut S, digest: RequestId) -> Result<bool, StateError> {
        let is_news = self.is_news(state, digest)?;
        if is_news {
            self.clone().put(state, &digest.row_key());
        }
        Ok(is_news)
    }

    /// At most `limit` of them with their digests, after the digest `after`.
    pub(crate) fn page<R: Rows>(
        rows: &R,
        after: Option<RequestId>,
        limit: usize,
    ) -> Result<Vec<(RequestId, Self)>, StateError> {
        let after = after.map(|digest| digest.row_key().to_vec());
        let page = Self::list_with_keys(rows, &[], after.as_deref(), limit)?.into_iter();
        Ok(page.filter_map(|(key, own)| Some((RequestId(Uuid::from_slice(&key).ok()?), own))).collect())
    }
}

/// Whether a certificate of another CA in this role has the name of a person.
fn is_of_person(role: Role) -> bool {
    !matches!(role, Role::Agent | Role::Importer | Role::Node)
}

/// Whether the caller `by` is a disabled person.
pub fn stops_caller<R: Rows>(rows: &R, by: &Identity, credential: &Credential) -> Result<bool, StateError> {
    match credential {
        Credential::Account { subject, .. } => return stops_sign_in(rows, subject, &[]),
        Credential::Device(_) | Credential::ServiceToken => return Ok(false),
        Credential::Profile(_) => {}
        Credential::IssuedByHand | Credential::Unstated => {
            if !is_of_person(by.role) {
                return Ok(false);
            }
        }
    }
    match by.user() {
        Some(user) => Ok(Disabled::of_names(rows, [&user])?.is_some()),
        None if matches!(credential, Credential::Profile(_)) => stops_staff(rows, &by.person()),
        None => has_ended(rows, &by.person()),
    }
}

/// Whether the profiles with this `account` name are stopped.
pub fn stops_staff<R: Rows>(rows: &R, account: &str) -> Result<bool, StateError> {
    Ok(has_ended(rows, account)? && !is_nobodys(rows, account)?)
}

/// Whether the member of staff with this `account` name is a disabled person. Their profiles and certificates have no domain, and keep
/// their name after a rename. So a disabled account counts that has or had the name, unless an enabled one of another domain has it.
pub(crate) fn has_ended<R: Rows>(rows: &R, account: &str) -> Result<bool, StateError> {
    has_ended_with(rows, account, Vec::new())
}

/// As [`stops_staff`], if a further disabled person had that name, and this `sid`.
pub(crate) fn would_stop_staff<R: Rows>(
    rows: &R,
    account: &str,
    sid: Option<&UserName>,
) -> Result<bool, StateError> {
    Ok(has_ended_with(rows, account, vec![sid.and_then(domain_of)])? && !is_nobodys(rows, account)?)
}

fn domain_of(sid: &UserName) -> Option<String> {
    Some(sid.to_string().rsplit_once('-')?.0.to_owned())
}

/// `disabled` has the domains of further disabled accounts.
fn has_ended_with<R: Rows>(
    rows: &R,
    account: &str,
    mut disabled: Vec<Option<String>>,
) -> Result<bool, StateError> {
    let mut enabled = Vec::new();
    for name in Person::first_names_like(rows, &person_of(account), NAMESAKES_MAX)? {
        let Some(person) = Person::named(rows, &name)? else { continue };
        let sid = person.names.iter().map(|own| &own.name).find(|name| name.is_sid());
        if sid.is_some_and(is_built_in) {
            continue;
        }
        let domain = sid.and_then(domain_of);
        if let Some(mark) = Disabled::of(rows, &person)? {
            disabled.extend((!mark.spared_staff.contains(&person_of(account))).then_some(domain));
        } else if person.names.iter().any(|own| own.name == name && own.until.is_none()) {
            enabled.extend(domain);
        }
    }
    Ok(disabled.iter().any(|own| enabled.iter().all(|other| own.as_ref().is_none_or(|own| own == other))))
}

/// Whether `account` is only the profile that `setup` has named by itself. Many domains have a disabled account of that name.
pub(super) fn is_nobodys<R: Rows>(rows: &R, account: &str) -> Result<bool, StateError> {
    if account != UNNAMED_ADMINISTRATOR {
        return Ok(false);
    }
    let count = |all: Vec<ProfileRecord>| all.iter().filter(|own| person_of(&own.name) == account).count();
    let of_setup = count(profiles_of_setup(rows)?);
    Ok(of_setup > 0 && of_setup == count(rows.rows(&[], None, PROFILES_MAX)?))
}

/// Every domain has the accounts `Administrator`, `Guest` and the like, mostly disabled. They are nobody's.
pub(crate) fn is_built_in(sid: &UserName) -> bool {
    sid.is_sid()
        && sid.name().rsplit('-').next().is_some_and(|number| ["500", "501", "502", "503"].contains(&number))
}

/// Whether the account `subject`, which signs in with these `names`, is that of a disabled person. A first sign-in could
/// otherwise take the names away from the person who has the mark.
pub fn stops_sign_in<R: Rows>(rows: &R, subject: &Subject, names: &[UserName]) -> Result<bool, StateError> {
    let mut people = Vec::from_iter(Person::of_subject(rows, subject)?);
    for name in names {
        let holder = Person::named(rows, name)?;
        people.extend(holder.filter(|holder| holder.binding.is_none() && !holder.has_other_sid(names)));
    }
    for person in &people {
        if Disabled::of(rows, person)?.is_some() {
            return Ok(true);
        }
    }
    Ok(false)
}
