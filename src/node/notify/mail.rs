//! Mail in plain text by SMTP. Each address gets a mail of its own, so one that is refused does not affect the others.

use std::net::IpAddr;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use aws_lc_rs::digest::{SHA256, digest};
use lettre::Address;
use lettre::message::Mailbox;
use lettre::message::header::{ContentType, HeaderName, HeaderValue};
use lettre::transport::smtp::authentication::{Credentials, DEFAULT_MECHANISMS};
use lettre::transport::smtp::extension::ClientId;
use strongroom_config::{Channel, HostAndPort, ReceiverSettings};
use strongroom_protocol::tls::connection_error;
use strongroom_util::error::chain;
use strongroom_util::mutex::lock;
use tokio::time::Instant;

use super::Sender;
use super::message::Message;
use super::output::{Blame, CA_SETTING, SendFailure, connector};
use super::smtp::{self, Encryption, SmtpError};
use crate::https::read_secret;

/// The pause before a refused password is tried again. A directory usually forgets failed sign-ins after 10 to 30
/// minutes without one, so these attempts do not add up to a lockout.
const PASSWORD_PAUSE: Duration = Duration::from_secs(3_600);
/// The replies that refuse a sign-in for good (RFC 4954, section 6).
const SIGN_IN_REFUSALS: [u16; 2] = [534, 535];

pub(super) struct Mail {
    server: HostAndPort,
    encryption: Encryption,
    credentials: Option<Credentials>,
    from: Address,
    sender: Sender,
    /// The hash of `USER:PASSWORD`, if the node signs in.
    secret_hash: Option<Vec<u8>>,
    refused: Arc<Mutex<Option<RefusedPassword>>>,
}

/// The last sign-in, if the server refused it.
pub(super) struct RefusedPassword {
    pub secret_hash: Vec<u8>,
    pub at: Instant,
    pub why: String,
}

impl RefusedPassword {
    /// Whether the node must not sign in with this secret yet.
    pub fn bars(&self, secret_hash: &[u8], now: Instant) -> bool {
        self.secret_hash == secret_hash && now < self.at + PASSWORD_PAUSE
    }
}

impl Mail {
    pub fn open(
        (host, port): &HostAndPort,
        settings: &ReceiverSettings,
        sender: Sender,
        refused: Arc<Mutex<Option<RefusedPassword>>>,
    ) -> Result<Self, String> {
        let is_local = host == "localhost" || host.parse().is_ok_and(|ip: IpAddr| ip.is_loopback());
        let encryption = match settings.channel {
            Channel::Smtps(_) => Encryption::Implicit(connector(settings)?),
            _ if is_local && settings.ca.is_none() => Encryption::None,
            _ => Encryption::StartTls(connector(settings)?),
        };
        let (mut credentials, mut secret_hash) = (None, None);
        if let Some(secret) = read_secret(settings.secret_file.as_deref()).map_err(|error| chain(&error))? {
            let (user, password) = secret
                .split_once(':')
                .ok_or("secret_file must contain the mail account in the form USER:PASSWORD")?;
            credentials = Some(Credentials::new(user.to_owned(), password.to_owned()));
            secret_hash = Some(digest(&SHA256, secret.as_bytes()).as_ref().to_vec());
        }
        let from = settings
            .from
            .as_deref()
            .and_then(|from| from.parse().ok())
            .ok_or("from must be a mail address, such as keys@corp.example")?;
        Ok(Self {
            server: (host.clone(), *port),
            encryption,
            credentials,
            from,
            sender,
            secret_hash,
            refused,
        })
    }

    pub async fn send(&self, message: &Message) -> Result<(), SendFailure> {
        // A test is how a person says that the account is unlocked.
        if let Some(why) = self.refusal().filter(|_| message.event != "test") {
            return Err(SendFailure::new(Blame::Receiver, &why));
        }
        let failure = |blame, code: u16, why: &str| {
            let why = format!("mail to {}: {why}", message.mailbox.as_deref().unwrap_or_default());
            if !message.is_for_user {
                return SendFailure::new(blame, &why);
            }
            // Every role reads faults in the status, and must not learn whose key was shown.
            tracing::warn!(why, "a mail to a user has failed");
            let answer = if code == 0 { String::new() } else { format!(" with the SMTP status {code}") };
            SendFailure::new(
                blame,
                &format!(
                    "a mail to a user has failed{answer}; the leader's log has the address and the error. \
                     Find the leader with `strongroom status`, and run `journalctl -u strongroom` on it"
                ),
            )
        };
        let mail =
            compose(&self.from, &self.sender, message).map_err(|why| failure(Blame::Mailbox, 0, &why))?;
        let Err(error) = self.deliver(&mail).await else {
            *lock(&self.refused) = None;
            return Ok(());
        };
        let reply = error.downcast_ref().and_then(lettre::transport::smtp::Error::status);
        let (code, why) = (reply.map_or(0, u16::from), connection_error(&*error, CA_SETTING));
        let Some(secret_hash) = self.secret_hash.clone().filter(|_| SIGN_IN_REFUSALS.contains(&code)) else {
            return Err(failure(blame(code, &why), code, &why));
        };
        let why = format!(
            "the mail server refused the password. To avoid locking the account, this node retries only once an hour. \
             Correct secret_file, or unlock the account and run `strongroom notify test` against this node. The server \
             said: {why}"
        );
        let failure = SendFailure::new(Blame::Receiver, &why);
        *lock(&self.refused) = Some(RefusedPassword { secret_hash, at: Instant::now(), why });
        Err(failure)
    }

    async fn deliver(&self, mail: &lettre::Message) -> Result<(), SmtpError> {
        let mut connection =
            smtp::connect(&self.server, &self.encryption, &greeting(&self.sender.host)).await?;
        if let Some(credentials) = &self.credentials {
            connection.auth(DEFAULT_MECHANISMS, credentials).await?;
        }
        connection.send(mail.envelope(), &mail.formatted()).await?;
        // This says QUIT. The mail is accepted, whatever the answer.
        connection.abort().await;
        Ok(())
    }

    /// Why the node must not sign in now.
    fn refusal(&self) -> Option<String> {
        let (refused, secret_hash) = (lock(&self.refused), self.secret_hash.as_ref()?);
        refused.as_ref().filter(|last| last.bars(secret_hash, Instant::now())).map(|last| last.why.clone())
    }
}

/// The name in `EHLO`. Strict relays refuse the library's default, `[127.0.0.1]`.
pub(super) fn greeting(host: &str) -> ClientId {
    match host.trim_matches(['[', ']']).parse() {
        Ok(IpAddr::V4(address)) => ClientId::Ipv4(address),
        Ok(IpAddr::V6(address)) => ClientId::Ipv6(address),
        Err(_) => ClientId::Domain(host.to_owned()),
    }
}

/// Only the enhanced status (RFC 3463) tells an unknown mailbox from a server that relays nothing for us.
pub(super) fn blame(code: u16, answer: &str) -> Blame {
    const OF_MAILBOX: [&str; 7] = ["5.1.1", "5.1.2", "5.1.3", "5.1.6", "5.1.10", "5.2.1", "5.4.1"];
    // Exchange Online answers 5.4.1 for an unknown recipient, but also for a domain that it does not serve.
    let is_unknown = answer.split_whitespace().any(|word| OF_MAILBOX.contains(&word))
        && !answer.to_ascii_lowercase().contains("relay access denied");
    match code {
        550..=554 if is_unknown => Blame::Mailbox,
        450..=452 => Blame::Busy,
        501 | 550..=556 => Blame::Message,
        _ => Blame::Receiver,
    }
}

pub(super) fn compose(from: &Address, sender: &Sender, message: &Message) -> Result<lettre::Message, String> {
    let to: Address =
        message.mailbox.as_deref().and_then(|to| to.parse().ok()).ok_or(
            "this is not a valid mail address. Check the channel's settings `to` and `user_domains`",
        )?;
    // So that nobody's out-of-office reply comes back (RFC 3834).
    let automatic =
        HeaderValue::new(HeaderName::new_from_ascii_str("Auto-Submitted"), "auto-generated".to_owned());
    lettre::Message::builder()
        .from(Mailbox::new(Some("Strongroom".to_owned()), from.clone()))
        .to(Mailbox::new(None, to))
        .subject(subject(message))
        .message_id(Some(format!("<{}@{}>", message.id, from.domain())))
        .raw_header(automatic)
        .header(ContentType::TEXT_PLAIN)
        .body(text(sender, message))
        .map_err(|error| error.to_string())
}

/// It names the computer only if that is a host name. Other text could pass for an encoded word (RFC 2047).
fn subject(message: &Message) -> String {
    let is_host =
        |name: &str| name.bytes().all(|byte| byte.is_ascii_alphanumeric() || b".-_".contains(&byte));
    match message.facts.iter().find(|(label, name)| *label == "Computer" && is_host(name)) {
        Some((_, name)) => format!("{}: {name}", message.headline),
        None => message.headline.clone(),
    }
}

fn text(sender: &Sender, message: &Message) -> String {
    let facts: Vec<_> = message.facts.iter().map(|(label, value)| format!("{label}: {value}")).collect();
    let opening = message.opening.as_ref().unwrap_or(&message.headline);
    let mut paragraphs = vec![format!("{opening}."), facts.join("\n")];
    paragraphs.extend(sender.links(message).into_iter().map(|(label, url)| format!("{label}:\n{url}")));
    if message.is_for_user {
        let contact = sender.help_contact.as_ref().map(|contact| format!(": {contact}")).unwrap_or_default();
        paragraphs.push("If you asked for this, you do not need to do anything.".to_owned());
        paragraphs.push(format!("If you did not, contact your help desk immediately{contact}."));
    }
    format!("{}\n\n-- \nStrongroom, cluster {}\n", paragraphs.join("\n\n"), sender.cluster)
}
