//! Applies [requests for many keys](super), and their pages.

use strongroom_values::ids::{Identity, RequestId, Timestamp};

use super::wave::{GRANTS_MAX, Wave};
use super::{ASKED_PER_ENTRY_MAX, AskMany, ManyRequest, PAGE_KEYS_MAX, RevealMany};
use crate::approvals::consent::ControlledAction;
use crate::context::requests::{Remembered, Retry};
use crate::context::{ApplyError, Context, check_count};
use crate::filing::copies;
use crate::policy;
use crate::reveals::decide::RepeatLimit;
use crate::reveals::journal::DegradedReveal;
use crate::reveals::record::EarlierReveal;
use crate::reveals::{ApprovalAsked, RevealEvent, Revealed, many};
use crate::state::StateError;
use crate::state::keyed::KeyedRow as _;
use crate::state::rows::ONLY_ROW;

/// Creates a request, or adds computers to it until it is granted. Repeating the command changes nothing.
pub(crate) fn ask(context: &mut Context<'_>, asked: &AskMany) -> Result<ApprovalAsked, ApplyError> {
    check_count("machines", asked.machines.len(), ASKED_PER_ENTRY_MAX)?;
    let policy = policy::in_force(context.state)?;
    asked.check(context.state, &policy, (context.by(), context.source))??;
    let action = ControlledAction::of(context, asked.deed(), None);
    let request = action.request_approval_for_all(context, &asked.machines, many::lifetime_ms(&policy))?;
    Ok(ApprovalAsked { approval: request.id, expires_at: request.expires_at })
}

/// Audits each key of a page, and makes its rotation due. The reply names the first key.
///
/// These keys count neither against a reveal limit nor as recoveries of their computers, because an unusual number of
/// recoveries would halt the agents of a group.
pub(crate) fn show(context: &mut Context<'_>, page: &RevealMany) -> Result<Revealed, ApplyError> {
    let (by, at) = (context.by(), context.at);
    let retry = page.retry(context.request, by);
    many::check_role(by)?;
    check_count("keys", page.keys.len(), PAGE_KEYS_MAX)?;
    let mut open = ManyRequest::stored(context.state, at)?.into_iter();
    let granted = open.find(|stored| stored.request.has_had_id(page.request) && stored.is_of(by));
    let granted = granted.ok_or_else(|| many::gone(page.request))?;
    let (policy, members) = (policy::in_force(context.state)?, context.source.members(context.state)?);
    let second = granted.second(&policy)?;
    let keys = granted.covered(context.state, (&policy, &members), &page.keys)?.ok_or_else(many::changed)?;
    // Checked only after the approval, because a retry also needs an approval that is still valid.
    let policy_version = policy::policy_version(context.state)?;
    if let Some(EarlierReveal::Shown { shown, limit, .. }) = retry.answered(context.state)?
        && limit.covers(at, policy_version)
    {
        return Ok(shown);
    }
    // The sequence number of the first `Reveal` record, which follows the first `ApprovalUsed`.
    let audit_sequence = context.heads.audit.sequence + 2;
    for key in &keys {
        // Readers of the audit trail expect the approver of a reveal in the preceding record.
        context.audit(RevealEvent::ApprovalUsed {
            approval: granted.request.id,
            key_id: key.id,
            machine: key.machine.clone(),
            user: None,
            asked_by: by.clone(),
            granted_by: second.clone(),
        });
        context.audit(RevealEvent::Reveal {
            key_id: key.id,
            machine: Some(key.machine.clone()),
            user: None,
            reason: granted.reason().to_owned(),
            denied: None,
        });
        copies::disclose(context, key, at)?;
    }
    count_shown_keys(context, keys.len(), at)?;
    let shown = Revealed { key_id: page.keys[0], audit_sequence, at, position: context.position };
    let limit = RepeatLimit { shown_at: at, approved_until: None, policy_version };
    let earlier = EarlierReveal::Shown { shown: shown.clone(), limit, is_for_other_user: false };
    retry.remember(context, Remembered::of(&earlier))?;
    Ok(shown)
}

/// Remembers who has granted the request `id`.
pub(crate) fn note_grant(
    context: &mut Context<'_>,
    id: RequestId,
    second: &Identity,
) -> Result<(), StateError> {
    let mut wave = Wave::of(context.state)?;
    wave.grants.insert(0, (id, second.clone()));
    wave.grants.truncate(GRANTS_MAX);
    wave.put(context.state, ONLY_ROW);
    Ok(())
}

/// Counts a key of such a request that a node revealed without a quorum, and audits its approver. The caller must audit
/// the reveal next.
pub(crate) fn note_journalled(context: &mut Context<'_>, reveal: &DegradedReveal) -> Result<(), StateError> {
    let grant = Wave::of(context.state)?.grants.into_iter().find(|(id, _)| Some(*id) == reveal.approval);
    if let Some(((approval, granted_by), machine)) = grant.zip(reveal.machine.clone()) {
        let (key_id, asked_by) = (reveal.key_id, reveal.by.clone());
        context.audit(RevealEvent::ApprovalUsed {
            approval,
            key_id,
            machine,
            user: None,
            asked_by,
            granted_by,
        });
    }
    count_shown_keys(context, 1, reveal.at.min(context.at))
}

fn count_shown_keys(context: &mut Context<'_>, keys: usize, shown_at: Timestamp) -> Result<(), StateError> {
    let mut wave = Wave::of(context.state)?;
    (0..keys).for_each(|_| wave.shown.count_late(shown_at, context.at));
    wave.last_at = wave.last_at.max(Some(shown_at));
    wave.put(context.state, ONLY_ROW);
    Ok(())
}

impl RevealMany {
    /// The `request` of `by` for this page.
    pub(crate) fn retry(&self, request: RequestId, by: &Identity) -> Retry {
        Retry::new(request, by, |digest| {
            digest.number(184).uuid(self.request.0).list(&self.keys, |digest, key| digest.uuid(key.0))
        })
    }
}
