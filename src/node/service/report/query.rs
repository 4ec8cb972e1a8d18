//! The parameters of a report, checked.

use strongroom_domain::computers::scope::Members;
use strongroom_domain::policy::Domains;
use strongroom_domain::reports::{MachineFilter, MachineQuery, RecoveryFilter, ReportKind, query};
use strongroom_protocol::proto::{ReportFilter, ReportRequest};
use strongroom_values::ids::{Invalid, MachineId, Timestamp};

use super::{now, wire};

/// Most values of one filter: more than there are different ones.
const WORDS_MAX: usize = 32;

/// The parameters of a report.
pub(super) struct ReportQuery {
    /// The machine of a computer report.
    pub machine: Option<MachineId>,
    /// The kind and time of any report, and the filter of one over machines.
    pub machines: MachineQuery,
    /// The filter of the recovery audit.
    pub recovery: RecoveryFilter,
    pub order: SortOrder,
    /// The caller has named no time.
    pub is_of_now: bool,
    /// The machines that the caller reaches, or those of the group in the filter.
    pub members: Members,
}

/// The order and number of rows.
#[derive(Debug, Clone, Copy)]
pub(super) struct SortOrder {
    /// The index of the column to sort by.
    pub column: Option<usize>,
    pub descending: bool,
    /// Most rows, except that the last machine is complete; 0 for all.
    pub limit: u64,
}

impl ReportQuery {
    pub fn read(
        kind: ReportKind,
        names_users: bool,
        members: Members,
        request: &ReportRequest,
    ) -> Result<Self, Invalid> {
        let ReportRequest { machine, filter, sort, descending, limit, at_ms, as_of_ms, .. } = request;
        let nothing = ReportFilter::default();
        let filter = filter.as_ref().unwrap_or(&nothing);
        check_filter_applies(kind, filter)?;
        let machine = match (kind, machine.as_str()) {
            (ReportKind::Computer, machine) => Some(MachineId::called(machine)?),
            (_, "") => None,
            _ => {
                return Err(Invalid::new(
                    "machine",
                    "Only the computer report takes a single computer. Leave this value out.",
                ));
            }
        };
        if as_of_ms.is_some() && !kind.has_past() {
            return Err(Invalid::new(
                "as_of",
                format!("The {kind} report cannot show an earlier state. Leave this option out."),
            ));
        }
        if as_of_ms.is_some() && at_ms.is_some() {
            return Err(Invalid::new(
                "at",
                "The options --at and --as-of cannot be combined. Use only one of the two.",
            ));
        }
        if at_ms.is_some() && kind == ReportKind::RecoveryAudit {
            return Err(Invalid::new(
                "at",
                format!(
                    "The {kind} report does not evaluate compliance, so this option does not apply. Leave it \
                     out."
                ),
            ));
        }
        let column = wire::optional(sort, |name| kind.column(name))?;
        if column.is_some() && !filter.after.is_empty() {
            let expected = "A report that is sorted by a column cannot be continued after a computer. Leave \
                 out either --after or --sort.";
            return Err(Invalid::new("after", expected));
        }
        if *descending && column.is_none() {
            return Err(Invalid::new(
                "descending",
                "Descending order needs a column to sort by. Add a sort column (--sort COLUMN).",
            ));
        }
        let at = as_of_ms.or(*at_ms).map_or_else(now, Timestamp);
        let stale_days = Some(filter.stale_days).filter(|days| *days > 0).map(query::stale_days);
        let of_machines =
            if kind == ReportKind::RecoveryAudit { Default::default() } else { machine_filter(filter)? };
        let machines = MachineQuery {
            kind,
            at,
            as_of: as_of_ms.is_some(),
            filter: of_machines,
            stale_days: stale_days.transpose()?,
            names_users,
        };
        let recovery = recovery_filter(filter)?;
        Ok(Self {
            machine,
            machines,
            recovery,
            members,
            is_of_now: as_of_ms.or(*at_ms).is_none(),
            order: SortOrder { column, descending: *descending, limit: *limit },
        })
    }
}

/// Refuses a filter that the report does not support: if it were ignored, the caller would take it for
/// applied.
fn check_filter_applies(kind: ReportKind, filter: &ReportFilter) -> Result<(), Invalid> {
    let ReportFilter {
        statuses,
        findings,
        reasons,
        machine,
        domain,
        user,
        after,
        stale_days,
        since_ms,
        until_ms,
        actor,
        group,
    } = filter;
    let audit = kind == ReportKind::RecoveryAudit;
    let computer = kind == ReportKind::Computer;
    let given = [
        ("statuses", !statuses.is_empty(), !audit && !computer),
        ("findings", !findings.is_empty(), !audit && !computer),
        ("reasons", !reasons.is_empty(), !audit && !computer),
        ("machine", !machine.is_empty(), !computer),
        ("domain", !domain.is_empty(), !audit && !computer),
        ("group", !group.is_empty(), !audit && !computer),
        ("user", !user.is_empty(), !computer),
        ("after", !after.is_empty(), !audit && !computer),
        ("stale_days", *stale_days > 0, kind == ReportKind::Stale),
        ("since", since_ms.is_some(), audit),
        ("until", until_ms.is_some(), audit),
        ("actor", !actor.is_empty(), audit),
    ];
    match given.iter().find(|(_, is_given, applies)| *is_given && !applies) {
        Some((field, ..)) => Err(Invalid::new(
            *field,
            format!("The {kind} report does not support this filter. Leave it out."),
        )),
        None => Ok(()),
    }
}

/// The filter of a report on machines, checked.
pub fn machine_filter(message: &ReportFilter) -> Result<MachineFilter, Invalid> {
    let filter = MachineFilter {
        statuses: filter_values("status", &message.statuses)?,
        findings: filter_values("finding", &message.findings)?,
        reasons: filter_values("reason", &message.reasons)?,
        machine: wire::optional(&message.machine, str::parse)?,
        domain: Some(message.domain.clone()).filter(|domain| !domain.is_empty()),
        domains: Domains::default(),
        former_group: None,
        user: wire::optional(&message.user, str::parse)?,
        after: wire::optional(&message.after, str::parse)?,
    };
    filter.check()?;
    Ok(filter)
}

fn filter_values<T: std::str::FromStr<Err = Invalid>>(
    field: &str,
    words: &[String],
) -> Result<Vec<T>, Invalid> {
    if words.len() > WORDS_MAX {
        return Err(Invalid::new(field, format!("The list is too long. Give at most {WORDS_MAX} values.")));
    }
    words.iter().map(|word| word.parse()).collect()
}

fn recovery_filter(message: &ReportFilter) -> Result<RecoveryFilter, Invalid> {
    let filter = RecoveryFilter {
        since: message.since_ms.map(Timestamp),
        until: message.until_ms.map(Timestamp),
        actor: Some(message.actor.clone()).filter(|actor| !actor.is_empty()),
        machine: wire::optional(&message.machine, str::parse)?,
        user: wire::optional(&message.user, str::parse)?,
    };
    filter.check()?;
    Ok(filter)
}
