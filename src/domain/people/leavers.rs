//! Leavers: people whose account is disabled or expired according to an import. They get no key, and cannot act in any
//! role.
//!
//! A leaver only has a [`Disabled`] row, called the *mark*. No name is released, so enabling the
//! account restores its roles, but none of its ties, unless the mark was [provisional](Disabled::is_provisional).
//! [`accounts`](super::accounts) decides when a mark is set and cleared.

use serde::{Deserialize, Serialize};
use strongroom_values::ids::{Identity, RequestId, Role, Timestamp, UserName, person_of};
use strongroom_values::refusal::Refusal;
use strongroom_values::tally::DAY_MS;
use uuid::Uuid;

use super::Person;
use super::accounts::EndedAccount;
use super::invitations::{PROFILES_MAX, ProfileRecord};
use super::setup::profiles_of_setup;
use crate::callers::source::{Credential, Subject};
use crate::state::keyed::{Keyed, KeyedRow};
use crate::state::{Row as _, Rows, RowsExt as _, State, StateError, Table};

/// The name of the profile that `setup` creates if it does not know who is running it.
pub const UNNAMED_ADMINISTRATOR: &str = "admin";
/// For how long a [provisional](Disabled::is_provisional) mark keeps its person's ties. Later, their computers may have
/// changed hands.
const PROVISIONAL_DAYS: u64 = 7;
/// Most people with the same account name that are read. A salvage can add fewer than this, so the people from an old
/// node cannot hide a real mark.
const NAMESAKES_MAX: usize = 256;

/// The mark of a [`Person`] whose account is disabled or expired.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Disabled {
    /// When the cluster learnt that the account was disabled or expired.
    pub since: Timestamp,
    /// The person's disabled or expired accounts. The mark is cleared when the last of them is enabled.
    pub accounts: Vec<EndedAccount>,
    /// The person is a placeholder that exists only to carry this mark. The links between its names are
    /// unverified, so it is deleted together with the mark.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub is_of_stand_in: bool,
    /// One name of each other person who got this mark from the same salvaged change. In the salvaged data they were
    /// all one person.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub parts: Vec<UserName>,
    /// The account names whose staff this mark does not block, because in the salvaged data they could still act, for
    /// example because an enabled account had the same name. Cleared when an import confirms the mark.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub spared_staff: Vec<String>,
    /// The account was one of more than an import may end at once. It is blocked like any other, but its ties are only
    /// suspended, in case a faulty script has disabled it.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub is_provisional: bool,
}

impl KeyedRow for Disabled {
    const TABLE: Table = Table::Disabled;
}

impl Disabled {
    /// The mark of `person`.
    ///
    /// # Errors
    /// [`StateError`] if the storage fails; the same holds for all functions below.
    pub fn of(rows: &dyn Rows, person: &Person) -> Result<Option<Self>, StateError> {
        Self::read(rows, &person.key())
    }

    /// The mark of the first disabled person who holds any of `names`.
    pub fn of_names<'a>(
        rows: &dyn Rows,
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
            checked.extend(person.names.into_iter().map(|entry| entry.name));
        }
        Ok(None)
    }

    /// Whether enabling the account at the time `at` corrects a mistake, so that its ties come back.
    pub(crate) fn is_mistake_at(&self, at: Timestamp) -> bool {
        self.is_provisional && at.0 < self.since.0.saturating_add(PROVISIONAL_DAYS * DAY_MS)
    }

    /// The refusal of a disabled caller.
    pub fn refusal() -> Refusal {
        Refusal::Denied(
            "your account is disabled or expired in the directory. Once it is enabled there, access returns \
             with the next directory import"
                .to_owned(),
        )
    }
}

/// Remains after the name of a disabled person is released or erased. The cluster cannot revoke certificates that
/// another CA has issued for that name, so it refuses those that became valid up to `until`.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct FormerHolder {
    /// When the account was disabled.
    pub until: Timestamp,
}

impl KeyedRow for FormerHolder {
    const TABLE: Table = Table::FormerHolder;
}

impl FormerHolder {
    /// The former holder of the name of `by`.
    pub fn of(rows: &dyn Rows, by: &Identity) -> Result<Option<Self>, StateError> {
        if !is_human_role(by.role) {
            return Ok(None);
        }
        let digest =
            by.user().map_or_else(|| Self::digest_of_staff(&by.person()), |user| Self::digest_of_user(&user));
        Self::read(rows, &digest.row_key())
    }

    /// The row key for the `account` name of a member of staff.
    pub(crate) fn digest_of_staff(account: &str) -> RequestId {
        Self::digest(account, true)
    }

    /// The row key for the `name` of an end user.
    pub(crate) fn digest_of_user(name: &UserName) -> RequestId {
        Self::digest(&name.folded(), false)
    }

    /// The row key is a hash, because the row remains after the person is erased. Its last bit is set for staff, so
    /// that a salvage can count them, and an old node cannot block more staff than its quota allows.
    fn digest(name: &str, is_of_staff: bool) -> RequestId {
        let hash = RequestId::derived(&[b"former holder", name.as_bytes()]).0.as_u128();
        RequestId(Uuid::from_u128(hash & !1 | u128::from(is_of_staff)))
    }

    pub(crate) fn is_of_staff(digest: RequestId) -> bool {
        digest.0.as_u128() & 1 == 1
    }

    /// Whether the state has no row for `digest`, or only one with an earlier `until`.
    pub(crate) fn is_news(&self, rows: &dyn Rows, digest: RequestId) -> Result<bool, StateError> {
        Ok(Self::read(rows, &digest.row_key())?.is_none_or(|stored| stored.until < self.until))
    }

    /// Stores the row unless the state has one that is at least as late. Returns whether it was stored.
    pub(crate) fn note(&self, state: &mut dyn State, digest: RequestId) -> Result<bool, StateError> {
        let is_news = self.is_news(state, digest)?;
        if is_news {
            self.clone().put(state, &digest.row_key());
        }
        Ok(is_news)
    }

    /// Up to `limit` former holders with their digests, starting after the digest `after`.
    pub(crate) fn page(
        rows: &dyn Rows,
        after: Option<RequestId>,
        limit: usize,
    ) -> Result<Vec<(RequestId, Self)>, StateError> {
        let after = after.map(|digest| digest.row_key().to_vec());
        let page = rows
            .rows::<Keyed<Self>>(&[], after.as_deref(), limit)?
            .into_iter()
            .map(|Keyed { key, row }| (key, row));
        Ok(page.filter_map(|(key, holder)| Some((RequestId(Uuid::from_slice(&key).ok()?), holder))).collect())
    }
}

/// Whether a certificate from another CA with this role names a person, rather than a computer or a program.
fn is_human_role(role: Role) -> bool {
    !matches!(role, Role::Agent | Role::Importer | Role::Node)
}

/// Whether the caller `by` is blocked as a disabled person.
pub fn blocks_caller(rows: &dyn Rows, by: &Identity, credential: &Credential) -> Result<bool, StateError> {
    match credential {
        Credential::Account { subject, .. } => return blocks_sign_in(rows, subject, &[]),
        Credential::Device(_) | Credential::ServiceToken => return Ok(false),
        Credential::Profile(_) => {}
        Credential::IssuedByHand | Credential::Unstated => {
            if !is_human_role(by.role) {
                return Ok(false);
            }
        }
    }
    match by.user() {
        Some(user) => Ok(Disabled::of_names(rows, [&user])?.is_some()),
        None if matches!(credential, Credential::Profile(_)) => blocks_staff(rows, &by.person()),
        None => is_staff_disabled(rows, &by.person()),
    }
}

/// Whether the staff profiles with this `account` name are blocked.
pub fn blocks_staff(rows: &dyn Rows, account: &str) -> Result<bool, StateError> {
    Ok(is_staff_disabled(rows, account)? && !is_default_admin(rows, account)?)
}

/// Whether the member of staff with this `account` name is a disabled person.
///
/// Staff profiles and certificates have no domain, and keep their name after a rename. So any disabled account that has
/// or had the name counts, unless an enabled account in another domain has it now. For example, disabling `CORP\kim`
/// blocks the profile `kim`, unless `LAB\kim` is enabled. Domains are compared by SID.
pub(crate) fn is_staff_disabled(rows: &dyn Rows, account: &str) -> Result<bool, StateError> {
    has_ended_with(rows, account, Vec::new())
}

/// Like [`blocks_staff`], assuming that one more disabled person had that name and this `sid`.
pub(crate) fn would_block_staff(
    rows: &dyn Rows,
    account: &str,
    sid: Option<&UserName>,
) -> Result<bool, StateError> {
    Ok(has_ended_with(rows, account, vec![sid.and_then(domain_of)])? && !is_default_admin(rows, account)?)
}

fn domain_of(sid: &UserName) -> Option<String> {
    Some(sid.to_string().rsplit_once('-')?.0.to_owned())
}

/// Like [`is_staff_disabled`], assuming further disabled accounts in `disabled_domains`. `None` is an unknown domain, for which
/// no enabled account makes an exception.
fn has_ended_with(
    rows: &dyn Rows,
    account: &str,
    mut disabled_domains: Vec<Option<String>>,
) -> Result<bool, StateError> {
    let mut enabled_domains = Vec::new();
    for name in Person::first_names_like(rows, &person_of(account), NAMESAKES_MAX)? {
        let Some(person) = Person::named(rows, &name)? else { continue };
        let sid = person.names.iter().map(|entry| &entry.name).find(|name| name.is_sid());
        if sid.is_some_and(is_built_in) {
            continue;
        }
        let domain = sid.and_then(domain_of);
        if let Some(mark) = Disabled::of(rows, &person)? {
            disabled_domains.extend((!mark.spared_staff.contains(&person_of(account))).then_some(domain));
        } else if person.names.iter().any(|entry| entry.name == name && entry.until.is_none()) {
            enabled_domains.extend(domain);
        }
    }
    Ok(disabled_domains.iter().any(|disabled| {
        enabled_domains.iter().all(|enabled| disabled.as_ref().is_none_or(|disabled| disabled == enabled))
    }))
}

/// Whether `account` is [`UNNAMED_ADMINISTRATOR`], and only profiles created by `setup` have that name. Many domains
/// have an unrelated disabled account with the same name, which must not block those profiles.
pub(crate) fn is_default_admin(rows: &dyn Rows, account: &str) -> Result<bool, StateError> {
    if account != UNNAMED_ADMINISTRATOR {
        return Ok(false);
    }
    let count = |profiles: Vec<ProfileRecord>| {
        profiles.iter().filter(|profile| person_of(&profile.name) == account).count()
    };
    let of_setup = count(profiles_of_setup(rows)?);
    Ok(of_setup > 0 && of_setup == count(rows.rows(&[], None, PROFILES_MAX)?))
}

/// Whether `sid` is that of a built-in account such as `Administrator` or `Guest`. Every domain has these accounts,
/// mostly disabled, and they belong to no person.
pub(crate) fn is_built_in(sid: &UserName) -> bool {
    sid.is_sid()
        && sid.name().rsplit('-').next().is_some_and(|number| ["500", "501", "502", "503"].contains(&number))
}

/// Whether the account `subject`, which signs in with these `names`, belongs to a disabled person. The names are
/// checked too, because a first sign-in could otherwise take them away from the person who has the mark.
pub fn blocks_sign_in(rows: &dyn Rows, subject: &Subject, names: &[UserName]) -> Result<bool, StateError> {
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
