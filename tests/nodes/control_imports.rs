//! With two-person control on, an import stores every key, but changes the users of many machines only after a grant.

use std::ops::RangeInclusive;
use std::process::Output;

use serde_json::Value;
use strongroom_client::Deposit;

use crate::common::*;

const MACHINES: u64 = 130;
/// The machines beyond the daily limit.
const LEFT_OUT: usize = 30;

/// Writes a table with one of `keys` for each machine, and `user` with the machine's number as its user.
fn table(test: &TestCluster, keys: RangeInclusive<u64>, user: &str) -> String {
    let mut text = "machine,volume,kind,key_id,secret,user\n".to_owned();
    for (number, key) in keys.enumerate() {
        let Deposit { kind, key_id, secret, .. } = deposit(key);
        let (key_id, secret) = (key_id.expect("given"), secret.expose_text().expect("a password"));
        text += &format!("SWAP-{number},C:,{kind},{key_id},{secret},CORP\\{user}{number}\n");
    }
    let file = test.dir.path().join(format!("{user}.csv"));
    std::fs::write(&file, text).expect("written");
    file.to_str().expect("UTF-8").to_owned()
}

/// The result of a command that must have ended with `code`.
#[track_caller]
fn printed(output: &Output, code: i32) -> Value {
    assert_eq!(output.status.code(), Some(code), "{}", String::from_utf8_lossy(&output.stderr));
    serde_json::from_slice(&output.stdout).expect("a document")
}

#[tokio::test(flavor = "multi_thread")]
async fn an_import_that_swaps_all_users_stores_its_keys_and_waits_for_a_second_person() {
    let test = one_node().await;
    let importer = |arguments: &[&str]| test.strongroom("importer", &[1], arguments);
    let officer = |arguments: &[&str]| test.strongroom("officer", &[1], arguments);
    printed(&importer(&["import", "csv", &table(&test, 1..=MACHINES, "old")]), 0);
    printed(&officer(&["approval", "require", "on"]), 0);

    let swap = table(&test, MACHINES + 1..=2 * MACHINES, "new");
    let output = importer(&["import", "csv", &swap]);
    let summary = printed(&output, 4);
    assert_eq!(summary["kept"], MACHINES);
    let request = summary["waiting_users"]["request"].as_str().expect("an id");
    assert!(failure(&output).1["message"].as_str().expect("a text").contains(request));
    printed(&importer(&["import", "verify", &swap]), 0);
    let early = printed(&importer(&["import", "csv", &swap]), 4);
    assert_eq!(early["waiting_users"]["request"], request, "a repeat neither gets through nor lists more");

    let shown = printed(&officer(&["approval", "show", request]), 0);
    let listed = shown["machines"].as_array().expect("a list");
    assert_eq!(listed.len(), LEFT_OUT);
    let machine = listed[0]["machine"].as_str().expect("a name");
    let number = machine.strip_prefix("SWAP-").expect("of the table");
    let has_new_user = || {
        let facts = printed(&officer(&["machine", "show", machine]), 0);
        facts.to_string().contains(&format!("new{number}"))
    };
    assert!(!has_new_user());

    printed(&officer(&["approval", "grant", request]), 0);
    let repeated = printed(&importer(&["import", "csv", &swap]), 0);
    assert_eq!(repeated["already_escrowed"], MACHINES);
    assert!(repeated.get("waiting_users").is_none());
    assert!(has_new_user());

    let (people, links) = (
        test.dir.path().join("people.csv"),
        (0..MACHINES).map(|n| format!("CORP\\new{n},n{n}@corp.example\n")),
    );
    std::fs::write(&people, format!("account,upn\n{}", String::from_iter(links))).expect("written");
    let link = || importer(&["import", "people", people.to_str().expect("UTF-8")]);
    let linked = printed(&link(), 4);
    assert_eq!((&linked["changed"], &linked["rejected"]), (&100.into(), &0.into()));
    let request = linked["waiting_users"]["request"].as_str().expect("an id");
    let change = &printed(&officer(&["approval", "show", request]), 0)["machines"][0]["other_changes"][0];
    assert!(change.as_str().expect("a sentence").contains("n100"), "{change}");
    printed(&officer(&["approval", "grant", request]), 0);
    assert_eq!(printed(&link(), 0)["changed"], LEFT_OUT);

    let (code, error) = failure(&importer(&["import", "undo", summary["import"].as_str().expect("an id")]));
    assert_eq!(code, 4, "{error}");
    assert!(error["message"].as_str().expect("a text").contains("another person must approve"), "{error}");
    let imports = printed(&importer(&["import", "list"]), 0);
    let imports = imports["imports"].as_array().expect("a list");
    assert_eq!(imports.len(), 2);
    assert!(imports.iter().all(|import| import["undone_at"].is_null()));
}
