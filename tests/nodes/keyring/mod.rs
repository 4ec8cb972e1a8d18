//! The keyring in life, with real processes: nothing new is sealed with a data key that a removed node has.

mod identities;
mod lagging;
mod recipients;
mod rotation;
mod stored;
