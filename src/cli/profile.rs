//! A profile that the cluster has issued: `strongroom login` makes it, and every command keeps it up to date.
//!
//! Beside the files of any profile it has `endpoints`, with one member on each line, and `former-ca.crt`. Once it has
//! called two related clusters, such as a drill and its original, `other-endpoints` has the members of the other one.
//! `addresses` has the last good IP addresses of the endpoints, for a day when the name servers are down.

use std::collections::BTreeSet;
use std::path::Path;
use std::time::Duration;

use clap::Args;
use futures_util::future::join_all;
use serde_json::json;
use strongroom_client::{Client, ClientError, ClientOptions, EndpointAddress};
use strongroom_domain::approvals::request::key_fingerprint;
use strongroom_protocol::clock::unix_now;
use strongroom_protocol::proto::{Credential, DeviceCertificate, Directory};
use strongroom_protocol::tls::ca::{FORMER_CA_FILE, RequestedKey, is_root_certificate};
use strongroom_protocol::tls::{
    AUTHORITIES_MAX, CertificateFacts, DeviceKey, Tls, TlsError, TlsPaths, Token, TrustAnchors, pem,
};
use strongroom_util::{net, private_file};
use strongroom_values::ids::Role;
use strongroom_values::secret::Secret;

use super::{Exit, Failure, Global, Printer, input, system};

const ENDPOINTS_FILE: &str = "endpoints";
/// The endpoints that were given at the login, such as a balancer.
const GIVEN_ENDPOINTS_FILE: &str = "given-endpoints";
/// The members of the related cluster that the profile called before.
const OTHER_ENDPOINTS_FILE: &str = "other-endpoints";
const ADDRESSES_FILE: &str = "addresses";
/// A profile renews its certificate at this age, in seconds.
const RENEW_AFTER_SECONDS: u64 = 24 * 3_600;
/// Longest that a command is held up by keeping its profile up to date.
const REFRESH_TIMEOUT: Duration = Duration::from_secs(3);
/// Longest that it waits for the address of an endpoint that it has not used.
const LOOKUP_PATIENCE: Duration = Duration::from_millis(500);

#[derive(Debug, Args)]
pub(super) struct LoginCommand {
    /// The token from `access invite`. If you leave it out or use -, it is read from standard input.
    #[arg(value_name = "TOKEN")]
    token: Option<String>,
}

impl LoginCommand {
    pub(super) async fn run(self, global: &Global, printer: Printer) -> Result<(), Failure> {
        let token = Token::parse(token_text(self.token.as_deref())?.expose())?;
        let dir = global.profile.clone().or_else(system::default_profile);
        let dir = dir.ok_or_else(|| {
            Failure::new(
                Exit::Invalid,
                "cannot choose where to save your profile, because this account has no home directory",
            )
            .with_hint("name a directory with --profile DIR")
        })?;
        let given = Some(global.given_endpoints()).filter(|given| !given.is_empty());
        let lines: String =
            given.iter().flatten().flat_map(|endpoint| [endpoint.to_string(), "\n".to_owned()]).collect();
        let endpoints = given.unwrap_or_else(|| Client::addresses(token.endpoints()));
        let Credential { name, roles, .. } = log_in_at(&endpoints, global.options(), &token, &dir).await?;
        write(&dir, GIVEN_ENDPOINTS_FILE, lines.as_bytes())?;
        save_addresses(&dir).await;
        let document = json!({ "cluster": token.cluster(), "name": name, "roles": roles, "profile": dir });
        // The portal has no page for an importer.
        let mut next = match roles.iter().all(|role| role == Role::Importer.as_str()) {
            true => "`strongroom import --help` lists what you can import.",
            false => "`strongroom portal` prints a link for your browser.",
        }
        .to_owned();
        if system::default_profile().as_ref() != Some(&dir) {
            next +=
                "\nTo use this profile, name it with --profile in each command, or set STRONGROOM_PROFILE.";
        }
        printer.result(&document, || {
            format!(
                "You are {name} in cluster {}, as {}.\nYour profile is {}. {next}",
                token.cluster(),
                roles.join(", "),
                dir.display()
            )
        })
    }
}

/// The token in an argument, or on standard input.
pub(super) fn token_text(argument: Option<&str>) -> Result<Secret, Failure> {
    argument.filter(|text| *text != "-").map_or_else(input::token, |text| Ok(text.to_owned().into()))
}

/// Redeems `token` for the profile in `dir`. It can be repeated.
#[cfg(unix)]
pub(super) async fn log_in(token: &Token, dir: &Path) -> Result<Credential, Failure> {
    log_in_at(&Client::addresses(token.endpoints()), ClientOptions::default(), token, dir).await
}

async fn log_in_at(
    endpoints: &[EndpointAddress],
    options: ClientOptions,
    token: &Token,
    dir: &Path,
) -> Result<Credential, Failure> {
    if token.is_for_nodes() {
        return Err(Failure::new(
            Exit::Invalid,
            "this token is for adding a node to the cluster, not for logging in",
        )
        .with_hint(
            "run `strongroom join TOKEN` on the new node. To log in, ask an officer for a token from \
             `strongroom access invite`",
        ));
    }
    let paths = TlsPaths::profile(dir);
    // A revoked key may have been stolen, so it must not count again.
    if paths.cert.exists() && paths.key.exists() && is_revoked(token, endpoints, &options, dir).await? {
        std::fs::remove_file(&paths.key).map_err(|error| {
            Failure::failed(format!(
                "cannot delete the revoked private key {}: {error}. Check the permissions of the profile \
                 directory",
                paths.key.display()
            ))
        })?;
    }
    let client = Client::new(endpoints.to_vec(), token.credentials()?, options)?;
    // The key pair stays after a failure, because a second person grants the admission of exactly this one.
    let key = DeviceKey::of_profile(dir)?;
    let request = key.request()?;
    let answer = client.redeem(Some(token), &request, "").await;
    let credential = answer.map_err(|error| with_fingerprint(not_redeemed(error), &request))?;
    store(dir, &key, &credential)?;
    Ok(credential)
}

/// Whether the cluster of `token` no longer knows the profile in `dir`.
///
/// # Errors
/// [`Exit::Conflict`] if the profile is of another cluster, even one of the same name.
async fn is_revoked(
    token: &Token,
    endpoints: &[EndpointAddress],
    options: &ClientOptions,
    dir: &Path,
) -> Result<bool, Failure> {
    let foreign = || {
        Failure::new(
            Exit::Conflict,
            format!(
                "the profile directory {} already contains a certificate of another cluster or CA",
                dir.display()
            ),
        )
        .with_hint("log in to a different directory with --profile DIR")
    };
    let old = match Tls::load(TlsPaths::profile(dir)) {
        Ok(old) if old.is_enrolled() && old.identity().role != Role::Agent => old,
        // A login has made a new key, and was interrupted or waits for a second person.
        Err(TlsError::KeyMismatch { .. }) if dir.join(ENDPOINTS_FILE).exists() => return Ok(false),
        _ => return Err(foreign()),
    };
    // The CAs of the token, since a restored cluster may lack that of the profile.
    let authorities = token.credentials()?.trust().certificates().map(|der| der.to_vec()).collect();
    let tls = DeviceKey::of_profile(dir)?
        .credentials(&DeviceCertificate { certificates: old.certificates(), authorities })?;
    match Client::new(endpoints.to_vec(), tls, options.clone())?.directory().await {
        Err(ClientError::Denied(_)) => Ok(true),
        Err(ClientError::Refused { .. }) => Err(foreign()),
        Err(error) => Err(error.into()),
        // A copy that was restored for a test knows the profile too, but has another first CA.
        Ok(Directory { authority, former_authorities, .. }) => {
            let first = former_authorities.first().unwrap_or(&authority);
            let known = TrustAnchors::from_pem_file(&TlsPaths::profile(dir).ca)?
                .with_pem_file(&dir.join(FORMER_CA_FILE))?;
            let is_same = known.certificates().any(|der| **der == **first);
            if is_same { Ok(false) } else { Err(foreign()) }
        }
    }
}

/// The failure of a token. A refusal in the handshake says little by itself.
pub(super) fn not_redeemed(error: ClientError) -> Failure {
    let is_refused = matches!(error, ClientError::Refused { .. });
    let failure = Failure::from(error);
    if is_refused {
        failure.with_hint(
            "check that the token was issued by the cluster at that address, and that this computer's clock \
             is correct",
        )
    } else {
        failure
    }
}

/// If an admission waits, adds the fingerprint of the key in `request`, which the second person compares.
pub(super) fn with_fingerprint(failure: Failure, request: &[u8]) -> Failure {
    let (Some(id), Ok(key)) = (failure.approval, RequestedKey::parse(request)) else { return failure };
    let message =
        format!("{failure}. The fingerprint of this computer's key is {}", key_fingerprint(&key.hash));
    Failure { message, ..failure }.with_hint(format!(
        "tell an approver the fingerprint. If `strongroom approval list` shows the same one, they run \
         `strongroom approval grant {id}`. Then run your command again"
    ))
}

/// The endpoints that the profile in `dir` knows.
pub(super) fn endpoints(dir: &Path) -> Vec<EndpointAddress> {
    let texts = [GIVEN_ENDPOINTS_FILE, ENDPOINTS_FILE, OTHER_ENDPOINTS_FILE]
        .map(|name| std::fs::read_to_string(dir.join(name)).unwrap_or_default());
    let mut seen = BTreeSet::new();
    let distinct =
        texts.iter().flat_map(|text| text.split_whitespace()).filter(|endpoint| seen.insert(*endpoint));
    Client::addresses(&distinct.map(str::to_owned).collect::<Vec<_>>())
}

/// Lets connections fall back to the IP addresses that the profile in `dir` has saved.
pub(super) fn load_addresses(dir: &Path) {
    net::load(&dir.join(ADDRESSES_FILE));
}

/// Saves the IP addresses of all endpoints. After a failure, the older ones stay.
async fn save_addresses(dir: &Path) {
    let names: Vec<String> = endpoints(dir).iter().map(ToString::to_string).collect();
    join_all(names.iter().map(|name| net::resolve(name, LOOKUP_PATIENCE))).await;
    let _ = net::save(&dir.join(ADDRESSES_FILE), &names);
}

/// Learns the members and the CAs, and renews the certificate if that is due. A failure harms nothing: the profile still
/// works, and the next command tries again.
pub(super) async fn refresh(dir: &Path, client: &Client, tls: &Tls) {
    let refresh = async {
        let directory = client.directory().await?;
        let has_authorities =
            tls.trust().certificates().map(|der| der.to_vec()).eq(directory.authorities.clone());
        let is_young = (tls.not_before()..tls.not_before() + RENEW_AFTER_SECONDS).contains(&unix_now());
        store_directory(dir, &directory)?;
        if has_authorities && is_young {
            return Ok(());
        }
        // The cluster notes that the profile has the CA, so it must be able to keep it.
        tempfile::tempfile_in(dir).map_err(|error| Failure::failed(error.to_string()))?;
        let key = DeviceKey::of_profile(dir)?;
        store(dir, &key, &client.redeem(None, &key.request()?, "").await?)
    };
    let _ = tokio::time::timeout(REFRESH_TIMEOUT, refresh).await;
    save_addresses(dir).await;
}

fn store(dir: &Path, key: &DeviceKey, credential: &Credential) -> Result<(), Failure> {
    let directory = credential.directory.clone().unwrap_or_default();
    store_directory(dir, &directory)?;
    let certificate = DeviceCertificate {
        certificates: credential.certificates.clone(),
        authorities: directory.authorities,
    };
    Ok(key.store(&certificate, dir)?)
}

/// Keeps the known endpoints if `directory` is of a related cluster, until a cluster changes its CA.
fn keep_other_endpoints(dir: &Path, directory: &Directory) -> Result<(), Failure> {
    let trusted = TrustAnchors::from_pem_file(&TlsPaths::profile(dir).ca).unwrap_or_default();
    // The current CA of the cluster that was called last has signed the roots.
    let root = trusted.certificates().find(|der| is_root_certificate(der));
    let issuer = root.and_then(|root| CertificateFacts::parse(root).ok()).map(|root| root.issuer);
    let mut known = trusted.certificates().zip(trusted.authorities());
    let last = known.find(|(_, facts)| Some(&facts.subject) == issuer.as_ref()).map(|(der, _)| der.to_vec());
    let Some(last) = last.filter(|last| *last != directory.authority) else { return Ok(()) };
    if directory.former_authorities.contains(&last) && !directory.authorities.contains(&last) {
        // Most profiles have no such file.
        let _ = std::fs::remove_file(dir.join(OTHER_ENDPOINTS_FILE));
        return Ok(());
    }
    let mut others: Vec<_> = endpoints(dir).iter().map(ToString::to_string).collect();
    others.retain(|endpoint| !directory.endpoints.contains(endpoint));
    write(dir, OTHER_ENDPOINTS_FILE, others.join("\n").as_bytes())
}

fn store_directory(dir: &Path, directory: &Directory) -> Result<(), Failure> {
    keep_other_endpoints(dir, directory)?;
    write(
        dir,
        ENDPOINTS_FILE,
        directory.endpoints.iter().flat_map(|endpoint| [endpoint, "\n"]).collect::<String>().as_bytes(),
    )?;
    // The cluster forgets former CAs, but an old receipt of this profile's owner still needs its own.
    let kept = TrustAnchors::from_pem_file(&dir.join(FORMER_CA_FILE)).unwrap_or_default();
    let mut former: Vec<Vec<u8>> = kept.certificates().map(|der| der.to_vec()).collect();
    for der in &directory.former_authorities {
        if !former.contains(der) && former.len() < AUTHORITIES_MAX {
            former.push(der.clone());
        }
    }
    write(dir, FORMER_CA_FILE, &pem(&former))
}

/// Writes a file of the profile, unless that is unchanged or there is nothing to write.
fn write(dir: &Path, name: &str, content: &[u8]) -> Result<(), Failure> {
    let path = dir.join(name);
    if content.is_empty() || std::fs::read(&path).is_ok_and(|stored| stored == content) {
        return Ok(());
    }
    private_file::write(&path, content, 0o644, true).map_err(|error| {
        Failure::failed(format!(
            "cannot write the profile file {}: {error}. Check the directory's permissions and the free disk \
             space",
            path.display()
        ))
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_attempt_of_a_waiting_login_names_the_same_key() {
        let dir = tempfile::tempdir().unwrap();
        let key = || DeviceKey::of_profile(&dir.path().join("profile")).unwrap();
        let attempt = |approval| {
            let failure = Failure { approval, ..Failure::new(Exit::Denied, "refused") };
            with_fingerprint(failure, &key().request().unwrap())
        };
        let id = uuid::Uuid::from_u128(7);
        let (first, second) = (attempt(Some(id)), attempt(Some(id)));
        assert!(first.message.ends_with(&key_fingerprint(&key().public().unwrap().hash)), "{first}");
        assert_eq!(first.message, second.message);
        assert!(first.hint.unwrap().contains(&format!("`strongroom approval grant {id}`")));
        assert_eq!(attempt(None).message, "refused");
    }
}
