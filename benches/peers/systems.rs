//! The compared systems, and how they are driven in turn.

use std::time::Duration;

use crate::disk::Disk;
use crate::echo::Echo;
use crate::etcd::{self, Etcd};
use crate::figures::OURS;
use crate::inserts::Inserts;
use crate::load::{Run, closed_loop};
use crate::meter::Meter;
use crate::ours::Ours;
use crate::payload::Case;
use crate::postgres;
use crate::process::installed;
use crate::table::Entrant;
use crate::trust::Trust;
use crate::{Arguments, Part, common};

/// A new node begins its first check of all keys within this time. In an empty cluster that ends at once, and the next is hours away.
/// In a full one it would run during the turns of the other systems.
const FIRST_KEY_CHECK: Duration = Duration::from_secs(6);

/// One of the systems. etcd and PostgreSQL have a cluster for each [`Case`], so that neither case pays for the other's data.
pub enum System {
    Echo(Echo),
    Etcd(Etcd),
    Ours(Ours),
    Postgres(Inserts),
}

/// The systems that take part, all running.
pub struct Systems(pub Vec<System>);

/// Starts a new cluster of each build of ours, the measured one first.
pub async fn builds(disk: &Disk, arguments: &Arguments) -> Vec<Ours> {
    let mut all = vec![Ours::start(OURS, common::program(), disk.directory(), "").await];
    for program in &arguments.against {
        all.push(Ours::start(&program.display().to_string(), program.clone(), disk.directory(), "").await);
    }
    tokio::time::sleep(FIRST_KEY_CHECK).await;
    all
}

/// Says which of the wanted systems are missing.
pub fn show_skipped(arguments: &Arguments) {
    if arguments.has(Part::Etcd) && installed("etcd").is_none() {
        println!("etcd: SKIPPED, it is not installed: {}", etcd::INSTALL);
    }
    if arguments.has(Part::Postgres) && !postgres::is_installed() {
        println!("PostgreSQL: SKIPPED, it is not installed: {}", postgres::INSTALL);
    }
}

impl Systems {
    /// Starts new clusters, and fills each with so many keys.
    pub async fn start(disk: &Disk, arguments: &Arguments, keys: u64) -> Self {
        let trust = Trust::new(disk.directory());
        let mut all = Vec::from_iter(builds(disk, arguments).await.into_iter().map(System::Ours));
        for case in Case::ALL {
            if let Some(program) = installed("etcd").filter(|_| arguments.has(Part::Etcd)) {
                all.push(System::Etcd(Etcd::start(&program, case, &trust, disk.directory()).await));
            }
            if arguments.has(Part::Postgres) {
                all.extend(Inserts::start(case, &trust, disk.directory()).await.map(System::Postgres));
            }
        }
        if keys == 0 && arguments.has(Part::Bounds) {
            all.push(System::Echo(Echo::start(&trust).await));
        }
        for system in all.iter().filter(|_| keys > 0) {
            eprintln!("filling {} with {keys} keys", system.entrant());
            system.fill(keys).await;
        }
        Self(all)
    }

    /// Waits until no system is busy with work from an earlier turn, which would slow down the next one.
    pub async fn rest(&self) {
        Meter::new(self.0.iter().flat_map(System::pids).collect(), None).rest().await;
    }

    /// Stops the systems, and removes their data.
    pub async fn stop(self) {
        for system in self.0 {
            // A primary that is killed leaves its shared memory behind.
            if let System::Postgres(inserts) = system {
                inserts.postgres.stop().await;
            }
        }
    }
}

impl System {
    pub fn entrant(&self) -> Entrant {
        match self {
            Self::Echo(_) => Entrant::alone("gRPC echo"),
            Self::Etcd(etcd) => Entrant::peer(etcd.version(), etcd.case),
            Self::Ours(ours) => Entrant::alone(&ours.name),
            Self::Postgres(inserts) => Entrant::peer(inserts.postgres.version(), inserts.case),
        }
    }

    /// Its processes without their children; none if it is part of this process.
    fn pids(&self) -> Vec<u32> {
        match self {
            Self::Echo(_) => Vec::new(),
            Self::Etcd(etcd) => etcd.pids(),
            Self::Ours(ours) => ours.pids(),
            Self::Postgres(inserts) => inserts.postgres.pids(),
        }
    }

    async fn fill(&self, keys: u64) {
        match self {
            Self::Echo(_) => {}
            Self::Etcd(etcd) => etcd.fill(keys).await,
            Self::Ours(ours) => ours.fill_and_settle(keys).await,
            Self::Postgres(inserts) => inserts.fill(keys).await,
        }
    }

    /// Drives the system with so many clients.
    pub async fn run(&self, clients: usize, time: Duration, disk: &Disk) -> Run {
        let meter = Meter::new(self.pids(), disk.counters());
        match self {
            Self::Echo(echo) => closed_loop(echo.clients(clients).await, time, &meter).await,
            Self::Etcd(etcd) => closed_loop(etcd.clients(clients).await, time, &meter).await,
            Self::Ours(ours) => closed_loop(ours.clients(clients).await, time, &meter).await,
            Self::Postgres(inserts) => closed_loop(inserts.clients(clients).await, time, &meter).await,
        }
    }
}
