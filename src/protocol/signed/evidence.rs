//! The evidence for an auditor: a report, and a node's signature of its bytes.
//!
//! The file is one JSON document in a fixed frame. So the bytes of the report can be cut out and hashed without knowing
//! its fields, and a later release can add some.
//!
//! ```text
//! {"type":"evidence",
//! "report":{…},
//! "signed":{…}}
//! ```

use aws_lc_rs::digest::{SHA256, digest};
use data_encoding::HEXLOWER;
use serde::{Deserialize, Serialize};
use strongroom_values::ids::{ClusterId, ClusterName, Identity, Invalid, Timestamp};

use super::json::{hash, text};
use super::statement::{Signed, SignedBytes, Statement};
use crate::tls::{SigningTime, Tls, TlsError};

/// Most bytes of a file: more than all its lists can have.
pub const EVIDENCE_MAX_BYTES: usize = 16 * 1024 * 1024;

const BEFORE_REPORT: &str = "{\"type\":\"evidence\",\n\"report\":";
const BEFORE_SIGNATURE: &str = ",\n\"signed\":";
const END: &str = "}\n";

/// A node's statement about a report.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct EvidenceStatement {
    /// The hash of the report; hexadecimal in JSON.
    #[serde(with = "hash")]
    pub report_sha256: [u8; 32],
    /// The cluster that the report is about.
    pub cluster: ClusterId,
    /// When the node signed, by its own clock; RFC 3339 in JSON.
    #[serde(with = "text")]
    pub at: Timestamp,
    /// The node that signed.
    pub node: Identity,
}

impl Statement for EvidenceStatement {
    const LABEL: &'static [u8] = b"strongroom audit evidence v1";

    fn write(&self, bytes: &mut SignedBytes) {
        // Destructured, so that a new field cannot be forgotten here.
        let Self { report_sha256, cluster, at, node } = self;
        bytes.put(report_sha256);
        bytes.put(cluster.0.as_bytes());
        bytes.put_number(at.0);
        bytes.put_text(node);
    }

    fn signer(&self) -> (&Identity, &ClusterName) {
        (&self.node, &self.node.cluster)
    }

    fn signing_time(&self) -> SigningTime {
        SigningTime::At(self.at.0 / 1_000)
    }
}

/// The parts of a file. Nothing in them is proven before `signed` is [verified](Signed::verify).
#[derive(Debug)]
pub struct EvidenceFile<'a> {
    /// The report, as JSON. Its hash is the one in the statement.
    pub report: &'a str,
    /// The statement.
    pub signed: Signed<EvidenceStatement>,
    /// SHA-256 of the whole file, hexadecimal, as the printed report names it.
    pub sha256: String,
}

impl<'a> EvidenceFile<'a> {
    /// The text of a file with `report`, which is JSON on one line.
    pub fn sign(report: &str, cluster: ClusterId, at: Timestamp, tls: &Tls) -> Result<String, TlsError> {
        let statement =
            EvidenceStatement { report_sha256: sha256(report), cluster, at, node: tls.identity() };
        let signed = serde_json::to_string(&Signed::new(statement, tls)?).expect("text, and no I/O");
        Ok([BEFORE_REPORT, report, BEFORE_SIGNATURE, &signed, END].concat())
    }

    /// Whether a file that begins with these bytes is meant to be evidence, even if a program has reformatted it.
    pub fn is_claimed_by(beginning: &[u8]) -> bool {
        let letters: Vec<u8> = beginning.iter().copied().filter(u8::is_ascii_graphic).take(18).collect();
        letters == b"{\"type\":\"evidence\""
    }

    /// Cuts a file into its parts.
    ///
    /// # Errors
    /// [`Invalid`] if it is not as a node wrote it.
    pub fn parse(file: &'a str) -> Result<Self, Invalid> {
        let invalid = |expected: &str| Invalid::new("evidence", expected);
        let inner = file.strip_prefix(BEFORE_REPORT).and_then(|rest| rest.strip_suffix(END));
        let (report, signed) =
            inner.and_then(|inner| inner.split_once(BEFORE_SIGNATURE)).ok_or_else(|| {
                invalid("an unchanged evidence file of three lines, as saved by `strongroom audit evidence`")
            })?;
        let signed: Signed<EvidenceStatement> = serde_json::from_str(signed)
            .map_err(|_| invalid("a signature on the last line of the file, but it is missing or damaged"))?;
        if signed.report_sha256 != sha256(report) {
            return Err(invalid("the report that was signed, but the file was changed after it was signed"));
        }
        Ok(Self { report, signed, sha256: HEXLOWER.encode(&sha256(file)) })
    }
}

fn sha256(text: &str) -> [u8; 32] {
    digest(&SHA256, text.as_bytes()).as_ref().try_into().expect("SHA-256 has 32 bytes")
}

#[cfg(test)]
mod tests {
    use strongroom_values::ids::Role;
    use uuid::Uuid;

    use super::*;
    use crate::clock::unix_now;
    use crate::signed::statement::tests::{check_kind, trust};
    use crate::tls::testing::TestCa;

    const REPORT: &str = r#"{"reveals":12,"reason":"a,\n\"signed\":"}"#;

    fn file(tls: &Tls) -> String {
        let (cluster, at) = (ClusterId(Uuid::from_u128(0xc1)), Timestamp(unix_now() * 1_000));
        EvidenceFile::sign(REPORT, cluster, at, tls).expect("a test certificate")
    }

    #[test]
    fn evidence_verifies_with_the_ca_alone_unless_any_field_is_changed() {
        let changes: [fn(&mut EvidenceStatement); 4] = [
            |evidence| evidence.report_sha256[31] ^= 1,
            |evidence| evidence.cluster.0 = Uuid::from_u128(2),
            |evidence| evidence.at.0 += 1,
            |evidence| evidence.node = "spiffe://acme/node/2".parse().unwrap(),
        ];
        check_kind(|tls| EvidenceFile::parse(&file(tls)).unwrap().signed, "type", &changes);
    }

    #[test]
    fn the_file_is_json_and_nothing_in_it_can_be_changed_or_added() {
        let ca = TestCa::new("acme");
        let file = file(&ca.tls(Role::Node, "1"));
        let parts = EvidenceFile::parse(&file).unwrap();
        parts.signed.verify(&trust(&ca)).unwrap();
        assert_eq!(parts.report, REPORT);
        let json: serde_json::Value = serde_json::from_str(&file).unwrap();
        assert_eq!(json["report"]["reveals"], 12);
        for changed in [
            file.replacen("\"reveals\":12", "\"reveals\":11", 1),
            file.replace('\n', "\r\n"),
            format!("{},\"report\":{{}}}}\n", file.strip_suffix(END).unwrap()),
            format!("{file}{file}"),
            file[..file.len() / 2].to_owned(),
        ] {
            assert!(EvidenceFile::is_claimed_by(changed.as_bytes()));
            EvidenceFile::parse(&changed).expect_err(&changed);
        }
        assert!(!EvidenceFile::is_claimed_by(br#"{"type":"checkpoint","seq":1}"#));
    }
}
