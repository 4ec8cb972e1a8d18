//! `strongroom keyring`: the data keys that seal all secrets.

use clap::Subcommand;
use serde_json::json;
use strongroom_protocol::proto::KeyringStatus;

use super::host::HostKeyringCommand;
use super::{Exit, Failure, Global, Printer};

#[derive(Debug, Subcommand)]
pub(super) enum KeyringCommand {
    #[command(flatten)]
    Host(HostKeyringCommand),
    /// Rotate the data encryption key, which protects the recovery keys at rest.
    ///
    /// The escrowed keys are re-encrypted in the background. The recovery keys themselves do not change; to
    /// rotate those, use `machine rotate`.
    Rotate,
    /// Show the current data encryption key, and how many recovery keys still need to be re-encrypted with
    /// it.
    Status,
}

impl KeyringCommand {
    pub(super) async fn run(self, global: &Global, printer: Printer) -> Result<(), Failure> {
        match self {
            Self::Host(host) => host.run(global, printer).await,
            Self::Rotate => {
                let key_version = global.client()?.rotate_data_key().await?;
                printer.result(&json!({ "key_version": key_version }), || {
                    format!(
                        "data key {key_version} now encrypts all new recovery keys\nexisting ones are \
                         re-encrypted in the background: see `strongroom keyring status`"
                    )
                })
            }
            Self::Status => {
                let status = global.client()?.status().await?;
                let keyring = status.keyring.ok_or_else(|| {
                    let message = format!(
                        "node {} does not belong to a cluster yet, so it has no encryption keys. Add it to a \
                         cluster, or name another node with --endpoints",
                        status.answered_by
                    );
                    Failure::new(Exit::NotFound, message)
                })?;
                printer.result(&keyring, || text_of(&keyring))
            }
        }
    }
}

/// The keyring on one line, here and in `status`.
pub(super) fn text_of(keyring: &KeyringStatus) -> String {
    let KeyringStatus { key_version, keys_under_old_data_keys, keys_not_resealed, has_old_data_keys, .. } =
        keyring;
    let older = match keys_under_old_data_keys {
        _ if !has_old_data_keys => "the only one".to_owned(),
        None => "counting the keys to re-encrypt".to_owned(),
        Some(0) => "done; the old data keys will be deleted soon".to_owned(),
        Some(_) if *keys_not_resealed > 0 => {
            format!("{keys_not_resealed} keys cannot be re-encrypted")
        }
        Some(1) => "1 key still needs to be re-encrypted".to_owned(),
        Some(keys) => format!("{keys} keys still need to be re-encrypted"),
    };
    format!("data key {key_version}: {older}")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_line_says_how_far_the_re_encryption_is() {
        let keyring = KeyringStatus { key_version: 3, has_old_data_keys: true, ..KeyringStatus::default() };
        let line = |old, not_resealed| {
            text_of(&KeyringStatus {
                keys_under_old_data_keys: old,
                keys_not_resealed: not_resealed,
                ..keyring
            })
        };
        assert_eq!(line(None, 0), "data key 3: counting the keys to re-encrypt");
        assert_eq!(line(Some(1_000), 0), "data key 3: 1000 keys still need to be re-encrypted");
        assert_eq!(line(Some(1), 0), "data key 3: 1 key still needs to be re-encrypted");
        assert_eq!(line(Some(2), 2), "data key 3: 2 keys cannot be re-encrypted");
        assert_eq!(line(Some(0), 0), "data key 3: done; the old data keys will be deleted soon");
        assert_eq!(
            text_of(&KeyringStatus { has_old_data_keys: false, ..keyring }),
            "data key 3: the only one"
        );
    }
}
