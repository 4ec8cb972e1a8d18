//! The agents of Windows and Linux, and a stranger who poses as one. They own the secrets on the drives.
//!
//! A real agent sends its keys and its label in every round. To save time, these do so in the first round after anything
//! else has happened, and whenever a rotation is owed. Other rounds only report.

use std::collections::{BTreeMap, BTreeSet};

use strongroom_domain::access::credentials::enrolment::{EnrolmentAction, is_enrolled};
use strongroom_domain::access::credentials::source::Credential;
use strongroom_domain::access::records::labels::MachineLabel;
use strongroom_domain::command::{Action, ConfirmKey, Escrow, Reply};
use strongroom_domain::keys::rotation;
use strongroom_domain::machines::reported::{DevicePolicy, MachineReport, VolumeReport};
use strongroom_domain::reports::lookup;
use strongroom_domain::testing::identity;
use strongroom_values::certificates::ComputerCertificate;
use strongroom_values::ids::{
    DeviceId, EnrolmentKeyId, MachineId, RequestId, Role, Timestamp, UserName, VolumeId,
};
use strongroom_values::key_state::KeyState;
use strongroom_values::refusal::Refusal;
use strongroom_values::secrets::SecretKind;
use strongroom_values::tally::DAY_MS;
use strongroom_values::words::{
    Cipher, Conversion, DriveRule, Enforcement, MachineType, Protection, Protector, VolumeKind,
};
use uuid::Uuid;

use super::node::{Caller, Node, id, key_id};
use super::world::{Computer, Day, Person, Proof, STRANGER, System, Who, World};

pub const ROLLOUT_KEY: EnrolmentKeyId = EnrolmentKeyId(Uuid::from_u128(u128::MAX));

/// The secrets that open each drive, the oldest first, and when they were made.
#[derive(Default)]
pub struct Secrets(BTreeMap<usize, Vec<(u128, Timestamp)>>);

impl Secrets {
    /// Gives each new drive that came encrypted its first password. The Linux agent uses only keys of its own.
    pub fn meet(&mut self, world: &World, node: &mut Node) {
        let made_at = Timestamp(node.now.0 - if world.day == 0 { 100 * DAY_MS } else { 0 });
        for computer in &world.computers {
            for drive in &computer.drives {
                let has_one = world.drives[*drive].came_encrypted && computer.system == System::Windows;
                let first = || Vec::from_iter(has_one.then(|| (node.new_number(), made_at)));
                self.0.entry(*drive).or_insert_with(first);
            }
        }
    }

    pub fn dated(&self, drive: usize) -> &[(u128, Timestamp)] {
        &self.0[&drive]
    }

    pub fn of(&self, drive: usize) -> Vec<u128> {
        self.0[&drive].iter().map(|(number, _)| *number).collect()
    }

    fn add(&mut self, drive: usize, number: u128, at: Timestamp) {
        self.0.get_mut(&drive).unwrap().push((number, at));
    }

    fn remove(&mut self, drive: usize, numbers: &[u128]) {
        self.0.get_mut(&drive).unwrap().retain(|(number, _)| !numbers.contains(number));
    }
}

/// One installation of an agent.
#[derive(Default)]
pub struct Agent {
    /// The name and the key pair in its certificate. The name stays when the computer is renamed.
    certificate: Option<(MachineId, [u8; 32])>,
    /// The cluster has refused it since then.
    pub shut_out_since: Option<Day>,
    pub enrolled_on: Option<Day>,
    has_reported: bool,
    is_stirred: bool,
    /// The days of the rounds that were refused.
    pub refused_on: BTreeSet<Day>,
}

/// What a round works on.
pub struct Round<'a> {
    pub node: &'a mut Node,
    pub secrets: &'a mut Secrets,
    pub world: &'a World,
    pub computer: &'a Computer,
    pub user: Option<Who>,
}

pub fn account(person: &Person) -> UserName {
    format!(r"CORP\{}", person.account).parse().unwrap()
}

pub fn sid(person: &Person) -> UserName {
    person.sid.parse().unwrap()
}

/// The id that the firmware or the header gives a drive.
pub fn guid(drive: usize) -> Uuid {
    Uuid::from_u128((0xD15C << 112) | drive as u128)
}

impl Agent {
    pub fn device(&self) -> Option<DeviceId> {
        self.certificate.as_ref().map(|(_, public_key)| DeviceId::of(public_key))
    }

    pub fn name(&self) -> Option<&MachineId> {
        self.certificate.as_ref().map(|(name, _)| name)
    }

    /// Something has happened, so the next round leaves nothing out.
    pub fn stir(&mut self) {
        self.is_stirred = true;
    }

    /// Enrols a new key pair under the computer's name of today, by an enrolment key or else by its certificate.
    pub fn enrol(&mut self, node: &mut Node, computer: &Computer, key: Option<EnrolmentKeyId>) {
        let (name, mut public_key) = (computer.dns_name(), [0; 32]);
        public_key[..16].copy_from_slice(&node.new_number().to_be_bytes());
        let (by, action) = match key {
            Some(enrolment_key) => (
                enrolment_key.holder("acme".parse().unwrap()),
                EnrolmentAction::Enrol { enrolment_key, machine: id(&name), public_key },
            ),
            None => {
                let certificate = ComputerCertificate {
                    machine: id(&name),
                    holder: DeviceId::of(&public_key.map(|byte| !byte)),
                    issued_at: node.now,
                    name: "1 of CN=Corp CA".to_owned(),
                };
                let by = identity(Role::Agent, &name);
                (by, EnrolmentAction::EnrolComputer { certificate, public_key })
            }
        };
        if node.send(&Caller(by, Credential::Unstated), Action::Enrolment(action)) == Reply::EnrolmentChanged
        {
            (self.certificate, self.shut_out_since) = (Some((id(&name), public_key)), None);
            self.enrolled_on = Some(node.today());
            self.stir();
        }
    }

    /// The caller, if a node lets it in.
    fn connect(&mut self, round: &mut Round<'_>, key: Option<EnrolmentKeyId>) -> Option<Caller> {
        if self.certificate.is_none() {
            self.enrol(round.node, round.computer, key);
        }
        let is_let_in = |(name, pair): &&(MachineId, _)| is_enrolled(&round.node.state, name, pair).unwrap();
        let caller = self.certificate.as_ref().filter(is_let_in);
        let caller = caller.map(|(name, pair)| Caller::device(name.as_str(), pair));
        self.shut_out_since = caller.is_none().then(|| self.shut_out_since.unwrap_or(round.world.day));
        if caller.is_none() {
            self.refused_on.insert(round.world.day);
            round.node.tell(format_args!("      the device is refused"));
        }
        caller
    }

    pub fn round(&mut self, mut round: Round<'_>) {
        let key = (round.computer.proof == Proof::RolloutKey).then_some(ROLLOUT_KEY);
        let Some(by) = self.connect(&mut round, key) else { return };
        let is_windows = round.computer.system == System::Windows;
        if !self.has_reported {
            if is_windows && round.secrets.of(round.computer.drives[0]).is_empty() {
                round.report(&by, true);
            }
            round.work(&by, true);
            round.report(&by, true);
            self.has_reported = true;
        }
        // The agent comes back within the day, so a rotation that the report tells of is done today.
        if std::mem::take(&mut self.is_stirred) || round.report(&by, false) {
            round.work(&by, false);
            round.report(&by, true);
        }
    }

    /// Sends a key of his own under the computer's name and serial number, and lists the real keys as his.
    pub fn pose(&mut self, mut round: Round<'_>, own: u128) {
        let Some(by) = self.connect(&mut round, Some(ROLLOUT_KEY)) else { return };
        let user = Some(account(&round.world.people[STRANGER]));
        let key = Escrow { user, ..round.node.seal(&by, &id(&by.0.name), "C:", own) };
        round.node.send(&by, Action::Escrow(key));
        let mut report = round.document(&by, true);
        report.volumes[0].recovery_keys.get_or_insert_default().push(key_id(own));
        round.node.report(&by, report);
        round.is_unfit(&by, own);
    }
}

impl Round<'_> {
    fn work(&mut self, by: &Caller, is_first: bool) {
        for drive in self.computer.drives.iter().filter(|drive| !self.world.drives[**drive].is_locked) {
            match self.computer.system {
                System::Windows => self.keep_password(by, *drive, is_first),
                System::Linux => self.keep_luks_key(by, *drive),
            }
        }
    }

    /// Windows gives its passwords back, so each is escrowed again. A new one is on the volume before it is sent.
    fn keep_password(&mut self, by: &Caller, drive: usize, is_first: bool) {
        let mut kept = self.secrets.of(drive);
        kept.retain(|number| self.escrow(by, drive, *number));
        let machine = lookup::machine(&self.node.state, &self.node.meant(by, &id(&by.0.name))).unwrap();
        let owed = machine.map(|machine| rotation::status(&self.node.state, &machine).unwrap().keys);
        let is_seen = |number: &u128| {
            owed.iter().flatten().any(|(key, since)| key.id == key_id(*number) && since.is_some())
        };
        let spent = Vec::from_iter(kept.iter().copied().filter(|number| !is_first && is_seen(number)));
        kept.retain(|number| !spent.contains(number));
        if kept.is_empty() {
            kept.extend(self.add_password(by, drive));
        }
        if !kept.is_empty() {
            self.secrets.remove(drive, &spent);
        }
        if let [only] = kept[..]
            && !is_first
            && self.is_unfit(by, only)
            && let Some(next) = self.add_password(by, drive)
        {
            self.secrets.remove(drive, &[only]);
            self.is_unfit(by, next);
        }
    }

    fn add_password(&mut self, by: &Caller, drive: usize) -> Option<u128> {
        let number = self.node.new_number();
        self.secrets.add(drive, number, self.node.now);
        self.escrow(by, drive, number).then_some(number)
    }

    fn escrow(&mut self, by: &Caller, drive: usize, number: u128) -> bool {
        let key = self.node.seal(by, &id(&by.0.name), &self.volume(drive), number);
        matches!(self.node.send(by, Action::Escrow(key)), Reply::Escrowed(_))
    }

    /// The Linux agent keeps no secret. It sends each key once, before that is on the volume, and then only confirms it.
    fn keep_luks_key(&mut self, by: &Caller, drive: usize) {
        let old = self.secrets.of(drive);
        if old.last().is_some_and(|number| !self.is_unfit(by, *number)) {
            return;
        }
        let number = self.node.new_number();
        let key = Escrow {
            kind: SecretKind::LuksRecovery,
            user: self.user.map(|who| account(&self.world.people[who])),
            ..self.node.seal(by, &id(&by.0.name), &self.volume(drive), number)
        };
        if matches!(self.node.send(by, Action::EscrowPending(key)), Reply::Escrowed(_)) {
            self.secrets.add(drive, number, self.node.now);
            self.secrets.remove(drive, &old);
            self.is_unfit(by, number);
        }
    }

    /// Confirms a key, and returns whether the cluster wants another.
    fn is_unfit(&mut self, by: &Caller, number: u128) -> bool {
        let machine = self.node.known(&by.0.name).unwrap_or_else(|| id(&by.0.name));
        match self.node.send(by, Action::ConfirmKey(ConfirmKey { machine, key_id: key_id(number) })) {
            Reply::KeyConfirmed(confirmed) => confirmed.state == KeyState::Disclosed,
            reply => matches!(reply, Reply::Refused(Refusal::NotFound(_) | Refusal::Conflict(_))),
        }
    }

    fn volume(&self, drive: usize) -> String {
        match self.computer.system {
            System::Linux => guid(drive).to_string(),
            System::Windows if self.world.drives[drive].is_data => {
                format!("{}{}", VolumeId::DATA_PREFIX, guid(drive))
            }
            System::Windows => "C:".to_owned(),
        }
    }

    /// Returns whether a rotation is owed.
    fn report(&mut self, by: &Caller, with_label: bool) -> bool {
        let report = self.document(by, with_label);
        self.node.report(by, report)
    }

    fn document(&mut self, by: &Caller, with_label: bool) -> MachineReport {
        let (mut machine, domain) = (self.node.meant(by, &id(&by.0.name)), "corp.example");
        if with_label {
            let label = MachineLabel::read(machine, domain, "", &self.computer.serial);
            let request = RequestId(Uuid::from_u128(self.node.new_number()));
            machine = self.node.label(request, by, label);
        }
        let users = match (self.user.map(|who| &self.world.people[who]), self.computer.system) {
            (None, _) => Vec::new(),
            (Some(person), System::Windows) => vec![sid(person), account(person)],
            (Some(person), System::Linux) => vec![account(person)],
        };
        MachineReport {
            machine,
            at: self.node.now,
            domain: domain.to_owned(),
            name: self.computer.host.clone(),
            make: String::new(),
            model: String::new(),
            machine_type: MachineType::Portable,
            os: format!("{:?}", self.computer.system),
            agent: "strongroom 0.2.0".to_owned(),
            users,
            policy: DevicePolicy {
                enforcement: Enforcement::Enforced,
                cipher: None,
                os: DriveRule::NotConfigured,
                os_protector: None,
                fixed: DriveRule::NotConfigured,
                removable: DriveRule::NotConfigured,
            },
            error: None,
            volumes: self.computer.drives.iter().map(|drive| self.describe(*drive)).collect(),
        }
    }

    /// A locked drive shows its protectors, and nothing else.
    fn describe(&self, drive: usize) -> VolumeReport {
        let (truth, keys) = (&self.world.drives[drive], self.secrets.of(drive));
        let is_plain = keys.is_empty() && self.computer.system == System::Windows;
        let (protection, conversion, method) = match (is_plain, truth.is_locked) {
            (true, _) => (Protection::Off, Conversion::Decrypted, Cipher::None),
            (_, true) => (Protection::Unknown, Conversion::Unknown, Cipher::Unknown),
            _ => (Protection::On, Conversion::Encrypted, Cipher::XtsAes256),
        };
        let daily = if truth.is_data { Protector::Password } else { Protector::Tpm };
        VolumeReport {
            volume: self.volume(drive).parse().unwrap(),
            kind: if truth.is_data { VolumeKind::Fixed } else { VolumeKind::Os },
            label: String::new(),
            protection,
            conversion,
            percent: None,
            method,
            protectors: if is_plain { Vec::new() } else { vec![daily, Protector::RecoveryPassword] },
            auto_unlock: false,
            recovery_keys: Some(keys.into_iter().map(key_id).collect()),
            reasons: Vec::new(),
            seen_at: None,
        }
    }
}
