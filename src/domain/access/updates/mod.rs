//! How events change a computer's record. Most functions here change a loaded `Computer` in memory. Their callers in
//! `apply` check permissions, store the result and write the audit trail.
//!
//! | module | what it is for |
//! |---|---|
//! | `agent` | what devices send: keys, sign-ins and reports |
//! | `import` | the rows of an import, and the undo of an import |
//! | `officer` | an officer's commands |
//! | `salvage` | what a salvage has found out about changes that a restore lost |
//! | `assignments` | ends assignments, and limits their number |
//! | `key_marks` | marks keys as proved, withheld, closed and so on |
//! | `labels` | the names, serial number, OU and TPM state |

pub(crate) mod agent;
pub(crate) mod assignments;
pub(crate) mod import;
pub(crate) mod key_marks;
pub(crate) mod labels;
pub(crate) mod officer;
pub(crate) mod salvage;
