//! The signed report for a period.

use futures_util::TryStreamExt as _;
use strongroom_domain::callers::Operation;
use strongroom_protocol::proto::EvidenceRequest;
use strongroom_values::tally::DAY_MS;

use super::{Overseer, moment};
use crate::service::ServiceError;

/// The text of the signed file. A day as `until` is the last one of the period.
pub async fn document(by: Overseer<'_>, since: &str, until: &str) -> Result<String, ServiceError> {
    let request = EvidenceRequest {
        since_ms: moment("since", since, 0)?.map(|at| at.0),
        until_ms: moment("until", until, DAY_MS)?.map(|at| at.0),
    };
    let mut answers = by.service().evidence(&by.caller(Operation::ReadAudit), request).await?;
    by.announce_long_answer(Operation::ReadAudit);
    Ok(answers
        .try_next()
        .await?
        .ok_or_else(|| ServiceError::internal("the node produced no audit evidence report. Try again"))?
        .document)
}
