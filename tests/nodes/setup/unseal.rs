//! Nodes that do not get their identities come back with the offline identity.

use std::fs;
use std::process::Command;

use serde_json::json;

use super::authority::wait_until;
use super::host::{Host, done, printed, text};
use super::trust::api;
use crate::common::{failure, run};
use crate::identity::recipes::{WITH_SOFTWARE_TPM, block, has_software_tpm, install, shell};

const KEY: &str = "node/data/identity.key";
const ADVICE: &str = "strongroom restore --identity -";

impl Host {
    fn set_identity_command(&self, setting: &str) {
        let config = fs::read_to_string(self.at("node/node.toml")).unwrap();
        fs::write(self.at("node/node.toml"), format!("{config}\n[identity]\n{setting}\n")).unwrap();
    }

    /// How often a keyring was sealed to a joining node, or to a new identity.
    fn admissions(&self) -> usize {
        String::from_utf8_lossy(&run(self.command("audit export"), "").stdout)
            .matches("node-admitted")
            .count()
    }

    fn health(&self) -> Command {
        self.command(&format!("health --admin 127.0.0.1:{} --config node/node.toml", self.port + 2))
    }

    /// Whether a file below `--dir` has the secret line of `identity`.
    fn holds(&self, identity: &str) -> bool {
        let line = identity.lines().last().unwrap().as_bytes();
        let mut files = self.files().into_iter().filter(|(path, _)| path.starts_with(self.at("node")));
        files.any(|(_, content)| content.windows(line.len()).any(|part| part == line))
    }
}

#[test]
fn all_nodes_lose_their_identities_and_come_back_as_the_same_cluster() {
    let (first, setup) = Host::first();
    let (second, third) = (first.admit("--nodes 1"), first.admit("--nodes 1"));
    first.wait_for_voters(3);
    let (key, desk, revoked) = (first.store("PC-1"), first.help_desk("hanna"), first.help_desk("mallory"));
    done(first.command("access revoke mallory"));
    let offline = fs::read_to_string(first.at("offline")).unwrap();
    let mut hosts = [first, second, third];
    hosts.iter_mut().for_each(Host::kill);
    hosts.iter().for_each(|host| fs::remove_file(host.at(KEY)).unwrap());
    strongroom_util::private_file::write(&hosts[1].at(KEY), b"damaged", 0o600, false).unwrap();
    hosts[2].set_identity_command(r#"command = ["false"]"#);

    for (host, code, flags) in [(&hosts[0], 2, ""), (&hosts[1], 2, ""), (&hosts[2], 1, "--no-tpm")] {
        host.refuses(host.command("server --config node/node.toml"), code, ADVICE);
        host.refuses(host.health(), 75, ADVICE);
        let before = host.files();
        assert!(done(host.restore("--dry-run"))["origin"] == "unsealed" && host.files() == before);
        let stranger = strongroom_node::seal::offline_identity().0;
        let (code, _) = failure(&run(host.restore("--identity - --yes"), stranger.expose_text().unwrap()));
        assert!(code == 2 && host.files() == before);
        if !flags.is_empty() {
            assert!(failure(&run(host.restore("--identity -"), &offline)).1.to_string().contains("--no-tpm"));
        }
        assert_eq!(
            printed(&run(host.restore(&format!("--identity - {flags}")), &offline))["origin"],
            "unsealed"
        );
        assert!(!host.holds(&offline));
    }
    // The third finds a keyring that was sealed again for the others, which its stand-in does not fit.
    hosts[..2].iter_mut().for_each(Host::start);
    wait_until("two new identities", || hosts[0].admissions() == 4);
    hosts[2].start();
    wait_until("three new identities", || hosts[0].admissions() == 5);
    // A node whose stand-in is gone opens the keyring by itself, also after a change of the CA.
    let [first, _, third] = &mut hosts;
    first.wait_for_voters(3);
    done(first.command("cert rotate --timeout 60"));
    third.kill();
    fs::remove_file(third.at("node/data/keyring.stand-in")).unwrap();
    third.start();
    first.wait_for_voters(3);
    let at_third =
        format!("reveal {key} --reason test --profile {} --endpoints {}", desk.display(), api(third));
    assert_eq!(done(first.command(&format!("{at_third} --timeout 60")))["secret"], "secret of PC-1");
    assert_eq!(done(first.command("status"))["cluster"], setup["cluster"]);
    assert_eq!(first.reveal(&desk, &key), "secret of PC-1");
    let reveal = first.command(&format!("reveal {key} --reason test --profile {}", revoked.display()));
    assert_eq!(failure(&run(reveal, "")).0, 4);
}

#[test]
fn a_node_comes_back_after_an_update_of_secure_boot_has_locked_its_identity() {
    if !has_software_tpm() {
        return;
    }
    let (mut host, _) = Host::first();
    host.kill();
    let (dir, identity) = (host.at(""), fs::read_to_string(host.at(KEY)).unwrap());
    let sh = |script: &str| run(shell(&dir, script), "");
    install(&dir.join("systemd-creds"), WITH_SOFTWARE_TPM);
    let released = "systemd-creds encrypt --with-key=tpm2 --tpm2-pcrs=7 --name=identity";
    assert!(sh(&format!("mkdir tpm && {released} {KEY} node/identity.cred && rm {KEY}")).status.success());
    host.set_identity_command(&block(r#"["systemd-creds""#, &host.at("node")));
    let starts = || sh("\"$0\" server --dry-run --config node/node.toml").status.success();
    assert!(starts() && sh("touch updated").status.success() && !starts());

    let unsealed = printed(&sh("\"$0\" restore --dir node --identity - --output json <offline"));
    assert_eq!((&unsealed["origin"], &unsealed["sealed_to_tpm"]), (&json!("unsealed"), &json!(true)));
    assert!(starts() && host.at("node/identity.cred.old-1").exists());
    let new =
        String::from_utf8(sh("systemd-creds decrypt --name=identity node/identity.cred -").stdout).unwrap();
    assert!(
        new != identity && !host.holds(&new) && !host.holds(&fs::read_to_string(host.at("offline")).unwrap())
    );
}

#[test]
fn a_node_that_has_lost_its_identity_and_its_quorum_begins_a_new_cluster_in_a_second_step() {
    let (mut host, setup) = Host::first();
    let (key, desk) = (host.store("PC-1"), host.help_desk("hanna"));
    fs::remove_file(host.at(KEY)).unwrap();
    let (code, error) = failure(&run(host.restore("--identity offline"), ""));
    assert!(code == 5 && error.to_string().contains("is still running") && !host.at(KEY).exists(), "{error}");
    host.kill();
    assert_eq!(done(host.restore("--identity offline"))["origin"], "unsealed");
    assert!(failure(&run(host.restore("--identity offline"), "")).1.to_string().contains("--yes"));
    let restored = done(host.restore("--identity offline --yes"));
    assert!(restored["origin"] == "restored" && restored["cluster"] != setup["cluster"]);
    assert!(!host.holds(&fs::read_to_string(host.at("offline")).unwrap()));
    host.start();
    host.wait_for_voters(1);
    let mut next = Host::new();
    done(next.join(&text(&restored["join_token"])));
    next.start();
    host.wait_for_voters(2);
    assert_eq!(host.reveal(&desk, &key), "secret of PC-1");
}
