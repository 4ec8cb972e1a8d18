//! What a node tells the others about its settings, and the advice if they differ.
//!
//! A difference is advice and no warning: it is normal while nodes restart one by one, and must not change the health.

use std::collections::BTreeMap;

use aws_lc_rs::digest::{SHA256, digest};
use data_encoding::HEXLOWER;
use serde_json::Value;
use strongroom_config::{Config, DirectorySettings};
use strongroom_protocol::proto::peer::{DescribeResponse, SettingsSummary};
use strongroom_values::ids::{NodeId, Role};

/// The settings that make nodes give different answers, each after the section that a node needs to take part in the
/// comparison. `*` stands for each receiver. Addresses, paths and limits may differ.
const SHARED: [(&str, &[&str]); 4] = [
    ("raft", &["raft.heartbeat_ms", "raft.election_min_ms", "raft.election_max_ms"]),
    (
        "web",
        &[
            "directory.roles",
            "web.checkin.bitlocker_volume",
            "web.checkin.fleet_keys",
            "web.checkin.root_volume",
            "web.help_contact",
            "web.idle_timeout_ms",
            "web.oidc.issuer",
            "web.session_timeout_ms",
        ],
    ),
    (
        "web.oidc",
        &[
            "web.oidc.api_audience",
            "web.oidc.api_scope",
            "web.oidc.default_domain",
            "web.oidc.domains",
            "web.oidc.machine_claim",
            "web.oidc.name_claim",
            "web.oidc.other_name_claims",
            "web.oidc.roles",
            "web.oidc.roles_claim",
            "web.oidc.staff_domains",
            "web.oidc.subject_claim",
        ],
    ),
    ("notify.*", &["notify.*.events", "notify.*.groups", "notify.*.to", "notify.*.user_domains"]),
];

/// The summary of a node with these settings.
pub(crate) fn summary(config: &Config, directory: Option<&DirectorySettings>) -> SettingsSummary {
    let web = config.web.as_ref();
    let provider_roles = web.and_then(|web| web.oidc.as_ref()).map(|oidc| &oidc.roles);
    let roles = || provider_roles.into_iter().chain(directory.map(|directory| &directory.roles));
    SettingsSummary {
        digests: digests(config, directory).unwrap_or_default().into_iter().collect(),
        lacks_browser_certificate: web.is_some_and(|web| web.cert.is_none()),
        lacks_sign_in: web.is_some() && roles().all(BTreeMap::is_empty),
        has_officer_group: roles().any(|roles| roles.contains_key(&Role::Officer)),
    }
}

/// The summary of each node that has answered.
pub(super) fn summaries(answers: &[Option<DescribeResponse>]) -> Vec<(NodeId, &SettingsSummary)> {
    let answers = answers.iter().flatten();
    answers.filter_map(|answer| Some((answer.status.as_ref()?.id, answer.settings.as_ref()?))).collect()
}

/// Whether people sign in through the directory at any of the nodes.
pub(super) fn any_has_directory(summaries: &[(NodeId, &SettingsSummary)]) -> bool {
    let unset = digest_of(&Value::Null);
    let mut roles = summaries.iter().filter_map(|(_, summary)| summary.digests.get("directory.roles"));
    roles.any(|roles| *roles != unset)
}

/// One sentence for each way in which settings split the nodes. It names no value. `join` knows it by its first words.
pub(super) fn advice(summaries: &[(NodeId, &SettingsSummary)]) -> Vec<String> {
    let unset = digest_of(&Value::Null);
    let mut holders: BTreeMap<&str, BTreeMap<&str, Vec<NodeId>>> = BTreeMap::new();
    for (node, summary) in summaries {
        for (name, digest) in &summary.digests {
            holders.entry(name).or_default().entry(digest).or_default().push(*node);
        }
    }
    let mut splits: BTreeMap<_, Vec<&str>> = BTreeMap::new();
    for (name, by_value) in holders.into_iter().filter(|(_, by_value)| by_value.len() > 1) {
        let lacking = by_value.get(unset.as_str()).cloned();
        let mut sides: Vec<_> = by_value.into_values().collect();
        sides.sort();
        splits.entry((sides, lacking)).or_default().push(name);
    }
    let sentences = splits.iter().map(|((sides, lacking), names)| {
        format!(
            "the nodes differ in {} ({}). {}Set the same values in each node.toml, and restart the nodes \
             one at a time",
            names.join(", "),
            sides.iter().map(|side| nodes_text(side)).collect::<Vec<_>>().join(" versus "),
            lacking.as_ref().map(|nodes| format!("Not set on {}. ", nodes_text(nodes))).unwrap_or_default(),
        )
    });
    sentences.collect()
}

/// Such as `node 1` or `nodes 1, 3`.
pub(super) fn nodes_text(nodes: &[NodeId]) -> String {
    let ids: Vec<_> = nodes.iter().map(NodeId::to_string).collect();
    format!("{} {}", if ids.len() == 1 { "node" } else { "nodes" }, ids.join(", "))
}

/// `None` if a path in the settings is not UTF-8.
fn digests(config: &Config, directory: Option<&DirectorySettings>) -> Option<BTreeMap<String, String>> {
    let mut all = serde_json::to_value(config).ok()?;
    all["directory"] = serde_json::to_value(directory).ok()?;
    let mut digests = BTreeMap::new();
    for (section, names) in SHARED {
        let receivers: Vec<&str> = match section.ends_with('*') {
            true => config.notify.keys().map(String::as_str).collect(),
            false => vec![""],
        };
        for receiver in receivers {
            let value = |name: &str| {
                name.split('.').fold(&all, |table, key| &table[if key == "*" { receiver } else { key }])
            };
            for name in names.iter().filter(|_| !value(section).is_null()) {
                digests.insert(name.replace('*', receiver), digest_of(value(name)));
            }
        }
    }
    if let Some(web) = &config.web {
        // Its path may differ, so only its presence counts.
        let presence = if web.cert.is_some() { Value::Bool(true) } else { Value::Null };
        digests.insert("web.cert".to_owned(), digest_of(&presence));
    }
    Some(digests)
}

fn digest_of(value: &Value) -> String {
    HEXLOWER.encode(digest(&SHA256, normal_form(value).as_bytes()).as_ref())
}

/// The order of a list does not matter, and an empty one is the same as none.
fn normal_form(value: &Value) -> String {
    let mut parts: Vec<String> = match value {
        Value::Null => Vec::new(),
        Value::Array(items) => items.iter().map(normal_form).collect(),
        Value::Object(table) => {
            table.iter().map(|(key, item)| format!("{key}={}", normal_form(item))).collect()
        }
        single => return single.to_string(),
    };
    parts.sort();
    parts.dedup();
    format!("[{}]", parts.join(","))
}

#[cfg(test)]
mod tests {
    use super::*;

    const PROVIDER: &str =
        "[web.oidc]\nissuer = 'https://login.corp.example'\nclient_id = 'portal'\ndomains = 'corp.example'";

    fn node(more: &str) -> SettingsSummary {
        let text = format!("{}\n{more}", include_str!("../../../cluster/local/node1.toml"));
        summary(&Config::parse(&text, "".as_ref()).unwrap(), None)
    }

    fn advice_on(nodes: &[SettingsSummary]) -> Vec<String> {
        advice(&(1..).zip(nodes).collect::<Vec<_>>())
    }

    #[test]
    fn the_advice_names_the_settings_and_the_nodes_but_no_value() {
        let desk = |group: &str| node(&format!("{PROVIDER}\nroles.helpdesk = '{group}'"));
        let advice = advice_on(&[desk("Desk"), desk("Other"), desk("Desk")]);
        assert_eq!(advice.len(), 1);
        assert!(advice[0].starts_with("the nodes differ in web.oidc.roles (nodes 1, 3 versus node 2). "));
        assert!(advice_on(&[desk("Desk"), node("[web]")])[0].contains("in web.oidc.issuer ("));
    }

    #[test]
    fn the_advice_names_the_node_that_lacks_a_setting() {
        let portal = |file: &str| node(&format!("[web]\ncert = '{file}'\nkey = '{file}'"));
        let advice = advice_on(&[portal("one.pem"), portal("other.pem"), node("[web]")]);
        let expected = "the nodes differ in web.cert (nodes 1, 2 versus node 3). Not set on node 3. ";
        assert!(advice.len() == 1 && advice[0].starts_with(expected), "{advice:?}");
    }

    #[test]
    fn one_node_with_a_directory_counts_for_all() {
        let (plain, mut other) = (node("[web]"), node("[web]"));
        assert!(!any_has_directory(&[(1, &plain), (2, &node(""))]));
        other.digests.insert("directory.roles".to_owned(), digest_of(&"Desk".into()));
        assert!(any_has_directory(&[(1, &plain), (2, &other)]));
    }

    #[test]
    fn an_order_a_path_a_missing_portal_and_an_older_release_are_no_difference() {
        let nodes = [
            node(&format!("{PROVIDER}\nroles.helpdesk = ['A', 'B']\nca = 'one.crt'")),
            node(&format!("{PROVIDER}\nroles.helpdesk = ['B', 'A']\nca = 'other.crt'")),
            node(""),
            SettingsSummary::default(),
        ];
        assert_eq!(advice_on(&nodes), [""; 0]);
    }

    #[test]
    fn every_shared_setting_exists() {
        let text = format!(
            "{}\n{PROVIDER}\nroles.helpdesk = 'Desk'\n[notify.log]\nurl = 'syslog://log.corp.example'",
            include_str!("../../../cluster/local/node1.toml")
        );
        let config = serde_json::to_value(Config::parse(&text, "".as_ref()).unwrap()).unwrap();
        for name in SHARED.iter().flat_map(|(_, names)| *names).filter(|name| **name != "directory.roles") {
            let pointer = format!("/{}", name.replace('.', "/").replace('*', "log"));
            assert!(config.pointer(&pointer).is_some(), "{name}");
        }
    }
}
