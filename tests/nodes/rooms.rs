//! The rooms of the crate import one way: down the map in `src/lib.rs`.

use std::fs;
use std::path::{Path, PathBuf};

/// The rooms of the map, from top to bottom.
fn map(source: &Path) -> Vec<String> {
    let text = fs::read_to_string(source.join("lib.rs")).expect("the map");
    let rows = text.lines().skip_while(|line| *line != "//! | room | what it is for |").skip(2);
    let cells = rows.map_while(|row| row.strip_prefix("//! | ")?.split(" | ").next());
    cells
        .flat_map(|cell| cell.split(", "))
        .map(|room| room.trim_matches(['[', ']', '`']).to_owned())
        .collect()
}

/// The files of a room, but for those that only tests use.
fn files(path: PathBuf) -> Vec<PathBuf> {
    let name = path.file_stem().unwrap_or_default().to_string_lossy().into_owned();
    if name == "tests" || name == "in_process" {
        return Vec::new();
    }
    match fs::read_dir(&path) {
        Ok(entries) => entries.flat_map(|entry| files(entry.expect("an entry").path())).collect(),
        Err(_) => vec![path],
    }
}

/// The lines of a source without its comments and inline tests.
fn code(source: &str) -> impl Iterator<Item = &str> {
    let lines = source.split("#[cfg(test)]\nmod tests {").next().unwrap_or_default().lines();
    lines.filter_map(|line| line.split("//").next())
}

/// The rooms that a source names.
fn imports(source: &str) -> impl Iterator<Item = &str> {
    let paths = code(source).flat_map(|line| line.split("crate::").skip(1));
    paths.filter_map(|path| path.split(|c: char| !c.is_alphanumeric() && c != '_').next())
}

#[test]
fn rooms_import_only_rooms_below_them() {
    let source = Path::new(env!("CARGO_MANIFEST_DIR")).join("src");
    let map = map(&source);
    assert!(map.len() > 15, "{map:?}");
    for (level, room) in map.iter().enumerate() {
        let file = if room == "main.rs" { room.clone() } else { format!("{room}.rs") };
        let paths: Vec<_> =
            [source.join(file), source.join(room)].into_iter().filter(|path| path.exists()).collect();
        assert!(!paths.is_empty(), "the map names {room}, which is not there");
        for path in
            paths.into_iter().flat_map(files).filter(|path| path.extension().is_some_and(|end| end == "rs"))
        {
            let text = fs::read_to_string(&path).expect("a source");
            for import in imports(&text).filter(|import| import != room) {
                let below = map.iter().position(|other| other == import);
                assert!(
                    below.is_some_and(|below| below > level),
                    "{} imports {import}, which is not below {room} in the map of src/lib.rs",
                    path.display()
                );
            }
        }
    }
}

#[test]
fn consensus_does_not_depend_on_the_background_tasks() {
    let raft = Path::new(env!("CARGO_MANIFEST_DIR")).join("src/raft");
    let above = ["upkeep", "mod.rs", "node.rs", "observe.rs"].map(|name| raft.join(name));
    for path in files(raft).iter().filter(|path| !above.iter().any(|above| path.starts_with(above))) {
        let text = fs::read_to_string(path).expect("a source");
        assert!(!code(&text).any(|line| line.contains("upkeep")), "{} uses raft::upkeep", path.display());
    }
}
