//! Generated from `proto/`: the messages and services on the wire.
#![allow(missing_docs, clippy::all)]

mod advice;
mod deposit;
pub mod json;
mod origin;
mod refusal;
mod status;

use std::fmt;

pub use self::advice::plain_identity;
pub use self::status::status_text;

tonic::include_proto!("strongroom.v1");

/// The messages and the service between nodes.
pub mod peer {
    tonic::include_proto!("strongroom.v1.peer");
}

/// The public services' descriptors, for gRPC reflection.
pub const DESCRIPTORS: &[u8] = include_bytes!(concat!(env!("OUT_DIR"), "/public.bin"));

/// Every method: its path, its service without the package, its name, and whether either side streams.
pub const METHODS: &[(&str, &str, &str, bool)] = include!(concat!(env!("OUT_DIR"), "/methods.rs"));

/// `Debug` for messages with plaintext, in place of a derived one. It shows only the fields named here.
macro_rules! debug_without_secrets {
    ($message:ty: $($field:ident),+) => {
        impl fmt::Debug for $message {
            fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
                f.debug_struct(stringify!($message))$(.field(stringify!($field), &self.$field))+.finish_non_exhaustive()
            }
        }
    };
}

debug_without_secrets!(SignInLinkResponse: expires_at_ms);
debug_without_secrets!(CustodyRequest: key_id);
debug_without_secrets!(EnrolRequest: machine);
debug_without_secrets!(InvitationToken: cluster, endpoints, for_nodes);
debug_without_secrets!(RedeemRequest: peer_address);
debug_without_secrets!(
    EscrowRequest: request_id, machine, volume, kind, key_id, user, pending, machine_domain, made_at_ms, accepts_proof
);
debug_without_secrets!(
    RecoverResponse: key_id, machine, volume, kind, state, escrowed_at_ms, audit_sequence, freshness, journal,
    journal_sequence, users, receipt, revealed_at_ms, replaced_by, stranger, warning
);
debug_without_secrets!(RevealedKey: key_id, machine, volume, kind);

impl MachineFacts {
    /// The former and the new name, if this is one of the two records of a renamed computer.
    pub fn split_names(&self) -> Option<(&str, &str)> {
        match (self.renamed_from.as_str(), self.renamed_to.as_str()) {
            ("", "") => None,
            ("", new) => Some((&self.machine, new)),
            (old, _) => Some((old, &self.machine)),
        }
    }

    /// The assignments, without those that only repeat one under another name of the person.
    pub fn assignments_by_person(&self) -> Vec<&AssignmentFacts> {
        let mut shown_names = std::collections::BTreeMap::new();
        for person in &self.people {
            shown_names.extend(person.other_names.iter().map(|other| (other.to_lowercase(), &person.user)));
        }
        let is_repeated = |own: &AssignmentFacts| {
            let Some(shown) = shown_names.get(&own.user.to_lowercase()) else { return false };
            self.assignments.iter().any(|other| {
                (&other.source, &other.by, other.ended_at_ms) == (&own.source, &own.by, own.ended_at_ms)
                    && other.user.to_lowercase() == shown.to_lowercase()
            })
        };
        self.assignments.iter().filter(|own| !is_repeated(own)).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn messages_with_plaintext_do_not_show_it() {
        let hidden = b"hunter2".to_vec();
        // A derived `Debug` shows bytes as numbers, a better one might show them as text.
        let shown = [format!("{hidden:?}").replace(['[', ']'], ""), "hunter2".to_owned()];
        let request = EscrowRequest {
            machine: "PC-1".to_owned(),
            secret: hidden.clone(),
            package: hidden.clone(),
            ..EscrowRequest::default()
        };
        let response = RecoverResponse {
            machine: "PC-1".to_owned(),
            secret: hidden.clone().into(),
            package: hidden.clone().into(),
            ..RecoverResponse::default()
        };
        let custody = CustodyRequest { key_id: "PC-1".to_owned(), secret: hidden.clone() };
        for text in [format!("{request:?}"), format!("{response:?}"), format!("{custody:?}")] {
            assert!(shown.iter().all(|secret| !text.contains(secret)), "{text}");
            assert!(text.contains("PC-1"), "{text}");
        }
    }
}
