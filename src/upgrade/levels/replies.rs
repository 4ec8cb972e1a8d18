//! Up to level 11, a repeated request showed its key again for as long as the request was remembered.

use strongroom_domain::context::requests::RequestRow;
use strongroom_domain::dispatch::Reply;
use strongroom_domain::policy;
use strongroom_domain::reveals::decide::RepeatLimit;
use strongroom_domain::state::{Row as _, RowsExt as _, State, StateError, StateExt as _};

const PAGE_ROWS: usize = 512;

/// Gives each remembered reveal the limit that it would have got today. Such a reply outlasts any raise of the level,
/// so data of every old level may have one.
pub(super) fn limit_repeats(state: &mut dyn State) -> Result<(), StateError> {
    let (policy, mut after) = (policy::policy_record(state)?, None);
    while let page = state.rows::<RequestRow>(&[], after.as_deref(), PAGE_ROWS)?
        && let Some(last) = page.last()
    {
        after = Some(last.key());
        for row in page {
            let Reply::Revealed(shown) = row.reply else { continue };
            // A policy that was set after the reveal ends the repetitions.
            let policy = policy.as_ref().filter(|policy| policy.set_at <= shown.at);
            let policy_version = policy.map_or(0, |policy| policy.version);
            let limit = RepeatLimit { shown_at: shown.at, approved_until: None, policy_version };
            state.put(&RequestRow { reply: Reply::Repeatable(shown, limit), ..row });
        }
    }
    Ok(())
}
