//! The keyring on running clusters. No new secret is sealed with a data key that a removed node has.

mod identities;
mod lagging;
mod recipients;
mod rotation;
mod stored;
