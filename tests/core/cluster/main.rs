//! The main guarantees, on clusters of real processes with mutual TLS. `tests/nodes` has the details and the rarer faults.

mod demo;
mod failures;
mod healthy;
mod pasting;

use strongroom_testing as common;
