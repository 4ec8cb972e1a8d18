//! Exports of a directory that are read, and those that are refused.

use std::io::{self, Read};

use proptest::prelude::*;
use uuid::Uuid;

use crate::tests::{described, noted, password, read_file, secrets};
use crate::{ImportDefaults, ImportFormat, ImportRecord, ImportRow, LINE_MAX_BYTES, rows, tests};

const ID: &str = "62b0c0e9-9b6f-4d4f-8f4a-1c2d3e4f5a6b";
const VOLUME: &str = "0f0e0d0c-0b0a-4908-8706-050403020100";

fn read(text: impl AsRef<[u8]>) -> Vec<ImportRow> {
    tests::read(ImportFormat::Ldif, text).unwrap()
}

fn base64(bytes: &[u8]) -> String {
    data_encoding::BASE64.encode(bytes)
}

fn guid(text: &str) -> String {
    base64(&text.parse::<Uuid>().unwrap().to_bytes_le())
}

/// Folds a line as an export does.
fn folded(line: &str, end: &str) -> String {
    let mut parts = line.as_bytes().chunks(76).map(|part| std::str::from_utf8(part).unwrap());
    let first = parts.next().unwrap_or_default().to_owned();
    parts.fold(first, |text, part| format!("{text}{end} {part}"))
}

fn object(n: u16, end: &str) -> String {
    let name = format!("CN=2026-01-31T10:15:30-00:00{{{}}},CN=PC-{n},OU=Laptops,DC=corp", ID.to_uppercase());
    let lines = [
        format!("dn: {name}"),
        "changetype: add".to_owned(),
        "objectClass: top".to_owned(),
        "objectClass: msFVE-RecoveryInformation".to_owned(),
        "# a comment".to_owned(),
        "distinguishedName:".to_owned(),
        format!(" {name}"),
        "instanceType: 4".to_owned(),
        format!("msFVE-KeyPackage:: {}", base64(&[7; 300])),
        format!("msFVE-RecoveryGuid:: {}", guid(ID)),
        format!("msFVE-RecoveryPassword: {}", password(n)),
        format!("msFVE-VolumeGuid:: {}", guid(VOLUME)),
    ];
    lines.map(|line| folded(&line, end)).join(end)
}

fn expected(line: u64, n: u16) -> String {
    format!("{line} PC-{n} {VOLUME} bitlocker-password {ID} - 300 in corp of 2026-01-31T10:15:30.000Z")
}

#[test]
fn the_first_three_parts_of_a_guid_are_little_endian() {
    // What `ldifde` writes for {62B0C0E9-9B6F-4D4F-8F4A-1C2D3E4F5A6B}.
    assert_eq!(guid(ID), "6cCwYm+bT02PShwtPk9aaw==");
}

#[test]
fn a_recovery_object_is_a_key_of_the_computer_above_it() {
    for end in ["\n", "\r\n"] {
        let two = format!("version: 1{end}{}{end}{end}{end}{}{end}", object(1, end), object(2, end));
        let rows = read(two);
        let second = 3 + 1 + object(1, end).split(end).count() as u64;
        assert_eq!(described(&rows), [expected(2, 1), expected(second, 2)]);
        assert_eq!(secrets(&rows), [password(1), password(2)]);
    }
    // The last line may have no end, a name and a password may be in base64, and a volume may not be named.
    let text = object(1, "\n");
    let name = text.lines().next().unwrap().strip_prefix("dn: ").unwrap().to_owned();
    let text = [
        format!("dn:: {}", base64(unfolded(&text, &name).as_bytes())),
        "objectclass: MSFVE-recoveryinformation".to_owned(),
        format!("MSFVE-RECOVERYPASSWORD:: {}", base64(password(1).as_bytes())),
    ]
    .join("\n");
    let rows = read(text);
    let expected = format!("1 PC-1 unknown bitlocker-password {ID} - 0 in corp of 2026-01-31T10:15:30.000Z");
    assert_eq!(described(&rows), [expected]);
    assert_eq!(secrets(&rows), [password(1)]);
}

/// The whole name, of which `begin` is on the first line.
fn unfolded(text: &str, begin: &str) -> String {
    let rest = text.lines().skip(1).take_while(|line| line.starts_with(' '));
    rest.fold(begin.to_owned(), |name, line| name + &line[1..])
}

#[test]
fn other_objects_are_skipped_whatever_they_hold() {
    let computer = format!(
        "dn: CN=ada,OU=People,DC=corp\nobjectClass: user\nuserCertificate:: {}\nphoto:< file:///x\n",
        "x".repeat(3 * LINE_MAX_BYTES)
    );
    let text = format!("{computer}\n{}\n\n{computer}", object(1, "\n"));
    let rows = read(text);
    assert_eq!(described(&rows)[..2], ["1 other".to_owned(), expected(6, 1)]);
    assert_eq!(rows.len(), 3);
    assert_eq!(read("").len() + read("\n\n# nothing\n# here\n").len() + read("version: 1\n").len(), 0);
}

#[test]
fn a_computer_is_a_machine_with_the_name_that_its_keys_have_and_a_service_account_is_none() {
    let computer = |classes: &[&str], more: &str| {
        let classes: String = classes.iter().map(|class| format!("objectClass: {class}\n")).collect();
        format!("dn: CN=PC-1,OU=Laptops,DC=corp,DC=example\n{classes}{more}\n")
    };
    let classes = ["top", "person", "organizationalPerson", "user", "computer"];
    let more = format!(
        "cn: PC-1\nsAMAccountName: PC-1$\ndNSHostName: pc-1.corp.example\noperatingSystem: Windows 11 Pro\n\
         operatingSystemVersion: 10.0 (26100)\nmsTPM-OwnerInformation: c2VjcmV0\nuserCertificate:: {}\n",
        "x".repeat(3 * LINE_MAX_BYTES)
    );
    let text = format!("{}\n{}", computer(&classes, &more), object(1, "\n"));
    let rows = read(&text);
    let os = "Windows 11 Pro 10.0 (26100)";
    let first = format!("1 PC-1 is corp.example|pc-1.corp.example|||unknown|{os}|");
    assert_eq!(described(&rows), [first, expected(rows[1].line, 1)]);
    assert_eq!(described(&read(computer(&classes, ""))), ["1 PC-1 is corp.example||||unknown||"]);
    for account in ["msDS-ManagedServiceAccount", "msDS-GroupManagedServiceAccount"] {
        assert_eq!(described(&read(computer(&[&classes[..], &[account]].concat(), ""))), ["1 other"]);
    }
    let named = computer(&classes, "").replace("CN=PC-1", r"CN=a\, b");
    assert_eq!(described(&read(named)), ["1 rejected machine"]);
    let long = computer(&classes, &format!("operatingSystem: {}\n", "x".repeat(129)));
    assert!(described(&read(long))[0].ends_with("x| without os"));
    assert_eq!(described(&read("dn: OU=x\nobjectClass: computer\n")), ["1 rejected dn"]);
}

#[test]
fn a_wrong_object_is_reported_and_the_next_one_is_read() {
    let changed = |from: &str, to: &str| {
        let text = object(1, "\n");
        assert!(text.contains(from), "{from}");
        text.replacen(from, to, 1)
    };
    let other = guid("00000000-0000-4000-8000-000000000000");
    let secret = password(1);
    for (text, field) in [
        (changed("changetype: add", "changetype: modify"), "ldif"),
        (changed("changetype: add", "changetype: delete"), "ldif"),
        (changed("changetype: add", "control: 1.2.3 true"), "ldif"),
        (changed("instanceType: 4", "what is this"), "ldif"),
        (changed("dn: ", "dn:: "), "dn"),
        (changed("dn: ", "dn:< "), "dn"),
        (changed(&guid(ID), &other), "msFVE-RecoveryGuid"),
        (changed(&guid(ID), "AAEC"), "msFVE-RecoveryGuid"),
        (changed("msFVE-RecoveryPassword: 0", "msFVE-RecoveryPassword: 1"), "secret"),
        (changed("msFVE-RecoveryPassword: ", "x-other: "), "msFVE-RecoveryPassword"),
        (
            changed("msFVE-RecoveryPassword: ", "msFVE-RecoveryPassword: x\nmsFVE-RecoveryPassword: "),
            "msFVE-RecoveryPassword",
        ),
        (changed("msFVE-RecoveryPassword: ", "msFVE-RecoveryPassword:< file:///"), "msFVE-RecoveryPassword"),
        (format!(" goes on with nothing: {}", object(1, "\n")), "ldif"),
    ] {
        let rows = read(format!("{text}\n\n{}", object(2, "\n")));
        let shown = described(&rows);
        assert_eq!(shown[0], format!("1 rejected {field}"), "{}", &text[..200]);
        assert_eq!(shown[1], expected(text.lines().count() as u64 + 2, 2), "{field}");
        let ImportRecord::Rejected(invalid) = &rows[0].record else { panic!("{rows:?}") };
        assert!(!invalid.to_string().contains(&secret[..12]), "{invalid}");
    }
}

#[test]
fn a_key_is_kept_without_an_attribute_that_it_does_not_need() {
    for (from, to, field) in [
        ("CN=2026", "OU=2026".to_owned(), "dn"),
        ("dn: ", "name: ".to_owned(), "dn"),
        (&guid(VOLUME), "not base64".to_owned(), "msFVE-VolumeGuid"),
        ("Package:: ", format!("Package:: {}", "A".repeat(LINE_MAX_BYTES)), "msFVE-KeyPackage"),
        ("Package:: ", format!("Package;binary:: {}\nx:: ", "AAAA".repeat(22_000)), "package"),
    ] {
        let rows = read(object(1, "\n").replacen(from, &to, 1));
        let shown = &described(&rows)[0];
        assert!(shown.contains(ID) && shown.ends_with(&format!("without {field}")), "{shown}");
        assert_eq!(secrets(&rows), [password(1)]);
    }
}

#[test]
fn deleted_and_disabled_computers_are_retired_with_their_keys() {
    let key = |rest: &str| format!("dn: CN={{{ID}}}{rest}\nmsFVE-RecoveryPassword: {}\n", password(1));
    let computer = |name: &str, more: &str| format!("dn: CN={name}\nobjectClass: computer\n{more}\n");
    let deleted = r"\0ADEL:1,CN=Deleted Objects";
    let (objects, expected): (Vec<String>, Vec<&str>) = [
        (key(",CN=OFF"), "retired"),
        (computer("OFF", "userAccountControl: 4098\nmanagedBy: CN=ada"), "retired"),
        (computer("ON", "userAccountControl: 4096"), "in use"),
        (key(",CN=ON"), "in use"),
        (key(&format!("{deleted}\nlastKnownParent: CN=GONE{deleted}")), "retired"),
        (key(&format!("{deleted}\nlastKnownParent: CN=OTHER")), ""),
        (key(deleted), ""),
        // It was set up again under its old name.
        (computer(&format!("NEW{deleted}"), "isDeleted: TRUE"), "in use"),
        (computer("NEW", ""), "in use"),
    ]
    .into_iter()
    .unzip();
    let (rows, dropped) = read_file(ImportFormat::Ldif, &objects.join("\n"));
    assert_eq!(noted(&rows), expected);
    assert!(described(&rows)[6].contains("NO-MACHINE"));
    assert_eq!(dropped, ["managedBy"]);
}

#[test]
fn an_export_in_utf16_or_of_chosen_attributes_or_with_edited_blank_lines_is_read() {
    let chosen = |n| {
        let lines = object(n, "\r\n");
        lines.replace("objectClass: top\r\nobjectClass: msFVE-RecoveryInformation\r\n", "")
    };
    let text = format!("{}\r\n  \r\n{}\r\n", chosen(1), chosen(2));
    assert!(!text.contains("objectClass"));
    let utf16: Vec<u8> = format!("\u{feff}{text}").encode_utf16().flat_map(u16::to_le_bytes).collect();
    let second = chosen(1).lines().count() as u64 + 2;
    for bytes in [text.into_bytes(), utf16] {
        assert_eq!(described(&read(bytes)), [expected(1, 1), expected(second, 2)]);
    }
    let no_password = object(1, "\n").replace("msFVE-RecoveryPassword", "x-other");
    let no_password = no_password.replace("objectClass", "x-class");
    assert_eq!(described(&read(no_password)), ["1 rejected msFVE-RecoveryPassword"]);
}

/// Lines as exports have them, in any order, some of them spoilt.
fn line() -> impl Strategy<Value = String> {
    let own: Vec<String> = object(1, "\n").lines().map(str::to_owned).collect();
    prop_oneof![
        6 => proptest::sample::select(own),
        2 => Just(String::new()),
        1 => "[ -~]{0,40}",
        1 => " [ -~]{0,40}",
    ]
}

proptest! {
    #[test]
    fn no_input_makes_the_reader_panic(bytes in proptest::collection::vec(any::<u8>(), 0..400)) {
        let _ = tests::read(ImportFormat::Ldif, &bytes);
    }

    #[test]
    fn lines_in_any_order_are_counted_right_and_no_secret_is_reported(
        lines in proptest::collection::vec(line(), 0..60), crlf in any::<bool>(),
    ) {
        let text = lines.join(if crlf { "\r\n" } else { "\n" });
        let mut last = 0;
        for row in read(&text) {
            prop_assert!(row.line > last && row.line <= lines.len() as u64);
            last = row.line;
            if let ImportRecord::Rejected(invalid) = &row.record {
                prop_assert!(!invalid.to_string().contains(&password(1)[..12]));
            }
            if let ImportRecord::Key(deposit) = &row.record {
                let password = password(1);
                prop_assert_eq!(deposit.deposit.secret.expose_text(), Some(password.as_str()));
            }
        }
    }

    #[test]
    fn a_file_reads_the_same_in_pieces_of_any_size(size in 1_usize..200, folding in any::<bool>()) {
        struct SlowSource(Vec<u8>, usize, usize);
        impl Read for SlowSource {
            fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
                let rest = &self.0[self.1..];
                let length = rest.len().min(self.2).min(buffer.len());
                buffer[..length].copy_from_slice(&rest[..length]);
                self.1 += length;
                Ok(length)
            }
        }
        let end = if folding { "\r\n" } else { "\n" };
        let text = format!("{}{end}{end}{}{end}", object(1, end), object(2, end));
        let pieces: Result<Vec<ImportRow>, _> =
            rows(ImportFormat::Ldif, SlowSource(text.clone().into_bytes(), 0, size), None, ImportDefaults::default()).unwrap().collect();
        prop_assert_eq!(described(&pieces.unwrap()), described(&read(&text)));
    }
}
