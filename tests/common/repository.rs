//! Finds the files of this repository.

use std::fs;
use std::path::{Path, PathBuf};

pub fn root() -> &'static Path {
    Path::new(env!("CARGO_MANIFEST_DIR")).ancestors().nth(2).expect("this crate is in tests/common")
}

/// The pages under `docs/`.
pub fn pages() -> Vec<PathBuf> {
    let paths = files(&root().join("docs")).into_iter();
    let pages: Vec<_> = paths.filter(|path| path.extension().is_some_and(|end| end == "md")).collect();
    assert!(pages.len() > 10, "{pages:?}");
    pages
}

/// The files below `folder`, without those that the portal's tests download.
pub fn files(folder: &Path) -> Vec<PathBuf> {
    let paths = fs::read_dir(folder).expect("a folder").map(|entry| entry.expect("an entry").path());
    let own = paths.filter(|path| !path.ends_with("node_modules"));
    own.flat_map(|path| if path.is_dir() { files(&path) } else { vec![path] }).collect()
}
