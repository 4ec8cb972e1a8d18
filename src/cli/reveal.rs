//! `strongroom reveal`: reveals one secret, and records the reveal. `reveal_many/` does that for many machines.

use std::path::{Path, PathBuf};
use std::str::FromStr;

use clap::Args;
use serde::Serialize;
use serde_json::Value;
use strongroom_client::{Client, RecoveredKey};
use strongroom_domain::keys::prefix::KeyIdPrefix;
use strongroom_domain::policy::ticket;
use strongroom_protocol::proto;
use strongroom_protocol::proto::RevealWarning;
use strongroom_protocol::proto::json::RevealDetails;
use strongroom_protocol::signed::receipt::disclosure::DisclosureReceipt;
use strongroom_values::ids::{Invalid, KeyId, MachineId};
use strongroom_values::secret::Secret;
use strongroom_values::secrets::SecretKind;
use zeroize::Zeroizing;

use super::output::{OutputFormat, facts, freshness, line, minute, wrapped};
use super::reveal_caution::{LOST_WARNING, caution_text, is_about_user, refusal, with_lost_warning};
use super::reveal_many::ManyMachines;
use super::user::UserArgument;
use super::whole_file::{IfExists, WholeFile};
use super::{Exit, Failure, Global, Printer, find, receipt};

#[derive(Debug, Args)]
pub(super) struct RevealCommand {
    /// The whole key ID, as `find` shows it. If you give only its first digits (at least 8), the matching
    /// keys are listed and none is revealed.
    #[arg(value_name = "KEY_ID", required_unless_present_any = ["machine", "from", "pattern", "group", "unit"])]
    key_id: Option<KeyReference>,
    /// List the keys of this computer so that you can choose one. No key is revealed.
    #[arg(long, value_name = "ID", conflicts_with = "key_id", value_parser = MachineId::called)]
    machine: Option<MachineId>,
    /// Why the key is needed. The audit trail records the reason.
    #[arg(long, value_name = "TEXT", value_parser = reason)]
    reason: String,
    /// The ticket number, which is appended to the reason.
    #[arg(long, value_name = "NUMBER")]
    ticket: Option<String>,
    /// The user who is locked out: 'DOMAIN\NAME', NAME@DOMAIN, or '.\NAME' for a local user. You can leave
    /// out the domain if only one user has the name. The role helpdesk must give this option.
    #[arg(long, value_name = "USER")]
    user: Option<UserArgument>,
    /// If the request is denied because of the user or a rate limit, ask an approver to allow it.
    #[arg(long)]
    escalate: bool,
    /// Write the BitLocker key package to this new file, which only its owner can read.
    #[arg(long, value_name = "FILE")]
    package_out: Option<PathBuf>,
    /// Also write the signed receipt of the reveal to this file, as JSON.
    #[arg(long, value_name = "FILE")]
    receipt_out: Option<PathBuf>,
    #[command(flatten)]
    many: Option<ManyMachines>,
}

/// A key on the command line: its whole id, or the first digits, which a locked screen shows.
#[derive(Debug, Clone, PartialEq, Eq)]
enum KeyReference {
    Whole(KeyId),
    Prefix(KeyIdPrefix),
}

impl FromStr for KeyReference {
    type Err = Invalid;
    fn from_str(text: &str) -> Result<Self, Invalid> {
        let whole: Result<KeyId, Invalid> = text.parse();
        if let Ok(id) = whole {
            return Ok(Self::Whole(id));
        }
        text.parse().map(Self::Prefix).map_err(|_| {
            let expected = "Use the key ID from the recovery screen, such as 3F1C0D52. To list the keys of \
                a computer, use --machine.";
            Invalid::new("key_id", expected)
        })
    }
}

fn reason(text: &str) -> Result<String, Invalid> {
    let trimmed = text.trim();
    if trimmed.is_empty() {
        Err(Invalid::new(
            "reason",
            "Say in a few words why the key is needed, such as --reason \"Locked out\".",
        ))
    } else {
        Ok(trimmed.to_owned())
    }
}

impl RevealCommand {
    pub(super) async fn run(self, global: &Global, printer: Printer) -> Result<(), Failure> {
        let reason = ticket::join(&self.reason, self.ticket.as_deref().unwrap_or_default())?;
        if let Some(many) = self.many {
            return Box::pin(many.run(reason, global, printer)).await;
        }
        let client = global.client()?;
        let key_id = match &self.key_id {
            Some(KeyReference::Whole(id)) => *id,
            prefix => return Err(self.list(&client, prefix.as_ref(), printer).await?),
        };
        // Problems with the files must show up before the reveal is recorded.
        let package_out = self.package_out.as_deref().map(package_file).transpose()?;
        let receipt_out = self.receipt_out.as_deref().map(receipt::prepare).transpose()?;
        let user = UserArgument::resolve_caller(self.user, &client, printer).await?;
        let (user, with_package) = (user.as_ref(), package_out.is_some());
        let answer = if self.escalate {
            client.escalate(key_id, &reason, user, with_package).await
        } else {
            client.recover_with(key_id, &reason, user, with_package).await
        };
        let recovered = match answer {
            Ok(answer) => answer,
            Err(error) => {
                let is_lost = is_about_user(&error) && Box::pin(unlocks_lost_machine(&client, key_id)).await;
                let failure = refusal(error, user.is_some(), self.escalate);
                return Err(if is_lost { with_lost_warning(failure) } else { failure });
            }
        };
        let warn = |warning: &str| {
            if printer.is_watched() {
                printer.note(warning);
            }
        };
        let package = package_out.map(|file| write_package(file, &recovered));
        let receipt = receipt_out.map(|file| write_receipt(file, &recovered));
        // The reveal is recorded by now: a problem with a file is no reason to withhold the secret.
        show(&recovered, matches!(package, Some(Ok(()))), printer.format(), warn, line)?;
        package.into_iter().chain(receipt).collect()
    }

    /// Lists the keys that may be meant. Returns the failure that asks for a whole id, even if there is only
    /// one such key: this replica may not know of another one yet, and a reveal cannot be undone.
    async fn list(
        &self,
        client: &Client,
        prefix: Option<&KeyReference>,
        printer: Printer,
    ) -> Result<Failure, Failure> {
        let key_id_prefix = match prefix {
            Some(KeyReference::Prefix(prefix)) => prefix.digits().to_owned(),
            _ => String::new(),
        };
        let machine = self.machine.as_ref().map(ToString::to_string).unwrap_or_default();
        let request = proto::FindRequest { key_id_prefix, machine, ..Default::default() };
        let found = client.find(&request).await?;
        if found.keys.is_empty() {
            let message = match prefix {
                Some(_) => {
                    "no recovery key has an ID that starts with these characters. Check the key ID on the \
                     recovery screen, or search with --machine NAME"
                }
                None => {
                    "no recovery key was found for this computer. Check its name with `strongroom find NAME`"
                }
            };
            let caveat = if found.incomplete {
                format!(". Note that {}", find::INCOMPLETE.replace('\n', " "))
            } else {
                String::new()
            };
            return Ok(Failure::new(Exit::NotFound, format!("{message}{caveat}")));
        }
        printer.result(&found, || find::text_of(&found))?;
        let message = match (prefix, found.keys.len()) {
            (None, count) => format!(
                "nothing was revealed, because --machine only lists the computer's keys ({count} found)"
            ),
            (Some(_), 1) => {
                "nothing was revealed, because the key ID is incomplete. One key matches it".to_owned()
            }
            (Some(_), count) => {
                format!("nothing was revealed, because the key ID is incomplete. {count} keys match it")
            }
        };
        Ok(Failure::new(Exit::Invalid, message).with_hint(
            "check the computer, volume and user, then repeat the command with the full key ID from the list",
        ))
    }
}

/// Whether the computer of a key is reported lost, as far as a search by this caller shows.
async fn unlocks_lost_machine(client: &Client, key_id: KeyId) -> bool {
    let request = proto::FindRequest { key_id_prefix: key_id.to_string(), ..Default::default() };
    client.find(&request).await.is_ok_and(|found| !found.lost_machines.is_empty())
}

/// Prepares the file of a key package. An existing file is never overwritten.
fn package_file(path: &Path) -> Result<WholeFile, Failure> {
    WholeFile::prepare("--package-out", path, IfExists::Refuse)
}

/// Writes the key package: the one that is stored with the key, or the secret itself if it is a package in
/// Base64.
fn write_package(file: WholeFile, recovered: &RecoveredKey) -> Result<(), Failure> {
    let decoded = is_package(recovered).then(|| {
        let text = recovered.secret.expose_text()?;
        data_encoding::BASE64.decode(text.as_bytes()).ok().map(Secret::new)
    });
    let Some(package) = decoded.flatten().as_ref().or(recovered.package.as_ref()).cloned() else {
        let message = "the key was revealed, but no key package is escrowed with it, so the --package-out \
            file was not written. If you need a package, look for another key of this volume with \
            `strongroom find`";
        return Err(Failure::new(Exit::NotFound, message));
    };
    file.write(package.expose()).map_err(|error| {
        let message = format!(
            "the key was revealed, but its key package could not be written to the --package-out file: \
             {error}. Run the command again with another path"
        );
        Failure::failed(message)
    })
}

fn write_receipt(file: WholeFile, recovered: &RecoveredKey) -> Result<(), Failure> {
    let Some(signed) = &recovered.receipt else {
        let message = "the key was revealed, but the node sent no receipt, so the --receipt-out file was \
            not written";
        return Err(Failure::failed(message).with_hint("use the same version of Strongroom as the nodes"));
    };
    receipt::write(file, signed).map_err(|error| {
        let message = format!(
            "the key was revealed, but the receipt could not be written to the --receipt-out file: {error}. \
             Check the path and the free disk space"
        );
        Failure::failed(message)
    })
}

fn is_package(recovered: &RecoveredKey) -> bool {
    recovered.details.kind == SecretKind::BitlockerPackage.as_str()
}

/// Prints the warnings and then the secret, unless it is a key package that was written to a file. Apart from
/// `key show`, no other code prints secrets.
fn show(
    recovered: &RecoveredKey,
    package_written: bool,
    format: OutputFormat,
    warn: impl Fn(&str),
    print: impl FnOnce(&str) -> Result<(), Failure>,
) -> Result<(), Failure> {
    let caution = &recovered.details.warning.clone().unwrap_or_default();
    warnings(&recovered.details, caution).for_each(|warning| warn(&warning));
    let secret = recovered.secret.expose_text().ok_or_else(|| {
        Failure::failed("the recovery key cannot be displayed, because the node sent data that is not text")
            .with_hint(
                "the request was recorded in the audit trail. Check that this program and the nodes run the \
                 same version",
            )
    })?;
    let secret = Some(secret).filter(|_| !(package_written && is_package(recovered)));
    match format {
        OutputFormat::Json => {
            let report = RevealReport::of(recovered, package_written);
            print(&shown_json(secret, &serde_json::to_value(report).expect("names and numbers")))
        }
        OutputFormat::Table => {
            let secret = secret.unwrap_or("the key package is in the file");
            let details = details_text(&recovered.details, caution);
            let mut text = Zeroizing::new(String::with_capacity(secret.len() + 2 + details.len()));
            for part in [secret, "\n\n", &details] {
                text.push_str(part);
            }
            print(&text)
        }
    }
}

/// The secret with its details as JSON. The buffer is allocated at full size and wiped: a growing one would
/// leave copies of the secret behind.
fn shown_json(secret: Option<&str>, details: &Value) -> Zeroizing<String> {
    /// Longest escape of a byte.
    const ESCAPED_MAX_BYTES: usize = r"\u0000".len();
    #[derive(Serialize)]
    struct RevealedSecret<'a> {
        secret: Option<&'a str>,
        #[serde(flatten)]
        details: &'a Value,
    }
    let room = secret.map_or(0, str::len) * ESCAPED_MAX_BYTES
        + format!("{details:#}").len()
        + "  \"secret\": null,\n".len();
    let mut json = Zeroizing::new(Vec::with_capacity(room));
    serde_json::to_writer_pretty(&mut *json, &RevealedSecret { secret, details })
        .expect("text and names, into memory");
    debug_assert!(json.capacity() == room, "the buffer was reallocated");
    Zeroizing::new(String::from_utf8(std::mem::take(&mut *json)).expect("JSON is text"))
}

/// What a person must see before they read the key out. It goes to standard error, because scripts take the first line of
/// standard output for the key.
fn warnings(details: &proto::RecoverResponse, caution: &RevealWarning) -> impl Iterator<Item = String> {
    let of_caller = caution_text(&details.stranger, caution).map(|text| wrapped("warning: ", &text));
    let of_loss = caution.lost.then(|| wrapped("warning: ", LOST_WARNING));
    warning(details).into_iter().chain(of_caller).chain(of_loss)
}

/// The warning about a key that was revealed without a quorum.
fn warning(details: &proto::RecoverResponse) -> Option<String> {
    let freshness = details.freshness.as_ref().filter(|freshness| freshness.consistency == "degraded")?;
    let age = freshness.quorum_age_ms.map_or_else(
        || format!("node {} has had no quorum since it started", freshness.node),
        |ms| format!("node {} last had a quorum {} ago", freshness.node, super::output::age(ms)),
    );
    Some(format!(
        "warning: this key was revealed without a quorum: {age}, and may not know of newer keys. The node \
         has recorded the reveal, and will add it to the audit trail later"
    ))
}

/// A reveal for output, without the secret. Scripts rely on the names.
#[derive(Serialize)]
struct RevealReport<'a> {
    #[serde(flatten)]
    details: RevealDetails<'a>,
    receipt: Option<&'a DisclosureReceipt>,
    package_written: bool,
}

impl<'a> RevealReport<'a> {
    fn of(recovered: &'a RecoveredKey, package_written: bool) -> Self {
        Self {
            details: RevealDetails::of(&recovered.details),
            receipt: recovered.receipt.as_ref(),
            package_written,
        }
    }
}

fn details_text(details: &proto::RecoverResponse, caution: &RevealWarning) -> String {
    let state = match details.replaced_by.as_str() {
        "" if details.state == "retired" => "retired: an old key, newer ones were escrowed".to_owned(),
        _ if details.state == "disputed" => "conflicting: this key may be wrong".to_owned(),
        _ if details.state == "withdrawn" => "withdrawn: this key was marked as wrong".to_owned(),
        "" => details.state.clone(),
        newer => format!("{}: an old key, replaced by\n{newer}", details.state),
    };
    let escrowed = minute(details.escrowed_at_ms);
    let age = age(details.revealed_at_ms.saturating_sub(details.escrowed_at_ms));
    let mut rows = vec![
        ("key", details.key_id.clone()),
        ("kind", details.kind.clone()),
        ("machine", details.machine.clone()),
        ("volume", details.volume.clone()),
    ];
    // The latest first; each on a line of its own, because names are long.
    if !details.users.is_empty() {
        let users: Vec<&str> = details.users.iter().rev().take(USERS_SHOWN_MAX).map(String::as_str).collect();
        rows.push(("user", users.join("\n")));
    }
    rows.extend(caution.lost.then(|| ("warning", LOST_WARNING.to_owned())));
    rows.extend(caution_text(&details.stranger, caution).map(|text| ("warning", text)));
    rows.extend([
        ("state", state),
        ("escrowed", format!("{escrowed}, {age}")),
        ("audit", audit_text(details)),
        ("source", freshness(details.freshness.as_ref())),
    ]);
    facts(&rows)
}

/// Most users of a machine in the output for people.
const USERS_SHOWN_MAX: usize = 3;

/// An age, in the largest unit of which there is at least one.
fn age(ms: u64) -> String {
    let seconds = ms / 1_000;
    let units = [(24 * 3_600, "day"), (3_600, "hour"), (60, "minute")];
    let unit = units.iter().find(|(length, _)| seconds >= *length);
    match unit.map(|(length, name)| (seconds / length, name)) {
        None => "less than a minute ago".to_owned(),
        Some((1, name)) => format!("1 {name} ago"),
        Some((count, name)) => format!("{count} {name}s ago"),
    }
}

fn audit_text(details: &proto::RecoverResponse) -> String {
    match details.audit_sequence {
        0 => format!("journal entry {}, not in the audit trail yet", details.journal_sequence),
        sequence => format!("record {sequence}"),
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    fn retired() -> proto::RecoverResponse {
        proto::RecoverResponse {
            key_id: "b0b1c2d3-0000-4000-8000-000000000001".into(),
            machine: "PC-0001".into(),
            volume: "C:".into(),
            kind: "bitlocker-password".into(),
            state: "retired".into(),
            escrowed_at_ms: 1_700_000_000_000,
            revealed_at_ms: 1_700_000_000_000 + 3 * 24 * 3_600_000,
            users: (1..6).map(|n| format!(r"CORP\user{n}")).collect(),
            replaced_by: "b0b1c2d3-0000-4000-8000-000000000002".into(),
            ..Default::default()
        }
    }

    /// Scripts rely on the names, formats and `null`s.
    #[test]
    fn a_reveal_is_printed_as_ever() {
        let freshness = proto::Freshness {
            node: 2,
            consistency: "quorum".into(),
            applied: 9,
            term: 3,
            leader_known: true,
            quorum_age_ms: Some(12),
        };
        let on_record = proto::RecoverResponse {
            users: vec![r"CORP\user1".into()],
            audit_sequence: 7,
            freshness: Some(freshness),
            ..retired()
        };
        let degraded =
            proto::RecoverResponse { journal: "0b".into(), journal_sequence: 3, ..Default::default() };
        let printed = [on_record, degraded].map(|details| {
            let recovered =
                RecoveredKey { secret: Secret::new(Vec::new()), package: None, receipt: None, details };
            let report = serde_json::to_value(RevealReport::of(&recovered, true)).unwrap();
            format!("{}\n", *shown_json(Some("000000-000011"), &report))
        });
        assert_eq!(printed.concat(), include_str!("reveal.txt"));
    }

    #[test]
    fn a_key_shown_without_a_quorum_says_so_and_where_the_reveal_is_noted() {
        let mut details = proto::RecoverResponse { audit_sequence: 7, ..Default::default() };
        assert_eq!((audit_text(&details).as_str(), warning(&details)), ("record 7", None));
        let degraded = proto::Freshness {
            node: 2,
            consistency: "degraded".into(),
            quorum_age_ms: Some(61_000),
            ..Default::default()
        };
        details = proto::RecoverResponse {
            freshness: Some(degraded),
            journal: "0b".into(),
            journal_sequence: 3,
            ..Default::default()
        };
        assert_eq!(audit_text(&details), "journal entry 3, not in the audit trail yet");
        assert!(warning(&details).unwrap().contains("node 2 last had a quorum 61 s ago"));
    }

    #[test]
    fn the_warning_of_a_stranger_is_among_those_above_the_key() {
        let above = |details| Vec::from_iter(warnings(&details, &RevealWarning::default()));
        assert!(above(retired()).is_empty());
        let for_stranger = proto::RecoverResponse { stranger: r"CORP\eve".into(), ..retired() };
        assert_eq!(above(for_stranger), [r"warning: CORP\eve is not recorded as a user of this key"]);
    }

    #[test]
    fn the_warning_of_a_stranger_is_printed_before_the_key() {
        let details = proto::RecoverResponse { stranger: r"CORP\eve".into(), ..retired() };
        let secret = Secret::from("000000-000011".to_owned());
        let recovered = RecoveredKey { secret, package: None, receipt: None, details };
        for format in [OutputFormat::Table, OutputFormat::Json] {
            let screen = std::cell::RefCell::new(Vec::new());
            let warn = |text: &str| screen.borrow_mut().push(text.to_owned());
            let print = |text: &str| {
                warn(text);
                Ok(())
            };
            show(&recovered, false, format, warn, print).unwrap();
            let [warning, key]: [String; 2] = screen.into_inner().try_into().unwrap();
            assert!(warning.starts_with(r"warning: CORP\eve") && key.contains("000000-000011"), "{warning}");
        }
    }

    #[test]
    fn a_key_is_named_by_its_id_or_by_the_beginning_of_it() {
        let whole = "B0B1C2D3-0000-4000-8000-000000000001";
        for text in [whole, &whole.to_lowercase(), &format!("{{{whole}}}"), &whole.replace('-', "")] {
            assert!(matches!(text.parse().unwrap(), KeyReference::Whole(_)), "{text}");
        }
        assert!(matches!("B0B1C2D3".parse().unwrap(), KeyReference::Prefix(_)));
        assert!(matches!("b0b1c2d3-0000-4".parse().unwrap(), KeyReference::Prefix(_)));
        for bad in ["b0b1c2d", "hunter22", "111111-222222-333333", "", &format!("{whole}0")] {
            assert_eq!(bad.parse::<KeyReference>().unwrap_err().field, "key_id", "{bad}");
        }
    }

    #[test]
    fn what_is_shown_beside_a_secret_says_whose_it_is_how_old_and_whether_it_is_the_current_one() {
        let mut details = retired();
        let text = details_text(&details, &RevealWarning::default());
        assert!(text.contains("2023-11-14 22:13 UTC, 3 days ago"), "{text}");
        assert!(text.contains("replaced by\n          b0b1c2d3-0000-4000-8000-000000000002"), "{text}");
        assert!(text.contains(r"user5") && !text.contains("user2"), "{text}");
        assert!(text.lines().all(|line| line.chars().count() <= 80), "{text}");
        details.replaced_by.clear();
        assert!(details_text(&details, &RevealWarning::default()).contains("newer ones were escrowed"));
        assert_eq!(age(59_999), "less than a minute ago");
        assert_eq!(age(3_600_000), "1 hour ago");
    }

    #[test]
    fn a_package_goes_to_its_file_whether_it_is_kept_beside_a_key_or_as_one() {
        let dir = tempfile::tempdir().unwrap();
        let write = |name: &str, kind: SecretKind, secret: &str, package: Option<Vec<u8>>| {
            let path = dir.path().join(name);
            let details = proto::RecoverResponse { kind: kind.to_string(), ..Default::default() };
            let secret = Secret::from(secret.to_owned());
            let recovered =
                RecoveredKey { secret, package: package.map(Secret::new), receipt: None, details };
            let written = write_package(package_file(&path).unwrap(), &recovered);
            written.map(|()| std::fs::read(path).unwrap())
        };
        let password = SecretKind::BitlockerPassword;
        assert_eq!(write("beside", password, "000000", Some(vec![7, 0, 255])).unwrap(), [7, 0, 255]);
        assert_eq!(write("itself", SecretKind::BitlockerPackage, "BwD/", None).unwrap(), [7, 0, 255]);
        let none = write("none", password, "000000", None).unwrap_err();
        assert_eq!(none.exit, Exit::NotFound);
        assert!(!dir.path().join("none").exists());
    }

    #[test]
    fn what_is_shown_as_json_is_written_once_whatever_the_secret() {
        let details = json!({ "key_id": "b0b1c2d3", "users": ["user1", "user2"], "receipt": { "index": 7 } });
        for secret in [Some("000000-000011"), Some("\u{1}\"\\\n\u{1f}\u{7f}ä"), Some(""), None] {
            let shown: Value = serde_json::from_str(&shown_json(secret, &details)).unwrap();
            let mut expected = details.clone();
            expected["secret"] = secret.into();
            assert_eq!(shown, expected);
        }
    }

    #[test]
    fn a_blank_reason_is_no_reason() {
        assert!(reason(" \t").is_err());
        assert_eq!(reason(" locked out ").unwrap(), "locked out");
    }
}
