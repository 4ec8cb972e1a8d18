//! A laptop's life, as the Windows agent tells it: reinstallations, renames, and imports that lag behind.

mod accounts;
mod causes;
mod drives;
mod enrolment;
mod imports;
mod officers;
mod strangers;
mod users;

use strongroom_domain::callers::reason::Reason;
use strongroom_domain::computers;
use strongroom_domain::reports::census::MachineLine;
use strongroom_domain::reports::{Bundle, MachineQuery};
use strongroom_domain::reveals::decide::reason_for;
use strongroom_values::words::{Cipher, Conversion, Protection, Status, VolumeKind};

use super::*;

const PC: &str = "pc-1.corp.example";
const TECH: &str = r"CORP\tech";
const DATA: &str = "data-00000000-0000-0000-0000-00000000000d";

/// One installation of Windows.
#[derive(Clone)]
struct Pc {
    agent: Caller,
    name: &'static str,
    key: u128,
    /// The key of its data drive, and whether that is locked.
    data: Option<(u128, bool)>,
}

/// Each name has a SID of its own.
fn sid(name: &str) -> String {
    format!(
        "S-1-5-21-1-2-3-{}",
        name.bytes().fold(0_u32, |sum, byte| sum.wrapping_mul(31).wrapping_add(byte.into()))
    )
}

impl Fleet {
    /// An installation with key pair and key `number`, which has enrolled with a rollout key and made its first round.
    fn install(&mut self, number: u8) -> Pc {
        let agent = self.enrol(EnrolmentScope::KnownMachines, PC, number).unwrap();
        self.first_round(Pc { agent, name: "pc-1", key: number.into(), data: None })
    }

    /// The same with a new computer certificate.
    fn join_domain(&mut self, number: u8) -> Pc {
        let agent = self.enrol_with_certificate(PC, (number, self.now), number).unwrap();
        self.first_round(Pc { agent, name: "pc-1", key: number.into(), data: None })
    }

    fn first_round(&mut self, pc: Pc) -> Pc {
        self.round(&pc, &[]);
        pc
    }

    fn report_of(&self, pc: &Pc, users: &[&str]) -> MachineReport {
        let mut report = self.document(pc.agent.machine(), users, &[pc.key]);
        (report.name, report.agent) = (pc.name.to_owned(), "strongroom 0.2.0".to_owned());
        report.volumes[0].method = Cipher::XtsAes256;
        if let Some((key, is_locked)) = pc.data {
            let mut data = report.volumes[0].clone();
            (data.volume, data.kind, data.recovery_keys) =
                (DATA.parse().unwrap(), VolumeKind::Fixed, Some(vec![key_id(key)]));
            if is_locked {
                (data.protection, data.conversion) = (Protection::Unknown, Conversion::Unknown);
            }
            report.volumes.push(data);
        }
        report
    }

    /// Sends the keys of the open drives, and a report.
    fn round(&mut self, pc: &Pc, users: &[&str]) {
        self.escrow(&pc.agent, pc.key, None);
        if let Some((key, false)) = pc.data {
            let data =
                Escrow { volume: DATA.parse().unwrap(), ..self.key(pc.agent.machine(), "", key, None) };
            self.run(&pc.agent, Action::Escrow(data));
        }
        self.run(&pc.agent, Action::ReportCompliance(vec![self.report_of(pc, users)]));
    }

    /// `name` signs in on each of the next `days`.
    fn works(&mut self, pc: &Pc, name: &str, days: u64) {
        for _ in 0..days {
            self.wait(1);
            self.round(pc, &[&sid(name), name]);
        }
    }

    fn replace_key(&mut self, pc: &mut Pc, key: u128) {
        self.rotate(&pc.agent, key);
        pc.key = key;
        self.round(pc, &[]);
    }

    fn why(&self, name: &str, key: u128) -> Reason {
        let state = &self.replica.state;
        let key = computers::key(state, key_id(key)).unwrap().unwrap();
        reason_for(state, &key, &user(name), self.now).unwrap()
    }

    /// The status of the machine, and the kinds of its findings.
    fn verdict(&self) -> (Status, Vec<&'static str>) {
        self.verdict_as_of(None)
    }

    fn verdict_as_of(&self, at: Option<Timestamp>) -> (Status, Vec<&'static str>) {
        let state = &self.replica.state;
        let bundle = Bundle::read(state, computers::machine(state, &id(PC)).unwrap().unwrap()).unwrap();
        let line =
            MachineLine::judge(&bundle, &MachineQuery::of_all(at, self.now), &Default::default()).unwrap();
        (line.verdict.status, line.kinds.iter().map(|kind| kind.as_str()).collect())
    }

    fn people(&self) -> Vec<String> {
        let machine = computers::machine(&self.replica.state, &id(PC)).unwrap().unwrap();
        machine.access.users().iter().map(|user| user.name().to_owned()).collect()
    }

    fn accept(&mut self, pc: &Pc) {
        self.change(PC, MachineChange::AcceptDevice(pc.agent.1.device().unwrap()));
    }
}

/// Ada has worked on PC-1 for 15 days. Its key is 1.
fn adas_pc() -> (Fleet, Pc) {
    let mut fleet = Fleet::new();
    let pc = fleet.install(1);
    fleet.works(&pc, ADA, 15);
    (fleet, pc)
}
