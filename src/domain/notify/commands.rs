//! Tracks how far the audit trail has been delivered to each notification receiver. Advancing a position is not
//! audited, because that record would have to be delivered in turn.

use strongroom_values::ids::{Invalid, Role};
use strongroom_values::refusal::Refusal;

use super::{GivenUp, NotifyAction, RECEIVERS_MAX, ReceiverRecord, WHY_MAX_CHARS, check_receiver_name};
use crate::callers::{Operation, roles};
use crate::context::{ApplyError, Context};
use crate::notify::NotifyEvent;
use crate::state::{Row as _, StateExt as _};

pub(crate) fn apply(context: &mut Context<'_>, action: &NotifyAction) -> Result<(), ApplyError> {
    let role = context.by().role;
    match action {
        NotifyAction::Forget(name) => return forget(context, name),
        _ if role != Role::Node => {
            return Err(roles::role_refusal(role, "deliver notifications").into());
        }
        NotifyAction::Register(name) => register(context, name)?,
        NotifyAction::Advance { receiver, to, given_up } => {
            advance(context, receiver, *to, given_up.as_ref())?
        }
    }
    Ok(())
}

fn register(context: &mut Context<'_>, name: &str) -> Result<(), ApplyError> {
    check_receiver_name(name)?;
    let receivers = ReceiverRecord::all(context.state)?;
    if receivers.iter().any(|receiver| receiver.name == name) {
        return Ok(());
    }
    if receivers.len() >= RECEIVERS_MAX {
        let why = format!(
            "the cluster has {RECEIVERS_MAX} notification channels, which is the limit. Remove one that is \
             no longer configured with `strongroom notify forget NAME`, which discards its queued messages"
        );
        return Err(Refusal::Conflict(why).into());
    }
    let position = context.heads.audit.sequence;
    context.state.put(&ReceiverRecord { name: name.to_owned(), position, given_up: None });
    Ok(())
}

/// Advances a receiver's position. A retry, or a late command of a former leader, changes nothing.
fn advance(
    context: &mut Context<'_>,
    name: &str,
    to: u64,
    given_up: Option<&GivenUp>,
) -> Result<(), ApplyError> {
    if to > context.heads.audit.sequence {
        return Err(Invalid::new("position", "a record of the audit trail").into());
    }
    let Some(mut receiver) =
        ReceiverRecord::read(context.state, name)?.filter(|receiver| receiver.position < to)
    else {
        return Ok(());
    };
    receiver.position = to;
    if let Some(GivenUp { count, why }) = given_up {
        let count = receiver.given_up.map_or(0, |(_, before)| before.count).saturating_add(*count);
        receiver.given_up =
            Some((context.at, GivenUp { count, why: why.chars().take(WHY_MAX_CHARS).collect() }));
    }
    context.state.put(&receiver);
    Ok(())
}

fn forget(context: &mut Context<'_>, name: &str) -> Result<(), ApplyError> {
    context.check_role(Operation::ManageReceivers, "remove notification channels")?;
    check_receiver_name(name)?;
    let receiver = ReceiverRecord::read(context.state, name)?.ok_or_else(|| {
        Refusal::NotFound(format!(
            "the cluster has no notification channel named {name}. Check the name with `strongroom status`"
        ))
    })?;
    context.state.delete::<ReceiverRecord>(&receiver.key());
    context.audit(NotifyEvent::ReceiverForgotten { receiver: receiver.name, position: receiver.position });
    Ok(())
}
