//! The released forms of what has [grown](crate::state::growth): the old types, the old signatures as wrappers, and the readers
//! of facts that were stored as text. Each item is exported under its released path. No rule is decided here.
//!
//! `legacy` is the counterpart for behaviour: it names the rules of earlier feature levels.

pub mod audit;
pub mod command;
pub mod disclosure;
mod reports;
pub mod source;
