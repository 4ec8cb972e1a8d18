//! The table that shows frozen texts in better words.

use std::path::Path;

use strongroom_values::ids::{Invalid, MachineId, RequestId, Timestamp};
use strongroom_values::json;
use strongroom_values::refusal::Refusal;
use strongroom_values::wording::{entries, parts};

use crate::latest::Denial;
use crate::machines::reported::Code;

#[test]
fn a_time_is_displayed_without_its_seconds() {
    let until = Timestamp(1_700_000_000_123);
    let waits = Refusal::from(Denial::Waits { request: RequestId(uuid::Uuid::nil()), until }).message();
    assert!(waits.ends_with(&format!("expires at {}", until.minute())), "{waits}");
}

/// The sources in `folder`, with each string literal on one line.
fn sources(folder: &Path) -> String {
    let paths = folder.read_dir().unwrap().map(|entry| entry.unwrap().path());
    let read = |path: std::path::PathBuf| match path.extension() {
        Some(extension) if extension == "rs" => {
            let text = std::fs::read_to_string(path).unwrap();
            text.split("\\\n").map(str::trim_start).collect()
        }
        None if path.is_dir() => sources(&path),
        _ => String::new(),
    };
    paths.filter(|path| !path.ends_with("wording") && !path.ends_with("wording.rs")).map(read).collect()
}

#[test]
fn every_pattern_is_a_text_of_the_domain() {
    let domain = Path::new(env!("CARGO_MANIFEST_DIR"));
    let sources = sources(domain) + &sources(&domain.join("../values"));
    for (pattern, _) in entries() {
        let (start, placeholders) = parts(pattern);
        for piece in std::iter::once(start).chain(placeholders.map(|(_, after)| after)) {
            // Some texts are joined from several literals, at punctuation.
            for clause in piece.split([':', ';', ',', '.']).map(str::trim) {
                assert!(sources.contains(clause), "{clause:?} of {pattern:?}");
            }
        }
    }
}

#[test]
fn an_invalid_value_is_displayed_as_sentences_and_stored_as_released() {
    let invalid = Invalid::new("request_id", "a UUID");
    assert_eq!(invalid.to_string(), "request_id: The value is not valid. Expected a UUID.");
    assert_eq!(Refusal::from(invalid).to_string(), "request_id: a UUID");
    assert_eq!(Invalid::new("at", "The time is missing.").to_string(), "at: The time is missing.");

    // A policy that is refused is audited with the error of its deserialisation.
    let unread = json::read::<Vec<MachineId>>("policy", "policy", r#"["a b"]"#).unwrap_err();
    assert!(unread.expected.starts_with("a valid value: machine: 1 to 63 letters"), "{}", unread.expected);
    let unread = json::read::<Code>("policy", "policy", "99").unwrap_err();
    assert!(unread.expected.starts_with("a valid value: code: 0 to "), "{}", unread.expected);
    assert!(unread.problem().starts_with("The value is not valid. Expected 0 to "), "{unread}");
}
