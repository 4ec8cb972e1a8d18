//! JSON that is read, and JSON that is refused.

use crate::tests::{described, noted, password, secrets};
use crate::{ImportError, ImportFormat, ImportRecord, ImportRow, tests};

const ID: &str = "563176df-6a71-4402-8b22-304682b997a3";

fn read(text: impl AsRef<[u8]>) -> Result<Vec<ImportRow>, ImportError> {
    tests::read(ImportFormat::Json, text)
}

#[test]
fn keys_of_microsoft_graph_get_the_name_of_their_device() {
    let device = "f551fcd2-5f5f-45d5-98b9-9bfb9c7590ac";
    let key = format!(
        r#"{{"id": "{ID}", "createdDateTime": "2026-04-20T07:12:33Z", "deviceId": "{device}", "volumeType": "1", "key": "{}"}}"#,
        password(1)
    );
    let told_of = |machine: &str, line: u64| {
        format!(
            "{line} {machine} operatingSystemVolume bitlocker-password {ID} - 0 of 2026-04-20T07:12:33.000Z"
        )
    };
    // Alone, one a line, in a list, and in the answer to a request for a list.
    for (text, line) in [
        (key.clone(), 1),
        (format!("\n{key}\n"), 2),
        (format!("[\n{key}]"), 2),
        (format!("{{\"@odata.context\": \"[{{x\", \"value\": [{key}], \"@odata.nextLink\": null}}"), 1),
    ] {
        assert_eq!(described(&read(&text).unwrap()), [told_of(device, line)], "{text}");
    }
    // With the devices before it.
    let devices = format!(
        r#"{{"value": [{{"id": "9", "deviceId": "{device}", "displayName": "PC-1", "operatingSystem": "Windows"}}]}}"#
    );
    let rows = read(format!("{devices}\n{{\"value\": [{key}]}}")).unwrap();
    assert_eq!(described(&rows), ["1 PC-1 is ||||unknown|Windows|".to_owned(), told_of("PC-1", 2)]);
    assert_eq!(secrets(&rows), [password(1)]);
}

#[test]
fn keys_find_their_machine_by_its_number() {
    let key = "ADB5-BGJT-TNJ5-A6RE-PX94-L4K7";
    let fleet = format!(
        r#"{{"hosts": [{{"id": 7, "hostname": "Annas-Mac.local", "computer_name": "Anna's Mac", "hardware_serial": "C02EXAMPLE61", "users": [{{"name": "anna"}}]}}]}}
        {{"host_id": 7, "encryption_key": {{"key": "{key}", "updated_at": "2026-10-01T08:00:00Z"}}}}
        {{"host_id": 8, "encryption_key": {{"key": "{key}"}}}}"#
    );
    let key_of_host = "C02EXAMPLE61 unknown filevault-recovery -";
    assert_eq!(
        described(&read(fleet).unwrap()),
        [
            "1 C02EXAMPLE61 is |Anna's Mac|||unknown||".to_owned(),
            format!("2 {key_of_host} - 0 of 2026-10-01T08:00:00.000Z"),
            "3 NO-MACHINE unknown filevault-recovery - - 0 without machine".to_owned(),
        ]
    );
    let crypt = format!(
        r#"[{{"model": "server.computer", "pk": 1, "fields": {{"serial": "C02EXAMPLE61", "username": "anna", "computername": "anna-mac"}}}},
        {{"model": "server.secret", "pk": 1, "fields": {{"computer": 1, "secret": "{key}", "secret_type": "recovery_key", "date_escrowed": "2026-10-01T08:00:00Z", "rotation_required": false}}}},
        {{"model": "server.request", "pk": 1, "fields": {{"approved": null}}}}]"#
    );
    assert_eq!(
        described(&read(crypt).unwrap()),
        [
            r"1 C02EXAMPLE61 is |anna-mac|||unknown||.\anna".to_owned(),
            format!(r"2 {key_of_host} .\anna 0 of 2026-10-01T08:00:00.000Z"),
            "3 other".to_owned(),
        ]
    );
}

fn read_file(text: &str) -> Vec<String> {
    described(&tests::read_file(ImportFormat::Json, text).0)
}

#[test]
fn a_key_may_stand_before_its_machine_and_is_refused_if_its_reference_is_ambiguous() {
    let key = "ADB5-BGJT-TNJ5-A6RE-PX94-L4K7";
    let host = |id: u8, serial: &str| format!(r#"{{"id": {id}, "hardware_serial": "{serial}"}}"#);
    let key_of = |id: u8| format!(r#"{{"host_id": {id}, "encryption_key": {{"key": "{key}"}}}}"#);
    let one = format!("{}\n{}\n", key_of(1), host(1, "AAA1111"));
    assert_eq!(read_file(&one), ["1 AAA1111 unknown filevault-recovery - - 0", "2 AAA1111 is ||||unknown||"]);
    let lines = [key_of(2), host(2, "AAA2222"), key_of(2), host(2, "BBB2222"), key_of(2)];
    let described = read_file(&lines.join("\n"));
    assert_eq!(
        [&described[0], &described[2], &described[4]],
        ["1 rejected machine", "3 rejected machine", "5 rejected machine"]
    );
}

#[test]
fn a_list_in_a_record_is_a_value_and_a_missing_page_is_reported() {
    let record =
        |machine: &str| format!(r#"{{"machine": "{machine}", "key": "{}", "devices": ["C:"]}}"#, password(1));
    let expected = |line: u8, machine: &str| format!("{line} {machine} unknown bitlocker-password - - 0");
    for text in [
        format!("[{},\n{}]", record("PC-1"), record("PC-2")),
        format!("{}\n{}", record("PC-1"), record("PC-2")),
    ] {
        assert_eq!(described(&read(&text).unwrap()), [expected(1, "PC-1"), expected(2, "PC-2")], "{text}");
    }
    let page = |of: &str, rest: &str| {
        format!(r#"{{"@odata.context": "{of}", "value": [{}]{rest}, "meta": {{}}}}"#, record("PC-1"))
    };
    let next = r#", "@odata.nextLink": "https://graph.example/2""#;
    for (text, is_whole) in [
        (format!("{}\n{}", page("keys", next), page("keys", "")), true),
        (format!("{}\n{}", page("devices", next), page("keys", "")), false),
    ] {
        let lines = described(&read(&text).unwrap());
        assert_eq!(lines.last().unwrap().ends_with("rejected json"), !is_whole, "{text}: {lines:?}");
    }
    for odd in [r#"["abcdefgh",{[1]}]"#, r#"{"value":[{[1"#] {
        assert!(
            read(odd).unwrap().iter().all(|row| matches!(row.record, ImportRecord::Rejected(_))),
            "{odd}"
        );
    }
}

#[test]
fn each_protector_with_a_password_is_a_key_of_its_volume() {
    let text = format!(
        r#"[{{"ComputerName": "PC-1", "MountPoint": "C:", "EncryptionPercentage": 100, "KeyProtector": [
            {{"KeyProtectorId": "{{11111111-6A71-4402-8B22-304682B997A3}}", "KeyProtectorType": 1, "RecoveryPassword": ""}},
            {{"KeyProtectorId": "{{{}}}", "KeyProtectorType": 3, "RecoveryPassword": "{}"}}]}}]"#,
        ID.to_uppercase(),
        password(2)
    );
    assert_eq!(described(&read(text).unwrap()), [format!("1 PC-1 C: bitlocker-password {ID} - 0")]);
}

#[test]
fn a_wrong_record_is_reported_with_its_line_and_never_shown() {
    let good = format!(r#"{{"machine": "PC-1", "secret": "{}"}}"#, password(1));
    let secret = password(3);
    for (record, field) in [
        (format!(r#"{{"machine": "PC-2", "secret": "{secret}", }}"#), "json"),
        (format!(r#"{{"machine": "{secret}", "secret": "{secret}"}}"#), "machine"),
        (format!(r#"{{"rk": "{secret}"}}"#), "secret"),
        (format!(r#"{{"machine": "PC-2", "RecoveryKeyId": "{ID}", "RecoveryKey": null}}"#), "secret"),
        (format!(r#"{{"machine": "PC-2", "PasswordId": "{ID}", "Password": {{"Length": 55}}}}"#), "secret"),
        (
            format!(
                r#"{{"machine": "PC-2", "protectors": [{{"KeyProtectorId": "{ID}", "KeyProtectorType": 3}}]}}"#
            ),
            "secret",
        ),
        (r#"{"host_id": 1, "encryption_key": {"key": ""}}"#.to_owned(), "secret"),
        (format!(r#"{{"machine": "PC-2", "secret": "{}"}}"#, "9".repeat(200_000)), "row"),
    ] {
        let rows = read(format!("[{good},\n{record},\n{good}]")).unwrap();
        let lines = described(&rows);
        assert_eq!((lines.len(), &*lines[1]), (3, &*format!("2 rejected {field}")), "{lines:?}");
        let ImportRecord::Rejected(invalid) = &rows[1].record else { panic!("{lines:?}") };
        assert!(!invalid.to_string().contains(&secret[..6]), "{invalid}");
    }
    for text in ["", "machine,secret\nPC-1,x\n", "\"{\""] {
        assert!(matches!(read(text), Err(ImportError::Header { .. })), "{text}");
    }
    assert_eq!(described(&read("[]").unwrap()), [""; 0]);
    assert_eq!(described(&read(&good[..good.len() - 1]).unwrap()), ["1 rejected json"]);
}

#[test]
fn a_dump_of_crypt_server_says_which_secrets_were_seen() {
    let secret = |pk: u8, rotates: bool| {
        format!(
            r#"{{"model": "server.secret", "pk": {pk}, "fields": {{"computer": 1, "secret": "horse.staple.{pk}", "secret_type": "recovery_key", "rotation_required": {rotates}}}}}"#
        )
    };
    let request = |secret: u8, approved: bool| {
        format!(
            r#"{{"model": "server.request", "pk": 9, "fields": {{"secret": {secret}, "approved": {approved}}}}}"#
        )
    };
    let computer = r#"{"model": "server.computer", "pk": 1, "fields": {"serial": "PF1"}}"#.to_owned();
    let admin = r#"{"model": "auth.user", "pk": 1, "fields": {"password": "hash"}}"#.to_owned();
    let records = [
        computer,
        secret(1, true),
        secret(2, false),
        secret(3, false),
        request(2, true),
        request(3, false),
        admin,
    ];
    let text = records.join("\n");
    let (rows, dropped) = tests::read_file(ImportFormat::Json, &text);
    assert_eq!(noted(&rows), ["", "disclosed", "disclosed", "", "", "", ""]);
    assert_eq!(described(&rows)[3..], ["4 PF1 unknown generic - - 0", "5 other", "6 other", "7 other"]);
    assert_eq!(dropped, [""; 0]);
    assert_eq!(described(&read(text).unwrap())[4], "5 rejected json", "a pipe cannot look ahead");
}

#[test]
fn keys_get_the_owner_and_the_state_of_their_device_and_other_fields_are_named() {
    let [one, two] = [1, 2].map(password);
    let text = format!(
        r#"{{"deviceId": "7", "displayName": "PC-1", "accountEnabled": false, "registeredOwners": [{{"userPrincipalName": "ada@corp"}}]}}
        {{"id": "{ID}", "deviceId": "7", "key": "{one}"}}
        {{"id": 8, "hostname": "PC-2", "firewall": {{"enabled": false}}, "software": [{{"name": "x"}}], "end_users": [{{"idp_username": "ben@corp"}}]}}
        {{"host_id": 8, "encryption_key": {{"key": "{one}", "decryptable": false}}}}
        {{"name": "PC-3", "individualRecoveryKeyValidityStatus": "INVALID", "personalRecoveryKey": "{one}"}}
        {{"name": "PC-4", "drives": {{"C": {{"key": "{one}"}}, "D": {{"key": "{two}"}}}}}}"#
    );
    let (rows, dropped) = tests::read_file(ImportFormat::Json, &text);
    assert_eq!(noted(&rows), ["retired", "retired", "", "invalid", "invalid", "", ""]);
    let lines = described(&rows);
    assert!(lines[1].contains(r"corp\ada") && lines[3].contains(r"corp\ben"), "{lines:?}");
    assert_eq!(lines[5..], ["6 PC-4 C: bitlocker-password - - 0", "6 PC-4 D: bitlocker-password - - 0"]);
    assert_eq!(dropped, ["software", "firewall.enabled"]);
}

#[test]
fn a_key_behind_another_field_of_its_name_is_taken_or_reported() {
    let key = password(1);
    for (fields, is_taken) in [
        (r#""recoveryKey": null, "bitlocker": {"recoveryKey": "KEY"}"#, true),
        (r#""tpm": {"recoveryKey": ""}, "os": {"recoveryKey": "KEY"}"#, true),
        (r#""keys": [[{"key": "KEY"}]]"#, true),
        (r#""a": {"remark": "Room 4"}, "b": {"remark": "KEY"}"#, false),
        (r#""secret": "", "user": "KEY""#, false),
    ] {
        let rows = read(format!(r#"{{"machine": "PC-1", {}}}"#, fields.replace("KEY", &key))).unwrap();
        let is_right = |row: &ImportRow| match row.record {
            crate::ImportRecord::Key(_) => is_taken,
            crate::ImportRecord::Rejected(_) => !is_taken,
            _ => false,
        };
        assert!(rows.iter().any(is_right), "{fields}: {:?}", described(&rows));
    }
}

/// One record with `fields` fields around `keys` keys.
fn wide(fields: usize, keys: u16) -> String {
    let fields: String = (0..fields).map(|number| format!(r#""f{number}":1,"#)).collect();
    let keys: Vec<String> = (1..=keys).map(|number| format!(r#"{{"key":"{}"}}"#, password(number))).collect();
    format!(r#"{{"machine":"PC-1",{fields}"protectors":[{}]}}"#, keys.join(","))
}

#[test]
fn the_work_for_a_record_grows_no_faster_than_its_fields() {
    let [small, large] = [500, 2_000].map(|fields| {
        let text = wide(fields, 2);
        allocation_counter::measure(|| assert_eq!(secrets(&read(&text).unwrap()).len(), 2)).count_total
    });
    assert!(large < 5 * small, "{small} allocations, and {large} for four times the fields");
}

#[test]
fn a_record_with_very_many_fields_around_very_many_keys_is_refused_at_once() {
    for (fields, keys) in [(40, 1_000), (1_000, 40)] {
        assert_eq!(secrets(&read(wide(fields, keys)).unwrap()).len(), usize::from(keys));
    }
    let text = format!("{}\n{}", wide(5_000, 1_000), wide(1, 1));
    let taken = allocation_counter::measure(|| {
        assert_eq!(
            described(&read(&text).unwrap()),
            ["1 rejected row", "2 PC-1 unknown bitlocker-password - - 0"]
        );
    });
    assert!(taken.count_total < text.len() as u64, "{taken:?}");
}

#[test]
fn an_ordinary_record_takes_no_buffer_of_the_largest_size_and_no_header_of_its_own() {
    let [few, more] = [1, 101].map(|records| {
        let text =
            format!(r#"{{"machine": "PC-1", "id": "{ID}", "key": "{}"}}"#, password(1)).repeat(records);
        allocation_counter::measure(|| assert_eq!(secrets(&read(&text).unwrap()).len(), records))
    });
    let (count, bytes) = (more.count_total - few.count_total, more.bytes_total - few.bytes_total);
    assert!(count < 100 * 100 && bytes < 100 * 16 * 1_024, "100 records: {count} allocations, {bytes} bytes");
}
