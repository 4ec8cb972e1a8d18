//! The check-in: a device sends its current key again and again, and learns whether it must replace it.
//!
//! It is made of an ordinary escrow and an ordinary confirmation. Each step is decided from the stored keys, so
//! a retry at any node completes an interrupted check-in.
//!
//! A fleet key does not prove which Mac calls. A false key that is sent with it can retire a Mac's revealed key, which
//! ends the finding about that key, although the Mac still rotates it. False keys can also use up a Mac's hourly limit:
//! at the sender's address, or everywhere if they come from several addresses.

pub(crate) mod limit;
mod rules;
pub mod serial;

use std::net::IpAddr;
use std::sync::Arc;
use std::time::Duration;

use strongroom_config::CheckinSettings;
use strongroom_domain::callers::Operation;
use strongroom_domain::computers;
use strongroom_domain::computers::names::labels::MachineLabel;
use strongroom_domain::keys::StoredKey;
use strongroom_protocol::proto::{ConfirmKeyRequest, Consistency, EscrowRequest};
use strongroom_values::ids::{Invalid, KeyId, MachineId, Timestamp, UserName, VolumeId};
use strongroom_values::secret::Secret;
use strongroom_values::secrets::SecretKind;
use uuid::Uuid;

use self::limit::HourlyLimit;
use self::rules::MachineHoldings;
use super::authz::Caller;
use super::{ErrorKind, Service, ServiceError, now};
use crate::raft::{NodeError, on_own_thread};
use crate::seal::envelope::{EnvelopeKey, FileVaultEnvelope};

/// Most new keys of one identity for one machine in an hour, and most notes of its contacts and users.
const WRITES_PER_HOUR_MAX: u64 = 10;
/// Most further keys of a fleet for one machine in an hour, each the first from its address. Five nodes then take 1,920 in a
/// day, which is below the 2,048 that a full machine can archive for a stranger.
const EXTRA_KEYS_PER_HOUR_MAX: u64 = 6;
/// Most envelopes of one identity and address in an hour that do not open. A timing attack needs far more.
const FAILED_ENVELOPES_PER_HOUR_MAX: u64 = 60;
/// Longest a repeated check-in waits for the note of its contact.
const CONTACT_TIMEOUT: Duration = Duration::from_secs(2);

/// The credential of a sender.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum CheckinProof {
    /// A certificate of this cluster.
    ClusterCertificate,
    /// A certificate of the organisation's device CA that names the machine.
    DeviceCertificate,
    /// A key that every device of a fleet has. It does not prove which device calls.
    FleetKey,
}

/// An authenticated sender, and the machine that it claims to be.
pub struct CheckinSender {
    /// The identity under which its keys are escrowed.
    pub caller: Caller,
    /// Its credential.
    pub proof: CheckinProof,
    /// The address by which limits count it.
    pub network: IpAddr,
    /// The machine.
    pub serial: MachineId,
    /// The name of the computer, if the sender states one; otherwise empty.
    pub name: String,
}

/// The key that a device uses.
struct CheckinKey {
    kind: SecretKind,
    /// The secret, in its canonical form.
    secret: Secret,
    /// The id that it must be stored under, if there is one.
    id: Option<KeyId>,
    /// The volume that it must be stored under, in place of the configured one.
    volume: Option<VolumeId>,
}

/// The result of a check-in. The key is committed.
pub struct CheckinOutcome {
    /// The secret was not stored before.
    pub is_new: bool,
    /// The device must make a new key.
    pub must_rotate: bool,
}

/// The check-in operations of a node, with their limits.
pub struct Checkins {
    service: Service,
    settings: CheckinSettings,
    envelope_keys: Arc<[EnvelopeKey]>,
    requests: HourlyLimit,
    keys_of_fleet: HourlyLimit,
    keys_of_machine: HourlyLimit,
    /// A fleet's keys within this limit may exceed the two above. Otherwise one address with the fleet key could lock every device out.
    keys_of_address: HourlyLimit,
    contacts: HourlyLimit,
    failed_envelopes: HourlyLimit,
}

impl Checkins {
    /// Without `envelope_keys`, envelopes are refused.
    pub fn new(
        service: Service,
        settings: CheckinSettings,
        envelope_keys: impl IntoIterator<Item = EnvelopeKey>,
    ) -> Self {
        Self {
            service,
            envelope_keys: envelope_keys.into_iter().collect(),
            requests: HourlyLimit::new(settings.requests_per_hour, "requests from one address"),
            keys_of_fleet: HourlyLimit::new(settings.new_keys_per_hour, "new keys with one check-in token"),
            keys_of_machine: HourlyLimit::new(WRITES_PER_HOUR_MAX, "new keys from one computer"),
            keys_of_address: HourlyLimit::new(1, "new keys from one address"),
            contacts: HourlyLimit::new(WRITES_PER_HOUR_MAX, "check-ins from one computer"),
            failed_envelopes: HourlyLimit::new(
                FAILED_ENVELOPES_PER_HOUR_MAX,
                "FileVault envelopes that could not be decrypted",
            ),
            settings,
        }
    }

    /// Stores a secret that is in its canonical form, unless it is stored already.
    ///
    /// # Errors
    /// `PERMISSION_DENIED` if the sender may not speak for the machine, or has reached a limit; `UNAVAILABLE` if
    /// the key is new and no quorum answers.
    pub async fn check_in(
        &self,
        sender: &CheckinSender,
        kind: SecretKind,
        secret: Secret,
        user: Option<UserName>,
    ) -> Result<CheckinOutcome, ServiceError> {
        self.check_in_on(None, sender, kind, secret, user).await
    }

    /// As [`Checkins::check_in`]. With `volume`, a new secret is stored under that name instead of the configured one.
    ///
    /// # Errors
    /// As [`Checkins::check_in`].
    pub async fn check_in_on(
        &self,
        volume: Option<VolumeId>,
        sender: &CheckinSender,
        kind: SecretKind,
        secret: Secret,
        user: Option<UserName>,
    ) -> Result<CheckinOutcome, ServiceError> {
        self.authorize(sender)?;
        let key = CheckinKey { kind, secret, id: None, volume };
        self.service.unless_removed(Box::pin(self.store(sender, key, user))).await
    }

    /// As [`Checkins::check_in`], for the key in an envelope.
    ///
    /// An envelope does not name its Mac, so a thief could upload it for another Mac and ask for the key. The key id
    /// therefore ties an envelope to the machine and the secret of its first upload.
    ///
    /// # Errors
    /// Also `INVALID_ARGUMENT`, with one text for every envelope that is refused.
    pub async fn upload(
        &self,
        sender: &CheckinSender,
        envelope: FileVaultEnvelope,
        user: Option<UserName>,
    ) -> Result<CheckinOutcome, ServiceError> {
        self.authorize(sender)?;
        let private_keys = self.envelope_keys.clone();
        let place = envelope.choose_key(&private_keys).ok_or_else(|| {
            ServiceError::not_found(
                "this node has no private key to decrypt FileVault envelopes. Set \
                 web.checkin.envelope_key in its node.toml to the private key of the certificate in your \
                 FileVault escrow profile, and restart the node",
            )
        })?;
        let (service, id) = (&self.service, envelope.key_id());
        if computers::key(&service.node.view()?, id)?.is_none() {
            self.wait_for_quorum().await?;
        }
        let first = computers::key(&service.node.view()?, id)?;
        // Every other refusal comes before the decryption. Afterwards it would tell that the content is well formed.
        self.holdings(sender).await?;
        let is_first = first.is_none();
        let (machine, keyring) = (service.known_machine(sender.serial.as_str())?, service.node.keyring()?);
        // Counted beforehand, so that concurrent attempts cannot pass the limit.
        let subject = (&sender.holder(), sender.network);
        self.failed_envelopes.take(subject)?;
        if is_first {
            self.reserve(sender).inspect_err(|_| self.failed_envelopes.give_back(subject))?;
        }
        let opened = on_own_thread(move || {
            let private_key = &private_keys[place];
            Ok::<_, NodeError>(match first {
                None => private_key.open(&envelope, |_| true),
                Some(first) if first.machine != machine => None,
                Some(first) => {
                    private_key.open(&envelope, |secret| keyring.fingerprint(secret) == first.fingerprint)
                }
            })
        });
        let expected = "The FileVault envelope was refused. Send this Mac's own envelope unchanged, and \
             check that it is encrypted for the certificate whose key is in web.checkin.envelope_key.";
        let refused = || ServiceError::from(Invalid::new("body", expected));
        let Some(secret) = opened.await? else {
            if is_first {
                self.release(sender);
            }
            return Err(refused());
        };
        self.failed_envelopes.give_back(subject);
        let key = CheckinKey { kind: SecretKind::FilevaultRecovery, secret, id: Some(id), volume: None };
        let stored = service.unless_removed(Box::pin(self.store(sender, key, user))).await;
        // A concurrent upload of the same envelope came first.
        stored.map_err(|error| if error.kind() == ErrorKind::AlreadyExists { refused() } else { error })
    }

    /// When the newest recovery key or passphrase of the machine was escrowed.
    ///
    /// # Errors
    /// `NOT_FOUND` for an unknown machine; `UNAVAILABLE` if this replica has no key and no quorum confirms that.
    pub async fn last_escrow(&self, sender: &CheckinSender) -> Result<Option<Timestamp>, ServiceError> {
        self.last_escrow_on(None, sender).await
    }

    /// As [`Checkins::last_escrow`]. With `volume`, only the generic secrets under that name count.
    ///
    /// # Errors
    /// As [`Checkins::last_escrow`].
    pub async fn last_escrow_on(
        &self,
        volume: Option<VolumeId>,
        sender: &CheckinSender,
    ) -> Result<Option<Timestamp>, ServiceError> {
        self.authorize(sender)?;
        let newest = |held: &MachineHoldings| {
            let wanted = volume.as_ref().unwrap_or(&self.settings.root_volume);
            let current = held.keys.iter().filter(|known| known.history.replaced_by.is_none());
            let generic = current
                .filter(|known| known.key.kind == SecretKind::Generic && known.key.volume.is_same(wanted));
            generic
                .map(|known| known.key.escrowed_at)
                .chain(held.last_escrow().filter(|_| volume.is_none()))
                .max()
        };
        if let Some(at) = newest(&self.holdings(sender).await?) {
            return Ok(Some(at));
        }
        self.wait_for_quorum().await?;
        let held = self.holdings(sender).await?;
        let unknown = "no computer has this serial number. Check the number, or escrow its key first";
        held.machine.as_ref().ok_or_else(|| ServiceError::not_found(unknown))?;
        Ok(newest(&held))
    }

    fn authorize(&self, sender: &CheckinSender) -> Result<(), ServiceError> {
        self.service.authorize(&sender.caller, Operation::Escrow)?;
        self.service.check_speaks_for(&sender.caller, Operation::Escrow, &sender.serial)?;
        self.requests.take(sender.network)
    }

    async fn store(
        &self,
        sender: &CheckinSender,
        key: CheckinKey,
        user: Option<UserName>,
    ) -> Result<CheckinOutcome, ServiceError> {
        // The devices of a fleet cannot be told apart, so any of them could name a user for the key of another.
        let user = user.filter(|_| sender.proof != CheckinProof::FleetKey);
        let fingerprint = self.service.node.keyring()?.fingerprint(&key.secret);
        let is_stored = |held: &MachineHoldings| match key.id {
            Some(id) => held.keys.iter().any(|known| known.key.id == id),
            None => held.key_with(fingerprint).is_some(),
        };
        let mut held = self.holdings(sender).await?;
        if !is_stored(&held) {
            self.wait_for_quorum().await?;
            held = self.holdings(sender).await?;
        }
        let is_new = held.key_with(fingerprint).is_none();
        let volume = key.volume.as_ref().unwrap_or(match key.kind {
            SecretKind::BitlockerPassword => &self.settings.bitlocker_volume,
            _ => &self.settings.root_volume,
        });
        if !is_stored(&held) {
            // An upload has made its reservation.
            if key.id.is_none() {
                self.reserve(sender)?;
            }
            let aside = VolumeId::DOUBTFUL.parse()?;
            let volume = if held.stores_aside(sender, key.kind, now()) { &aside } else { volume };
            let pending = held.stores_as_pending(sender, key.kind, volume, fingerprint);
            self.escrow(sender, &key, volume, user.as_ref(), pending)
                .await
                .inspect_err(|_| self.release(sender))?;
            held = self.holdings(sender).await?;
        }
        let changed =
            || ServiceError::unavailable("the computer's keys changed during this check-in. Try again");
        let current = held.key_with(fingerprint).ok_or_else(changed)?;
        let is_used_again = held.is_used_again(sender, current, now());
        // Before the confirmation: a device confirms only a key that it has proved.
        if held.is_news(current, user.as_ref(), now()) {
            // A thief of the fleet key must not get the false keys out of their place by sending them again.
            let stays_aside =
                sender.proof == CheckinProof::FleetKey && current.key.volume.as_str() == VolumeId::DOUBTFUL;
            let takes_name = held.has_imported_volume(&current.key) && !stays_aside;
            let volume = if takes_name { volume } else { &current.key.volume };
            // The key is escrowed again, which records the contact, the proof and the user.
            let again = CheckinKey {
                kind: current.key.kind,
                secret: key.secret,
                id: Some(current.key.id),
                volume: None,
            };
            self.note(sender, self.escrow(sender, &again, volume, user.as_ref(), false)).await;
            held = self.holdings(sender).await?;
        }
        if is_used_again {
            self.note(sender, self.confirm(sender, held.key_with(fingerprint).ok_or_else(changed)?)).await;
            held = self.holdings(sender).await?;
        }
        let current = held.key_with(fingerprint).ok_or_else(changed)?;
        if held.should_confirm(sender, current) && (is_new || self.service.node.leader_in_contact().is_some())
        {
            self.confirm(sender, current).await?;
        }
        let label = MachineLabel::read(current.key.machine.clone(), "", &sender.name, "");
        if held.is_new_label(&label) {
            self.note(sender, self.service.label(&sender.caller, vec![label])).await;
        }
        if current.history.replaced_by.is_some() {
            tracing::warn!(machine = %sender.serial, key_id = %current.key.id, "a replaced key has checked in");
        }
        Ok(CheckinOutcome { is_new, must_rotate: held.must_rotate(current) })
    }

    /// Counts a new key towards the limits.
    ///
    /// One faulty Mac could use up the hourly limit of a shared fleet key. So the first key of the hour from each
    /// address may exceed the limits, up to `EXTRA_KEYS_PER_HOUR_MAX` more keys for one machine, and up to twice
    /// `new_keys_per_hour` for the fleet.
    fn reserve(&self, sender: &CheckinSender) -> Result<(), ServiceError> {
        let (machine, fleet) = (sender.with_machine(), &sender.caller.identity);
        if sender.proof != CheckinProof::FleetKey {
            return self.keys_of_machine.take(machine);
        }
        let is_first = self.keys_of_address.add((fleet, sender.network));
        let (for_machine, for_fleet) =
            if is_first { (EXTRA_KEYS_PER_HOUR_MAX, self.settings.new_keys_per_hour) } else { (0, 0) };
        let taken = self.keys_of_machine.take_with_extra(&machine, for_machine).and_then(|()| {
            let of_fleet = self.keys_of_fleet.take_with_extra(fleet, for_fleet);
            of_fleet.inspect_err(|_| self.keys_of_machine.give_back(&machine))
        });
        taken.inspect_err(|_| self.keys_of_address.give_back((fleet, sender.network)))
    }

    fn release(&self, sender: &CheckinSender) {
        self.keys_of_machine.give_back(sender.with_machine());
        self.keys_of_fleet.give_back(&sender.caller.identity);
        self.keys_of_address.give_back((&sender.caller.identity, sender.network));
    }

    /// Writes something beside a stored key. The key is safe even if this fails, and the next check-in tries again.
    async fn note<T>(&self, sender: &CheckinSender, write: impl Future<Output = Result<T, ServiceError>>) {
        if self.service.node.leader_in_contact().is_none()
            || self.contacts.take(sender.with_machine()).is_err()
        {
            return;
        }
        if !matches!(tokio::time::timeout(CONTACT_TIMEOUT, write).await, Ok(Ok(_))) {
            tracing::debug!(machine = %sender.serial, "the contact of a check-in was not recorded");
        }
    }

    /// Commits an escrow, and waits until this replica has the key.
    async fn escrow(
        &self,
        sender: &CheckinSender,
        key: &CheckinKey,
        volume: &VolumeId,
        user: Option<&UserName>,
        pending: bool,
    ) -> Result<(), ServiceError> {
        let message = EscrowRequest {
            request_id: Uuid::new_v4().to_string(),
            machine: sender.serial.to_string(),
            volume: volume.to_string(),
            kind: key.kind.to_string(),
            key_id: key.id.map(|id| id.to_string()).unwrap_or_default(),
            secret: key.secret.expose().to_vec(),
            user: user.map(ToString::to_string).unwrap_or_default(),
            pending,
            ..EscrowRequest::default()
        };
        let receipt = self.service.escrow(&sender.caller, message).await?.receipt;
        Ok(self.service.node.wait_applied(receipt.unwrap_or_default().index).await?)
    }

    async fn confirm(&self, sender: &CheckinSender, current: &StoredKey) -> Result<(), ServiceError> {
        let message = ConfirmKeyRequest {
            request_id: Uuid::new_v4().to_string(),
            machine: current.key.machine.to_string(),
            key_id: current.key.id.to_string(),
        };
        let confirmed = self.service.confirm_key(&sender.caller, message).await?;
        Ok(self.service.node.wait_applied(confirmed.index).await?)
    }

    async fn holdings(&self, sender: &CheckinSender) -> Result<MachineHoldings, ServiceError> {
        let machine = self.service.known_machine(sender.serial.as_str())?;
        let caller = sender.caller.clone();
        Ok(self.service.read_state(move |view| Ok(MachineHoldings::read(view, &machine, &caller)?)).await?)
    }

    async fn wait_for_quorum(&self) -> Result<(), ServiceError> {
        self.service.fresh(Consistency::Quorum.into()).await.map(drop)
    }
}

impl CheckinSender {
    fn has_escrowed(&self, known: &StoredKey) -> bool {
        known.key.escrowed_by == self.caller.identity
    }

    /// The subject of limits per machine. Every spelling of the serial number counts as one.
    fn with_machine(&self) -> (String, String) {
        let machine = if self.is_nameless_device() { "" } else { self.serial.as_str() };
        (self.holder(), machine.to_lowercase())
    }

    /// The holder of the credential, as limits count it.
    fn holder(&self) -> String {
        if self.is_nameless_device() {
            return self.caller.source.device().map(|device| format!("{device:?}")).unwrap_or_default();
        }
        self.caller.identity.to_string()
    }

    /// Whether its certificate names no machine. It then has another identity and machine for each key, and a limit on
    /// those would never be reached. A fleet needs no such care: its identity stays, and has a limit of its own.
    fn is_nameless_device(&self) -> bool {
        self.proof == CheckinProof::DeviceCertificate && self.serial.is_stand_in()
    }
}
