//! The files that an importer sends: the migration, the inventory's exports, and mistakes.

use std::collections::BTreeMap;

use strongroom_domain::access::names::resolve;
use strongroom_domain::access::records::labels::MachineLabel;
use strongroom_domain::command::{Action, EscrowAnswer, ImportedKey, Reply};
use strongroom_values::deposit::{Renaming, RowNotes};
use strongroom_values::ids::{MachineId, RequestId, Role, Timestamp, UserName};
use strongroom_values::inventory::{Description, ImportedMachine};
use strongroom_values::tally::DAY_MS;
use uuid::Uuid;

use super::agent::{Secrets, account, guid};
use super::node::{Caller, Node, id};
use super::world::{Day, People, Who, World};

#[derive(Default)]
pub struct Importer {
    /// The import that takes today's exports.
    file: Option<RequestId>,
    /// The rows that come again at the end of the file.
    deferred: Vec<(ImportedKey, RowNotes)>,
    /// The keys that the directory has of each computer, with their drives. It forgets none.
    directory: BTreeMap<usize, BTreeMap<u128, (usize, Timestamp)>>,
    /// A key that the former system has shown and replaced long ago.
    pub shown_long_ago: Option<u128>,
    /// Whom exports have ever named for each computer, and when first.
    pub named: BTreeMap<usize, BTreeMap<Who, Day>>,
}

fn importer() -> Caller {
    Caller::staff(Role::Importer, "import")
}

fn new_id(node: &mut Node) -> RequestId {
    RequestId(Uuid::from_u128(node.new_number()))
}

impl Importer {
    /// The row of a computer.
    pub fn export(&mut self, node: &mut Node, world: &World, pc: usize, users: &People) {
        let (computer, file) = (&world.computers[pc], *self.file.get_or_insert_with(|| new_id(node)));
        let label = MachineLabel::read(id(&computer.dns_name()), "", "", &computer.serial);
        let machine = node.label(file, &importer(), label);
        send_machine(node, file, machine, users.iter().map(|who| account(&world.people[*who])).collect());
        self.note_named(pc, users, world.day);
    }

    pub fn note_named(&mut self, pc: usize, users: &People, day: Day) {
        for who in users {
            self.named.entry(pc).or_default().entry(*who).or_insert(day);
        }
    }

    /// The directory learns the keys of today, and those from before the migration if `has_history`.
    pub fn note_keys(
        &mut self,
        node: &mut Node,
        drives: &[usize],
        secrets: &Secrets,
        pc: usize,
        has_history: bool,
    ) {
        let known = self.directory.entry(pc).or_default();
        for drive in drives {
            known.extend(secrets.dated(*drive).iter().map(|(number, made_at)| (*number, (*drive, *made_at))));
        }
        if has_history {
            let number = *self.shown_long_ago.insert(node.new_number());
            known.insert(number, (drives[0], Timestamp(node.now.0 - 700 * DAY_MS)));
        }
    }

    /// The rows of a computer's keys. A directory names a volume by its GUID.
    pub fn export_keys(&mut self, node: &mut Node, world: &World, pc: usize, users: &People) {
        let (computer, file) = (&world.computers[pc], self.file.unwrap());
        for (number, (drive, made_at)) in self.directory[&pc].clone() {
            let label = MachineLabel::read(id(&computer.dns_name()), "", "", &computer.serial);
            // A node drops a serial number that would take a stored key away from its machine.
            let named = resolve(&node.state, &label.machine, "").unwrap().id();
            let stays = node.key(number).is_some_and(|key| key.machine == named);
            let machine = if stays { named } else { label.place(&node.state).unwrap().id() };
            let mut escrow = node.seal(&importer(), &machine, &guid(drive).to_string(), number);
            escrow.user = users.first().map(|who| account(&world.people[*who]));
            let key =
                ImportedKey { request: new_id(node), escrow, domain: String::new(), made_at: Some(made_at) };
            let is_disclosed = self.shown_long_ago == Some(number);
            let row = (key, RowNotes { is_disclosed, rename: Renaming::Later, ..RowNotes::default() });
            if send_key(node, file, row.clone()) == Reply::EscrowedMany(vec![EscrowAnswer::Deferred]) {
                self.deferred.push(row);
            }
        }
    }

    pub fn end_file(&mut self, node: &mut Node) {
        let Some(file) = self.file.take() else { return };
        for (mut key, notes) in std::mem::take(&mut self.deferred) {
            key.escrow.machine = node.meant(&importer(), &key.escrow.machine);
            send_key(node, file, (key, RowNotes { rename: Renaming::Now, ..notes }));
        }
    }
}

/// A file of one row, without a serial number. Returns the id of the import.
pub fn import_one(node: &mut Node, name: &str, users: Vec<UserName>) -> RequestId {
    let file = new_id(node);
    send_machine(node, file, id(name), users);
    file
}

fn send_machine(node: &mut Node, file: RequestId, machine: MachineId, users: Vec<UserName>) {
    let row = (ImportedMachine { machine, description: Description::default(), users }, RowNotes::default());
    node.send_as(file, &importer(), Action::ImportMachines(vec![row]));
}

fn send_key(node: &mut Node, file: RequestId, row: (ImportedKey, RowNotes)) -> Reply {
    node.send_as(file, &importer(), Action::ImportKeys(vec![row]))
}
