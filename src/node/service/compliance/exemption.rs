//! Exemptions from the compliance policy, as they are decided on and listed.

use strongroom_domain::computers::exemption::{
    EndedExemption, Exemption, ExemptionGrant, ExemptionRequest, ExemptionRuling,
};
use strongroom_domain::state::{Rows, RowsExt as _};
use strongroom_protocol::proto;
use strongroom_values::ids::{Invalid, MachineId, Timestamp};

use crate::raft::NodeError;

/// How many exemptions are listed by default, and at most.
const LIMIT_DEFAULT: usize = 100;
const LIMIT_MAX: usize = 1_000;
/// Most rows read for one listing, and at a time.
const ROWS_MAX: usize = 10_000;
const PAGE: usize = 256;

/// The exemptions to list.
#[derive(Clone, Copy)]
pub(super) struct StateFilter {
    /// Only those that wait for a decision.
    pub only_waiting: bool,
    /// Also those that were revoked.
    pub with_revoked: bool,
}

pub(super) fn read_decision(decision: &str, until: Option<Timestamp>) -> Result<ExemptionRuling, Invalid> {
    match (decision, until) {
        ("grant", until) => Ok(ExemptionRuling::Grant { until }),
        ("reject", None) => Ok(ExemptionRuling::Reject),
        ("revoke", None) => Ok(ExemptionRuling::Revoke),
        ("reject" | "revoke", Some(_)) => Err(Invalid::new(
            "until",
            "An expiry date applies only when you grant an exemption. Leave it out.",
        )),
        _ => Err(Invalid::new("decision", "one of grant, reject, revoke")),
    }
}

/// How many exemptions to list, if the caller asks for `limit`.
pub(super) fn list_limit(limit: u32) -> Result<usize, Invalid> {
    match usize::try_from(limit).unwrap_or(usize::MAX) {
        0 => Ok(LIMIT_DEFAULT),
        limit if limit <= LIMIT_MAX => Ok(limit),
        _ => Err(Invalid::new(
            "limit",
            format!("One request can list at most {LIMIT_MAX} exemptions. Give a lower number."),
        )),
    }
}

/// About `limit` exemptions of the machines after `after`, and the machine to continue from if there are
/// more.
pub(super) fn list(
    rows: &dyn Rows,
    mut after: Option<MachineId>,
    filter: StateFilter,
    limit: usize,
    at: Timestamp,
) -> Result<(Vec<proto::Exemption>, Option<MachineId>), NodeError> {
    let mut listed = Vec::new();
    let mut rows_read = 0;
    loop {
        let behind = after.as_ref().map(MachineId::row_key);
        let page: Vec<Exemption> = rows.rows(&[], behind.as_deref(), PAGE)?;
        let is_last = page.len() < PAGE;
        for exemption in page {
            if listed.len() >= limit || rows_read == ROWS_MAX {
                return Ok((listed, after));
            }
            rows_read += 1;
            listed.extend(entries(&exemption, filter, at));
            after = Some(exemption.machine);
        }
        if is_last {
            return Ok((listed, None));
        }
    }
}

/// The list entries of a machine: the open request, the grant, a revoked grant, and the last rejection.
pub(super) fn entries(exemption: &Exemption, filter: StateFilter, at: Timestamp) -> Vec<proto::Exemption> {
    let Exemption { machine, request, grant, rejection, ended } = exemption;
    let of = |request: &ExemptionRequest, state: &str, until: Option<Timestamp>| proto::Exemption {
        machine: machine.to_string(),
        state: state.to_owned(),
        exemption: request.id.to_string(),
        reason: request.reason.clone(),
        asked_by: request.by.to_string(),
        asked_at_ms: request.at.0,
        until_ms: until.map(|until| until.0),
        ..Default::default()
    };
    let mut entries: Vec<_> = request.iter().map(|request| of(request, "requested", request.until)).collect();
    if filter.only_waiting {
        return entries;
    }
    let granted = |grant: &ExemptionGrant, state: &str, until: Option<Timestamp>| {
        let (decided_by, decided_at_ms) = (grant.by.to_string(), Some(grant.at.0));
        proto::Exemption { decided_by, decided_at_ms, ..of(&grant.request, state, until) }
    };
    let state = if exemption.in_force(at).is_some() { "granted" } else { "ended" };
    entries.extend(grant.iter().map(|grant| granted(grant, state, grant.until)));
    let ended = ended.iter().filter(|_| filter.with_revoked && grant.is_none());
    entries.extend(ended.map(|EndedExemption { grant, at }| {
        granted(grant, "ended", Some(grant.until.map_or(*at, |until| until.min(*at))))
    }));
    entries.extend(rejection.iter().map(|rejection| {
        let (decided_by, decided_at_ms) = (rejection.by.to_string(), Some(rejection.at.0));
        let request = of(&rejection.request, "rejected", rejection.request.until);
        proto::Exemption { decided_by, decided_at_ms, ..request }
    }));
    entries
}
