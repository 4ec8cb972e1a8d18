//! Brings the rows of feature levels 1 to 14 to [`FeatureLevel::FIRST`].
//!
//! | module | contents |
//! |---|---|
//! | `secrets` | builds the index of secrets, which levels up to 11 lack |
//! | `replies` | limits the repetition of reveals that levels up to 11 have remembered |
//! | `requests` | queues the requests that awaited a second officer up to level 12 |
//! | `computers` | turns assignments into ties and proposals |
//! | `past` | fills in the former policies and users, for reports of past days |
//! | `leavers` | stores the releases of names of level 12 |
//!
//! Computers that were stored under two names are left to the leader, which joins such computers in any case.

mod computers;
mod leavers;
mod past;
mod requests;
mod secrets;

use strongroom_domain::audit;
use strongroom_domain::cluster::ClusterRecord;
use strongroom_domain::computers::Computer;
use strongroom_domain::state::features::{FeatureLevel, FeatureLevelRecord, ReviewRecord};
use strongroom_domain::state::rows::ONLY_ROW;
use strongroom_domain::state::{Rows, RowsExt as _, State, StateError, StateExt as _};
use strongroom_store::StoreError;
use strongroom_values::ids::{LogPosition, Timestamp};

pub(crate) use self::computers::Converted;
use self::computers::Upgrade;
pub(crate) use self::leavers::UnfinishedReleases;
pub(crate) use self::secrets::IndexProgress;

/// The level that finds computers by names with spaces.
const NAMES_WITH_SPACES: FeatureLevel = FeatureLevel(8);
const OF_0_2: FeatureLevel = FeatureLevel(12);
const OF_0_3: FeatureLevel = FeatureLevel(13);
/// The level of 0.4.0, whose log entries come to the same result by today's rules, except for who gets a key.
pub const LEVEL_OF_0_4: FeatureLevel = FeatureLevel(14);

/// The level of `rows` as the release that wrote them saw it. `None` if the cluster was never initialised.
///
/// # Errors
/// [`StoreError::State`] if a row cannot be read.
pub fn stored_level(rows: &dyn Rows) -> Result<Option<FeatureLevel>, StoreError> {
    if rows.row::<ClusterRecord>(ONLY_ROW)?.is_none() {
        return Ok(None);
    }
    // Level 1 has no row.
    Ok(Some(rows.row::<FeatureLevelRecord>(ONLY_ROW)?.map_or(FeatureLevel(1), |record| record.level)))
}

/// Converts the rows of an old feature level, and sets the level to [`FeatureLevel::FIRST`]. Rows that have that level
/// already, and those of a cluster that was never initialised, stay as they are.
///
/// The result depends only on the arguments, and the audit trail does not change. The upgrade counts as made at the
/// time `at`, but always after the last applied command.
///
/// # Errors
/// [`StoreError::State`] if a row cannot be read. The caller must drop what this call wrote.
pub fn raise_level(
    state: &mut dyn State,
    at: Timestamp,
    position: LogPosition,
) -> Result<Converted, StoreError> {
    let Some(before) = stored_level(state)?.filter(|level| *level < FeatureLevel::FIRST) else {
        return Ok(Converted::default());
    };
    // The rules take what is older than the upgrade for the work of an old release.
    let at = at.max(Timestamp(audit::heads(state)?.last_stamp.0.saturating_add(1)));
    note_review(state, before, at)?;
    secrets::index(state, before < OF_0_2, at)?;
    if before < OF_0_3 {
        requests::queue(state, at)?;
    }
    requests::end_void(state)?;
    set_level(state, before, at)?;
    let FeatureLevelRecord { raised_at, .. } = state.required(ONLY_ROW)?;
    let unsure_names = leavers::store_releases(state, before == OF_0_2, raised_at)?;
    past::store_rules(state, at)?;
    Ok(Upgrade { at, position, raised_at, unsure_names }.convert_computers(state)?)
}

/// Says whether the leader must check the names of all computers again.
fn note_review(state: &mut dyn State, before: FeatureLevel, at: Timestamp) -> Result<(), StateError> {
    if before < NAMES_WITH_SPACES {
        state.delete::<ReviewRecord>(ONLY_ROW);
    }
    if before < LEVEL_OF_0_4 && state.rows::<Computer>(&[], None, 1)?.is_empty() {
        state.put(&ReviewRecord { done_at: at });
    }
    Ok(())
}

/// Writes the level, with the two times up to which the rules take data as old.
fn set_level(state: &mut dyn State, before: FeatureLevel, at: Timestamp) -> Result<(), StateError> {
    let (mut raised_at, mut proofs_since) = (at, None);
    if before >= OF_0_2 {
        let old: FeatureLevelRecord = state.required(ONLY_ROW)?;
        proofs_since = old.proofs_since.or((before < LEVEL_OF_0_4).then_some(old.raised_at));
        if before >= OF_0_3 {
            raised_at = old.raised_at;
        }
    }
    state.put(&FeatureLevelRecord { level: FeatureLevel::FIRST, raised_at, proofs_since });
    Ok(())
}
