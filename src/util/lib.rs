//! Small tools that several crates of Strongroom use. They know nothing about keys or clusters.

pub mod error;
pub mod metrics;
pub mod mutex;
#[doc(hidden)]
pub mod net;
#[doc(hidden)]
pub mod opaque;
pub mod private_file;
#[doc(hidden)]
pub mod shell;
pub mod task;
