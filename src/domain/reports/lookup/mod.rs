//! Reads from the state, at whatever index it is given: the readers of all topics in one place, and the
//! [search](mod@find) for keys. Nothing here shows a secret: key records hold it sealed.

pub mod find;
mod user_filter;

pub use self::find::{
    FIND_BRIEFLY_ROWS_MAX, FIND_LIMIT_DEFAULT, FIND_LIMIT_MAX, FoundKey, FoundKeys, LookupError, Query, find,
    find_at, find_briefly, find_briefly_at,
};
pub use crate::access::lookup::{access, approval, approvals, denials, reveals, session_generation};
pub use crate::audit::lookup::{
    AUDIT_PAGE_MAX, audit_expiry, audit_head_at, heads, is_displaced, is_put_back, reconciled,
};
pub use crate::cluster::lookup::{cluster, departed, has_departed, keyring, node, nodes, resealing};
pub use crate::compliance::lookup::{
    compliance_policy, compliance_policy_record, exemption, exemption_requests,
};
pub use crate::keys::lookup::{history, key, keys_after, origin};
pub use crate::machines::lookup::{
    compliance, compliance_changes, inventory, is_last_report, last_contact, last_report, machine,
    user_domains,
};
pub use crate::policy::lookup::{policy, policy_record, policy_version};
pub use crate::state::features::feature_level;
