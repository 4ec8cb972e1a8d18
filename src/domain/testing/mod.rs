//! A replica in memory, and the commands that many tests begin with. Other crates get it with the feature `testing`.
#![allow(missing_docs, clippy::unwrap_used, reason = "only tests use it")]

pub mod numbered;

use std::cell::Cell;

use aws_lc_rs::digest::{SHA256, digest};
use serde::de::{DeserializeOwned, Deserializer, Error as _, Visitor};
use strongroom_values::deposit::RowNotes;
use strongroom_values::ids::{
    ClusterId, Identity, KeyId, LogPosition, MachineId, RequestId, Role, Timestamp,
};
use strongroom_values::sealed::{Fingerprint, Sealed};
use strongroom_values::secrets::SecretKind;
use strongroom_values::tally::DAY_MS;
use uuid::Uuid;

use crate::audit::expiry::AuditExpiry;
use crate::callers::source::{Credential, RecordedSource, Source};
use crate::cluster::NodeRecord;
use crate::cluster::members::Initialize;
use crate::computers::keys::stored::KeyApart;
use crate::computers::reported::MachineReport;
use crate::computers::{self, Computer};
use crate::dispatch::{Action, Command, Reply};
use crate::escrow::Escrow;
use crate::imports::key_rows::{EscrowAnswer, ImportedKey};
use crate::keys::sealer::{KeyPlace, Resealed, Sealer, Sealing};
use crate::keys::{KeyRecord, KeyringRecord};
use crate::policy::commands::SetPolicy;
use crate::reveals::Reveal;
use crate::salvage::unapplied::{EntryRows, Unapplied};
use crate::state::memory::Memory;
use crate::state::{Row, Rows, RowsExt as _, State, StateError};
use crate::trail::AuditRecord;
use crate::{audit, policy};

/// A state, and the index of the last entry that was applied to it.
pub struct TestReplica {
    pub state: Memory,
    pub index: u64,
}

impl Default for TestReplica {
    fn default() -> Self {
        Self::new()
    }
}

impl TestReplica {
    /// A new cluster.
    pub fn new() -> Self {
        let mut replica = Self { state: Memory::new(), index: 0 };
        assert_eq!(replica.apply(Role::Node, initialize(1)), Reply::Done);
        replica
    }

    /// Applies a new request.
    pub fn apply(&mut self, role: Role, action: Action) -> Reply {
        self.apply_at(role, Timestamp(1), action)
    }

    /// Applies a new request, in a command stamped `at`.
    pub fn apply_at(&mut self, role: Role, at: Timestamp, action: Action) -> Reply {
        self.index += 1;
        self.again(&Command { at, ..command(self.index.into(), role, action) })
    }

    pub fn set_policy_on(&mut self, on: u64, policy: String) -> Reply {
        let replaces = policy::policy_version(&self.state).unwrap();
        self.apply_at(Role::Officer, day(on), Action::SetPolicy(SetPolicy { policy, replaces }))
    }

    /// Sets the period of the audit trail, which leaves a record on that day.
    pub fn keep_audit_for(&mut self, days: u32, on: u64) {
        let reply = self.set_policy_on(on, format!(r#"{{"retention": {{"audit_days": {days}}}}}"#));
        assert!(matches!(reply, Reply::PolicySet { .. }), "{reply:?}");
    }

    /// Takes one step of the expiry of audit records. Returns the last expired record.
    pub fn expire_on(&mut self, on: u64) -> u64 {
        assert_eq!(self.apply_at(Role::Node, day(on), Action::ExpireAudit), Reply::Done);
        self.expiry().last.sequence
    }

    pub fn expiry(&self) -> AuditExpiry {
        audit::audit_expiry(&self.state).unwrap()
    }

    /// Applies a command that may have been applied before.
    pub fn again(&mut self, command: &Command) -> Reply {
        apply_to_end(&mut self.state, LogPosition { term: 1, index: self.index }, command)
    }
}

/// What a node keeps of a log entry that is cut off, and that would have changed the state `before` to `after`.
pub fn cut_off(before: &Memory, after: &Memory) -> Unapplied {
    fn changed<R: Row + PartialEq>(before: &Memory, after: &Memory) -> Vec<R> {
        let unchanged = before.all::<R>().unwrap();
        after.all().unwrap().into_iter().filter(|row| !unchanged.contains(row)).collect()
    }
    let (computers, apart): (Vec<Computer>, Vec<KeyApart>) = (changed(before, after), changed(before, after));
    let keys =
        computers.iter().flat_map(|computer| &computer.keys).chain(apart.iter().map(|apart| &apart.stored));
    let (keys, sources) = (keys.map(|stored| stored.key.clone()).collect(), changed(before, after));
    let access = computers.into_iter().map(|computer| computer.access).collect();
    let mut found = Unapplied::default();
    found.collect(EntryRows { keys, sources, access, keyring: None });
    found
}

/// All keys in `rows`, in the order of their ids.
pub fn all_keys(rows: &dyn Rows) -> Vec<KeyRecord> {
    computers::keys_after(rows, None, usize::MAX).unwrap()
}

/// The ids of the archived keys in `rows`.
pub fn archived_keys(rows: &dyn Rows) -> Vec<KeyId> {
    let apart: Vec<KeyApart> = rows.rows(&[], None, usize::MAX).unwrap();
    let archived = apart.iter().filter(|apart| apart.is_archived).map(|apart| apart.stored.key.id);
    std::collections::BTreeSet::from_iter(archived).into_iter().collect()
}

/// Makes [`machine`] one that has had as many keys archived as are allowed in the day that begins `at`.
pub fn use_up_archive(state: &mut dyn State, at: Timestamp) {
    computers::change(state, &machine(), |computer| computer.archived = Some((at, 4_096))).unwrap();
}

/// A moment on that day since 1970.
pub fn day(number: u64) -> Timestamp {
    Timestamp(number * DAY_MS + 1)
}

/// Applies a command once.
pub fn apply(state: &mut dyn State, position: LogPosition, command: &Command) -> Result<Reply, StateError> {
    Ok(command.apply(state, position, &SameBytes)?.reply)
}

/// Applies a command until it has moved all of its keys, as a node does.
pub fn apply_to_end(state: &mut Memory, position: LogPosition, command: &Command) -> Reply {
    loop {
        let sealer = Watched::default();
        let reply = command.apply(state, position, &sealer).unwrap().reply;
        let is_unfinished = match &reply {
            Reply::EscrowedMany(answers) => answers.contains(&EscrowAnswer::Unfinished),
            reply => *reply == Reply::Unfinished,
        };
        if !(is_unfinished && sealer.0.get()) {
            return reply;
        }
    }
}

/// Moves keys without changing their ciphertexts.
pub struct SameBytes;

impl Sealer for SameBytes {
    fn seal(&self, keyring: &KeyringRecord, moves: &[(&KeyRecord, KeyPlace)]) -> Result<Sealing, StateError> {
        let current = |old: &Sealed| Sealed { key_version: keyring.current_key_version, ..old.clone() };
        let same = |(key, _): &(&KeyRecord, KeyPlace)| Resealed {
            sealed: current(&key.sealed),
            sealed_package: key.sealed_package.as_ref().map(current),
        };
        Ok(Sealing::Done(moves.iter().map(same).collect()))
    }
}

/// As [`SameBytes`], and notes whether it was used.
#[derive(Default)]
struct Watched(Cell<bool>);

impl Sealer for Watched {
    fn seal(&self, keyring: &KeyringRecord, moves: &[(&KeyRecord, KeyPlace)]) -> Result<Sealing, StateError> {
        self.0.set(true);
        SameBytes.seal(keyring, moves)
    }
}

/// The key of an import that says nothing else about it.
pub fn imported(request: RequestId, escrow: Escrow) -> ImportedKey {
    ImportedKey { request, escrow, domain: String::new(), made_at: None }
}

/// The rows of an import without notes.
pub fn plain<T>(rows: impl IntoIterator<Item = T>) -> Vec<(T, RowNotes)> {
    rows.into_iter().map(|row| (row, RowNotes::default())).collect()
}

pub fn identity(role: Role, name: &str) -> Identity {
    Identity::new("acme".parse().unwrap(), role, name).unwrap()
}

/// A command by person 1, through one of three nodes.
pub fn command(request: u128, role: Role, action: Action) -> Command {
    Command {
        request: RequestId(Uuid::from_u128(request)),
        at: Timestamp(1),
        by: identity(role, "1"),
        source: RecordedSource { node: 1 + (request % 3) as u64, address: "192.0.2.7".to_owned() }.into(),
        action,
    }
}

/// The first command of a cluster.
pub fn initialize(cluster: u128) -> Action {
    Action::Initialize(Initialize {
        cluster: ClusterId(Uuid::from_u128(cluster)),
        name: "acme".parse().unwrap(),
        offline_recipient: "age1offline".to_owned(),
        node: node(1, 1),
        keyring: keyring(1),
        limits_reveals: false,
        is_trial: false,
    })
}

pub fn node(id: u64, storage: u128) -> NodeRecord {
    NodeRecord {
        id,
        peer_address: format!("node{id}:7421"),
        api_address: format!("node{id}:7420"),
        zone: String::new(),
        storage: Uuid::from_u128(storage),
        recipient: "age1node".to_owned(),
        admitted_at: Timestamp(0),
    }
}

pub fn keyring(generation: u64) -> KeyringRecord {
    KeyringRecord { generation, current_key_version: 1, age_file: vec![1] }
}

pub fn machine() -> MachineId {
    "PC-0001".parse().unwrap()
}

/// Key `number` of the machine, with a secret of its own.
pub fn escrow(number: u128) -> Escrow {
    let mut fingerprint = [0; 32];
    fingerprint[..16].copy_from_slice(&number.to_be_bytes());
    Escrow {
        key_id: KeyId(Uuid::from_u128(number)),
        key_id_given: true,
        machine: machine(),
        volume: "C:".parse().unwrap(),
        kind: SecretKind::BitlockerPassword,
        sealed: Sealed { key_version: 1, nonce: [0; 12], ciphertext: vec![1; 20] },
        sealed_package: None,
        fingerprint: Fingerprint(fingerprint),
        user: None,
    }
}

/// A request to see key 1.
pub fn reveal() -> Action {
    Action::Reveal(Reveal { key_id: KeyId(Uuid::from_u128(1)), user: None, reason: "lost PIN".to_owned() })
}

/// A small compliance report. Each `error` makes a state of its own.
pub fn report(machine: &str, at: u64, error: u64) -> MachineReport {
    let document = format!(
        r#"{{"machine": "{machine}", "at": "@{at}ms", "policy": {{"enforcement": "enforced"}},
            "error": {{"code": {error}}}, "volumes": []}}"#
    );
    MachineReport::from_json(&document).unwrap()
}

/// The names of the variants of an enum, so that a test can forget none.
pub fn variants_of<T: DeserializeOwned>() -> &'static [&'static str] {
    let mut asked = Variants(None);
    assert!(T::deserialize(&mut asked).is_err());
    asked.0.expect("an enum")
}

/// Deserialises no value, but learns the variants of an enum.
struct Variants(Option<&'static [&'static str]>);

impl<'de> Deserializer<'de> for &mut Variants {
    type Error = serde::de::value::Error;

    fn deserialize_any<V: Visitor<'de>>(self, _: V) -> Result<V::Value, Self::Error> {
        Err(Self::Error::custom("only an enum has variants"))
    }

    fn deserialize_enum<V: Visitor<'de>>(
        self,
        _: &'static str,
        variants: &'static [&'static str],
        _: V,
    ) -> Result<V::Value, Self::Error> {
        self.0 = Some(variants);
        Err(Self::Error::custom("known now"))
    }

    serde::forward_to_deserialize_any! {
        bool i8 i16 i32 i64 i128 u8 u16 u32 u64 u128 f32 f64 char str string bytes byte_buf option unit unit_struct
        newtype_struct seq tuple tuple_struct map struct identifier ignored_any
    }
}

/// A test that names no credential means a certificate that was issued by hand.
impl From<RecordedSource> for Source {
    fn from(source: RecordedSource) -> Self {
        let source = source.parsed();
        if source.credential == Credential::Unstated { source.with(Credential::IssuedByHand) } else { source }
    }
}

/// Whether the hash of `record` is that of its text, which a program can check without knowing the event.
pub fn is_hashed_as_text(record: &AuditRecord) -> bool {
    let line = record.line();
    let (text, _) = line.rsplit_once(r#","hash":""#).unwrap();
    digest(&SHA256, text.as_bytes()).as_ref() == record.hash()
}
