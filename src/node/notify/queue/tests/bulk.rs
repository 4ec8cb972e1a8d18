//! Summaries of bulk actions, from audit records to the messages that are sent.

use strongroom_domain::approvals::{ApprovalEvent, Listed};
use strongroom_domain::callers::source::RecordedSource;
use strongroom_domain::compliance::ComplianceEvent;
use strongroom_domain::computers::ComputerEvent;
use strongroom_domain::computers::exemption::ExemptionRuling;
use strongroom_domain::computers::life::RetiredBy;
use strongroom_domain::import_log::ImportEvent;
use strongroom_domain::policy::document::Policy;
use strongroom_domain::reveals::RevealEvent;
use strongroom_domain::reveals::many::wave::Wave;
use strongroom_domain::state::StateExt as _;
use strongroom_domain::state::keyed::KeyedRow as _;
use strongroom_domain::state::memory::Memory;
use strongroom_domain::state::rows::ONLY_ROW;
use strongroom_domain::testing::identity;
use strongroom_domain::ties::TieEvent;
use strongroom_domain::trail::{AuditEvent, AuditRecord};
use strongroom_values::ids::{KeyId, LogPosition, MachineId, Role, Timestamp};
use uuid::Uuid;

use super::*;
use crate::notify::{Sender, webhook};

const MANY_KEYS: RequestId = RequestId(Uuid::from_u128(1));

/// A receiver that wants every event, and the trail that it reads.
struct Trail {
    run: Run,
    rows: Memory,
    /// The time of the next record, if it is not the present.
    recorded_at: Option<Duration>,
}

impl Trail {
    fn of(mut run: Run) -> Self {
        run.queue.settings.events = vec!["*".to_owned()];
        let (mut rows, grants) = (Memory::new(), vec![(MANY_KEYS, identity(Role::Officer, "olga"))]);
        Wave { grants, ..Wave::default() }.put(&mut rows, ONLY_ROW);
        Self { run, rows, recorded_at: None }
    }

    fn mail() -> Self {
        Self::of(Run::mail(&[DESK]))
    }

    fn record(&mut self, by: &str, events: impl IntoIterator<Item = AuditEvent>) {
        let Run { queue, began, elapsed, .. } = &mut self.run;
        for event in events {
            let record = AuditRecord {
                denial: None,
                copied: None,
                sequence: queue.last + 1,
                previous: [0; 32],
                at: Timestamp(self.recorded_at.unwrap_or(*elapsed).as_millis().try_into().unwrap()),
                by: identity(Role::Officer, by),
                source: RecordedSource { node: 1, address: "192.0.2.7".to_owned() },
                position: LogPosition { term: 1, index: 1 },
                event,
            };
            self.rows.put(&record);
            let messages = audience::messages(&self.rows, &Policy::default(), &queue.settings, &record);
            queue.extend(messages.unwrap(), record.sequence, *began + *elapsed);
        }
    }

    fn pass(&mut self, time: Duration) {
        self.run.pass(time, |_| Ok(()));
    }

    /// The first sentence of each message that was sent.
    fn openings(&self) -> Vec<&str> {
        self.run.sent.iter().map(|sent| sent.opening.as_ref().unwrap_or(&sent.headline).as_str()).collect()
    }
}

fn pc(number: u32) -> MachineId {
    format!("PC-{number:04}").parse().unwrap()
}

fn exempt(number: u32, reason: &str) -> AuditEvent {
    let (exemption, reason) = (RequestId(Uuid::from_u128(number.into())), reason.to_owned());
    AuditEvent::Compliance(ComplianceEvent::ExemptionRequested {
        exemption,
        machine: pc(number),
        reason,
        until: None,
    })
}

fn retire(number: u32) -> AuditEvent {
    let (cause, reason) = (RetiredBy::Officer, "sold".to_owned());
    AuditEvent::Computers(ComputerEvent::MachineRetired { machine: pc(number), cause, reason })
}

/// The two records of a reveal with this `approval`.
fn reveal(number: u32, key: u32, approval: RequestId) -> [AuditEvent; 2] {
    let (key_id, by) = (KeyId(Uuid::from_u128(key.into())), identity(Role::Officer, "ann"));
    let (asked_by, granted_by, reason) = (by.clone(), by, "outage".to_owned());
    [
        AuditEvent::Reveals(RevealEvent::ApprovalUsed {
            approval,
            key_id,
            machine: pc(number),
            user: None,
            asked_by,
            granted_by,
        }),
        AuditEvent::Reveals(RevealEvent::Reveal {
            key_id,
            machine: Some(pc(number)),
            user: None,
            reason,
            denied: None,
        }),
    ]
}

fn fact<'a>(message: &'a Message, label: &str) -> Option<&'a str> {
    message.facts.iter().find(|(own, _)| *own == label).map(|(_, value)| value.as_str())
}

#[test]
fn people_get_one_message_for_a_list_and_programs_every_record() {
    let syslog =
        Run::new(ReceiverSettings { channel: Channel::Syslog(Default::default()), ..Default::default() });
    for (run, count) in [
        (Run::mail(&[DESK, FULL]), 2),
        (Run::webhook(WebhookFormat::Slack), 1),
        (Run::webhook(WebhookFormat::Teams), 1),
        (Run::webhook(WebhookFormat::Json), 300),
        (syslog, 300),
    ] {
        let mut trail = Trail::of(run);
        for part in 0..10 {
            trail.record("ann", (1..=30).map(|number| exempt(30 * part + number, "lab")));
            trail.pass(3 * SECOND);
        }
        assert_eq!(
            trail.run.queue.done(),
            if count == 300 { 300 } else { 0 },
            "a new leader reads them again"
        );
        trail.pass(QUIET);
        assert_eq!((trail.run.sent.len(), trail.run.queue.done()), (count, 300));
    }
}

#[test]
fn a_summary_says_who_did_what_to_which_computers() {
    let mut trail = Trail::mail();
    trail.record("ann", (1..=300).map(|number| exempt(number, "lab")));
    trail.pass(2 * QUIET);
    let summary = &trail.run.sent[0];
    assert_eq!(summary.headline, "A request for an exemption waits for approval: 300 computers");
    assert_eq!(trail.openings(), ["ann (officer) requested an exemption for 300 computers"]);
    let names = fact(summary, "Computers").unwrap();
    assert!(names.starts_with("PC-0001, PC-0002, ") && names.ends_with("PC-0010 and 290 more"), "{names}");
    assert_eq!(
        ["Computer", "Reason", "Exemption expires", "Audit records"].map(|label| fact(summary, label)),
        [None, Some("lab"), Some("never"), Some("300, with numbers from 1 to 300")]
    );
    let portal = Some("https://keys.corp.example".to_owned());
    let sender = Sender { cluster: "acme".parse().unwrap(), host: String::new(), portal, help_contact: None };
    for format in [WebhookFormat::Slack, WebhookFormat::Teams] {
        let body = webhook::body(format, &sender, summary);
        for part in
            ["requested an exemption for 300", "290 more", "example/approvals", "/audit?event=exemptions&"]
        {
            assert!(body.contains(part), "{part} in {body}");
        }
    }
}

#[test]
fn a_summary_of_assignments_names_the_users() {
    let mut trail = Trail::mail();
    let assign = |user: &str| {
        AuditEvent::Ties(TieEvent::UserAdded { machine: pc(1), user: user.parse().unwrap(), key_id: None })
    };
    trail.record("ann", [r"CORP\alice", r"CORP\ann"].map(assign));
    trail.pass(2 * QUIET);
    assert_eq!(trail.openings(), ["ann (officer) assigned users to PC-0001"]);
    assert_eq!(fact(&trail.run.sent[0], "Users"), Some(r"CORP\alice, CORP\ann"));
}

#[test]
fn other_people_reasons_and_decisions_get_their_own_summaries() {
    let decide = |number, decision| {
        let (exemption, asked_by) = (MANY_KEYS, identity(Role::Helpdesk, "dan"));
        AuditEvent::Compliance(ComplianceEvent::ExemptionDecided {
            exemption,
            machine: pc(number),
            asked_by,
            decision,
        })
    };
    let mut trail = Trail::mail();
    for number in 1..=3 {
        trail.record("ann", [exempt(number, "lab"), retire(number)]);
        trail.record("bob", [retire(10 + number), decide(number, ExemptionRuling::Reject)]);
        trail.record("bob", [decide(10 + number, ExemptionRuling::Revoke)]);
    }
    trail.record("ann", [exempt(9, "kiosk")]);
    trail.pass(2 * QUIET);
    assert_eq!(
        trail.openings(),
        [
            "ann (officer) requested an exemption for 3 computers",
            "ann (officer) requested an exemption for PC-0009",
            "ann (officer) retired 3 computers",
            "bob (officer) retired 3 computers",
            "bob (officer) rejected the exemption of 3 computers",
            "bob (officer) revoked the exemption of 3 computers",
        ]
    );
    assert_eq!(trail.run.sent[1].headline, "A request for an exemption waits for approval");
}

#[test]
fn single_reveals_are_neither_held_nor_merged_with_a_reveal_of_many_keys() {
    let mut trail = Trail::mail();
    trail.run.queue.settings.events = vec!["reveal".to_owned(), "control-switched".to_owned()];
    // Each computer has two keys.
    trail.record("ann", (0..100).flat_map(|key| reveal(key / 2, key, MANY_KEYS)));
    trail.record("ann", (200..202).flat_map(|key| reveal(key, key, RequestId(Uuid::from_u128(key.into())))));
    trail.record("ann", [AuditEvent::Approvals(ApprovalEvent::ControlSwitched { is_on: false })]);
    trail.record("ann", (100..200).flat_map(|key| reveal(key / 2, key, MANY_KEYS)));
    trail.pass(SECOND);
    let single = "A recovery key was shown";
    assert_eq!(trail.openings(), [single, single, "Two-person control was switched off"]);
    trail.pass(QUIET);
    assert_eq!(trail.openings()[3..], ["ann (officer) revealed the recovery keys of 100 computers"]);
}

#[test]
fn a_user_gets_one_mail_about_many_keys_after_the_other_mail_and_without_the_reason() {
    let mut trail = Trail::mail();
    trail.record("ann", reveal(1, 1, MANY_KEYS));
    let Run { queue, began, .. } = &mut trail.run;
    let staff = queue.unsent.drain(..).next_back().unwrap().message;
    let for_user = |number| {
        let mut record = AuditRecord::after(&trail.rows, 1, 1).unwrap().remove(0);
        record.event = reveal(number, 1, MANY_KEYS)[1].clone();
        Message { bulk: Bulk::of(&trail.rows, &record).unwrap(), ..Message::of(&record) }
            .for_user(DESK.to_owned())
    };
    queue.extend(vec![for_user(1), for_user(2), staff], 2, *began);
    trail.pass(2 * QUIET);
    assert_eq!(trail.openings()[1..], ["The recovery keys of 2 of your computers were shown"]);
    let mail = &trail.run.sent[1];
    assert_eq!((fact(mail, "Computers"), fact(mail, "Reason")), (Some("PC-0001, PC-0002"), None));
    assert!(mail.links.is_empty());
}

#[test]
fn an_import_and_the_approvals_of_a_list_count_their_computers() {
    let mut trail = Trail::mail();
    for batch in [0..200, 200..450] {
        let machines =
            batch.map(|number| Listed { machine: pc(number), users: Default::default() }).collect();
        trail.record(
            "ann",
            [AuditEvent::Imports(ImportEvent::UsersImported { import: Some(MANY_KEYS), machines })],
        );
    }
    let decided = (1..=40).rev().map(|machines| {
        AuditEvent::Approvals(ApprovalEvent::RequestDecided {
            request: RequestId(Uuid::from_u128(machines.into())),
            kind: "end-loss".to_owned(),
            what: "declare lost machines found".to_owned(),
            machines,
            asked_by: identity(Role::Officer, "ann"),
            granted: true,
        })
    });
    trail.record("bob", decided);
    trail.pass(2 * QUIET);
    assert_eq!(
        trail.openings(),
        [
            "ann (officer) imported the users of 450 computers",
            "bob (officer) approved a change to 40 computers"
        ]
    );
}

#[test]
fn a_request_is_held_while_its_list_grows_unless_it_is_for_keys() {
    for (kind, held) in [("purge", 3 * SECOND + QUIET), ("reveal-many", Duration::ZERO)] {
        let (mut trail, asked_by) = (Trail::mail(), identity(Role::Officer, "ann"));
        let (request, kind, what) = (MANY_KEYS, kind.to_owned(), String::new());
        trail.record(
            "ann",
            [AuditEvent::Approvals(ApprovalEvent::RequestMade { request, kind, what, asked_by })],
        );
        assert_eq!(trail.run.queue.requests(), [request]);
        for second in 0..20 {
            let list = [(request, second.min(3).to_string())];
            trail.run.queue.update_lists(&list, trail.run.began + trail.run.elapsed);
            trail.pass(SECOND);
        }
        assert_eq!(trail.run.attempts, [held]);
        assert_eq!(fact(&trail.run.sent[0], LISTED), Some(if held.is_zero() { "0" } else { "3" }));
    }
}

#[test]
fn an_action_that_never_pauses_is_reported_every_two_minutes() {
    let mut trail = Trail::mail();
    for number in 0..300 {
        trail.record("ann", [retire(number)]);
        trail.pass(SECOND);
    }
    trail.pass(QUIET);
    assert_eq!(trail.run.attempts[0], HOLD_MAX);
    assert_eq!(
        trail.openings(),
        [121, 121, 58].map(|count| format!("ann (officer) retired {count} computers"))
    );
}

#[test]
fn a_summary_waits_for_unread_records_and_a_backlog_keeps_two_actions_apart() {
    let mut trail = Trail::mail();
    for (at, numbers) in [(SECOND, 0..5), (2 * SECOND, 5..10), (HOUR, 10..12)] {
        trail.recorded_at = Some(at);
        trail.record("ann", numbers.map(retire));
        trail.run.elapsed += 2 * QUIET;
        assert!(trail.run.queue.next(trail.run.began + trail.run.elapsed).is_none());
    }
    trail.pass(SECOND);
    assert_eq!(trail.openings(), ["ann (officer) retired 10 computers", "ann (officer) retired 2 computers"]);
}

#[test]
fn a_retried_summary_keeps_its_id_until_it_grows_and_a_rejected_one_names_its_records() {
    let mut trail = Trail::mail();
    trail.recorded_at = Some(SECOND);
    trail.record("ann", (1..=5).map(retire));
    trail.run.pass(2 * QUIET, |_| fail(Blame::Receiver));
    trail.record("ann", [retire(6)]);
    let failed = std::mem::take(&mut trail.run.sent);
    assert!(failed.len() > 1 && failed.iter().all(|sent| sent.id == failed[0].id));
    trail.run.pass(HOUR, |sent| if sent.event == "undelivered" { Ok(()) } else { fail(Blame::Message) });
    assert_ne!(trail.run.sent[0].id, failed[0].id);
    assert_eq!(trail.openings()[1], "The message about audit records 1 to 6 could not be delivered");
    assert_eq!((trail.run.missed(), trail.run.queue.done()), (1, 6));
}

#[test]
fn the_names_in_a_summary_count_towards_the_bound_of_the_queue() {
    let mut trail = Trail::mail();
    for batch in 0..140_u32 {
        assert!(batch > 100 || trail.run.queue.has_room());
        let listed = |number: u32| Listed { machine: pc(1_000 * batch + number), users: Default::default() };
        let machines = (0..1_000).map(listed).collect();
        trail.record("ann", [AuditEvent::Imports(ImportEvent::UsersImported { import: None, machines })]);
    }
    assert!(!trail.run.queue.has_room());
}
