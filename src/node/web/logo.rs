//! The organisation's logo.

use std::fs::File;
use std::io::Read as _;
use std::path::Path;

use axum::body::Bytes;
use axum::extract::State;
use axum::http::StatusCode;
use axum::http::header::{CACHE_CONTROL, CONTENT_SECURITY_POLICY, CONTENT_TYPE};
use axum::response::{IntoResponse as _, Response};
use strongroom_protocol::tls::TlsError;
use strongroom_util::opaque::OpaqueArc;

use super::Web;

const LOGO_MAX_BYTES: u64 = 256 * 1_024;
/// An SVG that is opened as a page runs no script, loads nothing, and is not of our origin.
const POLICY: &str = "default-src 'none'; style-src 'unsafe-inline'; img-src data:; sandbox";

pub(super) struct Logo {
    media_type: &'static str,
    content: Bytes,
}

impl Logo {
    /// The content decides the type: anybody can fetch this file, so a wrong path must not publish a private one.
    pub fn load(path: &Path) -> Result<Self, TlsError> {
        let mut content = Vec::new();
        File::open(path)
            .and_then(|file| file.take(LOGO_MAX_BYTES + 1).read_to_end(&mut content))
            .map_err(|source| TlsError::File { path: path.to_owned(), source })?;
        let media_type = media_type(&content).filter(|_| content.len() as u64 <= LOGO_MAX_BYTES);
        let what =
            format!("the logo must be a PNG, JPEG or SVG file of at most {} KiB", LOGO_MAX_BYTES / 1_024);
        let media_type = media_type.ok_or_else(|| TlsError::Unusable { path: path.to_owned(), what })?;
        Ok(Self { media_type, content: content.into() })
    }
}

fn media_type(content: &[u8]) -> Option<&'static str> {
    if content.starts_with(b"\x89PNG\r\n\x1a\n") {
        return Some("image/png");
    }
    if content.starts_with(b"\xff\xd8\xff") {
        return Some("image/jpeg");
    }
    let text = str::from_utf8(content).ok()?.trim_start_matches('\u{feff}').trim_start();
    (text.starts_with('<') && text.contains("<svg")).then_some("image/svg+xml")
}

pub(super) async fn serve(State(web): State<OpaqueArc<Web>>) -> Response {
    let Some(logo) = &web.logo else { return StatusCode::NOT_FOUND.into_response() };
    let headers =
        [(CONTENT_TYPE, logo.media_type), (CONTENT_SECURITY_POLICY, POLICY), (CACHE_CONTROL, "max-age=600")];
    (headers, logo.content.clone()).into_response()
}
