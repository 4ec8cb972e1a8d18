//! The users and devices of machines, and the names of people: showing them, and an officer's changes.

mod accounts;
pub(super) mod facts;
mod known;
mod namesakes;
mod problems;
pub mod proposals;
mod reasons;
mod suspension;
mod unassigned;

use strongroom_domain::access::commands::MachineChange;
use strongroom_domain::callers::Operation;
use strongroom_domain::callers::reason::Reason;
use strongroom_domain::computers::devices::TrustLevel;
use strongroom_domain::computers::names::find_by_name;
use strongroom_domain::computers::scope::Members;
use strongroom_domain::computers::{self, Access};
use strongroom_domain::corrections::Correction;
use strongroom_domain::dispatch::{AccessAction, Action, Command, Reply};
use strongroom_domain::people::Person;
use strongroom_domain::ties::suspension::Suspension;
use strongroom_protocol::proto::{
    ChangeMachineRequest, Consistency, ImportPeopleRequest, ImportPeopleResponse, ListLapsedRequest,
    ListLapsedResponse, MachineFacts, PersonFacts, ReleasePersonRequest, ResumeTiesRequest,
    ResumeTiesResponse, ShowMachineRequest, ShowPersonRequest,
};
use strongroom_store::view::View;
use strongroom_util::shell;
use strongroom_values::ids::{DeviceId, Invalid, KeyId, LOCAL_DOMAIN, MachineId, UserName};
use strongroom_values::limits::PEOPLE_PER_ENTRY_MAX;

use super::authz::Caller;
use super::corrections::CORRECTIONS;
use super::error::{unexpected, unknown_machine};
use super::paging;
use super::{Service, ServiceError, machines, now, wire};
use crate::raft::{Committed, NodeError};

/// Fewest characters by which a device is named.
const DEVICE_ID_MIN_CHARS: usize = 8;

impl Service {
    /// Returns a machine with its users and keys.
    pub async fn show_machine(
        &self,
        caller: &Caller,
        request: ShowMachineRequest,
    ) -> Result<MachineFacts, ServiceError> {
        let members = self.authorize_within(caller, Operation::ReadAssignments)?;
        self.catch_up().await;
        let id = self.meant_machine(&members, &request.machine)?;
        let facts = self.machine_facts(members, id.clone()).await?;
        facts.ok_or_else(|| unknown_machine(&id))
    }

    /// Changes the users of a machine, or corrects the machine. Returns it as it is afterwards.
    pub async fn change_machine(
        &self,
        caller: &Caller,
        request: ChangeMachineRequest,
    ) -> Result<MachineFacts, ServiceError> {
        let is_correction = CORRECTIONS.contains(&request.change.as_str());
        let operation = if is_correction { Operation::Correct } else { Operation::ChangeAssignments };
        self.authorize_change(caller, operation).await?;
        let ChangeMachineRequest {
            request_id,
            machine,
            change,
            target,
            reason,
            dry_run,
            exact,
            key_id,
            all_keys,
        } = request;
        let key = match key_id.as_str() {
            "" => None,
            typed if change == "add-user" => Some(self.meant_key(typed).await?.0),
            _ => {
                return Err(
                    Invalid::new("key_id", "Only the change add-user takes a key. Leave it out.").into()
                );
            }
        };
        // What cannot be taken back needs a name of the machine, and not only something that a search finds.
        let is_final = matches!(change.as_str(), "merge" | "purge");
        let mut id = if is_final {
            self.known_machine(&machine)?
        } else {
            self.meant_machine(&Members::default(), &machine)?
        };
        // A merge joins namesakes, and a release is about the name itself.
        if !exact && !matches!(change.as_str(), "merge" | "release") {
            self.check_has_no_namesake(&machine, &id)?;
        }
        let action = if is_correction {
            let correction = self.correction_of(id.clone(), &change, (&target, &reason, all_keys))?;
            if let Correction::Rename { machine, to: result } | Correction::Merge { machine, into: result } =
                &correction
            {
                // The same request again: the old name finds the new machine now.
                if machine == result
                    && let Some(facts) = self.machine_facts(Members::default(), id.clone()).await?
                {
                    return Ok(facts);
                }
                id = result.clone();
            }
            Action::Correct(correction)
        } else if let Some(change) = self.change_of(&id, &change, &target, key)? {
            Action::Access(AccessAction::Change(id.clone(), change))
        } else {
            let facts = self.machine_facts(Members::default(), id.clone()).await?;
            return facts.ok_or_else(|| unknown_machine(&id));
        };
        let command = caller.command(wire::request_id(&request_id)?, action);
        let read = self.run_or_rehearse(command, dry_run, move |state, _| {
            let gone = || MachineFacts { machine: id.to_string(), is_gone: true, ..MachineFacts::default() };
            Ok(facts::machine(state, &id, now())?.unwrap_or_else(gone))
        });
        read.await
    }

    /// Returns one page of the users who have lost keys by the rules of assignments.
    pub async fn list_lapsed(
        &self,
        caller: &Caller,
        request: ListLapsedRequest,
    ) -> Result<ListLapsedResponse, ServiceError> {
        self.authorize(caller, Operation::ReadAssignments)?;
        let first = paging::place(&request.after)?;
        if first.is_none() {
            self.catch_up().await;
        }
        let read = move |view: &View| {
            Ok(paging::page(view, first, facts::PAGE_MACHINES, |rows, machine| {
                facts::lapsed(rows, machine, now())
            })?)
        };
        let (assignments, next) = self.read_state(read).await?;
        Ok(ListLapsedResponse { assignments, next })
    }

    /// Why `user` does or does not get the current key of `machine`. The caller must have found the machine by that user.
    pub(crate) async fn cause_on(
        &self,
        machine: MachineId,
        user: UserName,
    ) -> Result<Option<Reason>, ServiceError> {
        Ok(self.read_state(move |view| Ok(reasons::of_user(view, &machine, &user, now())?)).await?)
    }

    /// Returns the names and machines of a person.
    pub async fn show_person(
        &self,
        caller: &Caller,
        request: ShowPersonRequest,
    ) -> Result<PersonFacts, ServiceError> {
        let members = self.authorize_within(caller, Operation::ReadAssignments)?;
        self.catch_up().await;
        let meant = self.meant_person(&request.name);
        if members.is_limited() {
            // Any other error could name the people of another desk.
            let unknown = || {
                ServiceError::not_found(
                    r"no user with this name has a computer in your groups. Try the form DOMAIN\NAME",
                )
            };
            let facts = self.person_facts(members, meant.map_err(|_| unknown())?).await?;
            return if facts.assignments.is_empty() { Err(unknown()) } else { Ok(facts) };
        }
        let name = meant?;
        let facts = self.person_facts(members, name.clone()).await?;
        if facts.assignments.is_empty()
            && facts.names.iter().all(|name| ["", "policy"].contains(&name.source.as_str()))
        {
            return Err(ServiceError::not_found(format!(
                "no user named {} is known, and no computer is assigned to that name",
                facts.name
            ))
            .with_hint(r"check the spelling, or enter the name as DOMAIN\NAME"));
        }
        Ok(facts)
    }

    /// Releases a name, so that another account can have it.
    pub async fn release_person(
        &self,
        caller: &Caller,
        request: ReleasePersonRequest,
    ) -> Result<PersonFacts, ServiceError> {
        self.authorize_change(caller, Operation::ChangeAssignments).await?;
        let ReleasePersonRequest { request_id, name, keep_machines } = request;
        let (request, name) = (wire::request_id(&request_id)?, self.meant_person(&name)?);
        let action = AccessAction::ReleasePerson { name: name.clone(), keeps_machines: keep_machines };
        let command = caller.command(request, Action::Access(action));
        while self.commit_and_wait(&command).await?.reply == Reply::Unfinished {}
        Ok(self.person_facts(Members::default(), name).await?)
    }

    /// Resumes all ties that a restore has suspended.
    pub async fn resume_ties(
        &self,
        caller: &Caller,
        request: ResumeTiesRequest,
    ) -> Result<ResumeTiesResponse, ServiceError> {
        self.authorize_change(caller, Operation::ChangeAssignments).await?;
        let were_suspended = Suspension::since(&self.node.view()?)?.is_some();
        let command =
            caller.command(wire::request_id(&request.request_id)?, Action::Access(AccessAction::ResumeTies));
        self.commit_and_wait(&command).await?;
        Ok(ResumeTiesResponse { were_suspended })
    }

    /// Stores which names belong to one person. Each person is answered separately.
    pub async fn import_people(
        &self,
        caller: &Caller,
        request: ImportPeopleRequest,
    ) -> Result<ImportPeopleResponse, ServiceError> {
        self.authorize(caller, Operation::EscrowMany)?;
        let people = request.people;
        wire::check_count("people", people.len(), PEOPLE_PER_ENTRY_MAX)?;
        let people = people.iter().map(|person| person.names.iter().map(|name| name.parse()).collect());
        let action = Action::Access(AccessAction::ImportPeople(people.collect::<Result<_, Invalid>>()?));
        let committed = self.commit(&caller.bulk_command(action)).await?;
        match committed.reply {
            Reply::PeopleImported(outcomes) => Ok(ImportPeopleResponse {
                answers: outcomes.into_iter().map(machines::answer).collect(),
                waiting_users: committed.denial.map(machines::waiting_users),
            }),
            other => Err(unexpected(&other)),
        }
    }

    /// Authorises a change, and brings this replica up to date: names are looked up here.
    pub(super) async fn authorize_change(
        &self,
        caller: &Caller,
        operation: Operation,
    ) -> Result<(), ServiceError> {
        self.authorize(caller, operation)?;
        self.fresh(Consistency::Quorum.into()).await.map(drop)
    }

    /// `None` if the change was made before, and nothing is left to do.
    fn change_of(
        &self,
        machine: &MachineId,
        change: &str,
        target: &str,
        key: Option<KeyId>,
    ) -> Result<Option<MachineChange>, ServiceError> {
        let device = |wanted| self.meant_device(machine, target, wanted);
        // The error of the parser has advice for a shell, and the command line never sends such a name.
        let expected = r"DOMAIN\NAME, NAME@DOMAIN, or .\NAME for a local user";
        let user = || target.parse::<UserName>().map_err(|_| Invalid::new("user", expected));
        Ok(match change {
            "add-user" => Some(match key {
                Some(key) => MachineChange::AddUserWithKey(user()?, key),
                None => MachineChange::AddUser(user()?),
            }),
            "remove-user" => Some(MachineChange::RemoveUser(user()?)),
            "accept-device" => device(TrustLevel::Accepted)?.map(MachineChange::AcceptDevice),
            "reject-device" => device(TrustLevel::Rejected)?.map(MachineChange::RejectDevice),
            "release" => Some(MachineChange::Release),
            _ => {
                let expected = "one of add-user, remove-user, accept-device, reject-device, release";
                return Err(Invalid::new("change", format!("{expected}, {}", CORRECTIONS.join(", "))).into());
            }
        })
    }

    /// Commits `command`, and waits until this replica has it.
    pub(super) async fn commit_and_wait(&self, command: &Command) -> Result<Committed, ServiceError> {
        let committed = self.unless_removed(self.commit(command)).await?;
        self.node.wait_applied(committed.position.index).await?;
        Ok(committed)
    }

    /// The machine of this name, or else the only one that a search for it finds.
    pub(super) fn meant_machine(&self, members: &Members, name: &str) -> Result<MachineId, ServiceError> {
        let (id, view) = (self.known_machine_among(members, name)?, self.node.view()?);
        let view = members.over(&view);
        if computers::machine(&view, &id)?.is_some() {
            return Ok(id);
        }
        match find_by_name(&view, &id)?.as_slice() {
            [] => Ok(id),
            [only] => Ok(only.clone()),
            several => Err(one_of("machine", several)),
        }
    }

    /// The device whose id begins with `typed`, or the only unproved one if `typed` is empty. `None` if no
    /// device is unproved and one is `wanted` already, as after a retry or in a repeated list.
    fn meant_device(
        &self,
        machine: &MachineId,
        typed: &str,
        wanted: TrustLevel,
    ) -> Result<Option<DeviceId>, ServiceError> {
        let view = self.node.view()?;
        let known = computers::machine(&view, machine)?;
        let access = known.map(|known| known.access.clone());
        let devices = access.iter().flat_map(|access| &access.devices);
        let devices: Vec<_> = devices.map(|device| (device.id, device.standing)).collect();
        if typed.is_empty() {
            let only = only_unproved(machine, &devices, wanted)?;
            if let Some((rights, id)) = access.as_ref().zip(only).filter(|_| wanted == TrustLevel::Accepted) {
                check_has_no_rival(rights, id)?;
            }
            return Ok(only);
        }
        let typed = typed.trim().to_ascii_lowercase();
        if typed.len() < DEVICE_ID_MIN_CHARS {
            return Err(Invalid::new(
                "device",
                format!(
                    "The device ID is too short. Give at least its first {DEVICE_ID_MIN_CHARS} \
                     characters, as `{}` lists them.",
                    shell::command("strongroom machine show {}", &[&machine])
                ),
            )
            .into());
        }
        let ids = devices.iter().map(|(id, _)| *id);
        match ids.filter(|id| id.to_string().starts_with(&typed)).collect::<Vec<_>>().as_slice() {
            [] => Err(ServiceError::not_found(format!(
                "no device with this ID has checked in as {machine}. To list its devices, run `{}`",
                shell::command("strongroom machine show {}", &[&machine])
            ))),
            [only] => Ok(Some(*only)),
            several => Err(one_of("device", several)),
        }
    }

    /// A user name. One without a domain is that of the only person who has it, as staff are named.
    pub(super) fn meant_person(&self, typed: &str) -> Result<UserName, ServiceError> {
        let Err(invalid) = typed.parse::<UserName>() else { return Ok(typed.parse()?) };
        let account = UserName::typed(typed, Some(LOCAL_DOMAIN)).map_err(|_| invalid.clone())?;
        let view = self.node.view()?;
        let names = Person::names_like(&view, account.name())?;
        let Some(first) = names.first() else { return Err(invalid.into()) };
        let person = Person::named(&view, first)?;
        let own = person.iter().flat_map(|person| &person.names).filter(|own| names.contains(&own.name));
        if own.count() < names.len() {
            return Err(one_of("name", &names));
        }
        let bound = person.and_then(|person| person.binding).map(|binding| binding.name);
        Ok(bound.filter(|bound| names.contains(bound)).unwrap_or_else(|| first.clone()))
    }

    async fn machine_facts(
        &self,
        members: Members,
        id: MachineId,
    ) -> Result<Option<MachineFacts>, NodeError> {
        self.read_state(move |view| Ok(facts::machine(&members.over(view), &id, now())?)).await
    }

    async fn person_facts(&self, members: Members, name: UserName) -> Result<PersonFacts, NodeError> {
        self.read_state(move |view| Ok(facts::person(&members.over(view), &name)?)).await
    }
}

fn only_unproved(
    machine: &MachineId,
    devices: &[(DeviceId, TrustLevel)],
    wanted: TrustLevel,
) -> Result<Option<DeviceId>, ServiceError> {
    let with = |level: TrustLevel| devices.iter().filter(move |(_, own)| *own == level).map(|(id, _)| *id);
    let unproved: Vec<DeviceId> = with(TrustLevel::Unproved).collect();
    let (count, candidates): (&str, Vec<String>) = match unproved.as_slice() {
        [only] => return Ok(Some(*only)),
        [] if with(wanted).next().is_some() => return Ok(None),
        [] if devices.is_empty() => {
            return Err(ServiceError::not_found(format!(
                "no device has checked in as {machine}, so there is none to accept or reject"
            ))
            .with_hint("check the computer's name, or install the agent on it"));
        }
        [] => ("no unverified device", devices.iter().map(|(id, level)| format!("{id} ({level})")).collect()),
        several => ("several unverified devices", several.iter().map(ToString::to_string).collect()),
    };
    let why = format!(
        "The computer {machine} has {count}. Enter one of these device IDs: {}. Each is one installation of the agent. To see when each first appeared, run `{}`.",
        candidates.join(", "),
        shell::command("strongroom machine show {}", &[&machine])
    );
    Err(Invalid::new("device", why).into())
}

/// Refuses to accept the unproved device `id` unnamed while a believed one is still in use. It may be a stranger's, and a
/// repeated list would accept it unseen.
fn check_has_no_rival(rights: &Access, id: DeviceId) -> Result<(), ServiceError> {
    let came_at = rights.device(id).map(|own| own.first_seen).unwrap_or_default();
    let since = rights.installations.iter().filter(|own| own.heard_at >= came_at);
    let mut callers = since.filter_map(|own| rights.device(own.device?));
    let Some(rival) = callers.find(|own| rights.is_authoritative(Some(own.id))) else { return Ok(()) };
    let why = format!(
        "The trusted device {} of {} is still in use, so the unverified device may be an impostor. \
         Ask the user whether the computer was reinstalled or replaced. To accept it anyway, enter \
         its ID, {id}.",
        rival.id, rights.machine
    );
    Err(Invalid::new("device", why).into())
}

pub(super) fn one_of(field: &str, candidates: &[impl ToString]) -> ServiceError {
    let candidates: Vec<String> = candidates.iter().map(ToString::to_string).collect();
    Invalid::new(field, format!("There are several matches. Enter one of these: {}.", candidates.join(", ")))
        .into()
}
