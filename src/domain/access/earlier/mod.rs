//! The rules and rows of earlier feature levels.
//!
//! | module | contents |
//! |---|---|
//! | `level_11` | the plain list of users, as assignments |
//! | `level_12` | the rules by which rights hung on the name of a machine |
//! | `upgrade` | what a row of level 12 tells of the use of its machine |

pub(super) mod level_11;
mod level_12;
mod upgrade;
