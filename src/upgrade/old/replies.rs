//! The remembered replies of earlier releases. They had one type for all commands, and today each topic has its own.

use rmpv::Value;
use serde::Deserialize;
use strongroom_domain::callers::denial::Denial;
use strongroom_domain::context::requests::{Remembered, RequestRow};
use strongroom_domain::dispatch::Reply;
use strongroom_domain::filing::rotation::KeyConfirmed;
use strongroom_domain::policy::PolicyRecord;
use strongroom_domain::reveals::decide::RepeatLimit;
use strongroom_domain::reveals::record::EarlierReveal;
use strongroom_domain::reveals::{ApprovalAsked, Revealed};
use strongroom_rows::encoding::FormatError;
use strongroom_values::ids::RequestId;
use strongroom_values::refusal::Refusal;

use super::edit::{self, field};
use super::malformed;

#[derive(Deserialize)]
struct Head {
    request: RequestId,
    digest: [u8; 32],
}

/// The replies that are not remembered as a [`Reply`] today.
#[derive(Deserialize)]
enum OfTopic {
    Refused(Refusal),
    Revealed(Revealed),
    Repeatable(Revealed, RepeatLimit),
    ApprovalAsked(ApprovalAsked),
    Reconciled { audit_sequence: Option<u64> },
    KeyConfirmed(KeyConfirmed),
}

/// Today's row for the `stored` one. `denial` and `is_for_other_user` were stored beside it.
pub(crate) fn convert(
    stored: &[u8],
    (denial, is_for_other_user): (Option<Denial>, bool),
    policy: Option<&PolicyRecord>,
) -> Result<RequestRow, FormatError> {
    let mut row = edit::tree("RequestRow", stored)?;
    let reply: Value = field(&mut row, "reply").ok_or_else(|| malformed("it has no reply"))?.clone();
    edit::remove(&mut row, &["reply"]);
    let Head { request, digest } = edit::read(&row)?;
    let of_reveal = |shown, limit| Remembered::of(&EarlierReveal::Shown { shown, limit, is_for_other_user });
    let answer = match edit::read(&reply) {
        Ok(OfTopic::Refused(refusal)) => denial.map_or(Remembered::Refused(refusal), Remembered::Denied),
        // Up to level 11, a retry has shown the key for as long as the request was remembered. It gets today's limit, which
        // a policy that was set after the reveal has ended.
        Ok(OfTopic::Revealed(shown)) => {
            let policy_version =
                policy.filter(|policy| policy.set_at <= shown.at).map_or(0, |policy| policy.version);
            let limit = RepeatLimit { shown_at: shown.at, approved_until: None, policy_version };
            of_reveal(shown, limit)
        }
        Ok(OfTopic::Repeatable(shown, limit)) => of_reveal(shown, limit),
        Ok(OfTopic::ApprovalAsked(asked)) => Remembered::of(&EarlierReveal::Asked(asked)),
        Ok(OfTopic::Reconciled { audit_sequence }) => Remembered::of(&EarlierReveal::Audited(audit_sequence)),
        Ok(OfTopic::KeyConfirmed(confirmed)) => Remembered::of(&confirmed),
        // Most replies without content have become one.
        Err(_) if reply.is_str() => Remembered::of(&edit::read(&reply).unwrap_or(Reply::Done)),
        Err(_) => Remembered::of(&edit::read::<Reply>(&reply)?),
    };
    Ok(RequestRow { request, digest, answer })
}
