//! The layers of the code. The compiler keeps the order of the crates; these tests keep what it cannot.

use std::fs;
use std::mem::replace;
use std::path::{Path, PathBuf};

/// The modules of the map, from top to bottom.
fn map(source: &Path) -> Vec<String> {
    let text = fs::read_to_string(source.join("lib.rs")).expect("the map");
    let rows = text.lines().skip_while(|line| *line != "//! | module | what it is for |").skip(2);
    let cells = rows.map_while(|row| row.strip_prefix("//! | ")?.split(" | ").next());
    cells
        .flat_map(|cell| cell.split(", "))
        .map(|module| module.trim_matches(['[', ']', '`']).to_owned())
        .collect()
}

/// The files of a module, but for those that only tests use.
fn files(path: PathBuf) -> Vec<PathBuf> {
    let name = path.file_stem().unwrap_or_default().to_string_lossy().into_owned();
    if name == "tests" || name == "in_process" {
        return Vec::new();
    }
    match fs::read_dir(&path) {
        Ok(entries) => entries.flat_map(|entry| files(entry.expect("an entry").path())).collect(),
        Err(_) => Vec::from_iter(path.extension().is_some_and(|end| end == "rs").then_some(path)),
    }
}

/// The lines of a source without its comments and inline tests.
fn code(source: &str) -> impl Iterator<Item = &str> {
    let lines = source.split("#[cfg(test)]\nmod tests {").next().unwrap_or_default().lines();
    lines.filter_map(|line| line.split("//").next())
}

/// Each path in `source` that begins with `root`, without that. The lists of imports are taken apart.
fn paths(source: &str, root: &str) -> Vec<String> {
    let text: String =
        source.lines().filter_map(|line| line.split("//").next()).collect::<Vec<_>>().join(" ");
    let mut paths = Vec::new();
    for rest in text.split(root).skip(1) {
        let (mut path, mut prefixes) = (String::new(), Vec::new());
        for letter in rest.chars() {
            match letter {
                '{' if path.is_empty() || path.ends_with("::") => prefixes.push(path.clone()),
                ',' if !prefixes.is_empty() => {
                    paths.push(replace(&mut path, prefixes[prefixes.len() - 1].clone()))
                }
                '}' if prefixes.len() > 1 => drop(prefixes.pop()),
                ' ' if !prefixes.is_empty() && (path.is_empty() || path.ends_with("::")) => {}
                _ if letter.is_alphanumeric() || "_:".contains(letter) => path.push(letter),
                ' ' if !prefixes.is_empty() => path.push(' '),
                _ => break,
            }
        }
        paths.push(path);
    }
    let named = paths.iter().filter_map(|path| path.split(' ').next());
    named.filter(|path| !path.is_empty() && !path.ends_with("::")).map(str::to_owned).collect()
}

/// The top modules that a source names, which lies `depth` modules below the root of its crate.
fn imports(source: &str, depth: usize) -> Vec<String> {
    // A released path is exported where it once was. That is no use of it.
    let source = code(source).filter(|line| !line.starts_with("pub use crate::released::"));
    let source = source.collect::<Vec<_>>().join("\n");
    let all = [paths(&source, "crate::"), paths(&source, &"super::".repeat(depth))].concat();
    all.iter().filter_map(|path| path.split("::").next()).map(str::to_owned).collect()
}

fn check_layers(folder: &str) {
    let source = Path::new(env!("CARGO_MANIFEST_DIR")).join(folder);
    let (map, mut upward) = (map(&source), Vec::new());
    assert!(map.len() > 5, "{map:?}");
    for (level, module) in map.iter().enumerate() {
        let own =
            [source.join(module), source.join(format!("{module}.rs"))].into_iter().find(|path| path.exists());
        for path in files(own.unwrap_or_else(|| panic!("the map names {module}, which is not there"))) {
            let depth =
                path.strip_prefix(&source).expect("below").iter().filter(|part| *part != "mod.rs").count();
            for import in imports(&fs::read_to_string(&path).expect("a source"), depth) {
                if import != "tests" && !map[level..].contains(&import) {
                    upward.push(format!("{} imports {import}", path.display()));
                }
            }
        }
    }
    assert!(upward.is_empty(), "not below in the map of {folder}/lib.rs: {upward:#?}");
}

#[test]
fn a_module_of_the_node_imports_only_those_below_it() {
    check_layers("src/node");
}

#[test]
fn a_topic_of_the_domain_imports_only_those_below_it() {
    check_layers("src/domain");
}

#[test]
fn lists_of_imports_are_taken_apart() {
    let source =
        "use crate::{a::{B, C as D,}, e};\nuse super::super::f::G;\nfn h() { super::i(crate::j::K { l }) }";
    assert_eq!(paths(source, "crate::"), ["a::B", "a::C", "e", "j::K"]);
    assert_eq!(imports(source, 2), ["a", "a", "e", "j", "f"]);
}

#[test]
fn our_own_code_uses_no_released_path_of_the_domain() {
    let root = Path::new(env!("CARGO_MANIFEST_DIR"));
    let (domain, list) = (root.join("src/domain"), include_str!("../../../src/domain/released/paths.rs"));
    let topics = map(&domain);
    // What a topic exports only because it once had it.
    let mut moved = Vec::new();
    for part in list.split("\npub(crate) mod ").skip(1) {
        let (topic, part) = part.split("\n}").next().and_then(|part| part.split_once(' ')).expect("a module");
        let names = paths(part, "crate::");
        moved.extend(
            names.iter().filter_map(|path| path.rsplit("::").next()).map(|name| format!("{topic}::{name}")),
        );
    }
    assert!(moved.contains(&"command::Refusal".to_owned()), "{moved:?}");
    for file in files(root.join("src")).into_iter().filter(|file| !file.ends_with("src/lib.rs")) {
        let prefix = if file.starts_with(&domain) { "crate::" } else { "strongroom_domain::" };
        for path in paths(&fs::read_to_string(&file).expect("a source"), prefix) {
            let first: Vec<&str> = path.split("::").take(2).collect();
            let is_current = first[0] == "tests" || topics.iter().any(|topic| topic == first[0]);
            assert!(is_current && !moved.contains(&first.join("::")), "{}: {path}", file.display());
        }
    }
}

#[test]
fn consensus_does_not_depend_on_the_background_tasks() {
    let raft = Path::new(env!("CARGO_MANIFEST_DIR")).join("src/node/raft");
    let above = ["maintenance", "mod.rs", "node.rs", "observe.rs"].map(|name| raft.join(name));
    for path in files(raft).iter().filter(|path| !above.iter().any(|above| path.starts_with(above))) {
        let text = fs::read_to_string(path).expect("a source");
        assert!(
            !code(&text).any(|line| line.contains("maintenance::")),
            "{} uses raft::maintenance",
            path.display()
        );
    }
}

#[test]
fn the_web_port_does_not_name_grpc() {
    for path in files(Path::new(env!("CARGO_MANIFEST_DIR")).join("src/node/web")) {
        let text = fs::read_to_string(&path).expect("a source");
        assert!(!text.contains("tonic::") && !text.contains("crate::grpc"), "{}", path.display());
    }
}

/// The released forms pass over added events or fail on them, and the compiler would not object.
#[test]
fn a_node_reads_the_audit_trail_in_its_latest_form() {
    for path in files(Path::new(env!("CARGO_MANIFEST_DIR")).join("src/node")) {
        let text = fs::read_to_string(&path).expect("a source");
        for statement in code(&text).collect::<String>().split(';') {
            let imports_record = statement.starts_with("use ") && statement.contains("AuditRecord");
            let is_released = (imports_record && !statement.contains("::latest::"))
                || ["lookup::audit(", "line::parse(", "expiry::due(", "window.next_page("]
                    .iter()
                    .any(|call| statement.contains(call));
            assert!(!is_released, "{}: {statement}", path.display());
        }
    }
}
