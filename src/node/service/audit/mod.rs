//! Reading the audit trail, and signing checkpoints of it.
//!
//! A reader gets page after page, each read from the current state. Records never change, so the pages
//! form one trail. No view is held while a page is sent: the store would have to wait for it. Reading is not
//! audited: an auditor must be able to read without a quorum, and verifying the trail must not change it. The
//! node's log says who read.

pub(crate) mod index;
mod whole_names;

use std::collections::BTreeSet;
use std::time::Duration;

use futures_util::future::join_all;
use strongroom_domain::callers::Operation;
use strongroom_domain::callers::denial::DenialCause;
use strongroom_domain::search::list::described_by;
use strongroom_domain::state::StateError;
use strongroom_domain::trail::AuditRecord;
use strongroom_domain::trail::context::{PolicyVersion, approver_of};
use strongroom_domain::trail::query::{Filter, WholeNames, Window};
use strongroom_domain::{audit, cluster};
use strongroom_protocol::proto::audit_part::Part;
use strongroom_protocol::proto::peer::AuditCheckpointRequest;
use strongroom_protocol::proto::{
    AuditBegin, AuditFilter, AuditLine, AuditPage, AuditPart, CheckpointsRequest, CheckpointsResponse,
    NodeCheckpoint, ReadAuditRequest,
};
use strongroom_protocol::signed::checkpoint::Checkpoint;
use strongroom_store::view::View;
use strongroom_trail::ChainHead;
use strongroom_values::ids::{Invalid, NodeId, Timestamp, UserName};
use strongroom_values::secrets::check_is_none;
use strongroom_values::typed::lower;
use tokio::time::timeout;

use super::authz::Caller;
use super::report::upkeep::Effort;
use super::serving::{ResponseStream, Serving, spawn};
use super::{Service, ServiceError, now};
use crate::raft::{NodeError, on_own_thread};

/// Most readers of the trail at once: more would slow the disk down for people who wait for a key.
pub const AUDIT_READERS_MAX: usize = 4;
/// Pages that are prepared before the reader asks for them.
const PAGES_AHEAD: usize = 1;
/// Most bytes of the lines of a page. The records of an import are long, and a client takes messages of 4 MiB.
const PAGE_MAX_BYTES: usize = 2 * 1024 * 1024;
/// Longest a member may take to sign a checkpoint.
const CHECKPOINT_TIMEOUT: Duration = Duration::from_secs(3);
/// Longest name to filter by: a whole identity.
const NAME_MAX_BYTES: usize = 256;
/// Most machines that a serial number, a model or another name may stand for in a filter. Each record is compared with each.
const DESCRIBED_MACHINES_MAX: usize = 200;

/// The audit record of the policy that a cluster begins with. It follows `cluster-initialized`, unless that policy has only defaults.
const FIRST_POLICY_SEQUENCE: u64 = 2;

impl Service {
    /// The ids of the machines that the search finds by `text`, apart from the ids that contain it anyway.
    async fn machines_described_by(&self, text: &str) -> Result<Vec<String>, ServiceError> {
        let Ok(term) = text.parse() else { return Ok(Vec::new()) };
        let census = self.census(Effort::Visit).await?;
        let found = on_own_thread(move || Ok(BTreeSet::from_iter(described_by(&census, &term)))).await?;
        let ids = found.into_iter().filter_map(|id| String::from_utf8(id).ok());
        let (by_id, others): (Vec<_>, Vec<_>) = ids.partition(|id| lower(id).contains(&lower(text)));
        match others.len() {
            ..=DESCRIBED_MACHINES_MAX => Ok(others),
            // The text is a part of ids, and that is what it means.
            _ if !by_id.is_empty() => Ok(Vec::new()),
            count => {
                let advice =
                    format!("This matches {count} computers. Enter more of the name or the serial number.");
                Err(Invalid::new("machine", advice).into())
            }
        }
    }

    async fn audit_filter(&self, message: &AuditFilter) -> Result<Filter, ServiceError> {
        let named = message.machine.as_str();
        let machines = match named {
            "" => Vec::new(),
            // A part need not be a valid name.
            _ if message.partial => self.names_on_record(named).unwrap_or_else(|_| vec![named.to_owned()]),
            _ => self.names_on_record(named)?,
        };
        let filter = filter(message, machines)?;
        if !filter.is_partial {
            return Ok(filter);
        }
        let read = move |view: &View| {
            let (whole, called) =
                (whole_names::find(view, &filter)?, whole_names::machines_called(view, &filter)?);
            Ok(Filter { whole, machines: [filter.machines, called].concat(), ..filter })
        };
        let mut filter = self.read_state(read).await?;
        if !named.is_empty() && !filter.whole.machine {
            filter.machines.extend(self.machines_described_by(named).await?);
        }
        Ok(filter)
    }

    /// Streams audit records.
    pub async fn read_audit(
        &self,
        caller: &Caller,
        request: ReadAuditRequest,
    ) -> Result<ResponseStream<AuditPart>, ServiceError> {
        self.authorize(caller, Operation::ReadAudit)?;
        let filter = match request.filter.as_ref() {
            None => Filter::default(),
            Some(message) => self.audit_filter(message).await?,
        };
        let (serving, answers) =
            Serving::begin(self, caller, self.streams.audit_readers.take()?, PAGES_AHEAD);
        self.node.wait_applied(request.min_index).await?;
        // Before the rows are read, so that they are at least as fresh.
        let freshness = self.fresh(request.consistency).await?;
        let (expired, checkpoint) = self.ends_of_trail().await?;
        let head = checkpoint.seq;
        let asked = window(&request, head)?;
        let end = if request.newest_first { asked.after } else { asked.to };
        let (index, node) = (self.trail_index.clone(), self.node.clone());
        let read = move |view: &View| {
            let window = asked.within(view, &filter)?;
            let filter = Filter { places: index.places(&node, window, &filter)?, ..filter };
            Ok((window, filter, audit::audit_expiry(view)?.last))
        };
        let (window, filter, expired_now) = self.read_state(read).await?;
        if expired_now != expired {
            // The answer would not begin where it says. Nothing was sent yet, so the client tries again.
            return Err(ServiceError::unavailable(
                "old audit records are being deleted. Try again in a moment",
            ));
        }
        // `audit export --follow` asks every few seconds.
        if !window.is_empty() {
            tracing::info!(by = %caller.identity, after = window.after, to = window.to, "the audit trail is read");
        }

        let begin = AuditBegin {
            freshness: Some(freshness),
            head,
            checkpoint: checkpoint.render(),
            expired_to: expired.sequence,
            expired_hash: expired.hash.to_vec(),
        };
        let reader = AuditReader {
            service: self.clone(),
            window,
            end,
            filter,
            newest_first: request.newest_first,
            remaining: (request.limit > 0).then_some(request.limit),
        };
        spawn(reader.serve(serving, begin));
        Ok(answers)
    }

    /// The JSON of the policy that the record `sequence` replaced by `version`; `None` if its record has expired.
    pub async fn replaced_policy(
        &self,
        caller: &Caller,
        version: PolicyVersion,
        sequence: u64,
    ) -> Result<Option<String>, ServiceError> {
        self.authorize(caller, Operation::ReadAudit)?;
        let _slot = self.streams.audit_readers.take()?;
        self.find_policy(version.previous(), sequence).await
    }

    /// Searches the records before `sequence`, the newest first. The state has only the policy in force.
    pub(super) async fn find_policy(
        &self,
        version: PolicyVersion,
        sequence: u64,
    ) -> Result<Option<String>, ServiceError> {
        let after = audit::audit_expiry(&self.node.view()?)?.last.sequence;
        let mut window = Window { after, to: sequence.saturating_sub(1) };
        if version.number == 0 {
            window.to = window.to.min(FIRST_POLICY_SEQUENCE);
        }
        // The first policy of reveals is unknown once its place in the trail has expired.
        let mut found = version.find_among(&[]).filter(|_| version.is_of_compliance);
        while found.is_none() && !window.is_empty() {
            let read = move |view: &View| {
                let mut rest = window;
                Ok((version.find_among(&rest.next_records(view, &Filter::default(), true)?), rest))
            };
            (found, window) = self.read_state(read).await?;
        }
        Ok(found)
    }

    /// Returns the signed head of the audit trail of every member.
    pub async fn checkpoints(
        &self,
        caller: &Caller,
        _request: CheckpointsRequest,
    ) -> Result<CheckpointsResponse, ServiceError> {
        self.authorize(caller, Operation::ReadAudit)?;
        let members = self.node.members();
        let checkpoints = members.keys().map(|id| self.checkpoint_of(*id));
        Ok(CheckpointsResponse { nodes: join_all(checkpoints).await })
    }
}

/// A reading of the trail in progress.
struct AuditReader {
    service: Service,
    window: Window,
    /// Where the reading ends. The last page names it, so that a client can tell a complete trail from one
    /// cut off.
    end: u64,
    filter: Filter,
    newest_first: bool,
    /// How many more records the client wants; `None` for all.
    remaining: Option<u64>,
}

impl AuditReader {
    /// Sends all pages. Ends early if the client goes away or stops reading.
    async fn serve(mut self, serving: Serving<AuditPart>, begin: AuditBegin) {
        if let Err(why) = self.send(&serving, begin).await {
            serving.end(why);
        }
    }

    async fn send(&mut self, serving: &Serving<AuditPart>, begin: AuditBegin) -> Result<(), ServiceError> {
        serving.send(AuditPart { part: Some(Part::Begin(begin)) }).await?;
        loop {
            serving.check()?;
            let page = self.next_page().await?;
            let last = page.reached == self.end || self.remaining == Some(0);
            serving.send(AuditPart { part: Some(Part::Page(page)) }).await?;
            if last {
                return Ok(());
            }
        }
    }

    async fn next_page(&mut self) -> Result<AuditPage, ServiceError> {
        let (filter, newest_first, mut window) = (self.filter.clone(), self.newest_first, self.window);
        let read = move |view: &View| {
            // Read from the newest one on, the trail only ends earlier.
            let is_overtaken = !newest_first && window.is_overtaken(view)?;
            let mut records = if window.is_empty() {
                Vec::new()
            } else {
                window.next_records(view, &filter, newest_first)?
            };
            let lines = records.iter().map(|record| line(view, record));
            let mut lines = lines.collect::<Result<Vec<_>, StateError>>()?;
            cut_to_size(&mut lines, &mut window, newest_first);
            records.truncate(lines.len());
            Ok((records, lines, window, is_overtaken))
        };
        let (mut records, mut lines, window, is_overtaken) = self.service.read_state(read).await?;
        if is_overtaken {
            return Err(overtaken());
        }
        self.window = window;
        let mut cut = false;
        if let Some(remaining) = &mut self.remaining {
            let room = usize::try_from(*remaining).unwrap_or(usize::MAX);
            cut = records.len() > room;
            records.truncate(room);
            *remaining -= records.len() as u64;
        }
        let truncated = cut || (self.remaining == Some(0) && !window.is_empty());
        let reached = match records.last() {
            Some(last) if cut => last.sequence - u64::from(self.newest_first),
            _ if window.is_empty() => self.end,
            _ if self.newest_first => window.to,
            _ => window.after,
        };
        lines.truncate(records.len());
        Ok(AuditPage { records: lines, reached, truncated })
    }
}

/// The error of a reader that would otherwise skip records without notice.
pub(super) fn overtaken() -> ServiceError {
    ServiceError::failed_precondition(
        "the oldest audit records expired while they were being read. Repeat the command",
    )
}

/// A record with what other rows say about it: who approved it, and why it was denied.
fn line(view: &View, record: &AuditRecord) -> Result<AuditLine, StateError> {
    Ok(AuditLine {
        seq: record.sequence,
        line: record.line(),
        approver: approver_of(view, record)?.unwrap_or_default(),
        denial: record.denial_cause().map(DenialCause::code).unwrap_or_default(),
    })
}

/// Gives the lines beyond [`PAGE_MAX_BYTES`] back to `window`. The first line always stays.
fn cut_to_size(lines: &mut Vec<AuditLine>, window: &mut Window, newest_first: bool) {
    let mut bytes = 0;
    let fitting = lines.iter().take_while(|own| {
        bytes += own.line.len();
        bytes <= PAGE_MAX_BYTES
    });
    let count = fitting.count().max(1);
    match lines.get(count) {
        Some(next) if newest_first => window.to = next.seq,
        Some(next) => window.after = next.seq - 1,
        None => {}
    }
    lines.truncate(count);
}

impl Service {
    /// A signed checkpoint of this node's trail.
    ///
    /// # Errors
    /// `UNAVAILABLE` if the node belongs to no cluster, `INTERNAL` if it cannot read or sign.
    pub(crate) async fn checkpoint(&self) -> Result<Checkpoint, ServiceError> {
        Ok(self.ends_of_trail().await?.1)
    }

    /// The last expired record, and a checkpoint.
    async fn ends_of_trail(&self) -> Result<(ChainHead, Checkpoint), ServiceError> {
        // One view for all, so that they belong to the same entry.
        let read = |view: &View| {
            let cluster = cluster::cluster(view)?.ok_or(NodeError::NoCluster)?;
            let expired = audit::audit_expiry(view)?.last;
            Ok((cluster.id, view.position().unwrap_or_default(), expired, audit::heads(view)?.audit))
        };
        let (cluster, position, expired, head) = self.read_state(read).await?;
        Checkpoint::sign(head, position, cluster, now(), &self.tls)
            .map(|checkpoint| (expired, checkpoint))
            .map_err(|error| {
                let why = strongroom_util::error::chain(&error);
                ServiceError::internal(format!("the node could not sign the audit trail: {why}")).with_hint(
                    "try again with another node, and check the certificate and private key of the node \
                     that failed",
                )
            })
    }

    /// The checkpoint of a member, or the reason why there is none.
    async fn checkpoint_of(&self, id: NodeId) -> NodeCheckpoint {
        let answer = if id == self.node.options().id {
            let own = self.checkpoint().await.map(|checkpoint| checkpoint.render());
            own.map_err(|error| error.to_string())
        } else {
            self.request_checkpoint(id).await
        };
        match answer {
            Ok(checkpoint) => NodeCheckpoint { node: id, checkpoint, detail: String::new() },
            Err(detail) => NodeCheckpoint { node: id, checkpoint: String::new(), detail },
        }
    }

    async fn request_checkpoint(&self, id: NodeId) -> Result<String, String> {
        let mut client = self.node.member_client(id).ok_or("no longer a member")?;
        match timeout(CHECKPOINT_TIMEOUT, client.audit_checkpoint(AuditCheckpointRequest {})).await {
            Ok(Ok(answer)) => Ok(answer.into_inner().checkpoint),
            Ok(Err(status)) => Err(strongroom_protocol::proto::status_text(&status)),
            Err(_) => Err(format!("no answer within {} s", CHECKPOINT_TIMEOUT.as_secs())),
        }
    }
}

/// The part of the trail that `request` covers, if the trail ends at `head`.
fn window(request: &ReadAuditRequest, head: u64) -> Result<Window, Invalid> {
    if request.after > head {
        return Err(Invalid::new(
            "after",
            format!(
                "The audit trail of this node ends at record {head}. Give a lower number, or ask another node."
            ),
        ));
    }
    let to = if request.to == 0 { head } else { request.to.min(head) };
    Ok(Window { after: request.after, to })
}

/// `machines` are all names under which records can mention the machine in `message`.
fn filter(message: &AuditFilter, machines: Vec<String>) -> Result<Filter, Invalid> {
    for (field, name) in [("actor", &message.actor), ("machine", &message.machine), ("user", &message.user)] {
        if name.len() > NAME_MAX_BYTES {
            return Err(Invalid::new(
                field,
                format!("The name is too long. Give at most {NAME_MAX_BYTES} bytes."),
            ));
        }
        check_is_none(field, name)?;
    }
    let user = message.user.parse().or_else(|_| UserName::typed(&message.user, None));
    let is_whole_user = !message.partial && (user.is_ok() || message.user.contains(['\\', '/', '@']));
    let user_name = user.as_ref().map_or_else(|_| message.user.clone(), UserName::folded);
    // The records name staff without the domain of their e-mail address.
    let account = message.actor.split_once('@').map(|(account, _)| account);
    let actor = account.filter(|account| message.partial && !account.is_empty()).unwrap_or(&message.actor);
    let some = |text: &String| (!text.is_empty()).then(|| text.clone());
    Ok(Filter {
        since: message.since_ms.map(Timestamp),
        until: message.until_ms.map(Timestamp),
        actor: some(&actor.to_owned()),
        machines,
        key_id: some(&message.key_id_prefix).map(|text| text.parse()).transpose()?,
        user: is_whole_user.then_some(user).transpose()?,
        user_name: some(&user_name).filter(|_| !is_whole_user),
        is_partial: message.partial,
        whole: WholeNames::default(),
        kinds: message.events.iter().map(|name| name.parse()).collect::<Result<_, _>>()?,
        outcome: some(&message.outcome).map(|text| text.parse()).transpose()?,
        source: some(&message.source).map(|text| text.parse()).transpose()?,
        places: None,
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_page_of_long_records_is_cut_and_the_next_one_begins_with_the_rest() {
        let long = |seq| AuditLine { seq, line: "x".repeat(PAGE_MAX_BYTES / 2), ..AuditLine::default() };
        for (numbers, newest_first, mut window, rest) in [
            ([1, 2, 5, 6], false, Window { after: 6, to: 9 }, Window { after: 4, to: 9 }),
            ([9, 8, 5, 4], true, Window { after: 0, to: 3 }, Window { after: 0, to: 5 }),
        ] {
            let mut lines = Vec::from(numbers.map(long));
            cut_to_size(&mut lines, &mut window, newest_first);
            assert_eq!((lines.len(), window), (2, rest));
        }
    }
}
