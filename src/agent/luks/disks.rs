//! The volumes that this machine uses, from `lsblk`. A volume with a detached header is not found.

use std::path::{Path, PathBuf};

use serde::Deserialize;
use strongroom_values::order::Order as _;
use strongroom_values::words::VolumeKind;

use super::program;
use crate::error::AgentError;
use crate::error::AgentErrorKind::Failed;

/// File systems that span devices by themselves. `lsblk` shows their mount points on only one of those.
const SPANNING_FILE_SYSTEMS: [&str; 2] = ["btrfs", "bcachefs"];
/// Parts of a volume group or an array, which may not start without a part even if nothing on it is mounted.
const MEMBER_TYPES: [&str; 2] = ["LVM2_member", "linux_raid_member"];

/// A LUKS volume that the system uses, or a mounted file system outside of any.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct UsedVolume {
    pub device: PathBuf,
    pub uuid: Option<String>,
    pub kind: VolumeKind,
    pub is_luks: bool,
    /// The UUID and a mount point of each file system inside it. One that also spans an unencrypted disk is left out.
    pub inside: Vec<(String, PathBuf)>,
}

impl UsedVolume {
    /// Whether `path` is inside this volume. `None` if the system does not say.
    pub async fn holds(&self, path: &Path) -> Option<bool> {
        if self.inside.is_empty() {
            return Some(false);
        }
        let mut findmnt = program::command("findmnt");
        findmnt.args(["--noheadings", "--output=UUID", "--target"]).arg(path);
        let listed = program::stdout(&mut findmnt).await.ok()?;
        // The last mount hides the others.
        let listed = String::from_utf8_lossy(&listed);
        Some(self.inside.iter().any(|(uuid, _)| listed.lines().last().map(str::trim) == Some(uuid)))
    }

    pub fn has_only_swap(&self) -> bool {
        !self.inside.is_empty() && self.inside.iter().all(|(_, mount)| mount.as_os_str() == "[SWAP]")
    }
}

/// A device and the devices on top of it, or the whole output of `lsblk`.
#[derive(Default, Deserialize)]
#[serde(default)]
struct BlockDevice {
    name: String,
    r#type: Option<String>,
    fstype: Option<String>,
    uuid: Option<String>,
    rm: bool,
    tran: Option<String>,
    mountpoints: Vec<Option<String>>,
    #[serde(alias = "blockdevices")]
    children: Vec<Self>,
}

pub(super) async fn used_volumes() -> Result<Vec<UsedVolume>, AgentError> {
    let arguments = ["--json", "--paths", "--output=NAME,TYPE,FSTYPE,UUID,RM,TRAN,MOUNTPOINTS"];
    parse(&program::stdout(program::command("lsblk").args(arguments)).await?)
}

fn parse(json: &[u8]) -> Result<Vec<UsedVolume>, AgentError> {
    let mut found = Vec::new();
    // Without any device, as in a container, there is no output.
    if !json.is_empty() {
        let mut all: BlockDevice = serde_json::from_slice(json).map_err(|error| {
            Failed.because(format!(
                "the agent cannot read the list of disks that `lsblk` printed. Update the package \
                 util-linux, and report a bug in Strongroom if the error remains (details: {error})"
            ))
        })?;
        all.share_mounts(&all.file_systems());
        all.collect(false, &mut found);
        // A logical volume or a Btrfs may span an encrypted disk and a plain one.
        let plain = all.plain_uuids();
        found.iter_mut().for_each(|used| used.inside.retain(|(uuid, _)| !plain.contains(&uuid.as_str())));
    }
    // A RAID or a logical volume is listed under each of its disks.
    found.order_by(|one, other| one.device.cmp(&other.device));
    found.dedup_by(|one, other| one.device == other.device);
    Ok(found)
}

impl BlockDevice {
    /// Gives each part of a file system that spans devices the mount points of the whole.
    fn share_mounts(&mut self, mounted: &[(String, PathBuf)]) {
        if self.has_type(&SPANNING_FILE_SYSTEMS) && self.mountpoints.iter().all(Option::is_none) {
            let own = mounted.iter().filter(|(uuid, _)| Some(uuid) == self.uuid.as_ref());
            self.mountpoints = own.map(|(_, mount)| Some(mount.display().to_string())).collect();
        }
        self.children.iter_mut().for_each(|child| child.share_mounts(mounted));
    }

    fn collect(&self, is_removable: bool, found: &mut Vec<UsedVolume>) {
        // `crypt` outside of LUKS is swap under a random key, or has its header elsewhere.
        if matches!(self.r#type.as_deref(), Some("loop" | "rom" | "crypt"))
            || self.name.starts_with("/dev/zram")
        {
            return;
        }
        let is_removable = is_removable || self.rm || self.tran.as_deref() == Some("usb");
        let is_luks = self.is_luks();
        if !is_luks && !self.children.is_empty() {
            return self.children.iter().for_each(|child| child.collect(is_removable, found));
        }
        let mounts = self.mounts();
        let is_for_booting =
            |mount: &&str| !is_luks && (["/boot", "/efi"].contains(mount) || mount.starts_with("/boot/"));
        let is_open_member = self.children.iter().any(|inside| inside.has_type(&MEMBER_TYPES));
        let kind = match mounts.as_slice() {
            mounts if mounts.iter().all(is_for_booting) && !is_open_member => return,
            mounts if mounts.contains(&"/") || mounts.contains(&"/sysroot") => VolumeKind::Os,
            _ if is_removable => VolumeKind::Removable,
            _ => VolumeKind::Fixed,
        };
        let (device, uuid) = (self.name.clone().into(), self.uuid.clone());
        found.push(UsedVolume { device, uuid, kind, is_luks, inside: self.file_systems() });
    }

    fn is_luks(&self) -> bool {
        self.has_type(&["crypto_LUKS"])
    }

    fn has_type(&self, types: &[&str]) -> bool {
        self.fstype.as_deref().is_some_and(|own| types.contains(&own))
    }

    fn file_systems(&self) -> Vec<(String, PathBuf)> {
        let own =
            self.mountpoints.iter().flatten().filter_map(|mount| Some((self.uuid.clone()?, mount.into())));
        own.chain(self.children.iter().flat_map(Self::file_systems)).collect()
    }

    /// The UUIDs of the devices outside of LUKS.
    fn plain_uuids(&self) -> Vec<&str> {
        let children = self.children.iter().filter(|child| !child.is_luks());
        self.uuid.as_deref().into_iter().chain(children.flat_map(Self::plain_uuids)).collect()
    }

    fn mounts(&self) -> Vec<&str> {
        self.mountpoints
            .iter()
            .flatten()
            .map(String::as_str)
            .chain(self.children.iter().flat_map(Self::mounts))
            .collect()
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn volumes_are_found_under_lvm_and_raid_and_boot_partitions_are_left_out() {
        let mounted = |name: &str, at: &str| json!({"name": name, "mountpoints": [at]});
        let luks = |name: &str, inside| json!({"name": name, "fstype": "crypto_LUKS", "children": [{"type": "crypt", "children": inside}]});
        let raid = luks("md0", json!([mounted("data", "/srv")]));
        let listed = json!({"blockdevices": [
            {"name": "loop0", "type": "loop", "mountpoints": ["/snap/core"]},
            mounted("/dev/zram0", "[SWAP]"),
            {"name": "nvme", "mountpoints": [null], "children": [
                mounted("p1", "/boot/efi"),
                luks("p2", json!([{"mountpoints": ["/home", "/"]}, mounted("swap", "[SWAP]")])),
                {"name": "another system", "fstype": "crypto_LUKS", "mountpoints": [null]},
                mounted("p4", "[SWAP]"),
            ]},
            {"name": "sda", "children": [raid]},
            {"name": "sdb", "children": [raid]},
            {"name": "sdc", "tran": "usb", "children": [mounted("sdc1", "/media/stick")]},
        ]});
        let found = parse(listed.to_string().as_bytes()).unwrap();
        let found: Vec<_> = found
            .iter()
            .map(|used| format!("{} {} {}", used.device.display(), used.kind, used.is_luks))
            .collect();
        assert_eq!(found, ["md0 fixed true", "p2 os true", "p4 fixed false", "sdc1 removable false"]);
    }

    #[test]
    fn a_file_system_with_a_part_on_a_plain_disk_is_not_inside() {
        let [root, home] = ["/", "/home"].map(|at| json!({"uuid": at, "mountpoints": [at]}));
        let listed = json!({"blockdevices": [
            {"name": "sda", "fstype": "crypto_LUKS", "children": [{"type": "crypt", "children": [root, home]}]},
            {"name": "sdb", "fstype": "btrfs", "uuid": "/", "mountpoints": [null]},
        ]});
        let found = parse(listed.to_string().as_bytes()).unwrap();
        assert_eq!(found[0].inside, [("/home".to_owned(), "/home".into())]);
    }

    #[test]
    fn every_disk_that_the_system_needs_is_found() {
        let luks = |name: &str, mut inside: serde_json::Value| {
            inside["type"] = json!("crypt");
            json!({"name": name, "fstype": "crypto_LUKS", "children": [inside]})
        };
        let part =
            |fstype: &str, at: Option<&str>| json!({"fstype": fstype, "uuid": "1", "mountpoints": [at]});
        let below_root = |fstype: &str| json!({"fstype": fstype, "children": [part("ext4", Some("/"))]});
        let plain = |fstype: &str| json!({"name": "b", "fstype": fstype, "uuid": "1", "mountpoints": [null]});
        for (first, second, expected) in [
            (part("btrfs", Some("/")), luks("b", part("btrfs", None)), "a os true, b os true"),
            (part("btrfs", None), luks("b", part("btrfs", Some("/"))), "a os true, b os true"),
            (part("btrfs", Some("/")), plain("btrfs"), "a os true, b os false"),
            (
                below_root("linux_raid_member"),
                luks("b", below_root("linux_raid_member")),
                "a os true, b os true",
            ),
            (below_root("LVM2_member"), luks("b", below_root("LVM2_member")), "a os true, b os true"),
            // A physical volume that has no extent in use yet.
            (
                below_root("LVM2_member"),
                luks("b", json!({"fstype": "LVM2_member"})),
                "a os true, b fixed true",
            ),
            // A copy of a disk has the same UUID, and is no part of it.
            (part("ext4", Some("/")), plain("ext4"), "a os true"),
        ] {
            let listed = json!({"blockdevices": [luks("a", first), second]}).to_string();
            let found = parse(listed.as_bytes()).unwrap();
            let found =
                found.iter().map(|used| format!("{} {} {}", used.device.display(), used.kind, used.is_luks));
            assert_eq!(Vec::from_iter(found).join(", "), expected, "{listed}");
        }
    }
}
