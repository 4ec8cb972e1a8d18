//! Follows a member to new addresses, and records them. `announce` has the side of the member.
//!
//! A node believes an address only after it has called it: the member must answer there with its key and its data
//! directory, and no other process may answer for it at the address used so far. That needs no quorum. The leader records
//! the address once every member that answers has accepted it, so a mistyped one never replaces one that works.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use strongroom_domain::cluster;
use strongroom_domain::cluster::members::{NODE_ADDRESS_MAX_BYTES, NodePlace, ZONE_MAX_BYTES};
use strongroom_domain::dispatch::{Action, Reply};
use strongroom_duties::Failure;
use strongroom_protocol::proto::peer::{AnnounceResponse, Announcement};
use strongroom_protocol::proto::status_text;
use strongroom_replication::disk_loss::member_list::listed_members;
use strongroom_replication::network::peers::describe;
use strongroom_replication::types::Member;
use strongroom_util::mutex::lock;
use strongroom_util::shell;
use strongroom_values::ids::{Invalid, NodeId};
use tokio::time::Instant;
use tonic::Code;

use super::Membership;
use super::refused::Refused;
use crate::raft::admission::call_back::MemberCall;
use crate::raft::error::NodeError;
use crate::raft::unexpected;

/// Longest wait for an answer at one address. It is generous, because a busy original must not be taken for a dead one.
pub(super) const PROBE_TIMEOUT: Duration = Duration::from_secs(3);
/// How long an objection is reported. A member that runs repeats its announcement sooner.
const OBJECTION_HOLDS: Duration = Duration::from_secs(20);

/// The last objection to the addresses of each member, and its time. Clones share them.
#[derive(Clone, Default)]
pub(super) struct Objections(Arc<Mutex<BTreeMap<NodeId, (String, Instant)>>>);

/// Why a member is not called at an address.
pub(super) enum NotFollowed {
    /// It does not answer there; with the reason.
    Unreachable(String),
    /// Two processes claim to be the member. `status` reports that among the strays.
    Clone,
}

impl Membership {
    /// Answers the announcement of a member. The leader also records it, if the members agree.
    ///
    /// # Errors
    /// [`NodeError::Invalid`] if it is malformed, or the caller is no member.
    pub(crate) async fn hear(
        &self,
        call: &MemberCall<'_>,
        announced: Announcement,
    ) -> Result<AnnounceResponse, NodeError> {
        check(&announced)?;
        let (id, own, members) = (call.id, self.consensus.options().id, self.known_members());
        let recorded = members.get(&id).ok_or_else(|| {
            Invalid::new(
                "caller",
                "The calling node is not a member of this cluster. Check with `strongroom member list` \
                 whether it was removed.",
            )
        })?;
        let address = &announced.peer_address;
        let followed = self.follow(id, recorded, address, Some(call)).await;
        let identity_refusal = match (&followed, &announced.new_identity) {
            (Ok(()), Some(new)) => self.admit_identity(id, new).await.err().map(Failure::from),
            _ => None,
        };
        let objection = match &followed {
            Ok(()) if announced.is_agreed && self.consensus.leads() => {
                self.record_reachable(id, recorded, announced).await
            }
            Ok(()) | Err(NotFollowed::Clone) => None,
            Err(NotFollowed::Unreachable(why)) => {
                let origin = if id == own {
                    String::new()
                } else {
                    format!(". Its connections come from {}", call.host)
                };
                Some(format!(
                    "node {id} advertises the address {address}, but node {own} cannot reach it there \
                     ({why}){origin}. Check its setting advertise.peer, DNS and the firewall"
                ))
            }
        };
        self.note_objection(id, objection.clone());
        let peers = self.consensus.peer_clients();
        Ok(AnnounceResponse {
            is_accepted: followed.is_ok(),
            identity_refusal: identity_refusal.and_then(Failure::unless_excused).unwrap_or_default(),
            objection: objection.unwrap_or_default(),
            addresses: members.iter().map(|(id, member)| (*id, peers.address(*id, member))).collect(),
        })
    }

    /// Follows the member at `address`, which an operator has named, and returns its id. This node then announces itself
    /// there.
    ///
    /// # Errors
    /// [`NodeError::Change`] if nobody answers there, a stranger does, or a clone.
    pub(crate) async fn locate(&self, address: &str) -> Result<NodeId, NodeError> {
        let described = self.describe(address).await?;
        let status = described.status.unwrap_or_default();
        let (id, recorded) = (status.id, self.known_members().remove(&status.id));
        let Some(recorded) = recorded.filter(|member| member.storage.to_string() == described.storage) else {
            let why = format!("the node at {address} is not a member of this cluster");
            return Err(Refused::conflict(
                why,
                "check the address. `strongroom member list` shows the nodes of this cluster",
            )
            .into());
        };
        let refused = match self.follow(id, &recorded, &status.peer_address, None).await {
            Ok(()) => return Ok(id),
            Err(NotFollowed::Unreachable(why)) => Refused::unavailable(
                format!("node {id} cannot be reached: {why}"),
                "check the setting advertise.peer on that node, DNS and the firewall",
            ),
            Err(NotFollowed::Clone) => Refused::conflict(
                format!(
                    "the node at {address} is a clone of node {id}: both have been running at the same time"
                ),
                "stop the clone, and keep the original",
            ),
        };
        Err(refused.into())
    }

    /// By member: why this node does not accept an address that the member announces.
    pub(crate) fn objections(&self) -> impl Iterator<Item = (NodeId, String)> {
        let mut objections = lock(&self.objections.0);
        objections.retain(|_, (_, at)| at.elapsed() < OBJECTION_HOLDS);
        objections.clone().into_iter().map(|(id, (objection, _))| (id, objection))
    }

    /// Replaces or ends the objection to the addresses of member `id`.
    pub(super) fn note_objection(&self, id: NodeId, objection: Option<String>) {
        let mut objections = lock(&self.objections.0);
        objections.remove(&id);
        objections.extend(objection.map(|objection| (id, (objection, Instant::now()))));
    }

    /// The members, also if the log with the configuration was lost.
    pub(super) fn known_members(&self) -> BTreeMap<NodeId, Member> {
        let members = self.consensus.members();
        if members.is_empty() && self.consensus.shortfall().is_some() {
            return listed_members(self.consensus.directory()).into_iter().collect();
        }
        members.into_iter().map(|(id, (member, _))| (id, member)).collect()
    }

    /// Calls member `id` at `address` from now on, if it runs there and nowhere else. There is a `call` if the member
    /// itself has named the address.
    pub(super) async fn follow(
        &self,
        id: NodeId,
        recorded: &Member,
        address: &str,
        call: Option<&MemberCall<'_>>,
    ) -> Result<(), NotFollowed> {
        let peers = self.consensus.peer_clients();
        let current = peers.address(id, recorded);
        let mut there = if address == current {
            peers.control(id, recorded)
        } else {
            peers.member_at(id, recorded, address)
        };
        let found = describe(&mut there, PROBE_TIMEOUT).await;
        let found = found.map_err(|status| NotFollowed::Unreachable(status_text(&status)))?;
        if call.is_some_and(|call| call.process != Some(&found.process)) {
            return Err(NotFollowed::Clone);
        }
        // Another member may name an address that still works, but that this one has given up.
        if found.status.is_none_or(|status| status.peer_address != address) {
            return Err(NotFollowed::Unreachable("the node there advertises a different address".to_owned()));
        }
        if address == current {
            return Ok(());
        }
        // The process at the recorded address is the original, even if this node has followed another meanwhile.
        if address != recorded.peer_address {
            let original = describe(&mut peers.member_at(id, recorded, &current), PROBE_TIMEOUT).await;
            // A clone does not become the member by waiting until the original restarts.
            if original.is_ok_and(|original| original.process != found.process)
                || self.consensus.is_suspect(id, &found.process)
            {
                let host = call.map_or_else(|| address.to_owned(), |call| call.host.to_string());
                self.consensus.suspect(id, &found.process, host, found.cluster);
                return Err(NotFollowed::Clone);
            }
        }
        peers.reroute(id, recorded, address);
        tracing::info!(node = id, from = current, to = address, "a member has moved");
        Ok(())
    }

    /// As the leader: records what member `id` has announced. Returns the objection to its API address, if there is one.
    pub(super) async fn record_reachable(
        &self,
        id: NodeId,
        recorded: &Member,
        announced: Announcement,
    ) -> Option<String> {
        let Announcement { peer_address, mut api_address, zone, .. } = announced;
        let mut objection = None;
        // Profiles and agents replace their endpoints with the recorded ones, so a wrong one would lock them out.
        if api_address != recorded.api_address
            && let Err(why) = self.check_api(&api_address).await
        {
            let (own, kept) = (self.consensus.options().id, &recorded.api_address);
            objection = Some(format!(
                "node {id} advertises the API address {api_address}, but node {own} cannot reach it there \
                 ({why}), so clients are still sent to {kept}. Check its setting advertise.api. If only \
                 clients can reach the new address, confirm it with `{}`",
                shell::command("strongroom member add {}", &[&peer_address])
            ));
            api_address.clone_from(kept);
        }
        let member = Member { peer_address, api_address, zone, storage: recorded.storage };
        if let Err(error) = self.record(id, member).await {
            // The member announces it again.
            tracing::info!(node = id, %error, "the addresses of a member are not recorded yet");
        }
        objection
    }

    /// Whether the configuration and the register have `member` for node `id`.
    pub(super) fn is_recorded(&self, id: NodeId, member: &Member) -> Result<bool, NodeError> {
        Ok(self.known_members().get(&id) == Some(member) && !self.is_register_due(id, member)?)
    }

    /// Checks that the API of a node answers at `address`. Several nodes may share the address of a load balancer.
    async fn check_api(&self, address: &str) -> Result<(), String> {
        match describe(&mut self.consensus.peer_clients().whoever_is_at(address).0, PROBE_TIMEOUT).await {
            // The API has no peer service.
            Err(status) if status.code() == Code::Unimplemented => Ok(()),
            Err(status) => Err(status_text(&status)),
            Ok(_) => Err("that is a peer port, not an API port".to_owned()),
        }
    }

    /// Two steps, the audited one first. If the leader dies between them, the member goes on announcing.
    async fn record(&self, id: NodeId, member: Member) -> Result<(), NodeError> {
        if self.is_recorded(id, &member)? {
            return Ok(());
        }
        self.refuse_in_quarantine()?;
        // A change of the configuration would also end a joint one, which only `settle` may do.
        let turn = self.consensus.background_turn().filter(|_| self.consensus.is_settled());
        let Some(_turn) = turn else { return Ok(()) };
        self.consensus.confirm_and_apply().await?;
        if self.is_register_due(id, &member)? {
            let Member { peer_address, api_address, zone, .. } = member.clone();
            let action = Action::MoveNode(NodePlace { node: id, peer_address, api_address, zone });
            match self.consensus.propose(&self.consensus.own_command(action)).await?.reply {
                Reply::Done => {}
                other => return Err(unexpected(other)),
            }
        }
        // For a node that has left meanwhile, the change would add a learner.
        if self.consensus.is_settled()
            && self.consensus.members().get(&id).is_some_and(|(known, _)| *known != member)
        {
            self.set_address(id, member.clone()).await?;
        }
        tracing::info!(node = id, ?member, "the addresses of a member are recorded");
        Ok(())
    }

    /// Whether the register has other addresses for node `id`.
    fn is_register_due(&self, id: NodeId, member: &Member) -> Result<bool, NodeError> {
        Ok(cluster::node(&self.consensus.view()?, id)?.is_some_and(|known| {
            (&known.peer_address, &known.api_address, &known.zone)
                != (&member.peer_address, &member.api_address, &member.zone)
        }))
    }
}

/// The texts end up in the configuration and on terminals.
fn check(announced: &Announcement) -> Result<(), Invalid> {
    let fields = [
        ("peer_address", &announced.peer_address, 1..=NODE_ADDRESS_MAX_BYTES),
        ("api_address", &announced.api_address, 1..=NODE_ADDRESS_MAX_BYTES),
        ("zone", &announced.zone, 0..=ZONE_MAX_BYTES),
    ];
    for (field, text, bytes) in fields {
        if !bytes.contains(&text.len()) || !text.bytes().all(|byte| byte.is_ascii_graphic()) {
            let (min, max) = bytes.into_inner();
            return Err(Invalid::new(field, format!("{min} to {max} visible ASCII characters")));
        }
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_announcement_has_two_addresses_and_bounded_plain_texts() {
        let announced = |peer: &str, api: &str, zone: &str| {
            let [peer_address, api_address, zone] = [peer, api, zone].map(str::to_owned);
            check(&Announcement { peer_address, api_address, zone, ..Announcement::default() })
                .map_err(|error| error.field)
        };
        assert_eq!(announced("[2001:db8::1]:7421", "host-1:7420", ""), Ok(()));
        assert_eq!(announced("", "host-1:7420", "").unwrap_err(), "peer_address");
        assert_eq!(announced("host-1:7421", "\x1b[2J:7420", "").unwrap_err(), "api_address");
        assert_eq!(announced("host-1:7421", "host-1:7420", &"z".repeat(64)).unwrap_err(), "zone");
    }
}
