//! Makes today's commands of those in the log of an earlier release.

use rmpv::Value;
use serde::Deserialize;
use serde::de::DeserializeOwned;
use strongroom_domain::callers::scope::Scope;
use strongroom_domain::callers::source::{Credential, RecordedSource, Source, Subject};
use strongroom_domain::computers::names::labels::MachineLabel;
use strongroom_domain::corrections::Correction;
use strongroom_domain::dispatch::{Action, Command, Reply};
use strongroom_domain::escrow::Escrow;
use strongroom_domain::imports::key_rows::ImportedKey;
use strongroom_domain::imports::sources::SourceLink;
use strongroom_domain::keys::sealer::{KeyPlace, Resealed, Sealer, Sealing};
use strongroom_domain::keys::{KeyRecord, KeyringRecord};
use strongroom_domain::reseal::{ResealedKey, with_new_sealing};
use strongroom_domain::state::{State, StateError};
use strongroom_store::format::FormatError;
use strongroom_values::deposit::RowNotes;
use strongroom_values::ids::{DeviceId, Identity, KeyId, LogPosition, MachineId, RequestId, Timestamp};
use strongroom_values::inventory::ImportedMachine;
use strongroom_values::key_state::KeyState;

use crate::old::access::convert_change;
use crate::old::edit::{self, field, items};

/// A command of an earlier release.
#[derive(Debug)]
pub(crate) struct OldCommand {
    pub command: Command,
    /// `None` if the node would not have sent it again with any.
    pub sealings: Option<Sealings>,
}

/// The plain record of a command.
#[derive(Deserialize)]
struct PlainCommand<A> {
    request: RequestId,
    at: Timestamp,
    by: Identity,
    source: RecordedSource,
    action: (Option<FurtherFields>, A),
}

/// What a command has from level 13 on.
#[derive(Deserialize)]
struct FurtherFields {
    credential: Credential,
}

/// The actions that have another shape today. All others have kept their names and fields.
#[derive(Deserialize)]
#[cfg_attr(test, derive(serde::Serialize))]
pub(crate) enum Replaced {
    EscrowMany(Vec<BatchedEscrow>),
    ImportMachines(Vec<ImportedMachine>),
    ImportKeys(Vec<ImportedKey>),
    Filing(Filing, Sealings),
    JoinSources { links: Vec<OldLink>, sealings: Sealings },
    Review(Vec<ReviewedMachine>),
}

#[derive(Deserialize)]
#[cfg_attr(test, derive(serde::Serialize))]
pub(crate) struct OldLink {
    pub source: MachineId,
    pub label: MachineLabel,
    #[serde(default)]
    pub key: Option<KeyId>,
    /// The importer had stored the key apart from the computer in the label.
    #[serde(default)]
    pub is_apart: bool,
}

#[derive(Deserialize)]
#[cfg_attr(test, derive(serde::Serialize))]
pub(crate) struct BatchedEscrow {
    pub request: RequestId,
    pub escrow: Escrow,
}

#[derive(Deserialize)]
#[cfg_attr(test, derive(serde::Serialize))]
pub(crate) enum Filing {
    Escrow(Escrow, KeyState),
    ImportKeys(Vec<(ImportedKey, RowNotes)>),
    ImportMachines(Vec<(ImportedMachine, RowNotes)>),
    Correct(Correction),
    IndexSecrets,
}

impl OldCommand {
    /// Executes it by today's rules.
    pub fn apply(&self, state: &mut dyn State, position: LogPosition) -> Result<Reply, StateError> {
        let mut command = self.command.clone();
        // Earlier releases have named the person who enrolled a device as the user of its key.
        if let Action::ImportKeys(keys) = &mut command.action {
            keys.iter_mut().for_each(|(_, notes)| notes.only_proposes = true);
        }
        // Their officers had no way to say that, and agreed to the deletion of all keys.
        if let Action::Correct(Correction::Purge { all_keys, .. }) = &mut command.action {
            *all_keys = true;
        }
        Ok(command.apply(state, position, self)?.reply)
    }

    /// `None` for a step of an old migration, which the upgrade or the next leader does again.
    pub fn decode(bytes: &[u8]) -> Result<Option<Self>, FormatError> {
        let mut plain = edit::tree("Command", bytes)?;
        if let [_, action] = items(&mut plain, "action")
            && let Some(salvage) = field(action, "SalvageChanges")
        {
            let changes = items(salvage, "changes").iter_mut();
            changes.filter_map(|lost| field(lost, "change")).try_for_each(convert_change)?;
        }
        decode_as(&plain, Replaced::action).or_else(|_| decode_as(&plain, |same| Some((same, None))))
    }
}

fn decode_as<A: DeserializeOwned>(
    plain: &Value,
    action_of: impl FnOnce(A) -> Option<(Action, Option<Sealings>)>,
) -> Result<Option<OldCommand>, FormatError> {
    let PlainCommand { request, at, by, source, action: (fields, action) } = edit::read(plain)?;
    let source = match fields {
        Some(FurtherFields { credential }) => Source::new(source.node, source.address).with(credential),
        None => with_credential_in_address(&source),
    };
    Ok(action_of(action).map(|(action, sealings)| OldCommand {
        command: Command { request, at, by, source, action },
        sealings,
    }))
}

/// Up to level 12, the credential is text behind the caller's address. A text that names none stays a part of that.
fn with_credential_in_address(source: &RecordedSource) -> Source {
    let (address, text) = source.address.split_once(' ').unwrap_or((&source.address, ""));
    // The subject comes last, because it may contain anything.
    let (scope, text) = text.strip_prefix("scope=").map_or((None, text), |text| {
        text.split_once(' ').map_or((Some(text), ""), |(scope, rest)| (Some(scope), rest))
    });
    let id = |mark| text.strip_prefix(mark)?.parse().ok().map(DeviceId);
    let credential = match (id("device="), id("profile="), text.strip_prefix("subject="), scope) {
        (None, None, None, None) => return Source::new(source.node, &source.address),
        (Some(device), ..) => Credential::Device(device),
        (_, Some(profile), ..) => Credential::Profile(profile),
        (.., subject, scope) => Credential::Account {
            subject: Subject(subject.unwrap_or_default().to_owned()),
            scope: Scope::stated(scope),
        },
    };
    Source::new(source.node, address).with(credential)
}

impl Replaced {
    pub fn action(self) -> Option<(Action, Option<Sealings>)> {
        fn without_notes<T>(rows: impl IntoIterator<Item = T>) -> Vec<(T, RowNotes)> {
            rows.into_iter().map(|row| (row, RowNotes::default())).collect()
        }
        let imported = |BatchedEscrow { request, escrow }| ImportedKey {
            request,
            escrow,
            domain: String::new(),
            made_at: None,
        };
        let action = match self {
            Self::EscrowMany(keys) => Action::ImportKeys(without_notes(keys.into_iter().map(imported))),
            Self::ImportMachines(machines) => Action::ImportMachines(without_notes(machines)),
            Self::ImportKeys(keys) => Action::ImportKeys(without_notes(keys)),
            // The next leader checks once more that all computers are done.
            Self::Review(joins) if joins.is_empty() => return None,
            Self::Review(joins) => {
                let machines = joins.iter().map(|join| join.machine.clone()).collect();
                return Some((Action::Review(machines), Some(Sealings { copies: Vec::new(), joins })));
            }
            Self::Filing(filing, sealings) => return Some((filing.action()?, Some(sealings))),
            Self::JoinSources { links, sealings } => {
                let links = links.into_iter().filter(|link| !link.is_apart);
                let links = Vec::from_iter(links.map(|OldLink { source, label, key, .. }| SourceLink {
                    source,
                    label,
                    key,
                }));
                return (!links.is_empty()).then_some((Action::JoinSources { links }, Some(sealings)));
            }
        };
        Some((action, None))
    }
}

impl Filing {
    pub fn action(self) -> Option<Action> {
        Some(match self {
            Self::Escrow(escrow, KeyState::Pending) => Action::EscrowPending(escrow),
            Self::Escrow(escrow, _) => Action::Escrow(escrow),
            Self::ImportKeys(keys) => Action::ImportKeys(keys),
            Self::ImportMachines(machines) => Action::ImportMachines(machines),
            Self::Correct(correction) => Action::Correct(correction),
            Self::IndexSecrets => return None,
        })
    }
}

/// The keys that a command moves, sealed for their next places. The rules of earlier releases asked for those, and the
/// node sent the command again with them. So the log has all that it takes to move them again, without the keyring.
#[derive(Debug, Default, Deserialize)]
#[serde(transparent)]
#[cfg_attr(test, derive(serde::Serialize))]
pub(crate) struct Sealings {
    pub copies: Vec<SealedCopy>,
    #[serde(skip)]
    pub joins: Vec<ReviewedMachine>,
}

/// A computer with its keys, sealed for the computer that it joins.
#[derive(Debug, Deserialize)]
#[cfg_attr(test, derive(serde::Serialize))]
pub(crate) struct ReviewedMachine {
    pub machine: MachineId,
    pub into: Option<MachineId>,
    pub keys: Vec<ResealedKey>,
}

#[derive(Debug, Deserialize)]
#[cfg_attr(test, derive(serde::Serialize))]
pub(crate) struct SealedCopy {
    pub key: ResealedKey,
    pub to: KeyPlace,
}

impl Sealer for OldCommand {
    fn seal(&self, keyring: &KeyringRecord, moves: &[(&KeyRecord, KeyPlace)]) -> Result<Sealing, StateError> {
        let resealed = |(key, to): &(&KeyRecord, KeyPlace)| {
            let Sealings { copies, joins } = self.sealings.as_ref()?;
            let copies = copies.iter().filter(|copy| copy.to == *to).map(|copy| &copy.key);
            let joins = joins.iter().filter(|join| join.into.as_ref() == Some(&to.machine));
            let KeyRecord { sealed, sealed_package, .. } = copies
                .chain(joins.flat_map(|join| &join.keys))
                .filter(|copy| copy.key_id == key.id)
                .find_map(|copy| with_new_sealing((*key).clone(), copy, keyring.current_key_version))?;
            Some(Resealed { sealed, sealed_package })
        };
        Ok(moves.iter().map(resealed).collect::<Option<_>>().map_or(Sealing::Later, Sealing::Done))
    }
}
