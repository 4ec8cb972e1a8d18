//! `strongroom rotation`: whether a machine owes a rotation, and the confirmation that it uses a new key.

use clap::Subcommand;
use strongroom_protocol::proto;
use strongroom_values::ids::{KeyId, MachineId};

use super::output::{facts, freshness, minute, table};
use super::{Failure, Global, Printer};

#[derive(Debug, Subcommand)]
pub(super) enum RotationCommand {
    /// Confirm that the new key now unlocks its drive, and that older keys of the same type no longer do.
    Confirm {
        /// The ID of the new key.
        #[arg(value_name = "KEY_ID")]
        key_id: KeyId,
        /// The computer that the key belongs to.
        #[arg(long, value_name = "ID", value_parser = MachineId::called)]
        machine: MachineId,
    },
    /// Show whether a computer must rotate a recovery key. The nearest node answers.
    Owed {
        /// The computer.
        #[arg(long, value_name = "ID", value_parser = MachineId::called)]
        machine: MachineId,
        /// Wait until the answering node has applied this log index. Receipts contain such an index.
        #[arg(long, value_name = "INDEX", default_value_t = 0)]
        min_index: u64,
    },
}

impl RotationCommand {
    pub(super) async fn run(self, global: &Global, printer: Printer) -> Result<(), Failure> {
        let client = global.client()?;
        match self {
            Self::Confirm { key_id, machine } => {
                let confirmed = client.confirm_key(&machine, key_id).await?;
                printer.result(&confirmed, || confirmed_text(&confirmed))
            }
            Self::Owed { machine, min_index } => {
                let owed = client.rotation(&machine, min_index).await?;
                printer.result(&owed, || owed_text(&owed))
            }
        }
    }
}

fn confirmed_text(confirmed: &proto::ConfirmKeyResponse) -> String {
    let replaced = match confirmed.replaced.as_slice() {
        [] => "no further keys".to_owned(),
        ids => ids.join("\n"),
    };
    let owed = match confirmed.owed_since_ms {
        Some(since) => format!("due since {}", minute(since)),
        None => "not due".to_owned(),
    };
    facts(&[
        ("key", confirmed.key_id.clone()),
        ("state", confirmed.state.clone()),
        ("replaced", replaced),
        ("rotation", owed),
        ("entry", confirmed.index.to_string()),
    ])
}

fn owed_text(owed: &proto::RotationResponse) -> String {
    let mut text = match owed.owed_since_ms {
        Some(since) => format!("key rotation has been due since {}", minute(since)),
        None => "no key rotation is due".to_owned(),
    };
    if !owed.keys.is_empty() {
        let rows = owed.keys.iter().map(|key| {
            let since = key.owes_since_ms.map_or_else(|| "awaiting confirmation".to_owned(), minute);
            vec![
                format!("{}\n  {}", key.key_id, key.kind),
                key.volume.clone(),
                format!("{}\n  {since}", key.state),
            ]
        });
        text.push_str("\n\n");
        text.push_str(&table(&["KEY ID, KIND", "VOLUME", "STATE, DUE SINCE"], &[], rows.collect()));
    }
    format!("{text}\n\n{}", freshness(owed.freshness.as_ref()))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn owed_rotations_and_pending_keys_fit_in_80_columns() {
        let disclosed = proto::RotationKey {
            key_id: "b0b1c2d3-0000-4000-8000-000000000001".into(),
            volume: "/dev/nvme0n1p2".into(),
            kind: "luks-recovery".into(),
            state: "disclosed".into(),
            escrowed_at_ms: 5,
            owes_since_ms: Some(1_700_000_000_000),
        };
        let pending =
            proto::RotationKey { state: "pending".into(), owes_since_ms: None, ..disclosed.clone() };
        let owed = proto::RotationResponse {
            owed_since_ms: Some(1_700_000_000_000),
            keys: vec![disclosed, pending],
            freshness: None,
        };
        let text = owed_text(&owed);
        assert!(text.starts_with("key rotation has been due since 2023-11-14 22:13 UTC\n"), "{text}");
        assert!(text.contains("awaiting confirmation"), "{text}");
        assert!(text.lines().all(|line| line.chars().count() <= 80), "{text}");
        assert!(owed_text(&proto::RotationResponse::default()).starts_with("no key rotation is due\n"));
    }
}
