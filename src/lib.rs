//! Strongroom: a replicated escrow for disk-encryption recovery keys and compliance records.
//!
//! This library calls a cluster, and verifies what the cluster signs. It is the crate `strongroom-client` under the
//! name of the program: begin with [`client`]. A program that depends on that crate directly does not build the server.

pub use strongroom_client as client;
pub use strongroom_client::{metadata, proto, secret, signed, tls};
