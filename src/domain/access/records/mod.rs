//! TODO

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
pub mod source_ids;
pub mod undos;
pub mod usage;
pub mod witnesses;
