//! How events change a computer's record. Most functions here change a loaded `Computer` in memory. Their callers in
//! `apply` check permissions, store the result and write the audit trail.
//!
//! | module | what it is for |
//! |---|---|
//! | `agent` | what devices send: keys and reports |
//! | `import` | what imports say about devices and retirements |
//! | `officer` | an officer's commands |
//! | `key_marks` | marks keys as proved, withheld, closed and so on |
//! | `labels` | the names, serial number, OU and TPM state |

pub(crate) mod agent;
pub(crate) mod import;
pub(crate) mod key_marks;
pub(crate) mod labels;
pub(crate) mod officer;
