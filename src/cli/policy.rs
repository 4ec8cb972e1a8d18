//! `strongroom policy`: the rules for reveals.

use std::collections::BTreeSet;
use std::fs::File;
use std::io::Read;
use std::path::PathBuf;

use clap::{Args, Subcommand};
use serde_json::{Value, json};
use strongroom_domain::corrections::erase::PURGE_DAYS_MIN;
use strongroom_domain::policy::document::{POLICY_MAX_BYTES, Policy, WithoutQuorum};
use strongroom_domain::state::StateError;
use strongroom_protocol::proto;
use strongroom_values::text::Utf8;

use super::args::ConsistencyArgs;
use super::output::{facts, freshness, minute, shown_path, who};
use super::{Exit, Failure, Global, Printer};

#[derive(Debug, Subcommand)]
pub(super) enum PolicyCommand {
    /// Replace the policy for revealing keys with the one in a file.
    ///
    /// Settings that are missing from the file are reset to their defaults, such as 50 reveals a day for each
    /// person. If two-person control is on, a second person must approve the change.
    Set(SetArgs),
    /// Show the current policy for revealing keys.
    Show(ConsistencyArgs),
}

/// The flags of `policy set` and `compliance policy set`.
#[derive(Debug, Args)]
pub(super) struct SetArgs {
    /// The policy as JSON, as `policy show --output json` prints it.
    #[arg(value_name = "FILE")]
    file: PathBuf,
    /// Replace the policy only if it still has this version, which `policy show` prints. The default is the
    /// current version.
    #[arg(long, value_name = "VERSION")]
    pub(super) replaces: Option<u64>,
    /// Only validate the file, without contacting a node.
    #[arg(long, visible_alias = "check", conflicts_with = "replaces")]
    pub(super) dry_run: bool,
}

impl PolicyCommand {
    pub(super) async fn run(self, global: &Global, printer: Printer) -> Result<(), Failure> {
        match self {
            Self::Set(set) => set.run(global, printer).await,
            Self::Show(ConsistencyArgs { consistency }) => {
                let shown = global.client()?.policy(consistency).await?;
                let policy = Policy::stored(&shown.policy).map_err(unknown_policy)?;
                printer.result(&shown, || text_of(&shown, &policy))
            }
        }
    }
}

impl SetArgs {
    async fn run(self, global: &Global, printer: Printer) -> Result<(), Failure> {
        let document = self.document(POLICY_MAX_BYTES)?;
        Policy::from_json(&document)?;
        if self.dry_run {
            return print_valid(printer);
        }
        let client = global.client()?;
        let mut old = client.policy(self.consistency()).await?;
        let replaces = self.replaces.unwrap_or(old.version);
        if old.version < replaces {
            old = client.policy(proto::Consistency::Quorum).await?;
        }
        let replaced = Policy::stored(&old.policy).ok();
        let policy = Policy::submitted(&document, replaced.as_ref())?;
        let version = client.set_policy(&policy.to_json(), replaces).await;
        let version = version.map_err(|error| not_set(error.into(), "policy"))?;
        if let Some(old) = replaced.filter(|_| old.version == replaces) {
            note_changes(&json!(old), &json!(policy), printer);
        }
        print_set("the policy", version, printer)
    }

    /// How to read the policy in force. With `--replaces`, it only serves the list of changes.
    pub(super) fn consistency(&self) -> proto::Consistency {
        if self.replaces.is_some() { proto::Consistency::Local } else { proto::Consistency::Quorum }
    }

    /// The policy in the file. More than `max` bytes are read: the output of `show` is longer than its policy, and a
    /// policy that is too long must be refused as such.
    pub(super) fn document(&self, max: usize) -> Result<String, Failure> {
        let mut text = String::new();
        let file = File::open(&self.file).map(Utf8::new);
        match file.and_then(|file| file.take(4 * max as u64).read_to_string(&mut text)) {
            Ok(_) => Ok(policy_in(&text).unwrap_or(text)),
            Err(error) => {
                let message = format!(
                    "cannot read the policy file {}: {error}. Check the path, and that it is a text file \
                     that you may read",
                    shown_path(&self.file)
                );
                Err(Failure::new(Exit::Invalid, message))
            }
        }
    }
}

/// The policy in `text`, if that is the whole output of `show --output json`.
fn policy_in(text: &str) -> Option<String> {
    let shown: Value = serde_json::from_str(text).ok()?;
    shown.get("version").and(shown.get("policy")).map(Value::to_string)
}

/// Lists the settings that have changed, because a file also resets those that it omits.
pub(super) fn note_changes(old: &Value, new: &Value, printer: Printer) {
    changes("", old, new).iter().for_each(|change| printer.note(change));
}

fn changes(path: &str, old: &Value, new: &Value) -> Vec<String> {
    if old.is_object() || new.is_object() {
        let names: BTreeSet<_> =
            [old, new].into_iter().filter_map(Value::as_object).flatten().map(|(name, _)| name).collect();
        let below = |name: &String| changes(&format!("{path}.{name}"), &old[name], &new[name]);
        return names.into_iter().flat_map(below).collect();
    }
    let path = path.trim_start_matches('.');
    if old == new { Vec::new() } else { vec![format!("changed {path}: from {old} to {new}")] }
}

/// Adds how to start again from the current policy, if somebody else has changed it. `command` is the one that has `show`.
pub(super) fn not_set(failure: Failure, command: &str) -> Failure {
    if failure.exit != Exit::Conflict || !failure.message.contains(" at version ") {
        return failure;
    }
    failure.with_hint(format!(
        "save the current policy with `strongroom {command} show --output json > FILE`, make your change in \
         that file, and set it again. If you use --replaces, give the new version"
    ))
}

pub(super) fn print_valid(printer: Printer) -> Result<(), Failure> {
    printer.result(&json!({ "valid": true }), || "the policy is valid".to_owned())
}

pub(super) fn print_set(what: &str, version: u64, printer: Printer) -> Result<(), Failure> {
    printer.result(&json!({ "version": version }), || format!("{what} is set: version {version}"))
}

/// The failure for a node's policy that this version cannot read.
pub(super) fn unknown_policy(error: StateError) -> Failure {
    Failure::failed(format!("this version of strongroom cannot read the cluster's policy: {error}"))
        .with_hint("upgrade this program to the version that the nodes run")
}

fn text_of(shown: &proto::ShowPolicyResponse, policy: &Policy) -> String {
    let set = match shown.set_at_ms {
        Some(at) => format!("{}\nby {}", minute(at), who(&shown.set_by)),
        None => "never: this is the default policy".to_owned(),
    };
    let mut lines = vec![("version", shown.version.to_string()), ("set", set)];
    lines.extend(settings(policy));
    let narrowed = &policy.desk_groups;
    if !narrowed.is_empty() {
        let each = narrowed.iter().map(|(name, patterns)| format!("{name}: only {patterns:?}"));
        lines.push(("help desk groups", self::lines(each)));
    }
    format!("{}\n\n{}", facts(&lines), freshness(shown.freshness.as_ref()))
}

/// The settings in words.
fn settings(policy: &Policy) -> Vec<(&'static str, String)> {
    let Policy {
        kinds,
        reasons,
        limits,
        groups,
        approval,
        without_quorum,
        domains,
        users,
        retention,
        invitations,
        desk_groups: _,
    } = policy;
    let kinds_of = |kinds: &[_]| match kinds {
        [] => "nothing".to_owned(),
        kinds if kinds.len() == strongroom_values::secrets::SecretKind::ALL.len() => "every kind".to_owned(),
        kinds => lines(kinds.iter()),
    };
    let limit = |hour: Option<u32>, day: Option<u32>| {
        let said =
            |limit: Option<u32>| limit.map_or_else(|| "no limit".to_owned(), |limit| limit.to_string());
        format!("{} an hour, {} a day", said(hour), said(day))
    };
    let own_words = match reasons.free_text {
        true => format!("free text, at least {} characters", reasons.min_chars),
        false => "no other reason".to_owned(),
    };
    let reason = match reasons.listed.is_empty() {
        true => own_words,
        false => format!("{}\n{own_words}", lines(reasons.listed.iter())),
    };
    let marked =
        approval.groups.iter().map(|group| format!("group {group}")).chain(approval.machines.clone());
    let marked: Vec<String> = marked.collect();
    // The switch is no part of the policy, and not every role that sees the policy may read it.
    let purge = match retention.purge_after_days() {
        days if days < PURGE_DAYS_MIN => {
            format!("{days} days after retirement;\n{PURGE_DAYS_MIN} days while two-person control is on")
        }
        days => format!("{days} days after retirement"),
    };
    let mut settings = vec![
        ("helpdesk", kinds_of(&kinds.helpdesk)),
        ("helpdesk-advanced", kinds_of(&kinds.helpdesk_advanced)),
        ("self-service", kinds_of(&kinds.self_service)),
        ("reasons", reason),
        ("limit per user", limit(limits.person_per_hour, limits.person_per_day)),
        ("limit in total", limit(limits.cluster_per_hour, limits.cluster_per_day)),
        ("needs approval", if marked.is_empty() { "nothing".to_owned() } else { lines(marked.iter()) }),
        ("approved by", lines(approval.approvers.iter())),
        ("approval expires", format!("after {} min", approval.expires_minutes)),
        ("access expires", format!("after {} days", users.lapse_days())),
        (
            "audit records",
            retention.audit_days().map_or("kept forever".to_owned(), |days| format!("kept for {days} days")),
        ),
        ("purge allowed", purge),
    ];
    if !users.never_as_written().is_empty() {
        settings.push(("ignored users", lines(users.never_as_written().iter())));
    }
    if invitations.need_second_person() {
        settings.push(("invitations", "require approval".to_owned()));
    }
    let members: Vec<String> =
        groups.iter().map(|(name, patterns)| format!("{name}: {}", patterns.join(", "))).collect();
    if !members.is_empty() {
        settings.push(("groups", lines(members.iter())));
    }
    if !domains.is_empty() {
        let names = domains.iter().map(|(name, domain)| format!("{name} is {domain}"));
        settings.push(("domains", lines(names)));
    }
    let without = match without_quorum {
        WithoutQuorum::Allow => "reveal under the last known policy, audit later",
        WithoutQuorum::Approve => "reveal after approval, audit later",
        WithoutQuorum::Deny => "reveal nothing",
    };
    settings.push(("without quorum", without.to_owned()));
    settings
}

/// Items on a line each.
fn lines<T: std::fmt::Display>(items: impl Iterator<Item = T>) -> String {
    items.map(|item| item.to_string()).collect::<Vec<_>>().join("\n")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_fault_in_a_file_is_said_in_plain_words() {
        let policy = Policy::from_json(r#"{"limits": {"person_per_hour": "many"}}"#).unwrap_err();
        let said = Failure::from(policy).message;
        assert_eq!(
            said,
            "policy.limits.person_per_hour: The JSON is not valid here: expected a whole number at line 1 column 37."
        );
    }

    #[test]
    fn a_setting_that_a_file_omits_is_named_as_changed() {
        let policy = |text| json!(Policy::from_json(text).unwrap());
        let old = policy(r#"{"limits": {"person_per_hour": 5}, "groups": {"board": ["CEO-*"]}}"#);
        assert_eq!(
            changes("", &old, &policy("{}")),
            [
                r#"changed groups.board: from ["CEO-*"] to null"#,
                "changed limits.person_per_hour: from 5 to null"
            ]
        );
        assert_eq!(changes("", &old, &old), [""; 0]);
    }

    #[test]
    fn the_whole_output_of_show_is_a_file_for_set() {
        let policy = Policy::from_json(r#"{"limits": {"person_per_hour": 5}}"#).unwrap();
        let shown = proto::ShowPolicyResponse { policy: policy.to_json(), ..Default::default() };
        let text = policy_in(&serde_json::to_string_pretty(&shown).unwrap()).unwrap();
        assert_eq!(Policy::from_json(&text).unwrap(), policy);
        assert_eq!(policy_in(&policy.to_json()), None);
    }

    #[test]
    fn a_short_wait_before_a_purge_names_the_floor_of_two_person_control() {
        let names_floor = |days: u32| {
            let policy = Policy::from_json(&format!(r#"{{"retention": {{"purge_after_days": {days}}}}}"#));
            settings(&policy.unwrap()).iter().any(|(_, value)| value.contains("two-person control"))
        };
        assert!(names_floor(PURGE_DAYS_MIN - 1) && !names_floor(PURGE_DAYS_MIN));
    }

    #[test]
    fn every_setting_is_shown_in_80_columns() {
        let policy = Policy::from_json(
            r#"{"kinds": {"helpdesk": []}, "limits": {"person_per_hour": 5},
                "reasons": {"listed": ["forgotten PIN", "new mainboard"], "free_text": false},
                "groups": {"board": ["CEO-*", "CFO-*"]}, "approval": {"groups": ["board"], "machines": ["SRV-*"]},
                "without_quorum": "deny", "users": {"never": ["tech-*@corp.example"]}}"#,
        )
        .unwrap();
        let shown = proto::ShowPolicyResponse {
            version: 3,
            policy: policy.to_json(),
            set_at_ms: Some(1_700_000_000_000),
            set_by: "spiffe://demo/officer/olga".into(),
            freshness: None,
        };
        let text = text_of(&shown, &policy);
        for said in [
            "version            3",
            "by olga (officer)",
            "helpdesk           nothing",
            "helpdesk-advanced  every kind",
            "                   new mainboard",
            "                   no other reason",
            "5 an hour, no limit a day",
            "group board",
            "SRV-*",
            "board: CEO-*, CFO-*",
            "reveal nothing",
            "ignored users      tech-*@corp.example",
        ] {
            assert!(text.contains(said), "{said}\n{text}");
        }
        assert!(text.lines().all(|line| line.chars().count() <= 80), "{text}");
        let json = serde_json::to_value(&shown).unwrap();
        assert_eq!(json["policy"]["limits"]["person_per_hour"], 5);
        assert_eq!(json["version"], 3);
    }
}
