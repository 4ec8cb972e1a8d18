//! The log entries of releases up to 0.4.0. They hold commands, which every replica has executed for itself.

use bytes::Buf as _;
use strongroom_domain::apply::unapplied::{Unapplied, UnappliedKey};
use strongroom_domain::cluster::KeyringRecord;
use strongroom_domain::command::filing::Filing;
use strongroom_domain::command::{Action, Command, Escrow, SalvagedKey};
use strongroom_domain::latest::{AddedAction, StoredCommand};
use strongroom_domain::state::cache::Cached;
use strongroom_domain::state::growth::Grown;
use strongroom_store::StoreError;
use strongroom_store::format::{self, FormatError};
use strongroom_store::transaction::Transaction;
use strongroom_values::ids::LogPosition;
use strongroom_values::key_state::KeyState;

/// The version and the kind of such a log record. At least one command follows, each behind a length of four bytes.
const HEADER: &[u8] = &[1, 1];

/// A log entry with commands.
#[derive(Debug, Clone, Copy)]
pub struct OldEntry<'a> {
    position: LogPosition,
    body: &'a [u8],
}

impl<'a> OldEntry<'a> {
    /// The entry in `record`, if that is of the old kind.
    pub fn of(position: LogPosition, record: &'a [u8]) -> Option<Self> {
        record.strip_prefix(HEADER).map(|body| Self { position, body })
    }

    /// Executes its commands.
    ///
    /// # Errors
    /// [`StoreError::Entry`] if it does not decode; [`StoreError::State`] if `state` cannot be read.
    pub fn execute(self, state: &mut Transaction) -> Result<(), StoreError> {
        let undecodable =
            |error: FormatError| StoreError::Entry { index: self.position.index, reason: error.to_string() };
        let mut state = Cached::new(state);
        for bytes in self.encoded_commands().map_err(undecodable)? {
            decode(bytes).map_err(undecodable)?.apply(&mut state, self.position)?;
        }
        Ok(())
    }

    /// Adds the keys and keyrings of those commands that decode, without executing them.
    pub fn collect(self, found: &mut Unapplied) {
        for command in self.encoded_commands().into_iter().flatten().filter_map(|bytes| decode(bytes).ok()) {
            found.keyrings.extend(keyring_in(&command).cloned());
            found.keys.extend(keys_in(&command, self.position));
        }
    }

    pub(crate) fn encoded_commands(self) -> Result<Vec<&'a [u8]>, FormatError> {
        let (mut rest, mut commands) = (self.body, Vec::new());
        while commands.is_empty() || !rest.is_empty() {
            let length = rest.try_get_u32_le().map_err(|_| FormatError::Truncated)?;
            commands.push(rest.split_off(..length as usize).ok_or(FormatError::Truncated)?);
        }
        Ok(commands)
    }
}

fn decode(bytes: &[u8]) -> Result<Command, FormatError> {
    format::decode(bytes).map(StoredCommand::into_command)
}

/// The keys as `command` would have stored them, unless it was refused.
fn keys_in(command: &Command, position: LogPosition) -> Vec<UnappliedKey> {
    let offered = |escrow: &Escrow, state| {
        let state = if command.source.device().is_some() { KeyState::Disputed } else { state };
        UnappliedKey { key: escrow.to_record(state, &command.by, command.at, position), is_salvaged: false }
    };
    let imported = |escrow| offered(escrow, KeyState::Disputed);
    let salvaged = |found: &SalvagedKey| UnappliedKey { key: found.key.clone(), is_salvaged: true };
    match &command.action {
        Grown::Released(Action::Salvage(keys)) | Grown::Added(AddedAction::HandedOverKeys(keys)) => {
            keys.iter().map(salvaged).collect()
        }
        Grown::Released(action) => match action {
            Action::Escrow(escrow) => vec![offered(escrow, KeyState::Active)],
            Action::EscrowPending(escrow) => vec![offered(escrow, KeyState::Pending)],
            Action::Filing(Filing::Escrow(escrow, state), _) => vec![offered(escrow, *state)],
            Action::EscrowMany(keys) => keys.iter().map(|key| imported(&key.escrow)).collect(),
            Action::ImportKeys(keys) => keys.iter().map(|key| imported(&key.escrow)).collect(),
            Action::Filing(Filing::ImportKeys(keys), _) => {
                keys.iter().map(|(key, _)| imported(&key.escrow)).collect()
            }
            _ => Vec::new(),
        },
        Grown::Added(_) => Vec::new(),
    }
}

fn keyring_in(command: &Command) -> Option<&KeyringRecord> {
    match command.action.released()? {
        Action::Initialize(first) => Some(&first.keyring),
        Action::AdmitNode(admit) => Some(&admit.keyring),
        Action::RemoveNode(remove) => Some(&remove.keyring),
        Action::RecoverCluster(recover) => Some(&recover.keyring),
        Action::RotateKeyring(keyring)
        | Action::DropDataKeys(keyring)
        | Action::ChangeRecipients(_, Some(keyring)) => Some(keyring),
        _ => None,
    }
}
