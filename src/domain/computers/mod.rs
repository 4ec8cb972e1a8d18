//! Everything that is known of a computer. The code also calls it a *machine*. Every known computer has one
//! row, a [`Computer`].
//!
//! | file | contents |
//! |---|---|
//! | [`row`] | that row, and what lies beside it |
//! | [`access`](mod@access) | the part of it that says who uses the computer, and what it is called |
//! | `exemption` | its exemption from the compliance policy |
//! | `basics`, `edit` | create it, and change its users, devices and names |
//! | `names` | which computer a name means, and its labels |
//! | `devices` | the agents that have used its name, and how far each is trusted |
//! | `users` | hands sign-ins and imported rows to the rule of ties, and asks that rule |
//! | `keys` | its keys, and what it records about each |
//! | `reported` | the reports of its device, their history, and the last contact |
//! | `life` | its retirement and loss |
//! | `need` | whether its keys require approval |
//! | `scope` | whether a help desk that is limited to groups serves it |
//! | `concerns` | what its findings depend on, apart from its reports |
//! | `past` | what was true of it before, for reports of a past day |

pub mod access;
pub(crate) mod basics;
pub mod concerns;
pub mod devices;
pub(crate) mod edit;
mod events;
pub mod exemption;

pub mod keys;
pub mod life;

pub mod lookup;
pub mod names;
pub mod need;
pub mod past;
pub mod reported;
pub mod row;
pub mod scope;
pub(crate) mod users;

pub use self::access::Access;
pub use self::events::ComputerEvent;
pub use self::keys::stored::{
    add_key, all_keys_of, archived_keys_of, change_key, first_keys_of, key, key_of, keys_after, keys_of,
    recent_keys_of, remove_key, stored_key,
};
pub use self::lookup::{
    access, compliance, compliance_changes, exemption, inventory, is_last_report, last_contact, last_report,
    machine, of_user, required, user_domains,
};
pub(crate) use self::lookup::{access_of, reported_volumes, source_ids_of, stated_ids_of};
pub use self::row::{Computer, change};
pub use self::users::ListedObject;

/// Most users that come with a salvaged key.
pub const USERS_PER_MACHINE_MAX: usize = 64;
/// The maximum number of computers in one command.
pub const MACHINES_PER_ENTRY_MAX: usize = 256;
