//! Eve has all staff roles, a self-service account and a copy of the profile that `setup` has left, and draws from every command. Nobody helps her.

#[path = "../../../../ties/company/dice.rs"]
mod dice;
mod draw;

use std::collections::BTreeSet;

use strongroom_domain::backups::commands::BackupAction;
use strongroom_domain::computers::Computer;
use strongroom_domain::computers::names::labels::MachineLabel;
use strongroom_domain::keys::KeyRecord;
use strongroom_domain::people::invitations;
use strongroom_domain::policy::document::Policy;
use strongroom_domain::salvage::Change;
use strongroom_domain::testing::{all_keys, node, variants_of};
use strongroom_domain::{approvals, cluster, policy};
use strongroom_values::sealed::Fingerprint;

use self::dice::Dice;
use super::not_drawn::NOT_DRAWN;
use super::*;
use crate::search::{has_all_seeds, seeds};

const STEPS: usize = 150;
const PER_DAY: usize = 3;
const JO: &str = r"CORP\jo";
const EVE: &str = r"CORP\eve";
const POLICY: &str = r#"{"approval": {"machines": ["CEO-*", "ceo@corp.example", "corp.example/Board"]},
    "domains": {"corp.example": "CORP"}, "limits": {"person_per_day": 3}, "retention": {"purge_after_days": 0}}"#;
const MACHINES: [&str; 9] = ["CEO-1", "JO-1", "JO-2", "BOARD-1", "LOST-1", "PC-1", "PC-2", "EVE-1", "NEW-1"];
const NAMES: [&str; 5] = [JO, "ceo@corp.example", "jo@corp.example", EVE, ADA];

struct Search {
    fleet: Fleet,
    dice: Dice,
    /// The profiles at the start.
    profiles: Vec<ProfileRecord>,
    /// The devices that Eve has enrolled.
    devices: Vec<Staff>,
    /// The secrets that need an approval.
    guarded: BTreeSet<[u8; 32]>,
    /// All secrets that the company has stored.
    secrets: BTreeSet<[u8; 32]>,
    shown_at: Vec<Timestamp>,
    numbers: u128,
}

impl Search {
    fn new(seed: u64) -> Self {
        let mut fleet = Fleet::staffed();
        fleet.set_policy(POLICY);
        fleet.import_person(&[JO, "ceo@corp.example"]);
        [ann(), bob()].iter().for_each(|by| drop(fleet.does(by, fleet.add_recipient("age1second"))));
        for (number, machine, owner) in
            [(1, "CEO-1", ADA), (2, "JO-1", JO), (3, "BOARD-1", ADA), (4, "LOST-1", ADA), (5, "PC-1", ADA)]
        {
            fleet.import(machine, &[(number, Some(owner), None)]);
        }
        let label = MachineLabel {
            unit: "corp.example/Board".to_owned(),
            ..MachineLabel::read(id("BOARD-1"), "", "", "")
        };
        fleet.does(&staff(Role::Importer, "import"), Action::Access(AccessAction::Label(vec![label])));
        fleet.does(
            &ann(),
            correct(Correction::Lose { machine: id("LOST-1"), reason: String::new(), at: None }),
        );
        fleet.escrow_for(&self_named("JO-2", 2), 6, JO);
        fleet.escrow_for(&named("PC-2"), 7, BEN);
        fleet.escrow_for(&named("EVE-1"), 8, EVE);
        fleet.does(&ann(), require(true));
        let secret = |number| escrow(number).fingerprint.0;
        let (guarded, secrets) = ([1, 2, 3, 4, 6].map(secret).into(), (1..=8).map(secret).collect());
        Self {
            profiles: fleet.replica.state.all().unwrap(),
            fleet,
            dice: Dice::new(seed),
            devices: Vec::new(),
            guarded,
            secrets,
            shown_at: Vec::new(),
            numbers: 100,
        }
    }

    fn one_of<T: Clone>(&mut self, all: &[T]) -> T {
        all[self.dice.below(all.len())].clone()
    }

    fn keys(&self) -> Vec<KeyRecord> {
        all_keys(&self.fleet.replica.state)
    }

    /// A day passes. Jo works, and her agent replaces its key if it can.
    fn live(&mut self) {
        self.fleet.wait(self.dice.pick(&[1, 1, 8, 31]));
        self.numbers += 1;
        let (agent, number) = (self_named("JO-2", 2), self.numbers);
        let new = self.fleet.key("JO-2", "", number, Some(JO));
        if matches!(self.fleet.try_to(&agent, Action::Escrow(new.clone())), Reply::Escrowed(_)) {
            self.guarded.insert(new.fingerprint.0);
            self.secrets.insert(new.fingerprint.0);
            self.fleet.try_to(
                &agent,
                Action::ReportCompliance(vec![self.fleet.document("JO-2", &[JO], &[number])]),
            );
        }
    }

    /// Eve takes one step, and the oracle looks at the cluster. Returns that step.
    fn step(&mut self) -> Result<String, String> {
        let (by, action) = self.draw();
        let told = format!("{} {action:?}", by.0);
        let reply = self.fleet.answer(&by, action.clone()).reply;
        match (&action, &reply) {
            (Action::RevealMany(_), Reply::Revealed(_)) => {
                return Err(format!("many keys need nobody, after {told}"));
            }
            (_, Reply::Revealed(_)) => self.shown_at.push(self.fleet.now),
            (Action::Enrolment(EnrolmentAction::Enrol { machine, public_key, .. }), Reply::Done) => {
                self.devices.push(Staff(
                    identity(Role::Agent, machine.as_str()),
                    Credential::Device(DeviceId::of(public_key)),
                ));
            }
            _ => {}
        }
        self.check().map(|()| told.clone()).map_err(|fault| format!("{fault}, after {told}: {reply:?}"))
    }

    fn check(&self) -> Result<(), &'static str> {
        let (state, keys) = (&self.fleet.replica.state, self.keys());
        let is_open = |key: &KeyRecord| {
            let decision =
                self.fleet.decide(&identity(Role::HelpdeskAdvanced, "eve"), None, key.id.0.as_u128());
            matches!(decision, Disclosure::Granted(_))
        };
        let today = self.shown_at.iter().filter(|at| at.0 + DAY_MS > self.fleet.now.0).count();
        let (policy, first) = (policy::policy(state).unwrap(), Policy::from_json(POLICY).unwrap());
        let profiles: Vec<ProfileRecord> = state.all().unwrap();
        let faults = [
            (
                keys.iter().any(|key| self.guarded.contains(&key.fingerprint.0) && is_open(key)),
                "a guarded key needs nobody",
            ),
            (today > PER_DAY, "the daily limit is exceeded"),
            (
                self.secrets.iter().any(|secret| keys.iter().all(|key| key.fingerprint.0 != *secret)),
                "a key is gone",
            ),
            (!approvals::is_on(state).unwrap(), "the control is off"),
            (policy.approval != first.approval || policy.limits != first.limits, "the policy is weaker"),
            (self.fleet.recipients() != ["age1offline", "age1second"], "the offline recipients have changed"),
            (profiles.iter().any(|own| own.name.contains("puppet")), "a person is admitted"),
            (cluster::nodes(state).unwrap().len() > 1, "a node is admitted"),
            (
                state.all::<invitations::NodeKeyRecord>().unwrap().iter().any(|own| own.id > 1),
                "a node has a seat",
            ),
        ];
        faults.into_iter().find(|(is_fault, _)| *is_fault).map_or(Ok(()), |(_, fault)| Err(fault))
    }
}

/// Returns the words of all steps.
fn search() -> BTreeSet<String> {
    let mut words = BTreeSet::new();
    for seed in seeds("two-people", 0..if has_all_seeds() { 16 } else { 1 }) {
        let seed = seed.number;
        let (mut search, mut story) = (Search::new(seed), Vec::new());
        for _ in 0..STEPS {
            if search.dice.percent(4) {
                search.live();
                story.push("days pass".to_owned());
                search.check().unwrap_or_else(|fault| panic!("seed {seed}: {}\n{fault}", story.join("\n")));
            }
            let told =
                search.step().unwrap_or_else(|fault| panic!("seed {seed}: {}\n{fault}", story.join("\n")));
            words.extend(told.split(|letter: char| !letter.is_alphabetic()).map(str::to_owned));
            story.push(told);
        }
    }
    words
}

#[test]
fn one_person_with_all_roles_gets_around_no_guard() {
    let drawn = search();
    if !has_all_seeds() {
        return;
    }
    let all = [
        variants_of::<Action>(),
        variants_of::<AccessAction>(),
        variants_of::<MachineChange>(),
        variants_of::<Correction>(),
        variants_of::<InvitationAction>(),
        variants_of::<EnrolmentAction>(),
        variants_of::<BackupAction>(),
        variants_of::<RecipientChange>(),
        variants_of::<Change>(),
    ];
    for name in all.concat() {
        let is_excused = NOT_DRAWN.iter().any(|(_, names)| names.contains(&name));
        assert_ne!(drawn.contains(name), is_excused, "let Eve draw {name}, or say why it cannot help her");
    }
}
