use futures_util::FutureExt as _;
use strongroom_client::Deposit;
use strongroom_protocol::metadata::{NOT_BEGUN_KEY, RETRY_AFTER_KEY};
use strongroom_values::secrets::SecretKind;
use tokio::task::JoinHandle;
use tokio::task::coop::unconstrained;
use tonic::{Code, Status};

use super::*;
use crate::grpc::status::detail;
use crate::metrics::EscrowOutcome;
use crate::server::in_process::{Fixture, Running, until};

/// How often a test lets a caller leave, in case the machine is so slow that the caller is refused first.
const DEPARTURES_MAX: usize = 100;

async fn take_all_turns(gate: &Gate) -> Turn {
    gate.turns.clone().acquire_many_owned(u32::try_from(TURNS_MAX).unwrap()).await.unwrap()
}

fn waiting(gate: &Gate) -> usize {
    WAITING_MAX - gate.places.available_permits()
}

fn deposit(machine: &str) -> Deposit {
    Deposit {
        machine: machine.parse().unwrap(),
        volume: "C:".parse().unwrap(),
        kind: SecretKind::Generic,
        key_id: None,
        secret: format!("opens {machine}").into(),
        package: None,
        user: None,
        pending: false,
    }
}

async fn only_node(fixture: &Fixture) -> Running {
    fixture.initialize(1).await;
    let running = fixture.serve(1).await;
    until("the node leads", || running.node.leader_in_contact() == Some(1)).await;
    running
}

/// A caller that tries to escrow a key of `machine` until it is aborted.
fn keep_escrowing(fixture: &Fixture, machine: &str) -> JoinHandle<()> {
    let (client, deposit) = (fixture.client("importer", &[1]), deposit(machine));
    tokio::spawn(async move { while client.escrow(&deposit).await.is_err() {} })
}

#[tokio::test(start_paused = true)]
async fn a_request_without_a_turn_is_told_when_to_come_back() {
    let gate = Gate::new(Counters::default());
    let _turns = take_all_turns(&gate).await;
    let status = Status::from(gate.enter().await.unwrap_err());
    assert_eq!(status.code(), Code::ResourceExhausted);
    assert_eq!((detail(&status, RETRY_AFTER_KEY), detail(&status, NOT_BEGUN_KEY)), (Some("1"), Some("true")));
    assert_eq!([ShedReason::Busy, ShedReason::Gone].map(|why| gate.shed.counted(why)), [1, 0]);
}

#[tokio::test(start_paused = true)]
async fn the_queue_is_bounded_and_keeps_its_order() {
    let gate = Gate::new(Counters::default());
    let mut turns = take_all_turns(&gate).await;
    let mut queue: Vec<_> = (0..WAITING_MAX).map(|_| Box::pin(unconstrained(gate.enter()))).collect();
    assert!(queue.iter_mut().all(|request| request.now_or_never().is_none()));
    assert!(gate.enter().now_or_never().expect("it does not wait").is_err());

    drop(queue.remove(0));
    assert_eq!((waiting(&gate), gate.shed.counted(ShedReason::Gone)), (WAITING_MAX - 1, 1));
    drop(turns.split(1));
    assert!(gate.enter().now_or_never().is_none(), "a newcomer does not overtake");
    assert!((&mut queue[1]).now_or_never().is_none());
    assert!((&mut queue[0]).now_or_never().expect("it is the first").is_ok());
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_full_gate_refuses_routine_work_while_a_reveal_succeeds() {
    let fixture = Fixture::new(1);
    let running = only_node(&fixture).await;
    let receipt = fixture.client("importer", &[1]).escrow(&deposit("PC-0001")).await.unwrap();

    let turns = take_all_turns(&running.gate).await;
    let device = keep_escrowing(&fixture, "PC-0002");
    until("the escrow is refused", || running.gate.shed.counted(ShedReason::Busy) > 0).await;
    fixture.client("helpdesk-advanced", &[1]).recover(receipt.key_id, "lost PIN", None).await.unwrap();
    assert_eq!(running.node.options().metrics.escrows.counted(EscrowOutcome::Kept), 1);

    drop(turns);
    until("the device has come back and stored its key", || device.is_finished()).await;
    device.await.unwrap();
    running.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_command_of_a_caller_that_has_gone_is_never_proposed() {
    let fixture = Fixture::new(1);
    let running = only_node(&fixture).await;
    let gate = running.gate.clone();
    let turns = take_all_turns(&gate).await;
    for _ in 0..DEPARTURES_MAX {
        let device = keep_escrowing(&fixture, "PC-0001");
        until("the escrow waits", || waiting(&gate) > 0).await;
        device.abort();
        assert!(device.await.unwrap_err().is_cancelled());
        until("nobody waits", || waiting(&gate) == 0).await;
        if gate.shed.counted(ShedReason::Gone) > 0 {
            break;
        }
    }
    assert!(gate.shed.counted(ShedReason::Gone) > 0, "the node never noticed that its caller had gone");

    drop(turns);
    let receipt = fixture.client("importer", &[1]).escrow(&deposit("PC-0001")).await.unwrap();
    assert!(!receipt.already_escrowed);
    running.stop().await;
}
