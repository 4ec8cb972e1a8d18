//! Changes to what a computer is called. A name alone is not enough to find a computer, because computers are renamed
//! and names are reused.
//!
//! | file | contents |
//! |---|---|
//! | `labels` | stores the name, serial number and OU that a device or an import gives |
//! | `place` | the computer that an imported row means by its name and serial number |
//! | `merge`, `absorb` | rename a computer, or merge two records of it |
//! | `review` | joins computers that are stored twice |
//! | `split_records` | finds two records that are probably one renamed computer |

mod absorb;
pub(crate) mod labels;
pub(crate) mod merge;
mod place;
pub mod review;
pub mod split_records;
