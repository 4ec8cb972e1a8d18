//! What the agent of a machine has last said of its own work, for people.

use strongroom_domain::computers::reported::agent::{AgentReport, HardwareTest, SecureBootBinding};
use strongroom_domain::reports::Bundle;
use strongroom_protocol::proto::{AgentFacts, AgentFault};

/// `None` unless the last report of the machine came with an [`AgentReport`].
pub(crate) fn agent_facts(bundle: &Bundle) -> Option<AgentFacts> {
    let record = bundle.machine.agent.as_ref()?;
    let AgentReport { errors, would_do, changed_at: _, secure_boot_binding, hardware_test } =
        record.report.clone()?;
    Some(AgentFacts {
        errors: errors.into_iter().map(|error| AgentFault { code: error.code, text: error.text }).collect(),
        would_do,
        changed_at_ms: record.changed_at.map(|at| at.0),
        tpm: bundle.machine.access.known_tpm().unwrap_or_default().to_owned(),
        secure_boot_binding: match secure_boot_binding {
            SecureBootBinding::Unknown => String::new(),
            known => known.to_string(),
        },
        hardware_test: match hardware_test {
            HardwareTest::None => String::new(),
            state => state.to_string(),
        },
    })
}
