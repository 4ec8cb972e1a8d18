//! Keeps the revocation lists of this node and those of [the state](strongroom_domain::revocation) in step: it enforces
//! the stored ones, and proposes those of its files that are newer.

use std::sync::{Arc, Mutex};
use std::time::Duration;

use strongroom_domain::callers::source::Credential;
use strongroom_domain::dispatch::Reply;
use strongroom_domain::revocation::commands::check_list_fits;
use strongroom_domain::revocation::{ListPart, ListRecord, last_revocation};
use strongroom_duties::{Failure, Schedule};
use strongroom_protocol::tls::{ForeignAuthority, RevocationList, TrustAnchors};
use strongroom_util::mutex::lock;
use strongroom_values::certificates::ListHeading;

use super::authz::Caller;
use super::{Service, ServiceError, now};
use crate::raft::{NodeError, on_own_thread};

/// How often the lists are compared. It bounds the time from the commit of a list to its effect.
const COMPARE_EVERY: Duration = Duration::from_millis(500);
/// After this long without a quorum, a list that waits is a fault. An election is shorter.
const CUT_OFF_AFTER: Duration = Duration::from_secs(10);

/// What a node remembers about revocation lists. Clones share it.
#[derive(Clone)]
pub struct RevocationLists {
    device_ca: Option<Arc<ForeignAuthority>>,
    /// The stored lists that are enforced.
    enforced: Arc<Mutex<Vec<ListHeading>>>,
    /// Held from reading the state until its lists are enforced, so that an older reading never follows a newer one.
    enforcing: Arc<Mutex<()>>,
    faults: Arc<Mutex<Vec<String>>>,
}

impl RevocationLists {
    /// For a node whose web port has these CAs for devices.
    pub fn new(device_ca: Option<Arc<ForeignAuthority>>) -> Self {
        Self { device_ca, enforced: Arc::default(), enforcing: Arc::default(), faults: Arc::default() }
    }

    /// Why revocations may not be in force at every node, as sentences.
    pub fn faults(&self) -> Vec<String> {
        lock(&self.faults).clone()
    }

    fn note(&self, mut faults: Vec<String>) {
        faults.sort();
        faults.dedup();
        let mut known = lock(&self.faults);
        for new in faults.iter().filter(|fault| !known.contains(fault)) {
            tracing::warn!("{new}");
        }
        *known = faults;
    }
}

impl Service {
    /// Enforces the lists of this replica, and returns the task that keeps the lists in step from then on.
    pub async fn follow_revocation_lists(self) -> impl Future<Output = ()> {
        self.lists.note(self.enforce_lists().await.err().into_iter().collect());
        async move {
            // Apart from the proposals, which may wait for a quorum. Those report a failure to the status.
            let enforce = || async { self.enforce_lists().await.map_err(Failure::excused) };
            let enforcing = self.node.on_change(COMPARE_EVERY).repeat(enforce);
            let proposing =
                Schedule::every(COMPARE_EVERY).first_after(COMPARE_EVERY).repeat(|| self.propose_lists());
            tokio::join!(self.node.duties().run("revocation-enforcement", enforcing), proposing);
        }
    }

    /// Checks the certificate of `caller` by all that this replica has applied by now. A node that was down may have learnt
    /// of a revocation during this very request.
    pub(super) async fn check_still_valid(&self, caller: &Caller) -> Result<(), ServiceError> {
        let Some(certificate) = &caller.certificate else { return Ok(()) };
        // A damaged list must not keep every key from everybody. `status` names it.
        let _ = self.enforce_lists().await;
        self.check_caller_certificate(certificate)
    }

    /// As [`Self::check_still_valid`], by all that a quorum has stored. Returns the caller for the command, or why
    /// there is no quorum.
    ///
    /// A list takes back the grants before it, and the revoked person must not repeat one at a node that is behind.
    pub(super) async fn check_second_person(
        &self,
        caller: &Caller,
    ) -> Result<Result<Caller, NodeError>, ServiceError> {
        let confirmed = self.confirmed_index().await?;
        if let Ok(index) = confirmed {
            self.node.wait_applied(index).await?;
        }
        let mut checked = caller.clone();
        if caller.source.credential == Credential::IssuedByHand {
            // Read before the check, which then covers at least that list.
            checked.source.revocations_seen = Some(last_revocation(&self.node.view()?)?);
        }
        self.check_still_valid(caller).await.map(|()| confirmed.map(|_| checked))
    }

    /// The error is a sentence for the status.
    async fn enforce_lists(&self) -> Result<(), String> {
        let this = self.clone();
        let enforced = async {
            let stored = self.node.read_briefly(|node| Ok(ListRecord::stored(&node.view()?)?)).await?;
            if stored == *lock(&self.lists.enforced) {
                return Ok(Ok(()));
            }
            on_own_thread(move || this.enforce_now()).await
        };
        let enforced = enforced.await.unwrap_or_else(|error: NodeError| Err(error.to_string()));
        enforced.map_err(|why| {
            format!("the cluster's certificate revocation lists (CRLs) could not be applied: {why}")
        })
    }

    /// The inner error says why the credentials did not take the lists.
    fn enforce_now(&self) -> Result<Result<(), String>, NodeError> {
        let _one_at_a_time = lock(&self.lists.enforcing);
        let view = self.node.view()?;
        let stored = ListRecord::stored(&view)?;
        if stored == *lock(&self.lists.enforced) {
            return Ok(Ok(()));
        }
        // One damaged list must not keep the others out.
        let (mut lists, mut damage) = (Vec::<Arc<[u8]>>::new(), Ok(()));
        for list in &stored {
            match ListPart::join(&view, list) {
                Ok(der) => lists.push(der.into()),
                Err(error) => damage = Err(format!("{}: {error}", list.name)),
            }
        }
        drop(view);
        if damage.is_err() {
            // The damaged one may be among those in force. Of two lists of a scope, the newer one counts.
            let before = self.tls.replicated();
            let kept: Vec<_> = before.lists.iter().filter(|der| !lists.contains(der)).cloned().collect();
            lists.extend(kept);
        }
        let for_devices = self.lists.device_ca.as_ref().map_or(Ok(()), |ca| ca.enforce(lists.clone()));
        let enforced = self.tls.update(|replicated| replicated.lists = lists).and(for_devices);
        Ok(enforced
            .map_err(|error| error.to_string())
            .and(damage)
            .map(|()| *lock(&self.lists.enforced) = stored))
    }

    /// Proposes the lists that the state lacks. Notes the faults that a person must solve.
    async fn propose_lists(&self) -> Result<(), NodeError> {
        let mut faults = Vec::from_iter(self.enforce_lists().await.err());
        let device_ca = self.lists.device_ca.as_ref().map(|ca| ca.trust());
        // The node's own lists are among the problems of its credentials.
        faults.extend(device_ca.iter().flat_map(|trust| trust.outdated_lists()));
        let trusted: Vec<Arc<TrustAnchors>> = device_ca.into_iter().chain([self.tls.trust()]).collect();
        faults.extend(trusted.iter().flat_map(|trust| trust.revocation_gaps()));
        if self.check_serves().is_err() {
            self.lists.note(faults);
            return Ok(());
        }
        let mut outcome = Ok(());
        for in_force in trusted.iter().map(|trust| trust.revocation_lists()) {
            for base in in_force.iter().filter(|list| !list.is_delta()) {
                let delta = base.delta(in_force).map(RevocationList::heading);
                let delta = in_force.iter().find(|list| Some(list.heading()) == delta);
                match self.propose_with_delta(base, delta).await {
                    Ok(None) => {}
                    Ok(Some(why)) => faults.push(format!(
                        "{} cannot be replicated to the other nodes, because {why}. Copy the CRL file to \
                         each node",
                        base.heading().name
                    )),
                    Err(error) => outcome = Err(error),
                }
            }
        }
        self.lists.note(faults);
        outcome
    }

    /// Proposes a base list, and its delta list once that is stored. A delta list replaces the one before it, so without
    /// its base list it would undo revocations. Returns why a list cannot be stored, if so.
    async fn propose_with_delta(
        &self,
        base: &Arc<RevocationList>,
        delta: Option<&Arc<RevocationList>>,
    ) -> Result<Option<String>, NodeError> {
        // Every new CA has an empty list, which changes nothing.
        let is_needed = base.heading().entries > 0 || delta.is_some_and(|delta| delta.heading().entries > 0);
        if let Some(why) = self.propose_list(base, is_needed).await? {
            return Ok(Some(why));
        }
        let Some(delta) = delta else { return Ok(None) };
        let (stored, base) =
            (self.node.read_briefly(|node| Ok(ListRecord::stored(&node.view()?)?)).await?, base.heading());
        let has_base =
            stored.iter().any(|own| own.scope == base.scope && !base.version.is_newer_than(&own.version));
        if has_base { self.propose_list(delta, delta.heading().entries > 0).await } else { Ok(None) }
    }

    /// Proposes the parts of `list` that the state wants. The first list of a scope is stored only if it `is_needed`.
    async fn propose_list(
        &self,
        list: &Arc<RevocationList>,
        is_needed: bool,
    ) -> Result<Option<String>, NodeError> {
        let heading = list.heading();
        let records = self.node.read_briefly(|node| Ok(ListRecord::all(&node.view()?)?)).await?;
        let next = match records.iter().find(|record| record.scope == heading.scope) {
            Some(record) => record.next_part(heading, now()),
            None => is_needed.then_some(0),
        };
        let Some(next) = next else { return Ok(None) };
        if let Err(refusal) = check_list_fits(&records, heading) {
            return Ok(Some(refusal.message()));
        }
        // Not only in an outage: this node refuses a leader whose certificate is on the list.
        if self.has_no_leader() {
            let is_cut_off = self.node.quorum_age().is_none_or(|age| age > CUT_OFF_AFTER);
            return Ok(is_cut_off.then(|| "this node cannot reach the leader".to_owned()));
        }
        let (node, own) = (self.node.clone(), list.clone());
        let store = on_own_thread(move || node.action_to_store(&own)).await?;
        for part in ListPart::split(heading, list.der()).skip(next) {
            let committed = self.node.propose(&self.node.own_command(store(heading.clone(), part))).await?;
            self.node.wait_applied(committed.position.index).await?;
            match committed.reply {
                Reply::Done => {}
                Reply::Refused(refusal) => return Ok(Some(refusal.message())),
                // Another node sends this list, or a newer one.
                _ => break,
            }
        }
        Ok(None)
    }
}
