//! One action for a list of computers: the review, and the result.
//!
//! The review names its computers in the form, so a computer that matches only later is not touched. Each one goes through
//! the operation for a single computer, with its checks and its audit record. The same form again finishes a list that
//! was interrupted, and repeats nothing.

use std::collections::BTreeMap;

use askama::Template;
use futures_util::FutureExt as _;
use futures_util::future::{BoxFuture, join_all};
use strongroom_domain::callers::Operation;
use strongroom_values::ids::{Invalid, MachineId};

use super::{answer, or_problem};
use crate::service::{ErrorKind, ServiceError};
use crate::web::oversight::fleet::{self, FILTERS, FleetFilter, LIST_MACHINES_MAX};
use crate::web::oversight::{Overseer, access, machine, rules};
use crate::web::pages::page_request::PageRequest;
use crate::web::pages::texts::Text;
use crate::web::pages::{PageResult, redirect};

/// Computers that are read or changed at once.
const AT_ONCE: usize = 16;

/// What can be done to a list.
#[derive(Clone, Copy)]
pub(super) struct ListTask {
    /// Its value in forms. For all but an exemption, that is the change of a machine.
    pub name: &'static str,
    /// The key of its name.
    pub title: &'static str,
    /// The key of the sentence that says what it does.
    effect: &'static str,
    /// The key of the label of its reason, if it takes one.
    reason: Option<&'static str>,
    operation: Operation,
}

const EXEMPT: &str = "exempt";
const REACTIVATE: &str = "reactivate";
#[rustfmt::skip]
const TASKS: [ListTask; 4] = [
    ListTask { name: EXEMPT, title: "lists.exempt", effect: "lists.exempt_effect", reason: Some("lists.exempt_reason"), operation: Operation::RequestExemption },
    ListTask { name: "rotate", title: "machine.rotate", effect: "lists.rotate_effect", reason: None, operation: Operation::Correct },
    ListTask { name: "retire", title: "machine.retire", effect: "lists.retire_effect", reason: Some("lists.retire_reason"), operation: Operation::Correct },
    ListTask { name: REACTIVATE, title: "lists.reactivate", effect: "lists.reactivate_effect", reason: None, operation: Operation::Correct },
];

impl ListTask {
    /// Those that the visitor may do. Retired computers can only be returned to service.
    pub fn all_of(by: Overseer<'_>, for_retired: bool) -> Vec<Self> {
        TASKS
            .into_iter()
            .filter(|task| by.may(task.operation) && (task.name == REACTIVATE) == for_retired)
            .collect()
    }
}

/// The computers of a list, by what is wrong with them.
#[derive(Default)]
pub(super) struct ReviewedList {
    pub by_problem: BTreeMap<String, Vec<MachineId>>,
}

#[derive(Template)]
#[template(path = "oversight/list_review.html", config = "web/askama.toml")]
struct ReviewPage<'a> {
    v: &'a PageRequest,
    task: ListTask,
    list: ReviewedList,
    /// More computers match than a list can have.
    is_cut: bool,
    problem: Option<ServiceError>,
}

#[derive(Template)]
#[template(path = "oversight/list_result.html", config = "web/askama.toml")]
struct ResultPage<'a> {
    v: &'a PageRequest,
    title: Text,
    /// What happens next, if the work is not finished by this.
    next: Option<Text>,
    done: usize,
    refused: Vec<(&'a str, ServiceError)>,
}

pub(in crate::web::pages) async fn act(v: &PageRequest) -> PageResult {
    let by = v.overseer()?;
    let Some(task) = TASKS.into_iter().find(|task| task.name == v.field("task")) else {
        return Ok(redirect("/computers"));
    };
    if !by.may(task.operation) {
        return Err(ServiceError::permission_denied("the action is for another role"));
    }
    by.announce_long_answer(task.operation);
    if v.field("confirmed") != "yes" {
        let (names, is_cut) = chosen(v).await?;
        let list = ReviewedList::of(v, &names).await?;
        return answer(&ReviewPage { v, task, list, is_cut, problem: None }, None);
    }
    let names = lines_of(v, "machines")?;
    let mut refused = for_each(&names, |name| change(v, task, name).boxed()).await?;
    // A reason or a day that is wrong for one computer is wrong for all.
    let is_of_form = |(_, why): &(&str, ServiceError)| {
        why.kind() == ErrorKind::InvalidArgument && matches!(why.field(), Some("reason" | "until"))
    };
    if refused.len() == names.len() && refused.first().is_some_and(is_of_form) {
        let (list, problem) = (ReviewedList::of(v, &names).await?, Some(refused.swap_remove(0).1));
        let page = ReviewPage { v, task, list, is_cut: false, problem };
        return answer(&page, page.problem.as_ref());
    }
    let next = (task.name == EXEMPT).then(|| v.t("lists.exempt_next"));
    result(v, (v.t(task.title), next), names.len(), refused)
}

/// The computers that are ticked, or that pass the filters; and whether more of them do.
async fn chosen(v: &PageRequest) -> Result<(Vec<String>, bool), ServiceError> {
    if v.field("which") == "all" {
        return fleet::matching(v.overseer()?, FleetFilter::read(|name| v.field(name))).await;
    }
    let ticked = v.fields.iter().filter(|(name, _)| name == "machine");
    Ok((ticked.map(|(_, machine)| machine.clone()).collect(), false))
}

async fn change(v: &PageRequest, task: ListTask, name: &str) -> Result<(), ServiceError> {
    let (by, reason, until) = (v.overseer()?, v.field("why"), v.field("until"));
    let id = v.request_id(&[task.name, name, reason, until]);
    match task.name {
        EXEMPT => rules::request_exemption(by, id, [name, reason, until]).await.map(drop),
        change => access::change_machine(by, id, [name, change, "", reason, ""]).await,
    }
}

/// The lines of the field with the list that was reviewed.
pub(super) fn lines_of<'a>(v: &'a PageRequest, field: &str) -> Result<Vec<&'a str>, Invalid> {
    let lines: Vec<&str> = v.field(field).lines().collect();
    if lines.len() > LIST_MACHINES_MAX {
        return Err(Invalid::new(
            field,
            format!("The list is too long. Select at most {LIST_MACHINES_MAX} computers."),
        ));
    }
    Ok(lines)
}

/// Calls `change` for each entry, and returns those that were refused. An error that is not about one entry ends the work.
pub(super) async fn for_each<'a>(
    entries: &[&'a str],
    change: impl Fn(&'a str) -> BoxFuture<'a, Result<(), ServiceError>>,
) -> Result<Vec<(&'a str, ServiceError)>, ServiceError> {
    let mut refused = Vec::new();
    for some in entries.chunks(AT_ONCE) {
        let changes: Vec<_> = some.iter().copied().map(&change).collect();
        for (entry, changed) in some.iter().zip(join_all(changes).await) {
            if let Err(why) = or_problem(changed)? {
                refused.push((*entry, why));
            }
        }
    }
    Ok(refused)
}

/// The page after a list of `count` computers.
pub(super) fn result<'a>(
    v: &'a PageRequest,
    (title, next): (Text, Option<Text>),
    count: usize,
    refused: Vec<(&'a str, ServiceError)>,
) -> PageResult {
    answer(&ResultPage { v, title, next, done: count - refused.len(), refused }, None)
}

impl ReviewedList {
    /// Leaves out the computers that the visitor cannot see.
    pub async fn of(v: &PageRequest, names: &[impl AsRef<str> + Sync]) -> Result<Self, ServiceError> {
        let (by, mut list) = (v.overseer()?, Self::default());
        for some in names.chunks(AT_ONCE) {
            let reads: Vec<_> = some.iter().map(|name| machine::summary(by, name.as_ref()).boxed()).collect();
            for read in join_all(reads).await {
                let Ok(line) = or_problem(read)? else { continue };
                let findings = line.findings.iter().map(|kind| v.reader().word("finding", kind));
                let conditions = [("lost", line.is_lost), ("retired", line.is_retired)];
                let conditions = conditions.into_iter().filter(|(_, holds)| *holds);
                let mut problems =
                    Vec::from_iter(conditions.map(|(name, _)| v.reader().word("history", name)));
                if !line.is_retired {
                    problems.extend(line.error.into_iter().chain(findings).chain(line.reasons));
                }
                if problems.is_empty() {
                    problems.push(v.reader().word("status", line.status));
                }
                list.by_problem.entry(problems.join(" · ")).or_default().push(line.machine);
            }
        }
        Ok(list)
    }

    pub fn count(&self) -> usize {
        self.by_problem.values().map(Vec::len).sum()
    }

    /// One name on each line.
    fn lines(&self) -> String {
        self.by_problem.values().flatten().map(MachineId::as_str).collect::<Vec<_>>().join("\n")
    }
}

impl ReviewPage<'_> {
    fn back(&self) -> String {
        self.v.link("/computers", &FILTERS, ("", "")) + "#list"
    }

    /// The filters, for the way back after a mistake in the form.
    fn filters(&self) -> Vec<(&'static str, &str)> {
        FILTERS.into_iter().map(|name| (name, self.v.echo(name))).collect()
    }
}
