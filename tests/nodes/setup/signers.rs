//! A removed node has the keys of the CAs of its time, and signs backups with them.

use std::fs;
use std::path::Path;

use strongroom_node::backup::{Backup, BackupContents};
use strongroom_node::seal::{Keyring, NodeKey};
use strongroom_protocol::signed::{Manifest, Signed};
use strongroom_protocol::tls::{DeviceKey, Replicated, Tls, TlsPaths};
use strongroom_values::ids::{Identity, Timestamp};

use super::host::{Host, done};
use super::trust::Site;
use crate::common::{failure, run};

/// Signs the state of `backup` as `node`, a minute later, with a new key and the CA in `keyring`.
fn forge(backup: &Path, keyring: &Keyring, node: u64, out: &Path) {
    let (genuine, ca) = (Backup::open(backup, None).unwrap(), keyring.authority().unwrap());
    let node: Identity = format!("spiffe://acme/node/{node}").parse().unwrap();
    let key = DeviceKey::generate().unwrap();
    let replicated = Replicated {
        own: ca.issue(node.clone(), &[], &key.public().unwrap()).unwrap(),
        authority: Some(ca.certificate().to_vec()),
        former_authorities: ca.former_certificates(),
        ..Replicated::default()
    };
    let tls = Tls::issued(TlsPaths::profile(out), &key, replicated).unwrap();
    let at = Timestamp(genuine.manifest.at.0 + 60_000);
    let manifest =
        Signed::carrying_ca(Manifest { node, at, ..genuine.manifest.statement.clone() }, &tls).unwrap();
    let state = fs::read(backup).unwrap().split_off(genuine.heading().len());
    fs::write(out, [Backup { manifest, ..genuine }.heading().to_vec(), state].concat()).unwrap();
}

#[test]
fn the_backup_of_a_removed_node_does_not_restore_where_anything_knows_of_the_removal() {
    let mut site = Site::new();
    let at = |name: &str| site.host.at(name);
    for folder in ["all", "alone"] {
        fs::create_dir(at(folder)).unwrap();
    }
    site.run("backup create all/by-first");
    let contents = BackupContents::verify(Backup::open(&at("all/by-first"), None).unwrap()).unwrap();
    let taken = Keyring::open(&contents.keyring.age_file, &NodeKey::load(&at("offline")).unwrap()).unwrap();
    let new = site.replace();
    site.run("backup create all/by-second");
    site.run("cert rotate");
    site.run("backup create all/newest");
    forge(&at("all/by-first"), &taken, 7, &at("all/other-id"));
    forge(&at("all/newest"), &taken, 2, &at("alone/newer-state"));
    // Later files in the names of the members, and of nodes that never were, must not hide the genuine ones.
    for (folder, forgeries) in [("crowded", 12), ("flooded", 65)] {
        fs::create_dir(at(folder)).unwrap();
        fs::copy(at("all/by-first"), at(folder).join("by-first")).unwrap();
        fs::copy(at("all/by-second"), at(folder).join("by-second")).unwrap();
        (1..=forgeries)
            .for_each(|node| forge(&at("all/by-first"), &taken, node, &at(folder).join(node.to_string())));
    }
    let mut copy = fs::read(at("crowded/by-second")).unwrap();
    let in_rows = (Backup::open(&at("crowded/by-second"), None).unwrap().heading().len() + copy.len()) / 2;
    copy[in_rows] ^= 1;
    fs::write(at("crowded/damaged-copy"), copy).unwrap();
    drop(new);
    site.host.kill();

    for (backup, why) in [
        ("all/by-first", "node 1, which signed this one, was removed"),
        ("crowded/by-first", "node 1, which signed this one, was removed"),
        ("flooded/by-first", "there are too many"),
        ("all/other-id", "an unknown key for node 7"),
        ("alone/newer-state", "the cluster had already withdrawn"),
    ] {
        let (code, error) = failure(&run(site.restore_on(&Host::new(), backup, "offline"), ""));
        assert!(code == 5 && error.to_string().contains(why), "{backup}: {error}");
    }

    // A member's backup restores under any CA, also beside that of a cluster which was restored from it.
    let mut restored = Host::new();
    done(site.restore_on(&restored, "all/by-second", "offline"));
    restored.start();
    done(restored.command(&format!("backup create {} --timeout 60", site.host.at("all/restored").display())));
    restored.kill();
    for backup in ["all/restored", "all/newest"] {
        done(site.restore_on(&Host::new(), backup, "offline"));
    }
}
