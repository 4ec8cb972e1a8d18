//! The notes of an imported row, as a message.

use strongroom_domain::command::filing::{Renaming, RowNotes};

use super::ImportNotes;

impl From<RowNotes> for ImportNotes {
    fn from(notes: RowNotes) -> Self {
        let RowNotes { overrules, is_disclosed: disclosed, is_invalid: invalid, is_retired: retired, rename } =
            notes;
        Self {
            overrules,
            disclosed,
            invalid,
            retired,
            may_rename: rename != Renaming::Never,
            at_end: rename == Renaming::Now,
        }
    }
}
