//! Invitations of people and nodes.

use strongroom_values::ids::{ClusterId, DeviceId, Identity, NodeId, RequestId, Role, Timestamp};
use strongroom_values::refusal::Refusal;
use uuid::Uuid;

use crate::backups::commands::BackupAction;
use crate::backups::{BackupPoint, RestoreCluster};
use crate::callers::invitee::{Invitee, Seat};
use crate::callers::source::Credential;
use crate::cluster::ClusterEvent;
use crate::cluster::members::{AdmitNode, RemoveNode};
use crate::corrections::Correction;
use crate::dispatch::{AccessAction, Action, Command, Reply};
use crate::keys::KeyringRecord;
use crate::people::PersonEvent;
use crate::people::invitations::{
    INVITATIONS_MAX, InvitationAction, InvitationRecord, KnownAuthority, NodeKeyRecord, ProfileRecord,
};
use crate::state::{self, RowsExt as _};
use crate::testing::{TestReplica, command, day, escrow, identity, keyring, node, reveal};
use crate::trail::{AuditEvent, AuditRecord};

fn id(number: u128) -> RequestId {
    RequestId(Uuid::from_u128(number))
}

fn person(name: &str, roles: &[Role]) -> Invitee {
    Invitee::Person { name: name.to_owned(), roles: roles.to_vec(), groups: Default::default() }
}

fn voters(count: u32) -> Invitee {
    Invitee::Nodes { count, seat: Seat::Voter }
}

fn officer(name: &str) -> Identity {
    identity(Role::Officer, name)
}

fn operator() -> Identity {
    identity(Role::Operator, "ops")
}

fn rotated(generation: u64) -> KeyringRecord {
    KeyringRecord { current_key_version: 2, ..keyring(generation) }
}

#[track_caller]
fn assert_refused(outcome: Result<(), Refusal>, part: &str) {
    let refusal = outcome.unwrap_err().to_string();
    assert!(refusal.contains(part), "{refusal}");
}

struct Cluster {
    replica: TestReplica,
    now: Timestamp,
}

impl Cluster {
    fn new() -> Self {
        Self { replica: TestReplica::new(), now: day(1) }
    }

    fn act(&mut self, by: Identity, action: Action) -> Result<(), Refusal> {
        self.replica.index += 1;
        self.now.0 += 1;
        match self.replica.again(&Command {
            by,
            at: self.now,
            ..command(self.replica.index.into(), Role::Node, action)
        }) {
            Reply::Refused(refusal) => Err(refusal),
            _ => Ok(()),
        }
    }

    fn send(&mut self, by: Identity, action: InvitationAction) -> Result<(), Refusal> {
        self.act(by, Action::Invitation(action))
    }

    fn invite(&mut self, by: Identity, number: u128, invitee: Invitee) -> Result<(), Refusal> {
        self.send(by, InvitationAction::Invite { id: id(number), invitee, hours: 24 })
    }

    fn redeem(&mut self, number: u128, key: u8) -> Result<(), Refusal> {
        let action = InvitationAction::Redeem {
            id: id(number),
            public_key: [key; 32],
            peer_address: "host:7421".to_owned(),
        };
        self.send(identity(Role::Agent, "invited"), action)
    }

    fn revoke(&mut self, name: &str) -> Result<(), Refusal> {
        self.send(officer("ann"), InvitationAction::RevokePerson { name: name.to_owned() })
    }

    fn admit(&mut self, id: NodeId, generation: u64) {
        self.act(
            operator(),
            Action::AdmitNode(AdmitNode { node: node(id, id.into()), keyring: keyring(generation) }),
        )
        .unwrap();
    }

    fn profiles(&self) -> Vec<(String, Vec<Role>)> {
        let profiles: Vec<ProfileRecord> = self.replica.state.rows(&[], None, 100).unwrap();
        profiles.into_iter().map(|profile| (profile.name, profile.roles)).collect()
    }

    /// The id of each node that has a key, with the first byte of that.
    fn node_keys(&self) -> Vec<(NodeId, u8)> {
        let nodes: Vec<NodeKeyRecord> = self.replica.state.rows(&[], None, 100).unwrap();
        let key = |node: &NodeKeyRecord| node.valid_key(&self.replica.state, self.now).unwrap();
        nodes.iter().filter_map(|node| Some((node.id, key(node)?[0]))).collect()
    }

    fn events(&self) -> Vec<AuditEvent> {
        let records: Vec<AuditRecord> = self.replica.state.rows(&[], None, 100).unwrap();
        records.into_iter().map(|record| record.event).collect()
    }
}

#[test]
fn a_token_makes_one_profile_and_one_record_however_often_it_is_sent() {
    let (mut cluster, invitee) = (Cluster::new(), person("hanna", &[Role::Helpdesk, Role::Auditor]));
    let before = cluster.events().len();
    for _ in 0..2 {
        cluster.invite(officer("ann"), 1, invitee.clone()).unwrap();
        cluster.redeem(1, 7).unwrap();
    }
    assert_refused(cluster.redeem(1, 8), "has already been used");
    assert_eq!(cluster.profiles(), [("hanna".to_owned(), vec![Role::Helpdesk, Role::Auditor])]);
    let used = AuditEvent::People(PersonEvent::InvitationUsed {
        invitation: id(1),
        invitee,
        invited_by: officer("ann"),
        node: None,
    });
    assert!(
        matches!(&cluster.events()[before..], [AuditEvent::People(PersonEvent::Invited { .. }), last] if *last == used)
    );

    // Another token changes the roles of a profile, and never its name.
    cluster.invite(officer("ann"), 2, person("bob", &[Role::Officer])).unwrap();
    assert_refused(cluster.redeem(2, 7), "belongs to hanna");
    cluster.invite(officer("ann"), 3, person("hanna", &[Role::Auditor])).unwrap();
    cluster.redeem(3, 7).unwrap();
    assert_refused(cluster.redeem(1, 7), "has already been used");
    assert_eq!(cluster.profiles(), [("hanna".to_owned(), vec![Role::Auditor])]);
}

#[test]
fn officers_invite_people_operators_invite_nodes_and_a_member_does_both() {
    for role in Role::ALL {
        let by = identity(role, if role == Role::SelfService { "corp/user1" } else { "1" });
        let mut cluster = Cluster::new();
        let people = cluster.invite(by.clone(), 1, person("hanna", &[Role::Auditor]));
        assert_eq!(people.is_ok(), matches!(role, Role::Officer | Role::Node), "{role}");
        assert_eq!(
            cluster.invite(by, 2, voters(1)).is_ok(),
            matches!(role, Role::Operator | Role::Node),
            "{role}"
        );
    }
    let mut cluster = Cluster::new();
    assert_refused(cluster.invite(identity(Role::Node, "2"), 1, voters(1)), "only a node of the cluster");
    for roles in [&[][..], &[Role::Node], &[Role::Agent], &[Role::Auditor, Role::Auditor]] {
        assert_refused(cluster.invite(officer("ann"), 1, person("2", roles)), "role");
    }
    assert_refused(cluster.invite(officer("ann"), 1, person("a b", &[Role::Auditor])), "name");
    assert_refused(cluster.invite(operator(), 1, voters(0)), "nodes");
    assert_refused(
        cluster.invite(operator(), 1, Invitee::Nodes { count: 1, seat: Seat::Replaces(9) }),
        "not a member",
    );
}

#[test]
fn a_token_ends_with_its_time_and_with_a_restore() {
    let mut cluster = Cluster::new();
    cluster.invite(operator(), 1, voters(1)).unwrap();
    cluster.now = day(3);
    assert_refused(cluster.redeem(1, 7), "expired");
    // A stamp from a slow clock does not bring it back.
    cluster.now = day(1);
    assert_refused(cluster.redeem(1, 7), "expired");

    cluster.invite(operator(), 2, voters(1)).unwrap();
    let backup = BackupPoint { index: 1, at: Timestamp(1) };
    let restore = RestoreCluster {
        cluster: ClusterId(Uuid::nil()),
        revoked: Vec::new(),
        backup,
        node: node(1, 2),
        keyring: rotated(2),
    };
    cluster.act(identity(Role::Node, "1"), Action::Backup(BackupAction::Restore(restore.into()))).unwrap();
    assert_refused(cluster.redeem(2, 7), "restore");
}

#[test]
fn each_node_gets_an_id_that_was_never_given_out() {
    let mut cluster = Cluster::new();
    cluster.admit(4, 2);
    cluster.invite(operator(), 1, voters(2)).unwrap();
    for key in [7, 7, 8, 7] {
        cluster.redeem(1, key).unwrap();
    }
    assert_refused(cluster.redeem(1, 9), "has already been used");
    assert_eq!(cluster.node_keys(), [(5, 7), (6, 8)]);

    // Node 6 is no member yet, so it loses its key. Its host has that id in its settings, so nobody else gets it.
    cluster.admit(5, 3);
    cluster.send(operator(), InvitationAction::Withdraw { id: id(1) }).unwrap();
    assert_refused(cluster.redeem(1, 8), "revoked");
    cluster.invite(operator(), 2, voters(1)).unwrap();
    cluster.redeem(2, 9).unwrap();
    assert_eq!(cluster.node_keys(), [(5, 7), (7, 9)]);
}

#[test]
fn a_removed_node_can_use_no_token_that_it_has_seen_or_made() {
    let (mut cluster, leaver) = (Cluster::new(), identity(Role::Node, "2"));
    cluster.invite(operator(), 1, voters(2)).unwrap();
    cluster.redeem(1, 7).unwrap();
    cluster.admit(2, 2);
    cluster.invite(leaver.clone(), 2, person("mallory", &[Role::HelpdeskAdvanced])).unwrap();
    cluster.invite(operator(), 3, voters(1)).unwrap();
    cluster
        .act(
            operator(),
            Action::RemoveNode(RemoveNode { node: 2, keyring: rotated(3), journal_missing_since: None }),
        )
        .unwrap();

    assert_refused(cluster.redeem(1, 8), "removal of a node");
    assert_refused(cluster.redeem(2, 8), "removal of a node");
    assert_refused(cluster.redeem(3, 7), "was removed");
    assert_refused(cluster.invite(leaver.clone(), 4, voters(1)), "only a node of the cluster");
    assert_refused(
        cluster.send(leaver, InvitationAction::RegisterNode { public_key: [9; 32] }),
        "only a node of the cluster",
    );
    cluster.redeem(3, 8).unwrap();
}

#[test]
fn an_unused_seat_ends_with_its_time_and_with_the_node_that_could_have_taken_it() {
    let mut cluster = Cluster::new();
    cluster.admit(2, 2);
    cluster.send(identity(Role::Node, "2"), InvitationAction::RegisterNode { public_key: [2; 32] }).unwrap();
    cluster.invite(identity(Role::Node, "2"), 1, voters(1)).unwrap();
    cluster.invite(operator(), 2, voters(2)).unwrap();
    cluster.invite(operator(), 3, voters(1)).unwrap();
    for number in 1..=3 {
        cluster.redeem(number.into(), 10 + number).unwrap();
    }
    assert_refused(cluster.send(operator(), InvitationAction::RevokeNode { id: 2 }), "member remove");
    cluster
        .act(
            operator(),
            Action::RemoveNode(RemoveNode { node: 2, keyring: rotated(3), journal_missing_since: None }),
        )
        .unwrap();
    assert_eq!(cluster.node_keys(), [(2, 2), (5, 13)]);
    assert_refused(cluster.redeem(2, 12), "removal of a node");

    cluster.send(operator(), InvitationAction::RevokeNode { id: 2 }).unwrap();
    cluster.now = day(9);
    assert_eq!(cluster.node_keys(), []);
    assert_refused(cluster.redeem(3, 13), "has already been used");
    cluster.invite(operator(), 4, voters(1)).unwrap();
    cluster.redeem(4, 13).unwrap();
    assert_eq!(cluster.node_keys(), [(5, 13)], "a new token renews the seat");
}

#[test]
fn the_revocation_of_a_stolen_node_ends_the_profiles_that_it_has_invited() {
    let mut cluster = Cluster::new();
    cluster.admit(2, 2);
    cluster.send(identity(Role::Node, "2"), InvitationAction::RegisterNode { public_key: [2; 32] }).unwrap();
    for (number, by, name) in [(1, identity(Role::Node, "2"), "admin"), (2, officer("admin"), "olga")] {
        cluster.invite(by, number.into(), person(name, &[Role::Officer])).unwrap();
        cluster.redeem(number.into(), number).unwrap();
    }
    cluster
        .act(
            operator(),
            Action::RemoveNode(RemoveNode { node: 2, keyring: rotated(3), journal_missing_since: None }),
        )
        .unwrap();
    assert_eq!(cluster.profiles().len(), 2, "a host that has merely failed takes nobody's access along");
    cluster.send(operator(), InvitationAction::RevokeNode { id: 2 }).unwrap();
    assert_eq!(cluster.profiles(), [("olga".to_owned(), vec![Role::Officer])]);
}

#[test]
fn the_profile_of_a_leaver_does_not_pass_to_the_next_holder_of_the_name() {
    let (mut cluster, name) = (Cluster::new(), || r"corp\ada".parse().unwrap());
    let release = Action::Access(AccessAction::ReleasePerson { name: name(), keeps_machines: false });
    let forget = Action::Correct(Correction::Forget { name: name(), machines: Vec::new() });
    for (number, action) in [(1, release), (3, forget)] {
        for number in [number, number + 1] {
            cluster.invite(officer("ann"), number, person("CORP/Ada", &[Role::SelfService])).unwrap();
        }
        cluster.redeem(number, 7).unwrap();
        cluster.act(officer("ann"), action).unwrap();
        assert_eq!(cluster.profiles(), []);
        assert_refused(cluster.redeem(number + 1, 8), "revoked");
    }
}

#[test]
fn a_name_with_a_domain_revokes_only_that_end_user() {
    let mut cluster = Cluster::new();
    for (number, name) in [(1, "LAB/olga"), (2, "CORP/olga")] {
        cluster.invite(officer("olga"), number.into(), person(name, &[Role::SelfService])).unwrap();
        cluster.redeem(number.into(), number).unwrap();
    }
    cluster.revoke("lab/Olga").unwrap();
    assert_eq!(cluster.profiles(), [("CORP/olga".to_owned(), vec![Role::SelfService])]);
    cluster.revoke("olga").unwrap();
    assert_eq!(cluster.profiles(), []);
}

#[test]
fn a_revoked_profile_gets_no_key_from_a_node_that_has_not_heard_of_it() {
    let mut cluster = Cluster::new();
    cluster.replica.apply(Role::Importer, Action::Escrow(escrow(1)));
    cluster.invite(officer("ann"), 1, person("Hanna", &[Role::HelpdeskAdvanced])).unwrap();
    cluster.redeem(1, 7).unwrap();
    let ask = |cluster: &mut Cluster, request| {
        let asked = command(request, Role::HelpdeskAdvanced, reveal());
        cluster.replica.again(&Command {
            source: asked.source.clone().with(Credential::Profile(DeviceId::of(&[7; 32]))),
            ..asked
        })
    };
    assert!(matches!(ask(&mut cluster, 900), Reply::Revealed(_)));
    cluster.revoke("hanna").unwrap();
    for request in [900, 901] {
        assert!(matches!(ask(&mut cluster, request), Reply::Refused(Refusal::Denied(_))));
    }
    assert_refused(cluster.redeem(1, 7), "has already been used");
}

#[test]
fn a_revocation_ends_the_tokens_for_and_by_the_person() {
    let mut cluster = Cluster::new();
    cluster.invite(officer("ann"), 1, person("bob", &[Role::Officer])).unwrap();
    cluster.invite(officer("bob"), 2, person("friend", &[Role::Helpdesk])).unwrap();
    cluster.invite(identity(Role::Operator, "BOB"), 3, voters(1)).unwrap();
    cluster.invite(officer("ann"), 4, person("hanna", &[Role::Helpdesk])).unwrap();
    cluster.revoke("Bob").unwrap();
    let events = cluster.events();
    cluster.revoke("bob").unwrap();
    assert_eq!(cluster.events(), events, "a retry leaves no record");
    for number in 1..=3 {
        assert_refused(cluster.redeem(number, 7), "revoked");
    }
    cluster.redeem(4, 7).unwrap();
    assert_refused(cluster.revoke("nobody"), "cert revoke");
    assert_refused(
        cluster.send(operator(), InvitationAction::RevokePerson { name: "hanna".to_owned() }),
        "role",
    );
    assert_refused(cluster.send(operator(), InvitationAction::Withdraw { id: id(4) }), "role");
}

#[test]
fn the_policy_can_demand_a_second_officer_for_whatever_leads_to_a_key() {
    let mut cluster = Cluster::new();
    cluster.invite(officer("ann"), 1, person("hanna", &[Role::Helpdesk])).unwrap();
    cluster.replica.set_policy_on(1, r#"{"invitations": {"second_person": true}}"#.to_owned());
    cluster.invite(operator(), 2, voters(1)).unwrap();
    cluster.invite(officer("ann"), 3, person("siem", &[Role::Auditor])).unwrap();
    cluster.invite(identity(Role::Node, "1"), 4, person("bob", &[Role::Officer])).unwrap();
    cluster.redeem(3, 3).unwrap();
    cluster.redeem(4, 4).unwrap();

    for by in [officer("ANN"), officer("hanna"), identity(Role::HelpdeskAdvanced, "bob")] {
        assert!(matches!(cluster.send(by, InvitationAction::Approve { id: id(1) }), Err(Refusal::Denied(_))));
    }
    for number in [1, 2] {
        assert_refused(cluster.redeem(number.into(), number), "access approve");
        cluster.send(officer("bob"), InvitationAction::Approve { id: id(number.into()) }).unwrap();
        cluster.redeem(number.into(), number).unwrap();
    }
}

#[test]
fn invitations_that_have_ended_make_room() {
    let mut cluster = Cluster::new();
    let template = {
        cluster.invite(operator(), 0, voters(1)).unwrap();
        cluster.replica.state.required::<InvitationRecord>(&id(0).row_key()).unwrap()
    };
    for number in 1..INVITATIONS_MAX as u128 {
        state::StateExt::put(
            &mut cluster.replica.state,
            &InvitationRecord { id: id(number), ..template.clone() },
        );
    }
    assert_refused(cluster.invite(operator(), 5_000, voters(1)), "access withdraw");
    cluster.now = day(3);
    cluster.invite(operator(), 5_000, voters(1)).unwrap();
    assert_eq!(
        cluster.replica.state.rows::<InvitationRecord>(&[], None, usize::MAX).unwrap().len(),
        INVITATIONS_MAX
    );
}

#[test]
fn a_node_keeps_the_seat_of_its_invitation_until_it_has_joined() {
    for seat in [Seat::Voter, Seat::Learner, Seat::Replaces(1)] {
        let mut cluster = Cluster::new();
        let seats = |cluster: &Cluster| -> Vec<Seat> {
            let nodes: Vec<NodeKeyRecord> = cluster.replica.state.all().unwrap();
            nodes.into_iter().filter_map(|node| Some(node.joining?.seat)).collect()
        };
        cluster.invite(operator(), 1, Invitee::Nodes { count: 1, seat }).unwrap();
        cluster.redeem(1, 7).unwrap();
        cluster.admit(2, 2);
        assert_eq!(seats(&cluster), [seat]);
        cluster.send(identity(Role::Node, "2"), InvitationAction::Joined).unwrap();
        assert_eq!((seats(&cluster), cluster.node_keys()), (vec![], vec![(2, 7)]));
    }
}

#[test]
fn only_members_note_the_ca_that_a_holder_knows_and_the_newest_one_stays() {
    let mut cluster = Cluster::new();
    let known = |key_version| KnownAuthority { holder: DeviceId::of(&[7; 32]), key_version };
    for version in [2, 3, 1] {
        cluster.send(identity(Role::Node, "1"), InvitationAction::NoteAuthority(known(version))).unwrap();
    }
    assert_refused(
        cluster.send(operator(), InvitationAction::NoteAuthority(known(4))),
        "only a node of the cluster",
    );
    assert_eq!(cluster.replica.state.all::<KnownAuthority>().unwrap(), [known(3)]);
}

#[test]
fn only_a_member_gives_the_cluster_a_ca_and_only_in_the_next_keyring() {
    let (mut cluster, member) = (Cluster::new(), || identity(Role::Node, "1"));
    let adopt = |generation| InvitationAction::AdoptAuthority(keyring(generation));
    assert_refused(cluster.send(operator(), adopt(2)), "only a node of the cluster");
    cluster.send(member(), adopt(3)).unwrap_err();
    cluster.send(member(), adopt(2)).unwrap();
    assert_eq!(cluster.replica.state.all::<KeyringRecord>().unwrap(), [keyring(2)]);
    assert_eq!(cluster.events().pop(), Some(AuditEvent::Cluster(ClusterEvent::AuthorityAdopted)));
}
