//! Proposals: the users whom an import names for a computer without tying them to its key. An officer reviews them, and confirms
//! many at once.

use std::cmp::Reverse;

use futures_util::future::join_all;
use serde::{Deserialize, Serialize};
use strongroom_domain::callers::Operation;
use strongroom_domain::callers::reason::{EndCause, Reason};
use strongroom_domain::computers::names::find_by_name;
use strongroom_domain::computers::{self, Access, keys_of};
use strongroom_domain::import_log::ImportLog;
use strongroom_domain::keys::KeyRecord;
use strongroom_domain::state::{Rows, RowsExt as _, StateError};
use strongroom_domain::ties::SIGN_IN_DAYS;
use strongroom_domain::ties::account::{Account, MANY_COMPUTERS};
use strongroom_domain::ties::assignments::{AssignedBy, Assignment};
use strongroom_protocol::proto::{AssignmentFacts, ChangeMachineRequest, Proposal};
use strongroom_util::shell;
use strongroom_values::ids::{KeyId, MachineId, RequestId, Timestamp, UserName};
use strongroom_values::order::Order as _;
use strongroom_values::secrets::check_is_none;
use utoipa::ToSchema;

use super::facts;
use super::problems::key_that_needs_a_user;
use crate::key_cause;
use crate::service::authz::Caller;
use crate::service::{ErrorKind, Service, ServiceError, now, wire};

/// Most proposals that one request confirms.
const CONFIRMED_MAX: usize = 1_000;
/// Proposals that are confirmed at once, so that they share the writes to the log.
const AT_ONCE: usize = 32;
/// Most assignments of other people that are listed beside a computer's proposals.
const OTHER_USERS_MAX: usize = 4;

/// A proposal as the officer has seen it in the list of computers without a user.
#[derive(Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct ReviewedProposal {
    /// The ID of the computer.
    #[schema(example = "PC-0001")]
    pub machine: String,
    /// The key that was listed. The proposal is refused if the computer has another one by now.
    pub key_id: String,
    #[schema(example = "user1@corp.example")]
    pub user: String,
}

#[derive(Default, Serialize, ToSchema)]
pub struct ConfirmedProposals {
    /// How many of the users get their key now, including those who already did.
    pub confirmed: usize,
    pub refused: Vec<RefusedProposal>,
}

#[derive(Serialize, ToSchema)]
pub struct RefusedProposal {
    pub machine: String,
    pub user: String,
    /// The cause and the next step, in English.
    pub reason: String,
}

impl Service {
    /// Assigns the user of each proposal, as `machine user add` does. One that is refused does not hold up the others. Only a
    /// proposal that is still open is confirmed, so repeating a request finishes it and brings back nobody who was removed since.
    pub async fn confirm_proposals(
        &self,
        caller: &Caller,
        request_id: &str,
        proposals: &[ReviewedProposal],
    ) -> Result<ConfirmedProposals, ServiceError> {
        self.authorize_change(caller, Operation::ChangeAssignments).await?;
        wire::check_count("proposals", proposals.len(), CONFIRMED_MAX)?;
        // The answer repeats these names.
        for name in proposals.iter().flat_map(|own| [&own.machine, &own.user]) {
            check_is_none("proposals", name)?;
        }
        let (request, mut outcome) = (wire::request_id(request_id)?, ConfirmedProposals::default());
        for some in proposals.chunks(AT_ONCE) {
            let answers = join_all(some.iter().map(|own| Box::pin(self.confirm(caller, request, own)))).await;
            for (ReviewedProposal { machine, user, .. }, answer) in some.iter().zip(answers) {
                match answer {
                    Ok(()) => outcome.confirmed += 1,
                    Err(why) if is_about_one_computer(&why) => {
                        let (machine, user) = (machine.clone(), user.clone());
                        outcome.refused.push(RefusedProposal { machine, user, reason: why.sentences() });
                    }
                    Err(error) => return Err(error),
                }
            }
        }
        Ok(outcome)
    }

    async fn confirm(
        &self,
        caller: &Caller,
        request: RequestId,
        proposal: &ReviewedProposal,
    ) -> Result<(), ServiceError> {
        let ReviewedProposal { machine, key_id, user } = proposal;
        let asked: (MachineId, KeyId, UserName) = (machine.parse()?, key_id.parse()?, user.parse()?);
        let reason = || {
            let (machine, key, user) = asked.clone();
            self.read_state(move |view| Ok(reason_for_current_key(view, &machine, key, &user)?))
        };
        let refused = |why: String| {
            let show = shell::command("strongroom machine show {}", &[machine]);
            Err(ServiceError::new(ErrorKind::AlreadyExists, why)
                .with_hint(&format!("review the computer on its page, or with `{show}`")))
        };
        match reason().await? {
            Some(Reason::Proposed) => {}
            Some(reason) if reason.gives_key() => return Ok(()),
            Some(reason) => {
                return refused(format!(
                    "this is not a proposal: the user {}",
                    key_cause::explanation(reason)
                ));
            }
            None => return refused("the computer has another key by now, or is no longer in use".to_owned()),
        }
        let change = ChangeMachineRequest {
            request_id: RequestId::derived(&[request.0.as_bytes(), machine.as_bytes(), user.as_bytes()])
                .to_string(),
            machine: machine.clone(),
            change: "add-user".to_owned(),
            target: user.clone(),
            exact: true,
            ..ChangeMachineRequest::default()
        };
        self.change_machine(caller, change).await?;
        if reason().await?.is_some_and(Reason::gives_key) {
            return Ok(());
        }
        refused("the user was assigned but does not get the key, which may not be the one in use".to_owned())
    }
}

fn is_about_one_computer(error: &ServiceError) -> bool {
    matches!(error.kind(), ErrorKind::AlreadyExists | ErrorKind::InvalidArgument | ErrorKind::NotFound)
}

/// Why `user` does or does not get `key`; `None` unless that is the current key of `machine`.
fn reason_for_current_key(
    rows: &dyn Rows,
    machine: &MachineId,
    key: KeyId,
    user: &UserName,
) -> Result<Option<Reason>, StateError> {
    let Some(machine) = computers::machine(rows, machine)? else { return Ok(None) };
    let (computer, keys) = (&machine.access, keys_of(rows, &machine.id)?);
    let current = key_that_needs_a_user(computer, &keys).filter(|current| current.key.id == key);
    current
        .map(|current| computer.reason(rows, &Account::named(rows, user)?, &current.key, now()))
        .transpose()
}

/// The proposals for `key`, which is the current key of `computer`. Each person has one.
pub(super) fn open(
    rows: &dyn Rows,
    computer: &Access,
    key: &KeyRecord,
    at: Timestamp,
) -> Result<Vec<Proposal>, StateError> {
    let mut proposed: Vec<(&Assignment, Account)> = Vec::new();
    for own in computer.current().filter(|own| own.is_proposal()) {
        let account = Account::of(rows, own)?;
        if !proposed.iter().any(|(_, earlier)| earlier.is(own))
            && computer.reason(rows, &account, key, at)? == Reason::Proposed
        {
            proposed.push((own, account));
        }
    }
    let is_contested = computer
        .current()
        .any(|own| own.holds(key.id) || (own.source.is_device() && own.days.len() >= SIGN_IN_DAYS));
    // A list cannot say which of two computers with one name has the keys that came with the name alone.
    let has_namesake = !proposed.is_empty() && find_by_name(rows, &computer.machine)?.len() > 1;
    let proposal = |(own, account): &(&Assignment, Account)| {
        let computers = computers::of_user(rows, &own.user, MANY_COMPUTERS)?;
        let sign_ins = || computer.assignments.iter().filter(|other| other.source.is_device());
        let signed_in_at = sign_ins().filter(|other| account.is(other)).map(|other| other.last).max();
        let has_newcomer = sign_ins().any(|other| other.end.is_none() && Some(other.last) > signed_in_at);
        // The disk may be that of a leaver or of a removed user, and this person its user before them.
        let has_other_candidate = computer.assignments.iter().any(|other| {
            let still_counts = other.end.is_none()
                || other.ended_by_officer().is_some()
                || matches!(other.end, Some((_, EndCause::Left)));
            other.source.is_import() && still_counts && !account.is(other)
        });
        let doubt = match () {
            () if is_contested || has_newcomer => "other-user",
            () if computers.len() >= MANY_COMPUTERS => "many-computers",
            () if has_other_candidate || has_namesake => "several-users",
            () => "",
        };
        Ok(Proposal {
            user: own.user.to_string(),
            proposed_at_ms: own.first.0,
            imported_by: last_import(rows, own)?.map(|log| log.by.to_string()).unwrap_or_default(),
            signed_in_at_ms: signed_in_at.map(|at| at.0),
            doubt: doubt.to_owned(),
        })
    };
    proposed.iter().map(proposal).collect()
}

fn last_import(rows: &dyn Rows, assignment: &Assignment) -> Result<Option<ImportLog>, StateError> {
    let AssignedBy::Import { imports, .. } = &assignment.source else { return Ok(None) };
    Ok(imports.0.last().map(|import| rows.row(&import.row_key())).transpose()?.flatten())
}

/// What else is known about the users of a computer with `proposals`, the newest first.
pub(super) fn other_users(computer: &Access, proposals: &[Proposal]) -> Vec<AssignmentFacts> {
    if proposals.is_empty() {
        return Vec::new();
    }
    let names = Vec::from_iter(proposals.iter().filter_map(|proposal| proposal.user.parse().ok()));
    let mut others = Vec::from_iter(computer.assignments.iter().filter(|own| !own.is_called(&names)));
    others.order_by_key(|own| Reverse(own.last));
    others.into_iter().take(OTHER_USERS_MAX).map(|own| facts::assignment(&computer.machine, own)).collect()
}
