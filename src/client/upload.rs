//! Bulk upload of compliance reports over one stream, which continues at another node where it breaks.

use std::convert::Infallible;
use std::time::Duration;

use strongroom_protocol::metadata::TraceId;
use strongroom_protocol::proto::compliance_service_client::ComplianceServiceClient;
use strongroom_protocol::proto::{PutManyRequest, PutManyResponse, UploadOutcome};
use tokio::sync::mpsc;
use tokio_stream::wrappers::ReceiverStream;
use tonic::{Response, Status};

use super::stream::next;
use super::{Budget, Client, ClientError};

/// Most documents and most bytes of one batch: the limit of a node for one message.
pub const BATCH_DOCUMENTS_MAX: usize = 256;
/// See [`BATCH_DOCUMENTS_MAX`].
pub const BATCH_BYTES_MAX: usize = 192 * 1024;
/// Batches that may wait for the connection.
const BATCHES_AHEAD: usize = 4;
/// Longest time a node may take for one batch.
const BATCH_TIMEOUT: Duration = Duration::from_secs(20);

impl Client {
    /// Stores the reports of many devices. Returns the outcome of each, in their order. If the stream breaks,
    /// another node gets the documents that have no answer yet.
    ///
    /// # Errors
    /// Any [`ClientError`]. Some documents may be stored by then: repeating is safe.
    pub async fn put_compliance_many(&self, documents: &[String]) -> Result<Vec<UploadOutcome>, ClientError> {
        let batches = batches(documents);
        let mut answers: Vec<PutManyResponse> = Vec::new();
        while answers.len() < batches.len() {
            let before = answers.len();
            let ended = self.upload(&batches[before..], &mut answers).await;
            answers[before..].iter_mut().for_each(|answer| self.note_waiting(answer.waiting_users.take()));
            match ended {
                Ok(()) => {}
                // Only after some progress: otherwise a node that always breaks off would be asked for ever.
                Err(ClientError::Unavailable { .. } | ClientError::Temporary(_))
                    if answers.len() > before => {}
                Err(error) => return Err(error),
            }
        }
        let outcomes: Vec<_> = answers.into_iter().flat_map(|answer| answer.outcomes).collect();
        if outcomes.len() != documents.len() {
            return Err(ClientError::Malformed {
                what: "the node's response does not match the compliance reports that were sent",
            });
        }
        Ok(outcomes)
    }

    /// Uploads batches over one stream, and collects the answers.
    async fn upload(
        &self,
        batches: &[&[String]],
        answers: &mut Vec<PutManyResponse>,
    ) -> Result<(), ClientError> {
        let trace = TraceId::draw();
        let message = |batch: &[String]| PutManyRequest { documents: batch.to_vec() };
        let opened = self.pool.call(trace.clone(), |channel, budget: Budget| {
            let (requests, messages) = mpsc::channel(BATCHES_AHEAD);
            // There is room: it is the first message.
            let _ = requests.try_send(message(batches[0]));
            let request = budget.unbounded(ReceiverStream::new(messages));
            async move {
                let mut stream = ComplianceServiceClient::new(channel).put_many(request).await?.into_inner();
                // Wait for the first answer: a node that accepts the stream but stores nothing is no help.
                let first = stream.message().await?;
                let first = first.ok_or_else(|| {
                    Status::unavailable("the node closed the connection without confirming the upload")
                })?;
                Ok(Response::new((requests, stream, first)))
            }
        });
        let (requests, mut stream, first) = opened.await?;
        answers.push(first);
        let send = async move {
            for batch in &batches[1..] {
                // An error means that the node accepts no more; its status says why.
                if requests.send(message(batch)).await.is_err() {
                    break;
                }
            }
            // Closing the request side tells the node that no more batches follow.
            drop(requests);
            std::future::pending::<Infallible>().await
        };
        let take = async {
            for _ in 1..batches.len() {
                answers.push(next(&mut stream, &trace, BATCH_TIMEOUT, "uploads").await?);
            }
            super::escrow_many::await_end(&mut stream).await;
            Ok(())
        };
        tokio::select! {
            taken = take => taken,
            never = send => match never {},
        }
    }
}

/// Documents in batches of at most [`BATCH_DOCUMENTS_MAX`] and [`BATCH_BYTES_MAX`].
fn batches(documents: &[String]) -> Vec<&[String]> {
    let (mut batches, mut first, mut bytes) = (Vec::new(), 0, 0);
    for (place, document) in documents.iter().enumerate() {
        let has_room = place - first < BATCH_DOCUMENTS_MAX && bytes + document.len() <= BATCH_BYTES_MAX;
        if place > first && !has_room {
            batches.push(&documents[first..place]);
            (first, bytes) = (place, 0);
        }
        bytes += document.len();
    }
    if first < documents.len() {
        batches.push(&documents[first..]);
    }
    batches
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn batches_keep_to_what_a_node_takes_and_lose_nothing() {
        let documents: Vec<String> = (0..1_000).map(|number| "x".repeat(number % 3_000)).collect();
        let batches = batches(&documents);
        for batch in &batches {
            assert!((1..=BATCH_DOCUMENTS_MAX).contains(&batch.len()));
            assert!(batch.iter().map(String::len).sum::<usize>() <= BATCH_BYTES_MAX);
        }
        assert_eq!(batches.concat(), documents);
        // A document that is larger than a batch may be goes alone, and is refused alone.
        let large = ["x".repeat(BATCH_BYTES_MAX + 1), "x".to_owned()];
        assert_eq!(super::batches(&large).len(), 2);
        assert!(super::batches(&[]).is_empty());
    }
}
