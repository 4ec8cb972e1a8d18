//! The same machines in PostgreSQL. The verdicts come from the rules by which the machines are made, and not from
//! Strongroom, so that equal answers check both sides.

use std::fmt::Write as _;
use std::io::Cursor;
use std::time::Instant;

use futures_util::SinkExt as _;
use strongroom_domain::reports::kept::needle::fold;
use strongroom_values::ids::Timestamp;
use tokio_postgres::Client;

use crate::bed::Size;
use crate::keys::key;
use crate::machines::{Flaw, STALE_MS, account, flaw, hardware, id, is_encrypted, name};
use crate::running::now_ms;
use crate::sample::{VOLUMES, keys_in_escrow, sent_at, serial};

/// As much cache as a node of ours may have memory, and the usual advice for an SSD and for short queries. Without
/// standbys, the load need not go through the log.
pub const SETTINGS: &str = "shared_buffers = 512MB\nwork_mem = 32MB\nmaintenance_work_mem = 256MB\n\
    random_page_cost = 1.1\njit = off\ntimezone = 'UTC'\nwal_level = minimal\nmax_wal_senders = 0\n";
/// The urgency of a machine without a finding; the others are less.
pub const NO_FINDING: u8 = 11;
/// Machines in one message of a COPY.
const CHUNK: usize = 1_000;
/// NULL in the text format of COPY.
const NULL: &str = r"\N";
const MACHINE: &str = "machine (last_contact, reported_at, state_since, status, urgency, keys_in_escrow, id, name, \
    serial, users, manufacturer, model, reasons, findings, os_drive, fixed_drives, search)";

/// Creates and fills the tables, and prints how long that took.
pub async fn load(client: &Client, size: Size) {
    let (began, now) = (Instant::now(), Timestamp(now_ms()).to_string());
    client.batch_execute(concat!("BEGIN;", include_str!("schema.sql"))).await.expect("a schema");
    copy(client, MACHINE, size, |n| vec![machine(n, size.reported, &now)]).await;
    copy(client, "machine_user", size, |n| vec![format!("{}\tCORP\t{}", id(n), account(n))]).await;
    copy(client, "volume", size, volumes).await;
    let keys = |n| {
        let row = |(place, volume)| format!("{}\t{}\t{volume}", key(n, place), id(n));
        (0..keys_in_escrow(n)).zip(VOLUMES).map(row).collect()
    };
    copy(client, "recovery_key (id, machine, volume)", size, keys).await;
    for statements in [include_str!("indexes.sql"), "COMMIT", "VACUUM ANALYZE", "CHECKPOINT"] {
        client.batch_execute(statements).await.expect("it is built");
    }
    let bytes = client.query_one("SELECT pg_database_size('postgres')", &[]).await.expect("a size");
    let (mib, seconds) = (bytes.get::<_, i64>(0) >> 20, began.elapsed().as_secs_f64());
    println!("{:<28} {:>8} {seconds:>7.1} s {mib:>7} MiB", "machines in PostgreSQL", size.machines);
}

/// Stores the missing key of machine `n`, which then complies.
pub async fn escrow(client: &Client, n: u64) {
    let (key, id) = (key(n, 1), id(n));
    let statements = format!(
        "INSERT INTO recovery_key (id, machine, volume) VALUES ('{key}', '{id}', 'D:') ON CONFLICT DO NOTHING;
         UPDATE machine SET status = 'compliant', urgency = {NO_FINDING}, keys_in_escrow = 2, reasons = NULL,
             findings = NULL, fixed_drives = 'compliant', last_contact = now() WHERE id = '{id}'"
    );
    client.batch_execute(&statements).await.expect("stored");
}

/// Stores a report in which machine `n` says nothing new.
pub async fn report(client: &Client, n: u64, at: u64) {
    let (at, id) = (Timestamp(at), id(n));
    let statement =
        format!("UPDATE machine SET reported_at = '{at}', last_contact = now() WHERE id = '{id}'");
    client.batch_execute(&statement).await.expect("stored");
}

/// Fills a table with the rows of each machine, in the order of their ids, as Strongroom stores them.
async fn copy(client: &Client, table: &str, size: Size, rows: impl Fn(u64) -> Vec<String>) {
    let sink = client.copy_in(&format!("COPY {table} FROM STDIN (FREEZE)")).await.expect("it begins");
    let mut sink = std::pin::pin!(sink);
    let mut numbers = Vec::from_iter(0..size.machines);
    numbers.sort_by_cached_key(|n| id(*n));
    for chunk in numbers.chunks(CHUNK) {
        let mut text = String::new();
        for row in chunk.iter().copied().flat_map(&rows) {
            let _ = writeln!(text, "{row}");
        }
        sink.send(Cursor::new(text)).await.expect("sent");
    }
    sink.finish().await.expect("copied");
}

/// The columns [`MACHINE`] of machine `n`.
fn machine(n: u64, reported: u64, now: &str) -> String {
    let (good, bad) = ("compliant", "non-compliant");
    let (os_drive, fixed_drives, reasons, findings) = match flaw(n) {
        Some(Flaw::NoKey) => (good, bad, "D: recovery-key-missing", "D: recovery-key-missing"),
        Some(Flaw::OtherProtector) => {
            (bad, good, "C: recovery-key-missing", "C: recovery-key-missing; C: recovery-key-mismatch")
        }
        _ if !is_encrypted(n) => (good, bad, "D: not-encrypted (code 1)", NULL),
        _ => (good, good, NULL, NULL),
    };
    let status = if reasons == NULL { good } else { bad };
    let urgency = if findings == NULL { NO_FINDING } else { 0 };
    let at = Timestamp(sent_at(n, reported) - if flaw(n) == Some(Flaw::Stale) { STALE_MS } else { 0 });
    let (keys, (make, model)) = (keys_in_escrow(n), hardware(n));
    let names = [id(n), name(n), serial(n), account(n)];
    let search = names.each_ref().map(|name| fold(name)).join(" ");
    let [id, name, serial, account] = names;
    format!(
        "{now}\t{at}\t{at}\t{status}\t{urgency}\t{keys}\t{id}\t{name}\t{serial}\tCORP\\\\{account}\t{make}\t{model}\t\
         {reasons}\t{findings}\t{os_drive}\t{fixed_drives}\t{search}"
    )
}

fn volumes(n: u64) -> Vec<String> {
    let (id, os_key) = (id(n), key(n, if flaw(n) == Some(Flaw::OtherProtector) { 2 } else { 0 }));
    vec![format!("{id}\tC:\ttrue\t{os_key}"), format!("{id}\tD:\t{}\t{}", is_encrypted(n), key(n, 1))]
}
