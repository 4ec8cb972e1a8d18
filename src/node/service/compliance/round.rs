//! The quiet round of an agent: the answer to its report carries everything else that it would ask.

use strongroom_protocol::proto::{PutComplianceRequest, PutComplianceResponse, RoundAnswers, RoundQuestions};

use crate::raft::NodeError;
use crate::service::authz::Caller;
use crate::service::{Service, ServiceError};

impl Service {
    /// Stores one document, and answers the questions that come with it.
    pub(super) async fn store_and_answer(
        &self,
        caller: &Caller,
        mut request: PutComplianceRequest,
    ) -> Result<PutComplianceResponse, ServiceError> {
        let cluster = self.node.cluster()?.ok_or(NodeError::NoCluster)?.id.to_string();
        let Some(RoundQuestions { cluster: expected, requirements, keys }) = request.round.take() else {
            return Ok(PutComplianceResponse { cluster, ..self.store_document(caller, request).await? });
        };
        if expected != cluster {
            // A restored cluster may lack the keys that the report lists, and must get them first.
            return Ok(PutComplianceResponse { cluster, ..Default::default() });
        }
        let stored = self.store_document(caller, request).await?;
        // The report was committed after the call began. So this is a quorum read, and sees every earlier reveal.
        self.node.wait_applied(stored.index).await?;
        let asked = requirements.unwrap_or_default();
        let answers = RoundAnswers {
            settled: self.settled_keys(caller, &asked.machine, keys).await?,
            requirements: Some(self.show_requirements(caller, asked).await?),
            directory: Some(self.directory()?),
        };
        Ok(PutComplianceResponse { cluster, round: Some(answers), ..stored })
    }
}
