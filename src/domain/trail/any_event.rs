//! An audit event of any topic, for those who read the whole trail.

use std::fmt;
use std::sync::LazyLock;

use serde::de::value::{EnumAccessDeserializer, StrDeserializer};
use serde::de::{DeserializeSeed, EnumAccess, Error as _, VariantAccess, Visitor};
use serde::{Deserialize, Deserializer, Serialize};
use smol_str::SmolStr;
use strongroom_values::ids::Role;
use strum::VariantNames as _;

use super::TrailEvent;
use crate::approvals::ApprovalEvent;
use crate::audit::decisions::Subject;
use crate::audit::line::{Details, kebab};
use crate::audit::{Event, Facts};
use crate::backups::BackupEvent;
use crate::cluster::ClusterEvent;
use crate::compliance::ComplianceEvent;
use crate::computers::ComputerEvent;
use crate::denials::DenialEvent;
use crate::enrolment::EnrolmentEvent;
use crate::filing::KeyEvent;
use crate::import_log::ImportEvent;
use crate::notify::NotifyEvent;
use crate::people::PersonEvent;
use crate::policy::PolicyEvent;
use crate::reveals::RevealEvent;
use crate::revocation::RevocationEvent;
use crate::ties::TieEvent;

macro_rules! topics {
    ($($topic:ident($event:ident),)+) => {
        /// What an audit record is about. It is stored as the event of its topic, whose name says which topic that is.
        #[derive(Debug, Clone, PartialEq, Eq, Serialize)]
        #[serde(untagged)]
        #[allow(missing_docs, reason = "each variant has the events of one topic")]
        pub enum AuditEvent {
            $($topic($event),)+
        }

        impl Event for AuditEvent {
            fn facts(&self) -> Facts<'_> {
                match self { $(Self::$topic(event) => event.facts(),)+ }
            }

            fn decides(&self, role: Role) -> Vec<Subject<'_>> {
                match self { $(Self::$topic(event) => event.decides(role),)+ }
            }

            fn parts(&self) -> (String, Details) {
                match self { $(Self::$topic(event) => event.parts(),)+ }
            }
        }

        /// The names of all events.
        static NAMES: LazyLock<Vec<&str>> = LazyLock::new(|| [$($event::VARIANTS,)+].concat());

        fn decode<'de, V: VariantAccess<'de>>(name: &str, content: V) -> Result<AuditEvent, V::Error> {
            let event = EnumAccessDeserializer::new(Named { name, content });
            $(if $event::VARIANTS.contains(&name) {
                return $event::deserialize(event).map(AuditEvent::$topic);
            })+
            Err(V::Error::unknown_variant(name, &[]))
        }
    };
}

topics! {
    Approvals(ApprovalEvent),
    Backups(BackupEvent),
    Cluster(ClusterEvent),
    Compliance(ComplianceEvent),
    Computers(ComputerEvent),
    Denials(DenialEvent),
    Enrolment(EnrolmentEvent),
    Imports(ImportEvent),
    Keys(KeyEvent),
    Notify(NotifyEvent),
    People(PersonEvent),
    Policy(PolicyEvent),
    Reveals(RevealEvent),
    Revocation(RevocationEvent),
    Ties(TieEvent),
    Trail(TrailEvent),
}

/// Whether `name` is that of an event, as in the line of a record.
pub fn is_event(name: &str) -> bool {
    NAMES.iter().any(|event| kebab(event) == name)
}

impl<'de> Deserialize<'de> for AuditEvent {
    fn deserialize<D: Deserializer<'de>>(from: D) -> Result<Self, D::Error> {
        from.deserialize_enum("AuditEvent", &NAMES, ByName)
    }
}

struct ByName;

impl<'de> Visitor<'de> for ByName {
    type Value = AuditEvent;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("an audit event")
    }

    fn visit_enum<E: EnumAccess<'de>>(self, event: E) -> Result<AuditEvent, E::Error> {
        let (name, content): (SmolStr, _) = event.variant()?;
        decode(&name, content)
    }
}

/// An event whose name has been read already.
struct Named<'a, V> {
    name: &'a str,
    content: V,
}

impl<'de, V: VariantAccess<'de>> EnumAccess<'de> for Named<'_, V> {
    type Error = V::Error;
    type Variant = V;

    fn variant_seed<S: DeserializeSeed<'de>>(self, seed: S) -> Result<(S::Value, V), V::Error> {
        Ok((seed.deserialize(StrDeserializer::<V::Error>::new(self.name))?, self.content))
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use super::*;

    /// The second of two events with one name would be read as the first.
    #[test]
    fn no_two_topics_have_an_event_of_the_same_name() {
        assert_eq!(BTreeSet::from_iter(&*NAMES).len(), NAMES.len());
    }
}
