//! The rules of earlier feature levels. A log must replay as it was first applied, and members of two releases must
//! decide alike, so none of these rules may change.
//!
//! Each rule is one value, which says up to which level it holds. Code tests a rule in one of two ways:
//!
//! - **The operation worked differently.** It tests one rule at its entry, and leaves for an `earlier.rs` beside it.
//!   That file has the old body, and tests the rules of still older levels. Today's rule is the rest of the function.
//! - **A single step differed or did not exist.** The test stands at that step, because an old body would copy much.
//!   To read today's rule, take the test as false.
//!
//! Old bodies call today's helpers wherever the levels agree. `tests/levels.rs` and `tests/pinned` replay the levels up
//! to 14, and fail if a change to such a helper alters a result. Then add a rule here, and keep the old behaviour under it.

use crate::state::features::{self, FeatureLevel};
use crate::state::{Rows, StateError};

/// A rule that a later feature level has replaced.
#[derive(Debug, Clone, Copy)]
pub struct LegacyRule {
    replaced_at: FeatureLevel,
}

impl LegacyRule {
    /// Whether the rule holds in this state.
    pub fn holds(self, rows: &dyn Rows) -> Result<bool, StateError> {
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

/// Up to level 2, reveals and denials are not counted, so no limit applies. A key does not store when it was shown.
pub const NO_TALLIES: LegacyRule = before(FeatureLevel::DESK);

/// Up to level 5, two names of a volume are two volumes, and a stored key gets no package or id later. The volumes in
/// a report have no effect on a rotation.
pub const EXACT_VOLUME_NAMES: LegacyRule = before(FeatureLevel::NAMES);
/// Up to level 5, an imported key counts as a contact of its device.
pub const IMPORT_IS_CONTACT: LegacyRule = before(FeatureLevel::NAMES);
/// Up to level 5, the help desk gets the same refusal whatever is wrong with the user.
pub const ONE_REFUSAL_OF_USERS: LegacyRule = before(FeatureLevel::NAMES);

/// Up to level 6, a machine is known only by its id, and has no domain.
pub const EXACT_MACHINE_NAMES: LegacyRule = before(FeatureLevel::MACHINES);
/// Up to level 6, no key is archived, so a machine can be full. An escrow says how many more keys fit.
pub const FIXED_NUMBER_OF_KEYS: LegacyRule = before(FeatureLevel::MACHINES);
/// Up to level 6, a retired key still answers an escrow that derives its id.
pub const RETIRED_IDS_ANSWER: LegacyRule = before(FeatureLevel::MACHINES);

/// Up to level 7, a pattern such as `PC-1.*` also matches a machine without a domain.
pub const EMPTY_DOMAIN_MATCHES: LegacyRule = before(FeatureLevel::SPOKEN_NAMES);
/// Up to level 7, a machine is not found by a name with spaces.
pub const NO_NAMES_WITH_SPACES: LegacyRule = before(FeatureLevel::SPOKEN_NAMES);
/// Up to level 7, an escrow conflicts with its own key while a merge of two machines moves that key.
pub const MOVED_KEYS_CONFLICT: LegacyRule = before(FeatureLevel::SPOKEN_NAMES);

/// Up to level 9, a report does not store the domain in the certificate of its agent.
pub const REPORTS_STORE_NO_DOMAIN: LegacyRule = before(FeatureLevel::ENROLMENT);

/// Up to level 10, a machine keeps its users when its device is revoked.
pub const USERS_OUTLAST_DEVICES: LegacyRule = before(FeatureLevel::REVOKED_USERS);

/// Up to level 11, a machine has a plain list of users, and each of them gets all its keys. Devices prove no keys.
pub const NO_ASSIGNMENTS: LegacyRule = before(FeatureLevel::VERSION_0_2);
/// Up to level 11, an escrow that contradicts a stored key is refused and dropped.
pub const NO_DISPUTES: LegacyRule = before(FeatureLevel::VERSION_0_2);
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
/// Up to level 12, a purge also deletes the keys that have come after the retirement.
pub(crate) const PURGE_TAKES_ANY_KEY: LegacyRule = before(FeatureLevel::VERSION_0_3);
/// Up to level 12, rights hang on the name of a machine. A name has one device, one report and one system volume, and the user
/// who was seen last never lapses. A refusal does not say why a user gets no key.
pub(crate) const RIGHTS_BY_NAME: LegacyRule = before(FeatureLevel::VERSION_0_3);
/// Up to level 12, a person asks for at most 100 exemptions within an hour.
pub(crate) const NO_LISTS_OF_EXEMPTIONS: LegacyRule = before(FeatureLevel::VERSION_0_3);
/// Up to level 12, the policy's `users` has one setting.
pub(crate) const ONE_SETTING_OF_USERS: LegacyRule = before(FeatureLevel::VERSION_0_3);
/// Up to level 12, a refusal calls the command `key accept` by its older name.
pub(crate) const KEY_RESTORE: LegacyRule = before(FeatureLevel::VERSION_0_3);
/// Up to level 12, there is no two-person control. Six rules of a second person stand side by side, a revocation ends no consent,
/// a key can lose its need for approval, and the users in an import are not audited.
pub(crate) const SIX_SECOND_PERSONS: LegacyRule = before(FeatureLevel::VERSION_0_3);
/// Up to level 12, the users of a machine get the key of a removable drive if an import has brought it.
pub(crate) const IMPORTED_DRIVES_ARE_FIXED: LegacyRule = before(FeatureLevel::VERSION_0_3);
/// Up to level 12, no former id of a machine is a source's, and an undo keeps them all.
pub(crate) const NO_SOURCE_IDS: LegacyRule = before(FeatureLevel::VERSION_0_3);
/// Up to level 12, a row without a machine keeps its key on the machine of an undone import.
pub(crate) const ANY_ROW_CLAIMS: LegacyRule = before(FeatureLevel::VERSION_0_3);
/// Up to level 12, no undo changes the place that a key has at its fifth claim, or after a salvage.
pub(crate) const FIFTH_CLAIM_LASTS: LegacyRule = before(FeatureLevel::VERSION_0_3);
/// Up to level 12, the changes of an import are not counted.
pub(crate) const UNCOUNTED_IMPORTS: LegacyRule = before(FeatureLevel::VERSION_0_3);
/// Up to level 12, each reveal in a journal is a single one, whatever request id its caller has chosen.
pub(crate) const ONLY_SINGLE_REVEALS: LegacyRule = before(FeatureLevel::VERSION_0_3);
/// Up to level 12, all devices of a machine share one bound on disputed keys.
pub(crate) const SHARED_BOUND_OF_DISPUTES: LegacyRule = before(FeatureLevel::VERSION_0_3);

/// Up to level 13, an imported user also gets the keys of the previous user's wiped disk, unless imports have dated both users.
pub(crate) const IMPORTS_GIVE_WIPED_KEYS: LegacyRule = before(FeatureLevel::VERSION_0_4);

/// Up to level 13, an imported key that is stored under another machine is refused, and a disputed copy of it is stored.
pub(crate) const KEYS_ELSEWHERE_CONFLICT: LegacyRule = before(FeatureLevel::VERSION_0_4);

/// Up to level 13, a row of a table of people removes every other imported name, even if it has only one name itself.
pub(crate) const ROWS_REPLACE_ALL_NAMES: LegacyRule = before(FeatureLevel::VERSION_0_4);

/// Up to level 13, only an officer frees the former name of a renamed user, and the release of a leaver's name is permanent.
pub(crate) const ONLY_OFFICERS_MOVE_NAMES: LegacyRule = before(FeatureLevel::VERSION_0_4);

/// Up to level 13, a trusted device that lists a key ID becomes the successor of whichever device has stored that key.
pub(crate) const LISTS_LINK_STRANGERS: LegacyRule = before(FeatureLevel::VERSION_0_4);

/// Up to level 13, a machine that has had several devices in Entra does not follow the newest one to a new name.
pub(crate) const OLD_DEVICES_STOP_RENAMES: LegacyRule = before(FeatureLevel::VERSION_0_4);

/// Up to level 13, a key that an undo withdraws keeps its date, even when a later import gives it another.
pub(crate) const UNDONE_DATES_STAY: LegacyRule = before(FeatureLevel::VERSION_0_4);
