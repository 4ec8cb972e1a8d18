//! Exemptions from the compliance policy. The help desk requests one for a machine, with a reason. An officer
//! grants it, for good or until a date, or rejects it. The audit trail has the history; the row of a machine
//! has the current exemption.

use serde::{Deserialize, Serialize};
use strongroom_values::ids::{Identity, MachineId, RequestId, Timestamp};

use crate::state::rows::row;

/// The exemption of one machine.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Exemption {
    /// The machine.
    pub machine: MachineId,
    /// The request that waits for a decision. A later request replaces it.
    pub request: Option<ExemptionRequest>,
    /// The last grant. Neither a request nor its rejection ends it.
    pub grant: Option<ExemptionGrant>,
    /// The last rejection, until the next request or grant.
    pub rejection: Option<ExemptionRejection>,
    /// The grant before, which was revoked or replaced. Reports on the past need it.
    pub ended: Option<EndedExemption>,
}

/// A grant that was ended.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct EndedExemption {
    /// The grant.
    pub grant: ExemptionGrant,
    /// When it was ended. It may have expired before.
    pub at: Timestamp,
}

/// A request for an exemption.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct ExemptionRequest {
    /// The id, by which it is decided.
    pub id: RequestId,
    /// The person who asked.
    pub by: Identity,
    /// The time.
    pub at: Timestamp,
    /// The reason.
    pub reason: String,
    /// The requested end; absent for good.
    pub until: Option<Timestamp>,
}

/// An exemption that was granted.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct ExemptionGrant {
    /// The request.
    pub request: ExemptionRequest,
    /// The officer.
    pub by: Identity,
    /// The time.
    pub at: Timestamp,
    /// The end; absent for good.
    pub until: Option<Timestamp>,
}

/// An exemption that was rejected.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct ExemptionRejection {
    /// The request.
    pub request: ExemptionRequest,
    /// The officer.
    pub by: Identity,
    /// The time.
    pub at: Timestamp,
}

/// An officer's decision about an exemption.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum ExemptionRuling {
    /// Grants the request.
    Grant {
        /// The end; absent for good. It may differ from the requested end.
        until: Option<Timestamp>,
    },
    /// Rejects the request.
    Reject,
    /// Ends the grant now.
    Revoke,
}

impl ExemptionRuling {
    /// The name in the audit trail.
    pub fn as_str(self) -> &'static str {
        match self {
            Self::Grant { .. } => "grant",
            Self::Reject => "reject",
            Self::Revoke => "revoke",
        }
    }

    /// The end of what is granted; absent for good, and if nothing is.
    pub fn until(self) -> Option<Timestamp> {
        match self {
            Self::Grant { until } => until,
            Self::Reject | Self::Revoke => None,
        }
    }
}

impl Exemption {
    /// The row of a machine without any request.
    pub fn none(machine: MachineId) -> Self {
        Self { machine, request: None, grant: None, rejection: None, ended: None }
    }

    /// The grant in force at `at`, which may be in the past.
    pub fn in_force(&self, at: Timestamp) -> Option<&ExemptionGrant> {
        let ended = self.ended.as_ref().filter(|ended| at < ended.at).map(|ended| &ended.grant);
        let mut grants = self.grant.iter().chain(ended);
        grants.find(|grant| grant.at <= at && grant.until.is_none_or(|until| at < until))
    }

    /// Ends the grant at `at`.
    #[must_use]
    pub fn without_grant(mut self, at: Timestamp) -> Self {
        self.ended = self.grant.take().map(|grant| EndedExemption { grant, at }).or(self.ended);
        self
    }
}

row!(Exemption, Exemption, |exemption| exemption.machine.row_key(), of machine);
