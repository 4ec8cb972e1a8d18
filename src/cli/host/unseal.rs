//! A node that does not get its identity: why, and how to give it one on this host.

use std::fs;
use std::io::{self, Write as _};
use std::net::TcpStream;
use std::os::unix::fs::{MetadataExt as _, fchown};
use std::path::{Path, PathBuf};
use std::time::Duration;

use strongroom_config::Config;
use strongroom_node::seal::{NodeKey, SealError};
use strongroom_node::server::identity::{self, UNSEAL_ADVICE};
use strongroom_node::service::health::DISK_FULL_BYTES;
use strongroom_store::directory::{Space, holds_data};
use strongroom_util::error::chain;
use strongroom_util::private_file::{self, directory_of};

use super::node_config::{INSTALLED_CONFIG, local_api};
use super::setup::systemd;
use super::tpm;
use crate::{Failure, Printer};

/// Longest wait for the port of the node on this host.
const CONNECT_TIMEOUT: Duration = Duration::from_secs(1);
/// Most lines that the setting `identity.command` may take, if it is to be turned off.
const COMMAND_LINES_MAX: usize = 32;

/// An identity that is ready to be stored where the configuration looks for it.
pub(super) struct NewIdentity {
    key: NodeKey,
    place: Place,
}

enum Place {
    File,
    Tpm {
        credential: PathBuf,
        sealed: Vec<u8>,
    },
    /// The file, with this text of the configuration, which has no `identity.command`.
    FileInstead(String),
}

/// Why the node does not get its identity; `None` if it does.
pub(super) fn why_sealed(config: &Config) -> Option<String> {
    match identity::existing(config) {
        // The identity is there, and the error of a start says what to do.
        Err(SealError::NodeKeyExposed { .. }) => None,
        Err(error) => Some(chain(&error)),
        Ok(None) => Some(format!("{} is missing", config.identity.node_key.display())),
        Ok(Some(_)) => None,
    }
}

/// Says why the node with the configuration at `path` cannot start, if its disk or its identity is the reason. If the TPM refuses,
/// systemd never runs the program, so the node cannot say it.
pub(super) fn why_down(path: &Path) -> Option<String> {
    let config = Config::load(path).ok().filter(|config| holds_data(&config.data_dir))?;
    if TcpStream::connect_timeout(&local_api(&config), CONNECT_TIMEOUT).is_ok() {
        return None;
    }
    let (node, data_dir) = (config.node_id, config.data_dir.display());
    if let Some(why) = why_sealed(&config) {
        return Some(format!(
            "node {node} on this host cannot load its private key ({why}). To start the node, \
             {UNSEAL_ADVICE}"
        ));
    }
    Space::of(&config.data_dir).is_ok_and(|space| space.free < DISK_FULL_BYTES).then(|| {
        format!(
            "node {node} on this host is down, and the disk of {data_dir} is full. Free some space, and the \
             node will start automatically"
        )
    })
}

/// Tells root if the installed node is down for lack of its identity or of disk space, or if an update of Secure Boot
/// would stop it.
pub(crate) fn warn_if_sealed(printer: Printer) {
    if !rustix::process::geteuid().is_root() {
        return;
    }
    if let Some(why) = why_down(Path::new(INSTALLED_CONFIG)) {
        printer.note(&format!("warning: {why}"));
    } else if tpm::is_outdated(Path::new(tpm::SEALED_IDENTITY)) {
        printer.note(
            "warning: a Secure Boot update would stop the node on this host, because its key is sealed to \
             the current boot state. Run `strongroom keyring reseal-identity` to prevent that",
        );
    }
}

impl NewIdentity {
    /// Seals `key` as the configuration at `path` wants it, or as a file if `is_plain`. Changes nothing.
    pub(super) fn prepare(
        key: NodeKey,
        config: &Config,
        path: &Path,
        is_plain: bool,
    ) -> Result<Self, Failure> {
        let command = &config.identity.command;
        let or_plain = "or give --no-tpm to store the node's key in an unencrypted file";
        let place = if command.is_empty() {
            Place::File
        } else if is_plain {
            let text =
                fs::read_to_string(path).ok().and_then(|text| without_command(&text, directory_of(path)));
            Place::FileInstead(text.ok_or_else(|| {
                Failure::failed(format!(
                    "cannot remove the setting identity.command from {} automatically",
                    path.display()
                ))
                .with_hint("remove that setting by hand, and run this command again")
            })?)
        } else if let Some(credential) = credential_in(command) {
            let sealed = tpm::seal(&key, directory_of(&credential)).map_err(|error| {
                Failure::failed(format!("cannot seal the node's private key to the TPM: {error}"))
                    .with_hint(format!("enable the TPM, {or_plain}"))
            })?;
            Place::Tpm { credential, sealed }
        } else {
            return Err(Failure::failed(
                "the program in identity.command does not provide the node's private key, and Strongroom \
                 cannot seal a new key for a custom program",
            )
            .with_hint(format!("repair the program, {or_plain}")));
        };
        Ok(Self { key, place })
    }

    /// Stores the identity. What was there before is kept under a name with `.old-N`.
    pub(super) fn store(self, config: &Config, path: &Path, is_service: bool) -> Result<(), Failure> {
        let file = &config.identity.node_key;
        let work = || -> io::Result<()> {
            let has_it = NodeKey::load(file).is_ok_and(|old| old.recipient() == self.key.recipient());
            if !has_it {
                rename_as_old(file)?;
            }
            if let Place::Tpm { credential, sealed } = &self.place {
                if !credential.exists() {
                    return private_file::write(credential, sealed, 0o600, true);
                }
                fs::copy(credential, old_name(credential))?;
                return tpm::replace(credential, sealed);
            }
            if !has_it {
                write_for_node(file, &self.key, &config.data_dir)?;
            }
            let Place::FileInstead(text) = &self.place else { return Ok(()) };
            // The configuration comes last: until it has changed, the command can be repeated.
            systemd::sealing_files().filter(|_| is_service).try_for_each(|file| rename_as_old(&file))?;
            tpm::replace(path, text.as_bytes())
        };
        work().map_err(|error| {
            Failure::failed(format!(
                "cannot store the node's new private key: {error}. Check the disk and the permissions, and \
                 run the command again"
            ))
        })
    }
}

/// Whether the node's identity is sealed to the TPM.
pub(super) fn uses_tpm(config: &Config) -> bool {
    credential_in(&config.identity.command).is_some()
}

/// Gives a file another name, if it exists.
pub(super) fn rename_as_old(path: &Path) -> io::Result<()> {
    if path.symlink_metadata().is_ok() { fs::rename(path, old_name(path)) } else { Ok(()) }
}

fn old_name(path: &Path) -> PathBuf {
    let mut names = (1_u64..).map(|number| PathBuf::from(format!("{}.old-{number}", path.display())));
    names
        .find(|name| name.symlink_metadata().is_err())
        .expect("a folder has fewer entries than there are numbers")
}

/// Writes a plain identity that belongs to the owner of the data directory.
fn write_for_node(path: &Path, key: &NodeKey, data_dir: &Path) -> io::Result<()> {
    fs::create_dir_all(directory_of(path))?;
    let mut file = private_file::temporary_file(directory_of(path), 0o600)?;
    file.write_all(key.to_text().expose())?;
    if let Some(owner) = data_dir.metadata().ok().filter(|_| rustix::process::geteuid().is_root()) {
        fchown(&file, Some(owner.uid()), Some(owner.gid()))?;
    }
    private_file::persist(file, path, false)
}

/// The credential that `command` opens, if it is the command of `setup` and of the manual.
fn credential_in(command: &[String]) -> Option<PathBuf> {
    let [program, verb, name, credential, _] = command else { return None };
    let is_ours =
        Path::new(program).ends_with("systemd-creds") && verb == "decrypt" && name == "--name=identity";
    is_ours.then(|| credential.into())
}

/// The configuration with `identity.command` as a comment. The other lines stay as they are.
fn without_command(text: &str, folder: &Path) -> Option<String> {
    let lines: Vec<_> = text.lines().collect();
    let begins = |line: &str| line.trim_start().trim_start_matches("identity.").starts_with("command");
    let firsts = (0..lines.len()).filter(|first| begins(lines[*first]));
    let ranges = firsts.flat_map(|first| (1..=COMMAND_LINES_MAX).map(move |count| first..first + count));
    let mut texts = ranges.map(|range| {
        let mark = |number| if range.contains(&number) { "# " } else { "" };
        lines.iter().enumerate().map(|(number, line)| format!("{}{line}\n", mark(number))).collect::<String>()
    });
    texts.find(|text| Config::parse(text, folder).is_ok_and(|config| config.identity.command.is_empty()))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_lines_of_the_command_become_a_comment() {
        let before = "cluster = \"acme\"\nnode_id = 1\ndata_dir = \"d\"\n\
            [advertise]\napi = \"a:1\"\npeer = \"a:2\"\n[identity]\n";
        let after = "accept_plain_file = true\n";
        let text = format!("{before}command = [\n  \"unseal\",\n]\n{after}");
        let expected = format!("{before}# command = [\n#   \"unseal\",\n# ]\n{after}");
        assert_eq!(without_command(&text, Path::new("/")), Some(expected));
        assert_eq!(without_command(before, Path::new("/")), None, "it comes from the environment");
    }
}
