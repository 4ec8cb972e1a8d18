//! `strongroom cert`: the built-in CA.

mod report;
mod show;

use std::net::IpAddr;
use std::path::{Path, PathBuf};
use std::time::Duration;

use clap::{ArgGroup, Args, Subcommand};
use report::{CertReport, CertificateLine};
use strongroom_protocol::tls::ca::{
    Authority, CA_CERTIFICATE_FILE, FileNames, IssueRequest, Issued, Selector, Validity,
};
use strongroom_protocol::tls::{CertificateFacts, TlsError, certificates_in, change_bundle};
use strongroom_values::ids::{ClusterName, Identity, Invalid, Role};

use super::{Failure, Printer};

const DAY: Duration = Duration::from_secs(24 * 3600);
/// Longest validity of a certificate, in days.
const DAYS_MAX: u64 = 36_500;

#[derive(Debug, Subcommand)]
pub enum CertCommand {
    /// Create a CA that you run yourself.
    Ca(CaArgs),
    /// Issue a certificate with your CA
    Issue(IssueArgs),
    /// Renew a certificate of your CA, with a new key.
    Renew(RenewArgs),
    /// Revoke certificates of your CA, and write a new revocation list.
    Revoke(RevokeArgs),
    /// List the certificates that your CA has issued.
    List {
        /// The directory of your CA.
        #[arg(long, value_name = "DIR")]
        dir: PathBuf,
    },
    /// Show the certificate in a file, or in the directory of a profile or node.
    Show {
        /// Certificate file (PEM), or a directory with client.crt or node.crt
        #[arg(value_name = "FILE")]
        file: PathBuf,
    },
    /// Show or change the CA certificates in a trust bundle (ca.crt).
    Trust(TrustArgs),
}

#[derive(Debug, Args)]
pub struct CaArgs {
    /// The directory for the new CA. Keep it private, and do not store it on a node.
    #[arg(long, value_name = "DIR")]
    pub dir: PathBuf,
    /// Name of the cluster
    #[arg(long, value_name = "NAME")]
    pub cluster: ClusterName,
    /// Validity in days [default: 3650]
    #[arg(long, value_name = "N", value_parser = clap::value_parser!(u64).range(1..=DAYS_MAX))]
    pub days: Option<u64>,
}

#[derive(Debug, Args)]
pub struct IssueArgs {
    /// The directory of your CA.
    #[arg(long, value_name = "DIR")]
    pub dir: PathBuf,
    /// agent, auditor, helpdesk, helpdesk-advanced, importer, node, officer, operator or self-service
    #[arg(long)]
    pub role: Role,
    /// The computer's name for an agent, the node ID for a node, and otherwise the name of a person or
    /// service.
    #[arg(long)]
    pub name: String,
    /// Additional host name; may be repeated
    #[arg(long, value_name = "HOST")]
    pub dns: Vec<String>,
    /// Additional IP address; may be repeated
    #[arg(long, value_name = "ADDRESS")]
    pub ip: Vec<IpAddr>,
    /// Validity in days [default: 365 for nodes, otherwise 90]
    #[arg(long, value_name = "N", value_parser = clap::value_parser!(u64).range(1..=DAYS_MAX))]
    pub days: Option<u64>,
    /// Directory for ca.crt, client.crt and client.key (node.crt and node.key for nodes)
    #[arg(long, value_name = "DIR")]
    pub out: PathBuf,
}

#[derive(Debug, Args)]
#[command(group = ArgGroup::new("which").required(true).args(["file", "identity"]))]
pub struct RenewArgs {
    /// The directory of your CA.
    #[arg(long, value_name = "DIR")]
    pub dir: PathBuf,
    /// The certificate file to renew, or the directory of a profile or node. The certificate may come from
    /// another CA, if the trust bundle in the same directory contains your CA.
    #[arg(value_name = "FILE")]
    pub file: Option<PathBuf>,
    /// Renew the certificate of this SPIFFE ID, instead of a file.
    #[arg(long, value_name = "spiffe://CLUSTER/ROLE/NAME", requires = "out")]
    pub identity: Option<Identity>,
    /// Validity in days [default: 365 for nodes, otherwise 90]
    #[arg(long, value_name = "N", value_parser = clap::value_parser!(u64).range(1..=DAYS_MAX))]
    pub days: Option<u64>,
    /// The directory in which to replace the files. The default is the directory of FILE.
    #[arg(long, value_name = "DIR")]
    pub out: Option<PathBuf>,
}

#[derive(Debug, Args)]
#[command(group = ArgGroup::new("which").required(true).args(["serial", "identity", "file"]))]
pub struct RevokeArgs {
    /// The directory of your CA.
    #[arg(long, value_name = "DIR")]
    pub dir: PathBuf,
    /// Serial number of one certificate
    #[arg(long, value_name = "HEX")]
    pub serial: Option<String>,
    /// Revoke all certificates of this SPIFFE ID.
    #[arg(long, value_name = "spiffe://CLUSTER/ROLE/NAME")]
    pub identity: Option<Identity>,
    /// File of the certificate to revoke, or the directory of a profile or node
    #[arg(long, value_name = "FILE")]
    pub file: Option<PathBuf>,
}

#[derive(Debug, Args)]
pub struct TrustArgs {
    /// The trust bundle, which is the file ca.crt of a node or profile.
    #[arg(long, value_name = "FILE")]
    pub bundle: PathBuf,
    /// File with a CA to add; may be repeated
    #[arg(long, value_name = "FILE")]
    pub add: Vec<PathBuf>,
    /// File with a CA to remove; may be repeated
    #[arg(long, value_name = "FILE")]
    pub remove: Vec<PathBuf>,
}

pub(super) fn run(command: CertCommand, printer: Printer) -> Result<(), Failure> {
    let flags = command.paths();
    let creates_ca = matches!(command, CertCommand::Ca(_));
    let report = execute(command).map_err(|error| {
        let named = path_in(&error).and_then(|path| flags.iter().find(|(_, given)| path.starts_with(given)));
        let flag = named.map(|(flag, _)| *flag);
        let is_about_flag =
            matches!(&error, TlsError::Invalid(invalid) if matches!(invalid.field.as_str(), "add" | "remove"));
        let has_ca = creates_ca && matches!(error, TlsError::Exists { .. });
        let mut failure = Failure::from(error);
        if has_ca {
            failure = failure.with_hint(
                "this directory already has a CA, which `strongroom cert issue` can use. Do not delete its \
                 key while its certificates are in use",
            );
        }
        match flag {
            None if is_about_flag => Failure { message: format!("--{}", failure.message), ..failure },
            Some(flag) => Failure { message: format!("{flag}: {}", failure.message), ..failure },
            None => failure,
        }
    })?;
    printer.record(&report, || report.to_string())
}

impl CertCommand {
    /// The paths on the command line, each with the name of its flag. Special flags come first.
    fn paths(&self) -> Vec<(&'static str, PathBuf)> {
        let (file, out, dir) = match self {
            Self::Trust(args) => {
                let named = |flag, paths: &[PathBuf]| {
                    paths.iter().map(|path| (flag, path.clone())).collect::<Vec<_>>()
                };
                return [
                    named("--add", &args.add),
                    named("--remove", &args.remove),
                    vec![("--bundle", args.bundle.clone())],
                ]
                .concat();
            }
            Self::Ca(args) => (None, None, Some(&args.dir)),
            Self::Issue(args) => (None, Some(&args.out), Some(&args.dir)),
            Self::Renew(args) => (args.file.as_ref(), args.out.as_ref(), Some(&args.dir)),
            Self::Revoke(args) => (args.file.as_ref(), None, Some(&args.dir)),
            Self::List { dir } => (None, None, Some(dir)),
            Self::Show { file } => (Some(file), None, None),
        };
        let named = [("file", file), ("--out", out), ("--dir", dir)];
        named.into_iter().filter_map(|(flag, path)| Some((flag, path?.clone()))).collect()
    }
}

/// The file that an error is about.
fn path_in(error: &TlsError) -> Option<&Path> {
    match error {
        TlsError::Exists { path }
        | TlsError::File { path, .. }
        | TlsError::Index { path, .. }
        | TlsError::KeyExposed { path, .. }
        | TlsError::NotTrusted { path, .. }
        | TlsError::Own { path, .. }
        | TlsError::StillNeeded { path }
        | TlsError::Unusable { path, .. } => Some(path),
        _ => None,
    }
}

/// Runs the command; prints nothing.
pub fn execute(command: CertCommand) -> Result<CertReport, TlsError> {
    match command {
        CertCommand::Ca(args) => create(args),
        CertCommand::Issue(args) => issue(args),
        CertCommand::Renew(args) => renew(args),
        CertCommand::Revoke(args) => revoke(args),
        CertCommand::List { dir } => {
            let certificates = Authority::open(&dir)?.list()?.iter().map(CertificateLine::from).collect();
            Ok(CertReport::Certificates { certificates, revocation_list: None, problems: Vec::new() })
        }
        CertCommand::Show { file } => show::show(&file),
        CertCommand::Trust(args) => trust(args),
    }
}

fn create(args: CaArgs) -> Result<CertReport, TlsError> {
    let authority = Authority::create(&args.dir, args.cluster, args.days.map(validity))?;
    Ok(CertReport::Written { certificate: authority.facts().into(), dir: args.dir })
}

fn issue(args: IssueArgs) -> Result<CertReport, TlsError> {
    let authority = Authority::open(&args.dir)?;
    let names = FileNames::for_role(args.role);
    // Checked first: otherwise there could be a certificate without a key.
    authority.refuse_to_overwrite(&args.out, names)?;
    authority.check_trusted_in(&args.out)?;
    let issued = authority.issue(IssueRequest {
        role: args.role,
        name: args.name,
        dns: args.dns,
        ips: args.ip,
        validity: args.days.map(validity),
    })?;
    authority.write_new(&args.out, &issued, names)?;
    Ok(written(&issued, args.out))
}

fn renew(args: RenewArgs) -> Result<CertReport, TlsError> {
    let authority = Authority::open(&args.dir)?;
    let args = RenewArgs { file: args.file.map(certificate_at).transpose()?, ..args };
    let which = selector(None, args.identity, args.file.as_deref())?;
    let identity = match authority.find(&which) {
        Ok(record) => record.identity,
        Err(error @ TlsError::NotIssued(_)) => match &args.file {
            Some(file) => return renew_from_another_ca(&authority, file, args.out, args.days),
            None => return Err(error),
        },
        Err(error) => return Err(error),
    };
    let names = FileNames::for_role(identity.role);
    let out = match (args.out, args.file) {
        (Some(out), _) => out,
        (None, Some(file)) => directory_to_renew_in(&file, names)?,
        (None, None) => return Err(nothing_named().into()),
    };
    authority.check_trusted_in(&out)?;
    let issued = authority.renew(&which, args.days.map(validity))?;
    authority.replace(&out, &issued, names)?;
    Ok(written(&issued, out))
}

/// Renews a certificate that another CA of the cluster issued, with the same names: a step in a change of CA.
/// The bundle beside it must already have this CA, which shows that the change is intended.
fn renew_from_another_ca(
    authority: &Authority,
    file: &Path,
    out: Option<PathBuf>,
    days: Option<u64>,
) -> Result<CertReport, TlsError> {
    let facts = own_certificate(file)?;
    let identity = facts.identity?;
    if identity.cluster != *authority.cluster() {
        let expected = format!(
            "The certificate belongs to {identity}, but this CA is for cluster {}. Use --dir with the CA of \
             that certificate's cluster.",
            authority.cluster()
        );
        return Err(Invalid::new("file", expected).into());
    }
    let names = FileNames::for_role(identity.role);
    let out = out.map_or_else(|| directory_to_renew_in(file, names), Ok)?;
    if !out.join(CA_CERTIFICATE_FILE).exists() {
        return Err(TlsError::NotIssued(format!("with serial number {}", facts.serial)));
    }
    authority.check_trusted_in(&out)?;
    let issued = authority.issue(IssueRequest {
        role: identity.role,
        name: identity.name,
        dns: facts.dns,
        ips: facts.ips,
        validity: days.map(validity),
    })?;
    authority.replace(&out, &issued, names)?;
    Ok(written(&issued, out))
}

/// The directory for the renewed files: that of `file`, if it has the expected name.
fn directory_to_renew_in(file: &Path, names: FileNames) -> Result<PathBuf, Invalid> {
    match (file.parent(), file.file_name()) {
        (Some(dir), Some(name)) if name == names.certificate => Ok(dir.to_owned()),
        _ => Err(Invalid::new(
            "out",
            format!(
                "The certificate file has a non-standard name, so it cannot be renewed in place. Use --out \
                 to name a directory for the new {} and {}.",
                names.certificate, names.key
            ),
        )),
    }
}

fn revoke(args: RevokeArgs) -> Result<CertReport, TlsError> {
    let authority = Authority::open(&args.dir)?;
    let file = args.file.map(certificate_at).transpose()?;
    let revoked = authority.revoke(&selector(args.serial, args.identity, file.as_deref())?)?;
    Ok(CertReport::Certificates {
        certificates: revoked.iter().map(CertificateLine::from).collect(),
        revocation_list: Some(authority.revocation_list_path()),
        problems: Vec::new(),
    })
}

fn trust(args: TrustArgs) -> Result<CertReport, TlsError> {
    let change = change_bundle(&args.bundle, &args.add, &args.remove)?;
    let certificates = change.authorities.iter().map(CertificateLine::from).collect();
    Ok(CertReport::Bundle { bundle: args.bundle, changed: change.changed, certificates })
}

fn validity(days: u64) -> Validity {
    Validity::For(DAY.saturating_mul(u32::try_from(days).unwrap_or(u32::MAX)))
}

fn written(issued: &Issued, dir: PathBuf) -> CertReport {
    CertReport::Written { certificate: (&issued.record).into(), dir }
}

fn selector(
    serial: Option<String>,
    identity: Option<Identity>,
    file: Option<&Path>,
) -> Result<Selector, TlsError> {
    match (serial, identity, file) {
        (Some(serial), _, _) => Ok(Selector::Serial(serial)),
        (_, Some(identity), _) => Ok(Selector::Identity(identity)),
        (_, _, Some(file)) => Ok(Selector::Serial(own_certificate(file)?.serial)),
        (None, None, None) => Err(nothing_named().into()),
    }
}

/// The certificate file at `path`, or in it if it is the directory of a profile or node.
fn certificate_at(path: PathBuf) -> Result<PathBuf, Invalid> {
    if !path.is_dir() {
        return Ok(path);
    }
    let names = [FileNames::CLIENT, FileNames::NODE].map(|names| names.certificate);
    let mut found = names.iter().map(|name| path.join(name)).filter(|file| file.exists());
    match (found.next(), found.next()) {
        (Some(file), None) => Ok(file),
        _ => Err(Invalid::new(
            "file",
            format!(
                "The directory must contain exactly one of {} and {}. Name the certificate file itself \
                 instead.",
                names[0], names[1]
            ),
        )),
    }
}

/// The first certificate of a file.
fn own_certificate(file: &Path) -> Result<CertificateFacts, TlsError> {
    certificates_in(file)?.into_iter().next().ok_or_else(|| nothing_named().into())
}

fn nothing_named() -> Invalid {
    Invalid::new(
        "certificate",
        "No certificate was selected. Give a certificate file, --identity or --serial.",
    )
}

#[cfg(test)]
mod tests;
