//! The requirements for one machine, for its agent and for people who may read compliance.

use std::time::Duration;

use strongroom_domain::callers::{Operation, allows};
use strongroom_domain::compliance;
use strongroom_domain::compliance::mode::ModeSubject;
use strongroom_domain::computers::names::find_by_name;
use strongroom_protocol::proto::{
    Consistency, DriveRequirements, MachineRequirements, ShowRequirementsRequest,
};
use strongroom_values::ids::MachineId;
use strongroom_values::requirements::{MayChange, Requirements};
use strongroom_values::words::{Cipher, VolumeKind};
use tokio::time::timeout;

use crate::raft::NodeError;
use crate::service::authz::Caller;
use crate::service::error::unknown_machine;
use crate::service::{Service, ServiceError, now};

/// Longest wait for a quorum before an agent is allowed more. Without one, the agent asks again in its next round.
const QUORUM_WAIT: Duration = Duration::from_secs(1);

/// What this replica says about one machine.
struct Answer {
    machine: MachineId,
    told: Requirements,
    group: Option<String>,
    policy_version: u64,
    waits_for_unit: bool,
}

impl Service {
    /// Returns what the compliance policy demands of a machine, which need not be known yet. It answers from
    /// this replica, so a fleet that asks in every round costs no quorum and no write. Only an answer that allows
    /// an agent more than its last one needs a quorum: a replica that lags must not release an agent that was stopped.
    pub async fn show_requirements(
        &self,
        caller: &Caller,
        request: ShowRequirementsRequest,
    ) -> Result<MachineRequirements, ServiceError> {
        let is_reader = allows(caller.identity.role, Operation::ReadCompliance);
        let operation = if is_reader { Operation::ReadCompliance } else { Operation::ReportCompliance };
        let members = self.authorize_within(caller, operation)?;
        let mut named = self.known_machine_among(&members, &request.machine)?;
        if members.is_limited() {
            // The requirements for any other name would tell of its group.
            let own = find_by_name(&members.over(&self.node.view()?), &named)?.into_iter().next();
            named = own.ok_or_else(|| unknown_machine(&named))?;
        }
        self.check_speaks_for(caller, operation, &named)?;
        // A node that has not joined yet would answer with the default policy.
        self.node.cluster()?.ok_or(NodeError::NoCluster)?;
        let read = |named: MachineId| {
            let called = MachineId::called(&request.machine).unwrap_or_else(|_| named.clone());
            self.node.read_briefly(move |node| {
                let view = &node.view()?;
                // A person means the machine that `report computer` shows for this name.
                let found = if is_reader { find_by_name(view, &named)?.into_iter().next() } else { None };
                let (machine, policy) = (found.unwrap_or(named), compliance::compliance_policy(view)?);
                let (told, group) = policy.requirements(view, &machine, now())?;
                let waits_for_unit = policy.depends_on_units()
                    && policy.decide(&ModeSubject::read(view, &machine, &called)?).awaited_group.is_some();
                let policy_version =
                    compliance::compliance_policy_record(view)?.map_or(0, |record| record.version);
                Ok(Answer { machine, told, group, policy_version, waits_for_unit })
            })
        };
        let mut answer = read(named.clone()).await?;
        let is_older_agent = !is_reader && request.known_may_change.is_empty();
        if !is_reader
            && request.known_may_change == MayChange::UNSET
            && answer.told.may_change > Some(MayChange::Nothing)
        {
            // The first value of an agent must be current too, and there is no last one to repeat.
            self.fresh(Consistency::Quorum.into()).await?;
            answer = read(named).await?;
        } else if let Ok(known) = request.known_may_change.parse::<MayChange>()
            && answer.told.may_change.is_none_or(|own| own > known)
        {
            if matches!(timeout(QUORUM_WAIT, self.fresh(Consistency::Quorum.into())).await, Ok(Ok(_))) {
                answer = read(named).await?;
            } else {
                (answer.told.may_change, answer.told.enforce) = (Some(known), known == MayChange::Everything);
            }
        }
        let Answer { machine, mut told, group, policy_version, waits_for_unit } = answer;
        if waits_for_unit {
            told.postpone_encryption();
        }
        // An agent of 0.2.0 follows MBAM's policy whatever `enforce` says. Only an exemption stops it.
        told.is_exempt |= is_older_agent
            && (waits_for_unit || told.may_change.is_some_and(|own| own < MayChange::Everything));
        Ok(MachineRequirements {
            group: group.filter(|_| is_reader).unwrap_or_default(),
            policy_version,
            waits_for_unit,
            may_change: told.may_change.map_or("", MayChange::as_str).to_owned(),
            knows_may_change: true,
            ..message(machine, Requirements { help_contact: self.help_contact.clone(), ..told })
        })
    }
}

fn message(machine: MachineId, requirements: Requirements) -> MachineRequirements {
    let Requirements {
        enforce,
        required,
        minimum_cipher,
        os_protectors,
        grace_days,
        is_exempt,
        organisation,
        help_contact,
        may_change: _,
        encrypt_virtual_machines,
    } = requirements;
    let drive = |kind| DriveRequirements {
        required: required.of(kind),
        minimum_cipher: minimum_cipher.of(kind).map_or("", Cipher::as_str).to_owned(),
    };
    MachineRequirements {
        machine: machine.into(),
        enforce,
        os: Some(drive(VolumeKind::Os)),
        fixed: Some(drive(VolumeKind::Fixed)),
        removable: Some(drive(VolumeKind::Removable)),
        os_protectors: os_protectors.iter().map(ToString::to_string).collect(),
        grace_days,
        exempt: is_exempt,
        organisation,
        help_contact,
        encrypt_virtual_machines,
        ..Default::default()
    }
}
