//! The agent, on real LUKS2 volumes in files.

mod crashes;
mod device;
mod enrolment;
mod keys;
mod outages;
