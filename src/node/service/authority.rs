//! The cluster's own CA at one node: the node follows the keyring, renews its certificate, and tells clients of both.

use std::collections::BTreeMap;
use std::path::PathBuf;
use std::sync::Mutex;
use std::time::Duration;

use prost::Message as _;
use strongroom_domain::callers::Operation;
use strongroom_domain::cluster::recipients::OfflineRecipients;
use strongroom_domain::cluster::{self, NODES_MAX};
use strongroom_domain::computers::devices::enrolled::DeviceRecord;
use strongroom_domain::dispatch::Action;
use strongroom_domain::people::invitations::{
    InvitationAction, KnownAuthority, NodeKeyRecord, PROFILES_MAX, ProfileRecord,
};
use strongroom_domain::state::RowsExt as _;
use strongroom_duties::{Failure, Next};
use strongroom_protocol::proto::{
    AdoptAuthorityRequest, AuthorityStatus, Credential, Directory, DirectoryRequest, ShowAuthorityRequest,
};
use strongroom_protocol::tls::ca::{ClusterAuthority, RequestedKey};
use strongroom_protocol::tls::{DeviceKey, Related, TlsError, fingerprint};
use strongroom_util::error::chain;
use strongroom_util::mutex::lock;
use strongroom_util::private_file;
use strongroom_values::ids::{DeviceId, RequestId};
use strongroom_values::order::Order as _;
use tokio::time::Instant;
use uuid::Uuid;

use super::authz::Caller;
use super::enrolment::{not_issued, page_of_devices};
use super::{Service, ServiceError, now};
use crate::raft::consensus::AuthorityChange;
use crate::raft::{NodeError, RotationOrder, on_own_thread};
use crate::seal::Keyring;

/// Shortest pause between two looks at the cluster's CA.
const FOLLOW_PAUSE: Duration = Duration::from_millis(200);
/// Longest wait for a change: certificates and invitations also expire by the clock.
const FOLLOW_PATIENCE: Duration = Duration::from_secs(1);
/// Longest that a renewal waits for a quorum to note it. The next one tries again.
const NOTE_TIMEOUT: Duration = Duration::from_secs(1);
/// Most devices that one request looks at.
const DEVICES_PER_PAGE_MAX: usize = 10_000;

/// What a node needs to have its certificate from the cluster.
pub struct OwnCredential {
    /// Its public key. It is registered also while a certificate of another CA is in use, so that the node can switch.
    pub key: RequestedKey,
    /// The hosts that its certificate names.
    pub hosts: Vec<String>,
    /// The file for the certificate; `None` if the node uses one of another CA.
    pub file: Option<PathBuf>,
    /// The CAs that clients were last given. It is held while the keyring is read and followed, so that an older one
    /// never comes last.
    pub following: Mutex<Vec<Vec<u8>>>,
}

impl Service {
    /// Gives the cluster a CA of its own, unless it has one. From then on officers and operators can let people and nodes
    /// in, so it takes root on a node.
    pub async fn adopt_authority(
        &self,
        caller: &Caller,
        _request: AdoptAuthorityRequest,
    ) -> Result<Directory, ServiceError> {
        self.authorize_self(caller)?;
        self.check_serves()?;
        if self.node.keyring()?.authority().is_none() {
            let (request, by, source) =
                (RequestId(Uuid::new_v4()), caller.identity.clone(), caller.source.clone());
            self.node.maintenance.resealing.adopt_authority(RotationOrder { request, by, source }).await?;
        }
        self.directory()
    }

    /// Returns the members and the CAs.
    pub async fn show_directory(
        &self,
        caller: &Caller,
        _request: DirectoryRequest,
    ) -> Result<Directory, ServiceError> {
        self.authorize(caller, Operation::Status)?;
        self.check_serves()?;
        self.directory()
    }

    /// Returns the cluster's CA, and one page of those who were not given it yet.
    pub async fn show_authority(
        &self,
        caller: &Caller,
        request: ShowAuthorityRequest,
    ) -> Result<AuthorityStatus, ServiceError> {
        self.authorize(caller, Operation::ReadCompliance)?;
        let after = Some(&request.after).filter(|after| !after.is_empty());
        let after = after.map(|machine| machine.parse()).transpose()?.as_ref().map(DeviceRecord::row_key);
        self.catch_up().await;
        let keyring = self.node.keyring()?;
        let (authority, key_version) = (authority_in(&keyring)?, keyring.authority_version());
        let mut status = AuthorityStatus {
            fingerprint: fingerprint(authority.certificate()),
            first_fingerprint: fingerprint(authority.first_certificate()),
            ..AuthorityStatus::default()
        };
        let read = self.read_state(move |view| {
            let lacks =
                |holder| KnownAuthority { holder, key_version }.is_noted(view).map(|is_noted| !is_noted);
            let limit = if after.is_none() { PROFILES_MAX } else { 0 };
            for profile in view.rows::<ProfileRecord>(&[], None, limit)? {
                status.people_lacking.extend(lacks(profile.id())?.then_some(profile.name));
            }
            status.people_lacking.sort();
            status.people_lacking.dedup();
            let devices = page_of_devices(view, after.as_deref(), DEVICES_PER_PAGE_MAX)?;
            let last = devices.last().filter(|_| devices.len() >= DEVICES_PER_PAGE_MAX);
            status.next = last.map(|last| last.machine.to_string()).unwrap_or_default();
            for device in devices {
                if device.has_access(view)? {
                    status.devices += 1;
                    status.devices_lacking.extend(lacks(device.id())?.then(|| device.machine.into()));
                }
            }
            Ok(status)
        });
        Ok(read.await?)
    }

    /// Makes this node's TLS follow its replica: the CA, the keys of the nodes, and its own certificate. It needs no
    /// quorum. Returns the version of the CA in force, if the cluster has a CA.
    pub(crate) fn follow_authority(&self) -> Result<Option<u32>, ServiceError> {
        let mut given = lock(&self.own.following);
        let view = self.node.view()?;
        let keyring = self.node.keyring_in(&view)?;
        let Some(authority) = keyring.authority() else { return Ok(None) };
        // Whoever has a removed identity may pose to clients, who must trust its backups. But no node hands it keys.
        let offline = OfflineRecipients::in_use(&view)?;
        let authorities = authority.also_trusted(|recipient| offline.iter().any(|own| own == recipient));
        let (mut node_keys, mut related) = (BTreeMap::new(), Related { authorities, ..Related::default() });
        for node in view.rows::<NodeKeyRecord>(&[], None, NODES_MAX)? {
            // A restore forgets the members, and keeps their keys.
            let is_ours = node.joining.is_some() || cluster::node(&view, node.id)?.is_some();
            let keys = if is_ours { &mut node_keys } else { &mut related.node_keys };
            keys.extend(node.valid_key(&view, now())?.map(|key| (node.id, key)));
        }
        drop(view);
        let also_trusted = authority.also_trusted(|_| true);
        // A new certificate makes the node write a backup, and that must follow a new root too.
        let has_new_root = also_trusted.iter().any(|der| !given.contains(der));
        let had_door = self.tls.replicated().door.is_some();
        let follow = || -> Result<bool, TlsError> {
            let OwnCredential { key, hosts, file, .. } = &*self.own;
            let before = self.tls.replicated();
            let is_due = file.is_some() && (has_new_root || authority.should_renew(&before.own, hosts));
            let renewed = is_due.then(|| authority.issue(self.tls.identity(), hosts, key)).transpose()?;
            let door = before
                .door
                .map_or_else(|| DeviceKey::of_seed(&keyring.door_seed())?.public().map(|key| key.hash), Ok)?;
            self.tls.update_with_related(|replicated, known| {
                *known = related;
                replicated.own = renewed.unwrap_or_else(|| before.own.clone());
                replicated.authority = Some(authority.certificate().to_vec());
                replicated.former_authorities = authority.former_certificates();
                replicated.node_keys = node_keys;
                replicated.door = Some(door);
            })?;
            Ok(is_due)
        };
        if follow().map_err(not_issued)? {
            tracing::info!(serial = self.tls.serial(), "the certificate of this node is renewed");
        }
        *given = also_trusted;
        if !had_door {
            // `register_key` waits for it.
            self.node.wake_duties();
        }
        Ok(Some(keyring.authority_version()))
    }

    /// Follows the cluster's CA for ever, and keeps the certificate in its file for the next start.
    pub async fn keep_authority(self) {
        let (mut stored, mut has_warned) = (Credential::default(), false);
        let mut schedule = self.node.on_change(FOLLOW_PAUSE).or_after(FOLLOW_PATIENCE);
        while schedule.run(self.follow_and_store(&mut stored, &mut has_warned)).await {}
    }

    async fn follow_and_store(&self, stored: &mut Credential, has_warned: &mut bool) -> Result<(), Failure> {
        if !self.has_keyring()? || self.follow_authority()?.is_none() {
            return Ok(());
        }
        let outcome = self.store_credential(stored).await;
        if let Some(error) = outcome.as_ref().err().filter(|_| !*has_warned) {
            tracing::warn!(error, "the certificate of this node is in use, but is not stored yet");
        }
        *has_warned = outcome.is_err();
        outcome.map_err(Failure::new)
    }

    /// Whether the replica has a keyring; a node that waits to be added has none. One that does not open is excused:
    /// that is usual while a node joins, and otherwise the status warns of it.
    pub(super) fn has_keyring(&self) -> Result<bool, Failure> {
        match self.node.keyring() {
            Ok(_) => Ok(true),
            Err(NodeError::NoCluster) => Ok(false),
            Err(error) => Err(Failure::excused(chain(&error))),
        }
    }

    /// Registers this node's key once the cluster has a CA. The other nodes then know it after a change of the CA.
    pub async fn register_key(self) {
        self.node.on_change(FOLLOW_PAUSE).repeat(|| self.try_to_register()).await;
    }

    async fn try_to_register(&self) -> Result<Next, ServiceError> {
        let (public_key, replicated) = (self.own.key.hash, self.tls.replicated());
        // The door shows that the keyring was followed.
        if replicated.door.is_none() {
            return Ok(Next::AsUsual);
        }
        if replicated.node_keys.get(&self.node_id()) != Some(&public_key) {
            let action = Action::Invitation(InvitationAction::RegisterNode { public_key });
            self.commit_and_wait(&self.node.own_command(action)).await?;
        }
        Ok(Next::Never)
    }

    /// Notes that a device or a profile is about to get the current CA, if a quorum answers soon.
    pub(super) async fn note_authority(&self, holder: DeviceId) -> Result<(), ServiceError> {
        let Some(key_version) = self.follow_authority()? else { return Ok(()) };
        let known = KnownAuthority { holder, key_version };
        if !self.has_no_leader() && !known.is_noted(&self.node.view()?)? {
            let command = self.node.own_command(Action::Invitation(InvitationAction::NoteAuthority(known)));
            if let Err(error) = self.commit_by(Instant::now() + NOTE_TIMEOUT, &command).await {
                tracing::debug!(why = error.message(), "a renewal is not noted");
            }
        }
        Ok(())
    }

    /// Ends the trust in the nodes from before a restore, if there is any left. They all had the same CA, so one that was
    /// stolen could pose as any other. Those whose keys the state has are still recognised by them.
    pub(super) async fn withdraw_inherited(&self, caller: &Caller) -> Result<bool, ServiceError> {
        let has_inherited = self.has_inherited()?;
        if has_inherited {
            let (request, by, source) =
                (RequestId(Uuid::new_v4()), caller.identity.clone(), caller.source.clone());
            let resealing = &self.node.maintenance.resealing;
            resealing
                .rotate_data_key(RotationOrder { request, by, source }, AuthorityChange::Authority)
                .await?;
        }
        Ok(has_inherited)
    }

    /// Whether clients still trust the nodes from before a restore.
    pub(super) fn has_inherited(&self) -> Result<bool, ServiceError> {
        Ok(self.node.keyring()?.authority().is_some_and(ClusterAuthority::has_inherited))
    }

    /// What a client is to keep: [`Service::own_directory`], and the way to related clusters. A client replaces its own
    /// lists by these, so it would otherwise lose the original by calling a drill.
    pub(super) fn directory(&self) -> Result<Directory, ServiceError> {
        let mut directory = self.own_directory()?;
        if let Some(authority) = self.node.keyring()?.authority() {
            directory.authorities.extend(authority.also_trusted(|_| true));
            // Otherwise a node that joins would take it for a CA of the site, which vouches for people too.
            directory.former_authorities.extend(authority.later_inherited().map(<[u8]>::to_vec));
            for endpoint in authority.inherited_endpoints() {
                if !directory.endpoints.contains(endpoint) {
                    directory.endpoints.push(endpoint.clone());
                }
            }
        }
        Ok(directory)
    }

    /// The members and the CAs of this cluster alone, as this node knows them. Tokens and enrolment keys need no more,
    /// because no restore of an earlier backup knows them.
    pub(super) fn own_directory(&self) -> Result<Directory, ServiceError> {
        self.follow_authority()?;
        let mut members: Vec<_> = self.node.members().into_values().collect();
        members.order_by_key(|(_, is_voter)| !is_voter);
        let trust = self.tls.trust();
        let replicated = trust.replicated();
        Ok(Directory {
            endpoints: members.into_iter().map(|(member, _)| member.api_address).collect(),
            authorities: trust.certificates().map(|der| der.to_vec()).collect(),
            authority: replicated.authority.clone().unwrap_or_default(),
            former_authorities: replicated.former_authorities.clone(),
        })
    }

    /// The addresses and the CAs of the nodes, for somebody who installs devices.
    pub(crate) fn directory_for_devices(&self, caller: &Caller) -> Result<Directory, ServiceError> {
        self.authorize(caller, Operation::ReadCompliance)?;
        self.own_directory()
    }

    /// Writes the certificate to its file, unless it is the `stored` one.
    async fn store_credential(&self, stored: &mut Credential) -> Result<(), String> {
        let Some(file) = self.own.file.clone() else { return Ok(()) };
        let directory = Some(self.directory().map_err(|error| error.message().to_owned())?);
        let credential = Credential {
            certificates: self.tls.replicated().own.clone(),
            directory,
            node: self.node_id(),
            ..Credential::default()
        };
        if credential != *stored {
            let content = credential.encode_to_vec();
            let written =
                on_own_thread(move || Ok::<_, NodeError>(private_file::write(&file, &content, 0o600, true)))
                    .await;
            written.map_err(|error| error.to_string())?.map_err(|error| error.to_string())?;
            *stored = credential;
        }
        Ok(())
    }
}

/// The cluster's CA.
pub(super) fn authority_in(keyring: &Keyring) -> Result<&ClusterAuthority, ServiceError> {
    keyring.authority().ok_or_else(|| {
        ServiceError::failed_precondition(
            "this command needs the built-in certificate authority (CA), but this cluster uses an \
             external CA",
        )
        .with_hint(
            "issue and renew certificates with your own CA instead. Switching to the built-in CA with \
             `strongroom cert adopt` cannot be undone, so read \"A CA of your own\" in the manual \
             first",
        )
    })
}
