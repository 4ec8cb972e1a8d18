//! The page of one computer.

use askama::Template;
use strongroom_domain::policy::Operation;
use strongroom_protocol::proto::{Exemption, KeyFacts, MachineFacts};

use super::{answer, or_problem, shell_word};
use crate::service::ServiceError;
use crate::web::oversight::audit::{self, TrailAnswer};
use crate::web::oversight::machine::{self, MachineAnswer, VolumeAnswer};
use crate::web::oversight::{access, rules, words};
use crate::web::pages::PageResult;
use crate::web::pages::page_request::PageRequest;
use crate::web::pages::texts::Text;
use crate::web::pages::{DESK, redirect};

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
    let fields = ["name", "change", "target", "reason"].map(|name| v.field(name));
    match or_problem(access::change_machine(v.overseer()?, v.request_id(&fields), fields).await)? {
        Ok(()) => {
            let is_of_users =
                fields[1].ends_with("-user") || fields[1].ends_with("-device") || fields[1] == "release";
            Ok(redirect(&(v.machine_link(v.field("name")) + if is_of_users { "#users" } else { "" })))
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
                let filters = audit::FILTERS.map(|name| match name {
                    "machine" => id,
                    "until" => at,
                    _ => "",
                });
                page.trail = Some(audit::list(by, filters, "").await);
            }
            page.machine = Some(machine);
        }
        Err(problem) => page.problem = Some(problem),
    }
    answer(&page, page.problem.as_ref())
}

impl MachinePage<'_> {
    fn facts<'a>(&self, machine: &'a MachineAnswer) -> Vec<&'a String> {
        let MachineAnswer { summary, domain, make, model, os, .. } = machine;
        [&summary.name, domain, make, model, os].into_iter().filter(|fact| !fact.is_empty()).collect()
    }

    fn recover_link(&self, machine: &MachineAnswer) -> Option<String> {
        (self.v.identity(DESK).is_ok() && !machine.keys.is_empty())
            .then(|| self.v.link("/", &[], ("q", machine.summary.machine.as_str())))
    }

    fn person_link(&self, user: &str) -> String {
        self.v.link("/person", &[], ("name", user))
    }

    fn trail_link(&self, machine: &MachineAnswer) -> String {
        self.v.link("/audit", &[], ("machine", machine.summary.machine.as_str()))
    }

    fn key_state(&self, state: &str) -> (&'static str, &'static str) {
        match state {
            "active" => ("state", "In use"),
            "pending" => ("state none", "New, not confirmed by the computer"),
            "disclosed" => ("state warn", "To be replaced"),
            "disputed" => ("state bad", "In doubt"),
            "withdrawn" => ("soft", "Withdrawn"),
            _ => ("soft", "Replaced"),
        }
    }

    /// The keys whose findings an officer settles here.
    fn keys_in_doubt<'k>(&self, access: &'k MachineFacts) -> Vec<&'k KeyFacts> {
        access.keys.iter().filter(|key| key.state == "disputed" || !key.shared_with.is_empty()).collect()
    }

    fn is_retired(&self, access: &MachineFacts) -> bool {
        access.departure.as_ref().is_some_and(|departure| departure.retired_at_ms.is_some())
    }

    fn is_lost(&self, access: &MachineFacts) -> bool {
        access.departure.as_ref().is_some_and(|departure| departure.lost_at_ms.is_some())
    }

    /// Advice and commands that store the key of the first disk without one.
    fn rescue(&self, machine: &MachineAnswer) -> Vec<(&'static str, String)> {
        let Some(VolumeAnswer { volume, .. }) =
            machine.volumes.iter().find(|volume| volume.recoverable == Some(false))
        else {
            return Vec::new();
        };
        let (name, disk) = (
            shell_word(machine.summary.machine.as_str()).unwrap_or("NAME"),
            shell_word(volume).unwrap_or("DISK"),
        );
        let store = |kind| {
            (
                "Store it before the next restart, with the profile of an importer:",
                format!("strongroom escrow --machine {name} --volume {disk} --kind {kind}"),
            )
        };
        match volume {
            _ if volume.ends_with(':') => vec![
                (
                    "On the computer, this shows the key and its ID:",
                    format!("manage-bde -protectors -get {disk}"),
                ),
                store("bitlocker-password --key-id ID"),
            ],
            _ if volume.starts_with("luks-") => {
                vec![("On the computer, this says what to do:", "strongroom agent status".to_owned())]
            }
            _ => vec![store("KIND")],
        }
    }
}
