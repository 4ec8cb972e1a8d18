//! Reading a stream message by message.

use std::time::{Duration, Instant};

use strongroom_protocol::metadata::{HINT_KEY, TraceId};
use tokio::time::timeout;
use tonic::transport::Channel;
use tonic::{Code, Response, Status, Streaming};

use super::attempts::made_here;
use super::{Budget, Client, ClientError, EndpointTrouble};

impl Client {
    /// Opens a stream at the first node that sends a first message within `patience`. Returns that message, the
    /// rest of the stream, and the id of the call.
    pub(super) async fn begin_stream<T: Send, F>(
        &self,
        patience: Duration,
        open: impl Fn(Channel, Budget) -> F + Sync,
    ) -> Result<(T, Streaming<T>, TraceId), ClientError>
    where
        F: Future<Output = Result<Response<Streaming<T>>, Status>> + Send,
    {
        let (trace, began) = (TraceId::draw(), Instant::now());
        let mut troubles: Vec<EndpointTrouble> = Vec::new();
        for _ in 0..self.pool.endpoints() {
            let opened = self.pool.call_from(trace.clone(), &open);
            let (mut stream, endpoint) = match opened.await {
                Ok(opened) => opened,
                Err(ClientError::Unavailable { troubles: others, .. }) if !troubles.is_empty() => {
                    let known =
                        |other: &EndpointTrouble| troubles.iter().any(|one| one.endpoint == other.endpoint);
                    let others: Vec<_> = others.into_iter().filter(|other| !known(other)).collect();
                    troubles.extend(others);
                    break;
                }
                Err(error) => return Err(error),
            };
            // This endpoint failed before, so the remaining ones do not answer.
            if troubles.iter().any(|trouble| trouble.endpoint == endpoint.address()) {
                break;
            }
            match message(&mut stream, patience).await {
                Ok(first) => return Ok((first, stream, trace)),
                Err(status) => {
                    let trouble = endpoint.broke_off(status);
                    troubles.push(trouble.map_err(|error| error.with_request_id(&trace))?);
                }
            }
        }
        Err(ClientError::Unavailable {
            waited: began.elapsed(),
            rounds: 1,
            reached: true,
            request_id: Some(trace),
            troubles,
        })
    }
}

/// The next message of a stream. A node marks the end: a stream that ends without that mark was cut off.
pub(super) async fn message<T>(stream: &mut Streaming<T>, patience: Duration) -> Result<T, Status> {
    match timeout(patience, stream.message()).await {
        Ok(message) => {
            message?.ok_or_else(|| Status::unavailable("the download ended before it was complete"))
        }
        Err(_) => {
            Err(Status::deadline_exceeded(format!("the node sent no data for {} s", patience.as_secs())))
        }
    }
}

/// The next message of a stream that has already delivered some. Most errors are temporary from there on: the
/// caller can ask another node for `of` again.
pub(super) async fn next<T>(
    stream: &mut Streaming<T>,
    trace: &TraceId,
    patience: Duration,
    of: &str,
) -> Result<T, ClientError> {
    let status = match message(stream, patience).await {
        Ok(message) => return Ok(message),
        Err(status) => status,
    };
    let what = match status.code() {
        _ if made_here(&status) => format!("the connection was lost during the download of {of}"),
        Code::DataLoss | Code::Internal => format!("{of}: {}", status.message()),
        Code::DeadlineExceeded | Code::Unavailable if !status.metadata().contains_key(HINT_KEY) => {
            format!("{of}: {}", status.message())
        }
        _ => return Err(ClientError::from_last_status(status, "the cluster").with_request_id(trace)),
    };
    Err(ClientError::broken_off(Duration::ZERO, what, trace))
}
