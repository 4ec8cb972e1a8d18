//! What imports of accounts and officers change about [people](crate::people). A person's ties, profiles and requests
//! end with their account, so these commands reach into several topics.
//!
//! | file | contents |
//! |---|---|
//! | `accounts` | imports accounts with their status, and disables leavers |
//! | `names` | links the names of a person, and releases a name for its next holder |
//! | `joiners`, `renames` | pass a name on to a new account, and tell a renamed account from a wrong link |
//! | `lookup` | what an import needs to know before it disables anybody |

pub(crate) mod accounts;
mod joiners;
pub mod lookup;
pub(crate) mod names;
mod renames;
