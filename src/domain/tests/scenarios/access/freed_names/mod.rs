//! Two computers that wrong rows, a reused name or a lost history confuse. The users of one must get no key of the other, and a
//! purge of one must delete no key of the other.

mod misfiled;
mod moves;
mod overruled;
mod purges;
mod undone;

use strongroom_domain::computers;
use strongroom_domain::computers::names::labels::MachineLabel;
use strongroom_domain::corrections::Correction;
use strongroom_domain::imports::sources::SourceLink;
use strongroom_domain::salvage::LostChange;
use strongroom_domain::salvage::keys::{missing, salvaged};
use strongroom_domain::state::memory::Memory;
use strongroom_domain::testing::all_keys;
use strongroom_values::deposit::{Renaming, RowNotes};

use self::Step::*;
use super::*;

/// Ada's successor on the old computer. Ben has the namesake.
const CARL: &str = r"CORP\carl";
/// The keys of the namesake are below this one, and the others are of the old computer.
const FIRST_OLD_KEY: u128 = 6;
const OLD_ID: &str = "de000000-0000-4000-8000-000000000001";
const NEW_ID: &str = "de000000-0000-4000-8000-000000000002";
const OLD_SERIAL: &str = "SN7OLD";
const NEW_SERIAL: &str = "SN7NEW";
/// The first two are names of the old computer, and the others of the namesake.
const NAMES: [&str; 4] = ["OLD", "THIRD", "PC-1", "NEXT"];
const ADAS_KEY: Step = Key("PC-1", 9, Some(ADA));

#[derive(Debug, Clone, Copy, PartialEq)]
enum Step {
    Key(&'static str, u128, Option<&'static str>),
    List(&'static str, &'static str),
    /// A row of Entra: its id, the name, and perhaps the owner.
    Device(&'static str, &'static str, Option<&'static str>),
    /// A key that has only an id of Entra.
    LoneKey(&'static str, u128),
    /// The same with its user.
    OwnedKey(&'static str, u128, &'static str),
    /// A key with such an id and a name.
    DeviceKey(&'static str, &'static str, u128),
    Serial(&'static str, &'static str),
    /// One row with a name, a serial number, a key and its user.
    WholeRow(&'static str, &'static str, u128, &'static str),
    /// An agent enrols, and sends this key and this user.
    Agent(&'static str, u8, &'static str),
    /// Undoes the last import that has named the computer.
    Undo(&'static str),
    /// Key 3 is older than the rename, and was misfiled.
    MoveKeyIn,
    Assign(&'static str, &'static str),
    Rename(&'static str),
    /// A source has this key under this name.
    RenameByImport(u128, &'static str),
    /// The same with `--correct`.
    MoveByImport(u128, &'static str),
    /// A row has the secret of the first key under the id of the second, perhaps with `--correct`.
    Secret(&'static str, u128, u128, bool),
    /// An agent of PC-1 proves key 9, and sends such a key.
    SecretOfAgent(u128, u128),
    /// An officer accepts each disputed key.
    AcceptRivals,
    Merge(&'static str, &'static str),
    Release(&'static str),
    Retire(&'static str),
    Reactivate(&'static str),
    /// Two officers ask for it after the wait.
    Purge(&'static str),
    Withdraw(u128),
    Move(u128, &'static str),
    /// The row of this key says that its computer is disabled.
    RetireByImport(u128, &'static str),
    Salvage,
    /// The salvage and these steps are lost too, and come back from that state.
    SalvageTwice(&'static [Step]),
    /// An officer accepts the key if its record has a name of its computer, and moves it there otherwise.
    Sort(u128),
    /// An officer accepts the key if it is under this name.
    Accept(u128, &'static str),
    /// `Sort` for every key. A copy under another id is withdrawn.
    SortAll,
}

struct Story {
    fleet: Fleet,
    lost: Vec<LostChange>,
    old_disk: Memory,
}

impl Story {
    fn new(saved: &[Step], lost: &[Step]) -> Self {
        Self::of(&[&[ADAS_KEY], saved].concat(), lost)
    }

    fn of(saved: &[Step], lost: &[Step]) -> Self {
        let mut fleet = Fleet::new();
        fleet.import("SPARE", &[(3, None, None)]);
        saved.iter().for_each(|step| take(&mut fleet, *step, &[]));
        let mut old_disk = Memory::default();
        let lost = fleet.losing(|fleet| {
            lost.iter().for_each(|step| take(fleet, *step, &[]));
            old_disk = fleet.replica.state.clone();
        });
        Self { fleet, lost, old_disk }
    }

    /// The keys that Ada, Carl and Ben get after `steps`.
    fn then(&mut self, steps: &[Step]) -> [Vec<u128>; 3] {
        for step in steps {
            if *step == Salvage {
                for key in all_keys(&self.old_disk) {
                    let mut own = salvaged(&self.old_disk, key).unwrap();
                    own.key.machine = sealed_for(&self.fleet.replica.state, &own.key.machine, "").unwrap();
                    let free =
                        missing(&self.fleet.replica.state, own.key.id, &own.key.fingerprint, None).unwrap();
                    if let Some(free) = free.filter(|free| *free != own.key.id) {
                        own.instead_of = Some(std::mem::replace(&mut own.key.id, free));
                    }
                    self.fleet.run(&caller(Role::Officer, "olga"), Action::Salvage(vec![own]));
                }
            }
            take(&mut self.fleet, *step, &self.lost);
        }
        let keys = Vec::from_iter((1..10).filter(|key| place_of(&self.fleet, *key).is_some()));
        [ADA, CARL, BEN].map(|name| self.fleet.keys_for(name, keys.clone()))
    }

    /// The keys that are stored after `steps`, without that of the spare computer.
    fn keeps(&mut self, steps: &[Step]) -> Vec<u128> {
        self.then(steps);
        (1..10).filter(|key| place_of(&self.fleet, *key).is_some_and(|place| place != id("SPARE"))).collect()
    }

    fn has_open_step(&mut self) -> bool {
        self.fleet.merge(&self.lost).iter().any(|kind| kind.ends_with('?'))
    }

    fn accept(&mut self, key: u128) {
        self.fleet.correct(Correction::RestoreKey { key_id: key_id(key) });
    }
}

fn place_of(fleet: &Fleet, key: u128) -> Option<MachineId> {
    computers::key(&fleet.replica.state, key_id(key)).unwrap().map(|own| own.machine)
}

/// Whether the record `name` has a key of the computer that is not `owner`'s. The cluster believes an officer who assigns a user
/// to such a record, so the officers of these stories look first.
fn has_key_of_another(fleet: &Fleet, name: &str, owner: &str) -> bool {
    let record = sealed_for(&fleet.replica.state, &id(name), "").unwrap();
    (1..10)
        .any(|key| (key < FIRST_OLD_KEY) != (owner == BEN) && place_of(fleet, key).as_ref() == Some(&record))
}

fn correct(fleet: &mut Fleet, correction: Correction) {
    fleet.try_to(&caller(Role::Officer, "olga"), Action::Correct(correction));
}

/// The undo of the last import that has named the computer.
fn last_undo(fleet: &Fleet, name: &str) -> Option<Correction> {
    let import = computers::access(&fleet.replica.state, &id(name)).unwrap()?.imports.0.pop()?;
    Some(Correction::UndoImport {
        import,
        keys: (1..10).map(key_id).collect(),
        machines: NAMES.map(id).into(),
    })
}

fn import_row(fleet: &mut Fleet, (name, key, owner): (&'static str, u128, Option<&str>), notes: RowNotes) {
    let escrow = fleet.key(name, "", key, owner);
    if escrow.machine.has_host_of(&id(name)) {
        return import_escrow(fleet, escrow, notes);
    }
    // A node does this for a row that reaches its machine by another name.
    if [OLD_SERIAL, NEW_SERIAL].contains(&name) {
        take(fleet, Serial(name, ""), &[]);
    }
    import_escrow(fleet, escrow, RowNotes { rename: Renaming::Never, ..notes });
}

fn import_escrow(fleet: &mut Fleet, escrow: Escrow, notes: RowNotes) {
    let request = RequestId(Uuid::from_u128(u128::MAX - u128::from(fleet.replica.index)));
    let row = ImportedKey { request, escrow, domain: String::new(), made_at: None };
    let rows = vec![(row, notes)];
    fleet.try_to(&caller(Role::Importer, "import"), Action::ImportKeys(rows));
}

/// The cluster may refuse a step.
fn take(fleet: &mut Fleet, step: Step, lost: &[LostChange]) {
    let label = |name, serial| MachineLabel::read(id(name), "", "", serial);
    match step {
        Key(name, key, owner) => import_row(fleet, (name, key, owner), RowNotes::default()),
        RenameByImport(key, name) => {
            import_row(fleet, (name, key, None), RowNotes { rename: Renaming::Now, ..RowNotes::default() })
        }
        MoveByImport(key, name) => {
            import_row(fleet, (name, key, None), RowNotes { overrules: true, ..RowNotes::default() })
        }
        Secret(name, secret, key, overrules) => {
            let escrow = Escrow { key_id: key_id(key), ..fleet.key(name, "", secret, None) };
            import_escrow(fleet, escrow, RowNotes { overrules, ..RowNotes::default() });
        }
        SecretOfAgent(secret, key) => {
            let agent = fleet.enrol(EnrolmentScope::Machine(id("PC-1")), "PC-1", 9).unwrap();
            for (secret, key) in [(9, 9), (secret, key)] {
                let escrow = Escrow { key_id: key_id(key), ..fleet.key("PC-1", "", secret, Some(ADA)) };
                fleet.try_to(&agent, Action::Escrow(escrow));
            }
        }
        AcceptRivals => {
            for key in all_keys(&fleet.replica.state).iter().filter(|key| key.state == KeyState::Disputed) {
                correct(fleet, Correction::RestoreKey { key_id: key.id });
            }
        }
        List(name, owner) => fleet.import_users(name, &[owner]),
        Device(source, name, owner) => {
            let link = SourceLink { source: id(source), label: label(name, ""), key: None };
            fleet.import_device(link, owner);
        }
        LoneKey(source, key) => drop(fleet.import_key(source, source, key)),
        OwnedKey(source, key, owner) => drop(fleet.import_owned_key(source, source, key, Some(owner))),
        DeviceKey(source, name, key) => drop(fleet.import_key(source, name, key)),
        WholeRow(name, serial, key, owner) => fleet.import_labelled(&label(name, serial), key, owner),
        Serial(name, serial) => {
            fleet.run(
                &caller(Role::Importer, "import"),
                Action::Access(AccessAction::Label(vec![label(name, serial)])),
            );
        }
        Agent(name, key, owner) => {
            if let Ok(agent) = fleet.enrol(EnrolmentScope::Machine(id(name)), name, key) {
                let serial = if owner == BEN { NEW_SERIAL } else { OLD_SERIAL };
                fleet.try_to(&agent, Action::Access(AccessAction::Label(vec![label(name, serial)])));
                fleet.try_to(&agent, Action::Escrow(fleet.key(name, "", key.into(), Some(owner))));
                let report =
                    MachineReport { name: name.to_owned(), ..fleet.document(name, &[owner], &[key.into()]) };
                fleet.try_to(&agent, Action::ReportCompliance(vec![report]));
            }
        }
        Undo(name) => last_undo(fleet, name).into_iter().for_each(|undo| correct(fleet, undo)),
        Sort(key) => {
            let homes = if key < FIRST_OLD_KEY { &NAMES[2..] } else { &NAMES[..2] };
            match place_of(fleet, key) {
                Some(place) if homes.contains(&place.as_str()) => {
                    correct(fleet, Correction::RestoreKey { key_id: key_id(key) })
                }
                Some(_) => correct(fleet, Correction::MoveKey { key_id: key_id(key), to: id(homes[0]) }),
                None => {}
            }
        }
        Accept(key, name) if place_of(fleet, key) == Some(id(name)) => {
            correct(fleet, Correction::RestoreKey { key_id: key_id(key) })
        }
        Accept(..) => {}
        SortAll => {
            for key in all_keys(&fleet.replica.state).iter().filter(|key| key.id.0.as_u128() > 9) {
                correct(fleet, Correction::WithdrawKey { key_id: key.id, reason: String::new() });
            }
            for key in (1..10).chain(1..10) {
                if place_of(fleet, key).is_some_and(|place| NAMES.contains(&place.as_str())) {
                    take(fleet, Sort(key), lost);
                }
            }
        }
        MoveKeyIn => correct(fleet, Correction::MoveKey { key_id: key_id(3), to: id("PC-1") }),
        Rename(to) => correct(fleet, Correction::Rename { machine: id("PC-1"), to: id(to) }),
        Merge(machine, into) => correct(fleet, Correction::Merge { machine: id(machine), into: id(into) }),
        Release(name) => drop(fleet.try_as_officer(AccessAction::Change(id(name), MachineChange::Release))),
        Assign(name, owner) if has_key_of_another(fleet, name, owner) => {}
        Assign(name, owner) => {
            drop(fleet.try_as_officer(AccessAction::Change(id(name), MachineChange::AddUser(user(owner)))))
        }
        Retire(name) => correct(fleet, Correction::Retire { machine: id(name), reason: String::new() }),
        Reactivate(name) => correct(fleet, Correction::Reactivate { machine: id(name) }),
        Purge(name) => {
            fleet.wait(30);
            for officer in ["olga", "otto"] {
                fleet.purge(officer, name);
            }
        }
        Withdraw(key) => {
            correct(fleet, Correction::WithdrawKey { key_id: key_id(key), reason: String::new() })
        }
        Move(key, to) => correct(fleet, Correction::MoveKey { key_id: key_id(key), to: id(to) }),
        RetireByImport(key, name) => {
            import_row(fleet, (name, key, None), RowNotes { is_retired: Some(true), ..RowNotes::default() })
        }
        Salvage => drop(fleet.merge(lost)),
        SalvageTwice(steps) => {
            let again =
                fleet.losing(|fleet| [Salvage].iter().chain(steps).for_each(|step| take(fleet, *step, lost)));
            if !again.is_empty() {
                fleet.merge(&again);
            }
        }
    }
}
