//! Values get into printed commands only through `shell::command`, which quotes them.

use std::path::Path;

use crate::layers::{code_of, files};

/// The placeholders for numbers and UUIDs, which never need quotes, and for the names of our own commands.
const PLAIN: [&str; 9] = ["id", "node", "old", "new", "request", "approval", "command", "parent", "alias"];
/// The domain's texts are stored, and `protocol/wording.rs` quotes them when they are displayed. The help has only constants.
const EXEMPT: [&str; 2] = ["domain", "cli/help"];

/// The commands in `code` into which a formatting macro puts a value that may need quotes.
fn unquoted(code: &str) -> Vec<String> {
    let code: String = code.split("\\\n").map(str::trim_start).collect();
    let commands = code.match_indices("strongroom ").filter_map(|(start, _)| {
        let before = code[..start].trim_end_matches("sudo ");
        // A literal that is no format string is a template for `shell::command`.
        let is_formatted = before.strip_suffix('"').is_some_and(|call| call.trim_end().ends_with("!("));
        let is_in_text = ["`", "\\n  ", ": "].iter().any(|opening| before.ends_with(opening));
        code[start..].split(['`', '"', '\\']).next().filter(|_| is_formatted || is_in_text)
    });
    let has_value = |command: &&str| {
        let mut placeholders = command.split('{').skip(1).filter_map(|rest| rest.split('}').next());
        placeholders.any(|name| !PLAIN.contains(&name))
    };
    commands.filter(has_value).map(str::to_owned).collect()
}

#[test]
fn no_printed_command_has_an_unquoted_value() {
    let source = Path::new(env!("CARGO_MANIFEST_DIR")).join("src");
    let mut found = Vec::new();
    for file in files(source.clone()) {
        if !EXEMPT.iter().any(|folder| file.starts_with(source.join(folder))) {
            let commands = unquoted(&code_of(std::slice::from_ref(&file)));
            found.extend(commands.iter().map(|command| format!("{}: {command}", file.display())));
        }
    }
    assert!(found.is_empty(), "use shell::command for {found:#?}");
}

#[test]
fn unquoted_values_are_found() {
    let code = r#"format!("strongroom a {}", x); format!("run `strongroom b \
        {name}` or `strongroom c {id}` on {host}"); shell::command("sudo strongroom d {}", &[&x]);
        format!("run `sudo strongroom e {name}`")"#;
    assert_eq!(unquoted(code), ["strongroom a {}", "strongroom b {name}", "strongroom e {name}"]);
}
