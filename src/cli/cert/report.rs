//! The results of `strongroom cert`.

use std::fmt;
use std::net::IpAddr;
use std::path::PathBuf;

use serde::Serialize;
use strongroom_protocol::clock::{calendar, unix_now};
use strongroom_protocol::tls::CertificateFacts;
use strongroom_protocol::tls::ca::index::IndexRecord;
use strongroom_values::ids::Identity;

use crate::output::table;

const DAY_SECONDS: u64 = 24 * 3600;

/// The result of a `cert` command: JSON by serde, text by `Display`, without a line end.
#[derive(Debug, Clone, Serialize)]
#[serde(untagged)]
pub enum CertReport {
    Certificates {
        /// In the order in which they were issued, or stand in the file.
        certificates: Vec<CertificateLine>,
        #[serde(skip_serializing_if = "Option::is_none")]
        revocation_list: Option<PathBuf>,
        /// What prevents their use, or soon will.
        #[serde(skip_serializing_if = "Vec::is_empty")]
        problems: Vec<String>,
    },
    Bundle {
        bundle: PathBuf,
        /// Whether the command changed it.
        changed: bool,
        /// The CAs in it now.
        certificates: Vec<CertificateLine>,
    },
    Written {
        certificate: CertificateLine,
        /// The directory of its files.
        dir: PathBuf,
    },
}

/// A certificate for output. Times are in RFC 3339.
#[derive(Debug, Clone, Serialize)]
pub struct CertificateLine {
    /// The identity it is for; the name of a CA.
    pub identity: String,
    pub serial: String,
    pub not_before: String,
    pub not_after: String,
    /// `valid`, `expired`, `not yet valid` or `revoked`. A file does not tell whether it was revoked.
    pub state: &'static str,
    /// Whole days until `not_after`, if it is valid.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub days_left: Option<u64>,
    /// The issuer, if the certificate was read from a file.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub issuer: Option<String>,
    /// The name of its file, if a directory was read.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub file: Option<String>,
    /// The time of the revocation, RFC 3339.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub revoked_at: Option<String>,
    /// Host names and addresses.
    pub names: Vec<String>,
}

impl From<&IndexRecord> for CertificateLine {
    fn from(record: &IndexRecord) -> Self {
        let IndexRecord { identity, serial, not_before, not_after, dns, ips, revoked_at, .. } = record;
        let line = Self::new(identity.to_string(), serial, [*not_before, *not_after], dns, ips);
        match revoked_at {
            Some(at) => Self { state: "revoked", days_left: None, revoked_at: Some(calendar(*at)), ..line },
            None => line,
        }
    }
}

impl From<&CertificateFacts> for CertificateLine {
    fn from(facts: &CertificateFacts) -> Self {
        let CertificateFacts { identity, subject, serial, not_before, not_after, dns, ips, issuer, .. } =
            facts;
        let identity = identity.as_ref().map_or_else(|_| subject.clone(), Identity::to_string);
        let line = Self::new(identity, serial, [*not_before, *not_after], dns, ips);
        Self { issuer: Some(issuer.clone()), ..line }
    }
}

impl CertificateLine {
    fn new(
        identity: String,
        serial: &str,
        [not_before, not_after]: [u64; 2],
        dns: &[String],
        ips: &[IpAddr],
    ) -> Self {
        let now = unix_now();
        let state = match () {
            () if now < not_before => "not yet valid",
            () if now > not_after => "expired",
            () => "valid",
        };
        Self {
            identity,
            serial: serial.to_owned(),
            not_before: calendar(not_before),
            not_after: calendar(not_after),
            state,
            days_left: (state == "valid").then(|| (not_after - now) / DAY_SECONDS),
            issuer: None,
            file: None,
            revoked_at: None,
            names: dns.iter().cloned().chain(ips.iter().map(IpAddr::to_string)).collect(),
        }
    }

    /// The state, and on a second line how long it lasts.
    fn state_cell(&self) -> String {
        match self.days_left {
            None => self.state.to_owned(),
            Some(0) => format!("{}\nexpires today", self.state),
            Some(1) => format!("{}\nfor 1 day", self.state),
            Some(days) => format!("{}\nfor {days} days", self.state),
        }
    }
}

impl fmt::Display for CertReport {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Certificates { certificates, revocation_list, problems } => {
                match certificates.as_slice() {
                    [] => f.write_str("no certificates")?,
                    certificates => f.write_str(&text_of(certificates))?,
                }
                if let Some(path) = revocation_list {
                    write!(f, "\n\nrevocation list: {}", path.display())?;
                }
                if !problems.is_empty() {
                    writeln!(f)?;
                }
                problems.iter().try_for_each(|problem| write!(f, "\nproblem: {problem}"))
            }
            Self::Bundle { bundle, changed, certificates } => {
                let done = if *changed { "now contains" } else { "contains" };
                write!(f, "{} {done}:\n\n{}", bundle.display(), text_of(certificates))
            }
            Self::Written { certificate, dir } => {
                let CertificateLine { identity, serial, not_after, .. } = certificate;
                writeln!(f, "{identity}")?;
                writeln!(f, "  serial      {serial}")?;
                writeln!(f, "  valid until {not_after}")?;
                write!(f, "  files in    {}", dir.display())
            }
        }
    }
}

/// Two lines for each certificate, then one for each name, so that a whole serial number fits in 80 columns.
fn text_of(certificates: &[CertificateLine]) -> String {
    let header = ["IDENTITY, SERIAL, NAMES", "STATE", "VALID FROM, UNTIL"];
    let rows = certificates.iter().map(|line| {
        let CertificateLine { identity, serial, not_before, not_after, names, issuer, file, .. } = line;
        // On its own line, because an identity can be as long as the column.
        let file = file.iter().map(|file| format!("{file}\n")).collect::<String>();
        let issuer = issuer.iter().filter(|issuer| *issuer != identity).map(|issuer| {
            // The common name is short, and differs between CAs.
            format!("\n  by {}", issuer.rsplit_once("CN=").map_or(issuer.as_str(), |(_, name)| name))
        });
        let issuer: String = issuer.collect();
        let names: String = names.iter().map(|name| format!("\n  {name}")).collect();
        vec![
            format!("{file}{identity}\n  {serial}{issuer}{names}"),
            line.state_cell(),
            format!("{not_before}\n{not_after}"),
        ]
    });
    table(&header, &[], rows.collect())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_table_of_certificates_fits_in_80_columns_and_shows_whole_serial_numbers() {
        let line = CertificateLine {
            identity: "spiffe://acme/helpdesk-advanced/desk".into(),
            serial: "56646563dc6fcacbf5e10b18511e02d55f75187c".into(),
            not_before: "2026-11-22T04:56:39Z".into(),
            not_after: "2027-02-20T05:01:39Z".into(),
            state: "not yet valid",
            days_left: Some(36_500),
            issuer: Some("O=acme, CN=Strongroom CA 511e02d5".into()),
            file: Some("client.crt".into()),
            revoked_at: None,
            names: vec!["strongroom-1.acme.example".into(), "192.0.2.1".into()],
        };
        let text = text_of(&[line.clone(), line]);
        assert!(text.contains("56646563dc6fcacbf5e10b18511e02d55f75187c"), "{text}");
        assert!(text.contains("  192.0.2.1"), "{text}");
        for line in text.lines() {
            assert!(line.len() <= 80, "{}: {line}", line.len());
        }
    }
}
