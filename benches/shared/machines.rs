//! Reports of many machines, and the resources of the process that stores them.

use std::path::Path;

pub use strongroom_testing::fleet::{name as id, number};
use strongroom_values::ids::Timestamp;

use crate::keys::key;

/// One machine in this many has each [`Flaw`].
pub const ONE_IN: u64 = 50;
/// The additional age of a stale report: 60 days. The policy accepts 30.
pub const STALE_MS: u64 = 60 * 24 * 60 * 60 * 1_000;
/// The parts of names. Digits alone would give an index of trigrams nothing to tell machines apart by.
const SITES: [&str; 8] = ["BER", "LON", "MAD", "NYC", "PAR", "SYD", "TOK", "ZRH"];
const FIRST_NAMES: [&str; 16] = [
    "anna", "ben", "carla", "dmitri", "emma", "farid", "grace", "hiroshi", "ines", "jonas", "keiko", "luis",
    "maya", "noah", "olga", "pavel",
];
const SYLLABLES: [&str; 16] =
    ["ka", "mi", "schm", "idt", "son", "ber", "lo", "ne", "ta", "ric", "wa", "gu", "el", "dor", "an", "sen"];

/// A problem that some of the machines have.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Flaw {
    /// The key of its second volume is not in escrow.
    NoKey,
    /// The first volume has another recovery protector than the one whose key is in escrow.
    OtherProtector,
    /// Its report is too old to count.
    Stale,
}

/// The flaw of machine `n`.
pub fn flaw(n: u64) -> Option<Flaw> {
    match n % ONE_IN {
        1 => Some(Flaw::NoKey),
        2 => Some(Flaw::OtherProtector),
        3 => Some(Flaw::Stale),
        _ => None,
    }
}

/// The name that machine `n` reports, such as `LON-LT-6180339`.
pub fn name(n: u64) -> String {
    format!("{}-LT-{}", SITES[n as usize % SITES.len()], number(n))
}

/// The account of its user in the domain `CORP`, such as `anna.kamisonne`.
pub fn account(n: u64) -> String {
    // An odd factor, so that a million machines have different users.
    let spread = n.wrapping_mul(0x9_e377) as usize;
    let surname = [16, 12, 8, 4].map(|shift| SYLLABLES[(spread >> shift) % SYLLABLES.len()]).concat();
    format!("{}.{surname}", FIRST_NAMES[spread % FIRST_NAMES.len()])
}

/// Its manufacturer and model.
pub fn hardware(n: u64) -> (String, String) {
    (format!("Maker {}", n % 7), format!("Model {}", n % 113))
}

/// Whether its second volume is encrypted. That of one machine in ten is not.
pub fn is_encrypted(n: u64) -> bool {
    !n.is_multiple_of(10)
}

/// The report of machine `n` with the time `at`, or a much older one if it is stale: a laptop with two
/// volumes.
pub fn document(n: u64, at: u64) -> String {
    let (id, name, account, (make, model)) = (id(n), name(n), account(n), hardware(n));
    let flaw = flaw(n);
    let at = Timestamp(if flaw == Some(Flaw::Stale) { at - STALE_MS } else { at });
    let fixed = if is_encrypted(n) { "encrypted" } else { "decrypted" };
    let os_key = key(n, if flaw == Some(Flaw::OtherProtector) { 2 } else { 0 });
    let fixed_key = key(n, 1);
    format!(
        r#"{{"machine":"{id}","at":"{at}","domain":"CORP","name":"{name}","make":"{make}",
        "model":"{model}","type":"portable","os":"Windows 11 24H2","agent":"1.0","users":["CORP\\{account}"],
        "policy":{{"enforcement":"enforced","cipher":"xts-aes-256","os":"required","fixed":"required"}},
        "volumes":[{{"volume":"C:","kind":"os","label":"System","protection":"on","conversion":"encrypted","percent":100,
        "method":"xts-aes-256","protectors":["tpm","recovery-password"],"recovery_keys":["{os_key}"]}},
        {{"volume":"D:","kind":"fixed","label":"Data","protection":"on","conversion":"{fixed}","percent":100,
        "method":"xts-aes-256","protectors":["recovery-password"],"auto_unlock":true,"recovery_keys":["{fixed_key}"]}}]}}"#
    )
    .replace('\n', "")
}

/// Memory of a process in MiB, now and at its peak. `process` is its name in `/proc`.
pub fn memory_mib(process: &str) -> (u64, u64) {
    let status = std::fs::read_to_string(format!("/proc/{process}/status")).unwrap_or_default();
    let of = |name: &str| {
        let line = status.lines().find(|line| line.starts_with(name)).unwrap_or_default();
        line.split_whitespace().nth(1).and_then(|kib| kib.parse::<u64>().ok()).unwrap_or(0) >> 10
    };
    (of("VmRSS:"), of("VmHWM:"))
}

/// Bytes of all files below `path`.
pub fn bytes_under(path: &Path) -> u64 {
    let Ok(entries) = std::fs::read_dir(path) else { return 0 };
    let sizes = entries.flatten().map(|entry| match entry.metadata() {
        Ok(metadata) if metadata.is_dir() => bytes_under(&entry.path()),
        Ok(metadata) => metadata.len(),
        Err(_) => 0,
    });
    sizes.sum()
}
