//! Stores the departures that old releases recorded only in the audit trail, so that no leaver gets a tie or becomes a
//! proposal.

use serde::{Deserialize, Serialize};
use strongroom_domain::audit::lookup::AUDIT_PAGE_MAX;
use strongroom_domain::computers;
use strongroom_domain::people::departures::{note_freed, note_left};
use strongroom_domain::people::{PersonEvent, UserNames};
use strongroom_domain::state::keyed::KeyedRow;
use strongroom_domain::state::rows::ONLY_ROW;
use strongroom_domain::state::{State, StateError, Table};
use strongroom_domain::trail::{AuditEvent, AuditRecord};
use strongroom_values::ids::{Timestamp, UserName};

/// 0.3.0 or 0.4.0 had begun to store these releases, and has not finished.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub(crate) struct UnfinishedReleases {}

impl KeyedRow for UnfinishedReleases {
    const TABLE: Table = Table::Upgrade;
}

/// Stores the releases up to the time `until`, if the data `is_of_level_12` or an old release has left that unfinished.
///
/// Returns the names that may be a leaver's. A record says only how many computers a release took away, and zero may mean
/// `--keep-machines`, or that a reactivation or an undo has brought the leaver back since. Accounts that were enabled again
/// are returned too, because their computers may have changed hands meanwhile.
pub(super) fn store_releases(
    state: &mut dyn State,
    is_of_level_12: bool,
    until: Timestamp,
) -> Result<Vec<UserName>, StateError> {
    let (mut after, mut unsure) = (0, Vec::new());
    let is_unfinished = UnfinishedReleases::read(state, ONLY_ROW)?.is_some();
    if is_unfinished {
        UnfinishedReleases::delete(state, ONLY_ROW);
    }
    while let page = AuditRecord::after(state, after, AUDIT_PAGE_MAX)?
        && let Some(last) = page.last()
    {
        after = last.sequence;
        for AuditRecord { at, event, .. } in page {
            if let AuditEvent::People(PersonEvent::AccountSwitched { name, is_enabled: true }) = &event {
                unsure.extend(UserNames::in_force(state, name)?.current().cloned());
            }
            // Level 12 has no row for an erasure.
            if let AuditEvent::People(PersonEvent::PersonForgotten { name, .. }) = &event
                && at <= until
            {
                note_left(state, std::slice::from_ref(name), at)?;
            }
            let AuditEvent::People(PersonEvent::PersonReleased { names, machines, .. }) = event else {
                continue;
            };
            if at > until || !(is_of_level_12 || is_unfinished) {
                continue;
            }
            let mut is_user = false;
            for name in &names {
                is_user |= !computers::of_user(state, name, 1)?.is_empty();
            }
            if machines == 0 && is_user {
                unsure.extend(names);
            } else if note_left(state, &names, at)? {
                note_freed(state, &names, at);
            }
        }
    }
    Ok(unsure)
}
