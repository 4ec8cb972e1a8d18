//! Fuzzes the binary formats of the database, the log and the messages between nodes.

use std::fmt::Debug;

use serde::Serialize;
use serde::de::DeserializeOwned;
use strongroom_domain::approvals::reveal::Approval;
use strongroom_domain::audit::Heads;
use strongroom_domain::cluster::{ClusterRecord, DepartedNode, NodeRecord, ResealRecord};
use strongroom_domain::compliance::CompliancePolicyRecord;
use strongroom_domain::compliance::exemptions::ExemptionTally;
use strongroom_domain::computers::Computer;
use strongroom_domain::computers::exemption::Exemption;
use strongroom_domain::computers::keys::stored::KeyApart;
use strongroom_domain::computers::reported::{ComplianceChange, HistoryIndex, LastContact};
use strongroom_domain::context::requests::RequestSlot;
use strongroom_domain::denials::DenialTally;
use strongroom_domain::dispatch::{Action, Answer, Command};
use strongroom_domain::escrow::Escrow;
use strongroom_domain::keys::KeyringRecord;
use strongroom_domain::people;
use strongroom_domain::policy::PolicyRecord;
use strongroom_domain::reveals::approval::UsedApproval;
use strongroom_domain::reveals::journal::{JournalEntry, ReconciledEntry};
use strongroom_domain::reveals::tallies::RevealTally;
use strongroom_domain::salvage::unapplied::Unapplied;
use strongroom_domain::state::Row;
use strongroom_domain::state::features::FeatureLevelRecord;
use strongroom_domain::testing::{self, TestReplica};
use strongroom_domain::trail::AuditRecord;
use strongroom_node::raft::leader::Forwarded;
use strongroom_store::applied::Applied;
use strongroom_store::block::{self, Block, LAST_BOUND, Packer};
use strongroom_store::format::{self, Payload, VALUE_MAX_BYTES, record};
use strongroom_upgrade::{OldEntry, keys_in_row};
use strongroom_values::ids::{LogPosition, Role};

use crate::{Bound, fuzz};

/// What every release has to read.
const GOLDEN: [&str; 3] = [
    include_str!("../../../src/upgrade/testdata/golden.txt"),
    include_str!("../../../src/upgrade/testdata/golden-compliance.txt"),
    include_str!("../../../src/upgrade/testdata/golden-growth.txt"),
];
/// A length that was made up costs no more than the largest value may have.
const VALUE: Bound = Bound { bytes: 2 * VALUE_MAX_BYTES as u64, per_byte: 64 };
/// As much as can be packed into so many bytes, and its rows.
const BLOCK: Bound = Bound { bytes: 64 * 1024, per_byte: 255 * 8 };

/// The golden vectors whose names begin so.
pub fn golden(prefixes: &[&str]) -> Vec<Vec<u8>> {
    let lines = GOLDEN.iter().flat_map(|text| text.lines()).filter(|line| !line.starts_with('#'));
    let named = lines.filter_map(|line| line.split_once(": "));
    let wanted = named.filter(|(name, _)| prefixes.iter().any(|prefix| name.starts_with(prefix)));
    wanted.map(|(_, hex)| data_encoding::HEXLOWER.decode(hex.as_bytes()).expect("hexadecimal")).collect()
}

/// The input is refused, or its value survives encoding and decoding.
fn assert_round_trips<T: Serialize + DeserializeOwned + PartialEq + Debug>(bytes: &[u8]) {
    if let Ok(value) = format::decode::<T>(bytes) {
        let again = format::encode(&value);
        assert_eq!(format::decode::<T>(&again).expect("what was decoded can be encoded"), value);
    }
}

/// As [`assert_round_trips`], for a record.
fn assert_record_round_trips<T: Serialize + DeserializeOwned + PartialEq + Debug>(bytes: &[u8]) {
    if let Ok(value) = record::decode::<T>(bytes) {
        assert_eq!(record::decode::<T>(&record::encode(&value)).expect("it can be encoded"), value);
    }
}

/// Today's encoding of a row that any release has stored.
fn loaded<R: Row + PartialEq + Debug>(bytes: &[u8]) -> Option<Vec<u8>> {
    let row = strongroom_upgrade::decode_row::<R>(bytes).ok()?;
    let today = record::encode(&row);
    assert_eq!(record::decode::<R>(&today).expect("what was decoded can be encoded"), row);
    Some(today)
}

#[test]
fn a_row_of_any_table_is_refused_or_round_trips() {
    macro_rules! each {
        ($($row:ty),* $(,)?) => { |bytes: &[u8]| [$(loaded::<$row>(bytes)),*] };
    }
    let check = each!(
        ClusterRecord,
        Heads,
        KeyringRecord,
        NodeRecord,
        DepartedNode,
        FeatureLevelRecord,
        PolicyRecord,
        Computer,
        people::Person,
        LastContact,
        KeyApart,
        Approval,
        UsedApproval,
        ReconciledEntry,
        ResealRecord,
        AuditRecord,
        RequestSlot,
        RevealTally,
        DenialTally,
        ExemptionTally,
        ComplianceChange,
        HistoryIndex,
        Exemption,
        CompliancePolicyRecord,
    );
    let old = golden(&["row "]);
    let mut today = Vec::from_iter(old.iter().flat_map(|bytes| check(bytes)).flatten());
    // Computers and their keys are loaded from several old rows.
    let mut replica = TestReplica::new();
    let with_package = Escrow { sealed_package: Some(testing::escrow(2).sealed), ..testing::escrow(2) };
    for escrow in [testing::escrow(1), with_package] {
        replica.apply(Role::Importer, Action::Escrow(escrow));
    }
    today.extend(replica.state.encoded().map(|(.., value)| value.to_vec()));
    let check = |bytes: &[u8]| {
        drop(check(bytes));
        drop(strongroom_upgrade::TABLES_WITH_KEYS.map(|table| keys_in_row(table, bytes)));
    };
    fuzz("old rows", 1_000, VALUE, old, check);
    fuzz("rows", 1_000, VALUE, today, check);
}

#[test]
fn a_log_record_is_refused_or_round_trips() {
    let mut log = golden(&["log "]);
    log.push([&[1, 3][..], &[7; 16], b"\x02\0\0\0\x01\0\0\0\x05kv\x01\0\0\0\xff\xff\xff\xff\x06"].concat());
    fuzz("log records", 1_000, VALUE, log, |bytes| {
        if let Ok(payload) = Payload::decode(&bytes.to_vec().into()) {
            assert_eq!(payload.encode(), bytes);
        }
    });
    fuzz("old commands", 2_000, VALUE, golden(&["command "]), |bytes| {
        let entry = [&[1, 1][..], &(bytes.len() as u32).to_le_bytes(), bytes].concat();
        OldEntry::of(LogPosition::default(), &entry)
            .expect("it has that kind")
            .collect(&mut Unapplied::default());
    });
    let actions = [testing::initialize(1), Action::Escrow(testing::escrow(1)), testing::reveal()];
    let commands = actions.map(|action| record::encode(&testing::command(1, Role::Helpdesk, action)));
    fuzz("commands", 2_000, VALUE, commands.into(), |bytes| {
        assert_record_round_trips::<Command>(bytes);
        // As another node passes it on.
        drop(Forwarded::decode(bytes.to_vec().into()));
    });
    let mut replica = testing::TestReplica::new();
    let replies = [Action::Escrow(testing::escrow(1)), testing::reveal(), testing::initialize(2)]
        .map(|action| replica.apply(Role::Agent, action));
    let answers = replies.into_iter().map(|reply| record::encode(&Answer { reply, denial: None }));
    fuzz("answers", 1_000, VALUE, answers.collect(), assert_record_round_trips::<Answer>);
    fuzz(
        "entries of a journal, where a state stands",
        1_000,
        VALUE,
        golden(&["journal entry", "applied"]),
        |bytes| {
            assert_round_trips::<JournalEntry>(bytes);
            assert_round_trips::<Applied>(bytes);
        },
    );
}

#[test]
fn a_block_of_rows_is_refused_or_round_trips() {
    let rows = golden(&["row "]);
    let keys: Vec<Vec<u8>> = (0..rows.len()).map(|at| format!("key {at:03}").into_bytes()).collect();
    let pack = |rows: &block::BlockRows<'_>| Packer::default().pack(rows, LAST_BOUND).remove(0).1;
    let some = |count: usize| {
        pack(&keys.iter().zip(&rows).take(count).map(|(key, row)| (&key[..], &row[..])).collect())
    };
    let alike = vec![b'a'; 3_000];
    let samples = vec![some(1), some(3), some(12), pack(&[(&b"alike"[..], &alike[..])].into())];
    fuzz("blocks", 2_000, BLOCK, samples, |bytes| {
        let Ok(block) = Block::unpack(bytes) else { return };
        let Ok(rows) = block.rows() else { return };
        let packed = Packer::default().pack(&rows, LAST_BOUND);
        let blocks: Vec<Block> = packed.iter().map(|(_, packed)| Block::unpack(packed).unwrap()).collect();
        let again: Vec<_> = blocks.iter().flat_map(Block::iter).collect::<Result<_, _>>().unwrap();
        assert_eq!(again, rows.into_iter().collect::<Vec<_>>());
    });
}

/// A few bytes that say that gigabytes follow.
#[test]
fn a_false_length_causes_no_large_allocation() {
    let lengths: [&[u8]; 3] = [
        &[0xfc, 0xff, 0xff, 0xff, 0xff],
        &[0xfd, 0xff, 0xff, 0xff, 0xff, 0xff, 0xff, 0xff, 0x7f],
        &[0xfc, 0, 0, 0xff, 0],
    ];
    for length in lengths {
        for at in 0..12 {
            let bytes = [&[format::VERSION], &[0; 12][..at], length].concat();
            let check = |bytes: &[u8]| {
                drop(format::decode::<Vec<u64>>(bytes));
                drop(format::decode::<Vec<Vec<String>>>(bytes));
                drop(strongroom_upgrade::decode_row::<KeyringRecord>(bytes));
                drop(strongroom_upgrade::decode_row::<Computer>(bytes));
                drop(Block::unpack(&bytes[1..]));
            };
            crate::bounded(VALUE, &bytes, check).unwrap();
        }
    }
    // The longest map, array, text and string of bytes, in each field of a command.
    for (marker, field) in
        [0xdf, 0xdd, 0xdb, 0xc6].into_iter().flat_map(|marker| (0..5).map(move |field| (marker, field)))
    {
        let bytes = [record::VERSION, 0x85, field, marker, 0xff, 0xff, 0xff, 0xff];
        crate::bounded(VALUE, &bytes, |bytes| drop(record::decode::<Command>(bytes))).unwrap();
    }
}
