//! The agent continues the state files that a released agent has left, also in the middle of a change.

use std::collections::BTreeSet;
use std::fs::{self, File};
use std::io::Write as _;
use std::path::{Path, PathBuf};

use serde::{Deserialize, Serialize};
use serde_json::Value;
use strongroom_values::ids::KeyId;
use strongroom_values::requirements::MayChange;

use super::mishaps::{POLICIES, Policy, at_rest, computers, typed_for, work};
use super::*;

const RELEASES: [&str; 3] = ["0.2.0", "0.3.0", "0.4.0"];

/// A computer and its cluster at the moment when the agent is replaced.
#[derive(Serialize, Deserialize)]
struct Moment {
    name: String,
    policy: String,
    #[serde(default)]
    may_change: Option<MayChange>,
    now: u64,
    disks: Vec<Disk>,
    keys: Vec<Stored>,
    state: Value,
}

/// How each disk ends, and which of the moment's protectors are left.
type End = (Vec<(bool, Vec<u32>, bool)>, Vec<KeyId>);

/// It is not compiled in, so that a new file needs no new build.
fn file_of(release: &str) -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join(format!("../../tests/released/{release}.windows.jsonl"))
}

fn released() -> Vec<(&'static str, Moment, End)> {
    let mut all = Vec::new();
    for release in RELEASES {
        let lines = fs::read_to_string(file_of(release)).expect("the file of a release");
        assert!(!lines.is_empty());
        let moments = lines.lines().map(|line| serde_json::from_str(line).expect("a moment and its end"));
        all.extend(moments.map(|(moment, end)| (release, moment, end)));
    }
    all
}

#[test]
fn every_field_of_a_released_state_is_read() {
    for (_, moment, _) in released() {
        let pc = moment.restore();
        let state = AgentState::read(pc.setup.agent.settings.state_dir()).expect("it opens");
        let read = serde_json::to_value(state).expect("JSON");
        for (path, value) in leaves(&moment.state, "") {
            assert_eq!(read.pointer(&path), Some(value), "{}: {path}", moment.name);
        }
    }
}

#[test]
fn a_released_state_is_continued_to_the_same_end() {
    for (release, moment, mut end) in released() {
        // 0.2.0 gave a drive with a clear key a password, and no way in. Such a drive now gets both, or neither.
        for (disk, (_, kinds, _)) in moment.disks.iter().zip(&mut end.0).filter(|_| release == "0.2.0") {
            kinds.retain(|_| !(moment.policy == "none" && disk.has_clear_key && disk.protectors.is_empty()));
        }
        assert_eq!(moment.end(), end);
    }
}

/// Writes the file of this version. A moment is kept if it has new fields, or one of its volumes is in a new kind of state.
#[test]
#[ignore = "run once for a release"]
fn record_the_states_of_this_release() {
    let (mut kinds, mut lines) = (BTreeSet::new(), String::new());
    let mut keep = |name: &str, policy: Policy, pc: &Pc| {
        let Some(moment) = Moment::of(name, policy, pc) else { return };
        let known = kinds.len();
        kinds.extend(moment.state["volumes"].as_array().expect("volumes").iter().map(kind_of));
        kinds.insert(moment.state.as_object().expect("fields").keys().cloned().collect());
        if kinds.len() > known {
            lines.extend([serde_json::json!([moment, moment.end()]).to_string(), "\n".to_owned()]);
        }
    };
    rare_moments(&mut keep);
    for (name, disks) in computers() {
        for (policy, mishap) in
            POLICIES.into_iter().flat_map(|one| [(one, Mishap::Kill), (one, Mishap::Outage)])
        {
            for step in 0.. {
                let mut pc = policy.1(Pc::with(disks.clone()));
                pc.cluster.mishap.set(Some((mishap, step)));
                let has_happened = (0..3).any(|round| {
                    if round == 2 {
                        pc.cluster.reveal();
                    }
                    pc.surviving(work);
                    keep(&format!("{name}, round {round}, {mishap:?} at step {step}"), policy, &pc);
                    pc.windows.wait(4);
                    pc.cluster.mishap.get().is_none()
                });
                if !has_happened {
                    break;
                }
            }
        }
    }
    let file = File::create_new(file_of(env!("CARGO_PKG_VERSION")));
    file.expect("a released file is never made again").write_all(lines.as_bytes()).expect("written");
}

/// What only an order, a user or another computer brings about.
fn rare_moments(keep: &mut impl FnMut(&str, Policy, &Pc)) {
    let [none, _, tpm, grace, pin, ..] = POLICIES;
    for (name, order) in [("rotate", Order::Rotate(None)), ("encrypt", Order::Encrypt("D:".to_owned()))] {
        let pc = Pc::settled(&[TPM, RECOVERY]);
        pc.windows.disks.borrow_mut().push(Disk::plain('D'));
        pc.cluster.health.set(Health::Down);
        pc.ordered(Some(order));
        keep(&format!("an order to {name} during an outage"), none, &pc);
    }

    let pc = Pc::settled(&[TPM, RECOVERY]);
    pc.cluster.may_change.set(Some(MayChange::Passwords));
    pc.round();
    keep("only passwords may change", none, &pc);

    let pc = grace.1(Pc::with(vec![Disk::plain('C')]));
    pc.round();
    pc.answer(Topic::Encrypt, None);
    keep("postponed", grace, &pc);

    let pc = pin.1(Pc::with(vec![Disk::plain('C')]));
    pc.round();
    pc.answer(Topic::ChoosePin, Some("135791"));
    pc.windows.user.secrets.borrow_mut().clear();
    assert!(pc.windows.restart());
    pc.round();
    keep("the PIN was mistyped at the hardware test", pin, &pc);

    let pc = tpm.1(Pc::settled(&[TPM, RECOVERY]));
    pc.windows.disk('C').has_clear_key = true;
    pc.windows.is_restart_pending.set(true);
    for hours in [0, 48] {
        pc.windows.wait(hours);
        pc.round();
        keep("suspended for an update", tpm, &pc);
    }

    let pc =
        Pc::with(vec![Disk::encrypted('C', &[TPM, RECOVERY]), Disk::encrypted('E', &[PASSPHRASE, RECOVERY])]);
    keys::store(&pc, &pc.windows.disk('C'), "C:", true);
    pc.cluster.keys.borrow_mut()[0].has_package = true;
    pc.round();
    pc.windows.disks.borrow_mut().pop();
    pc.round();
    keep("cloned, and a drive is unplugged", none, &pc);
}

impl Moment {
    fn of(name: &str, policy: Policy, pc: &Pc) -> Option<Self> {
        Some(Self {
            name: name.to_owned(),
            policy: policy.0.to_owned(),
            may_change: pc.cluster.may_change.get(),
            now: pc.windows.now.get(),
            disks: pc.windows.disks.borrow().clone(),
            keys: pc.cluster.keys.borrow().clone(),
            state: serde_json::from_slice(&fs::read(state_file(pc)).ok()?).expect("JSON"),
        })
    }

    fn policy(&self) -> Policy {
        POLICIES.into_iter().find(|policy| policy.0 == self.policy).expect("a policy keeps its name")
    }

    fn restore(&self) -> Pc {
        let pc = self.policy().1(Pc::with(self.disks.clone()));
        pc.windows.now.set(self.now);
        [Topic::ChoosePin, Topic::ChoosePassword]
            .into_iter()
            .for_each(|topic| pc.windows.learn(typed_for(topic)));
        pc.cluster.may_change.set(self.may_change);
        pc.cluster.keys.replace(self.keys.clone());
        fs::write(state_file(&pc), self.state.to_string()).expect("written");
        pc
    }

    fn end(&self) -> End {
        println!("{}, under {}", self.name, self.policy);
        let pc = self.restore();
        for _ in 0..7 {
            work(&pc);
            pc.windows.wait(24);
        }
        let ids =
            |disks: &[Disk]| Vec::from_iter(disks.iter().flat_map(|disk| &disk.protectors).map(|own| own.id));
        let mut left = ids(&self.disks);
        left.retain(|id| ids(&pc.windows.disks.borrow()).contains(id));
        (at_rest(&pc, self.policy()), left)
    }
}

fn state_file(pc: &Pc) -> PathBuf {
    pc.setup.agent.settings.state_dir().join("agent-state.json")
}

/// The fields of a volume that are set, the steps of its keys, and the state of its hardware test.
fn kind_of(volume: &Value) -> Vec<String> {
    let set = leaves(volume, "").into_iter().filter(|(_, value)| **value != false);
    let is_state = |path: &str| path.ends_with("/step") || path.ends_with("/hardware_test");
    set.map(|(path, value)| if is_state(&path) { value.to_string() } else { path }).collect()
}

/// Each number, text and flag in `value`, with its JSON pointer.
fn leaves<'a>(value: &'a Value, path: &str) -> Vec<(String, &'a Value)> {
    match value {
        Value::Null => Vec::new(),
        Value::Array(all) => {
            all.iter().zip(0..).flat_map(|(one, n)| leaves(one, &format!("{path}/{n}"))).collect()
        }
        Value::Object(all) => {
            all.iter().flat_map(|(name, one)| leaves(one, &format!("{path}/{name}"))).collect()
        }
        _ => vec![(path.to_owned(), value)],
    }
}
