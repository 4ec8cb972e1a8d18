//! Old audit records are copied with their lines and hashes.

use strongroom_domain::backups::BackupEvent;
use strongroom_domain::callers::denial::Denial;
use strongroom_domain::callers::source::Subject;
use strongroom_domain::state::rows::number_key;
use strongroom_domain::trail::{AuditEvent, AuditRecord, follow};
use strongroom_rows::TablesMut as _;
use strongroom_trail::{BrokenChain, ChainHead};
use strongroom_values::ids::Role;

use super::levels::RawRows;
use super::stored;
use crate::load::bytes_of_lines;
use crate::old;

/// The lines of 0.4.0 for every event that it had, followed by those of later events.
const EXPORT: &str = include_str!("../../domain/trail/testdata/export.jsonl");
const LINES_OF_0_4: usize = 83;
const OLD_TABLE: u8 = 9;

fn lines() -> impl Iterator<Item = &'static str> {
    EXPORT.lines().take(LINES_OF_0_4)
}

fn old_rows(records: impl IntoIterator<Item = AuditRecord>) -> RawRows {
    let mut rows = RawRows::default();
    for record in records {
        let bytes = old::testing::encode("AuditRecord", &record);
        rows.set(OLD_TABLE, &number_key(record.sequence), &|value| value.extend(&bytes));
    }
    rows
}

fn copied() -> Vec<AuditRecord> {
    old_rows(lines().map(|text| AuditRecord::from_line(text).unwrap().0)).loaded().all()
}

#[test]
fn every_event_keeps_its_line_and_its_hash_whatever_it_is_read_as() {
    let records = copied();
    let read_otherwise = |record: &AuditRecord| {
        let other = AuditRecord { event: AuditEvent::Backups(BackupEvent::BackupExported), ..record.clone() };
        (other.line(), other.hash())
    };
    let expected = lines().map(|text| (text.to_owned(), AuditRecord::from_line(text).unwrap().1));
    assert_eq!(Vec::from_iter(records.iter().map(read_otherwise)), Vec::from_iter(expected));
    let (_, hash) = AuditRecord::from_line(lines().last().unwrap()).unwrap();
    assert_eq!(follow(&records, ChainHead::default()), Ok(ChainHead { sequence: LINES_OF_0_4 as u64, hash }));
}

#[test]
fn the_space_for_the_lines_is_not_underestimated() {
    let estimate = bytes_of_lines(&old_rows(lines().map(|text| AuditRecord::from_line(text).unwrap().0)))
        .unwrap() as usize;
    let real: usize = lines().map(str::len).sum();
    assert!((real..real * 3 / 2).contains(&estimate), "{estimate} for {real}");
}

#[test]
fn the_line_of_a_caller_with_an_account_is_the_one_that_0_4_0_has_exported() {
    let subject = Subject::new("https://login.corp.example", "a subject=b").unwrap();
    let with_account = |text| {
        let (record, _) = AuditRecord::from_line(text).unwrap();
        AuditRecord { source: record.source.with_subject(&subject), ..record }
    };
    // The tests of the domain pin what today's code writes for these to the hashes of 0.4.0.
    let records = Vec::from_iter(lines().map(with_account));
    for (copy, record) in old_rows(records.clone()).loaded().all::<AuditRecord>().iter().zip(records) {
        assert_eq!(copy.copied, Some(record.line()));
    }
}

#[test]
fn a_copy_that_is_altered_or_moved_breaks_the_chain() {
    let forgeries: [fn(&mut [AuditRecord]); 5] = [
        |records| records[3].event = AuditEvent::Backups(BackupEvent::BackupExported),
        |records| records[3].by.name.push('x'),
        |records| records[3].copied = Some(records[3].line().replace("\"allowed\"", "\"denied\"")),
        |records| records[3].copied = records[4].copied.clone(),
        |records| records[3].copied = Some(String::new()),
    ];
    for forge in forgeries {
        let mut records = copied();
        forge(&mut records);
        assert_eq!(follow(&records, ChainHead::default()), Err(BrokenChain(4)));
    }
}

#[test]
fn the_rule_behind_a_denial_joins_its_record() {
    let written: Vec<(u8, Vec<u8>, Vec<u8>)> = old::testing::decode_vector(&stored("added rows").unwrap());
    let (table, key, value) = &written[0];
    let (mut rows, bytes) = (RawRows::default(), stored("row audit reveal").unwrap());
    rows.set(*table, key, &|stored| stored.extend(value));
    rows.set(OLD_TABLE, &key[1..], &|stored| stored.extend(&bytes));
    assert_eq!(rows.loaded().all::<AuditRecord>()[0].denial, Some(Denial::WrongUser(Role::Helpdesk)));
}
