//! The short way through both policies: what the agents of each group do, and a new group.
//!
//! A mode is no setting of its own. It stands for values of `may_change`, `required.os` and `os_protectors`.

use std::time::Duration;

use serde_json::{Value, json};
use strongroom_domain::compliance::policy::asks_for_pin;
use strongroom_domain::machines::reported::words::Protector;
use strongroom_domain::policy::patterns::{is_of_people, is_of_units};
use strongroom_domain::values::ids::Invalid;

use crate::service::ServiceError;
use crate::web::oversight::fleet;
use crate::web::oversight::rules::PolicyKind;
use crate::web::pages::page_request::PageRequest;
use crate::web::pages::texts::Text;

/// Longest wait for the numbers of computers. The page does without them.
const PATIENCE: Duration = Duration::from_secs(2);

/// What the agents of some computers do.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum EncryptionMode {
    Report,
    Encrypt,
    Pin,
}

/// A group, or all computers.
pub(super) struct ModeRow {
    /// Empty for all computers.
    pub group: String,
    pub computers: Option<u64>,
    /// `None` if the settings are those of no mode.
    pub mode: Option<EncryptionMode>,
    /// The group does not say what its agents may change.
    pub follows_all: bool,
}

impl EncryptionMode {
    pub const ALL: [Self; 3] = [Self::Report, Self::Encrypt, Self::Pin];

    /// Its value in forms.
    pub fn name(self) -> &'static str {
        match self {
            Self::Report => "report",
            Self::Encrypt => "encrypt",
            Self::Pin => "pin",
        }
    }

    /// The key of its name.
    pub fn title(self) -> &'static str {
        match self {
            Self::Report => "modes.report",
            Self::Encrypt => "modes.encrypt",
            Self::Pin => "modes.pin",
        }
    }

    /// The key of the sentence that says what it does.
    pub fn effect(self) -> &'static str {
        match self {
            Self::Report => "modes.report_effect",
            Self::Encrypt => "modes.encrypt_effect",
            Self::Pin => "modes.pin_effect",
        }
    }

    /// The mode of `group` in a compliance policy. An empty group stands for all computers.
    pub fn of(policy: &Value, group: &str) -> Option<Self> {
        let value = |path| setting(policy, group, path);
        let encrypts = match value("/may_change").as_str() {
            Some("nothing") => return Some(Self::Report),
            Some(may_change) => may_change == "everything",
            None => value("/enforce") == true,
        };
        let protectors = protectors_in(&value("/os_protectors"));
        let mode = if asks_for_pin(&protectors) { Self::Pin } else { Self::Encrypt };
        (encrypts && value("/required/os") == true).then_some(mode)
    }

    /// Gives `group` this mode. It gets protectors of its own, so that a later PIN for all computers does not change it.
    fn write(self, policy: &mut Value, group: &str) {
        let (protectors, is_required) =
            (setting(policy, group, "/os_protectors"), setting(policy, group, "/required/os") == true);
        if group.is_empty() && self != Self::Report {
            // `may_change` for all would overrule the older way to spare a group.
            let groups = policy.get_mut("groups").and_then(Value::as_array_mut).into_iter().flatten();
            for spared in groups.filter(|own| own["enforce"] == false && own["may_change"].is_null()) {
                spared["may_change"] = json!("passwords");
            }
        }
        let own = settings_to_change(policy, group);
        if self == Self::Report {
            own["may_change"] = json!("nothing");
            return;
        }
        own["may_change"] = json!("everything");
        own["os_protectors"] = match (self == Self::Pin, asks_for_pin(&protectors_in(&protectors))) {
            (true, false) => {
                let others = items(&protectors).filter(|own| *own != "tpm" && *own != "tpm-pin").cloned();
                [json!("tpm-pin")].into_iter().chain(others).collect()
            }
            (false, true) => json!([]),
            _ => protectors,
        };
        if !is_required {
            own["required"]["os"] = json!(true);
        }
    }
}

/// All computers, then the groups with settings in the order in which they count, then the other groups of computers.
pub(super) async fn rows(
    v: &PageRequest,
    reveals: &Value,
    compliance: &Value,
) -> Result<Vec<ModeRow>, ServiceError> {
    let counted = fleet::list(v.overseer()?, Default::default(), "", "", PATIENCE).await.ok().flatten();
    let with_settings = items(&compliance["groups"]).filter_map(|own| own["group"].as_str());
    let others = reveals["groups"].as_object().into_iter().flatten().filter(|(group, patterns)| {
        entry(compliance, group).is_none() && !items(patterns).filter_map(Value::as_str).any(is_of_people)
    });
    let row = |group: &str| ModeRow {
        group: group.to_owned(),
        computers: counted.as_ref().map(|fleet| match group {
            "" => fleet.total,
            _ => fleet.groups.iter().find(|own| own.group == group).map_or(0, |own| own.total),
        }),
        mode: EncryptionMode::of(compliance, group),
        follows_all: !group.is_empty()
            && entry(compliance, group)
                .is_none_or(|own| own["may_change"].is_null() && own["enforce"].is_null()),
    };
    Ok([""]
        .into_iter()
        .chain(with_settings)
        .chain(others.map(|(group, _)| group.as_str()))
        .map(row)
        .collect())
}

/// Changes `policy` as the short form of its kind says. Returns the label, the old value and the new one.
pub(super) fn change(v: &PageRequest, kind: PolicyKind, policy: &mut Value) -> Result<[Text; 3], Invalid> {
    let group = v.field("group");
    let label = v.group_label(group);
    if kind == PolicyKind::Reveals {
        let patterns = add_group(policy, group, ["prefix", "unit", "names"].map(|name| v.field(name)))?;
        return Ok([label, v.t("setting.none"), Text::quote(patterns.join(", "))]);
    }
    let mode = EncryptionMode::ALL.into_iter().find(|mode| mode.name() == v.field("mode"));
    let mode = mode.ok_or_else(|| Invalid::new("mode", "report, encrypt or pin"))?;
    let old = EncryptionMode::of(policy, group).map_or("modes.other", EncryptionMode::title);
    mode.write(policy, group);
    Ok([label, v.t(old), v.t(mode.title())])
}

/// Returns the patterns of the group. The policy checks them, and the name.
fn add_group(
    policy: &mut Value,
    group: &str,
    [prefix, unit, names]: [&str; 3],
) -> Result<Vec<String>, Invalid> {
    let prefix = (!prefix.is_empty()).then(|| format!("{}*", prefix.trim_end_matches('*')));
    // A domain alone stands for all its units.
    let unit =
        (!unit.is_empty()).then(|| if is_of_units(unit) { unit.to_owned() } else { format!("{unit}/") });
    let names = names.split([',', ';']).flat_map(str::split_whitespace).map(str::to_owned);
    let patterns: Vec<String> = prefix.into_iter().chain(unit).chain(names).collect();
    if patterns.is_empty() || patterns.iter().any(|pattern| is_of_people(pattern)) {
        return Err(Invalid::new("group", "it needs the beginning of names, a unit, or names of computers"));
    }
    let (known, new) = (&mut policy["groups"][group], json!(patterns));
    // A repeated form finds its own group.
    if !known.is_null() && *known != new {
        return Err(Invalid::new("group", "another group has this name"));
    }
    *known = new;
    Ok(patterns)
}

fn items(list: &Value) -> impl Iterator<Item = &Value> {
    list.as_array().into_iter().flatten()
}

fn entry<'a>(policy: &'a Value, group: &str) -> Option<&'a Value> {
    items(&policy["groups"]).find(|own| own["group"] == group)
}

/// The value of `group` at a JSON pointer, or else that of all computers.
fn setting(policy: &Value, group: &str, path: &str) -> Value {
    let own = entry(policy, group).and_then(|own| own.pointer(path));
    own.or(policy.pointer(path)).cloned().unwrap_or_default()
}

fn settings_to_change<'a>(policy: &'a mut Value, group: &str) -> &'a mut Value {
    if group.is_empty() {
        return policy;
    }
    let mut groups: Vec<Value> = items(&policy["groups"]).cloned().collect();
    let place = groups.iter().position(|own| own["group"] == group).unwrap_or(groups.len());
    if place == groups.len() {
        groups.push(json!({ "group": group }));
    }
    policy["groups"] = groups.into();
    &mut policy["groups"][place]
}

fn protectors_in(list: &Value) -> Vec<Protector> {
    items(list).filter_map(|own| own.as_str()?.parse().ok()).collect()
}

impl PageRequest {
    /// An empty group stands for all computers.
    pub(super) fn group_label(&self, group: &str) -> Text {
        if group.is_empty() { self.t("modes.all") } else { self.t("modes.group").with("group", group) }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_mode_for_all_keeps_spared_groups_and_other_protectors() {
        let mut policy =
            json!({"os_protectors": ["tpm", "password"], "groups": [{"group": "servers", "enforce": false}]});
        EncryptionMode::Pin.write(&mut policy, "");
        assert_eq!(
            ["", "servers"].map(|group| EncryptionMode::of(&policy, group)),
            [Some(EncryptionMode::Pin), None]
        );
        assert_eq!(policy["os_protectors"], json!(["tpm-pin", "password"]));
    }
}
