//! Corrections: of keys, of imports, and erasing a person.

mod imports;
mod steps;
mod verify;

use std::cmp::Reverse;

use strongroom_domain::callers::Operation;
use strongroom_domain::corrections::Correction;
use strongroom_domain::dispatch::Action;
use strongroom_domain::import_log::ImportLog;
use strongroom_domain::keys::prefix::KeyIdPrefix;
use strongroom_domain::policy::reason::check_reason;
use strongroom_domain::search::find::Query;
use strongroom_domain::state::{Row as _, Rows, RowsExt as _, StateError};
use strongroom_domain::{policy, search};
use strongroom_protocol::proto::{
    ChangeKeyRequest, CorrectionStep, ForgetPersonRequest, ImportFacts, ListDeparturesRequest,
    ListDeparturesResponse, ListImportsRequest, ListImportsResponse, MachineFacts, UndoImportRequest,
    VerifyKeysRequest, VerifyKeysResponse,
};
use strongroom_values::ids::{Invalid, KeyId, MachineId, Timestamp};
use strongroom_values::order::Order as _;
use strongroom_values::secrets::check_is_none;

use super::access::{facts, one_of};
use super::authz::Caller;
use super::paging;
use super::{Service, ServiceError, now, wire};

/// The changes of a machine that are corrections.
pub(super) const CORRECTIONS: [&str; 7] =
    ["rename", "merge", "retire", "lost", "reactivate", "rotate", "purge"];
/// Rows that one page or step looks at.
const PAGE_ROWS: usize = 2_048;
/// Most imports in a list.
const IMPORTS_LISTED_MAX: usize = 1_000;

impl Service {
    /// Moves, withdraws or restores a key. Returns its machine as it is afterwards.
    pub async fn change_key(
        &self,
        caller: &Caller,
        request: ChangeKeyRequest,
    ) -> Result<MachineFacts, ServiceError> {
        self.authorize_change(caller, Operation::Correct).await?;
        let ChangeKeyRequest { request_id, key_id, change, machine, reason, dry_run } = request;
        let (key_id, own) = self.meant_key(&key_id).await?;
        let (correction, machine) = match change.as_str() {
            "move" => {
                let to = self.known_machine(&machine)?;
                (Correction::MoveKey { key_id, to: to.clone() }, to)
            }
            "withdraw" => (Correction::WithdrawKey { key_id, reason: read_reason(&reason)? }, own),
            "restore" => (Correction::RestoreKey { key_id }, own),
            _ => return Err(Invalid::new("change", "move, withdraw or restore").into()),
        };
        let command = caller.command(wire::request_id(&request_id)?, Action::Correct(correction));
        let read = move |state: &dyn Rows, _| Ok(facts::machine(state, &machine, now())?.unwrap_or_default());
        self.run_or_rehearse(command, dry_run, read).await
    }

    /// Returns one page of the machines that are retired or lost.
    pub async fn list_departures(
        &self,
        caller: &Caller,
        request: ListDeparturesRequest,
    ) -> Result<ListDeparturesResponse, ServiceError> {
        self.authorize(caller, Operation::ReadAssignments)?;
        let first = paging::place(&request.after)?;
        if first.is_none() {
            self.catch_up().await;
        }
        let read = self.read_state(move |view| {
            let policy = policy::policy(view)?;
            let (machines, next) = paging::page(view, first, PAGE_ROWS, |rows, machine| {
                facts::departure(rows, &machine.access, &policy, now())
            })?;
            Ok(ListDeparturesResponse { machines, next })
        });
        Ok(read.await?)
    }

    /// Takes one step of erasing a person's names.
    pub async fn forget_person(
        &self,
        caller: &Caller,
        request: ForgetPersonRequest,
    ) -> Result<CorrectionStep, ServiceError> {
        self.authorize_change(caller, Operation::Correct).await?;
        self.forget_step(caller, request).await
    }

    /// Returns the newest imports.
    pub async fn list_imports(
        &self,
        caller: &Caller,
        _request: ListImportsRequest,
    ) -> Result<ListImportsResponse, ServiceError> {
        self.authorize(caller, Operation::ListImports)?;
        self.catch_up().await;
        let facts = |log: ImportLog| ImportFacts {
            id: log.id.to_string(),
            by: log.by.to_string(),
            began_at_ms: log.began_at.0,
            keys: log.keys,
            machines: log.machines,
            undone_at_ms: log.undone_at.map(|at| at.0),
        };
        let imports = self.read_state(|view| Ok(newest_imports(view)?)).await?;
        Ok(ListImportsResponse { imports: imports.into_iter().map(facts).collect() })
    }

    /// Takes one step of undoing an import.
    pub async fn undo_import(
        &self,
        caller: &Caller,
        request: UndoImportRequest,
    ) -> Result<CorrectionStep, ServiceError> {
        self.authorize_change(caller, Operation::UndoImport).await?;
        self.undo_step(caller, request).await
    }

    /// Compares the records of an import with the stored keys.
    pub async fn verify_keys(
        &self,
        caller: &Caller,
        request: VerifyKeysRequest,
    ) -> Result<VerifyKeysResponse, ServiceError> {
        self.authorize_change(caller, Operation::EscrowMany).await?;
        self.verify(request.records).await
    }

    /// One of the [`CORRECTIONS`] of `machine`.
    pub(super) fn correction_of(
        &self,
        machine: MachineId,
        change: &str,
        (target, reason, all_keys): (&str, &str, bool),
    ) -> Result<Correction, ServiceError> {
        Ok(match change {
            "rename" => Correction::Rename { machine, to: MachineId::called(target)? },
            "merge" => Correction::Merge { machine, into: self.known_machine(target)? },
            "retire" => Correction::Retire { machine, reason: read_reason(reason)? },
            "lost" => Correction::Lose { machine, reason: read_reason(reason)?, at: read_day(target)? },
            "reactivate" => Correction::Reactivate { machine },
            "rotate" => Correction::Rotate { machine },
            "purge" => Correction::Purge { machine, all_keys },
            _ => return Err(Invalid::new("change", format!("one of {}", CORRECTIONS.join(", "))).into()),
        })
    }

    /// The only key whose id begins as `typed`, and its machine.
    pub(super) async fn meant_key(&self, typed: &str) -> Result<(KeyId, MachineId), ServiceError> {
        let prefix: KeyIdPrefix = typed.parse()?;
        let digits = prefix.digits().to_owned();
        let query = Query { key_id_prefix: Some(prefix), ..Query::default() };
        let mut found = self.read_state(move |view| Ok(search::find_at(view, &query, now())?)).await?.keys;
        // The search also gives the rivals of a key.
        found.retain(|found| found.key.id.0.simple().to_string().starts_with(&digits));
        match found.as_slice() {
            [] => Err(ServiceError::not_found("no key ID starts with these characters")
                .with_hint("check the ID, or look the key up with `strongroom find`")),
            [only] => Ok((only.key.id, only.key.machine.clone())),
            several => Err(one_of("key_id", &several.iter().map(|found| found.key.id).collect::<Vec<_>>())),
        }
    }
}

/// A reason goes into the audit trail, so it must not hold a secret.
fn read_reason(reason: &str) -> Result<String, Invalid> {
    check_is_none("reason", reason)?;
    if reason.trim().is_empty() { Ok(String::new()) } else { check_reason(reason).map(str::to_owned) }
}

/// A time, or a day. A day stands for its end in UTC, so that the reports of that day count.
fn read_day(text: &str) -> Result<Option<Timestamp>, Invalid> {
    let text = text.trim();
    let time = || text.parse().or_else(|_: Invalid| format!("{text}T23:59:59.999Z").parse());
    let wrong = |_| Invalid::new("on", "a date, such as 2030-01-31, or a time, such as 2030-01-31T12:00:00Z");
    (!text.is_empty()).then(|| time().map_err(wrong)).transpose()
}

pub(super) fn newest_imports(rows: &dyn Rows) -> Result<Vec<ImportLog>, StateError> {
    let (mut newest, mut after): (Vec<ImportLog>, _) = (Vec::new(), None);
    loop {
        let page: Vec<ImportLog> = rows.rows(&[], after.as_deref(), PAGE_ROWS)?;
        after = page.last().filter(|_| page.len() == PAGE_ROWS).map(ImportLog::key);
        newest.extend(page);
        newest.order_by_key(|log| Reverse(log.began_at));
        newest.truncate(IMPORTS_LISTED_MAX);
        if after.is_none() {
            return Ok(newest);
        }
    }
}
