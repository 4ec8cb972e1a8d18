//! How stored values gain variants and fields after their release. `docs/CONTRIBUTING.md` has a recipe for each kind.
//!
//! A released type cannot change: bincode stores its fields by position, and programs take it apart. So an addition
//! stands *beside* the released value, and is stored with the names of its fields, which lets it grow in turn. A value
//! without an addition has exactly its released bytes. A release refuses an addition that it does not know, so only a
//! new [feature level](super::features) may write one.
//!
//! | type | adds |
//! |---|---|
//! | [`Grown`] | variants to an enum |
//! | [`WithFields`] | fields to an enum, and so to the value that contains it |
//! | [`AddedRow`] | fields to a row, or a new table |
//! | [`WithSettings`] | settings to a policy |
//!
//! [`latest`](crate::latest) has the types that have grown.

mod by_name;
mod rows;
mod settings;
#[cfg(test)]
mod tests;
mod variants;

pub(super) use self::rows::added_fields_of;
pub use self::rows::{AddedRow, Hosted, NEW_TABLES_FROM};
pub use self::settings::{AddedSettings, Document, WithSettings};
pub(crate) use self::variants::Undecoded;
pub use self::variants::{Grown, WithFields};
