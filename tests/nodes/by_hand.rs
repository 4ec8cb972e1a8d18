//! Runs the `sh` blocks of the manual unchanged, in the order of [`STEPS`], in one shell session beside three nodes.
//!
//! Comments in a page, each on a line of its own, tell this test what a reader need not see:
//!
//! | comment | meaning |
//! |---|---|
//! | `<!-- as: NAME -->` | the reader has logged in with the profile of that name, until the next such comment |
//! | `<!-- test: SHELL -->` | this line runs here, for example to find an id that the page calls `$KEY` |
//! | `<!-- exit: CODE -->` | the next block ends with this exit code |
//! | `<!-- not run: REASON -->` | the next block cannot run here |

use std::fmt::Write;
use std::fs;
use std::process::Stdio;

use crate::common::{needs, program, without_settings};

/// Each step is a script in `manual/`, a page in any folder of `docs/`, or both; then the script prepares the page. Later
/// steps use the nodes and files of earlier ones.
const STEPS: [&str; 19] = [
    "cluster",
    "settings",
    "policy",
    "import",
    "helpdesk",
    "many-locked-pcs",
    "problems",
    "who-gets-a-key",
    "records",
    "identity",
    // Before a node is removed: the resealing after that adds records at any moment, which `--against` would miss.
    "audits",
    "members",
    "formats",
    "agents",
    "certificates",
    "alerts",
    "recovery",
    "disks",
    "backup",
];
const REPOSITORY: &str = env!("CARGO_MANIFEST_DIR");
/// What a block of commands may be fenced as.
const SHELLS: [&str; 4] = ["sh", "bash", "shell", "console"];

/// A fenced block.
struct Block<'a> {
    line: usize,
    language: &'a str,
    content: String,
    /// The comments since the block before it.
    comments: Vec<(&'a str, &'a str)>,
}

impl Block<'_> {
    fn comment(&self, kind: &str) -> Option<&str> {
        self.comments.iter().find(|(name, _)| *name == kind).map(|(_, text)| *text)
    }

    /// Whether this test runs it. The blocks of the tour are run by `readme.rs`.
    fn runs_here(&self) -> bool {
        self.language == "sh" && self.comment("not run").or(self.comment("tour")).is_none()
    }
}

/// The fenced blocks of a page.
fn blocks(page: &str) -> Vec<Block<'_>> {
    let mut blocks = Vec::new();
    let (mut open, mut comments): (Option<Block<'_>>, _) = (None, Vec::new());
    for (line, text) in (1..).zip(page.lines()) {
        // In a list a block stands further in.
        match (text.trim_start().strip_prefix("```"), &mut open) {
            (Some(language), None) => {
                let comments = std::mem::take(&mut comments);
                open = Some(Block { line, language: language.trim(), content: String::new(), comments });
            }
            (Some(_), Some(_)) => blocks.extend(open.take()),
            (None, Some(block)) => {
                block.content.push_str(text);
                block.content.push('\n');
            }
            (None, None) => {
                let comment = text.trim().strip_prefix("<!-- ").and_then(|rest| rest.strip_suffix(" -->"));
                comments.extend(comment.and_then(|comment| comment.split_once(": ")));
            }
        }
    }
    assert!(open.is_none(), "a block of the page is never closed");
    assert!(comments.iter().all(|(kind, _)| *kind != "test"), "no block follows {comments:?}");
    blocks
}

/// The commands of a step. Each part says where it stands, so that a failure names its file and line.
fn commands(step: &str) -> String {
    let mut script = String::from("unset STRONGROOM_PROFILE\n");
    let mut add = |line: &str| writeln!(script, "{line}").expect("a text takes everything");
    let (own, page) = (format!("tests/nodes/manual/{step}.sh"), format!("{step}.md"));
    let own_text = fs::read_to_string(format!("{REPOSITORY}/{own}")).ok();
    let mut paths = crate::common::repository::pages().into_iter().filter(|path| path.ends_with(&page));
    let page_text = paths.next().map(|path| fs::read_to_string(path).expect("a page"));
    assert_eq!(paths.next(), None, "two pages are called {page}");
    assert!(own_text.is_some() || page_text.is_some(), "there is neither {own} nor {page}");
    if let Some(text) = own_text {
        add(&format!("echo '=== {own}' | tee /dev/stderr\n{text}"));
    }
    for block in blocks(&page_text.unwrap_or_default()) {
        for (kind, text) in &block.comments {
            match *kind {
                "as" => add(&format!("export STRONGROOM_PROFILE=$workdir/profiles/{text}")),
                "test" => add(text),
                _ => {}
            }
        }
        if block.runs_here() {
            add(&format!("echo '=== {page}, line {}' | tee /dev/stderr", block.line));
            match block.comment("exit") {
                Some(code) => {
                    add(&format!("code=0\n{{\n{}}} || code=$?\ntest $code = {code}", block.content))
                }
                None => add(&block.content),
            }
        }
    }
    script
}

#[test]
fn every_command_of_the_pages_is_run_or_says_why_not() {
    for path in crate::common::repository::pages() {
        let name = path.file_stem().and_then(|stem| stem.to_str()).expect("a name");
        let page = fs::read_to_string(&path).expect("a page");
        let blocks = blocks(&page);
        for block in &blocks {
            let (place, language) = (format!("{name}, line {}", block.line), block.language);
            assert!(!language.is_empty(), "{place}: a block without a language may hide commands");
            match block.comment("not run") {
                Some(reason) => {
                    assert!(SHELLS.contains(&language), "{place}: {language} is never run");
                    assert!(reason.len() > 10, "{place}: say why it is not run");
                }
                None => assert!(language == "sh" || !SHELLS.contains(&language), "{place}: only `sh` is run"),
            }
            assert!(!block.runs_here() || STEPS.contains(&name), "{place}: the page is no step of this test");
        }
        // Commands of this program belong into blocks: a line of prose is not run.
        let commands =
            page.lines().filter(|line| line.starts_with("    strongroom ") || line.starts_with("$ "));
        let is_fenced = |line: &&str| blocks.iter().any(|block| block.content.contains(line));
        let outside: Vec<_> = commands.filter(|line| !is_fenced(line)).collect();
        assert!(outside.is_empty(), "{name}: {outside:?}");
    }
}

#[test]
fn the_commands_of_the_pages_run_unchanged() {
    needs!("curl", "python3");
    let script = STEPS.map(commands).concat();
    let dir = tempfile::tempdir().expect("a directory");
    let program = program();
    let folder = program.parent().expect("a folder");
    let path = format!("{}:{}", folder.display(), std::env::var("PATH").expect("a PATH"));

    // Whatever happens, the nodes do not outlive the test. An ordinary umask: other tests of this process may have set another.
    let script =
        format!("umask 022\nset -euo pipefail\ntrap 'kill $(jobs -p) 2>/dev/null; wait' EXIT\n{script}");
    let mut command = without_settings("bash");
    let output = command
        .arg("-c")
        .arg(script)
        .current_dir(REPOSITORY)
        .env("PATH", path)
        .env("workdir", dir.path())
        .stdin(Stdio::null())
        .output()
        .expect("bash runs");
    let (stdout, stderr) = (String::from_utf8_lossy(&output.stdout), String::from_utf8_lossy(&output.stderr));
    // The manual's examples of output are taken from here.
    println!("{stdout}\n{stderr}");
    assert!(output.status.success());
    let secret = "000000-000011-000022-000033-000044-000055-000066-000077";
    assert!(stdout.contains(secret), "the key comes back: {stdout}");
    let first = stdout.split("=== ").nth(1).expect("its output");
    let nodes = first.lines().filter(|line| line.contains("zone-")).count();
    assert_eq!(nodes, 3, "status shows three nodes: {first}");
    assert!(stdout.lines().any(|line| line.starts_with("ready")), "nodes come back: {stdout}");
    // A node says so in its answer or, once it has read the list, while the connection is made.
    assert!(stderr.contains("is revoked"), "who was revoked is refused, and told why: {stderr}");
    assert!(!stderr.contains("warning: tls.crl"), "every node has a revocation list: {stderr}");
    for node in [1, 2, 4] {
        let log = fs::read_to_string(dir.path().join(format!("node-{node}/log"))).expect("its log");
        // The lists come before the CA they are of, and are said to be not used until then; never the other way round.
        let complaint = log.lines().find(|line| {
            line.contains("revocation list of") && !line.contains("this host does not trust that CA")
        });
        assert_eq!(complaint, None, "node {node} misses a list on the way to another CA");
    }
}
