//! A restore when only a backup and an offline identity are left. A forged backup must not pass as the real one.

use strongroom_config::Config;
use strongroom_node::backup::Backup;
use strongroom_node::server::load_tls;
use strongroom_protocol::signed::Signed;
use strongroom_protocol::tls::{Tls, fingerprint};

use super::*;
use crate::common::steps::escrow;

fn tls_of(test: &TestCluster) -> Tls {
    load_tls(&Config::load(&test.dir.path().join("node-1/node.toml")).expect("valid")).expect("loaded")
}

#[tokio::test(flavor = "multi_thread")]
async fn a_restore_under_a_new_ca_needs_the_confirmed_fingerprint() {
    needs!("python3");
    let mut old = cluster_of(1, "").await;
    let kept = escrow(&old, &[1], 1, 2).await;
    let ours = fingerprint(tls_of(&old).trust().certificates().next().expect("a CA"));
    assert_eq!(done(&old, "backup create saved")["ca_fingerprint"], ours);
    old.cluster.kill(1).await.expect("killed");
    let identity = fs::read_to_string(old.cluster.layout().offline_identity()).expect("read");
    let secret = identity.trim().lines().last().expect("a line");

    // The same names under another CA, for the new hosts and for the forger.
    let [mut new, forger] = [(); 2].map(|()| laid_out(&ClusterPlan { nodes: 1, members: 1, ..plan("") }));
    let (saved, data) = (new.dir.path().join("saved"), trail::data(&new, 1));
    fs::copy(old.dir.path().join("saved"), &saved).expect("copied");
    let (backup, whole) = (Backup::open(&saved, None).expect("whole"), fs::read(&saved).expect("read"));
    let write = |name: &str, manifest| {
        let heading = Backup { manifest, ..backup.clone() }.heading();
        fs::write(new.dir.path().join(name), [&heading, &whole[backup.heading().len()..]].concat())
            .expect("written");
    };
    let restore = |file: &str, more: &str| format!("restore {file} --config node-1/node.toml --yes{more}");
    let confirmed = format!(" --fingerprint {ours}");

    refused(&new, &restore("saved", " --dry-run"), 1, &format!("{ours} was not confirmed"));
    let statement = || backup.manifest.statement.clone();
    let forged = Signed::carrying_ca(statement(), &tls_of(&forger)).expect("signed");
    write("forged", forged.clone());
    refused(&new, &restore("forged", &confirmed), 1, "differs from --fingerprint");
    // Our certificates under the forger's signature: the CA, the node's own, or both.
    let [node, ca]: [Vec<u8>; 2] =
        backup.manifest.certificates.clone().try_into().expect("the node and its CA");
    let own = forged.certificates[0].clone();
    for certificates in [
        vec![own.clone(), ca.clone()],
        vec![own, node.clone()],
        vec![node.clone(), ca.clone()],
        vec![ca],
        vec![],
    ] {
        write("forged", Signed { certificates, ..forged.clone() });
        refused(&new, &restore("forged", &confirmed), 1, "verification failed");
    }

    // Releases before 0.2.0 put only the node's certificate into a backup.
    write("released", Signed::new(statement(), &tls_of(&old)).expect("signed"));
    refused(&new, &restore("released", ""), 1, &fingerprint(&node));
    let piped = restore("released", &format!(" --identity - --fingerprint {}", fingerprint(&node)));
    let saved_on_windows = format!("\u{feff}{}", identity.replace('\n', "\r\n"));
    assert!(run(command(&new, &piped), &saved_on_windows).status.success());
    fs::remove_dir_all(&data).expect("restored");

    for words in ["key show saved --machine PC-00001", &format!("backup verify saved{confirmed}")] {
        assert!(run(command(&new, &format!("{words} --identity -")), secret).status.success(), "{words}");
        let slip = run(command(&new, &format!("{words} --identity {secret}")), "");
        assert!(failure(&slip).0 == 2 && !String::from_utf8_lossy(&slip.stderr).contains(secret));
    }

    let at_the_node = command(&new, &restore("saved", ""));
    assert_eq!(at_terminal(&at_the_node, &[("Type yes", "y\n")]).0, 1);
    assert_eq!(at_terminal(&at_the_node, &[("Type yes", "yes\n"), ("input is hidden", "AGE\x03")]).0, 2);
    assert!(!data.exists(), "nothing was changed");
    let (code, shown) = at_terminal(&at_the_node, &[("Type yes", "yes\n"), ("input is hidden", &identity)]);
    assert!(code == 0 && shown.contains(&ours) && !shown.contains("AGE-SECRET"), "{code}");
    new.cluster.start(1).await.expect("started");
    new.cluster.wait_settled(&[1]).await.expect("it leads");
    assert_all_readable(&new, 1, &kept).await;
}
