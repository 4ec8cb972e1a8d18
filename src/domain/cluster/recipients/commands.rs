//! Adds and removes offline recipients, the public keys of the disaster recovery keys. Such a key opens every escrowed
//! key in every later backup, so adding a recipient takes two officers, as a purge does.
//!
//! A command is first proposed without a keyring. If it passes every check and needs a keyring, the reply is
//! [unfinished](ApplyError::Unfinished), and the node proposes it again with the next keyring. So no node runs the age plugin of a
//! recipient that only one person has asked for. Each change of the recipients in use replaces the keyring, so a
//! keyring that follows the stored one was sealed to the current recipients.

use strongroom_values::ids::{Invalid, Role};
use strongroom_values::refusal::Refusal;

use super::{
    OFFLINE_RECIPIENT_MAX_BYTES, OFFLINE_RECIPIENTS_MAX, OfflineRecipient, OfflineRecipients, RecipientChange,
};
use crate::approvals::consent::{self, ControlledAction};
use crate::approvals::{RequestedAction, endings};
use crate::callers::Operation;
use crate::cluster::{ClusterEvent, keyring, lookup};
use crate::context::{ApplyError, Context, check_count};
use crate::keys::KeyringRecord;
use crate::state::rows::ONLY_ROW;
use crate::state::{RowsExt as _, StateExt as _};

pub(crate) fn apply(
    context: &mut Context<'_>,
    change: &RecipientChange,
    keyring: Option<&KeyringRecord>,
) -> Result<(), ApplyError> {
    // In a salvage, a node repeats a removal that a restore has lost.
    let is_salvaged = context.by().role == Role::Node && matches!(change, RecipientChange::Remove(_));
    if !is_salvaged {
        context.check_role(Operation::ChangeRecipients, "change the offline recipients")?;
    }
    keyring.map(keyring::check_keyring).transpose()?;
    let OfflineRecipients(stored) = OfflineRecipients::read(context.state, context.at)?;
    match change {
        RecipientChange::Add(recipient) => add(context, stored, recipient, keyring),
        RecipientChange::Remove(recipients) => remove(context, stored, recipients, keyring),
    }
}

/// Records the first officer's request, or adds the recipient once a second officer has approved.
fn add(
    context: &mut Context<'_>,
    mut stored: Vec<OfflineRecipient>,
    recipient: &str,
    keyring: Option<&KeyringRecord>,
) -> Result<(), ApplyError> {
    check_format(recipient)?;
    // A node's own key must not be an offline recipient, or removing that node would not lock it out.
    let nodes = lookup::nodes(context.state)?;
    if let Some(node) = nodes.iter().find(|node| node.recipient.eq_ignore_ascii_case(recipient)) {
        let why = format!(
            "this public key belongs to node {}, so it cannot serve as an offline identity. Create a new \
             identity (a disaster recovery key) with `age-keygen` on a computer outside the cluster, and \
             give its public key",
            node.id
        );
        return Err(Refusal::Conflict(why).into());
    }
    let (recipient, by, is_full) =
        (recipient.to_owned(), context.by(), stored.len() >= OFFLINE_RECIPIENTS_MAX);
    let action =
        ControlledAction::of(context, RequestedAction::AddRecipient { recipient: recipient.clone() }, None);
    match stored.iter_mut().find(|entry| entry.recipient == recipient) {
        Some(entry) => {
            let Some(asked_by) = entry.asked_by.clone().filter(|_| entry.waits_until().is_some()) else {
                return Ok(());
            };
            let Some(consent) = action.consent(context)? else {
                return consent::request_mandatory_approval(context, action);
            };
            let Some(keyring) = keyring else { return Err(ApplyError::Unfinished) };
            keyring::check_follows(&context.state.required(ONLY_ROW)?, keyring)?;
            (entry.since, entry.agreed_by) = (context.at, Some(consent.second.clone()));
            context.state.put(keyring);
            context.audit(ClusterEvent::RecipientAdded { recipient, asked_by });
            context.state.put(&OfflineRecipients(stored));
            consent.use_up(context)?;
            Ok(())
        }
        None if is_full => Err(Refusal::Conflict(format!(
            "{OFFLINE_RECIPIENTS_MAX} offline recipients (disaster recovery keys) are in use or awaiting \
             approval, which is the limit. Choose one from `strongroom keyring recipient list`, and remove \
             it with `strongroom keyring recipient remove` first"
        ))
        .into()),
        None => {
            context.audit(ClusterEvent::RecipientRequested { recipient: recipient.clone() });
            stored.push(OfflineRecipient {
                recipient,
                since: context.at,
                asked_by: Some(by.clone()),
                agreed_by: None,
            });
            context.state.put(&OfflineRecipients(stored));
            consent::request_mandatory_approval(context, action)
        }
    }
}

fn remove(
    context: &mut Context<'_>,
    stored: Vec<OfflineRecipient>,
    recipients: &[String],
    keyring: Option<&KeyringRecord>,
) -> Result<(), ApplyError> {
    check_count("recipients", recipients.len(), OFFLINE_RECIPIENTS_MAX)?;
    for recipient in recipients {
        check_format(recipient)?;
        if stored.iter().all(|entry| entry.recipient != *recipient) {
            let why = format!(
                "{recipient} is not one of the cluster's offline recipients. `strongroom keyring recipient \
                 list` shows them"
            );
            return Err(Refusal::NotFound(why).into());
        }
    }
    for node in lookup::nodes(context.state)? {
        if recipients.contains(&node.recipient) && !lookup::has_departed(context.state, node.id)? {
            let why = format!(
                "node {0} uses that identity as its own private key. Run `strongroom member replace {0}` \
                 first",
                node.id
            );
            return Err(Refusal::Conflict(why).into());
        }
    }
    let (removed, remaining): (Vec<_>, Vec<_>) =
        stored.into_iter().partition(|entry| recipients.contains(&entry.recipient));
    let is_in_use = |entry: &OfflineRecipient| entry.waits_until().is_none();
    if !remaining.iter().any(is_in_use) {
        let why =
            "the last offline recipient cannot be removed: run `strongroom keyring recipient add` first";
        return Err(Refusal::Conflict(why.to_owned()).into());
    }
    let mut new_key_version = None;
    if removed.iter().any(is_in_use) {
        let recipients = removed.iter().map(|entry| entry.recipient.clone()).collect();
        let consent = consent::require_unconsumed_approval(
            context,
            RequestedAction::RemoveRecipients { recipients },
            None,
        )?;
        let Some(keyring) = keyring else { return Err(ApplyError::Unfinished) };
        // The holder of a removed identity may have the data keys, from any earlier backup.
        keyring::check_rotates(&context.state.required(ONLY_ROW)?, keyring)?;
        context.state.put(keyring);
        new_key_version = Some(keyring.current_key_version);
        consent.map(|consent| consent.use_up(context)).transpose()?;
    }
    endings::end_requests(
        context,
        |request| matches!(&request.deed, RequestedAction::AddRecipient { recipient } if recipients.contains(recipient)),
    )?;
    for entry in removed {
        let key_version = new_key_version.filter(|_| is_in_use(&entry));
        context.audit(ClusterEvent::RecipientRemoved { recipient: entry.recipient, key_version });
    }
    context.state.put(&OfflineRecipients(remaining));
    Ok(())
}

/// Only bounds what is stored and printed. The node that received the request has already parsed the recipient.
fn check_format(recipient: &str) -> Result<(), Invalid> {
    let is_plain = recipient.bytes().all(|byte| byte.is_ascii_graphic() && !byte.is_ascii_uppercase());
    if is_plain && recipient.starts_with("age1") && recipient.len() <= OFFLINE_RECIPIENT_MAX_BYTES {
        return Ok(());
    }
    Err(Invalid::new(
        "recipient",
        format!(
            "This is not the public key of an offline identity (a disaster recovery key). Give the public \
             key, which begins with age1, is in lower case, and has at most {OFFLINE_RECIPIENT_MAX_BYTES} \
             bytes."
        ),
    ))
}
