//! The lost changes that apply cannot repeat, because they take a keyring or a signature.

use std::collections::BTreeMap;
use std::sync::Mutex;

use strongroom_domain::cluster::recipients::RecipientChange;
use strongroom_domain::dispatch::{Action, Reply};
use strongroom_domain::people::invitations::InvitationAction;
use strongroom_domain::revocation::{LIST_MAX_BYTES, ListPart, ListRecord};
use strongroom_domain::salvage::keys::SalvageOutcome;
use strongroom_domain::salvage::{Change, RETURNED_PART_BYTES};
use strongroom_util::mutex::lock;
use strongroom_values::certificates::ListHeading;

use super::merge::Bringer;
use crate::raft::consensus::{Consensus, KeyringChange};
use crate::raft::error::NodeError;
use crate::raft::unexpected;
use crate::seal::SealError;

/// Most parts that wait for the rest of their lists: those of two of the largest.
const PARTS_MAX: usize = 2 * LIST_MAX_BYTES / RETURNED_PART_BYTES;

/// The digest of a list, and an offset in it.
type Place = ([u8; 32], usize);

/// The parts of revocation lists that have come back. Only a whole list can be verified.
#[derive(Default)]
pub(in crate::raft) struct ListParts(Mutex<BTreeMap<Place, Vec<u8>>>);

impl ListParts {
    /// Keeps a part. After the last one, it returns what it has of the list.
    fn add(&self, list: &ListHeading, offset: usize, part: &[u8]) -> Option<Vec<u8>> {
        let mut parts = lock(&self.0);
        if parts.len() >= PARTS_MAX {
            parts.retain(|(digest, _), _| *digest == list.digest);
        }
        if parts.len() < PARTS_MAX && part.len() <= RETURNED_PART_BYTES {
            parts.insert((list.digest, offset), part.to_vec());
        }
        let own = || parts.range((list.digest, 0)..=(list.digest, offset)).flat_map(|(_, part)| part);
        is_last(list, offset, part).then(|| own().copied().collect())
    }

    fn remove(&self, list: &ListHeading) {
        lock(&self.0).retain(|(digest, _), _| *digest != list.digest);
    }
}

fn is_last(list: &ListHeading, offset: usize, part: &[u8]) -> bool {
    offset.saturating_add(part.len()) >= list.bytes
}

impl Consensus {
    /// The outcome that `change` would have, if apply lacks it and cannot tell.
    pub(super) fn try_as_node(&self, change: &Change) -> Result<Option<SalvageOutcome>, NodeError> {
        Ok(match change {
            Change::ListStored { heading, offset, der } if is_last(heading, *offset, der) => {
                Some(SalvageOutcome::Kept)
            }
            Change::ListStored { .. } => Some(SalvageOutcome::KnownBefore),
            Change::AuthorityChanged { descent, .. } => {
                let next = self.keyring()?.authority().map(|own| own.inherit(descent)).transpose();
                let is_new = next.map_err(SealError::from)?.flatten().is_some();
                Some(if is_new { SalvageOutcome::Kept } else { SalvageOutcome::KnownBefore })
            }
            _ => None,
        })
    }

    /// Does this node's part of a change that the cluster lacks. Returns its outcome, unless it must still go to apply.
    pub(super) async fn do_as_node(
        &self,
        change: &Change,
        bringer: &Bringer,
    ) -> Result<Option<SalvageOutcome>, NodeError> {
        let is_done = match change {
            Change::RecipientRemoved { recipient } => {
                let removal = RecipientChange::Remove(vec![recipient.clone()]);
                let keyring = self.resealed(KeyringChange::Offline(removal.clone())).await?;
                let action = Action::ChangeRecipients(removal, Some(keyring));
                self.commit_as(bringer, action).await? == Reply::Done
            }
            Change::ListStored { heading, offset, der } => {
                let Some(whole) = self.list_parts().add(heading, *offset, der) else {
                    return Ok(Some(SalvageOutcome::KnownBefore));
                };
                let is_stored = self.store_list(&whole).await?;
                self.list_parts().remove(heading);
                is_stored
            }
            Change::AuthorityChanged { descent, .. } => {
                if let outcome @ Some(SalvageOutcome::KnownBefore) = self.try_as_node(change)? {
                    return Ok(outcome);
                }
                let keyring = self.resealed(KeyringChange::Inherit(descent.clone())).await?;
                let action = Action::Invitation(InvitationAction::AdoptAuthority(keyring));
                return match self.commit_as(&Bringer::Own, action).await? {
                    // Apply records it, and counts it against the quota.
                    Reply::Done => Ok(None),
                    other => Err(unexpected(other)),
                };
            }
            _ => false,
        };
        Ok(is_done.then_some(SalvageOutcome::Kept))
    }

    /// Returns whether the list is stored. A trusted CA must have signed it.
    async fn store_list(&self, der: &[u8]) -> Result<bool, NodeError> {
        let stored = ListRecord::stored(&self.view()?)?;
        let Some(list) = self.peer_clients().tls().signed_list(der).filter(|list| list.has_base_in(&stored))
        else {
            return Ok(false);
        };
        let store = self.action_to_store(&list)?;
        // Another node may be sending the same parts.
        for part in ListPart::split(list.heading(), list.der()).collect::<Vec<_>>() {
            self.commit_as(&Bringer::Own, store(list.heading().clone(), part)).await?;
        }
        Ok(ListRecord::stored(&self.view()?)?.contains(list.heading()))
    }
}

#[cfg(test)]
mod tests {
    use strongroom_values::certificates::ListVersion;
    use strongroom_values::ids::Timestamp;

    use super::*;

    #[test]
    fn two_senders_may_take_turns_and_unfinished_lists_give_way() {
        let list = |digest, bytes| ListHeading {
            scope: [0; 32],
            version: ListVersion { number: None, made_at: Timestamp(0) },
            name: String::new(),
            entries: 0,
            bytes,
            digest: [digest; 32],
        };
        let parts = ListParts::default();
        for offset in 0..2 * PARTS_MAX {
            assert_eq!(parts.add(&list(1, usize::MAX), offset, b"x"), None);
        }
        assert_eq!(lock(&parts.0).len(), PARTS_MAX);
        for (offset, part) in [(0, b"ab"), (2, b"cd"), (0, b"ab")] {
            assert_eq!(parts.add(&list(2, 5), offset, part), None);
        }
        assert_eq!(parts.add(&list(2, 5), 4, b"e").unwrap(), b"abcde");
    }
}
