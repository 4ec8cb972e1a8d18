//! The officer. She knows the truth once she looks into a case, and looks only when something asks for her. Each command
//! of hers counts as one action.

use std::collections::{BTreeMap, BTreeSet};

use strongroom_domain::access::changes::{AccessAction, MachineChange};
use strongroom_domain::access::credentials::enrolment::{EnrolmentAction, EnrolmentScope};
use strongroom_domain::access::names::find_by_name;
use strongroom_domain::access::records::devices::TrustLevel;
use strongroom_domain::command::correction::Correction;
use strongroom_domain::command::{Action, Reply, Reveal};
use strongroom_domain::machines::MachineRecord;
use strongroom_domain::reports::lookup;
use strongroom_values::ids::{DeviceId, EnrolmentKeyId, MachineId, Role};
use strongroom_values::key_state::KeyState;
use uuid::Uuid;

use super::agent::account;
use super::causes::{Case, Cause, why_shut_out};
use super::life::EXPORT_EVERY;
use super::node::{Caller, id, key_id};
use super::play::{ASSET_TAG, Company};
use super::world::{Computer, Day, Event, People, Proof, Who, World};

/// How long it takes to notice a refused device, and to carry a key to it.
const ERRAND_DAYS: Day = 7;
/// She reads the findings on one day of so many.
const FINDINGS_EVERY: Day = 10;

const ROUTINE: Cause = Cause::chosen("routine: a hand-over, loan or leaver of which she is told");
const LOST: Cause = Cause::chosen("a restore has lost what vouched for the device, or its new name");
const MISTAKE: Cause = Cause::chosen("routine: an importer's mistake");

/// What she has ordered. Computers and people are by their places in the world.
#[derive(Default)]
pub struct Officer {
    /// Her assignments that stand.
    pub added: BTreeMap<(usize, Who), Day>,
    /// Her removals that no assignment has followed.
    pub removed: BTreeMap<(usize, Who), Day>,
    pub released: BTreeSet<Who>,
    /// The devices that she has accepted or rejected.
    settled: BTreeSet<DeviceId>,
    /// The new names of computers that she has merged.
    merged: BTreeSet<String>,
    has_withdrawn: bool,
}

pub fn olga() -> Caller {
    Caller::staff(Role::Officer, "olga")
}

fn correction(correction: Correction) -> Action {
    Action::Correct(correction)
}

impl Company {
    /// The machine that has the computer's key, or else its name.
    fn machine_of(&self, world: &World, pc: usize) -> Option<MachineId> {
        let computer = &world.computers[pc];
        let stored = self.secrets.of(computer.drives[0]).into_iter().rev().find_map(|key| self.node.key(key));
        let by_agent = || self.node.known(self.agents[&pc].name()?.as_str());
        stored.map(|key| key.machine).or_else(by_agent).or_else(|| self.node.known(&computer.dns_name()))
    }

    /// Returns whether the cluster has taken the order. One that it refuses is no work: its pages would not offer it.
    fn order(&mut self, world: &World, cause: Cause, action: Action) -> bool {
        let is_taken = !matches!(self.node.send(&olga(), action), Reply::Refused(_));
        if is_taken {
            self.count_action(world, cause);
        }
        is_taken
    }

    fn change(&mut self, world: &World, pc: usize, cause: Cause, change: MachineChange) -> bool {
        let Some(mut machine) = self.machine_of(world, pc) else { return false };
        // She types the name that the computer has today, and a node passes that on if it finds this machine alone.
        let typed = id(&world.computers[pc].host);
        if matches!(change, MachineChange::AddUser(_))
            && find_by_name(&self.node.state, &typed).unwrap() == [machine.clone()]
        {
            machine = typed;
        }
        self.order(world, cause, Action::Access(AccessAction::Change(machine, change)))
    }

    fn add_user(&mut self, world: &World, pc: usize, who: Who, cause: Cause) {
        if self.change(world, pc, cause, MachineChange::AddUser(account(&world.people[who]))) {
            self.officer.added.insert((pc, who), world.day);
            self.officer.removed.remove(&(pc, who));
        }
    }

    fn settle(&mut self, world: &World, pc: usize, cause: Cause, device: DeviceId, is_real: bool) {
        let change = if is_real { MachineChange::AcceptDevice } else { MachineChange::RejectDevice };
        if !self.officer.settled.contains(&device) && self.change(world, pc, cause, change(device)) {
            self.officer.settled.insert(device);
        }
    }

    fn release(&mut self, world: &World, who: Who, cause: Cause) {
        let release =
            AccessAction::ReleasePerson { name: account(&world.people[who]), keeps_machines: false };
        if self.order(world, cause, Action::Access(release)) {
            self.officer.released.insert(who);
        }
    }

    /// In a company with a routine she removes whoever gives a computer away, and leaves the rest to sign-ins and calls.
    /// Elsewhere she only ends her own assignments, which never lapse.
    pub fn hand_on(&mut self, world: &World, pc: usize, from: &People, to: &People, is_told: bool) {
        for who in from.difference(to).copied() {
            let was_added = self.officer.added.remove(&(pc, who)).is_some();
            let cause = if is_told { ROUTINE } else { Cause::chosen("ends an assignment that she has made") };
            let remove = MachineChange::RemoveUser(account(&world.people[who]));
            if (is_told || was_added) && self.change(world, pc, cause, remove) {
                self.officer.removed.insert((pc, who), world.day);
            }
        }
        // The lender is known to her, and gets the computer back in writing.
        for who in to.difference(from).copied() {
            let is_lender = world.computers[pc].busy_until == world.day + 1;
            if is_told && is_lender {
                self.add_user(world, pc, who, ROUTINE);
            }
        }
    }

    pub fn release_leaver(&mut self, world: &World, pc: usize, who: Who) {
        self.release(world, who, ROUTINE);
        if let Some(machine) = self.machine_of(world, pc) {
            self.order(world, ROUTINE, correction(Correction::Rotate { machine }));
        }
    }

    pub fn undo_wrong_import(&mut self, world: &World) {
        let machines = self.node.state.all::<MachineRecord>().unwrap().into_iter().map(|record| record.id);
        let (import, machines) = (self.wrong_import.unwrap(), machines.collect());
        self.order(world, MISTAKE, correction(Correction::UndoImport { import, keys: Vec::new(), machines }));
    }

    pub fn merge_tag(&mut self, world: &World, pc: usize) {
        if let (Some(machine), Some(into)) = (self.node.known(ASSET_TAG), self.machine_of(world, pc)) {
            self.order(world, MISTAKE, correction(Correction::Merge { machine, into }));
        }
    }

    /// Somebody needs a key. If self-service refuses, she mends what she can, and the advanced desk reads the key out.
    pub fn recover(&mut self, world: &World, pc: usize, drive: usize, who: Who) {
        let Some(number) = self.secrets.of(drive).into_iter().rfind(|key| self.node.key(*key).is_some())
        else {
            return;
        };
        self.sign_in(world, who);
        let is_refused = |company: &Self| company.key_for(world, drive, who).is_none();
        if is_refused(self) && world.drives[drive].people.contains(&who) {
            let cause = Case::new(self, world, pc, drive, who).before_today().why_refused().of_call();
            if self.turned_away.contains(&who) {
                self.release(world, world.people[who].namesake.unwrap_or(who), cause);
                self.sign_in(world, who);
            }
            if is_refused(self) {
                self.add_user(world, pc, who, cause);
            }
            if let Some(device) = self.agents[&pc].device().filter(|_| is_refused(self)) {
                self.settle(world, pc, cause, device, true);
            }
            if is_refused(self) && !self.officer.added.contains_key(&(pc, who)) {
                self.add_user(world, pc, who, cause);
            }
        }
        let reveal = Reveal { key_id: key_id(number), user: None, reason: "recovery".to_owned() };
        self.node.send(&Caller::staff(Role::HelpdeskAdvanced, "lead"), Action::Reveal(reveal));
    }

    pub fn look_at_reports(&mut self, world: &World) {
        for pc in 0..world.computers.len() {
            if self.agents[&pc].shut_out_since.is_some_and(|since| since + ERRAND_DAYS <= world.day) {
                self.carry_key(world, pc);
            }
            if world.day % FINDINGS_EVERY == FINDINGS_EVERY - 1 {
                self.merge_renamed(world, pc);
                self.read_findings(world, pc);
            }
        }
    }

    /// A refused device needs a key that is made for its name.
    fn carry_key(&mut self, world: &World, pc: usize) {
        let (computer, key) = (&world.computers[pc], EnrolmentKeyId(Uuid::from_u128(self.node.new_number())));
        let scope = EnrolmentScope::Machine(id(&computer.dns_name()));
        let create = EnrolmentAction::CreateKey { id: key, scope, devices: 1, days: 7 };
        self.order(world, why_shut_out(computer, "a refused device needs a key"), Action::Enrolment(create));
        self.agents.get_mut(&pc).unwrap().enrol(&mut self.node, computer, Some(key));
        self.round(world, pc, None);
    }

    /// A computer that is listed twice, unless another one lives under one of the two names.
    fn merge_renamed(&mut self, world: &World, pc: usize) {
        let computer = &world.computers[pc];
        if computer.last_of(&[Event::Rename]).is_none() {
            return;
        }
        let name = computer.dns_name();
        let (Some(machine), Some(into)) = (self.node.known(&name), self.machine_of(world, pc)) else {
            return;
        };
        let mut others = (0..world.computers.len()).filter(|other| *other != pc);
        let is_shared = others.any(|other| self.machine_of(world, other).is_some_and(|its| its == into));
        if machine != into && !is_shared && self.officer.merged.insert(name) {
            let is_since_rename = |event| computer.last_of(&[Event::Rename, event]) == Some(event);
            let is_on_export_day =
                |(day, event): &(Day, Event)| *event == Event::Rename && day.is_multiple_of(EXPORT_EVERY);
            let cause = match () {
                // An unproved device's word is all that links the two names, or a stranger has taken the new one.
                () if computer.last_of(&[Event::ReinstallByRolloutKey, Event::Stranger]).is_some() => {
                    Cause::undecidable("a renamed computer, or a stranger under its name")
                }
                () if computer.events.iter().any(is_on_export_day) => {
                    Cause::undecidable("an export has the new name first: a renamed computer, or a clone")
                }
                () if is_since_rename(Event::WrongImport) => MISTAKE,
                () if computer.last_of(&[Event::Mainboard]).is_some() => {
                    Cause::chosen("a new name and a new mainboard between two exports")
                }
                () => Cause::fault("a renamed computer is listed twice"),
            };
            self.order(world, cause, correction(Correction::Merge { machine, into }));
        }
    }

    fn has_lost_enrolment(&self, computer: &Computer, pc: usize) -> bool {
        let renames =
            computer.events.iter().filter(|(_, event)| *event == Event::Rename).map(|(day, _)| *day);
        let mut days = renames.chain(self.agents[&pc].enrolled_on);
        self.lost_days.is_some_and(|(backup, restore)| days.any(|day| (backup..=restore).contains(&day)))
    }

    /// The page of a machine shows which of its devices are unproved. If none is, she accepts the one that she knows.
    fn may_be_meant(&self, machine: &MachineId, device: DeviceId) -> bool {
        let access = lookup::access(&self.node.state, machine).unwrap().unwrap();
        let is_real = |id: DeviceId| self.agents.values().any(|agent| agent.device() == Some(id));
        let mut waiting = access
            .devices
            .iter()
            .filter(|own| own.standing == TrustLevel::Unproved && is_real(own.id))
            .peekable();
        waiting.peek().is_none() || waiting.any(|own| own.id == device)
    }

    fn read_findings(&mut self, world: &World, pc: usize) {
        let computer = &world.computers[pc];
        let Some(machine) = self.machine_of(world, pc).filter(|_| world.day >= computer.rollout) else {
            return;
        };
        let findings = self.node.findings(&machine);
        if findings.contains(&"key-not-proved") {
            let stranger = self.stranger.as_ref().and_then(|(agent, _)| agent.device());
            if let Some(device) = stranger.filter(|device| !self.officer.settled.contains(device)) {
                self.settle(
                    world,
                    pc,
                    Cause::undecidable("a stranger, or a new installation"),
                    device,
                    false,
                );
            } else if let Some(device) =
                self.agents[&pc].device().filter(|device| self.may_be_meant(&machine, *device))
            {
                // A new computer under a used name is one too.
                let is_by_key = computer.last_of(&[Event::ReinstallByRolloutKey]).is_some()
                    || (pc > 0 && computer.proof == Proof::RolloutKey);
                let cause = match is_by_key {
                    true => Cause::undecidable("a new installation by rollout key, or a stranger"),
                    false if self.has_lost_enrolment(computer, pc) => LOST,
                    false => Cause::fault("the real device waits for acceptance").after_last_event(computer),
                };
                self.settle(world, pc, cause, device, true);
            }
        }
        let is_calling = self.agents[&pc].shut_out_since.is_none() && world.day >= computer.idle_until;
        let has_called = world.day >= computer.rollout + FINDINGS_EVERY;
        if pc == 0
            && is_calling
            && has_called
            && findings.contains(&"rotation-overdue")
            && let Some(number) = self.importer.shown_long_ago.filter(|key| self.node.key(*key).is_some())
            && !std::mem::replace(&mut self.officer.has_withdrawn, true)
        {
            let withdraw = Correction::WithdrawKey { key_id: key_id(number), reason: String::new() };
            let cause = match () {
                () if self.has_lost_enrolment(computer, pc) => LOST,
                () if self.node.key(number).is_some_and(|key| key.state == KeyState::Retired) => {
                    Cause::chosen("she blames a retired key for another one, such as that of a locked drive")
                }
                () => Cause::fault("a key from before the migration is overdue"),
            };
            self.order(world, cause, correction(withdraw));
        }
    }
}
