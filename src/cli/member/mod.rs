//! `strongroom member`: lists members, and changes the membership. The leader plans every change, dry runs
//! included.

mod list;
mod progress;
mod result;

use clap::{Args, Subcommand};
use futures_util::future::join_all;
use serde_json::json;
use strongroom_client::{Client, ClientError, EndpointAddress};
use strongroom_protocol::proto::membership_change::Change;
use strongroom_protocol::proto::replace_member::Replacement;
use strongroom_protocol::proto::{
    AddMember, DemoteMember, InviteRequest, MemberProgress, MembershipChange, PromoteMember, RemoveMember,
    ReplaceMember, TransferLeader,
};
use strongroom_values::ids::NodeId;

use self::result::ChangeResult;
use super::access::InviteArgs;
use super::global::AsNode;
use super::{Exit, Failure, Global, Printer};

#[derive(Debug, Subcommand)]
pub(super) enum MemberCommand {
    /// Add a running node that has a certificate from your own CA.
    ///
    /// If you created the cluster with `setup`, use `member invite` instead.
    Add {
        /// The host and peer port of the new node, such as host-4:7421.
        #[arg(value_name = "PEER_ADDRESS", value_parser = peer_address)]
        peer_address: String,
        /// Add the node as a learner, which replicates all data but does not vote.
        #[arg(long)]
        learner: bool,
        #[command(flatten)]
        how: ChangeArgs,
    },
    /// Turn a voting node into a learner, which replicates all data but does not vote.
    Demote(NodeArgs),
    /// Print a token with which new hosts can `join` the cluster.
    Invite {
        /// The number of nodes that can join with the token.
        #[arg(long, value_name = "N", default_value_t = 1)]
        nodes: u32,
        /// Add the nodes as learners, which replicate all data but do not vote.
        #[arg(long)]
        learner: bool,
        /// Replace the node with this ID by the new node. The old node is removed permanently.
        #[arg(long, value_name = "ID", value_parser = node_id, conflicts_with_all = ["nodes", "learner"])]
        replace: Option<NodeId>,
        #[command(flatten)]
        how: InviteArgs,
    },
    /// List the nodes of the cluster.
    List(AsNode),
    /// Tell a node the new addresses of the other nodes, after all addresses have changed at once.
    ///
    /// This works without a quorum. You do not need it if at least one node has kept its address, because the
    /// nodes then find each other.
    Locate {
        /// The host and peer port of each other node, such as host-2:7421.
        #[arg(value_name = "PEER_ADDRESS", value_parser = peer_address, required = true)]
        peer_addresses: Vec<String>,
        #[command(flatten)]
        how: AsNode,
    },
    /// Turn a learner into a voting node, once it has caught up.
    Promote(NodeArgs),
    /// Remove a node permanently, and rotate the data encryption key.
    Remove(NodeArgs),
    /// Replace a node with a learner or another running node. The old node is removed permanently.
    ///
    /// To bring a new host into a cluster that you created with `setup`, use `member invite --replace`
    /// instead.
    Replace {
        /// The ID of the node to remove.
        #[arg(value_name = "OLD_ID", value_parser = node_id)]
        old: NodeId,
        /// The new node: its host and peer port, or the ID of a learner.
        #[arg(value_name = "NEW", value_parser = replacement)]
        new: Replacement,
        #[command(flatten)]
        how: ChangeArgs,
    },
    /// Revoke the credentials of a removed node that was stolen, and the profiles that were invited from it.
    Revoke {
        /// The ID of the node.
        #[arg(value_name = "ID", value_parser = node_id)]
        node: NodeId,
        #[command(flatten)]
        how: AsNode,
    },
    /// Make another node the leader.
    Transfer {
        /// The ID of the new leader. The default is the most up-to-date voting node.
        #[arg(value_name = "ID", value_parser = node_id)]
        to: Option<NodeId>,
        /// Show whether the change is possible and what it would do, without making it.
        #[arg(long)]
        dry_run: bool,
    },
}

#[derive(Debug, Args)]
pub(super) struct NodeArgs {
    /// The ID of the node.
    #[arg(value_name = "ID", value_parser = node_id)]
    node: NodeId,
    #[command(flatten)]
    how: ChangeArgs,
}

/// Flags of a change that can alter the number of voters.
#[derive(Debug, Args)]
pub(super) struct ChangeArgs {
    /// Show whether the change is possible and what it would do, without making it.
    #[arg(long)]
    dry_run: bool,
    /// Allow fewer than three or more than five voting nodes.
    #[arg(long)]
    any_voter_count: bool,
}

fn peer_address(text: &str) -> Result<String, String> {
    let address: Result<EndpointAddress, _> = text.parse();
    address
        .map(|address| address.to_string())
        .map_err(|_| "a host with its peer port, such as host-4:7421".to_owned())
}

fn node_id(text: &str) -> Result<NodeId, String> {
    text.parse()
        .ok()
        .filter(|id| *id > 0)
        .ok_or_else(|| "the ID of a node, as `member list` shows it".to_owned())
}

fn replacement(text: &str) -> Result<Replacement, String> {
    if !text.is_empty() && text.bytes().all(|byte| byte.is_ascii_digit()) {
        return node_id(text).map(Replacement::Learner);
    }
    peer_address(text)
        .map(Replacement::PeerAddress)
        .map_err(|_| "a host with its peer port, such as host-4:7421, or the ID of a learner".to_owned())
}

impl MemberCommand {
    pub(super) async fn run(self, global: &Global, printer: Printer) -> Result<(), Failure> {
        if let Self::Invite { nodes, learner, replace, how } = self {
            let request = InviteRequest { nodes, learner, replaces: replace, ..InviteRequest::default() };
            return how.invite(request, global, printer).await;
        }
        if let Self::List(how) = self {
            return list::print(&how.ask(global, async |client| client.status().await).await?, printer);
        }
        if let Self::Locate { peer_addresses, how } = self {
            return locate(&peer_addresses, &how, global, printer).await;
        }
        if let Self::Revoke { node, how } = self {
            let revoke = async |client: Client| {
                let profiles = super::access::profiles_of_node(&client, node).await;
                client.revoke_node(node).await.map(|_| profiles)
            };
            let ended = how.ask(global, revoke).await?;
            if !ended.is_empty() {
                printer.note(&format!(
                    "warning: these profiles no longer work, and their users need new invitations: {}",
                    ended.join(", ")
                ));
            }
            return printer.result(&json!({ "node": node }), || {
                format!("the key of node {node} is revoked, and so are the profiles that it has invited")
            });
        }
        let (name, change) = self.change().expect("the other commands have returned");
        make(name, &change, &global.client()?, printer).await
    }

    /// The name and the request of a change; `None` for other commands.
    fn change(self) -> Option<(&'static str, MembershipChange)> {
        let (name, change, how) = match self {
            Self::Invite { .. } | Self::List(_) | Self::Locate { .. } | Self::Revoke { .. } => return None,
            Self::Add { peer_address, learner, how } => {
                ("add", Change::Add(AddMember { peer_address, learner }), how)
            }
            Self::Demote(NodeArgs { node, how }) => ("demote", Change::Demote(DemoteMember { node }), how),
            Self::Promote(NodeArgs { node, how }) => {
                ("promote", Change::Promote(PromoteMember { node }), how)
            }
            Self::Remove(NodeArgs { node, how }) => ("remove", Change::Remove(RemoveMember { node }), how),
            Self::Replace { old, new, how } => {
                ("replace", Change::Replace(ReplaceMember { old, replacement: Some(new) }), how)
            }
            Self::Transfer { to, dry_run } => (
                "transfer",
                Change::Transfer(TransferLeader { to }),
                ChangeArgs { dry_run, any_voter_count: false },
            ),
        };
        let ChangeArgs { dry_run, any_voter_count } = how;
        Some((name, MembershipChange { change: Some(change), dry_run, any_voter_count }))
    }
}

/// Names all addresses to the node, also those after one that fails: a dead host must not keep the others apart.
async fn locate(
    addresses: &[String],
    how: &AsNode,
    global: &Global,
    printer: Printer,
) -> Result<(), Failure> {
    let ask = async |client: Client| {
        // If the node itself cannot be asked, that is said once.
        client.status().await?;
        Ok(join_all(addresses.iter().map(|address| client.locate_member(address))).await)
    };
    let nodes = how.ask(global, ask).await?.into_iter().collect::<Result<Vec<_>, _>>()?;
    let found = || nodes.iter().zip(addresses);
    let members: Vec<_> = found().map(|(node, address)| json!({ "id": node, "peer": address })).collect();
    printer.result(&json!({ "members": members }), || {
        found().map(|(node, address)| format!("node {node} is at {address}")).collect::<Vec<_>>().join("\n")
    })
}

/// Makes a change, shows its progress, and prints the result.
async fn make(
    name: &'static str,
    change: &MembershipChange,
    client: &Client,
    printer: Printer,
) -> Result<(), Failure> {
    let leaving = match &change.change {
        Some(Change::Remove(RemoveMember { node }) | Change::Replace(ReplaceMember { old: node, .. })) => {
            Some(*node)
        }
        _ => None,
    };
    // Before the change, because the client may know only the node that leaves.
    let of_profiles = super::access::warning_of_profiles(client, leaving).await;
    let progress = progress::bar(printer);
    let mut steps = client.change_membership(change).await?;
    let mut last: Option<MemberProgress> = None;
    while let Some(step) = steps.next().await.map_err(broken_off)? {
        progress::show(&step, &progress);
        // Only the last step, and those of a dry run, have the result.
        if step.before.is_some() {
            last = Some(step);
        }
    }
    drop(progress);
    let ended = last.filter(|last| change.dry_run || last.step == "done");
    let Some(ended) = ended else {
        return Err(Failure::new(
            Exit::Unavailable,
            "the node stopped reporting progress before the membership change was confirmed",
        )
        .with_hint("run the same command again. It continues the membership change where it stopped"));
    };
    let mut result = ChangeResult::new(name, change.dry_run, ended);
    result.warnings.extend(of_profiles);
    for warning in &result.warnings {
        printer.note(&format!("warning: {warning}"));
    }
    printer.result(&result, || result.text())
}

/// The failure of a change after its beginning. If the contact was lost, repeating the command continues it.
fn broken_off(error: ClientError) -> Failure {
    let silent = matches!(error, ClientError::Unavailable { .. });
    let failure = Failure::from(error);
    if silent {
        failure.with_hint("run the same command again. It continues the membership change where it stopped")
    } else {
        failure
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_replacement_is_an_address_or_a_learner() {
        assert_eq!(replacement("4"), Ok(Replacement::Learner(4)));
        assert_eq!(replacement("node-4:7421"), Ok(Replacement::PeerAddress("node-4:7421".to_owned())));
        for wrong in ["", "0", "node-4", "99999999999999999999999"] {
            assert!(replacement(wrong).is_err(), "{wrong:?}");
        }
    }
}
