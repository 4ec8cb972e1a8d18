//! The queue as a second person sees it: guarded commands, invitations and exemptions in one form.

use strongroom_domain::approvals::request::key_fingerprint;
use strongroom_domain::approvals::{Listed, Request, RequestedAction};
use strongroom_domain::callers::invitee::{Invitee, Seat};
use strongroom_domain::callers::is_second;
use strongroom_domain::import_log::ImportLog;
use strongroom_domain::people::invitations::{INVITATIONS_MAX, InvitationRecord};
use strongroom_domain::people::setup;
use strongroom_domain::policy;
use strongroom_domain::policy::document::Policy;
use strongroom_domain::state::{Rows, RowsExt as _, StateError};
use strongroom_protocol::proto::{Exemption, GuardedRequest, RequestedMachine, ShowRequestResponse};
use strongroom_values::ids::{Identity, MachineId, RequestId, Role, Timestamp};
use strongroom_values::order::Order as _;

use super::difference;
use crate::raft::{NodeError, now};
use crate::service::authz::Caller;

/// Most machines of a page.
const PAGE_MACHINES: usize = 1_000;
/// A page ends early with so many users.
const PAGE_USERS: usize = 5_000;
/// Machines that are read at once.
const READ_MACHINES: usize = 50;

/// Everything that waits, the oldest first, except requests for many keys.
pub(super) fn all(
    rows: &dyn Rows,
    caller: &Caller,
    exemptions: Vec<Exemption>,
) -> Result<Vec<GuardedRequest>, NodeError> {
    let (mut all, at) = (Vec::new(), now());
    for request in Request::queue(rows, at)?.into_iter().filter(|request| !request.deed.is_many()) {
        all.push(of_deed(rows, caller, &request)?);
    }
    for invitation in rows.rows::<InvitationRecord>(&[], None, INVITATIONS_MAX)? {
        if invitation.end(rows, at)?.is_none() && invitation.waits_for_approval(rows)? {
            all.push(of_invitation(rows, caller, &invitation)?);
        }
    }
    for exemption in exemptions {
        all.push(of_exemption(rows, caller, exemption)?);
    }
    all.order_by_key(|request| request.asked_at_ms);
    Ok(all)
}

/// The guarded command that has had this `id`, with its next machines.
pub(super) fn page(
    rows: &dyn Rows,
    caller: &Caller,
    id: RequestId,
    mut after: Option<MachineId>,
) -> Result<Option<ShowRequestResponse>, StateError> {
    let Some(request) = Request::queue(rows, now())?.into_iter().find(|own| own.has_had_id(id)) else {
        return Ok(None);
    };
    let mut page =
        ShowRequestResponse { request: Some(of_deed(rows, caller, &request)?), ..Default::default() };
    let mut named = 0;
    loop {
        let listed = request.shown(rows, after.as_ref(), READ_MACHINES)?;
        if listed.is_empty() {
            return Ok(Some(page));
        }
        for Listed { machine, users } in listed {
            if page.machines.len() == PAGE_MACHINES || named >= PAGE_USERS {
                page.next = after.map(|last| last.to_string()).unwrap_or_default();
                return Ok(Some(page));
            }
            named += users.count();
            page.machines.push(RequestedMachine {
                machine: machine.to_string(),
                added_users: users.added.iter().map(ToString::to_string).collect(),
                ended_users: users.ended.iter().map(ToString::to_string).collect(),
                other_changes: users.other.into_iter().collect(),
            });
            after = Some(machine);
        }
    }
}

fn of_deed(rows: &dyn Rows, caller: &Caller, request: &Request) -> Result<GuardedRequest, StateError> {
    let obstacle = match request.check_second(rows, &caller.identity, &caller.source)? {
        _ if request.granted_by.is_some() => "the request is already approved".to_owned(),
        Err(refusal) => refusal.message(),
        Ok(()) => String::new(),
    };
    Ok(GuardedRequest {
        id: request.id.to_string(),
        kind: request.deed.kind().to_owned(),
        what: request.deed.to_string(),
        details: details(rows, request)?,
        machines: request.machines,
        asked_by: request.asked_by.to_string(),
        asked_at_ms: request.asked_at.0,
        expires_at_ms: Some(request.expires_at.0),
        granted_by: request.granted_by.as_ref().map(ToString::to_string).unwrap_or_default(),
        obstacle,
    })
}

fn details(rows: &dyn Rows, request: &Request) -> Result<Vec<String>, StateError> {
    Ok(match &request.deed {
        RequestedAction::SetPolicy { policy, .. } => {
            difference::between(&policy::policy(rows)?.to_json(), &Policy::stored(policy)?.to_json())
        }
        RequestedAction::Admit { invitation, public_key, .. } => vec![
            format!(
                "fingerprint: {} (ask the person to read theirs out, and compare)",
                key_fingerprint(public_key)
            ),
            format!("invited by: {}, with invitation {invitation}", request.asked_by),
        ],
        RequestedAction::UndoImport { import } => {
            let lines = |ImportLog { by, began_at, keys, machines, .. }| {
                vec![
                    format!("imported by: {by}"),
                    format!("imported at: {began_at}"),
                    format!("keys: {keys}"),
                    format!("machines: {machines}"),
                ]
            };
            rows.row::<ImportLog>(&import.row_key())?.map(lines).unwrap_or_default()
        }
        _ => Vec::new(),
    })
}

fn of_invitation(
    rows: &dyn Rows,
    caller: &Caller,
    invitation: &InvitationRecord,
) -> Result<GuardedRequest, StateError> {
    let what = match &invitation.invitee {
        Invitee::Person { name, roles, groups } => {
            let roles = Vec::from_iter(roles.iter().map(ToString::to_string)).join(", ");
            match Vec::from_iter(groups.groups()).join(", ") {
                groups if groups.is_empty() => format!("invite {name} as {roles}"),
                groups => format!("invite {name} as {roles} for the groups {groups}"),
            }
        }
        Invitee::Nodes { count, seat: Seat::Voter } => format!("invite nodes as voters, at most {count}"),
        Invitee::Nodes { count, seat: Seat::Learner } => format!("invite nodes as learners, at most {count}"),
        Invitee::Nodes { seat: Seat::Replaces(old), .. } => {
            format!("invite a node in the place of node {old}")
        }
    };
    let by = &caller.identity;
    let obstacle = if by.role != Role::Node && invitation.invitee.is_person(&by.name) {
        "you cannot approve your own access. Ask another officer".to_owned()
    } else {
        obstacle(rows, caller, &invitation.created_by)?
    };
    Ok(GuardedRequest {
        id: invitation.id.to_string(),
        kind: "invitation".to_owned(),
        what,
        asked_by: invitation.created_by.to_string(),
        asked_at_ms: invitation.created_at.0,
        expires_at_ms: Some(invitation.expires_at.0),
        obstacle,
        ..GuardedRequest::default()
    })
}

fn of_exemption(rows: &dyn Rows, caller: &Caller, asked: Exemption) -> Result<GuardedRequest, NodeError> {
    let end =
        asked.until_ms.map_or_else(|| "permanently".to_owned(), |end| format!("until {}", Timestamp(end)));
    Ok(GuardedRequest {
        id: asked.exemption,
        kind: "exemption".to_owned(),
        what: format!("exempt {} from the compliance policy, {end}", asked.machine),
        details: vec![format!("reason: {}", asked.reason)],
        obstacle: obstacle(rows, caller, &asked.asked_by.parse::<Identity>()?)?,
        asked_by: asked.asked_by,
        asked_at_ms: asked.asked_at_ms,
        ..GuardedRequest::default()
    })
}

/// Why the caller is no second person for `first`; empty if they are.
fn obstacle(rows: &dyn Rows, caller: &Caller, first: &Identity) -> Result<String, StateError> {
    if !is_second(&caller.identity, &first.person()) {
        return Ok("you cannot approve your own request. Ask another approver".to_owned());
    }
    Ok(setup::check_credential(rows, &caller.source)?.err().map(|why| why.to_string()).unwrap_or_default())
}
