//! The report on a move from another system: which machines no longer depend on what was imported.

use strongroom_values::ids::Role;
use strongroom_values::key_state::KeyState;
use strongroom_values::named;
use strongroom_values::words::FindingKind;

use super::judged::JudgedMachine;
use super::row::{Cell, columns};
use crate::keys::KeyRecord;

columns! {
    /// The columns of the report on a migration.
    COLUMNS, machine_row(judged: &JudgedMachine<'_>, progress: &Progress):
    "machine" Text = judged.machine_cell(),
    "computer_name" Text = judged.described(|known| &known.name),
    "domain" Text = judged.described(|known| &known.domain),
    "migration" Text = Cell::Text(progress.stage.to_string()),
    "imported_keys" Number = Cell::Number(progress.imported),
    "proved_keys" Number = Cell::Number(progress.proved),
    "findings" List = judged.findings_cell(),
    "users" List = judged.users_cell(),
    "last_contact" Time = Cell::time(judged.state_at.last_contact),
}

/// How far a machine with imported keys has come.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum MigrationStage {
    /// Its agent has not checked in yet.
    Waiting,
    /// Its agent has checked in, but has not sent all its keys.
    Partly,
    /// It no longer depends on the imported keys.
    Proved,
}

named!(MigrationStage, "state": Waiting = "waiting", Partly = "partly", Proved = "proved",);

pub(super) struct Progress {
    pub stage: MigrationStage,
    imported: u64,
    /// Current keys whose secrets an authoritative device has sent.
    proved: u64,
}

/// The row of a machine that has imported keys.
pub(super) fn row(judged: &JudgedMachine<'_>) -> Option<Vec<Cell>> {
    progress(judged).map(|progress| machine_row(judged, &progress))
}

/// `None` if the machine has no imported keys.
pub(super) fn progress(judged: &JudgedMachine<'_>) -> Option<Progress> {
    let (access, keys) =
        (&judged.bundle.machine.access, || judged.bundle.keys.iter().map(|known| &known.key));
    let imported =
        keys().filter(|key| key.escrowed_by.role == Role::Importer && key.state != KeyState::Withdrawn);
    let is_proved = |key: &&KeyRecord| {
        let is_sent = !access.is_only_imported(key) && !access.withheld.contains(&key.id);
        is_sent && key.kind.opens_volume() && matches!(key.state, KeyState::Active | KeyState::Disclosed)
    };
    let (imported, proved) = (imported.count() as u64, keys().filter(is_proved).count() as u64);
    let is_in_doubt = judged.kinds().any(|kind| {
        use FindingKind::{KeyDisputed, KeyNotProved, RecoveryKeyDoesNotOpen, RecoveryKeyMissing};
        matches!(kind, KeyDisputed | KeyNotProved | RecoveryKeyDoesNotOpen | RecoveryKeyMissing)
    });
    // A report lists the id of a key, which does not prove that the imported secret is right.
    let has_unproved_volume = judged.state().iter().flat_map(|state| &state.volumes).any(|volume| {
        let listed = volume.recovery_keys.as_deref().unwrap_or_default();
        !listed.is_empty() && !keys().filter(is_proved).any(|key| listed.contains(&key.id))
    });
    let stage = match judged.state_at.last_contact {
        None => MigrationStage::Waiting,
        Some(_) if proved == 0 || is_in_doubt || has_unproved_volume => MigrationStage::Partly,
        Some(_) => MigrationStage::Proved,
    };
    (imported > 0).then_some(Progress { stage, imported, proved })
}
