//! Webhooks, signed as Standard Webhooks specifies, with a body for programs, Slack or Microsoft Teams.

use std::ops::RangeInclusive;
use std::path::Path;
use std::time::{Duration, SystemTime};

use aws_lc_rs::hmac;
use axum::http::header::{CONTENT_TYPE, RETRY_AFTER};
use axum::http::{Request, StatusCode};
use data_encoding::BASE64;
use serde_json::{Value, json};
use strongroom_config::{ReceiverSettings, WebhookFormat, provider_url};
use strongroom_util::error::chain;
use tokio_rustls::TlsConnector;
use zeroize::Zeroizing;

use super::Sender;
use super::message::Message;
use super::output::{Blame, SendFailure};
use crate::https::{self, OutboundProxy, read_secret};
use crate::raft::now;

/// The lengths of a signing secret that the specification allows, in bytes.
const SECRET_BYTES: RangeInclusive<usize> = 24..=64;
/// The statuses that blame the message, unless they come with `Retry-After`. All others may end without a change to it.
const REJECTIONS: [StatusCode; 3] =
    [StatusCode::BAD_REQUEST, StatusCode::PAYLOAD_TOO_LARGE, StatusCode::UNPROCESSABLE_ENTITY];
/// A longer `Retry-After` counts as this, so that one wrong answer cannot silence a receiver for days.
const RETRY_AFTER_MAX: Duration = Duration::from_secs(3_600);

pub(super) struct Webhook {
    url: Zeroizing<String>,
    format: WebhookFormat,
    /// Several while a secret is being replaced.
    keys: Vec<hmac::Key>,
    proxy: Option<OutboundProxy>,
    tls: TlsConnector,
    sender: Sender,
}

impl Webhook {
    pub fn open(settings: &ReceiverSettings, tls: TlsConnector, sender: Sender) -> Result<Self, String> {
        let read = |file: Option<&Path>| read_secret(file).map_err(|error| chain(&error));
        let url = read(settings.url_file.as_deref())?.or_else(|| settings.url.clone().map(Zeroizing::new));
        let url = url
            .filter(|url| provider_url(url).is_ok())
            .ok_or("url_file must contain a single URL that begins with https")?;
        let secrets = read(settings.secret_file.as_deref())?.unwrap_or_default();
        let keys: Option<Vec<_>> = secrets.split_whitespace().map(signing_key).collect();
        let keys = keys.ok_or(
            "each line of secret_file must be a signing secret: whsec_ followed by 24 to 64 bytes in Base64",
        )?;
        let proxy = OutboundProxy::load(settings.proxy.as_deref(), settings.proxy_secret_file.as_deref());
        let proxy = proxy.map_err(|error| error.to_string())?;
        Ok(Self { url, format: settings.format.unwrap_or(WebhookFormat::Json), keys, proxy, tls, sender })
    }

    pub async fn send(&self, message: &Message) -> Result<(), SendFailure> {
        let body = body(self.format, &self.sender, message);
        let mut request = Request::post(self.url.as_str()).header(CONTENT_TYPE, "application/json");
        if !self.keys.is_empty() {
            let seconds = now().0 / 1_000;
            request = request
                .header("webhook-id", &message.id)
                .header("webhook-timestamp", seconds)
                .header("webhook-signature", signatures(&self.keys, &message.id, seconds, &body));
        }
        // The body of the answer is left out: some servers repeat the URL in it.
        let answer = https::send_through(self.proxy.clone(), &self.tls, request, body).await;
        let answer = answer.map_err(|error| self.without_host(error.into()))?;
        let status = answer.status();
        if status.is_success() {
            return Ok(());
        }
        let header = answer.headers().get(RETRY_AFTER).and_then(|value| value.to_str().ok());
        let retry_after = header.and_then(|text| retry_after(text, SystemTime::now())).unwrap_or_default();
        let is_rejected = REJECTIONS.contains(&status) && retry_after.is_zero();
        let blame = if is_rejected { Blame::Message } else { Blame::Receiver };
        let advice = match status.as_u16() {
            429 | 500.. => "The receiving service is busy or has a fault. Check it if this persists",
            _ if is_rejected => "Check that the channel's `format` is the one that the receiver expects",
            _ => "Check that the channel's URL is correct, and that the webhook still exists at the receiver",
        };
        let why = format!("the webhook returned HTTP status {status}. {advice}");
        Err(SendFailure { retry_after, ..SendFailure::new(blame, &why) })
    }

    /// A failed lookup names the host, which at some services is the secret part of the URL.
    fn without_host(&self, failure: SendFailure) -> SendFailure {
        let url = provider_url(&self.url).unwrap_or_default();
        let named = format!("the name {} ", url.host().unwrap_or_default());
        SendFailure { why: failure.why.replace(&named, "the name in its URL "), ..failure }
    }
}

/// The wait that a `Retry-After` asks for, in seconds or as a date (RFC 9110, section 10.2.3).
pub(super) fn retry_after(text: &str, now: SystemTime) -> Option<Duration> {
    let until_date = || httpdate::parse_http_date(text).ok()?.duration_since(now).ok();
    Some(text.parse().ok().map(Duration::from_secs).or_else(until_date)?.min(RETRY_AFTER_MAX))
}

pub(super) fn signing_key(secret: &str) -> Option<hmac::Key> {
    let bytes =
        Zeroizing::new(BASE64.decode(secret.strip_prefix("whsec_").unwrap_or(secret).as_bytes()).ok()?);
    SECRET_BYTES.contains(&bytes.len()).then(|| hmac::Key::new(hmac::HMAC_SHA256, &bytes))
}

pub(super) fn signatures(keys: &[hmac::Key], id: &str, seconds: u64, body: &str) -> String {
    let signed = format!("{id}.{seconds}.{body}");
    let signature = |key| format!("v1,{}", BASE64.encode(hmac::sign(key, signed.as_bytes()).as_ref()));
    keys.iter().map(signature).collect::<Vec<_>>().join(" ")
}

pub(super) fn body(format: WebhookFormat, sender: &Sender, message: &Message) -> String {
    let title = format!("{} ({})", message.headline, sender.cluster);
    let links = sender.links(message);
    match format {
        // By hand, because only the very bytes of the line can be verified against the chain.
        WebhookFormat::Json => format!(
            r#"{{"type":"strongroom.{}","timestamp":"{}","cluster":"{}","data":{}}}"#,
            message.event.replace('-', "_"),
            message.at,
            sender.cluster,
            message.line
        ),
        WebhookFormat::Slack => slack(&title, message, &links).to_string(),
        WebhookFormat::Teams => teams(&title, message, &links).to_string(),
    }
}

/// Texts of users are only in `plain_text`, in which Slack formats and links nothing.
fn slack(title: &str, message: &Message, links: &[(&str, String)]) -> Value {
    let text = |text: &str| json!({ "type": "plain_text", "text": text, "emoji": false });
    let fields: Vec<_> =
        message.facts.iter().map(|(label, value)| text(&format!("{label}: {value}"))).collect();
    let heading =
        message.opening.as_ref().map_or_else(|| title.to_owned(), |opening| format!("{title}\n{opening}."));
    let mut blocks = vec![json!({ "type": "section", "text": text(&heading), "fields": fields })];
    blocks.extend(links.iter().map(|(label, url)| {
        let link = format!("<{}|{label}>", url.replace('&', "&amp;"));
        json!({ "type": "section", "text": { "type": "mrkdwn", "text": link } })
    }));
    json!({ "text": title, "blocks": blocks, "unfurl_links": false })
}

/// Texts of users are only in a `TextRun`, which has no Markdown. A `TextBlock` and a `FactSet` have.
fn teams(title: &str, message: &Message, links: &[(&str, String)]) -> Value {
    let fact = |(label, value): &(&str, String)| {
        let label = json!({ "type": "TextRun", "text": format!("{label}: "), "weight": "Bolder" });
        json!({ "type": "RichTextBlock", "spacing": "Small", "inlines": [label, { "type": "TextRun", "text": value }] })
    };
    let mut body = vec![json!({ "type": "TextBlock", "text": title, "weight": "Bolder", "wrap": true })];
    body.extend(message.opening.iter().map(
        |opening| json!({ "type": "RichTextBlock", "inlines": [{ "type": "TextRun", "text": format!("{opening}.") }] }),
    ));
    body.extend(message.facts.iter().map(fact));
    let action =
        |(label, url): &(&str, String)| json!({ "type": "Action.OpenUrl", "title": label, "url": url });
    let actions = Vec::from_iter(links.iter().map(action));
    let card = json!({ "type": "AdaptiveCard", "version": "1.2", "body": body, "actions": actions });
    json!({
        "type": "message",
        "attachments": [{ "contentType": "application/vnd.microsoft.card.adaptive", "contentUrl": null, "content": card }],
    })
}
