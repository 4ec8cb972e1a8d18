//! A restore from the data of this host's node.

use strongroom_node::raft::recovery::Objection;
use strongroom_node::seal::SealError;
use strongroom_node::server::identity;
use strongroom_node::server::recover::{self, RecoverError, RecoveryOrder};

use super::configured::Configured;
use super::{Order, Outcome};
use crate::cli::host::identity::wrong_identity;
use crate::cli::host::recover_cluster::{PlanReport, Risks, failure_of, load_to_recover};
use crate::cli::host::setup::systemd;
use crate::cli::host::unseal::{uses_tpm, why_sealed};
use crate::cli::{Exit, Failure};

/// `None` if the node's identity is gone for good, so that its data must be read like another disk.
pub(super) async fn restore(
    node: &Configured,
    risks: &Risks,
    order: &Order<'_>,
) -> Result<Option<Outcome>, Failure> {
    let Some(why) = why_sealed(&node.config) else {
        return Box::pin(in_place(node, risks, order)).await.map(Some);
    };
    order.printer.note(&format!("node {} does not get its identity: {why}", node.config.node_id));
    let outcome = unseal(node, order)?;
    if outcome.is_none() {
        if node.is_running() {
            return Err(Failure::new(
                Exit::Conflict,
                "the node still runs, and no spare copy of its identity opens",
            )
            .with_hint("do not stop it; see \"The node still runs\" in docs/identity.md"));
        }
        order.printer.note("it has no spare copy that opens, so only a new cluster can come from its disk");
    }
    Ok(outcome)
}

/// Gives the node its identity back, from the spare copy. That loses nothing, so nobody is asked to confirm it.
fn unseal(node: &Configured, order: &Order<'_>) -> Result<Option<Outcome>, Failure> {
    let Some(spare) = identity::spare(&node.config.data_dir) else { return Ok(None) };
    let key = match order.identity_unless_trial()?.map(|offline| spare.open(offline)).transpose() {
        Ok(key) => key,
        Err(error @ SealError::Plugin { .. }) => return Err(wrong_identity(error)),
        // An offline identity that opens the keyring is not locked out by a copy that is damaged or old.
        Err(_) => {
            order.printer.note(&format!("the spare copy is sealed to {}", spare.sealed_to.join(" and ")));
            return Ok(None);
        }
    };
    let mut outcome = Outcome::new("unsealed", &node.config, &node.file.config, order);
    let identity = key.map(|key| node.new_identity(key)).transpose()?;
    if let Some(identity) = identity.filter(|_| !order.is_dry_run) {
        outcome.sealed_to_tpm = uses_tpm(&node.store(identity)?);
        // A node that runs may have a wrong identity in memory.
        if node.is_service {
            systemd::halt().and_then(|()| systemd::start())?;
        }
    }
    Ok(Some(outcome))
}

/// Makes this node the only member of a new cluster.
async fn in_place(node: &Configured, risks: &Risks, order: &Order<'_>) -> Result<Outcome, Failure> {
    // Before anything changes, so that a mistake in it can be corrected.
    let offline = order.identity.if_given()?;
    let (config, handover) = load_to_recover(&node.file, order.printer)?;
    let allowed = risks.allowed();
    let mut plan = Box::pin(recover::plan(&config, &allowed)).await.map_err(failure_of)?;
    drop(handover);
    plan.objections.retain(|objection| !(node.is_service && *objection == Objection::Running));
    if offline.is_some() {
        plan.allow_only_voter();
    } else if config.tls.is_from_cluster() {
        order.printer.note("note: without --identity, clients refuse the new cluster if this node has missed a change of the CA");
    }
    let mut outcome = Outcome::new("restored", &config, &node.file.config, order);
    let report = PlanReport::of(&plan);
    (outcome.plan, outcome.lost) = (report.findings(), vec![report.loss.clone()]);
    outcome.objections = plan.objections.iter().map(ToString::to_string).collect();
    outcome.survey = serde_json::to_value(&report).ok();
    for (id, asked) in &plan.survey.asked {
        match asked.found {
            Ok(_) => outcome.still_running.push(*id),
            Err(_) => drop(outcome.not_reached.insert(*id, asked.member.peer_address.clone())),
        }
    }
    if !outcome.show_and_confirm(order)? {
        return Ok(outcome);
    }
    node.stop()?;
    let recovery = RecoveryOrder { allowed, confirmed: report.cluster };
    let (config, handover) =
        load_to_recover(&node.file, order.printer).inspect_err(|_| node.start_again())?;
    let recovered =
        Box::pin(recover::recover_with(&config, &recovery, offline)).await.map_err(|error| match error {
            RecoverError::Server(error) => failure_of(error),
            error => Failure::new(Exit::Conflict, error.to_string()),
        });
    if node.is_service {
        // The service needs its files now. Otherwise this process runs the node first.
        drop(handover);
    }
    let (recovered, remarks) = recovered.inspect_err(|_| node.start_again())?;
    remarks.warnings.iter().for_each(|warning| order.printer.note(&format!("warning: {warning}")));
    (outcome.cluster, outcome.who_can_reveal) =
        (Some(recovered.cluster.to_string()), Some(remarks.revealers));
    Box::pin(outcome.start_and_invite(&config, order.global)).await?;
    Ok(outcome)
}
