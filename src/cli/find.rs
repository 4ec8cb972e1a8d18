//! `strongroom find`: looks keys up; never shows a secret.

use std::collections::BTreeMap;

use clap::{ArgGroup, Args};
use strongroom_domain::keys::prefix::{KEY_ID_PREFIX_MIN_DIGITS, KeyIdPrefix};
use strongroom_domain::search::summary::NoKey;
use strongroom_domain::search::term::{Shape, Term};
use strongroom_protocol::proto;
use strongroom_values::ids::{Invalid, KeyId, MachineId, VolumeId};
use strongroom_values::secrets::SecretKind;

use super::args::ReadArgs;
use super::output::{WIDTH, facts, freshness, minute, table, term};
use super::user::UserArgument;
use super::{Failure, Global, Printer};

/// Most keys of one response.
const LIMIT_MAX: i64 = 1_000;

/// Added if no key id begins with the given digits: the caller may have another part of the id.
const NO_SUCH_ID: &str = "no key ID starts with this: check the first 8 characters on the recovery screen";

/// Added if a short text finds nothing, because a computer may have it further on in its name.
const TOO_SHORT: &str = "no name starts with this: to search inside names, give at least 3 letters or digits";

/// Added to the answer of a node without a leader.
pub(super) const INCOMPLETE: &str = "the cluster has no quorum, so this result may be incomplete:\n\
    a node that is offline may have more keys";

#[derive(Debug, Args)]
#[command(group = ArgGroup::new("filter").required(true).multiple(true).args(["key_id", "machine", "user", "text"]))]
pub(super) struct FindCommand {
    /// Find keys by the start of their key ID. Give at least 8 digits.
    #[arg(long, value_name = "PREFIX")]
    key_id: Option<KeyIdPrefix>,
    /// Find the keys of this computer.
    #[arg(long, value_name = "ID", value_parser = MachineId::called)]
    machine: Option<MachineId>,
    /// Find the keys of this user: 'DOMAIN\NAME', NAME@DOMAIN, or '.\NAME' for a local user. You can leave
    /// out the domain if only one user has the name.
    #[arg(long, value_name = "USER")]
    user: Option<UserArgument>,
    /// The text to search for: a key ID, or part of a computer name, serial number or user name.
    #[arg(value_name = "TEXT", value_parser = word, conflicts_with_all = ["key_id", "machine", "user"])]
    text: Vec<String>,
    #[command(flatten)]
    read: ReadArgs,
    /// The maximum number of keys to show. In a search for TEXT, the maximum number of computers.
    #[arg(long, value_name = "N", default_value_t = 100, value_parser = clap::value_parser!(u32).range(1..=LIMIT_MAX))]
    limit: u32,
}

impl FindCommand {
    pub(super) async fn run(self, global: &Global, printer: Printer) -> Result<(), Failure> {
        if !self.text.is_empty() {
            let request = proto::SearchRequest {
                // Only together may the words be a recovery key.
                text: word(&self.text.join(" "))?,
                consistency: self.read.consistency(),
                min_index: self.read.min_index,
                limit: self.limit,
            };
            let found = global.client()?.search(&request).await?;
            let shape = request.text.parse::<Term>()?.shape();
            return printer.result(&found, || text_of_search(&found, shape));
        }
        let by_id = self.key_id.is_some();
        let client = global.client()?;
        let user = UserArgument::resolve(self.user, &client, printer).await?;
        let request = proto::FindRequest {
            key_id_prefix: self.key_id.map(|prefix| prefix.digits().to_owned()).unwrap_or_default(),
            machine: self.machine.map(String::from).unwrap_or_default(),
            user: user.map(String::from).unwrap_or_default(),
            consistency: self.read.consistency(),
            min_index: self.read.min_index,
            limit: self.limit,
        };
        let found = client.find(&request).await?;
        printer.result(&found, || {
            let text = text_of(&found);
            if by_id && found.keys.is_empty() && !found.incomplete {
                format!("{text}\n\n{NO_SUCH_ID}")
            } else {
                text
            }
        })
    }
}

/// Refuses a recovery key before it is sent anywhere.
fn word(text: &str) -> Result<String, Invalid> {
    text.parse::<Term>().map(|_| text.to_owned())
}

fn text_of_search(found: &proto::SearchResponse, shape: Shape) -> String {
    let notes = [
        (found.machines.is_empty() && shape == Shape::ShortName, TOO_SHORT),
        (found.incomplete, INCOMPLETE),
        (found.indexing, "this node is still indexing: only key IDs and full names are found reliably"),
        (found.truncated, "there may be more results: narrow the search or raise --limit"),
    ];
    let mut parts = Vec::new();
    if !found.suggestions.is_empty() {
        parts.push("no matches; did you mean one of these key IDs?".to_owned());
    } else if found.machines.is_empty() {
        parts.push("no matches".to_owned());
    }
    for machine in found.machines.iter().chain(&found.suggestions) {
        parts.push(machine_facts(machine));
        if !machine.keys.is_empty() {
            parts.push(key_table(machine.keys.iter().map(cells).collect()));
        }
    }
    parts.extend(notes.into_iter().filter(|(holds, _)| *holds).map(|(_, note)| note.to_owned()));
    parts.push(freshness(found.freshness.as_ref()));
    parts.join("\n\n")
}

fn machine_facts(found: &proto::FoundMachine) -> String {
    let states = [found.lost.then_some("lost or stolen"), found.retired.then_some("retired")];
    let no_key = match NoKey::ALL.into_iter().find(|reason| reason.as_str() == found.no_key) {
        Some(NoKey::NoReport) => "it has never reported",
        Some(NoKey::NotEncrypted) => "it is not encrypted",
        Some(NoKey::NotStored) => "it is encrypted, but no key is escrowed",
        Some(NoKey::Unknown) => "its report does not say whether it is encrypted",
        Some(NoKey::NotForUser) => "this user is not allowed to get any of its keys",
        None => found.no_key.as_str(),
    };
    let is_shown = [&found.machine, &found.name, &found.serial].contains(&&found.found_as);
    let mut pairs = vec![
        ("machine", found.machine.clone()),
        ("name", found.name.clone()),
        ("serial", found.serial.clone()),
        ("model", format!("{} {}", found.make, found.model).trim().to_owned()),
        ("system", found.os.clone()),
        ("state", states.into_iter().flatten().collect::<Vec<_>>().join(", ")),
        ("matched by", if is_shown { String::new() } else { found.found_as.clone() }),
        ("no key", no_key.to_owned()),
        ("current key missing", found.volumes_without_key.join(", ")),
    ];
    pairs.retain(|(_, value)| !value.is_empty());
    facts(&pairs)
}

/// The keys for people; never a secret.
pub(super) fn text_of(found: &proto::FindResponse) -> String {
    let mut text = if found.keys.is_empty() {
        "no keys".to_owned()
    } else {
        key_table(found.keys.iter().map(cells).collect())
    };
    for machine in &found.lost_machines {
        text.push_str(&format!("\n\nwarning: {machine} is reported lost or stolen"));
    }
    for (machine, since) in owing(&found.keys) {
        text.push_str(&format!("\n\nkey rotation has been due on {machine} since {}", minute(since)));
    }
    if found.incomplete {
        text.push_str(&format!("\n\n{INCOMPLETE}"));
    }
    if found.truncated {
        text.push_str("\n\nthere are more keys: narrow the search or raise --limit");
    }
    format!("{text}\n\n{}", freshness(found.freshness.as_ref()))
}

/// The machines that owe a rotation, with the time since when.
fn owing(keys: &[proto::Key]) -> BTreeMap<&str, u64> {
    let owing = keys.iter().filter_map(|key| Some((key.machine.as_str(), key.rotation_owed_since_ms?)));
    owing.collect()
}

fn cells(key: &proto::Key) -> Vec<String> {
    let remark = succession(key).map(|remark| format!("\n  {remark}")).unwrap_or_default();
    // The time of an import says nothing about the age of the key.
    let since = key.made_at_ms.unwrap_or(key.escrowed_at_ms);
    vec![
        format!("{}\n  {}{remark}", key.key_id, key.kind),
        format!("{}\n  {}", key.machine, drive(&key.volume)),
        format!("{}\n  {}", term(&key.state), minute(since)),
    ]
}

/// One spelling for a volume that sources write in several: `C:` for `c` and `C:\`, and a GUID without its decoration.
fn drive(volume: &str) -> String {
    let folded = volume.parse::<VolumeId>().map(|volume| volume.folded()).unwrap_or_default();
    if folded.ends_with(':') || folded.parse::<uuid::Uuid>().is_ok() { folded } else { volume.to_owned() }
}

/// A table of keys with a few lines for each, so that the whole key id fits in 80 columns. If names are too
/// long even for that, all values of a key stand below each other, with their names.
pub(super) fn key_table(keys: Vec<Vec<String>>) -> String {
    let text = table(&["KEY ID, KIND", "MACHINE, VOLUME", "STATE, ESCROWED"], &[], keys.clone());
    if text.lines().all(|line| line.chars().count() <= WIDTH) {
        return text;
    }
    let names: [&[&str]; 3] = [&["key", "kind", "remark"], &["machine", "volume"], &["state", "escrowed"]];
    let stacked = keys.iter().map(|cells| {
        let pairs = names
            .iter()
            .zip(cells)
            .flat_map(|(names, cell)| names.iter().copied().zip(cell.split("\n  ").map(str::to_owned)));
        facts(&pairs.collect::<Vec<_>>())
    });
    stacked.collect::<Vec<_>>().join("\n\n")
}

/// The remark about a key: its successor, or why a locked screen may not show it.
fn succession(key: &proto::Key) -> Option<String> {
    if key.state == "disputed" {
        return Some("conflicting: try it if the other key fails".to_owned());
    }
    if key.retired_at_ms.is_none() {
        let is_made_up = || key.key_id.parse().is_ok_and(KeyId::is_derived);
        return match key.on_disk {
            Some(false) => Some("the device reports it is not on disk".to_owned()),
            _ if key.kind == SecretKind::BitlockerPassword.as_str() && is_made_up() => {
                Some("generated ID: not shown on screen".to_owned())
            }
            _ => None,
        };
    }
    Some(match key.replaced_by.get(..KEY_ID_PREFIX_MIN_DIGITS) {
        Some(digits) => format!("old: replaced by {digits}…"),
        None => "old: newer ones were escrowed".to_owned(),
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    fn found() -> proto::FindResponse {
        let key = proto::Key {
            key_id: "b0b1c2d3-0000-4000-8000-000000000001".into(),
            machine: "PC-000000000001".into(),
            volume: "/dev/nvme0n1p2".into(),
            kind: "bitlocker-password".into(),
            state: "disclosed".into(),
            escrowed_at_ms: 1_700_000_000_000,
            escrowed_by: "spiffe://demo/importer/i".into(),
            fingerprint: "ab".repeat(32),
            users: vec![r"CORP\user1".into()],
            index: 7,
            rotation_owed_since_ms: Some(1_700_000_000_000),
            owes_since_ms: Some(1_700_000_000_000),
            ..Default::default()
        };
        let old = proto::Key {
            key_id: "b0b1c2d3-0000-4000-8000-000000000002".into(),
            state: "retired".into(),
            owes_since_ms: None,
            retired_at_ms: Some(1_700_000_001_000),
            replaced_by: key.key_id.clone(),
            ..key.clone()
        };
        let displaced = proto::Key { replaced_by: String::new(), ..old.clone() };
        let freshness = proto::Freshness {
            node: 2,
            consistency: "local".into(),
            applied: 9,
            term: 3,
            leader_known: true,
            quorum_age_ms: Some(12),
        };
        proto::FindResponse {
            keys: vec![key, old, displaced],
            truncated: true,
            lost_machines: Vec::new(),
            incomplete: true,
            freshness: Some(freshness),
        }
    }

    #[test]
    fn the_table_of_keys_fits_in_80_columns_and_shows_whole_key_ids() {
        let text = text_of(&found());
        assert!(text.contains("b0b1c2d3-0000-4000-8000-000000000001"), "{text}");
        for line in text.lines() {
            assert!(line.chars().count() <= 80, "{line}");
        }
        assert!(text.contains("retired") && text.contains("old: replaced by b0b1c2d3…"), "{text}");
        assert!(text.contains("old: newer ones were escrowed"), "{text}");
        assert_eq!(text.matches("due on PC-000000000001 since 2023-11-14 22:13 UTC").count(), 1);
    }

    #[test]
    fn names_too_long_for_columns_stand_below_each_other() {
        let mut found = found();
        found.keys.iter_mut().for_each(|key| key.machine = "M".repeat(63));
        found.keys.iter_mut().for_each(|key| key.rotation_owed_since_ms = None);
        let text = text_of(&found);
        assert!(text.contains(&format!("\nmachine   {}\nvolume    /dev/", "M".repeat(63))), "{text}");
        assert!(text.contains("\nremark    old: replaced by"), "{text}");
        for line in text.lines() {
            assert!(line.chars().count() <= 80, "{line}");
        }
    }

    #[test]
    fn a_prefix_is_8_to_32_digits_whatever_the_hyphens() {
        assert_eq!("{B0B1C2D3-00".parse::<KeyIdPrefix>().unwrap().digits(), "b0b1c2d300");
        for bad in ["", "b0b1c2d", "b0b1c2dg", &"a".repeat(33)] {
            assert_eq!(bad.parse::<KeyIdPrefix>().unwrap_err().field, "key_id", "{bad}");
        }
    }

    #[test]
    fn one_drive_has_one_spelling() {
        assert_eq!(["c", "c:", r"C:\", "/dev/sdA"].map(drive), ["C:", "C:", "C:", "/dev/sdA"]);
    }
}
