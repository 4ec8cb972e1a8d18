//! An officer's changes to the users and devices of a computer. [`ties`](crate::ties) decides what follows from them.
//!
//! | file | contents |
//! |---|---|
//! | `commands` | assigns and removes users, accepts and rejects devices, and releases a computer's name |
//! | `assign` | which keys an officer means by assigning a user |

mod assign;
pub mod commands;
