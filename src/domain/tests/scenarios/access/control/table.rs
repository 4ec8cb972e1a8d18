//! Every guarded kind against every ending of a consent.

use strongroom_domain::approvals::{self, Request, RequestedAction};
use strongroom_domain::backups::commands::BackupAction;
use strongroom_domain::backups::{BackupPoint, RestoreCluster};
use strongroom_domain::callers::invitee::Seat;
use strongroom_domain::cluster::members::AdmitNode;
use strongroom_domain::computers::exemption;
use strongroom_domain::revocation::{ListPart, last_revocation};
use strongroom_domain::testing::{node, variants_of};
use strongroom_values::certificates::{ListHeading, ListVersion};
use strongroom_values::ids::ClusterId;

use super::*;

/// The names of the variants of [`RequestedAction`], then the kinds of reveals.
const KINDS: [&str; 16] = [
    "EndControl",
    "SetPolicy",
    "Admit",
    "AddMember",
    "AddRecipient",
    "RemoveRecipients",
    "Purge",
    "EndLoss",
    "ForgetLinks",
    "ImportUsers",
    "UndoImport",
    "RevealMany",
    "admit a node",
    "a guarded key",
    "beyond the limit",
    "escalated",
];

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Ending {
    None,
    Rejected,
    Expired,
    FirstRevoked,
    SecondRevoked,
    FirstReleased,
    SecondReleased,
    FirstDisabled,
    SecondDisabled,
    RevokedByList,
    Restored,
}

/// A cluster in which Ann can try each kind, with the id of a large import.
fn prepared() -> (Fleet, RequestId) {
    let mut fleet = Fleet::staffed();
    fleet.set_policy(
        r#"{"approval": {"machines": ["CEO-*", "ceo@corp.example"]}, "limits": {"person_per_day": 1}}"#,
    );
    fleet.retire_pcs(1);
    [ann(), bob()].iter().for_each(|by| drop(fleet.does(by, fleet.add_recipient("age1second"))));
    for (number, machine) in [(2, "CEO-1"), (3, "LOST-1"), (4, "LT-1")] {
        fleet.escrow(&named(machine), number, Some(BEN));
    }
    fleet.does(&ann(), correct(Correction::Lose { machine: id("LOST-1"), reason: String::new(), at: None }));
    for other in ["ceo@corp.example", "ada@corp.example"] {
        fleet.import_person(&[ADA, other]);
    }
    let import = fleet.import_owners(0..101, "old").0;
    fleet.wait(2);
    fleet.does(&ann(), require(true));
    fleet.invite(&ann(), 1, person("cem", &[Role::Helpdesk]));
    fleet.invite(&staff(Role::Operator, "ann"), 2, Invitee::Nodes { count: 1, seat: Seat::Learner });
    (fleet, import)
}

/// Ann's command of this kind.
fn attempt(fleet: &mut Fleet, kind: &str, import: RequestId) -> Answer {
    let lead = staff(Role::HelpdeskAdvanced, "ann");
    let (by, action): (Staff, Action) = match kind {
        "EndControl" => (ann(), require(false)),
        "SetPolicy" => (ann(), fleet.policy("{}")),
        "Admit" => (holder(), redeem(1, 1, "")),
        "admit a node" => (holder(), redeem(2, 2, "node2:7421")),
        "AddMember" => {
            let admit = AdmitNode { node: node(9, 9), keyring: fleet.next_keyring(false) };
            (staff(Role::Operator, "ann"), Action::AdmitNode(admit))
        }
        "AddRecipient" => (ann(), fleet.add_recipient("age1third")),
        "RemoveRecipients" => {
            let change = RecipientChange::Remove(vec!["age1offline".to_owned()]);
            (ann(), Action::ChangeRecipients(change, Some(fleet.next_keyring(true))))
        }
        "Purge" => (ann(), purge("PC-1")),
        "EndLoss" => (ann(), correct(Correction::Reactivate { machine: id("LOST-1") })),
        "ForgetLinks" => {
            (ann(), Action::Access(AccessAction::ReleasePerson { name: user(ADA), keeps_machines: true }))
        }
        "ImportUsers" => {
            // This uses up what one person may change in a day.
            fleet.import_owners(1..101, &format!("day{}", fleet.now.0 / DAY_MS));
            return fleet.import_owners(0..1, "new").1;
        }
        "UndoImport" => {
            (ann(), correct(Correction::UndoImport { import, keys: Vec::new(), machines: vec![id("WS-0")] }))
        }
        "RevealMany" => {
            let request = fleet.waits(&lead, many::ask(&["LT-1"]));
            (lead, many::show(request, &[4]))
        }
        "a guarded key" => (lead, reveal(2)),
        "beyond the limit" => {
            fleet.answer(&lead, reveal(1));
            (lead, reveal(4))
        }
        "escalated" => {
            let asked = Reveal { key_id: key_id(4), user: Some(user(THIEF)), reason: "x".to_owned() };
            (staff(Role::Helpdesk, "ann"), Action::Escalate(asked))
        }
        other => panic!("{other} is no kind"),
    };
    fleet.answer(&by, action)
}

/// A list of one part that newly revokes somebody.
fn revoking_list(number: u8) -> Action {
    let (version, digest) = (ListVersion { number: Some([number; 32]), made_at: Timestamp(1) }, [number; 32]);
    let list = ListHeading { scope: [1; 32], version, name: "CA".to_owned(), entries: 1, bytes: 1, digest };
    Action::StoreRevokingList(list, ListPart { list: digest, place: 0, content: vec![1] })
}

fn end(fleet: &mut Fleet, ending: Ending, request: RequestId) {
    let revoke = |name: &str| Action::Invitation(InvitationAction::RevokePerson { name: name.to_owned() });
    let release =
        |name: &str| Action::Access(AccessAction::ReleasePerson { name: user(name), keeps_machines: false });
    let cem = staff(Role::Officer, "cem");
    match ending {
        Ending::None => {}
        Ending::Rejected => {
            drop(fleet.does(&cem, Action::DecideApproval(DecideApproval::new(request, false))))
        }
        Ending::Expired => fleet.wait(7),
        Ending::FirstRevoked => drop(fleet.does(&cem, revoke("ann"))),
        Ending::SecondRevoked => drop(fleet.does(&cem, revoke("bob"))),
        Ending::FirstReleased => drop(fleet.does(&cem, release(r"CORP\ann"))),
        Ending::SecondReleased => drop(fleet.does(&cem, release(r"CORP\bob"))),
        // Enabling the account again brings no consent back.
        Ending::FirstDisabled => {
            [false, true].into_iter().for_each(|is| fleet.import_account(&[r"CORP\ann"], is))
        }
        Ending::SecondDisabled => {
            [false, true].into_iter().for_each(|is| fleet.import_account(&[r"CORP\bob"], is))
        }
        Ending::RevokedByList => drop(fleet.does(&root(), revoking_list(1))),
        Ending::Restored => {
            let backup = BackupPoint { index: 3, at: fleet.now };
            let restore = RestoreCluster {
                cluster: ClusterId(Uuid::nil()),
                revoked: Vec::new(),
                backup,
                node: node(1, 2),
                keyring: fleet.next_keyring(true),
            };
            fleet.does(&root(), Action::Backup(BackupAction::Restore(restore.into())));
        }
    }
}

#[test]
fn an_approval_is_refused_if_a_list_was_stored_after_its_certificate_was_checked() {
    let mut fleet = Fleet::controlled();
    let request = fleet.waits(&ann(), require(false));
    let before = last_revocation(&fleet.replica.state).unwrap();
    fleet.does(&root(), revoking_list(1));
    for (seen, is_refused) in [(before, true), (last_revocation(&fleet.replica.state).unwrap(), false)] {
        let Staff(by, credential) = bob();
        let source = Source { revocations_seen: Some(seen), ..Source::new(1, "").with(credential) };
        let command =
            Command { request: RequestId(Uuid::max()), at: fleet.now, by, source, action: grant(request) };
        let position = LogPosition { term: 1, index: fleet.replica.index + 1 };
        let reply = command.apply(&mut fleet.replica.state, position, &SameBytes).unwrap().reply;
        assert_eq!(format!("{reply:?}").contains("arrived during this request"), is_refused, "{reply:?}");
        let queue = Request::queue(&fleet.replica.state, fleet.now).unwrap();
        assert_eq!(queue[0].granted_by.is_none(), is_refused);
    }
}

#[test]
fn each_ending_ends_the_consent_to_each_deed() {
    use Ending::*;
    assert!(KINDS.starts_with(variants_of::<RequestedAction>()), "a new deed needs a row");
    let (start, import) = prepared();
    for kind in KINDS {
        for ending in [
            None,
            Rejected,
            Expired,
            FirstRevoked,
            SecondRevoked,
            FirstReleased,
            SecondReleased,
            FirstDisabled,
            SecondDisabled,
            RevokedByList,
            Restored,
        ] {
            let replica = TestReplica { state: start.replica.state.clone(), index: start.replica.index };
            let mut fleet = Fleet { replica, now: start.now };
            let asked = attempt(&mut fleet, kind, import);
            let request = request_in(&asked).unwrap_or_else(|| panic!("{kind}: {asked:?}"));
            fleet.is_refused(&ann(), grant(request), "your own request");
            fleet.does(&bob(), grant(request));
            end(&mut fleet, ending, request);
            let answer = attempt(&mut fleet, kind, import);
            let is_done = request_in(&answer).is_none() && !matches!(answer.reply, Reply::Refused(_));
            assert_eq!(is_done, ending == None, "{kind}, {ending:?}: {answer:?}");
            // An import takes many commands, and so do many keys, so no use ends their consent.
            if is_done && !kind.contains("Import") && kind != "RevealMany" {
                assert_eq!(fleet.queue(), [], "{kind} is used up");
                let open = approvals::open_reveals(&fleet.replica.state, fleet.now).unwrap();
                assert!(open.iter().all(|own| own.id != request), "{kind} is used up");
            }
        }
    }
}

#[test]
fn a_list_takes_a_grant_back_once_and_its_request_can_be_granted_again() {
    let mut fleet = prepared().0;
    let request = fleet.waits(&ann(), require(false));
    fleet.does(&bob(), grant(request));
    fleet.does(&root(), revoking_list(1));
    assert_eq!(fleet.waits(&ann(), require(false)), request);
    fleet.does(&bob(), grant(request));
    assert_eq!(fleet.answer(&root(), revoking_list(1)).reply, Reply::Unfinished);
    fleet.does(&ann(), require(false));
}

#[test]
fn an_exemption_follows_the_same_rule() {
    use exemption::ExemptionRuling;
    use strongroom_domain::compliance::exemptions::{DecideExemption, RequestExemption};

    for (second, ending, is_granted) in [
        (bob(), Ending::None, true),
        (root(), Ending::None, true),
        (ann(), Ending::None, false),
        (bob(), Ending::FirstRevoked, false),
        (bob(), Ending::FirstReleased, false),
        (bob(), Ending::Restored, true),
    ] {
        let mut fleet = Fleet::staffed();
        fleet.escrow(&named("PC-1"), 1, None);
        let asked = RequestExemption { machine: id("PC-1"), reason: "kiosk".to_owned(), until: Option::None };
        let reply = fleet.does(&staff(Role::Operator, "ann"), Action::RequestExemption(asked));
        let Reply::ExemptionRequested { exemption } = reply else { panic!("{reply:?}") };
        end(&mut fleet, ending, exemption);
        let decide = DecideExemption {
            machine: id("PC-1"),
            exemption,
            decision: ExemptionRuling::Grant { until: None },
        };
        let reply = fleet.answer(&second, Action::DecideExemption(decide)).reply;
        assert_eq!(reply == Reply::ExemptionDecided, is_granted, "{ending:?}: {reply:?}");
    }
}
