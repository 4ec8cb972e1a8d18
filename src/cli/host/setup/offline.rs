//! The offline identity of a new cluster.

use std::path::{Path, PathBuf};

use clap::Args;
use strongroom_node::seal::{NodeKey, offline_identity, offline_recipient};
use strongroom_values::secret::Secret;

use super::host::{Host, Purpose, Work};
use crate::terminal::Terminal;
use crate::whole_file::{IfExists, WholeFile};
use crate::{Exit, Failure};

const FIELD: &str = "offline-identity-out";
/// The characters at the end of the identity that a person types to confirm it: its checksum.
const CONFIRMED_CHARACTERS: usize = 6;
const CONFIRMATIONS_MAX: usize = 3;

/// Where the offline identity comes from. Without a flag, it is shown at the terminal.
#[derive(Debug, Args)]
pub(super) struct OfflineFlags {
    /// Use your own disaster recovery key, for example from age-keygen. Give its public key (the offline
    /// recipient).
    #[arg(long, value_name = "age1…", conflicts_with = "offline_identity_out")]
    offline_recipient: Option<String>,
    /// Write the new disaster recovery key (offline identity) to this new file instead of printing it. Do not
    /// keep the file on a node.
    #[arg(long, value_name = "FILE")]
    pub(super) offline_identity_out: Option<PathBuf>,
}

/// An offline identity that was chosen, and may still have to be written.
pub(super) struct Offline {
    pub(super) recipient: String,
    unwritten: Option<(Secret, PathBuf)>,
}

impl OfflineFlags {
    pub(super) fn is_given(&self) -> bool {
        self.offline_recipient.is_some() || self.offline_identity_out.is_some()
    }

    /// Chooses the identity: that of an interrupted run, if its owner has got it. Changes nothing.
    pub(super) fn choose(&self, host: &Host) -> Result<Offline, Failure> {
        let known = |recipient| Ok(Offline { recipient, unwritten: None });
        if let Some(given) = &self.offline_recipient {
            let invalid =
                |what| Failure::new(Exit::Invalid, format!("cannot use --offline-recipient. {what}"));
            return known(offline_recipient(given).map_err(|error| invalid(error.problem()))?);
        }
        let path = self.offline_identity_out.as_deref();
        if let Some(Work { purpose: Purpose::Create { offline_recipient }, .. }) = host.unfinished()? {
            let holds_it =
                |path: &Path| NodeKey::load(path).is_ok_and(|key| key.recipient() == offline_recipient);
            // Without a file, the person has confirmed it before any data was made.
            if path.map_or(host.has_data()?, holds_it) {
                return known(offline_recipient);
            }
        }
        let (identity, recipient) = offline_identity();
        let Some(path) = path else {
            show_and_confirm(&identity)?;
            return known(recipient);
        };
        WholeFile::prepare(FIELD, path, IfExists::Refuse)?;
        Ok(Offline { recipient, unwritten: Some((identity, path.to_owned())) })
    }
}

impl Offline {
    /// Writes the file, if there is to be one. It is durable before a cluster depends on it.
    pub(super) fn write(&self, host: &mut Host) -> Result<(), Failure> {
        let Some((identity, path)) = &self.unwritten else { return Ok(()) };
        WholeFile::prepare(FIELD, path, IfExists::Refuse)?.write(identity.expose()).map_err(|error| {
            Failure::failed(format!(
                "cannot write the file {} for --{FIELD}: {error}. Check the free disk space, or give a file \
                 in another folder",
                path.display()
            ))
        })?;
        host.note_lasting_file(path);
        Ok(())
    }
}

/// Shows the identity on the terminal alone, so that no log of the output has it.
fn show_and_confirm(identity: &Secret) -> Result<(), Failure> {
    let terminal = Terminal::open().ok_or_else(|| {
        Failure::new(
            Exit::Invalid,
            "the offline identity (disaster recovery key) can only be shown on a terminal, and this session \
             has none",
        )
        .with_hint(
            "give --offline-identity-out FILE to save it in a file, or --offline-recipient with the public \
             key of an existing one",
        )
    })?;
    let key = identity.expose_text().and_then(|text| text.lines().find(|line| line.starts_with("AGE-")));
    let key = key.expect("an identity file has a key");
    let end = &key[key.len() - CONFIRMED_CHARACTERS..];
    let introduction = "This is the offline identity: the disaster recovery key that decrypts your\n\
        backups. If all nodes are lost, nothing else can. It is shown only once.\n\
        Put it in a safe, away from the nodes.\n\n  ";
    let confirm = || {
        [introduction, key, "\n\n"].into_iter().try_for_each(|text| terminal.say(text))?;
        let question = format!("Type the last {CONFIRMED_CHARACTERS} characters of your copy: ");
        for _ in 0..CONFIRMATIONS_MAX {
            if terminal.ask(&question)?.eq_ignore_ascii_case(end) {
                return Ok(());
            }
            terminal.say("The characters do not match.\n")?;
        }
        Err(std::io::Error::other("the characters that you typed do not match"))
    };
    confirm().map_err(|error| {
        Failure::failed(format!("your copy of the offline identity was not confirmed: {error}"))
            .with_hint("discard that identity, and run `strongroom setup` again to get a new one")
    })
}
