//! Hands a row of an import to the [rule](crate::ties), with the keys that the row may tie, and ends the ties that it disproves.

use strongroom_values::ids::{KeyId, LOCAL_DOMAIN, RequestId, Timestamp, UserName};
use uuid::Uuid;

use crate::callers::reason::EndCause;
use crate::computers;
use crate::computers::access::Access;
use crate::state::{Rows, StateError};
use crate::ties::ImportedRow;
use crate::ties::account::Account;
use crate::ties::assignments::{Assignment, Tie};
use crate::ties::drives::DriveKey;
use crate::ties::suspension::Suspension;

/// A row as the source has written it.
pub(crate) struct SourceRow<'a> {
    pub import: RequestId,
    /// The import corrects earlier ones.
    pub overrules: bool,
    /// Its importer may not know a user from the person who enrolled the device.
    pub only_proposes: bool,
    pub users: &'a [UserName],
    /// The source's own ID for the computer.
    pub object: Option<Uuid>,
    pub key: Option<KeyId>,
    /// The cluster did not have that key.
    pub is_new_key: bool,
}

impl Access {
    /// Those `users` of a row who count. The policy may exclude some. And local accounts replace no imported domain user unless the
    /// row `overrules`, because they are usually names that have lost their domain.
    pub(super) fn users_who_count(
        &self,
        rows: &dyn Rows,
        users: &[UserName],
        overrules: bool,
    ) -> Result<Vec<UserName>, StateError> {
        let mut counted = Vec::new();
        for user in users {
            counted.extend((!Account::named(rows, user)?.is_excluded).then(|| user.clone()));
        }
        let is_local = |user: &UserName| user.domain() == LOCAL_DOMAIN;
        let has_domain_user = self.current().any(|own| own.source.is_import() && !is_local(&own.user));
        if has_domain_user && !overrules && counted.iter().all(is_local) {
            counted.clear();
        }
        Ok(counted)
    }

    /// Records the object of the row's key. Returns whether the key is new, or new to its object.
    pub(crate) fn note_key_of_row(&mut self, row: &SourceRow<'_>) -> bool {
        let pair = row.key.zip(row.object);
        pair.is_some_and(|(key, object)| self.note_object_key(key, object, row.import)) || row.is_new_key
    }

    /// Makes and ends the ties of `row`. `all` are the keys of the computer's drives, and `has_new_key` is the answer of
    /// [`Self::note_key_of_row`].
    pub(crate) fn apply_row(
        &mut self,
        rows: &dyn Rows,
        (row, has_new_key): (&SourceRow<'_>, bool),
        all: &[DriveKey],
        now: Timestamp,
    ) -> Result<(), StateError> {
        let (accounts, own) = (self.accounts_of(rows, row)?, all.iter().find(|key| Some(key.id) == row.key));
        let mut keys = match row.object {
            Some(object) => self.newest_of_object(object, row.key, all),
            None => Vec::from_iter(own.filter(|own| self.is_newest_of_user(own, all, row.import, &accounts))),
        };
        // The row of an older key may be from an older file. But a key also looks old if a namesake's rotation has retired it.
        let is_last_tied =
            |key| self.current().any(|own| own.live_ties().last().is_some_and(|tie| tie.key == key));
        let is_current = !keys.is_empty() || row.key.map_or(row.object.is_some(), is_last_tied);
        keys.retain(|key| {
            let is_contested =
                |object| accounts.iter().any(|account| self.is_contested((object, account), key, all));
            self.doubt_about(key.id).is_none()
                && !row.object.is_some_and(is_contested)
                && (row.overrules || !self.is_wiped(key, all))
        });
        let stated = ImportedRow {
            import: row.import,
            object: row.object,
            accounts: &accounts,
            names_users: !row.users.is_empty(),
            keys: &Vec::from_iter(keys.iter().map(|key| (key.id, key.made_at))),
            is_spoken_for: row.only_proposes
                || self.is_assigned_to_others(&keys, &accounts)
                || self.has_agent_for(rows, row, &keys, all)?,
            overrules: row.overrules,
        };
        self.assignments.import(&stated, now);
        if stated.names_users {
            if is_current {
                self.assignments.note_mentions(&stated, now);
            }
            self.assignments.contradict(row.key, &stated, now);
        }
        if let Some(new) = own.filter(|_| has_new_key) {
            let assigned = self.current().count();
            self.end_outdated(new, all, &stated, now);
            // An assignment ends with its last tie, but the row still proposes its user.
            if stated.names_users && self.current().count() < assigned {
                self.assignments.import(&stated, now);
            }
        }
        Ok(())
    }

    /// The row's users. A key's row without any stands for those of its object, who may have come in another file.
    fn accounts_of(&self, rows: &dyn Rows, row: &SourceRow<'_>) -> Result<Vec<Account>, StateError> {
        if row.users.is_empty() && row.key.is_some() && row.object.is_some() {
            // If they have had a key from an earlier import, a new one may be the next owner's.
            let is_waiting = |named: &&Assignment| {
                named.source.is_object(row.object)
                    && (named.source.has_import(row.import)
                        || named.ties.iter().all(|tie| tie.is_stated_by(row.import)))
            };
            return self.current().filter(is_waiting).map(|named| Account::of(rows, named)).collect();
        }
        row.users.iter().map(|user| Account::named(rows, user)).collect()
    }

    /// The newest keys of `object`. The row of an older `key` gets none, because its file may be older than they are.
    fn newest_of_object<'k>(
        &self,
        object: Uuid,
        key: Option<KeyId>,
        all: &'k [DriveKey],
    ) -> Vec<&'k DriveKey> {
        let of_object =
            Vec::from_iter(all.iter().filter(|key| self.objects_of(key.id).any(|id| id == object)));
        let newest = Vec::from_iter(
            of_object.iter().copied().filter(|key| key.is_newest_among(of_object.iter().copied())),
        );
        if key.is_none_or(|key| newest.iter().any(|newest| newest.id == key)) { newest } else { Vec::new() }
    }

    /// Whether `key` is the newest of its drive, apart from the keys that `import` has given to other people. Those are of
    /// another computer with the same name.
    fn is_newest_of_user(
        &self,
        key: &DriveKey,
        all: &[DriveKey],
        import: RequestId,
        accounts: &[Account],
    ) -> bool {
        key.is_newest_among(
            all.iter().filter(|other| other.id == key.id || !self.is_of_others(other.id, import, accounts)),
        )
    }

    /// Whether a newer key has ended somebody's tie to `key`. A source keeps the object of the old installation, and may name
    /// its user again under another name.
    fn is_wiped(&self, key: &DriveKey, all: &[DriveKey]) -> bool {
        let is_ended = |tie: &Tie| matches!(tie.end, Some((_, EndCause::NewVolume)));
        self.assignments.iter().filter_map(|own| own.tie(key.id)).any(is_ended) && !key.is_newest_among(all)
    }

    /// Whether an officer has given one of `keys` to somebody other than `accounts`.
    fn is_assigned_to_others(&self, keys: &[&DriveKey], accounts: &[Account]) -> bool {
        let mut others =
            self.assignments.iter().filter(|own| own.source.is_officer() && !is_among(own, accounts));
        others.any(|own| keys.iter().any(|key| own.tie(key.id).is_some()))
    }

    /// Whether an agent has reported users of the computer. Even a key that it has not sent may be of its disk, because a restore
    /// may have lost the rotation. It is enough that there is an agent where its word may be missing.
    fn has_agent_for(
        &self,
        rows: &dyn Rows,
        row: &SourceRow<'_>,
        keys: &[&DriveKey],
        all: &[DriveKey],
    ) -> Result<bool, StateError> {
        if self.assignments.iter().any(|own| own.source.is_device() && !self.is_rejected(own.source.device()))
        {
            return Ok(true);
        }
        let callers = self.devices.iter().map(|device| Some(device.id));
        if callers.chain(self.reporter.map(|(device, _)| device)).all(|device| self.is_rejected(device)) {
            return Ok(false);
        }
        // A removed user's sign-ins are ignored. A restore may have lost sign-ins.
        let may_lack_sign_ins = self.assignments.iter().any(|own| own.ended_by_officer().is_some())
            || Suspension::since(rows)?.is_some();
        let is_sent = |key: &DriveKey| {
            Ok::<_, StateError>(computers::key(rows, key.id)?.is_none_or(|key| !self.rests_on_imports(&key)))
        };
        let mut may_be_older = false;
        for key in keys {
            let is_agents = self.is_on_system_volume(key.id) || is_sent(key)?;
            if is_agents && may_lack_sign_ins {
                return Ok(true);
            }
            may_be_older |= !is_agents && row.object.is_none() && key.made_at.is_none();
        }
        // A row without a date or an object may be of a key from before the agent's, however late it comes.
        for key in all.iter().filter(|_| may_be_older) {
            if is_sent(key)? {
                return Ok(true);
            }
        }
        Ok(false)
    }

    /// A `new` key of a drive may be that of the next owner's installation, so the ties to the older ones end. Those that an
    /// agent vouches for stay, and so do those of a second computer in a file without objects.
    fn end_outdated(&mut self, new: &DriveKey, all: &[DriveKey], row: &ImportedRow<'_>, now: Timestamp) {
        for old in self.outdated_by(new, all) {
            if self.is_on_system_volume(old) {
                continue;
            }
            let is_namesake = !row.accounts.is_empty()
                && !self.are_of_two_objects(old, new.id)
                && self.is_of_others(old, row.import, row.accounts);
            if !is_namesake {
                let end = (now, EndCause::NewVolume);
                self.assignments.end_key(old, end, Some(row.import), |own| !own.source.is_device());
            }
        }
    }

    /// The keys that may be from an earlier installation than `new`.
    fn outdated_by(&self, new: &DriveKey, all: &[DriveKey]) -> Vec<KeyId> {
        let mut rivals =
            Vec::from_iter(all.iter().filter(|other| !self.are_of_two_objects(other.id, new.id)));
        let own = rivals.clone();
        // An object's first key may be that of a reinstallation. Its later ones say nothing about other objects with its name.
        if !own
            .iter()
            .any(|other| other.id != new.id && other.drive == new.drive && self.has_object(other.id))
        {
            rivals = Vec::from_iter(all);
        }
        let is_outdated = |old: &&DriveKey| {
            let is_newest = || match self.are_of_two_objects(old.id, new.id) {
                true => old.is_newest_among(all),
                false => old.is_newest_among(own.iter().copied()),
            };
            old.is_outdated_by(new) || (new.drive.is_none() && old.drive.is_some() && !is_newest())
        };
        rivals.into_iter().filter(is_outdated).map(|old| old.id).collect()
    }

    /// Whether `import` has tied `key`, and to none of `accounts`.
    fn is_of_others(&self, key: KeyId, import: RequestId, accounts: &[Account]) -> bool {
        let named =
            || self.assignments.iter().filter(|own| own.tie(key).is_some_and(|tie| tie.is_stated_by(import)));
        named().next().is_some() && !named().any(|own| is_among(own, accounts))
    }

    fn is_on_system_volume(&self, key: KeyId) -> bool {
        self.system_volume.iter().any(|system| system.keys.contains(&key))
    }
}

fn is_among(assignment: &Assignment, accounts: &[Account]) -> bool {
    accounts.iter().any(|account| account.is(assignment))
}
