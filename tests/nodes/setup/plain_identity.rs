//! A node's identity on a host without a TPM.

use std::fs;
use std::os::unix::fs::PermissionsExt as _;
use std::path::Path;
use std::process::Command;

use super::host::{Host, done, text};
use crate::common::{at_terminal, failure, needs, program, run, skip, without_settings};

const QUESTION: &str = "in an unencrypted file? Type yes: ";
/// What the stand-in for `chown` says about a node whose data is complete. It then fails, so no service is needed.
const STORED: &str = "stored: identity.key";

/// Runs the program in a mount namespace that looks like an empty host with systemd and no TPM.
fn as_service(host: &Host, arguments: &str) -> Command {
    const EMPTY_HOST: &str = r#"for dir in /run /var/lib /etc; do mount -n -t tmpfs none $dir; done
        mkdir -p /run/systemd/system; PATH=$PWD/bin:$PATH exec "$@""#;
    fs::create_dir_all(host.at("bin")).unwrap();
    for (name, script) in [
        ("systemctl", "echo loaded"),
        ("systemd-creds", "exit 1"),
        ("chown", "cd /var/lib/strongroom; echo stored: *.key >&2; exit 1"),
    ] {
        let path = host.at("bin").join(name);
        fs::write(&path, format!("#!/bin/sh\n{script}\n")).unwrap();
        fs::set_permissions(path, fs::Permissions::from_mode(0o755)).unwrap();
    }
    let mut command = without_settings("/usr/bin/unshare");
    command.args(["--map-root-user", "--mount", "sh", "-ec", EMPTY_HOST, "sh"]).arg(program());
    command.args(format!("{arguments} --address 127.0.0.1 --base-port {}", host.port).split(' '));
    command.current_dir(host.at("")).env("STRONGROOM_OUTPUT", "json");
    command.env("STRONGROOM_PROFILE", host.at("profile"));
    command
}

#[test]
fn without_a_tpm_a_plain_identity_needs_a_yes_or_the_flag() {
    needs!("python3");
    let probe = Command::new("/usr/bin/unshare").args(["--map-root-user", "--mount", "true"]).output();
    if !probe.is_ok_and(|probe| probe.status.success()) || Path::new("/dev/tpmrm0").exists() {
        return skip("this process may not make mount namespaces, or the host has a TPM");
    }
    let ((first, setup), host) = (Host::first(), Host::new());
    done(first.command("backup create acme.backup"));
    let create = "setup --cluster acme --ignore-callers --offline-identity-out offline".to_owned();
    // The token admits two nodes, so the refused attempts have not used it.
    for arguments in [create, format!("join {}", text(&setup["join_token"]))] {
        let (code, error) = failure(&run(as_service(&host, &arguments), ""));
        let said = error.to_string();
        assert!(code == 2 && said.contains("--no-tpm") && said.contains("Nothing was changed"), "{said}");
        let (code, shown) = at_terminal(&as_service(&host, &arguments), &[(QUESTION, "\n")]);
        assert!(code == 2 && !shown.contains(STORED), "{shown}");

        let (_, shown) = at_terminal(&as_service(&host, &arguments), &[(QUESTION, "yes\n")]);
        assert!(shown.contains(STORED), "{shown}");
        let (_, error) = failure(&run(as_service(&host, &format!("{arguments} --no-tpm")), ""));
        assert!(error.to_string().contains(STORED), "{error}");
    }

    let [backup, offline] = ["acme.backup", "offline"].map(|name| first.at(name).display().to_string());
    let fingerprint = text(&setup["ca_fingerprint"]);
    let restore = format!("restore {backup} --copy --identity {offline} --fingerprint {fingerprint}");
    let answers = [("on this host? Type yes: ", "yes\n"), (QUESTION, "no\n")];
    let (code, shown) = at_terminal(&as_service(&host, &restore), &answers);
    assert!(code == 2 && shown.contains("--no-tpm"), "{shown}");
    let unattended = run(as_service(&host, &format!("{restore} --yes")), "");
    assert!(String::from_utf8_lossy(&unattended.stderr).contains(STORED), "{unattended:?}");
}

#[test]
fn an_identity_that_is_kept_apart_is_not_in_the_directory_of_the_node() {
    let apart = |mut command: Command| {
        command.env("STRONGROOM_SETUP_NODE_KEY", "apart/identity.key");
        command
    };
    let [mut first, mut second] = [Host::new(), Host::new()];
    let token = text(&done(apart(first.setup()))["join_token"]);
    second.refuses(second.command("setup --cluster acme --node-key key"), 2, "needs --dir");
    first.start();
    first.wait_for_voters(1);
    done(apart(second.join(&token)));
    second.start();
    first.wait_for_voters(2);
    let key = first.escrow(&first.at("node/profile"), "PC-1", "secret");
    assert_eq!(first.reveal(&first.help_desk("hanna"), &key), "secret");
    for host in [&mut first, &mut second] {
        host.kill();
        let has_identity = |content: &[u8]| String::from_utf8_lossy(content).contains("AGE-SECRET-KEY-");
        let mut files = host.files();
        files.retain(|path, content| has_identity(content) && !path.ends_with("offline"));
        assert_eq!(Vec::from_iter(files.into_keys()), [host.at("apart/identity.key")]);
    }

    // After the loss of the data volume, a new node must not take over the identity of the old one.
    fs::remove_dir_all(second.at("node")).unwrap();
    second.refuses(apart(second.join(&token)), 5, "was left by an earlier node");
}
