//! What the machines of a loaded fleet have beside those of [`machines`].

use crate::machines::{self, Flaw, flaw};

/// The volumes of each machine.
pub const VOLUMES: [&str; 2] = ["C:", "D:"];
/// The reports of the machines are spread over six days.
const SPREAD_SECONDS: u64 = 6 * 24 * 60 * 60;
/// A prime, so that the order of the reports is not that of the machines.
const STRIDE: u64 = 104_729;

/// How many of the volumes of machine `n` have a key in escrow, from the first one on.
pub fn keys_in_escrow(n: u64) -> u64 {
    if flaw(n) == Some(Flaw::NoKey) { 1 } else { 2 }
}

/// The serial number of machine `n`.
pub fn serial(n: u64) -> String {
    format!("PF{:08X}", (n as u32).wrapping_mul(0x9e37_79b1))
}

/// When machine `n` reports, in a round that ends at `at`.
pub fn sent_at(n: u64, at: u64) -> u64 {
    at - n * STRIDE % SPREAD_SECONDS * 1_000
}

/// The report of machine `n`, with its serial number.
pub fn document(n: u64, at: u64) -> String {
    machines::document(n, at).replacen('{', &format!(r#"{{"serial":"{}","#, serial(n)), 1)
}
