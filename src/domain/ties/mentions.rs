//! Since when a source has named a person. A current assignment says so itself. A person whom the rule bars gets none, but the
//! source's change to them still shows that the computer has changed hands, so it is kept as a *mention*.

use serde::{Deserialize, Serialize};
use strongroom_values::ids::{RequestId, Timestamp};
use uuid::Uuid;

use super::ImportedRow;
use super::account::Account;
use super::assignments::{Assignment, Assignments, Imports};
use crate::callers::reason::EndCause;
use crate::keys::sources::UNRECORDED;

/// Most mentions of one person on one computer. The oldest is dropped first.
const MENTIONS_MAX: usize = 32;

/// An object of a source names a person who is barred from the computer.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Mention {
    object: Option<Uuid>,
    since: Timestamp,
    imports: Imports,
    /// The first import since the latest of those that has named somebody else. It may still name this person in another row.
    missed_by: Option<RequestId>,
}

impl Mention {
    /// Takes back what `import` has said. Returns whether nothing is left.
    pub(super) fn undo(&mut self, import: RequestId) -> bool {
        self.missed_by.take_if(|missed_by| *missed_by == import);
        self.imports.undo(import)
    }
}

impl Assignments {
    /// Brings the mentions up to date with `row`, which has been [imported](Self::import).
    pub(crate) fn note_mentions(&mut self, row: &ImportedRow<'_>, now: Timestamp) {
        for own in self.mentions_mut(row, |_| true).filter(|own| !own.imports.0.contains(&row.import)) {
            own.missed_by.get_or_insert(row.import);
        }
        for account in row.accounts {
            if self.iter().any(|own| own.end.is_none() && own.source.is_object(row.object) && account.is(own))
            {
                continue;
            }
            if let Some(own) = self.mentions_mut(row, |own| account.has_name_of(own)).next() {
                if own.missed_by.take().is_some_and(|import| import != row.import) {
                    own.since = now;
                }
                own.imports.add(row.import);
                continue;
            }
            let since = self.named_while_assigned(account, row).unwrap_or(now);
            if let Some(own) = self.iter_mut().find(|own| own.end.is_some() && account.has_name_of(own)) {
                own.mentions.push(Mention {
                    object: row.object,
                    since,
                    imports: Imports(vec![row.import]),
                    missed_by: None,
                });
                own.mentions.drain(..own.mentions.len().saturating_sub(MENTIONS_MAX));
            }
        }
    }

    /// When the object of `row` began to name the latest of its users.
    pub(super) fn named_since(&self, row: &ImportedRow<'_>) -> Option<Timestamp> {
        let mut times = Vec::new();
        for account in row.accounts {
            for own in self.iter().filter(|own| account.has_name_of(own)) {
                let is_current = own.end.is_none() && own.source.is_object(row.object) && account.is(own);
                times.extend(is_current.then_some(own.first));
                let mentions =
                    own.mentions.iter().filter(|it| it.object == row.object && it.missed_by.is_none());
                times.extend(mentions.map(|mention| mention.since));
            }
        }
        times.into_iter().max()
    }

    /// When the source first named `account`, if it has named nobody else since their assignment ended for another reason.
    fn named_while_assigned(&self, account: &Account, row: &ImportedRow<'_>) -> Option<Timestamp> {
        // Imports of earlier releases, and those that an undo has brought back, have no object.
        let is_of_source = |own: &&Assignment| own.source.is_object(row.object) || own.source.is_object(None);
        let own = self.iter().filter(is_of_source).rfind(|own| account.has_name_of(own))?;
        let (ended_at, _) = own.end.filter(|(_, cause)| *cause != EndCause::NewerImport)?;
        // This import may name several users, and the upgrade has given all of them its own time.
        let is_change = |other: &&Assignment| {
            let first = other.source.first_import();
            other.source.is_object(row.object)
                && first.is_some_and(|first| ![row.import, UNRECORDED].contains(&first))
        };
        let assigned = self.iter().filter(is_change).map(|other| other.first);
        let mentioned = self.iter().flat_map(|other| &other.mentions).filter(|it| it.object == row.object);
        assigned.chain(mentioned.map(|it| it.since)).all(|at| at <= ended_at).then_some(own.first)
    }

    fn mentions_mut(
        &mut self,
        row: &ImportedRow<'_>,
        is_wanted: impl Fn(&Assignment) -> bool,
    ) -> impl Iterator<Item = &mut Mention> {
        let mentions = self.iter_mut().filter(move |own| is_wanted(own)).flat_map(|own| &mut own.mentions);
        mentions.filter(|mention| mention.object == row.object)
    }
}
