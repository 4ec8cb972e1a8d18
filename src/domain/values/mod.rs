//! Values that are checked when they are made, and the readers of what people and programs write.

pub(crate) mod digest;
pub mod ids;
pub mod json;
pub(crate) mod named;
pub mod refusal;
pub mod sealed;
pub mod secret;
pub mod secrets;
pub mod tally;
#[doc(hidden)]
pub mod text;
pub mod times;
pub mod typed;
