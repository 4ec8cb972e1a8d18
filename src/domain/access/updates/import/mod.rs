//! How imports change a computer's record.
//!
//! | module | what it is for |
//! |---|---|
//! | `listings` | Entra devices with the same name |
//! | `retirement` | whether an import has retired the computer |

pub(crate) mod listings;
pub(crate) mod retirement;
