//! The log entries of releases up to 0.4.0. They hold commands, which every replica has executed for itself.

use bytes::{Buf as _, Bytes};
use strongroom_domain::callers::reason::{Problem, Reason};
use strongroom_domain::callers::source::Credential;
use strongroom_domain::callers::{Operation, allows, must_name_user};
use strongroom_domain::cluster::{self, ClusterEvent};
use strongroom_domain::computers;
use strongroom_domain::dispatch::{Action, Command, Reply, unchecked};
use strongroom_domain::escrow::Escrow;
use strongroom_domain::keys::KeyringRecord;
use strongroom_domain::reveals::Reveal;
use strongroom_domain::reveals::decide::reason_for;
use strongroom_domain::salvage::keys::SalvagedKey;
use strongroom_domain::salvage::unapplied::{Unapplied, UnappliedKey, disputed};
use strongroom_domain::state::features::FeatureLevel;
use strongroom_domain::state::rows::ONLY_ROW;
use strongroom_domain::state::{Rows, RowsExt as _, StateError};
use strongroom_domain::trail::AuditEvent;
use strongroom_rows::{Tables, TablesMut};
use strongroom_store::StoreError;
use strongroom_store::format::FormatError;
use strongroom_values::ids::{KeyId, LogPosition, RequestId, Role};
use strongroom_values::key_state::KeyState;
use uuid::Uuid;

use crate::commands::OldCommand;
use crate::levels::LEVEL_OF_0_4;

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

    /// Executes its commands by today's rules. `state` must have been [converted](crate::converted).
    ///
    /// The log does not say what the old node answered. `level` is the feature level that it had, and follows the raises in
    /// the log. At level 14 today's rules decide as that node did, except that a user without a tie may have got a key,
    /// and that a denial may have other words, and so its audit record another hash. Below it, the old node may have granted
    /// more that today's rules refuse. Such a reveal is recorded as shown, and such a key is stored as disputed. Anything
    /// else stays refused.
    ///
    /// # Errors
    /// [`StoreError::Entry`] if it does not decode; [`StoreError::State`] if `state` cannot be read.
    pub fn execute(self, state: &mut impl TablesMut, level: &mut FeatureLevel) -> Result<(), StoreError> {
        let undecodable =
            |error: FormatError| StoreError::Entry { index: self.position.index, reason: error.to_string() };
        for bytes in self.encoded_commands().map_err(undecodable)? {
            let Some(mut old) = OldCommand::decode(bytes).map_err(undecodable)? else { continue };
            if let Action::RaiseFeatureLevel(raised) = old.command.action {
                // The state has a higher level by now. Without the record, all later ones would get other numbers.
                let reply = old.apply(state, self.position)?;
                if matches!(reply, Reply::FeatureLevel(_)) && raised > *level {
                    *level = raised;
                    let event = AuditEvent::Cluster(ClusterEvent::FeatureLevelRaised { level: raised });
                    unchecked::audit(state, self.position, &old.command, event)?;
                }
            } else if *level == LEVEL_OF_0_4 {
                if !(may_have_had_key(state, &old.command)?
                    && record_refused_reveals(state, self.position, &old)?)
                {
                    old.apply(state, self.position)?;
                }
            } else {
                // Up to level 12, an agent or an importer without a credential had a certificate that was issued by hand.
                if old.command.lacks_credential() {
                    old.command.source.credential = Credential::IssuedByHand;
                }
                execute_generously(state, self.position, &old)?;
            }
        }
        Ok(())
    }

    /// Adds the keys and keyrings of those commands that decode, without executing them.
    pub fn collect(self, found: &mut Unapplied) {
        let encoded = self.encoded_commands().into_iter().flatten();
        for OldCommand { command, .. } in encoded.filter_map(|bytes| OldCommand::decode(bytes).ok()?) {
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

/// Executes `command`, and keeps the reveal or the keys that today's rules refuse.
fn execute_generously(
    state: &mut impl TablesMut,
    position: LogPosition,
    old @ OldCommand { command, sealings }: &OldCommand,
) -> Result<(), StateError> {
    // Every release has refused all commands for another cluster.
    if cluster::cluster(state)?.is_none_or(|cluster| cluster.name != command.by.cluster) {
        return old.apply(state, position).map(drop);
    }
    if record_refused_reveals(state, position, old)? {
        return Ok(());
    }
    let (keys, reply) = (keys_in(command, position), old.apply(state, position)?);
    // Every release that has this command has asked for the sealings too, and has then proposed it again.
    let is_first_round = sealings.is_some() && reply == Reply::Unfinished;
    if is_first_round || matches!(reply, Reply::Escrowed(_)) {
        return Ok(());
    }
    keys.into_iter().try_for_each(|offered| keep_as_disputed(state, position, command, offered))
}

/// If today's rules refuse the reveals of a command, records them as shown. Returns whether it has.
fn record_refused_reveals(
    state: &mut impl TablesMut,
    position: LogPosition,
    old: &OldCommand,
) -> Result<bool, StateError> {
    let (reveals, mut is_recorded) = (reveals_in(&old.command), false);
    if !reveals.is_empty() && !matches!(old.apply(&mut DryRun(state), position)?, Reply::Revealed(_)) {
        for (request, reveal) in reveals {
            let single = Command { request, ..old.command.clone() };
            is_recorded |= unchecked::record_as_shown(state, position, &single, &reveal)?;
        }
    }
    Ok(is_recorded)
}

/// Whether `command` asks for a key for a user who has no tie to it, but may have got it by the rules of 0.4.0.
fn may_have_had_key(rows: &dyn Rows, command: &Command) -> Result<bool, StateError> {
    let (Action::Reveal(reveal) | Action::Escalate(reveal)) = &command.action else { return Ok(false) };
    let user = match command.by.role {
        Role::SelfService => command.by.user(),
        role => reveal.user.clone().filter(|_| must_name_user(role)),
    };
    let Some((user, key)) = user.zip(computers::key(rows, reveal.key_id)?) else { return Ok(false) };
    let reason = reason_for(rows, &key, &user, command.at)?;
    Ok(reason.problem() == Some(Problem::NoConfirmedUser)
        && !matches!(reason, Reason::NoUser | Reason::OtherAccount))
}

/// The keys that `command` asks to see. Each has a request ID of its own, which is the same in every retry.
fn reveals_in(command: &Command) -> Vec<(RequestId, Reveal)> {
    match &command.action {
        Action::Reveal(reveal) | Action::Escalate(reveal) => vec![(command.request, reveal.clone())],
        Action::RevealMany(page) => {
            let reason = format!("request {} for the keys of many computers", page.request);
            let single = |&key_id: &KeyId| {
                let request = Uuid::from_u128(command.request.0.as_u128() ^ key_id.0.as_u128());
                (RequestId(request), Reveal { key_id, user: None, reason: reason.clone() })
            };
            page.keys.iter().map(single).collect()
        }
        _ => Vec::new(),
    }
}

/// Stores a key of `command` that is still missing, unless no release would have accepted it.
fn keep_as_disputed(
    state: &mut impl TablesMut,
    position: LogPosition,
    command: &Command,
    mut offered: UnappliedKey,
) -> Result<(), StateError> {
    let operation = if offered.is_salvaged { Operation::Salvage } else { Operation::Escrow };
    // Every release that could replace the data key has made the sender seal such a key again.
    let current = state.required::<KeyringRecord>(ONLY_ROW)?.current_key_version;
    if !allows(command.by.role, operation) || !offered.key.is_sealed_under(current) {
        return Ok(());
    }
    offered.key.state = disputed(offered.key.state);
    // A secret is sealed for its id, so it cannot be stored under another one. No release has acknowledged a key whose id
    // was taken without having it sealed again.
    if computers::key(state, offered.key.id)?.is_some() {
        return Ok(());
    }
    offered.judged(state)?.map_or(Ok(()), |found| unchecked::keep_key(state, position, command, &found))
}

/// Rows that forget what is written to them, to learn the answer to a command.
struct DryRun<'a>(&'a dyn Tables);

impl Tables for DryRun<'_> {
    fn get(&self, table: u8, key: &[u8]) -> Result<Option<Bytes>, StateError> {
        self.0.get(table, key)
    }

    fn range(
        &self,
        table: u8,
        prefix: &[u8],
        after: Option<&[u8]>,
        limit: usize,
    ) -> Result<Vec<Bytes>, StateError> {
        self.0.range(table, prefix, after, limit)
    }
}

impl TablesMut for DryRun<'_> {
    fn set(&mut self, _: u8, _: &[u8], _: &dyn Fn(&mut Vec<u8>)) {}

    fn unset(&mut self, _: u8, _: &[u8]) {}

    fn fail(&mut self, _: StateError) {}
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
        Action::Salvage(keys) | Action::HandedOverKeys(keys) => keys.iter().map(salvaged).collect(),
        Action::Escrow(escrow) => vec![offered(escrow, KeyState::Active)],
        Action::EscrowPending(escrow) => vec![offered(escrow, KeyState::Pending)],
        Action::ImportKeys(keys) => keys.iter().map(|(key, _)| imported(&key.escrow)).collect(),
        _ => Vec::new(),
    }
}

fn keyring_in(command: &Command) -> Option<&KeyringRecord> {
    match &command.action {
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
