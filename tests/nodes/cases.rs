//! Runs the scripts `cases*.txt` against a cluster. They pass realistic files to the command line, and check the
//! results.
//!
//! | line | meaning |
//! |---|---|
//! | `== title` | starts a case |
//! | `-- NAME [crlf] [bom] [utf-16]` | a file, up to the next such marker; the options say how it is saved |
//! | `PROFILE$ ARGUMENTS` | a command; text in single quotes is one argument |
//! | `= CODE` | the command's exit code |
//! | `+ TEXT`, `- TEXT` | text that the output must contain, or must not contain |
//! | `< NAME` | the lines that follow are about this file, which the command has written |
//!
//! The profiles `agent-MACHINE`, `self-service-NAME` (for the user `CORP\NAME`) and `upn-NAME` (for `NAME@corp.example`) are created on
//! first use.
//!
//! `{7}` is the seventh recovery password. `{bytes ID}` is a GUID in base64, with its bytes as a directory stores them.
//! `{found}` in a command is the first key id that the command before it has printed, and `{request}` the request for which it
//! waits. `{import FILE}` is the id of the last import of that file.

use std::fs;
use std::path::{Path, PathBuf};
use std::process::Output;

use strongroom_protocol::tls::ca::{Authority, IssueRequest};
use strongroom_values::ids::Role;
use uuid::Uuid;

use crate::common::*;

/// The text with what its placeholders stand for.
fn filled(text: &str) -> String {
    let mut filled = String::new();
    let mut rest = text;
    while let Some((before, behind)) = rest.split_once('{') {
        filled.push_str(before);
        let placeholder = behind.split_once('}').and_then(|(name, after)| {
            let value = match name.strip_prefix("bytes ") {
                Some(id) => data_encoding::BASE64.encode(&id.parse::<Uuid>().expect("a GUID").to_bytes_le()),
                None => deposit(name.parse().ok()?).secret.expose_text()?.to_owned(),
            };
            Some((value, after))
        });
        match placeholder {
            Some((value, after)) => {
                filled.push_str(&value);
                rest = after;
            }
            None => {
                filled.push('{');
                rest = behind;
            }
        }
    }
    filled + rest
}

/// A text as a program saves it.
fn saved(text: &str, how: &[&str]) -> Vec<u8> {
    let is = |word: &str| how.contains(&word);
    let text = if is("crlf") { text.replace('\n', "\r\n") } else { text.to_owned() };
    let marked = if is("bom") || is("utf-16") { format!("\u{feff}{text}") } else { text };
    if is("utf-16") {
        marked.encode_utf16().flat_map(u16::to_le_bytes).collect()
    } else {
        marked.into_bytes()
    }
}

fn arguments(line: &str) -> Vec<String> {
    let parts = line.split('\'').enumerate();
    let parts = parts.flat_map(|(place, part)| match place % 2 {
        0 => part.split_whitespace().map(str::to_owned).collect(),
        _ => vec![part.to_owned()],
    });
    parts.collect()
}

/// The directory of a profile. That of an agent or a user is made if it is missing.
fn profile_of(test: &TestCluster, name: &str) -> PathBuf {
    let layout = test.cluster.layout();
    let dir = layout.profile(name);
    if !dir.exists() {
        let of_upn = name.strip_prefix("upn-").map(|user| format!("corp.example/{user}"));
        let request = match name.strip_prefix("self-service-").map(|user| format!("CORP/{user}")).or(of_upn) {
            Some(user) => IssueRequest::new(Role::SelfService, user),
            None => IssueRequest::new(Role::Agent, name.strip_prefix("agent-").expect("a known profile")),
        };
        let authority = Authority::open(&layout.authority()).expect("the cluster's CA");
        authority.write_profile(&dir, &authority.issue(request).expect("issued")).expect("written");
    }
    dir
}

/// Whether a text has two groups of a recovery password.
fn has_secret(text: &str) -> bool {
    let digits = |part: &str| part.len() == 6 && part.bytes().all(|byte| byte.is_ascii_digit());
    let words = text.split(|letter: char| !letter.is_ascii_digit() && letter != '-');
    words
        .flat_map(|word| {
            word.split('-')
                .collect::<Vec<_>>()
                .windows(2)
                .map(|two| two.iter().all(|part| digits(part)))
                .collect::<Vec<_>>()
        })
        .any(|is_one| is_one)
}

#[tokio::test(flavor = "multi_thread")]
async fn realistic_files_give_the_expected_results() {
    run_cases("cases.txt").await;
}

#[tokio::test(flavor = "multi_thread")]
async fn an_export_loses_nothing_silently() {
    run_cases("cases-readers.txt").await;
}

#[tokio::test(flavor = "multi_thread")]
async fn the_exports_of_vendors_are_read_without_guessing() {
    run_cases("cases-sources.txt").await;
}

#[tokio::test(flavor = "multi_thread")]
async fn mistakes_are_corrected_and_machines_leave() {
    run_cases("cases-corrections.txt").await;
}

#[tokio::test(flavor = "multi_thread")]
async fn everyday_tables_and_lists_give_the_key_to_the_right_user() {
    run_cases("cases-everyday.txt").await;
}

async fn run_cases(file: &str) {
    let path = Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/nodes").join(file);
    let (cases, test) = (fs::read_to_string(path).expect("the cases"), one_node().await);
    let mut wrong = Vec::new();
    for case in cases.split("\n== ").skip(1) {
        let (title, body) = case.split_once('\n').expect("a title");
        for complaint in problems(&test, body) {
            wrong.push(format!("{title}: {complaint}"));
        }
    }
    assert!(wrong.is_empty(), "{}", wrong.join("\n\n"));
}

/// Does what a case says, and tells what came out otherwise.
fn problems(test: &TestCluster, body: &str) -> Vec<String> {
    let mut problems = Vec::new();
    let (mut file, mut command, mut output): (Option<(String, String)>, String, Option<Output>) =
        (None, String::new(), None);
    let write = |file: Option<(String, String)>| {
        if let Some((header, content)) = file {
            let mut words = header.split_whitespace();
            let path = test.dir.path().join(words.next().expect("a name"));
            fs::write(path, saved(&filled(&content), &words.collect::<Vec<_>>())).expect("written");
        }
    };
    let mut imports: Vec<(String, String)> = Vec::new();
    for line in body.lines() {
        let asked = line.split_once("$ ").filter(|(profile, _)| {
            !profile.is_empty() && profile.bytes().all(|byte| byte.is_ascii_alphanumeric() || byte == b'-')
        });
        if let Some(header) = line.strip_prefix("-- ") {
            write(file.replace((header.to_owned(), String::new())));
        } else if let Some((profile, asked)) = asked {
            write(file.take());
            let before = output.as_ref().map(text_of).unwrap_or_default();
            let found = before.split("\"key_id\": \"").nth(1).and_then(|rest| rest.get(..36));
            let asked = imports.iter().rfold(asked.to_owned(), |asked, (place, id)| asked.replace(place, id));
            let request = before.split("approval grant ").nth(1).and_then(|rest| rest.get(..36));
            let asked = asked.replace("{request}", request.unwrap_or("none"));
            let asked = arguments(&filled(&asked.replace("{found}", found.unwrap_or("none"))));
            let asked: Vec<&str> = asked.iter().map(String::as_str).collect();
            let mut started = test.command(&profile_of(test, profile), &[1], &asked);
            started.current_dir::<&Path>(test.dir.path());
            let said = run(started, "");
            let summary = serde_json::from_slice::<serde_json::Value>(&said.stdout).unwrap_or_default();
            if let (["import", _, file, ..], Some(id)) = (&asked[..], summary["import"].as_str()) {
                imports.push((format!("{{import {file}}}"), id.to_owned()));
            }
            if !["recover", "reveal"].contains(&asked[0]) && has_secret(&text_of(&said)) {
                problems.push(format!("{line}\nsays a secret"));
            }
            (command, output) = (line.to_owned(), Some(said));
        } else if let Some((_, content)) = &mut file {
            content.push_str(line);
            content.push('\n');
        } else if let (Some(name), Some(said)) = (line.strip_prefix("< "), &mut output) {
            (said.stdout, said.stderr) =
                (fs::read(test.dir.path().join(name)).unwrap_or_default(), Vec::new());
        } else if let Some((kind, expected)) = line.split_at_checked(2) {
            let said = output.as_ref().expect("a command before what it says");
            let (code, text) = (said.status.code(), text_of(said));
            let holds = match kind {
                "= " => code == expected.parse().ok(),
                "+ " => text.contains(&filled(expected)),
                "- " => !text.contains(&filled(expected)),
                _ => panic!("{line}"),
            };
            if !holds {
                problems.push(format!("{command}\nnot {line}, but {code:?}: {text}"));
            }
        }
    }
    problems
}

fn text_of(output: &Output) -> String {
    [&output.stdout, &output.stderr].map(|said| String::from_utf8_lossy(said)).concat()
}
