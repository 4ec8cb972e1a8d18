//! Rows of old feature levels come to what the release 0.4.0 made of them, and give nobody a key that it refused.
//!
//! `testdata/levels.lz4` has states that the tests of that release built by the rules of the levels 1 to 13, and some in
//! which a migration was under way. It cannot be made again, because those rules are gone. Its lines are:
//!
//! | line | meaning |
//! |---|---|
//! | `case NAME LEVEL TIME INDEX` | begins a case, which 0.4.0 raised to level 14 at that time and log index |
//! | `row TABLE KEY VALUE` | a row before the raise |
//! | `put TABLE KEY VALUE`, `delete TABLE KEY` | a change by the raise, or by the migrations that it began |
//! | `gets KEY USER` | a user who got that key afterwards |

use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;
use data_encoding::HEXLOWER;
use strongroom_domain::computers::{self, Access, Computer, all_keys_of, keys_of};
use strongroom_domain::reveals::decide::reason_for;
use strongroom_domain::salvage::LastEnding;
use strongroom_domain::state::features::{FeatureLevel, FeatureLevelRecord};
use strongroom_domain::state::keyed::KeyedRow as _;
use strongroom_domain::state::numbers::Numbering;
use strongroom_domain::state::rows::ONLY_ROW;
use strongroom_domain::state::{Row, RowsExt as _, StateError, StateExt as _, Table};
use strongroom_domain::ties::account::Account;
use strongroom_domain::ties::drives::DriveKey;
use strongroom_rows::terms::{self, INDEX};
use strongroom_rows::{Tables, TablesMut};
use strongroom_values::ids::{LogPosition, Timestamp, UserName};

use crate::levels::{LEVEL_OF_0_4, raise_level, stored_level};
use crate::load::load_row;

/// Encoded rows, by table and key.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(super) struct RawRows(BTreeMap<(u8, Vec<u8>), Bytes>);

impl RawRows {
    pub fn all<R: Row>(&self) -> Vec<R> {
        self.rows(&[], None, usize::MAX).unwrap()
    }

    /// These rows and a golden one.
    pub fn with(mut self, table: u8, key: &[u8], name: &str) -> Self {
        self.0.insert((table, key.to_vec()), super::stored(name).unwrap().into());
        self
    }

    /// Today's rows for these old ones.
    pub fn loaded(&self) -> Self {
        let (mut rows, mut numbering) = (Self::default(), Numbering::default());
        let mut put = |table, key: &[u8], value: Vec<u8>| {
            assert_eq!(rows.get(table, key).unwrap(), None);
            rows.set(table, key, &|bytes| bytes.extend(&value));
        };
        for ((table, key), value) in &self.0 {
            load_row(self, *table, key, value, &mut |table, key, value| {
                numbering.add(table, key, value, &mut put)
            })
            .unwrap();
        }
        numbering.finish(&mut put);
        rows
    }

    fn change(&mut self, table: u8, key: &[u8], value: Option<Bytes>) {
        let before = self.0.remove(&(table, key.to_vec()));
        if let Some(number) = terms::number_in(table, key) {
            for (term, is_gained) in terms::changed(before.as_deref(), value.as_deref()) {
                let entry = [term, number].concat();
                self.change(INDEX, &entry, is_gained.then(|| entry.clone().into()));
            }
        }
        self.0.extend(value.map(|value| ((table, key.to_vec()), value)));
    }

    fn of_tables(&self, is_wanted: impl Fn(u8) -> bool) -> Vec<(&(u8, Vec<u8>), &Bytes)> {
        self.0.iter().filter(|((table, _), _)| is_wanted(*table)).collect()
    }
}

impl Tables for RawRows {
    fn get(&self, table: u8, key: &[u8]) -> Result<Option<Bytes>, StateError> {
        Ok(self.0.get(&(table, key.to_vec())).cloned())
    }

    fn range(
        &self,
        table: u8,
        prefix: &[u8],
        after: Option<&[u8]>,
        limit: usize,
    ) -> Result<Vec<Bytes>, StateError> {
        let rows = self.0.range((table, prefix.to_vec())..);
        let rows = rows.take_while(|((own, key), _)| *own == table && key.starts_with(prefix));
        let rows = rows.filter(|((_, key), _)| Some(&key[..]) > after);
        Ok(rows.take(limit).map(|(_, value)| value.clone()).collect())
    }
}

impl TablesMut for RawRows {
    fn set(&mut self, table: u8, key: &[u8], encode: &dyn Fn(&mut Vec<u8>)) {
        let mut value = Vec::new();
        encode(&mut value);
        self.change(table, key, Some(value.into()));
    }

    fn unset(&mut self, table: u8, key: &[u8]) {
        self.change(table, key, None);
    }

    fn fail(&mut self, error: StateError) {
        panic!("{error}");
    }
}

struct Case {
    name: String,
    level: FeatureLevel,
    at: Timestamp,
    position: LogPosition,
    before: RawRows,
    by_0_4: RawRows,
    gets: Vec<String>,
}

impl Case {
    fn all() -> Vec<Self> {
        let text =
            lz4_flex::block::decompress_size_prepended(include_bytes!("../testdata/levels.lz4")).unwrap();
        let cases = Vec::from_iter(str::from_utf8(&text).unwrap().split("\n\n").map(Self::read));
        assert!(cases.len() > 100);
        cases
    }

    fn read(text: &str) -> Self {
        let mut lines = text.lines();
        let head = Vec::from_iter(lines.next().unwrap().split(' '));
        let (mut before, mut by_0_4, mut gets) = (RawRows::default(), RawRows::default(), Vec::new());
        let bytes = |hex: &str| HEXLOWER.decode(hex.as_bytes()).unwrap();
        for line in lines {
            match Vec::from_iter(line.split(' '))[..] {
                [kind @ ("row" | "put"), table, key, value] => {
                    let (key, value) = ((table.parse().unwrap(), bytes(key)), Bytes::from(bytes(value)));
                    before.0.extend((kind == "row").then(|| (key.clone(), value.clone())));
                    by_0_4.0.insert(key, value);
                }
                ["delete", table, key] => by_0_4.unset(table.parse().unwrap(), &bytes(key)),
                _ => gets.push(line.to_owned()),
            }
        }
        Self {
            name: head[1].to_owned(),
            level: FeatureLevel(head[2].parse().unwrap()),
            at: Timestamp(head[3].parse().unwrap()),
            position: LogPosition { term: 1, index: head[4].parse().unwrap() },
            before: before.loaded(),
            by_0_4: by_0_4.loaded(),
            gets,
        }
    }

    fn raised(&self) -> RawRows {
        let mut rows = self.before.clone();
        raise_level(&mut rows, self.at, self.position).unwrap();
        rows
    }
}

/// The tables that say who uses a computer, and those with the past. What they mean is tested, and not their rows.
fn is_about_users(table: u8) -> bool {
    use Table::*;
    [Computer, KeyApart, Hit, Visits, Decision, Upgrade, FormerFact, FormerPolicy, RevokedKeys]
        .map(|table| table as u8)
        .contains(&table)
}

/// The computers without their users, each with its keys wherever they are stored.
fn computers(rows: &RawRows) -> Vec<Computer> {
    let without_users = |computer: Computer| Computer {
        access: Access::none(computer.id.clone()),
        keys: all_keys_of(rows, &computer.id).unwrap(),
        keys_apart: 0,
        ..computer
    };
    rows.all().into_iter().map(without_users).collect()
}

fn is_of_trail(table: u8) -> bool {
    [Table::Audit as u8, Table::Heads as u8].contains(&table)
}

#[test]
fn the_rows_become_those_that_0_4_0_has_made() {
    for case in Case::all() {
        assert_eq!(stored_level(&case.before).unwrap(), Some(case.level), "{}", case.name);
        let (mut raised, mut expected) = (case.raised(), case.by_0_4.clone());
        let level: FeatureLevelRecord = raised.required(ONLY_ROW).unwrap();
        assert_eq!(level.level, FeatureLevel::FIRST);
        raised.put(&FeatureLevelRecord { level: LEVEL_OF_0_4, ..level });

        // 0.4.0 has audited the users that it removed, and this row points at such a record.
        [&mut raised, &mut expected].into_iter().for_each(|rows| LastEnding::delete(rows, ONLY_ROW));
        let differing = Vec::from_iter(raised.0.keys().chain(expected.0.keys()).filter(|key| {
            !is_of_trail(key.0) && !is_about_users(key.0) && raised.0.get(key) != expected.0.get(key)
        }));
        assert!(differing.is_empty(), "{}: {differing:?}", case.name);
        assert_eq!(computers(&raised), computers(&expected), "{}", case.name);
        assert_eq!(raised.of_tables(|table| table == Table::Upgrade as u8), [], "{}", case.name);
    }
}

/// The old rows of each case as they were before the upgrade to 0.4.0, and as that release left them.
fn converted_cases() -> impl Iterator<Item = (String, RawRows, Timestamp, Vec<String>)> {
    Case::all().into_iter().flat_map(|case| {
        let mut later = case.by_0_4.clone();
        raise_level(&mut later, case.at, case.position).unwrap();
        let (at, gets) = (case.at, case.gets.clone());
        [
            (case.name.clone(), case.raised(), at, gets.clone()),
            (format!("{} by 0.4.0", case.name), later, at, gets),
        ]
    })
}

#[test]
fn whoever_was_refused_a_key_is_still_refused() {
    let mut wrong = Vec::new();
    for (name, rows, at, gets) in converted_cases() {
        for machine in rows.all::<Computer>() {
            let computer = &machine.access;
            for key in keys_of(&rows, &machine.id).unwrap().into_iter().map(|stored| stored.key) {
                let users =
                    computer.holders(&rows, &key, at).unwrap().into_iter().flat_map(|own| own.names());
                let new =
                    users.map(|user| format!("gets {} {user}", key.id)).filter(|line| !gets.contains(line));
                wrong.extend(new.map(|line| format!("{name}: {line}")));
            }
        }
    }
    assert!(wrong.is_empty(), "{wrong:#?}");
}

#[test]
fn whoever_got_a_key_still_gets_it_or_has_a_proposal_waiting() {
    let (mut outcomes, mut wrong) = (BTreeMap::<_, usize>::new(), Vec::new());
    for (name, rows, at, gets) in converted_cases() {
        for line in BTreeSet::from_iter(gets) {
            let [_, key, user] = Vec::from_iter(line.split(' '))[..] else { panic!("{line}") };
            let key = computers::key(&rows, key.parse().unwrap()).unwrap().unwrap();
            let user: UserName = user.parse().unwrap();
            let (computer, account) =
                (Access::read(&rows, &key.machine).unwrap(), Account::named(&rows, &user).unwrap());
            let theirs = || {
                computer
                    .assignments
                    .iter()
                    .filter(|own| account.has_name_of(own) || own.sid.as_ref() == Some(&user))
            };
            let drives = DriveKey::all_of(&rows, &key.machine).unwrap();
            let is_newest = drives.iter().any(|own| own.id == key.id && own.is_newest_among(&drives));
            let reason = reason_for(&rows, &key, &user, at).unwrap();
            let outcome = if reason.gives_key() {
                reason.code()
            } else if theirs().any(|own| own.is_proposal()) {
                "proposal"
            } else if !is_newest && theirs().any(|own| own.live_ties().next().is_some()) {
                // To confirm a proposal would not give this key either.
                "has the newer key"
            } else if theirs().any(|own| own.end.is_none() && !computer.is_authoritative(own.source.device()))
            {
                "on an unverified device"
            } else {
                wrong.push(format!("{name}: {line}: {reason:?}"));
                continue;
            };
            *outcomes.entry(outcome).or_default() += 1;
        }
    }
    assert!(wrong.is_empty(), "{wrong:#?}");
    // Most of these users have only signed in, and levels up to 12 have no days of use.
    assert!(outcomes["assigned"] >= 6 && outcomes["imported"] >= 4, "{outcomes:?}");
    assert!(
        outcomes["proposal"] > 10 * (outcomes["has the newer key"] + outcomes["on an unverified device"]),
        "{outcomes:?}"
    );
}

#[test]
fn the_audit_trail_stays_as_it_is_and_a_second_raise_changes_nothing() {
    for case in Case::all() {
        let raised = case.raised();
        assert_eq!(raised.of_tables(is_of_trail), case.before.of_tables(is_of_trail), "{}", case.name);
        let mut again = raised.clone();
        raise_level(&mut again, Timestamp(u64::MAX), case.position).unwrap();
        assert_eq!(again, raised, "{}", case.name);
    }
}

#[test]
fn the_rows_of_level_14_change_only_in_their_level_and_their_users() {
    for case in Case::all().into_iter().filter(|case| case.level.0 >= 12) {
        let mut rows = case.by_0_4.clone();
        raise_level(&mut rows, Timestamp(u64::MAX), case.position).unwrap();
        let old: FeatureLevelRecord = case.by_0_4.required(ONLY_ROW).unwrap();
        assert_eq!(rows.required::<FeatureLevelRecord>(ONLY_ROW).unwrap().raised_at, old.raised_at);
        rows.put(&old);
        let differing = Vec::from_iter(
            rows.0
                .keys()
                .chain(case.by_0_4.0.keys())
                .filter(|key| !is_about_users(key.0) && rows.0.get(key) != case.by_0_4.0.get(key)),
        );
        assert!(differing.is_empty(), "{}: {differing:?}", case.name);
    }
}

#[test]
fn the_rows_of_a_cluster_that_was_never_initialised_stay_empty() {
    let mut rows = RawRows::default();
    raise_level(&mut rows, Timestamp(1), LogPosition { term: 1, index: 1 }).unwrap();
    assert_eq!((stored_level(&rows).unwrap(), rows), (None, RawRows::default()));
}
