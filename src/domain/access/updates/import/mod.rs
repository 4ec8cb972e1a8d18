//! How imports change a computer's record, and how an undo takes that back.
//!
//! | module | what it is for |
//! |---|---|
//! | `users` | applies one row to the assignments |
//! | `statements` | stores what each row said, and replays the rows after an undo or a correction |
//! | `repetitions` | limits the copies of a row that a nightly import repeats |
//! | `owner_changes` | closes the previous owner's keys |
//! | `other_names` | one person under different names in different sources |
//! | `listings` | Entra devices with the same name |
//! | `guesses` | what supports the conclusion that two names mean one computer |
//! | `retirement` | whether an import has retired the computer |

pub(crate) mod guesses;
pub(crate) mod listings;
pub(crate) mod other_names;
pub(crate) mod owner_changes;
pub(crate) mod repetitions;
pub(crate) mod retirement;
pub(crate) mod statements;
pub(crate) mod users;
