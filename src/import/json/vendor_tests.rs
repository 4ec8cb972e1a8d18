//! The replies of vendors, with the fields that their references list. All values are made up.

use serde_json::{Value, json};

use crate::import::tests::{described, password, read_file, secrets};
use crate::import::{ImportFormat, ImportRecord, ImportRow};

const DEVICE: &str = "de000000-0000-4000-8000-000000000001";
const KEY_ID: &str = "ce000000-0000-4000-8000-000000000001";
const AT: &str = "2026-03-01T08:00:00Z";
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

/// `record` with further fields, which must have no effect whatever they hold.
fn with(mut record: Value, names: &str) -> Value {
    for name in names.split_whitespace() {
        record[name] = json!("other");
    }
    record
}

fn graph_key() -> Value {
    json!({"@odata.context": "keys/$entity", "id": KEY_ID, "createdDateTime": AT, "volumeType": "1",
        "deviceId": DEVICE, "key": password(1)})
}

fn entra_device() -> Value {
    let device = json!({"id": "0b000000-0000-4000-8000-000000000001", "deviceId": DEVICE, "displayName": "PC-1",
        "accountEnabled": true, "deletedDateTime": null, "registrationDateTime": AT, "operatingSystem": "Windows",
        "manufacturer": "Contoso", "model": "X13", "physicalIds": ["[HWID]:h:1"], "systemLabels": [],
        "alternativeSecurityIds": [{"type": 2, "identityProvider": null, "key": "bm90IGEga2V5"}],
        "extensionAttributes": {"extensionAttribute1": null},
        "registeredOwners": [{"displayName": "Set Up", "userPrincipalName": "setup@corp", "accountEnabled": false}]});
    with(
        device,
        "approximateLastSignInDateTime complianceExpirationDateTime deviceCategory deviceMetadata deviceOwnership \
         deviceVersion enrollmentProfileName isCompliant isManaged mdmAppId onPremisesLastSyncDateTime \
         onPremisesSyncEnabled operatingSystemVersion profileType trustType",
    )
}

fn intune_device() -> Value {
    let device = json!({"id": "0c000000-0000-4000-8000-000000000001", "azureADDeviceId": DEVICE, "deviceName": "PC-1",
        "serialNumber": "SN1X", "userPrincipalName": "ada@corp", "enrolledDateTime": AT, "operatingSystem": "Windows",
        "manufacturer": "Contoso", "model": "X13", "deviceActionResults": [{"actionName": "wipe"}],
        "configurationManagerClientEnabledFeatures": {"inventory": true},
        "deviceHealthAttestationState": {"bitLockerStatus": "on", "attestationIdentityKey": "other"}});
    with(
        device,
        "userId managedDeviceOwnerType lastSyncDateTime complianceState jailBroken managementAgent osVersion \
         easActivated easDeviceId easActivationDateTime azureADRegistered deviceEnrollmentType activationLockBypassCode \
         emailAddress deviceRegistrationState deviceCategoryDisplayName isSupervised exchangeAccessState isEncrypted \
         imei phoneNumber androidSecurityPatchLevel userDisplayName wiFiMacAddress subscriberCarrier meid \
         totalStorageSpaceInBytes managedDeviceName partnerReportedThreatState iccid udid notes ethernetMacAddress",
    )
}

fn fleet_host() -> Value {
    let host = json!({"id": 7, "hostname": "mac-7.local", "computer_name": "Mac 7", "hardware_serial": "C02X7",
        "hardware_vendor": "Apple", "hardware_model": "Air", "os_version": "macOS 15", "status": "online",
        "mdm": {"enrollment_status": "On (automatic)", "name": "Fleet", "encryption_key_available": true},
        "users": [{"uid": 0, "username": "root", "type": ""}], "labels": [{"id": 1, "name": "All Hosts"}],
        "issues": {"failing_policies_count": 0}, "policies": [{"id": 1, "name": "Disk", "response": "pass"}],
        "device_mapping": [{"email": "guest@corp", "source": "google_chrome_profiles"},
            {"email": "ada@corp", "source": "mdm_idp_accounts"}]});
    with(
        host,
        "created_at updated_at detail_updated_at label_updated_at policy_updated_at last_enrolled_at seen_time \
         refetch_requested uuid platform osquery_version build platform_like code_name uptime memory cpu_type cpu_brand \
         hardware_version display_name display_text public_ip primary_ip primary_mac team_id team_name pack_stats \
         gigs_disk_space_available disk_encryption_enabled",
    )
}

fn fleet_key(host: u8, key: &str) -> Value {
    json!({"host_id": host, "encryption_key": {"key": key, "updated_at": AT}})
}

fn jamf_key(id: &str, name: &str) -> Value {
    json!({"computerId": id, "name": name, "personalRecoveryKey": FILEVAULT,
        "bootPartitionEncryptionDetails": {"partitionName": "HD", "partitionFileVault2State": "ENCRYPTED"},
        "individualRecoveryKeyValidityStatus": "VALID", "institutionalRecoveryKeyPresent": false,
        "diskEncryptionConfigurationName": ""})
}

#[test]
fn the_records_of_entra_and_intune_for_one_device_are_joined_and_intune_names_the_user() {
    let key = |line: u8, user: &str| {
        format!(
            r"{line} PC-1 operatingSystemVolume bitlocker-password {KEY_ID} corp\{user} 0 of 2026-03-01T08:00:00.000Z"
        )
    };
    let machine = |line: u8, user: &str| format!(r"{line} PC-1 is ||Contoso|X13|unknown|Windows|corp\{user}");
    assert_eq!(described(&read(&[entra_device(), graph_key()])), [machine(1, "setup"), key(2, "setup")]);
    let rows = read(&[graph_key(), entra_device(), intune_device()]);
    assert_eq!(described(&rows), [key(1, "ada"), machine(2, "ada"), machine(3, "ada")]);
    assert!(rows.iter().all(|row| row.label.serial == "SN1X"));
}

#[test]
fn a_host_of_fleet_is_read_whatever_software_it_has() {
    let mut host = fleet_host();
    host["software"] =
        (0..4_000).map(|n| json!({"name": format!("App ]{n}"), "paths": ["/Applications/App"]})).collect();
    let rows = read(&[json!({"host": host}), fleet_key(7, FILEVAULT)]);
    assert_eq!(
        described(&rows),
        [
            r"1 C02X7 is |Mac 7|Apple|Air|unknown|macOS 15|corp\ada",
            r"2 C02X7 unknown filevault-recovery - corp\ada 0 of 2026-03-01T08:00:00.000Z"
        ]
    );
}

#[test]
fn a_passphrase_of_fleet_keeps_its_case() {
    let passphrase = "TestOnly-aB3dE6gH-0000zzzz-Passw0rd";
    let rows = read(&[fleet_host(), fleet_key(7, passphrase)]);
    assert_eq!(secrets(&rows), [passphrase]);
    assert!(described(&rows)[1].contains("luks-recovery"));
}

#[test]
fn two_macs_of_one_name_stay_apart() {
    let rows = read(&[json!({"totalCount": 2, "results": [jamf_key("1", "Air"), jamf_key("2", "Air")]})]);
    let expected = ["1", "2"].map(|id| format!("1 Air-jamf-{id} unknown filevault-recovery - - 0"));
    assert_eq!(described(&rows), expected);
}

#[test]
fn every_sign_of_a_missing_key_is_a_fault() {
    let page = |id: &str| json!({"totalCount": 2, "results": [jamf_key(id, id)]});
    assert_eq!(faults(&read(&[page("11"), page("12")])), [""; 0]);
    let throttled = json!({"error": {"code": "TooManyRequests", "message": "wait"}});
    let batch = json!({"responses": [{"body": graph_key()}, {"status": 429, "body": throttled}]});
    for (records, says) in [
        (vec![page("11"), page("11")], "totalCount is 2"),
        (vec![batch], "TooManyRequests"),
        (
            vec![json!({"message": "Not found", "errors": [{"name": "base", "reason": "no key"}]})],
            "is an error",
        ),
        (vec![json!({"httpStatus": 401, "errors": []})], "is an error"),
        (vec![json!({"machine": "PC-1", "error": "Access denied"})], "is an error"),
        (vec![fleet_host(), fleet_key(8, FILEVAULT)], "the source holds one"),
        (vec![graph_key(), json!(null)], "no JSON"),
        (vec![graph_key(), json!({"detail": "slow down"})], "neither a key nor a machine"),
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
