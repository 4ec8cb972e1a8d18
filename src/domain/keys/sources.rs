//! Where keys came from, and which of them have the same secret. Corrections rest on these rows.

use serde::{Deserialize, Serialize};
use strongroom_values::ids::{KeyId, MachineId, RequestId, Timestamp, VolumeId};
use strongroom_values::sealed::Fingerprint;

use crate::state::rows::row;
use crate::state::{Rows, RowsExt as _, StateError};

/// Most copies of a secret that a reveal marks at once. A further one is marked when it is next sent.
pub const COPIES_MAX: usize = 1_024;
/// Most imports that are remembered of a fact. A key has this many claims that overrule, and as many others.
pub const CLAIMS_MAX: usize = 4;
/// The id for imports that were not recorded, or are no longer remembered. Nobody knows whether they are undone.
pub const UNRECORDED: RequestId = RequestId(uuid::Uuid::nil());

/// The keys that have one secret. The usual one, with one key that nobody has seen, is not stored but
/// [derived](crate::computers::keys::secrets).
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct SecretRecord {
    /// The secret.
    pub fingerprint: Fingerprint,
    /// Its keys, the oldest first.
    pub keys: Vec<KeyId>,
    /// When a person first saw it, under any of them.
    pub seen_at: Option<Timestamp>,
    /// Ids that it had before a purge or a correction. Salvage does not store it under these again.
    pub former_ids: Vec<KeyId>,
}

/// The imports that named a key, and its relation to other secrets that came with the same id.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct KeySources {
    /// The key.
    pub key_id: KeyId,
    /// What imports have said, the oldest first. Empty for a key that no recorded import has brought or moved.
    pub claims: Vec<KeyClaim>,
    /// Why it is withdrawn.
    pub withdrawal: Option<Withdrawal>,
    /// The id that it came with, if another key has that one.
    pub stands_for: Option<KeyId>,
    /// The keys that stand for this id.
    pub rivals: Vec<KeyId>,
    /// The index of the last entry that gave this id to another secret or machine; 0 if none did.
    pub refiled_at: u64,
}

/// The place that an import or an officer gave a key.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct KeyClaim {
    /// The import; `None` for a claim that cannot be undone. The nil id stands for imports that are not remembered.
    pub import: Option<RequestId>,
    /// The machine.
    pub machine: MachineId,
    /// The volume.
    pub volume: VolumeId,
    /// When the key was made, if the claim says so.
    pub made_at: Option<Timestamp>,
    /// It overrules earlier claims.
    pub overrules: bool,
}

/// Why a key is withdrawn. That decides what brings it back.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub enum Withdrawal {
    /// An officer withdrew it. A repeated import does not bring it back.
    ByOfficer,
    /// This import overruled it, or disputed it as invalid. It comes back if that one is undone.
    Overruled(RequestId),
    /// This import was the last that is known to name it, and was undone. The next import of the key brings it back.
    Undone(RequestId),
}

impl SecretRecord {
    /// Lists the key `id` as the newest copy.
    pub fn add(&mut self, id: KeyId) {
        self.former_ids.retain(|former| *former != id);
        self.keys.retain(|key| *key != id);
        self.keys.push(id);
        self.keys.drain(..self.keys.len().saturating_sub(COPIES_MAX));
    }

    /// Whether it says more than the keys do, and so must be stored.
    pub fn needs_row(&self) -> bool {
        self.keys.len() > 1 || self.seen_at.is_some() || !self.former_ids.is_empty()
    }

    /// Whether a purge has deleted its last key.
    pub fn is_purged(&self) -> bool {
        self.keys.is_empty() && !self.former_ids.is_empty()
    }
}

impl KeyClaim {
    pub(crate) fn is_recorded(&self) -> bool {
        self.import != Some(UNRECORDED)
    }
}

impl KeySources {
    /// The sources of a key; empty ones if there are none.
    ///
    /// # Errors
    /// [`StateError`] if the storage fails.
    pub fn read(rows: &dyn Rows, key_id: KeyId) -> Result<Self, StateError> {
        Ok(rows.row(&key_id.row_key())?.unwrap_or_else(|| Self::none(key_id)))
    }

    pub(crate) fn none(key_id: KeyId) -> Self {
        let (claims, rivals) = (Vec::new(), Vec::new());
        Self { key_id, claims, withdrawal: None, stands_for: None, rivals, refiled_at: 0 }
    }

    /// The claim that decides the key's place: the last that overrules, or else the first.
    pub fn ruling(&self) -> Option<&KeyClaim> {
        let unrecorded = self.claims.iter().filter(|claim| claim.machine != MachineId::none());
        ruling_of(self.recorded()).or_else(|| ruling_of(unrecorded))
    }

    pub(crate) fn recorded(&self) -> impl Iterator<Item = &KeyClaim> + Clone {
        self.claims.iter().filter(|claim| claim.is_recorded())
    }

    /// Whether the key's machine depends on imports that are not remembered.
    pub(crate) fn is_in_doubt(&self) -> bool {
        ruling_of(self.claims.iter()).map(|claim| &claim.machine)
            != ruling_of(self.recorded()).map(|claim| &claim.machine)
    }

    /// Whether an officer has decided about the key. No import overrules that.
    pub fn is_vouched(&self) -> bool {
        self.claims.iter().any(|claim| claim.import.is_none() && claim.overrules)
    }

    /// Whether an undo has taken the key out of use, until its next import.
    pub(crate) fn is_undone(&self) -> bool {
        matches!(self.withdrawal, Some(Withdrawal::Undone(_)))
    }

    /// Whether undoing `import` concerns this key.
    pub fn concerns(&self, import: RequestId) -> bool {
        self.claims.iter().any(|claim| claim.import == Some(import))
            || matches!(self.withdrawal, Some(Withdrawal::Overruled(by) | Withdrawal::Undone(by)) if by == import)
    }

    /// Adds a claim. One that does not overrule is needless if the key is there to stay.
    pub(crate) fn claim(&mut self, claim: KeyClaim) {
        let overrules = claim.overrules;
        // The new claim settles the place, until it is undone too.
        if !overrules && self.is_in_doubt() {
            self.claims = vec![KeyClaim { import: Some(UNRECORDED), ..claim.clone() }];
        }
        let is_final = self.claims.iter().any(|old| old.import.is_none());
        let is_repeated = self.claims.iter().any(|old| old.import == claim.import);
        if self.is_vouched() || (!overrules && (is_final || is_repeated)) {
            return;
        }
        self.claims.retain(|old| old.import != claim.import);

        self.claims.push(claim);
        self.fold(overrules);
    }

    /// Keeps the first claim of one kind and the newest ones. One unrecorded claim stands for the others.
    /// It has no machine if they disagree.
    fn fold(&mut self, overrules: bool) {
        let kind = (0..self.claims.len()).filter(|place| self.claims[*place].overrules == overrules);
        let mut places = Vec::from_iter(kind);
        if places.len() <= CLAIMS_MAX {
            return;
        }
        places.truncate(places.len() - (CLAIMS_MAX - 2));
        let places = &places[usize::from(self.claims[places[0]].is_recorded())..];
        for place in places[1..].iter().rev() {
            let (dropped, kept) = (self.claims.remove(*place), &mut self.claims[places[0]]);
            (kept.import, kept.made_at) = (Some(UNRECORDED), kept.made_at.or(dropped.made_at));
            if kept.machine != dropped.machine {
                kept.machine = MachineId::none();
            }
        }
    }
}

fn ruling_of<'a>(mut claims: impl Iterator<Item = &'a KeyClaim> + Clone) -> Option<&'a KeyClaim> {
    claims.clone().filter(|claim| claim.overrules).last().or_else(|| claims.next())
}
row!(KeySources, KeySources, |sources| sources.key_id.row_key());
row!(SecretRecord, Secret, |secret| secret.fingerprint.0.to_vec());
