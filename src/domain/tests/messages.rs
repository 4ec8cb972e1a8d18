//! How refusals are displayed.

use strongroom_values::ids::{Invalid, RequestId, Timestamp, UserName};
use strongroom_values::json;
use strongroom_values::refusal::Refusal;

use crate::callers::denial::Denial;
use crate::computers::reported::Code;

#[test]
fn a_time_is_displayed_without_its_seconds() {
    let until = Timestamp(1_700_000_000_123);
    let waits = Refusal::from(Denial::Waits { request: RequestId(uuid::Uuid::nil()), until }).message();
    assert!(waits.ends_with(&format!("expires at {}", until.minute())), "{waits}");
}

#[test]
fn an_invalid_value_is_displayed_as_sentences() {
    let invalid = Invalid::new("request_id", "a UUID");
    assert_eq!(invalid.to_string(), "request_id: The value is not valid. Expected a UUID.");
    assert_eq!(Refusal::from(invalid).to_string(), "request_id: a UUID");
    assert_eq!(Invalid::new("at", "The time is missing.").to_string(), "at: The time is missing.");

    let unread = json::read::<Vec<UserName>>("policy", "policy", r#"["jane"]"#).unwrap_err().problem();
    assert!(unread.starts_with("This is not a complete user name at line 1 column 7. Use CORP"), "{unread}");
    let unread = json::read::<Code>("policy", "policy", "99").unwrap_err();
    assert!(unread.expected.starts_with("a valid value: code: 0 to "), "{}", unread.expected);
    assert!(unread.problem().starts_with("The value is not valid. Expected 0 to "), "{unread}");
}
