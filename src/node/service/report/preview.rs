//! What a new policy would do to the fleet. Each preview takes a pass over all machines, and the slot of a report.

use std::collections::BTreeMap;
use std::ops::ControlFlow;
use std::sync::Arc;

use strongroom_domain::callers::Operation;
use strongroom_domain::compliance::mode::{AgentMode, ModeSubject};
use strongroom_domain::compliance::{self, CompliancePolicy};
use strongroom_domain::computers::exemption::Exemption;
use strongroom_domain::computers::reported::ComplianceRecord;
use strongroom_domain::computers::{self, Computer};
use strongroom_domain::policy;
use strongroom_domain::policy::document::Policy;
use strongroom_domain::policy::patterns::{PatternSet, PatternTargets, is_of_people};
use strongroom_domain::reports::MachineQuery;
use strongroom_domain::reports::census::MachineLine;
use strongroom_domain::state::ahead;
use strongroom_store::view::View;
use strongroom_values::ids::MachineId;
use strongroom_values::requirements::MayChange;
use strongroom_values::words::{FindingKind, Status};

use super::census::check_is_wanted;
use crate::raft::on_own_thread;
use crate::service::authz::Caller;
use crate::service::{Service, ServiceError, now};

/// Most machines that are named for one effect.
const EXAMPLES_MAX: usize = 5;

/// An effect of a new policy on a machine.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub enum PolicyEffect {
    /// Its last report has an unprotected drive that its agent is now told to encrypt.
    StartsEncrypting,
    /// It is still in this group, whose mode or other settings it had, but an earlier group now decides.
    Overrules(String),
    /// Its encryption waits from now on until an import names its OU.
    WaitsForUnit,
    /// Its status changes from the first to the second.
    Status(Status, Status),
    /// It gets a finding, or loses it.
    Finding(FindingKind, bool),
    /// Its keys need a second person from now on, or no longer.
    Approval(bool),
    /// This pattern matches no machine, which may be a mistake.
    Unmatched(String),
    /// Its agent enforces the compliance policy from now on, or no longer.
    Enforcement(bool),
    /// Its agent may change this from now on, or the policy no longer says.
    MayChange(Option<MayChange>),
    /// It gets the compliance settings of this group, or those for all machines.
    Group(Option<String>),
    /// Its agent asks for a PIN from now on, or no longer.
    Pin(bool),
    /// It is in this new group.
    InNewGroup(String),
}

/// For each effect, the number of machines and the first of them.
#[derive(Debug, Default)]
pub struct PolicyEffects(pub BTreeMap<PolicyEffect, (u64, Vec<MachineId>)>);

impl PolicyEffects {
    /// Counts what changes for the agent of `machine` from the first policy to the second.
    fn count_settings(
        &mut self,
        policies: [&CompliancePolicy; 2],
        (machine, subject): (&MachineId, &ModeSubject),
        (record, exemption): (Option<&ComplianceRecord>, Option<&Exemption>),
    ) {
        let (targets, [before, after]) = (&subject.targets, policies.map(|policy| policy.decide(subject)));
        if before.is_enforced() != after.is_enforced() {
            self.count(PolicyEffect::Enforcement(after.is_enforced()), machine);
        }
        if !before.is_enforced() && after.is_enforced() {
            // Here a zero is worth knowing too.
            self.0.entry(PolicyEffect::StartsEncrypting).or_default();
        }
        if record.is_some_and(|record| after.starts_encrypting(&before, &record.report))
            && exemption.is_none_or(|exemption| exemption.in_force(now()).is_none())
        {
            self.count(PolicyEffect::StartsEncrypting, machine);
        }
        if before.awaited_group.is_none() && after.awaited_group.is_some() {
            self.count(PolicyEffect::WaitsForUnit, machine);
        }
        for group in policies[0].overruled_by(policies[1], subject) {
            self.count(PolicyEffect::Overrules(group), machine);
        }
        let [was, is] = [&before, &after].map(|own| own.is_enforced() && own.mode == AgentMode::Pin);
        if was != is {
            self.count(PolicyEffect::Pin(is), machine);
        }
        let [was, is] = policies.map(|policy| policy.may_change(targets));
        if was != is {
            self.count(PolicyEffect::MayChange(is), machine);
        }
        let [was, is] =
            policies.map(|policy| policy.group_of(|| targets.clone()).map(|settings| &settings.group));
        if was != is {
            self.count(PolicyEffect::Group(is.cloned()), machine);
        }
    }

    fn count(&mut self, effect: PolicyEffect, machine: &MachineId) {
        let (count, examples) = self.0.entry(effect).or_default();
        *count += 1;
        examples.insert(examples.partition_point(|other| other.as_str() < machine.as_str()), machine.clone());
        examples.truncate(EXAMPLES_MAX);
    }
}

impl Service {
    /// Judges every machine by the compliance policy in force, and by a new one.
    ///
    /// # Errors
    /// As [`Service::authorize`]; `RESOURCE_EXHAUSTED` if the node has no disk or no slot for it.
    pub async fn preview_compliance(
        &self,
        caller: &Caller,
        request: CompliancePolicy,
    ) -> Result<PolicyEffects, ServiceError> {
        self.authorize(caller, Operation::SetCompliancePolicy)?;
        let reveals = policy::policy(&self.node.view()?)?;
        request.check_members(&reveals)?;
        let request = request.with_members(&reveals);
        let (slot, reports) = (self.streams.reports.take()?, &self.node.maintenance.reports);
        let (sink, _) = reports.take_machines(reports.spool(), None).await?;
        let unwanted = self.draining.child_token();
        let _until_the_caller_leaves = unwanted.clone().drop_guard();
        let judge = move || {
            let (old, query, _slot) = (sink.rules()?, MachineQuery::of_all(None, now()), slot);
            let mut new = old.clone();
            new.present.policy = request;
            let mut effects = PolicyEffects::default();
            for bundle in sink.bundles()? {
                check_is_wanted(&unwanted)?;
                let bundle = bundle?;
                let lines = [&old, &new].map(|rules| MachineLine::judge(&bundle, &query, rules));
                let [Some(before), Some(after)] = lines else { continue };
                let reported = (bundle.machine.report.as_ref(), bundle.exemption.as_ref());
                effects.count_settings(
                    [&old.present.policy, &new.present.policy],
                    (&after.machine, &bundle.mode_subject()),
                    reported,
                );
                if before.verdict.status != after.verdict.status {
                    effects.count(
                        PolicyEffect::Status(before.verdict.status, after.verdict.status),
                        &after.machine,
                    );
                }
                for kind in FindingKind::ALL.into_iter().filter(|kind| before.has(*kind) != after.has(*kind))
                {
                    effects.count(PolicyEffect::Finding(kind, after.has(kind)), &after.machine);
                }
            }
            Ok(effects)
        };
        Ok(on_own_thread(judge).await?)
    }

    /// Finds the machines whose keys need a second person by only one of two policies: that in force, and a new one.
    /// Also finds those that get other compliance settings, because their group changes.
    ///
    /// # Errors
    /// As [`Service::authorize`]; `RESOURCE_EXHAUSTED` if the node has no slot for it.
    pub async fn preview_reveals(
        &self,
        caller: &Caller,
        request: Policy,
    ) -> Result<PolicyEffects, ServiceError> {
        self.authorize(caller, Operation::SetPolicy)?;
        self.effects_of_reveals(request).await
    }

    /// As [`Service::preview_reveals`], for a caller who was authorised.
    pub(in crate::service) async fn effects_of_reveals(
        &self,
        new: Policy,
    ) -> Result<PolicyEffects, ServiceError> {
        let old = policy::policy(&self.node.view()?)?;
        let (mut effects, mut next) = (PolicyEffects::default(), Some(0));
        if (&old.approval, &old.groups) == (&new.approval, &new.groups) {
            return Ok(effects);
        }
        let compliance = compliance::compliance_policy(&self.node.view()?)?;
        compliance.check_members(&new)?;
        let compliance = [compliance.clone(), compliance.with_members(&new)];
        let _slot = self.streams.reports.take()?;
        let mut unmatched: BTreeMap<_, _> =
            new.patterns().map(|text| (text.clone(), PatternSet::new([text]))).collect();
        let guarded = [&old, &new].map(|policy| PatternSet::new(policy.approval_patterns()));
        let added = new.machine_groups().filter(|(group, _)| !old.groups.contains_key(*group));
        let added: Vec<_> = added
            .map(|(group, patterns)| {
                (group.clone(), PatternSet::new(patterns.iter().filter(|own| !is_of_people(own))))
            })
            .collect();
        let rules = Arc::new((PatternSet::new(new.patterns()), guarded, old, new, compliance, added));
        while let Some(first) = next {
            let rules = rules.clone();
            let read = move |view: &View| {
                let (any, [was_guarded, is_guarded], old, new, compliance, added) = &*rules;
                let next = ahead::page(view, first, &mut |_, machine: Computer, view| {
                    let access = &machine.access;
                    let targets = PatternTargets::read(view, new, access, now())?;
                    let (was, is) =
                        (was_guarded.lists(view, old, access, now())?, is_guarded.matches(&targets));
                    if any.matches(&targets) {
                        unmatched.retain(|_, pattern| !pattern.matches(&targets));
                    }
                    if was != is {
                        effects.count(PolicyEffect::Approval(is), &machine.id);
                    }
                    let is_in_use = access.life.retirement().is_none() && !machine.id.is_stand_in();
                    if is_in_use && !(compliance[0].groups.is_empty() && added.is_empty()) {
                        let (id, subject) = (&machine.id, ModeSubject::read(view, &machine.id, &machine.id)?);
                        let (record, exemption) =
                            (computers::compliance(view, id)?, computers::exemption(view, id)?);
                        let reported = (record.as_ref(), exemption.as_ref());
                        effects.count_settings(compliance.each_ref(), (id, &subject), reported);
                        for (group, _) in
                            added.iter().filter(|(_, members)| members.matches(&subject.targets))
                        {
                            effects.count(PolicyEffect::InNewGroup(group.clone()), id);
                        }
                    }
                    Ok(ControlFlow::Continue(()))
                })?;
                Ok((effects, unmatched, next))
            };
            (effects, unmatched, next) = self.read_state(read).await?;
        }
        effects
            .0
            .extend(unmatched.into_keys().map(|pattern| (PolicyEffect::Unmatched(pattern), (0, Vec::new()))));
        Ok(effects)
    }
}
