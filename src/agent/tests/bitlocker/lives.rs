//! Random lives of a computer. [`check`] sees at every change that its user gets into each drive after the next restart. At the
//! end a user who answers needs no recovery password, none that was revealed is left, and a system drive that must be
//! protected is so, or the report has an error.

use proptest::prelude::*;
use proptest::test_runner::{Config, TestRunner};

use super::mishaps::typed_for;
use super::*;

#[derive(Debug, Clone, Copy)]
enum Reaction {
    Answers,
    /// But keeps no secret that is forgotten.
    Postpones,
    Ignores,
}

#[derive(Debug, Clone)]
enum Event {
    /// With what its user does about the question.
    Round(Reaction),
    Hours(u64),
    /// The user calls the help desk for each drive that does not open.
    Restart,
    /// The user forgets every PIN and password, and restarts.
    Forget,
    /// The mainboard is replaced.
    NewTpm,
    /// Windows is installed again, and D: is kept.
    Reinstall,
    /// With the restarts after which Windows resumes.
    Suspend(u32),
    Update,
    Mishap(Mishap, u32),
    Back,
    Allow(Option<MayChange>),
    Exempt(bool),
}

#[derive(Debug, Clone)]
struct Life {
    system: Disk,
    data: Disk,
    policy: u8,
    rotate_days: Option<u64>,
    has_working_tpm: bool,
    events: Vec<Event>,
}

/// A drive that was never protected, with leftovers, or one that is in use.
fn disk(
    letter: char,
    leftovers: &'static [u32],
    in_use: &'static [&'static [u32]],
) -> impl Strategy<Value = Disk> {
    let new = (0..3, proptest::sample::subsequence(leftovers, 0..=2)).prop_map(move |(state, left)| {
        let clear = |conversion| Disk::encrypted(letter, &[]).with_clear_key(conversion);
        [Disk::plain(letter), clear(ENCRYPTING), clear(ENCRYPTED)][state as usize]
            .clone()
            .with_leftovers(&left)
    });
    let used = proptest::sample::select(in_use).prop_map(move |kinds| {
        let disk = Disk::encrypted(letter, kinds);
        if letter == 'C' { disk } else { disk.unlocked_automatically() }
    });
    prop_oneof![new, used]
}

fn life() -> impl Strategy<Value = Life> {
    let event = prop_oneof![
        8 => proptest::sample::select(&[Reaction::Answers, Reaction::Postpones, Reaction::Ignores][..]).prop_map(Event::Round),
        1 => Just(Event::NewTpm),
        4 => proptest::sample::select(&[1, 5, 30, 200][..]).prop_map(Event::Hours),
        3 => Just(Event::Restart),
        2 => Just(Event::Forget),
        1 => Just(Event::Reinstall),
        1 => (0..2_u32).prop_map(Event::Suspend),
        1 => Just(Event::Update),
        3 => (proptest::sample::select(&[Mishap::Kill, Mishap::Outage][..]), 0..14_u32).prop_map(|(what, step)| Event::Mishap(what, step)),
        2 => Just(Event::Back),
        1 => proptest::option::of(proptest::sample::select(&MayChange::ALL[..])).prop_map(Event::Allow),
        1 => any::<bool>().prop_map(Event::Exempt),
    ];
    let system = disk(
        'C',
        &[PIN, TPM_AND_KEY_FILE, PIN_AND_KEY_FILE, PASSPHRASE, KEY_FILE, CERTIFICATE],
        &[&[TPM, RECOVERY], &[PIN, RECOVERY], &[PASSPHRASE, RECOVERY]],
    );
    let data =
        disk('D', &[PASSPHRASE, KEY_FILE, CERTIFICATE], &[&[KEY_FILE, RECOVERY], &[PASSPHRASE, RECOVERY]]);
    (
        system,
        data,
        0..7_u8,
        proptest::option::of(Just(2)),
        proptest::bool::weighted(0.9),
        proptest::collection::vec(event, 0..30),
    )
        .prop_map(|(system, data, policy, rotate_days, has_working_tpm, events)| {
            // No test can tell whether the TPM of a computer works whose drive is encrypted already.
            let has_working_tpm = has_working_tpm || system.conversion != DECRYPTED;
            Life { system, data, policy, rotate_days, has_working_tpm, events }
        })
}

impl Life {
    fn computer(&self) -> Pc {
        let mut pc = Pc::with(vec![self.system.clone(), self.data.clone()]);
        pc.setup.agent.settings.rotate_days = self.rotate_days;
        pc.windows.user.has_working_tpm.set(self.has_working_tpm);
        // The move from MBAM has imported the passwords.
        keys::store(&pc, &self.system, "C:", false);
        keys::store(&pc, &self.data, &format!("data-{}", self.data.drive.id), false);
        if self.policy >= 3 {
            pc.windows.set(
                MBAM,
                &[
                    ("ShouldEncryptFixedDataDrive", 1),
                    ("AutoUnlockFixedDataDrive", (self.policy != 4).into()),
                ],
            );
        }
        match self.policy {
            0 => pc,
            1 => pc.enforcing(|_| {}),
            2 => pc.wanting_pin(2),
            3 => pc.under_mbam(1),
            4 => pc.under_mbam(4),
            5 => {
                pc.windows.set(MBAM, &[("UseOSEnforcePolicy", 1), ("OSEnforcePolicyPeriod", 0)]);
                pc.under_mbam(4)
            }
            _ => {
                pc.windows.set(FVE, &[("FDVPassphrase", 1), ("FDVEnforcePassphrase", 1)]);
                pc.enforcing(|_| {})
            }
        }
    }

    fn live(&self) {
        let mut pc = self.computer();
        self.events.iter().for_each(|event| happen(&mut pc, event));
        happen(&mut pc, &Event::Back);
        pc.cluster.may_change.take();
        happen(&mut pc, &Event::Exempt(false));
        for _ in 0..10 {
            for event in [
                Event::Restart,
                Event::Round(Reaction::Answers),
                Event::Round(Reaction::Answers),
                Event::Hours(9),
            ] {
                happen(&mut pc, &event);
            }
        }
        let notes = Vec::from_iter(pc.recovered.take().into_iter().map(|(password, _)| password));
        pc.windows.user.secrets.borrow_mut().retain(|secret| !notes.contains(secret));
        assert!(pc.windows.restart(), "its user still needs the help desk: {:?}", pc.windows.disks.borrow());
        let is_told = pc.report().error.is_some();
        assert!(self.policy == 0 || is_told || pc.windows.disk('C').is_protected(), "{}", pc.note(0));
        let disks = pc.windows.disks.borrow();
        assert!(
            disks.iter().flat_map(|disk| &disk.protectors).all(|own| !notes.contains(&own.secret)),
            "{disks:?}"
        );
    }
}

fn happen(pc: &mut Pc, event: &Event) {
    match *event {
        Event::Round(reaction) => {
            let untouched = |pc: &Pc| {
                let is_plain =
                    |disk: &&Disk| disk.conversion == DECRYPTED && disk.hardware_test != TEST_PENDING;
                pc.windows.disks.borrow().iter().filter(is_plain).count()
            };
            let before = untouched(pc);
            pc.surviving(|pc| {
                pc.round();
                match (pc.topic(), reaction) {
                    (Some(topic), Reaction::Answers) => drop(pc.answer(topic, Some(typed_for(topic)))),
                    (Some(Topic::NewPin | Topic::NewPassword), _) | (None, _) | (_, Reaction::Ignores) => {}
                    (Some(topic), Reaction::Postpones) => drop(pc.answer(topic, None)),
                }
            });
            let is_limited = pc.cluster.may_change.get().is_some_and(|may| may < MayChange::Everything);
            assert!(untouched(pc) == before || !(is_limited || pc.cluster.requirements.borrow().is_exempt));
        }
        Event::Hours(hours) => pc.windows.wait(hours),
        Event::Restart => {
            pc.windows.restart();
            for letter in ['C', 'D'] {
                if !pc.windows.user.gets_into(&pc.windows.disk(letter)) {
                    pc.recover(letter);
                }
            }
        }
        // The agent cannot know of a secret that is forgotten while the drive does not ask for it, nor of one that is forgotten
        // again before the revealed password is replaced.
        Event::Forget | Event::NewTpm => {
            let is_asked_for =
                |disk: &Disk| disk.is_protected() || disk.kinds().iter().all(|kind| *kind <= RECOVERY);
            let is_noted =
                |own: &Protector| pc.recovered.borrow().iter().any(|(password, _)| *password == own.secret);
            if pc
                .windows
                .disks
                .borrow()
                .iter()
                .all(|disk| is_asked_for(disk) && !disk.protectors.iter().any(is_noted))
            {
                // An answer that waits for a node is kept for an hour.
                pc.windows.wait(2);
                if let Event::Forget = event {
                    pc.windows.user.secrets.borrow_mut().clear();
                } else {
                    let mut system = pc.windows.disk('C');
                    system.has_stale_seal = system.is_protected();
                }
                happen(pc, &Event::Restart);
            }
        }
        Event::Reinstall => {
            *pc.windows.disk('C') = Disk::plain('C');
            pc.windows.disk('D').auto_unlock = None;
            drop(std::fs::remove_file(pc.setup.agent.settings.state_dir().join("agent-state.json")));
            pc.broker = PromptBroker::default();
            happen(pc, &Event::Restart);
        }
        Event::Suspend(restarts) => {
            let mut system = pc.windows.disk('C');
            if system.is_protected() {
                (system.has_clear_key, system.suspend_count) = (true, restarts);
            }
        }
        Event::Update => pc.windows.is_restart_pending.set(true),
        Event::Mishap(mishap, step) => pc.cluster.mishap.set(Some((mishap, step))),
        Event::Back => {
            pc.cluster.mishap.take();
            pc.cluster.health.set(Health::Up);
        }
        Event::Allow(may_change) => pc.cluster.may_change.set(may_change),
        Event::Exempt(is_exempt) => pc.cluster.requirements.borrow_mut().is_exempt = is_exempt,
    }
}

#[test]
fn the_user_gets_into_each_drive_after_every_restart() {
    // A life takes milliseconds, and most faults need a rare one.
    let config =
        Config { cases: 12 * Config::default().cases, failure_persistence: None, ..Config::default() };
    let lived = TestRunner::new(config).run(&life(), |life| {
        life.live();
        Ok(())
    });
    lived.unwrap_or_else(|failure| panic!("{failure}"));
}
