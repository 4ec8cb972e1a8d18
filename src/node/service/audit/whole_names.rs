//! Decides which texts of a filter by parts are whole names. `PC-1` means that computer, and not also `PC-10`.

use strongroom_domain::audit;
use strongroom_domain::computers;
use strongroom_domain::computers::names::find_by_name;
use strongroom_domain::people::Person;
use strongroom_domain::people::invitations::ProfileRecord;
use strongroom_domain::state::{Rows, RowsExt as _, StateError};
use strongroom_domain::trail::query::{Filter, WholeNames, Window};
use strongroom_values::ids::{MachineId, UserName};

/// Most of the newest records that are searched for a name that no row has, such as that of a purged computer.
const RECORDS_MAX: u64 = 16_384;
/// Most domains in which a user's name is looked up.
const DOMAINS_MAX: usize = 64;

/// The texts in `filter` that are exactly the name of a computer or a person. Its first machine is the text that was typed.
pub(super) fn find(rows: &dyn Rows, filter: &Filter) -> Result<WholeNames, StateError> {
    let (mut whole, none) = (WholeNames::default(), Filter::default);
    if let Some(text) = filter.machines.first() {
        whole.machine = !machines_called(rows, filter)?.is_empty()
            || is_on_record(rows, Filter { machines: vec![text.clone()], ..none() })?;
    }
    if let Some(text) = &filter.actor {
        whole.actor =
            is_staff(rows, text)? || is_on_record(rows, Filter { actor: Some(text.clone()), ..none() })?;
    }
    if let Some(text) = &filter.user_name {
        let exact = match text.parse() {
            Ok(user) => Filter { user: Some(user), ..none() },
            Err(_) => Filter { user_name: Some(text.clone()), ..none() },
        };
        whole.user = is_user(rows, text)? || is_on_record(rows, exact)?;
    }
    Ok(whole)
}

/// The IDs of the computers that have the typed text as one of their names.
pub(super) fn machines_called(rows: &dyn Rows, filter: &Filter) -> Result<Vec<String>, StateError> {
    let Some(Ok(name)) = filter.machines.first().map(|text| MachineId::called(text)) else {
        return Ok(Vec::new());
    };
    Ok(find_by_name(rows, &name)?.into_iter().map(String::from).collect())
}

fn is_staff(rows: &dyn Rows, text: &str) -> Result<bool, StateError> {
    let profiles: Vec<ProfileRecord> = rows.rows(&[], None, usize::MAX)?;
    Ok(profiles.iter().any(|profile| profile.name.eq_ignore_ascii_case(text))
        || !Person::names_like(rows, text)?.is_empty())
}

fn is_user(rows: &dyn Rows, text: &str) -> Result<bool, StateError> {
    let in_domains =
        computers::user_domains(rows, DOMAINS_MAX)?.into_iter().map(|domain| format!(r"{domain}\{text}"));
    for user in in_domains.chain([text.to_owned()]).filter_map(|name| name.parse::<UserName>().ok()) {
        if Person::named(rows, &user)?.is_some() || !computers::of_user(rows, &user, 1)?.is_empty() {
            return Ok(true);
        }
    }
    Ok(!Person::names_like(rows, text)?.is_empty())
}

fn is_on_record(rows: &dyn Rows, exact: Filter) -> Result<bool, StateError> {
    let to = audit::heads(rows)?.audit.sequence;
    let mut window = Window { after: to.saturating_sub(RECORDS_MAX), to }.within(rows, &exact)?;
    while !window.is_empty() {
        if !window.next_records(rows, &exact, true)?.is_empty() {
            return Ok(true);
        }
    }
    Ok(false)
}
