//! A temporary copy of a state in which each row is converted. It takes disk space, and little memory.

use std::path::Path;
use std::sync::Arc;

use strongroom_rows::StateError;

use super::StoreError;
use super::applied::Applied;
use super::database::Database;
use super::files::temporary_folder;
use super::memtable::Changes;
use super::shared::{OpenDatabase, SharedState};
use super::view::{View, short_key, unless_damaged};

/// Rows written to the copy at once.
const LOAD_BATCH_ROWS: usize = 256;

/// Memory of sled's cache for the copy.
const CACHE_BYTES: u64 = 8 * 1024 * 1024;

/// Takes the table, the key and the value of a row.
pub type PutRow<'a> = &'a mut dyn FnMut(u8, &[u8], Vec<u8>);
/// The table, the key and the value of a row; `None` behind the last one.
pub type NextRow<'a> = Option<(u8, &'a [u8], &'a [u8])>;

impl View {
    /// A state at the same position with the rows that `convert` makes of each row here, and of their end.
    /// It must make no key twice. The copy is in a new folder in `parent`, which goes with its last view. Blocks.
    ///
    /// `on_damage` gets each error of `convert`, and one that ends the reading early. Unless it returns that error, the copy
    /// just lacks those rows.
    ///
    /// # Errors
    /// [`StoreError::Damaged`] if entries were applied since the state was opened; [`StoreError::Io`].
    pub fn rewritten(
        &self,
        parent: &Path,
        mut convert: impl FnMut(NextRow<'_>, PutRow<'_>) -> Result<(), StateError>,
        mut on_damage: impl FnMut(StoreError) -> Result<(), StoreError>,
    ) -> Result<Self, StoreError> {
        let folder = temporary_folder(parent)?;
        let database = Database::open(folder.path(), CACHE_BYTES)?;
        let (mut applied, mut batch) =
            (Applied { position: self.at_rest()?.position, ..Applied::default() }, Changes::new());
        let mut rows = self.database.rows();
        let mut has_more = true;
        while has_more {
            let row = unless_damaged(|| rows.next().transpose())
                .or_else(|error| on_damage(error).map(|()| None))?;
            has_more = row.is_some();
            let row = row.as_ref().map(|(key, value)| (key[0], &key[1..], &value[..]));
            let converted = convert(row, &mut |table, key, value| {
                let key = short_key(table, key).into_vec();
                applied.change(&key, None, Some(&value));
                batch.insert(key.into(), Some(value.into()));
            });
            converted.or_else(|error| on_damage(error.into()))?;
            if batch.len() >= LOAD_BATCH_ROWS {
                database.write(&std::mem::take(&mut batch), &applied)?;
            }
        }
        database.write(&batch, &applied)?;
        let view = SharedState::new(OpenDatabase::new(database, applied)?, usize::MAX, usize::MAX).view()?;
        Ok(Self { _folder: Some(Arc::new(folder)), ..view })
    }

    /// Reads all rows, and checks that they are those that were written. A copy gets a digest of its own, which would hide
    /// any damage. Blocks.
    ///
    /// # Errors
    /// [`StoreError::Damaged`].
    pub fn verify(&self) -> Result<(), StoreError> {
        let is_intact = self.at_rest()?.describes(&self.database.read_apart(Database::recount)?);
        is_intact
            .then_some(())
            .ok_or_else(|| StoreError::Damaged("its contents do not match its checksum".to_owned()))
    }

    /// The digest and the counts of the database, which must have all rows of this state.
    pub(super) fn at_rest(&self) -> Result<Applied, StoreError> {
        let applied = Some(self.database.applied()?.unwrap_or_default());
        let applied = applied.filter(|applied| applied.position == self.position);
        applied.ok_or_else(|| StoreError::Damaged("it has changed while it was being copied".to_owned()))
    }
}

#[cfg(test)]
mod tests {
    use strongroom_rows::Tables as _;

    use super::*;

    /// A state with the values `a` and `b` in table 1, whose digest counts only the `counted` first of them.
    fn state(folder: &Path, counted: usize) -> View {
        let rows = [([1, 1], "a"), ([1, 2], "b")];
        let (database, mut applied) = (Database::open(folder, CACHE_BYTES).unwrap(), Applied::default());
        rows[..counted].iter().for_each(|(key, value)| applied.change(key, None, Some(value.as_bytes())));
        database
            .write(&rows.map(|(key, value)| (key.to_vec().into(), Some(value.into()))).into(), &applied)
            .unwrap();
        SharedState::new(OpenDatabase::new(database, applied).unwrap(), usize::MAX, usize::MAX)
            .view()
            .unwrap()
    }

    /// Moves `b` to table 2, and fails on any other value.
    fn convert(row: NextRow<'_>, put: PutRow<'_>) -> Result<(), StateError> {
        let Some((_, key, value)) = row else { return Ok(()) };
        (value == b"b").then(|| put(2, key, b"B".to_vec())).ok_or_else(|| StateError("undecodable".into()))
    }

    #[test]
    fn a_row_that_cannot_be_converted_fails_the_copy_or_is_left_out_and_the_copy_goes_with_its_view() {
        let (folder, scratch) = (tempfile::tempdir().unwrap(), tempfile::tempdir().unwrap());
        let view = state(folder.path(), 2);
        assert!(view.rewritten(scratch.path(), convert, Err).is_err());
        let copy = view.rewritten(scratch.path(), convert, |_| Ok(())).unwrap();
        assert_eq!([1, 2].map(|table| copy.range(table, &[], None, 9).unwrap()), [vec![], vec!["B"]]);
        copy.verify().unwrap();
        drop(copy);
        assert_eq!(std::fs::read_dir(scratch.path()).unwrap().count(), 0);
    }

    #[test]
    fn rows_that_do_not_match_their_digest_are_found() {
        let folder = tempfile::tempdir().unwrap();
        assert!(matches!(state(folder.path(), 1).verify(), Err(StoreError::Damaged(_))));
    }
}
