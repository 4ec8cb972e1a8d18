//! The way to one receiver, and what can come of sending.

use std::time::Duration;

use strongroom_config::{Channel, ReceiverSettings};
use strongroom_protocol::tls::{client_connector, connection_error};
use strongroom_util::error::chain;
use strongroom_util::opaque::OpaqueArc;
use strongroom_util::task::spawn_blocking;
use tokio::time::timeout;
use tokio_rustls::TlsConnector;

use super::Receiver;
use super::mail::Mail;
use super::message::{Message, plain};
use super::syslog::Syslog;
use super::webhook::Webhook;

/// Longest time for one call of [`Output::send`].
const SEND_TIMEOUT: Duration = Duration::from_secs(20);
/// How errors name the file with the CAs of a receiver.
pub(super) const CA_SETTING: &str = "the channel's `ca` file";

pub(super) enum Output {
    Mail(Box<Mail>),
    Syslog(Box<Syslog>),
    Webhook(Box<Webhook>),
}

/// Why messages were not delivered.
#[derive(Debug)]
pub(super) struct SendFailure {
    pub blame: Blame,
    /// For logs and the status. It never has a URL, which may be a secret.
    pub why: String,
    /// How long the receiver wants to get nothing.
    pub retry_after: Duration,
}

/// What is at fault, which decides whether another attempt can help.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Blame {
    /// The mailbox takes nothing for now.
    Busy,
    /// The receiver, the network or the settings.
    Receiver,
    /// The message, says the receiver. One with a wrong secret says so about every message.
    Message,
    /// The mailbox does not exist, or takes no mail.
    Mailbox,
}

impl SendFailure {
    /// `why` may quote the receiver.
    pub fn new(blame: Blame, why: &str) -> Self {
        Self { blame, why: plain(why), retry_after: Duration::ZERO }
    }
}

impl From<std::io::Error> for SendFailure {
    fn from(error: std::io::Error) -> Self {
        Self::new(Blame::Receiver, &connection_error(&error, CA_SETTING))
    }
}

impl Output {
    /// Reads the files of `receiver`. That is done for each batch, so new ones need no restart.
    pub fn open(receiver: &Receiver) -> Result<Self, String> {
        let Receiver { settings, sender, refused_password, .. } = receiver;
        Ok(match &settings.channel {
            Channel::Smtp(server) | Channel::Smtps(server) => {
                Self::Mail(Box::new(Mail::open(server, settings, sender.clone(), refused_password.clone())?))
            }
            Channel::Syslog(server) => {
                Self::Syslog(Box::new(Syslog::new(server.clone(), connector(settings)?, sender.clone())))
            }
            Channel::Webhook => {
                Self::Webhook(Box::new(Webhook::open(settings, connector(settings)?, sender.clone())?))
            }
        })
    }

    /// As [`Output::open`], on a thread for blocking work.
    pub async fn open_in_background(receiver: OpaqueArc<Receiver>) -> Result<Self, String> {
        spawn_blocking(move || Self::open(&receiver)).await.map_err(|error| error.to_string())?
    }

    /// Delivers `messages`. After a failure, any of them may have arrived.
    pub async fn send(&self, messages: &[Message]) -> Result<(), SendFailure> {
        let sending = Box::pin(async {
            match (self, messages) {
                (Self::Syslog(syslog), _) => Ok(syslog.send(messages).await?),
                (Self::Mail(mail), [message]) => mail.send(message).await,
                (Self::Webhook(webhook), [message]) => webhook.send(message).await,
                _ => Err(SendFailure::new(
                    Blame::Receiver,
                    "this kind of channel accepts only one message at a time",
                )),
            }
        });
        // A mail server may hang on one address, such as while it looks that up elsewhere.
        let blame = if matches!(self, Self::Mail(_)) { Blame::Busy } else { Blame::Receiver };
        let late = |_| {
            SendFailure::new(
                blame,
                &format!(
                    "the server did not respond within {} seconds. Check the host and port in `url`, and \
                     the firewall",
                    SEND_TIMEOUT.as_secs()
                ),
            )
        };
        timeout(SEND_TIMEOUT, sending).await.map_err(late)?
    }
}

pub(super) fn connector(settings: &ReceiverSettings) -> Result<TlsConnector, String> {
    let own = settings.cert.as_deref().zip(settings.key.as_deref());
    client_connector(settings.ca.as_deref(), own).map_err(|error| chain(&error))
}
