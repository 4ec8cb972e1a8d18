//! One message: a record as a line for programs, and as words for people.
//!
//! It is made from the audit record, which holds no secret, and from fixed sentences about the state of its key.

use data_encoding::HEXLOWER;
use serde_json::{Value, json};
use strongroom_domain::approvals::{self, ApprovalEvent};
use strongroom_domain::audit::Event as _;
use strongroom_domain::audit::facts::{AnsweredBy, AuditOutcome, Facts};
use strongroom_domain::compliance::ComplianceEvent;
use strongroom_domain::computers::ComputerEvent;
use strongroom_domain::computers::devices::agent_record::RecoveryCause;
use strongroom_domain::computers::exemption::ExemptionRuling;
use strongroom_domain::denials::DenialEvent;
use strongroom_domain::filing::KeyEvent;
use strongroom_domain::import_log::ImportEvent;
use strongroom_domain::policy::document::Policy;
use strongroom_domain::reveals::RevealEvent;
use strongroom_domain::state::{Rows, StateError};
use strongroom_domain::trail::{AuditEvent, AuditRecord};
use strongroom_values::ids::{Identity, RequestId, Timestamp};
use uuid::Uuid;

use super::bulk::{self, Bulk};
use crate::approval_cause::{ApprovalCause, unlocks_lost_machine};
use crate::raft::now;

/// Longest value that is shown to people, in characters. With this bound every message fits into Slack's fields.
const VALUE_MAX_CHARS: usize = 500;
/// The facts that a user is told. The reason is for auditors, and may name other people.
const FOR_USERS: [&str; 3] = ["Computer", "By", TIME];
const TIME: &str = "Time";
/// Events that were decided without a quorum, each with the event that it stands for.
const RECONCILED: [(&str, &str); 3] = [
    ("reveal-reconciled", "reveal"),
    ("approval-ask-reconciled", "approval-asked"),
    ("approval-decision-reconciled", "approval-decided"),
];

#[derive(Debug, Clone)]
pub(super) struct Message {
    /// The same in every attempt. It has the record's hash, because a restored cluster uses numbers again.
    pub id: String,
    /// The number of the record, or of the first one in a summary; 0 if the message is about none.
    pub sequence: u64,
    /// The event in an export, `test` or `undelivered`.
    pub event: String,
    pub at: Timestamp,
    pub is_denied: bool,
    /// One JSON object. For a record, its line in an export.
    pub line: String,
    /// A sentence without any text of users.
    pub headline: String,
    /// A sentence that says who did what, if the headline does not. It has passed [`plain`].
    pub opening: Option<String>,
    /// Labels and values. The values have passed [`plain`].
    pub facts: Vec<(&'static str, String)>,
    pub links: Vec<Link>,
    /// It asks somebody for an approval.
    pub is_request: bool,
    /// The address, if it goes by mail.
    pub mailbox: Option<String>,
    /// It tells a user about their own computer.
    pub is_for_user: bool,
    /// The bulk action that its record may be a part of. Messages for programs have none.
    pub bulk: Option<Bulk>,
    /// The request that it announces, if that may have a list of computers.
    pub list: Option<RequestList>,
}

/// A page of the portal.
#[derive(Debug, Clone)]
pub(super) struct Link {
    pub label: &'static str,
    /// It has no text of users.
    pub path: String,
}

#[derive(Debug, Clone, Copy)]
pub(super) struct RequestList {
    pub request: RequestId,
    /// Computers are added one by one, so the message should wait for the rest.
    pub is_growing: bool,
}

impl Message {
    pub fn of(record: &AuditRecord) -> Self {
        let (line, facts) = (record.line(), record.event.facts());
        let fields: Value = serde_json::from_str(&line).unwrap_or_default();
        let event = fields["event"].as_str().unwrap_or_default().to_owned();
        let is_denied = facts.outcome == AuditOutcome::Denied;
        let is_request = matches!(
            record.event,
            AuditEvent::Reveals(RevealEvent::ApprovalAsked { .. })
                | AuditEvent::Compliance(ComplianceEvent::ExemptionRequested { .. })
                | AuditEvent::Approvals(ApprovalEvent::RequestMade { .. })
        );
        let page = match &record.event {
            _ if is_request => Some(("Approve or deny the request", "/approvals")),
            AuditEvent::Compliance(ComplianceEvent::ExemptionDecided { .. }) => {
                Some(("Open the exemptions", "/exemptions"))
            }
            AuditEvent::Computers(ComputerEvent::MachineLost { .. }) => {
                Some(("Open the lost computers", "/computers?condition=lost"))
            }
            AuditEvent::Computers(ComputerEvent::MachineRetired { .. }) => {
                Some(("Open the retired computers", "/computers?condition=retired"))
            }
            AuditEvent::Keys(KeyEvent::RotationRequested { .. }) => {
                Some(("Open the computers that must rotate keys", "/computers?condition=rotation-due"))
            }
            _ => None,
        };
        let list = match &record.event {
            AuditEvent::Approvals(ApprovalEvent::RequestMade { request, kind, .. }) => {
                Some(RequestList { request: *request, is_growing: bulk::has_growing_list(kind) })
            }
            _ => None,
        };
        Self {
            id: format!("msg_{}_{}", record.sequence, HEXLOWER.encode(&record.hash()[..16])),
            sequence: record.sequence,
            at: record.at,
            is_denied,
            line,
            headline: headline(&event, is_denied, &fields["details"]),
            opening: None,
            facts: shown_facts(record, &facts, &fields["details"]),
            links: Vec::from_iter(page.map(|(label, path)| Link { label, path: path.to_owned() })),
            is_request,
            event,
            mailbox: None,
            is_for_user: false,
            bulk: None,
            list,
        }
    }

    /// Puts first what `record` does not say: that the computer is lost, and why an open request needs approval.
    pub fn explain(
        &mut self,
        rows: &dyn Rows,
        policy: &Policy,
        record: &AuditRecord,
    ) -> Result<(), StateError> {
        if let AuditEvent::Reveals(RevealEvent::ApprovalAsked { approval, .. }) = &record.event
            && let Some(request) = approvals::reveal_request(rows, *approval)?
            && let Some(why) = ApprovalCause::sentence(&ApprovalCause::of(rows, policy, &request, false))
        {
            self.facts.insert(0, ("Why it needs approval", plain(&why)));
        }
        if matches!(usual_event(&self.event), "approval-asked" | "approval-decided" | "reveal")
            && record.event.facts().key_id.is_some_and(|key_id| unlocks_lost_machine(rows, key_id))
        {
            self.facts.insert(0, ("Warning", "this key unlocks a LOST OR STOLEN computer".to_owned()));
            // A summary would lose the warning.
            self.bulk = None;
        }
        Ok(())
    }

    /// This message about a reveal, for the user with `address`.
    pub fn for_user(&self, address: String) -> Self {
        Self {
            id: format!("{}_user", self.id),
            headline: "The recovery key of your computer was shown".to_owned(),
            facts: self.facts.iter().filter(|(label, _)| FOR_USERS.contains(label)).cloned().collect(),
            mailbox: Some(address),
            is_for_user: true,
            ..self.clone()
        }
    }

    /// Takes in `next` if that continues the same bulk action, and returns it otherwise. Only the facts that both have
    /// in common remain.
    pub fn absorb(&mut self, mut next: Self) -> Option<Self> {
        let Some(own) = &mut self.bulk else { return Some(next) };
        let Some(more) = next.bulk.take_if(|more| own.is_continued_by(more)) else { return Some(next) };
        own.add(more);
        self.facts.retain(|fact| fact.0 == TIME || next.facts.contains(fact));
        None
    }

    /// This message as it is sent: the summary, if it has absorbed others.
    pub fn summarised(&self) -> Self {
        let mut message = self.clone();
        if let Some(bulk) = message.bulk.take() {
            bulk.summarise(&mut message);
        }
        message
    }

    /// `audit record 7`, or `audit records 7 to 306` for a summary.
    pub fn records(&self) -> String {
        match self.bulk.as_ref().map(Bulk::last_sequence).filter(|last| *last > self.sequence) {
            Some(last) => format!("audit records {} to {last}", self.sequence),
            None => format!("audit record {}", self.sequence),
        }
    }

    pub fn test(mailbox: Option<String>) -> Self {
        let id = format!("msg_test_{}", Uuid::new_v4().simple());
        Self::notice(id, "test", 0, "This is a test message".to_owned(), mailbox)
    }

    /// The message that takes the place of this one if the receiver rejects it.
    pub fn undelivered(&self, mailbox: Option<String>) -> Self {
        let headline = format!("The message about {} could not be delivered", self.records());
        Self::notice(format!("{}_undelivered", self.id), "undelivered", self.sequence, headline, mailbox)
    }

    /// Whether the setting `events` selects this message with the name `event`.
    pub fn is_about(&self, event: &str) -> bool {
        self.event == event || usual_event(&self.event) == event
    }

    fn notice(id: String, event: &str, sequence: u64, headline: String, mailbox: Option<String>) -> Self {
        let at = now();
        let line = json!({ "type": "notice", "event": event, "seq": sequence, "time": at.to_string() });
        Self {
            id,
            sequence,
            event: event.to_owned(),
            at,
            is_denied: false,
            line: line.to_string(),
            headline,
            opening: None,
            facts: vec![(TIME, time(at))],
            links: Vec::new(),
            is_request: false,
            mailbox,
            is_for_user: false,
            bulk: None,
            list: None,
        }
    }
}

fn usual_event(event: &str) -> &str {
    RECONCILED.iter().find(|(late, _)| *late == event).map_or(event, |(_, usual)| *usual)
}

/// Mail rules match these words, so released ones stay.
fn headline(event: &str, is_denied: bool, details: &Value) -> String {
    let known = match (usual_event(event), is_denied) {
        // Only the node that was asked could decide it, so it may not wait any more.
        _ if event == "approval-ask-reconciled" => "An approval was requested during an outage",
        ("reveal", false) => "A recovery key was shown",
        ("reveal", true) => "A request for a recovery key was denied",
        ("approval-asked", _) => "A request for a recovery key waits for approval",
        ("approval-decided", false) => "A request for a recovery key was approved",
        ("approval-decided", true) => "A request for a recovery key was rejected",
        ("exemption-requested", _) => "A request for an exemption waits for approval",
        ("unusual-recovery", _) => "A computer needed an unusual recovery",
        ("request-made", _) => "A change waits for a second person",
        ("request-decided", false) => "A second person approved a change",
        ("request-decided", true) => "A request for a change was rejected",
        ("control-switched", _) if details["is_on"] == true => "Two-person control was switched on",
        ("control-switched", _) => "Two-person control was switched off",
        ("users-imported", _) => "An import changed the users of computers",
        ("block-lifted", _) => "A blocked person may ask for keys again",
        (_, false) => return format!("Audit event: {event}"),
        (_, true) => return format!("Audit event: {event} (denied)"),
    };
    known.to_owned()
}

/// What has happened, and what an officer can do about it.
fn advice(event: &AuditEvent) -> Option<(&'static str, String)> {
    let AuditEvent::Compliance(ComplianceEvent::UnusualRecovery { cause, group, .. }) = event else {
        return None;
    };
    let cause = match cause {
        RecoveryCause::AfterChange => {
            "the agent changed the drive's encryption settings in the week before the recovery"
        }
        RecoveryCause::TwiceInAWeek => "this is the computer's second recovery within a week",
    };
    let whom = group
        .as_ref()
        .map_or("this computer's group or for all computers".to_owned(), |name| format!("the group {name}"));
    Some((
        cause,
        format!(
            "if you suspect the agent, stop it from making changes: in the compliance policy, set may_change to nothing \
             for {whom}"
        ),
    ))
}

/// The facts of the events of two-person control.
fn control_facts(event: &AuditEvent) -> Vec<(&'static str, String)> {
    match event {
        AuditEvent::Approvals(ApprovalEvent::RequestMade { request, what, asked_by, .. }) => vec![
            ("Change", what.clone()),
            ("Asked by", person(asked_by)),
            (
                "Next step",
                format!("review the request in the portal, or run: strongroom approval show {request}"),
            ),
        ],
        AuditEvent::Approvals(ApprovalEvent::RequestDecided { what, asked_by, machines, .. }) => {
            let mut facts = vec![("Change", what.clone()), ("Asked by", person(asked_by))];
            facts.extend((*machines > 0).then(|| ("Computers", machines.to_string())));
            facts
        }
        AuditEvent::Approvals(ApprovalEvent::ControlSwitched { is_on: false }) => {
            vec![(
                "Next step",
                "if this was not planned, switch it on again with: strongroom approval require on".to_owned(),
            )]
        }
        AuditEvent::Imports(ImportEvent::UsersImported { machines, .. }) => {
            vec![("Computers", machines.len().to_string())]
        }
        AuditEvent::Denials(DenialEvent::BlockLifted { name }) => vec![("Person", name.clone())],
        _ => Vec::new(),
    }
}

/// `ann (officer)` or `CORP\ann (self-service)`, as the portal writes it.
pub(super) fn person(identity: &Identity) -> String {
    format!("{} ({})", identity.name.replace('/', r"\"), identity.role)
}

/// `2030-01-31 09:15:00 UTC`.
fn time(at: Timestamp) -> String {
    let text = at.to_string();
    text.split_once('.')
        .map_or_else(|| text.clone(), |(seconds, _)| format!("{} UTC", seconds.replace('T', " ")))
}

/// When the exemption that `event` requests or approves expires.
fn exemption_end(event: &AuditEvent) -> Option<String> {
    match event {
        AuditEvent::Compliance(ComplianceEvent::ExemptionRequested { until, .. })
        | AuditEvent::Compliance(ComplianceEvent::ExemptionDecided {
            decision: ExemptionRuling::Grant { until },
            ..
        }) => Some(until.map_or_else(|| "never".to_owned(), time)),
        _ => None,
    }
}

/// Together with those of [`Message::explain`], at most ten for any event, which is Slack's limit.
fn shown_facts(record: &AuditRecord, facts: &Facts<'_>, details: &Value) -> Vec<(&'static str, String)> {
    // A decision without a quorum has its details one level further down.
    let details = ["reveal", "ask"].into_iter().find_map(|inner| details.get(inner)).unwrap_or(details);
    let actor = facts.actor.unwrap_or(&record.by);
    let late =
        "this happened during a cluster outage (no quorum) and was added to the audit trail afterwards";
    let (cause, next_step) = advice(&record.event).unzip();
    let all = [
        ("Computer", facts.machine.map(ToString::to_string)),
        ("User", facts.user.map(ToString::to_string)),
        ("By", Some(person(actor))),
        ("Reason", details["reason"].as_str().map(str::to_owned)),
        ("Cause", cause.map(str::to_owned)),
        ("Next step", next_step),
        ("Key ID", facts.key_id.map(|id| id.to_string())),
        ("Exemption expires", exemption_end(&record.event)),
        (TIME, Some(time(facts.decided_at.unwrap_or(record.at)))),
        ("Expires", details["expires_at"].as_u64().map(|at| time(Timestamp(at)))),
        ("Note", (facts.source == AnsweredBy::Degraded).then(|| late.to_owned())),
        ("Audit record", Some(record.sequence.to_string())),
    ];
    let known = all.into_iter().filter_map(|(label, value)| Some((label, value?)));
    control_facts(&record.event)
        .into_iter()
        .chain(known)
        .map(|(label, value)| (label, plain(&value)))
        .collect()
}

/// `text` as one bounded line that no reader takes for a tag, a mention, a template or a URL.
pub(super) fn plain(text: &str) -> String {
    let mut line = String::new();
    for (place, c) in text.chars().enumerate() {
        if place == VALUE_MAX_CHARS {
            line.push('…');
            break;
        }
        match c {
            '<' => line.push('‹'),
            '>' => line.push('›'),
            // Adaptive Cards evaluate `{{DATE(…)}}`, even where they have no Markdown.
            '{' if line.ends_with('{') => line.push_str(" {"),
            '.' if line
                .get(line.len().saturating_sub(3)..)
                .is_some_and(|end| end.eq_ignore_ascii_case("www")) =>
            {
                line.push_str("[.]");
            }
            // Line separators, and marks that reverse the direction of the text after them.
            '\u{2028}'..='\u{202e}' | '\u{2066}'..='\u{2069}' => line.push(' '),
            _ if c.is_control() => line.push(' '),
            _ => line.push(c),
        }
    }
    line.replace("://", "[:]//")
}
