//! `strongroom notify`: tests the receivers of notifications, and forgets one.

use clap::Subcommand;
use strongroom_protocol::proto::{ReceiverTest, ReceiverTests};

use super::output::table;
use super::{Exit, Failure, Global, Printer};

#[derive(Debug, Subcommand)]
pub(super) enum NotifyCommand {
    /// Discard the queued messages of a notification channel. If the channel is no longer configured, it is
    /// removed.
    Forget {
        /// The name of the channel's section in the node's configuration.
        name: String,
    },
    /// Send a test message to each notification channel. The node that answers sends the messages; use
    /// --endpoints to choose it.
    Test,
}

impl NotifyCommand {
    pub(super) async fn run(self, global: &Global, printer: Printer) -> Result<(), Failure> {
        let client = global.client()?;
        match self {
            Self::Forget { name } => printer.result(&client.forget_receiver(&name).await?, || {
                format!(
                    "the queued messages of notification channel {name} were discarded; if it is still \
                     configured, it gets new events"
                )
            }),
            Self::Test => report(&client.test_receivers().await?, printer),
        }
    }
}

fn report(tests: &ReceiverTests, printer: Printer) -> Result<(), Failure> {
    let ReceiverTests { node, receivers } = tests;
    if receivers.is_empty() {
        let none = Failure::new(Exit::NotFound, format!("node {node} has no notification channels to test"));
        return Err(none.with_hint(
            "add a [notify.NAME] section to the configuration file of every node, and restart the nodes",
        ));
    }
    let row = |ReceiverTest { name, fault }: &ReceiverTest| {
        vec![name.clone(), if fault.is_empty() { "delivered".to_owned() } else { format!("failed: {fault}") }]
    };
    printer.result(tests, || {
        format!(
            "sent by node {node}\n\n{}",
            table(&["CHANNEL", "RESULT"], &[], receivers.iter().map(row).collect())
        )
    })?;
    match receivers.iter().filter(|test| !test.fault.is_empty()).count() {
        0 => Ok(()),
        failed => Err(Failure::failed(format!(
            "the test message was not delivered to {failed} of {} notification channels. Check the \
             [notify.NAME] settings of the channels that failed",
            receivers.len()
        ))),
    }
}
