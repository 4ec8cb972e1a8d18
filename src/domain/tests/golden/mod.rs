//! Runs the scripts under `scripts/`: commands against a state in memory, and what they answer. After an intended
//! change, `UPDATE_GOLDENFILES=1 cargo test -p strongroom-domain golden` writes the answers anew, to be read before they
//! are committed.
//!
//! | command | does |
//! |---|---|
//! | `init [cluster=HEX] [by=]` | initialises the cluster |
//! | `escrow machine= [volume=] [kind=] [fp=HEX] [key=HEX] [package=BYTES] [size=BYTES] [user=] [sealed=VERSION] [by=]` | escrows |
//! | `reveal key=HEX [reason=] [user=] [by=]` | reveals |
//! | `admit node= [storage=HEX] [generation=] [version=] [peer=] [by=]` | admits a node |
//! | `level level= [by=]` | raises the feature level |
//! | `recover-cluster cluster=HEX survivor= [generation=] [version=] [by=]` | begins a new history |
//! | `remove node= [generation=] [version=] [by=]` | removes a node |
//! | `policy [replaces=] [policy=JSON] [by=]` | sets the policy |
//! | `decide approval=HEX [granted=] [by=]` | decides about a reveal |
//! | `reconcile key=HEX [journal=HEX] [sequence=] [of=HEX] [shown=SECONDS] [asked-by=] [denied=] [approval=HEX] [by=]` | puts a reveal without a quorum on record |
//! | `alone key=HEX [reason=] [user=] [by=] [node=] [drawn=HEX] [times=]` | asks for a reveal at a node that has no quorum; several times for different reasons |
//! | `alone-decide approval=HEX [granted=] [by=] [node=]` | decides about one there |
//! | `alone-list [node=] [at=]` | shows what can be approved or used there |
//! | `heal [entries=SEQUENCE/…] [node=]` | puts entries of its journal on record, all by default, and drops them as the node does |
//! | `rotate [generation=] [version=] [by=]` | rotates the data key |
//! | `reseal version= [after=HEX] [rows=] [keys=HEX/…] [was=VERSION] [size=BYTES] [todo=] [by=]` | seals keys anew that were escrowed under version `was` |
//! | `drop-keys [generation=] [version=] [by=]` | drops older data keys |
//! | `pending …` | escrows ahead of use; as `escrow` |
//! | `batch … [times=]` | puts an escrow into the next batch, or several that are the same; as `escrow` |
//! | `escrow-many [by=]` | escrows the batch in one entry |
//! | `import-keys [domain=] [made=SECONDS] [by=]` | the same, as out of a system that says in which domain the machines are, and when the keys were made |
//! | `review [machine=] [by=]` | brings a machine to how it is kept now; without one, says that all are |
//! | `confirm key=HEX machine= [by=]` | confirms a key; by default as an importer |
//! | `standing machine=` | shows what a machine is told when it asks |
//! | `put machine=ID/… [told=SECONDS] [c=CONVERSION] [protection=] [method=] [protectors=…] [keys=HEX/…] [reasons=CODE/…] [percent=] [d=CONVERSION] [user=] [enforcement=] [error=CODE] [model=] [label=] [seen=SECONDS] [by=]` | reports compliance; `C:` by default is as it should be |
//! | `contact …` | notes that this was reported before; as `put` |
//! | `exempt machine= [reason=] [until=SECONDS] [by=]` | asks for an exemption |
//! | `decide-exemption machine= exemption=HEX [decision=grant\|reject\|revoke] [until=SECONDS] [by=]` | decides about one |
//! | `compliance-policy [replaces=] [policy=JSON] [by=]` | sets the policy of compliance |
//! | `judge machine= [now=SECONDS] [as-of=SECONDS]` | shows verdict and findings; as of a time by what was known then |
//! | `history machine=` | shows the changes of state that are kept |
//! | `report report= [now=SECONDS] [as-of=SECONDS] [machine=] [filter=PATTERN] [status=…/…] [finding=…/…] [domain=] [user=] [after=] [days=] [users=] [since=SECONDS] [until=SECONDS] [actor=]` | shows the rows of a report, what is empty left out |
//! | `find [key=PREFIX] [machine=] [user=] [limit=] [asked-only=] [seen-by=]` | looks keys up |
//! | `salvage … [state=] [kept=SECONDS] [index=] [seen=SECONDS] [replaced-by=HEX] [instead-of=HEX] [by=]` | offers a key that was lost; as `escrow` |
//! | `requests [now=SECONDS] [node=]` | shows the recent requests for keys, with those in the journal of that node |
//! | `sign-out [generation=] [by=]` | ends sessions of the portal |
//! | `audit [after=]` | verifies the audit chain, and shows the records behind that number |
//! | `count` | shows how many rows each table has |
//! | `dump TABLE…` | shows the rows of tables |
//!
//! Commands that are applied also take `at=SECONDS` since the beginning (by default one more than the last),
//! `request=HEX` (by default a new one), `address=`, `device=` for the device with that key pair, and `times=` for that many requests at one time, of which the
//! last answer is shown. `by=role/name` is who asks, `by=cluster:role/name` one of
//! another cluster. `HEX` is repeated until an id is full.

mod actions;
mod alone;
mod answers;
mod backup;
mod compliance;
mod enrolment;
mod reports;
mod salvage;

use std::collections::BTreeMap;
use std::error::Error;
use std::fmt::{Display, Write as _};
use std::str::FromStr;

use goldenscript::ArgumentConsumer;
use serde_json::Value;
use strongroom_trail::ChainHead;
use strongroom_values::ids::{
    ClusterId, DeviceId, Identity, JournalPlace, KeyId, LogPosition, RequestId, Timestamp,
};
use strongroom_values::refusal::Refusal;
use strongroom_values::sealed::{Fingerprint, Sealed};
use uuid::Uuid;

use self::actions::*;
use self::answers::*;
use crate::backups::recover::RecoverCluster;
use crate::callers::source::{Credential, RecordedSource, Source};
use crate::cluster::NodeRecord;
use crate::cluster::members::{AdmitNode, Initialize, RemoveNode};
use crate::computers::keys::owed;
use crate::dispatch::{Action, Command, Reply};
use crate::escrow::{Escrow, Escrowed};
use crate::filing::rotation::ConfirmKey;
use crate::imports::key_rows::{EscrowAnswer, ImportedKey};
use crate::keys::KeyringRecord;
use crate::policy::commands::SetPolicy;
use crate::reseal::{Reseal, ResealedKey, sealed_digest};
use crate::reveals::Reveal;
use crate::reveals::approver::DecideApproval;
use crate::reveals::journal::{DegradedReveal, JournalEntry, JournalEvent, Knowledge};
use crate::search::{self, find};
use crate::state::features::FeatureLevel;
use crate::state::memory::Memory;
use crate::testing::{apply_to_end, imported, plain};
use crate::trail::{AuditRecord, follow};
use crate::{audit, computers, policy};

type Outcome<T = String> = Result<T, Box<dyn Error>>;

/// One test a script, of the same name.
macro_rules! scripts {
    ($($name:ident),*) => {
        mod scripts {
            $(
                #[test]
                fn $name() {
                    let path = concat!(env!("CARGO_MANIFEST_DIR"), "/tests/scripts/", stringify!($name));
                    goldenscript::run(&mut super::Script::default(), path).unwrap();
                }
            )*
        }
    };
}

scripts!(
    admit,
    alone,
    alone_limits,
    approval,
    backup,
    clock,
    compliance,
    compliance_policy,
    compliance_verdict,
    denials,
    enrolment,
    escrow,
    escrow_many,
    exemption,
    feature_level,
    find,
    initialize,
    inventory,
    key_requests,
    limits,
    machines,
    names,
    old_data_key,
    policy,
    reconcile,
    recover_cluster,
    remove,
    replay,
    reports,
    reseal,
    reveal,
    rotate,
    rotation,
    salvage,
    self_service,
    sign_out
);

/// 2026-01-01T00:00:00Z, where every script begins.
const BEGINNING_MS: u64 = 1_767_225_600_000;

#[derive(Default)]
struct Script {
    state: Memory,
    index: u64,
    seconds: u64,
    requests: u128,
    /// Of each node that decides without a quorum; all others are told.
    journals: BTreeMap<u64, alone::NodeJournal>,
    batch: Vec<ImportedKey>,
}

impl goldenscript::Runner for Script {
    type Command = goldenscript::Command;

    fn run(&mut self, command: &goldenscript::Command, _: &goldenscript::Context) -> Outcome {
        let mut args = command.consume_args();
        let drawn = self.requests + 1;
        let output = match command.name.as_str() {
            "alone" => self.alone(&mut args)?,
            "alone-decide" => self.alone_decide(&mut args)?,
            "alone-list" => self.alone_list(&mut args)?,
            "heal" => self.heal(&mut args)?,
            "admit" => self.apply(&mut args, "operator/ops1", admit)?,
            "audit" => self.audit(&mut args)?,
            "compliance-policy" => self.apply(&mut args, "officer/olga", compliance::set_policy)?,
            "contact" => {
                let told = self.next(command)?;
                self.apply(&mut args, "importer/imp", |args| compliance::contact(args, told))?
            }
            "decide-exemption" => self.apply(&mut args, "officer/olga", compliance::decide)?,
            "exempt" => self.apply(&mut args, "helpdesk/desk1", compliance::exempt)?,
            "history" => compliance::history(&self.state, &mut args)?,
            "judge" => compliance::judge(&self.state, &mut args, at(self.seconds))?,
            "report" => reports::report(&self.state, &mut args, at(self.seconds))?,
            "put" => {
                let told = self.next(command)?;
                self.apply(&mut args, "importer/imp", |args| compliance::put(args, told))?
            }
            "import" => self.apply(&mut args, "importer/imp", compliance::import)?,
            "enrolment-key" => self.apply(&mut args, "officer/olga", enrolment::create)?,
            "backup" => self.apply(&mut args, "node/1", backup::action)?,
            "backups" => backup::records(&self.state)?,
            "enrol" => self.apply(&mut args, "agent/holder", enrolment::enrol)?,
            "revoke" => self.apply(&mut args, "officer/olga", enrolment::revoke)?,
            "enrolled" => enrolment::enrolled(&self.state, &mut args)?,
            "count" => self.count(),
            "decide" => self.apply(&mut args, "officer/olga", decide)?,
            "dump" => self.dump(&mut args)?,
            "batch" => self.batch(&mut args)?,
            "escrow" => self.apply(&mut args, "importer/imp", |args| escrow(args, drawn))?,
            "escrow-many" | "import-keys" => {
                let batch = std::mem::take(&mut self.batch);
                let (domain, made_at) =
                    (optional(&mut args, "domain")?, optional(&mut args, "made")?.map(at));
                let keys = batch.into_iter().map(|key| ImportedKey {
                    domain: domain.clone().unwrap_or_default(),
                    made_at,
                    ..key
                });
                self.apply(&mut args, "importer/imp", |_| Ok(Action::ImportKeys(plain(keys))))?
            }
            "review" => self.apply(&mut args, "node/1", review)?,
            "find" => self.find(&mut args)?,
            "level" => self.apply(&mut args, "node/1", raise)?,
            "init" => self.apply(&mut args, "node/1", initialize)?,
            "pending" => self.apply(&mut args, "importer/imp", |args| pending(args, drawn))?,
            "confirm" => self.apply(&mut args, "importer/imp", confirm)?,
            "requests" => self.key_requests(&mut args)?,
            "sign-out" => self.apply(&mut args, "helpdesk/desk1", |args| {
                Ok(Action::SignOut(optional(args, "generation")?.unwrap_or(0)))
            })?,
            "standing" => self.standing(&mut args)?,
            "policy" => self.apply(&mut args, "officer/olga", set_policy)?,
            "reconcile" => {
                let policy_version = policy::policy_version(&self.state)?;
                self.apply(&mut args, "node/2", |args| reconcile(args, drawn, policy_version))?
            }
            "recover-cluster" => self.apply(&mut args, "node/1", recover_cluster)?,
            "remove" => self.apply(&mut args, "operator/ops1", remove)?,
            "rotate" => self.apply(&mut args, "operator/ops1", rotate)?,
            "reseal" => {
                let state = self.state.clone();
                self.apply(&mut args, "node/1", |args| reseal(args, &state))?
            }
            "drop-keys" => self.apply(&mut args, "node/1", drop_keys)?,
            "reveal" => self.apply(&mut args, "helpdesk-advanced/desk2", reveal)?,
            "salvage" => self.apply(&mut args, "node/2", |args| salvage::salvage(args, drawn))?,
            other => return Err(format!("no command {other}").into()),
        };
        args.reject_next()?;
        Ok(output)
    }
}

impl Script {
    /// The stamp of the command that comes next.
    fn next(&self, command: &goldenscript::Command) -> Outcome<Timestamp> {
        Ok(at(optional(&mut command.consume_args(), "at")?.unwrap_or(self.seconds + 1)))
    }

    fn apply(
        &mut self,
        args: &mut ArgumentConsumer<'_>,
        by: &str,
        action: impl FnOnce(&mut ArgumentConsumer<'_>) -> Outcome<Action>,
    ) -> Outcome {
        self.index += 1;
        self.requests += 1;
        self.seconds = optional(args, "at")?.unwrap_or(self.seconds + 1);
        let times: u64 = optional(args, "times")?.unwrap_or(1);
        let device = optional(args, "device")?.map(|pair| Credential::Device(DeviceId::of(&[pair; 32])));
        let source = Source::new(1, args.take_key("address").unwrap_or("192.0.2.7"))
            .with(device.unwrap_or(Credential::IssuedByHand));
        let mut command = Command {
            request: RequestId(id(args, "request")?.unwrap_or(Uuid::from_u128(self.requests))),
            at: at(self.seconds),
            by: identity(args.take_key("by").unwrap_or(by))?,
            source,
            action: action(args)?,
        };
        let mut reply = self.commit(&command)?;
        for _ in 1..times {
            (self.index, self.requests) = (self.index + 1, self.requests + 1);
            command.request = RequestId(Uuid::from_u128(self.requests));
            reply = self.commit(&command)?;
        }
        Ok(describe(&reply))
    }

    fn commit(&mut self, command: &Command) -> Outcome<Reply> {
        Ok(apply_to_end(&mut self.state, LogPosition { term: 1, index: self.index }, command))
    }

    fn batch(&mut self, args: &mut ArgumentConsumer<'_>) -> Outcome {
        self.requests += 1;
        let times: usize = optional(args, "times")?.unwrap_or(1);
        let request = RequestId(id(args, "request")?.unwrap_or(Uuid::from_u128(self.requests)));
        if let Action::Escrow(escrow) = escrow(args, self.requests)? {
            self.batch.extend(vec![imported(request, escrow); times]);
        }
        Ok(String::new())
    }

    fn find(&self, args: &mut ArgumentConsumer<'_>) -> Outcome {
        let query = find::Query {
            key_id_prefix: optional(args, "key")?,
            machine: optional(args, "machine")?,
            user: optional(args, "user")?,
            limit: optional(args, "limit")?.unwrap_or(0),
            names_asked_only: optional(args, "asked-only")?.unwrap_or(false),
            domains: policy::policy(&self.state)?.domains,
            ..Default::default()
        };
        let query = match optional(args, "seen-by")? {
            Some(user) => query.seen_by(user),
            None => query,
        };
        let found = search::find(&self.state, &query)?;
        let mut text = String::new();
        for found in found.keys {
            let find::FoundKey { key, history, made_at, owes_since, users, rotation_owed_since, is_on_disk } =
                found;
            write!(text, "{} {} {} {} {}", key.id, key.machine, key.volume, key.kind, key.state)?;
            let users: Vec<String> = users.iter().map(ToString::to_string).collect();
            write!(text, " users={}", users.join(","))?;
            if let Some(since) = rotation_owed_since {
                write!(text, " rotation-owed-since={since}")?;
            }
            if let Some(since) = owes_since.filter(|since| Some(*since) != rotation_owed_since) {
                write!(text, " owes-since={since}")?;
            }
            if let Some(at) = history.retired_at {
                write!(text, " retired-at={at} replaced-by={}", or_none(history.replaced_by))?;
            }
            if let Some(is_on_disk) = is_on_disk {
                write!(text, " on-disk={is_on_disk}")?;
            }
            if let Some(at) = made_at {
                write!(text, " made-at={at}")?;
            }
            writeln!(text)?;
        }
        if found.truncated {
            writeln!(text, "truncated")?;
        }
        Ok(if text.is_empty() { "nothing".to_owned() } else { text })
    }

    fn standing(&self, args: &mut ArgumentConsumer<'_>) -> Outcome {
        let id = required(args, "machine")?;
        let Some(machine) = computers::machine(&self.state, &id)? else { return Ok("no machine".to_owned()) };
        let standing = owed::status(&self.state, &machine)?;
        let mut text = format!("owed since {}\n", or_none(standing.owed_since));
        for (key, owes) in standing.keys {
            writeln!(text, "{} {} {} {} owes={}", key.id, key.volume, key.kind, key.state, or_none(owes))?;
        }
        Ok(text)
    }

    /// The audit trail, in the words of its export.
    fn audit(&self, args: &mut ArgumentConsumer<'_>) -> Outcome {
        let records = AuditRecord::after(&self.state, 0, audit::AUDIT_PAGE_MAX)?;
        assert_eq!(follow(&records, ChainHead::default())?, audit::heads(&self.state)?.audit);
        let mut text = String::new();
        for record in records.into_iter().skip(optional(args, "after")?.unwrap_or(0)) {
            let line: Value = serde_json::from_str(&record.line())?;
            let (event, details) = (line["event"].as_str().unwrap_or_default(), details(&line["details"]));
            let AuditRecord { sequence, at, by, position, .. } = record;
            writeln!(text, "{sequence} {at} {by} index={} {event}{details}", position.index)?;
        }
        Ok(text)
    }

    fn count(&self) -> String {
        let counts = self.state.counts().into_iter().map(|(table, count)| format!("{table:?}={count}"));
        counts.collect::<Vec<_>>().join(" ")
    }

    fn dump(&self, args: &mut ArgumentConsumer<'_>) -> Outcome {
        let mut text = String::new();
        while let Some(table) = args.next_pos() {
            let rows = self.state.dump();
            let rows = rows.lines().filter(|line| line.starts_with(&format!("{table}(")));
            rows.for_each(|line| text.extend([line, "\n"]));
        }
        Ok(text)
    }
}

/// Seconds since the beginning.
fn at(seconds: u64) -> Timestamp {
    Timestamp(BEGINNING_MS + 1_000 * seconds)
}

fn identity(text: &str) -> Outcome<Identity> {
    let (cluster, path) = text.split_once(':').unwrap_or(("acme", text));
    Ok(format!("spiffe://{cluster}/{path}").parse()?)
}

fn optional<T: FromStr<Err: Error + 'static>>(
    args: &mut ArgumentConsumer<'_>,
    key: &str,
) -> Outcome<Option<T>> {
    Ok(args.take_key(key).map(str::parse).transpose()?)
}

fn required<T: FromStr<Err: Error + 'static>>(args: &mut ArgumentConsumer<'_>, key: &str) -> Outcome<T> {
    optional(args, key)?.ok_or_else(|| format!("{key}= is missing").into())
}

/// The digits given, repeated until they fill an id.
fn id(args: &mut ArgumentConsumer<'_>, key: &str) -> Outcome<Option<Uuid>> {
    args.take_key(key).map(full).transpose()
}

fn full(digits: &str) -> Outcome<Uuid> {
    let digits: String = digits.chars().filter(|c| *c != '-').cycle().take(32).collect();
    Ok(digits.parse()?)
}

fn ids(ids: &[KeyId]) -> String {
    let ids: Vec<String> = ids.iter().map(|id| id.to_string()[..8].to_owned()).collect();
    if ids.is_empty() { "none".to_owned() } else { ids.join(",") }
}

fn or_none(value: Option<impl Display>) -> String {
    value.map_or_else(|| "none".to_owned(), |value| value.to_string())
}
