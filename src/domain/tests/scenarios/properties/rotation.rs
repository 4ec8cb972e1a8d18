//! A device rotates its keys against the real apply, with crashes, lost answers, and late and repeated
//! requests. At no point is there a key on one of its volumes that is not in escrow.

use std::collections::BTreeSet;
use std::sync::Arc;

use proptest::prelude::*;
use strongroom_domain::computers::{self, Computer};
use strongroom_domain::dispatch::{Action, Command, Reply};
use strongroom_domain::escrow::Escrow;
use strongroom_domain::filing::rotation::ConfirmKey;
use strongroom_domain::keys::KeyRecord;
use strongroom_domain::keys::rotation::PENDING_PER_VOLUME_MAX;
use strongroom_domain::reveals::Reveal;
use strongroom_domain::search;
use strongroom_domain::search::find::Query;
use strongroom_domain::testing::{TestReplica, all_keys, command, escrow, identity, machine};
use strongroom_values::ids::{KeyId, Role, Timestamp};
use strongroom_values::key_state::KeyState;
use strongroom_values::refusal::Refusal;

/// Volumes of the device.
const VOLUMES: [&str; 2] = ["C:", "D:"];

/// The next event. Volumes are indexes of [`VOLUMES`].
#[derive(Debug, Clone)]
enum RotationEvent {
    /// The device makes a key for a volume and escrows it.
    Escrow(usize, Delivery),
    /// The device adds the acknowledged key to the volume.
    Add(usize),
    /// The device removes every other key from the volume.
    Remove(usize),
    /// The device confirms the only key of the volume.
    Confirm(usize, Delivery),
    /// The device loses everything except what is on its volumes.
    Crash,
    /// The help desk reveals one of the keys in escrow.
    Reveal(usize),
    /// A request that was sent before reaches the cluster, again or for the first time.
    Deliver(usize),
}

/// The fate of a request.
#[derive(Debug, Clone, Copy, PartialEq)]
enum Delivery {
    Answered,
    AnswerLost,
    /// On its way, perhaps for ever.
    Delayed,
}

fn event() -> impl Strategy<Value = RotationEvent> {
    let volume = || 0..VOLUMES.len();
    let delivery = || prop_oneof![4 => Just(Delivery::Answered), 1 => Just(Delivery::AnswerLost), 1 => Just(Delivery::Delayed)];
    prop_oneof![
        5 => (volume(), delivery()).prop_map(|(volume, delivery)| RotationEvent::Escrow(volume, delivery)),
        4 => volume().prop_map(RotationEvent::Add),
        4 => volume().prop_map(RotationEvent::Remove),
        4 => (volume(), delivery()).prop_map(|(volume, delivery)| RotationEvent::Confirm(volume, delivery)),
        2 => Just(RotationEvent::Crash),
        3 => any::<usize>().prop_map(RotationEvent::Reveal),
        4 => any::<usize>().prop_map(RotationEvent::Deliver),
    ]
}

#[derive(Default)]
struct DeviceVolume {
    /// The keys that open it, newest last. They are on disk and survive a crash.
    protectors: Vec<KeyId>,
    /// The acknowledged key that is not on the volume yet, in memory.
    ready: Option<KeyId>,
    /// The key in use whose confirmation was acknowledged.
    confirmed: Option<KeyId>,
}

struct RotatingDevice {
    replica: TestReplica,
    drawn: u128,
    /// Every request that was sent.
    sent: Vec<Command>,
    volumes: [DeviceVolume; VOLUMES.len()],
    revealed: BTreeSet<KeyId>,
}

impl RotatingDevice {
    /// Both volumes are encrypted, with keys that were escrowed as active.
    fn begin() -> Self {
        let mut sim = Self {
            replica: TestReplica::new(),
            drawn: 0,
            sent: Vec::new(),
            volumes: Default::default(),
            revealed: BTreeSet::new(),
        };
        for volume in 0..VOLUMES.len() {
            let escrow = sim.draw(volume);
            let key_id = escrow.key_id;
            let command = sim.command(Role::Agent, machine().as_str(), Action::Escrow(escrow));
            assert!(matches!(sim.apply(&command), Reply::Escrowed(_)));
            sim.volumes[volume].protectors = vec![key_id];
        }
        sim
    }

    fn draw(&mut self, volume: usize) -> Escrow {
        self.drawn += 1;
        Escrow { volume: VOLUMES[volume].parse().unwrap(), ..escrow(self.drawn) }
    }

    fn command(&mut self, role: Role, name: &str, action: Action) -> Command {
        self.drawn += 1;
        let at = Timestamp(u64::try_from(self.drawn).unwrap() * 1_000);
        Command { at, by: identity(role, name), ..command(self.drawn, role, action) }
    }

    fn apply(&mut self, command: &Command) -> Reply {
        self.replica.index += 1;
        let reply = self.replica.again(command);
        if let Reply::Revealed(shown) = &reply {
            self.revealed.insert(shown.key_id);
        }
        reply
    }

    /// Sends a request of the device. Returns the answer, if it arrives.
    fn send(&mut self, action: Action, delivery: Delivery) -> Option<Reply> {
        let command = self.command(Role::Agent, machine().as_str(), action);
        self.sent.push(command.clone());
        let reply = (delivery != Delivery::Delayed).then(|| self.apply(&command))?;
        (delivery == Delivery::Answered).then_some(reply)
    }

    fn step(&mut self, event: &RotationEvent) {
        match *event {
            RotationEvent::Escrow(volume, delivery) => {
                let escrow = self.draw(volume);
                let key_id = escrow.key_id;
                if let Some(reply) = self.send(Action::EscrowPending(escrow), delivery) {
                    assert!(matches!(reply, Reply::Escrowed(_)), "{reply:?}");
                    self.volumes[volume].ready = Some(key_id);
                }
            }
            RotationEvent::Add(volume) => {
                let volume = &mut self.volumes[volume];
                volume.protectors.extend(volume.ready.take());
            }
            RotationEvent::Remove(volume) => {
                let volume = &mut self.volumes[volume];
                volume.protectors.drain(..volume.protectors.len() - 1);
            }
            RotationEvent::Confirm(volume, delivery) => self.confirm(volume, delivery),
            RotationEvent::Crash => self.volumes.iter_mut().for_each(|volume| volume.ready = None),
            RotationEvent::Reveal(choice) => {
                let keys: Vec<KeyRecord> = all_keys(&self.replica.state);
                let key_id = keys[choice % keys.len()].id;
                let reveal = Reveal { key_id, user: None, reason: "lost PIN".to_owned() };
                let command = self.command(Role::HelpdeskAdvanced, "desk", Action::Reveal(reveal));
                assert!(matches!(self.apply(&command), Reply::Revealed(_)), "every key can be shown");
            }
            RotationEvent::Deliver(choice) => {
                if !self.sent.is_empty() {
                    let command = self.sent[choice % self.sent.len()].clone();
                    self.apply(&command);
                }
            }
        }
    }

    fn confirm(&mut self, volume: usize, delivery: Delivery) {
        let [key_id] = self.volumes[volume].protectors[..] else { return };
        match self.send(Action::ConfirmKey(ConfirmKey { machine: machine(), key_id }), delivery) {
            Some(Reply::KeyConfirmed(confirmed)) => {
                assert_eq!(confirmed.key_id, key_id);
                self.volumes[volume].confirmed = Some(key_id);
            }
            Some(reply) => panic!("the key in use is confirmed, not {reply:?}"),
            None => {}
        }
    }

    fn key(&self, id: KeyId) -> KeyRecord {
        computers::key(&self.replica.state, id).unwrap().expect("kept")
    }

    fn machine(&self) -> Arc<Computer> {
        computers::machine(&self.replica.state, &machine()).unwrap().expect("kept")
    }

    /// Checks what must hold after every event.
    fn check(&self, ever: &mut Vec<KeyRecord>) {
        for old in ever.iter() {
            let new = self.key(old.id);
            assert_eq!(
                KeyRecord { state: old.state, ..new },
                *old,
                "nothing is overwritten, nothing is lost"
            );
        }
        *ever = all_keys(&self.replica.state);
        let found =
            search::find(&self.replica.state, &Query { machine: Some(machine()), ..Query::default() })
                .unwrap();
        let owed = self.machine().rotation_owed_since;
        for volume in &self.volumes {
            for id in &volume.protectors {
                let key = self.key(*id);
                assert!(found.truncated || found.keys.iter().any(|found| found.key == key), "it is found");
                assert!(
                    owed.is_some() || !self.revealed.contains(id),
                    "a revealed key in use owes a rotation"
                );
            }
            if let [only] = volume.protectors[..]
                && volume.confirmed == Some(only)
            {
                let state = self.key(only).state;
                let current = matches!(state, KeyState::Active | KeyState::Disclosed);
                assert!(current, "the confirmed key in use is called {state}");
            }
        }
        for volume in VOLUMES {
            let pending =
                ever.iter().filter(|key| key.state == KeyState::Pending && key.volume.as_str() == volume);
            assert!(pending.count() <= PENDING_PER_VOLUME_MAX);
        }
    }
}

proptest! {
    #[test]
    fn every_key_in_use_is_in_escrow_at_any_point(events in proptest::collection::vec(event(), 0..80)) {
        let mut sim = RotatingDevice::begin();
        let mut ever = Vec::new();
        for event in &events {
            sim.step(event);
            sim.check(&mut ever);
        }

        // After any events, one undisturbed rotation of each volume pays every debt.
        for volume in 0..VOLUMES.len() {
            for event in [
                RotationEvent::Crash,
                RotationEvent::Escrow(volume, Delivery::Answered),
                RotationEvent::Add(volume),
                RotationEvent::Remove(volume),
                RotationEvent::Confirm(volume, Delivery::Answered),
            ] {
                sim.step(&event);
                sim.check(&mut ever);
            }
        }
        prop_assert_eq!(sim.machine().rotation_owed_since, None);
        for volume in &sim.volumes {
            prop_assert_eq!(sim.key(volume.protectors[0]).state, KeyState::Active);
        }
        // Late requests do not change that. Only a late confirmation of a replaced key may make a rotation due again, because
        // it looks like that of a clone.
        let mut is_back_in_use = false;
        for command in sim.sent.clone() {
            let reply = sim.apply(&command);
            let replaced = matches!(&reply, Reply::Refused(Refusal::Conflict(why)) if why.contains("was replaced"));
            let expected = matches!(reply, Reply::Escrowed(_) | Reply::KeyConfirmed(_)) || replaced;
            prop_assert!(expected, "{:?}", reply);
            if let Reply::KeyConfirmed(confirmed) = &reply {
                is_back_in_use |= sim.revealed.contains(&confirmed.key_id);
            }
            if !is_back_in_use && !matches!(command.action, Action::EscrowPending(_)) {
                prop_assert_eq!(sim.machine().rotation_owed_since, None);
            }
        }
        sim.check(&mut ever);
        for volume in &sim.volumes {
            prop_assert_eq!(sim.key(volume.protectors[0]).state, KeyState::Active);
        }
    }
}
