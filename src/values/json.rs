//! Reading JSON that people and programs write. Errors say where something is wrong and what is expected.
//! They never repeat the value: it may be a secret in the wrong place.

use serde::de::DeserializeOwned;

use super::ids::Invalid;
use super::secrets::check_is_none;

/// Most bytes of the beginning and the end of a field's path in an error. An unknown field may have a name of
/// any length.
const PATH_ENDS_MAX_BYTES: (usize, usize) = (96, 96);
/// The beginning of each fault that [`read`] reports. The refusal of a policy is hashed into the audit chain, so
/// this text cannot change.
const FAULT_PREFIX: &str = "a valid value: ";

/// Reads one JSON object. Errors name the path of the field at fault, below `root` if that is not empty, or
/// `whole` for the object itself.
///
/// # Errors
/// [`Invalid`].
pub fn read<T: DeserializeOwned>(root: &str, whole: &str, text: &str) -> Result<T, Invalid> {
    let mut reader = serde_json::Deserializer::from_str(text.trim_start_matches('\u{feff}'));
    let value = serde_path_to_error::deserialize(&mut reader).map_err(|error| {
        // A path ends in a question mark if the field has no name yet.
        let path = error.path().to_string();
        let field = match (path.trim_end_matches(['?', '.']), root) {
            ("", _) => whole.to_owned(),
            (path, "") => path.to_owned(),
            (path, root) => format!("{root}.{path}"),
        };
        let name = field.rsplit('.').next().unwrap_or_default();
        let field = if check_is_none("", name).is_ok() { shortened(field) } else { whole.to_owned() };
        Invalid::new(field, format!("{FAULT_PREFIX}{}", fault(error.inner())))
    })?;
    let problem = "There is more text after the end of the JSON object. Remove it, and check for a closing brace \
                   that comes too early.";
    reader.end().map_err(|_| Invalid::new(whole, problem))?;
    Ok(value)
}

/// Words an error of [`read`] for a person. Any other error stays as it is.
pub fn plain(invalid: Invalid) -> Invalid {
    match invalid.expected.strip_prefix(FAULT_PREFIX) {
        Some(fault) => unreadable(invalid.field, fault),
        None => invalid,
    }
}

/// The error for a [`fault`] in `field`.
pub fn unreadable(field: impl Into<String>, fault: &str) -> Invalid {
    if fault.starts_with("EOF while parsing") {
        let problem = "The JSON is empty or cut off. Check that it is complete, and that every bracket and \
            quotation mark is closed.";
        return Invalid::new(field, problem);
    }
    // A field's own parser has refused the value. It answers with the field's name and what it accepts.
    if let Some((name, expected)) = fault.split_once(": ")
        && name.bytes().all(|letter| letter.is_ascii_lowercase() || letter == b'_')
    {
        let (said, place) = expected.split_at(expected.rfind(" at line ").unwrap_or(expected.len()));
        // A complete explanation gets the place at the end of its first sentence.
        let problem = match said.strip_suffix('.').map(|said| said.split_once(". ").unwrap_or((said, ""))) {
            Some((first, "")) => format!("{first}{place}."),
            Some((first, advice)) => format!("{first}{place}. {advice}."),
            None => format!("The value is not valid. Expected {expected}."),
        };
        return Invalid::new(field, problem);
    }
    let advice = [
        ("expected a string", " Put the value in double quotation marks."),
        ("invalid escape", r" Write each backslash twice, as in CORP\\jane."),
        ("key must be a string", " Put the field's name in double quotation marks."),
        ("trailing comma", " Remove the comma after the last entry."),
    ];
    let advice = advice.iter().find(|(start, _)| fault.starts_with(*start)).map_or("", |(_, advice)| *advice);
    Invalid::new(field, format!("The JSON is not valid here: {fault}.{advice}"))
}

/// The fault that serde reports, without the value.
pub fn fault(error: &serde_json::Error) -> String {
    let said = error.to_string();
    let (what, place) = match said.rfind(" at line ") {
        Some(at) if error.line() > 0 => said.split_at(at),
        _ => (said.as_str(), ""),
    };
    // The value stands between the two and may contain anything.
    let (begin, expected) = what.rsplit_once(", expected ").unwrap_or((what, ""));
    let what = match begin.split(' ').next() {
        Some("unknown") if expected.is_empty() => "unknown field".to_owned(),
        Some("unknown") => format!("unknown field, expected {expected}"),
        Some("UUID") => "expected a UUID".to_owned(),
        _ if expected.is_empty() => what.to_owned(),
        _ => format!("expected {}", in_words(expected)),
    };
    format!("{what}{place}")
}

/// Plain words for the type names of serde.
fn in_words(expected: &str) -> &str {
    match expected {
        "u8" | "u16" | "u32" | "u64" | "i64" | "usize" => "a whole number",
        "f64" => "a number",
        "a sequence" => "a list",
        "a map" => "an object",
        expected if expected.starts_with("struct ") => "an object",
        expected => expected,
    }
}

/// The text without its middle, if it is too long.
fn shortened(text: String) -> String {
    let (begin, end) = PATH_ENDS_MAX_BYTES;
    if text.len() <= begin + end {
        return text;
    }
    let is_boundary = |at: &usize| text.is_char_boundary(*at);
    let begin = (0..=begin).rev().find(is_boundary).unwrap_or(0);
    let end = (text.len() - end..text.len()).find(is_boundary).unwrap_or(text.len());
    format!("{} … {}", &text[..begin], &text[end..])
}

#[cfg(test)]
mod tests {
    use serde::Deserialize;

    use super::*;

    const PASSWORD: &str = "000011-000022-000033-000044-000055-000066-000077-720885";

    #[derive(Debug, Deserialize)]
    #[serde(deny_unknown_fields)]
    #[expect(dead_code, reason = "only read")]
    struct Document {
        list: Vec<uuid::Uuid>,
        number: u32,
        #[serde(default)]
        part: Option<Section>,
    }

    #[derive(Debug, Deserialize)]
    struct Section {}

    #[test]
    fn an_error_never_repeats_what_stands_there() {
        for (document, field, expected) in [
            (format!(r#"{{"list": "{PASSWORD}"}}"#), "list", "expected a list at line 1"),
            (format!(r#"{{"list": ["{PASSWORD}"]}}"#), "list[0]", "expected a UUID"),
            (format!(r#"{{"list": [], "number": "{PASSWORD}, expected u8"}}"#), "number", "a whole number"),
            (format!(r#"{{"{PASSWORD}": 1}}"#), "document", "unknown field, expected one of `list`"),
            (format!(r#"{{"list": [], "part": "{PASSWORD}"}}"#), "part", "expected an object"),
            (format!(r#"{{"list": [], "number": 7}} {PASSWORD}"#), "document", "more text after the end"),
            (PASSWORD.to_owned(), "document", "invalid number"),
        ] {
            let error = read::<Document>("", "document", &document).unwrap_err();
            assert_eq!(error.field, field, "{error}");
            assert!(error.expected.contains(expected) && !error.to_string().contains("0000"), "{error}");
        }
    }
}
