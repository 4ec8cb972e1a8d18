//! The tests of the portal print the sheets, and read their codes back.

use strongroom_protocol::proto::LeftOutKey;

use super::*;

const ID: &str = "655fc934-53d5-4a53-8f0e-0d2f6f0a7d12";
const PASSWORD: &str = "660000-660011-660022-660033-660044-660055-660066-660077";
const SHEETS: KeyList = KeyList::Sheets(SheetWords::ENGLISH);

fn page(kind: SecretKind, machine: &str, secret: &str) -> RevealManyResponse {
    let key = RevealedKey {
        secret: secret.to_owned().into(),
        key_id: ID.to_owned(),
        machine: machine.to_owned(),
        volume: "C:".to_owned(),
        kind: kind.as_str().to_owned(),
    };
    RevealManyResponse { keys: vec![key], ..Default::default() }
}

fn text(list: &KeyList, page: &RevealManyResponse, is_first: bool) -> String {
    list.part(page, is_first).expose_text().expect("text").to_owned()
}

#[test]
fn the_csv_has_the_columns_that_boot_media_read_and_names_machines_without_a_key() {
    let mut page = page(SecretKind::BitlockerPassword, "PC-1", PASSWORD);
    page.left_out.push(LeftOutKey {
        machine: "PC-2".into(),
        why: "it has no key".into(),
        ..Default::default()
    });
    let rows =
        format!("\"{ID}\",\"{PASSWORD}\",\"PC-1\",\"C:\",\"\"\n\"\",\"\",\"PC-2\",\"\",\"it has no key\"\n");
    assert_eq!(text(&KeyList::Csv, &page, true), format!("KeyID,RecoveryKey,Machine,Volume,Note\n{rows}"));
    assert_eq!(text(&KeyList::Csv, &page, false), rows);
}

#[test]
fn a_secret_in_the_csv_is_exact_and_never_a_formula() {
    for (secret, is_encoded) in [("!a \"b\", c;d", false), ("=1+1", true), ("a; @b", true), ("a\nb", true)] {
        let row = text(&KeyList::Csv, &page(SecretKind::Generic, "=PC", secret), false);
        let mut reader = csv::ReaderBuilder::new().has_headers(false).from_reader(row.as_bytes());
        let cells = reader.records().next().expect("a row").expect("CSV");
        let encoded = format!("base64:{}", BASE64.encode(secret.as_bytes()));
        assert_eq!((&cells[1], &cells[2]), (if is_encoded { encoded.as_str() } else { secret }, "'=PC"));
    }
}

#[test]
fn names_and_secrets_stay_text_on_the_sheets_and_only_the_last_page_ends_them() {
    let mut page = page(SecretKind::Generic, "<i>PC", "</code><script>");
    let whole = text(&SHEETS, &page, true);
    assert!(!whole.contains("<i>") && !whole.contains("<script>"), "{whole}");
    assert!(whole.starts_with("<!doctype html>") && whole.contains(SheetWords::ENGLISH.end));
    page.next = "PC".to_owned();
    let middle = text(&SHEETS, &page, false);
    assert!(middle.starts_with("<article>") && middle.ends_with("</article>\n"), "{middle}");
}

#[test]
fn a_long_secret_gets_a_qr_code_and_one_with_a_control_character_gets_no_code() {
    let code = |kind, secret: &str| {
        let sheets = text(&SHEETS, &page(kind, "PC-1", secret), false);
        ["bars", "square"].into_iter().find(|class| sheets.contains(&format!("<svg class=\"{class}\"")))
    };
    assert_eq!(code(SecretKind::BitlockerPassword, PASSWORD), Some("bars"));
    assert_eq!(code(SecretKind::FilevaultRecovery, "ABCD-EFGH-JKLM-NPQR-STUV-WX23"), Some("bars"));
    assert_eq!(code(SecretKind::LuksRecovery, &["cbdefghi"; 8].join("-")), Some("square"));
    assert_eq!(code(SecretKind::Generic, "one\ttwo"), None);
}
