//! PostgreSQL with two standbys and default settings, except for client certificates and for commits that
//! wait for the disks of the primary and of one standby. Each request of a client is one prepared statement.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use futures_util::future::try_join_all;
use strongroom_util::error::chain;
use tempfile::TempDir;
use tokio_postgres::Statement;

use crate::load::{CLIENTS_MAX, Client};
use crate::payload::{self, Case, Records};
use crate::postgres::Postgres;
use crate::trust::Trust;

/// Connections of the clients, and some to query the state.
const CONNECTIONS: usize = CLIENTS_MAX + 44;
/// Writes in one transaction of a fill.
const FILLED_AT_ONCE: usize = 1_000;

const SMALL_TABLE: &str = "CREATE TABLE escrow (id text PRIMARY KEY, record bytea NOT NULL)";
const SMALL_INSERT: &str = "INSERT INTO escrow VALUES ($1, $2)";
/// The lookups are indexes, which cost PostgreSQL less than rows of their own.
const RECORDS_TABLES: &str = "
    CREATE TABLE key (id text PRIMARY KEY, computer text NOT NULL, fingerprint bytea UNIQUE, record bytea NOT NULL);
    CREATE INDEX ON key (computer);
    CREATE TABLE computer (name text PRIMARY KEY, account text NOT NULL, record bytea NOT NULL);
    CREATE INDEX ON computer (account);
    CREATE TABLE audit (sequence bigint PRIMARY KEY, record bytea NOT NULL)";
/// One statement, so that the transaction takes one round trip.
const RECORDS_INSERT: &str = "
    WITH new_key AS (INSERT INTO key VALUES ($1, $2, $3, $4)),
         new_computer AS (INSERT INTO computer VALUES ($2, $5, $6))
    INSERT INTO audit VALUES ($7, $8)";

/// A running PostgreSQL with the tables of one case; it ends when dropped.
pub struct Inserts {
    pub postgres: Postgres,
    pub case: Case,
    writes: Arc<AtomicU64>,
}

impl Inserts {
    /// Starts the primary and the standbys; `None` if PostgreSQL is not installed.
    pub async fn start(case: Case, trust: &Trust, dir: TempDir) -> Option<Self> {
        let settings = format!(
            "max_connections = {CONNECTIONS}\nfsync = on\nfull_page_writes = on\nsynchronous_commit = on\n\
             synchronous_standby_names = 'ANY 1 (standby1, standby2)'\n"
        );
        let mut postgres = Postgres::start(trust, dir, &settings).await?;
        postgres.add_standbys(["standby1", "standby2"]).await;
        postgres.connect().await.batch_execute(statements(case).0).await.expect("tables");
        Some(Self { postgres, case, writes: Arc::default() })
    }

    /// Connected clients, all at the primary.
    pub async fn clients(&self, count: usize) -> Vec<PostgresClient> {
        let mut clients = Vec::new();
        for _ in 0..count {
            clients.push(self.client().await);
        }
        clients
    }

    /// Writes in large transactions until it holds so many keys.
    pub async fn fill(&self, keys: u64) {
        let own = self.client().await;
        while self.writes.load(Ordering::Relaxed) < keys {
            own.client.batch_execute("BEGIN").await.expect("begun");
            try_join_all((0..FILLED_AT_ONCE).map(|_| own.write())).await.expect("inserted");
            own.client.batch_execute("COMMIT").await.expect("committed");
        }
        // Otherwise both would begin during the turn of another system.
        own.client.batch_execute("VACUUM ANALYZE").await.expect("vacuumed");
        own.finish().await;
    }

    async fn client(&self) -> PostgresClient {
        let client = self.postgres.connect().await;
        let insert = client.prepare(statements(self.case).1).await.expect("prepared");
        PostgresClient { client, insert, case: self.case, writes: self.writes.clone() }
    }
}

/// What creates the tables, and what makes one write.
fn statements(case: Case) -> (&'static str, &'static str) {
    match case {
        Case::SameRecords => (RECORDS_TABLES, RECORDS_INSERT),
        Case::SmallWrite => (SMALL_TABLE, SMALL_INSERT),
    }
}

pub struct PostgresClient {
    client: tokio_postgres::Client,
    insert: Statement,
    case: Case,
    writes: Arc<AtomicU64>,
}

impl PostgresClient {
    async fn write(&self) -> Result<u64, tokio_postgres::Error> {
        let n = self.writes.fetch_add(1, Ordering::Relaxed);
        if self.case == Case::SmallWrite {
            let (id, record) = payload::key_and_value(n);
            return self.client.execute(&self.insert, &[&id, &record]).await;
        }
        let Records { key_id, computer, user, fingerprint, sequence } = Records::of(n);
        let (sequence, key, machine, audit) =
            (sequence.cast_signed(), Records::KEY, Records::COMPUTER, Records::AUDIT);
        self.client
            .execute(
                &self.insert,
                &[&key_id, &computer, &fingerprint, &key, &user, &machine, &sequence, &audit],
            )
            .await
    }
}

impl Client for PostgresClient {
    async fn request(&mut self) -> Result<(), String> {
        self.write().await.map(drop).map_err(|error| chain(&error))
    }

    /// Writes the changed pages, which would wait for up to five minutes.
    async fn finish(self) {
        self.client.batch_execute("CHECKPOINT").await.expect("written");
    }
}
