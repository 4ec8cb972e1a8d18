//! Checks the README and the pages under `docs/`: their links work, and the references are complete.

use std::collections::BTreeSet;
use std::fs;
use std::path::Path;

use strongroom_config::{Loaded, Overrides, Upgrade, ValueSource};
use strongroom_testing::repository::{files, pages, root};

fn read(path: &Path) -> String {
    fs::read_to_string(path).unwrap_or_else(|error| panic!("{}: {error}", path.display()))
}

/// The lines of a page that are in no fenced block.
fn prose(page: &str) -> impl Iterator<Item = &str> {
    let mut in_block = false;
    page.lines().filter(move |line| {
        let is_fence = line.trim_start().starts_with("```");
        in_block ^= is_fence;
        !in_block && !is_fence
    })
}

/// What a link to each heading of a page has behind its `#`: lower case, hyphens for spaces, nothing for punctuation.
fn anchors(page: &str) -> BTreeSet<String> {
    let headings = prose(page).filter(|line| line.starts_with('#'));
    let texts = headings.map(|heading| heading.trim_start_matches('#').trim().to_lowercase());
    let anchor = |text: String| -> String {
        let kept = text.chars().filter(|letter| letter.is_alphanumeric() || " -_".contains(*letter));
        kept.map(|letter| if letter == ' ' { '-' } else { letter }).collect()
    };
    texts.map(anchor).collect()
}

#[test]
fn the_first_screen_of_the_readme_has_the_demo_and_the_test_command_of_the_gate() {
    let readme = read(&root().join("README.md"));
    for command in ["cargo run -- demo ", "./tests/run "] {
        assert!(readme.lines().take(15).any(|line| line.starts_with(command)), "{command}");
    }
    assert!(read(&root().join(".ci/run")).contains(" ./tests/run "));
}

#[test]
fn every_link_of_a_page_leads_somewhere() {
    let mut broken = Vec::new();
    let readmes =
        ["benches", "cluster", "src", "tests"].into_iter().flat_map(|folder| files(&root().join(folder)));
    let readmes = readmes.filter(|path| path.ends_with("README.md") || path.ends_with("proofs.md"));
    for path in
        pages().into_iter().chain(readmes).chain(["README.md", "CHANGELOG.md"].map(|name| root().join(name)))
    {
        // A link may be wrapped between its words, never between its brackets.
        let text = prose(&read(&path)).collect::<Vec<_>>().join("\n");
        let links = text.split("](").skip(1).filter_map(|rest| rest.split(')').next());
        for link in links.filter(|link| !link.contains("://")) {
            let (file, anchor) = link.split_once('#').unwrap_or((link, ""));
            let folder = path.parent().expect("a folder");
            let target = if file.is_empty() { path.clone() } else { folder.join(file) };
            let leads = target.exists() && (anchor.is_empty() || anchors(&read(&target)).contains(anchor));
            if !leads {
                broken.push(format!("{}: {link}", path.display()));
            }
        }
    }
    assert!(broken.is_empty(), "{broken:#?}");
}

/// Messages, alerts and installed files send their readers to pages by name.
#[test]
fn every_page_that_the_product_names_exists() {
    let mut named = Vec::new();
    for path in ["src", "cluster"].into_iter().flat_map(|folder| files(&root().join(folder))) {
        let bytes = fs::read(&path).expect("a file");
        for rest in String::from_utf8_lossy(&bytes).split("docs/").skip(1) {
            let name = rest.split(|letter: char| !letter.is_alphanumeric() && !"-_/".contains(letter)).next();
            let name = name.filter(|name| rest[name.len()..].starts_with(".md"));
            named.extend(name.map(|name| (path.clone(), format!("docs/{name}.md"))));
        }
    }
    assert!(named.len() > 30, "{named:?}");
    named.retain(|(_, page)| !root().join(page).exists());
    assert!(named.is_empty(), "{named:#?}");
}

#[test]
fn every_setting_of_a_node_is_in_the_reference_with_its_default() {
    // What is only there if it was set.
    let flags = [
        "backup.every=6h",
        "backup.drill_every=7d",
        "backup.max_bytes=2000000",
        "directory.controllers=dc1.corp.example",
        "directory.user=svc-keys@corp.example",
        "directory.password_file=password",
        "directory.ca=ca.crt",
        "directory.roles.helpdesk=Desk",
        "upgrade.hold_feature_level=15",
        "web.oidc.issuer=https://login.corp.example",
        "web.oidc.client_id=portal",
        "web.oidc.domains=corp.example",
        "web.oidc.roles.helpdesk=Desk",
    ]
    .map(str::to_owned);
    let overrides = Overrides::new(std::iter::empty(), &flags);
    let loaded = Loaded::load(&root().join("cluster/three/node1.toml"), overrides).expect("a configuration");
    let page = read(&root().join("docs/reference/settings.md"));
    for (field, value, source) in loaded.fields().expect("paths are UTF-8") {
        let row = page.lines().find(|line| line.starts_with(&format!("| `{field}` |")));
        let row = row
            .unwrap_or_else(|| panic!("docs/reference/settings.md has no row of {field}"))
            .replace(',', "");
        let default = row.trim_end_matches([' ', '|']).rsplit("| ").next().unwrap_or_default();
        if let (toml::Value::Integer(number), ValueSource::Default) = (&value, &source) {
            assert_eq!(default.split(' ').next(), Some(number.to_string().as_str()), "{field}");
        }
    }
    let levels = format!("| at most {} |", Upgrade::default().feature_level());
    assert!(page.contains(&levels), "the highest feature level has changed: {levels}");
}

#[test]
fn the_architecture_page_names_files_that_exist() {
    let page = read(&root().join("docs/architecture.md"));
    let quoted = prose(&page).flat_map(|line| line.split('`').skip(1).step_by(2));
    let paths: Vec<_> = quoted.filter(|text| text.contains('/') && !text.contains(' ')).collect();
    assert!(paths.len() > 30, "{paths:?}");
    let missing: Vec<_> = paths.iter().filter(|path| !root().join("src").join(path).exists()).collect();
    assert!(missing.is_empty(), "{missing:?}");
}
