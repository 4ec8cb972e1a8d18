//! Script commands about nodes without a quorum: they share one replica, and each has a journal of its own.

use goldenscript::ArgumentConsumer;
use strongroom_values::ids::{Identity, JournalPlace, KeyId, LogPosition, RequestId, Timestamp};
use uuid::Uuid;

use super::{BEGINNING_MS, Outcome, Script, full, id, identity, optional, or_none};
use crate::callers::source::RecordedSource;
use crate::dispatch::{Action, Command};
use crate::reveals::approver::DecideApproval;
use crate::reveals::decide::RevealRequest;
use crate::reveals::journal::approvals::open_approvals;
use crate::reveals::journal::degraded::{
    DegradedOutcome, PendingEntries, Situation, judge_approval, judge_reveal,
};
use crate::reveals::journal::{self, JournalEntry, JournalEvent};
use crate::state::memory;
use crate::trail::key_requests;

#[derive(Default)]
pub(super) struct NodeJournal {
    entries: Vec<JournalEntry>,
    appended: u64,
}

/// Who asks at which node.
struct Call {
    node: u64,
    by: Identity,
    at: Timestamp,
    request: RequestId,
    drawn: RequestId,
}

impl Script {
    fn call(&mut self, args: &mut ArgumentConsumer<'_>, by: &str) -> Outcome<Call> {
        self.requests += 1;
        self.seconds = optional(args, "at")?.unwrap_or(self.seconds + 1);
        Ok(Call {
            node: optional(args, "node")?.unwrap_or(1),
            by: identity(args.take_key("by").unwrap_or(by))?,
            at: Timestamp(BEGINNING_MS + 1_000 * self.seconds),
            request: RequestId(id(args, "request")?.unwrap_or(Uuid::from_u128(self.requests))),
            drawn: RequestId(id(args, "drawn")?.unwrap_or(Uuid::from_u128(self.requests << 64))),
        })
    }

    pub(super) fn alone(&mut self, args: &mut ArgumentConsumer<'_>) -> Outcome {
        let mut call = self.call(args, "helpdesk-advanced/desk2")?;
        let key_id = KeyId(id(args, "key")?.ok_or("key= is missing")?);
        let (user, reason) =
            (optional(args, "user")?, args.take_key("reason").unwrap_or("lost PIN").to_owned());
        let times: u64 = optional(args, "times")?.unwrap_or(1);
        let mut answer = String::new();
        for number in 1..=times {
            let reason = if number == 1 { reason.clone() } else { format!("{reason} {number}") };
            answer = self.at_node(&call, |rows, pending, situation| {
                let (by, at) = (&call.by, call.at);
                let asked = RevealRequest {
                    by,
                    key_id,
                    user: user.as_ref(),
                    reason: &reason,
                    at,
                    is_escalated: false,
                };
                Ok(judge_reveal(rows, pending, situation, &asked, &mut None)?)
            })?;
            self.requests += 1;
            call.request = RequestId(Uuid::from_u128(self.requests));
            call.drawn = RequestId(Uuid::from_u128(self.requests << 64));
        }
        Ok(answer)
    }

    pub(super) fn alone_decide(&mut self, args: &mut ArgumentConsumer<'_>) -> Outcome {
        let call = self.call(args, "officer/olga")?;
        let approval = RequestId(id(args, "approval")?.ok_or("approval= is missing")?);
        let what = DecideApproval::new(approval, optional(args, "granted")?.unwrap_or(true));
        self.at_node(&call, |rows, pending, situation| {
            Ok(judge_approval(rows, pending, situation, &call.by, call.at, &what, &mut None)?)
        })
    }

    pub(super) fn alone_list(&mut self, args: &mut ArgumentConsumer<'_>) -> Outcome {
        let call = self.call(args, "officer/olga")?;
        let own = self.own(call.node);
        let lines = open_approvals(&self.state, &own, call.at)?.into_iter().map(|asked| {
            format!("{} by {} granted-by={}", asked.id, asked.asked_by.person(), or_none(asked.granted_by))
        });
        let lines: Vec<String> = lines.collect();
        Ok(if lines.is_empty() { "nothing".to_owned() } else { lines.join("\n") })
    }

    pub(super) fn key_requests(&self, args: &mut ArgumentConsumer<'_>) -> Outcome {
        let journal = self.own(optional(args, "node")?.unwrap_or(1));
        let now = super::at(optional(args, "now")?.unwrap_or(self.seconds));
        let lines = key_requests::recent(&self.state, &journal, now)?.into_iter().map(|request| {
            let second = request.approval.and_then(|steps| steps.decided_by).map(|by| by.name);
            format!(
                "{:?} of {}: {} decided-by={}",
                request.reason,
                request.by.name,
                request.state,
                or_none(second)
            )
        });
        Ok(lines.collect::<Vec<_>>().join("\n"))
    }

    pub(super) fn heal(&mut self, args: &mut ArgumentConsumer<'_>) -> Outcome {
        let node = optional(args, "node")?.unwrap_or(1);
        let only: Option<Vec<u64>> =
            args.take_key("entries").map(|list| list.split('/').map(str::parse).collect()).transpose()?;
        let mut text = Vec::new();
        for entry in self.own(node) {
            if only.as_ref().is_some_and(|only| !only.contains(&entry.place.sequence)) {
                continue;
            }
            (self.index, self.requests, self.seconds) = (self.index + 1, self.requests + 1, self.seconds + 1);
            let command = Command {
                request: RequestId(Uuid::from_u128(self.requests)),
                at: Timestamp(BEGINNING_MS + 1_000 * self.seconds),
                by: identity("node/2")?,
                source: RecordedSource { node: 2, address: String::new() }.into(),
                action: Action::Reconcile(entry),
            };
            text.push(super::describe(&self.commit(&command)?));
        }
        let state = &self.state;
        let journal = self.journals.entry(node).or_default();
        let on_record = |entry: &&JournalEntry| matches!(journal::reconciled(state, entry), Ok(Some(_)));
        let done = journal.entries.iter().take_while(on_record).count();
        journal.entries.drain(..done);
        text.push(format!("{} left", journal.entries.len()));
        Ok(text.join("\n"))
    }

    fn own(&self, node: u64) -> Vec<JournalEntry> {
        self.journals.get(&node).map(|journal| journal.entries.clone()).unwrap_or_default()
    }

    fn at_node(
        &mut self,
        call: &Call,
        decide: impl FnOnce(
            &memory::Memory,
            &PendingEntries<'_>,
            &Situation<'_>,
        ) -> Outcome<Result<JournalEvent, DegradedOutcome>>,
    ) -> Outcome {
        let own = self.own(call.node);
        let others = self.journals.iter().filter(|(node, _)| **node != call.node);
        let told: Vec<JournalEntry> = others.flat_map(|(_, journal)| journal.entries.clone()).collect();
        let source = RecordedSource { node: call.node, address: "192.0.2.7".to_owned() };
        let situation = Situation {
            request: call.request,
            drawn: call.drawn,
            source: &source.into(),
            quorum_age_ms: Some(5_000),
            position: LogPosition { term: 1, index: self.index },
        };
        let verdict = decide(&self.state, &PendingEntries { own: &own, from_peers: &told }, &situation)?;
        Ok(match verdict {
            Err(DegradedOutcome::Journalled(entry)) => format!("again: {}", describe(&entry.what)),
            Err(DegradedOutcome::Closed) => "closed".to_owned(),
            Err(DegradedOutcome::Refused(refusal)) => format!("refused: {refusal}"),
            Err(DegradedOutcome::Waits(ask)) => format!("waits {} at node {}", ask.approval, ask.source.node),
            Ok(what) => {
                let journal = self.journals.entry(call.node).or_default();
                journal.appended += 1;
                let place =
                    JournalPlace { journal: full(&call.node.to_string())?, sequence: journal.appended };
                let text = describe(&what);
                journal.entries.push(JournalEntry { place, previous: [0; 32], what });
                text
            }
        })
    }
}

fn describe(what: &JournalEvent) -> String {
    match what {
        JournalEvent::Reveal(reveal) => match &reveal.denied {
            None => format!("shown approval={}", or_none(reveal.approval)),
            Some(refusal) => format!("denied: {refusal}"),
        },
        JournalEvent::ApprovalAsked(ask) => {
            format!("needs approval {} until {}", ask.approval, ask.expires_at)
        }
        JournalEvent::ApprovalDecided(decision) => match &decision.denied {
            Some(refusal) => format!("denied: {refusal}"),
            None if decision.granted => "granted".to_owned(),
            None => "rejected".to_owned(),
        },
    }
}
