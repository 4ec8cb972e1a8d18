//! The replies of vendors, with the fields that their references list. All values are made up.

use serde_json::{Value, json};
use strongroom_values::ids::MachineId;

use crate::tests::{described, password, read_file, secrets};
use crate::{ImportFormat, ImportRecord, ImportRow};

const KEY_ID: &str = "ce000000-0000-4000-8000-000000007001";
const AT: &str = "2026-03-01T08:00:00Z";
const STAMP: &str = "2026-03-01T08:00:00.000Z";
const FILEVAULT: &str = "AAAA-TEST-ONLY-KEYS-ZZZZ-0001";

fn read(records: &[Value]) -> Vec<ImportRow> {
    let lines: Vec<String> = records.iter().map(ToString::to_string).collect();
    read_file(ImportFormat::Json, &lines.join("\n")).0
}

fn faults(rows: &[ImportRow]) -> Vec<String> {
    let fault = |row: &ImportRow| match &row.record {
        ImportRecord::Rejected(invalid) => Some(invalid.to_string()),
        _ => None,
    };
    rows.iter().filter_map(fault).collect()
}

/// The record in a file of `testdata`. Every field that could be mistaken for one that counts has a value that begins with `decoy`.
macro_rules! record {
    ($name:literal) => {
        serde_json::from_str::<Value>(include_str!(concat!("testdata/", $name, ".json"))).unwrap()
    };
}

fn graph_key() -> Value {
    record!("graph-key")
}

fn fleet_host() -> Value {
    record!("fleet-host")
}

fn fleet_key(host: u16, key: &str) -> Value {
    json!({"host_id": host, "encryption_key": {"key": key, "updated_at": AT}})
}

fn jamf_key(id: &str, name: &str) -> Value {
    json!({"computerId": id, "name": name, "personalRecoveryKey": FILEVAULT,
        "bootPartitionEncryptionDetails": {"partitionName": "HD", "partitionFileVault2State": "ENCRYPTED"},
        "individualRecoveryKeyValidityStatus": "VALID", "institutionalRecoveryKeyPresent": false,
        "diskEncryptionConfigurationName": ""})
}

#[test]
fn the_records_of_entra_and_intune_for_one_device_are_joined_and_the_owner_comes_before_the_enroller() {
    let key = |line: u8, user: &str| {
        format!(
            r"{line} PC-7001 operatingSystemVolume bitlocker-password {KEY_ID} corp.example\{user} 0 of {STAMP}"
        )
    };
    let machine = |line: u8, user: &str| {
        format!(r"{line} PC-7001 is ||TestMake|TestModel|unknown|Windows|corp.example\{user}")
    };
    let rows = read(&[record!("entra-device"), json!({"value": graph_key()})]);
    assert_eq!(described(&rows), [machine(1, "owner7001"), key(2, "owner7001")]);
    let rows = read(&[graph_key(), record!("entra-device"), record!("intune-device")]);
    assert_eq!(described(&rows), [key(1, "owner7001"), machine(2, "owner7001"), machine(3, "owner7001")]);
    assert!(rows.iter().all(|row| row.label.serial == "PCTEST7001" && row.notes.is_retired == Some(false)));
}

#[test]
fn a_host_of_fleet_is_read_whatever_software_it_has() {
    let mut host = fleet_host();
    host["software"] =
        (0..4_000).map(|n| json!({"name": format!("App ]{n}"), "paths": ["/Applications/App"]})).collect();
    let rows = read(&[json!({"host": host}), record!("fleet-key")]);
    assert_eq!(
        described(&rows),
        [
            r"1 C02TEST7001 is |Mac-7001|TestMake|TestModel|unknown|macOS 15.1|corp.example\user7001"
                .to_owned(),
            format!(r"2 C02TEST7001 unknown filevault-recovery - corp.example\user7001 0 of {STAMP}")
        ]
    );
    assert!(rows.iter().all(|row| row.device == "fleet-7001"));
    host["end_users"].take();
    assert!(described(&read(&[host]))[0].ends_with(r"|corp.example\mapped7001"));
}

#[test]
fn a_key_of_fleet_is_joined_only_to_a_host_of_its_server() {
    let on = |server: &str, mut record: Value| {
        record["server"] = json!(server);
        record
    };
    let long = ["1", "2"].map(|end| format!("{}.example:{end}", "fleet".repeat(20)));
    for (of_host, of_key, is_joined) in [
        ("fleet.corp.example", "https://Fleet.corp.example/", true),
        ("fleet.corp.example", "fleet.lab.example", false),
        ("fleet.corp.example", "", false),
        (&long[0], &long[0], true),
        (&long[0], &long[1], false),
    ] {
        let rows = read(&[on(of_host, fleet_host()), on(of_key, record!("fleet-key"))]);
        assert_eq!(described(&rows)[1].contains("C02TEST7001"), is_joined, "{of_key}");
        assert_eq!(rows[0].device == rows[1].device, is_joined, "{of_key}");
        assert!(rows[0].device.parse::<MachineId>().unwrap().is_source_id(), "{of_host}");
    }
}

#[test]
fn a_key_of_jamf_is_joined_to_its_computer() {
    let rows = read(&[record!("jamf-filevault"), record!("jamf-inventory")]);
    assert_eq!(
        described(&rows),
        [
            r"1 C02TEST7002 unknown filevault-recovery - corp.example\user7002 0",
            r"2 C02TEST7002 is |Mac-7002|TestMake|TestModel|unknown||corp.example\user7002"
        ]
    );
    assert!(rows.iter().all(|row| row.device == "jamf-7002" && row.remark.is_none()));
}

#[test]
fn a_key_of_jamf_is_joined_only_to_a_computer_of_its_server() {
    for (of_computer, of_key, is_joined) in [
        ("jamf.corp.example", "https://Jamf.corp.example/", true),
        ("jamf.corp.example", "jamf.lab.example", false),
        ("jamf.corp.example", "", false),
    ] {
        let (mut computer, mut key) = (record!("jamf-inventory"), jamf_key("7002", "Mac-7002"));
        (computer["server"], key["server"]) = (json!(of_computer), json!(of_key));
        let rows = read(&[computer, key]);
        let ImportRecord::Key(key) = &rows[1].record else { panic!("{:?}", rows[1]) };
        let waits_under = if of_key.is_empty() { "Mac-7002-jamf-7002" } else { &rows[1].device };
        assert_eq!(key.deposit.machine.as_str(), if is_joined { "C02TEST7002" } else { waits_under });
        assert_eq!(
            [rows[0].device == rows[1].device, key.deposit.user.is_some()],
            [is_joined; 2],
            "{of_key}"
        );
        assert_eq!(rows[1].remark.is_some(), of_key.is_empty(), "{of_key}");
    }
}

#[test]
fn a_dump_of_crypt_server_has_keys_that_were_seen() {
    let rows = read(&[record!("crypt-dump")]);
    assert!(
        described(&rows)[1]
            .starts_with(r"1 C02TEST7003 unknown filevault-recovery - .\user7003 0 of 2026-03-01")
    );
    assert!(rows[1].notes.is_disclosed && faults(&rows).is_empty());
}

#[test]
fn a_passphrase_of_fleet_keeps_its_case() {
    let passphrase = "TestOnly-aB3dE6gH-0000zzzz-Passw0rd";
    let rows = read(&[fleet_host(), fleet_key(7001, passphrase)]);
    assert_eq!(secrets(&rows), [passphrase]);
    assert!(described(&rows)[1].contains("luks-recovery"));
}

#[test]
fn a_mac_without_a_serial_number_does_not_get_the_lone_keys_of_its_name() {
    let mut computer = record!("jamf-inventory");
    computer["hardware"]["serialNumber"].take();
    assert!(described(&read(&[computer]))[0].starts_with("1 Mac-7002-jamf-7002 is |Mac-7002|"));
    assert!(described(&read(&[jamf_key("9", "Mac-7002")]))[0].starts_with("1 Mac-7002 "));
}

#[test]
fn two_macs_of_one_name_stay_apart() {
    let rows = read(&[json!({"totalCount": 2, "results": [jamf_key("1", "Air"), jamf_key("2", "Air")]})]);
    let expected =
        ["1", "2"].map(|id| format!("1 Air-jamf-{id} unknown filevault-recovery - - 0 without machine"));
    assert_eq!(described(&rows), expected);
}

#[test]
fn every_sign_of_a_missing_key_is_a_fault() {
    let page = |id: &str| json!({"totalCount": 2, "results": [jamf_key(id, id)]});
    assert_eq!(
        faults(&read(&[page("11"), page("12"), json!({"totalCount": 2, "results": [], "tags": ["a"]})])),
        [""; 0]
    );
    let throttled = json!({"error": {"code": "TooManyRequests", "message": "wait"}});
    let batch = json!({"responses": [{"body": graph_key()}, {"status": 429, "body": throttled}]});
    for (records, says) in [
        (vec![page("11"), page("11")], "the source counts 2"),
        (vec![batch], "$batch"),
        (
            vec![json!({"message": "Not found", "errors": [{"name": "base", "reason": "no key"}]})],
            "is an error",
        ),
        (vec![json!({"httpStatus": 401, "errors": []})], "is an error"),
        (vec![json!({"machine": "PC-1", "error": "Access denied"})], "is an error"),
        (vec![fleet_host(), fleet_key(8, FILEVAULT)], "the source has a key"),
        (vec![graph_key(), json!(null)], "in place of a record"),
        (vec![json!([graph_key(), null])], "in place of a record"),
        (vec![json!({"value": [graph_key(), "TooManyRequests"], "tags": ["a"]})], "in place of a record"),
        (vec![json!({"@odata.count": 50, "value": [graph_key()]})], "the source counts 50"),
        (vec![page("11"), page("12"), json!({"totalCount": 3, "results": []})], "the source counts 3"),
        (
            vec![json!({"machine": "PC-1", "key": "", "status": "Failed: 429"})],
            "an error in place of its key",
        ),
        (vec![graph_key(), json!({"detail": "slow down"})], "neither a key nor a computer"),
    ] {
        let faults = faults(&read(&records));
        assert!(faults.len() == 1 && faults[0].contains(says), "{says}: {faults:?}");
    }
    let cut = format!("[{},", graph_key());
    assert!(faults(&read_file(ImportFormat::Json, &cut).0)[0].contains("cut off"));
}

#[test]
fn an_inner_object_without_a_key_names_no_machine_and_no_user() {
    let record =
        json!({"machine": "PC-1", "key": password(1), "site": {"name": "North", "username": "admin"}});
    assert_eq!(described(&read(&[record])), ["1 PC-1 unknown bitlocker-password - - 0"]);
}
