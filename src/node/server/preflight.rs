//! Checks before a node starts. All faults are reported at once, before a socket opens. Nothing is changed,
//! and no directory is created.

use std::fs;
use std::io::ErrorKind;
use std::net::{IpAddr, SocketAddr};
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};

use rustix::fs::{Access, access};
use strongroom_config::Config;
use strongroom_domain::state::features::FeatureLevel;
use strongroom_protocol::clock::unix_now;
use strongroom_protocol::tls::{CertificateKind, CredentialFile, Tls, TlsError, certificates_in};
use strongroom_store::directory::{DataDir, Inspection, Owner};
use strongroom_store::is_of_the_disk;
use strongroom_util::error::chain;
use strongroom_values::ids::{Invalid, Role};

use super::identity::UNSEAL_ADVICE;
use super::{ServerError, tls_paths};
use crate::notify::Notifier;
use crate::seal::{NodeKey, SealError};
use crate::web::WebSetup;

/// The kernel's code for a listening socket (`TCP_LISTEN`, include/net/tcp_states.h).
const LISTENING: &str = "0A";

/// Problems and warnings, each with its configuration field.
#[derive(Debug, Default)]
pub struct Findings {
    /// Faults that keep the node from running.
    pub problems: Vec<Invalid>,
    /// Faults that the node can run with.
    pub warnings: Vec<Invalid>,
}

/// Whether the value of a field is the configured one, not a placeholder for one that was refused.
pub type IsKnown<'a> = &'a dyn Fn(&str) -> bool;

/// Checks the files, directories and addresses in `config`, as far as their fields are known.
pub fn preflight(config: &Config, is_known: IsKnown<'_>) -> Findings {
    let mut findings = Findings { warnings: config.warnings(), ..Findings::default() };
    if config.tls.is_from_cluster() {
        findings.other_authorities(config, is_known);
    } else {
        findings.credentials(config, is_known);
    }
    if is_known("data_dir") {
        let directory = findings.data_dir(config, is_known);
        // The command is not run here. It may fail only for a while, as when its key service is down, and the
        // service manager does not start a node again whose configuration was refused.
        if is_known("identity.node_key") && is_known("identity.command") && config.identity.command.is_empty()
        {
            findings.node_key(config, directory.is_some_and(|directory| directory.has_log));
        }
    }
    // Not a problem here, because the start has more to say if the data directory is that of an old release.
    if config.upgrade.feature_level() < FeatureLevel::FIRST {
        let first = FeatureLevel::FIRST;
        let text = format!("This release does not start while it is held below feature level {first}.");
        findings.warn("upgrade.hold_feature_level", text);
    }
    findings.addresses(config);
    findings.web(config, is_known);
    findings.backup_folder(config);
    // Only warnings: keys must be served whatever is wrong with a receiver.
    findings
        .warnings
        .extend(Notifier::new(config).check_files().into_iter().filter(|fault| is_known(&fault.field)));
    findings
}

/// The addresses that the node listens on, by setting.
pub fn ports(config: &Config) -> impl Iterator<Item = (&'static str, SocketAddr)> {
    let (admin, api, peer) = (config.listen.admin, config.listen.api, config.listen.peer);
    let web = config.web.as_ref().map(|web| ("web.listen", web.listen));
    [("listen.admin", admin), ("listen.api", api), ("listen.peer", peer)].into_iter().chain(web)
}

/// The ports of `config` that are in use already, maybe by this node itself. Reads the kernel's tables and
/// opens no socket, so it can miss a port that is opened a moment later.
pub fn ports_in_use(config: &Config) -> Vec<Invalid> {
    ports_taken(
        config,
        |_| true,
        "is already in use, possibly by this node itself. If the node is stopped, find the program with `ss \
         -ltnp`.",
    )
}

/// As [`ports_in_use`], for the ports that a process of another user than `user` has.
pub fn ports_of_other_users(config: &Config, user: u32) -> Vec<Invalid> {
    ports_taken(
        config,
        |owner| owner != user,
        "is in use by another program. Find it with `ss -ltnp` and stop it, or choose another port.",
    )
}

fn ports_taken(config: &Config, by: impl Fn(u32) -> bool, text: &str) -> Vec<Invalid> {
    let sockets = listening_sockets();
    let overlaps =
        |one: IpAddr, other: IpAddr| one == other || one.is_unspecified() || other.is_unspecified();
    let is_taken = |own: &SocketAddr| {
        sockets
            .iter()
            .any(|(taken, owner)| by(*owner) && taken.port() == own.port() && overlaps(taken.ip(), own.ip()))
    };
    let taken = ports(config).filter(|(_, address)| is_taken(address));
    taken.map(|(field, address)| Invalid::new(field, format!("Port {} {text}", address.port()))).collect()
}

impl Findings {
    fn refuse(&mut self, field: &str, why: impl Into<String>) {
        self.problems.push(Invalid::new(field, why));
    }

    fn warn(&mut self, field: &str, what: impl Into<String>) {
        self.warnings.push(Invalid::new(field, what));
    }

    /// The files that add to the cluster's CA. The node's own identity is not needed for that, so no command is run.
    fn other_authorities(&mut self, config: &Config, is_known: IsKnown<'_>) {
        let Err(ServerError::Tls(error)) = super::credential::load(config, &NodeKey::generate()) else {
            return;
        };
        let is_list = matches!(&error, TlsError::File { path, .. } | TlsError::Unusable { path, .. } if Some(path.as_path()) == tls_paths(config).crl.path());
        let field = if is_list { "tls.crl" } else { "tls.ca" };
        if is_known(field) {
            self.refuse(field, sentence(&chain(&error)));
        }
    }

    fn credentials(&mut self, config: &Config, is_known: IsKnown<'_>) {
        let tls = match Tls::load_or_all_faults(tls_paths(config)) {
            Ok(tls) => tls,
            Err(faults) => {
                for (file, error) in faults.into_iter().filter(|(file, _)| is_known(field_of(*file))) {
                    self.refuse(field_of(file), sentence(&chain(&error)));
                }
                return;
            }
        };
        let identity = tls.identity();
        let is_ours = identity.cluster == config.cluster && identity.node_id() == Some(config.node_id);
        if !is_ours && is_known("cluster") && is_known("node_id") {
            let expected = format!("spiffe://{}/{}/{}", config.cluster, Role::Node, config.node_id);
            self.refuse(
                "tls.cert",
                format!(
                    "The certificate was issued to {identity}, but the configuration describes {expected}. \
                     Correct cluster and node_id, or use this node's certificate."
                ),
            );
        }
        for expiry in tls.expiries() {
            let field = match expiry.kind {
                CertificateKind::Own => "tls.cert",
                CertificateKind::Authority => "tls.ca",
            };
            if let Some(advice) = expiry.advice(unix_now()) {
                self.warn(field, sentence(&advice));
            }
        }
        if let Some(path) = tls_paths(config).crl.path().filter(|path| !path.exists()) {
            let text = format!(
                "No certificate revocation list is configured, so this node knows only the revocations that \
                 other nodes have stored. Copy your CA's list to {}.",
                path.display()
            );
            self.warn("tls.crl", text);
        }
    }

    fn web(&mut self, config: &Config, is_known: IsKnown<'_>) {
        match config.web.as_ref().map(WebSetup::load) {
            None => {}
            Some(Err(faults)) => {
                for (field, error) in faults.into_iter().filter(|(field, _)| is_known(field)) {
                    self.refuse(field, sentence(&chain(&error)));
                }
            }
            Some(Ok(WebSetup { certificate: Some(certificate), .. })) => {
                if let Some(problem) = certificate.expiry_problem() {
                    self.warn("web.cert", sentence(&problem.text));
                }
            }
            Some(Ok(_)) => {
                let own = certificates_in(&config.tls.cert).unwrap_or_default();
                if own.first().is_some_and(|own| own.dns.is_empty() && own.ips.is_empty()) {
                    self.warn(
                        "tls.cert",
                        "The certificate contains no host name, so browsers will reject it. Issue it again \
                         with --dns, or set web.cert to a certificate for the portal.",
                    );
                }
            }
        }
    }

    /// Only a warning: a node must serve keys even while the disk for its backups is missing.
    fn backup_folder(&mut self, config: &Config) {
        let paths = config.backup.iter().flat_map(|backup| backup.folder.ancestors());
        if let Some(existing) = paths.map(here_if_empty).find(|path| path.exists()) {
            let mut found = Self::default();
            found.must_be_writable("backup.folder", existing);
            self.warnings.extend(found.problems);
        }
    }

    /// The contents of the data directory, if it exists and can be read.
    fn data_dir(&mut self, config: &Config, is_known: IsKnown<'_>) -> Option<Inspection> {
        const FIELD: &str = "data_dir";
        let path = &config.data_dir;
        match DataDir::inspect(path) {
            // Only a warning: no change to the configuration repairs a disk. If the fault lasts, opening the
            // directory fails, and the service manager tries again.
            Err(error) if error.is_of_the_disk() => {
                self.warn(FIELD, sentence(&chain(&error)));
                // Assume that the node has run before, so that no new identity is drawn for it.
                Some(Inspection { storage: None, owner: None, has_log: true })
            }
            Err(error) => {
                self.refuse(FIELD, sentence(&chain(&error)));
                None
            }
            Ok(None) => {
                let above = path.ancestors().skip(1).map(here_if_empty).find(|above| above.exists());
                if let Some(above) = above {
                    self.must_be_writable(FIELD, above);
                }
                None
            }
            Ok(Some(found)) => {
                let own = Owner { cluster: config.cluster.clone(), node: config.node_id };
                let owner = found.owner.as_ref().filter(|_| is_known("cluster") && is_known("node_id"));
                if let Some(Err(error)) = owner.map(|owner| owner.check(&own, path)) {
                    self.refuse(FIELD, sentence(&chain(&error)));
                }
                self.must_be_writable(FIELD, path);
                self.must_be_ours(FIELD, path);
                Some(found)
            }
        }
    }

    fn must_be_writable(&mut self, field: &str, directory: &Path) {
        let shown = directory.display();
        if !directory.is_dir() {
            self.refuse(
                field,
                format!("The path {shown} is not a directory. Move the file away, or choose another path."),
            );
        } else if let Err(error) = access(directory, Access::WRITE_OK | Access::EXEC_OK) {
            self.refuse(
                field,
                format!(
                    "The directory {shown} is not writable: {}. Give the node's user write access, or \
                     choose another path.",
                    std::io::Error::from(error)
                ),
            );
        }
    }

    /// Checks the owner of the directories. Files left by another user stop the node when it runs as its own
    /// user again.
    fn must_be_ours(&mut self, field: &str, directory: &Path) {
        let user = rustix::process::geteuid().as_raw();
        if let Some(owner) = fs::metadata(directory).map(|is| is.uid()).ok().filter(|owner| *owner != user) {
            let text = format!(
                "The directory belongs to user id {owner}, but this process runs as user id {user}. Run the \
                 command as the node's user."
            );
            self.warn(field, text);
        }
        // Root changes the owner by itself. Any other user cannot, and the node would fail to start.
        for (theirs, owner) in others_directories(directory, user).into_iter().filter(|_| user != 0) {
            let shown = theirs.display();
            let text = format!(
                "The directory {shown} belongs to user id {owner}, but this process runs as user id {user}. \
                 Change its owner with chown."
            );
            self.refuse(field, text);
        }
    }

    fn node_key(&mut self, config: &Config, has_run: bool) {
        const FIELD: &str = "identity.node_key";
        let path = &config.identity.node_key;
        match NodeKey::load(path) {
            Ok(_) => return,
            Err(SealError::Io { source, .. })
                if matches!(source.kind(), ErrorKind::NotFound | ErrorKind::NotADirectory) => {}
            // As for the data directory, where the key usually is.
            Err(SealError::Io { source, .. }) if is_of_the_disk(&source) => {
                return self
                    .warn(FIELD, format!("Cannot read {}: {source}. Check the disk.", path.display()));
            }
            Err(error @ SealError::NodeKeyMalformedFile { .. }) if has_run => {
                return self.refuse(
                    FIELD,
                    format!(
                        "The node's private key is damaged: {error}. To start the node, {UNSEAL_ADVICE}."
                    ),
                );
            }
            Err(error) => return self.refuse(FIELD, sentence(&chain(&error))),
        }
        if has_run {
            // The node would draw a new identity, and the keyring is not sealed to that.
            let why = "is missing. The node has run before, and cannot decrypt any recovery key without its \
                private key. If that key is sealed, run this command with the same settings as the \
                service. Otherwise";
            return self
                .refuse(FIELD, format!("The private key file {} {why} {UNSEAL_ADVICE}.", path.display()));
        }
        match path.parent().map(here_if_empty) {
            Some(above) if above != config.data_dir => self.must_be_writable(FIELD, above),
            _ => {}
        }
    }

    fn addresses(&mut self, config: &Config) {
        for (field, advertised, listen) in [
            ("advertise.api", &config.advertise.api, config.listen.api),
            ("advertise.peer", &config.advertise.peer, config.listen.peer),
        ] {
            if is_loopback(advertised) && !listen.ip().is_loopback() {
                self.warn(
                    field,
                    format!(
                        "Other hosts cannot reach the loopback address {advertised}. Enter this host's DNS \
                         name or IP address."
                    ),
                );
            }
        }
        if !config.listen.admin.ip().is_loopback() {
            let text = "The admin port is reachable from other hosts without TLS. It is read-only and shows \
                metrics and health. Limit it to your monitoring system with a firewall.";
            self.warn("listen.admin", text);
        }
    }
}

/// The subdirectories of a data directory that belong to another user than `user`, with their owners.
fn others_directories(data_dir: &Path, user: u32) -> Vec<(PathBuf, u32)> {
    let directories = ["base", "journal", "log", "reports", "snapshots"].map(|name| data_dir.join(name));
    let owned = directories.into_iter().filter_map(|path| {
        let owner = fs::metadata(&path).ok().filter(fs::Metadata::is_dir)?.uid();
        Some((path, owner))
    });
    owned.filter(|(_, owner)| *owner != user).collect()
}

/// The message of another component as the text of an [`Invalid`]. A path at its start keeps its case.
fn sentence(text: &str) -> String {
    format!("{}.", strongroom_util::error::sentence(text).trim_end_matches('.'))
}

fn field_of(file: CredentialFile) -> &'static str {
    match file {
        CredentialFile::Authorities => "tls.ca",
        CredentialFile::Certificate => "tls.cert",
        CredentialFile::Key => "tls.key",
        CredentialFile::RevocationLists => "tls.crl",
    }
}

fn here_if_empty(path: &Path) -> &Path {
    if path.as_os_str().is_empty() { Path::new(".") } else { path }
}

fn is_loopback(advertised: &str) -> bool {
    match advertised.parse::<SocketAddr>() {
        Ok(address) => address.ip().is_loopback(),
        Err(_) => advertised.starts_with("localhost:"),
    }
}

/// The listening TCP sockets of this network namespace with their owners, as far as the system lists them (proc(5),
/// /proc/net/tcp).
fn listening_sockets() -> Vec<(SocketAddr, u32)> {
    let tables = ["/proc/net/tcp", "/proc/net/tcp6"].map(|path| fs::read_to_string(path).unwrap_or_default());
    tables.iter().flat_map(|table| table.lines().skip(1).filter_map(listening_socket)).collect()
}

fn listening_socket(line: &str) -> Option<(SocketAddr, u32)> {
    let words: Vec<&str> = line.split_whitespace().collect();
    let [_, local, _, LISTENING, _, _, _, owner, ..] = words[..] else { return None };
    let (ip, port) = local.split_once(':')?;
    // The address is printed as 32-bit words in the byte order of the machine.
    let word = |at: usize| Some(u32::from_str_radix(ip.get(at..at + 8)?, 16).ok()?.to_ne_bytes());
    let bytes = (0..ip.len()).step_by(8).map(word).collect::<Option<Vec<_>>>()?.concat();
    let ip = <[u8; 4]>::try_from(&*bytes)
        .map(IpAddr::from)
        .or_else(|_| <[u8; 16]>::try_from(&*bytes).map(IpAddr::from));
    Some((SocketAddr::new(ip.ok()?, u16::from_str_radix(port, 16).ok()?), owner.parse().ok()?))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn directories_of_another_user_are_found() {
        let dir = tempfile::tempdir().unwrap();
        for name in ["log", "lost+found"] {
            fs::create_dir(dir.path().join(name)).unwrap();
        }
        let user = rustix::process::geteuid().as_raw();
        assert_eq!(others_directories(dir.path(), user), []);
        assert_eq!(others_directories(dir.path(), user + 1), [(dir.path().join("log"), user)]);
    }

    #[test]
    fn the_kernels_table_of_sockets_is_read() {
        assert_eq!(listening_socket("nonsense"), None);
        let listener = std::net::TcpListener::bind("127.0.0.1:0").unwrap();
        let client = std::net::TcpStream::connect(listener.local_addr().unwrap()).unwrap();
        let (sockets, user) = (listening_sockets(), rustix::process::geteuid().as_raw());
        assert!(sockets.contains(&(listener.local_addr().unwrap(), user)));
        assert!(!sockets.contains(&(client.local_addr().unwrap(), user)), "connected, not listening");
    }
}
