//! Finding keys by id, machine or user.

use std::cmp::{Ordering, Reverse};
use std::collections::BTreeSet;
use std::sync::Arc;

use strongroom_values::ids::{Invalid, KeyId, LogPosition, MachineId, Timestamp, UserName, VolumeId};
use strongroom_values::key_state::KeyState;

use super::user_filter::UserFilter;
use crate::audit;
use crate::computers::keys::stored::KeyLocation;
use crate::computers::lookup::user_term;
use crate::computers::reported::record::CLOCK_AHEAD_MAX_MS;
use crate::computers::reported::{ComplianceRecord, VolumeReport};
use crate::computers::{self, Computer, archived_keys_of, stored_key};
use crate::keys::prefix::KeyIdPrefix;
use crate::keys::sources::KeySources;
use crate::keys::{FIND_ROWS_MAX, KeyHistory, KeyRecord, StoredKey};
use crate::policy::Domains;
use crate::state::terms::Hit;
use crate::state::{Row, Rows, RowsExt as _, StateError};

/// Most keys found, if no limit is given.
pub const FIND_LIMIT_DEFAULT: usize = 100;
/// Highest limit that can be given.
pub const FIND_LIMIT_MAX: usize = 1_000;
/// Most rows read by [`find_briefly`].
pub const FIND_BRIEFLY_ROWS_MAX: usize = 8;
/// How many rows are read at a time.
const PAGE: usize = 128;

/// Why a lookup failed.
#[derive(Debug, thiserror::Error)]
pub enum LookupError {
    /// The query is not well formed.
    #[error(transparent)]
    Invalid(#[from] Invalid),
    /// The storage failed.
    #[error(transparent)]
    State(#[from] StateError),
}

/// A search for keys that match everything given here. At least one of id, machine and user must be given.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Query {
    /// The beginning of the key's id.
    pub key_id_prefix: Option<KeyIdPrefix>,
    /// The machine, by [any of its names](crate::computers::names::find_by_name).
    pub machine: Option<MachineId>,
    /// A user who may have the key.
    pub user: Option<UserName>,
    /// Most keys to find; 0 stands for [`FIND_LIMIT_DEFAULT`].
    pub limit: usize,
    /// Name no users of a machine but the one in this query, whom the caller must know.
    pub names_asked_only: bool,
    /// The caller, if an end user. Only machines of that user are searched, and no other users of them are
    /// named.
    pub seen_by: Option<UserName>,
    /// Names of one domain.
    pub domains: Domains,
}

impl Query {
    /// Restricts the query to what an end user may see. An empty query then finds all keys of that user's
    /// machines.
    #[must_use]
    pub fn seen_by(mut self, user: UserName) -> Self {
        if self.key_id_prefix.is_none() && self.machine.is_none() && self.user.is_none() {
            self.user = Some(user.clone());
        }
        self.seen_by = Some(user);
        self
    }
}

/// A key, with what is known of it and its machine.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct FoundKey {
    /// The key; its secret is sealed.
    pub key: KeyRecord,
    /// Its history.
    pub history: KeyHistory,
    /// When it was made, if the source of an import says so.
    pub made_at: Option<Timestamp>,
    /// Since when the device must replace this key.
    pub owes_since: Option<Timestamp>,
    /// Users seen on its machine, the last one at the end.
    pub users: Vec<UserName>,
    /// Since when its machine owes a rotation.
    pub rotation_owed_since: Option<Timestamp>,
    /// Whether the key is on a volume, by the last report of its device.
    pub is_on_disk: Option<bool>,
}

/// The result of a query.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct FoundKeys {
    /// The keys, sorted by machine. Those on a volume come first, by the last report of the device. Then they
    /// are sorted by volume, the newest first, so that no old key stands before the one that replaced it.
    /// Disputed and withdrawn keys come after all others.
    pub keys: Vec<FoundKey>,
    /// There may be more than these.
    pub truncated: bool,
}

/// Finds keys, with the assignments that held at the last command. [`find_at`] takes the time.
///
/// # Errors
/// [`LookupError::Invalid`] if the query is empty or its limit is above [`FIND_LIMIT_MAX`];
/// [`LookupError::State`] if the storage fails.
pub fn find(rows: &dyn Rows, query: &Query) -> Result<FoundKeys, LookupError> {
    find_at(rows, query, audit::heads(rows)?.last_stamp)
}

/// As [`find`], with the assignments that hold at the time `at`.
///
/// # Errors
/// As [`find`].
pub fn find_at(rows: &dyn Rows, query: &Query, at: Timestamp) -> Result<FoundKeys, LookupError> {
    Ok(search(rows, query, at, FIND_ROWS_MAX)?.found)
}

/// As [`find`], but `None` if it would have to read more than [`FIND_BRIEFLY_ROWS_MAX`] rows.
///
/// # Errors
/// As [`find`].
pub fn find_briefly(rows: &dyn Rows, query: &Query) -> Result<Option<FoundKeys>, LookupError> {
    find_briefly_at(rows, query, audit::heads(rows)?.last_stamp)
}

/// As [`find_briefly`], with the assignments that hold at the time `at`.
///
/// # Errors
/// As [`find`].
pub fn find_briefly_at(
    rows: &dyn Rows,
    query: &Query,
    at: Timestamp,
) -> Result<Option<FoundKeys>, LookupError> {
    let search = search(rows, query, at, FIND_BRIEFLY_ROWS_MAX)?;
    Ok((!search.gave_up).then_some(search.found))
}

fn search<'a>(
    rows: &'a dyn Rows,
    query: &'a Query,
    at: Timestamp,
    rows_max: usize,
) -> Result<KeySearch<'a>, LookupError> {
    let limit = match query.limit {
        0 => FIND_LIMIT_DEFAULT,
        limit if limit <= FIND_LIMIT_MAX => limit,
        _ => return Err(Invalid::new("limit", format!("at most {FIND_LIMIT_MAX}")).into()),
    };
    let mut search = KeySearch {
        rows,
        query,
        users: UserFilter::new(rows, query, at)?,
        machines: match &query.machine {
            Some(name) => computers::names::find_by_name(rows, name)?,
            None => Vec::new(),
        },
        limit,
        rows_max,
        rows_read: 0,
        gave_up: false,
        found: FoundKeys::default(),
        last_report: None,
    };
    // The result says whether the search was stopped.
    let _ = match (&query.key_id_prefix, &query.machine, &query.user) {
        (Some(prefix), _, _) => search.by_prefix(prefix)?,
        (None, Some(_), _) => search.by_machines()?,
        (None, None, Some(_)) => search.by_user()?,
        (None, None, None) => {
            return Err(
                Invalid::new("query", "The search is empty. Give a key ID, a computer or a user.").into()
            );
        }
    };
    search.found.keys.sort_by(|one, other| {
        fn place(found: &FoundKey) -> (bool, &MachineId, bool) {
            (found.key.state.is_disputed_or_withdrawn(), &found.key.machine, found.is_on_disk != Some(true))
        }
        let newest = || newest_first((&one.key, one.made_at), (&other.key, other.made_at));
        place(one).cmp(&place(other)).then_with(newest)
    });
    Ok(search)
}

/// The order of two keys of a machine. An imported key is as old as its source says, not as its escrow.
/// Doubtful ones come last, so that no number of them pushes a real key out of the answer.
fn newest_first(one: (&KeyRecord, Option<Timestamp>), other: (&KeyRecord, Option<Timestamp>)) -> Ordering {
    fn place(
        (key, made_at): (&KeyRecord, Option<Timestamp>),
    ) -> (&VolumeId, Reverse<(Timestamp, LogPosition)>, KeyId) {
        (&key.volume, Reverse((made_at.unwrap_or(key.escrowed_at), key.position)), key.id)
    }
    let is_doubtful = |key: &KeyRecord| key.volume.as_str() == VolumeId::DOUBTFUL;
    (is_doubtful(one.0), place(one)).cmp(&(is_doubtful(other.0), place(other)))
}

/// A query that is being answered. Its steps return whether to go on.
struct KeySearch<'a> {
    rows: &'a dyn Rows,
    query: &'a Query,
    users: UserFilter,
    /// The machines that the query may mean.
    machines: Vec<MachineId>,
    limit: usize,
    rows_max: usize,
    rows_read: usize,
    /// There were more than `rows_max` rows.
    gave_up: bool,
    found: FoundKeys,
    /// The last report of the machine whose keys are being read.
    last_report: Option<(MachineId, Option<ComplianceRecord>)>,
}

impl KeySearch<'_> {
    fn by_prefix(&mut self, prefix: &KeyIdPrefix) -> Result<bool, StateError> {
        self.each(&prefix.term_prefix(), |search, hit| {
            let location = KeyLocation::of_hit(hit)?;
            if !prefix.matches(location.id) {
                return Ok(true);
            }
            let stored = location.read(search.rows)?;
            let key = &stored.key;
            // Other secrets that came with this id. One of them may be the key of the locked screen.
            let (id, mut rivals) = (key.id, Vec::new());
            // A salvaged one is in use, and its secret may have come again.
            let counts = |StoredKey { key: rival, .. }: &StoredKey| match rival.state {
                KeyState::Disputed => true,
                KeyState::Withdrawn => false,
                _ => {
                    key.state.is_disputed_or_withdrawn()
                        || (rival.fingerprint, &rival.machine) != (key.fingerprint, &key.machine)
                }
            };
            for rival in KeySources::read(search.rows, key.id)?.rivals {
                rivals.extend(stored_key(search.rows, rival)?.filter(counts));
            }
            for stored in [stored].into_iter().chain(rivals) {
                let key = &stored.key;
                let is_wanted = search.query.machine.is_none() || search.machines.contains(&key.machine);
                let Some(machine) = search.machine(&key.machine)?.filter(|_| is_wanted) else { continue };
                let is_rival = key.id != id;
                if !search.take(stored, &machine, is_rival)? {
                    return Ok(false);
                }
            }
            Ok(true)
        })
    }

    fn by_machines(&mut self) -> Result<bool, StateError> {
        for id in self.machines.clone() {
            if !self.by_machine(&id)? {
                return Ok(false);
            }
        }
        Ok(true)
    }

    fn by_user(&mut self) -> Result<bool, StateError> {
        let mut searched = BTreeSet::new();
        for name in self.users.asked_names() {
            let goes_on = self.each(&user_term(&name), |search, row| {
                // A machine may have the same person under two names.
                if searched.insert(row.machine.clone()) { search.by_machine(&row.machine) } else { Ok(true) }
            })?;
            if !goes_on {
                return Ok(false);
            }
        }
        Ok(true)
    }

    fn by_machine(&mut self, id: &MachineId) -> Result<bool, StateError> {
        let Some(machine) = self.machine(id)? else { return Ok(true) };
        // All keys are read before any is taken: the newest are wanted first, and ids do not tell them.
        let room = self.rows_max - self.rows_read;
        // One more than the limit allows, to find out whether there are more.
        let mut keys = machine.unarchived_keys(self.rows, room + 1)?;
        keys.extend(archived_keys_of(self.rows, id, room + 1 - keys.len())?);
        let goes_on = keys.len() <= room;
        keys.truncate(room);
        self.rows_read += keys.len();
        self.gave_up |= !goes_on;
        self.found.truncated |= !goes_on;
        keys.sort_by(|one, other| newest_first((&one.key, one.made_at), (&other.key, other.made_at)));
        for stored in keys {
            if !self.take(stored, &machine, false)? {
                return Ok(false);
            }
        }
        Ok(goes_on)
    }

    /// The machine, if it has the user of the query, and the end user who asks.
    fn machine(&self, id: &MachineId) -> Result<Option<Arc<Computer>>, StateError> {
        let Some(machine) = computers::machine(self.rows, id)? else { return Ok(None) };
        Ok(self.users.admits_machine(&machine).then_some(machine))
    }

    fn take(&mut self, known: StoredKey, machine: &Computer, is_rival: bool) -> Result<bool, StateError> {
        if !self.users.admits_key(self.rows, machine, &known)? {
            return Ok(true);
        }
        if self.found.keys.len() == self.limit {
            self.found.truncated = true;
            return Ok(false);
        }
        let owes_since = known.owes_since(machine);
        let StoredKey { key, history, made_at } = known;
        let (mut users, rotation_owed_since) = (machine.access.users(), machine.rotation_owed_since);
        users.retain(|user| self.users.may_name(user, self.query.names_asked_only));
        if users.is_empty() {
            users.extend(self.users.name_on_machine(self.query.names_asked_only));
        }
        // A report lists ids, and cannot tell which of two secrets has one.
        let is_on_disk =
            if is_rival || key.state.is_disputed_or_withdrawn() { None } else { self.is_on_disk(&key)? };
        self.found.keys.push(FoundKey {
            key,
            history,
            made_at,
            owes_since,
            users,
            rotation_owed_since,
            is_on_disk,
        });
        Ok(true)
    }

    /// Whether the key is on a volume, by the last report of its device. `None` if that does not list the
    /// keys of the volume, or may be older than the key.
    fn is_on_disk(&mut self, key: &KeyRecord) -> Result<Option<bool>, StateError> {
        if self.last_report.as_ref().is_none_or(|(machine, _)| *machine != key.machine) {
            self.last_report = Some((key.machine.clone(), computers::compliance(self.rows, &key.machine)?));
        }
        let Some((_, Some(ComplianceRecord { at, report, .. }))) = &self.last_report else {
            return Ok(None);
        };
        let volumes = &report.volumes;
        if volumes.iter().any(|volume| volume.lists(key.id)) {
            return Ok(Some(true));
        }
        let lists_keys = |volume: &VolumeReport| volume.recovery_keys.is_some();
        let is_listed = match key.volume.is_of_directory() {
            true => !volumes.is_empty() && volumes.iter().all(lists_keys),
            false => volumes.iter().any(|volume| volume.volume.is_same(&key.volume) && lists_keys(volume)),
        };
        // The device's clock may be ahead by this much.
        let is_older = key.escrowed_at.0.saturating_add(CLOCK_AHEAD_MAX_MS) < at.0;
        Ok((is_listed && is_older).then_some(false))
    }

    /// Calls `step` for the hits of the terms that begin with `prefix`, page by page, until it says to stop or the limit of rows is
    /// reached.
    fn each(
        &mut self,
        prefix: &[u8],
        mut step: impl FnMut(&mut Self, Hit) -> Result<bool, StateError>,
    ) -> Result<bool, StateError> {
        let mut after: Option<Vec<u8>> = None;
        loop {
            // One more than the limit allows, to find out whether there are more.
            let size = PAGE.min(self.rows_max - self.rows_read + 1);
            let page: Vec<Hit> = self.rows.rows(prefix, after.as_deref(), size)?;
            let is_last = page.len() < size;
            after = page.last().map(Row::key);
            for row in page {
                if self.rows_read == self.rows_max {
                    self.gave_up = true;
                    self.found.truncated = true;
                    return Ok(false);
                }
                self.rows_read += 1;
                if !step(self, row)? {
                    return Ok(false);
                }
            }
            if is_last {
                return Ok(true);
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use strongroom_values::ids::Role;

    use super::*;
    use crate::dispatch::{Action, Reply};
    use crate::escrow::Escrow;
    use crate::testing::{TestReplica, escrow, machine};

    #[test]
    fn doubtful_keys_come_last_and_push_no_real_key_out() {
        let mut replica = TestReplica::new();
        // By its volume and by its age, the real key would come last.
        for (number, volume) in [(1, "root"), (2, VolumeId::DOUBTFUL), (3, VolumeId::DOUBTFUL)] {
            let key = Escrow { volume: volume.parse().unwrap(), ..escrow(number) };
            let reply = replica.apply(Role::Importer, Action::Escrow(key));
            assert!(matches!(reply, Reply::Escrowed(_)), "{reply:?}");
        }
        let found = |limit| {
            let query = Query { machine: Some(machine()), limit, ..Query::default() };
            let keys = find(&replica.state, &query).unwrap().keys;
            Vec::from_iter(keys.iter().map(|found| found.key.id.0.as_u128()))
        };
        assert_eq!((found(3), found(1)), (vec![1, 3, 2], vec![1]));
    }
}
