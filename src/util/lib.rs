//! Small tools that several crates of Strongroom use. They know nothing about keys or clusters.

pub mod error;
pub mod metrics;
pub mod mutex;
pub mod net;
pub mod opaque;
pub mod private_file;
pub mod shell;
pub mod task;
