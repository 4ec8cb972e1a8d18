//! The layers of the code. The compiler keeps the order of the crates; these tests keep what it cannot.

use std::collections::BTreeSet;
use std::fs;
use std::mem::replace;
use std::path::{Path, PathBuf};

/// The modules of the map, from top to bottom.
fn map(source: &Path) -> Vec<String> {
    let read = |name| fs::read_to_string(source.join(name));
    let text = read("lib.rs").or_else(|_| read("mod.rs")).expect("the map");
    let rows = text.lines().skip_while(|line| *line != "//! | module | what it is for |").skip(2);
    let cells = rows.map_while(|row| row.strip_prefix("//! | ")?.split(" | ").next());
    cells
        .flat_map(|cell| cell.split(", "))
        .map(|module| module.trim_matches(['[', ']', '`']).to_owned())
        .collect()
}

/// The files of a module, but for those that only tests use.
pub(super) fn files(path: PathBuf) -> Vec<PathBuf> {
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

/// The modules directly below `root`, such as `crate::`, that a source names. The source lies `depth` modules below that root.
fn imports(source: &str, root: &str, depth: usize) -> Vec<String> {
    let source = code(source).collect::<Vec<_>>().join("\n");
    let all = [paths(&source, root), paths(&source, &"super::".repeat(depth))].concat();
    all.iter().filter_map(|path| path.split("::").next()).map(str::to_owned).collect()
}

/// The modules in the map of `folder` from top to bottom, each with its files.
fn layers(folder: &Path) -> Vec<(String, Vec<PathBuf>)> {
    let with_files = |module: String| {
        let path = [folder.join(&module), folder.join(format!("{module}.rs"))]
            .into_iter()
            .find(|path| path.exists());
        let files = files(path.unwrap_or_else(|| panic!("the map names {module}, which is not there")));
        (module, files)
    };
    let layers = Vec::from_iter(map(folder).into_iter().map(with_files));
    assert!(layers.len() > 5, "{layers:?}");
    layers
}

/// Checks that each module of `folder`, whose path is `root`, imports only those below it.
fn check_layers(folder: &str, root: &str) {
    let source = Path::new(env!("CARGO_MANIFEST_DIR")).join(folder);
    let (layers, mut upward) = (layers(&source), Vec::new());
    for (level, (_, files)) in layers.iter().enumerate() {
        for path in files {
            let depth =
                path.strip_prefix(&source).expect("below").iter().filter(|part| *part != "mod.rs").count();
            for import in imports(&fs::read_to_string(path).expect("a source"), root, depth) {
                if import != "tests" && layers[level..].iter().all(|(module, _)| *module != import) {
                    upward.push(format!("{} imports {import}", path.display()));
                }
            }
        }
    }
    assert!(upward.is_empty(), "not below in the map of {folder}: {upward:#?}");
}

/// The code of `files`, without comments and inline tests.
pub(super) fn code_of(files: &[PathBuf]) -> String {
    let text = |path| code(&fs::read_to_string(path).expect("a source")).collect::<Vec<_>>().join("\n");
    files.iter().map(text).collect()
}

/// The words in `code` that come directly after `before`.
fn names_after<'a>(code: &'a str, before: &str) -> BTreeSet<&'a str> {
    let name = |rest: &'a str| rest.split(|letter: char| !letter.is_alphanumeric() && letter != '_').next();
    code.split(before).skip(1).filter_map(name).collect()
}

#[test]
fn a_module_of_the_node_imports_only_those_below_it() {
    check_layers("src/node", "crate::");
}

#[test]
fn a_topic_of_the_domain_imports_only_those_below_it() {
    check_layers("src/domain", "crate::");
}

/// A topic may add methods to a type of a lower one. A call of such a method needs no import, so the test above does not see it.
#[test]
fn a_topic_of_the_domain_calls_no_method_of_one_above_it() {
    let layers = layers(&Path::new(env!("CARGO_MANIFEST_DIR")).join("src/domain"));
    let code = Vec::from_iter(layers.iter().map(|(_, files)| code_of(files)));
    for (level, (module, _)) in layers.iter().enumerate() {
        let (above, own_or_below) = (code[..level].concat(), code[level..].concat());
        let types = &names_after(&own_or_below, "struct ") | &names_after(&own_or_below, "enum ");
        let is_of_lower_type =
            |block: &&str| block.split_once(" {").is_some_and(|(name, _)| types.contains(name));
        let blocks =
            above.split("\nimpl ").filter(is_of_lower_type).filter_map(|block| block.split("\n}").next());
        let allowed = names_after(&own_or_below, "fn ");
        let is_called = |name: &&str| !allowed.contains(name) && code[level].contains(&format!(".{name}("));
        let upward =
            BTreeSet::from_iter(blocks.flat_map(|block| names_after(block, " fn ")).filter(is_called));
        assert!(upward.is_empty(), "{module} calls {upward:?}");
    }
}

#[test]
fn the_rules_of_ties_and_of_trust_read_no_row() {
    let domain = Path::new(env!("CARGO_MANIFEST_DIR")).join("src/domain");
    for file in [
        "ties/rule.rs",
        "computers/devices/trust.rs",
        "computers/devices/installations.rs",
        "computers/keys/mod.rs",
        "computers/users/mod.rs",
    ] {
        let code = code_of(&[domain.join(file)]);
        assert!(!code.contains("Rows") && !code.contains("StateError"), "{file}");
    }
}

/// Those bytes would include the rows that the scope of a desk hides.
#[test]
fn no_rule_and_no_service_reads_the_bytes_of_a_table() {
    let source = Path::new(env!("CARGO_MANIFEST_DIR")).join("src");
    for file in ["domain", "node"].into_iter().flat_map(|name| files(source.join(name))) {
        let code: String = code_of(std::slice::from_ref(&file)).split_whitespace().collect();
        assert!(!code.contains(".value(Table::") && !code.contains(".values(Table::"), "{}", file.display());
    }
}

#[test]
fn lists_of_imports_are_taken_apart() {
    let source =
        "use crate::{a::{B, C as D,}, e};\nuse super::super::f::G;\nfn h() { super::i(crate::j::K { l }) }";
    assert_eq!(paths(source, "crate::"), ["a::B", "a::C", "e", "j::K"]);
    assert_eq!(imports(source, "crate::", 2), ["a", "a", "e", "j", "f"]);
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
