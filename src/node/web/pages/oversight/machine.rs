//! The page of one computer.

use askama::Template;
use strongroom_domain::callers::Operation;
use strongroom_domain::callers::reason::{Problem, Reason};
use strongroom_domain::compliance::mode::ModeDecision;
use strongroom_protocol::proto::{Exemption, KeyAnswer, KeyFacts, MachineFacts, UserFacts};
use strongroom_util::shell;
use strongroom_values::ids::UserName;
use strongroom_values::words::{ReasonKind, Status};

use super::assignments::AssignmentRow;
use super::{answer, confirm, or_problem};
use crate::key_cause::Step;
use crate::service::ServiceError;
use crate::web::oversight::audit::{self, TrailAnswer};
use crate::web::oversight::machine::{self, KeptKeyAnswer, MachineAnswer, VolumeAnswer};
use crate::web::oversight::{access, rules};
use crate::web::pages::page_request::PageRequest;
use crate::web::pages::texts::Text;
use crate::web::pages::{DESK, PageResult, redirect};

#[derive(Template)]
#[template(path = "oversight/machine.html", config = "web/askama.toml")]
struct MachinePage<'a> {
    v: &'a PageRequest,
    /// `None` if it is unknown.
    machine: Option<MachineAnswer>,
    /// Its users and devices as of now, for those who may see them.
    access: Option<MachineFacts>,
    may_change: bool,
    exemptions: Vec<Exemption>,
    /// Its records, for auditors.
    trail: Option<Result<TrailAnswer, ServiceError>>,
    may_request: bool,
    /// The people who match the name in the form that assigns a user; `None` until it is sent.
    people: Option<Vec<UserName>>,
    problem: Option<ServiceError>,
}

pub(in crate::web::pages) async fn page(v: &PageRequest) -> PageResult {
    show(v, None).await
}

pub(in crate::web::pages) async fn request_exemption(v: &PageRequest) -> PageResult {
    let fields = ["name", "reason", "until"].map(|name| v.field(name));
    match or_problem(rules::request_exemption(v.overseer()?, v.request_id(&fields), fields).await)? {
        Ok(_) => Ok(redirect(&(v.machine_link(v.field("name")) + "#exemption"))),
        Err(problem) => show(v, Some(problem)).await,
    }
}

pub(in crate::web::pages) async fn change_access(v: &PageRequest) -> PageResult {
    if let Some(question) = confirm::ask(v, v.field("change")) {
        return question;
    }
    let fields = ["name", "change", "target", "reason", "key_id"].map(|name| v.field(name));
    match or_problem(access::change_machine(v.overseer()?, v.request_id(&fields), fields).await)? {
        Ok(()) => {
            let change = fields[1];
            let anchor = if change.ends_with("-user") || change.ends_with("-device") { "#users" } else { "" };
            let to =
                if change == "purge" { "/computers".to_owned() } else { v.machine_link(v.field("name")) };
            Ok(confirm::done(v, change, &to, anchor))
        }
        Err(problem) => show(v, Some(problem)).await,
    }
}

async fn show(v: &PageRequest, problem: Option<ServiceError>) -> PageResult {
    let (by, at) = (v.overseer()?, v.field("at"));
    let (may_request, may_change) =
        (by.may(Operation::RequestExemption), by.may(Operation::ChangeAssignments));
    let mut page = MachinePage {
        v,
        machine: None,
        access: None,
        may_change,
        exemptions: Vec::new(),
        trail: None,
        may_request,
        people: None,
        problem,
    };
    match or_problem(machine::describe(by, v.field("name"), at).await)? {
        Ok(machine) => {
            let id = machine.summary.machine.as_str();
            page.exemptions = rules::exemptions(by, id, "", false).await?.exemptions;
            if by.may(Operation::ReadAssignments) && machine.as_of.is_none() {
                page.access = Some(access::machine(by, id).await?);
            }
            if by.may(Operation::ReadAudit) {
                let filter = audit::TrailFilter { machine: id, until: at, ..Default::default() };
                page.trail = Some(audit::list(by, filter, "").await);
            }
            if may_change && !v.field("who").is_empty() {
                match or_problem(access::known_people(by, v.echo("who")).await)? {
                    Ok(people) => page.people = Some(people),
                    Err(problem) => page.problem = Some(problem),
                }
            }
            page.machine = Some(machine);
        }
        Err(problem) => page.problem = Some(problem),
    }
    answer(&page, page.problem.as_ref())
}

impl MachinePage<'_> {
    /// Label and value of each fact that is known, and does not repeat the heading.
    fn facts(&self, machine: &MachineAnswer) -> Vec<(Text, Text)> {
        let (v, MachineAnswer { summary, domain, make, model, os, serial, .. }) = (self.v, machine);
        let said = |text: &str| {
            (!text.is_empty() && !text.eq_ignore_ascii_case(summary.machine.as_str()))
                .then(|| Text::quote(text))
        };
        let model = if model.starts_with(make.as_str()) { model.clone() } else { format!("{make} {model}") };
        let approval = self.access.as_ref().map(|access| {
            v.t(if access.needs_approval { "machine.approval_needed" } else { "machine.approval_not_needed" })
        });
        let agent = machine.agent.as_ref();
        let word = |section, name: &str| (!name.is_empty()).then(|| v.word(section, name));
        let facts = [
            ("control.name", said(&summary.name)),
            ("machine.model", said(model.trim())),
            ("machine.os", said(os)),
            ("machine.serial", serial.as_deref().and_then(said)),
            ("machine.domain", said(domain)),
            ("machine.tpm", machine.tpm.map(|state| v.word("tpm_state", state))),
            (
                "machine.secure_boot",
                agent.and_then(|own| word("secure_boot_binding", &own.secure_boot_binding)),
            ),
            ("machine.hardware_test", agent.and_then(|own| word("hardware_test", &own.hardware_test))),
            ("machine.changed", agent.and_then(|own| own.changed_at_ms).map(|at| v.time_of(at).shown())),
            ("machine.users", said(&summary.users.join(", "))),
            ("machine.last_contact", machine.last_contact.map(|at| at.shown())),
            ("control.last_report", summary.reported_at.map(|at| at.shown())),
            ("machine.mode", machine.mode.as_ref().map(|decision| self.mode_of(decision))),
            ("machine.approval", approval),
        ];
        facts.into_iter().filter_map(|(label, value)| Some((v.t(label), value?))).collect()
    }

    /// The mode of its agent, and the row of the Policy page that it comes from.
    fn mode_of(&self, ModeDecision { mode, group, awaited_group, .. }: &ModeDecision) -> Text {
        let v = self.v;
        let text = v.t(if awaited_group.is_some() { "machine.mode_waits" } else { "machine.mode_from" });
        text.nested("mode", &v.mode_title(Some(*mode)))
            .nested("row", &v.group_label(group.as_deref().unwrap_or_default()))
    }

    /// The group that its OU may put it into, if its encryption waits for that.
    fn awaited_group<'m>(&self, machine: &'m MachineAnswer) -> Option<&'m str> {
        machine.mode.as_ref()?.awaited_group.as_deref()
    }

    /// Whether the page begins with what is wrong.
    fn has_problems(&self, machine: &MachineAnswer) -> bool {
        let summary = &machine.summary;
        !self.errors(machine).is_empty() || !summary.findings.is_empty() || !summary.reasons.is_empty()
    }

    /// The sentences of its agent, with their codes where the agent has sent all of them.
    fn errors(&self, machine: &MachineAnswer) -> Vec<(String, Text)> {
        let all = machine.agent.iter().flat_map(|agent| &agent.errors);
        let all: Vec<_> =
            all.map(|error| (self.v.reader().error(error.code), Text::quote(&error.text))).collect();
        let only = machine.summary.error.iter().map(|text| (String::new(), Text::quote(text)));
        if all.is_empty() { only.collect() } else { all }
    }

    /// What to do about the errors and the reasons. A finding says that itself.
    fn remedies(&self, machine: &MachineAnswer) -> Vec<Text> {
        use ReasonKind::*;
        let summary = &machine.summary;
        if machine.as_of.is_some() || matches!(summary.status, Status::Exempt | Status::TemporarilyExempt) {
            return Vec::new();
        }
        let has_errors = !self.errors(machine).is_empty();
        let waits = self.awaited_group(machine).is_some();
        let has_only_clear_key = machine
            .volumes
            .iter()
            .any(|volume| volume.conversion == "encrypted" && volume.recoverable.is_none());
        let of_reasons = summary.reason_kinds.iter().filter_map(|kind| match kind {
            NoReport | Stale => Some("problems.fix_silent"),
            NotEnforced | ExemptByDevice => Some("problems.fix_not_enforced"),
            NotEncrypted | ProtectorMissing => {
                (!has_errors && !waits).then_some("problems.fix_not_encrypted")
            }
            // Without a protector, Windows refuses to resume protection.
            ProtectionOff if has_only_clear_key => (!waits).then_some("problems.fix_clear_key"),
            ProtectionOff => Some("problems.fix_protection_off"),
            WeakCipher => Some("problems.fix_weak_cipher"),
            NoOsVolume | StateUnknown => Some("problems.fix_unknown"),
            DeviceReason => Some("problems.fix_error"),
            RecoveryKeyMissing | ReportDropped | DeviceRevoked => None,
        });
        let first = [(machine.is_revoked, "problems.fix_revoked"), (has_errors, "problems.fix_error")];
        let mut keys: Vec<_> =
            first.into_iter().filter(|(applies, _)| *applies).map(|(_, key)| key).collect();
        for key in of_reasons {
            if !keys.contains(&key) {
                keys.push(key);
            }
        }
        keys.into_iter().map(|key| self.v.t(key)).collect()
    }

    /// The page with the form of one entry of the menu.
    fn task_link(&self, machine: &MachineAnswer, task: &str) -> String {
        format!("{}&task={task}", self.v.machine_link(&machine.summary.machine))
    }

    /// The typed name, if it is a whole one that nobody has.
    fn unknown_user(&self, people: &[UserName]) -> Option<UserName> {
        let typed = self.v.echo("who").parse::<UserName>().ok()?;
        people.iter().all(|known| known.folded() != typed.folded()).then_some(typed)
    }

    fn recover_link(&self, machine: &MachineAnswer) -> Option<String> {
        (self.v.identity(DESK).is_ok() && !machine.keys.is_empty())
            .then(|| self.v.link("/", &[], ("q", machine.summary.machine.as_str())))
    }

    fn trail_link(&self, machine: &MachineAnswer) -> String {
        self.v.link("/audit", &[], ("machine", machine.summary.machine.as_str()))
    }

    fn key_class(&self, key: &KeptKeyAnswer) -> &'static str {
        match key.state.as_str() {
            _ if key.is_mismatched => "state bad",
            "active" => "state",
            "pending" => "state none",
            "disclosed" => "state warn",
            "disputed" => "state bad",
            _ => "soft",
        }
    }

    /// The keys whose findings an officer settles here.
    fn keys_in_doubt<'k>(&self, access: &'k MachineFacts) -> Vec<&'k KeyFacts> {
        access.keys.iter().filter(|key| key.state == "disputed" || !key.shared_with.is_empty()).collect()
    }

    /// What keeps keys of the computer from their users, each with the step that resolves it.
    fn problems(&self, access: &MachineFacts) -> Vec<Text> {
        access
            .problems
            .iter()
            .filter_map(|problem| match problem.kind == Problem::UnverifiedDevice.code() {
                true => Some(self.v.step(Step::ACCEPT_DEVICE, Some(Problem::UnverifiedDevice))),
                false => self.v.next_step(Reason::from_code(&problem.cause)?),
            })
            .collect()
    }

    fn lacks_user(&self, access: &MachineFacts) -> bool {
        access.problems.iter().any(|problem| problem.kind == Problem::NoConfirmedUser.code())
    }

    /// The sentence about a person.
    fn sentence(&self, person: &UserFacts) -> Text {
        match &person.answer {
            Some(answer) => self.v.why(&person.user, answer.gets_key, &answer.reason),
            None => self.v.t("machine.no_key_for").code("user", &person.user),
        }
    }

    /// The sentence about a key for which the answer is another.
    fn exception(&self, answer: &KeyAnswer) -> Text {
        let text = if answer.gets_key { "machine.but_gets" } else { "machine.but_gets_not" };
        let text = self.v.t(text).with("disk", &answer.volume).code("key_id", self.v.short(&answer.key_id));
        text.nested("why", &self.v.word("key_reason", &answer.reason))
    }

    fn is_retired(&self, access: &MachineFacts) -> bool {
        access.departure.as_ref().is_some_and(|departure| departure.retired_at_ms.is_some())
    }

    fn is_lost(&self, access: &MachineFacts) -> bool {
        access.departure.as_ref().is_some_and(|departure| departure.lost_at_ms.is_some())
    }

    /// Advice and commands that store the key of the first disk without one.
    fn rescue(&self, machine: &MachineAnswer) -> Vec<(Text, String)> {
        let Some(VolumeAnswer { volume, .. }) = machine
            .volumes
            .iter()
            .find(|volume| volume.recoverable == Some(false) && machine.as_of.is_none())
        else {
            return Vec::new();
        };
        // These commands may be pasted into any shell, and no form of a double quote is safe in all of them.
        let disk = if volume.contains('"') { "DISK" } else { volume };
        let is_letter = matches!(volume.as_bytes(), [letter, b':'] if letter.is_ascii_alphabetic());
        let drive = if is_letter { volume } else { "DISK" };
        let store = |kind| {
            let escrow = shell::command(
                "strongroom escrow --machine {} --volume {}",
                &[&machine.summary.machine, &disk],
            );
            (self.v.t("machine.rescue_store"), format!("{escrow} --kind {kind}"))
        };
        match volume {
            _ if volume.ends_with(':') => vec![
                (self.v.t("machine.rescue_windows"), format!("manage-bde -protectors -get {drive}")),
                store("bitlocker-password --key-id ID"),
            ],
            _ if volume.starts_with("luks-") => {
                vec![(self.v.t("machine.rescue_linux"), "strongroom agent status".to_owned())]
            }
            _ => vec![store("KIND")],
        }
    }
}
