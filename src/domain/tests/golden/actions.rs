//! Makes the actions of the commands about keys and the cluster.

use super::*;

pub(super) fn initialize(args: &mut ArgumentConsumer<'_>) -> Outcome<Action> {
    Ok(Action::Initialize(Initialize {
        cluster: ClusterId(id(args, "cluster")?.unwrap_or(Uuid::from_u128(0xc))),
        name: "acme".parse()?,
        offline_recipient: "age1offline".to_owned(),
        node: node(args, 1)?,
        keyring: keyring(args, 1)?,
        limits_reveals: false,
        is_trial: false,
    }))
}

pub(super) fn escrow(args: &mut ArgumentConsumer<'_>, drawn: u128) -> Outcome<Action> {
    let given = id(args, "key")?;
    let key_version = optional(args, "sealed")?.unwrap_or(1);
    let sealed = |length: usize| Sealed { key_version, nonce: [7; 12], ciphertext: vec![7; length] };
    let mut fingerprint = [0; 32];
    let half = id(args, "fp")?.unwrap_or(Uuid::from_u128(0xf));
    fingerprint[..16].copy_from_slice(half.as_bytes());
    Ok(Action::Escrow(Escrow {
        key_id: match optional::<bool>(args, "made-up")? {
            Some(true) => {
                KeyId(uuid::Builder::from_custom_bytes(Uuid::from_u128(drawn).into_bytes()).into_uuid())
            }
            _ => KeyId(given.unwrap_or(Uuid::from_u128(drawn))),
        },
        key_id_given: given.is_some(),
        machine: required(args, "machine")?,
        volume: optional(args, "volume")?.map_or_else(|| "C:".parse(), Ok)?,
        kind: optional(args, "kind")?.map_or_else(|| "bitlocker-password".parse(), Ok)?,
        sealed: sealed(optional(args, "size")?.unwrap_or(20)),
        sealed_package: optional(args, "package")?.map(sealed),
        fingerprint: Fingerprint(fingerprint),
        user: optional(args, "user")?,
    }))
}

pub(super) fn pending(args: &mut ArgumentConsumer<'_>, drawn: u128) -> Outcome<Action> {
    match escrow(args, drawn)? {
        Action::Escrow(escrow) => Ok(Action::EscrowPending(escrow)),
        other => Ok(other),
    }
}

pub(super) fn confirm(args: &mut ArgumentConsumer<'_>) -> Outcome<Action> {
    Ok(Action::ConfirmKey(ConfirmKey {
        machine: required(args, "machine")?,
        key_id: KeyId(id(args, "key")?.ok_or("key= is missing")?),
    }))
}

pub(super) fn reveal(args: &mut ArgumentConsumer<'_>) -> Outcome<Action> {
    Ok(Action::Reveal(Reveal {
        key_id: KeyId(id(args, "key")?.ok_or("key= is missing")?),
        user: optional(args, "user")?,
        reason: args.take_key("reason").unwrap_or("lost PIN").to_owned(),
    }))
}

pub(super) fn admit(args: &mut ArgumentConsumer<'_>) -> Outcome<Action> {
    let node_id = required(args, "node")?;
    Ok(Action::AdmitNode(AdmitNode { node: node(args, node_id)?, keyring: keyring(args, 2)? }))
}

pub(super) fn raise(args: &mut ArgumentConsumer<'_>) -> Outcome<Action> {
    Ok(Action::RaiseFeatureLevel(FeatureLevel(required(args, "level")?)))
}

pub(super) fn recover_cluster(args: &mut ArgumentConsumer<'_>) -> Outcome<Action> {
    Ok(Action::RecoverCluster(RecoverCluster {
        revoked: Vec::new(),
        cluster: ClusterId(id(args, "cluster")?.ok_or("cluster= is missing")?),
        survivor: required(args, "survivor")?,
        keyring: keyring(args, 2)?,
    }))
}

pub(super) fn remove(args: &mut ArgumentConsumer<'_>) -> Outcome<Action> {
    Ok(Action::RemoveNode(RemoveNode {
        node: required(args, "node")?,
        keyring: keyring(args, 2)?,
        journal_missing_since: None,
    }))
}

pub(super) fn set_policy(args: &mut ArgumentConsumer<'_>) -> Outcome<Action> {
    Ok(Action::SetPolicy(SetPolicy {
        policy: args.take_key("policy").unwrap_or("{}").to_owned(),
        replaces: optional(args, "replaces")?.unwrap_or(0),
    }))
}

pub(super) fn reconcile(
    args: &mut ArgumentConsumer<'_>,
    drawn: u128,
    policy_version: u64,
) -> Outcome<Action> {
    let seconds: u64 = optional(args, "shown")?.unwrap_or(1);
    Ok(Action::Reconcile(JournalEntry {
        place: JournalPlace {
            journal: id(args, "journal")?.unwrap_or(Uuid::from_u128(0x10)),
            sequence: optional(args, "sequence")?.unwrap_or(1),
        },
        previous: [0; 32],
        what: JournalEvent::Reveal(DegradedReveal {
            request: RequestId(id(args, "of")?.unwrap_or(Uuid::from_u128(drawn << 32))),
            at: Timestamp(BEGINNING_MS + 1_000 * seconds),
            by: identity(args.take_key("asked-by").unwrap_or("helpdesk-advanced/desk2"))?,
            source: RecordedSource { node: 3, address: "192.0.2.9".to_owned() },
            key_id: KeyId(id(args, "key")?.ok_or("key= is missing")?),
            machine: optional(args, "machine")?,
            user: optional(args, "user")?,
            reason: args.take_key("reason").unwrap_or("lost PIN").to_owned(),
            denied: args.take_key("denied").map(|why| Refusal::Denied(why.to_owned())),
            approval: id(args, "approval")?.map(RequestId),
            knowledge: Knowledge {
                position: LogPosition { term: 1, index: 2 },
                quorum_age_ms: Some(5_000),
                policy_version,
            },
        }),
    }))
}

pub(super) fn decide(args: &mut ArgumentConsumer<'_>) -> Outcome<Action> {
    Ok(Action::DecideApproval(DecideApproval::new(
        RequestId(id(args, "approval")?.ok_or("approval= is missing")?),
        optional(args, "granted")?.unwrap_or(true),
    )))
}

pub(super) fn rotate(args: &mut ArgumentConsumer<'_>) -> Outcome<Action> {
    Ok(Action::RotateKeyring(keyring(args, 2)?))
}

pub(super) fn drop_keys(args: &mut ArgumentConsumer<'_>) -> Outcome<Action> {
    Ok(Action::DropDataKeys(keyring(args, 3)?))
}

/// Keys as the state has them, but for what they are sealed as.
pub(super) fn reseal(args: &mut ArgumentConsumer<'_>, state: &Memory) -> Outcome<Action> {
    let key_version = required(args, "version")?;
    let was: Option<u32> = optional(args, "was")?;
    let size: Option<usize> = optional(args, "size")?;
    let anew = |sealed: &Sealed| Sealed {
        key_version,
        nonce: [8; 12],
        ciphertext: vec![8; size.unwrap_or(sealed.ciphertext.len())],
    };
    let mut keys = Vec::new();
    for digits in args.take_key("keys").unwrap_or_default().split('/').filter(|digits| !digits.is_empty()) {
        let key_id = KeyId(full(digits)?);
        let mut key = computers::key(state, key_id)?.ok_or("no such key")?;
        if let Some(was) = was {
            key.sealed.key_version = was;
        }
        let (sealed, sealed_package) = (anew(&key.sealed), key.sealed_package.as_ref().map(anew));
        keys.push(ResealedKey { key_id, was: sealed_digest(&key), sealed, sealed_package });
    }
    Ok(Action::Reseal(Reseal {
        key_version,
        after: id(args, "after")?.map(KeyId),
        to_do: optional(args, "todo")?.unwrap_or(0),
        rows: optional(args, "rows")?.unwrap_or(2),
        keys,
    }))
}

pub(super) fn review(args: &mut ArgumentConsumer<'_>) -> Outcome<Action> {
    Ok(Action::Review(Vec::from_iter(optional(args, "machine")?)))
}

pub(super) fn node(args: &mut ArgumentConsumer<'_>, node: u64) -> Outcome<NodeRecord> {
    Ok(NodeRecord {
        id: node,
        peer_address: args.take_key("peer").unwrap_or("192.0.2.1:7421").to_owned(),
        api_address: "192.0.2.1:7420".to_owned(),
        zone: "north".to_owned(),
        storage: id(args, "storage")?.unwrap_or(Uuid::from_u128(u128::from(node))),
        recipient: "age1node".to_owned(),
        admitted_at: Timestamp(0),
    })
}

pub(super) fn keyring(args: &mut ArgumentConsumer<'_>, generation: u64) -> Outcome<KeyringRecord> {
    let generation = optional(args, "generation")?.unwrap_or(generation);
    let current_key_version = optional(args, "version")?.unwrap_or(1);
    Ok(KeyringRecord { generation, current_key_version, age_file: generation.to_be_bytes().to_vec() })
}
