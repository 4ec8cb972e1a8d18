//! The built-in certificate authority, for organisations that have none. It is a directory:
//!
//! | file | contents |
//! |---|---|
//! | `ca.crt` | its certificate, for everybody |
//! | `ca.key` | its private key (mode 0600). With it one can take any identity, so keep it off the nodes |
//! | `issued.jsonl` | the certificates it issued and revoked, see [`index`] |
//! | `crl.pem` | its revocation list, for the nodes; copy it there whenever it changes |
//!
//! A CA is valid for ten years, a certificate for 90 days, that of a node for a year. Nodes are renewed by
//! hand, and if all certificates of a cluster expire in one forgotten week, nobody can recover a key.

pub(super) mod cluster;
mod descent;
pub(super) mod devices;
pub mod index;
mod params;
mod roots;

use std::net::IpAddr;
use std::path::{Path, PathBuf};
use std::time::Duration;

pub use cluster::{AuthorityKey, CLUSTER_AUTHORITIES_MAX, ClusterAuthority};
use index::{IndexRecord, LockedIndex};
use params::{authority_params, date, leaf_params, random_serial};
pub(super) use params::{cluster_of, generate_key, key_of_seed};
use rcgen::{CertificateRevocationListParams, Issuer, KeyPair, RevokedCertParams, SerialNumber};
pub use roots::is_root_certificate;
use strongroom_values::ids::{ClusterName, Identity, Invalid, Role};
use strongroom_values::secret::Secret;

pub use self::devices::{DeviceAuthority, RequestedKey};
use super::certificate::CertificateFacts;
use super::credentials::certificates;
use super::error::TlsError;
use super::expiry::days;
use super::trust::TrustAnchors;
use super::{files, unix_now};

/// The CA's certificate, in its directory and in every profile.
pub const CA_CERTIFICATE_FILE: &str = "ca.crt";
/// The former CAs of a cluster, in a profile. They prove old receipts and checkpoints.
pub const FORMER_CA_FILE: &str = "former-ca.crt";
/// The CA's private key.
pub const CA_KEY_FILE: &str = "ca.key";
/// The revocation list.
pub const CRL_FILE: &str = "crl.pem";
/// The certificates that were issued and revoked.
pub const INDEX_FILE: &str = "issued.jsonl";

/// Default validity of a CA.
pub const CA_VALIDITY: Duration = days(3_650);
/// Default validity of a certificate.
pub const CLIENT_VALIDITY: Duration = days(90);
/// Default validity of a node's certificate.
pub const NODE_VALIDITY: Duration = days(365);
/// Validity begins this long before the time of issue, for clocks that are slow.
pub const BACKDATE: Duration = Duration::from_secs(5 * 60);
/// How long a revoked certificate stays on the list after its expiry, for clocks that are slow.
const REVOKED_KEPT_PAST_END: Duration = days(1);
const NANOS_PER_SECOND: u64 = 1_000_000_000;

/// An open certificate authority.
pub struct Authority {
    dir: PathBuf,
    cluster: ClusterName,
    facts: CertificateFacts,
    certificate_pem: String,
    issuer: Issuer<'static, KeyPair>,
}

/// A request for a certificate.
#[derive(Debug, Clone)]
pub struct IssueRequest {
    /// The role of the identity.
    pub role: Role,
    /// Its name within the role.
    pub name: String,
    /// Additional DNS names, for callers that check host names (a browser, a load balancer).
    pub dns: Vec<String>,
    /// Additional addresses, for the same purpose.
    pub ips: Vec<IpAddr>,
    /// `None`: the default of the role.
    pub validity: Option<Validity>,
}

impl IssueRequest {
    /// A request with the default validity of the role, and no additional names.
    pub fn new(role: Role, name: impl Into<String>) -> Self {
        Self { role, name: name.into(), dns: Vec::new(), ips: Vec::new(), validity: None }
    }
}

/// The validity of a certificate. It is cut off at the expiry of the CA.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Validity {
    /// Exactly this period, in Unix seconds. It may lie in the past or the future.
    Between {
        /// First valid second.
        not_before: u64,
        /// Last valid second.
        not_after: u64,
    },
    /// From now (backdated by [`BACKDATE`]) for this long.
    For(Duration),
}

impl Validity {
    fn default_for(role: Role) -> Self {
        Self::For(if role == Role::Node { NODE_VALIDITY } else { CLIENT_VALIDITY })
    }

    fn bounds(self, now: u64) -> (u64, u64) {
        match self {
            Self::Between { not_before, not_after } => (not_before, not_after),
            Self::For(length) => (now - BACKDATE.as_secs().min(now), now.saturating_add(length.as_secs())),
        }
    }
}

/// A new certificate and its key.
#[derive(Debug, Clone)]
pub struct Issued {
    /// Its record in the index.
    pub record: IndexRecord,
    /// The certificate, PEM.
    pub cert_pem: String,
    /// The private key, PKCS#8 PEM. This is the only copy.
    pub key_pem: Secret,
}

/// Selects certificates.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Selector {
    /// All certificates of an identity.
    Identity(Identity),
    /// The certificate with this serial number (hexadecimal).
    Serial(String),
}

impl std::fmt::Display for Selector {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        match self {
            Self::Identity(identity) => write!(f, "for {identity}"),
            Self::Serial(serial) => write!(f, "with serial number {serial}"),
        }
    }
}

impl Selector {
    fn matches(&self, record: &IndexRecord) -> bool {
        match self {
            Self::Identity(identity) => record.identity == *identity,
            Self::Serial(serial) => record.serial == serial.to_ascii_lowercase(),
        }
    }
}

/// The file names of a certificate and its key.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct FileNames {
    /// The certificate.
    pub certificate: &'static str,
    /// Its private key.
    pub key: &'static str,
}

impl FileNames {
    /// A profile of the command line: `client.crt`, `client.key`.
    pub const CLIENT: Self = Self { certificate: "client.crt", key: "client.key" };
    /// A node: `node.crt`, `node.key`.
    pub const NODE: Self = Self { certificate: "node.crt", key: "node.key" };

    /// The usual names for a role.
    pub fn for_role(role: Role) -> Self {
        if role == Role::Node { Self::NODE } else { Self::CLIENT }
    }
}

impl Authority {
    /// Makes a new CA for a cluster in `dir`, which is created if it does not exist (mode 0700). Without
    /// `validity` it is valid for [`CA_VALIDITY`].
    ///
    /// # Errors
    /// [`TlsError::Exists`] if there already is a CA, [`TlsError::File`], [`TlsError::Generate`].
    pub fn create(dir: &Path, cluster: ClusterName, validity: Option<Validity>) -> Result<Self, TlsError> {
        files::create_directory(dir)?;
        let key = generate_key()?;
        let (not_before, not_after) = validity.unwrap_or(Validity::For(CA_VALIDITY)).bounds(unix_now());
        let params = authority_params(&cluster, not_before, not_after)?;
        let certificate = params.self_signed(&key).map_err(TlsError::Generate)?;
        let key_pem = Secret::from(key.serialize_pem());
        files::create(&dir.join(CA_KEY_FILE), key_pem.expose(), files::PRIVATE_MODE)?;
        files::create(&dir.join(CA_CERTIFICATE_FILE), certificate.pem().as_bytes(), files::PUBLIC_MODE)?;
        files::create(&dir.join(INDEX_FILE), b"", files::PUBLIC_MODE)?;
        let authority = Self::open(dir)?;
        authority.write_revocation_list(&[])?;
        Ok(authority)
    }

    /// Opens the CA in `dir`.
    ///
    /// # Errors
    /// [`TlsError::File`], [`TlsError::KeyExposed`], [`TlsError::KeyMismatch`], or [`TlsError::Unusable`] if
    /// [`Authority::create`] did not make it.
    pub fn open(dir: &Path) -> Result<Self, TlsError> {
        let (certificate_path, key_path) = (dir.join(CA_CERTIFICATE_FILE), dir.join(CA_KEY_FILE));
        let unusable = |what: String| TlsError::Unusable { path: certificate_path.clone(), what };
        let pem = files::read(&certificate_path)?;
        let chain = certificates(&certificate_path, &pem)?;
        let [certificate] = chain.as_slice() else {
            return Err(unusable(
                "the file contains several certificates, but must contain only the CA's own. Use the \
                 directory that `strongroom cert ca` created"
                    .to_owned(),
            ));
        };
        let facts = CertificateFacts::parse(certificate).map_err(|fault| unusable(fault.to_string()))?;
        let cluster = cluster_of(&facts).ok_or_else(|| {
            unusable(
                "this CA certificate names no cluster. Use a CA that was created with `strongroom cert ca`"
                    .to_owned(),
            )
        })?;

        let key_pem = files::read_private(&key_path)?;
        let key = std::str::from_utf8(&key_pem).ok().and_then(|pem| KeyPair::from_pem(pem).ok());
        let key = key.ok_or_else(|| TlsError::Unusable {
            path: key_path.clone(),
            what: "the file contains no private key in PEM format (PKCS#8). Restore the CA's key from a \
                 backup"
                .to_owned(),
        })?;
        if !facts.is_key(&rcgen::PublicKeyData::subject_public_key_info(&key)) {
            return Err(TlsError::KeyMismatch { key: key_path, certificate: certificate_path });
        }
        let issuer = Issuer::from_ca_cert_der(certificate, key).map_err(TlsError::Generate)?;
        let certificate_pem = String::from_utf8_lossy(&pem).into_owned();
        Ok(Self { dir: dir.to_owned(), cluster, facts, certificate_pem, issuer })
    }

    /// Its cluster.
    pub fn cluster(&self) -> &ClusterName {
        &self.cluster
    }

    /// The facts in its certificate.
    pub fn facts(&self) -> &CertificateFacts {
        &self.facts
    }

    /// The path of its revocation list, for `crl` in the configuration of nodes.
    pub fn revocation_list_path(&self) -> PathBuf {
        self.dir.join(CRL_FILE)
    }

    /// Issues a certificate with a new key and enters it in the index.
    ///
    /// # Errors
    /// [`TlsError::Invalid`] for a name that is not well formed, [`TlsError::Own`] if the CA has expired,
    /// [`TlsError::File`], [`TlsError::Generate`].
    pub fn issue(&self, request: IssueRequest) -> Result<Issued, TlsError> {
        self.issue_into(&mut self.index()?, request)
    }

    /// Of the selected certificates that are not revoked, the one that expires last.
    ///
    /// # Errors
    /// [`TlsError::NotIssued`] if none is selected, [`TlsError::NotRenewable`] if all are revoked.
    pub fn find(&self, which: &Selector) -> Result<IndexRecord, TlsError> {
        latest(self.index()?.load()?, which)
    }

    /// Issues a new certificate with a new key for the identity and names of an earlier one. The earlier one
    /// stays valid until it expires or is revoked, so its holder can switch without an interruption.
    pub fn renew(&self, which: &Selector, validity: Option<Validity>) -> Result<Issued, TlsError> {
        let mut index = self.index()?;
        let IndexRecord { identity, dns, ips, .. } = latest(index.load()?, which)?;
        let request = IssueRequest { role: identity.role, name: identity.name, dns, ips, validity };
        self.issue_into(&mut index, request)
    }

    /// Revokes the selected certificates and writes a new revocation list. Earlier revocations stay as they
    /// are; repeating one restores a lost list. Returns all selected certificates.
    ///
    /// # Errors
    /// [`TlsError::NotIssued`] if none is selected, [`TlsError::File`], [`TlsError::Generate`].
    pub fn revoke(&self, which: &Selector) -> Result<Vec<IndexRecord>, TlsError> {
        let mut index = self.index()?;
        let now = unix_now();
        let mut records = index.load()?;
        let mut meant = Vec::new();
        for record in records.iter_mut().filter(|record| which.matches(record)) {
            if record.revoked_at.is_none() {
                record.revoked_at = Some(now);
                index.append(record)?;
            }
            meant.push(record.clone());
        }
        if meant.is_empty() {
            return Err(TlsError::NotIssued(which.to_string()));
        }
        self.write_revocation_list(&records)?;
        Ok(meant)
    }

    /// All certificates it issued, in order.
    pub fn list(&self) -> Result<Vec<IndexRecord>, TlsError> {
        self.index()?.load()
    }

    /// Writes the files of a new certificate: `ca.crt`, the certificate and its key (mode 0600). Nothing is
    /// overwritten.
    pub fn write_new(&self, dir: &Path, issued: &Issued, names: FileNames) -> Result<(), TlsError> {
        self.refuse_to_overwrite(dir, names)?;
        self.replace(dir, issued, names)
    }

    /// As [`Authority::write_new`] with [`FileNames::CLIENT`]: a directory for `--profile`.
    pub fn write_profile(&self, dir: &Path, issued: &Issued) -> Result<(), TlsError> {
        self.write_new(dir, issued, FileNames::CLIENT)
    }

    /// Writes the files of a certificate, and replaces existing ones, each in one step. A process that
    /// reloads between two of them finds a key that does not match, keeps its old credentials, and checks
    /// again later.
    pub fn replace(&self, dir: &Path, issued: &Issued, names: FileNames) -> Result<(), TlsError> {
        files::create_directory(dir)?;
        files::replace(&dir.join(names.key), issued.key_pem.expose(), files::PRIVATE_MODE)?;
        files::replace(&dir.join(names.certificate), issued.cert_pem.as_bytes(), files::PUBLIC_MODE)?;
        let bundle = dir.join(CA_CERTIFICATE_FILE);
        // An existing bundle may hold a second CA on purpose, while one replaces the other.
        if bundle.exists() {
            return Ok(());
        }
        files::create(&bundle, self.certificate_pem.as_bytes(), files::PUBLIC_MODE)
    }

    /// Fails if `dir` has a bundle without this CA: the process there would refuse its own new certificate.
    /// Call it before issuing one.
    ///
    /// # Errors
    /// [`TlsError::NotTrusted`]; [`TlsError::Unusable`] if the bundle is damaged.
    pub fn check_trusted_in(&self, dir: &Path) -> Result<(), TlsError> {
        let path = dir.join(CA_CERTIFICATE_FILE);
        let Some(pem) = files::read_if_present(&path)? else { return Ok(()) };
        let own = certificates(&path, self.certificate_pem.as_bytes())?;
        let bundle = TrustAnchors::from_pem(&path, &pem)?;
        if own.iter().all(|certificate| bundle.holds(certificate)) {
            return Ok(());
        }
        Err(TlsError::NotTrusted { path, authority: self.dir.join(CA_CERTIFICATE_FILE) })
    }

    /// Fails if the files of a certificate exist already. Call it before issuing one.
    pub fn refuse_to_overwrite(&self, dir: &Path, names: FileNames) -> Result<(), TlsError> {
        let taken =
            [names.key, names.certificate].map(|name| dir.join(name)).into_iter().find(|path| path.exists());
        taken.map_or(Ok(()), |path| Err(TlsError::Exists { path }))
    }

    fn index(&self) -> Result<LockedIndex, TlsError> {
        LockedIndex::lock(self.dir.join(INDEX_FILE))
    }

    fn issue_into(&self, index: &mut LockedIndex, request: IssueRequest) -> Result<Issued, TlsError> {
        let IssueRequest { role, name, dns, ips, validity } = request;
        let identity = Identity::new(self.cluster.clone(), role, &name)?;
        let now = unix_now();
        if now > self.facts.not_after {
            let fault = super::CertificateFault::Expired { since: self.facts.not_after };
            return Err(TlsError::Own { path: self.dir.join(CA_CERTIFICATE_FILE), fault });
        }
        let (not_before, not_after) = validity.unwrap_or(Validity::default_for(role)).bounds(now);
        let serial = random_serial()?;
        let record = IndexRecord {
            serial: data_encoding::HEXLOWER.encode(&serial),
            identity,
            dns,
            ips,
            not_before,
            not_after: not_after.min(self.facts.not_after),
            revoked_at: None,
        };
        let key = generate_key()?;
        let params = leaf_params(&record, &serial)?;
        let certificate = params.signed_by(&key, &self.issuer).map_err(TlsError::Generate)?;
        // Without this, a certificate that is in use could be missing from the index, and never be revoked.
        index.append(&record)?;
        Ok(Issued { record, cert_pem: certificate.pem(), key_pem: Secret::from(key.serialize_pem()) })
    }

    /// The time (Unix seconds) and number of a new list. Both exceed those of the existing list, and the time
    /// is after every revocation. Running processes compare them, so a clock that was fast once must not keep
    /// later revocations from taking effect.
    fn next_list(&self, now: u64, records: &[IndexRecord]) -> Result<(u64, u64), TlsError> {
        let path = self.dir.join(CRL_FILE);
        // If the existing list is lost, cut short or another CA's, its time and number are unknown.
        let previous = files::read_if_present(&path)?.and_then(|pem| {
            let own = certificates(&path, self.certificate_pem.as_bytes()).ok()?;
            let trust = TrustAnchors::from_pem(&path, self.certificate_pem.as_bytes()).ok()?;
            let trust = trust.with_revocation_lists(&path, &pem, &[]).ok()?;
            let list = trust.newest_list_of(own.first()?)?;
            Some((list.made_at(), list.number().unwrap_or(0)))
        });
        let (made_at, number) = previous.unwrap_or_default();
        let revoked_at = records.iter().filter_map(|record| record.revoked_at).max().unwrap_or(0);
        let ahead = revoked_at.saturating_add(u64::from(revoked_at > now));
        let this_update = now.max(made_at.saturating_add(1)).max(ahead);
        let seconds = this_update.saturating_mul(NANOS_PER_SECOND);
        Ok((this_update, list_number().max(number.saturating_add(1)).max(seconds)))
    }

    fn write_revocation_list(&self, records: &[IndexRecord]) -> Result<(), TlsError> {
        let now = unix_now();
        let (this_update, number) = self.next_list(now, records)?;
        let mut revoked_certs = Vec::new();
        for record in records {
            let still_matters = record.not_after.saturating_add(REVOKED_KEPT_PAST_END.as_secs()) >= now;
            let (Some(revoked_at), true) = (record.revoked_at, still_matters) else { continue };
            let serial = data_encoding::HEXLOWER.decode(record.serial.as_bytes()).map_err(|_| {
                Invalid::new(
                    "serial",
                    format!(
                        "The CA's file {INDEX_FILE} is damaged: the serial number {:?} is not \
                         hexadecimal. Correct the file, or restore it from a backup.",
                        record.serial
                    ),
                )
            })?;
            revoked_certs.push(RevokedCertParams {
                serial_number: SerialNumber::from(serial),
                revocation_time: date(revoked_at)?,
                reason_code: None,
                invalidity_date: None,
            });
        }
        let list = CertificateRevocationListParams {
            this_update: date(this_update)?,
            // The list changes only when a certificate is revoked, so it stays current until its CA expires.
            next_update: date(self.facts.not_after.max(this_update.saturating_add(1)))?,
            crl_number: SerialNumber::from(number),
            issuing_distribution_point: None,
            revoked_certs,
            key_identifier_method: rcgen::KeyIdMethod::Sha256,
        };
        let list = list.signed_by(&self.issuer).and_then(|list| list.pem()).map_err(TlsError::Generate)?;
        files::replace(&self.dir.join(CRL_FILE), list.as_bytes(), files::PUBLIC_MODE)
    }
}

fn latest(mut records: Vec<IndexRecord>, which: &Selector) -> Result<IndexRecord, TlsError> {
    records.retain(|record| which.matches(record));
    if records.is_empty() {
        return Err(TlsError::NotIssued(which.to_string()));
    }
    records.retain(|record| record.revoked_at.is_none());
    let latest = records.into_iter().max_by_key(|record| record.not_after);
    latest.ok_or_else(|| TlsError::NotRenewable(which.to_string()))
}

/// The lowest number of a new list: nanoseconds since 1970.
fn list_number() -> u64 {
    let since = std::time::SystemTime::now().duration_since(std::time::UNIX_EPOCH).unwrap_or_default();
    u64::try_from(since.as_nanos()).unwrap_or(u64::MAX)
}

#[cfg(test)]
mod tests;
