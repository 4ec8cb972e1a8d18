//! How a computer's record changes when a device calls. A device is an enrolled agent, or a fleet key: the token with
//! which Macs check in. A `device` of `None` is a fully trusted caller, such as one with a manually issued certificate.
//!
//! | module | what it is for |
//! |---|---|
//! | `devices` | adds devices, and changes how far they are trusted |
//! | `keys` | what a new or resent key proves about its sender |
//! | `drives` | finds locked drives, and keys that have left the computer |
//! | `system_volume` | detects a reinstallation from the keys alone, for callers without a device |

pub(crate) mod devices;
pub(crate) mod drives;
pub(crate) mod keys;
pub(crate) mod system_volume;
