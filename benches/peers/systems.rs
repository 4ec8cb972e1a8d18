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
use crate::postgres;
use crate::process::installed;
use crate::trust::Trust;
use crate::{Arguments, Part};

/// One of the systems.
pub enum System {
    Echo(Echo),
    Etcd(Etcd),
    Ours(Ours),
    Postgres(Inserts),
}

/// The installed systems, all running.
pub struct Systems {
    disk: Disk,
    all: Vec<System>,
}

impl Systems {
    /// Starts the systems and prints their versions.
    pub async fn start(disk: Disk, arguments: &Arguments) -> Self {
        let trust = Trust::new(disk.directory());
        println!("{OURS}: {}", crate::common::program().display());
        let mut all =
            vec![System::Ours(Ours::start(OURS, crate::common::program(), disk.directory(), "").await)];
        for program in &arguments.against {
            let name = program.display().to_string();
            all.push(System::Ours(Ours::start(&name, program.clone(), disk.directory(), "").await));
        }
        if arguments.has(Part::Etcd) {
            if installed("etcd").is_none() {
                println!("etcd: SKIPPED, it is not installed: {}", etcd::INSTALL);
            }
            for program in installed("etcd").iter().chain(&arguments.etcd) {
                all.push(System::Etcd(Etcd::start(program, &trust, disk.directory()).await));
            }
        }
        if arguments.has(Part::Postgres) {
            match Inserts::start(&trust, disk.directory()).await {
                Some(inserts) => {
                    println!("{}", inserts.postgres.version());
                    all.push(System::Postgres(inserts));
                }
                None => println!("PostgreSQL: SKIPPED, it is not installed: {}", postgres::INSTALL),
            }
        }
        if arguments.has(Part::Bounds) {
            all.push(System::Echo(Echo::start(&trust).await));
        }
        println!();
        Self { disk, all }
    }

    pub fn all(&self) -> &[System] {
        &self.all
    }

    pub fn disk(&self) -> &Disk {
        &self.disk
    }

    /// The builds of ours, the measured one first.
    pub fn ours(&self) -> Vec<&Ours> {
        self.all
            .iter()
            .filter_map(|system| if let System::Ours(ours) = system { Some(ours) } else { None })
            .collect()
    }

    /// Brings every system to at least so many keys, in bulk.
    pub async fn fill(&self, keys: u64) {
        for system in &self.all {
            eprintln!("filling {} with {keys} keys", system.name());
            match system {
                System::Echo(_) => {}
                System::Etcd(etcd) => etcd.fill(keys).await,
                System::Ours(ours) => ours.fill(keys).await,
                System::Postgres(inserts) => inserts.fill(keys).await,
            }
        }
    }

    /// Waits until no system is busy with work from an earlier turn, which would slow down the next one.
    pub async fn rest(&self) {
        Meter::new(self.all.iter().flat_map(System::pids).collect(), None).rest().await;
    }

    /// Stops all systems but ours.
    pub async fn stop_others(&mut self) {
        for system in self.all.extract_if(.., |system| !matches!(system, System::Ours(_))) {
            match system {
                System::Etcd(mut etcd) => etcd.stop().await,
                System::Postgres(inserts) => drop(inserts.postgres.stop().await),
                System::Echo(_) | System::Ours(_) => {}
            }
        }
    }

    /// Ours, and the disk.
    pub fn into_ours(self) -> (Ours, Disk) {
        let ours = self.all.into_iter().find_map(|system| match system {
            System::Ours(ours) => Some(ours),
            _ => None,
        });
        (ours.expect("started first"), self.disk)
    }
}

impl System {
    pub fn name(&self) -> &str {
        match self {
            Self::Echo(_) => "gRPC echo",
            Self::Etcd(etcd) => etcd.version(),
            Self::Ours(ours) => &ours.name,
            Self::Postgres(_) => "PostgreSQL",
        }
    }

    /// Whether it keeps what is written.
    pub fn stores(&self) -> bool {
        !matches!(self, Self::Echo(_))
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
