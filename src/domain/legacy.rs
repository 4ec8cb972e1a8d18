//! The rules of earlier feature levels. A log must replay as it was first applied, and members of two releases must
//! decide alike, so none of them may change.
//!
//! Each rule is one value, which says up to which level it holds. Other files test it at the place where they leave
//! today's rule. To read today's rule, take every such test as false.
//!
//! Older levels share all other code with today's, so a change there needs a new rule here. `tests/levels.rs` and
//! `tests/pinned` notice if the results of a released level change.

use crate::state::features::{self, FeatureLevel};
use crate::state::{Rows, StateError};

/// Up to level 7, a pattern such as `PC-1.*` also matches a machine without a domain.
pub const EMPTY_DOMAIN_MATCHES: LegacyRule = before(FeatureLevel::SPOKEN_NAMES);

/// A rule that a later feature level has replaced.
#[derive(Debug, Clone, Copy)]
pub struct LegacyRule {
    replaced_at: FeatureLevel,
}

impl LegacyRule {
    /// Whether the rule holds in this state.
    pub fn holds<R: Rows>(self, rows: &R) -> Result<bool, StateError> {
        Ok(self.holds_at(features::feature_level(rows)?))
    }

    /// Whether the rule holds at `level`.
    pub fn holds_at(self, level: FeatureLevel) -> bool {
        level < self.replaced_at
    }
}

const fn before(replaced_at: FeatureLevel) -> LegacyRule {
    LegacyRule { replaced_at }
}

/// At level 1, a secret is stored under whatever data key it is sealed with.
pub const ANY_DATA_KEY: LegacyRule = before(FeatureLevel::DEPARTURES);

/// Up to level 2, reveals and denials are not counted, so no limit applies.
pub const NO_TALLIES: LegacyRule = before(FeatureLevel::DESK);
/// Up to level 2, the time of a reveal is stored only with the machine, and not with the key.
pub const NO_REVEAL_TIME_OF_KEYS: LegacyRule = before(FeatureLevel::DESK);

/// Up to level 5, two names of a volume are two volumes, and a stored key gets no package or id later.
pub const EXACT_VOLUME_NAMES: LegacyRule = before(FeatureLevel::NAMES);
/// Up to level 5, the volumes in a report have no effect on a rotation.
pub const ROTATION_IGNORES_REPORTS: LegacyRule = before(FeatureLevel::NAMES);
/// Up to level 5, an imported key counts as a contact of its device.
pub const IMPORT_IS_CONTACT: LegacyRule = before(FeatureLevel::NAMES);
/// Up to level 5, the help desk gets the same refusal whatever is wrong with the user.
pub const ONE_REFUSAL_OF_USERS: LegacyRule = before(FeatureLevel::NAMES);

/// Up to level 6, a machine is known only by its id, and has no domain.
pub const EXACT_MACHINE_NAMES: LegacyRule = before(FeatureLevel::MACHINES);
/// Up to level 6, no key is set aside, so a machine can be full. An escrow says how many more keys fit.
pub const FIXED_NUMBER_OF_KEYS: LegacyRule = before(FeatureLevel::MACHINES);
/// Up to level 6, a retired key still answers an escrow that derives its id.
pub const RETIRED_IDS_ANSWER: LegacyRule = before(FeatureLevel::MACHINES);

/// Up to level 7, a machine is not found by a name with spaces.
pub const NO_NAMES_WITH_SPACES: LegacyRule = before(FeatureLevel::SPOKEN_NAMES);
/// Up to level 7, an escrow conflicts with its own key while a merge of two machines moves that key.
pub const MOVED_KEYS_CONFLICT: LegacyRule = before(FeatureLevel::SPOKEN_NAMES);

/// Up to level 9, a report does not store the domain in the certificate of its agent.
pub const REPORTS_STORE_NO_DOMAIN: LegacyRule = before(FeatureLevel::ENROLMENT);

/// Up to level 10, a machine keeps its users when its device is revoked.
pub const USERS_OUTLAST_DEVICES: LegacyRule = before(FeatureLevel::REVOKED_USERS);

/// Up to level 11, a machine has a plain list of users, and each of them gets all its keys.
pub const NO_ASSIGNMENTS: LegacyRule = before(FeatureLevel::VERSION_0_2);
/// Up to level 11, an escrow that contradicts a stored key is refused and dropped. `apply/escrow/earlier.rs` has
/// the whole escrow of these levels.
pub const NO_DISPUTES: LegacyRule = before(FeatureLevel::VERSION_0_2);
/// Up to level 11, `data-GUID` and `removable-GUID` are two volumes, also with one GUID.
pub const TWO_NAMES_OF_DATA_VOLUMES: LegacyRule = before(FeatureLevel::VERSION_0_2);
/// Up to level 11, keys that have the same secret know nothing of each other.
pub const NO_INDEX_OF_SECRETS: LegacyRule = before(FeatureLevel::VERSION_0_2);
/// Up to level 11, a ticket number is a part of the reason like any other.
pub const NO_TICKETS: LegacyRule = before(FeatureLevel::VERSION_0_2);
/// Up to level 11, imports are not recorded.
pub const NO_IMPORT_LOG: LegacyRule = before(FeatureLevel::VERSION_0_2);
/// Up to level 11, a restored or recovered cluster does not record its predecessor.
pub const NO_LINEAGE: LegacyRule = before(FeatureLevel::VERSION_0_2);
/// Up to level 11, a repeated request shows its key again for as long as the request is remembered.
pub const UNLIMITED_REPEATS: LegacyRule = before(FeatureLevel::VERSION_0_2);
/// Up to level 11, a name without a domain goes to a new machine, even if it meant a known one so far.
pub const NEWCOMER_TAKES_NAME: LegacyRule = before(FeatureLevel::VERSION_0_2);
/// Up to level 11, enrolled devices may fill all places of a host name, and are not found by a serial number.
pub const NAMESAKES_BY_HOST_ONLY: LegacyRule = before(FeatureLevel::VERSION_0_2);
/// Up to level 11, the refusal of a name that is taken mentions only a reinstallation.
pub const SHORT_ENROLMENT_ADVICE: LegacyRule = before(FeatureLevel::VERSION_0_2);
/// Up to level 11, approval patterns match only the id of a machine and its host name.
pub const APPROVAL_BY_ID: LegacyRule = before(FeatureLevel::VERSION_0_2);

/// Up to level 12, a credential is text after the caller's address, and an agent or importer without one is trusted.
pub const CREDENTIAL_IN_ADDRESS: LegacyRule = before(FeatureLevel::VERSION_0_3);
/// Up to level 12, only keys and reveals come back from a lost history, and no decision is remembered for that.
pub const ONLY_KEYS_COME_BACK: LegacyRule = before(FeatureLevel::VERSION_0_3);
/// Up to level 12, a member admits no new identity, revokes no node and changes no CA: only people do.
pub const ONLY_PEOPLE_MEND_NODES: LegacyRule = before(FeatureLevel::VERSION_0_3);
/// Up to level 12, only the text of a denial is answered and stored.
pub const DENIALS_AS_TEXT: LegacyRule = before(FeatureLevel::VERSION_0_3);
/// Up to level 12, the recoveries of a machine are not noted, and its agent says nothing of its own work.
pub const NO_AGENT_RECORDS: LegacyRule = before(FeatureLevel::VERSION_0_3);
/// Up to level 12, a refusal calls the command `key accept` by its older name.
pub(crate) const KEY_RESTORE: LegacyRule = before(FeatureLevel::VERSION_0_3);
