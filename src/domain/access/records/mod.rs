//! The stored rows of access control, as plain data, with the small methods that read them and keep them within bounds.
//! The rules that change and interpret the rows are in the layers above.
//!
//! | module | contents |
//! |---|---|
//! | [`machine_access`], [`usage`] | the two rows of a computer |
//! | [`assignments`] | the people who are named for a computer, and their ties to its keys |
//! | [`devices`] | the devices that have used a computer's name, and how far each is trusted |
//! | [`drives`] | the system volume, and the keys of earlier disks |
//! | [`labels`] | the name, serial number and OU that a device or an import gives for a computer |
//! | [`life`] | retirement, loss and purge |
//! | [`undos`] | whether an import was undone |
//! | [`departures`] | when a user name lost its holder |
//! | [`key_past`] | the past of a key, such as its former computers |
//! | [`reason`], [`denial`] | why a person does or does not get a key, and why a request is denied |
//! | [`control`] | the switch for two-person control |
//! | [`lookup`] | the single-row reads that the lower layers need |

pub mod assignments;
pub mod control;
pub mod denial;
pub mod departures;
pub mod devices;
pub mod drives;
pub mod key_past;
pub mod labels;
pub mod life;
pub mod listings;
pub mod lookup;
pub mod machine_access;
pub mod reason;
pub mod undos;
pub mod usage;
