//! Commands accept a user without the domain, as the portal does, and warn about a user whom nobody knows.

use std::fs;
use std::process::Output;

use strongroom_client::Deposit;

use crate::common::steps::{done, refused};
use crate::common::*;

/// PC-00001 belongs to `CORP\ada`, and PC-00002 to `CORP\adam`. Two people are called `ben`: PC-00003 belongs to the one in
/// `CORP`, and PC-00004 to the one in `LAB`.
async fn company() -> TestCluster {
    let test = one_node().await;
    for (number, user) in (1..).zip([r"CORP\ada", r"CORP\adam", r"CORP\ben", r"LAB\ben"]) {
        let key = Deposit { user: Some(user.parse().expect("a user")), ..deposit(number) };
        test.client("importer", &[1]).escrow(&key).await.expect("escrowed");
    }
    test
}

fn by(test: &TestCluster, profile: &str, line: &str) -> Output {
    let arguments: Vec<_> = line.split(' ').collect();
    let mut command = test.command(&test.cluster.layout().profile(profile), &[1], &arguments);
    command.current_dir(test.dir.path());
    run(command, "")
}

fn import_people(test: &TestCluster, names: &[&str]) {
    let table = format!("UserPrincipalName\n{}\n", names.join("\n"));
    fs::write(test.dir.path().join("people.csv"), table).expect("written");
    done(&by(test, "importer", "import people people.csv"));
}

#[tokio::test(flavor = "multi_thread")]
async fn the_desk_reveals_a_key_for_a_bare_name_only_if_one_user_has_it() {
    let test = company().await;
    let reveal =
        |number, user| by(&test, "helpdesk", &format!("reveal {} --reason x --user {user}", key(number)));
    assert_eq!(done(&reveal(1, "Ada"))["secret"], deposit(1).secret.expose_text().expect("text"));
    refused(&reveal(2, "ada"), 4, &[]);
    // Only one of the two uses this computer, but the caller may be the other one.
    refused(&reveal(3, "ben"), 2, &["Several users have this name", "CORP", "LAB"]);
    done(&reveal(3, r"CORP\ben"));
    for unknown in ["ad", "CORPada"] {
        refused(&reveal(1, unknown), 2, &["No known user has this name", "quotes"]);
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_namesake_whom_the_search_hides_gets_no_key_for_a_bare_name() {
    let test = company().await;
    // The search finds this computer by its own name, and the shared one by its first user.
    let hidden =
        Deposit { machine: "ADA".parse().expect("a name"), user: r"LAB\ada".parse().ok(), ..deposit(5) };
    let shared = Deposit { user: r"CORP\adam".parse().ok(), ..deposit(6) };
    for key in [hidden, shared] {
        test.client("importer", &[1]).escrow(&key).await.expect("escrowed");
    }
    done(&by(&test, "officer", r"machine user add PC-00006 LAB\adam"));
    for (number, user) in [(1, "ada"), (2, "adam")] {
        let line = format!("reveal {} --reason x --user {user}", key(number));
        refused(&by(&test, "helpdesk", &line), 2, &["domain cannot be left out"]);
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_bare_name_never_offboards_the_namesake_of_a_leaver() {
    let test = company().await;
    import_people(&test, &["cleo@corp.example", "adam@lab.example"]);
    let officer = |line: &str| by(&test, "officer", line);
    done(&officer("machine retire PC-00004"));
    for command in ["person release", "person forget"] {
        refused(&officer(&format!("{command} ben")), 2, &["needs the user's domain", "CORP"]);
        refused(&officer(&format!("{command} adam")), 2, &["Several users", "CORP", "lab.example"]);
    }
    assert!(done(&officer("machine show PC-00003"))["keys"][0]["users"].to_string().contains("ben"));
    done(&officer("person release cleo"));
}

#[tokio::test(flavor = "multi_thread")]
async fn searches_and_reports_take_a_bare_name() {
    let test = company().await;
    for (number, user) in [(1, "ada"), (2, "adam")] {
        done(&by(&test, "helpdesk", &format!("reveal {} --reason x --user {user}", key(number))));
    }
    for command in ["find --user", "person show", "machine list --user", "report recovery-audit --user"] {
        let output = by(&test, "auditor", &format!("{command} ada"));
        let text = String::from_utf8_lossy(&output.stdout);
        assert!(text.contains("PC-00001") && !text.contains("PC-00002"), "{command}: {output:?}");
        let namesakes = by(&test, "auditor", &format!("{command} ben"));
        if command.starts_with("machine list") {
            let text = String::from_utf8_lossy(&namesakes.stdout);
            assert!(text.contains("PC-00003") && text.contains("PC-00004"), "{namesakes:?}");
        } else {
            refused(&namesakes, 2, &["CORP", "LAB"]);
        }
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn an_officer_assigns_a_bare_name_from_the_directory_or_from_another_computer() {
    let test = company().await;
    import_people(&test, &["cleo@corp.example", "adam@lab.example"]);
    let officer = |line: &str| by(&test, "officer", line);
    let users = |output: &Output| done(output)["keys"][0]["users"].to_string();
    assert!(users(&officer("machine user add PC-00003 ada")).contains(r"CORP\\ada"));
    assert!(users(&officer("machine user add PC-00003 cleo")).contains(r"corp.example\\cleo"));
    assert!(!users(&officer("machine user remove PC-00003 ada")).contains("ada"));
    // The second adam has no computer yet, so he is the more likely one to get this one.
    refused(&officer("machine user add PC-00003 adam"), 2, &["Several users", "CORP", "lab.example"]);
    refused(&officer("machine user add PC-00003 dora"), 2, &["No known user has this name"]);
}

#[tokio::test(flavor = "multi_thread")]
async fn assigning_a_user_with_a_mistyped_domain_warns() {
    let test = company().await;
    let warning = |arguments: &str| {
        let output = by(&test, "officer", &format!("machine user add {arguments} --output table"));
        assert!(output.status.success(), "{output:?}");
        String::from_utf8_lossy(&output.stderr).split_whitespace().collect::<Vec<_>>().join(" ")
    };
    let text = warning(r"PC-00002 CROP\ada");
    assert!(
        text.starts_with(r"warning: CROP\ada is not known") && text.contains(r"Did you mean CORP\ada?"),
        "{text}"
    );
    assert_eq!(warning(r"PC-00003 CORP\ada"), "");
    assert_eq!(warning(r"PC-00003 .\dora"), "", "no directory has a local user");

    let owners = "machine,user\nPC-00001,CORP\\ben\nPC-00002,CROP\\ben\nPC-00003,CROP\\adam\n";
    fs::write(test.dir.path().join("owners.csv"), owners).expect("written");
    let text = warning("--from owners.csv --dry-run");
    assert!(text.starts_with(r"warning: 2 users, such as CROP\ben, are not known"), "{text}");

    let for_a_script = by(&test, "officer", r"machine user add PC-00004 CROP\adam");
    assert!(for_a_script.status.success() && for_a_script.stderr.is_empty(), "{for_a_script:?}");
}
