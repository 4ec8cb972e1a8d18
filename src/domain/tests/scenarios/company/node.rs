//! The cluster as its callers meet it: what a node proposes for each request, and what it answers.

use std::fmt::Arguments;

use strongroom_domain::access::changes::AccessAction;
use strongroom_domain::access::credentials::source::{Credential, Source};
use strongroom_domain::access::disclosure::tallies::RevealTally;
use strongroom_domain::access::disclosure::{Disclosure, RevealGrounds, RevealRequest, judge};
use strongroom_domain::access::names::{domain_by, resolve, sealed_for};
use strongroom_domain::access::records::labels::MachineLabel;
use strongroom_domain::apply::{missing, salvaged};
use strongroom_domain::command::{
    Action, Command, Contact, Escrow, EscrowAnswer, Reply, SalvagedKey, UploadOutcome,
};
use strongroom_domain::compliance::agent::AgentReport;
use strongroom_domain::keys::KeyRecord;
use strongroom_domain::machines::reported::{MachineReport, Merged};
use strongroom_domain::reports::census::MachineLine;
use strongroom_domain::reports::{Bundle, MachineFilter, MachineQuery, ReportKind, lookup};
use strongroom_domain::salvage::{CHANGES_PER_ENTRY_MAX, ChangeReader};
use strongroom_domain::state::memory::Memory;
use strongroom_domain::testing::{SameBytes, escrow, identity, initialize};
use strongroom_values::ids::{DeviceId, Identity, KeyId, LogPosition, MachineId, RequestId, Role, Timestamp};
use strongroom_values::refusal::Refusal;
use strongroom_values::tally::DAY_MS;
use uuid::Uuid;

use super::world::Day;

const FIRST_DAY: Day = 20_000;
/// Most entries that one request may take.
const STEPS_MAX: usize = 16;

#[derive(Debug, Clone)]
pub struct Caller(pub Identity, pub Credential);

impl Caller {
    pub fn staff(role: Role, name: &str) -> Self {
        Self(identity(role, name), Credential::IssuedByHand)
    }

    pub fn device(machine: &str, public_key: &[u8; 32]) -> Self {
        Self(identity(Role::Agent, machine), Credential::Device(DeviceId::of(public_key)))
    }
}

pub struct Node {
    pub state: Memory,
    pub now: Timestamp,
    index: u64,
    numbers: u128,
    tells_story: bool,
}

/// The id of the key with this number. Its secret is made of the number too.
pub fn key_id(number: u128) -> KeyId {
    KeyId(Uuid::from_u128(number))
}

pub fn id(name: &str) -> MachineId {
    name.parse().unwrap()
}

impl Node {
    pub fn new(tells_story: bool) -> Self {
        let (state, now) = (Memory::default(), Timestamp(FIRST_DAY * DAY_MS));
        let (mut node, by) =
            (Self { state, now, index: 0, numbers: 0, tells_story }, Caller::staff(Role::Node, "1"));
        assert_eq!(node.send(&by, initialize(1)), Reply::Initialized);

        node
    }

    pub fn begin(&mut self, day: Day) {
        self.now = Timestamp((FIRST_DAY + day) * DAY_MS + DAY_MS / 3);
    }

    pub fn today(&self) -> Day {
        self.now.0 / DAY_MS - FIRST_DAY
    }

    pub fn tell(&self, line: Arguments<'_>) {
        if self.tells_story {
            println!("day {:3} {line}", self.today());
        }
    }

    /// A number that no key, key pair or import has.
    pub fn new_number(&mut self) -> u128 {
        self.numbers += 1;
        self.numbers
    }

    pub fn send(&mut self, by: &Caller, action: Action) -> Reply {
        self.send_as(RequestId(Uuid::from_u128(u128::from(self.index) << 64)), by, action)
    }

    /// Commits a command until it is finished.
    pub fn send_as(&mut self, request: RequestId, by: &Caller, action: Action) -> Reply {
        let source = Source::new(1, "192.0.2.7").with(by.1.clone());
        let mut command = Command { request, at: self.now, by: by.0.clone(), source, action };
        for _ in 0..STEPS_MAX {
            (self.index, self.now.0) = (self.index + 1, self.now.0 + 1_000);
            command.at = self.now;
            let position = LogPosition { term: 1, index: self.index };
            let reply = command.apply(&mut self.state, position, &SameBytes).unwrap().reply;
            if self.tells_story {
                let (what, answer) = (summary(&command.action), format!("{reply:?}"));
                self.tell(format_args!("      {} {what} -> {answer:.170}", by.0.name));
            }
            match &reply {
                Reply::Unfinished => {}
                Reply::EscrowedMany(answers) if answers.contains(&EscrowAnswer::Unfinished) => {}
                Reply::OldDataKey { .. } | Reply::Refused(Refusal::Invalid(_)) => {
                    panic!("no node would propose {command:?}: {reply:?}")
                }
                _ => return reply,
            }
        }
        panic!("{command:?} does not end");
    }

    /// The machine that a name means, if the cluster has it.
    pub fn known(&self, name: &str) -> Option<MachineId> {
        let machine = resolve(&self.state, &id(name), "").unwrap().id();
        lookup::machine(&self.state, &machine).unwrap().map(|record| record.id)
    }

    pub fn key(&self, number: u128) -> Option<KeyRecord> {
        lookup::key(&self.state, key_id(number)).unwrap()
    }

    pub fn day_of_key(&self, number: u128) -> Option<Day> {
        self.key(number).map(|key| key.escrowed_at.0 / DAY_MS - FIRST_DAY)
    }

    /// The machine under which `by` stores what it says of `name`.
    pub fn meant(&self, by: &Caller, name: &MachineId) -> MachineId {
        let domain = domain_by(&by.0, "");
        if domain.is_empty() && lookup::machine(&self.state, name).unwrap().is_some() {
            return name.clone();
        }
        sealed_for(&self.state, name, domain).unwrap()
    }

    pub fn seal(&self, by: &Caller, name: &MachineId, volume: &str, number: u128) -> Escrow {
        Escrow { machine: self.meant(by, name), volume: volume.parse().unwrap(), ..escrow(number) }
    }

    /// Stores a label, and returns the machine that it means then.
    pub fn label(&mut self, request: RequestId, by: &Caller, label: MachineLabel) -> MachineId {
        self.send_as(request, by, Action::Access(AccessAction::Label(vec![label.clone()])));
        match by.0.role {
            Role::Importer => label.place(&self.state),
            _ => resolve(&self.state, &label.machine, domain_by(&by.0, &label.domain)),
        }
        .unwrap()
        .id()
    }

    /// Stores a report, or only a contact if it says nothing new. Returns whether a rotation is owed.
    pub fn report(&mut self, by: &Caller, report: MachineReport) -> bool {
        let (machine, digest) = (report.machine.clone(), report.digest());
        let outcome = |reply| match reply {
            Reply::ComplianceNoted(outcomes) => outcomes.into_iter().next(),
            _ => None,
        };
        let mut answer = None;
        if lookup::is_last_report(&self.state, &machine, &digest).unwrap() {
            answer =
                outcome(self.send(by, Action::NoteContact(vec![Contact { machine, at: report.at, digest }])));
        }
        if matches!(answer, None | Some(UploadOutcome::Taken { merged: Merged::Changed, .. })) {
            let action: Action =
                Action::ReportAgent { report: Box::new(report), own: AgentReport::default() };
            answer = outcome(self.send(by, action));
        }
        matches!(answer, Some(UploadOutcome::Taken { rotation_owed_since: Some(_), .. }))
    }

    /// Whether self-service gives the key.
    pub fn gives(&self, by: &Identity, number: u128) -> bool {
        let (policy, none) = (&lookup::policy(&self.state).unwrap(), RevealTally::none(None));
        let grounds = RevealGrounds {
            policy,
            members: Default::default(),
            person: none.clone(),
            cluster: none,
            always_approve: false,
        };
        let asked = RevealRequest { by, key_id: key_id(number), user: None, reason: "x", at: self.now };
        !matches!(judge(&self.state, &grounds, &asked).unwrap().0, Disclosure::Denied { .. })
    }

    /// The names of the findings that a report shows for a machine.
    pub fn findings(&self, machine: &MachineId) -> Vec<&'static str> {
        let record = lookup::machine(&self.state, machine).unwrap().unwrap();
        let bundle = Bundle::read(&self.state, record).unwrap();
        let query = MachineQuery {
            kind: ReportKind::Findings,
            at: self.now,
            as_of: false,
            filter: MachineFilter::default(),
            stale_days: None,
            names_users: false,
        };
        let line = MachineLine::judge_any(&bundle, &query, &lookup::compliance_policy(&self.state).unwrap());
        line.iter().flat_map(|line| &line.kinds).map(|kind| kind.as_str()).collect()
    }

    /// Goes back to `backup`, and salvages from the lost state  all that it can.
    pub fn restore_and_salvage(&mut self, backup: Memory, officer: &Caller) {
        let lost = std::mem::replace(&mut self.state, backup);
        let is_missing =
            |key: &KeyRecord| missing(&self.state, key.id, &key.fingerprint, None).unwrap().is_some();
        let offered = |key: KeyRecord| {
            let mut found: SalvagedKey = salvaged(&lost, key).unwrap();
            found.key.machine = sealed_for(&self.state, &found.key.machine, "").unwrap();
            found
        };
        let keys = Vec::from_iter(lost.all().unwrap().into_iter().filter(is_missing).map(offered));
        if !keys.is_empty() {
            self.send(officer, Action::Salvage(keys));
        }

        let changes = Vec::from_iter(ChangeReader::all(&lost).flat_map(Result::unwrap));
        for page in changes.chunks(CHANGES_PER_ENTRY_MAX) {
            let action = Action::SalvageChanges { changes: page.to_vec(), is_handed_over: false };
            self.send(officer, action);
        }
    }
}

fn summary(action: &Action) -> String {
    let number = |id: KeyId| id.0.as_u128();
    match action {
        Action::Escrow(key) | Action::EscrowPending(key) => {
            format!("{} key {} for {}", action.kind(), number(key.key_id), key.machine)
        }
        Action::ConfirmKey(confirm) => format!("confirm key {}", number(confirm.key_id)),
        Action::Access(AccessAction::Label(_)) => "label".to_owned(),
        Action::Access(change) => format!("{change:?}"),
        Action::Correct(correction) => format!("{correction:?}"),
        _ => action.kind().to_owned(),
    }
}
