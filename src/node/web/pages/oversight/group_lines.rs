//! The further compliance settings of a group as one line of a form: `pilot: grace_days=14, required.fixed=false`. The
//! policy checks the names and the values. The mode and the order of the groups are [chosen elsewhere](super::modes).

use serde_json::{Map, Value, json};

use super::modes::PIN_PROTECTORS;

/// The field with the name of the group.
const GROUP: &str = "group";
/// The only setting that is a list.
const LIST: &str = "os_protectors";
/// The settings that only a mode sets.
const OF_MODE: [&str; 2] = ["may_change", "enforce"];

/// The line for an entry of the policy's `groups`; `None` if it has only a mode.
pub(super) fn write(entry: &Value) -> Option<String> {
    let mut settings = Vec::new();
    for (name, value) in entry.as_object()?.iter().filter(|(name, _)| !is_hidden(entry, name)) {
        match value.as_object() {
            Some(drives) => {
                settings.extend(drives.iter().map(|(kind, value)| format!("{name}.{kind}={}", plain(value))))
            }
            None => settings.push(format!("{name}={}", plain(value))),
        }
    }
    (!settings.is_empty())
        .then(|| format!("{}: {}", plain(&entry[GROUP]), settings.join(", ")).trim_end().to_owned())
}

/// The policy's `groups` with the settings of these `lines`. The `stored` entries keep their modes and their order, and new
/// ones come first, so that they count. `None` if a line cannot be read.
pub(super) fn merge(stored: &Value, lines: &[String]) -> Option<Value> {
    let mut typed: Vec<Map<String, Value>> = lines.iter().map(|line| read(line)).collect::<Option<_>>()?;
    let mut groups = Vec::new();
    for entry in stored.as_array().into_iter().flatten() {
        let mut settings = entry.as_object()?.clone();
        settings.retain(|name, _| is_hidden(entry, name));
        if let Some(place) = typed.iter().position(|own| own[GROUP] == entry[GROUP]) {
            settings.extend(typed.remove(place));
        }
        let is_emptied = settings.len() == 1 && write(entry).is_some();
        groups.extend((!is_emptied).then_some(settings));
    }
    Some(typed.into_iter().chain(groups).collect())
}

/// Whether the setting `name` of `entry` is no part of its line.
fn is_hidden(entry: &Value, name: &str) -> bool {
    let is_as_by_mode = || match entry["may_change"].as_str() {
        Some("everything") if entry[LIST] == json!(PIN_PROTECTORS) => true,
        may_change => may_change.is_some() && entry[LIST] == json!([]),
    };
    name == GROUP || OF_MODE.contains(&name) || (name == LIST && is_as_by_mode())
}

/// The entry for a line. `None` if the line has another form, repeats a setting, or sets the mode.
fn read(line: &str) -> Option<Map<String, Value>> {
    let (group, settings) = line.split_once(':')?;
    let mut entry = json!({GROUP: group.trim()});
    for setting in settings.split(',').filter(|setting| !setting.trim().is_empty()) {
        let (path, text) = setting.split_once('=').map(|(path, text)| (path.trim(), text.trim()))?;
        let value = match path {
            LIST => text.split_whitespace().collect(),
            _ => serde_json::from_str(text).unwrap_or_else(|_| Value::from(text)),
        };
        let (object, name) = match path.split_once('.') {
            Some((name, kind)) => (entry.as_object_mut()?.entry(name).or_insert_with(|| json!({})), kind),
            None => (&mut entry, path),
        };
        if object.as_object_mut()?.insert(name.to_owned(), value).is_some() {
            return None;
        }
    }
    entry.as_object().filter(|entry| OF_MODE.iter().all(|name| !entry.contains_key(*name))).cloned()
}

fn plain(value: &Value) -> String {
    match value {
        Value::String(text) => text.clone(),
        Value::Array(items) => items.iter().map(plain).collect::<Vec<_>>().join(" "),
        other => other.to_string(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_lines_change_neither_a_mode_nor_the_order() {
        let pilot =
            json!({"group": "pilot", "may_change": "everything", "os_protectors": ["tpm-pin", "password"]});
        let stored = json!([pilot, {"group": "lab", "grace_days": 1}, {"group": "kiosks", "enforce": false}]);
        assert_eq!(write(&pilot), None);
        let lines = ["new: grace_days=2", "kiosks: required.fixed=false"].map(str::to_owned);
        let kiosks = json!({"group": "kiosks", "enforce": false, "required": {"fixed": false}});
        assert_eq!(merge(&stored, &lines), Some(json!([{"group": "new", "grace_days": 2}, pilot, kiosks])));
    }

    #[test]
    fn a_line_of_another_form_is_refused() {
        for line in [
            "pilot",
            "a: grace_days",
            "a: grace_days=1, grace_days=2",
            "a: required=true, required.os=true",
            "a: may_change=everything",
            "a: group=b",
        ] {
            assert_eq!(read(line), None, "{line}");
        }
    }
}
