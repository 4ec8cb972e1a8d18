//! The cluster's part in sessions of the portal: links that begin one, and sign-outs that end them everywhere.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex};
use std::time::Duration;
use std::{fs, io};

use serde::{Deserialize, Serialize};
use strongroom_domain::callers::Operation;
use strongroom_domain::callers::scope::SCOPED_ROLES;
use strongroom_domain::callers::source::Source;
use strongroom_domain::dispatch::{Action, Reply};
use strongroom_domain::people::invitations::{PROFILES_MAX, ProfileRecord};
use strongroom_domain::people::leavers::blocks_staff;
use strongroom_domain::people::sessions;
use strongroom_domain::state::RowsExt as _;
use strongroom_duties::{Failure, Schedule};
use strongroom_protocol::proto::{SignInLinkRequest, SignInLinkResponse};
use strongroom_protocol::tls::PathSerials;
use strongroom_util::mutex::lock;
use strongroom_util::private_file;
use strongroom_util::task::spawn_blocking;
use strongroom_values::ids::{DeviceId, Identity, NodeId, Role, Timestamp};
use tokio::sync::watch;

use super::authz::Caller;
use super::bindings::WaitingBindings;
use super::remedy::{Fault, Remedy};
use super::sign_ins::SignIns;
use super::{Service, ServiceError, now};
use crate::raft::NodeError;
use crate::seal::Token;

/// How long a sign-in link works, in milliseconds.
pub const LINK_LIFETIME_MS: u64 = 10 * 60 * 1_000;
/// Most sign-outs that wait for a quorum. Any further one only deletes the cookie of its browser.
const WAITING_MAX: usize = 10_000;
/// The file in the data directory that has them, as JSON. It exists only while there are any.
const WAITING_FILE: &str = "sign-outs.json";
/// Between two attempts to commit them.
const RETRY_EVERY: Duration = Duration::from_secs(1);
/// After this long without a quorum, a node shows keys only to sessions that began without one.
const SIGN_OUTS_UNSEEN_MAX: Duration = Duration::from_secs(120);

const NO_EMERGENCY_PROFILE: &str = "there is no emergency help desk account, so the help desk cannot sign \
     in while Active Directory or the identity provider is down";

/// The server through which people sign in. It may be down on the day when keys are needed.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum OtherServer {
    Directory,
    Provider,
}

/// What a node keeps for sessions. Clones share it.
#[derive(Clone, Default)]
pub struct Sessions {
    /// Host and port of the portal, if this node gives out sign-in links.
    link_address: Option<Arc<str>>,
    other_server: Option<OtherServer>,
    /// Sign-outs that are not committed yet, by person, with the generation that each ends.
    waiting: Arc<Mutex<BTreeMap<String, (Caller, u64)>>>,
    /// The copy of `waiting` on disk. Locked while it is written, so that an older copy never follows a newer one.
    file: Option<Arc<Mutex<PathBuf>>>,
    /// Signals a new entry in `waiting` or `bindings`.
    pub(super) queued: watch::Sender<()>,
    pub(super) bindings: WaitingBindings,
    pub(super) sign_ins: SignIns,
}

impl Sessions {
    /// For a node that gives out sign-in links to the portal at `link_address`, or none.
    pub fn new(link_address: Option<&str>) -> Self {
        Self { link_address: link_address.map(Arc::from), ..Self::default() }
    }

    pub(crate) fn needing(self, other_server: Option<OtherServer>) -> Self {
        Self { other_server, ..self }
    }

    pub(super) fn needs(&self, server: OtherServer) -> bool {
        self.other_server == Some(server)
    }

    /// Keeps waiting sign-outs in the data directory of `node`, and takes up those from before its restart.
    pub(crate) fn stored_in(self, data_dir: &Path, node: NodeId) -> Self {
        let path = data_dir.join(WAITING_FILE);
        match fs::read(&path).and_then(|json| Ok(serde_json::from_slice::<Vec<(Identity, u64)>>(&json)?)) {
            Ok(stored) => lock(&self.waiting).extend(stored.into_iter().map(|(identity, ended)| {
                (identity.person(), (Caller::checked(identity, Source::new(node, "")), ended))
            })),
            Err(error) if error.kind() == io::ErrorKind::NotFound => {}
            // A damaged file must not keep the node from revealing keys.
            Err(error) => tracing::warn!(%error, "the sign-outs in {} are lost", path.display()),
        }
        Self { file: Some(Arc::new(Mutex::new(path))), ..self }
    }

    /// Without this, a restart would bring back the sessions whose sign-outs still wait.
    async fn store_waiting(&self) {
        let (Some(file), waiting) = (self.file.clone(), self.waiting.clone()) else { return };
        let stored = spawn_blocking(move || {
            let path = lock(&file);
            let all: Vec<_> =
                lock(&waiting).values().map(|(by, ended)| (by.identity.clone(), *ended)).collect();
            match all.is_empty() {
                true if path.exists() => fs::remove_file(&*path),
                true => Ok(()),
                false => private_file::write(&path, &serde_json::to_vec(&all)?, 0o600, true),
            }
        });
        if let Ok(Err(error)) = stored.await {
            tracing::warn!(%error, "the sign-outs that wait for a quorum are not on disk");
        }
    }
}

/// The token in a sign-in link: identity, session generation and expiry. Names would make the link longer.
#[derive(Serialize, Deserialize)]
pub struct SignInTicket(pub Identity, pub u64, pub Timestamp);

impl Token for SignInTicket {
    const PURPOSE: &'static str = "sign-in link";
}

/// As [`SignInTicket`], for all roles of a profile. The session ends when the profile is revoked.
#[derive(Serialize, Deserialize)]
pub struct ProfileTicket(pub DeviceId, pub u64, pub Timestamp);

impl Token for ProfileTicket {
    const PURPOSE: &'static str = "sign-in link of a profile";
}

/// As [`SignInTicket`], for a certificate of another CA. The session ends when a list revokes that.
#[derive(Serialize, Deserialize)]
pub(crate) struct CertificateTicket(pub SignInTicket, pub PathSerials);

impl Token for CertificateTicket {
    const PURPOSE: &'static str = "sign-in link of a certificate";
}

impl Service {
    /// Returns a link with which the caller signs in to the portal.
    pub async fn sign_in_link(
        &self,
        caller: &Caller,
        _request: SignInLinkRequest,
    ) -> Result<SignInLinkResponse, ServiceError> {
        // Every role of a person may look keys up, and no role of a machine.
        self.authorize_within(caller, Operation::Find)?;
        let Caller { identity, .. } = caller.clone();
        let Some(address) = &self.sessions.link_address else {
            let refused =
                ServiceError::failed_precondition("sign-in links for the portal are turned off on this node");
            return Err(refused.with_hint(
                "sign in on the portal's own page, or set web.sign_in_links = true in each node.toml",
            ));
        };
        self.catch_up().await;
        tracing::info!(by = %identity, "a sign-in link was given out");
        let (generation, expires_at_ms) = (self.session_generation(&identity)?, now().0 + LINK_LIFETIME_MS);
        let (keyring, expires_at) = (self.node.keyring()?, Timestamp(expires_at_ms));
        let plain = SignInTicket(identity, generation, expires_at);
        let ticket = match (caller.source.profile(), &caller.certificate) {
            (Some(profile), _) => keyring.seal_token(&ProfileTicket(profile, generation, expires_at)),
            (None, Some(certificate)) => {
                let serials = certificate.serials(&self.tls.trust()).ok_or_else(|| {
                    ServiceError::permission_denied("your client certificate is no longer valid")
                        .with_hint("ask the administrator of your CA for a new certificate")
                })?;
                keyring.seal_token(&CertificateTicket(plain, serials))
            }
            (None, None) => keyring.seal_token(&plain),
        };
        let ticket = ticket.map_err(NodeError::from)?;
        Ok(SignInLinkResponse { url: format!("https://{address}/signin/link?t={ticket}"), expires_at_ms })
    }

    /// The [generation](strongroom_domain::people::sessions::SessionGeneration) of a session that `identity` begins now.
    /// Sessions of a lower one have ended.
    ///
    /// # Errors
    /// [`NodeError::State`] if the replica cannot be read.
    pub fn session_generation(&self, identity: &Identity) -> Result<u64, NodeError> {
        let person = identity.person();
        // In this order: a sign-out leaves the list only after the replica has it.
        let waiting = lock(&self.sessions.waiting).get(&person).map_or(0, |(_, ended)| ended + 1);
        Ok(sessions::session_generation(&self.node.view()?, &person)?.max(waiting))
    }

    /// The fault that all desks depend on another server, if the sign-in `needs_one`.
    pub(super) async fn lack_of_emergency_desk(&self, caller: &Caller, needs_one: bool) -> Option<Fault> {
        if !needs_one || matches!(caller.identity.role, Role::Agent | Role::SelfService) {
            return None;
        }
        let read = self.read_state(|view| {
            let (profiles, mut has_desk) = (view.rows::<ProfileRecord>(&[], None, PROFILES_MAX)?, false);
            for desk in profiles.iter().filter(|own| own.roles.iter().any(|role| SCOPED_ROLES.contains(role)))
            {
                has_desk = has_desk || !blocks_staff(view, &desk.name)?;
            }
            Ok((!profiles.is_empty(), has_desk))
        });
        let (has_profiles, has_desk) = read.await.ok()?;
        // The cluster does not know what another CA has issued.
        let issues_profiles = self.own.file.is_some() || has_profiles;
        (issues_profiles && !has_desk).then(|| Remedy::EmergencyDesk.of(NO_EMERGENCY_PROFILE.to_owned()))
    }

    /// Whether this node has been without a quorum for so long that other nodes may have seen sign-outs.
    pub fn may_have_missed_sign_outs(&self) -> bool {
        self.node.quorum_age().is_none_or(|age| age > SIGN_OUTS_UNSEEN_MAX)
    }

    /// Ends the caller's sessions up to `generation`: at this node at once, and at the others through a quorum.
    /// Returns whether a quorum has it. If not, [`Service::retry_sign_outs`] goes on trying.
    pub async fn sign_out(&self, caller: Caller, generation: u64) -> bool {
        let person = caller.identity.person();
        {
            let mut waiting = lock(&self.sessions.waiting);
            if waiting.get(&person).map_or(waiting.len() < WAITING_MAX, |(_, ended)| *ended < generation) {
                waiting.insert(person.clone(), (caller.clone(), generation));
                self.sessions.queued.send_replace(());
            }
        }
        // First, because a proposal without a quorum takes seconds, and the node may stop meanwhile.
        self.sessions.store_waiting().await;
        let is_committed = self.commit_sign_out(&caller, generation).await.is_ok();
        if is_committed {
            self.sessions.store_waiting().await;
        }
        is_committed
    }

    async fn commit_sign_out(&self, caller: &Caller, generation: u64) -> Result<(), Failure> {
        let committed = self.node.propose(&caller.bulk_command(Action::SignOut(generation))).await?;
        let person = caller.identity.person();
        // Also after a refusal, as for a revoked profile: it is final, and would hold up the other sign-outs for ever.
        if self.node.wait_applied(committed.position.index).await.is_ok() {
            lock(&self.sessions.waiting).retain(|other, (_, ended)| *other != person || *ended > generation);
        }
        match committed.reply {
            Reply::Refused(refusal) => Err(Failure::excused(refusal.message())),
            _ => Ok(()),
        }
    }

    /// Commits the sign-outs and the first sign-ins that found no quorum, for ever.
    pub async fn retry_sign_outs(self) {
        Schedule::on(self.sessions.queued.subscribe(), Duration::ZERO).repeat(|| self.commit_waiting()).await;
    }

    async fn commit_waiting(&self) -> Result<(), Failure> {
        while self.has_waiting_bindings() || !lock(&self.sessions.waiting).is_empty() {
            // First, because the request that has added an entry tries to commit it too.
            tokio::time::sleep(RETRY_EVERY).await;
            let bound = self.retry_bindings().await;
            let waiting: Vec<_> = lock(&self.sessions.waiting).values().cloned().collect();
            for (caller, generation) in waiting {
                self.commit_sign_out(&caller, generation).await?;
            }
            bound?;
        }
        self.sessions.store_waiting().await;
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::server::in_process::{Fixture, until};

    #[tokio::test(flavor = "multi_thread", worker_threads = 2)]
    async fn a_sign_out_is_on_disk_from_before_its_proposal_until_it_is_committed() {
        let fixture = Fixture::new(3);
        let [first, second, third] = fixture.three().await;
        let file = fixture.config(1).data_dir.join(WAITING_FILE);
        let identity: Identity = "spiffe://test/helpdesk/ada".parse().unwrap();
        let caller = Caller::checked(identity, Source::new(1, "192.0.2.7"));
        assert!(first.service.sign_out(caller.clone(), 0).await && !file.exists());

        second.stop().await;
        third.stop().await;
        // It is dropped long before its proposal has failed.
        let _ = tokio::time::timeout(Duration::ZERO, first.service.sign_out(caller, 1)).await;
        until("the sign-out is on disk", || file.exists()).await;
        first.stop().await;
    }

    #[tokio::test]
    async fn a_waiting_sign_out_outlasts_a_restart() {
        let dir = tempfile::tempdir().unwrap();
        let start = || Sessions::default().stored_in(dir.path(), 1);
        let identity: Identity = "spiffe://acme/helpdesk/ada".parse().unwrap();
        let before = start();
        let caller = Caller::checked(identity.clone(), Source::new(1, "192.0.2.7"));
        lock(&before.waiting).insert(identity.person(), (caller, 7));
        before.store_waiting().await;

        let after = start();
        let (caller, ended) = lock(&after.waiting).remove(&identity.person()).unwrap();
        assert_eq!((caller.identity, ended), (identity, 7));
        after.store_waiting().await;
        assert!(!dir.path().join(WAITING_FILE).exists());
    }
}
