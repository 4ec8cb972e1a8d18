//! A nightly import repeats its [statements](super::imports), and a machine keeps only a few. If those are undone, a former user must
//! not return while another import of the hand-over stands.

use crate::access::computer::Computer;
use crate::access::records::imports::{ImportStatement, Repetitions, dated_users};
use crate::access::records::undos::stands;
use crate::keys::sources::UNRECORDED;
use crate::order::Order as _;
use crate::state::{Rows, StateError};
use crate::values::ids::{RequestId, Timestamp, UserName};

/// Most copies of one statement: the first, and the newest ones. From level 13 on, the one that last gave the machine back to its
/// users is kept besides.
const COPIES_MAX: usize = 3;
/// Most imports that are remembered besides. If these are undone too, the machine has no imported user until its next import.
const REPETITIONS_MAX: usize = 12;

impl Repetitions {
    fn add(&mut self, copy: &ImportStatement) {
        self.copies.push((copy.at, copy.import));
        self.copies.order_by_key(|(at, _)| *at);
        if self.copies.len() > REPETITIONS_MAX {
            self.unrecorded_at = self.unrecorded_at.max(Some(self.copies.remove(0).0));
        }
    }

    /// Takes out what must join `all` when `undone` leaves them: the newest copy that stands, or a statement that names nobody.
    fn recall<R: Rows>(
        &mut self,
        rows: &R,
        all: &[ImportStatement],
        undone: RequestId,
    ) -> Result<Option<ImportStatement>, StateError> {
        let mut left = all.iter().filter(|own| own.import != undone);
        let kept_at = left.clone().rfind(|own| own.is_copy_of(&self.statement)).map(|own| own.at);
        while let Some((at, import)) = self.copies.pop_if(|(at, _)| Some(*at) > kept_at) {
            if stands(rows, import)? {
                return Ok(Some(ImportStatement { at, import, ..self.statement.clone() }));
            }
        }
        let is_needed = |at: &mut Timestamp| {
            left.any(|own| {
                own.has_other_users(&self.statement)
                    && kept_at.is_none_or(|kept| kept < own.at && own.at < *at)
            })
        };
        // The rows of older keys have counted as outdated, however late they came.
        let outdated = all.iter().filter(|own| {
            own.has_other_users(&self.statement)
                && own.made_at.is_some()
                && own.made_at < self.statement.made_at
        });
        Ok(self.unrecorded_at.take_if(is_needed).map(|at| ImportStatement {
            users: vec![UserName::forgotten()],
            ..ImportStatement::without_users(
                UNRECORDED,
                outdated.map(|own| own.at).fold(at, Timestamp::max),
                None,
            )
        }))
    }
}

impl ImportStatement {
    /// A correction does more than a plain row, so only another correction repeats it.
    fn is_copy_of(&self, other: &Self) -> bool {
        self.says_the_same(other) && (self.users.is_empty() || self.overrules == other.overrules)
    }

    fn has_other_users(&self, other: &Self) -> bool {
        !self.users.is_empty() && !other.users.is_empty() && self.users != other.users
    }
}

impl Computer {
    /// Makes room for `new` among the statements that say the same.
    pub(super) fn drop_repetition(&mut self, new: &ImportStatement) {
        let is_same = |old: &ImportStatement| {
            if self.is_level_12 { old.says_the_same(new) } else { old.is_copy_of(new) }
        };
        let same = Vec::from_iter((0..self.imports.len()).filter(|place| is_same(&self.imports[*place])));
        let back = (!self.is_level_12 && same.len() >= COPIES_MAX).then(|| self.last_return(new)).flatten();
        let mut spare = same.iter().skip(1).take((same.len() + 1).saturating_sub(COPIES_MAX));
        let Some(place) = spare.find(|place| Some(**place) != back) else { return };
        let (all, known) = (&mut self.released.imports, &mut self.usage.repetitions);
        let dropped = all.remove(*place);
        // The row of the newest key also outdates the rows that come later.
        let is_of_newest_key = !new.users.is_empty()
            && new.made_at.is_some()
            && dated_users(all).all(|(at, _)| Some(at) <= new.made_at);
        if self.is_level_12 || !(is_of_newest_key || all.iter().any(|own| own.has_other_users(new))) {
            return;
        }
        known.retain(|own| all.iter().any(|old| old.is_copy_of(&own.statement)));
        let place = known.iter().position(|own| own.statement.is_copy_of(new)).unwrap_or_else(|| {
            let statement = ImportStatement { has_new_key: false, ..dropped.clone() };
            known.push(Repetitions { statement, copies: Vec::new(), unrecorded_at: None });
            known.len() - 1
        });
        known[place].add(&dropped);
    }

    /// Brings back the dropped statements that count once `import` is undone.
    pub(crate) fn recall_repetitions<R: Rows>(
        &mut self,
        rows: &R,
        import: RequestId,
    ) -> Result<(), StateError> {
        let all = &mut self.released.imports;
        for known in &mut self.usage.repetitions {
            if all.iter().any(|own| own.import == import && own.is_copy_of(&known.statement))
                && let Some(recalled) = known.recall(rows, all, import)?
            {
                all.insert(all.iter().take_while(|own| own.at <= recalled.at).count(), recalled);
            }
        }
        Ok(())
    }

    /// The place of the first statement like `new` since an import had other users. Without it, an undo of the newest ones would
    /// bring those users back.
    fn last_return(&self, new: &ImportStatement) -> Option<usize> {
        let (all, newest_key) = (&self.imports, dated_users(&self.imports).map(|(at, _)| at).max());
        let has_them =
            |import| all.iter().chain([new]).any(|own| own.import == import && own.says_the_same(new));
        let is_of_others = |old: &ImportStatement| {
            let is_outdated = old.made_at.is_some() && old.made_at < newest_key;
            old.has_other_users(new) && !is_outdated && !has_them(old.import)
        };
        (all.iter().rposition(is_of_others)?..all.len()).find(|place| all[*place].is_copy_of(new))
    }
}
