//! The stored rows of access control, as plain data, with the small methods that read them and keep them within bounds.
//! The rules that change and interpret the rows are in the layers above.
//!
//! A computer has two rows: [`machine_access::MachineAccess`], which is a released type and therefore cannot change,
//! and [`usage::Usage`], which holds the fields that were added later.
//!
//! | module | contents |
//! |---|---|
//! | [`machine_access`], [`usage`] | the two rows of a computer |
//! | [`assignments`] | the links between people and a computer |
//! | [`devices`] | the devices that have used a computer's name, and how far each is trusted |
//! | [`drives`] | the system volume, and the keys of earlier disks |
//! | [`labels`] | the name, serial number and OU that a device or an import gives for a computer |
//! | [`life`] | retirement, loss and purge |
//! | [`imports`] | what each import said about a computer's users |
//! | [`guesses`] | conclusions from imports that two names mean one computer |
//! | [`witnesses`], [`undos`] | the imports that support a fact, and whether they were undone |
//! | [`renames`], [`lost_users`] | the renames and users that a restore has lost |
//! | [`releases`] | when a person's name was released for reuse |
//! | [`key_past`] | the past of a key, such as its former computers |
//! | [`reason`], [`denial`] | why a person does or does not get a key, and why a request is denied |
//! | [`control`] | the switch for two-person control |
//! | [`lookup`] | the single-row reads that the lower layers need |

pub mod assignments;
pub mod control;
pub mod denial;
pub mod devices;
pub mod drives;
pub mod guesses;
pub mod imports;
pub mod key_past;
pub mod labels;
pub mod life;
pub mod listings;
pub mod lookup;
pub mod lost_users;
pub mod machine_access;
pub mod reason;
pub mod releases;
pub mod renames;
pub mod undos;
pub mod usage;
pub mod witnesses;
