//! The answer to a reveal: the secret, the users of its machine, the key package if wanted, and a signed
//! receipt.

use strongroom_domain::callers::reason::{EndCause, Reason};
use strongroom_domain::computers::{self, Access, key_of};
use strongroom_domain::keys::KeyRecord;
use strongroom_domain::policy;
use strongroom_domain::reveals::Reveal;
use strongroom_domain::reveals::decide::{self, Disclosure, RevealGrounds, RevealRequest};
use strongroom_domain::reveals::tallies::RevealTally;
use strongroom_domain::state::{Rows, StateError};
use strongroom_domain::ties::assignments::Assignment;
use strongroom_protocol::proto::{Freshness, RecoverResponse, RevealWarning};
use strongroom_protocol::signed::receipt::disclosure::{
    DisclosureReceipt, DisclosureStatement, DisclosureTag, OnRecord,
};
use strongroom_values::ids::{Identity, KeyId, LogPosition, Role, Timestamp, UserName};
use strongroom_values::tally::DAY_MS;

use super::authz::Caller;
use super::recovery::SealedKey;
use super::{Service, ServiceError, now};
use crate::approval_cause::unlocks_lost_machine;
use crate::key_cause;
use crate::raft::{Consensus, NodeError};

/// For so long after an officer has removed a user, the advanced help desk is warned if it names nobody.
const REMOVAL_WARNS_FOR_MS: u64 = 30 * DAY_MS;

/// A reveal that was allowed and is recorded.
#[derive(Debug, Clone)]
pub(super) struct AllowedReveal {
    /// The person who gets the key.
    pub by: Identity,
    pub reveal: Reveal,
    /// Whether the key package goes with the secret. One reveal covers both.
    pub wants_package: bool,
    pub at: Timestamp,
    /// The entry that audited it; without a quorum, the last entry that this node had applied.
    pub position: LogPosition,
    pub on_record: OnRecord,
}

impl Service {
    /// Checks that this replica can open the key of a reveal, and its package if that is wanted. It is
    /// checked before the reveal is audited: the record would say that a key was shown which nobody has seen.
    /// A reveal that will be denied, as far as this node knows, passes the check, so that the denial is
    /// audited.
    ///
    /// # Errors
    /// The reason why the key does not open; another node may be able to open it.
    pub(super) async fn check_opens(
        &self,
        caller: &Caller,
        (reveal, is_escalated): (&Reveal, bool),
        wants_package: bool,
    ) -> Result<(), NodeError> {
        let opened = self.sealed_key(reveal.key_id).await.and_then(|key| match key {
            None => Ok(()),
            Some(key) if wants_package => key.open_all().map(drop),
            Some(key) => key.open().map(drop),
        });
        let Err(failure) = opened else { return Ok(()) };
        if self.would_deny(caller, reveal, is_escalated).await? { Ok(()) } else { Err(failure) }
    }

    /// Whether this replica lacks the key of a reveal, or the right to it. Limits are not looked at.
    pub(super) async fn would_deny(
        &self,
        caller: &Caller,
        reveal: &Reveal,
        is_escalated: bool,
    ) -> Result<bool, NodeError> {
        let (Caller { identity: by, source, .. }, reveal) = (caller.clone(), reveal.clone());
        let denied = self.read_state(move |view| {
            let none = RevealTally::none(None);
            let grounds = RevealGrounds {
                policy: &policy::policy(view)?,
                members: source.members(view)?,
                person: none.clone(),
                cluster: none,
                always_approve: false,
            };
            let Reveal { key_id, user, reason } = &reveal;
            let request = RevealRequest {
                by: &by,
                key_id: *key_id,
                user: user.as_ref(),
                reason,
                at: now(),
                is_escalated,
            };
            Ok(matches!(decide::judge(view, &grounds, &request)?.0, Disclosure::Denied { .. }))
        });
        denied.await
    }

    /// Opens the key of a recorded reveal from this replica, and signs the receipt.
    pub(super) async fn disclose(
        &self,
        sealed: SealedKey,
        allowed: AllowedReveal,
        freshness: Freshness,
    ) -> Result<RecoverResponse, ServiceError> {
        let (secret, package) = (sealed.open()?, sealed.package_if(allowed.wants_package)?);
        let key = sealed.key;
        let (shown, by, named) = (key.clone(), allowed.by.clone(), allowed.reveal.user.clone());
        let read = move |node: &Consensus| Ok(Remarks::read(&node.view()?, &shown, &by, named.as_ref()));
        let Remarks { users, stranger, warning, replaced_by } = self.node.read_briefly(read).await?;
        let (audit_sequence, journal, journal_sequence) = match allowed.on_record {
            OnRecord::Audit(sequence) => (sequence, String::new(), 0),
            OnRecord::Journal(place) => (0, place.journal.to_string(), place.sequence),
        };
        Ok(RecoverResponse {
            secret: secret.into_bytes(),
            key_id: key.id.to_string(),
            machine: key.machine.to_string(),
            volume: key.volume.to_string(),
            kind: key.kind.to_string(),
            state: key.state.to_string(),
            escrowed_at_ms: key.escrowed_at.0,
            audit_sequence,
            freshness: Some(freshness),
            journal,
            journal_sequence,
            users: users.iter().map(ToString::to_string).collect(),
            stranger: stranger.map(|user| user.to_string()).unwrap_or_default(),
            warning: Some(warning),
            package,
            revealed_at_ms: allowed.at.0,
            replaced_by: replaced_by.map(|id| id.to_string()).unwrap_or_default(),
            receipt: Some(self.sign_disclosure(key, allowed)?.into()),
        })
    }

    fn sign_disclosure(
        &self,
        key: KeyRecord,
        allowed: AllowedReveal,
    ) -> Result<DisclosureReceipt, ServiceError> {
        let cluster = self.node.cluster()?.ok_or(NodeError::NoCluster)?;
        let AllowedReveal { by, reveal: Reveal { user, reason, .. }, at, position, on_record, .. } = allowed;
        let (audit_sequence, journal) = match on_record {
            OnRecord::Audit(sequence) => (Some(sequence), None),
            OnRecord::Journal(place) => (None, Some(place)),
        };
        let node = self.tls.identity();
        let statement = DisclosureStatement {
            receipt: DisclosureTag::Disclosure,
            cluster: cluster.id,
            cluster_name: node.cluster.clone(),
            term: position.term,
            index: position.index,
            audit_sequence,
            journal,
            key_id: key.id,
            machine: key.machine,
            volume: key.volume,
            fingerprint: key.fingerprint,
            state: key.state,
            to: by,
            user,
            reason,
            at,
            node,
        };
        DisclosureReceipt::new(statement, &self.tls).map_err(|error| {
            ServiceError::internal(format!(
                "the node could not sign its confirmation of the reveal: {}",
                strongroom_util::error::chain(&error)
            ))
            .with_hint(
                "try again with another node, and check the certificate and private key of the node that \
                 failed",
            )
        })
    }
}

/// What the response says about the key's users and its successor.
#[derive(Default)]
struct Remarks {
    users: Vec<UserName>,
    /// The user whom the advanced help desk has named, if the key does not go to them.
    stranger: Option<UserName>,
    warning: RevealWarning,
    replaced_by: Option<KeyId>,
}

impl Remarks {
    /// The reveal is audited, so a row that cannot be read must not withhold the key. Nobody is then known as its user.
    fn read(rows: &dyn Rows, key: &KeyRecord, by: &Identity, named: Option<&UserName>) -> Self {
        let mut remarks = Self::try_read(rows, key, by, named).unwrap_or_else(|error| {
            tracing::error!(%error, key_id = %key.id, "the users of a revealed key cannot be read");
            Self { stranger: named.filter(|_| is_unchecked(by)).cloned(), ..Self::default() }
        });
        remarks.warning.lost = unlocks_lost_machine(rows, key.id);
        remarks
    }

    fn try_read(
        rows: &dyn Rows,
        key: &KeyRecord,
        by: &Identity,
        named: Option<&UserName>,
    ) -> Result<Self, StateError> {
        let machine = computers::required(rows, &key.machine)?;
        let rights = &machine.access;
        let holders = rights.holders(rows, key, now())?.into_iter();
        let names = Vec::from_iter(holders.flat_map(|one| [&one.user, rights.shown_name(&one.user)]));
        // The help desk checks its caller against these.
        let mut users = rights.users();
        users.retain(|user| names.contains(&user));
        if let Some(own) = &by.user() {
            let listed_as = rights.shown_name(own);
            users.retain(|user| user == own || user == listed_as);
        }
        let (mut stranger, mut warning) = (None, RevealWarning::default());
        match named {
            _ if !is_unchecked(by) => {}
            None => warning.removed_at_ms = last_removal(rights).map(|at| at.0),
            Some(named) => {
                let cause = decide::reason_for(rows, key, named, now())
                    .inspect_err(|error| tracing::error!(%error, "the right of a user cannot be read"))
                    .ok();
                if !cause.map_or_else(|| users.contains(named), Reason::gives_key) {
                    if let Some(cause) = cause {
                        (warning.reason, warning.cause) = (cause.code().into(), cause.cause().into());
                        warning.explanation = key_cause::explanation(cause);
                    }
                    stranger = Some(named.clone());
                }
            }
        }
        Ok(Self { users, stranger, warning, replaced_by: key_of(rows, key.id)?.history.replaced_by })
    }
}

/// Whether `by` gets a key that does not go to the user whom they name. Other roles are denied it.
fn is_unchecked(by: &Identity) -> bool {
    by.role == Role::HelpdeskAdvanced
}

/// When an officer last removed somebody who is no user again, if that was recently.
fn last_removal(rights: &Access) -> Option<Timestamp> {
    let removed_at = |own: &Assignment| {
        let (at, cause) = own.end?;
        let is_recent = now().0.saturating_sub(at.0) < REMOVAL_WARNS_FOR_MS;
        if !is_recent || !matches!(cause, EndCause::Removed | EndCause::Released) {
            return None;
        }
        let name = rights.shown_name(&own.user);
        rights.current().all(|other| other.user != own.user && other.user != *name).then_some(at)
    };
    rights.assignments.iter().filter_map(removed_at).max()
}

#[cfg(test)]
mod tests {
    use strongroom_domain::state::memory::Memory;
    use strongroom_values::key_state::KeyState;
    use strongroom_values::sealed::{Fingerprint, Sealed};
    use strongroom_values::secrets::SecretKind;
    use uuid::Uuid;

    use super::*;

    #[test]
    fn an_unreadable_machine_withholds_no_key_and_vouches_for_no_caller() {
        let key = KeyRecord {
            id: KeyId(Uuid::from_u128(1)),
            machine: "PC-0001".parse().unwrap(),
            volume: "C:".parse().unwrap(),
            kind: SecretKind::BitlockerPassword,
            sealed: Sealed { key_version: 1, nonce: [7; 12], ciphertext: vec![7; 71] },
            sealed_package: None,
            fingerprint: Fingerprint([7; 32]),
            state: KeyState::Disclosed,
            escrowed_at: now(),
            escrowed_by: "spiffe://test/importer/import".parse().unwrap(),
            position: LogPosition::default(),
        };
        let named: UserName = r"CORP\user1".parse().unwrap();
        for (role, stranger) in [("helpdesk-advanced", Some(&named)), ("helpdesk", None)] {
            let by = format!("spiffe://test/{role}/desk").parse().unwrap();
            let remarks = Remarks::read(&Memory::new(), &key, &by, Some(&named));
            assert!(remarks.users.is_empty());
            assert_eq!(remarks.stranger.as_ref(), stranger);
        }
    }
}
