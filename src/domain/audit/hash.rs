//! The hash of an audit record.
//!
//! The events of version 0.1.0 are hashed field by field, so only a program that knows such an event can check it.
//! Every later event is hashed as the text of its line, which any program from 0.2.0 on can check.

use super::event::AuditEvent;
use super::facts::Facts;
use super::journal::JournalPlace;
use super::latest::AuditRecord;
use super::line;
use crate::access::credentials::enrolment::EnrolmentScope;
pub use crate::released::audit::record_hash;
use crate::values::digest::Canonical;
use crate::values::ids::Identity;

/// Names what is hashed and the version of its layout. A changed layout gets a new version; records hashed
/// with the old one must still verify.
const RECORD_LABEL: &str = "strongroom audit record v1";

impl AuditRecord {
    /// Its SHA-256 hash, which covers the hash of the record before it.
    pub fn hash(&self) -> [u8; 32] {
        hash_of_fields(self).unwrap_or_else(|| line::hash_of_text(self))
    }
}

/// The hash of a record that version 0.1.0 could have written. This must be `None` for any other record: one with
/// a new event, one with a subject, and one with a role or a name that 0.1.0 refuses.
pub(crate) fn hash_of_fields(record: &AuditRecord) -> Option<[u8; 32]> {
    let AuditRecord { sequence, previous, at, by, source, position, event } = record;
    let event = event.released()?;
    let Facts { actor, came_in, .. } = Facts::of(event);
    let has_subject = came_in.into_iter().chain([source]).any(|source| source.subject().is_some());
    if has_subject || ![Some(by), actor, other_person(event)].into_iter().flatten().all(Identity::is_plain) {
        return None;
    }
    let canonical = Canonical::new(RECORD_LABEL)
        .number(*sequence)
        .bytes(previous)
        .number(at.0)
        .text(&by.to_string())
        .number(source.node)
        .text(&source.address)
        .number(position.term)
        .number(position.index);
    hash_event(event, canonical).map(Canonical::sha256)
}

/// The identity in a released event beside that of its actor.
fn other_person(event: &AuditEvent) -> Option<&Identity> {
    match event {
        AuditEvent::ApprovalDecided { asked_by: other, .. }
        | AuditEvent::ApprovalUsed { granted_by: other, .. }
        | AuditEvent::DeviceEnrolled { key_created_by: other, .. }
        | AuditEvent::ExemptionDecided { asked_by: other, .. } => Some(other),
        AuditEvent::ApprovalDecisionReconciled { decision, .. } => Some(&decision.asked_by),
        AuditEvent::ApprovalRefused { asked_by, .. } => asked_by.as_ref(),
        _ => None,
    }
}

/// This list is closed. An older program would call a record "altered" if it had another layout or further fields.
fn hash_event(event: &AuditEvent, canonical: Canonical) -> Option<Canonical> {
    Some(match event {
        AuditEvent::ClusterInitialized => canonical.number(1),
        AuditEvent::EscrowConflict { key_id, machine } => {
            canonical.number(2).uuid(key_id.0).text(machine.as_str())
        }
        AuditEvent::NodeAdmitted { node } => canonical.number(3).number(*node),
        AuditEvent::Reveal { key_id, machine, user, reason, denied } => canonical
            .number(4)
            .uuid(key_id.0)
            .optional_text(machine.as_ref())
            .optional_text(user.as_ref())
            .text(reason)
            .optional_text(denied.as_ref()),
        AuditEvent::ClusterRecovered { survivor, lost, previous } => canonical
            .number(5)
            .number(*survivor)
            .list(lost, |canonical, id| canonical.number(*id))
            .uuid(previous.0),
        AuditEvent::FeatureLevelRaised { level } => canonical.number(6).number(u64::from(level.0)),
        AuditEvent::NodeRemoved { node } => canonical.number(7).number(*node),
        AuditEvent::PolicySet { version, policy } => canonical.number(8).number(*version).text(policy),
        AuditEvent::ApprovalAsked { approval, key_id, machine, user, reason, expires_at } => canonical
            .number(9)
            .uuid(approval.0)
            .uuid(key_id.0)
            .text(machine.as_str())
            .optional_text(user.as_ref())
            .text(reason)
            .number(expires_at.0),
        AuditEvent::ApprovalDecided { approval, key_id, machine, user, asked_by, granted } => canonical
            .number(10)
            .uuid(approval.0)
            .uuid(key_id.0)
            .text(machine.as_str())
            .optional_text(user.as_ref())
            .text(&asked_by.to_string())
            .number(u64::from(*granted)),
        AuditEvent::ApprovalUsed { approval, key_id, machine, user, asked_by, granted_by } => canonical
            .number(11)
            .uuid(approval.0)
            .uuid(key_id.0)
            .text(machine.as_str())
            .optional_text(user.as_ref())
            .text(&asked_by.to_string())
            .text(&granted_by.to_string()),
        AuditEvent::RevealReconciled { place, reveal } => {
            reveal.hashed_into(hash_place(place, canonical.number(12)))
        }
        AuditEvent::KeyConfirmed { key_id, machine, replaced, rotation_owed_since } => canonical
            .number(13)
            .uuid(key_id.0)
            .text(machine.as_str())
            .list(replaced, |canonical, id| canonical.uuid(id.0))
            .optional_text(rotation_owed_since.map(|since| since.0)),
        AuditEvent::ApprovalRefused { approval, key_id, machine, user, asked_by, granted, denied } => {
            canonical
                .number(14)
                .uuid(approval.0)
                .optional_text(key_id.as_ref())
                .optional_text(machine.as_ref())
                .optional_text(user.as_ref())
                .optional_text(asked_by.as_ref())
                .number(u64::from(*granted))
                .text(denied)
        }
        AuditEvent::ApprovalAskReconciled { place, ask } => {
            ask.hashed_into(hash_place(place, canonical.number(15)))
        }
        AuditEvent::ApprovalDecisionReconciled { place, decision } => {
            decision.hashed_into(hash_place(place, canonical.number(16)))
        }
        AuditEvent::DenialsUnrecorded { count, until } => canonical.number(17).number(*count).number(until.0),
        AuditEvent::ApprovalAskedAgain { approval, key_id, machine, user, times } => canonical
            .number(18)
            .uuid(approval.0)
            .uuid(key_id.0)
            .text(machine.as_str())
            .optional_text(user.as_ref())
            .number(*times),
        AuditEvent::ApprovalUsedAgain { approval, key_id, machine, user, used_by, first_use } => canonical
            .number(19)
            .uuid(approval.0)
            .uuid(key_id.0)
            .optional_text(machine.as_ref())
            .optional_text(user.as_ref())
            .text(&used_by.to_string())
            .number(*first_use),
        AuditEvent::KeyringRotated { key_version } => canonical.number(20).number(u64::from(*key_version)),
        AuditEvent::DataKeysDropped { key_version } => canonical.number(21).number(u64::from(*key_version)),
        AuditEvent::ExemptionRequested { exemption, machine, reason, until } => canonical
            .number(30)
            .uuid(exemption.0)
            .text(machine.as_str())
            .text(reason)
            .optional_text(until.map(|until| until.0)),
        AuditEvent::ExemptionDecided { exemption, machine, asked_by, decision } => canonical
            .number(31)
            .uuid(exemption.0)
            .text(machine.as_str())
            .text(&asked_by.to_string())
            .text(decision.as_str())
            .optional_text(decision.until().map(|until| until.0)),
        AuditEvent::CompliancePolicySet { version, policy } => {
            canonical.number(32).number(*version).text(policy)
        }
        AuditEvent::RevealRepeated { place, key_id, node, at, audit_sequence } => {
            hash_place(place, canonical.number(33))
                .uuid(key_id.0)
                .number(*node)
                .number(at.0)
                .number(*audit_sequence)
        }
        AuditEvent::KeySalvaged { key_id, machine, escrowed_at, position, instead_of } => canonical
            .number(34)
            .uuid(key_id.0)
            .text(machine.as_str())
            .number(escrowed_at.0)
            .number(position.term)
            .number(position.index)
            .optional_text(instead_of.as_ref()),
        AuditEvent::MachinesJoined { machine, name } => {
            canonical.number(35).text(machine.as_str()).text(name.as_str())
        }
        AuditEvent::EnrolmentKeyCreated { enrolment_key, scope, devices, expires_at } => {
            let canonical =
                canonical.number(36).uuid(enrolment_key.0).number(u64::from(*devices)).number(expires_at.0);
            match scope {
                EnrolmentScope::NewMachines => canonical.number(0),
                EnrolmentScope::KnownMachines => canonical.number(1),
                EnrolmentScope::Machine(machine) => canonical.number(2).text(machine.as_str()),
            }
        }
        AuditEvent::EnrolmentKeyRevoked { enrolment_key, with_devices } => {
            canonical.number(37).uuid(enrolment_key.0).number(u64::from(*with_devices))
        }
        AuditEvent::DeviceEnrolled { machine, public_key, enrolment_key, key_created_by, denied } => {
            canonical
                .number(38)
                .text(machine.as_str())
                .text(public_key)
                .uuid(enrolment_key.0)
                .text(&key_created_by.to_string())
                .optional_text(denied.as_ref())
        }
        AuditEvent::DeviceRevoked { machine } => canonical.number(39).text(machine.as_str()),
        AuditEvent::BackupExported => canonical.number(40),
        AuditEvent::BackupDrilled { backup_index, keys_opened, fault } => {
            canonical.number(41).number(*backup_index).number(*keys_opened).optional_text(fault.as_ref())
        }
        AuditEvent::ClusterRestored { previous, backup_index, backup_at } => {
            canonical.number(42).uuid(previous.0).number(*backup_index).number(backup_at.0)
        }
        _ => return None,
    })
}

fn hash_place(place: &JournalPlace, canonical: Canonical) -> Canonical {
    canonical.uuid(place.journal).number(place.sequence)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::audit::tests::{chain, every_event};
    use crate::values::ids::{Identity, MachineId, Role, UserName};

    /// The golden export only grows, so its first lines are those of version 0.1.0.
    #[test]
    fn only_the_events_of_the_first_version_are_hashed_field_by_field() {
        for record in chain(&every_event()) {
            assert_eq!(hash_of_fields(&record.to_latest()).is_some(), record.sequence <= 39, "{record:?}");
        }
    }

    /// If this fails, make `hash_of_fields` return `None` for records with the new roles or names. Otherwise older
    /// programs call those records "altered".
    #[test]
    fn the_roles_and_names_that_are_accepted_are_those_that_the_hash_provides_for() {
        let roles = "agent auditor helpdesk helpdesk-advanced importer node officer operator self-service";
        assert_eq!(Role::ALL.map(Role::as_str).join(" "), roles);
        let accepted = |is_accepted: fn(String) -> bool| -> String {
            " !\"#$%&'()*+,-./:;<=>?@[\\]^_`{|}~ë"
                .chars()
                .filter(|sign| is_accepted(format!("a{sign}b")))
                .collect()
        };
        assert_eq!(
            accepted(|name| format!("spiffe://acme/helpdesk/{name}").parse::<Identity>().is_ok()),
            "'-._ë"
        );
        assert_eq!(
            accepted(|name| format!("spiffe://acme/self-service/a/{name}").parse::<Identity>().is_ok()),
            "'-._ë"
        );
        assert_eq!(accepted(|name| MachineId::try_from(name).is_ok()), "!#$%&'()-.@^_{}~ë");
        assert_eq!(accepted(|name| UserName::try_from(name).is_ok()), "\\");
    }
}
