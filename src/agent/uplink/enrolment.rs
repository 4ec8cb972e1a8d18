//! How the device gets its certificate, and renews it.

use std::collections::BTreeSet;
use std::fs::{self, File};
use std::io::Read as _;
use std::path::Path;
use std::time::Duration;

use strongroom_client::ClientError;
use strongroom_protocol::clock::unix_now;
use strongroom_protocol::tls::{DeviceKey, EnrolmentKey, Tls, TlsPaths};
#[cfg(windows)]
use strongroom_values::ids::MachineId;
use strongroom_values::text::Utf8;
use zeroize::Zeroizing;

use super::{Uplink, credentials};
use crate::error::AgentErrorKind::{Away, Denied, Invalid};
use crate::error::{AgentError, at};
use crate::route::Route;

/// The enrolment key in a profile. The agent deletes it once the device is enrolled.
pub const ENROLMENT_KEY_FILE: &str = "enrolment.key";
/// Most bytes read from that file: room for the largest bundle of CAs.
const ENROLMENT_KEY_MAX_BYTES: u64 = 192 * 1024;
/// The age at which a certificate is renewed. A renewal costs the cluster no write, and brings its current CAs.
const RENEWAL_AGE: Duration = Duration::from_secs(24 * 3_600);

/// The proof that a device may enrol.
pub(crate) enum Proof {
    Key(Box<EnrolmentKey>),
    /// The credentials of its computer certificate.
    Computer(Tls),
}

impl Uplink<'_> {
    /// Enrols now, with the key in `key_file` or else as a round would. Returns the device's name once a node has accepted
    /// its certificate. If that fails, a new device keeps the key for its next rounds. A device that is enrolled already stays
    /// as it is, and does not use the key up.
    #[cfg(windows)]
    pub(crate) async fn enrol(&self, key_file: Option<&Path>) -> Result<MachineId, AgentError> {
        let profile = &self.agent.settings.profile;
        if let Some(key_file) = key_file {
            if !TlsPaths::profile(profile).cert.exists() {
                keep_enrolment_key(key_file, profile)?;
            } else if let (key, old) = (read_enrolment_key(key_file)?, self.open_profile(true).await?)
                && old.1.is_enrolled()
            {
                Box::pin(self.request_certificate(profile, Some(&old), Some(Proof::Key(Box::new(key)))))
                    .await?;
            }
        }
        super::Cluster::known_keys(self, &[]).await?;
        self.machine().await
    }

    /// Enrols or renews if one of them is due. Returns whether the profile has a new certificate.
    pub(super) async fn certify(
        &self,
        profile: &Path,
        old: Option<&(Route, Tls)>,
    ) -> Result<bool, AgentError> {
        let key_file = profile.join(ENROLMENT_KEY_FILE);
        let has_key = key_file.exists();
        let by_key = async || {
            let proof = Proof::Key(Box::new(read_enrolment_key(&key_file)?));
            Box::pin(self.request_certificate(profile, old, Some(proof))).await
        };
        let otherwise = async |proof| Box::pin(self.request_certificate(profile, old, proof)).await;
        match old {
            Some((_, old)) if !old.is_enrolled() => return Ok(false),
            Some(_) if has_key => by_key().await?,
            Some((_, old)) if self.is_renewal_due(old) => otherwise(None).await?,
            Some(_) => return Ok(false),
            None if has_key => match by_key().await {
                // The key may have expired while the device was offline, and must not hide a proof that came since.
                Err(refusal) if refusal.kind != Away => {
                    let proof = credentials::first_proof(profile).map_err(|_| refusal.clone())?;
                    otherwise(Some(proof)).await?;
                }
                outcome => outcome?,
            },
            None => otherwise(Some(credentials::first_proof(profile)?)).await?,
        }
        if has_key {
            fs::remove_file(&key_file).map_err(at(&key_file))?;
        }
        Ok(true)
    }

    /// Stores a new certificate in `profile`. Without a `proof`, it renews the `old` one.
    async fn request_certificate(
        &self,
        profile: &Path,
        old: Option<&(Route, Tls)>,
        proof: Option<Proof>,
    ) -> Result<(), AgentError> {
        let (route, enrolment, computer) = match &proof {
            Some(Proof::Key(enrolment)) => {
                // The key and the configured endpoints may be of another cluster than the learned members.
                self.nodes.end_diversion();
                (
                    &self.nodes.route(&enrolment.key.credentials(&enrolment.certificate)?)?,
                    Some(&**enrolment),
                    None,
                )
            }
            Some(Proof::Computer(computer)) => (&self.nodes.route(computer)?, None, Some(computer)),
            None => (&old.expect("only a certificate is renewed").0, None, None),
        };
        let machine = match (old.map(|(_, old)| old).or(computer), &self.agent.settings.machine) {
            (Some(own), _) => own.identity().name.parse()?,
            (None, Some(machine)) => machine.clone(),
            (None, None) => credentials::name_to_enrol()?,
        };
        let held = credentials::held_key(profile)?;
        let request =
            held.as_ref().map_or_else(|| DeviceKey::of_profile(profile)?.request(), |key| key.request())?;
        let issued = route.call(|client| client.enrol(&machine, &request, enrolment)).await;
        if let (Err(error @ ClientError::Denied(_)), Some(_), Some(_)) = (&issued, enrolment, old) {
            let TlsPaths { key, cert, .. } = TlsPaths::profile(profile);
            let (key, cert) = (key.display(), cert.display());
            let why = format!(
                "the enrolment failed: {error} (this device's existing private key is {key}, and its \
                 certificate is {cert})"
            );
            self.refused_enrolment.get_or_init(|| Denied.because(why));
        }
        if let Err(ClientError::Unavailable { reached: false, .. }) = issued {
            // Without a certificate, this was the first call.
            self.directory.get_or_init(|| None);
        }
        let issued = issued.map_err(|error| self.failed(error))?;
        match held {
            Some(key) => key.store(&issued, profile)?,
            None => DeviceKey::of_profile(profile)?.store(&issued, profile)?,
        }
        if proof.is_some() {
            tracing::info!(%machine, "enrolled");
        }
        Ok(())
    }

    /// Whether the certificate is a day old, or the cluster has other CAs than the profile.
    fn is_renewal_due(&self, tls: &Tls) -> bool {
        let (trust, directory) = (tls.trust(), self.directory.get().and_then(Option::as_ref));
        let ours: BTreeSet<&[u8]> = trust.certificates().map(AsRef::as_ref).collect();
        let theirs: BTreeSet<&[u8]> =
            directory.iter().flat_map(|directory| &directory.authorities).map(Vec::as_slice).collect();
        unix_now().abs_diff(tls.not_before()) > RENEWAL_AGE.as_secs()
            || (!theirs.is_empty() && theirs != ours)
    }
}

pub(crate) fn read_enrolment_key(path: &Path) -> Result<EnrolmentKey, AgentError> {
    parse_key(&read_text(path)?, path)
}

/// Copies the enrolment key at `path` into `profile`, which only the system and administrators can read. An installer's folder
/// is often gone by the time that the computer reaches a node.
#[cfg(windows)]
pub(crate) fn keep_enrolment_key(path: &Path, profile: &Path) -> Result<(), AgentError> {
    let (text, kept) = (read_text(path)?, profile.join(ENROLMENT_KEY_FILE));
    parse_key(&text, path)?;
    strongroom_util::private_file::write(&kept, &text, 0o600, true).map_err(at(&kept))
}

fn read_text(path: &Path) -> Result<Zeroizing<Vec<u8>>, AgentError> {
    let mut text = Zeroizing::new(Vec::new());
    File::open(path)
        .and_then(|file| Utf8::new(file).take(ENROLMENT_KEY_MAX_BYTES).read_to_end(&mut text))
        .map_err(at(path))?;
    Ok(text)
}

fn parse_key(text: &[u8], path: &Path) -> Result<EnrolmentKey, AgentError> {
    EnrolmentKey::parse(text).map_err(|invalid| {
        Invalid.because(format!(
            "the enrolment key in {} cannot be used. {}",
            path.display(),
            invalid.problem()
        ))
    })
}
