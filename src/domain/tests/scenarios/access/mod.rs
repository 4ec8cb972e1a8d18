//! Who gets which key, as laptops change hands. Every test asks self-service, the role `helpdesk` and the search, which
//! must agree.

mod agents;
mod assignments;
mod computers;
mod control;
mod corrections;
mod credentials;
mod devices;
mod freed_names;
mod losing;
mod lost_changes;
mod lost_cluster_changes;
mod lost_renames;
mod modes;
mod moved_reveals;
mod names;
mod past;
mod people;
mod releases;
mod repeats;
mod requirements;
mod salvage;
mod scopes;
mod search;
mod spelling;
mod stories;

use std::sync::Arc;

use strongroom_domain::access::commands::MachineChange;
use strongroom_domain::callers::scope::Scope;
use strongroom_domain::callers::source::{Credential, Source, Subject};
use strongroom_domain::computers::devices::enrolled::EnrolmentScope;
use strongroom_domain::computers::names::{domain_by, sealed_for};
use strongroom_domain::computers::reported::MachineReport;
use strongroom_domain::computers::{Access, keys_of};
use strongroom_domain::dispatch::{AccessAction, Action, Command, Reply};
use strongroom_domain::enrolment::EnrolmentAction;
use strongroom_domain::escrow::Escrow;
use strongroom_domain::filing::rotation::ConfirmKey;
use strongroom_domain::imports::key_rows::ImportedKey;
use strongroom_domain::policy;
use strongroom_domain::policy::commands::SetPolicy;
use strongroom_domain::reports::kept::KeptCensus;
use strongroom_domain::reveals::Reveal;
use strongroom_domain::reveals::decide::{Disclosure, RevealGrounds, RevealRequest, judge};
use strongroom_domain::reveals::tallies::RevealTally;
use strongroom_domain::salvage::unapplied::Unapplied;
use strongroom_domain::search::find::Query;
use strongroom_domain::testing::{self, TestReplica, command, escrow, identity, plain};
use strongroom_domain::ties::SIGN_IN_DAYS;
use strongroom_values::ids::{
    DeviceId, EnrolmentKeyId, Identity, KeyId, MachineId, RequestId, Role, Timestamp, UserName,
};
use strongroom_values::inventory::{Description, ImportedMachine};
use strongroom_values::key_state::KeyState;
use strongroom_values::tally::DAY_MS;
use uuid::Uuid;

use super::census::Follower;

const ADA: &str = r"CORP\ada";
const BEN: &str = r"CORP\ben";
const THIEF: &str = r"CORP\thief";

/// A cluster with a clock. Each command takes a second.
struct Fleet {
    replica: TestReplica,
    now: Timestamp,
}

/// A caller with its credential.
#[derive(Debug, Clone)]
struct Caller(Identity, Source);

fn caller(role: Role, name: &str) -> Caller {
    Caller(identity(role, name), Source::new(1, "192.0.2.7").with(Credential::IssuedByHand))
}

/// An agent whose certificate was issued by hand.
fn named(machine: &str) -> Caller {
    caller(Role::Agent, machine)
}

/// An agent that chose its own name, and has key pair number `pair`.
fn self_named(machine: &str, pair: u8) -> Caller {
    let Caller(identity, source) = named(machine);
    Caller(identity, source.with(Credential::Device(DeviceId::of(&[pair; 32]))))
}

fn key_id(number: u128) -> KeyId {
    KeyId(Uuid::from_u128(number))
}

fn user(name: &str) -> UserName {
    name.parse().unwrap()
}

fn id(name: &str) -> MachineId {
    name.parse().unwrap()
}

impl Caller {
    /// The machine in its certificate.
    fn machine(&self) -> &str {
        &self.0.name
    }
}

impl Fleet {
    fn new() -> Self {
        Self { replica: TestReplica::new(), now: Timestamp(2_000 * DAY_MS) }
    }

    fn census(&self) -> Arc<KeptCensus> {
        Follower::default().follow(&self.replica.state, self.now)
    }

    fn wait(&mut self, days: u64) {
        self.now.0 += days * DAY_MS;
    }

    fn days_ago(&self, days: u64) -> Timestamp {
        Timestamp(self.now.0 - days * DAY_MS)
    }

    fn command(&mut self, Caller(by, source): &Caller, action: Action) -> Command {
        (self.replica.index, self.now.0) = (self.replica.index + 1, self.now.0 + 1_000);
        Command {
            at: self.now,
            by: by.clone(),
            source: source.clone(),
            ..command(self.replica.index.into(), Role::Node, action)
        }
    }

    /// What is kept of the entry of a command that is cut off the log. The state stays as it is.
    fn cut_off(&mut self, by: &Caller, action: Action) -> Unapplied {
        let before = self.replica.state.clone();
        self.try_to(by, action);
        let after = std::mem::replace(&mut self.replica.state, before);
        testing::cut_off(&self.replica.state, &after)
    }

    fn try_to(&mut self, by: &Caller, action: Action) -> Reply {
        let command = self.command(by, action);
        self.replica.again(&command)
    }

    #[track_caller]
    fn run(&mut self, by: &Caller, action: Action) -> Reply {
        let reply = self.try_to(by, action);
        assert!(
            !format!("{reply:?}").contains("Refused") && !matches!(reply, Reply::OldDataKey { .. }),
            "{reply:?}"
        );
        reply
    }

    /// Key `number`, sealed as a node would for the machine that `name` means.
    fn key(&self, name: &str, domain: &str, number: u128, owner: Option<&str>) -> Escrow {
        let machine = sealed_for(&self.replica.state, &id(name), domain).unwrap();
        Escrow { machine, user: owner.map(user), ..escrow(number) }
    }

    #[track_caller]
    fn escrow(&mut self, by: &Caller, number: u128, owner: Option<&str>) {
        let key = self.key(by.machine(), domain_by(&by.0, ""), number, owner);
        self.run(by, Action::Escrow(key));
    }

    /// The device sends a key with its user on as many days as a tie needs.
    #[track_caller]
    fn escrow_for(&mut self, by: &Caller, number: u128, owner: &str) {
        self.on_enough_days(|fleet| fleet.escrow(by, number, Some(owner)));
    }

    /// The device reports `users` on as many days as a tie needs.
    #[track_caller]
    fn sign_ins(&mut self, by: &Caller, users: &[&str], keys: &[u128]) {
        self.on_enough_days(|fleet| fleet.report(by, users, keys));
    }

    fn on_enough_days(&mut self, sign_in: impl Fn(&mut Self)) {
        for day in 0..SIGN_IN_DAYS {
            self.wait((day > 0).into());
            sign_in(self);
        }
    }

    #[track_caller]
    fn confirm(&mut self, by: &Caller, number: u128) {
        let machine =
            strongroom_domain::computers::key(&self.replica.state, key_id(number)).unwrap().unwrap().machine;
        self.run(by, Action::ConfirmKey(ConfirmKey { machine, key_id: key_id(number) }));
    }

    #[track_caller]
    fn rotate(&mut self, by: &Caller, number: u128) {
        self.run(by, Action::EscrowPending(self.key(by.machine(), "", number, None)));
        self.confirm(by, number);
    }

    /// A report in which `C:` has `keys`.
    fn document(&self, machine: &str, users: &[&str], keys: &[u128]) -> MachineReport {
        let document = serde_json::json!({
            "machine": machine, "at": Timestamp(self.now.0 + 1_000).to_string(), "users": users,
            "policy": {"enforcement": "enforced"},
            "volumes": [{"volume": "C:", "kind": "os", "protection": "on", "conversion": "encrypted",
                "recovery_keys": keys.iter().map(|number| key_id(*number)).collect::<Vec<_>>()}],
        });
        MachineReport::from_json(&document.to_string()).unwrap()
    }

    #[track_caller]
    fn report(&mut self, by: &Caller, users: &[&str], keys: &[u128]) {
        self.run(by, Action::ReportCompliance(vec![self.document(by.machine(), users, keys)]));
    }

    /// One file of keys. Each row has a key, perhaps a user, and perhaps a date.
    #[track_caller]
    fn import(&mut self, machine: &str, rows: &[(u128, Option<&str>, Option<Timestamp>)]) {
        let row = |&(number, owner, made_at): &(u128, Option<&str>, Option<Timestamp>)| ImportedKey {
            request: RequestId(Uuid::from_u128(number << 64 | u128::from(self.replica.index))),
            escrow: self.key(machine, "", number, owner),
            domain: String::new(),
            made_at,
        };
        self.run(&caller(Role::Importer, "import"), Action::ImportKeys(plain(rows.iter().map(row))));
    }

    /// A file with one key of PC-1. A higher number has a later date.
    fn import_key_of(&mut self, number: u8, owner: &str) {
        self.import("PC-1", &[(number.into(), Some(owner), Some(self.days_ago(100 - u64::from(number))))]);
    }

    /// One file of machines.
    #[track_caller]
    fn import_users(&mut self, machine: &str, users: &[&str]) {
        let users = users.iter().copied().map(user).collect();
        let row = ImportedMachine { machine: id(machine), description: Description::default(), users };
        self.run(&caller(Role::Importer, "import"), Action::ImportMachines(plain([row])));
    }

    fn try_as_officer(&mut self, action: AccessAction) -> Reply {
        self.try_to(&caller(Role::Officer, "olga"), Action::Access(action))
    }

    #[track_caller]
    fn change(&mut self, machine: &str, change: MachineChange) {
        assert_eq!(self.try_as_officer(AccessAction::Change(id(machine), change)), Reply::Done);
    }

    #[track_caller]
    fn set_policy(&mut self, policy: &str) {
        let replaces = policy::policy_version(&self.replica.state).unwrap();
        self.run(
            &caller(Role::Officer, "olga"),
            Action::SetPolicy(SetPolicy { policy: policy.to_owned(), replaces }),
        );
    }

    /// Enrols key pair number `pair` with a new enrolment key. The error is the refusal.
    fn enrol(&mut self, scope: EnrolmentScope, machine: &str, pair: u8) -> Result<Caller, String> {
        let key = EnrolmentKeyId(Uuid::from_u128(self.replica.index.into()));
        let create = EnrolmentAction::CreateKey { id: key, scope, devices: 1, days: 7 };
        self.run(&caller(Role::Officer, "olga"), Action::Enrolment(create));
        let enrol =
            EnrolmentAction::Enrol { enrolment_key: key, machine: id(machine), public_key: [pair; 32] };
        match self.try_to(&named("holder"), Action::Enrolment(enrol)) {
            Reply::Refused(refusal) => Err(refusal.to_string()),
            _ => Ok(self_named(machine, pair)),
        }
    }

    /// Whether the account `subject` may sign in with the first of `names`. The others are in further claims.
    fn signs_in(&mut self, subject: &str, names: &[&str]) -> bool {
        let Caller(by, source) = caller(Role::SelfService, &format!("corp/{}", user(names[0]).name()));
        let by = Caller(
            by,
            source.with(Credential::Account {
                subject: Subject::new("https://login.corp.example", subject).unwrap(),
                scope: Scope::ALL,
            }),
        );
        let action = AccessAction::SignIn(user(names[0]), names[1..].iter().copied().map(user).collect());
        self.try_to(&by, Action::Access(action)) == Reply::Done
    }

    fn decide(&self, by: &Identity, named: Option<&UserName>, number: u128) -> Disclosure {
        let (state, none) = (&self.replica.state, RevealTally::none(None));
        let policy = &policy::policy(state).unwrap();
        let grounds = RevealGrounds {
            policy,
            members: Default::default(),
            person: none.clone(),
            cluster: none,
            always_approve: false,
        };
        let asked = RevealRequest {
            by,
            key_id: key_id(number),
            user: named,
            reason: "x",
            at: self.now,
            is_escalated: false,
        };
        judge(state, &grounds, &asked).unwrap().0
    }

    /// Those of `keys` that `name` gets, at once or with an approval.
    #[track_caller]
    fn keys_for(&self, name: &str, keys: impl IntoIterator<Item = u128>) -> Vec<u128> {
        let (state, asked) = (&self.replica.state, user(name));
        let own = identity(Role::SelfService, &format!("{}/{}", asked.domain(), asked.name()));
        let query = Query {
            user: Some(asked.clone()),
            domains: policy::policy(state).unwrap().domains,
            ..Query::default()
        };
        let found = strongroom_domain::search::find_at(state, &query, self.now).unwrap().keys;
        let gets = |number: &u128| {
            let is_found = found.iter().any(|found| found.key.id == key_id(*number));
            // Whoever had a computer when it was lost may ask for an approval, although the loss has ended the tie.
            let key = strongroom_domain::computers::key(state, key_id(*number)).unwrap();
            let is_lost = key.is_some_and(|key| self.access(key.machine.as_str()).life.loss.is_some());
            for decision in [
                self.decide(&own, None, *number),
                self.decide(&identity(Role::Helpdesk, "desk"), Some(&asked), *number),
            ] {
                let may_only_ask = is_lost && matches!(decision, Disclosure::NeedsApproval { .. });
                assert_eq!(
                    !(matches!(decision, Disclosure::Denied { .. }) || may_only_ask),
                    is_found,
                    "{name}, key {number}: {decision:?}"
                );
            }
            is_found
        };
        keys.into_iter().filter(gets).collect()
    }

    /// Those of the keys 1 to 9 that `name` gets.
    #[track_caller]
    fn gets(&self, name: &str) -> Vec<u128> {
        self.keys_for(name, 1..10)
    }

    fn needs_approval(&self, number: u128) -> bool {
        matches!(
            self.decide(&identity(Role::HelpdeskAdvanced, "lead"), None, number),
            Disclosure::NeedsApproval { .. }
        )
    }

    fn state_of(&self, number: u128) -> KeyState {
        strongroom_domain::computers::key(&self.replica.state, key_id(number)).unwrap().unwrap().state
    }

    fn access(&self, machine: &str) -> Access {
        strongroom_domain::computers::access(&self.replica.state, &id(machine))
            .unwrap()
            .unwrap_or(Access::none(id(machine)))
    }

    /// The keys of the finding `key-not-proved`.
    fn unproved(&self, machine: &str) -> Vec<u128> {
        let record =
            strongroom_domain::computers::machine(&self.replica.state, &id(machine)).unwrap().unwrap();
        let keys = keys_of(&self.replica.state, &record.id).unwrap();
        self.access(machine).unproved_keys(&keys).iter().map(|key| key.id.0.as_u128()).collect()
    }

    /// Each assignment as `user source`, with the cause of its end.
    fn assignments(&self, machine: &str) -> Vec<String> {
        let all = self.access(machine).assignments.0.into_iter();
        let end = |cause: Option<_>| cause.map(|(_, cause)| format!(" {cause}")).unwrap_or_default();
        all.map(|own| format!("{} {}{}", own.user.name(), own.source.kind(), end(own.end))).collect()
    }
}

fn reveal(number: u128) -> Action {
    Action::Reveal(Reveal { key_id: key_id(number), user: None, reason: "x".to_owned() })
}

const NOTHING: [u128; 0] = [];
