use proptest::prelude::*;

use super::*;
use crate::ids::Timestamp;
use crate::memory::Memory;
use crate::search::CANDIDATES_MAX;
use crate::search::term::Term;
use crate::state::State as _;

fn part(text: &str) -> Needle {
    Needle { field: Field::Names, text: text.to_owned(), is_whole: false }
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(16))]

    #[test]
    fn the_index_agrees_with_a_plain_map(
        batches in prop::collection::vec(prop::collection::vec((0..700u32, prop::option::of(0..30u32)), 0..300), 1..6),
    ) {
        let (mut index, mut model) = (NameIndex::default(), BTreeMap::new());
        for batch in batches {
            let batch: BTreeMap<_, _> =
                batch.into_iter().map(|(id, name)| (format!("PC-{id}").into_bytes(), name.map(|n| format!("n{n}")))).collect();
            let lines = |name: &String| [line([name.as_str()]), line([])];
            index.change(batch.iter().map(|(id, name)| (id.clone(), name.as_ref().map(lines))).collect());
            model.extend(batch);
            for needle in [part("n"), part("n1"), Needle { is_whole: true, ..part("n1") }] {
                let matching = model.iter().filter(|(_, name)| name.as_ref().is_some_and(|name| needle.matches(name)));
                let expected: Vec<_> = matching.map(|(id, _)| id.clone()).collect();
                prop_assert_eq!(index.candidates(&needle).collect::<Vec<_>>(), expected);
            }
            prop_assert!(index.segments.iter().all(|segment| segment.ids().count() <= SEGMENT_MACHINES_MAX));
        }
    }
}

#[test]
fn changes_behind_and_ahead_of_the_build_are_not_lost() {
    let machine = |name: &str| MachineRecord::first_heard_of(name.parse().unwrap(), Timestamp(1));
    let (mut state, mut index) = (Memory::new(), NameIndex::default());
    (0..BUILD_STEP_MACHINES * 2).for_each(|n| state.put(&machine(&format!("PC-{n:04}"))));
    index.follow(&state, None).unwrap();
    assert!(!index.is_complete());

    ["A-NEW", "Z-NEW"].iter().for_each(|name| state.put(&machine(name)));
    state.delete::<MachineRecord>(b"PC-0000");
    index.follow(&state, Some(["A-NEW", "Z-NEW", "PC-0000"].map(Vec::from).into())).unwrap();
    index.follow(&state, Some(BTreeSet::new())).unwrap();
    assert!(index.is_complete());
    assert_eq!(index.candidates(&part("new")).collect::<Vec<_>>(), [b"A-NEW", b"Z-NEW"]);
    assert_eq!(index.candidates(&part("pc0")).count(), BUILD_STEP_MACHINES * 2 - 1);

    // As after the installation of a snapshot.
    index.follow(&Memory::new(), None).unwrap();
    assert!(index.is_complete() && index.segments.is_empty());
}

#[test]
fn a_device_cannot_fill_the_memory_with_names() {
    let names: Vec<String> = (0..64).map(|n| format!("{n}{}", "x".repeat(120))).collect();
    assert!(line(names.iter().map(String::as_str)).len() <= LINE_MAX_BYTES);
}

/// Prints the size of the index, and the times of some scans.
#[test]
#[ignore = "a measurement"]
#[allow(clippy::disallowed_methods, reason = "it measures time")]
fn a_million_machines() {
    const FIRST: [&str; 8] = ["anna", "ben", "carla", "dmitri", "emma", "farid", "grace", "hiroshi"];
    const SYLLABLES: [&str; 16] = [
        "ka", "mi", "schm", "idt", "son", "ber", "lo", "ne", "ta", "ric", "wa", "gu", "el", "dor", "an",
        "sen",
    ];
    const SITES: [&str; 8] = ["BER", "LON", "MAD", "NYC", "PAR", "SYD", "TOK", "ZRH"];
    let mut index = NameIndex::default();
    let entry = |n: usize| {
        let drawn = (n as u64 + 1).wrapping_mul(0x9e37_79b9_7f4a_7c15);
        let pick = |shift: u32| (drawn >> shift) as usize;
        let id = format!("{}-LT-{n:06}", SITES[n / 125_000]);
        let last = [28, 36, 44].map(|shift| SYLLABLES[pick(shift) % 16]).concat();
        let (serial, user) = (format!("PF{:08X}", drawn >> 32), format!("{}.{last}", FIRST[pick(52) % 8]));
        let lines = [line([id.as_str(), &serial]), line([user.as_str()])];
        (id.into_bytes(), Some(lines))
    };
    (0..1_000).for_each(|step| index.change((step * 1_000..(step + 1) * 1_000).map(entry).collect()));
    let size = |segment: &Arc<Segment>| {
        size_of::<Segment>()
            + 3 * size_of::<usize>()
            + segment.ids.len()
            + segment.names.len()
            + segment.users.len()
    };
    println!("{:.1} MiB", index.segments.iter().map(size).sum::<usize>() as f64 / 1_048_576.0);
    for text in
        ["LT-987654", "7F4A7C", "Anna Kamison", "schmidt", "0001", "lon", "nobody", "Jörg Müller", "00000000"]
    {
        let needles = text.parse::<Term>().unwrap().needles();
        let scan = |_| {
            let began = std::time::Instant::now();
            let found =
                needles.iter().flat_map(|needle| index.candidates(needle)).take(CANDIDATES_MAX).count();
            (began.elapsed(), found)
        };
        let mut runs: Vec<_> = (0..11).map(scan).collect();
        runs.sort();
        println!(
            "{text:14} {:5} candidates, median {:.1?}, slowest {:.1?}",
            runs[5].1, runs[5].0, runs[10].0
        );
    }
}
