//! An older release stored one machine under several names. These records are merged once every node is upgraded.

use std::fs;

use strongroom_client::Deposit;
use strongroom_domain::state::features::FeatureLevel;
use strongroom_protocol::proto::{FindRequest, ReadAuditRequest};
use strongroom_values::ids::MachineId;

use crate::common::*;

/// The last level at which each name is a machine of its own.
const HOLD: &str = "[upgrade]\nhold_feature_level = 6\n";

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow"]
async fn a_machine_stored_under_two_names_is_merged_with_all_its_keys() {
    let mut test = three_nodes_with(HOLD).await;
    let names = ["PC-0700", "pc-0700", "Pc-0700.corp.example"];
    let importer = test.client("importer", &ALL);
    // More of one name than go in one entry.
    let deposits: Vec<Deposit> = (1..=90)
        .map(|n| {
            let name = names[if n > 3 { 1 } else { n as usize - 1 }];
            Deposit { machine: name.parse().expect("a name"), ..deposit(n) }
        })
        .collect();
    for deposit in &deposits {
        importer.escrow(deposit).await.expect("kept");
    }
    let machines = |test: &TestCluster, name: &str| {
        let client = test.client("auditor", &ALL);
        let request = FindRequest { machine: name.to_owned(), limit: 1_000, ..FindRequest::default() };
        async move {
            let found = client.find(&request).await.expect("looked up");
            let mut machines: Vec<String> = found.keys.into_iter().map(|key| key.machine).collect();
            let keys = machines.len();
            machines.sort();
            machines.dedup();
            (machines, keys)
        }
    };
    assert_eq!(
        machines(&test, names[0]).await,
        (vec![names[0].to_owned()], 1),
        "each is a machine of its own"
    );

    for node in ALL {
        test.cluster.stop(node).await.expect("stopped");
        let path = test.cluster.layout().node(node).expect("a node").config_path();
        let text = fs::read_to_string(&path).expect("a configuration");
        fs::write(&path, text.replace(HOLD, "")).expect("written");
        test.cluster.start(node).await.expect("comes back");
    }
    let level = FeatureLevel::SUPPORTED.0;
    let raised = test.cluster.wait_for("the level", SOON, &ALL, |status| status.feature_level == level);
    raised.await.expect("raised");
    let joined = async {
        while machines(&test, names[0]).await != (vec![names[0].to_owned()], deposits.len()) {
            tokio::time::sleep(std::time::Duration::from_millis(200)).await;
        }
    };
    tokio::time::timeout(SOON, joined).await.expect("one machine has all of them");

    for name in names {
        assert_eq!(machines(&test, name).await.1, deposits.len(), "{name}");
    }
    let desk = test.client("helpdesk-advanced", &ALL);
    for deposit in &deposits {
        let key_id = deposit.key_id.expect("given");
        let shown = desk.recover_with(key_id, "locked out", None, false).await.expect("it opens");
        assert!(same(&shown.secret, &deposit.secret), "{key_id}");
        assert_eq!(shown.details.machine, names[0].parse::<MachineId>().expect("a name").to_string());
    }
    let mut trail =
        test.client("auditor", &ALL).read_audit(&ReadAuditRequest::default()).await.expect("read");
    let mut told = 0;
    while let Some(page) = trail.next().await.expect("read") {
        told += page.records.iter().filter(|record| record.line.contains("machines-joined")).count();
    }
    assert_eq!(told, 2, "each on record once");
    test.cluster.wait_settled(&ALL).await.expect("equal digests");
}
