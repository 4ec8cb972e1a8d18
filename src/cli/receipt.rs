//! `strongroom receipt`: verifies receipts, without any node. Other commands print and write receipts from
//! here.

use std::fs;
use std::io::{self, Read};
use std::path::{Path, PathBuf};

use clap::Subcommand;
use serde::Serialize;
use serde_json::{Value, json};
use strongroom_protocol::signed::StatementError;
use strongroom_protocol::signed::receipt::Receipt;
use strongroom_protocol::signed::receipt::disclosure::DisclosureReceipt;
use strongroom_protocol::tls::{CertificateFault, TlsError};
use strongroom_util::error::chain;
use strongroom_values::json::fault;

use super::output::{facts, shown_path, who};
use super::whole_file::{IfExists, WholeFile};
use super::{Exit, Failure, Global, Printer};

/// Most bytes of a receipt file: ten times a receipt with a long certificate chain.
const RECEIPT_MAX_BYTES: u64 = 256 * 1024;

#[derive(Debug, Subcommand)]
pub(super) enum ReceiptCommand {
    /// Verify the signature of a receipt. This needs only the CA certificate, and does not contact a node.
    Verify {
        /// The receipt, as JSON.
        #[arg(value_name = "FILE")]
        file: PathBuf,
        /// The CA certificate, as a PEM file. The default is ca.crt in your profile.
        #[arg(long, value_name = "FILE")]
        ca: Option<PathBuf>,
    },
}

impl ReceiptCommand {
    pub(super) fn run(self, global: &Global, printer: Printer) -> Result<(), Failure> {
        let Self::Verify { file, ca } = self;
        let trust = global.trust(ca)?;
        match read(&file)? {
            AnyReceipt::Escrow(receipt) => {
                receipt.verify(&trust)?;
                let document = json!({ "verified": true, "receipt": receipt });
                printer.result(&document, || format!("the receipt is valid\n\n{}", text(&receipt)))
            }
            AnyReceipt::Disclosure(receipt) => {
                receipt.verify(&trust)?;
                let degraded = receipt.audit_sequence.is_none();
                let document = json!({ "verified": true, "degraded": degraded, "receipt": receipt });
                printer.result(&document, || format!("the receipt is valid\n\n{}", disclosure_text(&receipt)))
            }
        }
    }
}

const GET_ANOTHER_COPY: &str =
    "the file was altered or is damaged. Do not rely on it; get an unmodified copy";

const DISTRUST: &str = "do not accept this receipt as proof. Ask an auditor to look for the key in the audit \
    trail, and report the signer to a security officer";

impl From<StatementError> for Failure {
    fn from(error: StatementError) -> Self {
        match &error {
            StatementError::Unverified(TlsError::Signature(_)) => Self::new(
                Exit::Failed,
                "the receipt is not valid, because its content does not match the node's signature",
            )
            .with_hint(GET_ANOTHER_COPY),
            StatementError::Unverified(TlsError::Peer(CertificateFault::UnknownAuthority)) => {
                Self::new(Exit::Failed, format!("the receipt cannot be verified: {}", chain(&error)))
                    .with_hint(
                        "if the cluster's CA has changed since the receipt was issued, pass the old CA \
                         certificate with --ca FILE. Keep old CA certificates for as long as you keep their \
                         receipts",
                    )
            }
            StatementError::OtherSigner { signer, .. } => Self::failed(format!(
                "the receipt may be forged: it was signed by {}, not by the node that it names",
                who(&signer.to_string())
            ))
            .with_hint(DISTRUST),
            StatementError::SignerNotANode { signer, cluster } => Self::failed(format!(
                "the receipt may be forged: it was signed by {}, which is not a node of cluster {cluster}",
                who(&signer.to_string())
            ))
            .with_hint(DISTRUST),
            StatementError::MalformedProof | StatementError::TooManyCertificates { .. } => {
                Self::new(Exit::Failed, format!("the receipt cannot be verified: {error}"))
                    .with_hint(GET_ANOTHER_COPY)
            }
            _ => Self::new(Exit::Failed, format!("the receipt cannot be verified: {}", chain(&error)))
                .with_hint(
                    "check that --ca, or your profile, has the CA certificate of the cluster that issued \
                     the receipt",
                ),
        }
    }
}

/// A receipt of an escrow or of a reveal.
enum AnyReceipt {
    Escrow(Box<Receipt>),
    Disclosure(Box<DisclosureReceipt>),
}

impl AnyReceipt {
    /// Parses a receipt. Only receipts of reveals have a field that names their type.
    fn from_json(json: &[u8]) -> Result<Self, serde_json::Error> {
        let document: Value = serde_json::from_slice(json)?;
        if document.get("receipt").is_some() {
            return serde_json::from_slice(json).map(|receipt| Self::Disclosure(Box::new(receipt)));
        }
        serde_json::from_slice(json).map(|receipt| Self::Escrow(Box::new(receipt)))
    }
}

fn read(path: &Path) -> Result<AnyReceipt, Failure> {
    let invalid = |what: String| {
        Failure::new(Exit::Invalid, format!("cannot read the receipt {}: {what}", shown_path(path)))
    };
    let unreadable = |error: io::Error| invalid(format!("{error}. Check the path and its permissions"));
    let mut json = Vec::new();
    let file = fs::File::open(path).map_err(unreadable)?;
    file.take(RECEIPT_MAX_BYTES + 1).read_to_end(&mut json).map_err(unreadable)?;
    if json.len() as u64 > RECEIPT_MAX_BYTES {
        return Err(invalid(format!(
            "the file is larger than {} KiB, so it is not a receipt. Use a file that --receipt-out has \
             written",
            RECEIPT_MAX_BYTES / 1_024
        )));
    }
    AnyReceipt::from_json(&json).map_err(|error| {
        invalid(format!(
            "the file is not a receipt ({}). Use a file that --receipt-out has written",
            fault(&error)
        ))
    })
}

/// Prepares a receipt file at `path` before there is a receipt.
pub(super) fn prepare(path: &Path) -> Result<WholeFile, Failure> {
    WholeFile::prepare("--receipt-out", path, IfExists::Replace)
}

/// Writes a receipt as JSON.
pub(super) fn write(file: WholeFile, receipt: &impl Serialize) -> io::Result<()> {
    let mut json = serde_json::to_vec_pretty(receipt)?;
    json.push(b'\n');
    file.write(&json)
}

/// The receipt of an escrow, for people.
pub(super) fn text(receipt: &Receipt) -> String {
    let state = if receipt.already_escrowed { "already escrowed" } else { "escrowed" };
    facts(&[
        ("key", receipt.key_id.to_string()),
        ("machine", receipt.machine.to_string()),
        ("volume", receipt.volume.to_string()),
        ("state", state.to_owned()),
        ("at", receipt.at.to_string()),
        ("entry", format!("{} of term {}", receipt.index, receipt.term)),
        ("fingerprint", receipt.fingerprint.to_string()),
        ("cluster", receipt.cluster.to_string()),
        ("signed by", receipt.node.to_string()),
    ])
}

/// The receipt of a reveal, for people.
fn disclosure_text(receipt: &DisclosureReceipt) -> String {
    let entry = format!("{} of term {}", receipt.index, receipt.term);
    let mut noted = match (receipt.audit_sequence, &receipt.journal) {
        (Some(sequence), _) => vec![("audit", format!("record {sequence}")), ("entry", entry)],
        (None, place) => vec![
            ("audit", "no record yet when signed: revealed without a quorum".to_owned()),
            ("journal entry", place.as_ref().map(ToString::to_string).unwrap_or_default()),
            ("last known entry", entry),
        ],
    };
    let user = receipt.user.as_ref().map_or_else(|| "none named".to_owned(), ToString::to_string);
    let mut all = vec![
        ("revealed", receipt.key_id.to_string()),
        ("machine", receipt.machine.to_string()),
        ("volume", receipt.volume.to_string()),
        ("to", receipt.to.to_string()),
        ("user", user),
        ("reason", receipt.reason.clone()),
        ("at", receipt.at.to_string()),
        ("state", receipt.state.to_string()),
    ];
    all.append(&mut noted);
    all.extend([
        ("fingerprint", receipt.fingerprint.to_string()),
        ("cluster", receipt.cluster.to_string()),
        ("signed by", receipt.node.to_string()),
    ]);
    facts(&all)
}
