//! Files that are sent while they are made.

use axum::body::Body;
use axum::http::header::{CONTENT_DISPOSITION, CONTENT_TYPE};
use axum::response::{IntoResponse as _, Response};
use futures_util::stream::{BoxStream, StreamExt as _, TryStreamExt as _, iter, try_unfold};
use strongroom_lists::csv::csv_line;

use super::Overseer;
use crate::service::ServiceError;

/// Sends `pieces` as a file, up to the one that is marked as the last. An error in the first one is the answer. A later
/// one breaks the connection, so that nobody takes a part of the file for the whole.
pub(super) async fn download(
    by: Overseer<'_>,
    name: &str,
    pieces: BoxStream<'static, Result<(Vec<u8>, bool), ServiceError>>,
) -> Result<Response, ServiceError> {
    by.http.announce_long_answer();
    let mut pieces = try_unfold(Some(pieces), |rest| async {
        let Some(mut rest) = rest else { return Ok(None) };
        let (piece, is_last) = rest.try_next().await?.ok_or_else(|| {
            ServiceError::internal("the export ended before it was complete. Download it again")
        })?;
        Ok::<_, ServiceError>(Some((piece, (!is_last).then_some(rest))))
    })
    .boxed();
    let first = pieces.try_next().await?;
    let kind = match name.rsplit('.').next() {
        Some("csv") => "text/csv; charset=utf-8",
        Some("jsonl") => "application/x-ndjson",
        _ => "application/octet-stream",
    };
    let headers =
        [(CONTENT_TYPE, kind.to_owned()), (CONTENT_DISPOSITION, format!("attachment; filename=\"{name}\""))];
    Ok((headers, Body::from_stream(iter(first.map(Ok)).chain(pieces))).into_response())
}

/// The first line of a CSV file. Without the byte order mark, Excel misreads every name that is not ASCII.
pub(super) fn csv_heading(names: Vec<String>) -> Vec<u8> {
    ["\u{feff}".as_bytes(), &csv_rows([names])].concat()
}

/// Rows in which no cell is a formula.
pub(super) fn csv_rows(rows: impl IntoIterator<Item = Vec<String>>) -> Vec<u8> {
    let mut csv = Vec::new();
    rows.into_iter().for_each(|row| csv_line(&mut csv, row));
    csv
}
