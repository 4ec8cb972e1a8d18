//! A cluster and a PostgreSQL server with the same machines: newly loaded, or copied from an earlier load.
//!
//! | in the directory | |
//! |---|---|
//! | `fleet.json` | what was loaded. It also marks the directory as ours, and is locked during a run |
//! | `cluster`, `postgres` | those of this run, which writes to them. They are removed at its end |
//! | `loaded` | with `--keep`, a copy of both as the load left them, so that every run begins with the same state |

use std::fs::{self, File};
use std::path::{Path, PathBuf};

use serde_json::{Value, json};
use strongroom_local_cluster::{LocalCluster, LocalClusterError};
use tempfile::TempDir;

use crate::common::{self, ALL, TestCluster};
use crate::nodes::{self, Memory};
use crate::postgres::Postgres;
use crate::process::{command, run};
use crate::trust::Trust;
use crate::{fill, running, tables};

const MARK: &str = "fleet.json";
const CLUSTER: &str = "cluster";
const POSTGRES: &str = "postgres";
const LOADED: &str = "loaded";
/// The copy, until it is whole.
const COPYING: &str = "copying";
/// The age of the newest reports: a day, which is recent enough to count.
const BEFORE_MS: u64 = 24 * 60 * 60 * 1_000;
/// The smallest log that triggers a snapshot, so that there are some with few machines too. With many
/// machines, the share of the state counts.
const CONFIG: &str = "[raft]\nsnapshot_log_bytes = 1048576\n";

/// What was loaded.
#[derive(Clone, Copy)]
pub struct Size {
    pub machines: u64,
    /// The time of the newest report.
    pub reported: u64,
}

/// The directory of a run.
pub struct Bed {
    pub size: Size,
    dir: PathBuf,
    trust: Trust,
    _lock: File,
}

impl Bed {
    /// Takes a directory that is empty or has an earlier load of so many machines.
    pub fn claim(dir: &Path, machines: u64) -> Result<Self, String> {
        let failed = |error| format!("{}: {error}", dir.display());
        let (dir, mark) = (dir.canonicalize().map_err(failed)?, dir.join(MARK));
        if !mark.exists() && dir.read_dir().map_err(failed)?.next().is_some() {
            return Err(format!("{} is neither empty nor from an earlier run", dir.display()));
        }
        let lock = File::options().create(true).append(true).open(&mark).map_err(failed)?;
        lock.try_lock().map_err(|_| format!("another run is using {}", dir.display()))?;
        let mut size = Size { machines, reported: running::now_ms() - BEFORE_MS };
        if dir.join(LOADED).exists() {
            let kept: Value = serde_json::from_slice(&fs::read(&mark).map_err(failed)?).unwrap_or_default();
            if kept["sample"] != crate::machines::id(1) {
                return Err(format!(
                    "the machines in {} have other names; use an empty directory",
                    dir.display()
                ));
            }
            let reported = kept["reported"].as_u64().filter(|_| kept["machines"] == machines);
            size.reported = reported.ok_or_else(|| {
                format!("{} has {} machines, not {machines}", dir.display(), kept["machines"])
            })?;
        } else {
            let text =
                json!({"machines": machines, "reported": size.reported, "sample": crate::machines::id(1)})
                    .to_string();
            fs::write(&mark, text).map_err(failed)?;
        }
        // Remains of a run that was killed.
        for path in
            [CLUSTER, POSTGRES, COPYING].map(|name| dir.join(name)).iter().filter(|path| path.exists())
        {
            fs::remove_dir_all(path).map_err(failed)?;
        }
        let trust = Trust::new(tempfile::tempdir().map_err(failed)?);
        Ok(Self { size, dir, trust, _lock: lock })
    }

    /// Starts both systems with all machines. If `keeps`, a later run need not load them.
    pub async fn start(&self, keeps: bool, memory: &mut Memory) -> (TestCluster, Postgres) {
        let (cluster, postgres) = (self.directory(CLUSTER), self.directory(POSTGRES));
        if self.dir.join(LOADED).exists() {
            println!("the machines are copied from an earlier load, so the peak of memory is without it");
            copy(&self.dir.join(LOADED), &self.dir).await;
            return (reopen(cluster).await, self.postgres(postgres).await);
        }
        let (mut test, postgres) = self.load(cluster, postgres).await;
        memory.note(&test, "the load");
        if !keeps {
            return (test, postgres);
        }
        test.cluster.stop_all().await.expect("stopped");
        let (postgres, copying) = (postgres.stop().await, self.dir.join(COPYING));
        fs::create_dir(&copying).expect("a directory");
        copy(&self.dir, &copying).await;
        fs::rename(copying, self.dir.join(LOADED)).expect("renamed");
        start_nodes(&mut test).await;
        (test, self.postgres(postgres).await)
    }

    async fn load(&self, cluster: TempDir, postgres: TempDir) -> (TestCluster, Postgres) {
        let Size { machines, reported } = self.size;
        let test = running::form(common::program(), cluster, CONFIG).await;
        fill::machines(&test, machines).await.show("machines imported");
        fill::keys(&test, machines).await.show("keys imported");
        fill::documents(&test, machines, reported).await.show("documents taken");
        // Meanwhile the nodes notice that little is written, and begin any compaction that is due.
        let postgres = self.postgres(postgres).await;
        tables::load(&postgres.connect().await, self.size).await;
        nodes::compacted(&test).await;
        test.cluster.wait_settled(&ALL).await.expect("settled");
        nodes::show_disk(&test).await;
        (test, postgres)
    }

    async fn postgres(&self, dir: TempDir) -> Postgres {
        Postgres::start(&self.trust, dir, tables::SETTINGS).await.expect("PostgreSQL is installed")
    }

    /// A directory that is removed when dropped. Its name is fixed, because the settings of the nodes have paths.
    fn directory(&self, name: &str) -> TempDir {
        tempfile::Builder::new().prefix(name).rand_bytes(0).tempdir_in(&self.dir).expect("a directory")
    }
}

/// Copies both systems, and waits for the disk, so that no measurement shares it with the copy.
async fn copy(from: &Path, to: &Path) {
    let mut cp = command(Path::new("cp"), None);
    cp.args(["--archive", "--reflink=auto"]).args([CLUSTER, POSTGRES].map(|name| from.join(name))).arg(to);
    run(cp).await;
    rustix::fs::syncfs(File::open(to).expect("a directory")).expect("it is on the disk");
}

async fn reopen(dir: TempDir) -> TestCluster {
    let cluster = LocalCluster::open_or_create(dir.path(), &common::plan(CONFIG), common::program());
    let mut test = TestCluster { cluster: cluster.expect("a layout"), dir };
    start_nodes(&mut test).await;
    test
}

async fn start_nodes(test: &mut TestCluster) {
    for node in ALL {
        match test.cluster.start(node).await {
            // It may still be starting.
            Ok(()) | Err(LocalClusterError::Late { .. }) => {}
            Err(error) => panic!("{error}"),
        }
    }
    test.cluster.wait_settled(&ALL).await.expect("settled");
}
