//! The gRPC side of the [service](crate::service): thin adapters for clients, and the calls between nodes.
//!
//! | module | what it does |
//! |---|---|
//! | `adapters` | one line or a few for each method: finds the caller and calls the operation |
//! | [`status`] | errors as gRPC statuses |
//! | [`peer`] | the service for other nodes |
//! | [`authz`] | which node calls, and whether it may |

mod adapters;
pub mod authz;
pub mod peer;
mod sizes;
pub mod status;

use std::net::SocketAddr;

use futures_util::stream::BoxStream;
use futures_util::{StreamExt as _, TryStreamExt as _};
use strongroom_domain::callers::{Operation, allows};
use strongroom_protocol::tls::PeerCertificate;
use tonic::{Request, Response, Status};

use crate::service::authz::{Caller, no_certificate};
use crate::service::{ResponseStream, Service, ServiceError};

/// The other end of a connection. Every request on the connection carries it as an extension.
#[derive(Clone)]
pub struct CallerConnection {
    /// The certificate proved in the handshake.
    pub certificate: PeerCertificate,
    /// The remote address.
    pub address: SocketAddr,
}

/// What a streaming method returns.
type StatusStream<T> = BoxStream<'static, Result<T, Status>>;

fn connection<T>(request: &Request<T>) -> Result<&CallerConnection, ServiceError> {
    request.extensions().get().ok_or_else(no_certificate)
}

/// The caller of a request. A profile acts in a role that may do the first of `operations`, or else the next.
fn caller_of<T>(
    service: &Service,
    request: &Request<T>,
    operations: &[Operation],
) -> Result<Caller, ServiceError> {
    // A program that embeds the node may name the caller. Nothing on the wire can set an extension.
    if let Some(caller) = request.extensions().get::<Caller>() {
        return Ok(caller.clone());
    }
    let CallerConnection { certificate, address } = connection(request)?;
    let fits = |role| operations.iter().position(|operation| allows(role, *operation));
    let caller = service.acting(service.caller_with(certificate.clone(), *address), fits);
    Ok(service.root_as_operator(caller, operations))
}

/// The stream of an operation as a gRPC response.
fn streamed<T: 'static>(answers: ResponseStream<T>) -> Response<StatusStream<T>> {
    Response::new(answers.map_err(Status::from).boxed())
}
