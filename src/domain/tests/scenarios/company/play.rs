//! Lets a cluster live through the life of one seed, and compares its answers with the truth.

use std::collections::{BTreeMap, BTreeSet};

use strongroom_domain::access::changes::AccessAction;
use strongroom_domain::access::credentials::enrolment::{EnrolmentAction, EnrolmentScope};
use strongroom_domain::access::credentials::scope::Scope;
use strongroom_domain::access::credentials::source::{Credential, Subject};
use strongroom_domain::command::{Action, Reply, SetPolicy};
use strongroom_domain::state::memory::Memory;
use strongroom_domain::testing::identity;
use strongroom_values::ids::{Identity, RequestId, Role};
use uuid::Uuid;

use super::agent::{Agent, ROLLOUT_KEY, Round, Secrets, account, sid};
use super::causes::{Case, Cause};
use super::importer::{Importer, import_one};
use super::life::{DAYS, Life};
use super::node::{Caller, Node};
use super::officer::{Officer, olga};
use super::tally::{Measure, Tally};
use super::world::{Day, RequestedAction, STRANGER, System, Who, World};

/// The answers are compared on one day of so many, which stands for them all.
const STEP: Day = 5;
pub const ASSET_TAG: &str = "asset-4711";

/// Everything that depends on the product's answers.
pub struct Company {
    pub node: Node,
    pub secrets: Secrets,
    /// By computer.
    pub agents: BTreeMap<usize, Agent>,
    /// With the number of his own key.
    pub stranger: Option<(Agent, u128)>,
    pub importer: Importer,
    pub officer: Officer,
    /// Those whom the portal turns away, because their name is bound to another account.
    pub turned_away: BTreeSet<Who>,
    pub wrong_import: Option<RequestId>,
    /// Its policy says that the technician never becomes a user. Half of the companies do that, once they can.
    pub names_technician: bool,
    /// The days of the backup that was restored, and of the restore.
    pub lost_days: Option<(Day, Day)>,
    /// The first computer was reinstalled under a new name, which did not mean its machine yet.
    pub has_second_record: bool,
    pub tally: Tally,
    backup: Option<(Day, Memory)>,
    seed: u64,
}

pub fn play(seed: u64, tells_story: bool) -> Tally {
    play_until(DAYS, seed, tells_story).0.tally
}

/// The company and its world in the evening before the day `end`.
pub fn play_until(end: Day, seed: u64, tells_story: bool) -> (Company, World) {
    let (mut life, mut company) = (Life::new(seed), Company::new(seed, tells_story));
    for day in 0..end {
        let (deeds, world) = (life.live(day), &life.world);
        company.node.begin(day);
        company.secrets.meet(world, &mut company.node);
        for (pc, computer) in world.computers.iter().enumerate() {
            company.agents.entry(pc).or_default();
            if computer.holders[0].0 == day {
                company.node.tell(format_args!("NEW computer {pc}: {computer:?}"));
            }
            for (_, event) in computer.events.iter().filter(|(on, _)| *on == day) {
                company.node.tell(format_args!("EVENT {event:?} of computer {pc}, {}", computer.host));
                *company.tally.events.entry(*event).or_default() += 1;
            }
        }
        deeds.iter().for_each(|deed| company.take(world, deed));
        company.importer.end_file(&mut company.node);
        if day % STEP == STEP - 1 {
            company.compare(world);
            company.look_at_reports(world);
        }
    }
    (company, life.world)
}

pub fn asker(world: &World, who: Who) -> Identity {
    identity(Role::SelfService, &format!("corp/{}", world.people[who].account))
}

impl Company {
    fn new(seed: u64, tells_story: bool) -> Self {
        let mut node = Node::new(tells_story);
        let scope = EnrolmentScope::KnownMachines;
        let create = EnrolmentAction::CreateKey { id: ROLLOUT_KEY, scope, devices: 1_000, days: 365 };
        assert_eq!(node.send(&olga(), Action::Enrolment(create)), Reply::EnrolmentChanged);
        let names_technician = seed.is_multiple_of(2);
        if names_technician {
            let policy = r#"{"users": {"never": ["CORP\\tech"]}}"#.to_owned();
            assert_eq!(
                node.send(&olga(), Action::SetPolicy(SetPolicy { policy, replaces: 0 })),
                Reply::PolicySet { version: 1 }
            );
        }
        Self {
            names_technician,
            lost_days: None,
            has_second_record: false,
            node,
            secrets: Secrets::default(),
            agents: BTreeMap::new(),
            stranger: None,
            importer: Importer::default(),
            officer: Officer::default(),
            turned_away: BTreeSet::new(),
            wrong_import: None,
            tally: Tally::default(),
            backup: None,
            seed,
        }
    }

    fn take(&mut self, world: &World, deed: &RequestedAction) {
        self.node.tell(format_args!("  {deed:?}"));
        let Self { node, secrets, importer, .. } = self;
        match *deed {
            RequestedAction::Round { pc, user } => return self.round(world, pc, user),
            RequestedAction::Wipe { pc } => {
                let (new, old) = (world.computers[pc].dns_name(), self.agents[&pc].name());
                self.has_second_record |= old.is_some_and(|old| node.known(old.as_str()) != node.known(&new));
                self.agents.insert(pc, Agent::default());
            }
            RequestedAction::PortalSignIn(who) => return self.sign_in(world, who),
            RequestedAction::Recover { pc, drive, who } => self.recover(world, pc, drive, who),
            RequestedAction::Export { pc, ref users, has_keys, has_history } => {
                importer.export(node, world, pc, users);
                if !has_keys {
                    return;
                }
                importer.note_keys(node, &world.computers[pc].drives, secrets, pc, has_history);
                importer.export_keys(node, world, pc, users);
            }
            RequestedAction::WrongImport { pc, who } => {
                let users = vec![account(&world.people[who])];
                self.wrong_import = Some(import_one(node, &world.computers[pc].dns_name(), users));
            }
            RequestedAction::UndoWrongImport => self.undo_wrong_import(world),
            RequestedAction::ImportTag { pc } => {
                let users = world.computers[pc].people().iter().map(|who| account(&world.people[*who]));
                importer.note_named(pc, world.computers[pc].people(), world.day);
                import_one(node, ASSET_TAG, users.collect());
            }
            RequestedAction::MergeTag { pc } => self.merge_tag(world, pc),
            RequestedAction::Handed { pc, ref from, ref to, is_told } => {
                self.hand_on(world, pc, from, to, is_told)
            }
            RequestedAction::Release { pc, who } => self.release_leaver(world, pc, who),
            RequestedAction::StrangerCalls { pc } => {
                let (agent, own) = self.stranger.get_or_insert_with(|| (Agent::default(), node.new_number()));
                let computer = &world.computers[pc];
                agent.pose(Round { node, secrets, world, computer, user: Some(STRANGER) }, *own);
            }
            RequestedAction::Backup => self.backup = Some((world.day, node.state.clone())),
            RequestedAction::RestoreAndSalvage => {
                let (day, backup) = self.backup.take().unwrap();
                node.restore_and_salvage(backup, &olga());
                self.lost_days = Some((day, world.day));
                // A namesake asks with a SID, which the restored cluster may have lost.
                for who in (0..world.people.len()).filter(|who| world.people[*who].namesake.is_some()) {
                    self.sign_in(world, who);
                }
            }
        }
        self.agents.values_mut().for_each(Agent::stir);
    }

    pub fn round(&mut self, world: &World, pc: usize, user: Option<Who>) {
        let Self { node, secrets, agents, .. } = self;
        let agent = agents.get_mut(&pc).unwrap();
        if world.computers[pc].events.last().is_some_and(|(day, _)| *day == world.day) {
            agent.stir();
        }
        agent.round(Round { node, secrets, world, computer: &world.computers[pc], user });
    }

    /// The identity provider sends the SID in a further claim.
    pub fn sign_in(&mut self, world: &World, who: Who) {
        let person = &world.people[who];
        if person.has_left {
            return;
        }
        let subject = Subject::new("https://login.corp.example", &Uuid::from_u128(who as u128).to_string());
        let by =
            Caller(asker(world, who), Credential::Account { subject: subject.unwrap(), scope: Scope::ALL });
        match self.node.send(&by, Action::Access(AccessAction::SignIn(account(person), vec![sid(person)]))) {
            Reply::AccessChanged => self.turned_away.remove(&who),
            _ => self.turned_away.insert(who),
        };
    }

    /// A key that opens the drive, if self-service gives `who` one.
    pub fn key_for(&self, world: &World, drive: usize, who: Who) -> Option<u128> {
        let by = asker(world, who);
        let is_given = |number: &u128| self.node.gives(&by, *number);
        self.secrets.of(drive).into_iter().filter(|_| !self.turned_away.contains(&who)).find(is_given)
    }

    /// Whether the cluster should have a key of the drive by now.
    pub fn is_in_care(&self, world: &World, pc: usize, drive: usize) -> bool {
        let computer = &world.computers[pc];
        computer.system == System::Linux || !self.secrets.of(drive).is_empty()
    }

    fn compare(&mut self, world: &World) {
        for (pc, computer) in world.computers.iter().enumerate() {
            for drive in
                Vec::from_iter(computer.drives.iter().filter(|own| self.is_in_care(world, pc, **own)))
            {
                for who in computer.met.iter().filter(|who| !world.people[**who].has_left) {
                    self.compare_one(world, pc, *drive, *who);
                }
            }
        }
    }

    fn compare_one(&mut self, world: &World, pc: usize, drive: usize, who: Who) {
        let should = world.drives[drive].people.contains(&who);
        self.tally.rightful_days += if should { STEP } else { 0 };
        if self.key_for(world, drive, who).is_some() == should {
            return;
        }
        let case = Case::new(self, world, pc, drive, who);
        let (measure, cause) = if should {
            (Measure::LockOut, case.why_refused())
        } else {
            (Measure::WrongPerson, case.why_given())
        };
        let (account, keys) = (&world.people[who].account, self.secrets.of(drive));
        self.node.tell(format_args!(
            "!! {measure:?}: person {who} ({account}), computer {pc}, drive {drive}, keys {keys:?}: {cause}"
        ));
        self.tally.add(measure, cause, STEP, (self.seed, world.day));
    }

    pub fn count_action(&mut self, world: &World, cause: Cause) {
        self.node.tell(format_args!("!! Action: {cause}"));
        self.tally.add(Measure::Action, cause, 1, (self.seed, world.day));
        self.agents.values_mut().for_each(Agent::stir);
    }
}
