//! Properties of any sequence of commands.

mod alone;
mod bulk;
pub(super) mod commands;
pub(super) mod compliance;
mod names;
mod rotation;

use proptest::prelude::*;
use strongroom_domain::audit::{self, Heads};
use strongroom_domain::callers::{self, Operation};
use strongroom_domain::compliance::upload::UploadOutcome;
use strongroom_domain::computers::reported::Merged;
use strongroom_domain::computers::{self, Computer, all_keys_of, key_of};
use strongroom_domain::context::requests::{RequestRow, RequestSlot};
use strongroom_domain::dispatch::{Action, Command, Reply};
use strongroom_domain::escrow::{Escrow, Escrowed};
use strongroom_domain::import_log::ImportOutcome;
use strongroom_domain::imports::key_rows::EscrowAnswer;
use strongroom_domain::keys::sealer::NoSealer;
use strongroom_domain::keys::sources::SecretRecord;
use strongroom_domain::keys::{KeyHistory, KeyRecord};
use strongroom_domain::reveals::RevealEvent;
use strongroom_domain::salvage::keys::SalvageOutcome;
use strongroom_domain::search::{self, find};
use strongroom_domain::state::Table;
use strongroom_domain::state::memory::Memory;
use strongroom_domain::state::terms::TermKind;
use strongroom_domain::testing::all_keys;
use strongroom_domain::trail::{AuditEvent, AuditRecord, follow};
use strongroom_domain::{cluster, policy};
use strongroom_trail::ChainHead;
use strongroom_values::ids::{KeyId, LogPosition, Role};
use strongroom_values::key_state::KeyState;

use self::commands::commands;

/// These properties are about keys that stay in their places, so a command ends where it would move one. The scenarios
/// of `access` cover moves.
fn apply(state: &mut Memory, position: LogPosition, command: &Command) -> Reply {
    command.apply(state, position, &NoSealer).unwrap().reply
}

/// Applies `commands` as the entries from `index` on.
fn play(state: &mut Memory, index: u64, commands: &[Command]) -> Vec<Reply> {
    (index..)
        .zip(commands)
        .map(|(index, command)| apply(state, LogPosition { term: 1, index }, command))
        .collect()
}

/// Whether an action may give the key `old` this new state. `rows` are those after the action.
fn may_follow(rows: &Memory, old: &KeyRecord, new: KeyState, action: &Action) -> bool {
    use KeyState::{Active, Disclosed, Pending, Retired};
    // A reveal discloses every key that has the secret.
    let has_same_secret = |id: KeyId| {
        computers::key(rows, id).unwrap().is_some_and(|shown| shown.fingerprint == old.fingerprint)
    };
    let is_seen = SecretRecord::read(rows, old.fingerprint).unwrap().seen_at.is_some();
    let (key, old) = (old.id, old.state);
    match (old, new) {
        (old, new) if old == new => true,
        (Active, Disclosed) => match action {
            Action::Reveal(reveal) => has_same_secret(reveal.key_id),
            Action::Reconcile(entry) => {
                entry.what.reveal().is_some_and(|reveal| reveal.was_shown() && has_same_secret(reveal.key_id))
            }
            Action::Salvage(_) => is_seen,
            _ => false,
        },
        (Pending | Retired, Active | Disclosed) => match action {
            Action::ConfirmKey(confirm) => confirm.key_id == key,
            Action::ReportCompliance(_) => true,
            _ => false,
        },
        (Pending | Active | Disclosed, Retired) => match action {
            Action::ConfirmKey(confirm) => confirm.key_id != key,
            Action::EscrowPending(_) => old == Pending,
            // The same secret came with an id of its own, or the device reports another key on the volume.
            Action::Escrow(escrow) => escrow.key_id_given && escrow.key_id != key,
            Action::ImportKeys(_) | Action::ReportCompliance(_) => true,
            _ => false,
        },
        _ => false,
    }
}

/// The reply to a repeated command, from the first one. `keys` are the keys in escrow.
fn repeated(mut reply: Reply, keys: &[KeyRecord]) -> Reply {
    let settle = |escrowed: &mut Escrowed| {
        escrowed.already_escrowed = true;
        // If a batch has one secret under several ids, any of these keys may answer.
        let same = keys.iter().filter(|key| {
            (&key.machine, &key.fingerprint, key.position)
                == (&escrowed.machine, &escrowed.fingerprint, escrowed.position)
        });
        escrowed.key_id = same.map(|key| key.id).min().unwrap_or(escrowed.key_id);
    };
    match &mut reply {
        Reply::Escrowed(escrowed) => settle(escrowed),
        Reply::EscrowedMany(answers) => {
            for answer in answers {
                if let EscrowAnswer::Escrowed(escrowed) = answer {
                    settle(escrowed);
                }
            }
        }
        Reply::ComplianceNoted(outcomes) => {
            for outcome in outcomes {
                if let UploadOutcome::Taken { merged, .. } = outcome
                    && *merged != Merged::Changed
                {
                    *merged = Merged::Repeated;
                }
            }
        }
        Reply::Salvaged(outcomes) => {
            for outcome in outcomes {
                if *outcome == SalvageOutcome::Kept {
                    *outcome = SalvageOutcome::KnownBefore;
                }
            }
        }
        Reply::MachinesImported(outcomes) => {
            for outcome in outcomes {
                if *outcome == ImportOutcome::Noted {
                    *outcome = ImportOutcome::KnownBefore;
                }
            }
        }
        _ => {}
    }
    reply
}

/// Every escrow in a command with its answer; none if the whole command was refused.
fn escrows<'a>(command: &'a Command, reply: &Reply) -> Vec<(&'a Escrow, EscrowAnswer)> {
    match (&command.action, reply) {
        (Action::Escrow(escrow) | Action::EscrowPending(escrow), Reply::Escrowed(escrowed)) => {
            vec![(escrow, EscrowAnswer::Escrowed(escrowed.clone()))]
        }
        (Action::Escrow(escrow) | Action::EscrowPending(escrow), Reply::OldDataKey { current }) => {
            vec![(escrow, EscrowAnswer::OldDataKey { current: *current })]
        }
        (Action::ImportKeys(batch), Reply::EscrowedMany(answers)) => {
            assert_eq!(batch.len(), answers.len());
            batch.iter().map(|(one, _)| &one.escrow).zip(answers.iter().cloned()).collect()
        }
        _ => Vec::new(),
    }
}

proptest! {
    #[test]
    fn the_same_entries_lead_to_the_same_state_wherever_a_replica_begins(
        commands in commands(), cut in any::<prop::sample::Index>(),
    ) {
        let mut whole = Memory::new();
        let replies = play(&mut whole, 1, &commands);

        let cut = cut.index(commands.len());
        let mut begun = Memory::new();
        let mut in_parts = play(&mut begun, 1, &commands[..cut]);
        let mut resumed = begun.clone();
        in_parts.extend(play(&mut resumed, 1 + cut as u64, &commands[cut..]));

        prop_assert_eq!(&resumed, &whole);
        prop_assert_eq!(&resumed, &whole);
        prop_assert_eq!(in_parts, replies);
    }

    #[test]
    fn a_repeated_command_is_answered_again_and_changes_nothing(commands in commands()) {
        let mut state = Memory::new();
        for (index, command) in (1..).step_by(2).zip(&commands) {
            let first = play(&mut state, index, std::slice::from_ref(command)).remove(0);
            let (keys, counted) = (all_keys(&state), state.counts());
            let second = play(&mut state, index + 1, std::slice::from_ref(command)).remove(0);
            prop_assert_eq!(state.counts(), counted);
            prop_assert_eq!(&all_keys(&state), &keys);
            // The leader checks the progress of its own steps before it goes on.
            if !matches!(command.action, Action::Reseal(_) | Action::DropDataKeys(_)) {
                prop_assert_eq!(repeated(second, &keys), repeated(first, &keys));
            }
        }
    }

    #[test]
    fn a_key_in_escrow_changes_only_its_state_and_its_data_key(commands in commands()) {
        let mut state = Memory::new();
        let mut before: Vec<KeyRecord> = Vec::new();
        for (index, command) in (1..).zip(&commands) {
            let reply = play(&mut state, index, std::slice::from_ref(command)).remove(0);
            for old in before {
                let new = computers::key(&state, old.id).unwrap().unwrap();
                prop_assert!(may_follow(&state, &old, new.state, &command.action), "{} to {} by {:?}", old.state, new.state, command.action);
                let KeyRecord { sealed, sealed_package, volume, .. } = new.clone();
                let adopted = !matches!(command.action, Action::Reseal(_))
                    ;
                if adopted {
                    // A package came later, or the device's own name for the volume.
                    prop_assert!(sealed_package.is_some() || old.sealed_package.is_none());
                    prop_assert!(volume == old.volume || old.volume.is_of_directory());
                } else if sealed != old.sealed || sealed_package != old.sealed_package {
                    prop_assert!(matches!(reply, Reply::Resealed(_)), "{:?}", reply);
                    let current = cluster::keyring(&state).unwrap().unwrap().current_key_version;
                    prop_assert!(new.is_sealed_under(current) && !old.is_sealed_under(current));
                    prop_assert_eq!(sealed_package.is_some(), old.sealed_package.is_some());
                }
                prop_assert_eq!(&new, &KeyRecord { state: new.state, sealed, sealed_package, volume, ..old });
            }
            before = all_keys(&state);
        }
    }

    #[test]
    fn an_acknowledged_key_is_found_unchanged(commands in commands()) {
        let mut state = Memory::new();
        let replies = play(&mut state, 1, &commands);
        let escrows = commands.iter().zip(&replies).flat_map(|(command, reply)| escrows(command, reply));
        for (escrow, answer) in escrows {
            let EscrowAnswer::Escrowed(escrowed) = answer else { continue };
            let key = computers::key(&state, escrowed.key_id).unwrap().unwrap();
            // An import is answered from the stored key even if that belongs to another computer.
prop_assert_eq!((&key.machine, key.kind, key.fingerprint), (&escrowed.machine, escrow.kind, escrow.fingerprint));
prop_assert!(key.machine == escrow.machine || escrowed.already_escrowed);

            prop_assert!(escrow.sealed_package.is_none() || key.sealed_package.is_some());
            prop_assert_eq!((key.position, key.escrowed_at), (escrowed.position, escrowed.at));

            let query = find::Query { machine: Some(key.machine.clone()), ..Default::default() };
            let found = search::find(&state, &query).unwrap();
            prop_assert!(found.keys.iter().any(|found| found.key == key));
        }
    }

    #[test]
    fn a_new_secret_is_stored_only_under_the_current_data_key(commands in commands()) {
        let mut state = Memory::new();
        for (index, command) in (1..).zip(&commands) {
            let current = cluster::keyring(&state).unwrap().map(|keyring| keyring.current_key_version);
            let before = state.clone();
            let reply = play(&mut state, index, std::slice::from_ref(command)).remove(0);
            let mut new = 0;
            for (escrow, answer) in escrows(command, &reply) {
                match answer {
                    EscrowAnswer::Escrowed(escrowed) if !escrowed.already_escrowed => {
                        new += 1;
                        prop_assert!( Some(escrow.sealed.key_version) == current);
                    }
                    EscrowAnswer::OldDataKey { current: newer } => {
                        prop_assert!( Some(newer) == current && escrow.sealed.key_version < newer);
                    }
                    _ => {}
                }
            }
            if let Reply::Salvaged(outcomes) = &reply {
                new += outcomes.iter().filter(|outcome| **outcome == SalvageOutcome::Kept).count();
            }
            prop_assert_eq!(state.count_terms(TermKind::Key), before.count_terms(TermKind::Key) + new);
            match (&command.action, reply) {
                (Action::Escrow(_) | Action::EscrowPending(_), Reply::OldDataKey { .. }) => {
                    prop_assert_eq!(state.count(Table::Request), before.count(Table::Request));
                }
                (Action::Salvage(_), Reply::OldDataKey { .. }) => {}
                (Action::Reseal(step), Reply::OldDataKey { .. }) => {
                    prop_assert!(Some(step.key_version) != current);
                }
                (_, Reply::OldDataKey { .. }) => panic!("{:?} seals no secret", command.action),
                _ => {}
            }
        }
    }

    #[test]
    fn older_data_keys_are_dropped_only_when_no_key_is_sealed_under_them(commands in commands()) {
        let mut state = Memory::new();
        for (index, command) in (1..).zip(&commands) {
            let reply = play(&mut state, index, std::slice::from_ref(command)).remove(0);
            let Some(pass) = cluster::resealing(&state).unwrap() else { continue };
            let current = cluster::keyring(&state).unwrap().unwrap().current_key_version;
            let keys: Vec<KeyRecord> = all_keys(&state);
            let behind = keys.iter().filter(|key| Some(key.id) <= pass.after || pass.done);
            let old = behind.filter(|key| key.sealed.key_version < pass.key_version).count() as u64;
            prop_assert!(old <= pass.left, "{old} of those looked at are under older data keys, {} known", pass.left);
            let is_dropped = matches!((&command.action, reply), (Action::DropDataKeys(_), Reply::Done));
            if is_dropped || (pass.dropped && pass.key_version == current) {
                prop_assert!(keys.iter().all(|key| key.is_sealed_under(current)));
            }
        }
    }

    #[test]
    fn a_key_is_shown_only_with_its_record_its_debt_and_the_right_to_it(commands in commands()) {
        let mut state = Memory::new();
        for (index, command) in (1..).zip(&commands) {
            let before = audit::heads(&state).unwrap();
            let reply = play(&mut state, index, std::slice::from_ref(command)).remove(0);
            let Reply::Revealed(shown) = reply else { continue };
            let Action::Reveal(reveal) = &command.action else { panic!("{:?} revealed a key", command.action) };
            prop_assert!(callers::allows(command.by.role, Operation::Recover));
            let key = computers::key(&state, reveal.key_id).unwrap().unwrap();
            let machine = computers::machine(&state, &key.machine).unwrap().unwrap();
            let history = key_of(&state, key.id).unwrap().history;
            prop_assert!(key.state != KeyState::Active);
            prop_assert!(key.state == KeyState::Disclosed || history.disclosed_at.is_some());
            if history.replaced_by.is_none() {
                prop_assert!(machine.rotation_owed_since.is_some_and(|since| since <= shown.at));
            }
            if command.by.role == Role::Helpdesk {
                prop_assert!(machine.access.users().contains(reveal.user.as_ref().unwrap()));
            }
            if let Some(user) = command.by.user() {
                prop_assert!(machine.access.users().contains(&user));
            }
            let followed = policy::policy(&state).unwrap();
            if shown.position.index == index && followed.needs_approval(&machine.id) {
                let record = AuditRecord::after(&state, shown.audit_sequence - 2, 1).unwrap().remove(0);
                let AuditEvent::Reveals(RevealEvent::ApprovalUsed { granted_by, .. }) = record.event else { panic!("unapproved") };
                prop_assert_ne!(granted_by.person(), command.by.person());
            }
            let record = AuditRecord::after(&state, shown.audit_sequence - 1, 1).unwrap().remove(0);
            prop_assert_eq!((record.by, record.position), (command.by.clone(), shown.position));
            // A new entry reveals the key with a new record, a repeated one with the old record.
            prop_assert_eq!(shown.position.index == index, shown.audit_sequence > before.audit.sequence);
        }
    }

    #[test]
    fn time_never_goes_back_and_the_audit_chain_is_valid(commands in commands()) {
        let mut state = Memory::new();
        let mut last = Heads::default();
        for (index, command) in (1..).zip(&commands) {
            play(&mut state, index, std::slice::from_ref(command));
            let heads = audit::heads(&state).unwrap();
            prop_assert!(heads.last_stamp >= last.last_stamp && heads.audit.sequence >= last.audit.sequence);
            last = heads;
        }
        let records: Vec<AuditRecord> = state.all().unwrap();
        prop_assert_eq!(follow(&records, ChainHead::default()), Ok(last.audit));
        prop_assert!(records.is_sorted_by_key(|record| (record.at, record.position)));
    }

    #[test]
    fn every_index_row_has_its_record_and_every_record_its_index_rows(commands in commands()) {
        let mut state = Memory::new();
        play(&mut state, 1, &commands);

        let machines: Vec<Computer> = state.all().unwrap();
        let mut keys = Vec::from_iter(machines.iter().flat_map(|machine| all_keys_of(&state, &machine.id).unwrap()));
        keys.sort_by_key(|stored| stored.key.id);
        prop_assert_eq!(computers::keys_after(&state, None, usize::MAX).unwrap(), Vec::from_iter(keys.into_iter().map(|own| own.key)));
        let apart: usize = machines.iter().map(|machine| machine.keys_apart).sum();
        prop_assert_eq!(state.count(Table::KeyApart), apart);

        let users: usize = machines.iter().map(|machine| machine.access.users().len()).sum();
        prop_assert_eq!(state.count_terms(TermKind::User), users);
        for machine in &machines {
            for user in machine.access.users() {
                prop_assert!(computers::of_user(&state, &user, usize::MAX).unwrap().contains(&machine.id));
            }
        }

        let requests: Vec<RequestRow> = state.all().unwrap();
        let slots: Vec<RequestSlot> = state.all().unwrap();
        prop_assert_eq!(slots.len(), requests.len());
        prop_assert!(requests.iter().all(|row| slots.iter().any(|slot| slot.request == row.request)));
    }

    #[test]
    fn an_active_key_has_no_history(commands in commands()) {
        let mut state = Memory::new();
        play(&mut state, 1, &commands);
        for key in all_keys(&state).iter().filter(|key| key.state == KeyState::Active) {
            prop_assert_eq!(key_of(&state, key.id).unwrap().history, KeyHistory::default());
        }
    }
}
