//! From a typed name to an account, and from its groups to roles.

use std::collections::{BTreeMap, BTreeSet};

use strongroom_config::GROUP_PLACEHOLDER;
use strongroom_domain::callers::scope::Scope;
use strongroom_protocol::clock::now;
use strongroom_values::ids::{Role, UserName};
use strongroom_values::typed::{composed, lower};

use crate::entry::Lockout;
use crate::{AccountState, Connection, DirectoryError, PEOPLE, PERSON_ATTRIBUTES, Search, escaped, sid_text};

/// Longest name that is looked up.
const TYPED_MAX_BYTES: usize = 512;
/// The attributes with the threshold and the window of a domain.
const DOMAIN_LOCKOUT: [&str; 2] = ["lockoutThreshold", "lockOutObservationWindow"];
/// The same of a fine-grained password policy, which replaces the domain's rules for its accounts.
const POLICY_LOCKOUT: [&str; 2] = ["msDS-LockoutThreshold", "msDS-LockoutObservationWindow"];
/// Stands in for a policy that we may not read. By default, only administrators may.
const STRICT_LOCKOUT: Lockout = Lockout { threshold: 3, window_ms: 30 * 60 * 1_000 };

/// What the directory says about a person who wants to sign in.
#[derive(Debug)]
pub struct Member {
    /// The distinguished name.
    pub dn: String,
    /// The SID, which is never given to another account.
    pub sid: String,
    /// `DOMAIN\name`.
    pub name: UserName,
    /// The principal name and the SID.
    pub other_names: Vec<UserName>,
    /// Whether the account may be used.
    pub state: AccountState,
    /// The roles, each with the groups of machines that it is limited to.
    pub roles: BTreeMap<Role, Scope>,
    /// The groups in the settings that the domain does not have.
    pub unknown_groups: BTreeSet<String>,
}

impl Connection {
    /// The person who is called `typed`: `name`, `DOMAIN\name` or a principal name. `groups` give the roles.
    pub async fn member(
        &mut self,
        typed: &str,
        groups: &BTreeMap<Role, Vec<String>>,
    ) -> Result<Option<Member>, DirectoryError> {
        let mut found = Vec::new();
        for (attribute, value) in self.readings(&composed(typed.trim())) {
            if found.is_empty() {
                let filter = format!("(&{PEOPLE}({attribute}={}))", escaped(value));
                found = self.find(Search::new(&self.domain.base, &filter, &PERSON_ATTRIBUTES)).await?;
            }
        }
        // A principal name that two accounts share identifies neither.
        let [entry] = &found[..] else { return Ok(None) };
        let mut names = entry.names(&self.domain).into_iter();
        let Some(name) = names.next() else { return Ok(None) };
        // Unlike `memberOf`, this has nested groups and the primary one. So it is never empty.
        let token = self.read(&entry.dn, &["tokenGroups"]).await?;
        let own: BTreeSet<String> =
            token.iter().flat_map(|token| token.values("tokenGroups")).filter_map(sid_text).collect();
        let (Some(sid), Some(state), false) = (entry.sid(), entry.state(now()), own.is_empty()) else {
            return Err(DirectoryError::Answer(format!(
                "the service account in directory.user cannot read the status or the groups of {name}. \
                 Add the service account to the groups Pre-Windows 2000 Compatible Access and Windows \
                 Authorization Access Group, and check that a global catalog is running"
            )));
        };
        let mut member = Member {
            dn: entry.dn.clone(),
            sid,
            name,
            other_names: names.collect(),
            state,
            roles: BTreeMap::new(),
            unknown_groups: BTreeSet::new(),
        };
        let known = self.groups(groups).await?;
        for (role, wanted) in groups {
            let (mut has_all, mut limits) = (false, BTreeSet::<&str>::new());
            for written in wanted {
                let form = self.group_form(written);
                let matching = Vec::from_iter(
                    known.iter().filter_map(|(sid, name)| Some((sid, limit_in(&form, name)?))),
                );
                if written == "*" || is_sid(written) {
                    has_all |= written == "*" || own.contains(written);
                } else if matching.is_empty() {
                    member.unknown_groups.insert(written.clone());
                }
                for (_, limit) in matching.into_iter().filter(|(sid, _)| own.contains(*sid)) {
                    has_all |= limit.is_none();
                    limits.extend(limit);
                }
            }
            if has_all {
                member.roles.insert(*role, Scope::ALL);
            } else if !limits.is_empty() {
                let too_many = |expected| {
                    DirectoryError::Answer(format!(
                        "the role {role} of {} can be limited to {expected}. Remove the user from some of \
                         the groups in directory.roles",
                        member.name
                    ))
                };
                let scope = Scope::new(limits).map_err(|why| too_many(why.expected))?;
                member.roles.insert(*role, scope);
            }
        }
        Ok(Some(member))
    }

    /// Whether one more wrong password would bring the account close to its lockout. The controller's own count
    /// includes the attempts at other nodes and in other programs.
    pub async fn is_near_lockout(&mut self, member: &Member) -> Result<bool, DirectoryError> {
        let base = self.domain.base.clone();
        let account = self.read(&member.dn, &["badPwdCount", "badPasswordTime", "msDS-ResultantPSO"]).await?;
        let Some(account) = account else { return Ok(false) };
        let rules = match account.text("msDS-ResultantPSO") {
            None => self.lockout(&base, DOMAIN_LOCKOUT).await?.unwrap_or_default(),
            Some(policy) => match self.lockout(policy, POLICY_LOCKOUT).await {
                // A controller may deny that a hidden object exists.
                Ok(None) | Err(DirectoryError::Answer(_)) => STRICT_LOCKOUT,
                Ok(Some(rules)) => rules,
                Err(error) => return Err(error),
            },
        };
        Ok(account.is_near_lockout(rules, now()))
    }

    async fn lockout(&mut self, dn: &str, attributes: [&str; 2]) -> Result<Option<Lockout>, DirectoryError> {
        Ok(self.read(dn, &attributes).await?.and_then(|rules| rules.lockout(attributes)))
    }

    /// The attributes that `typed` may be a value of, in the order in which Windows tries them.
    fn readings(&self, typed: &str) -> Vec<(&'static str, String)> {
        let account = |name: &str| ("sAMAccountName", name.to_owned());
        let mut readings = match (typed.split_once('\\'), typed.rsplit_once('@')) {
            _ if typed.len() > TYPED_MAX_BYTES || typed.contains(char::is_control) => Vec::new(),
            (Some((domain, name)), _) => Vec::from_iter(self.is_own(domain).then(|| account(name))),
            (None, Some((name, domain))) => {
                let implied = self.is_own(domain).then(|| account(name));
                [("userPrincipalName", typed.to_owned())].into_iter().chain(implied).collect()
            }
            (None, None) => vec![account(typed)],
        };
        readings.retain(|(_, value)| !value.is_empty());
        readings
    }

    fn is_own(&self, domain: &str) -> bool {
        [&self.domain.short_name, &self.domain.dns_name].into_iter().any(|own| lower(own) == lower(domain))
    }

    /// A group of the settings in lower case, and without our own domain.
    fn group_form(&self, written: &str) -> String {
        lower(
            written
                .split_once('\\')
                .filter(|(domain, _)| self.is_own(domain))
                .map_or(written, |(_, name)| name),
        )
    }

    /// The SID and the name in lower case of each group that the settings name.
    async fn groups(
        &mut self,
        groups: &BTreeMap<Role, Vec<String>>,
    ) -> Result<Vec<(String, String)>, DirectoryError> {
        let named = groups.values().flatten().filter(|written| *written != "*" && !is_sid(written));
        let terms: Vec<String> = named
            .map(|written| {
                format!(
                    "(sAMAccountName={})",
                    escaped(self.group_form(written)).replace(GROUP_PLACEHOLDER, "*")
                )
            })
            .collect();
        let filter = format!("(&(objectClass=group)(|{}))", terms.concat());
        let (mut search, mut known) =
            (Search::new(&self.domain.base, &filter, &["objectSid", "sAMAccountName"]), Vec::new());
        while !terms.is_empty()
            && let Some(page) = self.next_page(&mut search).await?
        {
            known.extend(
                page.iter().filter_map(|group| Some((group.sid()?, lower(group.text("sAMAccountName")?)))),
            );
        }
        Ok(known)
    }
}

fn is_sid(written: &str) -> bool {
    written.starts_with("S-1-")
}

/// If the group `name` fits `form`: the group of machines in the place of the placeholder, if `form` has one.
fn limit_in<'a>(form: &str, name: &'a str) -> Option<Option<&'a str>> {
    let Some((before, after)) = form.split_once(GROUP_PLACEHOLDER) else {
        return (form == name).then_some(None);
    };
    let limit = name.strip_prefix(before)?.strip_suffix(after)?;
    (limit.trim() == limit && Scope::new([limit]).is_ok()).then_some(Some(limit))
}
