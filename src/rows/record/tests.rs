use std::collections::BTreeMap;

use rmp_serde::to_vec_named;
use serde::de::IgnoredAny;
use serde::{Deserialize, Serialize};
use serde_bytes::ByteBuf;
use uuid::Uuid;

use super::{decode_message_pack as decode, encode};

#[derive(Debug, PartialEq, Serialize, Deserialize)]
struct Unit;

#[derive(Debug, PartialEq, Serialize, Deserialize)]
struct Newtype(Uuid);

#[derive(Debug, PartialEq, Serialize, Deserialize)]
struct Pair(char, [u8; 2]);

/// Every kind of value that serde has.
#[derive(Debug, PartialEq, Serialize, Deserialize)]
enum Value {
    Empty,
    Optional(Option<Box<Value>>),
    Numbers(u64, i64, u128, i128, f32, f64, bool),
    Structs((), Unit, Newtype, Pair),
    Sized { text: String, bytes: ByteBuf, list: Vec<u8>, map: BTreeMap<usize, bool> },
}

/// Numbers of every width, and values of each of these lengths.
fn values(lengths: &[usize]) -> Vec<Value> {
    let numbers = (0..64).map(|shift| {
        Value::Numbers(
            u64::MAX >> shift,
            i64::MIN >> shift,
            u128::MAX >> shift,
            -2,
            0.1,
            -0.1,
            shift % 2 == 0,
        )
    });
    let sized = lengths.iter().map(|&length| Value::Sized {
        text: "x".repeat(length),
        bytes: vec![0xc0; length].into(),
        list: vec![200; length],
        map: (0..length).map(|key| (key, true)).collect(),
    });
    let others = [
        Value::Optional(None),
        Value::Optional(Some(Box::new(Value::Empty))),
        Value::Structs((), Unit, Newtype(Uuid::from_u128(7)), Pair('ü', [1, 255])),
    ];
    numbers.chain(sized).chain(others).collect()
}

#[test]
fn everything_that_rmp_serde_writes_is_read_back() {
    let values = values(&[0, 15, 16, 31, 32, 255, 256, 65_536]);
    assert!(decode::<Vec<Value>>(&to_vec_named(&values).unwrap()).unwrap() == values);
}

#[test]
fn everything_that_is_written_is_read_back_and_is_message_pack() {
    let values = values(&[0, 15, 16, 31, 32, 255, 256, 65_536]);
    let bytes = encode(&values);
    assert!(super::decode::<Vec<Value>>(&bytes).unwrap() == values);
    assert!(rmp_serde::from_slice::<Vec<Value>>(&bytes[1..]).unwrap() == values);
}

#[test]
fn a_named_variant_is_read_from_any_place_of_any_enum() {
    #[derive(Debug, PartialEq, Serialize, Deserialize)]
    #[serde(rename = "$named")]
    enum Topic {
        Bare,
        Wraps(u8),
        Pair(u8, u8),
        Fields { number: u8 },
    }
    #[derive(Debug, PartialEq, Deserialize)]
    enum Union {
        Fields { number: u8 },
        Other,
        Pair(u8, u8),
        Wraps(u8),
        Bare,
    }
    let bytes = encode(&[Topic::Bare, Topic::Wraps(1), Topic::Pair(2, 3), Topic::Fields { number: 4 }]);
    let read: Vec<Union> = super::decode(&bytes).unwrap();
    assert_eq!(read, [Union::Bare, Union::Wraps(1), Union::Pair(2, 3), Union::Fields { number: 4 }]);
}

#[test]
fn a_type_grows_at_its_end_and_its_names_are_free() {
    #[derive(Debug, PartialEq, Serialize, Deserialize)]
    #[serde(deny_unknown_fields)]
    enum First {
        Row {
            #[serde(skip_serializing_if = "Option::is_none")]
            one: Option<u8>,
            two: u8,
        },
    }
    #[derive(Debug, PartialEq, Serialize, Deserialize)]
    enum Later {
        Renamed {
            first: Option<u8>,
            second: u8,
            #[serde(default, skip_serializing_if = "Vec::is_empty")]
            third: Vec<u8>,
        },
        Added,
    }
    let first = First::Row { one: None, two: 7 };
    let later = |third: &[u8]| Later::Renamed { first: None, second: 7, third: third.to_vec() };
    assert_eq!(encode(&first), [2, 0x81, 0, 0x81, 1, 7]);
    assert_eq!(super::decode::<Later>(&encode(&first)).unwrap(), later(&[]));
    assert_eq!(super::decode::<First>(&encode(&later(&[]))).unwrap(), first);
    for grown in [later(&[1]), Later::Added] {
        assert!(super::decode::<First>(&encode(&grown)).is_err(), "{grown:?}");
    }
}

#[test]
fn damaged_input_is_refused_or_read_as_rmp_serde_reads_it() {
    for value in values(&[3]).iter().skip(60) {
        let bytes = to_vec_named(value).unwrap();
        for at in 0..bytes.len() {
            assert!(decode::<Value>(&bytes[..at]).is_err(), "{at} bytes of {value:?}");
            for bit in 0..8 {
                let mut damaged = bytes.clone();
                damaged[at] ^= 1 << bit;
                if let Ok(read) = decode::<Value>(&damaged) {
                    assert_eq!(read, rmp_serde::from_slice(&damaged).unwrap());
                }
            }
        }
    }
}

#[test]
fn surplus_entries_and_endless_nesting_are_refused() {
    assert!(decode::<(u8, u8)>(&to_vec_named(&(1, 2, 3)).unwrap()).is_err());
    assert!(decode::<Value>(&to_vec_named(&BTreeMap::from([("Empty", 1)])).unwrap()).is_err());
    let error = decode::<IgnoredAny>(&[0x91; 100_000]).unwrap_err();
    assert!(error.to_string().contains("nesting"), "{error}");
}
