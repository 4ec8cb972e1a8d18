//! Queries for reports: the report, the time, and filters.

use std::fmt;
use std::str::FromStr;

use strongroom_values::ids::{Invalid, MachineId, Timestamp, UserName};
use strongroom_values::named;
use strongroom_values::words::{FindingKind, ReasonKind, Status};
use wildmatch::WildMatchPattern;

use super::row::Column;
use super::{computer, enterprise, findings, migration, recovery};
use crate::compliance::Verdict;
use crate::compliance::policy::DAYS_MAX;
use crate::computers::names::is_same_domain;
use crate::policy::Domains;

/// Longest pattern of machines and longest domain in a filter, in bytes.
pub const PATTERN_MAX_BYTES: usize = 128;
/// Longest name of a person in a filter of the recovery audit, in bytes: a whole identity.
pub const ACTOR_MAX_BYTES: usize = 256;
/// The domain of a user in a filter of machines that stands for any domain.
pub const ANY_DOMAIN: &str = "*";

/// A report.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum ReportKind {
    /// One machine, volume by volume.
    Computer,
    /// How many machines have each status.
    Enterprise,
    /// The status of each machine, with details.
    EnterpriseDetails,
    /// Conflicts between keys and compliance.
    Findings,
    /// Requests for keys.
    RecoveryAudit,
    /// Silent machines.
    Stale,
    /// Machines with imported keys, and whether their devices have proved them.
    Migration,
}

named!(ReportKind, "report":
    Computer = "computer",
    Enterprise = "enterprise",
    EnterpriseDetails = "enterprise-details",
    Findings = "findings",
    RecoveryAudit = "recovery-audit",
    Stale = "stale",
    Migration = "migration",
);

impl ReportKind {
    /// The columns.
    pub fn columns(self) -> &'static [Column] {
        match self {
            Self::Computer => computer::COLUMNS,
            Self::Enterprise => enterprise::OVERVIEW,
            Self::EnterpriseDetails => enterprise::DETAILS,
            Self::Findings => findings::FINDINGS,
            Self::Migration => migration::COLUMNS,
            Self::RecoveryAudit => recovery::COLUMNS,
            Self::Stale => findings::SILENT,
        }
    }

    /// Whether the report can show the past.
    pub fn has_past(self) -> bool {
        !matches!(self, Self::Migration | Self::RecoveryAudit | Self::Stale)
    }

    /// The index of a column to sort by.
    ///
    /// # Errors
    /// [`Invalid`] if there is no such column.
    pub fn column(self, name: &str) -> Result<usize, Invalid> {
        let columns = self.columns();
        columns.iter().position(|column| column.name == name).ok_or_else(|| {
            let names: Vec<&str> = columns.iter().map(|column| column.name).collect();
            Invalid::new("sort", format!("a column of this report: {}", names.join(", ")))
        })
    }
}

/// Selects machines that match every given condition.
#[derive(Debug, Clone, Default, PartialEq)]
pub struct MachineFilter {
    /// The status; empty for any.
    pub statuses: Vec<Status>,
    /// A finding; empty for any machine.
    pub findings: Vec<FindingKind>,
    /// A reason against compliance; empty for any machine.
    pub reasons: Vec<ReasonKind>,
    /// The id or name.
    pub machine: Option<MachinePattern>,
    /// The domain, by any of its names.
    pub domain: Option<String>,
    /// The names of each domain, from the policy of reveals.
    pub domains: Domains,
    /// A user who was seen on the machine. The domain may be [`ANY_DOMAIN`].
    pub user: Option<UserName>,
    /// A group that had the machine at the past time of the report. For the present, the caller selects the members itself.
    pub former_group: Option<String>,
    /// The last machine of the page before, in the order of ids.
    pub after: Option<MachineId>,
}

impl MachineFilter {
    /// Checks the lengths.
    ///
    /// # Errors
    /// [`Invalid`] with the field.
    pub fn check(&self) -> Result<(), Invalid> {
        match &self.domain {
            Some(domain) if domain.len() > PATTERN_MAX_BYTES => Err(Invalid::new(
                "domain",
                format!("The value is too long. Shorten it to at most {PATTERN_MAX_BYTES} bytes."),
            )),
            _ => Ok(()),
        }
    }

    /// Whether a machine with this verdict passes the conditions on the status and the reason.
    pub(super) fn admits_verdict(&self, verdict: &Verdict) -> bool {
        (self.statuses.is_empty() || self.statuses.contains(&verdict.status))
            && (self.reasons.is_empty() || verdict.reasons.iter().any(|own| self.reasons.contains(&own.kind)))
    }

    /// Whether it has a condition on more than the verdict and the findings.
    pub(super) fn is_on_names(&self) -> bool {
        let Self {
            statuses: _,
            findings: _,
            reasons: _,
            domains: _,
            former_group: _,
            machine,
            domain,
            user,
            after,
        } = self;
        machine.is_some() || domain.is_some() || user.is_some() || after.is_some()
    }

    /// Whether a machine passes the conditions on its id, its name and its domain. The last two may be empty.
    pub(super) fn admits_names(&self, id: &str, name: &str, domain: &str) -> bool {
        let is_in = |wanted: &String| !domain.is_empty() && is_same_domain(&self.domains, domain, wanted);
        self.after.as_ref().is_none_or(|after| id > after.as_str())
            && self
                .machine
                .as_ref()
                .is_none_or(|pattern| pattern.matches(id) || (name != id && pattern.matches(name)))
            && self.domain.as_ref().is_none_or(is_in)
    }

    /// Whether a machine with these users passes the condition on the user.
    pub(super) fn admits_users(&self, users: &[UserName]) -> bool {
        self.user.as_ref().is_none_or(|user| match user.domain() {
            ANY_DOMAIN => users.iter().any(|own| own.in_domain(ANY_DOMAIN).as_ref() == Some(user)),
            _ => self.domains.have(users, user),
        })
    }
}

/// A pattern for the id or name of machines: `*` matches any characters, `?` matches one. Case does not
/// matter.
#[derive(Debug, Clone, PartialEq)]
pub struct MachinePattern(WildMatchPattern<'*', '?'>);

impl MachinePattern {
    /// Whether `text` matches.
    pub fn matches(&self, text: &str) -> bool {
        self.0.matches(&text.to_lowercase())
    }
}

impl fmt::Display for MachinePattern {
    /// In lower case.
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.0.fmt(f)
    }
}

impl FromStr for MachinePattern {
    type Err = Invalid;
    fn from_str(text: &str) -> Result<Self, Invalid> {
        if text.is_empty() || text.len() > PATTERN_MAX_BYTES || text.chars().any(char::is_control) {
            let expected = format!(
                "a computer name or a pattern such as LAPTOP-*, of 1 to {PATTERN_MAX_BYTES} bytes. * stands \
                 for any characters, and ? for one"
            );
            return Err(Invalid::new("machine", expected));
        }
        Ok(Self(WildMatchPattern::new(&text.to_lowercase())))
    }
}

/// Selects requests for keys that match every given condition.
#[derive(Debug, Clone, Default, PartialEq)]
pub struct RecoveryFilter {
    /// The beginning, which is included.
    pub since: Option<Timestamp>,
    /// The end, which is not included.
    pub until: Option<Timestamp>,
    /// The person who asked: a whole identity, `role/name`, or the name alone, which for an end user may lack
    /// the domain. Case does not matter.
    pub actor: Option<String>,
    /// The machine.
    pub machine: Option<MachinePattern>,
    /// The user of the machine.
    pub user: Option<UserName>,
}

impl RecoveryFilter {
    /// Checks the lengths.
    ///
    /// # Errors
    /// [`Invalid`] with the field.
    pub fn check(&self) -> Result<(), Invalid> {
        match &self.actor {
            Some(actor) if actor.len() > ACTOR_MAX_BYTES => Err(Invalid::new(
                "actor",
                "The name is too long. Give the name of one account, such as jane or helpdesk/jane.",
            )),
            _ => Ok(()),
        }
    }
}

/// A query for a report on machines.
#[derive(Debug, Clone, PartialEq)]
pub struct MachineQuery {
    /// The report.
    pub kind: ReportKind,
    /// The time of the verdicts. Every node gets the same time, so that their answers agree.
    pub at: Timestamp,
    /// The report shows the state at that time, and not the newest.
    pub as_of: bool,
    /// The machines.
    pub filter: MachineFilter,
    /// Days after which a machine counts as silent in the report of silent machines; the policy has the
    /// default.
    pub stale_days: Option<u32>,
    /// The report names all users, and not only the one in the filter. If callers on the phone prove who they
    /// are by a user name, the help desk must not read it here.
    pub names_users: bool,
}

impl MachineQuery {
    /// The time of the report, unless it is about the present.
    pub fn past(&self) -> Option<Timestamp> {
        self.as_of.then_some(self.at)
    }
}

/// Checks the number of days after which a machine counts as silent.
///
/// # Errors
/// [`Invalid`] for 0, and for more than [`DAYS_MAX`].
pub fn stale_days(days: u32) -> Result<u32, Invalid> {
    if (1..=DAYS_MAX).contains(&days) {
        return Ok(days);
    }
    Err(Invalid::new("stale_days", format!("1 to {DAYS_MAX} days, not {days}")))
}
