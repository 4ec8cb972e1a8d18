//! Checks the password of a domain account, without letting the portal guess passwords or lock accounts.
//!
//! The account is looked up first, with our own account. So every spelling of a name shares one limit, typed text is
//! never the name of a bind, and no password is tried for an account that could not sign in anyway.
//!
//! Our copy of a password is wiped. The HTTP and LDAP libraries free theirs without wiping them.

use std::collections::BTreeMap;
use std::net::{IpAddr, Ipv6Addr};
use std::time::Duration;

use strongroom_config::DirectorySettings;
use strongroom_directory::{AccountState, BindRefusal, Connection, Directory, DirectoryError, Member};
use strongroom_protocol::tls::TlsError;
use strongroom_values::ids::Role;
use strongroom_values::typed::lower;
use tokio::sync::{Mutex, Semaphore};

use crate::service::checkin::limit::HourlyLimit;
use strongroom_duties::Failure;

/// Most failed attempts for one account at this node in an hour.
const ACCOUNT_FAILURES_MAX: u64 = 5;
/// Most failed attempts from one address. A whole office may share it.
const ADDRESS_FAILURES_MAX: u64 = 100;
/// Most connections to controllers. Further sign-ins wait.
const CONNECTIONS_MAX: usize = 32;
/// Longest a sign-in may take, with its waits and all controllers.
const SIGN_IN_TIMEOUT: Duration = Duration::from_secs(30);
/// The locks that accounts share.
const TURNS: usize = 64;
/// One subscriber of IPv6 has a whole /64.
const IPV6_NETWORK_MASK: u128 = u128::MAX << 64;

/// Why a password signs nobody in. No text repeats what was typed: a password may be in the wrong field.
#[derive(Debug, PartialEq, Eq, thiserror::Error)]
pub(super) enum PasswordError {
    /// The page does not say why, or strangers would learn which accounts exist.
    #[error("{0}")]
    Refused(String),
    /// A controller says this only for the right password.
    #[error("the password of {0} has expired. The user must change it in Windows")]
    Expired(String),
    #[error("there were too many failed sign-in attempts {0}. Try again later")]
    TooMany(&'static str),
    #[error("{0}")]
    Down(String),
    /// Only an administrator can fix it.
    #[error("{0}")]
    Setup(String),
}

impl From<DirectoryError> for PasswordError {
    fn from(error: DirectoryError) -> Self {
        match error {
            DirectoryError::Down(why) => Self::Down(why),
            other => Self::Setup(other.to_string()),
        }
    }
}

/// The domain whose accounts may sign in.
pub(super) struct Passwords {
    directory: Directory,
    pub roles: BTreeMap<Role, Vec<String>>,
    by_address: HourlyLimit,
    by_account: HourlyLimit,
    /// Unknown names reach a limit too, so that it does not betray real ones. They cannot displace those.
    by_unknown_name: HourlyLimit,
    connections: Semaphore,
    /// Held from reading an account's count of wrong passwords until the controller has answered.
    turns: Vec<Mutex<()>>,
}

impl Passwords {
    pub fn new(settings: &DirectorySettings) -> Result<Self, TlsError> {
        let limit = |max| HourlyLimit::new(max, "failed sign-ins");
        Ok(Self {
            directory: Directory::new(settings)?,
            roles: settings.roles.clone(),
            by_address: limit(ADDRESS_FAILURES_MAX),
            by_account: limit(ACCOUNT_FAILURES_MAX),
            by_unknown_name: limit(ACCOUNT_FAILURES_MAX),
            connections: Semaphore::new(CONNECTIONS_MAX),
            turns: (0..TURNS).map(|_| Mutex::new(())).collect(),
        })
    }

    /// Whether every controller answers, and accepts our own account.
    pub async fn check(&self) -> Result<(), Failure> {
        let (working, problems) = self.directory.check().await;
        let problems = problems.iter().map(ToString::to_string).collect::<Vec<_>>().join("; ");
        match working {
            Some(_) if problems.is_empty() => Ok(()),
            Some(controller) => {
                Err(Failure::new(format!("sign-in still works through {controller}, but {problems}")))
            }
            None => Err(Failure::new(format!("domain accounts cannot sign in: {problems}"))),
        }
    }

    /// The enabled account `typed`, if it has a role and this is its password.
    pub async fn verify(&self, typed: &str, password: &str, from: IpAddr) -> Result<Member, PasswordError> {
        if typed.is_empty() || password.is_empty() {
            return Err(PasswordError::Refused("the user name or the password is empty".to_owned()));
        }
        let network = match from.to_canonical() {
            IpAddr::V6(address) => IpAddr::V6(Ipv6Addr::from_bits(address.to_bits() & IPV6_NETWORK_MASK)),
            address => address,
        };
        // Limits count beforehand, so that concurrent or cancelled attempts cannot pass them.
        self.by_address.take(network).map_err(|_| PasswordError::TooMany("from this address"))?;
        let late = || {
            PasswordError::Down(format!(
                "Active Directory did not respond within {} s. Check the domain controllers in \
                 directory.controllers",
                SIGN_IN_TIMEOUT.as_secs()
            ))
        };
        let outcome = tokio::time::timeout(SIGN_IN_TIMEOUT, Box::pin(self.attempt(typed, password))).await;
        let outcome = outcome.unwrap_or_else(|_| Err(late()));
        if !matches!(outcome, Err(PasswordError::Refused(_) | PasswordError::TooMany(_))) {
            self.by_address.give_back(network);
        }
        outcome
    }

    async fn attempt(&self, typed: &str, password: &str) -> Result<Member, PasswordError> {
        // This cannot fail: the semaphore is never closed.
        let _place = self.connections.acquire().await;
        let mut connection = self.directory.connect().await?;
        let too_many = |_| PasswordError::TooMany("for this account");
        let Some(member) = connection.member(typed, &self.roles).await? else {
            self.by_unknown_name.take(lower(typed)).map_err(too_many)?;
            return Err(PasswordError::Refused(
                "Active Directory has no account with this name. Check the user name".to_owned(),
            ));
        };
        self.by_account.take(&member.sid).map_err(too_many)?;
        let turn = member.sid.bytes().fold(0, |turn, byte| (turn * 31 + usize::from(byte)) % TURNS);
        let _turn = self.turns[turn].lock().await;
        prove(&mut connection, &member, password).await?;
        self.by_account.give_back(&member.sid);
        Ok(member)
    }
}

/// Sends the password once. If the controller does not answer, it may have counted it, so no other one is asked.
async fn prove(connection: &mut Connection, member: &Member, password: &str) -> Result<(), PasswordError> {
    let refused = |why: &str| Err(PasswordError::Refused(format!("{}: {why}", member.name)));
    if member.state != AccountState::Enabled {
        return refused("the account is disabled or has expired in Active Directory");
    }
    if member.roles.is_empty() {
        return refused(
            "the account has no role in Strongroom. Add it to one of the groups in the setting \
             directory.roles",
        );
    }
    if connection.is_near_lockout(member).await? {
        return refused(
            "the password was not checked, because more wrong passwords would lock out the account. Try \
             again later",
        );
    }
    match connection.bind(&member.dn, password).await? {
        Ok(()) => {}
        Err(BindRefusal::PasswordExpired) => return Err(PasswordError::Expired(member.name.to_string())),
        Err(why) => return refused(&why.to_string()),
    }
    // An anonymous connection cannot read this, and another account that has taken the name has another SID.
    let bound = connection.read(&member.dn, &["objectSid"]).await?.and_then(|entry| entry.sid());
    if bound.as_ref() == Some(&member.sid) {
        Ok(())
    } else {
        refused(
            "the domain controller signed in another account than expected. Try again, and check whether the \
         account was renamed",
        )
    }
}

#[cfg(test)]
mod tests {
    use futures_util::future::join_all;
    use strongroom_directory::mock::{BASE, Controller, Object, PASSWORD, READER, sid};

    use super::*;

    const HERE: IpAddr = IpAddr::V6(Ipv6Addr::LOCALHOST);

    /// Ada is at the desk. Bo has no role.
    async fn domain() -> (Controller, DirectorySettings) {
        let desk = |name, rid| Object::person(name, rid).with("tokenGroups", sid(1100));
        let controller = Controller::start(vec![
            Object::group("Desk", 1100),
            desk("ada", 1001),
            desk("gone", 1002).replacing("userAccountControl", "514"),
            desk("late", 1003).replacing("accountExpires", "130000000000000000"),
            Object::person("bo", 1004),
        ])
        .await;
        let roles = BTreeMap::from([(Role::Helpdesk, vec!["Desk".to_owned()])]);
        let settings = DirectorySettings { roles, ..controller.settings() };
        (controller, settings)
    }

    /// How many passwords of people have reached the controller.
    fn tried(controller: &Controller) -> usize {
        controller.state().binds.iter().filter(|(name, _)| name != READER).count()
    }

    #[tokio::test]
    async fn no_password_is_tried_that_is_empty_or_could_sign_nobody_in() {
        let (controller, settings) = domain().await;
        let passwords = Passwords::new(&settings).unwrap();
        for (name, password) in [
            ("ada", ""),
            ("", ""),
            ("gone", PASSWORD),
            ("late", PASSWORD),
            ("bo", PASSWORD),
            ("a*", PASSWORD),
        ] {
            assert!(
                matches!(passwords.verify(name, password, HERE).await, Err(PasswordError::Refused(_))),
                "{name}"
            );
        }
        assert_eq!(tried(&controller), 0);
        assert_eq!(passwords.verify("ada", PASSWORD, HERE).await.unwrap().sid, "S-1-5-21-1-2-3-1001");
    }

    #[tokio::test]
    async fn all_spellings_of_a_name_share_one_limit_and_right_passwords_do_not_count() {
        let (controller, settings) = domain().await;
        let passwords = Passwords::new(&settings).unwrap();
        for _ in 0..6 {
            passwords.verify("ada", PASSWORD, HERE).await.unwrap();
        }
        let names = ["ada", "ADA", r"corp\ada", "ada@corp.example"].repeat(2);
        join_all(names.iter().map(|name| passwords.verify(name, "wrong", HERE))).await;
        assert_eq!(tried(&controller), 6 + 5);
        let too_many = PasswordError::TooMany("for this account");
        assert_eq!(passwords.verify("ada", PASSWORD, HERE).await.unwrap_err(), too_many);
        join_all((0..5).map(|_| passwords.verify("nobody", "wrong", HERE))).await;
        assert_eq!(passwords.verify("nobody", "wrong", HERE).await.unwrap_err(), too_many);
    }

    #[tokio::test]
    async fn one_network_cannot_try_a_password_on_many_accounts() {
        let (controller, settings) = domain().await;
        let passwords = Passwords::new(&settings).unwrap();
        let from = |host: u16| IpAddr::V6(Ipv6Addr::new(0x2001, 0xdb8, 0, 0, 0, 0, 0, host));
        let names: Vec<String> = (0..ADDRESS_FAILURES_MAX).map(|n| format!("user{n}")).collect();
        join_all(names.iter().zip(0..).map(|(name, host)| passwords.verify(name, "wrong", from(host)))).await;
        let binds = controller.state().binds.len();
        let refusal = passwords.verify("ada", PASSWORD, from(999)).await.unwrap_err();
        assert_eq!(
            (refusal, controller.state().binds.len()),
            (PasswordError::TooMany("from this address"), binds)
        );
        passwords.verify("ada", PASSWORD, HERE).await.unwrap();
    }

    #[tokio::test]
    async fn all_nodes_together_stop_before_the_domain_locks_an_account() {
        let (controller, settings) = domain().await;
        let rules =
            Object::new(BASE).with("lockoutThreshold", "3").with("lockOutObservationWindow", "-18000000000");
        controller.state().objects.push(rules);
        for _ in 0..3 {
            let node = Passwords::new(&settings).unwrap();
            join_all((0..5).map(|_| node.verify("ada", "wrong", HERE))).await;
        }
        assert_eq!(tried(&controller), 2);
        // The domain's window has passed.
        let ada = controller.state().objects.remove(1).replacing("badPasswordTime", "130000000000000000");
        controller.state().objects.push(ada);
        Passwords::new(&settings).unwrap().verify("ada", PASSWORD, HERE).await.unwrap();
    }

    #[tokio::test]
    async fn a_fine_grained_policy_replaces_the_domains_rules_and_a_hidden_one_counts_as_strict() {
        let dn = format!("CN=Desk,CN=Password Settings Container,CN=System,{BASE}");
        for (threshold, allowed) in [(Some("5"), 3), (Some("0"), 5), (None, 2)] {
            let (controller, settings) = domain().await;
            let policy = threshold.map(|threshold| {
                let policy = Object::new(&dn).with("msDS-LockoutThreshold", threshold);
                policy.with("msDS-LockoutObservationWindow", "-18000000000")
            });
            let ada = controller.state().objects.remove(1).with("msDS-ResultantPSO", &dn);
            controller.state().objects.extend(policy.into_iter().chain([ada]));
            let node = Passwords::new(&settings).unwrap();
            join_all((0..5).map(|_| node.verify("ada", "wrong", HERE))).await;
            assert_eq!(tried(&controller), allowed, "{threshold:?}");
        }
    }

    #[tokio::test]
    async fn a_frozen_controller_and_our_own_wrong_password_fail_the_check() {
        let (controller, settings) = domain().await;
        let passwords = Passwords::new(&settings).unwrap();
        passwords.check().await.unwrap();
        controller.state().is_frozen = true;
        let (check, sign_in) = tokio::join!(passwords.check(), passwords.verify("ada", PASSWORD, HERE));
        assert!(check.unwrap_err().unless_excused().unwrap().contains("did not respond"));
        assert!(matches!(sign_in, Err(PasswordError::Down(_))));
        controller.state().is_frozen = false;
        std::fs::write(&settings.password_file, "old").unwrap();
        assert!(
            passwords
                .check()
                .await
                .unwrap_err()
                .unless_excused()
                .unwrap()
                .contains("refused the service account")
        );
        assert!(matches!(passwords.verify("ada", PASSWORD, HERE).await, Err(PasswordError::Setup(_))));
    }
}
