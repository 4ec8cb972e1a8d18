//! Bulk reveals: the advanced help desk lists computers, an approver grants the list, and the keys are fetched in
//! pages.
//!
//! A bulk reveal requires approval even if two-person control is off. The reveal limits neither block it nor count it.
//! A grant covers only the keys that the listed computers had at the time of the request, and no key that requires an
//! approval of its own.
//!
//! [`select`] turns names or filters into a list of computers, and `wave` reports bulk reveals in the
//! cluster's status. A node without a quorum follows [`journal::many`](super::journal::many).

pub(crate) mod commands;
pub mod select;
pub mod wave;

use std::cmp::Reverse;
use std::collections::BTreeSet;
use std::ops::Bound;
use std::sync::Arc;

use serde::{Deserialize, Serialize};
use strongroom_values::ids::{Identity, KeyId, MachineId, RequestId, Role, Timestamp, VolumeId};
use strongroom_values::key_state::KeyState;
use strongroom_values::order::Order as _;
use strongroom_values::refusal::Refusal;
use strongroom_values::secrets::SecretKind;
use strongroom_values::tally::DAY_MS;

use crate::approvals::{self, Listed, Request, RequestedAction};
use crate::callers::denial::Denial;
use crate::callers::source::Source;
use crate::computers::names::labels::NAMES_MAX;
use crate::computers::need::opened_by;
use crate::computers::scope::Members;
use crate::computers::{self, key_of, recent_keys_of};
use crate::keys::KeyRecord;
use crate::keys::past::KeyPast;
use crate::keys::sources::KeySources;
use crate::people::setup;
use crate::policy;
use crate::policy::approval_patterns::ApprovalPatterns;
use crate::policy::document::Policy;
use crate::policy::reason::check_reason;
use crate::state::{Rows, StateError};

/// Most computers that one command adds to a list.
pub const ASKED_PER_ENTRY_MAX: usize = 2_000;
/// Most keys in a page, including the omitted ones.
pub const PAGE_KEYS_MAX: usize = 250;
/// Most keys of one computer. The newest are chosen.
pub const KEYS_OF_ONE_MAX: usize = 32;

/// Requests the keys of computers, or adds computers to such a request.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct AskMany {
    /// Why the keys are needed.
    pub reason: String,
    /// Identifies the names or filters that were given, so that two different lists are never merged into one request.
    pub selection: RequestId,
    /// The computers.
    pub machines: Vec<MachineId>,
}

/// Shows a page of keys, all or none of them.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct RevealMany {
    /// The granted request.
    pub request: RequestId,
    /// The keys.
    pub keys: Vec<KeyId>,
}

/// A request for many keys, with its list.
#[derive(Debug, Clone)]
pub struct ManyRequest {
    /// The request. Its deed is [`RequestedAction::RevealMany`].
    pub request: Request,
    /// The list, if the request was made without a quorum. Otherwise the list is in the replicated state.
    pub held: Option<Arc<BTreeSet<MachineId>>>,
}

/// The next keys of a request.
#[derive(Debug, Default)]
pub struct Page {
    /// The keys to show.
    pub keys: Vec<KeyId>,
    /// The omitted keys, each with the reason. An entry without a key id applies to its whole computer.
    pub left_out: Vec<(MachineId, Option<KeyId>, Omission)>,
    /// How many computers the page covers.
    pub machines: u64,
    /// The last computer of the page, if more follow.
    pub next: Option<MachineId>,
}

/// Why a key is left out. The texts are only displayed, and scripts use the [code](Self::code).
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
#[allow(missing_docs, reason = "the messages describe them")]
pub enum Omission {
    #[error("no current key is escrowed for the computer's internal drives")]
    NoKey,
    #[error(
        "the computer is reported lost, or its keys need their own approval: ask for this key separately"
    )]
    NeedsApproval,
    #[error("the key was escrowed or moved after the request was made: ask for this key separately")]
    Newer,
    #[error("the key also unlocks a computer that is not in the request: ask for this key separately")]
    Shared,
    #[error("the key was moved from a computer name that is not in the request: ask for this key separately")]
    Moved,
    #[error("the policy does not allow your role to reveal this type of key: an officer can change that")]
    Kind,
    #[error(
        "the key unlocks a computer that is not in your groups: ask a help desk that serves all computers"
    )]
    Scope,
    #[error("the computer has more than {KEYS_OF_ONE_MAX} current keys: ask for the older ones separately")]
    TooMany,
    #[error("the node could not decrypt the key: ask for this key separately")]
    Unreadable,
    #[error(
        "boot media can use only BitLocker passwords that were escrowed with their key ID: ask for this key separately"
    )]
    NotForBootMedia,
}

impl Omission {
    /// The machine-readable name of the reason. Scripts rely on these names.
    pub fn code(self) -> &'static str {
        match self {
            Self::NoKey => "no-key",
            Self::NeedsApproval => "needs-approval",
            Self::Newer => "newer",
            Self::Shared => "shared",
            Self::Moved => "moved",
            Self::Kind => "kind",
            Self::Scope => "scope",
            Self::TooMany => "too-many",
            Self::Unreadable => "unreadable",
            Self::NotForBootMedia => "not-for-boot-media",
        }
    }
}

impl Page {
    /// Leaves out the keys that boot media cannot use. They are then neither revealed nor rotated.
    pub fn fit_to_boot_media(&mut self, rows: &dyn Rows) -> Result<(), StateError> {
        for id in std::mem::take(&mut self.keys) {
            let key = key_of(rows, id)?.key;
            if is_for_boot_media(key.kind, id) {
                self.keys.push(id);
            } else {
                self.left_out.push((key.machine, Some(id), Omission::NotForBootMedia));
            }
        }
        Ok(())
    }
}

/// Whether boot media can use a key. They look up a BitLocker password by the ID on the disk, so a derived id is
/// useless.
fn is_for_boot_media(kind: SecretKind, id: KeyId) -> bool {
    kind == SecretKind::BitlockerPassword && !id.is_derived()
}

impl AskMany {
    /// The action to be approved.
    pub fn deed(&self) -> RequestedAction {
        RequestedAction::RevealMany { reason: self.reason.trim().to_owned(), selection: self.selection }
    }

    /// Checks that `by` may ask for this.
    pub(crate) fn check(
        &self,
        rows: &dyn Rows,
        policy: &Policy,
        (by, source): (&Identity, &Source),
    ) -> Result<Result<(), Refusal>, StateError> {
        let reason = check_reason(&self.reason).and_then(|reason| policy.reasons.admit(reason));
        if let Err(refusal) = check_role(by).and(reason.map_err(Refusal::Invalid)) {
            return Ok(Err(refusal));
        }
        let members = source.members(rows)?;
        for machine in &self.machines {
            if !members.has(rows, machine)? {
                return Ok(Err(Refusal::Denied(
                    "the list includes a computer that is not in your groups. Remove it, or ask a help desk \
                     that serves all computers"
                        .to_owned(),
                )));
            }
        }
        Ok(Ok(()))
    }
}

/// Checks that the role of `by` may make a bulk reveal.
///
/// # Errors
/// [`Refusal::Denied`].
pub fn check_role(by: &Identity) -> Result<(), Refusal> {
    match by.role {
        Role::HelpdeskAdvanced => Ok(()),
        role => Err(Refusal::Denied(format!(
            "the role {role} may not reveal many keys at once. Ask somebody who has the role \
                 helpdesk-advanced"
        ))),
    }
}

/// The refusal of a request that has ended, or is somebody else's.
pub fn gone(id: RequestId) -> Refusal {
    Refusal::NotFound(format!(
        "you have no open bulk request {id}. It may have expired or been denied: request the keys again"
    ))
}

/// The refusal of a page whose keys have changed since they were chosen.
pub fn changed() -> Refusal {
    Refusal::Conflict(
        "one of the requested keys changed while the keys were being fetched. Try again to get the \
         remaining keys"
            .to_owned(),
    )
}

/// How long a request can be granted and used, in milliseconds.
pub(crate) fn lifetime_ms(policy: &Policy) -> u64 {
    DAY_MS.max(u64::from(policy.approval.expires_minutes) * 60_000)
}

impl ManyRequest {
    /// The open requests for bulk reveals in the replicated state, the oldest first.
    pub fn stored(rows: &dyn Rows, at: Timestamp) -> Result<Vec<Self>, StateError> {
        let many = Request::queue(rows, at)?.into_iter().filter(|request| request.deed.is_many());
        Ok(many.map(|request| Self { request, held: None }).collect())
    }

    /// Whether `by` is the requester.
    pub fn is_of(&self, by: &Identity) -> bool {
        self.request.asked_by.person() == by.person()
    }

    /// The reason that the requester gave.
    pub(crate) fn reason(&self) -> &str {
        if let RequestedAction::RevealMany { reason, .. } = &self.request.deed { reason } else { "" }
    }

    /// The approver, if the policy still allows them to approve.
    ///
    /// # Errors
    /// [`Denial::Waits`].
    pub fn second(&self, policy: &Policy) -> Result<&Identity, Denial> {
        let Request { id, asked_by, expires_at, granted_by, .. } = &self.request;
        let second = granted_by.as_ref().filter(|by| policy.may_approve(by, &asked_by.person()).is_ok());
        second.ok_or(Denial::Waits { request: *id, until: *expires_at })
    }

    /// Checks that `by`, with the credential in `source`, may grant the request.
    pub fn check_second(
        &self,
        rows: &dyn Rows,
        by: &Identity,
        source: &Source,
    ) -> Result<Result<(), Refusal>, StateError> {
        if let refused @ Err(_) = policy::in_force(rows)?.may_approve(by, &self.request.asked_by.person()) {
            return Ok(refused);
        }
        if !self.is_within(rows, &source.members(rows)?)? {
            return Ok(Err(Refusal::Denied(
                "the request includes computers that are not in your groups. Ask an approver who serves all \
                 computers"
                    .to_owned(),
            )));
        }
        setup::check_credential(rows, source)
    }

    /// Whether all listed computers are among `members`.
    pub fn is_within(&self, rows: &dyn Rows, members: &Members) -> Result<bool, StateError> {
        let mut after = None;
        while members.is_limited()
            && let mut machines = self.machines(rows, after.as_ref(), PAGE_KEYS_MAX)?
            && !machines.is_empty()
        {
            for machine in &machines {
                if !members.has(rows, machine)? {
                    return Ok(false);
                }
            }
            after = machines.pop();
        }
        Ok(true)
    }

    /// Whether `machine` is on the list.
    pub fn lists(&self, rows: &dyn Rows, machine: &MachineId) -> Result<bool, StateError> {
        match &self.held {
            Some(list) => Ok(list.contains(machine)),
            None => Ok(self.request.entry_of(rows, machine)?.is_some()),
        }
    }

    /// Up to `limit` of the listed computers, starting after `after`.
    pub fn machines(
        &self,
        rows: &dyn Rows,
        after: Option<&MachineId>,
        limit: usize,
    ) -> Result<Vec<MachineId>, StateError> {
        let Some(list) = &self.held else {
            return Ok(self
                .request
                .listed(rows, after, limit)?
                .into_iter()
                .map(|entry| entry.machine)
                .collect());
        };
        let from = after.map_or(Bound::Unbounded, Bound::Excluded);
        Ok(list.range::<MachineId, _>((from, Bound::Unbounded)).take(limit).cloned().collect())
    }

    /// The page that starts after the computer `after`, for a help desk that may access `members`. The keys of one
    /// computer are never split across pages.
    pub fn page(
        &self,
        rows: &dyn Rows,
        members: &Members,
        after: Option<&MachineId>,
    ) -> Result<Page, StateError> {
        let policy = policy::in_force(rows)?;
        let check =
            GrantCheck { many: self, policy: &policy, demands: ApprovalPatterns::of(&policy), members };
        let (mut page, mut last) = (Page::default(), None);
        // Each computer takes at least one line, so the extra computer only shows that more follow.
        for machine in self.machines(rows, after, PAGE_KEYS_MAX + 1)? {
            let lines = check.lines_of(rows, &machine)?;
            if page.keys.len() + page.left_out.len() + lines.len() > PAGE_KEYS_MAX {
                page.next = last;
                break;
            }
            for line in lines {
                match line {
                    Ok(key) => page.keys.push(key),
                    Err((key, why)) => page.left_out.push((machine.clone(), key, why)),
                }
            }
            page.machines += 1;
            last = Some(machine);
        }
        Ok(page)
    }

    /// The keys with these `ids`; `None` unless the grant covers all of them.
    pub(crate) fn covered(
        &self,
        rows: &dyn Rows,
        (policy, members): (&Policy, &Members),
        ids: &[KeyId],
    ) -> Result<Option<Vec<KeyRecord>>, StateError> {
        let check = GrantCheck { many: self, policy, demands: ApprovalPatterns::of(policy), members };
        let mut covered = Vec::new();
        for id in ids {
            match computers::key(rows, *id)? {
                Some(key) if is_current(rows, &key)? && check.omission(rows, &key)?.is_none() => {
                    covered.push(key)
                }
                _ => return Ok(None),
            }
        }
        Ok(Some(covered))
    }

    /// Whether the request is older than `key`, that is, the key was escrowed or has moved since the request was made.
    pub fn is_older_than(&self, rows: &dyn Rows, key: &KeyRecord) -> Result<bool, StateError> {
        Ok(key.escrowed_at > self.request.asked_at
            || KeySources::read(rows, key.id)?.refiled_at > self.request.asked_index.unwrap_or(0))
    }
}

/// A key to show, or what is left out and why.
type Line = Result<KeyId, (Option<KeyId>, Omission)>;

/// Checks which keys a grant covers.
struct GrantCheck<'a> {
    many: &'a ManyRequest,
    policy: &'a Policy,
    demands: ApprovalPatterns<'a>,
    members: &'a Members,
}

impl GrantCheck<'_> {
    /// The lines for `machine`: at least one, and fewer than fit on a page.
    fn lines_of(&self, rows: &dyn Rows, machine: &MachineId) -> Result<Vec<Line>, StateError> {
        if !self.members.has(rows, machine)? {
            return Ok(vec![Err((None, Omission::Scope))]);
        }
        let mut current = Vec::new();
        for recent in recent_keys_of(rows, machine)? {
            if is_current(rows, &recent.key)? {
                current.push(recent.key);
            }
        }
        current.order_by_key(|key| Reverse(key.escrowed_at));
        let mut lines = Vec::new();
        for key in current.iter().take(KEYS_OF_ONE_MAX) {
            lines.push(self.omission(rows, key)?.map_or(Ok(key.id), |why| Err((Some(key.id), why))));
        }
        if current.is_empty() {
            lines.push(Err((None, Omission::NoKey)));
        } else if current.len() > KEYS_OF_ONE_MAX {
            lines.push(Err((None, Omission::TooMany)));
        }
        Ok(lines)
    }

    fn omission(&self, rows: &dyn Rows, key: &KeyRecord) -> Result<Option<Omission>, StateError> {
        if !self.members.may_decide(rows, key.id)? {
            return Ok(Some(Omission::Scope));
        }
        // The approver must have seen every computer that the key opens, including the key's own.
        for machine in opened_by(rows, key)? {
            if !self.many.lists(rows, &machine.id)? {
                return Ok(Some(Omission::Shared));
            }
        }
        Ok(if !self.policy.allows_kind(Role::HelpdeskAdvanced, key.kind) {
            Some(Omission::Kind)
        } else if self.many.is_older_than(rows, key)? {
            Some(Omission::Newer)
        } else if self.is_from_elsewhere(rows, key)? {
            Some(Omission::Moved)
        } else {
            self.demands.apply_to(rows, key)?.then_some(Omission::NeedsApproval)
        })
    }

    /// Whether `key` has moved here from a computer or a name that is not on the list. One person could otherwise move
    /// the keys of many computers to a few, or rename a computer, and request those. Always false if two-person control
    /// is off, because a single person then needs no such trick.
    fn is_from_elsewhere(&self, rows: &dyn Rows, key: &KeyRecord) -> Result<bool, StateError> {
        for former in KeyPast::of(rows, key.id)?.machines {
            if !self.many.lists(rows, &former)? {
                return approvals::is_on(rows);
            }
        }
        Ok(false)
    }
}

/// Whether `key` may open a built-in drive now. A pending key counts, because a device confirms a key only after it has
/// put it on the drive.
fn is_current(rows: &dyn Rows, key: &KeyRecord) -> Result<bool, StateError> {
    Ok(key.kind.opens_volume()
        && matches!(key.state, KeyState::Active | KeyState::Disclosed | KeyState::Pending)
        && !key.volume.as_str().starts_with(VolumeId::REMOVABLE_PREFIX)
        && computers::access(rows, &key.machine)?.is_none_or(|access| !access.closed_keys.contains(&key.id)))
}

impl Request {
    /// Like [`Self::listed`], for display to the approver. A bulk reveal also shows the other names of each computer,
    /// because an importer could rename a computer to make it look like the rest of the list.
    pub fn shown(
        &self,
        rows: &dyn Rows,
        after: Option<&MachineId>,
        limit: usize,
    ) -> Result<Vec<Listed>, StateError> {
        let mut entries = self.listed(rows, after, limit)?;
        for Listed { machine, users } in entries.iter_mut().filter(|_| self.deed.is_many()) {
            let mut names = computers::access(rows, machine)?.map(|access| access.names).unwrap_or_default();
            // Hide the ids from other systems, unless the list is full: they may then have pushed real names out.
            if names.len() < NAMES_MAX {
                names.retain(|name| {
                    !name.eq_ignore_ascii_case(machine.parts().0)
                        && !name.parse::<MachineId>().is_ok_and(|id| id.is_source_id())
                });
            }
            users.other.extend((!names.is_empty()).then(|| format!("also known as {}", names.join(", "))));
        }
        Ok(entries)
    }
}
