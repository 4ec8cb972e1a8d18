//! The offline recipients change, and every later keyring is sealed to all of them.

use std::fs;
use std::os::unix::fs::PermissionsExt as _;
use std::path::{Path, PathBuf};
use std::process::{Command, Output};

use serde_json::Value;
use strongroom_domain::cluster::ClusterEvent;
use strongroom_domain::trail::AuditEvent;
use strongroom_local_cluster::ClusterPlan;
use strongroom_node::seal::NodeKey;
use strongroom_node::server::offline::OfflineDisk;
use strongroom_protocol::proto::StatusResponse;
use strongroom_trail::ChainHead;

use crate::common::steps::{done, escrow, peer, refused};
use crate::common::*;
use crate::recovering::{copy_dir, image_of_first, restart_with, salvage};

const TOY: &str = "age1toy1w3hhjuj5ahe";
const TOY_IDENTITY: &str = "AGE-PLUGIN-TOY-1W3HHJN6HVV8";
/// The base point of P-256, as the key of a hardware token.
const TAGGED: &str = "age1tag1qd43050juykyy3lchnnw2caygre8wqmasyk7kvaq7jsnj3wcnrpfvt5hxye";
/// Its plugin would be `age-plugin-x/../../bin/sh`.
const CLIMBING: &str = "age1x/../../bin/sh1w3hhjyjxw5p";

/// Node 1 and a spare one. They and the commands have a folder for plugins on their `PATH`.
struct Site {
    test: TestCluster,
    plugins: tempfile::TempDir,
}

impl Site {
    async fn new() -> Self {
        let plugins = tempfile::tempdir().expect("a directory");
        let (folder, wrapper) = (plugins.path().display(), plugins.path().join("strongroom"));
        let script = format!("#!/bin/sh\nPATH='{folder}':$PATH exec '{}' \"$@\"\n", program().display());
        fs::write(&wrapper, script).expect("written");
        fs::set_permissions(&wrapper, fs::Permissions::from_mode(0o755)).expect("ours");
        let mut test = laid_out_for(&ClusterPlan { nodes: 2, members: 1, ..plan("") }, wrapper);
        test.cluster.form().await.expect("formed");
        let site = Self { test, plugins };
        let authority = site.test.cluster.layout().authority();
        for name in ["ann", "bob"] {
            let flags =
                format!("--dir {} --role officer --name {name} --out profiles/{name}", authority.display());
            done(&site.run("operator", &format!("cert issue {flags}")));
        }
        site
    }

    fn command(&self, profile: &str, words: &str) -> Command {
        let words: Vec<_> = words.split(' ').collect();
        let mut command = self.test.command(&self.test.cluster.layout().profile(profile), &[1], &words);
        let path = format!("{}:{}", self.plugins.path().display(), std::env::var("PATH").expect("set"));
        command.current_dir(self.test.dir.path()).env("PATH", path);
        command
    }

    fn run(&self, profile: &str, words: &str) -> Output {
        run(self.command(profile, words), "")
    }

    fn recipient(&self, profile: &str, verb: &str, recipient: &str) -> Output {
        self.run(profile, &format!("keyring recipient {verb} {recipient}"))
    }

    #[track_caller]
    fn add(&self, recipient: &str) -> Value {
        done(&self.recipient("ann", "add", recipient));
        done(&self.recipient("bob", "add", recipient))
    }

    /// Installs the plugin in this mode, or removes it.
    fn plugin(&self, mode: Option<&str>) {
        let installed = self.file("age-plugin-toy");
        drop(fs::remove_file(&installed));
        if let Some(mode) = mode {
            fs::write(self.file("mode"), mode).expect("written");
            let toy = Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/nodes/keyring/age-plugin-toy");
            fs::copy(toy, installed).expect("copied");
        }
    }

    fn file(&self, name: &str) -> PathBuf {
        self.plugins.path().join(name)
    }

    /// Makes a new identity, and returns its text and its recipient.
    fn identity() -> (String, String) {
        let key = NodeKey::generate();
        (key.to_text().expose_text().expect("text").to_owned(), key.recipient())
    }

    /// Which of `identities` open every key of a new backup.
    #[track_caller]
    fn opens<const N: usize>(&self, identities: [&str; N]) -> [bool; N] {
        drop(fs::remove_file(self.test.dir.path().join("saved")));
        done(&self.run("operator", "backup create saved"));
        identities.map(|identity| {
            let output = run(self.command("operator", "backup verify saved --identity -"), identity);
            if !output.status.success() {
                refused(&output, 2, &["this private key cannot decrypt the cluster's encryption keys"]);
            }
            output.status.success()
        })
    }

    async fn until(&self, holds: impl Fn(&StatusResponse) -> bool) -> StatusResponse {
        self.test.cluster.wait_for("the status", SOON, &[1], holds).await.expect("it comes")
    }

    async fn until_resealed(&self) {
        self.until(|status| {
            status.leader.is_some() && status.keyring.is_some_and(|keys| !keys.has_old_data_keys)
        })
        .await;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_removal_that_the_cluster_has_lost_comes_back_from_a_disk() {
    let (mut site, (identity, recipient)) = (Site::new().await, Site::identity());
    escrow(&site.test, &[1], 1, 1).await;
    site.add(&recipient);
    let earlier = image_of_first(&mut site.test, "earlier").await;
    site.test.cluster.start(1).await.expect("started");
    let untested = site.recipient("ann", "remove", &recipient);
    done(&untested);
    assert!(
        String::from_utf8_lossy(&untested.stderr)
            .contains("none of the remaining offline identities was tested")
    );
    let later = image_of_first(&mut site.test, "later").await;
    restart_with(&mut site.test, 1, &earlier).await;
    assert_eq!(site.opens([&identity]), [true]);
    salvage(&site.test, &later);
    site.until_resealed().await;
    assert_eq!(site.opens([&identity]), [false]);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_replaced_offline_identity_opens_no_later_backup() {
    let site = Site::new().await;
    escrow(&site.test, &[1], 1, 2).await;
    let first_file = site.test.cluster.layout().offline_identity();
    let (first, first_recipient) = (
        fs::read_to_string(&first_file).expect("read"),
        NodeKey::load(&first_file).expect("read").recipient(),
    );
    let (second, recipient) = Site::identity();

    refused(&site.recipient("operator", "add", &recipient), 4, &[]);
    refused(
        &site.recipient("ann", "add", &recipient[..recipient.len() - 1]),
        2,
        &["recipient", "typing error"],
    );
    let secret = second.lines().last().expect("a line");
    let slip = refused(&site.recipient("ann", "add", secret), 2, &["This is a private key"]);
    assert!(!slip.to_string().to_uppercase().contains(secret));
    refused(
        &site.recipient("ann", "remove", &recipient),
        3,
        &["is not one of the cluster's offline recipients"],
    );
    for _ in 0..2 {
        assert!(done(&site.recipient("ann", "add", &recipient))["recipients"][1]["waits_until"].is_string());
    }
    refused(&site.recipient("ann", "remove", &first_recipient), 5, &["last offline recipient"]);
    done(&site.run("ann", "keyring rotate"));
    assert_eq!(site.opens([&first, &second]), [true, false], "one officer adds nothing");

    let added = done(&site.recipient("bob", "add", &recipient.to_uppercase()));
    assert_eq!(added["recipients"][1]["agreed_by"], "spiffe://test/officer/bob");
    assert_eq!(site.opens([&first, &second]), [true, true]);
    fs::rename(site.test.dir.path().join("saved"), site.test.dir.path().join("earlier")).expect("moved");

    let remove = format!("keyring recipient remove {first_recipient} --identity -");
    for wrong in [&first, &Site::identity().0] {
        refused(&run(site.command("bob", &remove), wrong), 2, &["Nothing was removed"]);
    }
    assert_eq!(done(&run(site.command("bob", &remove), &second))["key_version"], 3);
    site.until_resealed().await;
    assert_eq!(site.opens([&first, &second]), [false, true]);
    done(&run(site.command("operator", "backup verify earlier --identity -"), &first));
    let listed = done(&site.run("auditor", "keyring recipient list"));
    assert_eq!(listed["recipients"].as_array().map(Vec::len), Some(1));

    let records = trail::audit_after(&site.test, 1, ChainHead::default()).await;
    let events = records.into_iter().map(|record| record.event);
    let events: Vec<_> =
        events.filter(|event| format!("{event:?}").starts_with("Cluster(Recipient")).collect();
    let asked_by = "spiffe://test/officer/ann".parse().expect("an identity");
    assert_eq!(
        events,
        [
            AuditEvent::Cluster(ClusterEvent::RecipientRequested { recipient: recipient.clone() }),
            AuditEvent::Cluster(ClusterEvent::RecipientAdded { recipient, asked_by }),
            AuditEvent::Cluster(ClusterEvent::RecipientRemoved {
                recipient: first_recipient,
                key_version: Some(3)
            }),
        ]
    );
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow"]
async fn every_keyring_is_sealed_to_a_plugin_and_one_that_is_missing_stops_no_recovery() {
    needs!("python3");
    let mut site = Site::new().await;
    escrow(&site.test, &[1], 1, 2).await;
    let (paper, recipient) = Site::identity();
    site.add(&recipient);
    assert!(site.add(TAGGED)["recipients"][2]["plugin"].is_null(), "age seals to a token by itself");
    refused(&site.recipient("ann", "add", CLIMBING), 2, &["recipient"]);

    site.plugin(Some("hang"));
    done(&site.recipient("ann", "add", TOY));
    assert!(!site.file("runs").exists(), "one officer runs no program on a node");
    refused(&site.recipient("bob", "add", TOY), 5, &["age-plugin-toy", "did not answer"]);
    for pid in fs::read_to_string(site.file("runs")).expect("it ran").lines() {
        assert!(!Path::new("/proc").join(pid).exists(), "the plugin is ended");
    }
    site.plugin(Some(""));
    done(&site.recipient("bob", "add", TOY));
    let both = [paper.as_str(), TOY_IDENTITY];
    assert_eq!(site.opens(both), [true, true]);

    site.plugin(Some("pin"));
    let verify = site.command("operator", "backup verify saved --identity -");
    refused(
        &run(site.command("operator", "backup verify saved --identity -"), TOY_IDENTITY),
        2,
        &["wrong PIN"],
    );
    let (code, shown) =
        at_terminal(&verify, &[("input is hidden", &format!("{TOY_IDENTITY}\n")), ("PIN:", "1234\n")]);
    assert!(code == 0 && !shown.contains("1234\r"), "{shown}");

    site.plugin(None);
    let lacks = |status: &StatusResponse| {
        status.warnings.iter().any(|text| {
            text.contains("node 1 cannot encrypt the cluster's encryption keys")
                && text.contains("not installed: age-plugin-toy")
        })
    };
    site.until(lacks).await;
    site.test.cluster.start(2).await.expect("started");
    let join = format!("member add {} --any-voter-count", peer(&site.test, 2));
    for words in ["keyring rotate", &join] {
        refused(&site.run("operator", words), 5, &["age-plugin-toy", "not on the PATH"]);
    }
    site.plugin(Some(""));
    done(&site.run("operator", &join));
    assert_eq!(site.opens(both), [true, true], "after a join");
    done(&site.run("operator", "keyring rotate"));
    site.until_resealed().await;
    assert_eq!(site.opens(both), [true, true], "after a rotation");

    site.test.cluster.kill(2).await.expect("killed");
    site.test.cluster.kill(1).await.expect("killed");
    let (data, survivor) = (trail::data(&site.test, 1), tempfile::tempdir().expect("made"));
    copy_dir(&data, &survivor.path().join("data"));
    let recover = "restore --config node-1/node.toml --yes";
    done(&site.run("operator", recover));
    for identity in both {
        let open = run(site.command("operator", "key show node-1/data --identity -"), identity);
        assert_eq!(done(&open)["opened"], 2, "after a restore in place");
    }

    fs::remove_dir_all(&data)
        .and_then(|()| fs::rename(survivor.path().join("data"), &data))
        .expect("put back");
    site.plugin(None);
    let recovered = site.run("operator", recover);
    let said = String::from_utf8_lossy(&recovered.stderr);
    assert!(
        recovered.status.success()
            && said.contains("until its plugin works on this node: cannot use age-plugin-toy"),
        "{said}"
    );

    fs::remove_dir_all(&data).expect("removed");
    let restored =
        run(site.command("operator", "restore saved --config node-1/node.toml --identity - --yes"), &paper);
    assert!(
        restored.status.success() && String::from_utf8_lossy(&restored.stderr).contains("age-plugin-toy")
    );
    site.test.cluster.start(1).await.expect("started");
    site.until(lacks).await;
    site.plugin(Some(""));
    site.until_resealed().await;
    assert_eq!(site.opens(both), [true, true], "after a restore");

    site.plugin(None);
    done(&site.recipient("ann", "remove", TOY));
    site.until(|status| !lacks(status)).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_removed_identity_and_an_old_image_give_no_later_key_and_a_wrong_identity_can_be_made_the_right_one()
 {
    let mut site = Site::new().await;
    let (data, (second, recipient)) = (trail::data(&site.test, 1), Site::identity());
    let first = fs::read_to_string(site.test.cluster.layout().offline_identity()).expect("read");
    let image = image_of_first(&mut site.test, "image").await;
    site.test.cluster.start(1).await.expect("started");
    site.until(|status| status.leader.is_some()).await;
    site.add(&recipient);
    done(&site.recipient("ann", "remove", &NodeKey::parse(&first.clone().into()).expect("read").recipient()));
    escrow(&site.test, &[1], 1, 1).await;
    let today = image_of_first(&mut site.test, "today").await;

    // The image is of a host with a TPM, so it lacks the identity. The one that the thief gets opens only that image.
    let (file, unseal) = (data.join("identity.key"), "restore --config node-1/node.toml --identity -");
    let put_back = |from: &Path| {
        fs::remove_dir_all(&data).expect("removed");
        copy_dir(from, &data);
        fs::remove_file(&file).expect("removed");
    };
    put_back(&image);
    done(&run(site.command("operator", unseal), &first));
    let gained = NodeKey::load(&file).expect("made");
    assert!(OfflineDisk::open(&today, gained.into()).is_err());

    put_back(&today);
    strongroom_util::private_file::write(&file, Site::identity().0.as_bytes(), 0o600, false)
        .expect("written");
    site.test.cluster.start(1).await.expect("started");
    site.until(|status| status.warnings.iter().any(|told| told.contains("cannot decrypt any keys"))).await;
    site.test.cluster.kill(1).await.expect("killed");
    assert_eq!(failure(&run(site.command("operator", unseal), &first)).0, 2);
    done(&run(site.command("operator", unseal), &second));
    site.test.cluster.start(1).await.expect("started");
    site.until(|status| status.leader.is_some()).await;
    site.test.client("helpdesk-advanced", &[1]).recover(key(1), "unsealed", None).await.expect("shown");
}
