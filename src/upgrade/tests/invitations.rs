//! Golden vectors of invitations.

use strongroom_domain::callers::invitee::{Invitee, Seat};
use strongroom_domain::callers::scope;
use strongroom_domain::cluster::ClusterEvent;
use strongroom_domain::people::PersonEvent;
use strongroom_domain::people::invitations::{
    InvitationAction, InvitationRecord, Joining, KnownAuthority, NodeKeyRecord, ProfileRecord,
};
use strongroom_values::ids::{DeviceId, Role};

use super::*;

/// The variants and tables that have their vectors here.
#[rustfmt::skip]
pub(super) const PINNED: [&str; 10] = [
    "Invitation", "Profile", "NodeKey", "KnownAuthority",
    "AuthorityAdopted", "Invited", "InvitationApproved", "InvitationWithdrawn", "InvitationUsed", "AccessRevoked",
];

#[test]
fn invitations_keep_decoding() {
    let (id, public_key, at) = (RequestId(Uuid::from_u128(3)), [7; 32], Timestamp(5));
    let (name, by) = (|| "hanna".to_owned(), || "spiffe://acme/officer/o".parse::<Identity>().unwrap());
    let person = || Invitee::Person {
        name: name(),
        roles: vec![Role::Helpdesk, Role::Auditor],
        groups: Default::default(),
    };
    let nodes = |seat| InvitationAction::Invite { id, invitee: Invitee::Nodes { count: 1, seat }, hours: 24 };
    let known = KnownAuthority { holder: DeviceId(Uuid::from_u128(4)), key_version: 2 };
    let actions = [
        InvitationAction::AdoptAuthority(keyring()),
        nodes(Seat::Voter),
        nodes(Seat::Learner),
        nodes(Seat::Replaces(3)),
        InvitationAction::Approve { id },
        InvitationAction::Withdraw { id },
        InvitationAction::Redeem { id, public_key, peer_address: "host:7421".to_owned() },
        InvitationAction::RevokePerson { name: name() },
        InvitationAction::RegisterNode { public_key },
        InvitationAction::Joined,
        InvitationAction::NoteAuthority(known),
        InvitationAction::RevokeNode { id: 2 },
    ];
    let events = [
        AuditEvent::Cluster(ClusterEvent::AuthorityAdopted),
        AuditEvent::People(PersonEvent::Invited { invitation: id, invitee: person(), expires_at: at }),
        AuditEvent::People(PersonEvent::InvitationApproved { invitation: id, invitee: person() }),
        AuditEvent::People(PersonEvent::InvitationWithdrawn { invitation: id }),
        AuditEvent::People(PersonEvent::InvitationUsed {
            invitation: id,
            invitee: person(),
            invited_by: by(),
            node: Some(2),
        }),
        AuditEvent::People(PersonEvent::AccessRevoked { name: name(), profiles: 2 }),
    ];
    let invitation = InvitationRecord {
        id,
        invitee: person(),
        used: 1,
        cluster: cluster().id,
        created_by: by(),
        created_at: at,
        expires_at: Timestamp(6),
        approved_by: Some(by()),
        is_revoked: true,
    };
    let profile = ProfileRecord {
        public_key,
        name: name(),
        roles: vec![Role::Officer],
        groups: scope::Scope::new(["berlin"]).unwrap(),
        invitation: id,
        invited_by: by(),
        since: at,
    };
    let joining =
        Joining { invitation: id, seat: Seat::Voter, peer_address: "host:7421".to_owned(), expires_at: at };
    let node = NodeKeyRecord { id: 2, public_key: Some(public_key), joining: Some(joining) };
    let tables = [InvitationRecord::TABLE, ProfileRecord::TABLE, NodeKeyRecord::TABLE, KnownAuthority::TABLE];
    assert_eq!(tables.map(|table| table as u8), [70, 71, 72, 73]);
    let keys = [invitation.key(), profile.key(), node.key(), known.key()];
    check(
        "invitations",
        &(actions.map(Action::Invitation), events, (invitation, profile, node, known), keys),
    );
}
