//! The compliance policy and the requirements, with the settings of releases after 0.2.0.

pub(crate) mod agent;
pub(crate) mod agent_record;
