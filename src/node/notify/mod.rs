//! Notifications: the leader follows the audit trail, and delivers its records to each receiver at least once.
//!
//! The trail is the queue. A receiver has a replicated position in it and a task of its own, so it can hold up neither
//! another receiver nor a request.
//!
//! | file | what it does |
//! |---|---|
//! | `courier` | the task of one receiver: reads, sends, and moves the position |
//! | `queue` | the messages that wait for one receiver: their order, pace and retries |
//! | `audience` | decides who is told about a record |
//! | `message` | a record as a line for programs, and as words for people |
//! | `bulk` | recognises the records of one bulk action, and summarises them for people |
//! | `output` | the result of sending; `webhook`, `syslog` and `mail` are the ways |
//! | `backlog` | how far each receiver is behind |

mod audience;
mod backlog;
mod bulk;
mod courier;
mod mail;
mod message;
mod output;
mod queue;
mod smtp;
mod syslog;
mod webhook;

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex};

use futures_util::future::join_all;
use strongroom_config::{Config, ReceiverSettings};
use strongroom_domain::notify::ReceiverRecord;
use strongroom_protocol::proto::ReceiverTest;
use strongroom_util::mutex::lock;
use strongroom_util::opaque::OpaqueArc;
use strongroom_values::ids::{ClusterName, Invalid};
use tokio_util::sync::CancellationToken;

pub use self::backlog::Backlog;
use self::courier::Courier;
use self::mail::RefusedPassword;
use self::message::Message;
use self::output::Output;
use crate::raft::{Node, NodeError};

/// The receivers in the settings of this node. Clones share them.
#[derive(Clone)]
pub struct Notifier {
    receivers: BTreeMap<String, OpaqueArc<Receiver>>,
}

/// One receiver, as this node knows it.
struct Receiver {
    name: String,
    settings: ReceiverSettings,
    sender: Sender,
    /// Why this node cannot deliver to it.
    fault: Mutex<Option<String>>,
    refused_password: Arc<Mutex<Option<RefusedPassword>>>,
}

/// What messages say about their origin.
#[derive(Debug, Clone)]
struct Sender {
    cluster: ClusterName,
    /// The name or IP address under which clients reach this node.
    host: String,
    /// The URL of the portal, without a path.
    portal: Option<String>,
    help_contact: Option<String>,
}

impl Sender {
    /// The label and the URL of each link in `message`. There are none if this node has no portal.
    fn links(&self, message: &Message) -> Vec<(&'static str, String)> {
        let Some(portal) = &self.portal else { return Vec::new() };
        message.links.iter().map(|link| (link.label, format!("{portal}{}", link.path))).collect()
    }
}

impl Notifier {
    /// Reads no file and calls no receiver: a node must start whatever is wrong with one.
    pub fn new(config: &Config) -> Self {
        let api = config.advertise.api.as_str();
        let sender = Sender {
            cluster: config.cluster.clone(),
            host: api.rsplit_once(':').map_or(api, |(host, _)| host).to_owned(),
            portal: config.web.as_ref().map(|web| format!("https://{}", web.advertise)),
            help_contact: config.web.as_ref().and_then(|web| web.help_contact.clone()),
        };
        let receivers = config.notify.iter().map(|(name, settings)| {
            let receiver = Receiver {
                name: name.clone(),
                settings: settings.clone(),
                sender: sender.clone(),
                fault: Mutex::default(),
                refused_password: Arc::default(),
            };
            (name.clone(), OpaqueArc::new(receiver))
        });
        Self { receivers: receivers.collect() }
    }

    /// The receivers whose files cannot be used, each with its section.
    pub fn check_files(&self) -> Vec<Invalid> {
        let fault = |receiver: &OpaqueArc<Receiver>| {
            let why = Output::open(receiver).err()?;
            Some(Invalid::new(
                format!("notify.{}", receiver.name),
                format!("This notification channel cannot be used: {why}."),
            ))
        };
        self.receivers.values().filter_map(fault).collect()
    }

    /// Starts the duty of each receiver. They end at `stop`.
    pub fn start(&self, node: &Node, stop: &CancellationToken) {
        for receiver in self.receivers.values() {
            let (name, both) = (format!("notify-{}", receiver.name), (node.clone(), receiver.clone()));
            let deliver = |(node, receiver)| Courier::new(node, receiver).run();
            node.duties().until(stop).start_optional(&name, &both, deliver);
        }
    }

    /// Sends a test message to every receiver at once.
    pub async fn test(&self) -> Vec<ReceiverTest> {
        let test = |receiver: OpaqueArc<Receiver>| async move {
            let output = Output::open_in_background(receiver.clone()).await?;
            for mailbox in audience::of_test(&receiver.settings) {
                output.send(&[Message::test(mailbox)]).await.map_err(|failure| failure.why)?;
            }
            Ok::<(), String>(())
        };
        let results = join_all(self.receivers.values().cloned().map(test)).await;
        let named = self.receivers.keys().cloned().zip(results);
        named.map(|(name, result)| ReceiverTest { name, fault: result.err().unwrap_or_default() }).collect()
    }

    /// Whether the settings of this node have the receiver `name`.
    pub fn has(&self, name: &str) -> bool {
        self.receivers.contains_key(name)
    }

    /// Why this node cannot deliver to receivers, or could not as the leader. Each text continues "node N".
    ///
    /// # Errors
    /// [`NodeError::State`] if the replica cannot be read.
    pub fn faults(&self, node: &Node) -> Result<Vec<String>, NodeError> {
        let missing = ReceiverRecord::all(&node.view()?)?.into_iter().filter(|known| !self.has(&known.name));
        let missing = missing.map(|ReceiverRecord { name, .. }| {
            format!("has no [notify.{name}] section in its settings, so the channel {name} gets no notifications while this \
                 node is the leader")
        });
        let failing = self.receivers.iter().filter_map(|(name, receiver)| {
            lock(&receiver.fault)
                .as_ref()
                .map(|why| format!("cannot deliver to the notification channel {name}: {why}"))
        });
        Ok(missing.chain(failing).collect())
    }
}

#[cfg(test)]
mod tests;
