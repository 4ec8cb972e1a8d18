//! The values that the client, the wire and the rules share. They are checked when they are made. Nothing here is a
//! stored row or decides about a key, and nothing has a clock or does I/O.
//!
//! | module | contents |
//! |---|---|
//! | [`ids`] | ids, names, identities and timestamps |
//! | [`secrets`] | the kinds of recovery secrets, and the canonical form of each |
//! | [`secret`], [`sealed`] | a secret in memory, and a secret as it is stored |
//! | [`deposit`], [`inventory`], [`limits`] | keys and machines as a caller sends them, and how large they may be |
//! | [`key_state`] | the stages of a key's life |
//! | [`words`], [`requirements`] | the states of drives, and what the compliance policy demands of them |
//! | [`certificates`] | what is read from certificates and revocation lists |
//! | [`lineage`] | which of two related clusters serves |
//! | [`refusal`] | why a command is refused |
//! | [`tally`] | counts of recent events, for limits |
//! | [`times`], [`typed`], [`json`], [`text`] | times, typed names, JSON documents and text files, as input |
//! | [`digest`], [`named!`], [`order`] | hashes of several fields, enums whose values have names, and sorting |
//! | [`mutation`] | rules that are broken on purpose, for tests |

#![deny(clippy::disallowed_methods, clippy::disallowed_types)]

pub mod certificates;
pub mod deposit;
pub mod digest;
pub mod ids;
pub mod inventory;
pub mod json;
pub mod key_state;
pub mod limits;
pub mod lineage;
pub mod mutation;
mod named;
pub mod order;
pub mod refusal;
pub mod requirements;
pub mod sealed;
pub mod secret;
pub mod secrets;
pub mod tally;
pub mod text;
pub mod times;
pub mod typed;
pub mod words;
