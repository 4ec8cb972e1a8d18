pub(crate) mod accounts;
mod joiners;
pub mod lookup;
pub(crate) mod names;
mod renames;
