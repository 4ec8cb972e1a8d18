//! Sample commands that fill a state.

use strongroom_domain::callers::source::RecordedSource;
use strongroom_domain::cluster::NodeRecord;
use strongroom_domain::cluster::members::Initialize;
use strongroom_domain::dispatch::{Action, Command};
use strongroom_domain::escrow::Escrow;
use strongroom_domain::keys::KeyringRecord;
use strongroom_domain::reveals::Reveal;
use strongroom_values::ids::{ClusterId, Identity, KeyId, RequestId, Role, Timestamp};
use strongroom_values::sealed::{Fingerprint, Sealed};
use strongroom_values::secrets::SecretKind;
use uuid::Uuid;

pub fn command(request: u64, role: Role, name: &str, action: Action) -> Command {
    Command {
        request: RequestId(Uuid::from_u128(request.into())),
        at: Timestamp(1_700_000_000_000 + request),
        by: Identity::new("acme".parse().unwrap(), role, name).unwrap(),
        source: RecordedSource { node: 1, address: "192.0.2.7".to_owned() }.into(),
        action,
    }
}

/// The action that creates a cluster.
pub fn initialization() -> Action {
    let node = NodeRecord {
        id: 1,
        peer_address: "node1:7421".to_owned(),
        api_address: "node1:7420".to_owned(),
        zone: String::new(),
        storage: Uuid::nil(),
        recipient: "age1node".to_owned(),
        admitted_at: Timestamp(0),
    };
    Action::Initialize(Initialize {
        cluster: ClusterId(Uuid::nil()),
        name: "acme".parse().expect("a name"),
        offline_recipient: "age1offline".to_owned(),
        node,
        keyring: KeyringRecord { generation: 1, current_key_version: 1, age_file: vec![1] },
        limits_reveals: false,
        is_trial: false,
    })
}

/// The first entry of a cluster.
pub fn initialize() -> Command {
    command(0, Role::Node, "1", initialization())
}

/// The id of key `number`.
pub fn key_id(number: u64) -> KeyId {
    KeyId(Uuid::from_u128(u128::from(number) + 1))
}

/// Escrows key `number`, of one of a hundred machines, with a user of that machine. Many users, so that rows are
/// deleted too: of a machine's users only the newest are kept.
pub fn escrow(request: u64, number: u64) -> Command {
    let machine = format!("PC-{:04}", number % 100);
    let mut fingerprint = [0; 32];
    fingerprint[..8].copy_from_slice(&number.to_be_bytes());
    let escrow = Escrow {
        key_id: key_id(number),
        key_id_given: true,
        machine: machine.parse().unwrap(),
        volume: "C:".parse().unwrap(),
        kind: SecretKind::Generic,
        sealed: Sealed { key_version: 1, nonce: [3; 12], ciphertext: vec![4; 80] },
        sealed_package: None,
        fingerprint: Fingerprint(fingerprint),
        user: Some(format!(r"CORP\user{}", request % 7_000).parse().unwrap()),
    };
    command(request, Role::Importer, "importer", Action::Escrow(escrow))
}

/// Reveals key `number`: more than one reveal of a key leaves more than one audit record.
pub fn reveal(request: u64, number: u64) -> Command {
    let reveal = Reveal { key_id: key_id(number), user: None, reason: "lost PIN".to_owned() };
    command(request, Role::HelpdeskAdvanced, "desk1", Action::Reveal(reveal))
}
