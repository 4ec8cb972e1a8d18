//! The report on a move from another system: which machines no longer depend on what was imported.

use super::judged::JudgedMachine;
use super::row::{Cell, columns};
use crate::compliance::FindingKind;
use crate::keys::{KeyRecord, KeyState};
use crate::values::ids::Role;

columns! {
    /// The columns of the report on a migration.
    COLUMNS, machine_row(judged: &JudgedMachine<'_>, progress: &Progress):
    "machine" Text = judged.machine_cell(),
    "computer_name" Text = judged.described(|known| &known.name),
    "domain" Text = judged.described(|known| &known.domain),
    "migration" Text = Cell::Text(progress.word.to_owned()),
    "imported_keys" Number = Cell::Number(progress.imported),
    "proved_keys" Number = Cell::Number(progress.proved),
    "findings" List = judged.findings_cell(),
    "users" List = judged.users_cell(),
    "last_contact" Time = Cell::time(judged.state_at.last_contact),
}

pub(super) struct Progress {
    word: &'static str,
    imported: u64,
    /// Current keys whose secrets an authoritative device has sent.
    proved: u64,
}

/// The row of a machine that has imported keys.
pub(super) fn row(judged: &JudgedMachine<'_>) -> Option<Vec<Cell>> {
    let (access, keys) =
        (judged.bundle.access.as_ref(), || judged.bundle.keys.iter().map(|known| &known.key));
    let imported =
        keys().filter(|key| key.escrowed_by.role == Role::Importer && key.state != KeyState::Withdrawn);
    let is_proved = |key: &&KeyRecord| {
        let is_sent = access.map_or(key.escrowed_by.role == Role::Agent, |access| {
            !access.is_only_imported(key) && !access.withheld.contains(&key.id)
        });
        is_sent && key.kind.opens_volume() && matches!(key.state, KeyState::Active | KeyState::Disclosed)
    };
    let (imported, proved) = (imported.count() as u64, keys().filter(is_proved).count() as u64);
    let is_in_doubt = judged.kinds().filter_map(|kind| kind.released()).any(|kind| {
        use FindingKind::{KeyDisputed, KeyNotProved, RecoveryKeyDoesNotOpen, RecoveryKeyMissing};
        matches!(kind, KeyDisputed | KeyNotProved | RecoveryKeyDoesNotOpen | RecoveryKeyMissing)
    });
    // A report lists the id of a key, which does not prove that the imported secret is right.
    let has_unproved_volume = judged.state().iter().flat_map(|state| &state.volumes).any(|volume| {
        let listed = volume.recovery_keys.as_deref().unwrap_or_default();
        !listed.is_empty() && !keys().filter(is_proved).any(|key| listed.contains(&key.id))
    });
    let word = match judged.state_at.last_contact {
        None => "waiting",
        Some(_) if proved == 0 || is_in_doubt || has_unproved_volume => "partly",
        Some(_) => "proved",
    };
    (imported > 0).then(|| machine_row(judged, &Progress { word, imported, proved }))
}
