//! Uploads of compliance reports that are repeated until the cluster has accepted them.

use strongroom_client::{Client, ClientError};

/// Uploads documents, and returns how often that was repeated. Accepted documents are recognised.
pub async fn upload(client: &Client, documents: &[String]) -> u64 {
    let mut again = 0;
    loop {
        match client.put_compliance_many(documents).await {
            Ok(outcomes) => {
                assert!(
                    outcomes
                        .iter()
                        .all(|outcome| ["newest", "repeated", "superseded"].contains(&&*outcome.outcome))
                );
                return again;
            }
            Err(ClientError::Unavailable { .. }) => again += 1,
            Err(error) => panic!("{error}"),
        }
    }
}
