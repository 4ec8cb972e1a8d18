//! Protobuf to domain and back. Everything a caller sends is checked here, before anything else uses it.

use std::time::Duration;

use strongroom_domain::callers::source::Source;
use strongroom_domain::cluster::members::NODE_ADDRESS_MAX_BYTES;
use strongroom_domain::cluster::{self, ResealRecord};
use strongroom_domain::keys::KeyringRecord;
use strongroom_domain::policy::Domains;
use strongroom_domain::policy::reason::check_reason;
use strongroom_domain::reveals::Reveal;
use strongroom_domain::reveals::briefing::Claim;
use strongroom_domain::search::find::{FoundKey, Query};
use strongroom_domain::state::{Rows, StateError};
use strongroom_protocol::proto;
use strongroom_store::format::record;
use strongroom_values::deposit::{Deposit, ImportedDeposit, Renaming, RowNotes};
use strongroom_values::ids::{Invalid, LOCAL_DOMAIN, MachineId, RequestId, Timestamp, UserName};
use strongroom_values::limits::{TEXT_MAX_BYTES, check_text};
use strongroom_values::secret::Secret;
use strongroom_values::secrets::{self, SecretKind};
use uuid::Uuid;

use crate::raft::membership::{Change, ChangeKind, Replacement};
use crate::{key_cause, raft};

/// The source of a request that another node passes on.
pub fn source(encoded: &[u8]) -> Result<Source, Invalid> {
    record::decode(encoded).map_err(|error| Invalid::new("source", error.to_string()))
}

/// The key of an escrow request, its secret in canonical form, and the id that all retries of the request
/// share.
///
/// # Errors
/// [`Invalid`] naming the field.
pub fn deposit(message: proto::EscrowRequest) -> Result<(RequestId, ImportedDeposit), Invalid> {
    // First into memory that is wiped, so that a refusal below leaves no copy of the secret.
    let secret = Secret::new(message.secret);
    let package = (!message.package.is_empty()).then(|| Secret::new(message.package));
    let kind: SecretKind = message.kind.parse()?;
    if let Some(package) = &package {
        secrets::package(package.expose())?;
    }
    check_text("machine_domain", &message.machine_domain, TEXT_MAX_BYTES)?;
    let request = request_id(&message.request_id)?;
    let deposit = Deposit {
        machine: MachineId::called(&message.machine)?,
        volume: message.volume.parse()?,
        kind,
        key_id: optional(&message.key_id, str::parse)?,
        secret: secrets::canonical(kind, &secret)?,
        package,
        // A user name that does not parse is dropped: losing the key would be worse.
        user: UserName::typed(&message.user, Some(LOCAL_DOMAIN)).ok(),
        pending: message.pending,
    };
    let made_at = message.made_at_ms.map(Timestamp);
    Ok((request, ImportedDeposit { deposit, machine_domain: message.machine_domain, made_at }))
}

/// What an import says beside a key or a machine.
pub(super) fn row_notes(notes: Option<proto::ImportNotes>) -> Result<RowNotes, Invalid> {
    let proto::ImportNotes {
        overrules,
        disclosed,
        invalid,
        retired,
        may_rename,
        at_end,
        object,
        ties_users,
        object_since_ms,
    } = notes.unwrap_or_default();
    let rename = match (may_rename, at_end) {
        (false, _) => Renaming::Never,
        (true, false) => Renaming::Later,
        (true, true) => Renaming::Now,
    };
    // Without its object, a row would count as one of a table, and tie its user to an older key.
    let object = (!object.is_empty()).then(|| object.parse()).transpose();
    let object = object.map_err(|_| Invalid::new("notes.object", "a UUID, or nothing"))?;
    Ok(RowNotes {
        overrules,
        is_disclosed: disclosed,
        is_invalid: invalid,
        is_retired: retired,
        rename,
        object,
        only_proposes: !ties_users,
        object_since: object_since_ms.map(Timestamp),
    })
}

/// The reveal that a recover request asks for, and the id that all retries of the request share.
///
/// # Errors
/// [`Invalid`] naming the field.
pub fn reveal(message: &proto::RecoverRequest) -> Result<(RequestId, Reveal), Invalid> {
    let request = request_id(&message.request_id)?;
    let key_id = message.key_id.parse()?;
    // The reason goes into the audit trail, which many people read: it must not hold a secret.
    secrets::check_is_none("reason", &message.reason)?;
    let reason = check_reason(&message.reason)?.to_owned();
    Ok((request, Reveal { key_id, user: optional(&message.user, str::parse)?, reason }))
}

/// The query of a find request.
///
/// # Errors
/// [`Invalid`] naming the field.
pub fn query(message: &proto::FindRequest) -> Result<Query, Invalid> {
    Ok(Query {
        key_id_prefix: optional(&message.key_id_prefix, str::parse)?,
        machine: optional(&message.machine, MachineId::called)?,
        user: optional(&message.user, str::parse)?,
        limit: message.limit as usize,
        names_asked_only: false,
        seen_by: None,
        domains: Domains::default(),
    })
}

/// Whether a read asks for a quorum.
///
/// # Errors
/// [`Invalid`] for a number that is no consistency level.
pub fn wants_quorum(consistency: i32) -> Result<bool, Invalid> {
    match proto::Consistency::try_from(consistency) {
        Ok(proto::Consistency::Quorum) => Ok(true),
        Ok(proto::Consistency::Local | proto::Consistency::Unspecified) => Ok(false),
        Err(_) => Err(Invalid::new("consistency", "local or quorum")),
    }
}

/// A request id.
///
/// # Errors
/// [`Invalid`] if it is missing or no UUID.
pub fn request_id(text: &str) -> Result<RequestId, Invalid> {
    uuid("request_id", text).map(RequestId).map_err(|_| {
        Invalid::new(
            "request_id",
            "a UUID that stays the same when the request is retried, such as \
             1f0c4a7e-9a9a-40fd-aa7b-5bf55eb561a4",
        )
    })
}

/// An id that the cluster or a caller drew.
///
/// # Errors
/// [`Invalid`] for `field` if it is missing or no UUID.
pub fn uuid(field: &str, text: &str) -> Result<Uuid, Invalid> {
    let id = Uuid::try_parse(text).ok().filter(|id| !id.is_nil());
    id.ok_or_else(|| {
        Invalid::new(
            field,
            "a UUID: 32 hexadecimal digits in groups of 8-4-4-4-12, such as \
             1f0c4a7e-9a9a-40fd-aa7b-5bf55eb561a4",
        )
    })
}

/// Checks that a message has at least one and at most `max` items.
///
/// # Errors
/// [`Invalid`] for `field`.
pub fn check_count(field: &str, count: usize, max: usize) -> Result<(), Invalid> {
    if (1..=max).contains(&count) {
        return Ok(());
    }
    let step = if count == 0 { "Add an item" } else { "Split it into several requests" };
    Err(Invalid::new(
        field,
        format!("A request must have 1 to {max} items, but this one has {count}. {step}."),
    ))
}

/// Checks that `text` is a host and a port.
///
/// # Errors
/// [`Invalid`] if it is not.
pub fn check_address(text: &str) -> Result<(), Invalid> {
    let port = |port: &str| port.parse::<u16>().is_ok_and(|port| port > 0);
    let well_formed = text.len() <= NODE_ADDRESS_MAX_BYTES
        && text.rsplit_once(':').is_some_and(|(host, digits)| !host.is_empty() && port(digits));
    if well_formed {
        Ok(())
    } else {
        Err(Invalid::new("peer_address", "the node's peer address as HOST:PORT, such as host-2:7421"))
    }
}

/// A membership change.
///
/// # Errors
/// [`Invalid`] naming the field.
pub fn membership_change(message: &proto::MembershipChange) -> Result<Change, Invalid> {
    use proto::membership_change::Change as Kind;
    use proto::replace_member::Replacement as New;
    let node = |id: u64, field: &str| {
        if id > 0 {
            Ok(id)
        } else {
            Err(Invalid::new(field, "a node ID of 1 or higher, as `strongroom member list` shows it"))
        }
    };
    let kind = match message.change.as_ref() {
        None => return Err(Invalid::new("change", "add, promote, demote, remove, replace or transfer")),
        Some(Kind::Add(add)) => {
            check_address(&add.peer_address)?;
            ChangeKind::Add { peer_address: add.peer_address.clone(), learner: add.learner }
        }
        Some(Kind::Promote(promote)) => ChangeKind::Promote { node: node(promote.node, "node")? },
        Some(Kind::Demote(demote)) => ChangeKind::Demote { node: node(demote.node, "node")? },
        Some(Kind::Remove(remove)) => ChangeKind::Remove { node: node(remove.node, "node")? },
        Some(Kind::Replace(replace)) => {
            let new = match &replace.replacement {
                None => {
                    return Err(Invalid::new(
                        "replacement",
                        "the peer address of a new node, or the ID of a learner (non-voting node)",
                    ));
                }
                Some(New::Learner(learner)) => Replacement::Learner(node(*learner, "replacement.learner")?),
                Some(New::PeerAddress(address)) => {
                    check_address(address)?;
                    Replacement::Added(address.clone())
                }
            };
            ChangeKind::Replace { old: node(replace.old, "old")?, new }
        }
        Some(Kind::Transfer(transfer)) => {
            ChangeKind::Transfer { to: transfer.to.map(|to| node(to, "to")).transpose()? }
        }
    };
    Ok(Change { kind, dry_run: message.dry_run, any_voter_count: message.any_voter_count })
}

/// A duration in whole milliseconds.
pub fn millis(duration: Duration) -> u64 {
    u64::try_from(duration.as_millis()).unwrap_or(u64::MAX)
}

/// An empty protobuf string means absent.
pub(super) fn optional<T>(
    text: &str,
    parse: impl FnOnce(&str) -> Result<T, Invalid>,
) -> Result<Option<T>, Invalid> {
    if text.is_empty() { Ok(None) } else { parse(text).map(Some) }
}

/// The freshness of `node`.
pub fn freshness(node: &raft::Node, consistency: &str) -> proto::Freshness {
    let freshness = node.freshness();
    proto::Freshness {
        node: node.options().id,
        consistency: consistency.to_owned(),
        applied: freshness.applied,
        term: freshness.term,
        leader_known: freshness.leader_known,
        quorum_age_ms: freshness.quorum_age.map(millis),
    }
}

/// A key as it is listed: never its secret.
pub fn key(found: FoundKey) -> proto::Key {
    let FoundKey { key, history, made_at, owes_since, users, rotation_owed_since, is_on_disk } = found;
    proto::Key {
        key_id: key.id.to_string(),
        machine: key.machine.to_string(),
        volume: key.volume.to_string(),
        kind: key.kind.to_string(),
        state: key.state.to_string(),
        escrowed_at_ms: key.escrowed_at.0,
        escrowed_by: key.escrowed_by.to_string(),
        fingerprint: key.fingerprint.to_string(),
        users: users.iter().map(ToString::to_string).collect(),
        index: key.position.index,
        rotation_owed_since_ms: rotation_owed_since.map(|since| since.0),
        owes_since_ms: owes_since.map(|since| since.0),
        retired_at_ms: history.retired_at.map(|at| at.0),
        has_package: key.sealed_package.is_some(),
        replaced_by: history.replaced_by.map(|id| id.to_string()).unwrap_or_default(),
        on_disk: is_on_disk,
        made_at_ms: made_at.map(|at| at.0),
    }
}

/// What a source says about a user, for an approver.
pub fn claim(Claim { user, source, at, reason }: &Claim) -> proto::UserClaim {
    proto::UserClaim {
        user: user.to_string(),
        source: (*source).to_owned(),
        at_ms: at.0,
        gets_key: reason.gives_key(),
        reason: reason.code().to_owned(),
        explanation: key_cause::explanation(*reason),
    }
}

/// The keyring as a replica has it; `None` while there is none.
///
/// # Errors
/// [`StateError`] if the replica cannot be read.
pub fn keyring_status(rows: &dyn Rows) -> Result<Option<proto::KeyringStatus>, StateError> {
    let Some(KeyringRecord { generation, current_key_version, .. }) = cluster::keyring(rows)? else {
        return Ok(None);
    };
    let pass = cluster::resealing(rows)?.filter(|pass| pass.key_version == current_key_version);
    // Before the first rotation there are no older data keys.
    let is_first = current_key_version == 1;
    Ok(Some(proto::KeyringStatus {
        key_version: current_key_version,
        generation,
        keys_under_old_data_keys: pass.as_ref().map(ResealRecord::remaining).or(is_first.then_some(0)),
        keys_not_resealed: pass.as_ref().map_or(0, |pass| pass.left),
        has_old_data_keys: !is_first && !pass.is_some_and(|pass| pass.dropped),
    }))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_malformed_object_is_refused() {
        let object_of = |object: &str| {
            let notes =
                proto::ImportNotes { object: object.to_owned(), ties_users: true, ..Default::default() };
            row_notes(Some(notes)).map(|notes| notes.object.map(|id| id.as_u128()))
        };
        assert_eq!(object_of("").unwrap(), None);
        assert_eq!(object_of("00000000-0000-0000-0000-000000000007").unwrap(), Some(7));
        assert!(object_of("PC-7").unwrap_err().to_string().contains("notes.object"));
    }
}
