//! Which computer a row of an import belongs to. A name alone is not enough, because computers are renamed and names
//! are reused. These modules read the state, and write nothing.
//!
//! | module | contents |
//! |---|---|
//! | `labels` | matches a row by its name and serial number |
//! | `sources` | matches a row by the ID that Entra, Fleet or Jamf has for the computer |
//! | `split_records` | finds two records that are probably one renamed computer |
//! | `stated_users` | whether the users in a row are left out before it is committed |

pub(crate) mod computer_rows;
pub mod key_rows;
pub mod preview;
pub mod sources;
pub(crate) mod stated_users;
pub(crate) mod undo;

pub use self::stated_users::StatedUsers;
