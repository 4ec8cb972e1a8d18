//! A node's identity as a credential of systemd, which only the TPM of this host opens.
//!
//! The credential depends on no measurement of the boot. Hosts that are patched alike change their PCRs alike, so one
//! update of Secure Boot would stop all nodes, just when it also sends the laptops into recovery.

use std::fs;
use std::io::{self, Write as _};
use std::os::unix::fs::{MetadataExt as _, fchown};
use std::path::Path;
use std::process::Stdio;

use data_encoding::BASE64;
use serde::Serialize;
use strongroom_node::seal::{NodeKey, SealError};
use strongroom_util::private_file;

use crate::install::tool;
use crate::{Exit, Failure};

pub(super) const SEALED_IDENTITY: &str = "/etc/strongroom/identity.cred";

/// A file with this extension beside the credential says that the operator wants PCR 7. The credential cannot tell. A
/// setting would not do: it must be there before the upgrade, and release 0.2.0 refuses unknown settings.
const KEEP_EXTENSION: &str = "keep-pcrs";
/// systemd's id for a credential whose key is in the TPM alone.
const TPM_ONLY: u128 = 0x0c7c_c07b_1176_4591_9c4b_0bea_08bc_20fe;
/// The mask of PCRs that release 0.2.0 and its manual have used.
const PCR_7: u64 = 1 << 7;
/// systemd 252, as in Debian 12, seals without a PCR but cannot open the result. It gets this one instead. Firmware and
/// programs cannot extend it: it keeps its initial value, unless the host boots by a dynamic launch such as Intel TXT.
const UNUSED_PCR: u32 = 22;
/// A TPM can hang, and `install` ignores signals.
const SEAL_TIMEOUT: &str = "60s";

/// What [`reseal`] has found or done. Scripts rely on the names.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize)]
#[serde(rename_all = "kebab-case")]
pub(super) enum Sealing {
    /// It is bound to no PCR, or to the unused one.
    Current,
    /// The operator has chosen how it is sealed.
    Custom,
    /// It is bound to PCR 7, and this was a dry run.
    Outdated,
    Resealed,
}

/// The unencrypted beginning of a credential. `systemd-creds` has no command that shows it.
struct Header {
    kind: u128,
    /// Meaningless unless the kind uses a TPM.
    pcrs: u64,
}

/// Returns the text of a credential that holds `identity`, and that the TPM has opened from a temporary file in `folder`.
pub(super) fn seal(identity: &NodeKey, folder: &Path) -> io::Result<Vec<u8>> {
    let checked = |sealed: Vec<u8>| {
        let mut file = private_file::temporary_file(folder, 0o600)?;
        file.write_all(&sealed)?;
        if open(file.path())?.recipient() != identity.recipient() {
            return Err(io::Error::other(
                "the newly sealed key did not match the original when it was read back",
            ));
        }
        Ok(sealed)
    };
    checked(encrypt(identity, "")?).or_else(|_| checked(encrypt(identity, &UNUSED_PCR.to_string())?))
}

/// Frees the credential at `path` from PCR 7. At every moment, the file is either the old credential or one that has opened.
pub(super) fn reseal(path: &Path, is_dry_run: bool) -> Result<Sealing, Failure> {
    let shown = path.display();
    let text = fs::read(path).map_err(|error| {
        Failure::new(
            Exit::Invalid,
            format!(
                "cannot read the sealed key file {shown}: {error}. Check the path, and run the command as \
                 root"
            ),
        )
    })?;
    let old = Header::parse(&text).ok_or_else(|| {
        Failure::new(
            Exit::Invalid,
            format!(
                "the file {shown} is not an encrypted systemd credential. Give the node's sealed key, \
                 usually /etc/strongroom/identity.cred"
            ),
        )
    })?;
    let is_current = [0, 1 << UNUSED_PCR].contains(&old.pcrs);
    if !is_current && (old.pcrs != PCR_7 || path.with_extension(KEEP_EXTENSION).exists()) {
        return Ok(Sealing::Custom);
    }
    let identity = open(path).map_err(|error| {
        Failure::failed(format!("the TPM cannot decrypt the node's private key in {shown}: {error}"))
            .with_hint(
                "do not restart the node. Run `strongroom restore --identity -` on this host and enter the \
                 offline identity (the disaster recovery key)",
            )
    })?;
    if is_current {
        return Ok(Sealing::Current);
    }
    let failed = |error: io::Error| {
        Failure::failed(format!(
            "cannot reseal {shown} so that it no longer depends on Secure Boot (PCR 7): {error}"
        ))
        .with_hint(
            "check that the TPM works and that the file's folder is writable. Then run `strongroom keyring \
             reseal-identity` as root before the next Secure Boot update, or the node may not start after \
             it",
        )
    };
    let sealed = seal(&identity, private_file::directory_of(path)).map_err(failed)?;
    // Any other kind has a protection that would be lost, such as the host's key. A newer systemd has an id of its own
    // for the same arguments.
    if old.kind != TPM_ONLY && Header::parse(&sealed).is_none_or(|new| new.kind != old.kind) {
        return Ok(Sealing::Custom);
    }
    if is_dry_run {
        return Ok(Sealing::Outdated);
    }
    replace(path, &sealed).map_err(failed)?;
    Ok(Sealing::Resealed)
}

/// Whether the credential at `path` still waits for [`reseal`]. It asks no TPM.
pub(super) fn is_outdated(path: &Path) -> bool {
    let header = fs::read(path).ok().and_then(|text| Header::parse(&text));
    header.is_some_and(|header| (header.kind, header.pcrs) == (TPM_ONLY, PCR_7))
        && !path.with_extension(KEEP_EXTENSION).exists()
}

impl Sealing {
    /// The text for a person, about the credential at `path`.
    pub(super) fn text(self, path: &Path) -> String {
        let state = match self {
            Self::Current => "does not depend on Secure Boot, and needs no change",
            Self::Custom => {
                "is sealed with custom settings, and was not changed. If it is bound to a PCR, an update \
                 can stop this node"
            }
            Self::Outdated => "is bound to PCR 7, and would be sealed again without it",
            Self::Resealed => {
                "was sealed again without PCR 7, so an update of Secure Boot no longer stops this node"
            }
        };
        format!("{} {state}.", path.display())
    }
}

fn encrypt(identity: &NodeKey, pcrs: &str) -> io::Result<Vec<u8>> {
    // A pipe holds far more than an identity, so this does not block.
    let (reader, mut writer) = io::pipe()?;
    writer.write_all(identity.to_text().expose())?;
    drop(writer);
    // Even an empty list must be given: systemd before 258 takes PCR 7 by default.
    let arguments =
        ["encrypt", "--with-key=tpm2", &format!("--tpm2-pcrs={pcrs}"), "--name=identity", "-", "-"];
    tool::run(
        tool::command("timeout")
            .args(["--verbose", SEAL_TIMEOUT, "systemd-creds"])
            .args(arguments)
            .stdin(Stdio::from(reader)),
    )
    .map(String::into_bytes)
}

fn open(path: &Path) -> io::Result<NodeKey> {
    let arguments = ["decrypt", "--name=identity", "--", &path.to_string_lossy(), "-"].map(str::to_owned);
    NodeKey::from_command("systemd-creds", &arguments).map_err(|error| match error {
        SealError::IdentityCommand { program, reason } => io::Error::other(format!("{program}: {reason}")),
        error => io::Error::other(error),
    })
}

/// Replaces the file at `path` by `sealed`. A link, the owner and the mode stay.
pub(super) fn replace(path: &Path, sealed: &[u8]) -> io::Result<()> {
    let (path, old) = (path.canonicalize()?, path.metadata()?);
    let mut new = private_file::temporary_file(private_file::directory_of(&path), 0o600)?;
    new.write_all(sealed)?;
    fchown(&new, Some(old.uid()), Some(old.gid()))?;
    new.as_file().set_permissions(old.permissions())?;
    private_file::persist(new, &path, true)
}

impl Header {
    /// The layout: the kind; the sizes of key, block, IV and tag, in 4 bytes each; the IV, padded to 8 bytes; the PCRs.
    fn parse(text: &[u8]) -> Option<Self> {
        let text: Vec<u8> = text.iter().copied().filter(|byte| !byte.is_ascii_whitespace()).collect();
        let bytes = BASE64.decode(&text).ok()?;
        let (kind, rest) = bytes.split_first_chunk()?;
        let (sizes, rest) = rest.split_at_checked(16)?;
        let iv_bytes = u32::from_le_bytes(*sizes[8..].first_chunk()?).checked_next_multiple_of(8)?;
        let pcrs = rest.get(iv_bytes as usize..)?.first_chunk()?;
        Some(Self { kind: u128::from_be_bytes(*kind), pcrs: u64::from_le_bytes(*pcrs) })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_credential_is_outdated_while_it_is_bound_to_pcr_7_unless_the_operator_wants_that() {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("identity.cred");
        assert!(!is_outdated(&path));
        let is_outdated_with = |kind: u128, pcrs: u64| {
            let header = [&kind.to_be_bytes()[..], &[0; 16], &pcrs.to_le_bytes()].concat();
            fs::write(&path, BASE64.encode(&header)).unwrap();
            is_outdated(&path)
        };
        assert!(is_outdated_with(TPM_ONLY, PCR_7));
        assert!(!is_outdated_with(TPM_ONLY, 1 << UNUSED_PCR) && !is_outdated_with(1, PCR_7));
        fs::write(path.with_extension(KEEP_EXTENSION), "").unwrap();
        assert!(!is_outdated_with(TPM_ONLY, PCR_7));
    }
}
