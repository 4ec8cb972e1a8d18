//! Every kind of computer under every policy, killed or cut off at every step. It must end as it does without a mishap.

use super::*;

const USERS_PIN: &str = "135791";
const USERS_PASSWORD: &str = "Correct horse 1";

pub type Policy = (&'static str, fn(Pc) -> Pc);

pub const POLICIES: [Policy; 7] = [
    ("none", |pc| pc),
    ("escrow only", |pc| {
        pc.windows.set(MBAM_CLIENT, &[("Installed", 1)]);
        pc.enforcing(|_| {})
    }),
    ("TPM", |pc| pc.enforcing(|_| {})),
    ("TPM, with grace, removable drives and a backup", |mut pc| {
        pc.setup.backup = "entra".parse().expect("a word");
        pc.enforcing(|wanted| (wanted.grace_days, wanted.required.removable) = (7, true))
    }),
    ("PIN", |pc| pc.wanting_pin(0)),
    ("PIN by Windows", |pc| {
        pc.windows.set(
            FVE,
            &[("UseAdvancedStartup", 1), ("UseTPM", 0), ("UseTPMPIN", 1), ("EncryptionMethodWithXtsOs", 4)],
        );
        pc.enforcing(|_| {})
    }),
    ("MBAM, with a PIN and a password", |pc| {
        pc.windows.set(FVE, &[("UseAdvancedStartup", 1), ("OSEncryptionType", 2)]);
        pc.windows.set(MBAM, &[("ShouldEncryptOSDrive", 1), ("OSDriveProtector", 4)]);
        pc.windows.set(MBAM, &[("ShouldEncryptFixedDataDrive", 1), ("AutoUnlockFixedDataDrive", 0)]);
        pc
    }),
];

pub fn computers() -> [(&'static str, Vec<Disk>); 4] {
    let new = |letter| Disk::encrypted(letter, &[]).with_clear_key(ENCRYPTING);
    let data = Disk::encrypted('D', &[KEY_FILE, RECOVERY]).unlocked_automatically();
    [
        ("plain", vec![Disk::plain('C'), Disk::plain('D'), Disk::plain('E')]),
        ("new", vec![new('C'), new('D')]),
        ("in use", vec![Disk::encrypted('C', &[TPM, RECOVERY]), data]),
        ("suspended", vec![Disk::encrypted('C', &[PIN, RECOVERY, RECOVERY]).with_clear_key(ENCRYPTED)]),
    ]
}

/// One round, its question answered, and a restart if a hardware test waits.
pub fn work(pc: &Pc) {
    let health = pc.cluster.health.get();
    let told = pc.round();
    assert!(health == Health::Up || pc.topic().is_none(), "a question during an outage");
    assert!(health != Health::Down || told.starts_with('!'), "a change during an outage: {told}");
    if let Some(topic) = pc.topic() {
        pc.answer(topic, Some(typed_for(topic)));
    }
    if pc.windows.disk('C').hardware_test == TEST_PENDING {
        assert!(pc.windows.restart());
    }
}

pub fn typed_for(topic: Topic) -> &'static str {
    if matches!(topic, Topic::ChoosePassword | Topic::NewPassword) { USERS_PASSWORD } else { USERS_PIN }
}

/// The life of a computer, with one recovery. Returns how each of its disks ends, or `None` if it ends before the mishap.
fn life(
    disks: &[Disk],
    policy: Policy,
    mishap: Option<(Mishap, u32)>,
) -> Option<Vec<(bool, Vec<u32>, bool)>> {
    let mut pc = policy.1(Pc::with(disks.to_vec()));
    pc.cluster.mishap.set(mishap);
    for round in 0..9 {
        match round {
            3 => pc.cluster.reveal(),
            // From here on the rounds only catch up.
            5 if pc.cluster.mishap.take().is_some() => return None,
            _ => {}
        }
        pc.surviving(work);
        if pc.cluster.health.get() == Health::Down {
            work(&pc);
            pc.cluster.health.set(Health::NoQuorum);
            work(&pc);
            pc.cluster.health.set(Health::Up);
        }
        pc.windows.wait(4);
    }
    Some(at_rest(&pc, policy))
}

/// Checks that nothing is left to do. Returns for each disk: is it protected, its protectors, does it unlock by itself.
pub fn at_rest(pc: &Pc, policy: Policy) -> Vec<(bool, Vec<u32>, bool)> {
    pc.windows.changes.take();
    assert_eq!((pc.round(), pc.topic()), (String::new(), None), "it has not come to rest");
    let disks = pc.windows.disks.borrow();
    let ends = disks.iter().map(|disk| {
        for own in disk.of(RECOVERY) {
            let key = pc.cluster.key(own.id).expect("each password is in escrow");
            assert!(key.secret == own.secret && key.has_package && !key.is_retired, "{key:?}");
            assert!(
                !key.is_seen || policy.0 == "escrow only",
                "a password that was seen still opens {disk:?}"
            );
        }
        let mut kinds = disk.kinds();
        // A password that was not in escrow at the time of the recovery stays beside the others.
        kinds.dedup_by(|one, other| (*one, *other) == (RECOVERY, RECOVERY) && disks.len() == 1);
        (disk.is_protected(), kinds, disk.auto_unlock.is_some())
    });
    ends.collect()
}

fn at_every_step(mishap: Mishap) {
    let (computers, mut lives) = (computers(), 0);
    let pairs = computers.iter().flat_map(|computer| POLICIES.map(|policy| (computer, policy)));
    // CI tries every pair. Every fifth one still has each computer, and all policies but one.
    let stride = if cfg!(thorough) { 1 } else { 5 };
    for ((name, disks), policy) in pairs.step_by(stride) {
        println!("{name}, under {}", policy.0);
        let usual = life(disks, policy, None).expect("no mishap is left");
        assert!(usual[0].0 || ["none", "escrow only"].contains(&policy.0), "the system volume is protected");
        for (step, end) in (0..).map_while(|step| Some((step, life(disks, policy, Some((mishap, step)))?))) {
            assert_eq!(end, usual, "after step {step}");
            lives += 1;
        }
    }
    assert!(lives * stride > 400, "{lives}");
}

#[test]
fn a_kill_at_any_step_loses_no_key_and_no_way_to_start() {
    at_every_step(Mishap::Kill);
}

#[test]
fn an_outage_at_any_step_starts_no_encryption_and_bothers_nobody() {
    at_every_step(Mishap::Outage);
}
