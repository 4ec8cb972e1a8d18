//! Keys and computers from other systems. [`import_log`](crate::import_log) has the record of each import.
//!
//! | file | contents |
//! |---|---|
//! | `key_rows`, `computer_rows` | store the rows of an import |
//! | `sources` | matches a row by the ID that Entra, Fleet or Jamf has for the computer |

//! | `preview` | applies rows to a copy of the state, for a dry run |
//! | `undo` | takes an import back |

pub(crate) mod computer_rows;
pub mod key_rows;
pub mod preview;
pub mod sources;

pub(crate) mod undo;
