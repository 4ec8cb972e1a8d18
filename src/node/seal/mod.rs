//! Sealing: a stolen disk, log or backup does not give away a key.
//!
//! A plaintext enters this module as a [`Secret`](strongroom_values::secret::Secret), at the node that received it. It
//! leaves as a [`Sealed`](strongroom_values::sealed::Sealed) record, a
//! [`Fingerprint`](strongroom_values::sealed::Fingerprint) or a custody proof. Only those are forwarded,
//! replicated and stored.
//!
//! There are three layers of keys:
//!
//! 1. Every node has a private [`NodeKey`] (an age X25519 identity), which never leaves it. The organisation
//!    keeps one or more [`OfflineIdentity`]s, of the same kind or of an age plugin.
//! 2. The [`Keyring`] holds the cluster's data keys. It is replicated as an age file, sealed to the
//!    recipients of all members and to the offline ones. Any single one of them opens it, and nobody else.
//! 3. Every record is sealed under its own key, derived from a data key and the place of the record
//!    ([`SealContext`]). A record that is moved to another place does not open.
//!
//! An age file says who can read it, not who wrote it. The keyring in the replicated state is genuine because
//! only members can propose entries to the log; the guard and TLS ensure that.

mod authority;
pub mod envelope;
mod error;
mod fingerprint;
mod identity_command;
mod keyring;
mod keyring_format;
mod node_key;
mod offline_identity;
mod plugin;
mod proofs;
mod recipient;
mod resealed;
mod sealed;
mod stand_in;
mod token;

pub use error::SealError;
pub use keyring::{DATA_KEYS_MAX, Keyring};
pub use keyring_format::KEYRING_FORMAT_VERSION;
pub use node_key::{NodeKey, offline_identity};
pub use offline_identity::{OfflineIdentity, Opener};
pub use recipient::{is_recipient, missing_plugins, offline_recipient, plugin_of};
pub use resealed::context_of;
pub use sealed::{Part, SealContext};
pub use token::Token;

#[cfg(test)]
mod tests;
