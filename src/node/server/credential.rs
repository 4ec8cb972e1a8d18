//! The certificate of a node that has it from the cluster.
//!
//! The file `credential` in the data directory holds it with the cluster's CA, as the message [`Credential`]. A node that
//! waits to be added needs the file, and so does root on the host to act as the node. A member does not: it signs another
//! certificate once it has opened the keyring.

use std::path::PathBuf;

use prost::Message as _;
use strongroom_config::Config;
use strongroom_protocol::proto::Credential;
use strongroom_protocol::tls::ca::is_root_certificate;
use strongroom_protocol::tls::{CertificateFacts, DeviceKey, Replicated, Tls, TlsError, pem};
use strongroom_store::directory::DataDir;
use strongroom_util::private_file;
use strongroom_values::ids::{Identity, Role};

use super::{ServerError, identity, tls_paths};
use crate::seal::{Keyring, NodeKey};
use crate::service::authority::OwnCredential;

/// A request for the node's certificate: PKCS#10, DER. Makes the data directory and the identity if they are missing, so
/// that a retry asks for the same key. The id in `config` does not matter.
///
/// # Errors
/// [`ServerError::Store`], also while the node runs; [`ServerError::Seal`].
pub fn request(config: &Config) -> Result<Vec<u8>, ServerError> {
    let (key, _directory) =
        identity::with_directory(config, || Ok(DataDir::open_or_create(&config.data_dir)?))?;
    Ok(key.tls_key()?.request()?)
}

/// Stores the answer to a [`request`]. If the cluster trusts other CAs too, they go to `tls.ca`, unless that file exists.
///
/// # Errors
/// [`ServerError::Tls`] if a file cannot be written.
pub fn store(config: &Config, credential: &Credential) -> Result<(), ServerError> {
    let write = |path: PathBuf, content: &[u8], mode| {
        let folder = std::fs::create_dir_all(private_file::directory_of(&path));
        folder
            .and_then(|()| private_file::write(&path, content, mode, true))
            .map_err(|source| TlsError::File { path, source })
    };
    let mut directory = credential.directory.clone().unwrap_or_default();
    directory.authorities.retain(|other| {
        *other != directory.authority
            && !directory.former_authorities.contains(other)
            && !is_root_certificate(other)
    });
    if !directory.authorities.is_empty() && !config.tls.ca.exists() {
        write(config.tls.ca.clone(), &pem(&directory.authorities), 0o644)?;
    }
    Ok(write(file(config), &credential.encode_to_vec(), 0o600)?)
}

/// The stored certificate; `None` if the file is missing or damaged.
pub fn stored(config: &Config) -> Option<Credential> {
    Credential::decode(std::fs::read(file(config)).ok()?.as_slice()).ok()
}

/// Credentials in memory, as a node has them that is restored from the `keyring` of a backup. The nodes of related
/// clusters accept them.
///
/// # Errors
/// [`ServerError::NoCertificate`] if the keyring has no CA; [`ServerError::Tls`].
pub fn of_keyring(config: &Config, keyring: &Keyring) -> Result<Tls, ServerError> {
    let authority = keyring.restored_authority(&[])?.ok_or(ServerError::NoCertificate)?;
    let key = DeviceKey::generate()?;
    let own = authority.issue(own_identity(config), &[], &key.public()?)?;
    let replicated =
        Replicated { own, authority: Some(authority.certificate().to_vec()), ..Replicated::default() };
    let tls = Tls::issued(tls_paths(config), &key, replicated)?;
    tls.update_with_related(|_, related| related.authorities = authority.also_trusted(|_| true))?;
    Ok(tls.reaching_related())
}

/// The credentials of the node with this `identity`. Without a stored certificate the node signs one for itself, which the
/// other members accept because they know its key. They do not know that of a new identity, so the CA signs for that.
pub(super) fn load(config: &Config, identity: &NodeKey) -> Result<Tls, ServerError> {
    let (key, stored) = (identity.tls_key()?, stored(config).unwrap_or_default());
    let directory = stored.directory.unwrap_or_default();
    let is_sound = |der: &Vec<u8>| CertificateFacts::parse(der).is_ok();
    let replicated = Replicated {
        own: stored.certificates,
        authority: Some(directory.authority).filter(is_sound),
        former_authorities: directory.former_authorities,
        ..Replicated::default()
    };
    Tls::issued(tls_paths(config), &key, replicated.clone()).or_else(|_| {
        let own = match identity.stand_in_keyring().as_ref().and_then(Keyring::authority) {
            Some(authority) => authority.issue(own_identity(config), &hosts(config), &key.public()?)?,
            None => vec![key.self_signed(own_identity(config))?],
        };
        Ok(Tls::issued(tls_paths(config), &key, Replicated { own, ..replicated })?)
    })
}

/// Refuses to start a node that has no certificate, and no keyring to make one.
pub(super) fn check_can_serve(config: &Config) -> Result<(), ServerError> {
    // A fault of the directory is reported when it is opened.
    let is_new =
        || DataDir::inspect(&config.data_dir).is_ok_and(|found| found.is_none_or(|found| !found.has_log));
    if config.tls.is_from_cluster() && stored(config).is_none() && is_new() {
        Err(ServerError::NoCertificate)
    } else {
        Ok(())
    }
}

/// What the running node needs to renew its certificate.
pub(super) fn own(config: &Config, identity: &NodeKey) -> Result<OwnCredential, ServerError> {
    let file = config.tls.is_from_cluster().then(|| file(config));
    let known = stored(config).and_then(|stored| stored.directory).unwrap_or_default().authorities;
    Ok(OwnCredential {
        key: identity.tls_key()?.public()?,
        hosts: hosts(config),
        file,
        following: known.into(),
    })
}

/// The hosts that the node's certificate names.
fn hosts(config: &Config) -> Vec<String> {
    let addresses = [&config.advertise.api, &config.advertise.peer]
        .into_iter()
        .chain(config.web.as_ref().map(|web| &web.advertise));
    let host = |address: &String| {
        address
            .rsplit_once(':')
            .map_or(address.as_str(), |(host, _)| host)
            .trim_matches(['[', ']'])
            .to_lowercase()
    };
    let mut hosts: Vec<String> = addresses.map(host).collect();
    hosts.sort();
    hosts.dedup();
    hosts
}

fn own_identity(config: &Config) -> Identity {
    Identity { cluster: config.cluster.clone(), role: Role::Node, name: config.node_id.to_string() }
}

fn file(config: &Config) -> PathBuf {
    config.data_dir.join("credential")
}
