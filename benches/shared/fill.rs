//! Loads the machines into the cluster: inventory, recovery keys and reports.

use std::ops::Range;
use std::time::{Duration, Instant};

use futures_util::stream;
use strongroom_client::{BulkAnswer, ClientError, Deposit, MachineNoted};
use strongroom_values::ids::UserName;
use strongroom_values::inventory::{Description, ImportedMachine};
use strongroom_values::secrets::{SecretKind, bitlocker};
use strongroom_values::words::MachineType;
use tokio::task::JoinSet;

use crate::common::{ALL, TestCluster};
use crate::keys::key;
use crate::machines::{account, hardware, id, name};
use crate::sample::{VOLUMES, document, keys_in_escrow, sent_at};
use crate::upload::upload;

/// Machines of one call of the client.
const STREAM: u64 = 16_384;
/// Documents of one upload, and uploads in flight.
const ROUND: u64 = 4_096;
const UPLOADERS: u64 = 2;

/// The result of a load.
pub struct Loaded {
    count: u64,
    took: Duration,
    /// Repeated calls, because the cluster did not answer in time.
    again: u64,
}

impl Loaded {
    /// Prints the rate.
    pub fn show(&self, what: &str) {
        let Self { count, took, again } = self;
        let (seconds, rate) = (took.as_secs_f64(), *count as f64 / took.as_secs_f64());
        println!("{what:<28} {count:>8} {seconds:>7.1} s {rate:>7.0} a second {again:>3} calls again");
    }
}

/// Imports the inventory of the machines, as from a directory.
pub async fn machines(test: &TestCluster, machines: u64) -> Loaded {
    let client = test.client("importer", &ALL);
    over_one_stream(machines, async |numbers| {
        let mut count = 0;
        let all = stream::iter(numbers.map(|n| (n, imported(n))));
        let noted = |n, noted| {
            assert!(!matches!(noted, MachineNoted::Refused(_)), "machine {n}: {noted:?}");
            count += 1;
        };
        client.import_machines(all, noted).await.map(|()| count)
    })
    .await
}

/// Imports the keys of the machines.
pub async fn keys(test: &TestCluster, machines: u64) -> Loaded {
    let client = test.client("importer", &ALL);
    over_one_stream(machines, async |numbers| {
        let mut count = 0;
        let all = stream::iter(
            numbers.flat_map(|n| (0..keys_in_escrow(n)).map(move |place| (n, deposit(n, place)))),
        );
        let answered = |n, answer| {
            assert!(matches!(answer, BulkAnswer::Kept(_)), "machine {n}: {answer:?}");
            count += 1;
        };
        client.escrow_many(all, answered).await.map(|()| count)
    })
    .await
}

/// Calls `bring` for one range of machines after the other. Ranges without an answer in time are repeated,
/// which is safe.
async fn over_one_stream(
    machines: u64,
    bring: impl AsyncFn(Range<u64>) -> Result<u64, ClientError>,
) -> Loaded {
    let (began, mut first, mut count, mut again) = (Instant::now(), 0, 0, 0);
    while first < machines {
        let last = machines.min(first + STREAM);
        match bring(first..last).await {
            Ok(brought) => (first, count) = (last, count + brought),
            Err(ClientError::Unavailable { .. }) => again += 1,
            Err(error) => panic!("{error}"),
        }
    }
    Loaded { count, took: began.elapsed(), again }
}

/// Uploads a report of each machine, from the days before `at`.
pub async fn documents(test: &TestCluster, machines: u64, at: u64) -> Loaded {
    documents_by(test, machines, at, document).await
}

/// As [`documents`], with the reports that `document` writes for a machine and a time.
pub async fn documents_by(
    test: &TestCluster,
    machines: u64,
    at: u64,
    document: fn(u64, u64) -> String,
) -> Loaded {
    let began = Instant::now();
    let mut uploaders = JoinSet::new();
    for uploader in 0..UPLOADERS {
        let client = test.client("importer", &ALL);
        uploaders.spawn(async move {
            let (mut first, mut again) = (uploader * ROUND, 0);
            while first < machines {
                let last = machines.min(first + ROUND);
                let documents: Vec<String> = (first..last).map(|n| document(n, sent_at(n, at))).collect();
                again += upload(&client, &documents).await;
                first += UPLOADERS * ROUND;
            }
            again
        });
    }
    let again = uploaders.join_all().await.iter().sum();
    Loaded { count: machines, took: began.elapsed(), again }
}

/// The inventory entry of machine `n`. Its device reports the same.
fn imported(n: u64) -> ImportedMachine {
    let (make, model) = hardware(n);
    ImportedMachine {
        machine: id(n).parse().expect("a machine id"),
        description: Description {
            domain: "CORP".to_owned(),
            name: name(n),
            make,
            model,
            machine_type: MachineType::Portable,
            os: "Windows 11 24H2".to_owned(),
        },
        users: vec![user(n)],
    }
}

/// The key of a volume of machine `n`.
pub fn deposit(n: u64, place: u64) -> Deposit {
    let key_id = key(n, place);
    let (digits, _) = key_id.0.as_u64_pair();
    Deposit {
        machine: id(n).parse().expect("a machine id"),
        volume: VOLUMES[place as usize].parse().expect("a volume id"),
        kind: SecretKind::BitlockerPassword,
        key_id: Some(key_id),
        secret: bitlocker::from_halves(std::array::from_fn(|group| (digits >> (6 * group)) as u16)),
        package: None,
        user: Some(user(n)),
        pending: false,
    }
}

fn user(n: u64) -> UserName {
    format!(r"CORP\{}", account(n)).parse().expect("a user")
}
