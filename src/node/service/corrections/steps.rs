//! Corrections that may concern every machine. Each call reads one page of this replica, commits what it finds there,
//! and says where the next call goes on. So no call takes long, and any node can take the next one.

use strongroom_domain::audit::facts::Facts;
use strongroom_domain::audit::{self, AUDIT_PAGE_MAX, Event as _};
use strongroom_domain::computers::past::MachinePast;
use strongroom_domain::computers::{Computer, ComputerEvent};
use strongroom_domain::corrections::Correction;
use strongroom_domain::dispatch::Action;
use strongroom_domain::filing::KeyEvent;
use strongroom_domain::filing::refile::REFILED_PER_ENTRY_MAX;
use strongroom_domain::import_log::ImportLog;
use strongroom_domain::keys::sources::KeySources;
use strongroom_domain::people::{Person, UserNames};
use strongroom_domain::state::{Row, Rows, RowsExt as _, StateError};
use strongroom_domain::ties::TieEvent;
use strongroom_domain::trail::{AuditEvent, AuditRecord};
use strongroom_protocol::proto::{CorrectionStep, ForgetPersonRequest, StepChange, UndoImportRequest};
use strongroom_values::ids::{Identity, Invalid, KeyId, MachineId, RequestId};

use super::PAGE_ROWS;
use crate::raft::NodeError;
use crate::service::access::one_of;
use crate::service::authz::Caller;
use crate::service::machines::waiting_users;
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
        let after_key: Option<KeyId> = match after.is_empty() || after.starts_with(AT_MACHINES) {
            true => None,
            false => Some(
                after
                    .parse()
                    .map_err(|_| Invalid::new("after", "the value of `next` from the previous response"))?,
            ),
        };
        let read = self.read_state(move |view| {
            Ok(match after.strip_prefix(AT_MACHINES) {
                None => {
                    let after = after_key.map(|id| id.row_key()).unwrap_or_default();
                    let (found, last) =
                        page(view, &after, |row: &KeySources| Ok(row.concerns(import)), |row| row.key_id)?;
                    (found, Vec::new(), last.map_or_else(|| AT_MACHINES.to_owned(), |id| id.to_string()))
                }
                Some(after) => {
                    let is_named =
                        |row: &Computer| Ok(row.access.rests_on(import) || row.access.labels_rest_on(import));
                    let (found, last) = page(view, after.as_bytes(), is_named, |row| row.id.clone())?;
                    (Vec::new(), found, last.map(|id| format!("{AT_MACHINES}{id}")).unwrap_or_default())
                }
            })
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
        let meant = name.clone();
        let read = self.read_state(move |view| {
            let names = UserNames::in_force(view, &meant)?;
            let all: Vec<_> = names.iter().cloned().collect();
            let is_named = |machine: &Computer| {
                let mut reported = machine.report.iter().flat_map(|record| &record.report.users);
                Ok(reported.any(|user| all.contains(user))
                    || machine.access.mentions(&all)
                    || MachinePast::read(view, &machine.id)?.mentions(&all))
            };
            let found = page(view, after.as_bytes(), is_named, |machine| machine.id.clone())?;
            Ok((found, Person::named(view, &meant)?.is_some()))
        });
        let ((machines, last), has_account) = read.await?;
        let change = |machine: String, what: String| StepChange { machine, key_id: String::new(), what };
        let mut changes: Vec<_> =
            machines.iter().map(|id| change(id.to_string(), format!("{name} is removed"))).collect();
        let mut steps: Vec<Vec<MachineId>> =
            Some(machines).filter(|machines| !machines.is_empty()).into_iter().collect();
        if last.is_none() {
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
        Ok(CorrectionStep { changes, next: last.map(String::from).unwrap_or_default(), waiting_users: None })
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

/// The ids of the rows after `after` that one step takes, and the id after which the next step begins.
fn page<T: Row, Id: Clone>(
    rows: &dyn Rows,
    after: &[u8],
    is_wanted: impl Fn(&T) -> Result<bool, StateError>,
    id: impl Fn(&T) -> Id,
) -> Result<(Vec<Id>, Option<Id>), StateError> {
    let (page, mut found): (Vec<T>, _) = (rows.rows(&[], Some(after), PAGE_ROWS)?, Vec::new());
    for row in &page {
        found.extend(is_wanted(row)?.then(|| id(row)));
        if found.len() == REFILED_PER_ENTRY_MAX {
            return Ok((found, Some(id(row))));
        }
    }
    Ok((found, page.last().filter(|_| page.len() == PAGE_ROWS).map(id)))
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
