//! PostgreSQL with two standbys and default settings, except for client certificates and for commits that
//! wait for the disks of the primary and of one standby. Each request of a client inserts a row by a prepared
//! statement.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use strongroom_util::error::chain;
use tempfile::TempDir;
use tokio_postgres::Statement;

use crate::load::{CLIENTS_MAX, Client};
use crate::payload;
use crate::postgres::Postgres;
use crate::trust::Trust;

/// Connections of the clients, and some to query the state.
const CONNECTIONS: usize = CLIENTS_MAX + 44;
const TABLE: &str = "CREATE TABLE escrow (id text PRIMARY KEY, record bytea NOT NULL)";
const INSERT: &str = "INSERT INTO escrow (id, record) VALUES ($1, $2)";
const INSERT_MANY: &str = "INSERT INTO escrow SELECT * FROM unnest($1::text[], $2::bytea[])";
const MANY_ROWS: u64 = 10_000;

/// A running PostgreSQL with one table; it ends when dropped.
pub struct Inserts {
    pub postgres: Postgres,
    rows: Arc<AtomicU64>,
}

impl Inserts {
    /// Starts the primary and the standbys; `None` if PostgreSQL is not installed.
    pub async fn start(trust: &Trust, dir: TempDir) -> Option<Self> {
        let settings = format!(
            "max_connections = {CONNECTIONS}\nfsync = on\nfull_page_writes = on\nsynchronous_commit = on\n\
             synchronous_standby_names = 'ANY 1 (standby1, standby2)'\n"
        );
        let mut postgres = Postgres::start(trust, dir, &settings).await?;
        postgres.add_standbys(["standby1", "standby2"]).await;
        postgres.connect().await.batch_execute(TABLE).await.expect("a table");
        Some(Self { postgres, rows: Arc::default() })
    }

    /// Connected clients, all at the primary.
    pub async fn clients(&self, count: usize) -> Vec<PostgresClient> {
        let mut clients = Vec::new();
        for _ in 0..count {
            let client = self.postgres.connect().await;
            let insert = client.prepare(INSERT).await.expect("prepared");
            clients.push(PostgresClient { client, insert, rows: self.rows.clone() });
        }
        clients
    }

    /// Inserts rows until there are so many.
    pub async fn fill(&self, keys: u64) {
        let client = self.postgres.connect().await;
        while self.rows.load(Ordering::Relaxed) < keys {
            let first = self.rows.fetch_add(MANY_ROWS, Ordering::Relaxed);
            let (ids, records): (Vec<_>, Vec<_>) =
                (first..first + MANY_ROWS).map(payload::key_and_value).unzip();
            client.execute(INSERT_MANY, &[&ids, &records]).await.expect("inserted");
        }
    }
}

pub struct PostgresClient {
    client: tokio_postgres::Client,
    insert: Statement,
    rows: Arc<AtomicU64>,
}

impl Client for PostgresClient {
    async fn request(&mut self) -> Result<(), String> {
        let (id, record) = payload::key_and_value(self.rows.fetch_add(1, Ordering::Relaxed));
        let inserted = self.client.execute(&self.insert, &[&id, &record]).await;
        inserted.map(drop).map_err(|error| chain(&error))
    }
}
