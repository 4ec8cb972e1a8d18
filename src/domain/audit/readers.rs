//! Which released programs can check a record. Those of version 0.1.0 call a record "altered" if they cannot
//! parse it, so a node must not send them one.

use super::event::AuditEvent;
use super::facts::Facts;
use super::hash::hash_of_fields;
use super::latest::AuditRecord;

/// A program that checks the audit trail. Later variants can check everything that earlier ones can.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Reader {
    /// Version 0.1.0 with feature level 4: commit 708426f.
    FirstRelease,
    /// Version 0.1.0 with feature level 11: commit 5651a1f.
    SecondRelease,
    /// Version 0.2.0 or later, which can check every record.
    Current,
}

impl AuditRecord {
    /// Whether `program` can check this record.
    pub fn is_readable_by(&self, program: Reader) -> bool {
        match program {
            Reader::Current => true,
            Reader::SecondRelease => hash_of_fields(self).is_some(),
            Reader::FirstRelease => {
                self.is_readable_by(Reader::SecondRelease)
                    && !self.event.released().is_some_and(needs_second_release)
            }
        }
    }
}

fn needs_second_release(event: &AuditEvent) -> bool {
    let is_new = matches!(
        event,
        AuditEvent::BackupDrilled { .. }
            | AuditEvent::BackupExported
            | AuditEvent::ClusterRestored { .. }
            | AuditEvent::DeviceEnrolled { .. }
            | AuditEvent::DeviceRevoked { .. }
            | AuditEvent::EnrolmentKeyCreated { .. }
            | AuditEvent::EnrolmentKeyRevoked { .. }
            | AuditEvent::KeySalvaged { .. }
            | AuditEvent::MachinesJoined { .. }
    );
    // The first release also refuses these names in the events that it knows.
    let Facts { machine, user, .. } = Facts::of(event);
    is_new || machine.is_some_and(|machine| !machine.is_plain()) || user.is_some_and(|user| user.has_space())
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::audit::tests::{chain, every_event, reveal};
    use crate::values::ids::{Identity, MachineId, Role, UserName};

    /// The golden export only grows, so its first lines are those of the releases. This test fails if a new
    /// event is hashed field by field.
    #[test]
    fn each_release_can_check_the_records_that_it_could_write_and_no_others() {
        for record in chain(&every_event()) {
            assert_eq!(Reader::FirstRelease.can_check(&record), record.sequence <= 29, "{record:?}");
            assert_eq!(Reader::SecondRelease.can_check(&record), record.sequence <= 39, "{record:?}");
            assert!(Reader::Current.can_check(&record));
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

    #[test]
    fn the_first_release_cannot_check_a_reveal_with_a_name_that_it_would_refuse() {
        for (machine_name, user_name) in [("Zoë's-Mac", r"CORP\user1"), ("PC-1", r"AzureAD\Test User")] {
            let mut event = reveal(None);
            let AuditEvent::Reveal { machine, user, .. } = &mut event else { unreachable!() };
            (*machine, *user) = (Some(machine_name.parse().unwrap()), Some(user_name.parse().unwrap()));
            let record = &chain(&[event])[0];
            assert!(!Reader::FirstRelease.can_check(record) && Reader::SecondRelease.can_check(record));
        }
    }
}
