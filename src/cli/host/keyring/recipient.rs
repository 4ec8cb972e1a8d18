//! `strongroom keyring recipient`: the offline recipients, whose identities open backups and disks.

use std::path::{Path, PathBuf};

use clap::Subcommand;
use strongroom_node::seal::{Keyring, SealError, offline_recipient};
use strongroom_protocol::proto::{Consistency, RecipientFacts, RecipientList};

use crate::args::ConsistencyArgs;
use crate::host::identity::{load_identity, wrong_identity};
use crate::output::{facts, minute, wrapped};
use crate::{Exit, Failure, Global, Printer};

#[derive(Debug, Subcommand)]
pub(crate) enum RecipientCommand {
    /// Add a disaster recovery key by its public key. A second person must approve within 7 days.
    ///
    /// Either a second officer runs the same command, or they run `approval grant` and you repeat the
    /// command.
    ///
    /// The private key can then decrypt every recovery key in all later backups. If it needs an age plugin,
    /// install the plugin on every node first.
    Add {
        /// The public key, as age-keygen or an age plugin prints it.
        #[arg(value_name = "age1…")]
        recipient: String,
    },
    /// List the offline recipients, including those that are awaiting approval.
    List(ConsistencyArgs),
    /// Remove offline recipients and rotate the data encryption key, or cancel a request to add one.
    ///
    /// A removed key can still decrypt earlier backups and disk images. The last recipient cannot be removed.
    Remove {
        /// The public keys, as `list` shows them.
        #[arg(value_name = "age1…", required = true)]
        recipients: Vec<String>,
        /// As a safety check, give the file of a disaster recovery key that must remain valid. Use - to type
        /// the key.
        #[arg(long, value_name = "FILE")]
        identity: Option<PathBuf>,
    },
}

impl RecipientCommand {
    /// Recipients are parsed here and not by clap, whose error would repeat an identity that was given by mistake.
    pub(super) async fn run(self, global: &Global, printer: Printer) -> Result<(), Failure> {
        let (list, next) = match self {
            Self::List(ConsistencyArgs { consistency }) => {
                (global.client()?.recipients(consistency).await?, None)
            }
            Self::Add { recipient } => {
                let recipient = offline_recipient(&recipient)?;
                let list = global.client()?.add_recipient(&recipient).await?;
                let waits = |one: &RecipientFacts| one.recipient == recipient && one.waits_until_ms.is_some();
                let next = if list.recipients.iter().any(waits) {
                    "The public key is not added yet. A second officer must get it from the owner of the \
                     offline identity and run the same command."
                } else {
                    "This offline identity can decrypt all new backups. Make one, and test it with \
                     `strongroom backup verify FILE --identity -`."
                };
                (list, Some(next.to_owned()))
            }
            Self::Remove { recipients, identity } => {
                let recipients: Vec<_> =
                    recipients.iter().map(|text| offline_recipient(text)).collect::<Result<_, _>>()?;
                let client = global.client()?;
                let before = client.recipients(Consistency::Quorum).await?.recipients;
                let in_use = before.into_iter().filter(|one| one.waits_until_ms.is_none());
                let (removed, left): (Vec<_>, Vec<_>) =
                    in_use.map(|one| one.recipient).partition(|one| recipients.contains(one));
                // The cluster refuses to remove the last one, and says why.
                if let Some(identity) = identity.as_ref().filter(|_| !left.is_empty()) {
                    check_opens(identity, &left)?;
                }
                let list = client.remove_recipients(&recipients).await?;
                if identity.is_none() && !removed.is_empty() {
                    printer.note(
                        "warning: none of the remaining offline identities was tested. Keep the removed one \
                         until a new backup passes `strongroom backup verify FILE --identity -`. If no \
                         backup passes, add its public key again",
                    );
                }
                let next = format!(
                    "New keys are encrypted with data key {}. A removed identity can still decrypt earlier \
                     backups and disk copies. Make a new backup once `strongroom keyring status` says \
                     \"the only one\".",
                    list.key_version
                );
                (list, Some(next))
            }
        };
        printer.result(&list, || text_of(&list, next))
    }
}

/// Checks that the identity at `path` opens what is sealed to `recipients`. A plugin's identity does not name its recipient,
/// so only a trial can tell.
fn check_opens(path: &Path, recipients: &[String]) -> Result<(), Failure> {
    let identity = load_identity(path)?;
    let trial = Keyring::generate().and_then(|keyring| keyring.seal_despite_plugins(recipients));
    match trial.and_then(|(sealed, _)| Keyring::open(&sealed, &identity)) {
        Ok(_) => Ok(()),
        Err(SealError::NotARecipient) => Err(Failure::new(
            Exit::Invalid,
            "the offline identity given with --identity is not one of those that would remain, so it could \
             not decrypt new backups. Nothing was removed",
        )
        .with_hint(
            "give an offline identity that remains in use. `strongroom keyring recipient list` shows their \
             public keys",
        )),
        Err(error) => Err(wrong_identity(error)),
    }
}

fn text_of(list: &RecipientList, next: Option<String>) -> String {
    let next = next.map(|next| wrapped("", &next));
    list.recipients.iter().map(block).chain(next).collect::<Vec<_>>().join("\n\n")
}

fn block(one: &RecipientFacts) -> String {
    let RecipientFacts { recipient, plugin, since_ms, asked_by, agreed_by, waits_until_ms } = one;
    let state = match waits_until_ms {
        Some(until) => format!("WAITING for approval by a second officer until {}", minute(*until)),
        None => format!("in use since {}", minute(*since_ms)),
    };
    let pairs = [
        ("recipient", recipient),
        ("state", &state),
        ("plugin", plugin),
        ("asked by", asked_by),
        ("agreed by", agreed_by),
    ];
    let known = pairs.into_iter().filter(|(_, value)| !value.is_empty());
    facts(&known.map(|(name, value)| (name, value.clone())).collect::<Vec<_>>())
}
