//! A CA for tests. Other crates get it with the feature `testing`.
#![allow(missing_docs, clippy::unwrap_used, reason = "only tests use it")]

use std::path::PathBuf;

use strongroom_values::ids::{ClusterId, KeyId, Role, Timestamp};
use strongroom_values::sealed::Fingerprint;
use tempfile::TempDir;
use uuid::Uuid;

use super::ca::{Authority, CA_CERTIFICATE_FILE, IssueRequest, Issued};
use super::{Tls, TlsPaths};
use crate::clock::unix_now;
use crate::signed::receipt::EscrowStatement;

/// A CA in a temporary directory, which also takes the files that it issues.
pub struct TestCa {
    pub dir: TempDir,
    pub authority: Authority,
}

impl TestCa {
    pub fn new(cluster: &str) -> Self {
        let dir = tempfile::tempdir().unwrap();
        let authority = Authority::create(&dir.path().join("ca"), cluster.parse().unwrap(), None).unwrap();
        Self { dir, authority }
    }

    pub fn place(&self, name: &str) -> PathBuf {
        self.dir.path().join(name)
    }

    /// Issues a certificate and writes a profile.
    pub fn profile(&self, request: IssueRequest) -> (TlsPaths, Issued) {
        let issued = self.authority.issue(request).unwrap();
        let dir = self.place(&issued.record.serial);
        self.authority.write_profile(&dir, &issued).unwrap();
        (TlsPaths::profile(&dir), issued)
    }

    pub fn tls(&self, role: Role, name: &str) -> Tls {
        Tls::load(self.profile(IssueRequest::new(role, name)).0).unwrap()
    }

    pub fn ca_pem(&self) -> Vec<u8> {
        std::fs::read(self.place("ca").join(CA_CERTIFICATE_FILE)).unwrap()
    }
}

/// What the holder of `tls` would state about a key of `PC-0001` that was escrowed just now.
pub fn escrow_statement(tls: &Tls) -> EscrowStatement {
    let node = tls.identity();
    EscrowStatement {
        cluster: ClusterId(Uuid::from_u128(0xc1)),
        cluster_name: node.cluster.clone(),
        term: 3,
        index: 42,
        machine: "PC-0001".parse().expect("a machine"),
        volume: "C:".parse().expect("a volume"),
        key_id: KeyId(Uuid::from_u128(0x1234)),
        fingerprint: Fingerprint([7; 32]),
        at: Timestamp(unix_now() * 1_000 + 123),
        already_escrowed: false,
        node,
    }
}
