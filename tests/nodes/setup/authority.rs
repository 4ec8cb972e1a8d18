//! The cluster's own CA: it changes, nodes renew their certificates, and an existing cluster adopts it.

use std::fs;
use std::process::Command;
use std::time::{Duration, Instant};

use serde_json::json;

use super::host::{Host, done, text};
use crate::common::{SOON, failure, needs, one_node, run};
use crate::nemesis::shim::Shim;

pub(super) const YEAR_SECONDS: i64 = 366 * 24 * 3_600;

#[track_caller]
pub(super) fn wait_until(what: &str, holds: impl Fn() -> bool) {
    let deadline = Instant::now() + SOON;
    while !holds() {
        assert!(Instant::now() < deadline, "{what}");
        std::thread::sleep(Duration::from_millis(100));
    }
}

#[test]
fn a_change_of_the_ca_locks_nobody_out_and_names_those_who_lack_it() {
    needs!("curl");
    let (host, _) = Host::first();
    let desk = host.help_desk("hanna");
    let escrow = "escrow --machine PC-1 --volume data --kind generic --receipt-out receipt";
    assert!(run(host.command(escrow), "correct horse").status.success());
    let old = fs::read(desk.join("ca.crt")).unwrap();
    let before = done(host.command("cert status"));
    assert_eq!(before["people_lacking"], json!([]));

    done(host.command("cert rotate"));
    fs::copy(host.at("node/profile/ca.crt"), host.at("second.crt")).unwrap();
    let after = done(host.command("cert rotate"));
    assert_ne!(after["fingerprint"], before["fingerprint"]);
    assert_eq!(
        (&after["first_fingerprint"], &after["people_lacking"]),
        (&before["fingerprint"], &json!(["hanna"]))
    );

    for ca in ["hanna/ca.crt", "second.crt", "node/profile/ca.crt"] {
        let mut curl = Command::new("curl");
        curl.current_dir(host.at("")).args([
            "--fail",
            "--cacert",
            ca,
            &format!("https://127.0.0.1:{}/health", host.port + 3),
        ]);
        assert!(run(curl, "").status.success(), "{ca}");
    }

    done(host.command("status --profile hanna"));
    assert_eq!(done(host.command("cert status"))["people_lacking"], json!([]));
    let new = fs::read(desk.join("ca.crt")).unwrap();
    assert!(new != old && new.len().abs_diff(old.len()) < 100, "the old CA is gone");
    done(host.command("receipt verify receipt --profile hanna"));
}

#[test]
#[ignore = "slow"]
fn a_profile_outlives_every_node_and_a_removed_node_lets_nobody_in() {
    let (first, setup) = Host::first();
    let key = first.escrow(&first.at("node/profile"), "PC-1", "correct horse");
    let desk = first.help_desk("hanna");
    let of_node = first.invite("access invite mallory --role helpdesk-advanced --as-node node/node.toml");
    let mut hosts = vec![first.admit(""), first.admit("")];
    first.wait_for_voters(3);
    for (old, new) in [(1, 4), (2, 5), (3, 6)] {
        done(first.command("status --profile hanna --timeout 60"));
        hosts.push(first.admit(&format!("--replace {old}")));
        wait_until("the old node is replaced", || {
            let members = first.wait_for_voters(3)["members"].clone();
            members.as_array().unwrap().iter().any(|member| member["id"] == new)
        });
    }
    hosts.drain(..2);
    assert_eq!(first.reveal(&desk, &key), "correct horse");

    // The tokens that node 1 made are over, and it makes no new ones.
    let at_member = format!("--endpoints 127.0.0.1:{}", hosts[0].port);
    let (code, error) =
        failure(&run(first.command(&format!("login {of_node} --profile mallory {at_member}")), ""));
    assert!(code == 4 && error.to_string().contains("removal of a node"), "{error}");
    let invite = first.command("access invite mallory --role officer --as-node node/node.toml --timeout 1");
    assert!(!run(invite, "").status.success());
    assert!(!run(Host::new().join(&text(&setup["join_token"])), "").status.success());
}

#[test]
fn nodes_that_were_off_for_a_year_and_a_change_of_the_ca_come_back() {
    let (mut first, _) = Host::first();
    let (mut second, mut third) = (first.admit(""), first.admit(""));
    first.wait_for_voters(3);
    let key = first.escrow(&first.at("node/profile"), "PC-1", "correct horse");
    first.help_desk("hanna");
    third.kill();
    done(first.command("cert rotate --timeout 60"));
    first.kill();
    second.kill();

    // Node 3 has an expired certificate of the former CA, and the quorum needs it.
    let later = |host: &Host, arguments: &str| {
        let (mut command, page) =
            (host.command(arguments), tempfile::tempdir_in(host.at("")).unwrap().keep());
        Shim::of_command(&mut command, &page).set_clock(YEAR_SECONDS);
        command
    };
    fs::write(first.at("node/data/credential"), "damaged").unwrap();
    for host in [&mut first, &mut third] {
        host.start_as(later(host, "server --config node/node.toml"));
    }
    let certificate = fs::read(first.at("hanna/client.crt")).unwrap();
    wait_until("a quorum", || {
        run(later(&first, "find --machine PC-1 --consistency quorum"), "").status.success()
    });
    let recover = later(&first, &format!("recover {key} --reason test --timeout 60 --profile hanna"));
    assert_eq!(done(recover)["secret"], "correct horse");
    assert_ne!(fs::read(first.at("hanna/client.crt")).unwrap(), certificate);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_cluster_with_another_ca_adopts_its_own() {
    let mut test = one_node().await;
    let (layout, mut host) = (test.cluster.layout().clone(), Host::new());
    let (config, api) = (layout.node(1).unwrap().config_path(), layout.node(1).unwrap().api_address());
    let by_hand = |host: &Host, role: &str, arguments: &str| {
        host.command(&format!(
            "{arguments} --timeout 60 --endpoints {api} --profile {}",
            layout.profile(role).display()
        ))
    };
    // An upgrade alone gives no officer the power to let people in.
    let (code, error) = failure(&run(by_hand(&host, "officer", "access invite admin --role operator"), ""));
    assert!(code == 5 && error.to_string().contains("cert adopt"), "{error}");

    let adopt = format!("cert adopt --config {}", config.display());
    assert_eq!(done(host.command(&adopt)), done(host.command(&adopt)));
    let token = text(&done(by_hand(&host, "operator", "member invite"))["token"]);
    done(host.join(&token));
    host.start();
    let token = text(&done(by_hand(&host, "officer", "access invite admin --role operator"))["token"]);
    done(host.command(&format!("login {token}")));
    host.wait_for_voters(2);

    // The first node gives up its files, and still trusts the other CA.
    test.cluster.kill(1).await.unwrap();
    let settings = fs::read_to_string(&config).unwrap();
    let kept = settings.lines().filter(|line| !line.starts_with("cert =") && !line.starts_with("key ="));
    fs::write(&config, kept.collect::<Vec<_>>().join("\n")).unwrap();
    test.cluster.start(1).await.unwrap();
    host.wait_for_voters(2);
    fs::write(host.at("cluster.crt"), text(&done(host.command(&adopt))["certificate"])).unwrap();
    let bundle = layout.profile("operator").join("ca.crt");
    done(host.command(&format!("cert trust --bundle {} --add cluster.crt", bundle.display())));
    done(by_hand(&host, "operator", "member list"));
}
