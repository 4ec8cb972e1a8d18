//! The staff of Example Corp, its policies, and a day of work on its [fleet](super::fleet).

use std::collections::BTreeSet;

use serde_json::json;
use strongroom_client::{Client, ClientError, ClientOptions, Deposit, ExemptionDecision};
use strongroom_domain::policy::ticket;
use strongroom_local_cluster::LocalCluster;
use strongroom_protocol::clock::now;
use strongroom_protocol::proto::{
    ChangeMachineRequest, Consistency, CreateEnrolmentKeyRequest, InviteRequest,
};
use strongroom_protocol::tls::ca::FileNames;
use strongroom_protocol::tls::{DeviceKey, Tls, TlsPaths};
use strongroom_values::ids::{NodeId, Timestamp};
use strongroom_values::tally::DAY_MS;
use uuid::Uuid;

use super::fleet::{self, SampleMachine};
use super::{AFTER_THE_LOSS, MACHINES, expect};
use crate::Failure;
use crate::profile::log_in;

/// The profile whose roles open every page of the staff.
pub(super) const VISITOR: &str = "visitor";
/// The profile of the user of the first machine.
pub(super) const END_USER: &str = "self-service";
/// Every call goes to one node, so that it sees the calls before it.
const NODE: NodeId = 1;
const REASONS: [&str; 4] = ["Forgotten PIN", "Firmware update", "New mainboard", "Changed boot order"];
/// The keys of these machines need a second person.
const BOARD: [SampleMachine; 3] = [SampleMachine(3), SampleMachine(4), SampleMachine(5)];

/// Fills the cluster, and returns the text of the demo's step.
pub(super) async fn fill(cluster: &LocalCluster) -> Result<String, Failure> {
    adopt_authority(cluster).await?;
    let importer = cluster.client("importer", &[NODE])?;
    fleet::import(&importer).await?;

    let visitor = hire(cluster, VISITOR, VISITOR, &["helpdesk-advanced", "auditor", "officer"]).await?;
    hire(cluster, END_USER, &SampleMachine(1).user()?.to_string().replace('\\', "/"), &["self-service"])
        .await?;
    let officer = hire(cluster, "olga.sample", "olga.sample", &["officer"]).await?;
    let senior = hire(cluster, "dana.sample", "dana.sample", &["helpdesk-advanced"]).await?;
    let desk = hire(cluster, "hugo.sample", "hugo.sample", &["helpdesk"]).await?;
    officer.invite(invitation("ivy.sample", &["auditor"])).await?;

    set_policies(&officer).await?;
    create_enrolment_key(&officer).await?;
    put_keys_in_doubt(&importer).await?;
    retire_demo_machines(&officer).await?;
    change_machines(&officer).await?;
    request_exemptions(&desk, &officer).await?;
    answer_calls([&desk, &desk, &visitor], &importer).await?;
    request_approvals(&senior, &officer).await?;
    Ok(format!(
        "the sample company Example Corp has {} computers, twelve weeks of reports and a day of work",
        fleet::MACHINES
    ))
}

/// Invitations need a CA of the cluster's own.
async fn adopt_authority(cluster: &LocalCluster) -> Result<(), Failure> {
    let node = cluster.layout().node(NODE)?;
    let tls = Tls::load(TlsPaths::in_directory(&node.dir, FileNames::NODE))?;
    Client::new(vec![node.api_address().parse()?], tls, ClientOptions::default())?.adopt_authority().await?;
    Ok(())
}

/// Invites a person, and logs them in to `profile`.
async fn hire(cluster: &LocalCluster, profile: &str, name: &str, roles: &[&str]) -> Result<Client, Failure> {
    let (_, token) = cluster.client("officer", &[NODE])?.invite(invitation(name, roles)).await?;
    log_in(&token, &cluster.layout().profile(profile)).await?;
    Ok(cluster.client(profile, &[NODE])?)
}

fn invitation(name: &str, roles: &[&str]) -> InviteRequest {
    let roles = roles.iter().map(ToString::to_string).collect();
    InviteRequest { name: name.to_owned(), roles, hours: 24, ..InviteRequest::default() }
}

async fn set_policies(officer: &Client) -> Result<(), Failure> {
    let reveals = json!({
        "reasons": { "listed": REASONS },
        "limits": { "person_per_hour": 50 },
        "groups": {
            "berlin": ["corp.example/Sites/Berlin"],
            "london": ["corp.example/Sites/London"],
            "toronto": ["corp.example/Sites/Toronto"],
            "board": BOARD.map(SampleMachine::name),
        },
        "approval": { "groups": ["board"], "expires_minutes": 480 },
    });
    officer.set_policy(&reveals.to_string(), 0).await?;
    // All keys arrived today. With `recovery_key`, no machine would comply on any earlier day.
    let compliance = json!({
        "organisation": "Example Corp", "minimum_cipher": { "os": "xts-aes-128" }, "recovery_key": false,
    });
    officer.set_compliance_policy(&compliance.to_string(), 0).await?;
    Ok(())
}

async fn create_enrolment_key(officer: &Client) -> Result<(), Failure> {
    let key = DeviceKey::generate()?;
    let (id, request) = (key.enrolment_id().to_string(), key.request()?);
    let machine = String::new();
    let request =
        CreateEnrolmentKeyRequest { id, request, devices: 50, days: 30, known_machines: true, machine };
    officer.create_enrolment_key(&request).await?;
    Ok(())
}

/// Stores one secret for two machines, and a second secret for one key id.
async fn put_keys_in_doubt(importer: &Client) -> Result<(), Failure> {
    let copied = Deposit { key_id: None, ..SampleMachine(67).key()? };
    for machine in [SampleMachine(67), SampleMachine(68)] {
        importer.escrow(&Deposit { machine: machine.id()?, ..copied.clone() }).await?;
    }
    let contradiction = importer.escrow(&SampleMachine(134).key()?).await;
    expect(contradiction.is_err(), "a second secret does not replace the first")
}

/// The machines of the demo's earlier steps never report, except the one with the agent.
async fn retire_demo_machines(officer: &Client) -> Result<(), Failure> {
    let names = MACHINES.into_iter().chain([AFTER_THE_LOSS]).map(|(machine, ..)| machine);
    for machine in names.collect::<BTreeSet<_>>() {
        let request = ChangeMachineRequest {
            machine: machine.to_owned(),
            change: "retire".to_owned(),
            reason: "Only used by the demo's first steps".to_owned(),
            ..ChangeMachineRequest::default()
        };
        officer.change_machine(&request).await?;
    }
    Ok(())
}

/// A user loses a laptop, and takes over another one.
async fn change_machines(officer: &Client) -> Result<(), Failure> {
    let (lost, handed_on) = (SampleMachine(33), SampleMachine(52));
    for (machine, change, target, reason) in [
        (lost, "lost", String::new(), "Left on a train"),
        (SampleMachine(93), "retire", String::new(), "End of lease"),
        (handed_on, "add-user", lost.user()?.to_string(), ""),
        (handed_on, "remove-user", handed_on.user()?.to_string(), ""),
    ] {
        let request = ChangeMachineRequest {
            machine: machine.name(),
            change: change.to_owned(),
            target,
            reason: reason.to_owned(),
            ..ChangeMachineRequest::default()
        };
        officer.change_machine(&request).await?;
    }
    Ok(())
}

/// One exemption is granted, and one waits.
async fn request_exemptions(desk: &Client, officer: &Client) -> Result<(), Failure> {
    let (kiosk, until) = (SampleMachine(69).id()?, Some(Timestamp(now().0 + 90 * DAY_MS)));
    let id = desk.request_exemption(&kiosk, "Display in the lobby, holds no data", until).await?;
    officer.decide_exemption(&kiosk, uuid(&id)?, ExemptionDecision::Grant(until)).await?;
    desk.request_exemption(&SampleMachine(166).id()?, "Test device, reinstalled every week", until).await?;
    Ok(())
}

/// Reveals ten keys and denies one. Half of the machines have replaced the revealed key since.
async fn answer_calls(desks: [&Client; 3], importer: &Client) -> Result<(), Failure> {
    for (call, number) in [7, 39, 72, 98, 110, 143, 160, 181, 214, 226].into_iter().enumerate() {
        let machine = SampleMachine(number);
        let reason = ticket::join(REASONS[call % REASONS.len()], &format!("INC{}", 20_410 + 3 * call))?;
        desks[call % desks.len()].recover(machine.key_id()?, &reason, Some(&machine.user()?)).await?;
        if call < 5 {
            let new = importer.escrow(&Deposit { key_id: None, pending: true, ..machine.key()? }).await?;
            importer.confirm_key(&machine.id()?, new.key_id).await?;
        }
    }
    let stranger = SampleMachine(9).user()?;
    let denied = desks[0].recover(SampleMachine(8).key_id()?, REASONS[0], Some(&stranger)).await;
    expect(matches!(denied, Err(ClientError::Denied(_))), "nobody gets the key of another person")
}

/// One request is granted, and two wait.
async fn request_approvals(senior: &Client, officer: &Client) -> Result<(), Failure> {
    for (machine, reason) in BOARD.into_iter().zip(REASONS) {
        let denied = senior.recover(machine.key_id()?, reason, Some(&machine.user()?)).await;
        expect(matches!(denied, Err(ClientError::Denied(_))), "a key of the board needs a second person")?;
    }
    let waiting = officer.approvals(Consistency::Quorum).await?.approvals;
    for approval in waiting.iter().filter(|approval| approval.machine == BOARD[0].name()) {
        officer.decide_approval(uuid(&approval.id)?, true).await?;
    }
    senior.recover(BOARD[0].key_id()?, REASONS[0], Some(&BOARD[0].user()?)).await?;
    Ok(())
}

fn uuid(id: &str) -> Result<Uuid, Failure> {
    id.parse().map_err(|error| {
        Failure::failed(format!("the node returned the invalid ID {id}, which is a bug: {error}"))
    })
}
