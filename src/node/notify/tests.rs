//! The formats with hostile text, and the choice of messages. `tests/portal` has the tests with real receivers.

use std::time::{Duration, SystemTime};

use serde_json::Value;
use strongroom_config::{Channel, ReceiverSettings, WebhookFormat};
use strongroom_domain::approvals::ApprovalEvent;
use strongroom_domain::audit;
use strongroom_domain::compliance::ComplianceEvent;
use strongroom_domain::computers::devices::agent_record;
use strongroom_domain::dispatch::Action;
use strongroom_domain::notify::NotifyAction;
use strongroom_domain::policy::document::Policy;
use strongroom_domain::reveals::RevealEvent;
use strongroom_domain::testing::{self, TestReplica, day};
use strongroom_domain::trail::{self, AuditEvent, AuditRecord, is_event};
use strongroom_values::ids::{Role, Timestamp};

use super::courier::Batch;
use super::message::{Message, plain};
use super::output::Blame;
use super::{Backlog, Sender, audience, mail, syslog, webhook};

const HOSTILE: &str = "<!channel> <at>Ann</at> *now* [click](https://evil.example) WWW.evil.example \
    {{DATE(2030-01-01T00:00:00Z)}}\r\nBcc: eve@evil.example\r\n.\r\n\u{202e}\"é";

fn records() -> impl Iterator<Item = AuditRecord> {
    let export = include_str!("../../domain/trail/testdata/export.jsonl");
    export.lines().filter_map(|text| Some(AuditRecord::from_line(text).ok()?.0))
}

fn hostile() -> Message {
    let mut record = records()
        .find(|record| matches!(record.event, AuditEvent::Reveals(RevealEvent::ApprovalAsked { .. })))
        .expect("one");
    if let AuditEvent::Reveals(RevealEvent::ApprovalAsked { reason, .. }) = &mut record.event {
        HOSTILE.clone_into(reason);
    }
    Message { mailbox: Some("desk@corp.example".to_owned()), ..Message::of(&record) }
}

fn sender() -> Sender {
    let portal = Some("https://keys.corp.example".to_owned());
    Sender { cluster: "acme".parse().expect("a name"), host: "host-1".to_owned(), portal, help_contact: None }
}

fn wanting(event: &str) -> ReceiverSettings {
    ReceiverSettings { events: vec![event.to_owned()], ..ReceiverSettings::default() }
}

/// The `type` of every object in which a text has `needle`.
fn holders(value: &Value, needle: &str) -> Vec<String> {
    let children: Vec<&Value> = match value {
        Value::Array(items) => items.iter().collect(),
        Value::Object(fields) => fields.values().collect(),
        _ => Vec::new(),
    };
    let holds = children.iter().any(|child| child.as_str().is_some_and(|text| text.contains(needle)));
    let own = holds.then(|| value["type"].as_str().unwrap_or_default().to_owned());
    own.into_iter().chain(children.into_iter().flat_map(|child| holders(child, needle))).collect()
}

#[test]
fn text_of_users_has_no_tags_links_templates_or_line_breaks() {
    let text = plain(HOSTILE);
    for active in ["<", ">", "://", "WWW.", "{{", "\r", "\n", "\u{202e}"] {
        assert!(!text.contains(active), "{active} in {text}");
    }
    assert_eq!(plain(r"CORP\Zoë, ticket #12 (PIN)"), r"CORP\Zoë, ticket #12 (PIN)");
    assert_eq!(plain(&"é".repeat(9_000)).chars().count(), 501);
}

#[test]
fn in_a_chat_text_of_users_is_only_where_nothing_is_formatted() {
    for (format, holder) in [(WebhookFormat::Slack, "plain_text"), (WebhookFormat::Teams, "TextRun")] {
        let text = webhook::body(format, &sender(), &hostile());
        assert_eq!(holders(&serde_json::from_str(&text).unwrap(), "evil.example"), [holder]);
        assert!(text.contains("https://keys.corp.example/approvals") && !text.contains("<!"), "{text}");
    }
}

#[test]
fn the_message_about_an_unusual_recovery_names_the_next_step() {
    use agent_record::RecoveryCause;
    use trail::AuditEvent;

    let event = AuditEvent::Compliance(ComplianceEvent::UnusualRecovery {
        machine: "PC-7".parse().unwrap(),
        cause: RecoveryCause::AfterChange,
        recovered_at: strongroom_values::ids::Timestamp(1),
        group: Some("pilot".to_owned()),
    });
    let message = Message::of(&AuditRecord { event, ..records().next().unwrap() });
    assert!(message.is_about("unusual-recovery") && is_event("unusual-recovery"));
    let text = webhook::body(WebhookFormat::Slack, &sender(), &message);
    for part in ["PC-7", "the agent changed the drive", "set may_change to nothing for the group pilot"] {
        assert!(text.contains(part), "{text}");
    }
}

#[test]
fn approvers_are_told_what_waits_and_that_the_control_is_off() {
    use strongroom_values::ids::RequestId;
    use testing::identity;
    use trail::AuditEvent;

    let text = |event: AuditEvent, name: &str| {
        let message = Message::of(&AuditRecord { event, ..records().next().unwrap() });
        assert!(message.is_about(name) && is_event(name));
        webhook::body(WebhookFormat::Slack, &sender(), &message)
    };
    let request = RequestId(uuid::Uuid::from_u128(7));
    let made = AuditEvent::Approvals(ApprovalEvent::RequestMade {
        request,
        kind: "admit-person".to_owned(),
        what: "admit <eve> as officer".to_owned(),
        asked_by: identity(Role::Officer, "olga"),
    });
    let (waits, show) = (text(made, "request-made"), format!("approval show {request}"));
    for part in
        ["admit ‹eve› as officer", "olga (officer)", "https://keys.corp.example/approvals", show.as_str()]
    {
        assert!(waits.contains(part), "{waits}");
    }
    let switched =
        |is_on| text(AuditEvent::Approvals(ApprovalEvent::ControlSwitched { is_on }), "control-switched");
    assert!(switched(false).contains("switched off") && switched(false).contains("approval require on"));
    assert!(switched(true).contains("switched on") && !switched(true).contains("/approvals"));
}

#[test]
fn programs_get_the_very_line_of_an_export_in_one_frame() {
    let message = hostile();
    let body = webhook::body(WebhookFormat::Json, &sender(), &message);
    let read: Value = serde_json::from_str(&body).unwrap();
    assert_eq!(
        (&read["type"], &read["data"]["details"]["reason"]),
        (&"strongroom.approval_asked".into(), &HOSTILE.into())
    );
    assert!(body.contains(&message.line) && strongroom_trail::line::link(&message.line).unwrap().genuine);
    let frame = syslog::frame(&sender(), &message);
    let (length, text) = frame.split_once(' ').unwrap();
    assert_eq!(length.parse(), Ok(text.len()));
    assert_eq!(text, format!("<110>1 {} acme strongroom - approval-asked - {}", message.at, message.line));
    assert!(!text.contains(['\r', '\n']));
}

#[test]
fn text_of_users_reaches_no_header_of_a_mail() {
    let mut message = hostile();
    message.facts[0] = ("Computer", "=?utf-8?q?evil=0D=0A?=".to_owned());
    let mail = mail::compose(&"keys@corp.example".parse().unwrap(), &sender(), &message).unwrap();
    let text = String::from_utf8(mail.formatted()).unwrap();
    let (headers, body) = text.split_once("\r\n\r\n").unwrap();
    assert!(!headers.contains("evil") && headers.contains("Content-Type: text/plain"), "{headers}");
    assert!(!body.contains("\nBcc") && mail.envelope().to().len() == 1, "{body}");
    assert!(
        !format!("{:?}", message.for_user(String::new()).facts).contains("channel"),
        "a user gets no reason"
    );
}

#[test]
fn only_an_unknown_mailbox_is_given_up_at_once() {
    for (code, answer, blame) in [
        (550, "5.1.1 User unknown", Blame::Mailbox),
        (550, "5.4.1 Recipient address rejected: Access denied. AS(201806281)", Blame::Mailbox),
        (550, "5.4.1 Relay Access Denied", Blame::Message),
        (554, "5.2.2 Mailbox full", Blame::Message),
        (550, "5.7.54 Unable to relay", Blame::Message),
        (553, "5.1.8 Sender address rejected", Blame::Message),
        (535, "5.7.8 Authentication failed", Blame::Receiver),
        (452, "4.2.2 Mailbox full", Blame::Busy),
    ] {
        assert_eq!(mail::blame(code, answer), blame, "{answer}");
    }
}

#[test]
fn a_refused_password_is_tried_again_after_an_hour_and_a_new_one_at_once() {
    let at = tokio::time::Instant::now();
    let refused = mail::RefusedPassword { secret_hash: vec![1], at, why: String::new() };
    let bars = |hash: u8, minutes: u64| refused.bars(&[hash], at + Duration::from_secs(60 * minutes));
    assert_eq!([bars(1, 0), bars(1, 59), bars(1, 60), bars(2, 0)], [true, true, false, false]);
}

#[test]
fn a_node_greets_a_mail_server_with_its_name_or_address() {
    let greetings =
        ["host-1.corp.example", "192.0.2.7", "[2001:db8::7]"].map(|host| mail::greeting(host).to_string());
    assert_eq!(greetings, ["host-1.corp.example", "[192.0.2.7]", "[IPv6:2001:db8::7]"]);
}

#[test]
fn retry_after_is_read_as_seconds_or_as_a_date_and_is_bounded() {
    let now = SystemTime::UNIX_EPOCH + Duration::from_secs(60);
    for (text, seconds) in [
        ("120", Some(120)),
        ("Thu, 01 Jan 1970 00:05:00 GMT", Some(240)),
        ("Thu, 01 Jan 1970 00:00:00 GMT", None),
        ("18446744073709551615", Some(3_600)),
        ("-1", None),
        ("soon", None),
    ] {
        assert_eq!(webhook::retry_after(text, now), seconds.map(Duration::from_secs), "{text}");
    }
}

/// The expected value was computed with Python's `hmac`.
#[test]
fn a_webhook_is_signed_with_each_secret() {
    let key = || webhook::signing_key("whsec_AAECAwQFBgcICQoLDA0ODxAREhMUFRYX").unwrap();
    let expected = "v1,ehZEL34p4RtokJ76Mky/c6YT0NkxG/H/gdzahhXIyv0=";
    assert_eq!(
        webhook::signatures(&[key(), key()], "msg_1", 1_700_000_000, "{}"),
        format!("{expected} {expected}")
    );
    assert!(webhook::signing_key("whsec_c2hvcnQ=").is_none() && webhook::signing_key("no Base64").is_none());
}

#[test]
fn a_record_of_a_restored_cluster_has_another_id_than_the_lost_one_of_its_number() {
    let lost = records().next().unwrap();
    let restored = AuditRecord { at: Timestamp(lost.at.0 + 1), ..lost.clone() };
    assert_eq!(Message::of(&lost).id, Message::of(&lost).id);
    assert_ne!(Message::of(&lost).id, Message::of(&restored).id);
}

#[test]
fn a_filter_also_selects_decisions_without_a_quorum_and_only_machines_of_its_groups() {
    let state = TestReplica::new().state;
    let policy = Policy::from_json(r#"{"groups": {"desks": ["PC-*"], "board": ["CEO-*"]}}"#).unwrap();
    let events = |settings: &ReceiverSettings| -> Vec<String> {
        let messages =
            records().flat_map(|record| audience::messages(&state, &policy, settings, &record).unwrap());
        messages.map(|message| message.event).collect()
    };
    let reveals = events(&wanting("reveal"));
    assert!(reveals.iter().any(|event| event == "reveal-reconciled"));
    assert!(reveals.iter().all(|event| event == "reveal" || event == "reveal-reconciled"));
    assert_eq!(events(&wanting("*")).len(), records().count());
    let of_group = |group: &str| events(&ReceiverSettings { groups: vec![group.to_owned()], ..wanting("*") });
    assert!(
        of_group("desks").contains(&"reveal".to_owned())
            && !of_group("desks").contains(&"policy-set".to_owned())
    );
    assert!(of_group("board").is_empty());
    let (channel, to) = (Channel::Smtp(Default::default()), vec!["a@corp.example".to_owned(); 2]);
    assert_eq!(events(&ReceiverSettings { channel, to, ..wanting("reveal") }).len(), 2 * reveals.len());
}

#[test]
fn records_that_expire_unsent_and_an_unknown_group_cause_warnings() {
    let mut replica = TestReplica::new();
    replica.apply(Role::Node, Action::Notify(NotifyAction::Register("siem".to_owned())));
    let began = audit::heads(&replica.state).unwrap().audit.sequence;
    replica.keep_audit_for(30, 1);
    replica.keep_audit_for(31, 2);
    let warnings =
        |replica: &TestReplica, at| Backlog::read_all(&replica.state, at).unwrap()[0].warnings(at).join("\n");
    assert_eq!(warnings(&replica, day(1)), "");
    assert_eq!(
        warnings(&replica, day(2)),
        "the notification channel siem is 1440 minutes behind: 2 audit records have not been sent yet"
    );
    let misspelt = ReceiverSettings { groups: vec!["bord".to_owned()], ..wanting("*") };
    assert_eq!(
        Batch::read(&replica.state, &misspelt, began).unwrap().unwrap_err(),
        "its `groups` setting names the group bord, which is not in the policy; correct the setting or create the group"
    );

    let expired = replica.expire_on(100);
    let Batch { last, given_up, unsent, .. } =
        Batch::read(&replica.state, &wanting("*"), began).unwrap().unwrap();
    assert_eq!((last, unsent.len()), (expired, 0));
    replica.apply(
        Role::Node,
        Action::Notify(NotifyAction::Advance { receiver: "siem".to_owned(), to: last, given_up }),
    );
    assert!(warnings(&replica, day(100)).contains("has missed 1 message that"));
    assert!(!warnings(&replica, day(102)).contains("missed"));
    assert_eq!(Batch::read(&replica.state, &wanting("*"), last).unwrap().unwrap().unsent.len(), 2);
}

#[test]
fn the_subjects_of_a_reveal_keep_their_released_words() {
    let mut messages = records().map(|record| Message::of(&record));
    let reveal = messages.find(|message| message.event == "reveal" && !message.is_denied).expect("one");
    assert_eq!(reveal.headline, "A recovery key was shown");
    let for_user = reveal.for_user("ada@corp.example".to_owned());
    assert_eq!(for_user.headline, "The recovery key of your computer was shown");
}
