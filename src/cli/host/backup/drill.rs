//! `strongroom backup drill`: has a node restore its newest backup for practice.

use strongroom_client::{ClientError, Preference};
use strongroom_protocol::proto::DrillResponse;

use crate::output::facts;
use crate::{Failure, Global, Printer};

pub(super) async fn run(global: &Global, printer: Printer) -> Result<(), Failure> {
    let drill = at_first_node_with_a_backup(global).await?;
    let DrillResponse { node, file, backup_index, cluster_index, keys_opened, fault } = &drill;
    printer.result(&drill, || {
        let mut pairs = vec![("node", node.to_string()), ("backup", file.clone())];
        if fault.is_empty() {
            pairs.push((
                "restored",
                format!("up to log entry {backup_index}; the cluster was at {cluster_index}"),
            ));
            let keys = match keys_opened {
                0 => "none: the backup has no keys yet, so decryption was not tested".to_owned(),
                _ => format!("{keys_opened} decrypted, and identical to those in the cluster"),
            };
            pairs.push(("keys", keys));
        }
        pairs.push((
            "drill",
            format!("{}; recorded in the audit trail", if fault.is_empty() { "passed" } else { "FAILED" }),
        ));
        facts(&pairs)
    })?;
    if fault.is_empty() {
        Ok(())
    } else {
        Err(Failure::failed(format!(
            "the restore test failed: {fault}. Do not rely on this backup. Make a new one, and test again"
        )))
    }
}

async fn at_first_node_with_a_backup(global: &Global) -> Result<DrillResponse, Failure> {
    let mut endpoints = global.endpoints();
    loop {
        match global.client_preferring(Preference::AsGiven, endpoints.clone())?.drill().await {
            Err(ClientError::NotFound(_)) if endpoints.len() > 1 => endpoints.remove(0),
            answer => return Ok(answer?),
        };
    }
}
