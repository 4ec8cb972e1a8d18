//! The settings of both policies as the fields of a form. The policies check the values themselves.

use std::fmt::Display;

use serde_json::{Value, json};
use strongroom_domain::computers::reported::Code;
use strongroom_domain::policy::document::LAPSE_DAYS_DEFAULT;
use strongroom_domain::policy::patterns::is_of_people;
use strongroom_domain::policy::retention::PURGE_AFTER_DAYS_DEFAULT;
use strongroom_values::ids::Invalid;
use strongroom_values::secrets::SecretKind;
use strongroom_values::words::{Cipher, Protector};

use super::group_lines;
use crate::web::oversight::rules::PolicyKind;
use crate::web::pages::page_request::PageRequest;
use crate::web::pages::texts::Text;

/// Settings that belong together.
pub(super) struct SettingSection {
    /// The key of its heading.
    pub title: &'static str,
    pub settings: Vec<RuleSetting>,
}

/// A setting of a policy.
pub(super) struct RuleSetting {
    /// Its place in the policy, and the name of its field.
    pub path: &'static str,
    /// The key of its label.
    label: &'static str,
    if_empty: IfEmpty,
    pub control: SettingControl,
}

/// What it means if a setting has no value.
enum IfEmpty {
    Refused,
    /// The text with this key.
    Means(&'static str),
    Days(u32),
}

/// Values as JSON, each with the section and the name of its word.
type SettingChoices = Vec<(String, &'static str, String)>;

pub(super) enum SettingControl {
    One(SettingChoices),
    Several(SettingChoices),
    Number,
    /// A list of texts.
    Lines,
    /// Lines such as `board: CEO-*, CFO-*`.
    Groups,
    /// Lines such as `corp.example: CORP`.
    Names,
    /// One line of text.
    Line,
    /// Lines such as `kiosks: grace_days=14, required.fixed=false`.
    GroupSettings,
}

/// The settings of a policy, in the order of its form.
pub(super) fn settings_of(kind: PolicyKind) -> Vec<RuleSetting> {
    sections_of(kind).into_iter().flat_map(|section| section.settings).collect()
}

#[rustfmt::skip]
pub(super) fn sections_of(kind: PolicyKind) -> Vec<SettingSection> {
    use IfEmpty::*;
    use SettingControl::*;
    let switch = || One(choices("choice", [(true, "yes"), (false, "no")]));
    let option = || One(choices("choice", [(None, "no"), (Some(true), "yes")]));
    let kinds = || Several(choices("secret", SecretKind::ALL.map(|kind| (kind, kind))));
    let ciphers = || {
        let named = choices("cipher", Cipher::RANKED.map(|cipher| (cipher, cipher)));
        One([choices("choice", [(Value::Null, "any")]), named].concat())
    };
    let approvers = choices("choice", ["helpdesk-advanced", "officer"].map(|role| (role, role)));
    let alone = choices("choice", ["allow", "approve", "deny"].map(|rule| (rule, rule)));
    let protectors = choices("protector", Protector::ALL.map(|protector| (protector, protector)));
    let codes = choices("fault", Code::ALL.map(|code| (code, code.number())));
    match kind {
        PolicyKind::Reveals => vec![
            section("setting.who_sees", [
                ("kinds.self-service", "setting.kinds_self_service", Means("setting.nothing"), kinds()),
                ("kinds.helpdesk", "setting.kinds_helpdesk", Means("setting.nothing"), kinds()),
                ("kinds.helpdesk-advanced", "setting.kinds_helpdesk_advanced", Means("setting.nothing"), kinds()),
                ("users.lapse_days", "setting.users_lapse_days", Days(LAPSE_DAYS_DEFAULT), Number),
                ("users.never", "setting.users_never", Means("setting.none"), Lines),
                ("without_quorum", "setting.without_quorum", Refused, One(alone)),
            ]),
            section("setting.second_person", [
                ("approval.machines", "setting.approval_machines", Means("setting.none"), Lines),
                ("approval.groups", "setting.approval_groups", Means("setting.none"), Lines),
                ("approval.approvers", "setting.approval_approvers", Refused, Several(approvers)),
                ("approval.expires_minutes", "setting.approval_expires_minutes", Refused, Number),
                ("invitations.second_person", "setting.invitations_second_person", Refused, option()),
            ]),
            section("setting.reasons", [
                ("reasons.listed", "setting.reasons_listed", Means("setting.none"), Lines),
                ("reasons.free_text", "setting.reasons_free_text", Refused, switch()),
                ("reasons.min_chars", "setting.reasons_min_chars", Refused, Number),
            ]),
            section("setting.limits", [
                ("limits.person_per_hour", "setting.limits_person_per_hour", Means("setting.no_limit"), Number),
                ("limits.person_per_day", "setting.limits_person_per_day", Means("setting.no_limit"), Number),
                ("limits.cluster_per_hour", "setting.limits_cluster_per_hour", Means("setting.no_limit"), Number),
                ("limits.cluster_per_day", "setting.limits_cluster_per_day", Means("setting.no_limit"), Number),
            ]),
            section("setting.names", [
                ("groups", "setting.groups", Means("setting.none"), Groups),
                ("desk_groups", "setting.desk_groups", Means("setting.none"), Groups),
                ("domains", "setting.domains", Means("setting.none"), Names),
            ]),
            section("setting.retention", [
                ("retention.audit_days", "setting.retention_audit_days", Means("setting.no_limit"), Number),
                ("retention.purge_after_days", "setting.retention_purge_after_days", Days(PURGE_AFTER_DAYS_DEFAULT), Number),
            ]),
        ],
        PolicyKind::Compliance => vec![
            section("setting.encryption", [
                ("required.os", "setting.required_os", Refused, switch()),
                ("required.fixed", "setting.required_fixed", Refused, switch()),
                ("required.removable", "setting.required_removable", Refused, switch()),
                ("encrypt_virtual_machines", "setting.encrypt_virtual_machines", Refused, option()),
                ("recovery_key", "setting.recovery_key", Refused, switch()),
            ]),
            section("setting.strength", [
                ("minimum_cipher.os", "setting.minimum_cipher_os", Refused, ciphers()),
                ("minimum_cipher.fixed", "setting.minimum_cipher_fixed", Refused, ciphers()),
                ("minimum_cipher.removable", "setting.minimum_cipher_removable", Refused, ciphers()),
                ("os_protectors", "setting.os_protectors", Means("setting.anything"), Several(protectors)),
            ]),
            section("setting.deadlines", [
                ("grace_days", "setting.grace_days", Refused, Number),
                ("stale_days", "setting.stale_days", Refused, Number),
                ("rotation_days", "setting.rotation_days", Refused, Number),
            ]),
            section("setting.agents", [
                ("organisation", "setting.organisation", Means("setting.cluster_name"), Line),
                ("device_reasons", "setting.device_reasons", Means("setting.none"), Several(codes)),
                ("groups", "setting.of_groups", Means("setting.none"), GroupSettings),
            ]),
        ],
    }
}

fn section<const N: usize>(
    title: &'static str,
    rows: [(&'static str, &'static str, IfEmpty, SettingControl); N],
) -> SettingSection {
    let settings =
        rows.map(|(path, label, if_empty, control)| RuleSetting { path, label, if_empty, control });
    SettingSection { title, settings: settings.into() }
}

fn choices<V: serde::Serialize, W: Display>(
    words: &'static str,
    all: impl IntoIterator<Item = (V, W)>,
) -> SettingChoices {
    all.into_iter().map(|(value, name)| (json!(value).to_string(), words, name.to_string())).collect()
}

impl RuleSetting {
    /// Its value in `policy` as the form has it: the choices, the number, or the lines.
    pub fn entries(&self, policy: &Value) -> Vec<String> {
        let value = self.path.split('.').fold(policy, |value, name| &value[name]);
        let plain = |value: &Value| value.as_str().map_or_else(|| value.to_string(), str::to_owned);
        let items = |value: &Value| {
            value.as_array().map_or_else(|| vec![plain(value)], |all| all.iter().map(plain).collect())
        };
        match (&self.control, value) {
            (SettingControl::One(_), value) => vec![value.to_string()],
            (SettingControl::Several(all), Value::Array(chosen)) => {
                let chosen: Vec<_> = chosen.iter().map(Value::to_string).collect();
                all.iter().map(|(value, ..)| value.clone()).filter(|value| chosen.contains(value)).collect()
            }
            (SettingControl::GroupSettings, Value::Array(groups)) => {
                groups.iter().filter_map(group_lines::write).collect()
            }
            (_, Value::Null) => Vec::new(),
            (_, Value::Object(named)) => {
                named.iter().map(|(name, value)| format!("{name}: {}", items(value).join(", "))).collect()
            }
            (_, value) => items(value),
        }
    }

    pub fn label(&self, v: &PageRequest) -> Text {
        v.t(self.label)
    }

    /// Its value in `policy`, in words.
    pub fn in_words(&self, v: &PageRequest, policy: &Value) -> Text {
        let items = self.items(v, policy);
        self.if_empty(v).filter(|_| items.is_empty()).unwrap_or_else(|| Text::quote(items.join("; ")))
    }

    /// The items of its value in `policy`, as plain text.
    pub fn items(&self, v: &PageRequest, policy: &Value) -> Vec<String> {
        let entries = self.entries(policy);
        let (SettingControl::One(all) | SettingControl::Several(all)) = &self.control else { return entries };
        let chosen = all.iter().filter(|(value, ..)| entries.contains(value));
        chosen.map(|(_, section, name)| v.reader().word(section, name)).collect()
    }

    fn if_empty(&self, v: &PageRequest) -> Option<Text> {
        match self.if_empty {
            IfEmpty::Refused => None,
            IfEmpty::Means(key) => Some(v.t(key)),
            IfEmpty::Days(days) => Some(Text::quote(days)),
        }
    }

    /// Sets it in `policy`. A value that is unchanged stays exactly as it is stored.
    pub fn write(&self, entries: &[String], policy: &mut Value) -> Result<(), Invalid> {
        if entries == self.entries(policy) {
            return Ok(());
        }
        let refused = |expected: &str| Invalid::new(format!("policy.{}", self.path), expected);
        let choice =
            |text: &String| serde_json::from_str::<Value>(text).map_err(|_| refused("one of the choices"));
        let value = match self.control {
            SettingControl::One(_) => choice(&entries.concat())?,
            SettingControl::Several(_) => entries.iter().map(choice).collect::<Result<_, _>>()?,
            SettingControl::Number if entries.is_empty() && !matches!(self.if_empty, IfEmpty::Refused) => {
                Value::Null
            }
            SettingControl::Number => {
                entries.concat().parse::<u32>().map_err(|_| refused("a whole number"))?.into()
            }
            SettingControl::Lines => json!(entries),
            SettingControl::Line => entries.join(" ").into(),
            SettingControl::GroupSettings => {
                group_lines::merge(&policy[self.path], entries).ok_or_else(|| {
                    refused(
                        "Write each line as a group, a colon and its settings, such as pilot: grace_days=14. Give \
                         each setting once. The mode is chosen at the top of the Policy page.",
                    )
                })?
            }
            SettingControl::Groups | SettingControl::Names => {
                let mut named = serde_json::Map::new();
                for line in entries {
                    let (name, rest) = line
                        .split_once(':')
                        .ok_or_else(|| refused("A line has no colon. Write each line as NAME: VALUE."))?;
                    // Only the names of people and of organisational units have spaces.
                    let patterns = rest
                        .split(',')
                        .flat_map(|part| {
                            part.trim().split(move |letter| {
                                letter == ' ' && !is_of_people(part) && !part.contains('/')
                            })
                        })
                        .filter(|pattern| !pattern.is_empty());
                    let value = if matches!(self.control, SettingControl::Groups) {
                        patterns.collect()
                    } else {
                        rest.trim().into()
                    };
                    if named.insert(name.trim().to_owned(), value).is_some() {
                        return Err(refused("A name appears on more than one line. Join those lines."));
                    }
                }
                named.into()
            }
        };
        *self.path.split('.').fold(policy, |value, name| &mut value[name]) = value;
        Ok(())
    }

    /// Whether an error about `field` of the policy is about this setting.
    pub fn is_named_by(&self, field: &str) -> bool {
        let rest = field.strip_prefix("policy.").and_then(|field| field.strip_prefix(self.path));
        rest.is_some_and(|rest| rest.is_empty() || rest.starts_with(['.', '[']))
    }

    /// How to fill in its field.
    pub fn hint(&self, v: &PageRequest) -> Option<Text> {
        Some(match self.control {
            SettingControl::Groups => v
                .t("setting.hint_groups")
                .code("example", "board: CEO-*, name@corp.example")
                .code("unit", "corp.example/Sites/Berlin"),
            SettingControl::Names => v.t("setting.hint_names").code("example", "corp.example: CORP"),
            SettingControl::GroupSettings => v
                .t("setting.hint_settings")
                .code("example", "pilot: grace_days=14, required.fixed=false, minimum_cipher.os=xts-aes-256"),
            SettingControl::Lines if self.path == "users.never" => {
                v.t("setting.hint_names").code("example", r"CORP\tech-*")
            }
            SettingControl::Lines => v.t("setting.hint_lines"),
            _ if self.path == "required.os" => v.t("modes.hint_required"),
            _ => v.t("setting.hint_empty").nested("value", &self.if_empty(v)?),
        })
    }
}

#[cfg(test)]
mod tests {
    use strongroom_domain::compliance::CompliancePolicy;
    use strongroom_domain::policy::document::Policy;

    use super::*;

    #[test]
    fn an_organisational_unit_may_have_spaces() {
        let groups = settings_of(PolicyKind::Reveals).into_iter().find(|setting| setting.path == "groups");
        let mut policy = json!({});
        groups.unwrap().write(&["us: A B, corp.example/New York".to_owned()], &mut policy).unwrap();
        assert_eq!(policy["groups"]["us"], json!(["A", "B", "corp.example/New York"]));
    }

    #[test]
    fn the_forms_have_every_setting_and_lose_no_value() {
        let reveals = Policy::from_json(
            r#"{"groups": {"board": ["CEO-*", "CFO-?"], "none": []}, "desk_groups": {"board": []}, "domains": {"corp.example": "CORP"},
                "users": {"lapse_days": 7, "never": ["CORP\\tech 1", "S-1-5-21-*-500"]},
                "approval": {"machines": ["A"], "groups": ["board"]}, "reasons": {"listed": ["PIN: lost, again"]},
                "retention": {"audit_days": 400, "purge_after_days": 0}, "invitations": {"second_person": true},
                "limits": {"person_per_hour": 1, "person_per_day": 2, "cluster_per_hour": 3, "cluster_per_day": 4}}"#,
        );
        let compliance = CompliancePolicy::from_json(
            r#"{"os_protectors": ["tpm"], "enforce": true, "may_change": "nothing", "organisation": "Example, Inc.",
                "encrypt_virtual_machines": true, "groups": [
                {"group": "pilot", "enforce": false, "required": {"fixed": false}, "grace_days": 3,
                 "minimum_cipher": {"os": "xts-aes-256", "fixed": null}, "os_protectors": ["tpm", "tpm-pin"]},
                {"group": "7", "may_change": "passwords", "os_protectors": []}, {"group": "plain"}]}"#,
        );
        for (kind, policy) in
            PolicyKind::ALL.into_iter().zip([json!(reveals.unwrap()), json!(compliance.unwrap())])
        {
            // The modes and the order of the groups are no part of these forms.
            let groups = json!([{"group": "pilot", "enforce": false},
                {"group": "7", "may_change": "passwords", "os_protectors": []}, {"group": "plain"}]);
            let mut typed = match kind {
                PolicyKind::Reveals => json!({}),
                PolicyKind::Compliance => json!({"enforce": true, "may_change": "nothing", "groups": groups}),
            };
            for setting in settings_of(kind) {
                setting.write(&setting.entries(&policy), &mut typed).unwrap();
            }
            assert_eq!(typed, policy);
        }
    }
}
