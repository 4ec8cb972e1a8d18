//! What a node and its callers must agree on: the messages, the metadata, mutual TLS, and signed statements.

pub mod clock;
pub mod metadata;
pub mod proto;
pub mod signed;
pub mod tls;

use strongroom_domain::{self as domain, secret};
use strongroom_util::{error, mutex, private_file, task};
