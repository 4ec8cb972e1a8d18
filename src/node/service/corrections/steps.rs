//! Corrections that may concern every machine. Each call reads one page of this replica, commits what it finds there,
//! and says where the next call goes on. So no call takes long, and any node can take the next one.

use strongroom_domain::audit::facts::Facts;
use strongroom_domain::audit::{self, AUDIT_PAGE_MAX, Event as _};
use strongroom_domain::computers::ComputerEvent;
use strongroom_domain::computers::past::MachinePast;
use strongroom_domain::corrections::Correction;
use strongroom_domain::dispatch::Action;
use strongroom_domain::filing::KeyEvent;
use strongroom_domain::filing::refile::REFILED_PER_ENTRY_MAX;
use strongroom_domain::import_log::ImportLog;
use strongroom_domain::keys::sources::KeySources;
use strongroom_domain::people::{Person, UserNames};
use strongroom_domain::state::{Rows, RowsExt as _, StateError};
use strongroom_domain::ties::TieEvent;
use strongroom_domain::trail::{AuditEvent, AuditRecord};
use strongroom_protocol::proto::{CorrectionStep, ForgetPersonRequest, StepChange, UndoImportRequest};
use strongroom_values::ids::{Identity, Invalid, KeyId, MachineId, RequestId};

use super::PAGE_ROWS;
use crate::raft::NodeError;
use crate::service::access::one_of;
use crate::service::authz::Caller;
use crate::service::machines::waiting_users;
use crate::service::paging::{page, place};
use crate::service::{Service, ServiceError};

/// Fewest characters by which an import is named.
const IMPORT_ID_MIN_CHARS: usize = 8;
/// An undo goes over the keys first. Its place among the machines begins with this.
const AT_MACHINES: &str = "machines:";

impl Service {
    pub(super) async fn undo_step(
        &self,
        caller: &Caller,
        request: UndoImportRequest,
    ) -> Result<CorrectionStep, ServiceError> {
        let UndoImportRequest { import, after, dry_run } = request;
        let import = self.meant_import(&import)?;
        let at_machine = after.strip_prefix(AT_MACHINES).map(place).transpose()?;
        let after_key: Option<KeyId> = if at_machine.is_some() { None } else { place(&after)? };
        let read = self.read_state(move |view| {
            let Some(first) = at_machine else {
                let (found, last) = keys_of_import(view, after_key, import)?;
                return Ok((
                    found,
                    Vec::new(),
                    last.map_or_else(|| AT_MACHINES.to_owned(), |id| id.to_string()),
                ));
            };
            let (found, next) = page(view, first, REFILED_PER_ENTRY_MAX, |_, row| {
                Ok((row.access.rests_on(import) || row.access.labels_rest_on(import)).then(|| row.id.clone()))
            })?;
            Ok((Vec::new(), found, if next.is_empty() { next } else { format!("{AT_MACHINES}{next}") }))
        });
        let (keys, machines, next) = read.await?;
        // The last step is committed in any case, so that an import of nothing counts as undone too.
        if keys.is_empty() && machines.is_empty() && !next.is_empty() {
            return Ok(CorrectionStep { next, ..Default::default() });
        }
        let (command, by) = (
            caller.bulk_command(Action::Correct(Correction::UndoImport { import, keys, machines })),
            caller.identity.clone(),
        );
        if dry_run {
            let changes = self
                .run_or_rehearse(command, true, move |state, audited| undone(state, audited, &by))
                .await?;
            return Ok(CorrectionStep { changes, next, waiting_users: None });
        }
        let audited = audit::heads(&self.node.view()?).map_err(NodeError::from)?.audit.sequence;
        let committed = self.unless_removed(self.commit_to_end(&command, None)).await?;
        self.node.wait_applied(committed.position.index).await?;
        let changes = self.read_state(move |view| Ok(undone(view, audited, &by)?)).await?;
        Ok(CorrectionStep { changes, next, waiting_users: committed.denial.map(waiting_users) })
    }

    pub(super) async fn forget_step(
        &self,
        caller: &Caller,
        request: ForgetPersonRequest,
    ) -> Result<CorrectionStep, ServiceError> {
        let ForgetPersonRequest { name, after, dry_run } = request;
        let name = self.meant_person(&name)?;
        let (meant, first) = (name.clone(), place(&after)?);
        let read = self.read_state(move |view| {
            let names = UserNames::in_force(view, &meant)?;
            let all: Vec<_> = names.iter().cloned().collect();
            let found = page(view, first, REFILED_PER_ENTRY_MAX, |rows, machine| {
                let mut reported = machine.report.iter().flat_map(|record| &record.report.users);
                let is_named = reported.any(|user| all.contains(user))
                    || machine.access.mentions(&all)
                    || MachinePast::read(rows, &machine.id)?.mentions(&all);
                Ok(is_named.then(|| machine.id.clone()))
            })?;
            Ok((found, Person::named(view, &meant)?.is_some()))
        });
        let ((machines, next), has_account) = read.await?;
        let change = |machine: String, what: String| StepChange { machine, key_id: String::new(), what };
        let mut changes: Vec<_> =
            machines.iter().map(|id| change(id.to_string(), format!("{name} is removed"))).collect();
        let mut steps: Vec<Vec<MachineId>> =
            Some(machines).filter(|machines| !machines.is_empty()).into_iter().collect();
        if next.is_empty() {
            steps.push(Vec::new());
            changes.extend(
                has_account.then(|| {
                    change(String::new(), "the account and the linked names are removed".to_owned())
                }),
            );
        }
        for machines in steps.into_iter().filter(|_| !dry_run) {
            self.commit_and_wait(
                &caller.bulk_command(Action::Correct(Correction::Forget { name: name.clone(), machines })),
            )
            .await?;
        }
        Ok(CorrectionStep { changes, next, waiting_users: None })
    }

    fn meant_import(&self, typed: &str) -> Result<RequestId, ServiceError> {
        let digits = typed.trim().to_ascii_lowercase().replace('-', "");
        let first = digits
            .get(..IMPORT_ID_MIN_CHARS)
            .and_then(|first| data_encoding::HEXLOWER.decode(first.as_bytes()).ok());
        let expected = || {
            Invalid::new(
                "import",
                format!(
                    "This is not an import ID. Give at least the first {IMPORT_ID_MIN_CHARS} \
                     characters of an ID that `strongroom import list` shows."
                ),
            )
        };
        let logs: Vec<ImportLog> =
            self.node.view()?.rows(&first.ok_or_else(expected)?, None, PAGE_ROWS).map_err(NodeError::from)?;
        let ids: Vec<_> = logs
            .iter()
            .map(|log| log.id)
            .filter(|id| id.0.simple().to_string().starts_with(&digits))
            .collect();
        match ids.as_slice() {
            [] => Err(ServiceError::not_found("no import has this ID")
                .with_hint("to see the IDs, run `strongroom import list`")),
            [only] => Ok(*only),
            several => Err(one_of("import", several)),
        }
    }
}

/// The keys of `import` that one step takes, and the id after which the next step begins.
fn keys_of_import(
    rows: &dyn Rows,
    after: Option<KeyId>,
    import: RequestId,
) -> Result<(Vec<KeyId>, Option<KeyId>), StateError> {
    let page: Vec<KeySources> = rows.rows(&[], after.map(|id| id.row_key()).as_deref(), PAGE_ROWS)?;
    let own = page.iter().filter(|row| row.concerns(import)).map(|row| row.key_id);
    let found = Vec::from_iter(own.take(REFILED_PER_ENTRY_MAX));
    let last =
        found.get(REFILED_PER_ENTRY_MAX - 1).copied().or(page.get(PAGE_ROWS - 1).map(|row| row.key_id));
    Ok((found, last))
}

/// What the records of `by` after the record `audited` say that an undo has changed.
fn undone(rows: &dyn Rows, audited: u64, by: &Identity) -> Result<Vec<StepChange>, StateError> {
    let records = AuditRecord::after(rows, audited, AUDIT_PAGE_MAX)?;
    let changes = records.iter().filter(|record| record.by == *by).filter_map(|record| {
        let what = match &record.event {
            AuditEvent::Keys(KeyEvent::KeyStateChanged { state, .. }) => format!("is {state}"),
            AuditEvent::Keys(KeyEvent::KeyMoved { key_id, from_key_id, from_machine, .. })
                if key_id == from_key_id =>
            {
                format!("is moved back from {from_machine}")
            }
            AuditEvent::Keys(KeyEvent::KeyMoved { from_key_id, .. }) => {
                format!("is the new id of {:.8}", from_key_id.to_string())
            }
            AuditEvent::Ties(TieEvent::UsersRestored { users, .. }) if users.is_empty() => {
                "has no users".to_owned()
            }
            AuditEvent::Ties(TieEvent::UsersRestored { users, .. }) => {
                format!(
                    "has the users {}",
                    users.iter().map(ToString::to_string).collect::<Vec<_>>().join(", ")
                )
            }
            AuditEvent::Computers(ComputerEvent::MachineRetired { .. }) => {
                "is retired, because only this import knew it".to_owned()
            }
            AuditEvent::Computers(ComputerEvent::MachineReactivated { .. }) => "is in use again".to_owned(),
            _ => return None,
        };
        let Facts { machine, key_id, .. } = record.event.facts();
        let (machine, key_id) = (machine.map(ToString::to_string), key_id.map(|id| id.to_string()));
        Some(StepChange { machine: machine.unwrap_or_default(), key_id: key_id.unwrap_or_default(), what })
    });
    Ok(changes.collect())
}
