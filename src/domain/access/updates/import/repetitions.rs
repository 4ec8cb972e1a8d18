//! Limits the copies of a [statement](crate::access::updates::import::statements) that a nightly import repeats.
//!
//! A computer stores only a few copies. Suppose that every night's import says that Bob has replaced Ada, and the
//! imports of the stored copies are undone. Ada must not come back while another of those imports still stands. So the
//! computer remembers the imports of dropped copies, and an undo restores the newest copy that is not undone.

use strongroom_values::ids::{RequestId, Timestamp, UserName};
use strongroom_values::order::Order as _;

use crate::access::computer::Computer;
use crate::access::records::imports::{ImportStatement, Repetitions, dated_users};
use crate::access::records::undos::is_in_effect;
use crate::keys::sources::UNRECORDED;
use crate::state::{Rows, StateError};

/// Most stored copies of one statement: the first, and the newest ones. The copy that last
/// gave the computer back to its users is stored in addition.
const COPIES_MAX: usize = 3;
/// Most dropped copies whose imports are remembered. If those imports are undone too, the computer has no imported user
/// until its next import.
const REPETITIONS_MAX: usize = 12;

impl Repetitions {
    fn add(&mut self, copy: &ImportStatement) {
        self.copies.push((copy.at, copy.import));
        self.copies.order_by_key(|(at, _)| *at);
        if self.copies.len() > REPETITIONS_MAX {
            self.unrecorded_at = self.unrecorded_at.max(Some(self.copies.remove(0).0));
        }
    }

    /// Takes out the statement to add to `statements` when the import `undone` is removed from them: the newest dropped
    /// copy that is not undone, or else a placeholder that assigns nobody and keeps former users out.
    fn recall(
        &mut self,
        rows: &dyn Rows,
        statements: &[ImportStatement],
        undone: RequestId,
    ) -> Result<Option<ImportStatement>, StateError> {
        let mut remaining = statements.iter().filter(|row| row.import != undone);
        let kept_at = remaining.clone().rfind(|row| row.is_copy_of(&self.statement)).map(|row| row.at);
        while let Some((at, import)) = self.copies.pop_if(|(at, _)| Some(*at) > kept_at) {
            if is_in_effect(rows, import)? {
                return Ok(Some(ImportStatement { at, import, ..self.statement.clone() }));
            }
        }
        let is_needed = |at: &mut Timestamp| {
            remaining.any(|row| {
                row.has_other_users(&self.statement)
                    && kept_at.is_none_or(|kept| kept < row.at && row.at < *at)
            })
        };
        // Rows with older keys were outdated even if they came later, so the placeholder must come after them too.
        let outdated = statements.iter().filter(|row| {
            row.has_other_users(&self.statement)
                && row.made_at.is_some()
                && row.made_at < self.statement.made_at
        });
        Ok(self.unrecorded_at.take_if(is_needed).map(|at| ImportStatement {
            users: vec![UserName::forgotten()],
            ..ImportStatement::without_users(
                UNRECORDED,
                outdated.map(|row| row.at).fold(at, Timestamp::max),
                None,
            )
        }))
    }
}

impl ImportStatement {
    /// A correction does more than a plain row, so only another correction is a copy of it.
    fn is_copy_of(&self, other: &Self) -> bool {
        self.says_the_same(other) && (self.users.is_empty() || self.overrules == other.overrules)
    }

    fn has_other_users(&self, other: &Self) -> bool {
        !self.users.is_empty() && !other.users.is_empty() && self.users != other.users
    }
}

impl Computer {
    /// Makes room for `new` by dropping one of the stored statements that say the same.
    pub(super) fn drop_repetition(&mut self, new: &ImportStatement) {
        let is_same = |old: &ImportStatement| old.is_copy_of(new);
        let copies = Vec::from_iter((0..self.imports.len()).filter(|place| is_same(&self.imports[*place])));
        let last_return = (copies.len() >= COPIES_MAX).then(|| self.last_return(new)).flatten();
        let mut spare = copies.iter().skip(1).take((copies.len() + 1).saturating_sub(COPIES_MAX));
        let Some(place) = spare.find(|place| Some(**place) != last_return) else { return };
        let (statements, repetitions) = (&mut self.row.imports, &mut self.usage.repetitions);
        let dropped = statements.remove(*place);
        // The row with the newest key is also needed to outdate rows with older keys that come later.
        let is_of_newest_key = !new.users.is_empty()
            && new.made_at.is_some()
            && dated_users(statements).all(|(at, _)| Some(at) <= new.made_at);
        if !(is_of_newest_key || statements.iter().any(|row| row.has_other_users(new))) {
            return;
        }
        repetitions.retain(|repetition| statements.iter().any(|old| old.is_copy_of(&repetition.statement)));
        let place = repetitions
            .iter()
            .position(|repetition| repetition.statement.is_copy_of(new))
            .unwrap_or_else(|| {
                let statement = ImportStatement { has_new_key: false, ..dropped.clone() };
                repetitions.push(Repetitions { statement, copies: Vec::new(), unrecorded_at: None });
                repetitions.len() - 1
            });
        repetitions[place].add(&dropped);
    }

    /// Restores the dropped statements that are needed once `import` is undone.
    pub(crate) fn recall_repetitions(
        &mut self,
        rows: &dyn Rows,
        import: RequestId,
    ) -> Result<(), StateError> {
        let statements = &mut self.row.imports;
        for repetition in &mut self.usage.repetitions {
            if statements.iter().any(|row| row.import == import && row.is_copy_of(&repetition.statement))
                && let Some(recalled) = repetition.recall(rows, statements, import)?
            {
                statements
                    .insert(statements.iter().take_while(|row| row.at <= recalled.at).count(), recalled);
            }
        }
        Ok(())
    }

    /// The index of the first copy of `new` after the last import that had other users. If that copy were dropped,
    /// undoing the newest copies would bring those users back.
    fn last_return(&self, new: &ImportStatement) -> Option<usize> {
        let (statements, newest_key) = (&self.imports, dated_users(&self.imports).map(|(at, _)| at).max());
        let has_same_users =
            |import| statements.iter().chain([new]).any(|row| row.import == import && row.says_the_same(new));
        let is_of_others = |old: &ImportStatement| {
            let is_outdated = old.made_at.is_some() && old.made_at < newest_key;
            old.has_other_users(new) && !is_outdated && !has_same_users(old.import)
        };
        (statements.iter().rposition(is_of_others)?..statements.len())
            .find(|place| statements[*place].is_copy_of(new))
    }
}
