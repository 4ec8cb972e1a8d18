//! The search: one field that takes whatever the caller says. [`strongroom_domain::search`] has the rules.

use std::collections::BTreeSet;

use askama::Template;
use strongroom_domain::callers::reason::Reason;
use strongroom_domain::callers::{Operation, must_name_user};
use strongroom_domain::naming::split_records::SplitRecord;
use strongroom_domain::reports::kept::needle::fold;
use strongroom_domain::search::FoundBy;
use strongroom_domain::search::summary::NoKey;
use strongroom_domain::search::term::{Shape, TERM_MAX_CHARS, Term, is_recovery_key};
use strongroom_protocol::proto::{FindRequest, FindResponse, FoundMachine, Key, SearchRequest};
use strongroom_values::ids::{Identity, MachineId, Timestamp};
use strongroom_values::order::Order as _;
use strongroom_values::secrets::SecretKind;

use super::frame::render;
use super::page_request::PageRequest;
use super::shown_key::ShownKey as _;
use super::texts::Text;
use super::{DESK, PageResult, approvals, redirect};
use crate::service::ServiceError;
use crate::service::desk::ListedRequest;
use crate::web::form_encoded;
use crate::web::oversight::access;

#[derive(Template)]
#[template(path = "search.html", config = "web/askama.toml")]
struct SearchPage<'a> {
    v: &'a PageRequest,
    search: &'a str,
    problem: Option<Text>,
    /// The groups that the desk is limited to, if any.
    groups: String,
    /// Why the answer may lack something.
    notes: Vec<Text>,
    computers: Vec<FoundComputer>,
    /// The matching users, if the visitor may open their pages.
    people: Vec<String>,
    suggestions: Vec<FoundComputer>,
    /// What to try, if nothing matches.
    advice: Vec<Text>,
    recent: Vec<ListedRequest>,
}

struct FoundComputer {
    /// Without its keys.
    about: FoundMachine,
    current: Vec<KeyCandidate>,
    older: Vec<KeyCandidate>,
    /// Why the user by whom it was found gets none of its keys.
    cause: Option<Reason>,
    /// Another result whose agent reports this computer's name, if this one has never reported.
    renamed_from: Option<String>,
}

/// A key that the caller may mean.
struct KeyCandidate {
    key: Key,
    /// The address of the next step.
    link: String,
    /// It is the newest stored key of a disk, but the last report says that the disk has another.
    is_outdated: bool,
}

pub(super) async fn page(v: &PageRequest) -> PageResult {
    let (identity, search) = (v.identity(DESK)?, v.field("q").trim());
    let caller = v.http.caller(identity);
    let members = v.service().authorize_within(&caller, Operation::Find)?;
    let mut page = SearchPage {
        v,
        search: "",
        problem: None,
        groups: members.scope().groups().collect::<Vec<_>>().join(", "),
        notes: v.is_alone().then(|| v.t("recover.alone")).into_iter().collect(),
        computers: Vec::new(),
        people: Vec::new(),
        suggestions: Vec::new(),
        advice: Vec::new(),
        recent: Vec::new(),
    };
    let Ok(term) = search.parse::<Term>() else {
        if is_recovery_key(search) {
            page.problem = Some(v.t("recover.is_key"));
        } else if !search.is_empty() {
            page.problem = Some(v.t("recover.too_long").with("count", TERM_MAX_CHARS));
        }
        page.recent = approvals::recent(v, identity).await?;
        return render(&page);
    };
    page.search = search;
    let request = SearchRequest { text: search.to_owned(), ..SearchRequest::default() };
    let found = v.service().search(&caller, request).await?;
    if let [machine] = &found.machines[..]
        && let [key] = &machine.keys[..]
        && machine.found_by == FoundBy::KeyId.as_str()
    {
        // The list is skipped, so the way back leads to the empty field.
        return Ok(redirect(&next_step(key, "", "")));
    }
    if found.incomplete && page.notes.is_empty() {
        page.notes.push(v.t("recover.alone"));
    }
    page.notes.extend(found.indexing.then(|| v.t("found.indexing")));
    page.notes.extend(found.truncated.then(|| v.t("found.more")));
    if found.machines.is_empty() {
        page.advice = advice(v, identity, term.shape());
    }
    let by_user = found.machines.iter().filter(|machine| machine.found_by == FoundBy::User.as_str());
    let users = BTreeSet::from_iter(by_user.map(|machine| machine.found_as.clone()));
    page.people = access::people(v.overseer()?, search, users.into_iter().collect()).await;
    let listed = |machine| FoundComputer::new(machine, search);
    page.computers = found.machines.into_iter().map(listed).collect();
    let shown = Vec::from_iter(page.computers.iter().map(|own| own.about.machine.clone()));
    for computer in &mut page.computers {
        if computer.about.no_key == NoKey::NoReport.as_str()
            && let Ok(id) = computer.about.machine.parse::<MachineId>()
        {
            let split = v.service().read_state(move |view| Ok(SplitRecord::find(view, &id)?)).await?;
            // The visitor may not see every record.
            computer.renamed_from =
                split.map(|split| split.old.to_string()).filter(|old| shown.contains(old));
        }
        let FoundMachine { machine, found_as, no_key, .. } = &computer.about;
        if no_key == NoKey::NotForUser.as_str()
            && let (Ok(machine), Ok(user)) = (machine.parse(), found_as.parse())
        {
            // The search may have been answered by a node that is ahead of this one.
            let cause = v.service().cause_on(machine, user).await?;
            computer.cause = cause.filter(|cause| !cause.gives_key() && *cause != Reason::NoUser);
        }
    }
    page.suggestions = found.suggestions.into_iter().map(listed).collect();
    render(&page)
}

pub(super) async fn find(
    v: &PageRequest,
    identity: &Identity,
    query: FindRequest,
) -> Result<FindResponse, ServiceError> {
    v.service().find(&v.http.caller(identity), query).await
}

fn next_step(key: &Key, user: &str, back: &str) -> String {
    format!("/keys/{}?{}", key.key_id, form_encoded(&[("user", user), ("q", back)]))
}

fn advice(v: &PageRequest, identity: &Identity, shape: Shape) -> Vec<Text> {
    let whole_user = || v.t("none.try_user").code("user", r"CORP\user1");
    let user = if must_name_user(identity.role) { whole_user() } else { v.t("none.try_part_of_user") };
    match shape {
        Shape::KeyId => vec![v.t("none.read_again"), v.t("none.try_computer"), user],
        Shape::ShortKeyId => vec![v.t("none.short_id"), v.t("none.try_computer"), user],
        Shape::ShortName => vec![v.t("none.short_name"), v.t("none.try_id")],
        Shape::Name => vec![v.t("none.try_part"), user, v.t("none.try_id")],
    }
}

impl SearchPage<'_> {
    /// Whether a locked screen shows the id of any key that was found.
    fn has_ids(&self) -> bool {
        let mut keys = self.computers.iter().flat_map(|found| found.current.iter().chain(&found.older));
        keys.any(|candidate| candidate.key.has_id_on_screen())
    }
}

impl FoundComputer {
    fn new(mut about: FoundMachine, search: &str) -> Self {
        let keys = std::mem::take(&mut about.keys);
        let user = if about.found_by == FoundBy::User.as_str() { about.found_as.as_str() } else { "" };
        let candidates = keys.into_iter().map(|key| KeyCandidate {
            link: next_step(&key, user, search),
            is_outdated: about.volumes_without_key.contains(&key.volume)
                && !key.is_older()
                && !key.is_unconfirmed()
                && key.kind != SecretKind::TpmOwner.as_str(),
            key,
        });
        let (older, mut current): (_, Vec<_>) = candidates.partition(|candidate| candidate.key.is_older());
        current.order_by_key(|candidate| candidate.key.is_unconfirmed());
        Self { about, current, older, cause: None, renamed_from: None }
    }

    /// The id of a Mac is its serial number, so the name comes first.
    fn title(&self) -> String {
        let FoundMachine { name, machine, .. } = &self.about;
        if name.is_empty() { machine.clone() } else { format!("{name} ({machine})") }
    }

    fn link(&self) -> String {
        format!("/computer?{}", form_encoded(&[("name", self.about.machine.as_str())]))
    }

    fn last_report(&self) -> Option<Timestamp> {
        self.about.reported_at_ms.map(Timestamp)
    }

    /// What the caller can confirm, and what has matched unless the title says it.
    fn facts(&self, v: &PageRequest) -> Vec<Text> {
        let FoundMachine { machine, name, serial, make, model, os, found_by, found_as, .. } = &self.about;
        let is_new = |text: &str, shown: &[&String]| {
            !text.is_empty() && shown.iter().all(|shown| fold(shown) != fold(text))
        };
        // Some makers repeat their name in the model.
        let model = if model.starts_with(make.as_str()) { model.clone() } else { format!("{make} {model}") };
        let described = [model.trim(), os.as_str()].into_iter().filter(|text| !text.is_empty());
        let mut facts: Vec<Text> = described.map(Text::quote).collect();
        if is_new(serial, &[machine]) {
            facts.push(v.t("found.serial").code("serial", serial));
        }
        if found_by == FoundBy::User.as_str() {
            facts.push(v.t("found.user").with("user", found_as));
        } else if is_new(found_as, &[machine, name, serial]) {
            facts.push(v.t("found.other_name").with("name", found_as));
        }
        facts
    }

    /// Why it has no key, or which current keys are missing.
    fn warnings(&self, v: &PageRequest) -> Vec<Text> {
        if let Some(cause) = self.cause {
            let advice =
                if cause.is_decided() { Some(v.t("denied.do_not_give")) } else { v.next_step(cause) };
            let approval = cause.problem().map(|_| v.t("found.ask_approval"));
            let why = v.why(&self.about.found_as, false, cause.code());
            return [why].into_iter().chain(approval).chain(advice).collect();
        }
        if let Some(former) = &self.renamed_from {
            return vec![v.t("found.renamed").code("name", former)];
        }
        let reason = match NoKey::ALL.into_iter().find(|reason| reason.as_str() == self.about.no_key) {
            _ if self.about.no_key.is_empty() => {
                let missing = |disk| v.t("found.current_missing").with("disk", disk);
                return self.about.volumes_without_key.iter().map(missing).collect();
            }
            Some(NoKey::NotEncrypted) => "found.not_encrypted",
            Some(NoKey::NotStored) => "found.not_stored",
            Some(NoKey::NoReport) => "found.no_report",
            Some(NoKey::NotForUser) => "found.not_for_user",
            Some(NoKey::Unknown) | None => "found.no_key",
        };
        vec![v.t(reason)]
    }

    /// Whether the help desk can do no more for a locked disk.
    fn lacks_key(&self) -> bool {
        !self.about.no_key.is_empty()
            && self.renamed_from.is_none()
            && self.about.no_key != NoKey::NotEncrypted.as_str()
            && self.cause.is_none()
    }
}
