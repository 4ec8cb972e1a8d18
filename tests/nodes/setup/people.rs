//! People who are invited, log in, and are revoked.

use std::fs;
use std::process::Command;

use serde_json::{Value, json};

use super::host::{Host, done, printed, text};
use crate::common::{failure, needs, run};

/// The page at `url` and its status, in a browser that trusts the cluster's CA and has no certificate.
fn browse(host: &Host, url: &str) -> String {
    let mut curl = Command::new("curl");
    curl.current_dir(host.at("")).args(["--silent", "--show-error", "--location", "--max-time", "120"]);
    curl.args(["--cacert", "node/profile/ca.crt", "--cookie", "cookies", "--cookie-jar", "cookies", url]);
    let output = run(curl, "");
    assert!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr));
    String::from_utf8(output.stdout).unwrap()
}

#[track_caller]
pub fn assert_fails(command: Command, code: i32, part: &str) {
    let (found, error) = failure(&run(command, ""));
    assert!(found == code && error.to_string().contains(part), "{found}: {error}");
}

#[test]
fn a_person_acts_in_each_role_without_a_flag_until_revoked() {
    needs!("curl");
    let (host, _) = Host::first();
    let key = host.escrow(&host.at("node/profile"), "PC-1", "correct horse");
    assert_fails(host.command(&format!("recover {key} --reason test")), 4, "may not recover");
    let hanna = |arguments: &str| {
        let mut command = host.command(arguments);
        command.env_remove("STRONGROOM_PROFILE").env_remove("XDG_CONFIG_HOME").env("HOME", host.at("home"));
        command
    };
    assert_fails(hanna("status"), 2, "strongroom login");

    let token = host.invite("access invite hanna --role auditor --role helpdesk-advanced");
    let login = printed(&run(hanna("login"), &format!("{token}\r\n")));
    assert_eq!(login["roles"], json!(["helpdesk-advanced", "auditor"]));
    assert_eq!(text(&login["profile"]), host.at("home/.config/strongroom/profile").to_str().unwrap());
    done(hanna(&format!("login {token}")));
    assert_fails(host.command(&format!("login {token} --profile thief")), 4, "has already been used");

    done(hanna("status"));
    assert_eq!(done(hanna(&format!("recover {key} --reason test")))["secret"], "correct horse");
    let trail = String::from_utf8(run(hanna("audit list"), "").stdout).unwrap();
    for part in ["invitation-used", "spiffe://acme/helpdesk-advanced/hanna", "spiffe://acme/officer/admin"] {
        assert!(trail.contains(part), "{part}: {trail}");
    }
    assert!(!trail.contains("profile="), "{trail}");
    assert_fails(hanna("access invite friend --role officer"), 4, "may not manage access");
    let link = text(&done(hanna("portal"))["url"]);
    assert!(browse(&host, &link).contains("hanna"));

    let names = || -> Vec<Value> {
        done(host.command("access list"))["profiles"]
            .as_array()
            .unwrap()
            .iter()
            .map(|one| one["name"].clone())
            .collect()
    };
    assert_eq!(names(), ["admin", "hanna"]);
    done(host.command("access revoke Hanna"));
    assert_eq!(names(), ["admin"]);
    assert_fails(hanna(&format!("recover {key} --reason test")), 4, "revoked");
    // A thief has copied the profile before Hanna is invited again.
    let mut copy = Command::new("cp");
    copy.current_dir(host.at("")).args(["-r", "home/.config/strongroom/profile", "stolen"]);
    assert!(run(copy, "").status.success());
    assert_fails(hanna(&format!("login {token}")), 4, "has already been used");
    done(hanna(&format!(
        "login {}",
        host.invite("access invite hanna --role auditor --role helpdesk-advanced")
    )));
    done(hanna("status"));
    assert_fails(hanna("status --profile stolen"), 4, "revoked");
    for url in [&format!("https://127.0.0.1:{}/", host.port + 3), &link] {
        assert!(!browse(&host, url).contains("hanna"), "{url}");
    }
}

#[test]
fn a_token_waits_for_the_second_officer_unless_root_on_a_node_made_it() {
    let (host, _) = Host::first();
    fs::write(host.at("policy.json"), r#"{"invitations": {"second_person": true}}"#).unwrap();
    done(host.command("policy set policy.json"));
    let invitation = done(host.command("access invite hanna --role helpdesk"));
    let (id, login) =
        (text(&invitation["id"]), format!("login {} --profile hanna", text(&invitation["token"])));
    assert_fails(host.command(&login), 4, &format!("access approve {id}"));
    assert_fails(host.command(&format!("access approve {id}")), 4, "that you created or that is for you");

    let token = host.invite("access invite olga --role officer --as-node node/node.toml");
    assert_fails(host.command(&format!("login {token}")), 5, "belongs to admin");
    done(host.command(&format!("login {token} --profile olga")));
    assert_eq!(done(host.command(&format!("access approve {id} --profile olga")))["state"], "valid");
    done(host.command(&login));
}

#[test]
fn a_node_that_was_down_during_a_revocation_gives_the_person_no_key() {
    let (first, _) = Host::first();
    let (_second, mut third) = (first.admit(""), first.admit(""));
    first.wait_for_voters(3);
    let (key, _) =
        (first.escrow(&first.at("node/profile"), "PC-1", "correct horse"), first.help_desk("hanna"));
    let recover = format!(
        "recover {key} --reason test --timeout 60 --profile hanna --endpoints 127.0.0.1:{}",
        third.port
    );
    assert_eq!(done(first.command(&recover))["secret"], "correct horse");
    third.kill();
    done(first.command("access revoke hanna --timeout 60"));
    third.start();
    first.wait_for_voters(3);
    assert_fails(first.command(&recover), 4, "revoked");
}
