//! The reports of devices on their volumes, and their history.

pub mod codes;
pub mod contact;
pub(crate) mod document;
pub mod facts;
pub mod history;
mod lenient;
pub mod record;
pub mod state;
pub mod state_at;
pub mod words;
