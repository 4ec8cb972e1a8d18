//! Why the people of a machine do or do not get its keys. The rule of ties decides; this module chooses the keys to ask about.

use std::cmp::Reverse;
use std::collections::BTreeMap;

use strongroom_domain::callers::reason::Reason;
use strongroom_domain::computers::{self, Access, recent_keys_of};
use strongroom_domain::keys::{StoredKey, is_data_drive};
use strongroom_domain::state::{Rows, StateError};
use strongroom_domain::ties::account::Account;
use strongroom_protocol::proto::{AccessProblem, KeyAnswer, UserFacts};
use strongroom_values::ids::{MachineId, Timestamp, UserName};
use strongroom_values::order::Order as _;

use super::problems;
use crate::key_cause;

/// Most people in the facts of a machine: the users of a shared computer, and some former ones.
const PEOPLE_MAX: usize = 320;
/// Most keys of one person for which the answer differs from the main one.
const EXCEPTIONS_MAX: usize = 8;

/// One person in the assignments of a machine.
pub(super) struct Assignee<'a> {
    /// The name that lists show.
    pub name: &'a UserName,
    pub other_names: Vec<&'a UserName>,
}

/// The answer for one key.
pub(super) type Answer<'k> = (&'k StoredKey, Reason);

impl<'a> Assignee<'a> {
    /// Each person once: the current users first, and then those who were seen last.
    pub fn all(computer: &'a Access) -> Vec<Self> {
        let mut assignments = Vec::from_iter(computer.assignments.iter());
        assignments.order_by_key(|own| (own.end.is_some(), Reverse(own.last)));
        let (mut people, mut places) = (Vec::<Self>::new(), BTreeMap::new());
        for own in assignments {
            let name = computer.shown_name(&own.user);
            let place = *places.entry(name.folded()).or_insert_with(|| {
                people.push(Self { name, other_names: Vec::new() });
                people.len() - 1
            });
            for name in own.names() {
                if !people[place].is_called(name) {
                    people[place].other_names.push(name);
                }
            }
        }
        people
    }

    pub fn is_called(&self, user: &UserName) -> bool {
        self.name == user || self.other_names.contains(&user)
    }

    /// The answer for each of `keys`. The person gets a key that goes to any of their names.
    pub fn answers<'k>(
        &self,
        rows: &dyn Rows,
        (computer, at): (&Access, Timestamp),
        keys: &[&'k StoredKey],
    ) -> Result<Vec<Answer<'k>>, StateError> {
        let mut answers = Vec::from_iter(keys.iter().map(|key| (*key, Reason::NoUser)));
        for name in [self.name].into_iter().chain(self.other_names.iter().copied()) {
            let account = Account::named(rows, name)?;
            for (key, known) in answers.iter_mut().filter(|(_, known)| !known.gives_key()) {
                let cause = computer.reason(rows, &account, &key.key, at)?;
                if cause.gives_key() || *known == Reason::NoUser {
                    *known = cause;
                }
            }
        }
        Ok(answers)
    }
}

/// The facts about `people`, and the problems that keep keys from them. `keys` are those of their computer.
pub(super) fn facts(
    rows: &dyn Rows,
    (computer, at): (&Access, Timestamp),
    people: &[Assignee<'_>],
    keys: &[StoredKey],
) -> Result<(Vec<UserFacts>, Vec<AccessProblem>), StateError> {
    let explained = keys_to_explain(computer, keys);
    let message = |(known, cause): Answer<'_>| KeyAnswer {
        key_id: known.key.id.to_string(),
        volume: known.key.volume.to_string(),
        gets_key: cause.gives_key(),
        reason: cause.code().to_owned(),
        text: cause.to_string(),
        explanation: key_cause::explanation(cause),
        cause: cause.cause().to_owned(),
    };
    let (mut facts, mut all_answers) = (Vec::new(), Vec::new());
    for person in people.iter().take(PEOPLE_MAX) {
        let answers = person.answers(rows, (computer, at), &explained)?;
        all_answers.extend(answers.iter().copied());
        let main = main_answer(&answers);
        let gets_key = main.is_some_and(|(_, cause)| cause.gives_key());
        let exceptions = answers.into_iter().filter(|(_, cause)| cause.gives_key() != gets_key);
        facts.push(UserFacts {
            user: person.name.to_string(),
            other_names: person.other_names.iter().map(ToString::to_string).collect(),
            answer: main.map(message),
            exceptions: exceptions.take(EXCEPTIONS_MAX).map(message).collect(),
        });
    }
    Ok((facts, problems::of(computer, keys, &all_answers)))
}

/// Why `user` does or does not get the current key of a machine; `None` if it has no key of a fixed drive.
pub(in crate::service) fn of_user(
    rows: &dyn Rows,
    machine: &MachineId,
    user: &UserName,
    at: Timestamp,
) -> Result<Option<Reason>, StateError> {
    let Some(machine) = computers::machine(rows, machine)? else { return Ok(None) };
    let (computer, keys) = (&machine.access, recent_keys_of(rows, &machine.id)?);
    let person = Assignee { name: user, other_names: Vec::new() };
    let answers = person.answers(rows, (computer, at), &keys_to_explain(computer, &keys))?;
    Ok(main_answer(&answers).map(|(_, cause)| cause))
}

/// The current keys of fixed drives. If there is none, the newest key of such a drive stands in.
fn keys_to_explain<'k>(computer: &Access, keys: &'k [StoredKey]) -> Vec<&'k StoredKey> {
    let is_fixed = |known: &&StoredKey| known.key.kind.opens_volume() && !known.key.volume.is_removable();
    let current = Vec::from_iter(computer.current_keys(keys).filter(is_fixed));
    if current.is_empty() {
        return Vec::from_iter(keys.iter().filter(is_fixed).max_by_key(|known| known.key.position));
    }
    current
}

/// The answer for the system drive. Of several installations, the person's own counts, and otherwise the newest.
fn main_answer<'k>(answers: &[Answer<'k>]) -> Option<Answer<'k>> {
    let all = answers.iter().copied();
    all.max_by_key(|(known, cause)| {
        (!is_data_drive(&known.key.volume), cause.gives_key(), known.key.position)
    })
}
