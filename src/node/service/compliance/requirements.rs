//! The requirements for one machine, for its agent and for people who may read compliance.

use strongroom_domain::compliance::Requirements;
use strongroom_domain::compliance::words::{Cipher, VolumeKind};
use strongroom_domain::ids::MachineId;
use strongroom_domain::lookup;
use strongroom_domain::names::find_by_name;
use strongroom_domain::policy::{Operation, allows};
use strongroom_protocol::proto::{DriveRequirements, MachineRequirements, ShowRequirementsRequest};

use crate::raft::NodeError;
use crate::service::authz::Caller;
use crate::service::{Service, ServiceError, now};

impl Service {
    /// Returns what the compliance policy demands of a machine, which need not be known yet. It answers from
    /// this replica, so a fleet that asks in every round costs no quorum and no write.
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
            named = own.ok_or_else(|| ServiceError::not_found(format!("no machine {named} is known")))?;
        }
        self.check_speaks_for(caller, operation, &named)?;
        // A node that has not joined yet would answer with the default policy.
        self.node.cluster()?.ok_or(NodeError::NoCluster)?;
        let help_contact = self.help_contact.clone();
        let read = self.node.read_briefly(move |node| {
            let view = &node.view()?;
            // A person means the machine that `report computer` shows for this name.
            let found = if is_reader { find_by_name(view, &named)?.into_iter().next() } else { None };
            let machine = found.unwrap_or(named);
            let (requirements, group) = Requirements::read(view, &machine, now())?;
            Ok(MachineRequirements {
                group: group.filter(|_| is_reader).unwrap_or_default(),
                policy_version: lookup::compliance_policy_record(view)?.map_or(0, |record| record.version),
                ..message(machine, Requirements { help_contact, ..requirements })
            })
        });
        Ok(read.await?)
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
        ..Default::default()
    }
}
