//! A cluster in memory, with the rules that the agent depends on. `tests/nodes/agent/bitlocker.rs` has a real one.

use std::cell::{Cell, RefCell};

use serde::{Deserialize, Serialize};
use strongroom_agent::bitlocker::{Cluster, KnownKey};
use strongroom_agent::{AgentError, AgentErrorKind, KeyStanding};
use strongroom_client::Deposit;
use strongroom_domain::computers::reported::ComplianceDocument;
use strongroom_domain::computers::reported::agent::AgentReport;
use strongroom_protocol::signed::Signed;
use strongroom_protocol::signed::receipt::{EscrowStatement, Receipt};
use strongroom_values::ids::{ClusterId, KeyId, MachineId, Timestamp, VolumeId};
use strongroom_values::requirements::{MayChange, Requirements};
use strongroom_values::sealed::Fingerprint;
use uuid::Uuid;

#[derive(Debug, Clone, Copy, PartialEq, Default)]
pub enum Health {
    #[default]
    Up,
    /// A node answers reads.
    NoQuorum,
    Down,
}

#[derive(Debug, Clone, Serialize, Deserialize)]
pub struct Stored {
    pub id: KeyId,
    pub secret: String,
    pub volume: VolumeId,
    pub is_of_another: bool,
    pub has_package: bool,
    pub is_seen: bool,
    pub is_retired: bool,
}

/// What happens at one of the steps of a round: before and after each call that changes a disk or the cluster.
#[derive(Debug, Clone, Copy, PartialEq)]
pub enum Mishap {
    Kill,
    Outage,
}

/// The payload of the panic that stands for the end of the process.
pub struct Killed;

#[derive(Default)]
pub struct FakeCluster {
    pub health: Cell<Health>,
    pub requirements: RefCell<Requirements>,
    pub may_change: Cell<Option<MayChange>>,
    /// What the agent has last said of its own work.
    pub own_report: RefCell<AgentReport>,
    pub keys: RefCell<Vec<Stored>>,
    pub reports: RefCell<Vec<ComplianceDocument>>,
    /// The passwords that a user got from the help desk, and that the agent may now take away: see `Pc::recover`.
    pub expired: RefCell<Vec<String>>,
    pub refusals: Cell<u32>,
    /// Imported keys are under another record of the machine, until an escrow joins the two.
    pub is_split: Cell<bool>,
    /// The keys for which a receipt went out in this round.
    pub receipts: RefCell<Vec<KeyId>>,
    /// Runs when the next round has begun.
    pub meanwhile: Cell<Option<Box<dyn FnOnce()>>>,
    /// It happens after this many further steps.
    pub mishap: Cell<Option<(Mishap, u32)>>,
}

impl FakeCluster {
    pub fn step(&self) {
        match self.mishap.take() {
            Some((Mishap::Kill, 0)) => std::panic::resume_unwind(Box::new(Killed)),
            Some((Mishap::Outage, 0)) => self.health.set(Health::Down),
            later => self.mishap.set(later.map(|(mishap, steps)| (mishap, steps - 1))),
        }
    }

    pub fn key(&self, id: KeyId) -> Option<Stored> {
        self.keys.borrow().iter().find(|key| key.id == id).cloned()
    }

    /// Shows every current key to somebody.
    pub fn reveal(&self) {
        self.keys.borrow_mut().iter_mut().for_each(|key| key.is_seen |= !key.is_retired);
    }

    fn answers(&self, worst: &[Health]) -> Result<(), AgentError> {
        let away = AgentError { kind: AgentErrorKind::Away, message: "no node answers".to_owned() };
        if worst.contains(&self.health.get()) { Ok(()) } else { Err(away) }
    }

    /// The answer to a write may be lost. One that repeats what the cluster knows is no step.
    fn write<T>(&self, is_new: bool, apply: impl FnOnce() -> T) -> Result<T, AgentError> {
        let step = || is_new.then(|| self.step());
        step();
        self.answers(&[Health::Up])?;
        let answer = apply();
        step();
        self.answers(&[Health::Up]).map(|()| answer)
    }
}

impl Cluster for FakeCluster {
    async fn machine(&self) -> Result<MachineId, AgentError> {
        self.answers(&[Health::Up, Health::NoQuorum]).map(|()| "PC-1".parse().expect("a name"))
    }

    async fn requirements(&self) -> Result<Requirements, AgentError> {
        self.meanwhile.take().into_iter().for_each(|happen| happen());
        self.answers(&[Health::Up, Health::NoQuorum])?;
        Ok(Requirements { may_change: self.may_change.get(), ..self.requirements.borrow().clone() })
    }

    async fn deposit(&self, deposit: &Deposit) -> Result<Result<Receipt, String>, AgentError> {
        let (id, secret) = (deposit.key_id.expect("an id"), deposit.secret.expose_text().expect("digits"));
        let answer = self.write(self.key(id).is_none(), || {
            let mut keys = self.keys.borrow_mut();
            let known = keys.iter().position(|key| key.id == id);
            let place = known.unwrap_or_else(|| {
                let (secret, volume) = (secret.to_owned(), deposit.volume.clone());
                keys.push(Stored {
                    id,
                    secret,
                    volume,
                    is_of_another: false,
                    has_package: false,
                    is_seen: false,
                    is_retired: false,
                });
                keys.len() - 1
            });
            let key = &mut keys[place];
            if key.is_of_another || key.secret != secret {
                self.refusals.set(self.refusals.get() + 1);
                return Err("it belongs to another machine".to_owned());
            }
            self.is_split.set(false);
            key.has_package |= deposit.package.is_some();
            let statement = EscrowStatement {
                cluster: ClusterId(Uuid::nil()),
                cluster_name: "acme".parse().expect("a name"),
                term: 1,
                index: place as u64,
                machine: deposit.machine.clone(),
                volume: key.volume.clone(),
                key_id: id,
                fingerprint: Fingerprint([0; 32]),
                at: Timestamp(place as u64),
                already_escrowed: known.is_some(),
                node: "spiffe://acme/node/1".parse().expect("an identity"),
            };
            Ok(Signed { statement, signature: Vec::new(), certificates: Vec::new(), proof: Vec::new() }
                .into())
        })?;
        self.receipts.borrow_mut().extend(answer.is_ok().then_some(id));
        Ok(answer)
    }

    async fn confirm(&self, id: KeyId) -> Result<KeyStanding, AgentError> {
        let is_new = self.keys.borrow().iter().any(|key| key.is_seen && !key.is_retired);
        self.write(is_new, || {
            let Some(key) = self.key(id).filter(|key| !key.is_retired) else { return KeyStanding::Stale };
            let mut keys = self.keys.borrow_mut();
            let older = keys.iter_mut().take_while(|other| other.id != id);
            older
                .filter(|other| {
                    (other.volume == key.volume
                        || other.volume.data_guid().is_some_and(|guid| Some(guid) == key.volume.data_guid()))
                        && !other.is_of_another
                })
                .for_each(|other| other.is_retired = true);
            if key.is_seen { KeyStanding::Seen } else { KeyStanding::Good }
        })
    }

    async fn known_keys(&self, named: &[KeyId]) -> Result<Vec<KnownKey>, AgentError> {
        let known = |(key, at): (&Stored, u64)| {
            let (id, is_retired, is_owed) = (key.id, key.is_retired, key.is_seen && !key.is_retired);
            let seen_at = is_owed.then_some(Timestamp(super::fake::START_MS));
            let known =
                KnownKey { id, volume: key.volume.clone(), escrowed_at: Timestamp(at), seen_at, is_retired };
            (!key.is_of_another && (is_owed || named.contains(&id))).then_some(known)
        };
        self.answers(&[Health::Up, Health::NoQuorum])?;
        Ok(self.keys.borrow().iter().zip(0..).filter_map(known).filter(|_| !self.is_split.get()).collect())
    }

    async fn submit(&self, document: &ComplianceDocument, own: &AgentReport) -> Result<(), AgentError> {
        let report = document.report.clone().checked().expect("a report that a node takes");
        let is_first = self.reports.borrow().is_empty();
        self.write(is_first, || {
            self.own_report.replace(own.clone());
            self.reports.borrow_mut().push(ComplianceDocument { report, ..document.clone() })
        })
    }

    async fn members(&self) -> Option<Vec<String>> {
        None
    }

    fn is_cut_off(&self) -> bool {
        self.health.get() == Health::Down
    }
}
