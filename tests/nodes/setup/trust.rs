//! Every backup yields nodes that the clients trust, and a drill costs them nothing.

use std::fs;
use std::process::Command;
use std::sync::Arc;

use serde_json::Value;
use strongroom_config::Config;
use strongroom_node::seal::NodeKey;
use strongroom_node::server::{credential, load_tls};
use strongroom_protocol::proto::peer::{DescribeRequest, ReadIndexRequest};
use strongroom_protocol::tls::{CertificateFacts, ExpectedPeer};
use strongroom_replication::network::peers::Peers;
use strongroom_replication::types::Member;

use super::authority::{YEAR_SECONDS, wait_until};
use super::host::{Host, done, text};
use crate::common::{failure, needs, run};
use crate::nemesis::shim::Shim;

/// The first host of a cluster. Its folder also has the safe, the backups, and the clients: `hanna` and a laptop.
pub(super) struct Site {
    pub host: Host,
    pub fingerprint: String,
    key: String,
}

impl Site {
    pub fn new() -> Self {
        let (host, setup) = Host::first();
        Self::of(host, &setup)
    }

    fn of(host: Host, setup: &Value) -> Self {
        let key = host.escrow(&host.at("node/profile"), "PC-1", "correct horse");
        host.help_desk("hanna");
        // The agent must never find the disks or the users of the machine that runs the tests.
        sh(&host, "mkdir laptop state bin; ln -s /bin/true bin/lsblk; ln -s /bin/true bin/loginctl");
        done(host.command("enrolment create --devices 1 --out laptop/enrolment.key"));
        let settings = format!(
            "endpoints = ['{}']\nprofile = 'laptop'\nstate_dir = 'state'\nmachine = 'LNX-1'\nstart_delay_seconds = 0\n",
            api(&host)
        );
        fs::write(host.at("agent.toml"), settings).unwrap();
        let site = Self { host, fingerprint: text(&setup["ca_fingerprint"]), key };
        site.is_trusted(&site.host);
        site
    }

    pub fn run(&self, words: &str) -> Value {
        done(self.host.command(&format!("{words} --timeout 60")))
    }

    /// The command that restores a backup on `host`.
    pub fn restore_on(&self, host: &Host, backup: &str, identity: &str) -> Command {
        let (backup, identity) = (self.host.at(backup), self.host.at(identity));
        let (backup, identity, fingerprint) = (backup.display(), identity.display(), &self.fingerprint);
        host.install(&format!("restore --yes {backup} --identity {identity} --fingerprint {fingerprint}"))
    }

    /// Makes a backup in a folder of its own, and returns its path.
    pub fn backup(&self, name: &str) -> String {
        fs::create_dir(self.host.at(name)).unwrap();
        self.run(&format!("backup create {name}/backup"));
        format!("{name}/backup")
    }

    pub fn restore(&self, backup: &str) -> Host {
        let mut host = Host::new();
        done(self.restore_on(&host, backup, "offline"));
        host.start();
        host.wait_for_voters(1);
        host
    }

    fn agent(&self, at: &Host) -> Command {
        let mut agent =
            self.host.command(&format!("agent --config agent.toml run --once --endpoints {}", api(at)));
        let path = format!("{}:{}", self.host.at("bin").display(), std::env::var("PATH").unwrap());
        agent.env("PATH", path).env_remove("STRONGROOM_PROFILE");
        agent
    }

    fn reveal(&self, flags: &str) -> Command {
        self.host.command(&format!("recover {} --reason test --profile hanna {flags}", self.key))
    }

    /// Whether OpenSSL accepts the node `at` with the CAs of the laptop.
    fn has_valid_chain(&self, at: &Host) -> bool {
        let mut curl = Command::new("curl");
        curl.args(["--silent", "--cacert"]).arg(self.host.at("laptop/ca.crt"));
        curl.arg(format!("https://127.0.0.1:{}/health", at.port + 3));
        run(curl, "").status.success()
    }

    /// Both clients work with the node `at`, and learn what it tells them.
    #[track_caller]
    pub fn is_trusted(&self, at: &Host) {
        assert_eq!(
            done(self.reveal(&format!("--timeout 60 --endpoints {}", api(at))))["secret"],
            "correct horse"
        );
        let round = run(self.agent(at), "");
        assert!(round.status.success(), "{round:?}");
        let [person, device] =
            ["hanna/ca.crt", "laptop/ca.crt"].map(|ca| fs::read(self.host.at(ca)).unwrap());
        assert!(person == device);
    }

    #[track_caller]
    pub fn is_refused(&self, at: &Host) {
        let (_, error) = failure(&run(self.reveal(&format!("--endpoints {}", api(at))), ""));
        assert!(error.to_string().contains("the server is not trusted"), "{error}");
        assert!(!self.has_valid_chain(at));
    }

    /// Replaces node 1, the only member, by two new hosts.
    pub fn replace(&self) -> [Host; 2] {
        let new = [self.host.admit(""), self.host.admit("")];
        self.host.wait_for_voters(3);
        self.run("member remove 1 --any-voter-count");
        self.host.wait_for_voters(2);
        new
    }
}

pub(super) fn api(host: &Host) -> String {
    format!("127.0.0.1:{}", host.port)
}

#[track_caller]
pub(super) fn sh(host: &Host, script: &str) {
    assert!(Command::new("sh").args(["-ec", script]).current_dir(host.at("")).status().unwrap().success());
}

#[test]
fn clients_trust_the_restore_of_a_backup_from_before_a_replacement_and_then_that_of_a_newer_one() {
    needs!("curl");
    let mut site = Site::new();
    let older = site.backup("older");
    let new = site.replace();
    site.run("cert rotate");
    let newer = site.backup("newer");
    site.run("cert rotate");
    site.run("member revoke 1");
    site.is_trusted(&new[0]);
    site.host.kill();
    drop(new);
    for backup in [older, newer] {
        let restored = site.restore(&backup);
        assert!(site.has_valid_chain(&restored));
        site.is_trusted(&restored);
    }
}

#[test]
fn clients_trust_a_node_that_is_reverted_to_before_a_rotation_of_the_data_key() {
    let mut site = Site::new();
    let restart_after = |site: &mut Site, script| {
        site.host.kill();
        sh(&site.host, script);
        site.host.start();
        site.is_trusted(&site.host);
    };
    restart_after(&mut site, "cp -a node/data snapshot");
    site.run("keyring rotate");
    assert_eq!(site.run("cert status")["devices_lacking"], serde_json::json!([]));
    site.is_trusted(&site.host);
    restart_after(&mut site, "rm -r node/data; mv snapshot node/data");
}

#[test]
fn a_node_that_is_reverted_to_before_a_change_of_the_ca_is_trusted_after_a_restore_in_place() {
    let mut site = Site::new();
    site.host.kill();
    sh(&site.host, "cp -a node/data snapshot");
    site.host.start();
    site.run("cert rotate");
    site.is_trusted(&site.host);
    site.host.kill();
    sh(&site.host, "rm -r node/data; mv snapshot node/data");
    let restored = done(site.host.restore("--yes --identity offline"));
    assert_eq!(restored["who_can_reveal"]["people"][0]["name"], "hanna");
    site.host.start();
    site.is_trusted(&site.host);
}

#[test]
fn a_laptop_and_a_backup_come_out_of_a_drawer() {
    let mut site = Site::new();
    let backup = site.backup("drawer");
    site.run("cert rotate");
    site.is_trusted(&site.host);
    for _ in 0..7 {
        site.run("keyring rotate");
        site.run("cert rotate");
    }
    site.is_trusted(&site.host);
    site.host.kill();

    let later = |mut command: Command| {
        let page = tempfile::tempdir_in(site.host.at("")).unwrap().keep();
        Shim::of_command(&mut command, &page).set_clock(YEAR_SECONDS);
        command
    };
    let mut restored = Host::new();
    done(later(site.restore_on(&restored, &backup, "offline")));
    restored.start_as(later(restored.command("server --config node/node.toml")));
    let reveal = site.reveal(&format!("--timeout 60 --endpoints {}", api(&restored)));
    assert_eq!(done(later(reveal))["secret"], "correct horse");
    let round = run(later(site.agent(&restored)), "");
    assert!(round.status.success(), "{round:?}");
}

#[test]
fn a_client_that_has_called_a_drill_keeps_the_original_and_the_other_way_round() {
    let mut site = Site::new();
    let backup = site.backup("night");
    site.run("cert rotate");
    site.is_trusted(&site.host);
    site.host.kill();
    let mut drill = site.restore(&backup);
    site.is_trusted(&drill);
    drill.kill();

    // A client of 0.2.0 has only what the drill has told it.
    let told = fs::read_to_string(site.host.at("hanna/endpoints")).unwrap();
    assert_eq!(Vec::from_iter(told.lines()), [api(&drill), api(&site.host)]);
    site.host.start();
    assert_eq!(done(site.reveal("--timeout 60"))["secret"], "correct horse");
    site.is_trusted(&site.host);
    site.host.kill();
    drill.start();
    assert_eq!(done(site.reveal("--timeout 60"))["secret"], "correct horse");
    site.is_trusted(&drill);
    drill.kill();

    // A rehearsal on a copy of the disk, without the offline identity.
    site.host.start();
    site.is_trusted(&site.host);
    let mut second = site.host.admit("");
    site.host.wait_for_voters(2);
    second.kill();
    site.host.kill();
    sh(&site.host, "cp -a node/data original");
    done(site.host.command("restore --config node/node.toml --yes"));
    site.host.start();
    site.is_trusted(&site.host);
    site.host.kill();
    sh(&site.host, "rm -r node/data; mv original node/data");
    site.host.start();
    second.start();
    site.is_trusted(&site.host);
}

#[test]
fn clients_refuse_a_copy_and_the_node_that_has_left_a_restored_cluster() {
    needs!("curl");
    let mut site = Site::new();
    let backup = site.backup("night");
    let mut copy = Host::new();
    let mut restore = site.restore_on(&copy, &backup, "offline");
    restore.arg("--copy");
    done(restore);
    copy.start();
    copy.wait_for_voters(1);
    let advice = done(copy.command("status --as-node node/node.toml"))["advice"].to_string();
    assert!(advice.matches("which `setup` created").count() <= 1, "{advice}");
    site.is_refused(&copy);
    site.host.kill();

    let mut restored = site.restore(&backup);
    restored.kill();
    sh(&restored, "cp -a node/data stolen");
    restored.start();
    done(restored.command("cert rotate --timeout 60"));
    site.is_trusted(&restored);
    restored.kill();
    sh(&restored, "rm -r node/data; mv stolen node/data");
    restored.start();
    wait_until("the stolen node answers", || {
        let (_, error) =
            failure(&run(site.reveal(&format!("--timeout 1 --endpoints {}", api(&restored))), ""));
        error.to_string().contains("the server is not trusted")
    });
    site.is_refused(&restored);
}

#[test]
fn each_offline_identity_restores_its_backups_until_the_roots_are_replaced() {
    needs!("curl");
    let mut site = Site::new();
    let older = site.backup("older");
    let (second, recipients) = (NodeKey::generate(), site.run("keyring recipient list"));
    fs::write(site.host.at("second"), second.to_text().expose()).unwrap();
    sh(&site.host, "chmod 600 second");
    site.run(&format!("login {} --profile olga", site.host.invite("access invite olga --role officer")));
    site.run(&format!("keyring recipient add {}", second.recipient()));
    site.run(&format!("keyring recipient add {} --profile olga", second.recipient()));
    let newer = site.backup("newer");
    site.run(&format!("keyring recipient remove {}", text(&recipients["recipients"][0]["recipient"])));

    let mut restored = Vec::new();
    for (backup, identity) in [(older, "offline"), (newer, "second")] {
        site.is_trusted(&site.host);
        site.host.kill();
        let mut host = Host::new();
        done(site.restore_on(&host, &backup, identity));
        host.start();
        site.is_trusted(&host);
        host.kill();
        restored.push(host);
        site.host.start();
    }
    site.run("cert rotate --roots");
    site.is_trusted(&site.host);
    site.host.kill();
    restored[0].start();
    restored[0].wait_for_voters(1);
    site.is_refused(&restored[0]);
}

/// Connections with the credentials of the node on `host`. They accept what its clients accept.
fn peers_of(host: &Host) -> Peers {
    let config = Config::load(&host.at("node/node.toml")).unwrap();
    let (tls, stored) = (load_tls(&config).unwrap(), credential::stored(&config).unwrap());
    tls.update_with_related(|_, related| related.authorities = stored.directory.unwrap().authorities)
        .unwrap();
    Peers::new(tls.reaching_related(), Arc::default())
}

async fn answers(from: &Peers, to: &Host) -> bool {
    let mut client = from.stranger(&format!("127.0.0.1:{}", to.port + 1), ExpectedPeer::AnyNode);
    client.describe(DescribeRequest {}).await.is_ok()
}

#[tokio::test(flavor = "multi_thread")]
async fn related_clusters_call_each_other_until_a_node_is_revoked() {
    let mut site = Site::new();
    let backup = site.backup("night");
    site.run("cert rotate");
    let (mut second, mut third) = (site.host.admit(""), site.host.admit(""));
    site.host.wait_for_voters(3);
    site.host.escrow(&site.host.at("node/profile"), "PC-2", "after the backup");
    for host in [&second, &third] {
        let config = Config::load(&host.at("node/node.toml")).unwrap();
        wait_until("a certificate", || {
            credential::stored(&config).is_some_and(|own| !own.certificates.is_empty())
        });
    }
    for host in [&mut site.host, &mut second, &mut third] {
        host.kill();
    }
    let mut sibling = site.restore(&backup);
    sibling.kill();
    let restored = site.restore(&backup);
    let [of_first, of_second, of_third, of_sibling, of_restored] =
        [&site.host, &second, &third, &sibling, &restored].map(peers_of);
    for caller in [&of_first, &of_second, &of_third, &of_sibling] {
        assert!(answers(caller, &restored).await);
    }

    // The second node has the id of the restored one, and the first has a key that the backup knows.
    let peer_address = format!("127.0.0.1:{}", restored.port + 1);
    let mut stranger = of_second.stranger(&peer_address, ExpectedPeer::AnyNode);
    let storage = stranger.describe(DescribeRequest {}).await.unwrap().into_inner().storage;
    let member = Member { peer_address, storage: storage.parse().unwrap(), ..Member::default() };
    for host in [&site.host, &second] {
        let tls = load_tls(&Config::load(&host.at("node/node.toml")).unwrap()).unwrap();
        let key = CertificateFacts::parse(&certificate_of(&restored)).unwrap().key_hash();
        tls.update(|replicated| replicated.node_keys = [(2, key)].into()).unwrap();
        let mut posing = Peers::new(tls, Arc::default()).member(2, &member);
        let refused = posing.read_index(ReadIndexRequest {}).await.unwrap_err();
        assert!(refused.message().contains("belongs to another cluster"), "{refused}");
    }

    site.host.start();
    wait_until("the old node has handed over", || {
        run(restored.command("find --machine PC-2"), "").stdout.windows(4).any(|part| part == b"PC-2")
    });
    assert!(answers(&of_restored, &site.host).await);
    site.host.kill();

    for (id, shut_out, still) in [(3, &of_third, &of_first), (1, &of_first, &of_sibling)] {
        done(restored.command(&format!("member revoke {id} --timeout 60")));
        // The node follows its replica a moment later, or when it is asked for its CAs.
        done(restored.command("status"));
        assert!(!answers(shut_out, &restored).await && answers(still, &restored).await, "{id}");
    }
}

fn certificate_of(host: &Host) -> Vec<u8> {
    credential::stored(&Config::load(&host.at("node/node.toml")).unwrap()).unwrap().certificates.remove(0)
}
