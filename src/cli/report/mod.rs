//! `strongroom report`: prints a report while a node sends it.
//!
//! With CSV, standard output has only the columns and rows; the header goes to standard error. With JSON,
//! each line is a document: the header, then the rows, then the totals. A report without totals was cut off,
//! so the command fails.

pub(super) mod computer;
pub(super) mod render;
mod terminal;

use clap::{Args, Subcommand, ValueEnum};
use strongroom_domain::reports::{MachinePattern, ReportKind};
use strongroom_protocol::proto;
use strongroom_values::ids::{MachineId, Timestamp};
use strongroom_values::words::{FindingKind, Status};

use self::render::Render;
use super::args::{ReadArgs, time};
use super::user::UserArgument;
use super::{Failure, Global, OutputFormat, Printer};

#[derive(Debug, Subcommand)]
pub(super) enum ReportCommand {
    /// Report on one computer and its drives.
    Computer {
        /// The computer.
        #[arg(value_name = "MACHINE", value_parser = MachineId::called)]
        machine: MachineId,
        #[command(flatten)]
        past: Past,
        #[command(flatten)]
        common: Common,
    },
    /// Report how many computers are compliant, or list the status of each computer.
    Enterprise {
        /// Show one row for each computer instead of the totals.
        #[arg(long)]
        details: bool,
        #[command(flatten)]
        machines: Machines,
        #[command(flatten)]
        past: Past,
        #[command(flatten)]
        common: Common,
    },
    /// List problems with keys, such as encrypted drives without an escrowed key, keys without a drive, and
    /// pending rotations.
    Findings {
        #[command(flatten)]
        machines: Machines,
        #[command(flatten)]
        past: Past,
        #[command(flatten)]
        common: Common,
    },
    /// List the computers with imported keys, and whether their agents have verified those keys.
    ///
    /// You can switch off the old system once no computer is waiting.
    Migration {
        #[command(flatten)]
        machines: Machines,
        #[command(flatten)]
        common: Common,
    },
    /// List the requests to reveal a key, with their outcomes.
    RecoveryAudit {
        /// Only requests from this time on, such as 2030-01-31 (UTC) or 2030-01-31T12:00:00Z.
        #[arg(long, value_name = "TIME", value_parser = time)]
        since: Option<Timestamp>,
        /// Only requests before this time.
        #[arg(long, value_name = "TIME", value_parser = time)]
        until: Option<Timestamp>,
        /// Only requests by this person. Give a name, ROLE/NAME or a full SPIFFE ID.
        #[arg(long, value_name = "WHO")]
        actor: Option<String>,
        /// Only computers whose ID matches this pattern. `*` matches any characters, and `?` matches one.
        #[arg(long, value_name = "PATTERN", value_parser = pattern)]
        machine: Option<String>,
        /// Only requests for this end user. You can leave out the domain if only one current user has the
        /// name.
        #[arg(long, value_name = "USER")]
        user: Option<UserArgument>,
        #[command(flatten)]
        common: Common,
    },
    /// List the computers that have not checked in recently.
    Stale {
        /// The number of days without a report. The default comes from the compliance policy.
        #[arg(long, value_name = "DAYS", value_parser = clap::value_parser!(u32).range(1..=3_650))]
        days: Option<u32>,
        #[command(flatten)]
        machines: Machines,
        #[command(flatten)]
        common: Common,
    },
}

/// The computers of a report.
#[derive(Debug, Args)]
pub(super) struct Machines {
    /// Only computers with this status. May be repeated.
    #[arg(long, value_name = "STATUS", value_delimiter = ',')]
    status: Vec<Status>,
    /// Only computers with this finding. May be repeated.
    #[arg(long, value_name = "FINDING", value_delimiter = ',')]
    finding: Vec<FindingKind>,
    /// Only computers whose ID or name matches this pattern. `*` matches any characters, and `?` matches one.
    #[arg(long, value_name = "PATTERN", value_parser = pattern)]
    machine: Option<String>,
    /// Only computers in this domain.
    #[arg(long, value_name = "DOMAIN")]
    domain: Option<String>,
    /// Only computers in this policy group.
    #[arg(long, value_name = "GROUP")]
    group: Option<String>,
    /// Only computers that report this user. A name without a domain matches in every domain.
    #[arg(long, value_name = "USER")]
    pub(super) user: Option<UserArgument>,
    /// Continue an earlier report after this computer. Computers are sorted by ID.
    #[arg(long, value_name = "MACHINE", conflicts_with = "sort")]
    after: Option<MachineId>,
}

#[derive(Debug, Args)]
pub(super) struct Past {
    /// Show each computer as it was at this time, such as 2030-01-31 (UTC) or 2030-01-31T12:00:00Z.
    #[arg(long, value_name = "TIME", value_parser = time, conflicts_with = "at")]
    as_of: Option<Timestamp>,
}

/// Flags of every report.
#[derive(Debug, Args)]
pub(super) struct Common {
    /// The output format. The default is a table, or JSON with --output json.
    #[arg(long, value_enum, value_name = "FORMAT")]
    format: Option<ReportFormat>,
    /// Sort by this column, using its name in the CSV output. By default, computers are sorted by ID.
    #[arg(long, value_name = "COLUMN")]
    sort: Option<String>,
    /// Sort in descending order.
    #[arg(long, requires = "sort")]
    descending: bool,
    /// Stop after this many rows. The rows of one computer are kept together, so there may be a few more.
    #[arg(long, value_name = "N", value_parser = clap::value_parser!(u64).range(1..))]
    limit: Option<u64>,
    /// Evaluate the current data as if it were this time. Two nodes at the same log index then produce
    /// identical reports.
    #[arg(long, value_name = "TIME", value_parser = time)]
    at: Option<Timestamp>,
    #[command(flatten)]
    read: ReadArgs,
}

/// The output format of a report.
#[derive(Debug, Clone, Copy, PartialEq, Eq, ValueEnum)]
pub(super) enum ReportFormat {
    /// The most important columns, in a table that is 80 characters wide.
    Table,
    /// All columns as CSV. The report's title and details go to standard error.
    Csv,
    /// All columns as JSON Lines: first the header, then the rows, then the totals.
    Json,
}

fn pattern(text: &str) -> Result<String, strongroom_values::ids::Invalid> {
    text.parse::<MachinePattern>().map(|_| text.to_owned())
}

impl ReportCommand {
    pub(super) async fn run(self, global: &Global, printer: Printer) -> Result<(), Failure> {
        let user = self.user().cloned();
        let (kind, common, mut request) = self.request();
        if let Some(sort) = &common.sort {
            kind.column(sort)?;
        }
        let format = common.format.unwrap_or(match printer.format() {
            OutputFormat::Table => ReportFormat::Table,
            OutputFormat::Json => ReportFormat::Json,
        });
        let client = global.client()?;
        // The filter of the recovery audit has no wildcard for the domain.
        let user = match kind {
            ReportKind::RecoveryAudit => {
                UserArgument::resolve(user, &client, printer).await?.map(String::from)
            }
            _ => user.as_ref().map(UserArgument::as_filter),
        };
        if let Some(user) = user {
            request.filter.get_or_insert_default().user = user;
        }
        let mut report =
            client.report(&proto::ReportRequest { csv: format == ReportFormat::Csv, ..request }).await?;
        let mut render = Render::begin(kind, format, report.header(), printer)?;
        while let Some(batch) = report.next_batch().await? {
            // The reader has seen enough.
            if !render.batch(&batch)? {
                return Ok(());
            }
        }
        render.finish(&report.totals().cloned().unwrap_or_default())
    }

    fn user(&self) -> Option<&UserArgument> {
        match self {
            Self::Computer { .. } => None,
            Self::RecoveryAudit { user, .. } => user.as_ref(),
            Self::Enterprise { machines, .. }
            | Self::Findings { machines, .. }
            | Self::Migration { machines, .. }
            | Self::Stale { machines, .. } => machines.user.as_ref(),
        }
    }

    /// The request without its user, whose domain may have to be looked up.
    fn request(self) -> (ReportKind, Common, proto::ReportRequest) {
        let nothing = proto::ReportFilter::default;
        let (kind, machine, filter, past, common) = match self {
            Self::Computer { machine, past, common } => {
                (ReportKind::Computer, machine.to_string(), nothing(), Some(past), common)
            }
            Self::Enterprise { details, machines, past, common } => {
                let kind = if details { ReportKind::EnterpriseDetails } else { ReportKind::Enterprise };
                (kind, String::new(), machines.filter(), Some(past), common)
            }
            Self::Findings { machines, past, common } => {
                (ReportKind::Findings, String::new(), machines.filter(), Some(past), common)
            }
            Self::Migration { machines, common } => {
                (ReportKind::Migration, String::new(), machines.filter(), None, common)
            }
            Self::Stale { days, machines, common } => {
                let filter = proto::ReportFilter { stale_days: days.unwrap_or(0), ..machines.filter() };
                (ReportKind::Stale, String::new(), filter, None, common)
            }
            Self::RecoveryAudit { since, until, actor, machine, user: _, common } => {
                let filter = proto::ReportFilter {
                    machine: machine.unwrap_or_default(),
                    since_ms: since.map(|at| at.0),
                    until_ms: until.map(|at| at.0),
                    actor: actor.unwrap_or_default(),
                    ..nothing()
                };
                (ReportKind::RecoveryAudit, String::new(), filter, None, common)
            }
        };
        let request = proto::ReportRequest {
            report: kind.to_string(),
            machine,
            filter: Some(filter),
            sort: common.sort.clone().unwrap_or_default(),
            descending: common.descending,
            limit: common.limit.unwrap_or(0),
            at_ms: common.at.map(|at| at.0),
            as_of_ms: past.and_then(|past| past.as_of).map(|at| at.0),
            consistency: common.read.consistency(),
            min_index: common.read.min_index,
            csv: false,
        };
        (kind, common, request)
    }
}

impl Machines {
    /// The filter without its user, whose domain may have to be looked up.
    pub(super) fn filter(self) -> proto::ReportFilter {
        let Self { status, finding, machine, domain, group, user: _, after } = self;
        proto::ReportFilter {
            statuses: status.iter().map(ToString::to_string).collect(),
            findings: finding.iter().map(ToString::to_string).collect(),
            machine: machine.unwrap_or_default(),
            domain: domain.unwrap_or_default(),
            group: group.unwrap_or_default(),
            after: after.map(String::from).unwrap_or_default(),
            ..Default::default()
        }
    }
}
