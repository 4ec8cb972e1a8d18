//! What becomes of the sign-ins of level 14. The states in `testdata/levels.lz4` are too old to have days of use.

use strongroom_domain::approvals::{Request, RequestedAction};
use strongroom_domain::callers::invitee::{Invitee, Seat};
use strongroom_domain::callers::reason::{EndCause, Reason};
use strongroom_domain::callers::source::Credential;
use strongroom_domain::compliance::ReportRules;
use strongroom_domain::compliance::rules::FormerPolicy;
use strongroom_domain::computers::{self, Access};
use strongroom_domain::dispatch::{Action, Command};
use strongroom_domain::escrow::Escrow;
use strongroom_domain::imports::key_rows;
use strongroom_domain::keys::sealer;
use strongroom_domain::policy::commands::SetPolicy;
use strongroom_domain::reports::census::MachineLine;
use strongroom_domain::reports::{Bundle, MachineQuery};
use strongroom_domain::reveals::decide::reason_for;
use strongroom_domain::reveals::{self, RevealEvent};
use strongroom_domain::state::features::FeatureLevelRecord;
use strongroom_domain::state::keyed::{self, KeyedRow as _};
use strongroom_domain::state::{self, StateExt as _, decision};
use strongroom_domain::testing::{self, command, escrow, identity, initialize, machine};
use strongroom_domain::trail;
use strongroom_values::ids::{DeviceId, LogPosition, RequestId, Role, Timestamp, UserName};
use strongroom_values::tally::DAY_MS;
use uuid::Uuid;

use super::levels::RawRows;
use crate::OldEntry;
use crate::levels::{Converted, LEVEL_OF_0_4, raise_level};
use crate::old::access::{
    Evidence, LostRename, OldAccount, OldAssignment, OldInstallation, OldSource, OldUsage,
};

const ADA: &str = r"CORP\ada";
const BEN: &str = r"CORP\ben";
const POSITION: LogPosition = LogPosition { term: 1, index: 1 };

/// Computers whose agents have escrowed a key each, on day 0.
struct Old {
    rows: RawRows,
    first_day: u64,
    evidence: Vec<Evidence>,
}

fn name(user: &str) -> UserName {
    user.parse().unwrap()
}

fn escrow_of(number: usize) -> Escrow {
    let machine = if number == 0 { machine() } else { format!("OTHER-{number}").parse().unwrap() };
    Escrow { machine, ..escrow(number as u128 + 1) }
}

fn device_of(number: usize) -> DeviceId {
    DeviceId::of(&number.to_be_bytes())
}

impl Old {
    fn with_computers(count: usize) -> Self {
        let mut old = Self { rows: RawRows::default(), first_day: 0, evidence: Vec::new() };
        old.execute(&command(0, Role::Node, initialize(1)));
        for number in 0..count {
            let mut sent = command(number as u128 + 1, Role::Agent, Action::Escrow(escrow_of(number)));
            sent.by = identity(Role::Agent, escrow_of(number).machine.as_str());
            sent.source.credential = Credential::Device(device_of(number));
            old.execute(&sent);
            old.first_day = sent.at.0 / DAY_MS;
            let installations =
                vec![OldInstallation { device: Some(device_of(number)), accounts: Vec::new() }];
            old.evidence.push(Evidence {
                usage: Some(OldUsage { installations, ..OldUsage::default() }),
                ..Evidence::default()
            });
        }
        old
    }

    fn execute(&mut self, command: &Command) {
        let (record, mut level) = (super::old_record(&[command]), LEVEL_OF_0_4);
        OldEntry::of(POSITION, &record).unwrap().execute(&mut self.rows, &mut level).unwrap();
    }

    fn noon(&self, day: u64) -> Timestamp {
        Timestamp((self.first_day + day) * DAY_MS + DAY_MS / 2)
    }

    fn signed_in(mut self, number: usize, user: &str, days: &[u64]) -> Self {
        let (rights_from, last) = (self.noon(days[0]), self.noon(days[days.len() - 1]));
        let days = days.iter().map(|day| self.first_day + day).collect();
        let (evidence, source) = (&mut self.evidence[number], OldSource::Device(Some(device_of(number))));
        evidence.assignments.push(OldAssignment { user: name(user), source, last, rights_from, end: None });
        let account =
            OldAccount { names: vec![name(user)], last, days, never_opened: None, is_from_importer: false };
        evidence.usage.as_mut().unwrap().installations[0].accounts.push(account);
        self
    }

    fn usage(&mut self) -> &mut OldUsage {
        self.evidence[0].usage.as_mut().unwrap()
    }

    fn upgraded_on(&mut self, day: u64) -> Converted {
        for (number, evidence) in self.evidence.iter().enumerate() {
            evidence.clone().put(&mut self.rows, &Evidence::row_key(&escrow_of(number).machine));
        }
        self.rows.put(&FeatureLevelRecord {
            level: LEVEL_OF_0_4,
            raised_at: Timestamp(0),
            proofs_since: None,
        });
        let at = self.noon(day);
        raise_level(&mut self.rows, at, POSITION).unwrap()
    }

    /// The answer for the key of the first computer.
    fn reason(&self, user: &str) -> Reason {
        let key = computers::key(&self.rows, escrow_of(0).key_id).unwrap().unwrap();
        reason_for(&self.rows, &key, &name(user), self.noon(10)).unwrap()
    }
}

#[test]
fn three_days_make_a_tie_and_two_a_proposal_whose_days_count_on() {
    let mut old = Old::with_computers(1).signed_in(0, ADA, &[1, 2, 5]).signed_in(0, BEN, &[3, 4]);
    assert_eq!(old.upgraded_on(6), Converted { ties: 1, proposals: 1 });
    assert_eq!([ADA, BEN].map(|user| old.reason(user)), [Reason::SignedIn, Reason::Proposed]);
    assert_eq!(Access::read(&old.rows, &machine()).unwrap().assignments[1].days.len(), 2);
}

#[test]
fn the_tie_rests_if_somebody_else_has_signed_in_since() {
    let mut old = Old::with_computers(1).signed_in(0, ADA, &[1, 2, 3]).signed_in(0, BEN, &[4]);
    assert_eq!(old.upgraded_on(6), Converted { ties: 0, proposals: 2 });
    assert_eq!(old.reason(ADA), Reason::Resting);
}

#[test]
fn a_previous_user_is_a_proposal_only_while_the_old_rules_gave_them_the_key() {
    let handed_over = || Old::with_computers(1).signed_in(0, ADA, &[1, 2, 3]).signed_in(0, BEN, &[4, 5, 6]);
    let (mut recently, mut long_ago) = (handed_over(), handed_over());
    recently.upgraded_on(7);
    long_ago.upgraded_on(100);
    assert_eq!([ADA, BEN].map(|user| recently.reason(user)), [Reason::Proposed, Reason::SignedIn]);
    assert_eq!(
        [ADA, BEN].map(|user| long_ago.reason(user)),
        [Reason::Ended(EndCause::Lapsed, long_ago.noon(100)), Reason::SignedIn]
    );
}

#[test]
fn a_visitor_who_had_expired_on_a_computer_in_a_drawer_gets_no_tie() {
    let mut old = Old::with_computers(1).signed_in(0, ADA, &[1, 2, 3, 4, 5]).signed_in(0, BEN, &[6, 7, 8]);
    assert_eq!(old.upgraded_on(100).ties, 0);
}

#[test]
fn a_technician_is_known_at_once() {
    let mut old = (0..5).fold(Old::with_computers(5), |old, number| old.signed_in(number, BEN, &[1, 2, 3]));
    assert_eq!((old.upgraded_on(6).ties, old.reason(BEN)), (0, Reason::ManyComputers));
}

#[test]
fn days_that_an_earlier_upgrade_has_made_up_do_not_count() {
    let mut old = Old::with_computers(1).signed_in(0, ADA, &[1, 2, 3, 4]);
    old.usage().observed_since = old.noon(2);
    assert_eq!(old.upgraded_on(6), Converted { ties: 0, proposals: 1 });
}

#[test]
fn a_record_in_doubt_gets_no_ties_and_its_keys_are_held() {
    let upgraded = |is_sorted| {
        let mut old = Old::with_computers(1).signed_in(0, ADA, &[1, 2, 3]);
        old.usage().renames.lost.push(LostRename { is_sorted });
        let ties = old.upgraded_on(6).ties;
        let decisions = decision::Decision::list(&old.rows, &[], None, 9).unwrap();
        (ties, decisions.iter().any(|decision| decision.at == Timestamp(u64::MAX)))
    };
    assert_eq!([false, true].map(upgraded), [(0, true), (1, false)]);
}

#[test]
fn a_reveal_in_the_old_log_to_a_user_without_a_tie_is_recorded_as_shown() {
    use reveals::Reveal;
    use strongroom_domain::trail::AuditEvent;
    use trail::AuditRecord;

    let mut old = Old::with_computers(1).signed_in(0, ADA, &[1]);
    old.upgraded_on(2);
    for (number, user) in [(7, BEN), (8, ADA)] {
        let reveal = Reveal {
            key_id: escrow_of(0).key_id,
            user: Some(name(user)),
            reason: "forgotten PIN".to_owned(),
        };
        let mut asked = command(number, Role::Helpdesk, Action::Reveal(reveal));
        asked.source.credential = Credential::IssuedByHand;
        old.execute(&asked);
    }
    let shown = old.rows.all::<AuditRecord>().into_iter().filter_map(|record| match record.event {
        AuditEvent::Reveals(RevealEvent::Reveal { denied, .. }) => Some(denied.is_none()),
        _ => None,
    });
    assert_eq!(Vec::from_iter(shown), [false, true]);
}

#[test]
fn a_request_that_was_void_stays_ended() {
    let mut old = Old::with_computers(1);
    let (by, at) = (identity(Role::Officer, "ann"), old.noon(0));
    let policy = |replaces| RequestedAction::SetPolicy { policy: "{}".to_owned(), replaces };
    let in_force = strongroom_domain::policy::policy_version(&old.rows).unwrap();
    let without_invitation = RequestedAction::Admit {
        invitation: RequestId(Uuid::from_u128(9)),
        invitee: Invitee::Nodes { count: 1, seat: Seat::Voter },
        public_key: [1; 32],
        peer_address: String::new(),
    };
    for (number, deed) in (1..).zip([policy(in_force), policy(in_force + 1), without_invitation]) {
        let request = Request::new(RequestId(Uuid::from_u128(number << 64)), deed, (by.clone(), false), at);
        let key = request.row_key();
        request.put(&mut old.rows, &key);
    }
    old.upgraded_on(1);
    let open = Request::queue(&old.rows, old.noon(1)).unwrap();
    assert_eq!(Vec::from_iter(open.into_iter().map(|request| request.deed)), [policy(in_force)]);
}

#[test]
fn a_day_before_the_upgrade_has_the_users_and_the_policy_of_that_day() {
    let mut old = Old::with_computers(1).signed_in(0, ADA, &[1, 2, 3]).signed_in(0, BEN, &[4, 5, 6]);
    let policies = [
        (2, Action::SetCompliancePolicy as fn(_) -> _, r#"{"stale_days": 7}"#, 0),
        (4, Action::SetPolicy, r#"{"groups": {"lab": ["corp.example/Lab"]}}"#, 0),
        (5, Action::SetCompliancePolicy, r#"{"groups": [{"group": "lab", "grace_days": 9}]}"#, 1),
    ];
    for (day, action, policy, replaces) in policies {
        let set = action(SetPolicy { policy: policy.to_owned(), replaces });
        old.execute(&Command { at: old.noon(day), ..command(100 + u128::from(day), Role::Officer, set) });
    }
    // Old releases kept no such rows.
    (2..=5).for_each(|day| old.rows.delete::<FormerPolicy>(&old.noon(day).0.to_be_bytes()));
    old.upgraded_on(7);

    let rules = ReportRules::read(&old.rows).unwrap();
    let stale_days = [1, 3, 6, 8].map(|day| rules.at(Some(old.noon(day))).map(|then| then.policy.stale_days));
    assert_eq!(stale_days, [Some(30), Some(7), None, Some(30)], "the OUs of day 6 are not known");
    let bundle =
        Bundle::read(&old.rows, computers::machine(&old.rows, &machine()).unwrap().unwrap()).unwrap();
    let line = MachineLine::judge(&bundle, &MachineQuery::of_all(Some(old.noon(3)), old.noon(8)), &rules);
    assert_eq!(line.unwrap().users, [name(ADA)]);
}

#[test]
fn a_row_does_not_tie_a_name_that_was_erased_before_the_upgrade() {
    use key_rows::ImportedKey;
    use keyed::KeyedRow;
    use sealer::NoSealer;
    use state::Table;
    use strongroom_values::digest::Canonical;
    use testing::plain;

    #[derive(Debug, Clone, serde::Serialize, serde::Deserialize)]
    struct Decision {
        at: Timestamp,
    }
    impl KeyedRow for Decision {
        const TABLE: Table = Table::Decision;
    }

    let mut old = Old::with_computers(1);
    // The row key of an erasure in 0.3.0 and 0.4.0.
    let kind = |kind| Canonical::new("strongroom decision v1").number(kind);
    let erased = kind(17).bytes(&kind(12).text(&name(ADA).folded()).sha256()).sha256();
    Decision { at: old.noon(1) }.put(&mut old.rows, &erased);
    old.upgraded_on(2);
    let reasons = [(7, ADA), (8, BEN)].map(|(number, user)| {
        let escrow = Escrow { user: Some(name(user)), ..escrow_of(0) };
        let mut sent = command(number, Role::Importer, Action::ImportKeys(Vec::new()));
        let row = ImportedKey { request: sent.request, escrow, domain: String::new(), made_at: None };
        (sent.action, sent.source.credential) = (Action::ImportKeys(plain([row])), Credential::IssuedByHand);
        Command { at: old.noon(3), ..sent }.apply(&mut old.rows, POSITION, &NoSealer).unwrap();
        old.reason(user)
    });
    assert_eq!(reasons, [Reason::Proposed, Reason::Imported]);
}
