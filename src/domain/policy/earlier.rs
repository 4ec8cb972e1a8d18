//! Reads a policy as releases before 0.3.0 did. The text of a refusal is hashed into the audit chain, so it must not
//! mention `users.never`.

use serde::Deserialize;
use strongroom_values::ids::Invalid;
use strongroom_values::json;

use super::latest::Policy;

#[derive(Deserialize)]
struct Part {
    #[serde(default, rename = "users")]
    _users: UserRules,
}

#[derive(Default, Deserialize)]
#[serde(default, deny_unknown_fields)]
struct UserRules {
    #[serde(rename = "lapse_days")]
    _lapse_days: Option<u32>,
}

/// As [`Policy::from_json`], but `users` has only `lapse_days`.
pub(crate) fn read(text: &str) -> Result<Policy, Invalid> {
    let is_of_users = |error: &Invalid| error.field.starts_with("policy.users");
    let policy = Policy::from_json(text);
    if policy.as_ref().is_err_and(|error| !is_of_users(error)) {
        return policy;
    }
    json::read::<Part>("policy", "policy", text).err().filter(is_of_users).map_or(policy, Err)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_unknown_setting_of_users_is_refused_in_the_released_words() {
        for (name, value) in [("other", "1"), ("never", "[]"), ("never", r#"["tech"]"#)] {
            let error = read(&format!(r#"{{"users": {{"{name}": {value}}}}}"#)).unwrap_err();
            assert_eq!(error.field, format!("policy.users.{name}"));
            assert!(error.expected.contains("unknown field, expected `lapse_days` at line 1"), "{error}");
        }
        for text in ["{}", r#"{"users": {"lapse_days": 7}}"#, r#"{"users": {"lapse_days": 9999}}"#, "{"] {
            assert_eq!(read(text), Policy::from_json(text));
        }
    }
}
