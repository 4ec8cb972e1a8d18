//! Tells the backup of a member from one that a removed node has made.
//!
//! A removed node has the keys of the CAs of its time, so its signature holds under the fingerprint in the safe, with any
//! name and date. Only what it could not write exposes it: a keyring from after its removal, or another backup that knows
//! of the removal. The cluster is no help, because a forger chooses the addresses at which it would be asked.

use std::collections::{BTreeMap, BTreeSet};
use std::io::ErrorKind;
use std::path::{Path, PathBuf};

use strongroom_domain::cluster::lineage::{Lineage, may_represent_related_cluster};
use strongroom_domain::people::invitations::NodeKeyRecord;
use strongroom_domain::state::RowsExt as _;
use strongroom_domain::state::rows::number_key;
use strongroom_protocol::tls::CertificateFacts;
use strongroom_protocol::tls::ca::ClusterAuthority;
use strongroom_util::private_file::directory_of;
use strongroom_values::order::Order as _;

use super::listing::{FOLDER_ENTRIES_MAX, files_in};
use super::{Backup, BackupContents, BackupError};
use crate::seal::Keyring;

/// Most other backups that are read: the newest of each signer in each cluster.
const WITNESSES_MAX: usize = 64;

impl BackupContents {
    /// The reason not to restore this backup, if its signer may have been no member. It asks the backups beside this one
    /// and those in `folder`. Without the open `keyring`, it finds only a signer that has used its own id. Blocks.
    pub(crate) fn signer_objection(&self, keyring: Option<&Keyring>, folder: &Path) -> Option<String> {
        // The state of a disk has no signer.
        self.backup.manifest.certificates.first()?;
        // Version 0.2.0 may sign with the former CA just after a change.
        let own = self.issuer_in(keyring).filter(|authority| authority.version().is_some());
        if own.is_some_and(|authority| !authority.leads_here(&self.backup.manifest.certificates, &[])) {
            return Some(
                "the backup is forged: it is signed under a CA that the cluster had already withdrawn. Use \
                 another backup"
                    .to_owned(),
            );
        }
        // A forger can sign with any number of keys, and claim any date. So no signer may be passed over.
        let too_many = format!(
            "the backup may be forged: it cannot be checked against the other backups in its folder, \
             because there are too many (more than {WITNESSES_MAX} signers or damaged backups, or more than \
             {FOLDER_ENTRIES_MAX} files). Move the backups that you know are older or damaged to another \
             folder"
        );
        let Some(signers) = self.witnesses(folder) else { return Some(too_many) };
        let mut damaged = 0;
        for files in signers {
            // A damaged copy must not hide the file that it was made from.
            for path in files {
                let Some(witness) = Backup::open(&path, None).ok().and_then(|file| Self::verify(file).ok())
                else {
                    damaged += 1;
                    if damaged > WITNESSES_MAX {
                        return Some(too_many);
                    }
                    continue;
                };
                // One that cannot be read knows nothing, and must not stop a restore.
                let Ok(Some(why)) = self.contradiction(&witness, keyring) else { break };
                return Some(format!(
                    "the backup may be forged: the backup {} shows that {why}. Restore that backup instead. \
                     If you know that this file is genuine, move the other backups to another folder",
                    path.display()
                ));
            }
        }
        None
    }

    /// The CA in `keyring`, if this backup is signed under its first one and not under a CA of files.
    fn issuer_in<'a>(&self, keyring: Option<&'a Keyring>) -> Option<&'a ClusterAuthority> {
        let carried = self.backup.manifest.certificates.last()?;
        keyring?.authority().filter(|authority| authority.first_certificate() == carried)
    }

    /// The other backups that are signed under the same first CA, by signer and the newest first; `None` if there are too many.
    fn witnesses(&self, folder: &Path) -> Option<Vec<Vec<PathBuf>>> {
        let (own, mut signers) = (&self.backup.manifest, BTreeMap::<_, BTreeSet<_>>::new());
        for folder in BTreeSet::from([directory_of(self.backup.snapshot.path()), folder]) {
            let files = match files_in(folder) {
                Err(error) if error.kind() == ErrorKind::QuotaExceeded => return None,
                files => files.unwrap_or_default(),
            };
            for path in files {
                let Ok(Backup { manifest, .. }) = Backup::open(&path, None) else { continue };
                if manifest != *own
                    && manifest.certificates.last() == own.certificates.last()
                    && manifest.verify_with_carried().is_ok()
                {
                    // By the key, and not by the name: under that of a member, a forger would hide that member's backups.
                    let signer =
                        manifest.certificates.first().and_then(|der| CertificateFacts::parse(der).ok());
                    let files = signers.entry((manifest.cluster.0, signer.map(|facts| facts.key_hash())));
                    files.or_default().insert((manifest.index, manifest.at, path));
                }
            }
        }
        let mut signers = Vec::from_iter(signers.into_values());
        signers.order_by_key(|files| std::cmp::Reverse(files.last().map(|(_, at, _)| *at)));
        let paths = |files: BTreeSet<_>| files.into_iter().rev().map(|(_, _, path)| path).collect();
        (signers.len() <= WITNESSES_MAX).then(|| signers.into_iter().map(paths).collect())
    }

    /// What `witness` knows against the signer of this backup.
    fn contradiction(
        &self,
        witness: &Self,
        keyring: Option<&Keyring>,
    ) -> Result<Option<String>, BackupError> {
        let manifest = &self.backup.manifest;
        let (Some(node), Some(own)) = (manifest.node.node_id(), manifest.certificates.first()) else {
            return Ok(None);
        };
        let key = CertificateFacts::parse(own).ok().map(|facts| facts.key_hash());
        let record: Option<NodeKeyRecord> = witness.rows.row(&number_key(node))?;
        let is_known = key.is_some() && record.as_ref().is_some_and(|record| record.public_key == key);
        // Clusters that have parted give the same ids to different nodes.
        let was_member = Lineage::read(&witness.rows)?.0.iter().any(|earlier| {
            earlier.fork.cluster == manifest.cluster && earlier.members.iter().any(|(id, _)| *id == node)
        });
        if is_known || was_member || witness.cluster.id == manifest.cluster {
            if record.is_some_and(|record| record.public_key.is_none() && record.joining.is_none()) {
                return Ok(Some(format!("node {node}, which signed this one, was revoked")));
            }
            if !may_represent_related_cluster(&witness.rows, node)? {
                return Ok(Some(format!("node {node}, which signed this one, was removed")));
            }
        }
        if is_known {
            return Ok(None);
        }
        // A CA without roots is from version 0.2.0, and may be too old for any link to lead to it.
        let theirs = keyring.and_then(|keyring| keyring.open_another(&witness.keyring.age_file));
        let theirs = witness.issuer_in(theirs.as_ref()).filter(|authority| authority.version().is_some());
        let Some(theirs) = theirs else { return Ok(None) };
        // The manifest has no room for the links to old CAs, and the witness may be old. A forger writes his own keyring, so
        // the check is made whatever that holds.
        let links = keyring.and_then(Keyring::authority).map(ClusterAuthority::links).transpose()?;
        let chain = [manifest.certificates.clone(), links.unwrap_or_default()].concat();
        let is_trusted = theirs.leads_here(&chain, &theirs.also_trusted(|_| true));
        Ok((!is_trusted).then(|| {
            format!("this one was signed with an unknown key for node {node}, under a withdrawn CA")
        }))
    }
}
