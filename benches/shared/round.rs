//! The calls of an agent with two volumes, whose report does not change.

use strongroom_client::{Client, ClientError, Deposit, QuietRound};
use strongroom_domain::computers::reported::agent::AgentReport;

use crate::keys::key;
use crate::{machines, payload, running};

/// What a device keeps from one round to the next.
pub struct Round {
    number: u64,
    /// Its cluster is empty until a node that knows quiet rounds has taken a report.
    quiet: QuietRound,
    /// The agent of 5651a1f asks neither for the directory nor for its requirements, which its nodes lack.
    asks: bool,
}

impl Round {
    /// For the machine of [`payload::deposit`].
    pub fn new(number: u64) -> Self {
        let quiet = QuietRound {
            cluster: String::new(),
            machine: payload::deposit(number).machine,
            document: String::new(),
            own: AgentReport::default().to_json(),
            may_change: None,
            receipts: Vec::new(),
        };
        Self { number, quiet, asks: true }
    }

    /// Escrows the key of each volume.
    pub async fn escrow(&mut self, client: &Client) {
        for (volume, place) in [("C:", 0), ("D:", 1)] {
            let (volume, key_id) = (volume.parse().expect("a volume"), Some(key(self.number, place)));
            let receipt = client.escrow(&Deposit { volume, key_id, ..payload::deposit(self.number) }).await;
            self.quiet.receipts.push(receipt.expect("kept"));
        }
        self.asks = !matches!(client.directory().await, Err(ClientError::Failed(_)));
    }

    /// Whether the next round begins as a quiet one.
    pub fn is_quiet(&self) -> bool {
        !self.quiet.cluster.is_empty()
    }

    /// One call if the node can answer it, and otherwise all calls of the Linux agent.
    pub async fn run(&mut self, client: &Client) -> Result<(), ClientError> {
        self.quiet.document = machines::document(self.number, running::now_ms());
        let answers = if self.is_quiet() { client.quiet_round(&self.quiet).await } else { Ok(None) };
        match answers {
            Ok(Some(answers)) if answers.settled.is_some() => return Ok(()),
            Ok(Some(_)) => {}
            Ok(None) => self.ask(client).await?,
            Err(error @ ClientError::Unavailable { reached: false, .. }) => return Err(error),
            // The agent still learns its requirements, and writes no more.
            Err(error) => return self.ask(client).await.and(Err(error)),
        }
        for place in [0, 1] {
            client.confirm_key(&self.quiet.machine, key(self.number, place)).await?;
        }
        let stored = client.put_agent_report(&self.quiet.document, &self.quiet.own).await?;
        self.quiet.cluster = stored.cluster;
        Ok(())
    }

    async fn ask(&self, client: &Client) -> Result<(), ClientError> {
        if self.asks {
            client.directory().await?;
            client.agent_requirements(&self.quiet.machine, None).await?;
        }
        Ok(())
    }
}
